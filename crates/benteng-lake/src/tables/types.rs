//! Iceberg's types as Arrow's and back. `iceberg` has an Arrow of its own, older than ours: none of its types
//! leaves that crate.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, FixedSizeBinaryArray, StringArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema, SchemaRef, TimeUnit};
use benteng_sheets::width::{WIDTH_MAX, width};
use datafusion::error::DataFusionError;
use datafusion::scalar::ScalarValue;
use iceberg::spec::{
    Datum, ListType, Literal, MapType, NestedField, NestedFieldRef, PrimitiveLiteral, PrimitiveType,
    StructType, Type,
};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use uuid::Uuid;

use crate::{Error, Result};

/// Metadata of a column that is another type to PostgreSQL's clients than to the engine: that type's name.
pub const SHOWN_AS: &str = "pg_type";

/// The columns of a table. Each field carries its Iceberg id, by which files are read whatever they call it.
pub(crate) fn to_arrow(schema: &iceberg::spec::Schema) -> Result<SchemaRef> {
    Ok(Arc::new(Schema::new(fields(schema.as_struct())?)))
}

/// The same columns as queries see them: ids stand at the columns alone. What is within a list or an object would be
/// of another type than the same made by a query. UUIDs are texts, as they are everywhere in SQL.
pub(crate) fn seen(schema: &iceberg::spec::Schema) -> Result<SchemaRef> {
    let stored = to_arrow(schema)?;
    let column = |(field, of): (&FieldRef, &NestedFieldRef)| {
        let mut field = field.as_ref().clone().with_data_type(bare(field.data_type()));
        if of.field_type.as_primitive_type() == Some(&PrimitiveType::Uuid) {
            field = field.with_data_type(DataType::Utf8);
            field.metadata_mut().insert(SHOWN_AS.to_owned(), "uuid".to_owned());
        }
        field
    };
    let columns = stored.fields().iter().zip(schema.as_struct().fields()).map(column);
    Ok(Arc::new(Schema::new(columns.collect::<Vec<_>>())))
}

/// A column of a query as it is stored. Errors: `BadValue`: a text is no UUID.
pub(crate) fn as_stored(column: &ArrayRef, kind: &DataType) -> Result<ArrayRef> {
    let (Some(texts), DataType::FixedSizeBinary(16)) = (column.as_string_opt::<i32>(), kind) else {
        return Ok(cast(column, kind).map_err(DataFusionError::from)?);
    };
    let bytes = |text: Option<&str>| text.map(|text| Ok(uuid_of(text)?.into_bytes())).transpose();
    let bytes = texts.iter().map(bytes).collect::<Result<Vec<_>>>()?;
    let column = FixedSizeBinaryArray::try_from_sparse_iter_with_size(bytes.into_iter(), 16);
    Ok(Arc::new(column.map_err(DataFusionError::from)?))
}

/// What a column has in rows that are older than it, as type `to`: its `initial-default`, or NULL. Source: Iceberg
/// specification, "Default values".
///
/// Errors: `NotSupported` for a default of a nested or fixed type, `TooLarge` for a long one: each row gets a copy.
pub(crate) fn initial(of: &NestedField, to: &DataType) -> Result<ScalarValue> {
    let value = match (&of.initial_default, of.field_type.as_primitive_type()) {
        (None, _) => return Ok(ScalarValue::try_from(to)?),
        (Some(Literal::Primitive(value)), Some(kind)) => scalar(kind, value),
        (Some(_), _) => None,
    };
    let what = format!("the default of column {}", of.name);
    match value {
        None => Err(Error::NotSupported {
            what,
            instead: "write the table's files anew with the engine that set it",
        }),
        Some(value) if value.size() > WIDTH_MAX => {
            Err(Error::TooLarge { what: format!("{what} takes more than {WIDTH_MAX} bytes") })
        }
        Some(value) => Ok(ScalarValue::try_from_array(&as_stored(&value.to_array()?, to)?, 0)?),
    }
}

/// Stored UUIDs as queries see them.
pub(crate) fn uuid_texts(stored: &FixedSizeBinaryArray) -> StringArray {
    let text = |bytes: &[u8]| Uuid::from_slice(bytes).ok().map(|id| id.to_string());
    stored.iter().map(|bytes| bytes.and_then(text)).collect()
}

/// Errors: `BadValue`.
pub fn uuid_of(text: &str) -> Result<Uuid> {
    let bad = |_| Error::BadValue(format!("invalid input syntax for type uuid: {text:?}"));
    Uuid::try_parse(text).map_err(bad)
}

fn bare(kind: &DataType) -> DataType {
    let inner = |field: &FieldRef| {
        Arc::new(Field::new(field.name(), bare(field.data_type()), field.is_nullable())) as FieldRef
    };
    match kind {
        DataType::List(item) => DataType::List(inner(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::Map(entry, sorted) => DataType::Map(inner(entry), *sorted),
        other => other.clone(),
    }
}

fn fields(of: &StructType) -> Result<Fields> {
    of.fields().iter().map(field).collect()
}

fn field(of: &NestedFieldRef) -> Result<FieldRef> {
    named(of, &of.name)
}

fn named(of: &NestedFieldRef, name: &str) -> Result<FieldRef> {
    Ok(Arc::new(Field::new(name, data_type(&of.field_type)?, !of.required).with_metadata(with_id(of.id))))
}

/// What a column carries that has an Iceberg id.
pub(crate) fn with_id(id: i32) -> HashMap<String, String> {
    HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())])
}

/// The Iceberg id that a column carries.
pub(crate) fn field_id(field: &Field) -> Option<i32> {
    field.metadata().get(PARQUET_FIELD_ID_META_KEY)?.parse().ok()
}

fn data_type(of: &Type) -> Result<DataType> {
    Ok(match of {
        Type::Primitive(primitive) => self::primitive(primitive)?,
        Type::Variant(_) => {
            let instead = "keep JSON in a column of type string";
            return Err(Error::NotSupported { what: "a column of type variant".into(), instead });
        }
        Type::Struct(inner) => DataType::Struct(fields(inner)?),
        Type::List(list) => DataType::List(named(&list.element_field, "element")?),
        Type::Map(map) => {
            let entry = Fields::from(vec![named(&map.key_field, "key")?, named(&map.value_field, "value")?]);
            DataType::Map(Arc::new(Field::new("key_value", DataType::Struct(entry), false)), false)
        }
    })
}

fn primitive(of: &PrimitiveType) -> Result<DataType> {
    let utc = || Some(Arc::from("UTC"));
    let too_large = |what: String| Error::NotSupported { what, instead: "use another type for the column" };
    Ok(match of {
        PrimitiveType::Boolean => DataType::Boolean,
        PrimitiveType::Int => DataType::Int32,
        PrimitiveType::Long => DataType::Int64,
        PrimitiveType::Float => DataType::Float32,
        PrimitiveType::Double => DataType::Float64,
        PrimitiveType::Decimal { precision, scale } => {
            let fits = (u8::try_from(*precision), i8::try_from(*scale));
            let (Ok(precision), Ok(scale)) = fits else { return Err(too_large(format!("{of}"))) };
            DataType::Decimal128(precision, scale)
        }
        PrimitiveType::Date => DataType::Date32,
        PrimitiveType::Time => DataType::Time64(TimeUnit::Microsecond),
        PrimitiveType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
        PrimitiveType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, utc()),
        PrimitiveType::TimestampNs => DataType::Timestamp(TimeUnit::Nanosecond, None),
        PrimitiveType::TimestamptzNs => DataType::Timestamp(TimeUnit::Nanosecond, utc()),
        PrimitiveType::String => DataType::Utf8,
        PrimitiveType::Uuid => DataType::FixedSizeBinary(16),
        PrimitiveType::Fixed(bytes) => match i32::try_from(*bytes).map(DataType::FixedSizeBinary) {
            Ok(kind) if width(&kind) <= WIDTH_MAX => kind,
            _ => {
                let what = format!("each value of the type {of} takes more than {WIDTH_MAX} bytes");
                return Err(Error::TooLarge { what });
            }
        },
        PrimitiveType::Binary => DataType::Binary,
        #[allow(unreachable_patterns, reason = "a newer iceberg may know more")]
        _ => return Err(too_large(format!("type {of}"))),
    })
}

/// Columns of a new table. Ids are counted here and dealt out anew by the table's metadata.
///
/// Errors: `NotSupported` for types that Iceberg v2 has not.
pub(crate) fn to_iceberg(schema: &Schema) -> Result<iceberg::spec::Schema> {
    let mut ids = 0;
    let mut fields = struct_of(schema.fields(), &mut ids)?;
    for (field, column) in fields.iter_mut().zip(schema.fields()) {
        if column.metadata().get(SHOWN_AS).is_some_and(|name| name == "uuid") {
            *Arc::make_mut(field).field_type = Type::Primitive(PrimitiveType::Uuid);
        }
    }
    super::schema_of(fields)
}

/// Columns are numbered before what is within them, as a new table numbers them: a property may name them by these ids.
fn struct_of(fields: &Fields, ids: &mut i32) -> Result<Vec<NestedFieldRef>> {
    let own: Vec<i32> = fields.iter().map(|_| next(ids)).collect();
    fields.iter().zip(own).map(|(field, id)| numbered(field, field.name(), id, ids)).collect()
}

fn next(ids: &mut i32) -> i32 {
    *ids += 1;
    *ids
}

fn nested(field: &Field, name: &str, ids: &mut i32) -> Result<NestedFieldRef> {
    let id = next(ids);
    numbered(field, name, id, ids)
}

fn numbered(field: &Field, name: &str, id: i32, ids: &mut i32) -> Result<NestedFieldRef> {
    let kind = type_of(name, field.data_type(), ids)?;
    Ok(Arc::new(NestedField::new(id, name, kind, !field.is_nullable())))
}

/// The Iceberg type that holds all values of an Arrow type.
pub(crate) fn type_of(name: &str, kind: &DataType, ids: &mut i32) -> Result<Type> {
    let primitive = match kind {
        DataType::Boolean => PrimitiveType::Boolean,
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::UInt8 | DataType::UInt16 => {
            PrimitiveType::Int
        }
        DataType::Int64 | DataType::UInt32 => PrimitiveType::Long,
        DataType::UInt64 => PrimitiveType::Decimal { precision: 20, scale: 0 },
        DataType::Float16 | DataType::Float32 => PrimitiveType::Float,
        DataType::Float64 => PrimitiveType::Double,
        DataType::Decimal32(precision, scale)
        | DataType::Decimal64(precision, scale)
        | DataType::Decimal128(precision, scale)
        | DataType::Decimal256(precision, scale)
            if *precision <= 38 && *scale >= 0 =>
        {
            PrimitiveType::Decimal {
                precision: u32::from(*precision),
                scale: u32::from(scale.unsigned_abs()),
            }
        }
        DataType::Date32 | DataType::Date64 => PrimitiveType::Date,
        DataType::Time32(_) | DataType::Time64(_) => PrimitiveType::Time,
        // Microseconds: what PostgreSQL's clients can see, and what v2 has.
        DataType::Timestamp(_, None) => PrimitiveType::Timestamp,
        DataType::Timestamp(_, Some(_)) => PrimitiveType::Timestamptz,
        // NULL of no type is text, as in PostgreSQL.
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Null => PrimitiveType::String,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView => PrimitiveType::Binary,
        DataType::FixedSizeBinary(bytes) => PrimitiveType::Fixed(u64::from(bytes.unsigned_abs())),
        DataType::Dictionary(_, value) => return type_of(name, value, ids),
        DataType::List(element) | DataType::LargeList(element) | DataType::FixedSizeList(element, _) => {
            let element = nested(element, "element", ids)?;
            return Ok(Type::List(ListType::new(element)));
        }
        DataType::Struct(fields) => return Ok(Type::Struct(StructType::new(struct_of(fields, ids)?))),
        DataType::Map(entries, _) => {
            let DataType::Struct(pair) = entries.data_type() else {
                return Err(Error::BadArgument(format!("column {name:?} is a map without entries")));
            };
            let [key, value] = pair.as_ref() else {
                return Err(Error::BadArgument(format!("column {name:?} is a map without key and value")));
            };
            let key = Arc::new(Field::new("key", key.data_type().clone(), false));
            return Ok(Type::Map(MapType::new(nested(&key, "key", ids)?, nested(value, "value", ids)?)));
        }
        other => {
            let what = format!("a column of type {other} ({name:?})");
            return Err(Error::NotSupported { what, instead: "cast it to text or a number" });
        }
    };
    Ok(Type::Primitive(primitive))
}

/// A bound or partition value as a scalar of the column's Arrow type; `None` if it is not one.
pub(crate) fn scalar(kind: &PrimitiveType, value: &PrimitiveLiteral) -> Option<ScalarValue> {
    let utc = || Some(Arc::from("UTC"));
    Some(match (kind, value) {
        (PrimitiveType::Boolean, PrimitiveLiteral::Boolean(v)) => ScalarValue::Boolean(Some(*v)),
        (PrimitiveType::Int, PrimitiveLiteral::Int(v)) => ScalarValue::Int32(Some(*v)),
        (PrimitiveType::Long, PrimitiveLiteral::Long(v)) => ScalarValue::Int64(Some(*v)),
        // Of a file that is older than a promotion of the column.
        (PrimitiveType::Long, PrimitiveLiteral::Int(v)) => ScalarValue::Int64(Some(i64::from(*v))),
        (PrimitiveType::Double, PrimitiveLiteral::Float(v)) => ScalarValue::Float64(Some(f64::from(v.0))),
        (PrimitiveType::Float, PrimitiveLiteral::Float(v)) => ScalarValue::Float32(Some(v.0)),
        (PrimitiveType::Double, PrimitiveLiteral::Double(v)) => ScalarValue::Float64(Some(v.0)),
        (PrimitiveType::Decimal { precision, scale }, PrimitiveLiteral::Int128(v)) => {
            ScalarValue::Decimal128(Some(*v), u8::try_from(*precision).ok()?, i8::try_from(*scale).ok()?)
        }
        (PrimitiveType::Date, PrimitiveLiteral::Int(v)) => ScalarValue::Date32(Some(*v)),
        (PrimitiveType::Time, PrimitiveLiteral::Long(v)) => ScalarValue::Time64Microsecond(Some(*v)),
        (PrimitiveType::Timestamp, PrimitiveLiteral::Long(v)) => {
            ScalarValue::TimestampMicrosecond(Some(*v), None)
        }
        (PrimitiveType::Timestamptz, PrimitiveLiteral::Long(v)) => {
            ScalarValue::TimestampMicrosecond(Some(*v), utc())
        }
        (PrimitiveType::TimestampNs, PrimitiveLiteral::Long(v)) => {
            ScalarValue::TimestampNanosecond(Some(*v), None)
        }
        (PrimitiveType::TimestamptzNs, PrimitiveLiteral::Long(v)) => {
            ScalarValue::TimestampNanosecond(Some(*v), utc())
        }
        (PrimitiveType::String, PrimitiveLiteral::String(v)) => ScalarValue::Utf8(Some(v.clone())),
        (PrimitiveType::Binary, PrimitiveLiteral::Binary(v)) => ScalarValue::Binary(Some(v.clone())),
        (PrimitiveType::Uuid, PrimitiveLiteral::UInt128(v)) => {
            ScalarValue::Utf8(Some(Uuid::from_u128(*v).to_string()))
        }
        _ => return None,
    })
}

/// A scalar of a table's column as Iceberg's value of the column's type; `None` for NULL and what has no order.
pub(crate) fn datum(kind: &PrimitiveType, value: &ScalarValue) -> Option<Datum> {
    Some(match (kind, value) {
        (PrimitiveType::Boolean, ScalarValue::Boolean(Some(v))) => Datum::bool(*v),
        (PrimitiveType::Int, ScalarValue::Int32(Some(v))) => Datum::int(*v),
        (PrimitiveType::Long, ScalarValue::Int64(Some(v))) => Datum::long(*v),
        (PrimitiveType::Float, ScalarValue::Float32(Some(v))) if !v.is_nan() => Datum::float(*v),
        (PrimitiveType::Double, ScalarValue::Float64(Some(v))) if !v.is_nan() => Datum::double(*v),
        (PrimitiveType::Decimal { .. }, ScalarValue::Decimal128(Some(v), ..)) => {
            // Big-endian two's complement, as the specification stores decimals.
            Datum::try_from_bytes(&v.to_be_bytes(), kind.clone()).ok()?
        }
        (PrimitiveType::Date, ScalarValue::Date32(Some(v))) => Datum::date(*v),
        (PrimitiveType::Time, ScalarValue::Time64Microsecond(Some(v))) => Datum::time_micros(*v).ok()?,
        (PrimitiveType::Timestamp, ScalarValue::TimestampMicrosecond(Some(v), _)) => {
            Datum::timestamp_micros(*v)
        }
        (PrimitiveType::Timestamptz, ScalarValue::TimestampMicrosecond(Some(v), _)) => {
            Datum::timestamptz_micros(*v)
        }
        (PrimitiveType::TimestampNs, ScalarValue::TimestampNanosecond(Some(v), _)) => {
            Datum::timestamp_nanos(*v)
        }
        (PrimitiveType::TimestamptzNs, ScalarValue::TimestampNanosecond(Some(v), _)) => {
            Datum::timestamptz_nanos(*v)
        }
        (PrimitiveType::String, ScalarValue::Utf8(Some(v))) => Datum::string(v),
        (PrimitiveType::Binary, ScalarValue::Binary(Some(v))) => Datum::binary(v.iter().copied()),
        (PrimitiveType::Uuid, ScalarValue::FixedSizeBinary(16, Some(v))) => {
            Datum::uuid(Uuid::from_slice(v).ok()?)
        }
        (PrimitiveType::Fixed(_), ScalarValue::FixedSizeBinary(_, Some(v))) => {
            Datum::fixed(v.iter().copied())
        }
        _ => return None,
    })
}

/// A value as it stands in a partition.
pub(crate) fn literal(of: &Datum) -> Literal {
    Literal::Primitive(of.literal().clone())
}

#[cfg(test)]
mod tests {
    use iceberg::spec::{FormatVersion, SortOrder, TableMetadataBuilder, UnboundPartitionSpec};

    use super::*;

    #[test]
    fn columns_go_to_iceberg_and_back() {
        let utc = || Some(Arc::from("UTC"));
        let same = [
            DataType::Boolean,
            DataType::Int32,
            DataType::Int64,
            DataType::Float32,
            DataType::Float64,
            DataType::Decimal128(38, 10),
            DataType::Date32,
            DataType::Time64(TimeUnit::Microsecond),
            DataType::Timestamp(TimeUnit::Microsecond, None),
            DataType::Timestamp(TimeUnit::Microsecond, utc()),
            DataType::Utf8,
            DataType::Binary,
            DataType::FixedSizeBinary(7),
        ];
        let wider = [
            (DataType::Int16, DataType::Int32),
            (DataType::UInt32, DataType::Int64),
            (DataType::UInt64, DataType::Decimal128(20, 0)),
            (DataType::Utf8View, DataType::Utf8),
            (
                DataType::Timestamp(TimeUnit::Nanosecond, None),
                DataType::Timestamp(TimeUnit::Microsecond, None),
            ),
            (DataType::Null, DataType::Utf8),
        ];
        let all: Vec<_> = same.into_iter().map(|kind| (kind.clone(), kind)).chain(wider).collect();
        let columns: Vec<_> = all
            .iter()
            .enumerate()
            .map(|(n, (kind, _))| Field::new(format!("c{n}"), kind.clone(), n % 2 == 0))
            .collect();
        let back = to_arrow(&to_iceberg(&Schema::new(columns)).expect("all have a type")).expect("and back");
        for (n, (_, expected)) in all.iter().enumerate() {
            let field = back.field(n);
            assert_eq!((field.data_type(), field.is_nullable()), (expected, n % 2 == 0), "{}", field.name());
        }
        let interval = Field::new("i", DataType::Duration(TimeUnit::Second), true);
        assert!(matches!(to_iceberg(&Schema::new(vec![interval])), Err(Error::NotSupported { .. })));
    }

    #[test]
    fn nested_columns_keep_their_names_and_have_ids_of_their_own() {
        let element = Arc::new(Field::new("item", DataType::Int32, true));
        let inner = Fields::from(vec![
            Field::new("a", DataType::Utf8, true),
            Field::new("b", DataType::List(element), true),
        ]);
        let columns =
            vec![Field::new("s", DataType::Struct(inner), true), Field::new("after", DataType::Utf8, true)];
        let made = to_iceberg(&Schema::new(columns)).expect("nested");
        let (order, place) = (SortOrder::unsorted_order(), "s3://lake/t".to_owned());
        let spec = UnboundPartitionSpec::builder().build();
        let table =
            TableMetadataBuilder::new(made.clone(), spec, order, place, FormatVersion::V2, HashMap::new());
        let table = table.and_then(TableMetadataBuilder::build).expect("a new table").metadata;
        assert_eq!(table.current_schema().as_struct(), made.as_struct(), "it has the same ids");
        let back = to_arrow(&made).expect("and back");
        let DataType::Struct(fields) = back.field(0).data_type() else { panic!("a struct stays one") };
        assert_eq!(fields.iter().map(|f| f.name().as_str()).collect::<Vec<_>>(), ["a", "b"]);
        let id = |field: &Field| field.metadata().get(PARQUET_FIELD_ID_META_KEY).cloned();
        assert!(id(&fields[0]).is_some() && id(&fields[0]) != id(back.field(0)));
    }

    #[test]
    fn values_survive_both_ways() {
        let utc = || Some(Arc::from("UTC"));
        for (kind, value) in [
            (PrimitiveType::Int, ScalarValue::Int32(Some(-7))),
            (PrimitiveType::Double, ScalarValue::Float64(Some(0.5))),
            (
                PrimitiveType::Decimal { precision: 10, scale: 2 },
                ScalarValue::Decimal128(Some(-12_345), 10, 2),
            ),
            (PrimitiveType::Date, ScalarValue::Date32(Some(20_000))),
            (PrimitiveType::Timestamptz, ScalarValue::TimestampMicrosecond(Some(5), utc())),
            (PrimitiveType::String, ScalarValue::from("Baubau")),
        ] {
            let there = datum(&kind, &value).expect("it has a value");
            assert_eq!(scalar(&kind, there.literal()), Some(value));
        }
        assert_eq!(datum(&PrimitiveType::Double, &ScalarValue::Float64(Some(f64::NAN))), None);
    }
}
