//! Works out where each message was at the end of a rehearsal, based on the observed traffic.

use std::collections::BTreeMap;

use rehearsal_core::ids::{DependencyName, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;
use serde::{Deserialize, Serialize};

use crate::check::{Evidence, Ledger, SubscriberAccount};
use crate::history::{Entry, Event};
use crate::model::Deliveries;

/// The kind of place where a message can be at the end of a rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LocationKind {
    /// The message was never submitted or was rejected.
    Client,
    /// The message was accepted but has not been sent to a queue.
    Unsent,
    /// The message is waiting in a queue.
    Queue,
    /// A process has the message in flight.
    InFlight,
    /// The message is in a dead-letter queue.
    DeadLetters,
    /// The message is parked, which means that it is waiting for an operator and is not in any
    /// queue.
    Parked,
    /// The message reached a terminal state.
    Finished,
    /// The message was deleted without reaching a terminal state.
    Lost,
    /// An external service performed a write for the message.
    External,
}

/// A location and the messages in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageLocation {
    pub kind: LocationKind,
    /// The name of the queue, process, terminal state or service.
    pub name: String,
    /// The messages, each with a count. A message can be in one location several times, for example
    /// if it was sent twice.
    pub messages: Vec<(MessageName, u32)>,
}

/// A queue message that was not deleted.
#[derive(Clone, Debug)]
struct QueueMessage<'e> {
    queue: &'e str,
    receives: u32,
    holder: Option<Incarnation>,
}

/// Returns the location of every message at the time when the harness shut the system down.
pub fn final_locations(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<MessageLocation> {
    let mut queue_messages = queue_messages(evidence.entries, ledger.deliveries());
    move_dead_letters(evidence, &mut queue_messages);
    let mut locations: BTreeMap<(LocationKind, String), BTreeMap<MessageName, u32>> =
        BTreeMap::new();
    // The report also shows empty locations.
    for name in evidence.manifest.terminal.keys() {
        locations
            .entry((LocationKind::Finished, name.clone()))
            .or_default();
    }
    for queue in evidence.manifest.queues() {
        locations
            .entry(queue_location(evidence.manifest, queue))
            .or_default();
    }
    let mut add = |kind: LocationKind, name: &str, message: &MessageName| {
        let messages = locations.entry((kind, name.to_owned())).or_default();
        *messages.entry(message.clone()).or_default() += 1;
    };
    for view in ledger.subscriber_accounts() {
        for (kind, name) in locate(evidence.manifest, view, &queue_messages) {
            add(kind, &name, view.message);
        }
    }
    for (dependency, message) in external_writes(evidence.entries) {
        add(LocationKind::External, dependency.as_str(), message);
    }
    locations
        .into_iter()
        .map(|((kind, name), messages)| MessageLocation {
            kind,
            name,
            messages: messages.into_iter().collect(),
        })
        .collect()
}

/// Returns every place where a message is: its terminal states or `Parked`, and the place of each
/// undeleted queue message. A message in none of them is with the client, lost or unsent. A job
/// that was fanned out is never parked, lost or unsent itself, because the accounts of its
/// subscribers are located separately.
fn locate(
    manifest: &Manifest,
    view: SubscriberAccount<'_>,
    queue_messages: &BTreeMap<&str, QueueMessage<'_>>,
) -> Vec<(LocationKind, String)> {
    let account = view.account;
    let latest = account.generations.len().saturating_sub(1);
    let mut found: Vec<(LocationKind, String)> = account
        .terminals_in(latest)
        .into_iter()
        .map(|(_, terminal)| (LocationKind::Finished, terminal.clone()))
        .collect();
    if found.is_empty() && !view.is_fanned_out && account.parked_at.is_some() {
        found.push((LocationKind::Parked, String::new()));
    }
    for queued in account.undeleted() {
        let Some(queued) = queue_messages.get(queued.as_str()) else {
            continue;
        };
        found.push(match &queued.holder {
            Some(holder) => (LocationKind::InFlight, holder.to_string()),
            None => server_queue_location(manifest, queued.queue),
        });
    }
    if found.is_empty() && !view.is_fanned_out {
        found.push(if account.accepted.is_none() && account.sent.is_empty() {
            (LocationKind::Client, String::new())
        } else if account.is_sent() {
            (LocationKind::Lost, String::new())
        } else {
            (LocationKind::Unsent, String::new())
        });
    }
    found
}

/// Returns the undeleted queue messages as they were before the shutdown.
fn queue_messages<'e>(
    entries: &'e [Entry],
    table: &Deliveries,
) -> BTreeMap<&'e str, QueueMessage<'e>> {
    let mut queue_messages: BTreeMap<&str, QueueMessage<'_>> = BTreeMap::new();
    for entry in entries {
        match &entry.event {
            Event::Sent {
                queue, message_id, ..
            } => {
                queue_messages.insert(
                    message_id,
                    QueueMessage {
                        queue,
                        receives: 0,
                        holder: None,
                    },
                );
            }
            Event::Delivered {
                queue, message_id, ..
            } => {
                let receives = 1 + queue_messages
                    .get(message_id.as_str())
                    .map_or(0, |queued| queued.receives);
                queue_messages.insert(
                    message_id,
                    QueueMessage {
                        queue,
                        receives,
                        holder: None,
                    },
                );
            }
            Event::Deleted {
                message_id: Some(queued),
                kept: None | Some(false),
                ..
            } => {
                queue_messages.remove(queued.as_str());
            }
            _ => {}
        }
    }
    for (id, queued) in &mut queue_messages {
        queued.holder = table.holder_at_shutdown(id).cloned();
    }
    queue_messages
}

fn external_writes(entries: &[Entry]) -> impl Iterator<Item = (&DependencyName, &MessageName)> {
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

/// Returns the location kind and name for a queue that the manifest declares.
fn queue_location(
    manifest: &Manifest,
    (dependency, name): (&DependencyName, &String),
) -> (LocationKind, String) {
    let config = &manifest.dependencies[dependency].config;
    let kind = if config.is_dead_letter(name) {
        LocationKind::DeadLetters
    } else {
        LocationKind::Queue
    };
    (kind, name.clone())
}

/// Updates `queue_messages` to account for messages that SQS moved to a dead-letter queue. These
/// moves do not pass through a proxy, so the harness knows only how many messages were moved. This
/// function assumes that SQS moved the messages that were received most often.
fn move_dead_letters<'e>(
    evidence: Evidence<'e>,
    queue_messages: &mut BTreeMap<&'e str, QueueMessage<'e>>,
) {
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
    let seen = queue_messages.values().filter(|queued| {
        server_queue_location(manifest, queued.queue).0 == LocationKind::DeadLetters
    });
    let unseen = counted.unwrap_or(0).saturating_sub(seen.count());
    let target = |queued: &QueueMessage<'_>| {
        let (_, name) = server_queue_location(manifest, queued.queue);
        manifest
            .dependencies
            .values()
            .find_map(|dependency| dependency.config.redrive_policy(&name))
    };
    let mut movable: Vec<_> = queue_messages
        .values_mut()
        .filter_map(|queued| Some((target(queued)?, queued)))
        .collect();
    movable.sort_by_key(|(_, queued)| std::cmp::Reverse(queued.receives));
    for (policy, queued) in movable.into_iter().take(unseen) {
        queued.queue = &policy.queue;
        queued.holder = None;
    }
}

/// Returns the location kind and name for a queue. `server_name` is the queue's name on the server,
/// which includes a prefix that is unique to the rehearsal.
pub(super) fn server_queue_location(
    manifest: &Manifest,
    server_name: &str,
) -> (LocationKind, String) {
    match manifest.find_queue(None, server_name) {
        Some(queue) => queue_location(manifest, queue),
        None => (LocationKind::Queue, server_name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::HistoryBuilder;
    use crate::history::CountSource;

    #[test]
    fn infers_unobserved_dead_letters() {
        let path = "../fixtures/judge/dead-letters.yaml";
        let manifest = Manifest::load(std::path::Path::new(path)).unwrap();
        let history = HistoryBuilder::new()
            .sent("M1", "a")
            .sent("M2", "b")
            .delivered("M2", "b");
        let entries = history
            .counted(DEAD_LETTERS, None, CountSource::Reported, 1)
            .entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let locations = final_locations(evidence, &Ledger::new(evidence));
        let locations: Vec<_> = locations
            .into_iter()
            .map(|location| (location.kind, location.messages))
            .collect();
        let only = |message: &str| vec![(MessageName::new(message), 1)];
        assert_eq!(
            locations,
            [
                (LocationKind::Queue, only("M1")),
                (LocationKind::DeadLetters, only("M2"))
            ]
        );
    }
}
