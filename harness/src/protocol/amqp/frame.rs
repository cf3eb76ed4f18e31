//! Frames, and the commands that they make up: a method with its content.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::field::{FieldReader, Writer};
use super::message::AmqpMessage;
use super::method::{Id, Method, id};

/// What a client begins with, and a broker answers to another version.
pub(super) const GREETING: &[u8] = b"AMQP\x00\x00\x09\x01";
pub(super) const HEARTBEAT: &[u8] = &[8, 0, 0, 0, 0, 0, 0, END];

const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
const END: u8 = 0xCE;
/// Type, channel and size.
const HEAD: usize = 7;
/// The largest message that `RabbitMQ` can be set to take.
const LARGEST: usize = 512 << 20;
/// Every broker takes frames of 4096 bytes.
const BODY_FRAME: usize = 4096 - HEAD - 1;

/// Bytes that are not AMQP 0-9-1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum MalformedAmqp {
    #[error("it begins with TLS or another protocol, not with AMQP 0-9-1")]
    Greeting,
    #[error("a frame has the unknown type {0}")]
    Kind(u8),
    #[error("a frame or a message is larger than 512 MiB")]
    TooLarge,
    #[error("a frame is not as long as it says")]
    Length,
    #[error("the frames of a message are out of order")]
    Order,
}

/// A method with its content, or a heartbeat.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct AmqpCommand {
    pub(super) channel: u16,
    pub(super) id: Id,
    pub(super) method: Method,
    pub(super) message: Option<Arc<AmqpMessage>>,
    /// Its frames as they came.
    pub(super) bytes: Bytes,
}

/// A command whose content is not whole yet.
struct Partial {
    command: AmqpCommand,
    bytes: BytesMut,
    /// The size of the body, and the properties.
    header: Option<(usize, Bytes)>,
    body: BytesMut,
}

/// Finds the commands in one direction of a connection. Channels may interleave their frames.
#[derive(Default)]
pub(super) struct AmqpCommands {
    partial: HashMap<u16, Partial>,
}

impl AmqpCommands {
    /// Takes the next whole command out of the buffer.
    pub(super) fn next(
        &mut self,
        buffer: &mut BytesMut,
    ) -> Result<Option<AmqpCommand>, MalformedAmqp> {
        while let Some(frame) = next_frame(buffer)? {
            if let Some(command) = self.add(frame)? {
                return Ok(Some(command));
            }
        }
        Ok(None)
    }

    fn add(&mut self, frame: Bytes) -> Result<Option<AmqpCommand>, MalformedAmqp> {
        let channel = u16::from_be_bytes([frame[1], frame[2]]);
        let mut payload = FieldReader(frame.slice(HEAD..frame.len() - 1));
        let command = |id, method, bytes| AmqpCommand {
            channel,
            id,
            method,
            message: None,
            bytes,
        };
        if frame[0] == HEARTBEAT[0] {
            return Ok(Some(command((0, 0), Method::Heartbeat, frame)));
        }
        let mut partial = match (frame[0], self.partial.remove(&channel)) {
            (METHOD, None) => {
                let id = payload
                    .u16()
                    .zip(payload.u16())
                    .ok_or(MalformedAmqp::Length)?;
                let command = command(id, Method::read(id, payload), frame.clone());
                if ![id::PUBLISH, id::RETURN, id::DELIVER, id::GET_OK].contains(&id) {
                    return Ok(Some(command));
                }
                Partial {
                    command,
                    bytes: BytesMut::new(),
                    header: None,
                    body: BytesMut::new(),
                }
            }
            (HEADER, Some(mut partial)) if partial.header.is_none() => {
                let size = payload
                    .take(4)
                    .and(payload.u64())
                    .ok_or(MalformedAmqp::Length)?;
                let size = usize::try_from(size).ok().filter(|size| *size <= LARGEST);
                partial.header = Some((size.ok_or(MalformedAmqp::TooLarge)?, payload.0));
                partial
            }
            (BODY, Some(mut partial)) if partial.header.is_some() => {
                partial.body.extend_from_slice(&payload.0);
                partial
            }
            _ => return Err(MalformedAmqp::Order),
        };
        partial.bytes.extend_from_slice(&frame);
        match &partial.header {
            Some((size, _)) if partial.body.len() > *size => Err(MalformedAmqp::Length),
            Some((size, properties)) if partial.body.len() == *size => Ok(Some(AmqpCommand {
                message: Some(Arc::new(AmqpMessage::new(
                    properties,
                    partial.body.freeze(),
                ))),
                bytes: partial.bytes.freeze(),
                ..partial.command
            })),
            _ => {
                self.partial.insert(channel, partial);
                Ok(None)
            }
        }
    }
}

fn next_frame(buffer: &mut BytesMut) -> Result<Option<Bytes>, MalformedAmqp> {
    let Some(&[kind, _, _, size @ ..]) = buffer.first_chunk::<HEAD>() else {
        return Ok(None);
    };
    if ![METHOD, HEADER, BODY, HEARTBEAT[0]].contains(&kind) {
        return Err(MalformedAmqp::Kind(kind));
    }
    let size = u32::from_be_bytes(size) as usize;
    if size > LARGEST {
        return Err(MalformedAmqp::TooLarge);
    }
    match buffer.get(HEAD + size) {
        None => Ok(None),
        Some(&END) => Ok(Some(buffer.split_to(HEAD + size + 1).freeze())),
        Some(_) => Err(MalformedAmqp::Length),
    }
}

fn frame(kind: u8, channel: u16, payload: &[u8]) -> Vec<u8> {
    let frame = Writer(Vec::with_capacity(HEAD + payload.len() + 1));
    frame.u8(kind).u16(channel).long(payload).u8(END).0
}

/// The frame of a method.
pub(super) fn method(channel: u16, id: Id, fields: impl FnOnce(Writer) -> Writer) -> Bytes {
    let payload = fields(Writer::default().u16(id.0).u16(id.1));
    frame(METHOD, channel, &payload.0).into()
}

/// The frames that carry a message behind its method.
pub(super) fn content(channel: u16, message: &AmqpMessage) -> Bytes {
    let header = Writer::default().u16(id::PUBLISH.0).u16(0);
    let header = header
        .u64(message.body.len() as u64)
        .raw(&message.properties);
    let mut frames = frame(HEADER, channel, &header.0);
    for part in message.body.chunks(BODY_FRAME) {
        frames.extend(frame(BODY, channel, part));
    }
    frames.into()
}

/// `channel.close`, or on channel 0 `connection.close`.
pub(super) fn close(channel: u16, code: u16, reason: &str) -> Bytes {
    let id = if channel == 0 {
        id::CONNECTION_CLOSE
    } else {
        id::CHANNEL_CLOSE
    };
    method(channel, id, |fields| fields.u16(code).name(reason).u32(0))
}

/// `connection.open`.
pub(super) fn open(vhost: &str) -> Bytes {
    method(0, id::CONNECTION_OPEN, |fields| fields.name(vhost).u16(0))
}
