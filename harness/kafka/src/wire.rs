//! Kafka's framing: a length of four bytes, a header and a body.

use std::fmt::Display;

use bytes::{Buf as _, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};
use rehearsal_proxy::intercept::socket::{BufferedSocket, close_reason};

/// The broker's default `socket.request.max.bytes`.
pub(crate) const MAX_FRAME_LEN: usize = 100 * 1024 * 1024;
const LENGTH_LEN: usize = 4;

/// The reason why a connection cannot go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    #[error("{0}")]
    Closed(String),
    #[error("invalid Kafka frame: {0}")]
    Malformed(String),
    /// A real broker may accept this, so the system is not to blame.
    #[error("{0}; see docs/reference/kafka.md")]
    Unsupported(String),
}

impl WireError {
    pub(crate) fn closed(reason: impl Display) -> Self {
        Self::Closed(reason.to_string())
    }

    pub(crate) fn malformed(reason: impl Display) -> Self {
        Self::Malformed(reason.to_string())
    }
}

/// Converts text to one of the protocol's name types.
pub(crate) fn name<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from(text.to_owned()).into()
}

/// Removes the first frame from `buffer` if it is complete, and returns it without its length.
fn split_frame(buffer: &mut BytesMut) -> Result<Option<Bytes>, WireError> {
    let Some(length) = buffer.first_chunk() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if length > MAX_FRAME_LEN {
        return Err(WireError::Malformed(format!(
            "{length} bytes exceed the limit of {MAX_FRAME_LEN}"
        )));
    }
    if buffer.len() < LENGTH_LEN + length {
        return Ok(None);
    }
    buffer.advance(LENGTH_LEN);
    Ok(Some(buffer.split_to(length).freeze()))
}

/// Reads the next frame from `peer`. This function is cancel safe.
pub(crate) async fn read_frame(
    socket: &mut BufferedSocket,
    peer: &str,
) -> Result<Bytes, WireError> {
    loop {
        if let Some(frame) = split_frame(&mut socket.buffer)? {
            return Ok(frame);
        }
        if let Some(reason) = close_reason(socket.fill().await) {
            return Err(WireError::Closed(format!("the {peer} {reason}")));
        }
    }
}

fn encode<B: Encodable + HeaderVersion>(
    header: &impl Encodable,
    body: &B,
    version: i16,
) -> Result<Bytes, WireError> {
    let mut frame = BytesMut::zeroed(LENGTH_LEN);
    header
        .encode(&mut frame, B::header_version(version))
        .map_err(WireError::malformed)?;
    body.encode(&mut frame, version)
        .map_err(WireError::malformed)?;
    let length = u32::try_from(frame.len() - LENGTH_LEN).map_err(WireError::malformed)?;
    frame[..LENGTH_LEN].copy_from_slice(&length.to_be_bytes());
    Ok(frame.freeze())
}

pub(crate) fn encode_request(
    header: &RequestHeader,
    body: &(impl Encodable + HeaderVersion),
) -> Result<Bytes, WireError> {
    encode(header, body, header.request_api_version)
}

pub(crate) fn encode_response(
    request: &RequestHeader,
    body: &(impl Encodable + HeaderVersion),
) -> Result<Bytes, WireError> {
    let header = ResponseHeader::default().with_correlation_id(request.correlation_id);
    encode(&header, body, request.request_api_version)
}

pub(crate) fn decode_response<B: Decodable + HeaderVersion>(
    request: &RequestHeader,
    mut frame: Bytes,
) -> Result<B, WireError> {
    let version = request.request_api_version;
    ResponseHeader::decode(&mut frame, B::header_version(version)).map_err(WireError::malformed)?;
    B::decode(&mut frame, version).map_err(WireError::malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_is_returned_only_when_it_is_complete() {
        let mut buffer = BytesMut::from(&b"\0\0\0\x02a"[..]);
        assert_eq!(split_frame(&mut buffer).unwrap(), None);
        buffer.extend_from_slice(b"bc");
        assert_eq!(split_frame(&mut buffer).unwrap().unwrap(), "ab");
        assert_eq!(buffer, "c");
    }

    #[test]
    fn huge_frame_is_refused_before_it_arrives() {
        let mut buffer = BytesMut::from(&b"GET / HTTP/1.1"[..]);
        assert!(matches!(
            split_frame(&mut buffer),
            Err(WireError::Malformed(_))
        ));
    }
}
