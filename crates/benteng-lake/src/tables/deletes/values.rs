//! Rows that are deleted by what stands in them: a delete file lists values of some columns, and whatever was there
//! before and has them is gone. NULL is a value here.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{Field, Schema};
use arrow::row::{RowConverter, SortField};
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use futures::TryStreamExt;
use iceberg::spec::DataContentType;

use super::{Asked, Constants, Files, Listed, Places, Scope, parquet_only};
use crate::tables::by_id::Mapping;
use crate::tables::catalog::Table;
use crate::tables::reader::columns;
use crate::tables::types;
use crate::{Error, Result};

/// What a value takes in memory beyond its own bytes.
const OVERHEAD: usize = 64;

/// Values that are gone, by where they hold, and the latest commit that deleted them.
type Gone = HashMap<Option<Scope>, HashMap<Box<[u8]>, i64>>;

/// Adds the rows of data files whose values are listed in delete files.
pub(super) async fn find(
    files: &Files,
    table: &Table,
    pool: &Arc<dyn MemoryPool>,
    asked: &[Asked<'_>],
    places: &mut Places,
) -> Result<()> {
    // By the columns that they compare: for each set of them a data file is read once.
    let mut by_columns: BTreeMap<Vec<i32>, Vec<&Listed>> = BTreeMap::new();
    let mut seen = HashSet::new();
    for delete in asked.iter().flat_map(|asked| &asked.holding) {
        if delete.file.content_type() == DataContentType::EqualityDeletes
            && seen.insert(delete.file.file_path())
        {
            let ids = delete.file.equality_ids().unwrap_or_default();
            by_columns.entry(ids).or_default().push(delete);
        }
    }
    for (ids, deletes) in by_columns {
        if ids.is_empty() {
            let why = format!("table {} has a delete file that compares no column", table.called());
            return Err(Error::BadMetadata(why));
        }
        let fields = ids.iter().map(|id| column(table, *id)).collect::<Result<Vec<_>>>()?;
        let reservation = MemoryConsumer::new("rows that another engine has deleted").register(pool);
        let mut compared = Compared::new(fields, reservation)?;
        for delete in &deletes {
            parquet_only(table, &delete.file)?;
            compared.add(table, delete).await?;
        }
        for asked in asked {
            if asked.holding.iter().any(|held| deletes.iter().any(|delete| std::ptr::eq(*held, *delete))) {
                compared.search(files, table, asked, places).await?;
            }
        }
    }
    Ok(())
}

/// A column as the table has it, or had it: a delete file may name one that was dropped since.
fn column(table: &Table, id: i32) -> Result<Field> {
    let metadata = &table.metadata;
    let schemas = [metadata.current_schema()].into_iter().chain(metadata.schemas_iter());
    for schema in schemas {
        let columns: Schema = types::to_arrow(schema)?.as_ref().clone();
        let found = columns.fields().iter().find(|field| types::field_id(field) == Some(id));
        if let Some(field) = found {
            return Ok(field.as_ref().clone());
        }
    }
    let what =
        format!("reading table {}, of which another engine has deleted rows by column {id}", table.called());
    Err(Error::NotSupported { what, instead: "compact it with that engine first" })
}

struct Compared {
    fields: Vec<Field>,
    converter: RowConverter,
    gone: Gone,
    reservation: MemoryReservation,
}

impl Compared {
    fn new(fields: Vec<Field>, reservation: MemoryReservation) -> Result<Compared> {
        let order = fields.iter().map(|field| SortField::new(field.data_type().clone())).collect();
        let converter = RowConverter::new(order).map_err(DataFusionError::from)?;
        Ok(Compared { fields, converter, gone: Gone::new(), reservation })
    }

    fn rows(&self, columns: &[ArrayRef]) -> Result<arrow::row::Rows> {
        Ok(self.converter.convert_columns(columns).map_err(DataFusionError::from)?)
    }

    async fn add(&mut self, table: &Table, delete: &Listed) -> Result<()> {
        let path = delete.file.file_path();
        let mut batches = columns(table, path, &self.fields, &Constants::new(), &Mapping::default()).await?;
        while let Some(batch) = batches.try_next().await? {
            let rows = self.rows(&batch)?;
            let gone = self.gone.entry(delete.scope.clone()).or_default();
            for row in &rows {
                let value: &[u8] = row.as_ref();
                if let Some(latest) = gone.get_mut(value) {
                    *latest = (*latest).max(delete.sequence);
                } else {
                    self.reservation.try_grow(value.len() + OVERHEAD)?;
                    gone.insert(value.into(), delete.sequence);
                }
            }
        }
        Ok(())
    }

    async fn search(
        &self,
        files: &Files,
        table: &Table,
        asked: &Asked<'_>,
        places: &mut Places,
    ) -> Result<()> {
        let Some((sequence, scope)) = files.listed.get(asked.number) else { return Ok(()) };
        let scopes = [self.gone.get(&Some(scope.clone())), self.gone.get(&None)];
        let mut constants = files.constants(&table.metadata, asked.number);
        for field in &self.fields {
            let of = types::field_id(field).and_then(|id| table.metadata.current_schema().field_by_id(id));
            if let Some(of) = of.filter(|of| of.initial_default.is_some()) {
                constants.entry(of.id).or_insert(Some(types::initial(of, field.data_type())?));
            }
        }
        let path = files.data[asked.number].file_path();
        let mut batches =
            columns(table, path, &self.fields, &constants, &Mapping::of(&table.metadata)?).await?;
        let (found, mut at) = (places.entry(asked.at).or_default(), 0_u64);
        while let Some(batch) = batches.try_next().await? {
            for row in &self.rows(&batch)? {
                let latest = scopes.iter().flatten().filter_map(|gone| gone.get(row.as_ref())).max();
                if latest.is_some_and(|latest| *latest > *sequence) {
                    found.insert(at);
                }
                at += 1;
            }
        }
        Ok(())
    }
}
