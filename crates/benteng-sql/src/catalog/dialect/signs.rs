//! `lintang>-5.4` compares with a negative number; sqlparser reads an operator `>-` there. An operator ends in a sign only if
//! it has a character that no operator of standard SQL has. Source: PostgreSQL 15, §4.1.3 "Operators".

use datafusion::sql::sqlparser::tokenizer::Token;

/// The same tokens, with signs apart from the operators before them.
pub(super) fn apart(tokens: impl Iterator<Item = Token>) -> Vec<Token> {
    let mut out = Vec::new();
    for token in tokens {
        match split(&token) {
            Some(both) => out.extend(both),
            None => out.push(token),
        }
    }
    out
}

/// One sign only: a row of them would nest deeper than the statement was counted to.
fn split(token: &Token) -> Option<[Token; 2]> {
    let Token::CustomBinaryOperator(text) = token else { return None };
    let operator = match text.strip_suffix(['+', '-'])? {
        ">" => Token::Gt,
        ">=" => Token::GtEq,
        "<>" => Token::Neq,
        "<<" => Token::ShiftLeft,
        ">>" => Token::ShiftRight,
        "-" => Token::Minus,
        "->" => Token::Arrow,
        "->>" => Token::LongArrow,
        _ => return None,
    };
    Some([operator, if text.ends_with('-') { Token::Minus } else { Token::Plus }])
}
