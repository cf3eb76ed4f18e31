//! Redis key patterns such as `jobs`, `rq:job:{job}` and `result:*`.

use std::fmt;

/// A Redis key pattern. `*` matches any text. `{job}` and `{message}` match an ID, which cannot
/// contain a colon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPattern {
    written: String,
    pieces: Vec<KeyPiece>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum KeyPiece {
    Literal(String),
    Anything,
    Id,
}

impl KeyPattern {
    /// Parses a pattern.
    ///
    /// # Errors
    /// Returns the offending text if a brace is unclosed or encloses a `*`.
    pub fn parse(written: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut rest = written;
        while !rest.is_empty() {
            let end = rest.find(['*', '{']).unwrap_or(rest.len());
            if end > 0 {
                pieces.push(KeyPiece::Literal(rest[..end].to_owned()));
                rest = &rest[end..];
            } else if let Some(after) = rest.strip_prefix('*') {
                pieces.push(KeyPiece::Anything);
                rest = after;
            } else {
                let close = rest.find('}').ok_or_else(|| rest.to_owned())?;
                let (segment, after) = rest.split_at(close + 1);
                match segment {
                    "{job}" | "{message}" => pieces.push(KeyPiece::Id),
                    // Any other text in braces is a Redis Cluster hash tag, and is matched
                    // literally.
                    _ if !segment.contains(['*']) => {
                        pieces.push(KeyPiece::Literal(segment.to_owned()));
                    }
                    _ => return Err(segment.to_owned()),
                }
                rest = after;
            }
        }
        let written = written.to_owned();
        Ok(Self { written, pieces })
    }

    /// Returns whether the pattern contains `{job}` or `{message}`.
    pub fn has_id(&self) -> bool {
        self.pieces.contains(&KeyPiece::Id)
    }

    /// Matches `key` against the pattern. Returns `None` if it does not match. Otherwise, returns
    /// the ID in the key, or `Some(None)` if the pattern has no ID.
    pub fn matches(&self, key: &str) -> Option<Option<String>> {
        matches(&self.pieces, key)
    }

    /// Converts the pattern to a Redis glob.
    pub fn glob(&self) -> String {
        let mut glob = String::new();
        for piece in &self.pieces {
            match piece {
                KeyPiece::Literal(text) => glob.push_str(&Self::escape(text)),
                KeyPiece::Anything | KeyPiece::Id => glob.push('*'),
            }
        }
        glob
    }

    /// Escapes text so that it matches literally in a Redis glob.
    pub fn escape(text: &str) -> String {
        let mut glob = String::new();
        for character in text.chars() {
            if "?*[]^\\".contains(character) {
                glob.push('\\');
            }
            glob.push(character);
        }
        glob
    }
}

#[expect(
    clippy::option_option,
    reason = "a key can match without containing an ID"
)]
fn matches(pieces: &[KeyPiece], key: &str) -> Option<Option<String>> {
    let Some((first, rest)) = pieces.split_first() else {
        return key.is_empty().then_some(None);
    };
    match first {
        KeyPiece::Literal(text) => matches(rest, key.strip_prefix(text.as_str())?),
        KeyPiece::Anything => {
            let ends = key.char_indices().map(|(at, _)| at).chain([key.len()]);
            ends.into_iter().find_map(|end| matches(rest, &key[end..]))
        }
        KeyPiece::Id => {
            // An ID is not empty and ends at the next colon at the latest. Try the longest first.
            // If the pattern has several IDs, the last one is returned.
            let longest = key.find(':').unwrap_or(key.len());
            let ends = key.char_indices().map(|(at, _)| at).chain([key.len()]);
            let mut ends: Vec<usize> = ends.filter(|at| *at > 0 && *at <= longest).collect();
            ends.reverse();
            ends.into_iter().find_map(|end| {
                let inner = matches(rest, &key[end..])?;
                Some(inner.or_else(|| Some(key[..end].to_owned())))
            })
        }
    }
}

impl fmt::Display for KeyPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(
        clippy::option_option,
        reason = "a key can match without containing an ID"
    )]
    fn found(pattern: &str, key: &str) -> Option<Option<String>> {
        KeyPattern::parse(pattern).unwrap().matches(key)
    }

    #[test]
    fn matches_whole_key_and_extracts_id() {
        assert_eq!(found("jobs", "jobs"), Some(None));
        assert_eq!(found("jobs", "jobs2"), None);
        assert_eq!(
            found("rq:job:{job}", "rq:job:a-1"),
            Some(Some("a-1".to_owned()))
        );
        assert_eq!(found("rq:job:{job}", "rq:job:a-1:dependents"), None);
        assert_eq!(found("rq:job:{job}", "rq:job:"), None);
        assert_eq!(
            found("{job}.done", "a.b.done"),
            Some(Some("a.b".to_owned()))
        );
        assert_eq!(found("*:{message}", "x:y:z"), Some(Some("z".to_owned())));
        assert_eq!(found("result:*", "result:"), Some(None));
        assert_eq!(found("*", ""), Some(None));
        assert_eq!(found("ä{job}", "äö"), Some(Some("ö".to_owned())));
        assert_eq!(found("{queue}:jobs", "{queue}:jobs"), Some(None));
    }

    #[test]
    fn finds_id_placeholder() {
        let pattern = KeyPattern::parse("in-progress:{job}").unwrap();
        assert!(pattern.has_id());
        assert_eq!(KeyPattern::parse("a{b"), Err("{b".to_owned()));
    }
}
