//! Bodies that have been read only in part. The start of the body is buffered, and the rest is
//! streamed.

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};

use super::chunked::ChunkedDecoder;
use super::reader::{Framing, MalformedHttp};

/// The part of a body that has been read so far.
pub(crate) struct BodyPrefix {
    pub(crate) body: Bytes,
    /// The decoder for the rest of the body, or `None` if the body is complete.
    pub(crate) rest: Option<BodyDecoder>,
}

impl BodyPrefix {
    pub(super) fn complete(body: Bytes) -> Self {
        Self { body, rest: None }
    }

    pub(super) fn partial(mut rest: BodyDecoder) -> Self {
        Self {
            body: rest.take_decoded(),
            rest: Some(rest),
        }
    }
}

/// The decoder for a body that is still arriving.
#[derive(Debug)]
pub(crate) struct BodyDecoder {
    /// Bytes that were decoded but not yet returned.
    decoded: BytesMut,
    framing: BodyLength,
    is_complete: bool,
    length: Option<usize>,
}

#[derive(Debug)]
enum BodyLength {
    /// The number of bytes remaining.
    Length(usize),
    Chunked(ChunkedDecoder),
    UntilEnd,
}

impl BodyDecoder {
    pub(super) fn new(framing: Framing) -> Self {
        let (remaining, length) = match framing {
            Framing::None => (BodyLength::Length(0), Some(0)),
            Framing::Length(length) => (BodyLength::Length(length), Some(length)),
            Framing::Chunked => (BodyLength::Chunked(ChunkedDecoder::default()), None),
            Framing::UntilEnd => (BodyLength::UntilEnd, None),
        };
        Self {
            decoded: BytesMut::new(),
            framing: remaining,
            is_complete: false,
            length,
        }
    }

    /// Consumes body bytes from `buffer`. Returns `true` once the body is complete.
    pub(super) fn decode(&mut self, buffer: &mut BytesMut) -> Result<bool, MalformedHttp> {
        self.is_complete = match &mut self.framing {
            BodyLength::Length(left) => {
                let count = (*left).min(buffer.len());
                *left -= count;
                let piece = buffer.split_to(count);
                self.decoded.unsplit(piece);
                *left == 0
            }
            BodyLength::Chunked(chunked) => chunked.decode(buffer)?,
            BodyLength::UntilEnd => {
                let piece = buffer.split();
                self.decoded.unsplit(piece);
                false
            }
        };
        Ok(self.is_complete)
    }

    /// Removes and returns the bytes that have been decoded so far.
    pub(super) fn take_decoded(&mut self) -> Bytes {
        match &mut self.framing {
            BodyLength::Chunked(chunked) => chunked.take_decoded(),
            _ => self.decoded.split().freeze(),
        }
    }

    pub(super) fn len(&self) -> usize {
        match &self.framing {
            BodyLength::Chunked(chunked) => chunked.len(),
            _ => self.decoded.len(),
        }
    }

    /// Returns whether the body is already known to be longer than `limit`.
    pub(super) fn is_longer_than(&self, limit: usize) -> bool {
        match &self.framing {
            BodyLength::Length(left) => left + self.decoded.len() > limit,
            BodyLength::Chunked(chunked) => chunked.len() + chunked.remaining_in_chunk() > limit,
            BodyLength::UntilEnd => false,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn ends_with_connection(&self) -> bool {
        matches!(self.framing, BodyLength::UntilEnd)
    }

    /// Returns the total length of the body, if the headers declared it.
    pub(crate) fn length(&self) -> Option<usize> {
        self.length
    }
}

/// Computes the length and digest of a body while the body is streamed.
pub(crate) struct BodyDigest {
    len: u64,
    digest: Sha256,
}

impl BodyDigest {
    /// Starts a digest with the part of the body that was already buffered.
    pub(crate) fn new(prefix: &Bytes) -> Self {
        let mut body_digest = Self {
            len: 0,
            digest: Sha256::new(),
        };
        body_digest.update(prefix);
        body_digest
    }

    pub(crate) fn update(&mut self, piece: &Bytes) {
        self.len += piece.len() as u64;
        self.digest.update(piece);
    }

    /// Returns the length and the SHA-256 digest.
    pub(crate) fn finish(self) -> (u64, Vec<u8>) {
        (self.len, self.digest.finalize().to_vec())
    }
}
