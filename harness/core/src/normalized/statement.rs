//! Normalizes one SQL statement: replaces its values with `?`, sorts its columns, and keeps only
//! the first row of a `values` list.

use super::commands::is_data;
use super::path::is_id;
use super::tokenize::{VALUE, join_tokens, tokens};

/// Normalizes a statement. Normalizing the result again does not change it.
pub fn normalize(statement: &str) -> String {
    join_tokens(&canonical(tokens(statement)))
}

/// Cuts off each identifier at its first part that could be an ID. For example, `events_702002`
/// becomes `events_$`.
pub(super) fn without_name_ids(normalized: &str) -> String {
    let mask = |name: String| {
        let parts: Vec<&str> = name.split('_').collect();
        match parts.iter().position(|part| is_id(part) || is_data(part)) {
            Some(at) if name.contains(char::is_alphanumeric) => parts[..at].join("_") + "_$",
            _ => name,
        }
    };
    join_tokens(&tokens(normalized).into_iter().map(mask).collect::<Vec<_>>())
}

/// Returns whether a normalized statement commits a transaction.
pub fn is_commit(normalized: &str) -> bool {
    matches!(
        normalized,
        "commit" | "end" | "commit transaction" | "commit work" | "end transaction"
    )
}

/// Returns short names for a statement that writes. A short name consists of the verb and the
/// table, such as `insert into jobs`. The result is empty for other statements.
pub(crate) fn short_names(normalized: &str) -> Vec<String> {
    let tokens = tokens(normalized);
    let words: Vec<&str> = tokens.iter().map(String::as_str).collect();
    let length = match words.as_slice() {
        ["insert" | "replace", "into", ..] | ["delete", "from", ..] => 3,
        ["insert", "ignore", "into", ..] => 4,
        ["update", ..] => 2,
        _ => return Vec::new(),
    };
    // A name such as `app.jobs` consists of three tokens instead of one.
    let qualified = words.get(length) == Some(&".");
    let length = if qualified { length + 2 } else { length };
    match tokens.get(..length) {
        Some(head) => vec![join_tokens(head)],
        None => Vec::new(),
    }
}

/// Normalizes the tokens of a statement.
pub(crate) fn canonical(mut tokens: Vec<String>) -> Vec<String> {
    mask_generated_names(&mut tokens);
    let tokens = collapse_lists(&tokens);
    let tokens = sort_insert(tokens);
    let tokens = sort_between(&tokens, "set", &["where", "from", "returning"]);
    let tokens = sort_between(&tokens, "returning", &[]);
    if tokens.first().is_some_and(|verb| verb == "select") {
        return sort_between(
            &tokens,
            "select",
            &["from", "where", "order", "limit", "for"],
        );
    }
    tokens
}

/// Replaces the name of a savepoint, prepared statement or cursor with `?`, because database
/// drivers often generate these names.
fn mask_generated_names(tokens: &mut [String]) {
    let words: Vec<&str> = tokens.iter().map(String::as_str).collect();
    // `name` is the index of the token to replace. The first arm has the statements without a
    // generated name, such as `close all`.
    let name = match words.as_slice() {
        [.., "all" | "savepoint" | "to" | "from" | "in"] | ["prepare", "transaction", ..] => return,
        ["declare" | "prepare" | "execute", _, ..] => 1,
        [
            "savepoint" | "release" | "deallocate" | "fetch" | "move" | "close",
            _,
            ..,
        ]
        | ["rollback", "to", ..]
        | ["rollback", _, "to", ..] => words.len() - 1,
        _ => {
            let cursor = |window: &[&str]| window[..3] == ["where", "current", "of"];
            let Some(at) = words.windows(4).position(cursor) else {
                return;
            };
            at + 3
        }
    };
    VALUE.clone_into(&mut tokens[name]);
}

/// Keeps only the first row of a `values` list, and removes repeated elements from `in` lists and
/// arrays. For example, `in (?::uuid, ?::uuid)` becomes `in (?::uuid)`.
fn collapse_lists(tokens: &[String]) -> Vec<String> {
    let mut collapsed: Vec<String> = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while at < tokens.len() {
        let word = tokens[at].as_str();
        collapsed.push(word.to_owned());
        at += 1;
        let is_list = matches!(
            (word, tokens.get(at).map(String::as_str)),
            ("in" | "values", Some("(")) | ("array", Some("["))
        );
        let Some(end) = is_list.then(|| closing(tokens, at)).flatten() else {
            continue;
        };
        let mut inner = collapse_lists(&tokens[at + 1..end]);
        if word != "values" {
            inner = distinct_elements(&inner);
        }
        collapsed.push(tokens[at].clone());
        collapsed.extend(inner);
        collapsed.push(tokens[end].clone());
        at = end + 1;
        // Skip the remaining rows.
        while word == "values"
            && tokens.get(at).is_some_and(|token| token == ",")
            && let Some(end) = group_end(tokens, at + 1)
        {
            at = end + 1;
        }
    }
    collapsed
}

/// Removes consecutive equal elements from a list. `null`, `true` and `false` count as values.
fn distinct_elements(list: &[String]) -> Vec<String> {
    let mut elements = split_list(list);
    for element in &mut elements {
        if let [only] = element.as_mut_slice()
            && ["null", "true", "false"].contains(&only.as_str())
        {
            VALUE.clone_into(only);
        }
    }
    elements.dedup();
    join_list(&elements)
}

/// Returns the index of the matching `)`, if the token at `at` is `(`.
fn group_end(tokens: &[String], at: usize) -> Option<usize> {
    (tokens.get(at)? == "(")
        .then(|| closing(tokens, at))
        .flatten()
}

fn closing(tokens: &[String], at: usize) -> Option<usize> {
    let mut depth = 0_usize;
    for (index, token) in tokens.iter().enumerate().skip(at) {
        match token.as_str() {
            "(" | "[" => depth += 1,
            ")" | "]" => {
                depth = depth.checked_sub(1)?;
                if depth == 0 {
                    return Some(index);
                }
            }
            _ => {}
        }
    }
    None
}

/// Splits a list at its top-level commas.
fn split_list(tokens: &[String]) -> Vec<Vec<String>> {
    let mut parts = vec![Vec::new()];
    let mut depth = 0_i32;
    for token in tokens {
        match token.as_str() {
            "(" | "[" => depth += 1,
            ")" | "]" => depth -= 1,
            _ => {}
        }
        if token == "," && depth == 0 {
            parts.push(Vec::new());
        } else if let Some(part) = parts.last_mut() {
            part.push(token.clone());
        }
    }
    parts
}

fn join_list(parts: &[Vec<String>]) -> Vec<String> {
    parts.join(&",".to_owned())
}

/// Sorts the columns of an `insert` by name, and reorders the values to match.
fn sort_insert(tokens: Vec<String>) -> Vec<String> {
    let Some(into) = tokens
        .windows(2)
        .position(|pair| pair[0] == "insert" && pair[1] == "into")
    else {
        return tokens;
    };
    // Find the parentheses around the columns. If a keyword comes first, there is no such list.
    let open = tokens
        .iter()
        .skip(into)
        .position(|token| ["(", "values", "select", "default"].contains(&token.as_str()))
        .map(|found| found + into);
    let Some((open, close)) = open.and_then(|open| Some((open, group_end(&tokens, open)?))) else {
        return tokens;
    };
    let columns = split_list(&tokens[open + 1..close]);
    let mut order: Vec<usize> = (0..columns.len()).collect();
    order.sort_by(|one, other| columns[*one].cmp(&columns[*other]));
    let sorted: Vec<_> = order.iter().map(|index| columns[*index].clone()).collect();
    let mut result = tokens[..=open].to_vec();
    result.extend(join_list(&sorted));
    result.push(")".to_owned());
    // Put the row after `values` in the same order. An `insert … select` has no such row.
    let values = (tokens.get(close + 1).is_some_and(|token| token == "values"))
        .then(|| group_end(&tokens, close + 2))
        .flatten();
    let Some(end) = values else {
        result.extend_from_slice(&tokens[close + 1..]);
        return result;
    };
    let values = split_list(&tokens[close + 3..end]);
    result.extend(["values", "("].map(str::to_owned));
    if values.len() == columns.len() {
        let sorted: Vec<_> = order.iter().map(|index| values[*index].clone()).collect();
        result.extend(join_list(&sorted));
    } else {
        result.extend(join_list(&values));
    }
    result.extend_from_slice(&tokens[end..]);
    result
}

/// Sorts each list that follows `word`. A list ends at a keyword in `ends`, at a closing
/// parenthesis, or at the end of the statement.
fn sort_between(tokens: &[String], word: &str, ends: &[&str]) -> Vec<String> {
    let mut sorted = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while at < tokens.len() {
        sorted.push(tokens[at].clone());
        at += 1;
        if sorted.last().is_none_or(|token| token != word) {
            continue;
        }
        let mut end = at;
        let mut depth = 0_i32;
        while let Some(token) = tokens.get(end) {
            let is_end = token == ";" || token == ")" || ends.contains(&token.as_str());
            if depth == 0 && is_end {
                break;
            }
            match token.as_str() {
                "(" => depth += 1,
                ")" => depth -= 1,
                _ => {}
            }
            end += 1;
        }
        let mut list = split_list(&tokens[at..end]);
        list.sort();
        sorted.extend(join_list(&list));
        at = end;
    }
    sorted
}

#[cfg(test)]
mod tests {
    use super::normalize;

    #[test]
    fn masks_generated_names() {
        for (sql, normalized) in [
            (r#"SAVEPOINT "s1403_x1""#, "savepoint ?"),
            (r#"RELEASE SAVEPOINT "s1403_x1""#, "release savepoint ?"),
            (
                "ROLLBACK WORK TO SAVEPOINT sp1",
                "rollback work to savepoint ?",
            ),
            ("ROLLBACK AND CHAIN", "rollback and chain"),
            (
                "DECLARE c1 CURSOR FOR SELECT 1",
                "declare ? cursor for select ?",
            ),
            (
                r#"FETCH FORWARD 100 FROM "_curs_7""#,
                "fetch forward ? from ?",
            ),
            ("MOVE ALL IN c1", "move all in ?"),
            ("CLOSE c1", "close ?"),
            (
                "DELETE FROM t WHERE CURRENT OF c1",
                "delete from t where current of ?",
            ),
            ("PREPARE p1 AS SELECT 1", "prepare ? as select ?"),
            ("EXECUTE p1 (7)", "execute ? (?)"),
            ("DEALLOCATE PREPARE p1", "deallocate prepare ?"),
            ("DEALLOCATE ALL", "deallocate all"),
        ] {
            assert_eq!(normalize(sql), normalized);
            assert_eq!(normalize(normalized), normalized);
        }
    }

    #[test]
    fn ignores_list_lengths_and_comments() {
        for (one, other) in [
            ("a in (1)", "a in (1, -2, null)"),
            ("a in ($1::uuid)", "a in ($1::uuid, $2::uuid)"),
            ("(a, b) in ((1, 2))", "(a, b) in ((1, 2), (3, 4))"),
            ("a = any(array[1])", "a = any(array[1, 2])"),
            ("a in (values (1))", "a in (values (1), (2))"),
            ("values (1, array[2])", "values (1, array[2, 3]), (4, null)"),
            ("select 1", "/* job:7 */ select 1 -- trace"),
        ] {
            assert_eq!(normalize(one), normalize(other));
        }
    }
}
