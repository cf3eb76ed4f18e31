//! Helpers that the proxies of all protocols share.

/// The text in an error reply that the harness injects instead of the dependency's real reply.
pub const INJECTED_ERROR_TEXT: &str = "rehearsal injected error";

/// Truncates text to 120 characters, and appends `…` if anything was removed.
pub fn truncate_line(text: &str) -> String {
    const MAX_CHARS: usize = 120;
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
