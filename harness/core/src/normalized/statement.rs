//! Normalizes one SQL statement: replaces its values with `?`, sorts its columns, and keeps only
//! the first row of a `values` list.

use super::tokenize::{VALUE, join_tokens, tokens};

/// Normalizes a statement. Normalizing the result again does not change it.
pub fn normalize(statement: &str) -> String {
    join_tokens(&canonical(tokens(statement)))
}

/// Returns whether a normalized statement commits a transaction.
pub fn is_commit(normalized: &str) -> bool {
    matches!(
        normalized,
        "commit" | "end" | "commit transaction" | "commit work" | "end transaction"
    )
}

/// Returns whether a normalized statement can make a durable change.
pub fn may_write(normalized: &str) -> bool {
    let verb = normalized.split([' ', '(']).next().unwrap_or_default();
    let reads = [
        "begin",
        "start",
        "set",
        "show",
        "select",
        "savepoint",
        "release",
        "rollback",
        "declare",
        "fetch",
        "close",
        "deallocate",
        "discard",
        "reset",
        "listen",
        "unlisten",
        "values",
    ];
    !reads.contains(&verb)
}

/// Returns short names for a statement that writes. A short name consists of the verb and the
/// table, such as `insert into jobs`. The result is empty for other statements.
pub(crate) fn short_names(normalized: &str) -> Vec<String> {
    let tokens = tokens(normalized);
    let words: Vec<&str> = tokens.iter().map(String::as_str).collect();
    let length = match words.as_slice() {
        ["insert", "into", ..] | ["delete", "from", ..] => 3,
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
    let verb = tokens.first().cloned().unwrap_or_default();
    if ![
        "savepoint",
        "release",
        "rollback",
        "deallocate",
        "fetch",
        "close",
        "declare",
    ]
    .contains(&verb.as_str())
    {
        return;
    }
    let keywords = ["savepoint", "to", "all", "work", "transaction", "prepare"];
    let name = tokens
        .iter()
        .skip(1)
        .position(|token| !keywords.contains(&token.as_str()));
    if let Some(name) = name {
        VALUE.clone_into(&mut tokens[name + 1]);
    }
}

/// Collapses `in (?, ?, ?)` to `in (?)`, and `values (?, ?), (?, ?)` to `values (?, ?)`.
fn collapse_lists(tokens: &[String]) -> Vec<String> {
    let mut collapsed: Vec<String> = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while at < tokens.len() {
        let after_in = collapsed.last().is_some_and(|token| token == "in");
        let end = (tokens[at] == "(").then(|| closing(tokens, at)).flatten();
        if let (true, Some(end)) = (after_in, end)
            && tokens[at + 1..end]
                .iter()
                .all(|token| token == VALUE || token == ",")
        {
            collapsed.extend(["(", VALUE, ")"].map(str::to_owned));
            at = end + 1;
            continue;
        }
        collapsed.push(tokens[at].clone());
        at += 1;
        if collapsed.last().is_some_and(|token| token == "values")
            && let Some(end) = group_end(tokens, at)
        {
            collapsed.extend_from_slice(&tokens[at..=end]);
            at = end + 1;
            while tokens.get(at).is_some_and(|token| token == ",")
                && let Some(end) = group_end(tokens, at + 1)
            {
                at = end + 1;
            }
        }
    }
    collapsed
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
            "(" => depth += 1,
            ")" => {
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
