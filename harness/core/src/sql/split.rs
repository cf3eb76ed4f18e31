//! Splits a query into statements.

use super::lexer::{Lexer, Token};

/// Splits SQL at the semicolons between statements, and omits empty statements.
///
/// `standard` is the session's `standard_conforming_strings` setting. If the setting is off,
/// backslash escapes apply in every string.
pub fn split(sql: &str, standard: bool) -> Vec<&str> {
    let mut statements = Vec::new();
    let mut statement = StatementState::default();
    let mut start = 0;
    for (token, range) in Lexer::with_backslash_escapes(sql, !standard) {
        if token.is_symbol(";") && statement.may_end() {
            if !statement.empty {
                statements.push(sql[start..range.start].trim());
            }
            statement = StatementState::default();
            start = range.end;
        } else {
            statement.push(token);
        }
    }
    if !statement.empty {
        statements.push(sql[start..].trim());
    }
    statements
}

/// Returns `text` from `PREPARE name (types) AS text`.
pub fn prepared_text(sql: &str) -> Option<&str> {
    let (_, range) = Lexer::new(sql).find(|(token, _)| token.is("as"))?;
    Some(sql[range.end..].trim())
}

/// The state of the statement that is being scanned.
struct StatementState {
    empty: bool,
    parentheses: usize,
    /// The number of words read so far. The first two words show whether the statement defines a
    /// function or a procedure.
    words: usize,
    routine: bool,
    /// The nesting depth of `BEGIN ATOMIC … END` and `CASE … END` in the body of a function or
    /// procedure.
    blocks: usize,
}

impl Default for StatementState {
    fn default() -> Self {
        Self {
            empty: true,
            parentheses: 0,
            words: 0,
            routine: false,
            blocks: 0,
        }
    }
}

impl StatementState {
    fn may_end(&self) -> bool {
        self.parentheses == 0 && self.blocks == 0
    }

    fn push(&mut self, token: Token<'_>) {
        self.empty = false;
        match token {
            Token::Symbol("(") => self.parentheses += 1,
            Token::Symbol(")") => self.parentheses = self.parentheses.saturating_sub(1),
            Token::Word(word) => self.word(word),
            _ => {}
        }
    }

    /// Tracks the `BEGIN ... END` blocks of a routine, inside which a semicolon does not end the
    /// statement.
    fn word(&mut self, word: &str) {
        let is = |keyword: &str| word.eq_ignore_ascii_case(keyword);
        self.words += 1;
        if self.words == 1 {
            self.routine = is("CREATE");
        } else if self.words == 2 && self.routine {
            self.routine = is("FUNCTION") || is("PROCEDURE") || is("OR");
        }
        // `CASE` ends with `END` too.
        let opens_block = (self.routine && is("BEGIN")) || (self.blocks > 0 && is("CASE"));
        if opens_block {
            self.blocks += 1;
        } else if self.blocks > 0 && is("END") {
            self.blocks -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ignores_quoted_semicolons() {
        let sql = "select ';' , E'\\';' , $a$ ; $$ ; $a$ -- ;\n; insert into \"a;b\" values ($1) /* ; /* ; */ ; */;;";
        assert_eq!(
            split(sql, true),
            [
                "select ';' , E'\\';' , $a$ ; $$ ; $a$ -- ;",
                "insert into \"a;b\" values ($1) /* ; /* ; */ ; */"
            ]
        );
    }

    #[test]
    fn backslash_escapes_in_nonstandard_strings() {
        assert_eq!(split(r"select '\';'; x", false), [r"select '\';'", "x"]);
        assert_eq!(split(r"select '\'; x", true), [r"select '\'", "x"]);
    }

    #[test]
    fn keeps_routine_body_together() {
        let sql = "create or replace function f() returns int begin atomic select case when true then 1 end; select 2; end; select 3";
        let statements = split(sql, true);
        assert_eq!(statements.len(), 2);
        assert_eq!(statements[1], "select 3");
        assert_eq!(split("begin; select 1; end", true).len(), 3);
        assert_eq!(
            split(
                "create rule r as on insert to t do (select 1; select 2); x",
                true
            )
            .len(),
            2
        );
    }

    #[test]
    fn skips_empty_statements() {
        assert!(split(" ; -- nothing\n ; /* at all */ ", true).is_empty());
    }

    #[test]
    fn extracts_prepared_text() {
        assert_eq!(
            prepared_text("prepare q (int) as select $1"),
            Some("select $1")
        );
    }

    proptest! {
        #[test]
        fn statements_are_substrings_of_input(sql in "[a-zE'\"$;()/*\\- \nä0-9]{0,60}", standard: bool) {
            for statement in split(&sql, standard) {
                prop_assert!(sql.contains(statement));
                let _ = crate::sql::StatementKind::parse(statement);
            }
        }
    }
}
