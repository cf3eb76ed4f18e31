//! Tests for tracking sorted set members and stream entries.

use super::*;

#[test]
fn a_member_moves_from_a_set_of_delays_to_a_list() {
    let later = queue(
        KeyKind::Sorted {
            key: "later".to_owned(),
            claim: None,
        },
        &[],
    );
    let mut told = Told::of(&[("jobs", list("jobs", &["doing"])), ("later", later)]);
    let one = worker(1);
    assert_eq!(
        told.one(&Author::Client, "ZADD later 5 a", number(1)),
        ["later enqueued later-1"]
    );
    assert_eq!(told.one(&Author::Client, "ZADD later 6 a", number(0)), NONE);
    let moved = told.does(
        &one,
        &["ZREM later a", "LPUSH jobs a"],
        vec![number(1), number(1)],
    );
    assert_eq!(moved, ["jobs enqueued later-1"]);
    assert_eq!(
        told.one(&one, "RPOPLPUSH jobs doing", text("a")),
        ["jobs delivered later-1~1"]
    );
    // A member that is only removed is not stored in any key.
    told.one(&Author::Client, "ZADD later 5 b", number(1));
    let taken = told.one(&one, "ZREM later b", number(1));
    assert_eq!(taken, ["later delivered later-2~1", "later-2~1 deleted"]);
}

#[test]
fn a_claimed_member_stays_in_its_set_until_it_is_done() {
    let claim = Some(KeyPattern::parse("in-progress:{job}").unwrap());
    let key = "arq:queue".to_owned();
    let mut told = Told::of(&[("jobs", queue(KeyKind::Sorted { key, claim }, &[]))]);
    let (one, two) = (worker(1), worker(2));
    told.does(
        &Author::Client,
        &["PSETEX job:j1 9 x", "ZADD arq:queue 5 j1"],
        vec![status("OK"), number(1)],
    );
    let claimed = told.one(&one, "PSETEX in-progress:j1 9 1", status("OK"));
    assert_eq!(claimed, ["arq:queue delivered arq:queue-1~1"]);
    let Orphan::Ask(words) = told.view.orphaned("arq:queue-1~1") else {
        panic!()
    };
    assert_eq!(words, ["DEL", "in-progress:j1"]);
    assert_eq!(
        told.one(&two, "PSETEX in-progress:j1 9 1", status("OK")),
        ["arq:queue delivered arq:queue-1~2"]
    );
    assert_eq!(
        told.one(&two, "DEL in-progress:j1", number(1)),
        ["arq:queue-1~2 released"]
    );
    told.one(&two, "PSETEX in-progress:j1 9 1", status("OK"));
    let done = ["DEL in-progress:j1", "ZREM arq:queue j1"];
    assert_eq!(
        told.does(&two, &done, vec![number(1), number(1)]),
        ["arq:queue-1~3 deleted"]
    );
}

#[test]
fn an_entry_is_a_group_s_until_it_is_acknowledged() {
    let kind = KeyKind::Stream {
        key: "s".to_owned(),
        group: "g".to_owned(),
    };
    let mut told = Told::of(&[("events", queue(kind, &[]))]);
    let (one, two) = (worker(1), worker(2));
    assert_eq!(
        told.one(&Author::Client, "XADD s * job a", text("1-0")),
        ["s/g enqueued s/g/1-0"]
    );
    let entry = RespValue::List(vec![text("1-0"), pair("job", "a")]);
    let read = RespValue::List(vec![RespValue::List(vec![
        text("s"),
        RespValue::List(vec![entry.clone()]),
    ])]);
    let line = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";
    assert_eq!(told.one(&one, line, read.clone()), ["s/g delivered s/g/1-0~1"]);
    assert_eq!(
        told.one(&one, "XREADGROUP GROUP other c STREAMS s >", read),
        NONE
    );
    let Orphan::Ask(words) = told.view.orphaned("s/g/1-0~1") else {
        panic!()
    };
    assert_eq!(words[..6], ["XCLAIM", "s", "g", "c", "0", "1-0"]);
    let claimed = RespValue::List(vec![
        text("0-0"),
        RespValue::List(vec![entry]),
        RespValue::List(Vec::new()),
    ]);
    assert_eq!(
        told.one(&two, "XAUTOCLAIM s g d 0 0", claimed),
        ["s/g delivered s/g/1-0~2"]
    );
    assert_eq!(told.one(&two, "XACK s other 1-0", number(1)), NONE);
    assert_eq!(
        told.one(&two, "XACK s g 1-0", number(1)),
        ["s/g/1-0~2 deleted"]
    );
}

#[test]
fn a_range_of_scores_takes_its_members_away() {
    let mut told = Told::of(&[("jobs", list("jobs", &["wip"]))]);
    let one = worker(1);
    for job in ["job-1", "job-2"] {
        told.one(&Author::Client, &format!("RPUSH jobs {job}"), number(1));
        told.one(&one, "LPOP jobs", text(job));
    }
    told.one(&one, "ZADD wip 10 job-1 20 job-2", number(2));
    told.one(&one, "ZADD wip XX 30 job-2", number(0));
    let cleaned = told.one(&one, "ZREMRANGEBYSCORE wip -inf (30", number(1));
    assert_eq!(cleaned, ["jobs-1~1 deleted"]);
    let cleaned = told.one(&one, "ZREMRANGEBYSCORE wip 0 30", number(1));
    assert_eq!(cleaned, ["jobs-2~1 deleted"]);
}
