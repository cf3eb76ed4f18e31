//! Tells whether a statement reads, locks or writes.
//!
//! Only the statements that are known to be harmless are listed. Taking a write for a read would
//! merge its crash point away, while the reverse only costs a test.

use super::lexer::{Lexer, Token};

/// What a statement does to stored data, apart from the functions that it calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It reads, or changes only its session or transaction.
    Read,
    /// It locks rows or tables, and changes none.
    Lock,
    /// It changes rows, and the server reports their number.
    CountedWrite,
    /// It may change anything, such as a schema, or rows inside a `WITH` clause.
    OtherWrite,
}

impl Access {
    /// Classifies a single statement, in its original or its normalized form.
    pub fn of(sql: &str) -> Self {
        let tokens = Lexer::new(sql).map(|(token, _)| token);
        let mut tokens = tokens.skip_while(|token| token.is_symbol("(") || token.is_symbol(";"));
        let verb = match tokens.next() {
            Some(Token::Word(verb)) => verb.to_ascii_lowercase(),
            Some(_) => return Self::OtherWrite,
            // Drivers check a connection with an empty statement.
            None => return Self::Read,
        };
        match verb.as_str() {
            "insert" | "update" | "delete" | "merge" | "replace" => Self::CountedWrite,
            "select" | "with" | "values" | "table" | "declare" | "explain" => {
                Self::of_query(&tokens.collect::<Vec<_>>())
            }
            "commit" | "rollback" if tokens.any(|token| token.is("prepared")) => Self::OtherWrite,
            "begin" | "start" | "commit" | "end" | "rollback" | "abort" | "savepoint"
            | "release" | "set" | "reset" | "discard" | "use" | "show" | "describe" | "desc"
            | "prepare" | "deallocate" | "fetch" | "move" | "close" | "listen" | "unlisten" => {
                Self::Read
            }
            "lock" | "unlock" => Self::Lock,
            _ => Self::OtherWrite,
        }
    }

    /// Classifies a query by the tokens after its first word. `UPDATE` is a lock in `FOR UPDATE`
    /// and `FOR NO KEY UPDATE`. Anywhere else it is a write, as in `WITH a AS (UPDATE ...)`.
    fn of_query(tokens: &[Token<'_>]) -> Self {
        let mut access = Self::Read;
        let mut is_lock_clause = false;
        for token in tokens {
            if is_lock_clause && (token.is("update") || token.is("share")) {
                access = Self::Lock;
            } else if ["into", "update", "delete"]
                .iter()
                .any(|word| token.is(word))
            {
                // `INTO` stands for `INSERT`, `MERGE` and a `SELECT` that creates a table.
                return Self::OtherWrite;
            }
            is_lock_clause = token.is("for") || token.is("key");
        }
        access
    }
}

/// Returns whether a single statement can make a durable change by itself.
pub fn may_write(sql: &str) -> bool {
    matches!(Access::of(sql), Access::CountedWrite | Access::OtherWrite)
}

#[cfg(test)]
mod tests {
    use super::Access::{self, CountedWrite, Lock, OtherWrite, Read};

    #[test]
    fn a_statement_writes_unless_it_is_known_not_to() {
        for (sql, access) in [
            ("-- ping", Read),
            ("(SELECT 'update' FROM \"delete\") UNION (SELECT 1)", Read),
            ("with a as (select 1) select * from a", Read),
            ("ROLLBACK TO SAVEPOINT a", Read),
            ("select 1 from jobs for no key update skip locked", Lock),
            ("LOCK TABLE jobs", Lock),
            ("/* job:7 */ Insert into a values (1)", CountedWrite),
            (
                "with a as (select 1 for update) update b set c = 1",
                OtherWrite,
            ),
            ("select * into copy from a", OtherWrite),
            ("explain analyze delete from a", OtherWrite),
            ("RENAME TABLE a TO b", OtherWrite),
            ("grant select on a to b", OtherWrite),
            ("commit prepared 'a'", OtherWrite),
            ("frobnicate", OtherWrite),
        ] {
            assert_eq!(Access::of(sql), access, "{sql}");
        }
    }
}
