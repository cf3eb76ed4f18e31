//! Helpers that the proxies of all protocols share.

mod corrupt;

pub use self::corrupt::corrupt;

/// The text of error replies that the harness sends in place of a dependency.
pub const INJECTED_ERROR_TEXT: &str = "rehearsal injected error";

/// Truncates text to about one line.
pub fn truncate_line(text: &str) -> String {
    const MAX_CHARS: usize = 120;
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
