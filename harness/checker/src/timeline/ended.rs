//! Works out where each message was at the end of a rehearsal, based on the observed traffic.

use std::collections::BTreeMap;

use rehearsal_core::ids::{DependencyName, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;
use rehearsal_manifest::protocol::sqs::SqsConfig;
use serde::{Deserialize, Serialize};

use crate::history::{Entry, Event};
use crate::judge::{Evidence, Ledger, Share};
use crate::model::Deliveries;

/// A kind of location for a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// The message was never submitted or was rejected.
    Client,
    /// The message was accepted but has not been sent to a queue.
    Unsent,
    /// The message is waiting in a queue.
    Queue,
    /// A process has the message in flight.
    InHand,
    /// The message is in a dead-letter queue.
    DeadLetters,
    /// The message is parked outside of any queue.
    Resting,
    /// The message reached a terminal state.
    Ended,
    /// The message was deleted without reaching a terminal state.
    Nowhere,
    /// An external service performed a write for the message.
    Outside,
}

/// A location and the messages in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Whereabouts {
    pub part: Part,
    /// The name of the queue, process, terminal state or service.
    pub name: String,
    /// The messages, each with the number of times that it is there.
    pub messages: Vec<(MessageName, u32)>,
}

/// A queue message that was not deleted.
#[derive(Clone, Debug)]
struct Copy<'e> {
    queue: &'e str,
    receives: u32,
    hand: Option<Incarnation>,
}

/// Returns the location of every message at the time when the harness shut the system down.
pub(super) fn ended(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Whereabouts> {
    let mut copies = copies(evidence.entries, ledger.deliveries());
    move_dead_letters(evidence, &mut copies);
    let mut places: BTreeMap<(Part, String), BTreeMap<MessageName, u32>> = BTreeMap::new();
    // The report also shows empty locations.
    for name in evidence.manifest.terminal.keys() {
        places.entry((Part::Ended, name.clone())).or_default();
    }
    for queue in evidence.manifest.queues() {
        places.entry(placed(evidence.manifest, queue)).or_default();
    }
    let mut put = |part: Part, name: &str, message: &MessageName| {
        let messages = places.entry((part, name.to_owned())).or_default();
        *messages.entry(message.clone()).or_default() += 1;
    };
    for share in ledger.shares() {
        for (part, name) in whereabouts(evidence.manifest, share, &copies) {
            put(part, &name, share.message);
        }
    }
    for (dependency, message) in performed(evidence.entries) {
        put(Part::Outside, dependency.as_str(), message);
    }
    places
        .into_iter()
        .map(|((part, name), messages)| Whereabouts {
            part,
            name,
            messages: messages.into_iter().collect(),
        })
        .collect()
}

fn whereabouts(
    manifest: &Manifest,
    share: Share<'_>,
    copies: &BTreeMap<&str, Copy<'_>>,
) -> Vec<(Part, String)> {
    let account = share.account;
    let latest = account.series.len().saturating_sub(1);
    let mut found: Vec<(Part, String)> = account
        .ends_in(latest)
        .into_iter()
        .map(|(_, end)| (Part::Ended, end.clone()))
        .collect();
    if found.is_empty() && !share.is_handed_on && account.rests.is_some() {
        found.push((Part::Resting, String::new()));
    }
    for copy in account.left() {
        let Some(copy) = copies.get(copy.as_str()) else {
            continue;
        };
        found.push(match &copy.hand {
            Some(holder) => (Part::InHand, holder.to_string()),
            None => queue_of(manifest, copy.queue),
        });
    }
    if found.is_empty() && !share.is_handed_on {
        found.push(if account.accepted.is_none() && account.sent.is_empty() {
            (Part::Client, String::new())
        } else if account.is_sent() {
            (Part::Nowhere, String::new())
        } else {
            (Part::Unsent, String::new())
        });
    }
    found
}

/// Returns the undeleted queue messages as they were before the shutdown.
fn copies<'e>(entries: &'e [Entry], table: &Deliveries) -> BTreeMap<&'e str, Copy<'e>> {
    let mut copies: BTreeMap<&str, Copy<'_>> = BTreeMap::new();
    for entry in entries {
        match &entry.event {
            Event::Sent {
                queue, message_id, ..
            } => {
                copies.insert(
                    message_id,
                    Copy {
                        queue,
                        receives: 0,
                        hand: None,
                    },
                );
            }
            Event::Delivered {
                queue, message_id, ..
            } => {
                let receives = 1 + copies
                    .get(message_id.as_str())
                    .map_or(0, |copy| copy.receives);
                copies.insert(
                    message_id,
                    Copy {
                        queue,
                        receives,
                        hand: None,
                    },
                );
            }
            Event::Deleted {
                message_id: Some(copy),
                kept: None | Some(false),
                ..
            } => {
                copies.remove(copy.as_str());
            }
            _ => {}
        }
    }
    for (id, copy) in &mut copies {
        copy.hand = table.holder_at_shutdown(id).cloned();
    }
    copies
}

fn performed(entries: &[Entry]) -> impl Iterator<Item = (&DependencyName, &MessageName)> {
    entries.iter().filter_map(|entry| match &entry.event {
        Event::Performed {
            dependency,
            write: true,
            message: Some(message),
            ..
        } => Some((dependency, message)),
        _ => None,
    })
}

/// Returns the location for a queue in the manifest.
fn placed(manifest: &Manifest, (dependency, name): (&DependencyName, &String)) -> (Part, String) {
    let config = &manifest.dependencies[dependency].config;
    let part = if config.is_dead_letter(name) {
        Part::DeadLetters
    } else {
        Part::Queue
    };
    (part, name.clone())
}

/// Moves queue messages to their dead-letter queue. SQS does this without a call, so the harness
/// sees only the count. It assumes that the messages with the most receives were moved.
fn move_dead_letters<'e>(evidence: Evidence<'e>, copies: &mut BTreeMap<&'e str, Copy<'e>>) {
    let manifest = evidence.manifest;
    let counted = evidence
        .entries
        .iter()
        .rev()
        .find_map(|entry| match &entry.event {
            Event::Counted { total, value, .. } if total == DEAD_LETTERS => {
                usize::try_from(*value).ok()
            }
            _ => None,
        });
    let seen = copies
        .values()
        .filter(|copy| queue_of(manifest, copy.queue).0 == Part::DeadLetters);
    let unseen = counted.unwrap_or(0).saturating_sub(seen.count());
    let target = |copy: &Copy<'_>| {
        let (_, name) = queue_of(manifest, copy.queue);
        manifest.dependencies.values().find_map(|dependency| {
            dependency
                .config
                .get::<SqsConfig>()?
                .queues
                .get(&name)?
                .dead_letter
                .as_ref()
        })
    };
    let mut movable: Vec<_> = copies
        .values_mut()
        .filter_map(|copy| Some((target(copy)?, copy)))
        .collect();
    movable.sort_by_key(|(_, copy)| std::cmp::Reverse(copy.receives));
    for (policy, copy) in movable.into_iter().take(unseen) {
        (copy.queue, copy.hand) = (&policy.queue, None);
    }
}

/// Returns the location for a queue name on the server, which starts with the rehearsal's prefix.
pub(super) fn queue_of(manifest: &Manifest, at_server: &str) -> (Part, String) {
    match manifest.queue_called(None, at_server) {
        Some(queue) => placed(manifest, queue),
        None => (Part::Queue, at_server.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::CountSource;
    use crate::judge::story::Story;

    #[test]
    fn what_the_queue_moved_by_itself_is_a_dead_letter() {
        let path = "../fixtures/judge/dead-letters.yaml";
        let manifest = Manifest::load(std::path::Path::new(path)).unwrap();
        let story = Story::new()
            .sent("M1", "a")
            .sent("M2", "b")
            .delivered("M2", "b");
        let entries = story
            .counted(DEAD_LETTERS, None, CountSource::Claim, 1)
            .entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let places = ended(evidence, &Ledger::of(evidence));
        let places: Vec<_> = places
            .into_iter()
            .map(|place| (place.part, place.messages))
            .collect();
        let only = |message: &str| vec![(MessageName::new(message), 1)];
        assert_eq!(
            places,
            [(Part::Queue, only("M1")), (Part::DeadLetters, only("M2"))]
        );
    }
}
