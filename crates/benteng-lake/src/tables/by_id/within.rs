//! The fields within a column, by their ids. The engine's cast goes by names, and within a map by places: it would make
//! NULL of a field that was renamed, and give a new field the values of a dropped one.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, MapArray, StructArray};
use arrow::compute::{cast, is_null, nullif};
use arrow::datatypes::{DataType, FieldRef, Fields};
use datafusion::common::format::DEFAULT_CAST_OPTIONS;
use datafusion::common::nested_struct::cast_column;
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use iceberg::spec::{NestedField, NestedFieldRef, Type};

use super::Mapping;
use crate::tables::types;

/// What makes column `of`, of type `to`, from a file that has it as `from`; `None`: a cast does.
pub(super) fn reader(
    from: &DataType,
    of: &NestedFieldRef,
    to: &DataType,
    mapping: &Mapping,
) -> Option<Arc<ScalarUDF>> {
    differs(from, of, mapping).then(|| {
        let (of, kind, mapping) = (Arc::clone(of), to.clone(), mapping.clone());
        let run = move |arguments: &[ColumnarValue]| {
            let stored = ColumnarValue::values_to_arrays(arguments)?;
            Ok(ColumnarValue::Array(read(&stored[0], &of, &kind, &mapping)?))
        };
        let (from, to) = (vec![from.clone()], to.clone());
        Arc::new(create_udf("fields_by_id", from, to, Volatility::Immutable, Arc::new(run)))
    })
}

/// Whether the file has other fields within `of`, or has them in another order or by other names.
fn differs(stored: &DataType, of: &NestedField, mapping: &Mapping) -> bool {
    match (stored, &*of.field_type) {
        (DataType::Struct(stored), Type::Struct(wanted)) => {
            let places = mapping.places(stored, Some(of.id));
            let other = |(at, (found, of)): (usize, (&FieldRef, &NestedFieldRef))| {
                places.of(Some(of.id), &of.name) != Some(at)
                    || *found.name() != of.name
                    || differs(found.data_type(), of, mapping)
            };
            stored.len() != wanted.fields().len() || stored.iter().zip(wanted.fields()).enumerate().any(other)
        }
        (DataType::List(item) | DataType::LargeList(item), Type::List(list)) => {
            differs(item.data_type(), &list.element_field, mapping)
        }
        (DataType::Map(entry, _), Type::Map(map)) => {
            let mut pair =
                fields(entry.data_type()).into_iter().flatten().zip([&map.key_field, &map.value_field]);
            pair.any(|(stored, of)| differs(stored.data_type(), of, mapping))
        }
        _ => false,
    }
}

fn fields(kind: &DataType) -> Option<&Fields> {
    if let DataType::Struct(fields) = kind { Some(fields) } else { None }
}

fn read(stored: &ArrayRef, of: &NestedField, to: &DataType, mapping: &Mapping) -> Result<ArrayRef> {
    let nulls = stored.nulls().cloned();
    Ok(match (stored.data_type(), &*of.field_type, to) {
        (DataType::Struct(has), Type::Struct(wanted), DataType::Struct(fields)) => {
            let (rows, places) = (stored.len(), mapping.places(has, Some(of.id)));
            // The engine hands out a field without a look at what it is within: a default would show through a NULL.
            let absent = is_null(stored)?;
            let value = |(of, to): (&NestedFieldRef, &FieldRef)| match places.of(Some(of.id), &of.name) {
                Some(at) => {
                    read(&nullif(stored.as_struct().column(at), &absent)?, of, to.data_type(), mapping)
                }
                None => Ok(nullif(&types::initial(of, to.data_type())?.to_array_of_size(rows)?, &absent)?),
            };
            let values = wanted.fields().iter().zip(fields).map(value).collect::<Result<_>>()?;
            Arc::new(StructArray::try_new_with_length(fields.clone(), values, nulls, rows)?)
        }
        (DataType::LargeList(item), Type::List(_), _) => {
            read(&cast(stored, &DataType::List(Arc::clone(item)))?, of, to, mapping)?
        }
        (DataType::List(_), Type::List(list), DataType::List(item)) => {
            let lists = stored.as_list::<i32>();
            let values = read(lists.values(), &list.element_field, item.data_type(), mapping)?;
            Arc::new(ListArray::try_new(Arc::clone(item), lists.offsets().clone(), values, nulls)?)
        }
        (DataType::Map(..), Type::Map(map), DataType::Map(entry, sorted))
            if let Some(pair) = fields(entry.data_type()) =>
        {
            let maps = stored.as_map();
            let both = [(maps.keys(), &map.key_field), (maps.values(), &map.value_field)];
            let both = both
                .into_iter()
                .zip(pair)
                .map(|((stored, of), to)| read(stored, of, to.data_type(), mapping));
            let entries = StructArray::try_new(pair.clone(), both.collect::<Result<_>>()?, None)?;
            Arc::new(MapArray::try_new(Arc::clone(entry), maps.offsets().clone(), entries, nulls, *sorted)?)
        }
        _ => cast_column(stored, to, &DEFAULT_CAST_OPTIONS)?,
    })
}
