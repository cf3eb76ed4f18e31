//! What the text of a statement tells about its writes.

use super::sentence::tokens;
use super::{Asked, Shape};

/// Words before a parenthesis that write nothing: keywords, and common functions of
/// PostgreSQL. One that is missing here costs an exploration a point more, never a point less.
const READING: &str = "all and any array array_agg as avg bool_and bool_or by cast \
    clock_timestamp coalesce count current_database current_schema current_setting else exists \
    extract filter from greatest hashtext hashtextextended in join lateral least length lower \
    make_interval max min not now nullif on or over select set_config string_agg sum then \
    unnest upper using values version when where";

/// Whether a statement calls a function or procedure that may write: no command tag would tell.
pub fn calls_function(statement: &str) -> bool {
    has_call(&tokens(statement))
}

fn has_call(tokens: &[String]) -> bool {
    let is_own = |name: &str| {
        name.starts_with(|c: char| c.is_alphabetic() || c == '_')
            && !name.starts_with("pg_")
            && !READING.split(' ').any(|known| known == name)
    };
    match tokens.first().map(String::as_str) {
        Some("call" | "do") => true,
        Some("select" | "with") => tokens
            .windows(2)
            .any(|pair| pair[1] == "(" && is_own(&pair[0])),
        _ => false,
    }
}

impl Shape {
    /// Whether a statement of it inserts into, updates or deletes from a table of this name,
    /// in whichever schema: a `database:` or `schema.` before the name is left aside.
    pub fn writes_to(&self, table: &str) -> bool {
        let (Asked::Statements(text) | Asked::Commit(text)) = &self.asked else {
            return false;
        };
        let table = table.rsplit([':', '.']).next().unwrap_or(table);
        let tokens = tokens(text);
        let words: Vec<&str> = tokens
            .iter()
            .map(String::as_str)
            .filter(|word| *word != "only")
            .collect();
        (0..words.len()).any(|at| match &words[at..] {
            ["insert" | "merge", "into", target @ ..]
            | ["delete", "from", target @ ..]
            | ["update" | "copy", target @ ..] => match target {
                [_, ".", name, ..] | [name, ..] => name.eq_ignore_ascii_case(table),
                [] => false,
            },
            _ => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_of_the_system_may_write() {
        for sql in [
            "select finish($1)",
            "select * from app.claim(1)",
            "call settle()",
        ] {
            assert!(has_call(&tokens(sql)), "{sql}");
        }
        for sql in [
            "select count(*) from t where a in (1) and (b)",
            "select 'f()'",
        ] {
            assert!(!has_call(&tokens(sql)), "{sql}");
        }
    }

    #[test]
    fn only_the_target_of_a_statement_is_written() {
        let shape = Shape {
            dependency: "books".into(),
            asked: Asked::Commit(
                "update only bank.a set x = ?; insert into b select x from c".into(),
            ),
        };
        let written = ["a", "b", "c", "bank"].map(|table| shape.writes_to(table));
        assert_eq!(written, [true, true, false, false]);
    }
}
