//! Finds the values that a statement writes to, or compares with, a sensitive column.

use super::{Bind, Statement};
use crate::sql::{Lexer, Token};

/// Keywords that end the expression after `column =`.
const CLAUSES: [&str; 7] = ["and", "or", "where", "from", "returning", "order", "limit"];

/// The bind values and literals of `statement` that may belong to `column` (`table.column`, or
/// `column` for any table). An insert without a list of columns returns all its values.
pub(super) fn values(statement: &Statement, column: &str) -> Vec<String> {
    let mut parts = column.rsplit('.');
    let (column, table) = (parts.next().unwrap_or_default(), parts.next());
    let tokens: Vec<Token<'_>> = Lexer::new(statement.sql.written())
        .map(|(token, _)| token)
        .collect();
    if table.is_some_and(|table| !tokens.iter().any(|token| is_name(*token, table))) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let rest = &tokens[at + 1..];
        if token.is("insert") {
            found.extend(inserted(rest, column));
        } else if is_name(*token, column) {
            found.extend(expression(rest));
        }
    }
    let value = |token: &Token<'_>| match token {
        Token::Parameter(number) => {
            let index = number.parse::<usize>().ok()?.checked_sub(1)?;
            match statement.binds.get(index)? {
                Bind::Null => None,
                Bind::Text(text) => Some(text.clone()),
                // The same escapes as in the history.
                Bind::Opaque { bytes, .. } => {
                    let quoted = format!("{bytes:?}");
                    Some(quoted[2..quoted.len() - 1].to_owned())
                }
            }
        }
        token => token.content().map(Into::into),
    };
    found.into_iter().filter_map(value).collect()
}

fn is_name(token: Token<'_>, name: &str) -> bool {
    token.name().is_some_and(|it| it.eq_ignore_ascii_case(name))
}

/// The tokens up to the next comma, closing parenthesis or clause at the same depth.
fn expression<'t, 'a>(tokens: &'t [Token<'a>]) -> &'t [Token<'a>] {
    let mut depth = 0_usize;
    let end = tokens.iter().position(|token| {
        match token {
            Token::Sign("(" | "[") => depth += 1,
            Token::Sign(")" | "]") if depth > 0 => depth -= 1,
            Token::Sign(")" | "," | ";") => return depth == 0,
            _ => return depth == 0 && CLAUSES.iter().any(|clause| token.is(clause)),
        }
        false
    });
    &tokens[..end.unwrap_or(tokens.len())]
}

/// Splits off the items of the parenthesized list at the start of `tokens`.
fn list<'t, 'a>(tokens: &mut &'t [Token<'a>]) -> Option<Vec<&'t [Token<'a>]>> {
    let mut items = Vec::new();
    let mut separator = "(";
    while tokens.first()?.is_sign(separator) {
        let item = expression(&tokens[1..]);
        items.push(item);
        *tokens = &tokens[1 + item.len()..];
        separator = ",";
    }
    let (close, rest) = tokens.split_first()?;
    *tokens = rest;
    close.is_sign(")").then_some(items)
}

/// The tokens that an insert puts into `column`, or all of them if that cannot be determined.
fn inserted<'t, 'a>(tokens: &'t [Token<'a>], column: &str) -> Vec<&'t Token<'a>> {
    let by_position = || {
        let is_source = |token: &Token<'_>| token.is("values") || token.is("select");
        let open = tokens
            .iter()
            .position(|it| it.is_sign("(") || is_source(it));
        let mut rest = &tokens[open?..];
        let names = list(&mut rest)?;
        let is_column = |item: &&[Token<'_>]| item.iter().any(|it| is_name(*it, column));
        let mut found = Vec::new();
        let Some(position) = names.iter().position(is_column) else {
            return Some(found);
        };
        rest.first()?.is("values").then_some(())?;
        while rest
            .first()
            .is_some_and(|it| it.is("values") || it.is_sign(","))
        {
            rest = &rest[1..];
            found.extend(*list(&mut rest)?.get(position)?);
        }
        Some(found)
    };
    by_position().unwrap_or_else(|| tokens.iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_matched_to_their_column() {
        let cases: [(&str, &[&str]); 6] = [
            (
                "insert into t (id, pin) values ($1, lower($2)), ('x', 'y')",
                &["b", "y"],
            ),
            ("insert into t (id) values ($1)", &[]),
            ("insert into t values ($1, $2)", &["a", "b"]),
            ("update t set pin = $2 where id = $1", &["b"]),
            ("select pin from t where id = $1", &[]),
            ("update other set pin = $2", &[]),
        ];
        for (sql, expected) in cases {
            let binds = ["a", "b"].map(|text| Bind::Text(text.to_owned()));
            let statement = Statement::new(sql, binds.into());
            assert_eq!(values(&statement, "t.pin"), expected, "{sql}");
        }
    }
}
