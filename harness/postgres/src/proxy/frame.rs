//! Reads and writes the frames of version 3 of the PostgreSQL protocol. A frame consists of a
//! one-byte tag, a four-byte length and a body.

use bytes::{BufMut, BytesMut};

use super::{SqlError, TransactionStatus};

/// The server's own limit on message length.
const MAX_FRAME_LEN: usize = 0x3fff_ffff;

/// The size of the tag and the length field.
pub(super) const HEADER_LEN: usize = 5;

/// Input that violates the v3 protocol, or uses a feature that the proxy does not support.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum MalformedPg {
    #[error("unknown PostgreSQL message type 0x{0:02x}")]
    Tag(u8),
    #[error(
        "invalid length {length} for message type `{tag}`: expected 4 to {MAX_FRAME_LEN} bytes"
    )]
    Length { tag: char, length: usize },
    #[error("a `{tag}` message ends in the middle of {field}")]
    Truncated { tag: char, field: &'static str },
    #[error("invalid startup packet length {0}: expected 8 to 10000 bytes")]
    Startup(usize),
    #[error("unsupported protocol version {major}.{minor}; use a client that supports version 3")]
    Version { major: u16, minor: u16 },
    #[error("replication connections cannot be proxied; connect directly to the server")]
    Replication,
}

impl MalformedPg {
    /// Returns the SQLSTATE to send to the client.
    pub(super) fn code(&self) -> &'static str {
        match self {
            Self::Version { .. } | Self::Replication => "0A000",
            _ => "08P01",
        }
    }
}

/// Returns the tag and total length of the first frame in `bytes`, if the frame is complete.
pub(super) fn first(
    bytes: &[u8],
    is_valid_tag: fn(u8) -> bool,
) -> Result<Option<(u8, usize)>, MalformedPg> {
    Ok(header(bytes, is_valid_tag)?.filter(|(_, length)| bytes.len() >= *length))
}

/// Returns the tag and total length of the first frame in `bytes`, if its header is complete.
pub(super) fn header(
    bytes: &[u8],
    is_valid_tag: fn(u8) -> bool,
) -> Result<Option<(u8, usize)>, MalformedPg> {
    let Some(&tag) = bytes.first() else {
        return Ok(None);
    };
    if !is_valid_tag(tag) {
        return Err(MalformedPg::Tag(tag));
    }
    let Some(length) = bytes.get(1..HEADER_LEN) else {
        return Ok(None);
    };
    let length = u32::from_be_bytes([length[0], length[1], length[2], length[3]]) as usize;
    if !(4..=MAX_FRAME_LEN).contains(&length) {
        return Err(MalformedPg::Length {
            tag: tag.into(),
            length,
        });
    }
    Ok(Some((tag, length + 1)))
}

pub(super) fn is_client_tag(tag: u8) -> bool {
    b"BCDEFHPQSXcdfp".contains(&tag)
}

pub(super) fn is_server_tag(tag: u8) -> bool {
    b"123ACDEGHIKNRSTVWZcdnstv".contains(&tag)
}

/// Returns whether the server may send a frame with this tag at any time, even if the client has
/// not sent a request.
pub(super) fn is_asynchronous(tag: u8) -> bool {
    matches!(tag, b'A' | b'N' | b'S')
}

/// Returns only the asynchronous frames in `bytes`.
pub(super) fn asynchronous_frames(mut bytes: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Ok(Some((tag, length))) = first(bytes, is_server_tag) {
        if is_asynchronous(tag) {
            kept.extend_from_slice(&bytes[..length]);
        }
        bytes = &bytes[length..];
    }
    kept
}

/// Appends a frame whose body is written by `write`.
pub(super) fn put(out: &mut BytesMut, tag: u8, write: impl FnOnce(&mut BytesMut)) {
    out.put_u8(tag);
    let start = out.len();
    out.put_u32(0);
    write(out);
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends a null-terminated string.
pub(super) fn put_text(out: &mut BytesMut, text: &str) {
    out.extend(text.bytes().filter(|byte| *byte != 0));
    out.put_u8(0);
}

/// Appends an `ErrorResponse`.
pub(super) fn put_error(out: &mut BytesMut, severity: &str, error: &SqlError) {
    put(out, b'E', |body| {
        for (field, text) in [
            (b'S', severity),
            (b'V', severity),
            (b'C', &format!("{:0>5}", error.code)),
            (b'M', &error.message),
        ] {
            body.put_u8(field);
            put_text(body, text);
        }
        body.put_u8(0);
    });
}

/// Appends a `ReadyForQuery`.
pub(super) fn put_ready(out: &mut BytesMut, status: TransactionStatus) {
    put(out, b'Z', |body| {
        body.put_u8(match status {
            TransactionStatus::Idle => b'I',
            TransactionStatus::Open => b'T',
            TransactionStatus::Failed => b'E',
        });
    });
}

/// A cursor over the fields of a frame's body.
pub(super) struct Body<'a> {
    tag: u8,
    rest: &'a [u8],
}

impl<'a> Body<'a> {
    pub(super) fn new(tag: u8, rest: &'a [u8]) -> Self {
        Self { tag, rest }
    }

    fn truncated(&self, field: &'static str) -> MalformedPg {
        MalformedPg::Truncated {
            tag: self.tag.into(),
            field,
        }
    }

    pub(super) fn bytes(
        &mut self,
        count: usize,
        field: &'static str,
    ) -> Result<&'a [u8], MalformedPg> {
        let (taken, rest) = self
            .rest
            .split_at_checked(count)
            .ok_or_else(|| self.truncated(field))?;
        self.rest = rest;
        Ok(taken)
    }

    pub(super) fn byte(&mut self, field: &'static str) -> Result<u8, MalformedPg> {
        Ok(self.bytes(1, field)?[0])
    }

    pub(super) fn u16(&mut self, field: &'static str) -> Result<u16, MalformedPg> {
        let bytes = self.bytes(2, field)?;
        Ok(u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    pub(super) fn u32(&mut self, field: &'static str) -> Result<u32, MalformedPg> {
        let bytes = self.bytes(4, field)?;
        Ok(u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
    }

    /// Reads a null-terminated string.
    pub(super) fn text(&mut self, field: &'static str) -> Result<&'a [u8], MalformedPg> {
        let end = self
            .rest
            .iter()
            .position(|byte| *byte == 0)
            .ok_or_else(|| self.truncated(field))?;
        let text = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        Ok(text)
    }
}

pub(super) fn lossy(text: &[u8]) -> String {
    String::from_utf8_lossy(text).into_owned()
}

/// Parses the code and the message of an `ErrorResponse`.
pub(super) fn read_error(body: &[u8]) -> SqlError {
    let mut error = SqlError {
        code: String::new(),
        message: String::new(),
    };
    let mut body = Body::new(b'E', body);
    while let Ok(field) = body.byte("a field") {
        let Ok(text) = body.text("a field") else {
            break;
        };
        match field {
            b'C' => error.code = lossy(text),
            b'M' => error.message = lossy(text),
            _ => {}
        }
    }
    error
}
