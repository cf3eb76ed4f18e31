//! Decodes and encodes chunked bodies.

use bytes::{Buf, Bytes, BytesMut};

use super::reader::MalformedHttp;

/// The maximum length of one trailer line or one chunk size line, in bytes.
const MAX_LINE_LEN: usize = 16 * 1024;
const MAX_TRAILERS: usize = 256;

/// The decoder for a chunked body. Trailers are discarded.
#[derive(Debug, Default)]
pub(crate) struct ChunkedDecoder {
    state: ChunkState,
    body: BytesMut,
    trailers: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ChunkState {
    #[default]
    Size,
    Data(usize),
    DataEnd,
    Trailers,
}

impl ChunkedDecoder {
    /// Consumes body bytes from `buffer`. Returns `true` once the body is complete.
    pub(crate) fn decode(&mut self, buffer: &mut BytesMut) -> Result<bool, MalformedHttp> {
        loop {
            match self.state {
                ChunkState::Size => {
                    let size =
                        httparse::parse_chunk_size(buffer).map_err(|_| MalformedHttp::Chunk)?;
                    let httparse::Status::Complete((length, size)) = size else {
                        return check_line_length(buffer);
                    };
                    let size = usize::try_from(size).map_err(|_| MalformedHttp::BodyTooLong)?;
                    buffer.advance(length);
                    self.state = if size == 0 {
                        ChunkState::Trailers
                    } else {
                        ChunkState::Data(size)
                    };
                }
                ChunkState::Data(left) => {
                    let count = left.min(buffer.len());
                    self.body.extend_from_slice(&buffer[..count]);
                    buffer.advance(count);
                    if count < left {
                        self.state = ChunkState::Data(left - count);
                        return Ok(false);
                    }
                    self.state = ChunkState::DataEnd;
                }
                ChunkState::DataEnd => {
                    if buffer.len() < 2 {
                        return Ok(false);
                    }
                    if !buffer.starts_with(b"\r\n") {
                        return Err(MalformedHttp::Chunk);
                    }
                    buffer.advance(2);
                    self.state = ChunkState::Size;
                }
                ChunkState::Trailers => {
                    let Some(end) = buffer.iter().position(|&byte| byte == b'\n') else {
                        return check_line_length(buffer);
                    };
                    let is_empty_line = matches!(&buffer[..end], b"\r" | b"");
                    buffer.advance(end + 1);
                    if is_empty_line {
                        return Ok(true);
                    }
                    self.trailers += 1;
                    if self.trailers > MAX_TRAILERS {
                        return Err(MalformedHttp::Chunk);
                    }
                }
            }
        }
    }

    /// Returns the number of bytes that were decoded but not yet returned.
    pub(crate) fn len(&self) -> usize {
        self.body.len()
    }

    /// Returns the number of bytes still missing from the current chunk.
    pub(crate) fn remaining_in_chunk(&self) -> usize {
        match self.state {
            ChunkState::Data(left) => left,
            _ => 0,
        }
    }

    /// Removes and returns the bytes that have been decoded so far.
    pub(crate) fn take_decoded(&mut self) -> Bytes {
        self.body.split().freeze()
    }
}

/// Encodes a piece of a body as one chunk.
pub(crate) fn encode_chunk(piece: &Bytes) -> Bytes {
    let mut encoded = BytesMut::with_capacity(piece.len() + 20);
    encoded.extend_from_slice(format!("{:x}\r\n", piece.len()).as_bytes());
    encoded.extend_from_slice(piece);
    encoded.extend_from_slice(b"\r\n");
    encoded.freeze()
}

/// The terminating chunk.
pub(crate) const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

fn check_line_length(buffer: &BytesMut) -> Result<bool, MalformedHttp> {
    if buffer.len() > MAX_LINE_LEN {
        Err(MalformedHttp::Chunk)
    } else {
        Ok(false)
    }
}
