//! Formats warnings for the terminal.
//!
//! Write the text of a warning as `problem; how to fix it`, and keep the problem under about 90
//! characters. The part after the semicolon is optional, and is printed on a separate `help:` line.

/// Formats a warning as a `warning:` line and an optional `help:` line, without a final newline.
pub fn format(text: &str) -> String {
    format_with_entries(text, &[])
}

/// Formats a warning and lists the numbers of the history entries that it refers to.
pub fn format_with_entries(text: &str, entries: &[u64]) -> String {
    let (problem, help) = split(text);
    let entries = match entries {
        [] => String::new(),
        _ => format!(" (history: {})", crate::text::short_list(entries)),
    };
    let help = help.map_or_else(String::new, |help| format!("\n  help: {help}"));
    format!("warning: {problem}{entries}{help}")
}

/// Splits a warning into the problem and the fix, at the first semicolon outside backticks.
pub fn split(text: &str) -> (&str, Option<&str>) {
    let mut separators = text.match_indices("; ").map(|(at, _)| at);
    match separators.find(|at| text[..*at].matches('`').count().is_multiple_of(2)) {
        Some(at) => (&text[..at], Some(&text[at + 2..])),
        None => (text, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_fix_on_its_own_line() {
        assert_eq!(format("`a; b` is unused"), "warning: `a; b` is unused");
        assert_eq!(
            format_with_entries("`a; b` is unused; remove it", &[1, 2, 3, 4, 5, 6, 7]),
            "warning: `a; b` is unused (history: 1, 2, 3, 4 and 3 more)\n  help: remove it"
        );
    }
}
