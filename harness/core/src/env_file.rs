//! Substitutes variables in a Compose file (`$NAME`, `${NAME}`, `${NAME:-default}` and so on), and
//! parses `.env` files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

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

/// Returns the names that follow `$` or `${` in `text`.
pub fn referenced_variables(text: &str) -> impl Iterator<Item = &str> {
    let references = text
        .split('$')
        .skip(1)
        .map(|rest| rest.trim_start_matches('{'));
    references.map(|rest| &rest[..name_end(rest)])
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
    for entry in entries(text) {
        let value = entry.value(&visible);
        visible.insert(entry.name.to_owned(), value.clone());
        variables.insert(entry.name.to_owned(), value);
    }
    variables
}

/// Returns each value that a program can get from a `.env` file, with its name. Libraries differ in
/// whether they substitute variables, in where a comment starts, and in which duplicate wins.
pub fn possible_values(text: &str) -> Vec<(String, String)> {
    let variables = parse_env_file(text, &Variables::new());
    let mut values = Vec::new();
    for entry in entries(text) {
        let mut readings = BTreeSet::from([entry.value(&variables), entry.written.to_owned()]);
        if entry.quote.is_none() {
            readings.extend(entry.written.split('#').next().map(str::to_owned));
        }
        values.extend(
            readings
                .into_iter()
                .map(|value| (entry.name.to_owned(), value)),
        );
    }
    values
}

/// One assignment in a `.env` file.
struct Entry<'t> {
    name: &'t str,
    quote: Option<char>,
    /// The value without its quotes or its comment.
    written: &'t str,
}

impl Entry<'_> {
    fn value(&self, variables: &Variables) -> String {
        let value = match self.quote {
            None => self.written.to_owned(),
            Some('"') => {
                let unescape = |part: &str| part.replace("\\n", "\n").replace("\\\"", "\"");
                let parts: Vec<String> = self.written.split("\\\\").map(unescape).collect();
                parts.join("\\")
            }
            Some(_) => return self.written.to_owned(),
        };
        substitute(&value, variables).unwrap_or(value)
    }
}

fn entries(text: &str) -> impl Iterator<Item = Entry<'_>> {
    // A quoted value, such as a private key, can continue on the next lines.
    static ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
        let name = r"(?m)^[ \t]*(?:export[ \t]+)?([^ \t\n#=:]+)[ \t]*(?:=|: )";
        let value = r#"(?:[ \t]*(?:"((?:\\.|[^"])*)"|'([^']*)'|`([^`]*)`)|(.*))"#;
        Regex::new(&format!("{name}{value}")).expect("the pattern is valid")
    });
    let text = text.trim_start_matches('\u{feff}');
    ASSIGNMENT.captures_iter(text).filter_map(|captures| {
        let mut groups = [Some('"'), Some('\''), Some('`'), None]
            .into_iter()
            .zip(2..);
        let (quote, value) =
            groups.find_map(|(quote, group)| Some((quote, captures.get(group)?)))?;
        let written = match quote {
            Some(_) => value.as_str(),
            None => value
                .as_str()
                .split(" #")
                .next()?
                .split("\t#")
                .next()?
                .trim(),
        };
        Some(Entry {
            name: captures.get(1)?.as_str(),
            quote,
            written,
        })
    })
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
    fn a_comment_can_follow_any_space() {
        let variables = parse_env_file(
            "A= # none\nB=1\t# one\nC = 'x' # y\nD=#fff",
            &Variables::new(),
        );
        assert_eq!(
            variables.values().collect::<Vec<_>>(),
            ["", "1", "x", "#fff"]
        );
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

    #[test]
    fn reads_the_quotes_and_separators_of_other_libraries() {
        let text = "\u{feff}A=\"{\\\"a\\\":\\n\\\\n}\"\r\nB=`x'y`\r\nC: 3\r\n# D=4\r\nE=\r\nF=6";
        let variables = parse_env_file(text, &Variables::new());
        assert_eq!(
            variables.values().collect::<Vec<_>>(),
            ["{\"a\":\n\\n}", "x'y", "3", "", "6"]
        );
    }

    #[test]
    fn lists_the_values_that_any_library_can_read() {
        let values = possible_values("A=x$y\nA=a#b")
            .into_iter()
            .map(|(_, value)| value);
        assert_eq!(values.collect::<Vec<_>>(), ["x", "x$y", "a", "a#b"]);
    }
}
