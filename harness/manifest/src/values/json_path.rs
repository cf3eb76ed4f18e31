//! Parses and formats JSON paths such as `$.a.b[0]` and `$['odd name']`.

use std::fmt::Write as _;

/// A step of a JSON path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathStep {
    /// A member of an object.
    Member(String),
    /// An element of an array.
    Element(usize),
    /// Every element of an array.
    Each,
}

/// The error returned when a JSON path cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonPathError {
    #[error("expected `$` at the start")]
    NoRoot,
    #[error("expected a name after `.`")]
    NoName,
    #[error("expected `[0]`, `[*]` or `['name']`")]
    Bracket,
    #[error("expected `.name` or `[0]`")]
    Unexpected,
    #[error("`[*]` is not allowed because a single value is required")]
    Wildcard,
}

/// Parses a path such as `$.items[0].id`.
///
/// # Errors
/// Fails if `text` is not such a path.
pub fn parse_json_path(text: &str) -> Result<Vec<PathStep>, JsonPathError> {
    let mut rest = text.strip_prefix('$').ok_or(JsonPathError::NoRoot)?;
    let mut steps = Vec::new();
    while !rest.is_empty() {
        if let Some(member) = rest.strip_prefix('.') {
            let is_name = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
            let end = member.find(|c| !is_name(c)).unwrap_or(member.len());
            if end == 0 {
                return Err(JsonPathError::NoName);
            }
            steps.push(PathStep::Member(member[..end].to_owned()));
            rest = &member[end..];
        } else if let Some(bracket) = rest.strip_prefix('[') {
            let (step, after) = parse_bracket(bracket)?;
            steps.push(step);
            rest = after;
        } else {
            return Err(JsonPathError::Unexpected);
        }
    }
    Ok(steps)
}

fn parse_bracket(bracket: &str) -> Result<(PathStep, &str), JsonPathError> {
    for quote in ['\'', '"'] {
        if let Some(quoted) = bracket.strip_prefix(quote) {
            let end = quoted.find(quote).ok_or(JsonPathError::Bracket)?;
            let after = quoted[end + 1..]
                .strip_prefix(']')
                .ok_or(JsonPathError::Bracket)?;
            return Ok((PathStep::Member(quoted[..end].to_owned()), after));
        }
    }
    let (inside, after) = bracket.split_once(']').ok_or(JsonPathError::Bracket)?;
    if inside == "*" {
        return Ok((PathStep::Each, after));
    }
    if !inside.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(JsonPathError::Bracket);
    }
    let element = inside.parse().map_err(|_| JsonPathError::Bracket)?;
    Ok((PathStep::Element(element), after))
}

/// Formats a path in manifest syntax.
pub fn format_json_path(path: &[PathStep]) -> String {
    let mut text = "$".to_owned();
    for step in path {
        let _ = match step {
            PathStep::Member(name)
                if !name.is_empty()
                    && name
                        .chars()
                        .all(|c| c.is_alphanumeric() || c == '_' || c == '-') =>
            {
                write!(text, ".{name}")
            }
            PathStep::Member(name) if name.contains('\'') => write!(text, "[\"{name}\"]"),
            PathStep::Member(name) => write!(text, "['{name}']"),
            PathStep::Element(index) => write!(text, "[{index}]"),
            PathStep::Each => write!(text, "[*]"),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_round_trips() {
        for text in ["$", "$.a['odd name'][1]", "$.jobs[*].id"] {
            assert_eq!(format_json_path(&parse_json_path(text).unwrap()), text);
        }
    }

    #[test]
    fn rejects_invalid_paths() {
        for (text, error) in [
            ("id", JsonPathError::NoRoot),
            ("$.", JsonPathError::NoName),
            ("$..a", JsonPathError::NoName),
            ("$.a[x]", JsonPathError::Bracket),
            ("$.a[-1]", JsonPathError::Bracket),
            ("$.a[0", JsonPathError::Bracket),
            ("$a", JsonPathError::Unexpected),
        ] {
            assert_eq!(parse_json_path(text), Err(error), "{text}");
        }
    }
}
