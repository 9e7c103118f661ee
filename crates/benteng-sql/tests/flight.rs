//! The Flight SQL door with the client of `arrow-flight`, over objects and system rows in memory.

#[allow(dead_code, reason = "the PostgreSQL door's tests use the rest")]
mod site; // a lake over memory, and the other door

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, StringArray};
use arrow::datatypes::{Int64Type, Schema};
use arrow_flight::error::FlightError;
use arrow_flight::sql::client::FlightSqlServiceClient;
use arrow_flight::sql::{CommandGetPrimaryKeys, CommandGetTables, SqlInfo};
use arrow_flight::{
    Action, CancelFlightInfoRequest, CancelFlightInfoResult, CancelStatus, FlightInfo, HandshakeRequest,
    IpcMessage,
};
use benteng_host::real::host;
use benteng_identity::{Principal, Role};
use benteng_sql::flight::{Callers, Credential, FlightDoor, Options};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use site::{PASSWORD, Site};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

type Client = FlightSqlServiceClient<Channel>;

/// Users: `admin` (admin), `ana` (produsen, with an access key), `auditor`; `gone` logs in and is disabled at once.
struct Users;

impl Callers for Users {
    fn caller(
        &self,
        credential: Credential,
    ) -> BoxFuture<'static, Result<Option<(Principal, Bytes)>, benteng_identity::Error>> {
        let user = match credential {
            Credential::Password { user, password, .. } => password.same_as(PASSWORD).then_some(user),
            Credential::Key { id, secret } => {
                (id == "BTANA" && secret.same_as("rahasia-juga")).then(|| "ana".into())
            }
            Credential::Known { user, salt } => (user != "gone" && salt == "garam").then_some(user),
        };
        let role = user.as_deref().and_then(|user| match user {
            "admin" | "gone" => Some(Role::Admin),
            "ana" => Some(Role::Produsen),
            "auditor" => Some(Role::Auditor),
            _ => None,
        });
        let principal = |(name, role)| Principal { name, roles: vec![role], opd: None, confirmed: true };
        let found = user.zip(role).map(principal).map(|who| (who, Bytes::from_static(b"garam")));
        Box::pin(async move { Ok(found) })
    }
}

async fn open(change: impl FnOnce(&mut Options)) -> (Site, FlightDoor) {
    let site = Site::open().await;
    let mut options = Options::new("127.0.0.1:0");
    change(&mut options);
    let door = FlightDoor::start(host(), Users, site.lake.clone(), options).await.expect("the door opens");
    (site, door)
}

async fn stranger(door: &FlightDoor) -> Client {
    let endpoint = Endpoint::new(format!("http://{}", door.local_addr())).expect("an address");
    FlightSqlServiceClient::new(endpoint.connect().await.expect("connects"))
}

async fn client(door: &FlightDoor) -> Client {
    let mut client = stranger(door).await;
    client.handshake("admin", PASSWORD).await.expect("logs in");
    client
}

fn told(e: FlightError) -> Status {
    match e {
        FlightError::Tonic(status) => *status,
        other => panic!("no answer of the door: {other:?}"),
    }
}

/// SQLSTATE and code of a failed call.
fn code(status: &Status) -> (String, Code) {
    let sqlstate = status.metadata().get("x-benteng-sqlstate").and_then(|code| code.to_str().ok());
    (sqlstate.unwrap_or("none").to_owned(), status.code())
}

/// All rows of an answer, whose columns must be the announced ones.
async fn rows(client: &mut Client, info: FlightInfo) -> Result<Vec<RecordBatch>, FlightError> {
    let announced = Schema::try_from(IpcMessage(info.schema.clone())).expect("a schema");
    let [endpoint] = &info.endpoint[..] else { panic!("one endpoint: {info:?}") };
    let mut answer = client.do_get(endpoint.ticket.clone().expect("a ticket")).await?;
    let mut out = Vec::new();
    while let Some(batch) = answer.next().await {
        out.push(batch?);
    }
    assert_eq!(answer.schema().map(|schema| schema.as_ref()), Some(&announced));
    Ok(out)
}

async fn query(client: &mut Client, sql: &str) -> Result<Vec<RecordBatch>, FlightError> {
    let info = client.execute(sql.to_owned(), None).await?;
    rows(client, info).await
}

fn numbers(batches: &[RecordBatch]) -> Vec<i64> {
    batches.iter().flat_map(|b| b.column(0).as_primitive::<Int64Type>().iter().flatten()).collect()
}

async fn handshake(door: &FlightDoor, credential: &str) -> Status {
    let mut request = Request::new(stream::iter([HandshakeRequest::default()]));
    request.metadata_mut().insert("authorization", credential.parse().expect("a header"));
    stranger(door).await.inner_mut().handshake(request).await.expect_err("refused")
}

#[tokio::test(flavor = "multi_thread")]
async fn flight_logins_are_checked_at_every_call() {
    let (_site, door) = open(|_| {}).await;
    let mut nobody = stranger(&door).await;
    let e = told(nobody.execute("SELECT 1".into(), None).await.expect_err("nobody"));
    assert_eq!(code(&e), ("28000".into(), Code::Unauthenticated));
    nobody.set_token("made-up".into());
    let e = told(nobody.execute("SELECT 1".into(), None).await.expect_err("no such login"));
    assert_eq!(code(&e), ("28000".into(), Code::Unauthenticated));
    // admin:wrong, nobody:rahasia, auditor:rahasia
    for (credential, expected) in [
        ("Basic YWRtaW46d3Jvbmc=", ("28P01", Code::Unauthenticated)),
        ("Basic bm9ib2R5OnJhaGFzaWE=", ("28P01", Code::Unauthenticated)),
        ("Basic YXVkaXRvcjpyYWhhc2lh", ("42501", Code::PermissionDenied)),
    ] {
        assert_eq!(code(&handshake(&door, credential).await), (expected.0.to_owned(), expected.1));
    }
    let mut gone = stranger(&door).await;
    gone.handshake("gone", PASSWORD).await.expect("logs in");
    let e = told(gone.execute("SELECT 1".into(), None).await.expect_err("disabled since"));
    assert_eq!(e.code(), Code::Unauthenticated);
    let mut key = stranger(&door).await;
    key.set_token("BTANA:rahasia-juga".into());
    let batches = query(&mut key, "SELECT current_user").await.expect("an access key is a token");
    assert_eq!(batches[0].column(0).as_string::<i32>().value(0), "ana");
    let e = told(key.execute("SELECT 1 FROM nope".into(), None).await.expect_err("no such table"));
    assert_eq!(code(&e), ("42P01".into(), Code::NotFound));
}

#[tokio::test(flavor = "multi_thread")]
async fn flight_queries_mean_what_they_mean_to_postgresql_clients() {
    let (_site, door) = open(|_| {}).await;
    let mut client = client(&door).await;
    let batches = query(&mut client, "SELECT count(*), max(nama) FROM read_csv('s3://data/areas.csv')").await;
    let batches = batches.expect("runs");
    let schema = batches[0].schema();
    let names: Vec<&str> = schema.fields().iter().map(|f| f.name().as_str()).collect();
    assert_eq!((names, numbers(&batches)), (vec!["count", "max"], vec![3]));
    let twice = query(&mut client, "SELECT 1, 2, 3 AS c").await.expect("runs");
    let schema = twice[0].schema();
    let names: Vec<&str> = schema.fields().iter().map(|f| f.name().as_str()).collect();
    assert_eq!(names, ["Int64(1)", "Int64(2)", "c"], "no data frame takes a name twice");
    let none = query(&mut client, "SELECT name FROM system.nodes WHERE false").await.expect("runs");
    assert_eq!(none.iter().map(RecordBatch::num_rows).sum::<usize>(), 0);
    for (sql, expected) in [
        ("SELEC 1", ("42601", Code::InvalidArgument)),
        ("", ("42601", Code::InvalidArgument)),
        ("SELECT no_such_function(1)", ("42883", Code::InvalidArgument)),
        ("SELECT $1", ("42P02", Code::InvalidArgument)),
        ("SELECT * FROM '/etc/passwd'", ("42501", Code::PermissionDenied)),
        ("SELECT * FROM read_csv('s3://data/none.csv')", ("58P01", Code::NotFound)),
        ("BEGIN", ("0A000", Code::Unimplemented)),
        ("SELECT 1 / 0", ("22012", Code::InvalidArgument)),
    ] {
        let e = told(query(&mut client, sql).await.err().unwrap_or_else(|| panic!("{sql} must fail")));
        assert_eq!(code(&e), (expected.0.to_owned(), expected.1), "{sql}: {e:?}");
    }
    let e = told(client.execute_update("SELECT 1".into(), None).await.expect_err("changes nothing"));
    assert_eq!(code(&e), ("42601".into(), Code::InvalidArgument));
}

#[tokio::test(flavor = "multi_thread")]
async fn flight_prepared_statements_take_values() {
    let (_site, door) = open(|_| {}).await;
    let mut client = client(&door).await;
    let sql = "SELECT warga FROM read_csv('s3://data/areas.csv') WHERE warga > ? ORDER BY 1";
    let mut statement = client.prepare(sql.into(), None).await.expect("prepares");
    assert_eq!(statement.parameter_schema().expect("told").fields().len(), 1);
    assert_eq!(statement.dataset_schema().expect("told").field(0).name(), "warga");
    let e = told(statement.execute().await.expect_err("a value is missing"));
    assert_eq!(code(&e).0, "42P02");
    let one = |column: ArrayRef| RecordBatch::try_from_iter([("1", column)]).expect("one column");
    for (value, expected) in [
        (one(Arc::new(Int64Array::from(vec![150]))), vec![200, 300]),
        (one(Arc::new(StringArray::from(vec!["250"]))), vec![300]),
        (one(Arc::new(Int64Array::from(vec![None]))), vec![]),
        // Once for each row.
        (one(Arc::new(Int64Array::from(vec![250, 150]))), vec![300, 200, 300]),
    ] {
        statement.set_parameters(value).expect("taken");
        let info = statement.execute().await.expect("runs");
        assert_eq!(numbers(&rows(&mut client, info).await.expect("rows")), expected);
    }
    statement.set_parameters(one(Arc::new(StringArray::from(vec!["banyak"])))).expect("taken");
    let info = statement.execute().await.expect("bound");
    let e = told(rows(&mut client, info).await.expect_err("no number"));
    assert_eq!(code(&e), ("22P02".into(), Code::InvalidArgument));
    let info = {
        statement.set_parameters(one(Arc::new(Int64Array::from(vec![0])))).expect("taken");
        statement.execute().await.expect("runs")
    };
    statement.close().await.expect("closes");
    let e = told(rows(&mut client, info).await.expect_err("closed"));
    assert_eq!(code(&e), ("26000".into(), Code::NotFound));
    // The statement does not tell the type: the value does.
    let mut statement = client.prepare("SELECT ? AS x".into(), None).await.expect("prepares");
    statement.set_parameters(one(Arc::new(Int64Array::from(vec![7])))).expect("taken");
    let info = statement.execute().await.expect("runs");
    assert_eq!(numbers(&rows(&mut client, info).await.expect("rows")), [7]);
}

#[tokio::test(flavor = "multi_thread")]
async fn flight_catalogue_shows_what_there_is() {
    let (_site, door) = open(|_| {}).await;
    let mut client = client(&door).await;
    let info = client.get_catalogs().await.expect("told");
    let catalogs = rows(&mut client, info).await.expect("rows");
    assert_eq!(catalogs[0].column(0).as_string::<i32>().value(0), "benteng");
    let asked = CommandGetTables {
        catalog: Some("benteng".into()),
        db_schema_filter_pattern: Some("sys%".into()),
        table_name_filter_pattern: Some("nod_s".into()),
        table_types: vec!["TABLE".into()],
        include_schema: true,
    };
    let info = client.get_tables(asked).await.expect("told");
    let tables = rows(&mut client, info).await.expect("rows");
    assert_eq!((tables[0].num_rows(), tables[0].column(2).as_string::<i32>().value(0)), (1, "nodes"));
    let bytes = tables[0].column(4).as_binary::<i32>().value(0).to_vec();
    let columns = Schema::try_from(IpcMessage(bytes.into())).expect("a schema");
    assert!(columns.field_with_name("name").is_ok(), "{columns:?}");
    let asked = CommandGetPrimaryKeys { catalog: None, db_schema: None, table: "nodes".into() };
    let info = client.get_primary_keys(asked).await.expect("told");
    assert!(rows(&mut client, info).await.expect("rows").iter().all(|batch| batch.num_rows() == 0));
    let info = client.get_sql_info(vec![SqlInfo::FlightSqlServerName]).await.expect("told");
    assert_eq!(rows(&mut client, info).await.expect("rows")[0].num_rows(), 1);
}

const ENDLESS: &str = "SELECT count(*) FROM generate_series(1, 3000000) AS a(x) \
                       JOIN generate_series(1, 3000000) AS b(y) ON a.x * b.y % 7 = 3";

#[tokio::test(flavor = "multi_thread")]
async fn flight_statements_end_when_they_are_cancelled_or_given_up() {
    let (site, door) = open(|_| {}).await;
    let mut client = client(&door).await;
    let info = client.execute(ENDLESS.into(), None).await.expect("planned");
    let ticket = info.endpoint[0].ticket.clone().expect("a ticket");
    let mut answer = client.do_get(ticket).await.expect("begins");
    let cancel =
        || Action::new("CancelFlightInfo", CancelFlightInfoRequest::new(info.clone()).encode_to_vec());
    let done = client.do_action(cancel()).await.expect("taken").message().await.expect("told").expect("one");
    let done = CancelFlightInfoResult::decode(&*done.body).expect("decodes");
    assert_eq!(done.status(), CancelStatus::Cancelled);
    let e = told(answer.next().await.expect("an end").expect_err("cancelled"));
    assert_eq!(code(&e), ("57014".into(), Code::Cancelled));
    let done = client.do_action(cancel()).await.expect("taken").message().await.expect("told").expect("one");
    let done = CancelFlightInfoResult::decode(&*done.body).expect("decodes");
    assert_eq!(done.status(), CancelStatus::NotCancellable, "it runs no more");
    site.settles().await;
    // I7: a result larger than memory flows, and ends with its reader.
    let info = client.execute("SELECT * FROM generate_series(1, 2000000000) AS s(n)".into(), None).await;
    let ticket = info.expect("planned").endpoint[0].ticket.clone().expect("a ticket");
    let mut answer = client.do_get(ticket).await.expect("begins");
    for _ in 0..100 {
        answer.try_next().await.expect("flows").expect("more");
    }
    drop(answer);
    site.settles().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flight_door_is_bounded_and_says_goodbye() {
    let (site, door) = open(|options| {
        options.statement_timeout = Some(std::time::Duration::from_millis(300));
        options.connections_max = 1;
    })
    .await;
    let mut first = client(&door).await;
    let e = told(query(&mut first, ENDLESS).await.expect_err("ended"));
    assert_eq!(code(&e), ("57014".into(), Code::Cancelled));
    site.settles().await;
    // The idle one makes room for the next.
    let mut second = client(&door).await;
    assert_eq!(numbers(&query(&mut second, "SELECT 1 AS x").await.expect("runs")), [1]);
    door.stop().await;
    let (_site, door) = open(|_| {}).await;
    let mut client = client(&door).await;
    let info = client.execute(ENDLESS.into(), None).await.expect("planned");
    let mut answer = client.do_get(info.endpoint[0].ticket.clone().expect("a ticket")).await.expect("begins");
    let (ended, ()) = tokio::join!(answer.next(), door.stop());
    let e = told(ended.expect("an end").expect_err("stopped"));
    assert_eq!(code(&e), ("57P01".into(), Code::Unavailable));
}
