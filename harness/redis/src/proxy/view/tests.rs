//! Tests for tracking list elements, and helpers for the other view tests.

mod groups;
mod sets_and_streams;

use rehearsal_core::ids::Incarnation;
use rehearsal_manifest::protocol::redis::KeyPattern;

use super::super::value::RespValue;
use super::*;

pub(super) fn worker(start: u32) -> Author {
    Author::Process(Incarnation {
        role: "worker".into(),
        instance: 1,
        start,
    })
}

pub(super) fn queue(kind: KeyKind, processing: &[&str]) -> RedisQueue {
    RedisQueue {
        kind,
        processing: processing
            .iter()
            .map(|key| KeyPattern::parse(key).unwrap())
            .collect(),
        dead_letter: None,
        unconsumed: false,
    }
}

pub(super) fn list(key: &str, processing: &[&str]) -> RedisQueue {
    let key = key.to_owned();
    queue(KeyKind::List { key }, processing)
}

struct Told {
    view: View,
    calls: u64,
}

impl Told {
    fn of(queues: &[(&str, RedisQueue)]) -> Self {
        let queues = queues
            .iter()
            .map(|(name, queue)| ((*name).to_owned(), queue.clone()));
        Self {
            view: View::new(queues.collect()),
            calls: 0,
        }
    }

    fn requested(&mut self, lines: &[&str]) -> (CallId, RedisRequest) {
        self.calls += 1;
        let commands = lines.iter().map(|line| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            Command::new(&words)
        });
        let request = RedisRequest {
            commands: commands.collect(),
            transaction: lines.len() > 1,
        };
        (CallId(self.calls), request)
    }

    fn answered(
        &self,
        by: &Author,
        (call, request): &(CallId, RedisRequest),
        answers: Vec<RespValue>,
    ) -> Vec<String> {
        let reply = RedisReply {
            answers,
            ..RedisReply::default()
        };
        let effects = self
            .view
            .answered(by, (*call, ConnectionId(self.calls)), request, &reply);
        effects.iter().map(shown).collect()
    }

    /// Sends a call, applies its results, and returns the formatted effects.
    fn does(&mut self, by: &Author, lines: &[&str], answers: Vec<RespValue>) -> Vec<String> {
        let asked = self.requested(lines);
        self.view.sending(by, asked.0, &asked.1);
        self.answered(by, &asked, answers)
    }

    fn one(&mut self, by: &Author, line: &str, answer: RespValue) -> Vec<String> {
        self.does(by, &[line], vec![answer])
    }
}

pub(super) fn shown(effect: &QueueEffect) -> String {
    match effect {
        QueueEffect::Sent(item) => format!("{} enqueued {}", item.queue, item.copy),
        QueueEffect::Delivered(item, receipt) => format!("{} delivered {receipt}", item.queue),
        QueueEffect::Deleted(_, receipt) => format!("{receipt} deleted"),
        QueueEffect::Released(receipt) => format!("{receipt} released"),
        QueueEffect::Unseen { queue, command } => format!("{command} on {queue} is untracked"),
    }
}

fn text(text: &str) -> RespValue {
    RespValue::Text(Bytes::copy_from_slice(text.as_bytes()))
}

fn pair(one: &str, other: &str) -> RespValue {
    RespValue::List(vec![text(one), text(other)])
}

fn number(number: i64) -> RespValue {
    RespValue::Integer(number)
}

fn status(text: &'static str) -> RespValue {
    RespValue::Status(Bytes::from_static(text.as_bytes()))
}

const NONE: [&str; 0] = [];

#[test]
fn what_is_popped_without_a_second_list_is_done_at_once() {
    let mut told = Told::of(&[("jobs", list("jobs", &[]))]);
    let (client, one) = (Author::Client, worker(1));
    assert_eq!(
        told.one(&client, "LPUSH jobs a b", number(2)),
        ["jobs enqueued jobs-1", "jobs enqueued jobs-2"]
    );
    let popped = told.one(&one, "BRPOP jobs 0", pair("jobs", "a"));
    assert_eq!(popped, ["jobs delivered jobs-1~1", "jobs-1~1 deleted"]);
    assert_eq!(told.one(&one, "BRPOP jobs 1", RespValue::Null), NONE);
    assert_eq!(told.one(&one, "LPUSH other a", number(1)), NONE);
}

#[test]
fn a_second_list_keeps_an_element_until_it_is_removed_there() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing:*"]))]);
    let (one, two) = (worker(1), worker(2));
    told.one(&Author::Client, "LPUSH jobs a", number(1));
    let moved = told.one(&one, "BLMOVE jobs doing:1 RIGHT LEFT 0", text("a"));
    assert_eq!(moved, ["jobs delivered jobs-1~1"]);
    // The worker crashes. Its successor returns the element and receives it again.
    assert_eq!(told.view.orphaned("jobs-1~1"), Orphan::Stays);
    let back = told.one(&two, "LMOVE doing:1 jobs RIGHT LEFT", text("a"));
    assert_eq!(back, ["jobs-1~1 released"]);
    assert_eq!(
        told.one(&two, "RPOPLPUSH jobs doing:2", text("a")),
        ["jobs delivered jobs-1~2"]
    );
    assert_eq!(
        told.one(&two, "LREM doing:2 1 a", number(1)),
        ["jobs-1~2 deleted"]
    );
    assert_eq!(told.one(&two, "LREM doing:2 1 a", number(0)), NONE);
}

#[test]
fn pushed_back_in_one_transaction_or_after_a_death_it_is_the_same_element() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing"]))]);
    let (one, two) = (worker(1), worker(2));
    told.one(&Author::Client, "LPUSH jobs a", number(1));
    told.one(&one, "LMOVE jobs doing RIGHT LEFT", text("a"));
    let atomic = ["LREM doing 1 a", "RPUSH jobs a"];
    let back = told.does(&two, &atomic, vec![number(1), number(1)]);
    assert_eq!(back, ["jobs-1~1 released"]);
    told.one(&one, "LMOVE jobs doing RIGHT LEFT", text("a"));
    // While the owner is alive, a push by another worker creates a new element.
    assert_eq!(
        told.one(&two, "RPUSH jobs a", number(1)),
        ["jobs enqueued jobs-2"]
    );
    told.view.orphaned("jobs-1~2");
    assert_eq!(
        told.one(&two, "RPUSH jobs a", number(1)),
        ["jobs-1~2 released"]
    );
    assert_eq!(told.one(&two, "LREM doing 1 a", number(1)), NONE);
}

#[test]
fn a_pop_may_be_answered_before_the_push() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing"]))]);
    let asked = told.requested(&["LPUSH jobs a"]);
    told.view.sending(&Author::Client, asked.0, &asked.1);
    let popped = told.one(&worker(1), "RPOPLPUSH jobs doing", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-1~1"]);
    assert_eq!(
        told.answered(&Author::Client, &asked, vec![number(1)]),
        ["jobs enqueued jobs-1"]
    );
    assert_eq!(
        told.one(&worker(1), "LREM doing 0 a", number(1)),
        ["jobs-1~1 deleted"]
    );
}

#[test]
fn a_pop_may_be_answered_before_the_move_that_gave_the_element_back() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing:*"]))]);
    let (one, two, reaper) = (worker(1), worker(2), Author::Client);
    told.one(&Author::Client, "LPUSH jobs a", number(1));
    told.one(&one, "RPOPLPUSH jobs doing:1", text("a"));
    told.view.orphaned("jobs-1~1");
    let asked = told.requested(&["LMOVE doing:1 jobs RIGHT LEFT"]);
    told.view.sending(&reaper, asked.0, &asked.1);
    let popped = told.one(&two, "BRPOPLPUSH jobs doing:2 1", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-1~2"]);
    assert_eq!(told.answered(&reaper, &asked, vec![text("a")]), NONE);
    let removed = told.one(&two, "LREM doing:2 1 a", number(1));
    assert_eq!(removed, ["jobs-1~2 deleted"]);
    assert_eq!(told.view.waiting(&list("jobs", &[])), 0);
}

#[test]
fn a_pop_may_be_answered_before_the_move_from_another_queue() {
    let queues = [
        ("first", list("first", &[])),
        ("jobs", list("jobs", &["doing"])),
    ];
    let mut told = Told::of(&queues);
    told.one(&Author::Client, "LPUSH first a", number(1));
    let asked = told.requested(&["RPOPLPUSH first jobs"]);
    told.view.sending(&worker(1), asked.0, &asked.1);
    let popped = told.one(&worker(2), "BLMOVE jobs doing LEFT LEFT 1", text("a"));
    assert_eq!(popped, ["jobs delivered first-1~1"]);
    let passed_on = told.answered(&worker(1), &asked, vec![text("a")]);
    assert_eq!(passed_on, ["jobs enqueued first-1"]);
    assert_eq!(told.view.waiting(&queues[0].1), 0);
}

#[test]
fn what_was_moved_may_be_taken_away_before_the_move_is_answered() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing"]))]);
    told.one(&Author::Client, "LPUSH jobs a", number(1));
    let asked = told.requested(&["BLMOVE jobs doing LEFT LEFT 1"]);
    told.view.sending(&worker(1), asked.0, &asked.1);
    let back = told.one(&worker(2), "LMOVE doing jobs RIGHT LEFT", text("a"));
    assert_eq!(back, NONE);
    assert_eq!(told.view.waiting(&list("jobs", &[])), 1);
    let popped = told.one(&worker(2), "LMOVE jobs doing LEFT LEFT", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-1~2"]);
    let late = told.answered(&worker(1), &asked, vec![text("a")]);
    assert_eq!(late, ["jobs delivered jobs-1~1", "jobs-1~1 released"]);
    let removed = told.one(&worker(2), "LREM doing 1 a", number(1));
    assert_eq!(removed, ["jobs-1~2 deleted"]);
}

#[test]
fn a_push_that_failed_pushed_nothing() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing"]))]);
    let failed = RespValue::Error(Bytes::from_static(b"OOM"));
    assert_eq!(told.one(&Author::Client, "LPUSH jobs a", failed), NONE);
    told.one(&Author::Client, "LPUSH jobs a", number(1));
    let popped = told.one(&worker(1), "RPOPLPUSH jobs doing", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-2~1"]);
}

#[test]
fn what_is_popped_and_kept_elsewhere_afterwards_is_lost_in_between() {
    let mut told = Told::of(&[("jobs", list("jobs", &["unacked"]))]);
    let body = r#"{"tag":"0190-ab","n":1}"#;
    let (one, two) = (worker(1), worker(2));
    for _ in 0..2 {
        told.one(&Author::Client, &format!("LPUSH jobs {body}"), number(1));
    }
    assert_eq!(
        told.one(&one, "BRPOP jobs 0", pair("jobs", body)),
        ["jobs delivered jobs-1~1"]
    );
    assert_eq!(told.one(&one, "HSET unacked 0190-ab kept", number(1)), NONE);
    assert_eq!(
        told.one(&one, "HDEL unacked 0190-ab", number(1)),
        ["jobs-1~1 deleted"]
    );
    told.one(&two, "BRPOP jobs 0", pair("jobs", body));
    assert!(matches!(told.view.orphaned("jobs-2~1"), Orphan::Lost(_)));
}

#[test]
fn who_asks_for_more_on_the_same_connection_has_kept_nothing() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing"]))]);
    let one = worker(1);
    told.one(&Author::Client, "LPUSH jobs a", number(1));
    told.one(&one, "RPOP jobs", text("a"));
    let connection = ConnectionId(told.calls);
    let (call, request) = told.requested(&["BRPOP jobs 1"]);
    let reply = RedisReply {
        answers: vec![RespValue::Null],
        ..RedisReply::default()
    };
    let effects = told
        .view
        .answered(&one, (call, connection), &request, &reply);
    let effects: Vec<String> = effects.iter().map(shown).collect();
    assert_eq!(effects, ["jobs-1~1 deleted"]);
}

#[test]
fn an_element_at_two_places_is_done_when_it_has_left_both() {
    let mut told = Told::of(&[("jobs", list("jobs", &["jobs:between", "wip"]))]);
    let one = worker(1);
    told.one(&Author::Client, "RPUSH jobs job-17", number(1));
    told.one(&one, "LMOVE jobs jobs:between LEFT RIGHT", text("job-17"));
    let begun = ["ZADD wip 9 job-17:try-1", "LREM jobs:between 1 job-17"];
    assert_eq!(told.does(&one, &begun, vec![number(1), number(1)]), NONE);
    assert_eq!(
        told.one(&one, "ZREM wip job-17:try-1", number(1)),
        ["jobs-1~1 deleted"]
    );
}

#[test]
fn what_no_wire_tells_is_said() {
    let mut told = Told::of(&[("jobs", list("jobs", &["doing"]))]);
    let one = worker(1);
    assert_eq!(
        told.one(&one, "EVALSHA abc 1 jobs", number(1)),
        ["EVALSHA on jobs is untracked"]
    );
    assert_eq!(
        told.one(&one, "LTRIM doing 0 1", status("OK")),
        ["LTRIM on jobs is untracked"]
    );
    assert_eq!(
        told.one(&one, "FLUSHALL", status("OK")),
        ["FLUSHALL on jobs is untracked"]
    );
    assert_eq!(told.one(&one, "EVALSHA abc 1 other", number(1)), NONE);
    assert_eq!(told.one(&one, "EXPIRE jobs 5", number(1)), NONE);
    assert_eq!(
        told.one(&one, "LRANGE jobs 0 -1", RespValue::List(Vec::new())),
        NONE
    );
}

#[test]
fn what_comes_back_with_a_mark_is_the_same_element() {
    let mut told = Told::of(&[("jobs", list("jobs", &["kept"]))]);
    let (one, two) = (worker(1), worker(2));
    told.one(&one, "BRPOP jobs 0", pair("jobs", "{tag1}"));
    told.one(&one, "HSET kept tag1 [{tag1}]", number(1));
    let restore = ["HDEL kept tag1", "RPUSH jobs {tag1,again}"];
    assert_eq!(
        told.does(&two, &restore, vec![number(1); 2]),
        ["jobs-1~1 released"]
    );
    let popped = told.one(&two, "BRPOP jobs 0", pair("jobs", "{tag1,again}"));
    assert_eq!(popped, ["jobs delivered jobs-1~2"]);
}
