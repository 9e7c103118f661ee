//! PostgreSQL's SQL as the engine reads it. What it has another word for is put in that word here; nothing is matched
//! against the text of a client's query, and nothing is left out.

mod changes; // UPDATE and DELETE
mod lists; // chains of conditions
mod past; // tables as they were
mod renamed; // functions with another name
mod rows; // functions in FROM
mod signs; // signs behind operators
mod values; // lists of rows

use std::ops::ControlFlow;
use std::sync::LazyLock;

use benteng_lake::{Walk, parse_tokens};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, Array, BinaryOperator, CharacterLength, DataType, Expr, Fetch, Function, FunctionArg,
    FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, Interval, LimitClause, ObjectName,
    ObjectNamePart, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Statement,
    TableFactor, TableWithJoins, UnaryOperator, Value, ValueWithSpan, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};

use super::correlated::ARRAY;
use super::relations;
use crate::portal::{elements, in_units};

/// Functions that give rows where they stand in a list of columns: the engine's give arrays.
const ROWS: [&str; 4] =
    ["generate_series", "generate_subscripts", "_pg_expandarray", "regexp_split_to_table"];
/// Functions of one value that clients write into FROM.
const VALUES: [&str; 8] = [
    "string_to_array",
    "current_schemas",
    "current_schema",
    "current_database",
    "current_setting",
    "now",
    "version",
    "parse_ident",
];
/// Types whose values are numbers of objects and are written as their names, and the functions that read them.
const OBJECTS: [(&str, &str); 6] = [
    ("regclass", "regclass"),
    ("regtype", "regtype"),
    ("regproc", "regproc"),
    ("regprocedure", "regproc"),
    ("regnamespace", "regnamespace"),
    ("regrole", "regrole"),
];

/// The statements of a text as they are written.
pub(crate) fn read(sql: &str) -> Result<Vec<Statement>, ParserError> {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize()?;
    let tokens = tokens.into_iter().filter(|token| !matches!(token, Token::Whitespace(_)));
    let tokens = signs::apart(tokens);
    parse_tokens(past::named(&tokens))
}

/// The statements of a text, ready for the engine.
pub(crate) fn parse(sql: &str) -> Result<Vec<Statement>, ParserError> {
    let mut statements = read(sql)?;
    for statement in &mut statements {
        if let Statement::ShowFunctions { .. } = statement {
            *statement = FUNCTIONS.clone();
        }
        changes::change(statement);
        statement.walk(&mut Translated::default());
        if let Statement::Query(query) = statement {
            outermost(&mut query.body);
        }
    }
    Ok(statements)
}

static FUNCTIONS: LazyLock<Statement> = LazyLock::new(|| {
    template(
        "SELECT DISTINCT proname AS function, pg_get_function_result(oid) AS result, \
         pg_get_function_arguments(oid) AS arguments FROM pg_catalog.pg_proc ORDER BY 1, 3",
    )
});

static SELECT: LazyLock<Statement> = LazyLock::new(|| template("SELECT NULL"));

fn template(sql: &str) -> Statement {
    let parsed = Parser::parse_sql(&PostgreSqlDialect {}, sql).unwrap_or_default();
    parsed.into_iter().next().expect("our own text is SQL")
}

/// What holds for the query that the client sees only.
fn outermost(body: &mut SetExpr) {
    match body {
        SetExpr::Select(select) => {
            name_apart(select);
            for item in &mut select.projection {
                if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                    show_object(expr);
                }
            }
        }
        SetExpr::SetOperation { left, right, .. } => {
            outermost(left);
            outermost(right);
        }
        SetExpr::Query(query) => outermost(&mut query.body),
        _ => {}
    }
}

/// Gives columns that a `*` holds, too, a name of their own: the engine takes none twice. What the client sees is in
/// the headings.
fn name_apart(select: &mut Select) {
    let mut starred = Vec::new();
    for item in &select.projection {
        match item {
            SelectItem::Wildcard(_) => starred.push(None),
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                starred.push(Some(name.to_string()));
            }
            _ => {}
        }
    }
    for item in &mut select.projection {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        let (table, column) = match expr {
            Expr::Identifier(column) => (None, column.value.clone()),
            Expr::CompoundIdentifier(parts) => match parts.split_last() {
                Some((column, table)) => {
                    let table: Vec<String> = table.iter().map(ToString::to_string).collect();
                    (Some(table.join(".")), column.value.clone())
                }
                None => continue,
            },
            _ => continue,
        };
        if starred.iter().any(|star| star.is_none() || table.is_none() || *star == table) {
            let alias = Ident::with_quote('"', format!("{column} before *"));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}

/// Numbers of objects are shown as names.
fn show_object(expr: &mut Expr) {
    let Some(name) = called(expr) else { return };
    if OBJECTS.iter().any(|(_, function)| *function == name) {
        rename(expr, &format!("{name}out"));
    } else if let Some(kind) = name.strip_prefix("to_reg") {
        let name = format!("reg{kind}out");
        *expr = call(&name, vec![expr.clone()]);
    }
}

/// The name of the function that an expression calls; `None` if it is another expression, or quoted.
fn called(expr: &Expr) -> Option<String> {
    let Expr::Function(function) = expr else { return None };
    match &function.name.0[..] {
        [ObjectNamePart::Identifier(name)] if name.quote_style.is_none() => {
            Some(name.value.to_ascii_lowercase())
        }
        _ => None,
    }
}

fn rename(expr: &mut Expr, name: &str) {
    if let Expr::Function(function) = expr {
        function.name = Ident::new(name).into();
    }
}

/// `name(arguments)`.
fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    let arguments = arguments.into_iter().map(|expr| FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)));
    // A name that no client can write needs its quotes.
    let name = if name == ARRAY { Ident::with_quote('"', name) } else { Ident::new(name) };
    Expr::Function(Function {
        name: name.into(),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: arguments.collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

fn text(value: impl Into<String>) -> Expr {
    Expr::Value(Value::SingleQuotedString(value.into()).with_empty_span())
}

fn literal(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Nested(inner) => literal(inner),
        Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. }) => Some(text),
        _ => None,
    }
}

/// Without `pg_catalog.` or `information_schema.`: functions have one schema here.
fn unqualify(name: &mut ObjectName) {
    if let [ObjectNamePart::Identifier(schema), _] = &name.0[..]
        && ["pg_catalog", "information_schema"].contains(&schema.value.as_str())
    {
        name.0.remove(0);
    }
}

#[derive(Default)]
struct Translated {
    /// The next query is what an INSERT stores: its rows have the types of the table's columns.
    stored: bool,
}

impl VisitorMut for Translated {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let mut first = true;
        for table in &mut select.from {
            for relation in
                [&mut table.relation].into_iter().chain(table.joins.iter_mut().map(|join| &mut join.relation))
            {
                rows::function_as_table(relation, first);
                first = false;
            }
        }
        let named: Vec<(String, u32)> = select.from.iter().flat_map(theirs).collect();
        if !named.is_empty() {
            select.walk(&mut TableOids(named));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        self.stored = matches!(statement, Statement::Insert(_));
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if !std::mem::take(&mut self.stored) {
            values::typed(&mut query.body);
        }
        // FETCH FIRST n ROWS ONLY is a LIMIT.
        if let Some(Fetch { with_ties: false, percent: false, quantity }) = &query.fetch {
            let one = || Expr::Value(Value::Number("1".into(), false).with_empty_span());
            let limit = Some(quantity.clone().unwrap_or_else(one));
            let offset = match query.limit_clause.take() {
                Some(LimitClause::LimitOffset { offset, .. }) => offset,
                _ => None,
            };
            query.limit_clause = Some(LimitClause::LimitOffset { limit, offset, limit_by: Vec::new() });
            query.fetch = None;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        // pg_catalog is searched first, whatever the search path says.
        if let TableFactor::Table { name, args: None, .. } = factor
            && let [ObjectNamePart::Identifier(table)] = &name.0[..]
            && relations::find("pg_catalog", &table.value.to_ascii_lowercase()).is_some()
        {
            name.0.insert(0, ObjectNamePart::Identifier(Ident::new("pg_catalog")));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        lists::gathered(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            // One collation: texts are compared byte by byte.
            Expr::Collate { expr: inner, .. } => *expr = inner.as_ref().clone(),
            Expr::BinaryOp { op, .. } => {
                if let BinaryOperator::PGCustomBinaryOperator(parts) = op
                    && let Some(plain) = parts.last().and_then(|name| operator(name))
                {
                    *op = plain;
                }
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                *expr = call("timezone", vec![time_zone.as_ref().clone(), timestamp.as_ref().clone()]);
            }
            Expr::Cast { .. } => cast(expr),
            Expr::Function(_) => {
                function(expr);
                renamed::function(expr);
            }
            Expr::Extract { field, expr: of, .. } => {
                *expr = renamed::part(&field.to_string().to_ascii_lowercase(), of.as_ref().clone());
            }
            Expr::UnaryOp { op: UnaryOperator::BitwiseNot, expr: of } => {
                // ~x is -x - 1.
                let minus =
                    Expr::UnaryOp { op: UnaryOperator::Minus, expr: Box::new(Expr::Nested(of.clone())) };
                let one = Expr::Value(Value::Number("1".into(), false).with_empty_span());
                let less =
                    Expr::BinaryOp { left: minus.into(), op: BinaryOperator::Minus, right: one.into() };
                *expr = Expr::Nested(less.into());
            }
            Expr::Value(ValueWithSpan { value: Value::Number(number, _), .. })
                if number.contains(['e', 'E']) =>
            {
                *expr = renamed::written_out(number);
            }
            Expr::Identifier(name) if name.quote_style.is_none() => {
                let name = name.value.to_ascii_lowercase();
                if ["current_schema", "current_role"].contains(&name.as_str()) {
                    *expr = call(&name, Vec::new());
                }
            }
            Expr::AnyOp { left, compare_op, right, .. } if matches!(**right, Expr::Subquery(_)) => {
                let test = compared(left, compare_op);
                *expr = renamed::exists(right, test, false);
            }
            Expr::AllOp { left, compare_op, right } if matches!(**right, Expr::Subquery(_)) => {
                let test = Expr::IsNotTrue(compared(left, compare_op).into());
                *expr = renamed::exists(right, test, true);
            }
            Expr::Interval(Interval { value, leading_field: None, .. }) => {
                if let Some(units) = literal(value).filter(|text| text.contains(':')).map(in_units) {
                    **value = text(units);
                }
            }
            Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => {
                if let Some(array) = literal(right).and_then(array) {
                    **right = array;
                }
            }
            Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
                // The engine knows the backslash only, which is what there is without ESCAPE.
                if let Some(ValueWithSpan { value: Value::SingleQuotedString(escape), .. }) =
                    escape_char.take()
                    && escape != "\\"
                {
                    **pattern = call("like_escape", vec![pattern.as_ref().clone(), text(escape)]);
                }
            }
            Expr::CompoundFieldAccess { root, access_chain } if !matches!(**root, Expr::Identifier(_)) => {
                for access in access_chain {
                    if let AccessExpr::Dot(Expr::Identifier(field)) = access {
                        *access = AccessExpr::Dot(text(field.value.clone()));
                    }
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// `left op value`, the value being that of a subquery's row.
fn compared(left: &Expr, op: &BinaryOperator) -> Expr {
    let right = Box::new(Expr::Identifier(Ident::with_quote('"', renamed::VALUE)));
    let left = Box::new(left.clone());
    Expr::Nested(Expr::BinaryOp { left, op: op.clone(), right }.into())
}

/// Relations of PostgreSQL's own in FROM: what the query calls them, and their numbers.
fn theirs(table: &TableWithJoins) -> Vec<(String, u32)> {
    let factors = std::iter::once(&table.relation).chain(table.joins.iter().map(|join| &join.relation));
    let named = |factor: &TableFactor| {
        let TableFactor::Table { name, alias, args: None, .. } = factor else { return None };
        let Some(ObjectNamePart::Identifier(table)) = name.0.last() else { return None };
        let relation = relations::find("pg_catalog", &table.value.to_ascii_lowercase())?;
        let name = alias.as_ref().map_or(table, |alias| &alias.name);
        Some((name.value.to_ascii_lowercase(), relation.oid))
    };
    factors.filter_map(named).collect()
}

/// Puts the number of a relation where a query asks a row for it (`c.tableoid`).
struct TableOids(Vec<(String, u32)>);

impl VisitorMut for TableOids {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [.., table, column] = &parts[..]
            && column.value.eq_ignore_ascii_case("tableoid")
            && let Some((_, oid)) = self.0.iter().find(|(name, _)| table.value.eq_ignore_ascii_case(name))
        {
            *expr = Expr::Value(Value::Number(oid.to_string(), false).with_empty_span());
        }
        ControlFlow::Continue(())
    }
}

/// `OPERATOR(pg_catalog.~)` by its own sign.
fn operator(name: &str) -> Option<BinaryOperator> {
    Some(match name {
        "~" => BinaryOperator::PGRegexMatch,
        "~*" => BinaryOperator::PGRegexIMatch,
        "!~" => BinaryOperator::PGRegexNotMatch,
        "!~*" => BinaryOperator::PGRegexNotIMatch,
        "=" => BinaryOperator::Eq,
        "<>" => BinaryOperator::NotEq,
        "<" => BinaryOperator::Lt,
        ">" => BinaryOperator::Gt,
        "<=" => BinaryOperator::LtEq,
        ">=" => BinaryOperator::GtEq,
        "||" => BinaryOperator::StringConcat,
        _ => return None,
    })
}

fn cast(expr: &mut Expr) {
    let Expr::Cast { expr: inner, data_type, .. } = expr else { return };
    if let (DataType::Array(_), Some(array)) = (&*data_type, literal(inner).and_then(array)) {
        **inner = array;
        return;
    }
    if let DataType::Varchar(Some(length))
    | DataType::CharacterVarying(Some(length))
    | DataType::Character(Some(length))
    | DataType::Char(Some(length)) = &*data_type
        && let CharacterLength::IntegerLength { length, .. } = length
    {
        // The engine would keep what is longer.
        let length = Expr::Value(Value::Number(length.to_string(), false).with_empty_span());
        let mut whole = expr.clone();
        if let Expr::Cast { data_type, .. } = &mut whole {
            *data_type = DataType::Varchar(None);
        }
        *expr = call("left", vec![whole, length]);
        return;
    }
    let kind = data_type.to_string().to_ascii_lowercase();
    let kind = kind.strip_prefix("pg_catalog.").unwrap_or(&kind);
    if let Some((_, function)) = OBJECTS.iter().find(|(object, _)| *object == kind) {
        *expr = call(function, vec![inner.as_ref().clone()]);
    } else if ["text", "varchar", "name"].contains(&kind) {
        let mut shown = inner.as_ref().clone();
        show_object(&mut shown);
        if shown != **inner {
            *expr = shown;
        }
    }
}

/// An array as PostgreSQL writes it, as the engine does; the cast around it gives its elements their type.
fn array(text_of: &str) -> Option<Expr> {
    let null = || Expr::Value(Value::Null.with_empty_span());
    let elem = elements(text_of)?.into_iter().map(|element| element.map_or_else(null, text)).collect();
    Some(Expr::Array(Array { elem, named: true }))
}

fn function(expr: &mut Expr) {
    let Expr::Function(function) = expr else { return };
    unqualify(&mut function.name);
    if let FunctionArguments::Subquery(query) = &function.args {
        let query = Expr::Subquery(query.clone());
        *expr = call(ARRAY, vec![query]);
        return;
    }
    match called(expr).as_deref() {
        Some("current_catalog") => *expr = call("current_database", Vec::new()),
        // What gives rows already was written so.
        Some("unnest") => {
            if let Some(inner) =
                only_argument(expr).filter(|inner| called(inner).as_deref() == Some("unnest"))
            {
                *expr = inner.clone();
            }
        }
        Some(name) if ROWS.contains(&name) => *expr = call("unnest", vec![expr.clone()]),
        _ => {}
    }
}

fn only_argument(expr: &Expr) -> Option<&Expr> {
    let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = expr else { return None };
    match &list.args[..] {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] => Some(argument),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
