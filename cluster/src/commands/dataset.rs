//! `dataset list|history|diff|rollback`: what agencies have delivered, and what changed from one delivery to another.
//!
//! A delivery takes the place of the one before it in one commit: what it left is the last state before the next one.

use anyhow::{Context, Result, bail};
use benteng_ingest::Receipt;
use clap::Subcommand;
use serde_json::Value;

use super::sql::Session;
use super::table::{literal, quoted};
use crate::cli::Global;
use crate::output::{done, say};

#[derive(Subcommand)]
pub(crate) enum DatasetVerb {
    /// What agencies deliver.
    List {
        /// Of this agency alone.
        #[arg(long)]
        opd: Option<String>,
    },
    /// Its deliveries, each with its number.
    History {
        /// Agency and dataset: `dinkes/kunjungan`.
        dataset: String,
    },
    /// Rows that went (-) and came (+) from one delivery to another.
    Diff {
        /// Agency and dataset.
        dataset: String,
        /// The number of the earlier delivery [default: the last but one].
        #[arg(long)]
        from: Option<usize>,
        /// The number of the later one [default: the last].
        #[arg(long)]
        to: Option<usize>,
    },
    /// Make an earlier delivery the current one.
    Rollback {
        /// Agency and dataset.
        dataset: String,
        /// The number of the delivery.
        #[arg(long)]
        to: usize,
    },
}

pub(crate) async fn run(global: &Global, verb: DatasetVerb) -> Result<()> {
    let session = Session::open(global).await?;
    match verb {
        DatasetVerb::List { opd } => list(global, &session, opd.as_deref()).await,
        DatasetVerb::History { dataset } => {
            let of = Dataset::of(&dataset)?;
            session
                .run(
                    &format!("SELECT number, delivered, status, file, sha256 FROM {}", of.deliveries()),
                    global.output,
                )
                .await
        }
        DatasetVerb::Diff { dataset, from, to } => {
            let deliveries = Dataset::of(&dataset)?.taken(&session).await?;
            let to = to.unwrap_or(deliveries.len());
            let from = from.unwrap_or(to.saturating_sub(1));
            let (before, after) = (find(&deliveries, from)?, find(&deliveries, to)?);
            for table in &after.tables {
                if after.tables.len() > 1 {
                    say(&format!("{table}:"));
                }
                let Some(query) = difference(&session, table, before, after).await? else { continue };
                session.run(&query, global.output).await?;
            }
            Ok(())
        }
        DatasetVerb::Rollback { dataset, to } => {
            let of = Dataset::of(&dataset)?;
            let deliveries = of.taken(&session).await?;
            let wanted = find(&deliveries, to)?;
            if wanted.until.is_none() {
                bail!("delivery {to} is the current one");
            }
            let mut work = vec!["BEGIN".to_owned()];
            for table in &wanted.tables {
                let Some(state) = wanted.state(&session, table).await? else {
                    bail!("{table} does not keep its state of {} any more", wanted.delivered);
                };
                work.push(format!("CALL system.rollback({}, {state})", literal(&name(table))));
            }
            // The ledger goes on: what is delivered next is held against this one.
            let (opd, columns) = (quoted(&of.opd), "dataset, file, sha256, status, tables, receipt");
            work.push(format!(
                "INSERT INTO {opd}.deliveries (delivered, {columns}) SELECT now(), {columns} FROM {opd}.deliveries \
                 WHERE dataset = {} AND delivered = {}",
                literal(&of.name),
                literal(&wanted.delivered)
            ));
            work.push("COMMIT".to_owned());
            session.rows(&work.join("; ")).await?;
            done(global.output, &format!("{dataset} is as it was delivered on {}", wanted.delivered))
        }
    }
}

async fn list(global: &Global, session: &Session, opd: Option<&str>) -> Result<()> {
    let only =
        opd.map(|opd| format!(" AND schema = {}", literal(&opd.replace('-', "_")))).unwrap_or_default();
    let agencies =
        format!("SELECT schema FROM system.tables WHERE name = 'deliveries'{only} ORDER BY schema");
    let of_each: Vec<String> = session.objects(&agencies).await?
        .iter()
        .filter_map(|row| row.get("schema")?.as_str())
        .map(|opd| {
            format!(
                "SELECT {} AS opd, dataset, count(*) AS deliveries, max(delivered) AS last FROM {}.deliveries \
                 WHERE status = 'imported' GROUP BY dataset",
                literal(opd),
                quoted(opd)
            )
        })
        .collect();
    if of_each.is_empty() {
        bail!("nothing has been delivered that you may see; `benteng ingest file` delivers");
    }
    session.run(&format!("{} ORDER BY opd, dataset", of_each.join(" UNION ALL ")), global.output).await
}

struct Dataset {
    opd: String,
    name: String,
}

/// A delivery that was taken.
struct Delivery {
    delivered: String,
    /// When the next one came, just before which its state ends; none for the current one.
    until: Option<String>,
    /// With their schema.
    tables: Vec<String>,
}

impl Dataset {
    fn of(text: &str) -> Result<Dataset> {
        let Some((opd, name)) = text.split_once(['/', '.']) else {
            return Err(crate::usage(
                "name the agency, too: dinkes/kunjungan; `benteng dataset list` shows them",
            ));
        };
        Ok(Dataset { opd: opd.replace('-', "_"), name: name.replace('-', "_") })
    }

    /// All its deliveries; those that were taken have numbers.
    fn deliveries(&self) -> String {
        format!(
            "(SELECT *, CASE WHEN status = 'imported' THEN row_number() OVER (PARTITION BY status ORDER BY delivered) END AS number \
             FROM {}.deliveries WHERE dataset = {}) AS deliveries ORDER BY delivered",
            quoted(&self.opd),
            literal(&self.name)
        )
    }

    async fn taken(&self, session: &Session) -> Result<Vec<Delivery>> {
        let query = format!("SELECT delivered, number, receipt FROM {}", self.deliveries());
        let mut taken: Vec<Delivery> = Vec::new();
        for row in session.objects(&query).await? {
            let text = |name: &str| row.get(name).and_then(Value::as_str).unwrap_or_default();
            if row.get("number").is_none_or(Value::is_null) {
                continue;
            }
            let receipt: Receipt = serde_json::from_str(text("receipt"))
                .context("the ledger of deliveries is not understood")?;
            let delivered = text("delivered").to_owned();
            if let Some(last) = taken.last_mut() {
                last.until = Some(delivered.clone());
            }
            // The agency writes its ledger, and who rolls back may have rights to everybody's tables.
            let own = format!("{}.", self.opd);
            if let Some(other) = receipt.tables.iter().find(|stored| !stored.table.starts_with(&own)) {
                bail!("{own}deliveries names {:?}, which is not in its schema; mend that row", other.table);
            }
            let tables = receipt.tables.into_iter().map(|stored| stored.table).collect();
            taken.push(Delivery { delivered, until: None, tables });
        }
        if taken.is_empty() {
            bail!("{}/{} was never delivered; `benteng dataset list` shows what was", self.opd, self.name);
        }
        Ok(taken)
    }
}

fn find(deliveries: &[Delivery], number: usize) -> Result<&Delivery> {
    let found = number.checked_sub(1).and_then(|at| deliveries.get(at));
    found.with_context(|| format!("there is no delivery {number}; there are {}", deliveries.len()))
}

/// A table of a delivery as SQL takes it.
fn name(table: &str) -> String {
    let (schema, name) = table.split_once('.').unwrap_or(("public", table));
    format!("{}.{}", quoted(schema), quoted(name))
}

impl Delivery {
    /// The snapshot in which a table was left by this delivery and by whoever changed it before the next one; `None` if it is
    /// not kept any more.
    async fn state(&self, session: &Session, table: &str) -> Result<Option<String>> {
        let (schema, name) = table.split_once('.').unwrap_or(("public", table));
        let history = format!("{}.{}", quoted(schema), quoted(&format!("{name}$history")));
        let until =
            self.until.as_ref().map(|until| format!(" AND at < {}", literal(until))).unwrap_or_default();
        let query = format!(
            "SELECT snapshot FROM {history} WHERE snapshot IS NOT NULL{until} ORDER BY at DESC LIMIT 1"
        );
        let (_, rows) = session.rows(&query).await?;
        Ok(rows.into_iter().flatten().next())
    }
}

/// The query for what differs in the columns that both states have; `None` if they share none, or one is not kept any more.
async fn difference(
    session: &Session,
    table: &str,
    before: &Delivery,
    after: &Delivery,
) -> Result<Option<String>> {
    let (Some(before), Some(after)) =
        (before.state(session, table).await?, after.state(session, table).await?)
    else {
        say(&format!("{table} does not keep one of these states any more"));
        return Ok(None);
    };
    let [before, after] = [before, after].map(|state| format!("{} FOR VERSION AS OF {state}", name(table)));
    let (old, _) = session.rows(&format!("SELECT * FROM {before} LIMIT 0")).await?;
    let (new, _) = session.rows(&format!("SELECT * FROM {after} LIMIT 0")).await?;
    let shared = new.iter().filter(|column| old.contains(column));
    let columns = shared.map(|column| quoted(column)).collect::<Vec<_>>().join(", ");
    if columns.is_empty() {
        return Ok(None);
    }
    // Equal rows are counted: one of two that went is a difference, too.
    Ok(Some(format!(
        "SELECT CASE WHEN sum(come) < 0 THEN '-' ELSE '+' END AS change, abs(sum(come)) AS times, {columns} \
         FROM (SELECT {columns}, -1 AS come FROM {before} UNION ALL SELECT {columns}, 1 AS come FROM {after}) AS both \
         GROUP BY {columns} HAVING sum(come) <> 0 ORDER BY {columns}"
    )))
}
