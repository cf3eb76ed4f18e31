//! Helpers that the proxies of all protocols share.

mod spoilt;

pub use self::spoilt::spoilt;

/// The text of error replies that the harness sends in place of a dependency.
pub const ORDERED: &str = "rehearsal answers";

/// Truncates text to about one line.
pub fn shortened(text: &str) -> String {
    const LONGEST: usize = 120;
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
