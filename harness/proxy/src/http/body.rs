//! Partly read bodies: a buffered prefix, and the state needed to stream the rest.

use bytes::{Bytes, BytesMut};
use sha2::{Digest, Sha256};

use super::chunked::Chunked;
use super::reader::{Framing, MalformedHttp};

/// The part of a body that has been read so far.
pub(crate) struct Begun {
    pub(crate) body: Bytes,
    /// The unread remainder, or `None` if the body is complete.
    pub(crate) rest: Option<Rest>,
}

impl Begun {
    pub(super) fn whole(body: Bytes) -> Self {
        Self { body, rest: None }
    }

    pub(super) fn part(mut rest: Rest) -> Self {
        Self {
            body: rest.give(),
            rest: Some(rest),
        }
    }
}

/// The decoder for a body that is still arriving.
#[derive(Debug)]
pub(crate) struct Rest {
    /// Bytes that were decoded but not yet returned.
    taken: BytesMut,
    framing: BodyLength,
    whole: bool,
    length: Option<usize>,
}

#[derive(Debug)]
enum BodyLength {
    /// The number of bytes remaining.
    Length(usize),
    Chunked(Chunked),
    UntilEnd,
}

impl Rest {
    pub(super) fn new(framing: Framing) -> Self {
        let (way, length) = match framing {
            Framing::None => (BodyLength::Length(0), Some(0)),
            Framing::Length(length) => (BodyLength::Length(length), Some(length)),
            Framing::Chunked => (BodyLength::Chunked(Chunked::default()), None),
            Framing::UntilEnd => (BodyLength::UntilEnd, None),
        };
        Self {
            taken: BytesMut::new(),
            framing: way,
            whole: false,
            length,
        }
    }

    /// Consumes body bytes from `buffer`. Returns `true` once the body is complete.
    pub(super) fn take(&mut self, buffer: &mut BytesMut) -> Result<bool, MalformedHttp> {
        self.whole = match &mut self.framing {
            BodyLength::Length(left) => {
                let here = (*left).min(buffer.len());
                *left -= here;
                let piece = buffer.split_to(here);
                self.taken.unsplit(piece);
                *left == 0
            }
            BodyLength::Chunked(chunked) => chunked.take(buffer)?,
            BodyLength::UntilEnd => {
                let piece = buffer.split();
                self.taken.unsplit(piece);
                false
            }
        };
        Ok(self.whole)
    }

    /// Returns the bytes decoded since the last call.
    pub(super) fn give(&mut self) -> Bytes {
        match &mut self.framing {
            BodyLength::Chunked(chunked) => chunked.give(),
            _ => self.taken.split().freeze(),
        }
    }

    pub(super) fn len(&self) -> usize {
        match &self.framing {
            BodyLength::Chunked(chunked) => chunked.len(),
            _ => self.taken.len(),
        }
    }

    /// Returns whether the body is already known to be longer than `limit`.
    pub(super) fn knows_more_than(&self, held: usize) -> bool {
        match &self.framing {
            BodyLength::Length(left) => left + self.taken.len() > held,
            BodyLength::Chunked(chunked) => chunked.len() + chunked.announced() > held,
            BodyLength::UntilEnd => false,
        }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.whole
    }

    pub(super) fn ends_with_connection(&self) -> bool {
        matches!(self.framing, BodyLength::UntilEnd)
    }

    /// Returns the total length of the body, if the headers declared it.
    pub(crate) fn length(&self) -> Option<usize> {
        self.length
    }
}

/// The running length and digest of a streamed body.
pub(crate) struct Passed {
    len: u64,
    digest: Sha256,
}

impl Passed {
    /// Starts with the buffered prefix.
    pub(crate) fn from(held: &Bytes) -> Self {
        let mut passed = Self {
            len: 0,
            digest: Sha256::new(),
        };
        passed.add(held);
        passed
    }

    pub(crate) fn add(&mut self, piece: &Bytes) {
        self.len += piece.len() as u64;
        self.digest.update(piece);
    }

    /// Returns the length and the SHA-256 digest.
    pub(crate) fn told(self) -> (u64, Vec<u8>) {
        (self.len, self.digest.finalize().to_vec())
    }
}
