//! Tests for tracking the reply to a round trip.

use bytes::{BufMut as _, BytesMut};
use proptest::prelude::*;

use super::super::segment::Segmenter;
use super::*;

fn segments(mut bytes: BytesMut) -> Vec<Segment> {
    let mut segmenter = Segmenter::default();
    std::iter::from_fn(|| segmenter.next_segment(&mut bytes).unwrap()).collect()
}

fn query(sql: &str) -> Segment {
    let mut bytes = BytesMut::new();
    frame::put(&mut bytes, b'Q', |body| frame::put_text(body, sql));
    segments(bytes).remove(0)
}

/// Feeds server frames to a round trip.
fn feed(round_trip: &mut RoundTrip, session: &mut PgSession, frames: &[(u8, &[u8])]) -> Progress {
    frames.iter().fold(Progress::More, |_, (tag, body)| {
        round_trip.on_frame(*tag, body, session).unwrap()
    })
}

#[test]
fn reply_ends_at_ready_for_query_not_at_error() {
    let mut session = PgSession::default();
    let mut round_trip = RoundTrip::begin(&query("insert"), &mut session).unwrap();
    let error = b"SERROR\0C23505\0Mtaken\0\0";
    assert_eq!(
        feed(&mut round_trip, &mut session, &[(b'E', error)]),
        Progress::More
    );
    assert!(!round_trip.is_complete());
    assert_eq!(
        feed(&mut round_trip, &mut session, &[(b'Z', b"I")]),
        Progress::Complete
    );
    let reply = round_trip.reply();
    assert_eq!(reply.error.unwrap().code, "23505");
    assert!(reply.durable.is_empty());
}

#[test]
fn command_tag_alone_is_not_durable() {
    let mut session = PgSession::default();
    let mut round_trip = RoundTrip::begin(&query("insert"), &mut session).unwrap();
    feed(&mut round_trip, &mut session, &[(b'C', b"INSERT 0 1\0")]);
    assert!(round_trip.reply().durable.is_empty());
    feed(&mut round_trip, &mut session, &[(b'Z', b"I")]);
    assert_eq!(round_trip.reply().durable[0].sql, "insert".into());
}

#[test]
fn splitting_respects_backslash_escapes() {
    let mut session = PgSession::default();
    session.on_parameter_status(b"standard_conforming_strings\0off\0");
    let round_trip = RoundTrip::begin(&query(r"select '\';'"), &mut session).unwrap();
    assert_eq!(round_trip.executions().count(), 1);
}

proptest! {
    #[test]
    fn arbitrary_replies_do_not_panic(
        frames in prop::collection::vec(
            (
                prop::sample::select(b"123ACDEGHIKNSTVZcdnst".to_vec()),
                prop::collection::vec(any::<u8>(), 0..12),
            ),
            0..20,
        ),
        simple: bool,
    ) {
        let mut bytes = BytesMut::new();
        if simple {
            frame::put(&mut bytes, b'Q', |body| frame::put_text(body, "begin; a; commit; b"));
        } else {
            for (tag, body) in [
                (b'P', &b"s\0commit\0\0\0"[..]),
                (b'D', b"Ss\0"),
                (b'B', b"\0s\0\0\0\0\0\0\0"),
                (b'E', b"\0\0\0\0\0"),
                (b'S', b""),
            ] {
                frame::put(&mut bytes, tag, |into| into.put_slice(body));
            }
        }
        let mut session = PgSession::default();
        let segment = segments(bytes).remove(0);
        let mut round_trip = RoundTrip::begin(&segment, &mut session).unwrap();
        for (tag, body) in &frames {
            if matches!(round_trip.on_frame(*tag, body, &mut session), Ok(Progress::Complete)) {
                break;
            }
        }
        let _ = round_trip.reply();
    }
}
