//! Draws a test and the fault-free run as sequence diagrams. They leave out polls, and show reads
//! only in a race.

use std::ops::Range;

use indexmap::IndexSet;
use rehearsal_core::ids::Incarnation;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::text::plural;
use serde::{Deserialize, Serialize};

use crate::cause::race::{Race, hold};
use crate::fault::words::Scene;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{CallKind, Event, Flow, Source, short_name};
use crate::model::outcome::Outcome;

/// The number of rows that a diagram keeps on each side of the fault, so that it fits on a screen.
const CONTEXT: usize = 8;
/// Marked calls are kept too, even far from the fault. A retry loop can make hundreds.
const MAX_MARKED: usize = 24;

/// A sequence diagram. Its events are in order, and it has no time axis.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagram {
    /// The names of the processes and dependencies, from left to right.
    pub participants: Vec<String>,
    pub events: Vec<DiagramEvent>,
}

/// One row of a [`Diagram`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiagramEvent {
    pub kind: EventKind,
    /// An index into the participants.
    pub from: usize,
    /// The same as `from`, unless the event is a call.
    pub to: usize,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    Call,
    /// A call that does the damage, or that the fault keeps from happening.
    MarkedCall,
    Fault,
    Note,
}

/// A row whose participants are not numbered yet.
struct Row {
    kind: EventKind,
    from: String,
    to: String,
    text: String,
}

/// Returns the diagrams of `example` and of the fault-free run. They have the same participants.
pub(crate) fn diagrams(flow: &Flow, example: &Outcome) -> [Diagram; 2] {
    let rows = [with_fault(flow, example), without_fault(flow, example)];
    let names = rows.iter().flatten().flat_map(|row| [&row.from, &row.to]);
    let mut names: IndexSet<&String> = names.collect();
    // Processes come first, so that most arrows point to the right.
    let is_dependency = |name: &str| {
        let called = example.sequence.iter().filter_map(|event| match event {
            Event::Call { call, .. } => Some(call),
            Event::Fault { .. } => None,
        });
        let mut called = called.chain(flow.calls.iter().map(|flow_call| &flow_call.call));
        called.any(|call| call.dependency.as_str() == name)
    };
    names.sort_by_cached_key(|name| is_dependency(name));
    let index = |name: &String| names.get_index_of(name).unwrap_or_default();
    rows.each_ref().map(|rows| Diagram {
        participants: names.iter().map(ToString::to_string).collect(),
        events: rows
            .iter()
            .map(|row| DiagramEvent {
                kind: row.kind,
                from: index(&row.from),
                to: index(&row.to),
                text: row.text.clone(),
            })
            .collect(),
    })
}

/// Returns the rows of the test. A write is marked as repeated once its process has made it more
/// often than the test's messages would cause without a fault.
fn with_fault(flow: &Flow, example: &Outcome) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut seen = IndexSet::new();
    let race = Race::new(flow, example).filter(|_| example.test.fault == FaultKind::Race);
    let conflicts = race
        .as_ref()
        .map_or_default(|race| race.conflicts().concat());
    let hold = race
        .as_ref()
        .and_then(|race| hold(&example.sequence, race.held));
    for (at, event) in example.sequence.iter().enumerate() {
        let (Event::Call { by, .. } | Event::Fault { by, .. }) = event;
        // A reused process may have been restarted in an earlier test.
        let is_earlier = |other: &&Incarnation| lane(other) == lane(by) && other.start < by.start;
        if seen.insert(by) && seen.iter().any(is_earlier) {
            rows.push(note(EventKind::Note, lane(by), "restarts".to_owned()));
        }
        rows.push(match event {
            Event::Call { call, kind, .. } => {
                let usual = flow.calls_of(by.role.as_str());
                let usual = usual
                    .filter(|flow_call| flow_call.call.covers(call))
                    .count();
                let made = count(&example.sequence[..=at], by.role.as_str(), call);
                let is_repeated = usual > 0 && made > usual * example.test.messages as usize;
                // A second delivery is how recovery works, so only a repeated write is marked.
                let is_write =
                    !kind.is_delivery() && ![CallKind::Read, CallKind::Acknowledge].contains(kind);
                let is_conflict = conflicts.iter().any(|conflict| conflict.call.covers(call));
                // While one actor is held, any other call of its process is that of a second actor.
                let is_rival = hold
                    .as_ref()
                    .is_some_and(|(range, holder)| range.contains(&at) && by == holder);
                arrow(
                    lane(by) + if is_rival { " (other)" } else { "" },
                    call,
                    flow.source_of(by.role.as_str(), call),
                    flow.purpose_of(call),
                    *kind,
                    (is_repeated && is_write)
                        .then_some("repeated")
                        .or(is_conflict.then_some("conflicts")),
                )
            }
            Event::Fault { part, .. } => {
                let part = example.test.parts().nth(*part).unwrap_or(&example.test);
                let text = Scene::new(flow, part).words().note;
                note(EventKind::Fault, lane(by), text)
            }
        });
    }
    let fault = rows.iter().position(|row| row.kind == EventKind::Fault);
    shorten(rows, fault.unwrap_or_default())
}

/// Returns the rows of the fault-free run. The Nth occurrence of a call is marked as missing if the
/// test made that call fewer than N times.
fn without_fault(flow: &Flow, example: &Outcome) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut fault = 0;
    let target = flow.target(&example.test);
    for (at, it) in flow.calls.iter().enumerate() {
        if target.is_some_and(|target| std::ptr::eq(target, it)) {
            fault = rows.len();
        }
        if it.kind != CallKind::Read || example.test.fault == FaultKind::Race {
            let earlier = flow.calls[..at].iter();
            let earlier =
                earlier.filter(|other| other.process == it.process && other.call == it.call);
            let is_missing =
                count(&example.sequence, it.process.as_str(), &it.call) <= earlier.count();
            let mark = is_missing.then_some("missing with the fault");
            rows.push(arrow(
                it.process.to_string(),
                &it.call,
                it.source.as_ref(),
                it.purpose(),
                it.kind,
                mark,
            ));
        }
    }
    shorten(rows, fault)
}

fn count(events: &[Event], process: &str, call: &NormalizedCall) -> usize {
    let is_same = |event: &&Event| {
        matches!(event, Event::Call { by, call: made, .. }
            if by.role.as_str() == process && call.covers(made))
    };
    events.iter().filter(is_same).count()
}

fn lane(process: &Incarnation) -> String {
    match process.instance {
        0 | 1 => process.role.to_string(),
        instance => format!("{} {instance}", process.role),
    }
}

fn arrow(
    process: String,
    call: &NormalizedCall,
    source: Option<&Source>,
    purpose: Option<String>,
    kind: CallKind,
    mark: Option<&str>,
) -> Row {
    let mut from = process;
    let mut to = call.dependency.to_string();
    if kind.is_delivery() {
        std::mem::swap(&mut from, &mut to);
    }
    let name = purpose.unwrap_or_else(|| short_name(call))
        + &source.map_or_default(|source| format!(", {}", source.label()));
    let kind = mark.map_or(EventKind::Call, |_| EventKind::MarkedCall);
    let text = mark.map(|mark| format!("{name} ({mark})")).unwrap_or(name);
    Row {
        kind,
        from,
        to,
        text,
    }
}

fn note(kind: EventKind, lane: String, text: String) -> Row {
    let from = lane.clone();
    let to = lane;
    Row {
        kind,
        from,
        to,
        text,
    }
}

/// Replaces the rows that are far from `center` with notes that count them.
fn shorten(rows: Vec<Row>, center: usize) -> Vec<Row> {
    let near: Range<usize> = center.saturating_sub(CONTEXT)..center + CONTEXT + 1;
    let mut kept = Vec::new();
    let mut skipped = Vec::new();
    let mut marked = 0;
    let flush = |kept: &mut Vec<Row>, skipped: &mut Vec<Row>| {
        if skipped.len() > 1 {
            let text = plural(skipped.len(), "more event");
            *skipped = vec![note(EventKind::Note, skipped[0].from.clone(), text)];
        }
        kept.append(skipped);
    };
    for (at, row) in rows.into_iter().enumerate() {
        let is_marked = matches!(row.kind, EventKind::MarkedCall | EventKind::Fault);
        marked += usize::from(is_marked && !near.contains(&at));
        if near.contains(&at) || is_marked && marked <= MAX_MARKED {
            flush(&mut kept, &mut skipped);
            kept.push(row);
        } else {
            skipped.push(row);
        }
    }
    flush(&mut kept, &mut skipped);
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{after, events, failed, flow, worker};

    fn texts(calls: &str, before: &str, later: &str) -> [String; 2] {
        let mut example = failed(after(FaultKind::Kill, "insert a"), &[]);
        let fault = Event::Fault {
            by: worker(1, 1),
            part: 0,
        };
        example.sequence = [events(before, 1), vec![fault], events(later, 2)].concat();
        let [one, other] = diagrams(&flow(calls), &example);
        assert_eq!(one.participants, other.participants);
        assert_eq!(one.participants[0], "worker");
        [one, other].map(|diagram| {
            let texts: Vec<String> = diagram.events.into_iter().map(|event| event.text).collect();
            texts.join(", ")
        })
    }

    #[test]
    fn marks_the_calls_that_are_repeated_or_missing() {
        let calls = "receive, select, insert a, insert b, ack";
        assert_eq!(
            texts(calls, "receive, insert a", "receive, insert a, ack"),
            [
                "receive, insert a, killed, restarts, receive, insert a (repeated), ack",
                "receive, insert a, insert b (missing with the fault), ack"
            ]
        );
    }

    #[test]
    fn long_diagram_keeps_the_fault() {
        let many = ["receive"; 30].join(", ");
        let [text, _] = texts("receive, insert a", &many, &many);
        assert!(
            text.starts_with("22 more events") && text.contains("killed"),
            "{text}"
        );
        assert!(text.ends_with("23 more events"), "{text}");
    }
}
