//! `sql`: one query, or the shell. Speaks to the SQL door like any PostgreSQL client.

mod complete; // what Tab offers
mod describe; // \d and its kin
mod print; // results on their way out
mod shell; // lines into statements, and what is typed
mod tls; // TLS to the SQL door

use std::io::{IsTerminal, Write};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt};
use serde_json::{Map, Value};
use tokio_postgres::config::SslMode;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, SimpleQueryMessage};
use tokio_rustls::TlsConnector;

use crate::cli::{Global, Output, SqlArgs};
use crate::client::site_variables;
use crate::config::is_loopback;
use crate::output::table;
use crate::trust;
use print::{Printer, Progress, object, texts};
use tls::Tls;

/// How often whoever waits is told how far it is.
const TICK: Duration = Duration::from_millis(200);

pub(crate) async fn run(global: &Global, args: SqlArgs) -> Result<ExitCode> {
    let session = Session::open(global).await?;
    match args.command {
        Some(query) => {
            session.run(&query, global.output).await?;
            Ok(ExitCode::SUCCESS)
        }
        None => shell::run(&session, global.output).await,
    }
}

/// An open connection to the SQL door.
pub(crate) struct Session {
    client: Client,
    tls: Tls,
    /// Drives the connection; ends with it.
    _driver: Driver,
}

struct Driver(tokio::task::JoinHandle<()>);

impl Drop for Driver {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Session {
    /// Logs in as `PGUSER` with `PGPASSWORD` at `PGHOST`, `PGPORT`: from `--site FILE` or the environment.
    /// Without `PGHOST`, host, login and TLS are those of the admin API: all commands mean one site.
    pub(crate) async fn open(global: &Global) -> Result<Session> {
        let variables = site_variables(global)?;
        let get = |name: &str| variables.get(name).map(String::as_str).filter(|value| !value.is_empty());
        let admin = get("BENTENG_ADMIN_URL").filter(|_| get("PGHOST").is_none());
        let is_https =
            admin.is_some_and(|url| reqwest::Url::parse(url).is_ok_and(|url| url.scheme() == "https"));
        let admin = admin.map(host_of).transpose()?;
        let host = get("PGHOST").or(admin.as_deref()).unwrap_or("127.0.0.1");
        let port = get("PGPORT").unwrap_or("7402");
        let port = port.parse().map_err(|_| crate::usage(&format!("PGPORT is {port:?}, not a port")))?;
        let (user, password) = match (get("PGUSER"), get("PGPASSWORD")) {
            (None, None) if admin.is_some() => (get("BENTENG_ADMIN_USER"), get("BENTENG_ADMIN_PASSWORD")),
            given => given,
        };
        let (user, password) = (user.unwrap_or("admin"), password.unwrap_or_default());
        // A door on another machine must speak TLS: a password is not sent in the clear.
        let needs_tls = is_https || global.ca.is_some() || !is_loopback(&format!("{host}:{port}"));
        let tls = needs_tls.then(|| trust::connector(global.ca.as_deref())).transpose()?;
        Session::connect(host, port, user, password, get("PGDATABASE").unwrap_or("benteng"), tls).await
    }

    /// Logs in: by `tls` or not at all. Without it in the clear, which is for doors of this machine alone.
    pub(crate) async fn connect(
        host: &str,
        port: u16,
        user: &str,
        password: &str,
        database: &str,
        tls: Option<TlsConnector>,
    ) -> Result<Session> {
        let mut config = tokio_postgres::Config::new();
        config.host(host).port(port).user(user).password(password).dbname(database);
        config.application_name("benteng sql").connect_timeout(Duration::from_secs(5));
        config.ssl_mode(if tls.is_some() { SslMode::Require } else { SslMode::Disable });
        let tls = Tls(tls.unwrap_or_else(trust::nobody));
        let connected = config.connect(tls.clone()).await;
        let (client, connection) = connected
            .map_err(|e| anyhow::anyhow!("cannot log in at {host}:{port} as {user}: {}", explain(&e)))?;
        let driver = tokio::spawn(async move {
            // Whoever waits for an answer sees the error; there is nobody else to tell.
            let _ = connection.await;
        });
        Ok(Session { client, tls, _driver: Driver(driver) })
    }

    /// Runs one text of SQL and prints what it answers.
    pub(crate) async fn run(&self, query: &str, output: Output) -> Result<()> {
        if output == Output::Parquet {
            return self.parquet(query).await;
        }
        let types = if output == Output::Json { self.types(query).await } else { Vec::new() };
        let mut printer = Printer::new(output, types);
        let mut ticks = tokio::time::interval(TICK);
        let mut asked = pin!(self.client.simple_query_raw(query));
        let answers = loop {
            tokio::select! {
                biased;
                answers = &mut asked => break answers,
                _ = ticks.tick() => printer.progress.tick(),
            }
        };
        let mut answers = pin!(answers.map_err(|e| anyhow::anyhow!(explain(&e)))?);
        loop {
            let answer = tokio::select! {
                biased;
                answer = answers.next() => answer,
                _ = ticks.tick() => {
                    printer.progress.tick();
                    continue;
                }
            };
            let Some(answer) = answer else { break };
            match answer.map_err(|e| anyhow::anyhow!(explain(&e)))? {
                SimpleQueryMessage::RowDescription(columns) => {
                    printer.begin(columns.iter().map(|c| c.name().to_owned()).collect())?;
                }
                SimpleQueryMessage::Row(row) => printer.row(&row)?,
                SimpleQueryMessage::CommandComplete(rows) => printer.end(rows)?,
                // The enum may grow; what we do not know is not printed.
                _ => {}
            }
        }
        printer.finish()
    }

    /// Writes the rows of one query as a Parquet file.
    async fn parquet(&self, query: &str) -> Result<()> {
        let mut out = std::io::stdout();
        if out.is_terminal() {
            return Err(crate::usage(
                "Parquet is for files: benteng sql -c QUERY --output parquet > rows.parquet",
            ));
        }
        let query = query.trim().trim_end_matches(';');
        let rows = self.client.copy_out(&format!("COPY ({query}) TO STDOUT (FORMAT parquet)")).await;
        let mut rows = pin!(rows.map_err(|e| anyhow::anyhow!(explain(&e)))?);
        let mut progress = Progress::new();
        while let Some(piece) = rows.try_next().await.map_err(|e| anyhow::anyhow!(explain(&e)))? {
            out.write_all(&piece)?;
            progress.add(0, u64::try_from(piece.len()).unwrap_or(u64::MAX));
            progress.tick();
        }
        Ok(out.flush()?)
    }

    /// Ends the statement that runs.
    pub(crate) async fn cancel(&self) -> Result<()> {
        let ended = self.client.cancel_token().cancel_query(self.tls.clone()).await;
        ended.map_err(|e| anyhow::anyhow!("the statement cannot be ended: {}", explain(&e)))
    }

    /// Rows of a query as texts; for programs of ours.
    pub(crate) async fn rows(&self, query: &str) -> Result<(Vec<String>, Vec<Vec<String>>)> {
        let answers = self.client.simple_query(query).await.map_err(|e| anyhow::anyhow!(explain(&e)))?;
        let (mut header, mut rows) = (Vec::new(), Vec::new());
        for answer in answers {
            match answer {
                SimpleQueryMessage::RowDescription(columns) => {
                    header = columns.iter().map(|c| c.name().to_owned()).collect();
                }
                SimpleQueryMessage::Row(row) => rows.push(texts(&row)),
                _ => {}
            }
        }
        Ok((header, rows))
    }

    /// Rows of a query as JSON; for programs of ours.
    pub(crate) async fn objects(&self, query: &str) -> Result<Vec<Map<String, Value>>> {
        let types = self.types(query).await;
        let answers = self.client.simple_query(query).await.map_err(|e| anyhow::anyhow!(explain(&e)))?;
        let row = |answer| match answer {
            SimpleQueryMessage::Row(row) => Some(object(&row, &types)),
            _ => None,
        };
        Ok(answers.into_iter().filter_map(row).collect())
    }

    /// Types of the result's columns; none if the text is not one statement that can be prepared.
    async fn types(&self, query: &str) -> Vec<Type> {
        match self.client.prepare(query).await {
            Ok(statement) => statement.columns().iter().map(|column| column.type_().clone()).collect(),
            Err(_) => Vec::new(),
        }
    }
}

fn host_of(url: &str) -> Result<String> {
    let parsed = reqwest::Url::parse(url).ok();
    let host = parsed.and_then(|url| Some(url.host_str()?.trim_matches(['[', ']']).to_owned()));
    host.ok_or_else(|| crate::usage(&format!("{url:?} is not the URL of an admin API")))
}

/// What the door said: message, detail, hint, and the SQLSTATE for whoever looks it up.
fn explain(error: &tokio_postgres::Error) -> String {
    let Some(db) = error.as_db_error() else {
        let source = std::error::Error::source(error).map(|e| format!(": {e}")).unwrap_or_default();
        return format!("{error}{source}");
    };
    let more = [("detail", db.detail()), ("hint", db.hint())];
    let more: String =
        more.iter().filter_map(|(what, text)| Some(format!("\n{what}: {}", (*text)?))).collect();
    format!("{} (SQLSTATE {}){more}", db.message(), db.code().code())
}

/// One result as a table; used by `dev --demo`.
pub(crate) async fn show(session: &Session, query: &str) -> Result<String> {
    let (header, rows) = session.rows(query).await.context("the query failed")?;
    let header: Vec<&str> = header.iter().map(String::as_str).collect();
    Ok(table(&header, &rows))
}
