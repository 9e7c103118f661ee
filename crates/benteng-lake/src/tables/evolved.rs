//! Partitions of files whose columns were widened, renamed or dropped since they were written.
//!
//! Source: Iceberg specification, "Schema Evolution" and "Partition Evolution".

use std::sync::Arc;

use iceberg::ErrorKind;
use iceberg::spec::{
    DataFile, DataFileBuilder, Literal, PartitionSpec, PrimitiveLiteral, PrimitiveType, SchemaRef, Struct,
    StructType, TableMetadata,
};

/// The newest columns of a table among which are all that `spec` goes by, and none has taken the name of one of its
/// fields. A manifest with others can be written, but never read again. Errors: the table has none such any more.
pub(super) fn schema_for<'a>(
    metadata: &'a TableMetadata,
    spec: &PartitionSpec,
) -> iceberg::Result<&'a SchemaRef> {
    let fits = |schema: &'a SchemaRef| spec.clone().into_unbound().bind(Arc::clone(schema)).map(|_| schema);
    fits(metadata.current_schema()).or_else(|misfit| {
        let fitting = metadata.schemas_iter().filter_map(|schema| fits(schema).ok());
        fitting.max_by_key(|schema| schema.schema_id()).ok_or(misfit)
    })
}

/// A file's partition, equal to that of its neighbours from before and after a column was widened.
pub(super) fn comparable(file: &DataFile) -> Struct {
    file.partition().iter().map(|value| value.map(wide)).collect()
}

/// The same file for a manifest whose partitions are of these types.
pub(super) fn fitted(file: &DataFile, kinds: &StructType) -> iceberg::Result<DataFile> {
    let values = file.partition().iter().enumerate().map(|(at, value)| {
        match kinds.fields().get(at).and_then(|kind| kind.field_type.as_primitive_type()) {
            Some(PrimitiveType::Long | PrimitiveType::Double) => value.map(wide),
            _ => value.cloned(),
        }
    });
    let partition: Struct = values.collect();
    if partition == *file.partition() {
        return Ok(file.clone());
    }
    // The library has no way to change one field. The spec's id is stored with the manifest only.
    let mut same = DataFileBuilder::default();
    if let Some(id) = file.sort_order_id() {
        same.sort_order_id(id);
    }
    same.partition(partition)
        .content(file.content_type())
        .file_path(file.file_path().to_owned())
        .file_format(file.file_format())
        .record_count(file.record_count())
        .file_size_in_bytes(file.file_size_in_bytes())
        .column_sizes(file.column_sizes().clone())
        .value_counts(file.value_counts().clone())
        .null_value_counts(file.null_value_counts().clone())
        .nan_value_counts(file.nan_value_counts().clone())
        .lower_bounds(file.lower_bounds().clone())
        .upper_bounds(file.upper_bounds().clone())
        .key_metadata(file.key_metadata().map(<[u8]>::to_vec))
        .split_offsets(file.split_offsets().map(<[i64]>::to_vec))
        .equality_ids(file.equality_ids())
        .first_row_id(file.first_row_id())
        .referenced_data_file(file.referenced_data_file())
        .content_offset(file.content_offset())
        .content_size_in_bytes(file.content_size_in_bytes());
    same.build().map_err(|e| iceberg::Error::new(ErrorKind::DataInvalid, e.to_string()))
}

fn wide(value: &Literal) -> Literal {
    match value {
        Literal::Primitive(PrimitiveLiteral::Int(value)) => Literal::long(*value),
        Literal::Primitive(PrimitiveLiteral::Float(value)) => Literal::double(value.0),
        other => other.clone(),
    }
}
