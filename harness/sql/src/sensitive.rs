//! Finds the values in a statement that belong to a sensitive column, so that they can be masked.

use rehearsal_core::path_tokens::is_random;
use rehearsal_core::redact::Redactor;
use rehearsal_core::secret::{has_secret_hint, is_secret_name};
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
    let mut found: Vec<&Token<'_>> = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let rest = &tokens[at + 1..];
        // MySQL's `replace into` is an insert, but `replace(` is a function.
        let is_replace = token.is("replace") && rest.first().is_some_and(|next| next.is("into"));
        if token.is("insert") || is_replace {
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
    let found = found.into_iter();
    found.filter_map(|token| value(statement, *token)).collect()
}

/// Registers the values of the columns that have a secret's name. Unlike [`values`], this takes no value
/// that may belong to another column, because no user has asked for these masks.
pub(super) fn observe(statement: &Statement, redactor: &Redactor) {
    let sql = statement.sql.original();
    let is_insert = sql
        .trim_start()
        .get(..6)
        .is_some_and(|verb| verb.eq_ignore_ascii_case("insert"));
    if !is_insert && !has_secret_hint(sql) {
        return;
    }
    let tokens: Vec<Token<'_>> = Lexer::new(sql).map(|(token, _)| token).collect();
    let register = |column: &str, source: &Token<'_>, fits: fn(&str) -> bool| {
        if let Some(value) = value(statement, *source).filter(|value| fits(value)) {
            redactor.observe_field(column, &value);
        }
    };
    let insert = tokens
        .iter()
        .position(|token| token.is("into"))
        .map(|at| &tokens[at + 1..]);
    for (at, token) in tokens.iter().enumerate() {
        if matches!(token, Token::Text { .. }) {
            // A literal can be JSON.
            register("", token, |_| true);
        }
        let Some(column) = token.name().filter(|name| is_secret_name(name)) else {
            continue;
        };
        let assigned = match &tokens[at + 1..] {
            [equals, rest @ ..] if equals.is_symbol("=") => expression(rest),
            _ => &[],
        };
        // A subquery has the values of other columns.
        let is_direct = !assigned.iter().any(|token| token.is("select"));
        let inserted = insert.and_then(|insert| inserted_by_position(insert, &column));
        let assigned = assigned.iter().filter(|_| is_direct);
        for source in assigned.chain(inserted.into_iter().flatten()) {
            register(&column, source, |_| true);
        }
    }
    // Without a list of columns, only its form shows that a value can be a secret.
    if let Some(insert) = insert
        && let Some(list) = insert
            .iter()
            .find(|token| token.is_symbol("(") || token.is("values"))
        && list.is("values")
    {
        for source in insert {
            register("secret", source, |value| {
                !value.contains([' ', '/']) && is_random(value)
            });
        }
    }
}

/// Returns the text of a literal or a bind parameter.
fn value(statement: &Statement, token: Token<'_>) -> Option<String> {
    let Token::Parameter(number) = token else {
        return token.content().map(Into::into);
    };
    let index = number.parse::<usize>().ok()?.checked_sub(1)?;
    match statement.binds.get(index)? {
        Bind::Null => None,
        Bind::Text(text) => Some(text.clone()),
        // The history has the bytes as `b"…"`, and the value must be found and masked there.
        Bind::Opaque { bytes, .. } => {
            let literal = format!("{bytes:?}");
            Some(literal.strip_prefix("b\"")?.strip_suffix('"')?.to_owned())
        }
    }
}

/// Returns the tokens that can hold a value of `column`, if `tokens` starts with a use of that column.
///
/// | `tokens` | Result |
/// |---|---|
/// | `pin = $1`, or any other operator | `= $1` |
/// | `$1 = pin` | `$1` |
/// | `(id, pin) = ($1, $2)` | `$2` |
fn operand<'t, 'a>(tokens: &'t [Token<'a>], column: &str) -> Option<&'t [Token<'a>]> {
    match tokens {
        [name, rest @ ..] if is_name(*name, column) => Some(expression(rest)),
        [open, ..] if open.is_symbol("(") => row_operand(tokens, column),
        [Token::Parameter(_), equals, rest @ ..] if equals.is_symbol("=") => {
            let is_column = is_name(*expression(rest).last()?, column);
            is_column.then_some(&tokens[..1])
        }
        _ => None,
    }
}

/// Like [`operand`], for `(id, pin) = …` and `(id, pin) in …`. The result is the whole right side,
/// unless that is a plain row.
fn row_operand<'t, 'a>(tokens: &'t [Token<'a>], column: &str) -> Option<&'t [Token<'a>]> {
    let (names, after_names) = split_list(tokens)?;
    let position = position_of(&names, column)?;
    let (operator, right) = after_names.split_first()?;
    let whole = expression(right);
    if operator.is("in") {
        return Some(whole);
    }
    if !operator.is_symbol("=") {
        return None;
    }
    let has_subquery = whole.iter().any(|token| token.is("select"));
    match split_list(right) {
        Some((row, _)) if !has_subquery && position < row.len() => Some(row[position]),
        _ => Some(whole),
    }
}

/// Returns the position of the first of `items` that names `column`.
fn position_of(items: &[&[Token<'_>]], column: &str) -> Option<usize> {
    items
        .iter()
        .position(|item| item.iter().any(|token| is_name(*token, column)))
}

fn is_name(token: Token<'_>, name: &str) -> bool {
    token
        .name()
        .is_some_and(|identifier| identifier.eq_ignore_ascii_case(name))
}

/// Returns the tokens up to the next comma, closing parenthesis or keyword from [`CLAUSES`]. Nothing
/// inside parentheses or inside `case … end` ends the expression.
fn expression<'t, 'a>(tokens: &'t [Token<'a>]) -> &'t [Token<'a>] {
    let mut depth = 0_usize;
    // The keyword that belongs to an operator: `between … and`, or `is distinct from`.
    let mut awaited = None;
    for (at, token) in tokens.iter().enumerate() {
        if matches!(token, Token::Symbol("(" | "[")) || token.is("case") {
            depth += 1;
        } else if depth > 0 {
            if matches!(token, Token::Symbol(")" | "]")) || token.is("end") {
                depth -= 1;
            }
        } else if token.is("between") {
            awaited = Some("and");
        } else if token.is("distinct") {
            awaited = Some("from");
        } else if awaited.is_some_and(|keyword| token.is(keyword)) {
            awaited = None;
        } else if matches!(token, Token::Symbol(")" | "," | ";"))
            || CLAUSES.iter().any(|clause| token.is(clause))
        {
            return &tokens[..at];
        }
    }
    tokens
}

/// The comma-separated items of a list.
type Items<'t, 'a> = Vec<&'t [Token<'a>]>;

/// Returns the items of the parenthesized list at the start of `tokens`, and the tokens after it.
fn split_list<'t, 'a>(tokens: &'t [Token<'a>]) -> Option<(Items<'t, 'a>, &'t [Token<'a>])> {
    let mut items = Vec::new();
    let mut rest = tokens;
    let mut separator = "(";
    while rest.first()?.is_symbol(separator) {
        let item = expression(&rest[1..]);
        items.push(item);
        rest = &rest[1 + item.len()..];
        separator = ",";
    }
    let (close, after) = rest.split_first()?;
    close.is_symbol(")").then_some((items, after))
}

/// Returns the tokens that an insert puts into `column`. If the column's position is unknown,
/// returns all tokens.
fn inserted<'t, 'a>(tokens: &'t [Token<'a>], column: &str) -> Vec<&'t Token<'a>> {
    inserted_by_position(tokens, column).unwrap_or_else(|| tokens.iter().collect())
}

/// Returns `None` unless the insert has the form `(COLUMNS) values (ROW), …`.
fn inserted_by_position<'t, 'a>(
    tokens: &'t [Token<'a>],
    column: &str,
) -> Option<Vec<&'t Token<'a>>> {
    let after_table = tokens
        .iter()
        .position(|token| token.is_symbol("(") || token.is("values") || token.is("select"))?;
    let (names, mut rest) = split_list(&tokens[after_table..])?;
    let mut found = Vec::new();
    let Some(position) = position_of(&names, column) else {
        return Some(found);
    };
    if !rest.first()?.is("values") {
        return None;
    }
    while let [separator, rows @ ..] = rest
        && (separator.is("values") || separator.is_symbol(","))
    {
        let (row, after_row) = split_list(rows)?;
        found.extend(*row.get(position)?);
        rest = after_row;
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_matched_to_their_column() {
        let cases: [(&str, &[&str]); 16] = [
            (
                "update t set pin = case when a and b then $2 end where id = $1",
                &["b"],
            ),
            (
                "select 1 from t where pin is distinct from $2 and id = $1",
                &["b"],
            ),
            (
                "select 1 from t where pin between $1 and $2 and id = 'x'",
                &["a", "b"],
            ),
            ("replace into t (id, pin) values ($1, $2)", &["b"]),
            ("select replace(id, $1, $2) from t", &[]),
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

    #[test]
    fn a_column_with_a_usual_name_needs_no_declaration() {
        const SECRET: &str = "madeUp3Hd8Ys5Bp0Jf6Ru2Ge";
        for sql in [
            "insert into t (tenant, api_key) values ($1, $2)",
            "insert into auth_token (tenant, \"accessToken\") values ($1, 'SECRET')",
            "insert into t values ($1, $2)",
            "update t set password = crypt($2) where tenant = $1",
            "select 1 from token t where t.client_secret = $2 and tenant = $1",
            r#"update t set settings = '{"api_key": "SECRET"}' where tenant = $1"#,
        ] {
            let binds = ["Tenant1", SECRET].map(|text| Bind::Text(text.to_owned()));
            let redactor = Redactor::default();
            observe(
                &Statement::new(&*sql.replace("SECRET", SECRET), binds.into()),
                &redactor,
            );
            assert_ne!(redactor.text(SECRET), SECRET, "{sql}");
            assert_eq!(redactor.text("Tenant1"), "Tenant1", "{sql}");
        }
    }
}
