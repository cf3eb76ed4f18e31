//! Where every message was at the end: derived from what the wires showed, by the names
//! that the manifest gives.

use std::collections::BTreeMap;

use rehearsal_core::ids::{DependencyName, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::built_in_totals::DEAD_LETTERS;
use rehearsal_manifest::protocol::sqs::SqsConfig;
use serde::{Deserialize, Serialize};

use crate::history::{Entry, Event};
use crate::judge::{Evidence, Ledger, Share};
use crate::model::Deliveries;

/// A part of the system in which messages can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    /// With the client: never submitted, or refused.
    Client,
    /// Accepted, and no queue took a copy yet.
    Unsent,
    /// In a queue.
    Queue,
    /// In the hand of a process.
    InHand,
    /// In a queue for what was received too often.
    DeadLetters,
    /// At rest outside of all queues.
    Resting,
    /// At an end that the manifest names.
    Ended,
    /// Nowhere: deleted, without an end.
    Nowhere,
    /// What an outside service performed for it.
    Outside,
}

/// A place, and the messages there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Whereabouts {
    /// What kind of place.
    pub part: Part,
    /// Its name: a queue, a process, an end, a service.
    pub name: String,
    /// Who is there, each with how often where that is more than once.
    pub messages: Vec<(MessageName, u32)>,
}

/// A copy of a message that lies in a queue.
#[derive(Clone, Debug)]
struct Copy<'e> {
    queue: &'e str,
    receives: u32,
    hand: Option<Incarnation>,
}

/// Where every message was when the rehearsal's deployment was ended.
pub(super) fn ended(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Whereabouts> {
    let mut copies = copies(evidence.entries, ledger.deliveries());
    move_dead_letters(evidence, &mut copies);
    let mut places: BTreeMap<(Part, String), BTreeMap<MessageName, u32>> = BTreeMap::new();
    // What is empty is part of the picture, too.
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

/// The copies that were not deleted, as they lay before the harness ended the deployment.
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

/// A queue of the manifest, and what kind it is.
fn placed(manifest: &Manifest, (dependency, name): (&DependencyName, &String)) -> (Part, String) {
    let config = &manifest.dependencies[dependency].config;
    let part = if config.is_dead_letter(name) {
        Part::DeadLetters
    } else {
        Part::Queue
    };
    (part, name.clone())
}

/// SQS moves dead letters without a call. As many as were counted there and not seen to get
/// there are the copies that were received most often.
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

/// A queue by its name at the server, which begins with the rehearsal's own prefix.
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
