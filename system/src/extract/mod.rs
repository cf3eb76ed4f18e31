//! Extracts text from documents.
//!
//! The third-party parsers run on untrusted input, so a bad document can crash the process. Such a
//! crash must not count against the worker's other jobs.

mod html;
mod pdf;
mod plain;

/// An error extracting text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExtractError {
    #[error("there is no parser for `{0}`")]
    Unsupported(String),
    #[error("the {0} is malformed: {1}")]
    Malformed(&'static str, String),
}

/// Extracts the text of `content` with the parser for `media_type`.
pub(crate) fn extract(media_type: &str, content: &[u8]) -> Result<String, ExtractError> {
    let kind = media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    match kind.as_str() {
        "text/plain" => Ok(plain::text(media_type, content)),
        "text/html" | "application/xhtml+xml" => html::text(content),
        "application/pdf" => pdf::text(content),
        _ => Err(ExtractError::Unsupported(kind)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_parser_by_media_type() {
        assert_eq!(extract("text/plain", b"hello").unwrap(), "hello");
        assert!(
            extract("Text/HTML; charset=utf-8", b"<p>hello</p>")
                .unwrap()
                .contains("hello")
        );
        assert!(matches!(
            extract("image/png", b""),
            Err(ExtractError::Unsupported(_))
        ));
    }
}
