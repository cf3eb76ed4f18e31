//! Splits a byte stream into messages. A message is one packet, or several if it is 16 MiB or longer.

use std::borrow::Cow;
use std::io;

use bytes::{Buf as _, BufMut as _};
use mysql_common::constants::StatusFlags;
use mysql_common::io::ParseBuf;
use rehearsal_proxy::intercept::socket::BufferedSocket;
use rehearsal_sql::SqlError;

pub(crate) const HEADER_LEN: usize = 4;
/// A packet of this length continues in the next one.
const MAX_PACKET_LEN: usize = 0xff_ffff;
/// The largest value of the server's `max_allowed_packet`.
const MAX_MESSAGE_LEN: usize = 1 << 30;

/// The first bytes of the packets that end a reply.
pub(crate) const OK: u8 = 0;
pub(crate) const EOF: u8 = 0xfe;
pub(crate) const ERROR: u8 = 0xff;

/// The first bytes of the commands.
pub(crate) mod command {
    pub(crate) const QUIT: u8 = 0x01;
    pub(crate) const INIT_DB: u8 = 0x02;
    pub(crate) const QUERY: u8 = 0x03;
    pub(crate) const FIELD_LIST: u8 = 0x04;
    pub(crate) const PING: u8 = 0x0e;
    pub(crate) const CHANGE_USER: u8 = 0x11;
    pub(crate) const BINLOG_DUMP: u8 = 0x12;
    pub(crate) const PREPARE: u8 = 0x16;
    pub(crate) const EXECUTE: u8 = 0x17;
    pub(crate) const SEND_LONG_DATA: u8 = 0x18;
    pub(crate) const CLOSE: u8 = 0x19;
    pub(crate) const RESET: u8 = 0x1a;
    pub(crate) const FETCH: u8 = 0x1c;
    pub(crate) const BINLOG_DUMP_GTID: u8 = 0x1e;
    pub(crate) const RESET_CONNECTION: u8 = 0x1f;
}

/// A message that violates the protocol. The text names the part that is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed MySQL packet: {0}")]
pub(crate) struct Malformed(pub(crate) &'static str);

impl From<Malformed> for io::Error {
    fn from(malformed: Malformed) -> Self {
        Self::new(io::ErrorKind::InvalidData, malformed)
    }
}

pub(crate) struct Message<'a> {
    pub(crate) payload: Cow<'a, [u8]>,
    /// The number of bytes, including the headers.
    pub(crate) wire_len: usize,
    /// The sequence number of the packet that answers this message.
    pub(crate) next_sequence: u8,
}

/// Returns the message at the start of `buffer`, if all of it has arrived.
pub(crate) fn first(buffer: &[u8]) -> Result<Option<Message<'_>>, Malformed> {
    let mut parts = Vec::new();
    let mut rest = buffer;
    loop {
        let Some((&[low, middle, high, sequence], body)) = rest.split_first_chunk() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
        let Some((part, after)) = body.split_at_checked(length) else {
            return Ok(None);
        };
        rest = after;
        if length < MAX_PACKET_LEN {
            let payload = if parts.is_empty() {
                part.into()
            } else {
                parts.push(part);
                parts.concat().into()
            };
            let wire_len = buffer.len() - rest.len();
            let next_sequence = sequence.wrapping_add(1);
            return Ok(Some(Message {
                payload,
                wire_len,
                next_sequence,
            }));
        }
        parts.push(part);
        if parts.len() * MAX_PACKET_LEN > MAX_MESSAGE_LEN {
            return Err(Malformed("it is longer than 1 GiB"));
        }
    }
}

pub(crate) fn encode(mut sequence: u8, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(payload.len() + HEADER_LEN);
    let last = payload
        .len()
        .is_multiple_of(MAX_PACKET_LEN)
        .then_some(&[][..]);
    for part in payload.chunks(MAX_PACKET_LEN).chain(last) {
        bytes.put_uint_le(part.len() as u64, 3);
        bytes.push(sequence);
        bytes.extend_from_slice(part);
        sequence = sequence.wrapping_add(1);
    }
    bytes
}

/// Waits for the next message. Returns its payload, and the sequence number of the answer.
pub(crate) async fn read(socket: &mut BufferedSocket) -> io::Result<(Vec<u8>, u8)> {
    loop {
        if let Some(message) = first(&socket.buffer)? {
            let wire_len = message.wire_len;
            let read = (message.payload.into_owned(), message.next_sequence);
            socket.buffer.advance(wire_len);
            return Ok(read);
        }
        if socket.fill().await? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the connection was closed",
            ));
        }
    }
}

pub(crate) fn query(sql: &str) -> Vec<u8> {
    [&[command::QUERY], sql.as_bytes()].concat()
}

pub(crate) fn ok(status: StatusFlags) -> Vec<u8> {
    [&[OK, 0, 0][..], &status.bits().to_le_bytes(), &[0, 0]].concat()
}

/// Builds an error with the SQLSTATE that the server has for `number`. Drivers and frameworks use
/// either to decide whether they retry.
pub(crate) fn error(number: u16, message: &str) -> Vec<u8> {
    let state = match number {
        1213 => "#40001",
        1040 => "#08004",
        1045 => "#28000",
        1047 | 1053 => "#08S01",
        1048 | 1062 | 1451 | 1452 | 4025 => "#23000",
        _ => "#HY000",
    };
    [
        &[ERROR][..],
        &number.to_le_bytes(),
        state.as_bytes(),
        message.as_bytes(),
    ]
    .concat()
}

pub(crate) fn read_error(payload: &[u8]) -> SqlError {
    let mut fields = ParseBuf(payload.get(1..).unwrap_or_default());
    let code = fields.checked_eat_u16_le().unwrap_or_default().to_string();
    if fields.0.starts_with(b"#") {
        fields.checked_skip("#HY000".len());
    }
    SqlError {
        code,
        message: String::from_utf8_lossy(fields.0).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_continues_in_the_next_packet() {
        for (length, packets) in [(0, 1), (5, 1), (MAX_PACKET_LEN, 2), (MAX_PACKET_LEN + 1, 2)] {
            let bytes = encode(255, &vec![7; length]);
            let message = first(&bytes).unwrap().unwrap();
            assert_eq!(
                (message.payload.len(), message.wire_len),
                (length, bytes.len())
            );
            assert_eq!(message.next_sequence, packets - 1);
            assert!(first(&bytes[..bytes.len() - 1]).unwrap().is_none());
        }
    }
}
