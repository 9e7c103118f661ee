//! From tokens to statements, with operators that bind as PostgreSQL's do. Left to itself, sqlparser 0.62 reads
//! `a IS DISTINCT FROM (b AND c)`, `-(2 ^ 2)` and `(~1) + 2` where no parentheses stand.
//! Source: PostgreSQL 15, §4.1.6 "Operator Precedence".

use std::any::TypeId;
use std::cell::Cell;

use datafusion::sql::sqlparser::ast::{Expr, Statement, UnaryOperator};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

const THEIRS: PostgreSqlDialect = PostgreSqlDialect {};

/// Reads statements. Their trees are as deep as [`structure`](crate::structure()) says: the caller bounds that.
pub fn parse_tokens(tokens: Vec<Token>) -> Result<Vec<Statement>, ParserError> {
    Parser::new(&Grammar::default()).with_tokens(tokens).parse_statements()
}

/// As [`parse_tokens`], from a text.
pub(crate) fn parse_text(sql: &str) -> Result<Vec<Statement>, ParserError> {
    Parser::parse_sql(&Grammar::default(), sql)
}

#[derive(Debug, Default)]
struct Grammar {
    /// The expression that begins next is the right side of `IS [NOT] DISTINCT FROM`. The parser makes that node itself:
    /// we are only lent the left side, and copying it would recurse as deep as it is chained.
    distinct: Cell<bool>,
}

/// Methods that answer as those of sqlparser's dialect.
macro_rules! theirs {
    ($($name:ident($($argument:ident: $kind:ty)?) -> $answer:ty;)*) => {
        $(fn $name(&self $(, $argument: $kind)?) -> $answer {
            THEIRS.$name($($argument)?)
        })*
    };
}

impl Dialect for Grammar {
    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let (op, ends_at) = match parser.peek_token_ref().token {
            Token::Minus => (UnaryOperator::Minus, Precedence::AtTz),
            Token::Plus => (UnaryOperator::Plus, Precedence::AtTz),
            Token::Tilde => (UnaryOperator::BitwiseNot, Precedence::PgOther),
            _ => return None,
        };
        parser.advance_token();
        Some(parser.parse_subexpr(self.prec_value(ends_at)).map(|of| {
            // Views are stored as they print, and `--` begins a comment.
            let of = if matches!(of, Expr::UnaryOp { .. }) { Expr::Nested(Box::new(of)) } else { of };
            Expr::UnaryOp { op, expr: Box::new(of) }
        }))
    }

    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        left: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        if precedence != self.prec_value(Precedence::Is) {
            return None;
        }
        if matches!(left, Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..)) {
            let expected = "parentheses around IS DISTINCT FROM or around its right side";
            return Some(parser.expected_ref(expected, parser.peek_token_ref()));
        }
        let ahead = [0, 1, 2, 3].map(|n| match &parser.peek_nth_token_ref(n).token {
            Token::Word(word) => word.keyword,
            _ => Keyword::NoKeyword,
        });
        self.distinct.set(matches!(
            ahead,
            [Keyword::IS, Keyword::DISTINCT, Keyword::FROM, _]
                | [Keyword::IS, Keyword::NOT, Keyword::DISTINCT, Keyword::FROM]
        ));
        None
    }

    /// `Parser::parse_expr` asks this first, and ends at an operator that binds no tighter.
    fn prec_unknown(&self) -> u8 {
        if self.distinct.take() { self.prec_value(Precedence::Is) } else { THEIRS.prec_unknown() }
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        let next = parser.peek_token_ref();
        match &next.token {
            // It would be taken for the column's name.
            Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("isnull") => {
                Some(parser.expected_ref("IS NULL in two words", next))
            }
            _ => THEIRS.get_next_precedence(parser),
        }
    }

    // Who it is, and all else in sqlparser's `dialect/postgresql.rs`: compare them when its version changes.
    theirs! {
        dialect() -> TypeId;
        identifier_quote_style(identifier: &str) -> Option<char>;
        is_delimited_identifier_start(sign: char) -> bool;
        is_identifier_start(sign: char) -> bool;
        is_identifier_part(sign: char) -> bool;
        is_custom_operator_part(sign: char) -> bool;
        is_reserved_for_identifier(keyword: Keyword) -> bool;
        prec_value(precedence: Precedence) -> u8;
        supports_unicode_string_literal() -> bool;
        supports_filter_during_aggregation() -> bool;
        supports_group_by_expr() -> bool;
        allow_extract_custom() -> bool;
        allow_extract_single_quotes() -> bool;
        supports_create_index_with_clause() -> bool;
        supports_explain_with_utility_options() -> bool;
        supports_listen_notify() -> bool;
        supports_factorial_operator() -> bool;
        supports_bitwise_shift_operators() -> bool;
        supports_comment_on() -> bool;
        supports_load_extension() -> bool;
        supports_named_fn_args_with_colon_operator() -> bool;
        supports_named_fn_args_with_expr_name() -> bool;
        supports_empty_projections() -> bool;
        supports_nested_comments() -> bool;
        supports_string_escape_constant() -> bool;
        supports_numeric_literal_underscores() -> bool;
        supports_array_typedef_with_brackets() -> bool;
        supports_geometric_types() -> bool;
        supports_set_names() -> bool;
        supports_alter_column_type_using() -> bool;
        supports_notnull_operator() -> bool;
        supports_interval_options() -> bool;
        supports_insert_table_alias() -> bool;
        supports_create_table_like_parenthesized() -> bool;
        supports_select_wildcard_with_alias() -> bool;
        supports_comma_separated_trim() -> bool;
        supports_xml_expressions() -> bool;
        supports_comment_optimizer_hint() -> bool;
    }
}
