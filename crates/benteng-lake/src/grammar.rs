//! From tokens to statements, with operators that bind as PostgreSQL's do. Left to itself, sqlparser 0.62 reads
//! `a IS DISTINCT FROM (b AND c)`, `-(2 ^ 2)` and `(~1) + 2` where no parentheses stand.
//! Source: PostgreSQL 15, §4.1.6 "Operator Precedence".
//!
//! The parser tries one reading and, if that fails, another of the same tokens. Where such places are nested its work doubles
//! with each, and nothing can cancel it: so no token is read more than [`READINGS_MAX`] times (I7).

use std::any::TypeId;
use std::cell::Cell;

use datafusion::sql::sqlparser::ast::{Expr, Statement, UnaryOperator};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use crate::{STRUCTURE_MAX, structure};

const THEIRS: PostgreSqlDialect = PostgreSqlDialect {};

/// How often the parser may come back to one token.
const READINGS_MAX: usize = 64;

/// Reads statements. Their trees are as deep as [`structure`](crate::structure()) says: the caller bounds that.
///
/// Errors: `RecursionLimitExceeded` if they are nested too deep; else those of their syntax.
pub fn parse_tokens(tokens: Vec<Token>) -> Result<Vec<Statement>, ParserError> {
    read(tokens.into_iter().map(TokenWithSpan::wrap).collect(), |parser| parser.parse_statements())
}

/// As [`parse_tokens`], from a text.
pub(crate) fn parse_text(sql: &str) -> Result<Vec<Statement>, ParserError> {
    read(Tokenizer::new(&THEIRS, sql).tokenize_with_location()?, |parser| parser.parse_statements())
}

/// Reads `what` of SQL that stood in a string, so that nobody has bounded its structure yet. Errors: as [`parse_tokens`].
pub(crate) fn parse_part<T>(
    text: &str,
    what: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<T, ParserError> {
    let tokens = Tokenizer::new(&THEIRS, text).tokenize_with_location()?;
    if structure(tokens.iter().map(|token| &token.token)) > STRUCTURE_MAX {
        return Err(ParserError::RecursionLimitExceeded);
    }
    read(tokens, what)
}

fn read<T>(
    tokens: Vec<TokenWithSpan>,
    what: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<T, ParserError> {
    if readings_of_queries(&tokens) > READINGS_MAX {
        return Err(ParserError::RecursionLimitExceeded);
    }
    let grammar = Grammar { readings: vec![Cell::new(0); tokens.len()], ..Grammar::default() };
    let read = what(&mut Parser::new(&grammar).with_tokens_with_locations(tokens));
    // The parser may have taken the refusal for one more reading that failed.
    if grammar.has_given_up.get() { Err(ParserError::RecursionLimitExceeded) } else { read }
}

/// How often a query may be read at most: in FROM once for each parenthesis right before it, since each may be its own or
/// a join's, times as often as the query around it. Reckoned beforehand: `SELECT *` has no expression to count at.
fn readings_of_queries(tokens: &[TokenWithSpan]) -> usize {
    use Keyword::{DELETE, INSERT, MERGE, SELECT, TABLE, UPDATE, VALUES, WITH};
    const BEGINS: [Keyword; 8] = [SELECT, WITH, VALUES, TABLE, INSERT, UPDATE, DELETE, MERGE];
    // The readings within each parenthesis that is open, and how many were opened in a row.
    let (mut open, mut row, mut most) = (Vec::<usize>::new(), 0, 1);
    for token in tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_))) {
        match &token.token {
            Token::LParen => open.push(open.last().copied().unwrap_or(1)),
            Token::RParen => drop(open.pop()),
            Token::Word(word) if BEGINS.contains(&word.keyword) => {
                // What follows the query within these parentheses may be joined to it by UNION.
                for (n, readings) in open.iter_mut().rev().take(row).rev().enumerate() {
                    *readings = readings.saturating_mul(n + 1);
                    most = most.max(*readings);
                }
            }
            _ => {}
        }
        row = if token.token == Token::LParen { row + 1 } else { 0 };
    }
    most
}

#[derive(Debug, Default)]
struct Grammar {
    /// How often an expression was begun at each token.
    readings: Vec<Cell<u8>>,
    /// One was begun too often: none is read any more.
    has_given_up: Cell<bool>,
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
        if let Some(readings) = self.readings.get(parser.index()) {
            readings.set(readings.get().saturating_add(1));
            self.has_given_up.update(|has| has || usize::from(readings.get()) > READINGS_MAX);
        }
        if self.has_given_up.get() {
            return Some(Err(ParserError::RecursionLimitExceeded));
        }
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

    /// Names of arguments are words. Otherwise each argument is read as a name first, and then again.
    fn supports_named_fn_args_with_expr_name(&self) -> bool {
        false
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

#[cfg(test)]
mod tests {
    use super::*;

    /// `inner` within so many of `around`, each in the place of the next one's `…`.
    fn nested(around: &str, levels: usize, inner: &str) -> String {
        (0..levels).fold(inner.to_owned(), |inner, _| around.replace('…', &inner))
    }

    #[test]
    fn calls_within_calls_are_read_once() {
        let sql = format!("SELECT {}", nested("replace(…, 'a', b => 1)", 40, "x"));
        assert_eq!(parse_text(&sql).expect("it is SQL")[0].to_string(), sql);
    }

    #[test]
    fn what_would_be_read_again_and_again_is_refused() {
        for (front, around, inner) in [
            ("SELECT", "CAST(… AS int)", "1 1"),
            ("SELECT", "position(…, 'a')", "'b'"),
            ("SELECT", "NOT (…)", "1 1"),
            ("SELECT * FROM", "((SELECT * FROM …) a JOIN b USING (c))", "t"),
            ("SELECT * FROM", "(((TABLE t) UNION SELECT * FROM …) a JOIN b USING (c))", "t"),
            ("SELECT * FROM", "((VALUES (1) UNION SELECT * FROM …) a JOIN b USING (c))", "t"),
        ] {
            let read = |levels| parse_text(&format!("{front} {}", nested(around, levels, inner))).err();
            assert_ne!(read(2), Some(ParserError::RecursionLimitExceeded), "{around}");
            assert_eq!(read(8), Some(ParserError::RecursionLimitExceeded), "{around}");
        }
    }

    #[test]
    fn queries_beside_each_other_do_not_add_up() {
        let one = "((SELECT position(a, b) FROM t) a JOIN b USING (c))";
        assert!(parse_text(&format!("SELECT * FROM {}", [one; 100].join(", "))).is_ok());
    }

    #[test]
    fn a_chain_in_a_string_is_bounded() {
        let chain = format!("a{}", " + a".repeat(STRUCTURE_MAX + 1));
        assert_eq!(
            parse_part(&chain, |parser| parser.parse_expr()),
            Err(ParserError::RecursionLimitExceeded)
        );
    }
}
