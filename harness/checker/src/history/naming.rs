//! Attributes earlier entries to a message after the fact.
//!
//! The harness learns a job ID from the reply to the client, but the system may start working on
//! the job before it replies.

use rehearsal_core::ids::MessageName;
use rustc_hash::FxHashMap;

use super::{DeathCause, Entry, Event};

/// The effect of an entry on an earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Heeded {
    Nothing,
    /// The entry with this sequence number had no message and now has one.
    Named(u64),
    /// The entry with this sequence number was moved from this message to another one.
    Renamed(u64, MessageName),
}

/// The role that each message is expected to crash.
pub(super) type Kills = FxHashMap<MessageName, String>;

/// If `entry` attributes an earlier entry to a message, updates that entry.
pub(super) fn heed(entries: &mut [Entry], entry: &Entry, kills: &mut Kills) -> Heeded {
    if let Event::Declared {
        message,
        kills: Some(role),
        ..
    } = &entry.event
    {
        kills.entry(message.clone()).or_insert_with(|| role.clone());
    }
    let Event::Named {
        entry: seq,
        message,
    } = &entry.event
    else {
        return Heeded::Nothing;
    };
    let index = place(entries, *seq);
    let Some(earlier) = entries.get_mut(index).filter(|earlier| earlier.seq == *seq) else {
        return Heeded::Nothing;
    };
    name(earlier, message, kills.get(message).map(String::as_str))
}

/// Returns the index of the first entry at or after `seq`. Compaction may have dropped `seq`
/// itself.
pub(super) fn place(entries: &[Entry], seq: u64) -> usize {
    entries.partition_point(|entry| entry.seq < seq)
}

fn name(earlier: &mut Entry, message: &MessageName, announced: Option<&str>) -> Heeded {
    let seq = earlier.seq;
    if let Event::Unclear {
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
        return Heeded::Named(seq);
    }
    let named = match &mut earlier.event {
        Event::Stage { message, .. }
        | Event::Sent { message, .. }
        | Event::Delivered { message, .. }
        | Event::Deleted { message, .. }
        | Event::VisibilityChanged { message, .. }
        | Event::Expired { message, .. }
        | Event::Performed { message, .. } => message,
        Event::Exited {
            incarnation,
            cause,
            in_hand,
            ..
        } => {
            if !in_hand.contains(message) {
                in_hand.push(message.clone());
            }
            // The exit was expected after all, because this message crashes the role.
            if *cause == DeathCause::Unexpected && announced == Some(incarnation.role.as_str()) {
                *cause = DeathCause::Announced;
            }
            return Heeded::Nothing;
        }
        _ => return Heeded::Nothing,
    };
    match named.replace(message.clone()) {
        None => Heeded::Named(seq),
        Some(before) if before == *message => Heeded::Nothing,
        Some(before) => Heeded::Renamed(seq, before),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Tally;
    use super::*;
    use crate::judge::story::{Story, packer};

    fn heeded(story: &Story) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut kills = Kills::default();
        for entry in story.entries() {
            heed(&mut entries, &entry, &mut kills);
            entries.push(entry);
        }
        entries
    }

    fn named(entry: u64) -> Event {
        Event::Named {
            entry,
            message: "M1".into(),
        }
    }

    #[test]
    fn what_passed_unclearly_is_a_passage_once_it_is_named() {
        let unclear = Event::Unclear {
            stage: "tried".into(),
            incarnation: packer(1),
            call: rehearsal_core::ids::CallId(1),
            captured: std::collections::BTreeMap::new().into(),
        };
        let story = Story::new().accepted("M1").then(unclear);
        let at = story.entries().len() as u64;
        let passages =
            |story: &Story| Tally::of(&heeded(story)).passages(&"M1".into(), &"tried".into());
        assert_eq!(passages(&story), 0);
        assert_eq!(passages(&story.then(named(at))), 1);
    }

    #[test]
    fn a_passage_of_nobody_is_the_message_s_that_it_is_named_for() {
        let story = Story::new().accepted("M1").passed_by_nobody("shipped");
        let at = story.entries().len() as u64;
        let entries = heeded(&story.then(named(at)));
        let index = usize::try_from(at - 1).unwrap();
        assert!(matches!(
            &entries[index].event,
            Event::Stage { message: Some(message), .. } if message.as_str() == "M1"
        ));
    }
}
