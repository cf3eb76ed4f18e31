//! Updates earlier entries once the harness learns which message they belong to.
//!
//! The harness learns a job ID when the system replies to the client's submission. The system may
//! start working on the job before that, so the first events of a job may have no message yet.

use rehearsal_core::ids::MessageName;
use rustc_hash::FxHashMap;

use super::{Entry, Event, ExitCause};

/// The way in which a new entry changed an earlier entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Nothing,
    /// The entry with this sequence number had no message and now has one.
    Attributed(u64),
    /// The entry with this sequence number now belongs to a different message. The second field is
    /// the old message.
    Reattributed(u64, MessageName),
}

/// The role that each message is expected to crash.
pub(super) type CrashedRoles = FxHashMap<MessageName, String>;

/// Processes a new `entry`. If it is an `Attributed` event, updates the earlier entry that it
/// refers to.
pub(super) fn apply(
    entries: &mut [Entry],
    entry: &Entry,
    crashed_roles: &mut CrashedRoles,
) -> Change {
    if let Event::Declared {
        message,
        kills: Some(role),
        ..
    } = &entry.event
    {
        crashed_roles
            .entry(message.clone())
            .or_insert_with(|| role.clone());
    }
    let Event::Attributed {
        entry: seq,
        message,
    } = &entry.event
    else {
        return Change::Nothing;
    };
    let index = index_of(entries, *seq);
    let Some(earlier) = entries.get_mut(index).filter(|earlier| earlier.seq == *seq) else {
        return Change::Nothing;
    };
    attribute(
        earlier,
        message,
        crashed_roles.get(message).map(String::as_str),
    )
}

/// Returns the index of the first entry at or after `seq`. The entry `seq` itself may have been
/// dropped from memory.
pub(super) fn index_of(entries: &[Entry], seq: u64) -> usize {
    entries.partition_point(|entry| entry.seq < seq)
}

fn attribute(earlier: &mut Entry, message: &MessageName, crashed_role: Option<&str>) -> Change {
    let seq = earlier.seq;
    if let Event::UnattributedStage {
        stage,
        incarnation,
        call,
        captured,
    } = &earlier.event
    {
        earlier.event = Event::Stage {
            stage: stage.clone(),
            incarnation: incarnation.clone(),
            call: *call,
            message: Some(message.clone()),
            captured: captured.clone(),
            repeats: false,
        };
        return Change::Attributed(seq);
    }
    let slot = match &mut earlier.event {
        Event::Stage { message, .. }
        | Event::Sent { message, .. }
        | Event::Delivered { message, .. }
        | Event::Deleted { message, .. }
        | Event::Released { message, .. }
        | Event::VisibilityChanged { message, .. }
        | Event::Expired { message, .. }
        | Event::Performed { message, .. } => message,
        Event::Exited {
            incarnation,
            cause,
            in_flight,
            ..
        } => {
            if !in_flight.contains(message) {
                in_flight.push(message.clone());
            }
            // If the scenario declared that this message crashes the role, the exit was expected
            // after all.
            if *cause == ExitCause::Unexpected && crashed_role == Some(incarnation.role.as_str()) {
                *cause = ExitCause::Expected;
            }
            return Change::Nothing;
        }
        _ => return Change::Nothing,
    };
    match slot.replace(message.clone()) {
        None => Change::Attributed(seq),
        Some(old_message) if old_message == *message => Change::Nothing,
        Some(old_message) => Change::Reattributed(seq, old_message),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Tally;
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};

    fn attributed_entries(history: &HistoryBuilder) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut crashed_roles = CrashedRoles::default();
        for entry in history.entries() {
            apply(&mut entries, &entry, &mut crashed_roles);
            entries.push(entry);
        }
        entries
    }

    fn attribution(entry: u64) -> Event {
        Event::Attributed {
            entry,
            message: "M1".into(),
        }
    }

    #[test]
    fn unattributed_stage_counts_once_attributed() {
        let unattributed = Event::UnattributedStage {
            stage: "tried".into(),
            incarnation: packer(1),
            call: rehearsal_core::ids::CallId(1),
            captured: std::collections::BTreeMap::new().into(),
        };
        let history = HistoryBuilder::new().accepted("M1").then(unattributed);
        let at = history.entries().len() as u64;
        let hits = |history: &HistoryBuilder| {
            Tally::from_entries(&attributed_entries(history))
                .hit_count(&"M1".into(), &"tried".into())
        };
        assert_eq!(hits(&history), 0);
        assert_eq!(hits(&history.then(attribution(at))), 1);
    }

    #[test]
    fn attribution_sets_message_of_stage_hit() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .reached_unattributed("shipped");
        let at = history.entries().len() as u64;
        let entries = attributed_entries(&history.then(attribution(at)));
        let index = usize::try_from(at - 1).unwrap();
        assert!(matches!(
            &entries[index].event,
            Event::Stage { message: Some(message), .. } if message.as_str() == "M1"
        ));
    }
}
