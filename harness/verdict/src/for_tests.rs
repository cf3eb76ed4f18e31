//! Builds the inputs of the explorer's decisions, so that their tests need no server and no clock.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::catalog::{Catalog, CatalogRow};
use rehearsal_core::evidence::{AnsweredCall, Moment, Reason, SurveyedCall};
use rehearsal_core::footprint::Footprint;
use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_core::normalized::{Facts, NormalizedCall, Signature};
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::Manifest;

use crate::compare::{Change, Comparison, Difference, DifferenceKind, Direction, Expectation};
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Event, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::Outcome;
use crate::model::point::{CrashPoint, Phase, Site, TestCase};
use crate::model::routine::{ProcessCalls, Routine};

/// The end of the startup in [`routine`], in milliseconds.
pub(crate) const STARTED_UP: u64 = 100;

/// Returns the moment that lies this many milliseconds after the start of the deployment.
pub(crate) fn at(millis: u64) -> Moment {
    Moment::default() + Duration::from_millis(millis)
}

/// Returns a manifest with a `worker`, followed by `more_processes`. It watches for 2 s, and its
/// time limit is 10 s.
pub(crate) fn manifest(more_processes: &str) -> Manifest {
    let text = format!(
        r#"
version: 1
name: shop
dependencies:
  database: {{ protocol: postgres, provide: embedded }}
  queue: {{ protocol: sqs, provide: embedded, queues: {{ orders: {{}} }} }}
messages:
  submit: {{ queue: queue/orders, body: {{ id: "${{message.key}}" }} }}
limits: {{ observe: 2s, idle: 10s }}
processes:
  worker:
    command: [worker, "${{database.url}}", "${{queue.url}}"]
    consumes: queue/orders
  {more_processes}
"#
    );
    Manifest::parse(Path::new("rehearsal.yaml"), &text).unwrap()
}

pub(crate) fn worker(instance: u32, start: u32) -> Incarnation {
    Incarnation {
        role: "worker".into(),
        instance,
        start,
    }
}

fn is_redis_command(name: &str) -> bool {
    ["DEL ", "GET ", "INCR ", "SET ", "SETEX "]
        .iter()
        .any(|start| name.starts_with(start))
}

/// Returns the call with this name. See [`kind_of`] for the names that are not SQL.
pub(crate) fn normalized(name: &str) -> NormalizedCall {
    let (dependency, signature) = if let Some((method, path)) = name.split_once(" /") {
        let method = method.to_owned();
        let path = format!("/{path}");
        ("partner", Signature::Request { method, path })
    } else if is_redis_command(name) {
        ("redis", Signature::Commands(vec![name.to_owned()]))
    } else {
        let dependency = match name {
            "receive" | "take" | "ack" | "send" => "queue",
            "lock" | "INCR" | "EXPIRE" | "HSET" => "redis",
            _ => "database",
        };
        (dependency, Signature::Statements(name.to_owned()))
    };
    let facts = match (&signature, dependency) {
        (Signature::Request { method, path }, _) if method == "GET" => {
            Footprint::reading([path.clone()]).into()
        }
        (Signature::Request { path, .. }, _) => Footprint::writing([path.clone()]).into(),
        (Signature::Commands(_), _) => {
            let keys = name.split(' ').skip(1).map(str::to_owned);
            match name.split(' ').next() {
                Some("GET") => Footprint::reading(keys).into(),
                Some("SETEX") => Facts::of_cache_write(Footprint::writing(keys)),
                _ => Footprint::writing(keys).into(),
            }
        }
        (_, "database") => catalog().examine(name),
        _ => Footprint::default().into(),
    };
    NormalizedCall {
        dependency: dependency.into(),
        signature,
        facts,
    }
}

/// Returns a catalog with three ways to hide the table `a`, and some functions with unknown code.
fn catalog() -> Catalog {
    let hiding = [
        ["view", "view_of_a", "", "", "select from a"],
        ["insert", "copy", "feeds_a", "", "select add_to_a ()"],
        ["routine", "add_to_a", "", "", "insert into a"],
    ];
    let unknown = ["courier_fetch", "courier_finish", "repair", "setup"];
    let rows = hiding
        .into_iter()
        .chain(unknown.map(|name| ["routine", name, "", "", ""]));
    rows.map(|row| CatalogRow::from(row.map(str::to_owned)))
        .collect()
}

fn kind_of(name: &str) -> CallKind {
    match name.split(' ').next().unwrap() {
        "receive" => CallKind::Receive,
        "take" => CallKind::Take,
        "ack" => CallKind::Acknowledge,
        "send" => CallKind::Enqueue,
        "POST" => CallKind::Request,
        "PUT" => CallKind::IdempotentRequest,
        "lock" => CallKind::Lock,
        "select" | "GET" if !name.contains('/') => CallKind::Read,
        _ => CallKind::Write,
    }
}

/// Returns the flow of a worker that makes these calls, which are separated by commas.
pub(crate) fn flow(names: &str) -> Flow {
    let calls = names.split(", ").map(|name| FlowCall {
        names_message: false,
        is_awaited: true,
        process: "worker".into(),
        call: normalized(name),
        reply: ReplyKind::Data,
        kind: kind_of(name),
        source: None,
        missing_line: None,
        job: None,
        partition: None,
    });
    Flow {
        calls: calls.collect(),
        databases: ["database".into()].into(),
        ..Flow::default()
    }
}

/// Like [`flow`], for a worker with librdkafka. Every other call than Kafka's is a write.
pub(crate) fn kafka_flow(names: &str) -> Flow {
    let mut flow = flow(names);
    for (call, name) in flow.calls.iter_mut().zip(names.split(", ")) {
        call.kind = match name {
            "Fetch" => CallKind::Receive,
            "Produce" => CallKind::Enqueue,
            "OffsetCommit" => CallKind::Acknowledge,
            _ => CallKind::Write,
        };
        let used = rehearsal_core::call::PartitionUse {
            topic: "payments".into(),
            partition: 0,
            group: (name != "Produce").then(|| "billing".into()),
            client: Some("librdkafka".into()),
        };
        call.partition = (call.kind != CallKind::Write).then(|| Box::new(used));
    }
    flow
}

/// Returns these calls as the events of the worker's start with the number `start`.
pub(crate) fn events(names: &str, start: u32) -> Vec<Event> {
    let names = names.split(", ").filter(|name| !name.is_empty());
    let events = names.map(|name| Event::Call {
        by: worker(1, start),
        call: normalized(name),
        kind: kind_of(name),
    });
    events.collect()
}

/// Lets these calls follow the fault of `outcome`.
pub(crate) fn then_calls(mut outcome: Outcome, names: &str) -> Outcome {
    let by = worker(1, 1);
    outcome.sequence = [vec![Event::Fault { by, part: 0 }], events(names, 2)].concat();
    outcome
}

/// Returns a call of the first worker that begins at `millis` and finds data 1 ms later. A call
/// whose name is in upper case is durable.
pub(crate) fn call(name: &str, millis: u64) -> AnsweredCall {
    AnsweredCall {
        call: SurveyedCall {
            id: CallId(millis),
            incarnation: worker(1, 1),
            normalized: Arc::new(normalized(name)),
            values: [0; 2],
            takes_permanent_lock: false,
            names_message: false,
            began: at(millis),
        },
        answered: at(millis + 1),
        kind: ReplyKind::Data,
        is_durable: is_redis_command(name) && !name.starts_with("GET ")
            || name.chars().all(char::is_uppercase),
        is_awaited: true,
        wrote: false,
        is_in_transaction: false,
        conflict: None,
        is_from_child: false,
        sent: 0,
        received: 0,
        settled: 0,
        job: None,
        partition: None,
    }
}

/// Returns a poll that finds nothing.
pub(crate) fn poll(millis: u64) -> AnsweredCall {
    AnsweredCall {
        kind: ReplyKind::Empty,
        ..call("poll", millis)
    }
}

/// Returns a poll that receives a message.
pub(crate) fn receive(millis: u64) -> AnsweredCall {
    AnsweredCall {
        kind: ReplyKind::Messages,
        is_durable: true,
        received: 1,
        ..poll(millis)
    }
}

/// Returns the call that deletes a message.
pub(crate) fn delete(millis: u64) -> AnsweredCall {
    AnsweredCall {
        kind: ReplyKind::Messages,
        settled: 1,
        ..call("DELETE", millis)
    }
}

pub(crate) fn by(process: Incarnation, mut call: AnsweredCall) -> AnsweredCall {
    call.call.incarnation = process;
    call
}

/// Returns the record of a process that started at 0 ms.
pub(crate) fn process(calls: &[AnsweredCall]) -> ProcessCalls {
    let mut process = ProcessCalls::new(at(0));
    for call in calls {
        process.record_answered(call);
    }
    process
}

/// Learns the routine of the worker just after the last of its `idle_calls`.
pub(crate) fn routine_of(idle_calls: &[AnsweredCall]) -> Routine {
    let mut routine = Routine::default();
    let now = idle_calls.last().unwrap().answered;
    routine.learn(&"worker".into(), &process(idle_calls), at(STARTED_UP), now);
    routine
}

/// Returns the routine of a worker that runs `SETUP` at 10 ms, and polls every 500 ms from 50 ms on.
pub(crate) fn routine() -> Routine {
    routine_of(&[call("SETUP", 10), poll(50), poll(550), poll(1050)])
}

/// Returns a test that injects `fault` before the worker's call `name`.
pub(crate) fn test(fault: FaultKind, name: &str) -> TestCase {
    let point = CrashPoint {
        process: "worker".into(),
        call: normalized(name),
        reply: None,
        nth: 1,
        phase: Phase::Work,
    };
    TestCase {
        fault,
        location: point.location(&[]),
        site: Site::Call(point),
        kind: None,
        against: None,
        in_one_process: false,
        races_its_job: false,
        races_its_twin: false,
        awaits_acknowledgment: false,
        merged: Vec::new(),
        equivalents: Vec::new(),
        messages: 1,
        every: false,
        then: None,
    }
}

pub(crate) fn difference(kind: DifferenceKind, store_kind: StoreKind) -> Difference {
    Difference {
        kind,
        store_kind,
        store: "orders".to_owned(),
        address: "orders".to_owned(),
        record: String::new(),
        changes: Vec::new(),
        ignore: Vec::new(),
        extra: None,
        content: crate::compare::Content::default(),
    }
}

/// Like [`test`], but injects the fault after the call.
pub(crate) fn after(fault: FaultKind, name: &str) -> TestCase {
    with_point(test(fault, name), |point| {
        point.reply = Some(ReplyKind::Data);
    })
}

/// Moves `test` to a later occurrence of its call.
pub(crate) fn nth(test: TestCase, nth: u32) -> TestCase {
    with_point(test, |point| point.nth = nth)
}

fn with_point(mut test: TestCase, change: impl FnOnce(&mut CrashPoint)) -> TestCase {
    if let Site::Call(point) = &mut test.site {
        change(point);
        test.location = point.location(&[]);
    }
    test
}

/// Returns a difference at `address`, which is a table, `partner/PATH` or `redis/KEY`.
pub(crate) fn damaged(kind: DifferenceKind, address: &str) -> Difference {
    let store = address.split('/').next().unwrap();
    let store_kind = match store {
        "partner" => StoreKind::Requests,
        "redis" => StoreKind::Keys,
        _ => StoreKind::Table,
    };
    Difference {
        store: store.to_owned(),
        address: address.to_owned(),
        ..difference(kind, store_kind)
    }
}

/// Returns a row of `table` whose column `status` has the wrong `value`.
pub(crate) fn status(table: &str, value: &str) -> Difference {
    Difference {
        changes: vec![Change {
            path: "status".to_owned(),
            expected: Expectation::Value("done".into()),
            actual: Some(value.into()),
            seconds_from_now: None,
            direction: Direction::Unknown,
            amount: 1,
        }],
        ..damaged(DifferenceKind::Changed, table)
    }
}

/// Returns the outcome of [`test`] with a difference of each kind at its address.
pub(crate) fn outcome(fault: FaultKind, name: &str, damage: &[(DifferenceKind, &str)]) -> Outcome {
    failed(test(fault, name), damage)
}

/// Returns an outcome with a difference of each kind at its address. Without any, it has survived.
pub(crate) fn failed(test: TestCase, damage: &[(DifferenceKind, &str)]) -> Outcome {
    let differences = damage.iter().map(|(kind, address)| damaged(*kind, address));
    let blank = Outcome::error(&test, &"");
    Outcome {
        mark: if damage.is_empty() {
            Mark::Survived
        } else {
            Mark::WrongState
        },
        differences: differences.collect(),
        reasons: Vec::new(),
        test,
        ..blank
    }
}

/// Returns a comparison in which one row of a table differs for each of `kinds`.
pub(crate) fn comparison(kinds: &[DifferenceKind]) -> Comparison {
    let differences = kinds.iter().map(|kind| difference(*kind, StoreKind::Table));
    Comparison {
        differences: differences.collect(),
        ..Comparison::default()
    }
}

/// Returns the pending work of the queue `queue/orders`.
pub(crate) fn queue(visible: i64, delayed: i64) -> Reason {
    Reason::Queue {
        dependency: "queue".into(),
        queue: "orders".to_owned(),
        visible,
        in_flight: 0,
        delayed,
        slow_recovery: None,
    }
}
