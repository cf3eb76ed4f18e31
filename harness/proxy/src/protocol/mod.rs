//! Helpers that the proxies of all protocols share.

mod spoilt;

pub use self::spoilt::spoilt;

/// What the reply says that a rehearsal gives in the place of a dependency.
pub const ORDERED: &str = "rehearsal answers";

/// A text that is no longer than a line.
pub fn shortened(text: &str) -> String {
    const LONGEST: usize = 120;
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
