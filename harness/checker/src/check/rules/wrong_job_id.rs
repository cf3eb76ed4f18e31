//! Rule `wrong-job-id`: reports a client that received the wrong job ID, or received the ID before
//! the job was stored durably.

use rehearsal_core::call::JOB;
use rehearsal_core::ids::{CallId, MessageName};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

pub(super) fn check(evidence: Evidence<'_>, _: &Ledger) -> Vec<Violation> {
    let created = created_jobs(evidence);
    let with_jobs: FxHashSet<&MessageName> = created.values().flatten().copied().collect();
    let durable = Durable::new(evidence);
    let mut recipients: FxHashMap<&str, &MessageName> = FxHashMap::default();
    let mut violations = Vec::new();
    for entry in evidence.entries {
        let Event::Accepted { message, job } = &entry.event else {
            continue;
        };
        let first = *recipients.entry(job).or_insert(message);
        let owners = created.get(job.as_str());
        let problem = if owners.is_some_and(|owners| !owners.contains(&message)) {
            Some(format!(
                "the client of {message} received job ID {job}, which belongs to another message"
            ))
        } else if first != message {
            Some(format!(
                "the clients of {first} and {message} received the same job ID {job}"
            ))
        } else if owners.is_none() && with_jobs.contains(message) {
            Some(format!(
                "the client of {message} received job ID {job}, but its job was created with a \
                 different ID"
            ))
        } else {
            None
        };
        let mut report = |text, evidence| {
            violations.push(Violation {
                rule: Rule::WrongJobId,
                text,
                evidence,
            });
        };
        if let Some(text) = problem {
            report(text, vec![entry.seq]);
        }
        if let Some(later) = durable.first_hit_if_after(message, entry.seq) {
            report(
                format!(
                    "the client of {message} received job ID {job} before the job was durable; \
                 commit before you reply"
                ),
                vec![entry.seq, later],
            );
        }
    }
    violations
}

/// The entries at which jobs became durable, according to the manifest's `durable` stage.
///
/// A job that never reaches that stage does not violate this rule. The database may have committed
/// the job even though the harness saw no reply to the commit. If the job was never stored,
/// `message-lost` reports it.
struct Durable<'e> {
    evidence: Evidence<'e>,
    /// The first entry for each message, and the call that reached the stage.
    by_message: FxHashMap<&'e MessageName, (u64, CallId)>,
    /// The first entry at which the `durable` stage was reached for an unknown message. The entry
    /// could belong to any message, because the harness may not know a job ID until a client
    /// receives it.
    unattributed: Option<u64>,
}

impl<'e> Durable<'e> {
    fn new(evidence: Evidence<'e>) -> Self {
        let durable_stage = evidence.manifest.messages.submit.durable();
        let mut by_message = FxHashMap::default();
        let mut unattributed = None;
        for entry in evidence.entries {
            match &entry.event {
                Event::Stage {
                    stage,
                    message,
                    call,
                    ..
                } if Some(stage) == durable_stage => match message {
                    Some(message) => {
                        by_message.entry(message).or_insert((entry.seq, *call));
                    }
                    None => {
                        unattributed.get_or_insert(entry.seq);
                    }
                },
                _ => {}
            }
        }
        Self {
            evidence,
            by_message,
            unattributed,
        }
    }

    /// Returns the entry at which `message` became durable, if that certainly happened after `seq`.
    fn first_hit_if_after(&self, message: &MessageName, seq: u64) -> Option<u64> {
        let (own, call) = *self.by_message.get(message)?;
        let has_earlier_unattributed = self.unattributed.is_some_and(|hit| hit < seq);
        (own > seq && !has_earlier_unattributed && !self.may_have_read(message, call, seq))
            .then_some(own)
    }

    /// Returns whether a repeated request may have read the job of `message` before entry `seq`.
    ///
    /// A commit is durable before its reply reaches the proxy. If `commit` has begun, another
    /// request with the same key can therefore find the job and answer its client first.
    fn may_have_read(&self, message: &MessageName, commit: CallId, seq: u64) -> bool {
        let earlier = self
            .evidence
            .entries
            .iter()
            .take_while(|entry| entry.seq < seq);
        let earlier = earlier.map(|entry| &entry.event);
        let is_request = |event: &&Event| matches!(event, Event::Submitting { message: own, .. } if own == message);
        let is_commit =
            |event: &Event| matches!(event, Event::Called { call, .. } if *call == commit);
        earlier.clone().filter(is_request).count() > 1 && earlier.clone().any(is_commit)
    }
}

/// Maps each job ID to the messages that the job was created for. The IDs come from `Stage` events
/// that captured a job ID from their call.
fn created_jobs(evidence: Evidence<'_>) -> FxHashMap<&str, Vec<&MessageName>> {
    let mut created: FxHashMap<&str, Vec<&MessageName>> = FxHashMap::default();
    for entry in evidence.entries {
        if let Event::Stage {
            message: Some(message),
            captured,
            ..
        } = &entry.event
            && let Some(job) = captured.get(JOB)
        {
            created.entry(job).or_default().push(message);
        }
    }
    created
}
