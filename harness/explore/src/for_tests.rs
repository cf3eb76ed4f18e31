//! Builds the inputs of the explorer's decisions, so that their tests need no server and no clock.

use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_core::state::StoreKind;
use rehearsal_engine::rehearsal::{AnsweredCall, Reason, SurveyedCall};
use rehearsal_manifest::Manifest;

use crate::compare::{Comparison, Difference, DifferenceKind};
use crate::fault_kind::FaultKind;
use crate::mark::Mark;
use crate::outcome::Outcome;
use crate::point::{CrashPoint, Phase, Site, TestCase};
use crate::routine::{ProcessCalls, Routine};

/// The end of the startup in [`routine`], in milliseconds.
pub(crate) const STARTED_UP: u64 = 100;

/// Returns the moment that lies this many milliseconds after the start of the deployment.
pub(crate) fn at(millis: u64) -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    *START + Duration::from_millis(millis)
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

pub(crate) fn normalized(name: &str) -> NormalizedCall {
    NormalizedCall {
        dependency: "database".into(),
        signature: Signature::Statements(name.to_owned()),
    }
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
            began: at(millis),
        },
        answered: at(millis + 1),
        kind: ReplyKind::Data,
        is_durable: name.chars().all(char::is_uppercase),
        is_awaited: true,
        received: 0,
        settled: 0,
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
    let (mut routine, now) = (Routine::default(), idle_calls.last().unwrap().answered);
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
    }
}

/// Returns the outcome of [`test`] with a difference of each kind at its address.
pub(crate) fn outcome(fault: FaultKind, name: &str, damage: &[(DifferenceKind, &str)]) -> Outcome {
    let differences = damage.iter().map(|(kind, address)| Difference {
        address: (*address).to_owned(),
        ..difference(*kind, StoreKind::Table)
    });
    Outcome {
        mark: if damage.is_empty() {
            Mark::Survived
        } else {
            Mark::WrongState
        },
        differences: differences.collect(),
        reasons: Vec::new(),
        ..Outcome::error(&test(fault, name), &"")
    }
}

/// Returns a comparison in which one row of a table differs for each of `kinds`.
pub(crate) fn comparison(kinds: &[DifferenceKind]) -> Comparison {
    let differences = kinds.iter().map(|it| difference(*it, StoreKind::Table));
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
