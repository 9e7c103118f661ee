//! `system.tables`: the lake's tables that the asker may read, and how large they are, as their metadata has it.

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Int64Array, RecordBatch, TimestampMillisecondArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, SchemaRef};
use async_trait::async_trait;
use benteng_meta::{RelationKind, apply};
use datafusion::catalog::{SchemaProvider, Session, TableProvider};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{StreamExt, TryStreamExt};

use super::scan::{Scanned, Source, asked};
use super::table::{TIME, described, texts, times};
use super::under_way::{Kind, UnderWay};
use crate::retain;
use crate::tables::{Catalog, Table};

pub(super) const TABLES: &str = "tables";
/// Tables whose metadata is read at once.
const AT_ONCE: usize = 8;
/// Rows of a batch.
const PAGE: usize = 256;

pub(super) fn columns() -> SchemaRef {
    described(&[
        ("schema", DataType::Utf8, false, "schema of the table"),
        ("name", DataType::Utf8, false, "name of the table"),
        ("owner", DataType::Utf8, false, "user that created it"),
        (
            "rows",
            DataType::Int64,
            true,
            "number of rows; NULL if another engine has not written it down, or has deleted some by delete files",
        ),
        ("files", DataType::Int64, true, "number of data files"),
        ("bytes", DataType::Int64, true, "sum of their sizes in bytes"),
        ("snapshot", DataType::Int64, true, "its current state, as FOR VERSION AS OF takes it"),
        ("snapshots", DataType::Int64, false, "states that are kept"),
        ("created", TIME, false, "when it was created"),
        ("changed", TIME, false, "when it was changed last"),
        ("location", DataType::Utf8, false, "where its files are"),
        ("retention_waits", DataType::Boolean, false, "whether old rows stay until a roll-up has them"),
    ])
}

/// Schema `system` as one statement sees it: with the tables of the lake.
#[derive(Debug)]
pub(crate) struct WithTables {
    pub(crate) fixed: Arc<dyn SchemaProvider>,
    pub(crate) catalog: Catalog,
}

#[async_trait]
impl SchemaProvider for WithTables {
    fn table_names(&self) -> Vec<String> {
        let mut names = self.fixed.table_names();
        names.push(TABLES.to_owned());
        names.extend(Kind::ALL.map(|kind| kind.name().to_owned()));
        names
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let catalog = self.catalog.clone();
        if let Some(kind) = Kind::ALL.into_iter().find(|kind| kind.name() == name) {
            return Ok(Some(Arc::new(Scanned(UnderWay { kind, catalog }))));
        }
        if name != TABLES {
            return self.fixed.table(name).await;
        }
        Ok(Some(Arc::new(Scanned(AllTables(catalog)))))
    }

    fn table_exist(&self, name: &str) -> bool {
        name == TABLES || Kind::ALL.iter().any(|kind| kind.name() == name) || self.fixed.table_exist(name)
    }
}

#[derive(Debug)]
struct AllTables(Catalog);

impl Source for AllTables {
    fn columns(&self) -> SchemaRef {
        columns()
    }

    fn rows(&self, _: &dyn Session, filters: &[Expr]) -> Result<Arc<dyn PartitionStream>> {
        let (schema, name) = (asked(filters, "schema"), asked(filters, "name"));
        Ok(Arc::new(Rows { catalog: self.0.clone(), columns: columns(), schema, name }))
    }
}

/// One scan.
struct Rows {
    catalog: Catalog,
    columns: SchemaRef,
    /// The schema that is asked for; all without.
    schema: Option<String>,
    /// The name that is asked for; all without.
    name: Option<String>,
}

impl fmt::Debug for Rows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "system.{TABLES}")
    }
}

impl Rows {
    /// Namespaces and names of what is asked for.
    fn names(&self) -> crate::Result<Vec<(String, String)>> {
        let mut names = Vec::new();
        for (namespace, _) in self.catalog.namespaces()? {
            if self.schema.as_ref().is_some_and(|schema| *schema != apply::shown(&namespace)) {
                continue;
            }
            let mut rows = match &self.name {
                Some(name) => {
                    let row = self.catalog.relation(&namespace, name)?;
                    row.map(|row| (name.clone(), row)).into_iter().collect()
                }
                None => self.catalog.relations(&namespace, None, usize::MAX)?,
            };
            rows.retain(|(_, row)| row.kind == RelationKind::Table);
            names.extend(rows.into_iter().map(|(name, _)| (namespace.clone(), name)));
        }
        Ok(names)
    }
}

impl PartitionStream for Rows {
    fn schema(&self) -> &SchemaRef {
        &self.columns
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (names, failed) = match self.names() {
            Ok(names) => (names, None),
            Err(e) => (Vec::new(), Some(Err(DataFusionError::from(e)))),
        };
        let (catalog, columns) = (self.catalog.clone(), Arc::clone(&self.columns));
        let table = move |(namespace, name): (String, String)| {
            let catalog = catalog.clone();
            async move { catalog.table(&namespace, &name).await }
        };
        let batches = futures::stream::iter(names)
            .map(table)
            .buffered(AT_ONCE)
            .try_chunks(PAGE)
            .map_err(|e| DataFusionError::from(e.1))
            .and_then(move |tables| std::future::ready(batch(&columns, &tables)));
        let batches = futures::stream::iter(failed).chain(batches);
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.columns), batches))
    }
}

/// A number that the current state says of itself; a table without one has nothing.
fn number(table: &Table, what: &str) -> Option<i64> {
    match table.metadata.current_snapshot() {
        Some(snapshot) => snapshot.summary().additional_properties.get(what)?.parse().ok(),
        None => Some(0),
    }
}

/// Rows are counted with those that delete files take out: then nobody knows without reading them.
fn rows(table: &Table) -> Option<i64> {
    number(table, "total-records").filter(|_| number(table, "total-delete-files") == Some(0))
}

fn batch(columns: &SchemaRef, tables: &[Table]) -> Result<RecordBatch> {
    let numbers = |what| Arc::new(tables.iter().map(|table| number(table, what)).collect::<Int64Array>());
    let changed = tables.iter().map(|table| table.metadata.last_updated_ms());
    let changed = TimestampMillisecondArray::from_iter_values(changed).with_timezone("UTC");
    let kept = tables.iter().map(|table| i64::try_from(table.metadata.snapshots().len()).unwrap_or(i64::MAX));
    let rows: Vec<ArrayRef> = vec![
        texts(tables.iter().map(|table| apply::shown(&table.namespace))),
        texts(tables.iter().map(|table| table.name.clone())),
        texts(tables.iter().map(|table| table.row.owner.clone())),
        Arc::new(tables.iter().map(rows).collect::<Int64Array>()),
        numbers("total-data-files"),
        numbers("total-files-size"),
        Arc::new(tables.iter().map(|table| table.metadata.current_snapshot_id()).collect::<Int64Array>()),
        Arc::new(Int64Array::from_iter_values(kept)),
        times(tables.iter().map(|table| table.row.created)),
        cast(&changed, columns.field_with_name("changed")?.data_type())?,
        texts(tables.iter().map(|table| format!("s3://{}/{}", table.row.bucket, table.row.location.prefix))),
        Arc::new(BooleanArray::from(tables.iter().map(retain::waits).collect::<Vec<_>>())),
    ];
    Ok(RecordBatch::try_new(Arc::clone(columns), rows)?)
}
