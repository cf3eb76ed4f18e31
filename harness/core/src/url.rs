//! URL path matching and percent-encoding.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The decoded path segments that a pattern captured, in pattern order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Captures(Vec<(String, String)>);

impl Captures {
    /// Returns the segment that `{name}` captured.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, segment)| segment.as_str())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Matches `path` against `pattern`. The path must not include a query string.
///
/// In the pattern, `{job}` or `{message}` captures one non-empty segment, and `*` matches any one
/// segment. Other segments match literally. The pattern `*` on its own matches every path.
pub fn match_path(pattern: &str, path: &str) -> Option<Captures> {
    if pattern == "*" {
        return Some(Captures::default());
    }
    let mut captures = Vec::new();
    let mut segments = path.split('/');
    for expected in pattern.split('/') {
        let segment = segments.next()?;
        let name = expected
            .strip_prefix('{')
            .and_then(|rest| rest.strip_suffix('}'));
        match name {
            Some(_) if segment.is_empty() => return None,
            Some(name) => captures.push((name.to_owned(), decode(segment))),
            None if expected == "*" || expected == segment => {}
            None if decode(expected) == decode(segment) => {}
            None => return None,
        }
    }
    segments.next().is_none().then_some(Captures(captures))
}

/// Percent-encodes every character except ASCII letters, digits and `-._~`.
pub fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Decodes percent-encoding. Invalid sequences are left unchanged.
pub fn decode(segment: &str) -> String {
    percent_decode_str(segment).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_whole_segments_only() {
        let captures = match_path("/files/{message}/*", "/files/M3/raw").unwrap();
        assert_eq!(captures.get("message"), Some("M3"));
        assert_eq!(captures.get("job"), None);
        for path in [
            "/files/M3",
            "/files/M3/raw/more",
            "/files//raw",
            "/other/M3/raw",
            "files/M3/raw",
        ] {
            assert_eq!(match_path("/files/{message}/*", path), None, "{path}");
        }
        assert!(match_path("*", "/any/path").unwrap().is_empty());
        assert!(match_path("/", "/").is_some());
    }

    #[test]
    fn decodes_captured_segments() {
        let captures = match_path("/files/{message}", "/files/M%203%2f%zz%C3%A4%").unwrap();
        assert_eq!(captures.get("message"), Some("M 3/%zzä%"));
        assert!(match_path("/a b", "/a%20b").is_some());
    }
}
