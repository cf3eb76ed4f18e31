//! Finds sends, writes and stages that the harness matched to no message or to the wrong message.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::{DependencyName, MessageName, RoleName, StageName};
use rehearsal_core::text::plural;
use rehearsal_manifest::{Pattern, StageTrigger};
use rustc_hash::FxHashSet;

use super::{format_entries, format_messages};
use crate::check::{Evidence, Finding, FindingKind, Ledger};
use crate::history::{Attribution, Event, Text};

pub(super) fn ambiguities(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let mut ambiguities = unused_job_ids(evidence, ledger);
    ambiguities.extend(writes_without_job(ledger));
    ambiguities.extend(stages_without_delivery(evidence, ledger));
    ambiguities
}

/// Detects a system that probably returns one job ID to the client but uses a different ID
/// internally. This is reported if none of the returned IDs appears in the system's calls and some
/// queue messages could not be matched to a job.
fn unused_job_ids(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let is_unattributed = |event: &Event| {
        matches!(
            event,
            Event::Sent { message: None, .. } | Event::Delivered { message: None, .. }
        )
    };
    let entries = evidence.entries.iter();
    let unattributed = entries.filter(|entry| is_unattributed(&entry.event));
    let mut unattributed: Vec<u64> = unattributed.map(|entry| entry.seq).collect();
    if unattributed.is_empty() {
        return Vec::new();
    }
    let mut unused: BTreeMap<&MessageName, &Text> = ledger
        .accounts
        .iter()
        .filter_map(|(message, account)| Some((message, account.job.as_ref()?)))
        .collect();
    for entry in evidence.entries {
        match &entry.event {
            Event::Called {
                caller,
                messages,
                attribution: Attribution::Id,
                ..
            } if caller.incarnation().is_some() => {
                for message in messages {
                    unused.remove(message);
                }
            }
            Event::Stage {
                message: Some(message),
                ..
            }
            | Event::Alias { message, .. } => {
                unused.remove(message);
            }
            _ => {}
        }
    }
    // Ignore the queue messages that were matched to a job later in the run.
    let known: FxHashSet<u64> = ledger
        .accounts
        .values()
        .flat_map(|account| account.sent.values().chain(&account.delivered))
        .copied()
        .collect();
    unattributed.retain(|seq| !known.contains(seq));
    let job_ids = ledger
        .accounts
        .values()
        .filter(|account| account.job.is_some());
    // Report only if every job ID is unused, and a queue message still has no job.
    if unused.is_empty() || unused.len() < job_ids.count() || unattributed.is_empty() {
        return Vec::new();
    }
    let job_ids: Vec<String> = unused
        .iter()
        .take(3)
        .map(|(message, job)| format!("{message} is {job:?}"))
        .collect();
    let text = format!(
        "the job IDs that clients received ({}) never appear in the system's calls, and some \
         queue messages match no job (history: {}); check that `messages.submit.job` selects \
         the right ID",
        job_ids.join(", "),
        format_entries(&unattributed)
    );
    vec![Finding::new(
        FindingKind::JobIdNotObserved,
        text,
        unattributed,
    )]
}

/// Detects external writes that have no job ID. The checker cannot tell whether such a write is a
/// duplicate.
fn writes_without_job(ledger: &Ledger) -> Option<Finding> {
    let writes = ledger.unattributed_writes.iter();
    let seqs: Vec<u64> = writes
        .filter(|(_, job)| job.is_none())
        .map(|(at, _)| *at)
        .collect();
    (!seqs.is_empty()).then(|| {
        let text = format!(
            "cannot match {} to a job (history: {}); set `job` or `group` on the route, count the \
             writes with a `global: true` stage, or set `write: false`",
            plural(seqs.len(), "external write"),
            format_entries(&seqs)
        );
        Finding::new(FindingKind::WriteWithoutJob, text, seqs)
    })
}

/// The times that a role reached one stage without having received the message.
struct UndeliveredHits<'e> {
    dependency: &'e DependencyName,
    seqs: Vec<u64>,
    messages: BTreeSet<&'e MessageName>,
}

impl<'e> UndeliveredHits<'e> {
    fn new(dependency: &'e DependencyName) -> Self {
        Self {
            dependency,
            seqs: Vec::new(),
            messages: BTreeSet::new(),
        }
    }
}

/// Detects a role that reached a stage without having received the message. Ignores roles that
/// received no messages at all.
///
/// This check applies only to databases that have no selectors under `messages.correlate`. For such
/// a database, the harness compares every value in a call with the known job IDs, so an unrelated
/// value can match by accident.
fn stages_without_delivery(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Finding> {
    let manifest = evidence.manifest;
    let dependency_without_selector =
        |stage: &StageName| match manifest.stages.get(stage).map(|declared| &declared.trigger) {
            Some(StageTrigger::Call {
                dependency,
                pattern: Pattern::Statement(_) | Pattern::Transaction(_),
                ..
            }) => (!manifest.messages.correlate.contains_key(dependency)).then_some(dependency),
            _ => None,
        };
    if manifest
        .stages
        .keys()
        .all(|stage| dependency_without_selector(stage).is_none())
    {
        return Vec::new();
    }
    let delivered = ledger.messages_by_delivery();
    let mut received: BTreeMap<&RoleName, FxHashSet<&MessageName>> = BTreeMap::new();
    for delivery in ledger.deliveries().records() {
        if let (Some(receiver), Some(messages)) =
            (delivery.receiver.incarnation(), delivered.get(&delivery.at))
        {
            received.entry(&receiver.role).or_default().extend(messages);
        }
    }
    let created = evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Created { message, .. } => Some(message),
            _ => None,
        });
    let created: BTreeSet<&MessageName> = created.collect();
    let mut found: BTreeMap<(&StageName, &RoleName), UndeliveredHits> = BTreeMap::new();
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
        let received_by_role = received.get(&incarnation.role);
        let is_undelivered = received_by_role.is_some_and(|all| !all.contains(message))
            && !created.contains(message);
        if is_undelivered && let Some(dependency) = dependency_without_selector(stage) {
            let hits = found.entry((stage, &incarnation.role));
            let hits = hits.or_insert_with(|| UndeliveredHits::new(dependency));
            hits.seqs.push(entry.seq);
            hits.messages.insert(message);
        }
    }
    let findings = found.into_iter().map(|((stage, role), hits)| {
        let UndeliveredHits {
            dependency,
            seqs,
            messages,
        } = hits;
        let messages: Vec<&MessageName> = messages.into_iter().collect();
        let text = format!(
            "`{role}` reached stage `{stage}` for {}, which it never received (history: {}); \
             an unrelated value may have matched a job ID, so add a selector under \
             `messages.correlate.{dependency}`",
            format_messages(&messages),
            format_entries(&seqs)
        );
        Finding::new(FindingKind::StageWithoutDelivery, text, seqs)
    });
    findings.collect()
}
