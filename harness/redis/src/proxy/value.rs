//! Finds and parses RESP2 and RESP3 frames.

use bytes::Bytes;

/// The maximum nesting depth. No real reply is deeper.
const MAX_DEPTH: usize = 64;
/// The maximum length of a bulk string, which matches the server's `proto-max-bulk-len`.
const MAX_STRING_LEN: usize = 512 * 1024 * 1024;
/// The maximum length of a line that holds a simple string, a number or a length.
const MAX_LINE_LEN: usize = 1024 * 1024;

/// A parsed RESP frame.
#[derive(Clone, Debug, PartialEq)]
pub enum RespValue {
    /// A simple string, such as `OK` or `QUEUED`.
    Status(Bytes),
    /// An error message that starts with its code.
    Error(Bytes),
    /// An integer.
    Integer(i64),
    /// A bulk or verbatim string.
    Text(Bytes),
    /// A double, a boolean or a big number, in its raw form.
    Scalar(Bytes),
    /// A null value.
    Null,
    /// An array or a set.
    List(Vec<RespValue>),
    /// A map of keys to values.
    Map(Vec<(RespValue, RespValue)>),
    /// An out-of-band RESP3 push.
    Push(Vec<RespValue>),
}

/// A RESP parse error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MalformedResp {
    #[error("invalid frame type byte {0:#04x}")]
    Kind(u8),
    #[error("invalid length")]
    Length,
    #[error("a string does not match its declared length")]
    End,
    #[error("a frame is nested more than {MAX_DEPTH} levels deep")]
    Depth,
    #[error("a line is empty or not terminated")]
    Line,
    #[error("a command must be an array of strings")]
    Command,
    #[error("unbalanced quotes in request")]
    Quotes,
    /// The client started a TLS handshake.
    #[error(
        "the client uses TLS, but the proxy expects plain RESP; use `redis://`, or add `tls: \
         true` to the dependency"
    )]
    Tls,
}

/// Finds the end of a frame that arrives in pieces. The scanner remembers its position, so that it
/// does not scan the same values again when more data arrives.
#[derive(Debug, Default)]
pub(super) struct Scanner {
    at: usize,
    open: Vec<Level>,
}

#[derive(Debug)]
struct Level {
    remaining: usize,
    /// Whether this level is a RESP3 attribute map. Such a map holds metadata about the next value
    /// and does not count as a value itself.
    attributes: bool,
}

impl Scanner {
    /// Returns the length of the first frame in `buffer`, or `None` if the frame is incomplete.
    /// Until the frame is complete, the caller may only append to `buffer`.
    ///
    /// # Errors
    /// Fails if the bytes are not valid RESP.
    pub(super) fn frame(&mut self, buffer: &[u8]) -> Result<Option<usize>, MalformedResp> {
        loop {
            let Some((line, after)) = line(buffer, self.at)? else {
                return Ok(None);
            };
            let Some((&kind, rest)) = line.split_first() else {
                return Err(MalformedResp::Line);
            };
            match kind {
                b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(' => self.at = after,
                b'$' | b'!' | b'=' => match length(rest)? {
                    None => self.at = after,
                    Some(length) => {
                        let end = after + length;
                        if buffer.len() < end + 2 {
                            return Ok(None);
                        }
                        if &buffer[end..end + 2] != b"\r\n" {
                            return Err(MalformedResp::End);
                        }
                        self.at = end + 2;
                    }
                },
                b'*' | b'~' | b'>' | b'%' | b'|' => {
                    self.at = after;
                    let pairs = matches!(kind, b'%' | b'|');
                    let remaining = length(rest)?.unwrap_or(0) * if pairs { 2 } else { 1 };
                    let attributes = kind == b'|';
                    if remaining > 0 {
                        if self.open.len() == MAX_DEPTH {
                            return Err(MalformedResp::Depth);
                        }
                        self.open.push(Level {
                            remaining,
                            attributes,
                        });
                        continue;
                    }
                    if attributes {
                        continue;
                    }
                }
                other => return Err(MalformedResp::Kind(other)),
            }
            if self.complete_value() {
                return Ok(Some(std::mem::take(&mut self.at)));
            }
        }
    }

    /// Records that one value has been scanned. Returns `true` if that value was the last one in
    /// the frame.
    fn complete_value(&mut self) -> bool {
        while let Some(level) = self.open.last_mut() {
            level.remaining -= 1;
            if level.remaining > 0 {
                return false;
            }
            if self.open.pop().is_some_and(|level| level.attributes) {
                return false;
            }
        }
        true
    }
}

/// Returns the line that starts at `at`, without its CRLF, and the offset just past the CRLF.
fn line(buffer: &[u8], at: usize) -> Result<Option<(&[u8], usize)>, MalformedResp> {
    let rest = &buffer[at..];
    match rest.windows(2).position(|pair| pair == b"\r\n") {
        Some(end) => Ok(Some((&rest[..end], at + end + 2))),
        None if rest.len() > MAX_LINE_LEN => Err(MalformedResp::Line),
        None => Ok(None),
    }
}

/// Parses a length. Returns `None` for -1, which means null.
fn length(text: &[u8]) -> Result<Option<usize>, MalformedResp> {
    if text == b"-1" {
        return Ok(None);
    }
    number(text)
        .and_then(|number| usize::try_from(number).ok())
        .filter(|length| *length <= MAX_STRING_LEN)
        .map(Some)
        .ok_or(MalformedResp::Length)
}

fn number(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

impl RespValue {
    /// Parses a complete frame, as delimited by a `Scanner`.
    ///
    /// # Errors
    /// Fails if the frame is malformed.
    pub fn parse(frame: &Bytes) -> Result<Self, MalformedResp> {
        let mut at = 0;
        Self::parse_at(frame, &mut at)
    }

    fn parse_at(frame: &Bytes, at: &mut usize) -> Result<Self, MalformedResp> {
        let (text, after) = line(frame, *at)?.ok_or(MalformedResp::Line)?;
        let Some((&kind, rest)) = text.split_first() else {
            return Err(MalformedResp::Line);
        };
        *at = after;
        let mut parse_items = |values_per_item: usize| -> Result<Option<Vec<Self>>, MalformedResp> {
            let Some(count) = length(rest)? else {
                return Ok(None);
            };
            // Do not allocate the declared count up front, because it is untrusted.
            let mut items = Vec::new();
            for _ in 0..count * values_per_item {
                items.push(Self::parse_at(frame, at)?);
            }
            Ok(Some(items))
        };
        Ok(match kind {
            b'+' => Self::Status(frame.slice_ref(rest)),
            b'-' => Self::Error(frame.slice_ref(rest)),
            b':' => Self::Integer(number(rest).ok_or(MalformedResp::Length)?),
            b'_' => Self::Null,
            b'#' | b',' | b'(' => Self::Scalar(frame.slice_ref(rest)),
            b'$' | b'!' | b'=' => match length(rest)? {
                None => Self::Null,
                Some(length) => {
                    let end = *at + length;
                    let text = if end <= frame.len() {
                        frame.slice(*at..end)
                    } else {
                        return Err(MalformedResp::End);
                    };
                    *at = end + 2;
                    match kind {
                        b'!' => Self::Error(text),
                        // Skip the format prefix, `txt:` or `mkd:`.
                        b'=' => Self::Text(text.slice(4.min(text.len())..)),
                        _ => Self::Text(text),
                    }
                }
            },
            b'*' | b'~' => parse_items(1)?.map_or(Self::Null, Self::List),
            b'>' => Self::Push(parse_items(1)?.unwrap_or_default()),
            b'%' => {
                let mut items = parse_items(2)?.unwrap_or_default().into_iter();
                let mut pairs = Vec::new();
                while let (Some(key), Some(value)) = (items.next(), items.next()) {
                    pairs.push((key, value));
                }
                Self::Map(pairs)
            }
            b'|' => {
                parse_items(2)?;
                return Self::parse_at(frame, at);
            }
            other => return Err(MalformedResp::Kind(other)),
        })
    }

    /// Returns the message if this is an error.
    pub fn error(&self) -> Option<String> {
        match self {
            Self::Error(text) => Some(String::from_utf8_lossy(text).into_owned()),
            _ => None,
        }
    }

    /// Returns the bytes of a bulk or simple string.
    pub fn text(&self) -> Option<&Bytes> {
        match self {
            Self::Text(text) | Self::Status(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn into_text(self) -> Option<Bytes> {
        match self {
            Self::Text(text) | Self::Status(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the items of a list or push, or an empty slice for any other value.
    pub fn items(&self) -> &[Self] {
        match self {
            Self::List(items) | Self::Push(items) => items,
            _ => &[],
        }
    }

    /// Returns the key-value pairs of a map (RESP3) or a flat list (RESP2).
    pub fn pairs(&self) -> Vec<(&Self, &Self)> {
        match self {
            Self::Map(pairs) => pairs.iter().map(|(key, value)| (key, value)).collect(),
            _ => self
                .items()
                .as_chunks()
                .0
                .iter()
                .map(|[key, value]| (key, value))
                .collect(),
        }
    }

    /// Returns `true` for null, an empty list or an empty map.
    pub fn is_empty(&self) -> bool {
        match self {
            Self::Null => true,
            Self::List(items) => items.is_empty(),
            Self::Map(pairs) => pairs.is_empty(),
            _ => false,
        }
    }

    /// Returns all bulk strings in the value, including nested ones.
    pub fn texts(&self) -> Vec<&Bytes> {
        let mut texts = Vec::new();
        self.collect_texts(&mut texts);
        texts
    }

    fn collect_texts<'v>(&'v self, texts: &mut Vec<&'v Bytes>) {
        match self {
            Self::Text(text) => texts.push(text),
            Self::List(items) | Self::Push(items) => {
                for item in items {
                    item.collect_texts(texts);
                }
            }
            Self::Map(pairs) => {
                for (key, value) in pairs {
                    key.collect_texts(texts);
                    value.collect_texts(texts);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
