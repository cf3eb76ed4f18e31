//! Splits a client's byte stream into segments, one for each round trip.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::frame::{self, HEADER_LEN, MalformedPg};
use super::message::Message;

/// The client messages of one round trip. The last message, such as `Sync` or `Query`, asks the
/// server to respond or to close the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Segment {
    pub(super) bytes: Bytes,
    frames: Vec<Frame>,
    pub(super) end: SegmentEnd,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Frame {
    tag: u8,
    body: Range<usize>,
}

/// The message that ended a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SegmentEnd {
    Sync,
    Flush,
    Query,
    Function,
    Terminate,
}

impl SegmentEnd {
    fn from_tag(tag: u8) -> Option<Self> {
        Some(match tag {
            b'S' => Self::Sync,
            b'H' => Self::Flush,
            b'Q' => Self::Query,
            b'F' => Self::Function,
            b'X' => Self::Terminate,
            _ => return None,
        })
    }
}

impl Segment {
    pub(super) fn messages(&self) -> impl Iterator<Item = Result<Message<'_>, MalformedPg>> {
        self.frames
            .iter()
            .map(|frame| Message::parse(frame.tag, &self.bytes[frame.body.clone()]))
    }

    /// Returns whether the segment executes a statement and ends with `Flush`.
    pub(super) fn flushes_execution(&self) -> bool {
        self.end == SegmentEnd::Flush && self.frames.iter().any(|frame| frame.tag == b'E')
    }

    /// Moves a `Sync` from the start of `buffer` to the end of this segment. Returns whether there
    /// was one.
    pub(super) fn take_sync(&mut self, buffer: &mut BytesMut) -> bool {
        if !buffer.starts_with(b"S\0\0\0\x04") {
            return false;
        }
        self.bytes = [&self.bytes[..], &buffer.split_to(HEADER_LEN)]
            .concat()
            .into();
        let body = self.bytes.len()..self.bytes.len();
        self.frames.push(Frame { tag: b'S', body });
        self.end = SegmentEnd::Sync;
        true
    }
}

/// Extracts complete segments from a buffer as data arrives. It remembers its position, so that no
/// byte is scanned twice.
#[derive(Debug, Default)]
pub(super) struct Segmenter {
    frames: Vec<Frame>,
    scanned: usize,
}

impl Segmenter {
    /// Returns whether no frame of the next segment has been scanned yet.
    pub(super) fn is_between_segments(&self) -> bool {
        self.frames.is_empty()
    }

    /// Removes the next complete segment from `buffer`.
    pub(super) fn next_segment(
        &mut self,
        buffer: &mut BytesMut,
    ) -> Result<Option<Segment>, MalformedPg> {
        while let Some((tag, length)) = frame::first(&buffer[self.scanned..], frame::is_client_tag)?
        {
            let end = self.scanned + length;
            self.frames.push(Frame {
                tag,
                body: self.scanned + HEADER_LEN..end,
            });
            self.scanned = end;
            if let Some(end) = SegmentEnd::from_tag(tag) {
                let bytes = buffer.split_to(self.scanned).freeze();
                self.scanned = 0;
                let frames = std::mem::take(&mut self.frames);
                return Ok(Some(Segment { bytes, frames, end }));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::message::{Format, Target, Value};
    use super::*;

    /// The bytes that sqlx sends to execute a prepared statement with one binary value.
    const EXECUTION: &[u8] = b"B\0\0\0\x1c\0sqlx_s_1\0\0\x01\0\x01\0\x01\0\0\0\x02\0\x07\0\0\
        E\0\0\0\x09\0\0\0\0\0S\0\0\0\x04";

    /// A client byte stream that has a segment for each kind of `SegmentEnd`.
    const STREAM: &[u8] = b"P\0\0\0\x16s\0select $1\0\0\x01\0\0\0\x17D\0\0\0\x07Ss\0H\0\0\0\x04\
        S\0\0\0\x04Q\0\0\0\x0dselect 1\0C\0\0\0\x06P\0S\0\0\0\x04\
        F\0\0\0\x0e\0\0\0\x01\0\0\0\0\0\0d\0\0\0\x05xX\0\0\0\x04";

    fn split(chunks: &[&[u8]]) -> Result<Vec<Segment>, MalformedPg> {
        let mut segmenter = Segmenter::default();
        let mut buffer = BytesMut::new();
        let mut segments = Vec::new();
        for chunk in chunks {
            buffer.extend_from_slice(chunk);
            while let Some(segment) = segmenter.next_segment(&mut buffer)? {
                segments.push(segment);
            }
        }
        Ok(segments)
    }

    #[test]
    fn parses_execution_as_one_segment() {
        let segments = split(&[EXECUTION]).unwrap();
        let [segment] = segments.as_slice() else {
            panic!("{segments:?}")
        };
        let messages: Vec<_> = segment.messages().map(Result::unwrap).collect();
        let value = Value {
            format: Format::Binary,
            bytes: Some(&[0, 7]),
        };
        assert_eq!(
            messages,
            [
                Message::Bind {
                    portal: b"",
                    statement: b"sqlx_s_1",
                    values: vec![value],
                    formats: Vec::new(),
                },
                Message::Execute { portal: b"" },
                Message::Sync,
            ]
        );
    }

    #[test]
    fn splits_at_messages_that_request_a_response() {
        let segments = split(&[STREAM]).unwrap();
        let ends: Vec<_> = segments.iter().map(|segment| segment.end).collect();
        assert_eq!(
            ends,
            [
                SegmentEnd::Flush,
                SegmentEnd::Sync,
                SegmentEnd::Query,
                SegmentEnd::Sync,
                SegmentEnd::Function,
                SegmentEnd::Terminate
            ]
        );
        let first: Vec<_> = segments[0].messages().map(Result::unwrap).collect();
        assert_eq!(
            first[..2],
            [
                Message::Parse {
                    name: b"s",
                    sql: b"select $1",
                    oids: vec![23]
                },
                Message::Describe {
                    target: Target::Statement,
                    name: b"s"
                },
            ]
        );
    }

    #[test]
    fn rejects_invalid_lengths() {
        assert!(matches!(
            split(&[b"Q\0\0\0\x03"]),
            Err(MalformedPg::Length {
                tag: 'Q',
                length: 3
            })
        ));
        assert!(matches!(
            split(&[b"Q\xff\xff\xff\xff"]),
            Err(MalformedPg::Length { .. })
        ));
        let segments = split(&[b"B\0\0\0\x05\0S\0\0\0\x04"]).unwrap();
        assert!(segments[0].messages().any(|message| message.is_err()));
    }

    proptest! {
        #[test]
        fn chunking_does_not_affect_segments(mut offsets in prop::collection::vec(0..STREAM.len(), 0..20)) {
            offsets.sort_unstable();
            let mut chunks = Vec::new();
            let mut start = 0;
            for offset in offsets {
                chunks.push(&STREAM[start..offset]);
                start = offset;
            }
            chunks.push(&STREAM[start..]);
            prop_assert_eq!(split(&chunks).unwrap(), split(&[STREAM]).unwrap());
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            for segment in split(&[&bytes]).unwrap_or_default() {
                segment.messages().for_each(drop);
            }
        }

        #[test]
        fn arbitrary_bodies_do_not_panic(
            tag in prop::sample::select(b"BCDEFHPQSX".to_vec()),
            body in prop::collection::vec(any::<u8>(), 0..60),
        ) {
            let _ = Message::parse(tag, &body);
        }
    }
}
