//! Finds sends, writes and stage hits that belong to no message or to the wrong one.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::text::plural;
use rehearsal_manifest::{Binding, Pattern};
use rustc_hash::FxHashSet;

use super::{listed, named};
use crate::history::{Attribution, Event, Text};
use crate::judge::{Evidence, Finding, FindingKind, Ledger};

pub(super) fn doubts(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let mut doubts = strange_jobs(evidence, ledger);
    doubts.extend(nameless_writes(ledger));
    doubts.extend(strange_passages(evidence, ledger));
    doubts
}

/// Detects that clients got job IDs that no call of the system contains, while the system handled
/// unattributed queue messages. The system probably works with different IDs.
fn strange_jobs(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let is_nobodys = |event: &Event| {
        matches!(
            event,
            Event::Sent { message: None, .. } | Event::Delivered { message: None, .. }
        )
    };
    let entries = evidence.entries.iter();
    let of_nobody = entries.filter(|entry| is_nobodys(&entry.event));
    let mut of_nobody: Vec<u64> = of_nobody.map(|entry| entry.seq).collect();
    if of_nobody.is_empty() {
        return Vec::new();
    }
    let mut strange: BTreeMap<&MessageName, &Text> = ledger
        .accounts
        .iter()
        .filter_map(|(message, account)| Some((message, account.job.as_ref()?)))
        .collect();
    for entry in evidence.entries {
        match &entry.event {
            Event::Called {
                author,
                messages,
                attribution: Attribution::Id,
                ..
            } if author.incarnation().is_some() => {
                for message in messages {
                    strange.remove(message);
                }
            }
            Event::Stage {
                message: Some(message),
                ..
            }
            | Event::Alias { message, .. } => {
                strange.remove(message);
            }
            _ => {}
        }
    }
    // Ignore the queue messages that were attributed later.
    let known: FxHashSet<u64> = ledger
        .accounts
        .values()
        .flat_map(|account| account.sent.values().chain(&account.delivered))
        .copied()
        .collect();
    of_nobody.retain(|seq| !known.contains(seq));
    let told = ledger
        .accounts
        .values()
        .filter(|account| account.job.is_some());
    if strange.is_empty() || strange.len() < told.count() || of_nobody.is_empty() {
        return Vec::new();
    }
    let told: Vec<String> = strange
        .iter()
        .take(3)
        .map(|(message, job)| format!("{message} is {job:?}"))
        .collect();
    let text = format!(
        "the job IDs that clients received ({}) never appear in the system's calls, and some \
         queue messages match no job (history: {}); check that `messages.submit.job` selects \
         the right ID",
        told.join(", "),
        listed(&of_nobody)
    );
    vec![Finding::new(FindingKind::JobIdNotObserved, text, of_nobody)]
}

/// Detects external writes without a job ID. Duplicates among them cannot be found.
fn nameless_writes(ledger: &Ledger) -> Option<Finding> {
    let writes = ledger.strange_writes.iter();
    let places: Vec<u64> = writes
        .filter(|(_, job)| job.is_none())
        .map(|(at, _)| *at)
        .collect();
    (!places.is_empty()).then(|| {
        let text = format!(
            "cannot determine the job of {} (history: {}); set `job` or `group` on the route, count the writes with a `global: true` stage, or set `write: false`",
            plural(places.len(), "external write"),
            listed(&places)
        );
        Finding::new(FindingKind::WriteWithoutJob, text, places)
    })
}

/// The hits of one stage for messages that the role never received.
struct Strange<'e> {
    dependency: &'e DependencyName,
    places: Vec<u64>,
    messages: BTreeSet<&'e MessageName>,
}

impl<'e> Strange<'e> {
    fn at(dependency: &'e DependencyName) -> Self {
        Self {
            dependency,
            places: Vec::new(),
            messages: BTreeSet::new(),
        }
    }
}

/// Detects stage hits for messages that a role never received, although it received others. This
/// applies to databases without selectors, where an unrelated value can be mistaken for a known ID.
fn strange_passages(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let manifest = evidence.manifest;
    let inferred = |stage: &StageName| match manifest.stages.get(stage).map(|it| &it.binding) {
        Some(Binding::Boundary {
            dependency,
            pattern: Pattern::Statement(_) | Pattern::Transaction(_),
            ..
        }) => (!manifest.messages.recognise.contains_key(dependency)).then_some(dependency),
        _ => None,
    };
    if manifest
        .stages
        .keys()
        .all(|stage| inferred(stage).is_none())
    {
        return Vec::new();
    }
    let delivered = ledger.messages_by_delivery();
    let mut received: BTreeMap<&RoleName, FxHashSet<&MessageName>> = BTreeMap::new();
    for delivery in ledger.deliveries().records() {
        if let (Some(by), Some(messages)) =
            (delivery.receiver.incarnation(), delivered.get(&delivery.at))
        {
            received.entry(&by.role).or_default().extend(messages);
        }
    }
    let made = evidence.entries.iter().filter_map(|it| match &it.event {
        Event::Made { message, .. } => Some(message),
        _ => None,
    });
    let made: BTreeSet<&MessageName> = made.collect();
    let mut found: BTreeMap<(&StageName, &RoleName), Strange> = BTreeMap::new();
    for entry in evidence.entries {
        let Event::Stage {
            stage,
            incarnation,
            message: Some(message),
            ..
        } = &entry.event
        else {
            continue;
        };
        let of_role = received.get(&incarnation.role);
        let strange = of_role.is_some_and(|of| !of.contains(message)) && !made.contains(message);
        if let (true, Some(dependency)) = (strange, inferred(stage)) {
            let strange = found.entry((stage, &incarnation.role));
            let strange = strange.or_insert_with(|| Strange::at(dependency));
            strange.places.push(entry.seq);
            strange.messages.insert(message);
        }
    }
    let told = found.into_iter().map(|((stage, role), strange)| {
        let Strange {
            dependency,
            places,
            messages,
        } = strange;
        let messages: Vec<&MessageName> = messages.into_iter().collect();
        let text = format!(
            "`{role}` reached stage `{stage}` for {} without having received it (history: {}); \
             an unrelated value may have matched a job ID, so add a selector under \
             `messages.correlate.{dependency}`",
            named(&messages),
            listed(&places)
        );
        Finding::new(FindingKind::StageWithoutDelivery, text, places)
    });
    told.collect()
}
