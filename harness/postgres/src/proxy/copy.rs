//! Forwards `COPY FROM STDIN` data. Frames are streamed instead of buffered, because a single frame
//! can be up to 1 GiB long.

use bytes::{Bytes, BytesMut};

use super::frame::{self, HEADER_LEN, MalformedPg};
use super::segment::SegmentEnd;

/// The maximum number of bytes to forward at once.
const MAX_PIECE_LEN: usize = 1 << 20;

/// The next message that the client must send in this round trip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Expected {
    /// No `COPY` data is expected. The server has not asked for rows, or all rows were sent.
    #[default]
    Nothing,
    Rows,
    /// All rows were sent. In the extended protocol, the server now waits for a `Sync` before it
    /// replies. An earlier `Sync` does not count, because the server ignores `Sync` during a
    /// `COPY`.
    Sync,
}

/// Tracks the progress of a connection's `COPY FROM STDIN`.
#[derive(Debug, Default)]
pub(super) struct CopyIn {
    expected: Expected,
    /// The number of bytes of the current `CopyData` frame that have not been forwarded yet.
    frame_remaining: usize,
}

/// Client data that is ready to be forwarded.
#[derive(Debug, PartialEq)]
pub(super) struct Piece {
    pub(super) bytes: Bytes,
    /// Whether the client sent `Terminate` in the middle of the rows.
    pub(super) terminated: bool,
    /// Whether `bytes` includes the `Sync` that ends the round trip. This is only set if the client
    /// followed the `COPY` statement with a `Flush` instead of a `Sync`.
    pub(super) synced: bool,
}

/// The state of the round trip that contains the `COPY` statement.
#[derive(Clone, Copy, Debug)]
pub(super) struct CopyContext {
    /// The message that submitted the `COPY` statement, such as `Query` or `Sync`.
    pub(super) end: SegmentEnd,
    /// Whether the server has rejected the rows.
    pub(super) failed: bool,
}

impl CopyIn {
    /// Records that the server expects rows.
    pub(super) fn begin(&mut self) {
        self.expected = Expected::Rows;
    }

    /// Records that the round trip is over. Any remaining rows are still forwarded, because a
    /// partly sent frame must be completed. The server ignores these rows.
    pub(super) fn end(&mut self) {
        self.expected = Expected::Nothing;
    }

    /// Returns whether the client still has to send data for the current `COPY`.
    pub(super) fn is_open(&self) -> bool {
        self.expected != Expected::Nothing || self.frame_remaining > 0
    }

    /// Removes the next piece of `COPY` data from `buffer`, and passes the row data in that piece
    /// to `on_data`. Returns `None` if more bytes are needed or the next message is not part of a
    /// `COPY`.
    ///
    /// During a round trip, rows stay in `buffer` until the server asks for them. Between round
    /// trips, `context` is `None`. Rows that arrive then are left over from the previous `COPY`,
    /// and are returned immediately.
    pub(super) fn take(
        &mut self,
        buffer: &mut BytesMut,
        context: Option<CopyContext>,
        mut on_data: impl FnMut(&[u8]),
    ) -> Result<Option<Piece>, MalformedPg> {
        let mut taken = 0;
        let mut terminated = false;
        let mut synced = false;
        while taken < MAX_PIECE_LEN && !terminated {
            let rest = &buffer[taken..];
            if self.frame_remaining > 0 {
                let part = self
                    .frame_remaining
                    .min(rest.len())
                    .min(MAX_PIECE_LEN - taken);
                if part == 0 {
                    break;
                }
                on_data(&rest[..part]);
                self.frame_remaining -= part;
                taken += part;
                continue;
            }
            if context.is_some() && self.expected == Expected::Nothing {
                break;
            }
            let Some((tag, length)) = frame::header(rest, frame::is_client_tag)? else {
                break;
            };
            // The tags are `d` (`CopyData`), `c` (`CopyDone`), `f` (`CopyFail`), `H` (`Flush`), `S`
            // (`Sync`) and `X` (`Terminate`). Only `CopyData` is forwarded before it is complete.
            // The last three belong to a `COPY` only while it is in progress.
            match (tag, self.expected) {
                (b'd', _) => {
                    self.frame_remaining = length - HEADER_LEN;
                    taken += HEADER_LEN;
                    continue;
                }
                (b'c' | b'f', _) => {}
                (_, Expected::Nothing) => break,
                (b'H' | b'S' | b'X', _) => {}
                (other, _) => return Err(MalformedPg::Tag(other)),
            }
            if rest.len() < length {
                break;
            }
            terminated = tag == b'X';
            synced |= tag == b'S'
                && self.expected == Expected::Sync
                && context.is_some_and(|context| context.end == SegmentEnd::Flush);
            self.expected = self.expected_after(tag, context);
            taken += length;
        }
        Ok((taken > 0).then(|| Piece {
            bytes: buffer.split_to(taken).freeze(),
            terminated,
            synced,
        }))
    }

    /// Returns the message to expect after the client sends a frame with `tag`. The frame must not
    /// be `CopyData`.
    fn expected_after(&self, tag: u8, context: Option<CopyContext>) -> Expected {
        let Some(CopyContext { end, failed }) = context else {
            return Expected::Nothing;
        };
        match (tag, self.expected) {
            // The rows have ended. The extended protocol still needs a `Sync`.
            (b'c' | b'f', _) if end != SegmentEnd::Query => Expected::Sync,
            // The server ignores `Sync` for as long as it accepts rows.
            (b'S', Expected::Rows) if !failed => Expected::Rows,
            // A client may repeat `Flush`.
            (b'H', expected) if expected != Expected::Sync || end != SegmentEnd::Flush => expected,
            _ => Expected::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;
    use proptest::prelude::*;

    use super::*;

    const ROWS: &[u8] = b"d\0\0\0\x06a\nH\0\0\0\x04d\0\0\0\x04S\0\0\0\x04d\0\0\0\x08bcd\n\
        c\0\0\0\x04S\0\0\0\x04Q\0\0\0\x06x\0";

    fn take(
        copy: &mut CopyIn,
        buffer: &mut BytesMut,
        end: SegmentEnd,
    ) -> Result<Option<Piece>, MalformedPg> {
        copy.take(buffer, Some(CopyContext { end, failed: false }), |_| {})
    }

    /// Feeds `chunks` to a `CopyIn`. Returns the consumed bytes and the remaining bytes.
    fn taken(chunks: &[&[u8]], end: SegmentEnd) -> (Vec<u8>, Vec<u8>) {
        let mut copy = CopyIn::default();
        copy.begin();
        let mut buffer = BytesMut::new();
        let mut all = Vec::new();
        for chunk in chunks {
            buffer.extend_from_slice(chunk);
            while let Some(piece) = take(&mut copy, &mut buffer, end).unwrap() {
                all.extend_from_slice(&piece.bytes);
            }
        }
        assert!(!copy.is_open());
        (all, buffer.to_vec())
    }

    #[test]
    fn detects_end_of_copy_data() {
        let next = b"Q\0\0\0\x06x\0";
        let sync = b"S\0\0\0\x04";
        let (all, left) = taken(&[ROWS], SegmentEnd::Sync);
        assert!(all.ends_with(sync));
        assert_eq!(left, next);
        assert_eq!(taken(&[ROWS], SegmentEnd::Flush), (all, left));
        let (all, left) = taken(&[ROWS], SegmentEnd::Query);
        assert!(all.ends_with(b"c\0\0\0\x04"));
        assert_eq!(left, [&sync[..], next].concat());
    }

    #[test]
    fn streams_incomplete_frame() {
        let mut copy = CopyIn::default();
        copy.begin();
        let mut buffer = BytesMut::from(&b"d\0\x10\0\0abc"[..]);
        let piece = take(&mut copy, &mut buffer, SegmentEnd::Query)
            .unwrap()
            .unwrap();
        assert_eq!(piece.bytes, &b"d\0\x10\0\0abc"[..]);
        assert!(copy.is_open());
        assert_eq!(
            take(&mut copy, &mut buffer, SegmentEnd::Query).unwrap(),
            None
        );
    }

    #[test]
    fn splits_large_input_into_pieces() {
        let mut copy = CopyIn::default();
        copy.begin();
        let mut buffer = BytesMut::new();
        for _ in 0..40 {
            frame::put(&mut buffer, b'd', |body| body.put_bytes(b'x', 100_000));
        }
        frame::put(&mut buffer, b'c', |_| {});
        let whole = buffer.len();
        let mut taken = 0;
        while let Some(piece) = take(&mut copy, &mut buffer, SegmentEnd::Query).unwrap() {
            assert!(piece.bytes.len() <= MAX_PIECE_LEN + HEADER_LEN);
            taken += piece.bytes.len();
        }
        assert_eq!(taken, whole);
        assert!(!copy.is_open());
    }

    #[test]
    fn forwards_leftover_rows_after_error() {
        let mut copy = CopyIn::default();
        copy.begin();
        let mut buffer = BytesMut::from(&b"d\0\0\0\x09ab"[..]);
        take(&mut copy, &mut buffer, SegmentEnd::Query)
            .unwrap()
            .unwrap();
        copy.end();
        buffer.extend_from_slice(b"cd\nd\0\0\0\x06e\nc\0\0\0\x04Q\0\0\0\x06x\0");
        let piece = copy.take(&mut buffer, None, |_| {}).unwrap().unwrap();
        assert_eq!(piece.bytes, &b"cd\nd\0\0\0\x06e\nc\0\0\0\x04"[..]);
        assert_eq!(copy.take(&mut buffer, None, |_| {}).unwrap(), None);
        assert!(!copy.is_open());
    }

    #[test]
    fn holds_early_rows_until_requested() {
        let mut copy = CopyIn::default();
        let mut buffer = BytesMut::from(&b"d\0\0\0\x06a\nd\0\0\0\x06b\nc\0\0\0\x04"[..]);
        assert_eq!(
            take(&mut copy, &mut buffer, SegmentEnd::Query).unwrap(),
            None
        );
        copy.begin();
        let context = CopyContext {
            end: SegmentEnd::Query,
            failed: false,
        };
        let mut rows = Vec::new();
        let on_data = |bytes: &[u8]| rows.extend_from_slice(bytes);
        copy.take(&mut buffer, Some(context), on_data)
            .unwrap()
            .unwrap();
        assert_eq!(rows, b"a\nb\n");
    }

    proptest! {
        #[test]
        fn chunking_does_not_affect_result(mut splits in prop::collection::vec(0..ROWS.len(), 0..20), simple: bool) {
            splits.sort_unstable();
            let mut chunks = Vec::new();
            let mut start = 0;
            for split in splits {
                chunks.push(&ROWS[start..split]);
                start = split;
            }
            chunks.push(&ROWS[start..]);
            let end = if simple { SegmentEnd::Query } else { SegmentEnd::Sync };
            prop_assert_eq!(taken(&chunks, end), taken(&[ROWS], end));
        }

        #[test]
        fn arbitrary_bytes_do_not_panic_or_stall(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut copy = CopyIn::default();
            copy.begin();
            let mut buffer = BytesMut::from(bytes.as_slice());
            while let Ok(Some(piece)) = take(&mut copy, &mut buffer, SegmentEnd::Query) {
                prop_assert!(!piece.bytes.is_empty());
            }
        }
    }
}
