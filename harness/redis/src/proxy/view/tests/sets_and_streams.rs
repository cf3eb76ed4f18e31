//! Tests for tracking sorted set members and stream entries.

use super::*;

#[test]
fn member_moves_from_delay_set_to_list() {
    let later = queue(
        KeyKind::Sorted {
            key: "later".to_owned(),
            claim: None,
        },
        &[],
    );
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing"])), ("later", later)]);
    let first = worker(1);
    assert_eq!(
        fixture.run(&Caller::Client, "ZADD later 5 a", number(1)),
        ["later enqueued later-1"]
    );
    assert_eq!(
        fixture.run(&Caller::Client, "ZADD later 6 a", number(0)),
        NONE
    );
    let moved = fixture.transaction(
        &first,
        &["ZREM later a", "LPUSH jobs a"],
        vec![number(1), number(1)],
    );
    assert_eq!(moved, ["jobs enqueued later-1"]);
    assert_eq!(
        fixture.run(&first, "RPOPLPUSH jobs doing", text("a")),
        ["jobs delivered later-1~1"]
    );
    // If a worker removes a member and does not push it anywhere, the member counts as delivered
    // and immediately deleted.
    fixture.run(&Caller::Client, "ZADD later 5 b", number(1));
    let taken = fixture.run(&first, "ZREM later b", number(1));
    assert_eq!(taken, ["later delivered later-2~1", "later-2~1 deleted"]);
}

#[test]
fn claimed_member_stays_until_removed() {
    let claim = Some(KeyPattern::parse("in-progress:{job}").unwrap());
    let key = "arq:queue".to_owned();
    let mut fixture = Fixture::new(&[("jobs", queue(KeyKind::Sorted { key, claim }, &[]))]);
    let first = worker(1);
    let second = worker(2);
    fixture.transaction(
        &Caller::Client,
        &["PSETEX job:j1 9 x", "ZADD arq:queue 5 j1"],
        vec![status("OK"), number(1)],
    );
    let claimed = fixture.run(&first, "PSETEX in-progress:j1 9 1", status("OK"));
    assert_eq!(claimed, ["arq:queue delivered arq:queue-1~1"]);
    let OrphanAction::RunCommand(args) = fixture.view.handle_orphan("arq:queue-1~1") else {
        panic!()
    };
    assert_eq!(args, ["DEL", "in-progress:j1"]);
    assert_eq!(
        fixture.run(&second, "PSETEX in-progress:j1 9 1", status("OK")),
        ["arq:queue delivered arq:queue-1~2"]
    );
    assert_eq!(
        fixture.run(&second, "DEL in-progress:j1", number(1)),
        ["arq:queue-1~2 released"]
    );
    fixture.run(&second, "PSETEX in-progress:j1 9 1", status("OK"));
    let done = ["DEL in-progress:j1", "ZREM arq:queue j1"];
    assert_eq!(
        fixture.transaction(&second, &done, vec![number(1), number(1)]),
        ["arq:queue-1~3 deleted"]
    );
}

#[test]
fn stream_entry_is_pending_until_acknowledged() {
    let kind = KeyKind::Stream {
        key: "s".to_owned(),
        group: "g".to_owned(),
    };
    let mut fixture = Fixture::new(&[("events", queue(kind, &[]))]);
    let first = worker(1);
    let second = worker(2);
    assert_eq!(
        fixture.run(&Caller::Client, "XADD s * job a", text("1-0")),
        ["s/g enqueued s/g/1-0"]
    );
    let entry = RespValue::List(vec![text("1-0"), pair("job", "a")]);
    let read = RespValue::List(vec![RespValue::List(vec![
        text("s"),
        RespValue::List(vec![entry.clone()]),
    ])]);
    let line = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";
    assert_eq!(
        fixture.run(&first, line, read.clone()),
        ["s/g delivered s/g/1-0~1"]
    );
    assert_eq!(
        fixture.run(&first, "XREADGROUP GROUP other c STREAMS s >", read),
        NONE
    );
    let OrphanAction::RunCommand(args) = fixture.view.handle_orphan("s/g/1-0~1") else {
        panic!()
    };
    assert_eq!(args[..6], ["XCLAIM", "s", "g", "c", "0", "1-0"]);
    let claimed = RespValue::List(vec![
        text("0-0"),
        RespValue::List(vec![entry]),
        RespValue::List(Vec::new()),
    ]);
    assert_eq!(
        fixture.run(&second, "XAUTOCLAIM s g d 0 0", claimed),
        ["s/g delivered s/g/1-0~2"]
    );
    assert_eq!(fixture.run(&second, "XACK s other 1-0", number(1)), NONE);
    assert_eq!(
        fixture.run(&second, "XACK s g 1-0", number(1)),
        ["s/g/1-0~2 deleted"]
    );
}

#[test]
fn removes_members_by_score_range() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["wip"]))]);
    let first = worker(1);
    for job in ["job-1", "job-2"] {
        fixture.run(&Caller::Client, &format!("RPUSH jobs {job}"), number(1));
        fixture.run(&first, "LPOP jobs", text(job));
    }
    fixture.run(&first, "ZADD wip 10 job-1 20 job-2", number(2));
    fixture.run(&first, "ZADD wip XX 30 job-2", number(0));
    let cleaned = fixture.run(&first, "ZREMRANGEBYSCORE wip -inf (30", number(1));
    assert_eq!(cleaned, ["jobs-1~1 deleted"]);
    let cleaned = fixture.run(&first, "ZREMRANGEBYSCORE wip 0 30", number(1));
    assert_eq!(cleaned, ["jobs-2~1 deleted"]);
}
