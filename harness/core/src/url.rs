//! Parts of URLs: paths held against patterns, and percent-encoding.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The segments of a path that a pattern named, decoded, in the order of the pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Captures(Vec<(String, String)>);

impl Captures {
    /// The segment that the pattern named `{name}`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, segment)| segment.as_str())
    }

    /// Whether the pattern named no segment.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Holds a path (without its query) against a pattern.
///
/// A segment `{job}` or `{message}` of the pattern takes one segment of the path that
/// is not empty, `*` takes any one segment, any other stands for itself. The pattern
/// `*` alone takes every path.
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

/// Percent-encodes all but the unreserved characters of a URL.
pub fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Undoes percent-encoding. What is no encoding stays as it stands.
pub fn decode(segment: &str) -> String {
    percent_decode_str(segment).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_takes_whole_segments_only() {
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
    fn a_captured_segment_is_decoded() {
        let captures = match_path("/files/{message}", "/files/M%203%2f%zz%C3%A4%").unwrap();
        assert_eq!(captures.get("message"), Some("M 3/%zzä%"));
        assert!(match_path("/a b", "/a%20b").is_some());
    }
}
