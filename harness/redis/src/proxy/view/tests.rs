//! Tests for tracking list elements. The tests for other Redis types also use these helpers.

mod groups;
mod sets_and_streams;

use rehearsal_core::ids::Incarnation;
use rehearsal_manifest::protocol::redis::KeyPattern;

use super::super::value::RespValue;
use super::*;

pub(super) fn worker(start: u32) -> Caller {
    Caller::Process(Incarnation {
        role: "worker".into(),
        instance: 1,
        start,
    })
}

pub(super) fn queue(kind: KeyKind, processing: &[&str]) -> RedisQueue {
    RedisQueue {
        other_lists: Vec::new(),
        expire: None,
        expires_on_exit: false,
        recurring: None,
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

struct Fixture {
    view: QueueView,
    calls: u64,
}

impl Fixture {
    fn new(queues: &[(&str, RedisQueue)]) -> Self {
        let queues = queues
            .iter()
            .map(|(name, queue)| ((*name).to_owned(), queue.clone()));
        Self {
            view: QueueView::new(queues.collect()),
            calls: 0,
        }
    }

    fn build_request(&mut self, lines: &[&str]) -> (CallId, RedisRequest) {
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

    fn reply(
        &self,
        caller: &Caller,
        (call, request): &(CallId, RedisRequest),
        results: Vec<RespValue>,
    ) -> Vec<String> {
        let reply = RedisReply {
            results,
            ..RedisReply::default()
        };
        let effects = self.view.on_reply(
            CallOrigin {
                caller,
                call: *call,
                connection: ConnectionId(self.calls),
            },
            request,
            &reply,
        );
        effects.iter().map(format_effect).collect()
    }

    /// Simulates a call whose commands return `results`, and describes the changes to the queues.
    fn transaction(
        &mut self,
        caller: &Caller,
        lines: &[&str],
        results: Vec<RespValue>,
    ) -> Vec<String> {
        let pending = self.build_request(lines);
        self.view.on_send(caller, pending.0, &pending.1);
        self.reply(caller, &pending, results)
    }

    fn run(&mut self, caller: &Caller, line: &str, result: RespValue) -> Vec<String> {
        self.transaction(caller, &[line], vec![result])
    }
}

pub(super) fn format_effect(effect: &QueueEffect) -> String {
    match effect {
        QueueEffect::Sent(item) => format!("{} enqueued {}", item.queue, item.message_id),
        QueueEffect::Delivered(item, receipt) => format!("{} delivered {receipt}", item.queue),
        QueueEffect::Deleted(_, receipt) => format!("{receipt} deleted"),
        QueueEffect::Released(receipt) => format!("{receipt} released"),
        QueueEffect::Unobservable { queue, command } => {
            format!("{command} on {queue} is untracked")
        }
    }
}

fn text(text: &str) -> RespValue {
    RespValue::Text(Bytes::copy_from_slice(text.as_bytes()))
}

fn pair(left: &str, right: &str) -> RespValue {
    RespValue::List(vec![text(left), text(right)])
}

fn number(number: i64) -> RespValue {
    RespValue::Integer(number)
}

fn status(text: &'static str) -> RespValue {
    RespValue::Status(Bytes::from_static(text.as_bytes()))
}

const NONE: [&str; 0] = [];

#[test]
fn pop_without_processing_key_finishes_element() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &[]))]);
    let client = Caller::Client;
    let first = worker(1);
    assert_eq!(
        fixture.run(&client, "LPUSH jobs a b", number(2)),
        ["jobs enqueued jobs-1", "jobs enqueued jobs-2"]
    );
    let popped = fixture.run(&first, "BRPOP jobs 0", pair("jobs", "a"));
    assert_eq!(popped, ["jobs delivered jobs-1~1", "jobs-1~1 deleted"]);
    assert_eq!(fixture.run(&first, "BRPOP jobs 1", RespValue::Null), NONE);
    assert_eq!(fixture.run(&first, "LPUSH other a", number(1)), NONE);
}

#[test]
fn processing_list_holds_element_until_removed() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing:*"]))]);
    let first = worker(1);
    let second = worker(2);
    fixture.run(&Caller::Client, "LPUSH jobs a", number(1));
    let moved = fixture.run(&first, "BLMOVE jobs doing:1 RIGHT LEFT 0", text("a"));
    assert_eq!(moved, ["jobs delivered jobs-1~1"]);
    // The worker crashes. The restarted worker requeues the element and receives it again.
    assert_eq!(fixture.view.handle_orphan("jobs-1~1"), OrphanAction::Leave);
    let back = fixture.run(&second, "LMOVE doing:1 jobs RIGHT LEFT", text("a"));
    assert_eq!(back, ["jobs-1~1 released"]);
    assert_eq!(
        fixture.run(&second, "RPOPLPUSH jobs doing:2", text("a")),
        ["jobs delivered jobs-1~2"]
    );
    assert_eq!(
        fixture.run(&second, "LREM doing:2 1 a", number(1)),
        ["jobs-1~2 deleted"]
    );
    assert_eq!(fixture.run(&second, "LREM doing:2 1 a", number(0)), NONE);
}

#[test]
fn push_back_preserves_element_identity() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing"]))]);
    let first = worker(1);
    let second = worker(2);
    fixture.run(&Caller::Client, "LPUSH jobs a", number(1));
    fixture.run(&first, "LMOVE jobs doing RIGHT LEFT", text("a"));
    let atomic = ["LREM doing 1 a", "RPUSH jobs a"];
    let back = fixture.transaction(&second, &atomic, vec![number(1), number(1)]);
    assert_eq!(back, ["jobs-1~1 released"]);
    fixture.run(&first, "LMOVE jobs doing RIGHT LEFT", text("a"));
    // While the first worker is alive, a push by another worker creates a new element.
    assert_eq!(
        fixture.run(&second, "RPUSH jobs a", number(1)),
        ["jobs enqueued jobs-2"]
    );
    fixture.view.handle_orphan("jobs-1~2");
    assert_eq!(
        fixture.run(&second, "RPUSH jobs a", number(1)),
        ["jobs-1~2 released"]
    );
    assert_eq!(fixture.run(&second, "LREM doing 1 a", number(1)), NONE);
}

#[test]
fn pop_reply_overtakes_push() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing"]))]);
    let pending = fixture.build_request(&["LPUSH jobs a"]);
    fixture.view.on_send(&Caller::Client, pending.0, &pending.1);
    let popped = fixture.run(&worker(1), "RPOPLPUSH jobs doing", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-1~1"]);
    assert_eq!(
        fixture.reply(&Caller::Client, &pending, vec![number(1)]),
        ["jobs enqueued jobs-1"]
    );
    assert_eq!(
        fixture.run(&worker(1), "LREM doing 0 a", number(1)),
        ["jobs-1~1 deleted"]
    );
}

#[test]
fn pop_that_finishes_its_element_overtakes_push() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &[]))]);
    let pending = fixture.build_request(&["LPUSH jobs a"]);
    fixture.view.on_send(&Caller::Client, pending.0, &pending.1);
    fixture.run(&worker(1), "RPOP jobs", text("a"));
    assert_eq!(
        fixture.reply(&Caller::Client, &pending, vec![number(1)]),
        ["jobs enqueued jobs-1"]
    );
}

#[test]
fn pop_reply_overtakes_requeue() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing:*"]))]);
    let first = worker(1);
    let second = worker(2);
    let reaper = Caller::Client;
    fixture.run(&Caller::Client, "LPUSH jobs a", number(1));
    fixture.run(&first, "RPOPLPUSH jobs doing:1", text("a"));
    fixture.view.handle_orphan("jobs-1~1");
    let pending = fixture.build_request(&["LMOVE doing:1 jobs RIGHT LEFT"]);
    fixture.view.on_send(&reaper, pending.0, &pending.1);
    let popped = fixture.run(&second, "BRPOPLPUSH jobs doing:2 1", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-1~2"]);
    assert_eq!(fixture.reply(&reaper, &pending, vec![text("a")]), NONE);
    let removed = fixture.run(&second, "LREM doing:2 1 a", number(1));
    assert_eq!(removed, ["jobs-1~2 deleted"]);
    assert_eq!(fixture.view.waiting(&list("jobs", &[])), 0);
}

#[test]
fn pop_reply_overtakes_move_between_queues() {
    let queues = [
        ("first", list("first", &[])),
        ("jobs", list("jobs", &["doing"])),
    ];
    let mut fixture = Fixture::new(&queues);
    fixture.run(&Caller::Client, "LPUSH first a", number(1));
    let pending = fixture.build_request(&["RPOPLPUSH first jobs"]);
    fixture.view.on_send(&worker(1), pending.0, &pending.1);
    let popped = fixture.run(&worker(2), "BLMOVE jobs doing LEFT LEFT 1", text("a"));
    assert_eq!(popped, ["jobs delivered first-1~1"]);
    let passed_on = fixture.reply(&worker(1), &pending, vec![text("a")]);
    assert_eq!(passed_on, ["jobs enqueued first-1"]);
    assert_eq!(fixture.view.waiting(&queues[0].1), 0);
}

#[test]
fn requeue_reply_overtakes_delivery() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing"]))]);
    fixture.run(&Caller::Client, "LPUSH jobs a", number(1));
    let pending = fixture.build_request(&["BLMOVE jobs doing LEFT LEFT 1"]);
    fixture.view.on_send(&worker(1), pending.0, &pending.1);
    let back = fixture.run(&worker(2), "LMOVE doing jobs RIGHT LEFT", text("a"));
    assert_eq!(back, NONE);
    assert_eq!(fixture.view.waiting(&list("jobs", &[])), 1);
    let popped = fixture.run(&worker(2), "LMOVE jobs doing LEFT LEFT", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-1~2"]);
    let late = fixture.reply(&worker(1), &pending, vec![text("a")]);
    assert_eq!(late, ["jobs delivered jobs-1~1", "jobs-1~1 released"]);
    let removed = fixture.run(&worker(2), "LREM doing 1 a", number(1));
    assert_eq!(removed, ["jobs-1~2 deleted"]);
}

#[test]
fn failed_push_has_no_effect() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing"]))]);
    let failed = RespValue::Error(Bytes::from_static(b"OOM"));
    assert_eq!(fixture.run(&Caller::Client, "LPUSH jobs a", failed), NONE);
    fixture.run(&Caller::Client, "LPUSH jobs a", number(1));
    let popped = fixture.run(&worker(1), "RPOPLPUSH jobs doing", text("a"));
    assert_eq!(popped, ["jobs delivered jobs-2~1"]);
}

#[test]
fn crash_between_pop_and_store_loses_element() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["unacked"]))]);
    let body = r#"{"tag":"0190-ab","n":1}"#;
    let first = worker(1);
    let second = worker(2);
    for _ in 0..2 {
        fixture.run(&Caller::Client, &format!("LPUSH jobs {body}"), number(1));
    }
    assert_eq!(
        fixture.run(&first, "BRPOP jobs 0", pair("jobs", body)),
        ["jobs delivered jobs-1~1"]
    );
    assert_eq!(
        fixture.run(&first, "HSET unacked 0190-ab kept", number(1)),
        NONE
    );
    assert_eq!(
        fixture.run(&first, "HDEL unacked 0190-ab", number(1)),
        ["jobs-1~1 deleted"]
    );
    fixture.run(&second, "BRPOP jobs 0", pair("jobs", body));
    assert!(matches!(
        fixture.view.handle_orphan("jobs-2~1"),
        OrphanAction::Lost(_)
    ));
}

#[test]
fn next_receive_finishes_unstored_element() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing"]))]);
    let first = worker(1);
    fixture.run(&Caller::Client, "LPUSH jobs a", number(1));
    fixture.run(&first, "RPOP jobs", text("a"));
    let connection = ConnectionId(fixture.calls);
    let (call, request) = fixture.build_request(&["BRPOP jobs 1"]);
    let reply = RedisReply {
        results: vec![RespValue::Null],
        ..RedisReply::default()
    };
    let effects = fixture.view.on_reply(
        CallOrigin {
            caller: &first,
            call,
            connection,
        },
        &request,
        &reply,
    );
    let effects: Vec<String> = effects.iter().map(format_effect).collect();
    assert_eq!(effects, ["jobs-1~1 deleted"]);
}

#[test]
fn element_finishes_after_leaving_all_keys() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["jobs:between", "wip"]))]);
    let first = worker(1);
    fixture.run(&Caller::Client, "RPUSH jobs job-17", number(1));
    fixture.run(&first, "LMOVE jobs jobs:between LEFT RIGHT", text("job-17"));
    let start = ["ZADD wip 9 job-17:try-1", "LREM jobs:between 1 job-17"];
    assert_eq!(
        fixture.transaction(&first, &start, vec![number(1), number(1)]),
        NONE
    );
    assert_eq!(
        fixture.run(&first, "ZREM wip job-17:try-1", number(1)),
        ["jobs-1~1 deleted"]
    );
}

#[test]
fn reports_untracked_commands() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["doing"]))]);
    let first = worker(1);
    assert_eq!(
        fixture.run(&first, "EVALSHA abc 1 jobs", number(1)),
        ["EVALSHA on jobs is untracked"]
    );
    assert_eq!(
        fixture.run(&first, "LTRIM doing 0 1", status("OK")),
        ["LTRIM on jobs is untracked"]
    );
    assert_eq!(
        fixture.run(&first, "FLUSHALL", status("OK")),
        ["FLUSHALL on jobs is untracked"]
    );
    assert_eq!(fixture.run(&first, "EVALSHA abc 1 other", number(1)), NONE);
    assert_eq!(fixture.run(&first, "EXPIRE jobs 5", number(1)), NONE);
    assert_eq!(
        fixture.run(&first, "LRANGE jobs 0 -1", RespValue::List(Vec::new())),
        NONE
    );
}

#[test]
fn modified_requeue_preserves_element_identity() {
    let mut fixture = Fixture::new(&[("jobs", list("jobs", &["kept"]))]);
    let first = worker(1);
    let second = worker(2);
    fixture.run(&first, "BRPOP jobs 0", pair("jobs", "{tag1}"));
    fixture.run(&first, "HSET kept tag1 [{tag1}]", number(1));
    let restore = ["HDEL kept tag1", "RPUSH jobs {tag1,again}"];
    assert_eq!(
        fixture.transaction(&second, &restore, vec![number(1); 2]),
        ["jobs-1~1 released"]
    );
    let popped = fixture.run(&second, "BRPOP jobs 0", pair("jobs", "{tag1,again}"));
    assert_eq!(popped, ["jobs delivered jobs-1~2"]);
}

#[test]
fn a_requeued_element_is_delivered_again() {
    let queue = RedisQueue {
        expire: Some(String::new()),
        ..list("jobs", &["busy"])
    };
    let mut fixture = Fixture::new(&[("jobs", queue)]);
    let take = |fixture: &mut Fixture| {
        fixture.run(
            &Caller::Client,
            "RPOPLPUSH jobs busy",
            RespValue::Text("7".into()),
        )
    };
    take(&mut fixture);
    assert!(fixture.view.requeue("jobs-1~1", true).is_none());
    let declined = fixture.view.requeue("jobs-1~1", false).unwrap();
    fixture.view.cancel_requeue(declined);
    assert!(fixture.view.requeue("jobs-1~1", false).is_some());
    assert!(fixture.view.requeue("jobs-1~1", false).is_none());
    assert_eq!(take(&mut fixture), ["jobs delivered jobs-1~2"]);
}

#[test]
fn a_requeued_element_may_return_with_another_count() {
    let queue = RedisQueue {
        expire: Some(String::new()),
        ..list("jobs", &["busy"])
    };
    let mut fixture = Fixture::new(&[("jobs", queue.clone())]);
    let [first, second] = [0, 1].map(|count| format!(r#"{{"id":"5fa3be71c09d","tries":{count}}}"#));
    fixture.run(&worker(1), "RPOPLPUSH jobs busy", text(&first));
    fixture.view.requeue("jobs-1~1", false).unwrap();
    let taken = fixture.run(&worker(2), "RPOPLPUSH jobs busy", text(&second));
    assert_eq!(taken, ["jobs delivered jobs-1~2"]);
    assert_eq!(fixture.view.waiting(&queue), 0);
}

#[test]
fn expiry_on_exit_names_the_key_of_the_dead_worker() {
    let queue = RedisQueue {
        expire: Some(String::new()),
        expires_on_exit: true,
        ..list("jobs", &["busy:*"])
    };
    let mut fixture = Fixture::new(&[("jobs", queue)]);
    fixture.run(&worker(1), "RPOPLPUSH jobs busy:a", text("7"));
    assert_eq!(
        fixture.view.requeue("jobs-1~1", true).unwrap().arguments,
        ["7", "busy:a", "7"]
    );
}
