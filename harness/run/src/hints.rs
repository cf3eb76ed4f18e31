//! The commands that a report suggests to its reader.

use std::collections::BTreeSet;

/// Returns one hint for each distinct ID in `ids`, in order. Each hint tells the user to run
/// `rehearse explain ID`.
pub fn explain_hints<'a>(ids: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let distinct = ids.into_iter().filter(|id| seen.insert(*id));
    distinct
        .map(|id| format!("help: run `rehearse explain {id}`"))
        .collect()
}

/// Returns a shell-quoted `rehearse` command line. `first` is the first argument, which is either a
/// subcommand or the `FILE:LINE` of a scenario.
pub fn command_line(first: &str, arguments: &[String]) -> String {
    let mut words = vec!["rehearse".to_owned(), quote(first)];
    words.extend(arguments.iter().map(|argument| quote(argument)));
    words.join(" ")
}

/// Quotes an argument for a POSIX shell if necessary.
pub fn quote(word: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "/._-:=@,+".contains(c);
    if !word.is_empty() && word.chars().all(is_safe) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_shell_arguments() {
        assert_eq!(quote("features/a.feature:3"), "features/a.feature:3");
        assert_eq!(quote("it's (so)"), r"'it'\''s (so)'");
        assert_eq!(quote(""), "''");
    }
}
