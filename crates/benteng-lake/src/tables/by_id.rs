//! Columns are found by their Iceberg id: a file written before a rename calls them otherwise, one written before
//! a column was added has none. Source: Iceberg specification, "Column Projection".

mod places; // where a file has a field
mod within; // the same for the fields within a column

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_adapter::{
    DefaultPhysicalExprAdapter, PhysicalExprAdapter, PhysicalExprAdapterFactory,
};
use iceberg::spec::{NestedFieldRef, TableMetadata};

pub(crate) use self::places::Mapping;
use super::types::{self, field_id, uuid_texts};

/// Adapts expressions over a table's columns to those of one file.
#[derive(Clone, Debug)]
pub(crate) struct ById {
    pub(crate) metadata: Arc<TableMetadata>,
    /// Of the state that is read.
    pub(crate) columns: iceberg::spec::SchemaRef,
}

/// A stored UUID as queries see it.
static TEXT: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    let run = |arguments: &[ColumnarValue]| {
        let stored = ColumnarValue::values_to_arrays(arguments)?;
        Ok(ColumnarValue::Array(Arc::new(uuid_texts(stored[0].as_fixed_size_binary())) as ArrayRef))
    };
    let (from, to) = (vec![DataType::FixedSizeBinary(16)], DataType::Utf8);
    Arc::new(create_udf("uuid_text", from, to, Volatility::Immutable, Arc::new(run)))
});

/// What makes a column of the table where no cast does.
#[derive(Debug)]
enum Maker {
    /// A function of the file's column.
    Function(Arc<ScalarUDF>),
    /// Its default: the file is older than the column.
    Default(NestedFieldRef),
}

impl PhysicalExprAdapterFactory for ById {
    fn create(&self, table: SchemaRef, file: SchemaRef) -> Result<Arc<dyn PhysicalExprAdapter>> {
        let mapping =
            if places::has_ids(file.fields()) { Mapping::default() } else { Mapping::of(&self.metadata)? };
        let places = mapping.places(file.fields(), None);
        let (mut names, mut makers) = (HashMap::new(), HashMap::new());
        // The table's columns as the file calls them.
        let mut columns = Vec::with_capacity(table.fields().len());
        for column in table.fields() {
            let stored = places.of(field_id(column), column.name()).map(|at| &file.fields()[at]);
            let name = match stored {
                Some(field) => field.name().clone(),
                // Another column may have taken the name since: this one must not find it.
                None => format!("{}\u{0}missing", column.name()),
            };
            let maker = self.maker(column, stored, &mapping);
            let same = stored.filter(|field| field.data_type() == column.data_type() || maker.is_some());
            columns.push(match same {
                // No cast for what differs in words only.
                Some(field) => Arc::clone(field),
                None => Arc::new(Field::new(
                    &name,
                    column.data_type().clone(),
                    column.is_nullable() || stored.is_none(),
                )),
            });
            makers.extend(maker.map(|maker| (column.name().clone(), (maker, column.data_type().clone()))));
            if name != *column.name() {
                names.insert(column.name().clone(), name);
            }
        }
        let inner = DefaultPhysicalExprAdapter::new(Arc::new(Schema::new(columns)), file);
        Ok(Arc::new(Adapter { inner, names, makers }))
    }
}

impl ById {
    /// For the table as it is.
    pub(crate) fn current(metadata: &Arc<TableMetadata>) -> ById {
        ById { metadata: Arc::clone(metadata), columns: Arc::clone(metadata.current_schema()) }
    }

    fn maker(&self, column: &Field, stored: Option<&FieldRef>, mapping: &Mapping) -> Option<Maker> {
        let of = self.columns.field_by_id(field_id(column)?)?;
        match (stored.map(|field| field.data_type()), column.data_type()) {
            (None, _) => of.initial_default.is_some().then(|| Maker::Default(Arc::clone(of))),
            (Some(DataType::FixedSizeBinary(16)), DataType::Utf8) => Some(Maker::Function(Arc::clone(&TEXT))),
            (Some(from), to) => within::reader(from, of, to, mapping).map(Maker::Function),
        }
    }
}

#[derive(Debug)]
struct Adapter {
    inner: DefaultPhysicalExprAdapter,
    /// What the file calls columns that it calls otherwise.
    names: HashMap<String, String>,
    /// By the table's names, with the types that they make.
    makers: HashMap<String, (Maker, DataType)>,
}

impl Adapter {
    fn column(&self, column: &Column) -> Result<Arc<dyn PhysicalExpr>> {
        let name = self.names.get(column.name()).map_or(column.name(), String::as_str);
        let stored = Arc::new(Column::new(name, column.index()));
        Ok(match self.makers.get(column.name()) {
            None => stored,
            Some((Maker::Default(of), kind)) => Arc::new(Literal::new(types::initial(of, kind)?)),
            Some((Maker::Function(function), kind)) => {
                let (to, options) =
                    (Arc::new(Field::new(name, kind.clone(), true)), ConfigOptions::default());
                let (name, function) = (function.name(), Arc::clone(function));
                Arc::new(ScalarFunctionExpr::new(name, function, vec![stored], to, Arc::new(options)))
            }
        })
    }
}

impl PhysicalExprAdapter for Adapter {
    fn rewrite(&self, expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
        if self.names.is_empty() && self.makers.is_empty() {
            return self.inner.rewrite(expr);
        }
        let of_file = |expr: Arc<dyn PhysicalExpr>| match expr.downcast_ref::<Column>() {
            Some(column) => Ok(Transformed::yes(self.column(column)?)),
            None => Ok(Transformed::no(expr)),
        };
        self.inner.rewrite(expr.transform(of_file).data()?)
    }
}

#[cfg(test)]
mod tests {
    use iceberg::spec::{FormatVersion, SortOrder, TableMetadataBuilder, UnboundPartitionSpec};
    use parquet::arrow::PARQUET_FIELD_ID_META_KEY;

    use super::*;

    fn schema(columns: &[(&str, i32, DataType)]) -> Schema {
        let field = |(name, id, kind): &(&str, i32, DataType)| {
            let id = HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())]);
            Field::new(*name, kind.clone(), true).with_metadata(id)
        };
        Schema::new(columns.iter().map(field).collect::<Vec<_>>())
    }

    fn metadata(table: &Schema) -> Arc<TableMetadata> {
        let columns = types::to_iceberg(table).expect("columns");
        let (partitions, order) = (UnboundPartitionSpec::builder().build(), SortOrder::unsorted_order());
        let home = "s3://lake/t".to_owned();
        let builder =
            TableMetadataBuilder::new(columns, partitions, order, home, FormatVersion::V2, HashMap::new());
        Arc::new(builder.and_then(TableMetadataBuilder::build).expect("a table").metadata)
    }

    #[test]
    fn a_renamed_column_is_found_and_a_newcomer_of_its_old_name_is_not_it() {
        let file = schema(&[("nama", 1, DataType::Utf8), ("umur", 2, DataType::Int32)]);
        // `nama` became `nama_lengkap`; a new column is called `nama`; `umur` is wider.
        let table = schema(&[
            ("nama_lengkap", 1, DataType::Utf8),
            ("umur", 2, DataType::Int64),
            ("nama", 3, DataType::Utf8),
        ]);
        let by_id = ById::current(&metadata(&table));
        let adapter = by_id.create(Arc::new(table), Arc::new(file)).expect("an adapter");
        let rewritten = |name: &str, at| {
            let column = Arc::new(Column::new(name, at)) as Arc<dyn PhysicalExpr>;
            adapter.rewrite(column).expect("rewritten").to_string()
        };
        assert_eq!(rewritten("nama_lengkap", 0), "nama@0");
        assert!(rewritten("umur", 1).starts_with("CAST(umur@1"), "{}", rewritten("umur", 1));
        assert_eq!(rewritten("nama", 2), "NULL");
    }
}
