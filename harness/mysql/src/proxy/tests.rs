//! Tests of the session with scripted responses. The acceptance tests use real servers.

use std::sync::atomic::Ordering;

use mysql_common::constants::{CapabilityFlags, StatusFlags};
use rand::prelude::*;
use rehearsal_proxy::call::ProtocolResponse as _;
use rehearsal_sql::{Bind, SqlReply};

use super::Shared;
use super::greeting::Hello;
use super::session::Session;
use crate::packet::{self, command};

const AUTOCOMMIT: StatusFlags = StatusFlags::SERVER_STATUS_AUTOCOMMIT;
const OPEN: StatusFlags = StatusFlags::SERVER_STATUS_IN_TRANS;
const NONE: StatusFlags = StatusFlags::empty();

fn shared() -> Shared {
    Shared::new(rehearsal_proxy::dependency::Login::default().into())
}

/// Runs a statement that affects one row, or fails. `status` has the flags after it.
fn run(session: &mut Session, sql: &str, status: StatusFlags, fails: bool) -> SqlReply {
    let mut exchange = session.own(sql);
    let mut ok = packet::ok(status);
    ok[1] = 1;
    exchange
        .response
        .push(&if fails { packet::error(1, "") } else { ok })
        .unwrap();
    session.finish(exchange, Some(status)).0
}

fn in_transaction(shared: &Shared) -> Session {
    let mut session = Session::new(shared, NONE, true, None);
    assert!(
        run(&mut session, "insert into a values (1)", OPEN, false)
            .durable
            .is_empty()
    );
    session
}

#[test]
fn an_open_transaction_becomes_durable_with_or_without_commit() {
    for (sql, status, fails, is_durable) in [
        ("commit", NONE, false, true),
        ("rollback", NONE, false, false),
        ("begin", OPEN, false, true),
        ("start transaction", OPEN, false, true),
        ("SET autocommit=1", AUTOCOMMIT, false, true),
        (
            "/* x */ create table if not exists b (c int)",
            NONE,
            false,
            true,
        ),
        ("lock tables a write", OPEN, false, true),
        ("drop table missing", NONE, true, true),
        ("create tabel b", OPEN, true, false),
        ("create temporary table b (c int)", OPEN, false, false),
        // A deadlock, and a duplicate key.
        ("update a set b = 1", NONE, true, false),
        ("insert into a values (1)", OPEN, true, false),
    ] {
        let reply = run(&mut in_transaction(&shared()), sql, status, fails);
        assert_eq!(
            reply
                .durable
                .first()
                .is_some_and(|statement| statement.row_count == Some(1)),
            is_durable,
            "{sql}"
        );
    }
}

#[test]
fn a_commit_after_a_failed_statement_keeps_the_rest() {
    let mut session = in_transaction(&shared());
    run(&mut session, "insert into a values (1)", OPEN, true);
    assert_eq!(run(&mut session, "commit", NONE, false).durable.len(), 1);
}

#[test]
fn a_call_whose_effect_the_flags_hide_is_in_doubt() {
    let shared = shared();
    let may_write = |sql| run(&mut in_transaction(&shared), sql, OPEN, false).may_have_written();
    assert_eq!(
        [
            "call pay(1)",
            "xa commit 'a'",
            "execute pay",
            "select 1; update a set b = 1"
        ]
        .map(may_write),
        [true; 4]
    );
    assert!(!may_write("update a set b = 1"));
    may_write("create table b (c int) engine = MyISAM");
    assert!(shared.has_other_engines.load(Ordering::Relaxed));
    assert!(may_write("update a set b = 1") && !may_write("select 1"));
}

#[test]
fn the_count_of_an_upsert_does_not_prove_a_write() {
    let mut session = Session::new(&shared(), AUTOCOMMIT, true, None);
    let reply = run(
        &mut session,
        "insert into a values (1) on duplicate key update b = b",
        AUTOCOMMIT,
        false,
    );
    assert_eq!(reply.durable[0].row_count, None);
}

/// Returns a session in which statement 1 has two parameters.
fn with_statement() -> Session {
    let mut session = Session::new(&shared(), AUTOCOMMIT, false, Some("own".to_owned()));
    let mut exchange = session
        .begin([&[command::PREPARE][..], b"insert into a values (?, ?)"].concat())
        .unwrap();
    assert!(session.request(&exchange).is_none());
    exchange
        .response
        .push(&[0, 1, 0, 0, 0, 0, 0, 2, 0])
        .unwrap();
    session.finish(exchange, None);
    session.reads_rows = true;
    session
}

#[test]
fn parameter_types_are_remembered_and_reach_the_server_after_a_rejection() {
    let execute = |types: &[u8]| {
        [
            &[command::EXECUTE, 1, 0, 0, 0, 0, 1, 0, 0, 0, 0],
            types,
            b"\xff\x02ab",
        ]
        .concat()
    };
    let with_types = execute(&[1, 1, 0, 0xfd, 0]);
    let mut session = with_statement();
    let rejected = session.begin(with_types.clone()).unwrap();
    session.withhold(&rejected);
    for expected in [with_types, execute(&[0])] {
        let exchange = session.begin(execute(&[0])).unwrap();
        let binds = &session.request(&exchange).unwrap().statements[0].binds;
        assert_eq!(*binds, ["-1", "ab"].map(|text| Bind::Text(text.to_owned())));
        assert_eq!(exchange.payload, expected);
    }
}

#[test]
fn any_database_is_the_rehearsal_s() {
    assert_eq!(
        with_statement().own("USE `shop`").payload,
        packet::query("use `own`")
    );
}

/// `PROPTEST_CASES` overrides the number of inputs.
#[test]
fn no_input_panics() {
    let count = std::env::var("PROPTEST_CASES").map_or(20_000, |cases| cases.parse().unwrap());
    let parts: Vec<&[u8]> = b"\0|\0\0\0|\x01|\x02|\x03|\x04|\x07|\x08|\x0b|\x0c|\x11|\xfb|\xfc|\xfd|\xfe|\xff|\x03def|'|\"|`|\\|?|;|(|/*!|*/|#|-- |x| |insert |set |begin|call |\xc3".split(|byte| *byte == b'|').collect();
    let mut random = StdRng::seed_from_u64(1);
    let mut session = with_statement();
    for _ in 0..count {
        let mut noise = |start: &[&[u8]]| {
            let mut bytes = start.choose(&mut random).unwrap().to_vec();
            (0..random.random_range(0..16))
                .for_each(|_| bytes.extend(*parts.choose(&mut random).unwrap()));
            bytes
        };
        let command = noise(&[
            b"",
            b"\x03",
            b"\x16",
            b"\x17\x01\0\0\0\0\x01\0\0\0\0\x01",
            b"\x18\x01\0\0\0",
        ]);
        let _ = packet::first(&command);
        Hello::parse(&noise(&[&[0xff; 32], &[0x0a; 32]]), CapabilityFlags::all());
        let Ok(mut exchange) = session.begin(command) else {
            continue;
        };
        session.request(&exchange);
        let column = b"\x03def\0\0\0\x01a\0\x0c\0\0\0\0\0\0";
        let packets: [&[&[u8]]; 5] = [
            &[b"", b"\x01", b"\0"],
            &[b"", column],
            &[b"", b"\xfe\0\0"],
            &[b"", b"\0\0"],
            &[b"\xfe\0\0"],
        ];
        let _ = packets
            .iter()
            .try_for_each(|packet| exchange.response.push(&noise(packet)[..]));
        session.finish(exchange, None);
        if random.random_ratio(1, 50) {
            session = with_statement();
        }
    }
}
