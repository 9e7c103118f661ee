//! `ingest file`.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use benteng_ingest::{Files, Receipt, Status};
use clap::ValueEnum;
use reqwest::Method;
use serde_json::json;

use crate::cli::{Global, IngestVerb, Unpivot};
use crate::client::{Client, Refused};
use crate::output::print;

/// Prints a report as JSON in every case: scripts read it.
pub(crate) async fn run(global: &Global, verb: IngestVerb) -> Result<ExitCode> {
    let IngestVerb::File { path, opd, dataset, unpivot } = verb;
    let client = Client::find(global)?;
    let (report, code) = match import(&client, &path, &opd, dataset.as_deref(), unpivot).await {
        Ok(receipt) => {
            let code = if receipt.status == Status::Refused { ExitCode::FAILURE } else { ExitCode::SUCCESS };
            (serde_json::to_value(receipt)?, code)
        }
        Err(error) => {
            let code = error.downcast_ref::<Refused>().map_or("failed", |refused| refused.code.as_str());
            // The site may have done it, and its answer was lost: the same file once more tells.
            let lost = error.downcast_ref::<reqwest::Error>().is_some_and(|e| !e.is_connect());
            let error = json!({"code": code, "message": crate::output::with_causes(&error)});
            let status = if lost || code == "outcome_unknown" { "unknown" } else { "refused" };
            (json!({"status": status, "opd": opd, "error": error}), ExitCode::FAILURE)
        }
    };
    print(&format!("{report:#}\n"))?;
    Ok(code)
}

async fn import(
    client: &Client,
    path: &Path,
    opd: &str,
    dataset: Option<&str>,
    unpivot: Unpivot,
) -> Result<Receipt> {
    let cannot = || format!("cannot read {}", path.display());
    let size = tokio::fs::metadata(path).await.with_context(cannot)?.len();
    if size > Files::bytes_max() {
        let (size, limit) = (size >> 20, Files::bytes_max() >> 20);
        bail!("{} has {size} MiB, a file may have {limit} MiB; split it", path.display());
    }
    let bytes = tokio::fs::read(path).await.with_context(cannot)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let unpivot = unpivot.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
    let mut query = vec![("opd", opd), ("name", &name), ("unpivot", &unpivot)];
    query.extend(dataset.map(|dataset| ("dataset", dataset)));
    let request = client.request(Method::POST, &["ingest", "files"], &query).body(bytes);
    client.send(request).await?.json().await.context("the site's answer is not understood")
}
