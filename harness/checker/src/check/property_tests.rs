//! Property tests on random histories of a correct system. The histories include crashes at any
//! stage, duplicates, redeliveries, replays and interleaved messages.
//!
//! The checker must accept every such history. It must report a violation if a test removes or
//! duplicates an essential event, such as an external write.

use proptest::prelude::*;
use rehearsal_core::ids::{CallId, Caller, ConnectionId};

use super::story::{HistoryBuilder, MANIFEST, packer};
use super::{Evidence, check_history};
use crate::check::Rule;
use crate::history::{Attribution, Entry, Event, ExitCause, Text};

/// What happens after the worker, which is named `packer`, receives a queue message.
#[derive(Clone, Copy, Debug)]
enum Outcome {
    /// The packer crashes right after the receive.
    CrashAfterReceive,
    /// The packer crashes after it records the attempt.
    CrashAfterAttempt,
    /// The packer crashes after the external write.
    CrashAfterWrite,
    /// The packer crashes after the job reaches its terminal state, but before deleting the queue
    /// message.
    CrashBeforeDelete,
    Success,
    PutAside,
}

/// Describes what happens to one message in a generated history.
#[derive(Clone, Debug)]
struct Plan {
    outcomes: Vec<Outcome>,
    /// Whether the publisher crashes after sending, and so sends the message again.
    sent_twice: bool,
    /// Whether an operator replays the job if it finishes in the terminal state `put-aside`.
    replayed: bool,
}

fn plan() -> impl Strategy<Value = Plan> {
    let outcome = prop_oneof![
        Just(Outcome::CrashAfterReceive),
        Just(Outcome::CrashAfterAttempt),
        Just(Outcome::CrashAfterWrite),
        Just(Outcome::CrashBeforeDelete),
        Just(Outcome::Success),
        Just(Outcome::PutAside),
    ];
    let outcomes = prop::collection::vec(outcome, 1..5);
    (outcomes, any::<bool>(), any::<bool>()).prop_map(|(outcomes, sent_twice, replayed)| Plan {
        outcomes,
        sent_twice,
        replayed,
    })
}

/// The state of one job in a correct system.
struct Job {
    name: String,
    wrote: bool,
    finished: bool,
}

impl Job {
    /// Returns the events that a correct system produces for this plan.
    fn events(plan: &Plan, number: u64) -> Vec<Event> {
        let name = &format!("M{number}");
        let mut job = Self {
            name: name.to_owned(),
            wrote: false,
            finished: false,
        };
        let mut history = HistoryBuilder::new()
            .with_last_call_id(1_000 * number)
            .accepted(name);
        let mut ids = vec!["first"];
        if plan.sent_twice {
            ids.push("twin");
        }
        for id in &ids {
            history = history.sent(name, &job.message_id(id));
        }
        for outcome in &plan.outcomes {
            if !job.finished {
                history = job.delivery(history, *outcome, "first");
            }
        }
        if !job.finished {
            history = job.delivery(history, Outcome::Success, "first");
        }
        // The job has finished, so the packer deletes any remaining queue message without starting
        // an attempt.
        for id in ids {
            let id = job.message_id(id);
            if !is_deleted(&history, &id) {
                history = history.delivered(name, &id).deleted(name, &id);
            }
        }
        if plan.replayed && is_put_aside(&history) {
            job.finished = false;
            let again = job.message_id("again");
            history = history.reached("tried-again", name).sent(name, &again);
            history = job.delivery(history, Outcome::Success, "again");
        }
        history.events()[1..].to_vec()
    }

    fn message_id(&self, which: &str) -> String {
        format!("{which}-copy-of-{}", self.name)
    }

    fn delivery(
        &mut self,
        history: HistoryBuilder,
        outcome: Outcome,
        which: &str,
    ) -> HistoryBuilder {
        let name = self.name.clone();
        let id = self.message_id(which);
        let crash = |history: HistoryBuilder| history.exited(ExitCause::Requested, &[&name]);
        let history = history.delivered(&name, &id);
        if matches!(outcome, Outcome::CrashAfterReceive) {
            return crash(history);
        }
        let history = history.reached("tried", &name);
        match outcome {
            Outcome::CrashAfterReceive | Outcome::CrashAfterAttempt => return crash(history),
            Outcome::PutAside => {
                self.finished = true;
                return history.reached("put-aside", &name).deleted(&name, &id);
            }
            Outcome::CrashAfterWrite | Outcome::CrashBeforeDelete | Outcome::Success => {}
        }
        let history = if self.wrote {
            history
        } else {
            history.wrote(&name)
        };
        self.wrote = true;
        if matches!(outcome, Outcome::CrashAfterWrite) {
            return crash(history);
        }
        self.finished = true;
        let history = history.reached("shipped", &name);
        if matches!(outcome, Outcome::CrashBeforeDelete) {
            return crash(history);
        }
        history.deleted(&name, &id)
    }
}

fn is_deleted(history: &HistoryBuilder, id: &str) -> bool {
    history.events().iter().any(
        |event| matches!(event, Event::Deleted { message_id: Some(actual), .. } if actual == id),
    )
}

fn is_put_aside(history: &HistoryBuilder) -> bool {
    history
        .events()
        .iter()
        .any(|event| matches!(event, Event::Stage { stage, .. } if stage.as_str() == "put-aside"))
}

/// Interleaves the events of several messages. `picks` chooses which message goes next. The events
/// of each message stay in order.
fn interleave(plans: &[Plan], picks: &[prop::sample::Index]) -> HistoryBuilder {
    let mut waiting: Vec<std::vec::IntoIter<Event>> = (1..)
        .zip(plans)
        .map(|(number, plan)| Job::events(plan, number).into_iter())
        .collect();
    let mut history = HistoryBuilder::new().called(&packer(1), "ReceiveMessage orders");
    let mut picks = picks.iter().cycle();
    while !waiting.is_empty() {
        let next = picks.next().map_or(0, |pick| pick.index(waiting.len()));
        match waiting[next].next() {
            Some(event) => history = history.then(event),
            None => drop(waiting.remove(next)),
        }
    }
    history.idle()
}

/// Returns the one-based positions of the events that match the predicate.
fn positions(history: &HistoryBuilder, predicate: impl Fn(&Event) -> bool) -> Vec<usize> {
    (1..)
        .zip(history.events())
        .filter(|(_, event)| predicate(event))
        .map(|(position, _)| position)
        .collect()
}

fn is_terminal(event: &Event) -> bool {
    matches!(event, Event::Stage { stage, .. } if matches!(stage.as_str(), "shipped" | "put-aside"))
}

fn is_write(event: &Event) -> bool {
    matches!(event, Event::Performed { .. })
}

proptest! {
    #[test]
    fn accepts_correct_history(
        plans in prop::collection::vec(plan(), 1..5),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..40),
    ) {
        let history = interleave(&plans, &picks);
        let result = history.check();
        prop_assert!(result.violations.is_empty(), "{:?}", result.violations);
        prop_assert!(result.errors.is_empty());
    }

    #[test]
    fn rejects_missing_terminal_state(
        plans in prop::collection::vec(plan(), 1..5),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..40),
        which in any::<prop::sample::Index>(),
    ) {
        let history = interleave(&plans, &picks);
        let terminals = positions(&history, is_terminal);
        let broken = history.without(*which.get(&terminals));
        prop_assert!(!broken.violated_rules().is_empty());
    }

    #[test]
    fn rejects_duplicate_terminal_state(
        plans in prop::collection::vec(plan(), 1..5),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..40),
        which in any::<prop::sample::Index>(),
    ) {
        let history = interleave(&plans, &picks);
        let terminals = positions(&history, is_terminal);
        let broken = history.duplicating(*which.get(&terminals));
        prop_assert!(broken.violated_rules().contains(&Rule::DuplicateTerminalState));
    }

    #[test]
    fn rejects_duplicate_or_missing_write(
        plans in prop::collection::vec(plan(), 1..5),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..40),
        which in any::<prop::sample::Index>(),
    ) {
        let history = interleave(&plans, &picks);
        let writes = positions(&history, is_write);
        prop_assume!(!writes.is_empty());
        let position = *which.get(&writes);
        prop_assert!(history.duplicating(position).violated_rules().contains(&Rule::DuplicateWrite));
        let Event::Performed { message, .. } = &history.events()[position - 1] else { unreachable!() };
        let shipped = history.events().iter().any(|event| matches!(
            event,
            Event::Stage { stage, message: actual, .. } if stage.as_str() == "shipped" && actual == message
        ));
        if shipped {
            prop_assert!(!history.without(position).violated_rules().is_empty());
        }
    }

    #[test]
    fn rejects_missing_only_attempt(
        plans in prop::collection::vec(plan(), 1..5),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..40),
    ) {
        let history = interleave(&plans, &picks);
        let attempts_of = |name: &str| positions(&history, |event| matches!(
            event,
            Event::Stage { stage, message: Some(actual), .. } if stage.as_str() == "tried" && actual.as_str() == name
        ));
        for shipped in positions(&history, |event| matches!(event, Event::Stage { stage, .. } if stage.as_str() == "shipped")) {
            let Event::Stage { message: Some(message), .. } = &history.events()[shipped - 1] else { unreachable!() };
            if let [only] = attempts_of(message.as_str())[..] {
                prop_assert!(history.without(only).violated_rules().contains(&Rule::StageOutOfOrder));
            }
        }
    }

    #[test]
    fn compaction_preserves_result(
        plans in prop::collection::vec(plan(), 1..5),
        picks in prop::collection::vec(any::<prop::sample::Index>(), 1..40),
        which in any::<prop::sample::Index>(),
        calls in prop::collection::vec(any::<(prop::sample::Index, bool, bool)>(), 0..30),
    ) {
        let history = interleave(&plans, &picks);
        let terminals = positions(&history, is_terminal);
        for history in [history.without(*which.get(&terminals)), history] {
            let full = with_calls(&history, &calls);
            let mut kept = full.clone();
            crate::history::Compactor::default().compact(&mut kept, u64::MAX);
            let manifest = &*MANIFEST;
            let run_check = |entries: &[Entry]| check_history(Evidence { manifest, entries });
            let (all, compacted) = (run_check(&full), run_check(&kept));
            prop_assert_eq!(all.verdict, compacted.verdict);
            prop_assert_eq!(all.violations, compacted.violations);
            prop_assert_eq!(all.errors, compacted.errors);
            prop_assert_eq!(all.inconclusive, compacted.inconclusive);
        }
    }
}

/// Inserts ordinary database calls between the events. Each element of `calls` is a tuple
/// `(position, has_message, wrote)`. If `has_message` is true, the inserted call belongs to M1.
fn with_calls(history: &HistoryBuilder, calls: &[(prop::sample::Index, bool, bool)]) -> Vec<Entry> {
    let mut events = history.events().to_vec();
    for (number, (position, has_message, wrote)) in (1_000_000..).zip(calls) {
        let call = CallId(number);
        let from = position.index(events.len() - 1) + 1;
        let to = events.len();
        let replied = Event::Replied {
            transaction: None,
            call,
            summary: Text::default(),
            status: None,
            wrote: *wrote,
            deliverable: true,
            ok: true,
            content: None,
        };
        events.insert(from + (to - from) / 2, replied);
        let called = Event::Called {
            call,
            connection: ConnectionId(1),
            caller: Caller::Process(packer(1)),
            dependency: "database".into(),
            kind: None,
            summary: Text::default(),
            actions: vec!["update orders set".to_owned()].into(),
            normalized: None,
            messages: has_message.then(|| "M1".into()).into_iter().collect(),
            attribution: if *has_message {
                Attribution::Id
            } else {
                Attribution::None
            },
            receipts: Vec::new().into(),
            content: None,
        };
        events.insert(from, called);
    }
    (1..)
        .zip(events)
        .map(|(seq, event)| Entry {
            seq,
            at_us: seq,
            event,
        })
        .collect()
}
