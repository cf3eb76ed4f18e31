//! HTTP headers that preserve their original order and case.

use std::fmt;
use std::ops::{Deref, Range};
use std::sync::OnceLock;

const COLON: &[u8] = b": ";
const LINE_END: &[u8] = b"\r\n";

/// Headers that apply to a single connection. The proxy never forwards them.
const HOP_BY_HOP: [&str; 10] = [
    "connection",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "http2-settings",
    "expect",
    "content-length",
];

/// The headers of an HTTP message, stored in wire format in one buffer. This layout needs two
/// allocations per message instead of two per header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headers {
    text: Vec<u8>,
    /// The positions in `text` of each header's name and value. A removed header stays in `text`,
    /// and only loses its entry here.
    ranges: Vec<(Range<usize>, Range<usize>)>,
    /// A Bloom filter of the header names. Most lookups are for a header that is absent, and the
    /// filter makes those lookups fast.
    name_filter: u64,
}

/// Returns the Bloom filter bit for a name, ignoring case.
fn filter_bit(name: &str) -> u64 {
    let first = name.bytes().next().unwrap_or_default().to_ascii_lowercase();
    1 << ((name.len() + 5 * usize::from(first)) % 64)
}

impl Headers {
    /// Copies parsed headers. `length` is the combined size of the start line and the headers in
    /// bytes, and is used to reserve capacity.
    pub(super) fn from_parsed(parsed: &[httparse::Header<'_>], length: usize) -> Self {
        let mut headers = Self {
            text: Vec::with_capacity(length),
            ranges: Vec::with_capacity(parsed.len()),
            name_filter: 0,
        };
        for header in parsed {
            headers.push(header.name, header.value);
        }
        headers
    }

    pub(super) fn from_recorded(recorded: &[(String, String)]) -> Self {
        let mut headers = Self::default();
        for (name, value) in recorded {
            headers.push(name, value);
        }
        headers
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let ranges = self.ranges.iter().cloned();
        ranges.map(|(name, value)| (&self.text[name], &self.text[value]))
    }

    fn may_have(&self, name: &str) -> bool {
        self.name_filter & filter_bit(name) != 0
    }

    /// Returns all values of a header, ignoring the case of its name.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
        let ranges: &[_] = if self.may_have(name) {
            &self.ranges
        } else {
            &[]
        };
        ranges
            .iter()
            .filter(move |(range, _)| {
                self.text[range.clone()].eq_ignore_ascii_case(name.as_bytes())
            })
            .map(|(_, value)| &self.text[value.clone()])
    }

    /// Returns the first value of a header, if it is valid UTF-8.
    pub fn get<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name)
            .next()
            .and_then(|value| std::str::from_utf8(value).ok())
    }

    /// Returns the comma-separated tokens in all values of a header.
    pub fn tokens<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
        self.all(name)
            .flat_map(|value| value.split(|&byte| byte == b','))
            .map(<[u8]>::trim_ascii)
            .filter(|token| !token.is_empty())
    }

    /// Returns whether a header contains a token, ignoring case.
    pub(super) fn has_token(&self, name: &str, token: impl AsRef<[u8]>) -> bool {
        let is_match = |candidate: &[u8]| candidate.eq_ignore_ascii_case(token.as_ref());
        self.may_have(name) && self.tokens(name).any(is_match)
    }

    /// Removes all headers with this name.
    pub fn remove(&mut self, name: &str) {
        let Self { text, ranges, .. } = self;
        ranges.retain(|(range, _)| !text[range.clone()].eq_ignore_ascii_case(name.as_bytes()));
    }

    pub fn push(&mut self, name: &str, value: impl AsRef<[u8]>) {
        let start = self.text.len();
        let colon = start + name.len();
        write_header(&mut self.text, name, value.as_ref());
        let value = colon + COLON.len()..self.text.len() - LINE_END.len();
        self.ranges.push((start..colon, value));
        self.name_filter |= filter_bit(name);
    }

    /// Returns the headers as strings, with names in lower case.
    pub fn to_strings(&self) -> Vec<(String, String)> {
        let text = |bytes: &[u8]| match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) => String::from_utf8_lossy(bytes).into_owned(),
        };
        let recorded = |(name, value)| {
            let mut name = text(name);
            name.make_ascii_lowercase();
            (name, text(value))
        };
        self.iter().map(recorded).collect()
    }

    /// Writes all headers except those that apply only to a single connection (hop-by-hop headers).
    pub(super) fn write_end_to_end(&self, out: &mut Vec<u8>) {
        let named: Vec<&[u8]> = self.tokens("connection").collect();
        // Copy consecutive lines in one operation.
        let mut lines = 0..0;
        for (name, value) in &self.ranges {
            let has_name = |other: &[u8]| other.eq_ignore_ascii_case(&self.text[name.clone()]);
            if HOP_BY_HOP.iter().any(|header| has_name(header.as_bytes()))
                || named.iter().any(|header| has_name(header))
            {
                continue;
            }
            if name.start != lines.end {
                out.extend_from_slice(&self.text[lines.clone()]);
                lines.start = name.start;
            }
            lines.end = value.end + LINE_END.len();
        }
        out.extend_from_slice(&self.text[lines]);
    }
}

/// The headers of a recorded call or reply, in their original order and with names in lower case.
/// The headers are converted to strings on first use, because most of them are never read.
#[derive(Clone, Default)]
pub struct HeaderList {
    sent: Headers,
    strings: OnceLock<Vec<(String, String)>>,
}

impl HeaderList {
    pub(super) fn new(sent: &Headers) -> Self {
        Self {
            sent: sent.clone(),
            strings: OnceLock::new(),
        }
    }
}

impl From<Vec<(String, String)>> for HeaderList {
    fn from(strings: Vec<(String, String)>) -> Self {
        Self {
            sent: Headers::default(),
            strings: strings.into(),
        }
    }
}

impl Deref for HeaderList {
    type Target = [(String, String)];

    fn deref(&self) -> &Self::Target {
        self.strings.get_or_init(|| self.sent.to_strings())
    }
}

impl fmt::Debug for HeaderList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

pub(super) fn write_header(out: &mut Vec<u8>, name: impl AsRef<[u8]>, value: &[u8]) {
    out.extend_from_slice(name.as_ref());
    out.extend_from_slice(COLON);
    out.extend_from_slice(value);
    out.extend_from_slice(LINE_END);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_header_is_not_found_written_or_recorded() {
        let mut headers = Headers::default();
        for (name, value) in [("Host", "a"), ("X-A", ""), ("x-b", "1, 2"), ("X-Gone", "3")] {
            headers.push(name, value);
        }
        headers.remove("host");
        headers.remove("x-gone");
        headers.push("HOST", "b");
        assert_eq!(headers.get("host"), Some("b"));
        assert_eq!(headers.get("x-a"), Some(""));
        assert_eq!(headers.get("x-gone"), None);
        assert!(headers.has_token("X-B", "2"));
        let mut out = Vec::new();
        headers.write_end_to_end(&mut out);
        assert_eq!(out, b"X-A: \r\nx-b: 1, 2\r\nHOST: b\r\n");
        let recorded = [("x-a", ""), ("x-b", "1, 2"), ("host", "b")];
        let recorded = recorded.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(*HeaderList::new(&headers), recorded);
    }
}
