//! The Iceberg REST catalogue: namespaces, tables and views of the lake for other engines (PyIceberg, Spark, Trino).
//!
//! Down: [`answer`] (path and method) -> `login` (who asks) -> `namespaces`, `tables`, `views` ->
//! [`benteng_lake::Tables`], which asks for each right. Files go over S3: `delegate` says how, `sign` signs.
//! Back: JSON of the specification; what failed as `fault` says it.
//! Source: apache/iceberg, `open-api/rest-catalog-open-api.yaml`.

mod config; // what clients are told first
mod delegate; // how clients reach the files of a table
mod fault; // what failed, as clients understand it
mod login; // who asks; tokens for credentials
mod names; // paths, queries, namespaces, pages
mod namespaces; // namespaces and their properties
mod sign; // S3 requests, signed for who may make them
mod signature; // Signature Version 4
mod tables; // tables, commits
mod token; // what a bearer shows
mod views; // queries with names

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Json, Router};
use benteng_host::Clock;
use benteng_identity::{Identity, Secret};
use benteng_lake::{QueryRuntime, Tables, Viewer, weigh_paths};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use crate::caller::Gate;
use fault::Fault;
use token::Tokens;

/// Bytes of a request body: a commit that adds a thousand snapshots has half of it.
const BODY_MAX: usize = 8 << 20;

/// What the catalogue asks of its node.
pub struct Iceberg {
    /// Namespaces, tables, views.
    pub tables: Tables,
    /// Where requests are worked at: the metadata of a large table keeps a thread busy for long.
    pub runtime: QueryRuntime,
    /// Users and access keys.
    pub identity: Identity,
    /// By which tokens end and S3 requests are dated: the one that the S3 door judges by.
    pub clock: Arc<dyn Clock>,
    /// Signs tokens; the same on every node of the site.
    pub token_key: Zeroizing<[u8; 32]>,
    /// Where clients find the S3 door, `http://host:port`.
    pub s3_endpoint: String,
    /// Base domains below which a host names a bucket.
    pub s3_domains: Vec<String>,
    /// An access key of the site's own, id and secret: S3 requests are signed with it for users who may touch a
    /// table's files, but not its bucket. It comes to be when it is needed first.
    pub signer: (String, Secret),
}

/// What handlers share.
struct Shared {
    node: Arc<Iceberg>,
    tokens: Tokens,
}

/// One request of somebody who is known.
struct Call {
    shared: Arc<Shared>,
    viewer: Viewer,
    headers: HeaderMap,
    query: HashMap<String, String>,
    body: Bytes,
}

type Answer = Result<Response, Fault>;

/// The paths below `/iceberg`.
pub(crate) fn routes(node: Arc<Iceberg>) -> Router {
    let tokens = Tokens::new(&node.token_key);
    Router::new()
        .route("/iceberg", any(answer))
        .route("/iceberg/", any(answer))
        .route("/iceberg/{*path}", any(answer))
        .with_state(Arc::new(Shared { node, tokens }))
}

async fn answer(State(shared): State<Arc<Shared>>, gate: Gate, request: Request) -> Response {
    let reads = matches!(*request.method(), Method::GET | Method::HEAD);
    let runtime = shared.node.runtime.clone();
    let answered = runtime.run(handle(shared, gate, request)).await.unwrap_or_else(|_| {
        // The panic hook has logged why.
        metrics::counter!("benteng_http_panics_total").increment(1);
        Err(Fault::internal("the request met a defect; the node's log says which"))
    });
    answered.unwrap_or_else(|fault| if reads { fault.while_reading() } else { fault }.into_response())
}

async fn handle(shared: Arc<Shared>, gate: Gate, request: Request) -> Answer {
    let (parts, body) = request.into_parts();
    let steps = names::steps(parts.uri.path())?;
    let steps: Vec<&str> = steps.iter().skip(1).map(String::as_str).collect();
    if let ["v1", "oauth", "tokens"] = steps[..] {
        return match parts.method {
            Method::POST => Ok(login::token(&shared, &gate, &parts.headers, body).await),
            _ => Err(no_such_endpoint(&parts.method)),
        };
    }
    let caller = login::caller(&shared, &gate, &parts.headers).await?;
    let query = names::pairs(parts.uri.query().unwrap_or_default())?.into_iter().collect();
    let body = caller.bytes(body, BODY_MAX).await?;
    let viewer = Viewer(Arc::new(caller.0));
    let call = &Call { shared, viewer, headers: parts.headers, query, body };
    match (parts.method.as_str(), &steps[..]) {
        ("GET", ["v1", "config"]) => Ok(config::answer(call)),
        ("POST", ["v1", "tables", "rename"]) => tables::rename(call).await,
        ("POST", ["v1", "views", "rename"]) => views::rename(call).await.map_err(Fault::of_view),
        ("POST", ["v1", "transactions", "commit"]) => tables::transact(call).await,
        ("POST", ["v1", "folders", folder, "sign"]) => sign::in_folder(call, folder).await,
        (method, ["v1", "namespaces", rest @ ..]) => within(call, method, rest).await,
        _ => Err(no_such_endpoint(&parts.method)),
    }
}

/// Paths below `/v1/namespaces`.
async fn within(call: &Call, method: &str, steps: &[&str]) -> Answer {
    match (method, steps) {
        ("GET", []) => namespaces::list(call).await,
        ("POST", []) => namespaces::create(call).await,
        ("GET", [space]) => namespaces::load(call, space).await,
        ("HEAD", [space]) => namespaces::exists(call, space).await,
        ("DELETE", [space]) => namespaces::remove(call, space).await,
        ("POST", [space, "properties"]) => namespaces::update(call, space).await,
        ("POST", [space, "register"]) => tables::register(call, space).await,
        ("GET", [space, "tables"]) => tables::list(call, space).await,
        ("POST", [space, "tables"]) => tables::create(call, space).await,
        ("GET", [space, "tables", name]) => tables::load(call, space, name).await,
        ("HEAD", [space, "tables", name]) => tables::exists(call, space, name).await,
        ("POST", [space, "tables", name]) => tables::commit(call, space, name).await,
        ("DELETE", [space, "tables", name]) => tables::remove(call, space, name).await,
        ("POST", [_, "tables", _, "metrics"]) => tables::report(call).await,
        ("POST", [space, "tables", name, "sign"]) => sign::of_table(call, space, name).await,
        ("GET", [space, "views"]) => views::list(call, space).await,
        ("POST", [space, "views"]) => views::create(call, space).await,
        ("GET", [space, "views", name]) => views::load(call, space, name).await.map_err(Fault::of_view),
        ("HEAD", [space, "views", name]) => views::exists(call, space, name).await.map_err(Fault::of_view),
        ("POST", [space, "views", name]) => views::replace(call, space, name).await.map_err(Fault::of_view),
        ("DELETE", [space, "views", name]) => views::remove(call, space, name).await.map_err(Fault::of_view),
        _ => Err(no_such_endpoint(method)),
    }
}

fn no_such_endpoint(method: impl std::fmt::Display) -> Fault {
    let text =
        format!("there is no such endpoint for {method}; GET /iceberg/v1/config lists those that there are");
    Fault::new(StatusCode::NOT_FOUND, "NoSuchEndpointException", text)
}

impl Call {
    fn tables(&self) -> &Tables {
        &self.shared.node.tables
    }

    /// A value of the query.
    fn asked(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    /// The page that a listing is to return.
    fn page(&self) -> Result<names::Page, Fault> {
        names::Page::asked(self.asked("pageToken"), self.asked("pageSize"))
    }

    /// The body, as JSON.
    fn read<T: DeserializeOwned>(&self) -> Result<T, Fault> {
        weigh_paths(&self.body).map_err(|e| Fault::bad_request(e.to_string()))?;
        serde_json::from_slice(&self.body)
            .map_err(|e| Fault::bad_request(format!("the body is not the JSON expected here: {e}")))
    }
}

fn json(body: &impl Serialize) -> Response {
    Json(body).into_response()
}

fn nothing() -> Response {
    StatusCode::NO_CONTENT.into_response()
}
