//! Finds the values in a statement that belong to a sensitive column, so that they can be masked.

use rehearsal_core::sql::{Lexer, Token};

use super::{Bind, Statement};

/// Keywords that end the expression after `column =`.
const CLAUSES: [&str; 7] = ["and", "or", "where", "from", "returning", "order", "limit"];

/// Returns the bind values and literals that may belong to `column`. The name can be qualified, as
/// in `table.column`. If an insert has no column list, all of its values are returned.
pub(super) fn values(statement: &Statement, column: &str) -> Vec<String> {
    let mut parts = column.rsplit('.');
    let column = parts.next().unwrap_or_default();
    let table = parts.next();
    let tokens: Vec<Token<'_>> = Lexer::new(statement.sql.original())
        .map(|(token, _)| token)
        .collect();
    if table.is_some_and(|table| !tokens.iter().any(|token| is_name(*token, table))) {
        return Vec::new();
    }
    let has = |keyword| tokens.iter().any(|token| token.is(keyword));
    let updates_from_rows = has("set") && (has("from") || has("using"));
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let rest = &tokens[at + 1..];
        if token.is("insert") {
            found.extend(inserted(rest, column));
        } else if let Some(source) = operand(&tokens[at..], column) {
            let is_bound = source
                .iter()
                .any(|token| matches!(token, Token::Parameter(_)));
            // In a statement such as `update t set pin = v.pin from (values ...) v`, the value does
            // not follow the `=`. It could be anywhere in the statement.
            let is_indirect = updates_from_rows && !source.is_empty() && !is_bound;
            found.extend(if is_indirect { &tokens[..] } else { source });
        }
    }
    let value = |token: &Token<'_>| match token {
        Token::Parameter(number) => {
            let index = number.parse::<usize>().ok()?.checked_sub(1)?;
            match statement.binds.get(index)? {
                Bind::Null => None,
                Bind::Text(text) => Some(text.clone()),
                // Escape the bytes as the history file does, so that the value is found and masked
                // there.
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

/// Returns the expression that is assigned to `column` or compared with it. Returns `None` unless
/// `tokens` starts with a form such as `column = ...`, `$1 = column` or `(a, column) = ...`.
fn operand<'t, 'a>(tokens: &'t [Token<'a>], column: &str) -> Option<&'t [Token<'a>]> {
    match tokens {
        [name, rest @ ..] if is_name(*name, column) => Some(expression(rest)),
        [open, ..] if open.is_symbol("(") => {
            let mut rest = tokens;
            let is_column = |item: &&[Token<'_>]| item.iter().any(|token| is_name(*token, column));
            let position = list(&mut rest)?.iter().position(is_column)?;
            let (operator, mut rest) = rest.split_first()?;
            let whole = expression(rest);
            let is_row = operator.is_symbol("=") && !whole.iter().any(|token| token.is("select"));
            let items = list(&mut rest).filter(|_| is_row);
            let item = items.and_then(|items| items.get(position).copied());
            (operator.is_symbol("=") || operator.is("in")).then(|| item.unwrap_or(whole))
        }
        [Token::Parameter(_), equals, rest @ ..] if equals.is_symbol("=") => {
            let is_column = is_name(*expression(rest).last()?, column);
            is_column.then_some(&tokens[..1])
        }
        _ => None,
    }
}

fn is_name(token: Token<'_>, name: &str) -> bool {
    token
        .name()
        .is_some_and(|identifier| identifier.eq_ignore_ascii_case(name))
}

/// Returns the tokens up to the next comma, closing parenthesis or keyword from `CLAUSES`. Tokens
/// inside nested parentheses do not end the expression.
fn expression<'t, 'a>(tokens: &'t [Token<'a>]) -> &'t [Token<'a>] {
    let mut depth = 0_usize;
    let end = tokens.iter().position(|token| {
        match token {
            Token::Symbol("(" | "[") => depth += 1,
            Token::Symbol(")" | "]") if depth > 0 => depth -= 1,
            Token::Symbol(")" | "," | ";") => return depth == 0,
            _ => return depth == 0 && CLAUSES.iter().any(|clause| token.is(clause)),
        }
        false
    });
    &tokens[..end.unwrap_or(tokens.len())]
}

/// Removes a parenthesized list from the start of `tokens`, and returns its comma-separated items.
fn list<'t, 'a>(tokens: &mut &'t [Token<'a>]) -> Option<Vec<&'t [Token<'a>]>> {
    let mut items = Vec::new();
    let mut separator = "(";
    while tokens.first()?.is_symbol(separator) {
        let item = expression(&tokens[1..]);
        items.push(item);
        *tokens = &tokens[1 + item.len()..];
        separator = ",";
    }
    let (close, rest) = tokens.split_first()?;
    *tokens = rest;
    close.is_symbol(")").then_some(items)
}

/// Returns the tokens that an insert puts into `column`. If the column's position is unknown,
/// returns all tokens.
fn inserted<'t, 'a>(tokens: &'t [Token<'a>], column: &str) -> Vec<&'t Token<'a>> {
    let by_position = || {
        let is_source = |token: &Token<'_>| token.is("values") || token.is("select");
        let open = tokens
            .iter()
            .position(|token| token.is_symbol("(") || is_source(token));
        let mut rest = &tokens[open?..];
        let names = list(&mut rest)?;
        let is_column = |item: &&[Token<'_>]| item.iter().any(|token| is_name(*token, column));
        let mut found = Vec::new();
        let Some(position) = names.iter().position(is_column) else {
            return Some(found);
        };
        rest.first()?.is("values").then_some(())?;
        while rest
            .first()
            .is_some_and(|token| token.is("values") || token.is_symbol(","))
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
        let cases: [(&str, &[&str]); 11] = [
            ("update t set (id, pin) = ($1, $2)", &["b"]),
            ("update t set (id, pin) = (select $1, $2)", &["a", "b"]),
            (
                "update t set pin = v.p from (values ($1, $2)) v (i, p)",
                &["a", "b"],
            ),
            ("select 1 from t where $2 = t.pin and id = $1", &["b"]),
            ("select 1 from t where lower(pin) = $2 and id = $1", &["b"]),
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
