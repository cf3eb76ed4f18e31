//! Escapes untrusted text before it reaches a terminal, a CI log or Markdown.

use std::borrow::Cow;
use std::fmt::Write as _;

/// CI runners treat these prefixes as the start of a command, even in the middle of a line.
const CI_MARKERS: [&str; 3] = ["##[", "##vso[", "##teamcity["];

/// Makes text safe to print to a terminal or a CI log. Escaping the result again does not change
/// it.
///
/// Control characters and bidirectional overrides become escapes such as `\u{1b}`. Newlines and
/// tabs are kept. A backslash is inserted into anything that a CI runner would treat as a command.
/// For example, `::error::` becomes `:\:error::`.
pub fn terminal(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unsafe) && !text.contains("::") && !text.contains("##") {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    // `line_start` is true while the current line has only whitespace. `word_start` is true if the
    // next character would begin a word.
    let mut line_start = true;
    let mut word_start = true;
    for (at, character) in text.char_indices() {
        let rest = &text[at..];
        if rest.starts_with("\r\n") {
            continue;
        }
        if is_unsafe(character) {
            let _ = write!(escaped, "{}", character.escape_unicode());
        } else {
            escaped.push(character);
        }
        // GitHub Actions treats `::` as a command only at the start of a line. Check every word
        // anyway, because word wrapping can move it there.
        let is_command = word_start
            && rest.strip_prefix("::").is_some_and(|after| {
                line_start || after.lines().next().is_some_and(|line| line.contains("::"))
            });
        if is_command || CI_MARKERS.iter().any(|marker| rest.starts_with(marker)) {
            escaped.push('\\');
        }
        word_start = character.is_whitespace();
        line_start = character == '\n' || (line_start && word_start);
    }
    Cow::Owned(escaped)
}

/// Like [`terminal`], for JSON text. Its strings keep their values.
pub fn json(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        // No line of such a text starts with `::`.
        if is_unsafe(character)
            || CI_MARKERS
                .iter()
                .any(|marker| text[at..].starts_with(marker))
        {
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

fn is_unsafe(character: char) -> bool {
    (character.is_control() && !matches!(character, '\n' | '\t'))
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}'
        )
}

/// Escapes text for use in an HTML element inside Markdown. Newlines become spaces.
pub fn html(text: &str) -> String {
    terminal(text)
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('\n', " ")
}

/// Escapes the first line of `text` for a Markdown paragraph or table cell.
pub fn markdown_line(text: &str) -> String {
    let first = text.lines().next().unwrap_or_default();
    let mut escaped = String::with_capacity(first.len());
    for character in html(first).chars() {
        if "\\`*_[]|~".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// Wraps text in a Markdown code block. The fence is longer than any run of backticks in the text,
/// so the text cannot end the block early.
pub fn markdown_block(text: &str) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max();
    let fence = "`".repeat(3.max(longest.unwrap_or_default() + 1));
    format!("{fence}text\n{}\n{fence}", terminal(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_controls_and_workflow_commands() {
        for (text, expected) in [
            ("\x1b[2J\u{9b}\u{202e}", r"\u{1b}[2J\u{9b}\u{202e}"),
            ("a\r\n\tb\rc", "a\n\tb\\u{d}c"),
            ("a\n  ::error::x", "a\n  :\\:error::x"),
            ("a ::add-mask::x", r"a :\:add-mask::x"),
            ("a ##[error]x", r"a #\#[error]x"),
            ("$1::int, [::1], ## a", "$1::int, [::1], ## a"),
        ] {
            assert_eq!(terminal(text), expected);
            assert_eq!(terminal(expected), expected);
        }
    }

    #[test]
    fn text_cannot_break_out_of_markdown() {
        assert_eq!(markdown_block("a ```` b"), "`````text\na ```` b\n`````");
        assert_eq!(
            markdown_line("a|b <i> *c*\nsecond"),
            "a\\|b &lt;i&gt; \\*c\\*"
        );
    }

    #[test]
    fn json_keeps_its_values() {
        let name = "\x1b\u{9b}\u{202e} ##[error]x";
        let text = json(&serde_json::Value::from(name).to_string());
        assert_eq!(terminal(&text), text);
        assert_eq!(serde_json::from_str::<String>(&text).unwrap(), name);
    }
}
