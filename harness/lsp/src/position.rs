//! Converts between byte offsets and the protocol's positions, whose columns count UTF-16 units.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A place in a text. Both numbers start at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    line: usize,
    character: usize,
}

impl Position {
    fn at(text: &str, offset: usize) -> Self {
        let before = &text[..text.floor_char_boundary(offset)];
        let column = before.rsplit('\n').next().unwrap_or_default();
        Self {
            line: before.matches('\n').count(),
            character: column.encode_utf16().count(),
        }
    }

    /// Returns the byte offset. A position past the end of its line means the end of that line.
    pub(crate) fn offset(self, text: &str) -> usize {
        let start: usize = text
            .split_inclusive('\n')
            .take(self.line)
            .map(str::len)
            .sum();
        let line = text[start..].lines().next().unwrap_or_default();
        let mut units = 0;
        let before = line.chars().take_while(|letter| {
            units += letter.len_utf16();
            units <= self.character
        });
        start + before.map(char::len_utf8).sum::<usize>()
    }
}

/// Returns the protocol's form of the byte range `span`.
pub(crate) fn range(text: &str, span: &Range<usize>) -> Value {
    json!({ "start": Position::at(text, span.start), "end": Position::at(text, span.end) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_columns_in_utf16() {
        let text = "a\r\nä😀b\n";
        let position = Position::at(text, text.find('b').unwrap());
        assert_eq!((position.line, position.character), (1, 3));
        assert_eq!(position.offset(text), text.find('b').unwrap());
    }

    #[test]
    fn clamps_a_position_outside_the_text() {
        let offset = |line, character| Position { line, character }.offset("ab\r\nc");
        assert_eq!([offset(0, 9), offset(9, 9)], [2, 5]);
    }
}
