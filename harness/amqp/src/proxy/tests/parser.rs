//! Randomized tests for the frame parser.

use bytes::{Bytes, BytesMut};
use rand::prelude::*;

use super::super::field::{Writer, get};
use super::super::frame::{self, AmqpCommand, CommandParser, HEARTBEAT, MalformedAmqp};
use super::super::message::AmqpMessage;
use super::super::method::id;

/// Returns the number of test cases. The environment variable `PROPTEST_CASES` overrides the
/// default.
fn case_count() -> usize {
    let configured = std::env::var("PROPTEST_CASES").ok();
    configured.map_or(100_000, |count| count.parse().unwrap())
}

fn noise(random: &mut StdRng, max_len: usize) -> Vec<u8> {
    // Use mostly small byte values. The parser reads them as short lengths, so it gets further into
    // the input before it fails.
    let likely = b"\0\0\0\0\0\0\x01\x02\x05AFSVtl\xCE";
    let mut bytes = vec![0_u8; random.random_range(0..max_len)];
    random.fill(&mut bytes[..]);
    bytes
        .iter()
        .map(|byte| likely[usize::from(*byte) % likely.len()])
        .collect()
}

/// Returns the frames of a random command.
fn command(random: &mut StdRng) -> Vec<u8> {
    let id = match random.random_range(0..8) {
        0 => return HEARTBEAT.to_vec(),
        1 => id::PUBLISH,
        2 => id::DELIVER,
        _ => (
            random.random_range(1..7) * 10,
            random.random_range(1..13) * 10 + random.random_range(0..2),
        ),
    };
    let channel = random.random_range(0..3);
    let mut frames = frame::method(channel, id, |fields| fields.raw(&noise(random, 24))).to_vec();
    if [id::PUBLISH, id::DELIVER, id::RETURN, id::GET_OK].contains(&id) {
        let properties = Writer::default()
            .u16(random.random::<u16>() & 0x3FFF)
            .long_string(&noise(random, 16));
        let size = [0, 1, 50, 9000][random.random_range(0..4)];
        let message = AmqpMessage::new(&properties.0, vec![0xCE; size].into());
        frames.extend_from_slice(&frame::content(channel, &message));
    }
    frames
}

fn read(
    mut input: &[u8],
    mut split: impl FnMut(usize) -> usize,
) -> Result<Vec<AmqpCommand>, MalformedAmqp> {
    let mut commands = CommandParser::default();
    let mut buffer = BytesMut::new();
    let mut found = Vec::new();
    while !input.is_empty() {
        let (part, rest) = input.split_at(split(input.len()));
        input = rest;
        buffer.extend_from_slice(part);
        while let Some(command) = commands.next(&mut buffer)? {
            found.push(command);
        }
    }
    Ok(found)
}

#[test]
fn split_input_preserves_command_bytes() {
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..case_count() {
        let sent = [command(&mut random), command(&mut random)];
        let found = read(&sent.concat(), |left| random.random_range(1..=left)).unwrap();
        let found: Vec<Bytes> = found.into_iter().map(|command| command.bytes).collect();
        assert_eq!(found, sent);
    }
}

#[test]
fn corrupt_input_parses_the_same_when_split() {
    let mut random = StdRng::seed_from_u64(2);
    let mut rejected = 0;
    for _ in 0..case_count() {
        let mut input = command(&mut random);
        let position = random.random_range(0..input.len().min(80));
        input[position] = random.random();
        let whole = read(&input, |left| left);
        assert_eq!(read(&input, |left| random.random_range(1..=left)), whole);
        rejected += usize::from(whole.is_err());
    }
    assert!(rejected > 0 && rejected < case_count(), "{rejected}");
}

#[test]
fn parses_interleaved_channels() {
    let publish = |channel| frame::method(channel, id::PUBLISH, |fields| fields.u32(0).u8(0));
    let content = |channel, body| frame::content(channel, &AmqpMessage::json(body));
    let input = [publish(1), publish(2), content(2, "b"), content(1, "a")].concat();
    let found = read(&input, |_| 1).unwrap();
    assert_eq!(found[0].bytes, [publish(2), content(2, "b")].concat());
    assert_eq!(found[1].message.as_ref().unwrap().body, "a");
    assert_eq!(read(&content(1, "a"), |_| 1), Err(MalformedAmqp::Order));
}

#[test]
fn fingerprint_ignores_broker_headers() {
    let with = |headers| {
        let properties = Writer::default().u16(0x2080).table(headers).name("seven");
        AmqpMessage::new(&properties.0, "body".into())
    };
    let sent = with(&[("a", "1"), ("b", "2")]);
    assert_eq!(get(&sent.fields, "message_id").as_deref(), Some("seven"));
    assert_eq!(
        sent.fingerprint(),
        with(&[("b", "2"), ("x-death", ""), ("a", "1")]).fingerprint()
    );
    assert_ne!(
        sent.fingerprint(),
        with(&[("a", "2"), ("b", "2")]).fingerprint()
    );
}
