//! Finds the events that a new history needs from an old one, because what they have begun goes on.

use std::collections::HashSet;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::CallId;

/// Returns the starts of the running processes, their open connections, and the calls that `is_open`.
pub(super) fn ongoing(entries: Vec<Entry>, is_open: impl Fn(CallId) -> bool) -> Vec<Event> {
    let mut exited = HashSet::new();
    let mut closed = HashSet::new();
    let mut events = Vec::new();
    for Entry { event, .. } in entries.into_iter().rev() {
        let goes_on = match &event {
            Event::Exited { incarnation, .. } => {
                exited.insert(incarnation.clone());
                false
            }
            Event::Disconnected { connection, .. } => {
                closed.insert(*connection);
                false
            }
            Event::Started { incarnation, .. } | Event::Ready { incarnation } => {
                !exited.contains(incarnation)
            }
            Event::Connected { connection, .. } => !closed.contains(connection),
            Event::Called { call, .. } | Event::Receiving { call, .. } => is_open(*call),
            _ => false,
        };
        events.extend(goes_on.then_some(event));
    }
    events.reverse();
    for event in &mut events {
        // The messages of the old test mean nothing in the new one.
        if let Event::Called {
            messages,
            attribution,
            ..
        } = event
        {
            *messages = std::iter::empty().collect();
            *attribution = rehearsal_checker::history::Attribution::None;
        }
    }
    events
}

#[cfg(test)]
mod tests {
    use rehearsal_checker::check::story::packer;
    use rehearsal_checker::history::ExitCause;
    use rehearsal_core::ids::{Caller, ConnectionId};

    use super::*;

    #[test]
    fn only_what_has_not_ended_goes_on() {
        let started = |start| Event::Started {
            incarnation: packer(start),
            pid: 7,
        };
        let connected = |id| Event::Connected {
            connection: ConnectionId(id),
            caller: Caller::Process(packer(2)),
            dependency: "queue".into(),
        };
        let receiving = |id| Event::Receiving {
            call: CallId(id),
            incarnation: packer(2),
            max_messages: 1,
            visibility_timeout: None,
        };
        let exited = Event::Exited {
            incarnation: packer(1),
            code: None,
            signal: None,
            cause: ExitCause::Shutdown,
            in_flight: Vec::new(),
        };
        let closed = Event::Disconnected {
            connection: ConnectionId(1),
            reason: String::new(),
        };
        let events = [
            started(1),
            exited,
            started(2),
            connected(1),
            closed,
            connected(2),
            receiving(1),
            receiving(2),
            Event::Idle,
        ];
        let entries = (1..).zip(events).map(|(seq, event)| Entry {
            seq,
            at_us: 0,
            event,
        });
        let kept = ongoing(entries.collect(), |call| call == CallId(2));
        let expected = [started(2), connected(2), receiving(2)];
        assert_eq!(format!("{kept:?}"), format!("{expected:?}"));
    }
}
