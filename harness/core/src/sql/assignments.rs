//! Detects idempotent updates. An update is idempotent if the new column values do not depend on
//! the old values.

use std::iter::Peekable;
use std::vec::IntoIter;

use super::lexer::{Lexer, Token};

/// The values that a statement assigns to the columns of a row. Repeating the same assignments
/// leaves the row unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignments {
    /// The table name without its schema.
    pub table: String,
    pub columns: Vec<(String, Vec<ValuePart>)>,
}

/// A part of a value expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValuePart {
    /// A bind parameter, numbered from 1.
    Parameter(usize),
    /// A literal, an operator or a name.
    Text(String),
}

/// Functions that depend only on their arguments and the current time.
const PURE_FUNCTIONS: [&str; 20] = [
    "now",
    "clock_timestamp",
    "statement_timestamp",
    "transaction_timestamp",
    "to_timestamp",
    "make_interval",
    "to_json",
    "to_jsonb",
    "json_build_object",
    "jsonb_build_object",
    "json_build_array",
    "jsonb_build_array",
    "coalesce",
    "nullif",
    "cast",
    "lower",
    "upper",
    "md5",
    "encode",
    "decode",
];

/// Keywords that may appear in a value expression, such as `null` or the words in `timestamp with
/// time zone`.
const VALUE_KEYWORDS: [&str; 20] = [
    "null",
    "true",
    "false",
    "default",
    "current_timestamp",
    "current_date",
    "localtimestamp",
    "array",
    "at",
    "time",
    "zone",
    "with",
    "without",
    "varying",
    "precision",
    "interval",
    "timestamp",
    "timestamptz",
    "date",
    "as",
];

type AssignedTokens<'a> = Peekable<IntoIter<Token<'a>>>;

impl Assignments {
    /// Parses an `update` or an upsert. Returns `None` for any other statement. Also returns `None`
    /// if the statement involves other tables, or if a new value may depend on the database's
    /// contents.
    pub(super) fn parse(sql: &str) -> Option<Self> {
        let tokens: Vec<Token<'_>> = Lexer::new(sql).map(|(token, _)| token).collect();
        let mut tokens = tokens.into_iter().peekable();
        let first = tokens.next()?;
        if first.is("update") {
            return parse_update(&mut tokens);
        }
        (first.is("insert") && tokens.next()?.is("into")).then(|| parse_upsert(&mut tokens))?
    }
}

/// Parses `update [only] TABLE [*] [[as] ALIAS] set …`.
fn parse_update(tokens: &mut AssignedTokens<'_>) -> Option<Assignments> {
    tokens.next_if(|token| token.is("only"));
    let table = table(tokens)?;
    loop {
        let token = tokens.next()?;
        if token.is("set") {
            break;
        }
        if !token.is_symbol("*") && token.name().is_none() {
            return None;
        }
    }
    let columns = assignments(tokens, &[])?;
    Some(Assignments { table, columns })
}

/// Parses `insert into TABLE [as ALIAS] (COLUMNS) values (ROW) on conflict (COLUMNS) do update set
/// …`. Every column after `on conflict` must be one of the inserted columns. This ensures that
/// running the statement again updates the row instead of inserting another.
fn parse_upsert(tokens: &mut AssignedTokens<'_>) -> Option<Assignments> {
    let table = table(tokens)?;
    if tokens.next_if(|token| token.is("as")).is_some() {
        tokens.next()?.name()?;
    }
    let names = names(tokens)?;
    expect(tokens, &["values", "("])?;
    let mut row = Vec::new();
    for name in &names {
        let (value, end) = value(tokens, &[])?;
        row.push((name.clone(), value));
        let closes = row.len() == names.len();
        if !end?.is_symbol(if closes { ")" } else { "," }) {
            return None;
        }
    }
    expect(tokens, &["on", "conflict"])?;
    let target = self::names(tokens)?;
    if !target.iter().all(|column| names.contains(column)) {
        return None;
    }
    expect(tokens, &["do", "update", "set"])?;
    let columns = assignments(tokens, &row)?;
    Some(Assignments { table, columns })
}

/// Consumes these keywords and symbols. Returns `None` if other tokens come next.
fn expect(tokens: &mut AssignedTokens<'_>, expected: &[&str]) -> Option<()> {
    for text in expected {
        tokens.next_if(|token| token.is(text) || token.is_symbol(text))?;
    }
    Some(())
}

/// Parses a table name and drops its schema.
fn table(tokens: &mut AssignedTokens<'_>) -> Option<String> {
    let mut name = tokens.next()?.name()?.into_owned();
    while tokens.next_if(|token| token.is_symbol(".")).is_some() {
        name = tokens.next()?.name()?.into_owned();
    }
    Some(name)
}

/// Parses a list of plain names, such as `(a, b)`.
fn names(tokens: &mut AssignedTokens<'_>) -> Option<Vec<String>> {
    expect(tokens, &["("])?;
    let mut names = Vec::new();
    loop {
        names.push(tokens.next()?.name()?.into_owned());
        let sign = tokens.next()?;
        if sign.is_symbol(")") {
            return Some(names);
        }
        if !sign.is_symbol(",") {
            return None;
        }
    }
}

/// Parses the assignments after `set`. `excluded` is the row that an upsert tries to insert, as
/// pairs of column and value. It is empty for an `update`.
fn assignments(
    tokens: &mut AssignedTokens<'_>,
    excluded: &[(String, Vec<ValuePart>)],
) -> Option<Vec<(String, Vec<ValuePart>)>> {
    let mut columns = Vec::new();
    loop {
        let column = tokens.next()?.name()?.into_owned();
        expect(tokens, &["="])?;
        let (value, end) = value(tokens, excluded)?;
        columns.push((column, value));
        match end {
            Some(end) if end.is_symbol(",") => {}
            Some(end) if end.is("from") => return None,
            // Anything after the semicolon may be another statement.
            Some(end) if end.is_symbol(";") => {
                return tokens.next().is_none().then_some(columns);
            }
            _ => return Some(columns),
        }
    }
}

/// Parses a value expression. Returns its parts and the token that follows it, or `None` if the value
/// may differ between two executions, because it reads a column or calls an unknown function.
fn value<'a>(
    tokens: &mut AssignedTokens<'a>,
    excluded: &[(String, Vec<ValuePart>)],
) -> Option<(Vec<ValuePart>, Option<Token<'a>>)> {
    let mut parts = Vec::new();
    let mut depth = 0_usize;
    let mut is_type = false;
    loop {
        let Some(token) = tokens.next() else {
            return (depth == 0).then_some((parts, None));
        };
        let ends = [",", ")", ";"].iter().any(|sign| token.is_symbol(sign))
            || ["where", "returning", "from"]
                .iter()
                .any(|word| token.is(word));
        if ends && depth == 0 {
            return (!parts.is_empty()).then_some((parts, Some(token)));
        }
        // The word after `::` or `as` is a type, and not a column.
        let names_type = std::mem::replace(&mut is_type, token.is_symbol(":") || token.is("as"));
        match token {
            Token::Parameter(number) => parts.push(ValuePart::Parameter(number.parse().ok()?)),
            Token::Number(number) => parts.push(ValuePart::Text(number.to_owned())),
            Token::Text { .. } => {
                parts.push(ValuePart::Text(format!("'{}'", token.content()?)));
            }
            Token::Symbol(sign) => {
                match sign {
                    "(" | "[" => depth += 1,
                    ")" | "]" => depth = depth.checked_sub(1)?,
                    _ => {}
                }
                parts.push(ValuePart::Text(sign.to_owned()));
            }
            Token::Word(_) | Token::Quoted(_) => {
                let name = token.name()?;
                // In an upsert, `excluded.x` stands for the value that the insert has given to `x`.
                if name == "excluded" {
                    expect(tokens, &["."])?;
                    let column = tokens.next()?.name()?;
                    let (_, value) = excluded.iter().find(|(name, _)| *name == column)?;
                    parts.extend(value.iter().cloned());
                    continue;
                }
                let calls = tokens.peek().is_some_and(|next| next.is_symbol("("));
                let is_value = matches!(token, Token::Word(_)) && VALUE_KEYWORDS.contains(&&*name);
                let is_pure = calls && PURE_FUNCTIONS.contains(&&*name);
                if !(names_type || is_value || is_pure) {
                    return None;
                }
                parts.push(ValuePart::Text(name.into_owned()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(sql: &str) -> Option<Vec<String>> {
        let assigned = Assignments::parse(sql)?;
        let columns = assigned.columns.into_iter();
        Some(columns.map(|(column, _)| column).collect())
    }

    #[test]
    fn parses_idempotent_updates() {
        for (sql, names) in [
            (
                "update jobs set state = 'done' where id = $1",
                vec!["state"],
            ),
            (
                "UPDATE ONLY public.\"jobs\" AS j SET state = $2::job_state, finished_at = now() WHERE j.id = $1 RETURNING id",
                vec!["state", "finished_at"],
            ),
            (
                "update jobs set result = jsonb_build_object('a', $1::text), at = $2::timestamp with time zone, n = -1;",
                vec!["result", "at", "n"],
            ),
            (
                "update jobs set a = cast($1 as text), b = null",
                vec!["a", "b"],
            ),
            (
                "insert into results (job, body) values ($1, $2) on conflict (job) do update set body = excluded.body",
                vec!["body"],
            ),
        ] {
            let names: Vec<String> = names.into_iter().map(str::to_owned).collect();
            assert_eq!(columns(sql), Some(names), "{sql}");
        }
    }

    #[test]
    fn resolves_excluded_values() {
        let assigned = |sql| Assignments::parse(sql).unwrap().columns;
        assert_eq!(
            assigned(
                "insert into r (id, job, body) values ($3, $1, lower($2)) on conflict (job) do update set body = excluded.body where true"
            ),
            assigned("update r set body = lower($2)")
        );
    }

    #[test]
    fn rejects_non_idempotent_statements() {
        for sql in [
            "update jobs set tries = tries + 1 where id = $1",
            "update jobs set total = jobs.total",
            "update jobs set owner = gen_random_uuid()",
            "update jobs set number = nextval('numbers')",
            "update jobs set state = (select 'done')",
            "update jobs set (a, b) = ($1, $2)",
            "update jobs set state = 'done' from others",
            "update jobs set state = 'done'; insert into log values (1)",
            "insert into results (job) values ($1)",
            "insert into results (job) values ($1) on conflict (job) do nothing",
            "insert into results (body) values ($1) on conflict (job) do update set body = $1",
            "insert into results (job) values ($1), ($2) on conflict (job) do update set body = $1",
            "insert into results (job, n) values ($1, 1) on conflict (job) do update set n = results.n + 1",
            "with x as (select 1) update jobs set state = 'done'",
            "delete from jobs",
            "update jobs set",
            "update",
            "",
        ] {
            let columns = columns(sql);
            assert!(columns.is_none(), "{sql}: {columns:?}");
        }
    }
}
