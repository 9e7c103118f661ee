//! Partitions and order of a table, as `WITH` says them:
//! `WITH (partitioning = 'day(waktu), bucket(16, nik)', sorted_by = 'kecamatan, waktu DESC')`.

use std::collections::HashMap;

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, OrderByExpr, Value,
};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
use iceberg::spec::{
    NullOrder, Schema, SortDirection, SortField, SortOrder, TableMetadata, Transform, UnboundPartitionField,
    UnboundPartitionSpec,
};

use super::folded;
use crate::{Error, Result, last_write, retain, rollup};

/// What `WITH` says of a table.
#[derive(Debug, Default)]
pub(super) struct Layout {
    pub(super) partitions: Option<UnboundPartitionSpec>,
    pub(super) sort: Option<SortOrder>,
    pub(super) location: Option<String>,
    pub(super) properties: HashMap<String, String>,
}

/// Reads the options of a table; those that are not ours are its properties.
pub(super) fn read(schema: &Schema, mut options: HashMap<String, String>) -> Result<Layout> {
    let partitions = options.remove("partitioning").map(|text| partitions(schema, &text)).transpose()?;
    let sort = options.remove("sorted_by").map(|text| order(schema, &text)).transpose()?;
    let location = options.remove("location");
    for (option, property) in rollup::OPTIONS.into_iter().chain([(retain::OPTION, retain::PROPERTY)]) {
        if let Some(value) = options.remove(option) {
            options.insert(property.to_owned(), value);
        }
    }
    if let Some(text) = options.remove(last_write::OPTION) {
        let columns = list(&text, |parser| parser.parse_identifier())?;
        let columns: Vec<String> = columns.iter().map(folded).collect();
        options.insert(last_write::PROPERTY.to_owned(), last_write::property(schema, &columns)?);
    }
    if let Some(kept) = options.get(retain::PROPERTY) {
        retain::check(schema, kept)?;
    }
    rollup::check(schema, &options)?;
    if let Some(name) = options.keys().find(|name| !name.contains('.') && *name != "comment") {
        let known = "partitioning, sorted_by, last_write_wins, retention, rollup, rollup_by, rollup_percentiles, location, comment, and Iceberg's properties in double quotes";
        return Err(Error::BadArgument(format!("a table has no option {name:?}; there are {known}")));
    }
    Ok(Layout { partitions, sort, location, properties: options })
}

/// The same partitions, with a number behind each name that stands for something else: a column, or an earlier
/// partition. Other engines show the partitions of all times side by side.
pub(super) fn named_apart(
    spec: &UnboundPartitionSpec,
    schema: &Schema,
    table: &TableMetadata,
) -> Result<UnboundPartitionSpec> {
    let mut fields: Vec<UnboundPartitionField> = Vec::new();
    for field in spec.fields() {
        let is_free = |name: &str| {
            let own = (field.source_id, field.transform);
            let earlier = table.partition_specs_iter().flat_map(|spec| spec.fields());
            let meant: Vec<_> =
                earlier.filter(|old| old.name == name).map(|old| (old.source_id, old.transform)).collect();
            (meant.is_empty() || meant.contains(&own))
                && schema.field_by_name(name).is_none_or(|column| (column.id, Transform::Identity) == own)
                && fields.iter().all(|other| other.name != name)
        };
        let (mut name, mut number) = (field.name.clone(), 1_usize);
        while !is_free(&name) {
            number += 1;
            name = format!("{}_{number}", field.name);
        }
        fields.push(UnboundPartitionField { name, ..field.clone() });
    }
    Ok(UnboundPartitionSpec::builder().add_partition_fields(fields)?.build())
}

/// All of a text, as terms between commas; it may have none.
fn list<T>(text: &str, term: impl FnMut(&mut Parser<'_>) -> Result<T, ParserError>) -> Result<Vec<T>> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let terms = crate::grammar::parse_part(text, |parser| {
        let terms = parser.parse_comma_separated(term)?;
        parser.expect_token(&Token::EOF).map(|_| terms)
    });
    terms.map_err(|e| Error::BadArgument(format!("{text:?} cannot be read: {e}")))
}

fn partitions(schema: &Schema, text: &str) -> Result<UnboundPartitionSpec> {
    let mut builder = UnboundPartitionSpec::builder();
    for term in list(text, |parser| parser.parse_expr())? {
        let (column, transform) = term_of(&term)?;
        let field = schema.field_by_name(&column).ok_or_else(|| missing(&column))?;
        // Names as other engines give them.
        let name = match transform {
            Transform::Identity => column.clone(),
            Transform::Bucket(_) => format!("{column}_bucket"),
            Transform::Truncate(_) => format!("{column}_trunc"),
            _ => format!("{column}_{transform}"),
        };
        builder = builder.add_partition_field(field.id, name, transform)?;
    }
    Ok(builder.build())
}

fn order(schema: &Schema, text: &str) -> Result<SortOrder> {
    let mut builder = SortOrder::builder();
    for term in list(text, |parser| parser.parse_order_by_expr())? {
        let OrderByExpr { expr, options, .. } = term;
        let (column, transform) = term_of(&expr)?;
        let source_id = schema.field_by_name(&column).ok_or_else(|| missing(&column))?.id;
        let descending = options.asc == Some(false);
        let direction = if descending { SortDirection::Descending } else { SortDirection::Ascending };
        // As PostgreSQL: NULL is greater than everything.
        let first = options.nulls_first.unwrap_or(descending);
        let null_order = if first { NullOrder::First } else { NullOrder::Last };
        builder.with_sort_field(SortField { source_id, transform, direction, null_order });
    }
    Ok(builder.build(schema)?)
}

fn missing(column: &str) -> Error {
    Error::BadArgument(format!("there is no column {column:?}"))
}

/// A column, and what is made of its values: `waktu`, `day(waktu)`, `bucket(16, nik)`.
fn term_of(term: &Expr) -> Result<(String, Transform)> {
    let bad = || {
        let known = "column, year(c), month(c), day(c), hour(c), bucket(n, c), truncate(n, c)";
        Error::BadArgument(format!("{term} is no partition or order; there are {known}"))
    };
    let function = match term {
        Expr::Identifier(column) => return Ok((folded(column), Transform::Identity)),
        Expr::Function(function) => function,
        _ => return Err(bad()),
    };
    let FunctionArguments::List(list) = &function.args else { return Err(bad()) };
    let (mut column, mut width) = (None, None);
    for argument in &list.args {
        match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name))) if column.is_none() => {
                column = Some(folded(name));
            }
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(value))) => match &value.value {
                Value::Number(text, _) if width.is_none() => {
                    width = Some(text.parse::<u32>().map_err(|_| bad())?);
                }
                _ => return Err(bad()),
            },
            _ => return Err(bad()),
        }
    }
    let transform = match (function.name.to_string().to_lowercase().as_str(), width) {
        ("year" | "years", None) => Transform::Year,
        ("month" | "months", None) => Transform::Month,
        ("day" | "days", None) => Transform::Day,
        ("hour" | "hours", None) => Transform::Hour,
        ("bucket", Some(count)) if count > 0 => Transform::Bucket(count),
        ("truncate", Some(width)) if width > 0 => Transform::Truncate(width),
        _ => return Err(bad()),
    };
    Ok((column.ok_or_else(bad)?, transform))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field, TimeUnit};

    use super::*;

    fn schema() -> Schema {
        let time = |name| Field::new(name, DataType::Timestamp(TimeUnit::Microsecond, None), true);
        let columns = vec![Field::new("nik", DataType::Utf8, true), time("waktu"), time("time")];
        crate::tables::to_iceberg(&arrow::datatypes::Schema::new(columns)).expect("columns")
    }

    fn layout(name: &str, text: &str) -> Result<Layout> {
        read(&schema(), HashMap::from([(name.to_owned(), text.to_owned())]))
    }

    #[test]
    fn partitions_are_read_as_other_engines_write_them() {
        let spec =
            layout("partitioning", "days(waktu), bucket(16, NIK)").expect("read").partitions.expect("there");
        let fields: Vec<_> =
            spec.fields().iter().map(|f| (f.name.as_str(), f.transform, f.source_id)).collect();
        assert_eq!(fields, [("waktu_day", Transform::Day, 2), ("nik_bucket", Transform::Bucket(16), 1)]);
        for wrong in ["week(waktu)", "bucket(nik)", "siapa", "day(waktu) + 1", "bucket(0, nik)"] {
            assert!(matches!(layout("partitioning", wrong), Err(Error::BadArgument(_))), "{wrong}");
        }
    }

    #[test]
    fn order_puts_nulls_where_postgresql_does() {
        let order = layout("sorted_by", "nik, waktu desc").expect("read").sort.expect("there");
        let fields: Vec<_> = order.fields.iter().map(|f| (f.source_id, f.null_order)).collect();
        assert_eq!(fields, [(1, NullOrder::Last), (2, NullOrder::First)]);
    }

    #[test]
    fn a_key_is_kept_by_the_ids_of_its_columns() {
        let kept = |text| {
            let layout = layout("last_write_wins", text)?;
            Ok::<_, Error>(layout.properties[last_write::PROPERTY].clone())
        };
        assert_eq!(kept("nik, TIME").expect("two columns"), "1,3");
        assert_eq!(kept(" ").expect("no key"), "");
        for wrong in ["nik", "waktu", "siapa, time", "nik time"] {
            assert!(matches!(kept(wrong), Err(Error::BadArgument(_))), "{wrong}");
        }
    }

    #[test]
    fn an_option_that_nobody_knows_is_named() {
        assert!(
            matches!(layout("compression", "zstd"), Err(Error::BadArgument(e)) if e.contains("compression"))
        );
        let kept = layout("write.parquet.compression-codec", "zstd").expect("a property of Iceberg");
        assert_eq!(kept.properties.len(), 1);
    }
}
