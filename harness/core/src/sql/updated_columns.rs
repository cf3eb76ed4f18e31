//! Finds the columns that `update` statements assign to.

use super::lexer::{Lexer, Token};

/// Returns the columns of `table` that the `update` statements in `sql` assign to, including those
/// inside a `with` clause. `table` has no schema.
pub(crate) fn updated_columns(sql: &str, table: &str) -> Vec<String> {
    let tokens: Vec<Token<'_>> = Lexer::new(sql).map(|(token, _)| token).collect();
    let starts = (0..tokens.len()).filter(|at| tokens[*at].is("update"));
    let lists = starts.filter_map(|at| set_list(&tokens[at + 1..], table));
    lists.flat_map(columns).collect()
}

/// Skips `[only] [SCHEMA.]TABLE [[as] ALIAS] set`, if the tokens start with that.
fn set_list<'t, 'a>(tokens: &'t [Token<'a>], table: &str) -> Option<&'t [Token<'a>]> {
    let tokens = &tokens[usize::from(tokens.first()?.is("only"))..];
    let tokens = &tokens[if tokens.get(1)?.is_symbol(".") { 2 } else { 0 }..];
    let set = tokens.iter().take(4).position(|token| token.is("set"))?;
    (tokens[0].name()? == table).then(|| &tokens[set + 1..])
}

/// Returns the first name of each assignment, such as `a` and `b` for `a = f(x, y), b = 2`. The
/// list ends at the next clause, or at the end of the statement.
fn columns(set_list: &[Token<'_>]) -> Vec<String> {
    let mut columns = Vec::new();
    let mut depth = 0_usize;
    let mut is_first = true;
    for token in set_list {
        if is_first {
            columns.extend(token.name().map(String::from));
        }
        match token {
            Token::Symbol("(" | "[") => depth += 1,
            Token::Symbol(")" | "]") if depth > 0 => depth -= 1,
            Token::Symbol(")" | ";") => break,
            _ if depth == 0
                && ["where", "from", "returning"]
                    .iter()
                    .any(|keyword| token.is(keyword)) =>
            {
                break;
            }
            _ => {}
        }
        is_first = depth == 0 && token.is_symbol(",");
    }
    columns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_only_the_columns_of_the_table() {
        for sql in [
            "update jobs set tries = tries + ?, state = ? where id = ?; update accounts set n = ?",
            "update public.jobs as j set tries = greatest(?, n), state = ? returning id, body",
            "with c as (update only jobs set tries = (select n from t), state = ?) select a, b",
            "select id from jobs for update; update jobs j set tries = ?, state = ? from a, b",
        ] {
            assert_eq!(updated_columns(sql, "jobs"), ["tries", "state"], "{sql}");
        }
        assert!(updated_columns("update jobs_log set state = ?; update", "jobs").is_empty());
    }
}
