//! The headers of a message, with their names as written, in their order.

use std::fmt;
use std::ops::{Deref, Range};
use std::sync::OnceLock;

/// Headers that never pass from one connection to the other.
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

/// All names and values stand in one buffer: a message costs two allocations, not two a header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Headers {
    text: Vec<u8>,
    places: Vec<(Range<usize>, Range<usize>)>,
}

impl Headers {
    /// Those of a head that is `length` bytes long.
    pub(super) fn parsed(parsed: &[httparse::Header<'_>], length: usize) -> Self {
        let mut headers = Self {
            text: Vec::with_capacity(length),
            places: Vec::with_capacity(parsed.len()),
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
        let places = self.places.iter().cloned();
        places.map(|(name, value)| (&self.text[name], &self.text[value]))
    }

    /// The values under a name, of any case.
    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
        self.iter()
            .filter(move |(known, _)| known.eq_ignore_ascii_case(name.as_bytes()))
            .map(|(_, value)| value)
    }

    /// The first value under a name, if it is text.
    pub(crate) fn get<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name)
            .next()
            .and_then(|value| std::str::from_utf8(value).ok())
    }

    /// The comma-separated words under a name.
    pub(crate) fn words<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
        self.all(name)
            .flat_map(|value| value.split(|&byte| byte == b','))
            .map(<[u8]>::trim_ascii)
            .filter(|word| !word.is_empty())
    }

    /// Whether a word stands under a name, both of any case.
    pub(super) fn says(&self, name: &str, word: impl AsRef<[u8]>) -> bool {
        self.words(name)
            .any(|said| said.eq_ignore_ascii_case(word.as_ref()))
    }

    /// Takes all under a name out.
    pub(crate) fn remove(&mut self, name: &str) {
        let Self { text, places } = self;
        places.retain(|(known, _)| !text[known.clone()].eq_ignore_ascii_case(name.as_bytes()));
    }

    /// Adds one.
    pub(crate) fn push(&mut self, name: &str, value: impl AsRef<[u8]>) {
        let start = self.text.len();
        self.text.extend_from_slice(name.as_bytes());
        let middle = self.text.len();
        self.text.extend_from_slice(value.as_ref());
        self.places.push((start..middle, middle..self.text.len()));
    }

    /// As calls record them.
    pub(crate) fn recorded(&self) -> Vec<(String, String)> {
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

    /// Writes all that may pass on to the other connection.
    pub(super) fn write_end_to_end(&self, wire: &mut Vec<u8>) {
        let named: Vec<&[u8]> = self.words("connection").collect();
        for (name, value) in self.iter() {
            let is = |other: &[u8]| other.eq_ignore_ascii_case(name);
            if !HOP_BY_HOP.iter().any(|it| is(it.as_bytes())) && !named.iter().any(|it| is(it)) {
                write_header(wire, name, value);
            }
        }
    }
}

/// The headers of a call or of its reply: names in lower case and values, in the order sent.
/// Those of most calls nobody reads, so they become texts only when somebody does.
#[derive(Clone, Default)]
pub struct HeaderList {
    sent: Headers,
    texts: OnceLock<Vec<(String, String)>>,
}

impl HeaderList {
    pub(super) fn of(sent: &Headers) -> Self {
        Self {
            sent: sent.clone(),
            texts: OnceLock::new(),
        }
    }
}

impl From<Vec<(String, String)>> for HeaderList {
    fn from(texts: Vec<(String, String)>) -> Self {
        Self {
            sent: Headers::default(),
            texts: texts.into(),
        }
    }
}

impl Deref for HeaderList {
    type Target = [(String, String)];

    fn deref(&self) -> &Self::Target {
        self.texts.get_or_init(|| self.sent.recorded())
    }
}

impl fmt::Debug for HeaderList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

pub(super) fn write_header(wire: &mut Vec<u8>, name: impl AsRef<[u8]>, value: &[u8]) {
    wire.extend_from_slice(name.as_ref());
    wire.extend_from_slice(b": ");
    wire.extend_from_slice(value);
    wire.extend_from_slice(b"\r\n");
}
