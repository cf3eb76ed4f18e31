//! Shortens SQL to its verb and table, such as `insert into jobs`, for terminal output.
//!
//! Error messages, histories and reports store the full SQL, and the CLI shortens it only when
//! printing. Generated scenario steps therefore keep their full SQL and can be parsed again.

use super::tokenize::{VALUE, join_tokens, tokens};
use crate::text::short_list;

/// Quoted SQL of up to this many characters is not shortened. It is usually a pattern that the
/// user wrote or can copy.
const MAX_QUOTED_CHARS: usize = 60;

/// The number of tokens to show when a statement has no table.
const MAX_TOKENS: usize = 4;

/// How much of an SQL statement to print.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SqlDetail {
    /// The verb and the table.
    Short,
    /// The whole statement.
    Full,
}

impl SqlDetail {
    /// Returns `Full` if `--verbose` was given, and `Short` otherwise.
    pub fn from_verbose(verbose: bool) -> Self {
        if verbose { Self::Full } else { Self::Short }
    }

    /// Formats the description of one call. A description that is not SQL is returned unchanged.
    pub fn format_call(self, call: &str) -> String {
        let summary = (self == Self::Short).then(|| summarize(call)).flatten();
        summary.unwrap_or_else(|| call.to_owned())
    }

    /// Formats text that may contain SQL. SQL is recognized in backticks, in double quotes, and in
    /// the lines of a printed timeline.
    pub fn format_text(self, text: &str) -> String {
        if self == Self::Full {
            return text.to_owned();
        }
        let shorten = |line| shorten_timeline_call(line).unwrap_or_else(|| shorten_quoted(line));
        text.split('\n').map(shorten).collect::<Vec<_>>().join("\n")
    }
}

/// Shortens a line such as `12  0.941 s  worker-1#1  M1  database: SQL → reply`.
fn shorten_timeline_call(line: &str) -> Option<String> {
    let (columns, rest) = line.split_once(": ")?;
    let (columns_before, dependency) = columns.rsplit_once("  ")?;
    if !columns_before.contains(" s  ") || dependency.contains(' ') {
        return None;
    }
    let (call, reply) = rest.split_at(rest.rfind(" → ").unwrap_or(rest.len()));
    Some(format!("{columns}: {}{reply}", summarize(call)?))
}

/// Shortens long SQL that is enclosed in quotes. Appends an ellipsis to warn the user that the
/// shortened SQL cannot be copied as a pattern.
fn shorten_quoted(line: &str) -> String {
    let mut shortened = String::new();
    let mut rest = line;
    while let Some(open) = rest.find(['`', '"']) {
        let quote = &rest[open..=open];
        shortened.push_str(&rest[..=open]);
        rest = &rest[open + 1..];
        let mut quotes = rest.match_indices(quote).map(|(at, _)| at);
        if let Some(close) = quotes.find(|at| !rest[..*at].ends_with('\\'))
            && rest[..close].chars().count() > MAX_QUOTED_CHARS
            && let Some(summary) = summarize(&rest[..close])
        {
            shortened.extend([summary.trim_end_matches(" …"), " …", quote]);
            rest = &rest[close + 1..];
        }
    }
    shortened + rest
}

/// Returns the verb and table of each statement, or `None` if the text has no SQL to shorten.
fn summarize(call: &str) -> Option<String> {
    if let Some(committed) = call.strip_prefix("commit of ") {
        return Some(format!("commit of {}", summarize(committed)?));
    }
    let tokens = tokens(call);
    let mut is_sql = false;
    let mut summaries: Vec<String> = Vec::new();
    for statement in tokens.split(|token| token == ";") {
        let words: Vec<&str> = statement.iter().map(String::as_str).collect();
        let summary = summarize_statement(&words);
        is_sql |= summary.is_some();
        let summary = summary.unwrap_or_else(|| first_tokens(&words));
        if !summaries.contains(&summary) {
            summaries.push(summary);
        }
    }
    is_sql.then(|| short_list(summaries))
}

fn summarize_statement(words: &[&str]) -> Option<String> {
    match words {
        ["insert" | "update" | "delete" | "merge" | "replace", ..] => write_at(words, 0),
        ["with", ..] if !words.contains(&"(") => None,
        // If a `with` query contains a write, summarize that write, even if the main statement is a
        // `select`.
        ["with", ..] => outermost(words, write_at).or_else(|| outermost(words, read_at)),
        ["select", ..] => outermost(words, read_at)
            .or_else(|| (words.len() > MAX_TOKENS).then(|| first_tokens(words))),
        ["do", VALUE, ..]
        | ["call", _, "(" | ".", ..]
        | ["copy", _, "(", ..]
        | ["create" | "alter", "table" | "index" | "function", ..] => Some(first_tokens(words)),
        _ => None,
    }
}

/// Tries `match_at` at every position, and returns the least deeply nested match. The earliest
/// position wins a tie.
fn outermost(words: &[&str], match_at: fn(&[&str], usize) -> Option<String>) -> Option<String> {
    let mut depth = 0_i32;
    let matches = words.iter().enumerate().filter_map(|(at, word)| {
        depth += i32::from(*word == "(") - i32::from(*word == ")");
        Some((depth, match_at(words, at)?))
    });
    let (_, summary) = matches.min_by_key(|(depth, _)| *depth)?;
    Some(summary)
}

/// Summarizes the `insert`, `update`, `delete` or `merge` that starts at index `at`, if there is
/// one.
fn write_at(words: &[&str], at: usize) -> Option<String> {
    // In `for update` and `do update`, the word `update` does not start a statement.
    if !matches!(words[..at].last(), None | Some(&("(" | ")"))) {
        return None;
    }
    let (verb, target) = match &words[at..] {
        ["insert", "into", target @ ..] => ("insert into", target),
        ["insert", "ignore", "into", target @ ..] => ("insert ignore into", target),
        ["replace", "into", target @ ..] => ("replace into", target),
        ["merge", "into", target @ ..] => ("merge into", target),
        ["delete", "from", target @ ..] => ("delete from", target),
        ["update", target @ ..] if target.contains(&"set") => ("update", target),
        _ => return None,
    };
    Some(format!("{verb} {}", table(target)?))
}

/// Summarizes the `from` clause that starts at index `at`. Returns `None` if the clause refers to a
/// subquery or to a name defined by `with`.
fn read_at(words: &[&str], at: usize) -> Option<String> {
    if words[at] != "from" || words[..at].last() == Some(&"distinct") {
        return None;
    }
    let table = table(&words[at + 1..])?;
    let is_defined_here = words
        .windows(3)
        .any(|window| matches!(window, [name, "as", "(" | "materialized"] if *name == table));
    (!is_defined_here).then(|| format!("select from {table}"))
}

/// Returns the table name at the start of `words`, including its schema.
fn table(words: &[&str]) -> Option<String> {
    match words {
        ["only", rest @ ..] => table(rest),
        [schema, ".", name, ..] => Some(format!("{schema}.{name}")),
        [name, ..] if name.starts_with(|c: char| c.is_alphabetic() || c == '_') => {
            Some((*name).to_owned())
        }
        _ => None,
    }
}

/// Returns the start of a statement, up to its first parenthesis.
fn first_tokens(words: &[&str]) -> String {
    let start = words
        .iter()
        .take(MAX_TOKENS)
        .take_while(|word| **word != "(");
    let start: Vec<String> = start.map(|word| (*word).to_owned()).collect();
    let ellipsis = if start.len() < words.len() {
        " …"
    } else {
        ""
    };
    join_tokens(&start) + ellipsis
}

#[cfg(test)]
mod tests {
    use super::SqlDetail::{Full, Short};

    fn orm_select() -> String {
        let columns: Vec<String> = (0..80).map(|n| format!("\"jobs\".\"c{n}\"")).collect();
        format!("SELECT {} FROM \"jobs\" FOR UPDATE", columns.join(", "))
    }

    #[test]
    fn shortens_to_verb_and_table() {
        for (sql, expected) in [
            (&*orm_select(), "select from jobs"),
            ("insert into jobs (a) select a from b", "insert into jobs"),
            ("/* x */ UPDATE ONLY app.jobs SET a = 1", "update app.jobs"),
            ("delete from jobs where a = ';'", "delete from jobs"),
            ("select (select 1 from a) from b", "select from b"),
            ("select * from (select 1 from a) b", "select from a"),
            (
                "with a as (select 1 from b) select * from a",
                "select from b",
            ),
            (
                "with a as (select 1 from b for update) update c set d = 1",
                "update c",
            ),
            (
                "with a as (delete from b returning c) select c from a",
                "delete from b",
            ),
            ("select claim($1, $2)", "select claim …"),
            ("BEGIN; update a set b = 1", "begin, update a"),
            (
                "commit of insert into a values (?); insert into a values (?); delete from b",
                "commit of insert into a, delete from b",
            ),
        ] {
            assert_eq!(Short.format_call(sql), expected, "{sql}");
            assert_eq!(Full.format_call(sql), sql);
        }
    }

    #[test]
    fn keeps_other_calls() {
        for call in ["COMMIT", "SELECT 0", "DELETE /jobs/1", "SET a b", ""] {
            assert_eq!(Short.format_call(call), call);
        }
    }

    #[test]
    fn shortens_timeline_lines_and_quoted_sql() {
        let text = |call: &str, quoted: &str| {
            format!(
                "▶ 7  0.941 s  worker-1#1  M1  database: {call} → SELECT 1\n`{quoted}` failed\n"
            )
        };
        let full = text(&orm_select(), &orm_select());
        assert_eq!(
            Short.format_text(&full),
            text("select from jobs", "select from jobs …")
        );
        assert_eq!(Full.format_text(&full), full);
        let crash_point = format!("before \"{}\" of M1", orm_select().replace('"', ""));
        assert_eq!(
            Short.format_text(&crash_point),
            "before \"select from jobs …\" of M1"
        );
    }

    #[test]
    fn keeps_prose_and_short_patterns() {
        for text in [
            "    help: select a scenario from the list",
            "after \"update jobs set state = ?\" of M1",
            "an unmatched ` or \" is kept",
        ] {
            assert_eq!(Short.format_text(text), text);
        }
    }
}
