//! Parses and builds AMQP frames, and assembles them into commands. A *command* is a method frame,
//! such as `basic.publish`, together with any header and body frames that follow it. Those frames
//! are the command's *content*.

use std::collections::hash_map::Entry;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rustc_hash::FxHashMap;

use super::field::{FieldReader, Writer};
use super::message::AmqpMessage;
use super::method::{Id, Method, id};

/// The first bytes that a client sends. A broker replies with these bytes if the client asked for
/// an unsupported version.
pub(super) const PROTOCOL_HEADER: &[u8] = b"AMQP\x00\x00\x09\x01";
/// Older spellings of the header, which `RabbitMQ` accepts and some clients still send.
pub(super) const OLDER_HEADERS: [&[u8]; 3] = [
    b"AMQP\x01\x01\x00\x09",
    b"AMQP\x01\x01\x08\x00",
    b"AMQP\x01\x01\x09\x01",
];
pub(super) const HEARTBEAT: &[u8] = &[8, 0, 0, 0, 0, 0, 0, FRAME_END];

const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
const FRAME_END: u8 = 0xCE;
/// The length of a frame header, which contains the frame's type, channel and size.
const FRAME_HEADER_LEN: usize = 7;
/// The largest message size that `RabbitMQ` can be configured to accept.
const MAX_MESSAGE_LEN: usize = 512 << 20;
/// The maximum payload length of the body frames that the harness builds. It keeps each frame
/// within 4096 bytes, a size that every broker accepts.
const MAX_BODY_FRAME_LEN: usize = 4096 - FRAME_HEADER_LEN - 1;

/// An AMQP 0-9-1 framing error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum MalformedAmqp {
    #[error("expected the AMQP 0-9-1 header, found TLS, AMQP 1.0 or another protocol")]
    ProtocolHeader,
    #[error("unknown frame type {0}")]
    FrameType(u8),
    #[error("a frame or a message is larger than 512 MiB")]
    TooLarge,
    #[error("a frame does not match its declared length")]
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
    /// The raw bytes of all frames of the command.
    pub(super) bytes: Bytes,
}

/// A command whose content is incomplete.
struct Partial {
    /// The command without its content. Its `bytes` field holds only the method frame.
    command: AmqpCommand,
    content: Option<Content>,
}

/// The content received so far, starting with the header frame.
struct Content {
    /// The declared size of the body.
    size: usize,
    properties: Bytes,
    body: Vec<u8>,
    /// All frames of the command.
    frames: Vec<u8>,
}

impl Content {
    fn new(method: &[u8], header: &Bytes) -> Result<Self, MalformedAmqp> {
        let mut payload = payload(header);
        let size = payload.take(4).and(payload.u64());
        let size = usize::try_from(size.ok_or(MalformedAmqp::Length)?).ok();
        let size = size.filter(|size| *size <= MAX_MESSAGE_LEN);
        let size = size.ok_or(MalformedAmqp::TooLarge)?;
        // Do not allocate the declared size up front, because the peer may never send that much.
        let capacity = size.min(MAX_BODY_FRAME_LEN);
        let mut frames =
            Vec::with_capacity(method.len() + header.len() + FRAME_HEADER_LEN + capacity + 1);
        frames.extend_from_slice(method);
        frames.extend_from_slice(header);
        Ok(Self {
            size,
            properties: payload.0,
            body: Vec::with_capacity(capacity),
            frames,
        })
    }
}

/// Parses the commands in one direction of a connection. Frames of different channels may be
/// interleaved.
#[derive(Default)]
pub(super) struct CommandParser {
    partial: FxHashMap<u16, Partial>,
}

impl CommandParser {
    /// Removes the next complete command from the buffer and returns it.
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
        let mut open = match self.partial.entry(channel) {
            Entry::Occupied(open) => open,
            Entry::Vacant(vacant) if frame[0] == METHOD => {
                let mut payload = payload(&frame);
                let id = payload.u16().zip(payload.u16());
                let id = id.ok_or(MalformedAmqp::Length)?;
                let command = command(id, Method::parse(id, payload), frame);
                if ![id::PUBLISH, id::RETURN, id::DELIVER, id::GET_OK].contains(&id) {
                    return Ok(Some(command));
                }
                vacant.insert(Partial {
                    command,
                    content: None,
                });
                return Ok(None);
            }
            Entry::Vacant(_) => return Err(MalformedAmqp::Order),
        };
        let Partial { command, content } = open.get_mut();
        match (frame[0], content.as_mut()) {
            (HEADER, None) => *content = Some(Content::new(&command.bytes, &frame)?),
            (BODY, Some(content)) => {
                content
                    .body
                    .extend_from_slice(&frame[FRAME_HEADER_LEN..frame.len() - 1]);
                content.frames.extend_from_slice(&frame);
            }
            _ => return Err(MalformedAmqp::Order),
        }
        let Some(content) = content.take_if(|content| content.body.len() >= content.size) else {
            return Ok(None);
        };
        let mut command = open.remove().command;
        if content.body.len() > content.size {
            return Err(MalformedAmqp::Length);
        }
        let message = AmqpMessage::new(&content.properties, content.body.into());
        command.message = Some(Arc::new(message));
        command.bytes = content.frames.into();
        Ok(Some(command))
    }
}

fn payload(frame: &Bytes) -> FieldReader {
    FieldReader(frame.slice(FRAME_HEADER_LEN..frame.len() - 1))
}

fn next_frame(buffer: &mut BytesMut) -> Result<Option<Bytes>, MalformedAmqp> {
    let Some(&[kind, _, _, size @ ..]) = buffer.first_chunk::<FRAME_HEADER_LEN>() else {
        return Ok(None);
    };
    if ![METHOD, HEADER, BODY, HEARTBEAT[0]].contains(&kind) {
        return Err(MalformedAmqp::FrameType(kind));
    }
    let size = u32::from_be_bytes(size) as usize;
    if size > MAX_MESSAGE_LEN {
        return Err(MalformedAmqp::TooLarge);
    }
    match buffer.get(FRAME_HEADER_LEN + size) {
        None => Ok(None),
        Some(&FRAME_END) => Ok(Some(buffer.split_to(FRAME_HEADER_LEN + size + 1).freeze())),
        Some(_) => Err(MalformedAmqp::Length),
    }
}

fn frame(kind: u8, channel: u16, payload: &[u8]) -> Vec<u8> {
    let frame = Writer(Vec::with_capacity(FRAME_HEADER_LEN + payload.len() + 1));
    frame
        .u8(kind)
        .u16(channel)
        .long_string(payload)
        .u8(FRAME_END)
        .0
}

/// Builds a method frame.
pub(super) fn method(channel: u16, id: Id, fields: impl FnOnce(Writer) -> Writer) -> Bytes {
    let payload = fields(Writer::default().u16(id.0).u16(id.1));
    frame(METHOD, channel, &payload.0).into()
}

/// Returns a `connection.start-ok` frame with another login. The client's properties are kept,
/// because they select features of the broker.
pub(super) fn with_login(start_ok: &Bytes, user: &str, password: &str) -> Option<Bytes> {
    let mut fields = payload(start_ok);
    let length = fields.take(4).and(fields.u32())?;
    let properties = fields.take(length.try_into().ok()?)?;
    let plain = format!("\0{user}\0{password}");
    Some(method(0, id::START_OK, |writer| {
        writer
            .long_string(&properties)
            .name("PLAIN")
            .long_string(plain.as_bytes())
            .name("en_US")
    }))
}

/// Builds the header and body frames that follow a method.
pub(super) fn content(channel: u16, message: &AmqpMessage) -> Bytes {
    let header = Writer::default().u16(id::PUBLISH.0).u16(0);
    let header = header
        .u64(message.body.len() as u64)
        .raw(&message.properties);
    let mut frames = frame(HEADER, channel, &header.0);
    for part in message.body.chunks(MAX_BODY_FRAME_LEN) {
        frames.extend(frame(BODY, channel, part));
    }
    frames.into()
}

/// Builds `channel.close`, or `connection.close` if `channel` is 0.
pub(super) fn close(channel: u16, code: u16, reason: &str) -> Bytes {
    let id = if channel == 0 {
        id::CONNECTION_CLOSE
    } else {
        id::CHANNEL_CLOSE
    };
    method(channel, id, |fields| fields.u16(code).name(reason).u32(0))
}

/// Builds `connection.open`.
pub(super) fn open(vhost: &str) -> Bytes {
    method(0, id::CONNECTION_OPEN, |fields| fields.name(vhost).u16(0))
}
