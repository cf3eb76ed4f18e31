//! Generates the stage names and statement patterns that `rehearse init` writes into a manifest.
//! A *statement pattern* is a fragment of SQL that identifies a statement, such as `insert into
//! parcels`.

use rehearsal_core::sql::{Lexer, Sql, Token};
use rehearsal_sql::Statement;

/// The maximum number of words in a statement pattern.
const MAX_WORDS: usize = 12;

/// Returns the shortest pattern that matches `target` but no statement in `others`. Returns `None`
/// if there is no such pattern.
pub(super) fn statement(target: &Statement, others: &[&Statement]) -> Option<String> {
    let words = words(target.sql.original());
    let min_words = match words.first().map(String::as_str) {
        Some("insert" | "delete") => 3,
        Some("select") => words_through_table(&words)?,
        _ => 2,
    };
    // For a `select`, first try a pattern such as `from outbox`.
    let source = words.iter().position(|word| word == "from");
    let source = source
        .and_then(|at| words.get(at..at + 2))
        .map(|words| words.join(" "));
    let prefixes = (min_words..=words.len()).map(|length| join_words(&words[..length]));
    let is_read = words.first().is_some_and(|word| word == "select");
    let mut candidates = source.filter(|_| is_read).into_iter().chain(prefixes);
    candidates.find(|name| {
        let part = Sql::from(name.as_str());
        let is_distinct = |other: &&Statement| other.sql.find(&part).is_none();
        target.sql.find(&part).is_some() && others.iter().all(is_distinct)
    })
}

/// Returns the statements in `all` that differ from `target`, ignoring values.
pub(super) fn other_statements<'s>(
    target: &Statement,
    all: impl IntoIterator<Item = &'s Statement>,
) -> Vec<&'s Statement> {
    let normalized = Statement::normalized(target);
    let all = all.into_iter();
    all.filter(|other| Statement::normalized(other) != normalized)
        .collect()
}

/// Returns the verb and table of a statement, such as `insert into parcels`.
pub(super) fn verb_and_table(statement: &Statement) -> Option<String> {
    let words = words(statement.sql.original());
    let length = match words.first()?.as_str() {
        "insert" | "delete" => 3,
        "update" => 2,
        _ => 2.min(words.len()),
    };
    let head_words = words.get(..length)?;
    Some(join_words(head_words))
}

/// Returns the table of an `insert into` statement, including its schema.
pub(super) fn inserted_table(statement: &Statement) -> Option<String> {
    let words = words(statement.sql.original());
    match words.as_slice() {
        [insert, into, table, ..] if insert == "insert" && into == "into" => Some(table.clone()),
        _ => None,
    }
}

/// Joins SQL tokens with conventional spacing.
fn join_words(words: &[String]) -> String {
    words.join(" ").replace(" , ", ", ")
}

/// Counts the words up to and including the table name after `from`. For example, returns 4 for
/// `select id from jobs where done`.
fn words_through_table(words: &[String]) -> Option<usize> {
    let at = words
        .iter()
        .position(|word| word.eq_ignore_ascii_case("from"));
    Some(at.map_or(words.len().min(4), |at| at + 2).min(words.len())).filter(|length| *length > 1)
}

/// Splits a statement into words, stopping at the first literal, parameter or symbol such as `(`. A
/// qualified name such as `app.jobs` counts as one word.
fn words(sql: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut after_dot = false;
    for (token, _) in Lexer::new(sql) {
        let word = match token {
            Token::Word(word) => word.to_lowercase(),
            Token::Quoted(name) => format!("\"{name}\""),
            Token::Symbol(".") => {
                after_dot = true;
                if let Some(last) = words.last_mut() {
                    last.push('.');
                }
                continue;
            }
            Token::Symbol(sign @ ("," | "=" | "*")) => sign.to_owned(),
            Token::Symbol(_) | Token::Text { .. } | Token::Number(_) | Token::Parameter(_) => break,
        };
        match words.last_mut() {
            Some(last) if after_dot => last.push_str(&word),
            _ => words.push(word),
        }
        after_dot = false;
        if words.len() == MAX_WORDS {
            break;
        }
    }
    while words
        .last()
        .is_some_and(|last| matches!(last.as_str(), "," | "="))
    {
        words.pop();
    }
    words
}

/// Converts text to a valid stage name, which may contain only letters, digits, `-`, `_`, `/` and
/// single spaces.
pub(super) fn stage_name(text: &str) -> String {
    let mut name = String::new();
    for c in text.chars() {
        let c = if c.is_alphanumeric() || "-_/".contains(c) {
            c
        } else {
            ' '
        };
        if c == ' ' && name.ends_with([' ', '/']) {
            continue;
        }
        if c == '/' && name.ends_with('/') {
            continue;
        }
        name.push(c);
    }
    name.trim_matches(|c: char| !c.is_alphanumeric()).to_owned()
}

/// Quotes a string if YAML flow style requires it.
pub(super) fn yaml_string(text: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "_-./$ ".contains(c);
    let has_safe_start = text
        .chars()
        .next()
        .is_some_and(|c| c.is_alphabetic() || c == '$');
    let reserved = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let is_word = !reserved.contains(&text.to_lowercase().as_str());
    if has_safe_start && is_word && text.chars().all(plain) && text.trim() == text {
        return text.to_owned();
    }
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(sql: &str) -> Statement {
        Statement::new(sql, Vec::new())
    }

    #[test]
    fn names_statement_by_verb_and_table() {
        let insert = parse("INSERT INTO parcels (id, state) VALUES ($1, 'packed')");
        assert_eq!(statement(&insert, &[]).unwrap(), "insert into parcels");
        assert_eq!(verb_and_table(&insert).unwrap(), "insert into parcels");
        let select = parse("select id from outbox where not sent");
        assert_eq!(statement(&select, &[]).unwrap(), "from outbox");
        let another = parse("select id, at from outbox where sent");
        assert_eq!(
            statement(&another, &[&select]).unwrap(),
            "select id, at from outbox"
        );
        let one = parse("update jobs set state = $1 where id = $2");
        let other = parse("update jobs set tries = tries + 1 where id = $1");
        assert_eq!(statement(&one, &[&other]).unwrap(), "update jobs set state");
        assert_eq!(statement(&other, &[&one]).unwrap(), "update jobs set tries");
        let same = parse("update jobs set state = $1 where other = $2");
        assert_eq!(statement(&one, &[&same]), None);
        let qualified = parse("insert into app.\"Jobs\" values ($1)");
        assert_eq!(
            statement(&qualified, &[]).unwrap(),
            "insert into app.\"Jobs\""
        );
    }

    #[test]
    fn sanitizes_stage_names() {
        assert_eq!(stage_name("POST /labels/{}/pages"), "POST /labels/pages");
        assert_eq!(stage_name("insert into app.jobs"), "insert into app jobs");
    }

    #[test]
    fn quotes_ambiguous_yaml_strings() {
        assert_eq!(yaml_string("insert into parcels"), "insert into parcels");
        assert_eq!(yaml_string("insert into \"P\""), r#""insert into \"P\"""#);
        assert_eq!(yaml_string("true"), r#""true""#);
        assert_eq!(yaml_string("a: b"), r#""a: b""#);
    }
}
