//! Substitutes variables in a Compose file (`$NAME`, `${NAME}`, `${NAME:-default}` and so on), and
//! parses `.env` files.

use std::collections::{BTreeMap, BTreeSet};

pub type Variables = BTreeMap<String, String>;

/// The start of `TODO_NAME_HERE`, which replaces a required variable (`${NAME:?}`) that is not set.
/// That is not an error, because the value often turns out to be unnecessary, as with the password
/// of a database.
const UNSET: &str = "TODO_";

/// Returns the required variables that `text` still has no value for.
pub fn required_variables(text: &str) -> Vec<&str> {
    let names = text.split(UNSET).skip(1);
    let names = names.filter_map(|rest| rest.split_once("_HERE"));
    let names: BTreeSet<&str> = names.map(|(name, _)| name).collect();
    let names = names.into_iter();
    names.filter(|name| name_end(name) == name.len()).collect()
}

/// Replaces the variables in `text` with their values.
///
/// # Errors
/// If the syntax is invalid.
pub fn substitute(text: &str, variables: &Variables) -> Result<String, String> {
    let mut out = String::new();
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        out += &rest[..at];
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix('$') {
            out.push('$');
            rest = after;
        } else if let Some(after) = rest.strip_prefix('{') {
            let end = closing_brace(after)
                .ok_or_else(|| format!("missing closing brace in `${{{after}`"))?;
            out += &expression(&after[..end], variables)?;
            rest = &after[end + 1..];
        } else {
            let end = name_end(rest);
            if end == 0 {
                out.push('$');
            } else {
                out += variables.get(&rest[..end]).map_or("", String::as_str);
            }
            rest = &rest[end..];
        }
    }
    Ok(out + rest)
}

/// Returns the length of the variable name at the start of `text`.
fn name_end(text: &str) -> usize {
    let has_valid_start = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let is_terminator = |c: char| !(c.is_ascii_alphanumeric() || c == '_');
    if has_valid_start {
        text.find(is_terminator).unwrap_or(text.len())
    } else {
        0
    }
}

/// Returns the offset of the matching `}`. `text` must start just after the opening `{`.
fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 1;
    for (at, c) in text.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some(at);
        }
    }
    None
}

/// Evaluates the text between `${` and `}`.
///
/// - `NAME-other` gives `other` if the variable is not set.
/// - `NAME+other` gives `other` if the variable is set, and otherwise nothing.
/// - `NAME?error` gives `TODO_NAME_HERE` if the variable is not set.
///
/// With a colon, as in `NAME:-other`, an empty variable counts as not set.
fn expression(text: &str, variables: &Variables) -> Result<String, String> {
    let end = name_end(text);
    let (name, modifier) = text.split_at(end);
    if name.is_empty() {
        return Err(format!("missing variable name in `${{{text}}}`"));
    }
    let value = variables.get(name);
    let (empty_is_unset, modifier) = match modifier.strip_prefix(':') {
        Some(modifier) => (true, modifier),
        None => (false, modifier),
    };
    let set = value.filter(|value| !(empty_is_unset && value.is_empty()));
    match (modifier.chars().next(), set) {
        (None, _) => Ok(value.cloned().unwrap_or_default()),
        (Some('-' | '?'), Some(value)) => Ok(value.clone()),
        (Some('-'), None) | (Some('+'), Some(_)) => substitute(&modifier[1..], variables),
        (Some('+'), None) => Ok(String::new()),
        (Some('?'), None) => Ok(format!("{UNSET}{name}_HERE")),
        _ => Err(format!("unsupported variable syntax `${{{text}}}`")),
    }
}

/// Parses the `NAME=value` lines of a `.env` file. Values can refer to earlier lines and to `outer`.
pub fn parse_env_file(text: &str, outer: &Variables) -> Variables {
    let mut variables = Variables::new();
    let mut visible = outer.clone();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let line = line.trim();
        let line = line.strip_prefix("export ").unwrap_or(line);
        let Some((name, value)) = line.split_once('=').filter(|_| !line.starts_with('#')) else {
            continue;
        };
        let mut value = value.trim().to_owned();
        // A quoted value, such as a private key, can continue on the next lines.
        if let Some(quote @ ('"' | '\'')) = value.chars().next()
            && !value[1..].contains(quote)
            && let Some(last) = lines.clone().position(|line| line.contains(quote))
        {
            value.extend(lines.by_ref().take(last + 1).flat_map(|line| ["\n", line]));
        }
        let quoted = |quote: char| {
            let inner = value.strip_prefix(quote)?;
            inner.find(quote).map(|end| &inner[..end])
        };
        let plain = || value.split(" #").next().unwrap_or_default().trim_end();
        let value = if let Some(literal) = quoted('\'') {
            literal.to_owned()
        } else {
            let value = quoted('"').unwrap_or_else(plain);
            substitute(value, &visible).unwrap_or_else(|_| value.to_owned())
        };
        visible.insert(name.trim().to_owned(), value.clone());
        variables.insert(name.trim().to_owned(), value);
    }
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_a_value_with_several_lines() {
        let variables = parse_env_file("A='x\ny=\nz'\nB=1", &Variables::new());
        assert_eq!(variables.values().collect::<Vec<_>>(), ["x\ny=\nz", "1"]);
    }

    #[test]
    fn substitutes_variables() {
        let variables = parse_env_file(
            "A=1\n# C=2\nexport EMPTY=\nB=\"x y\" # z\nD=it # that\nE=${A}/2",
            &Variables::new(),
        );
        for (text, value) in [
            ("$A-${B}", "1-x y"),
            ("${D}", "it"),
            ("${X:-y}", "y"),
            ("${X-${A}}", "1"),
            ("${EMPTY:-y}${EMPTY-y}", "y"),
            ("${A:+set}${X:+set}", "set"),
            ("$$A ${A:?no}", "$A 1"),
            ("a $ b", "a $ b"),
            ("$X!", "!"),
            ("${X:?give one}", "TODO_X_HERE"),
            ("$E", "1/2"),
        ] {
            assert_eq!(substitute(text, &variables).unwrap(), value, "{text}");
        }
        for text in ["${A", "${}", "${A%b}"] {
            assert!(substitute(text, &variables).is_err(), "{text}");
        }
    }
}
