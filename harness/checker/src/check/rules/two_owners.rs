//! Rule `two-owners`: reports a job that two processes received from the same queue and worked on
//! concurrently.
//!
//! A queue may deliver a message twice at any time, and an idempotent system still gets the right
//! result. The rule is therefore a warning by default.

use rehearsal_core::call::Side;
use rehearsal_core::ids::{CallId, DependencyName, Incarnation, MessageName, StageName};
use rehearsal_manifest::protocol::http;
use rehearsal_manifest::{Manifest, Pattern, RowChange, StageCount, StageTrigger};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::check::{Evidence, Ledger, Rule, Violation};
use crate::history::Event;

/// The period in which one process worked on a job. It starts when the process receives the job and
/// ends with the last work that the process does.
struct Ownership<'e> {
    owner: &'e Incarnation,
    queue: &'e str,
    /// The entry of the delivery.
    from: u64,
    /// The entry of the owner's last work on the job, or `None` if it did no work.
    last: Option<u64>,
}

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    if ledger
        .accounts
        .values()
        .all(|account| account.delivered.len() < 2)
    {
        return Vec::new();
    }
    let mut ownerships = Vec::from_iter(ownerships(evidence, ledger));
    ownerships.retain(|(_, periods)| periods.len() > 1);
    ownerships.sort_unstable_by_key(|(message, _)| *message);
    let mut violations = Vec::new();
    for (message, ownerships) in ownerships {
        // Different subscribers may work on a job concurrently, even if they share a retry queue or
        // a dead-letter queue.
        let subscriber = |ownership: &Ownership<'_>| {
            let mut views = ledger.subscriber_accounts_of(message);
            views.position(|view| {
                view.account
                    .delivered
                    .binary_search(&ownership.from)
                    .is_ok()
            })
        };
        // The periods are ordered by their start. Two overlap if the first owner still did work
        // after the second one had received the job, and the second one did some work too.
        let overlaps = ownerships.iter().enumerate().find_map(|(index, one)| {
            let other = ownerships[index + 1..].iter().find(|other| {
                one.owner != other.owner
                    && one.queue == other.queue
                    && one.last.is_some_and(|last| last > other.from)
                    && other.last.is_some()
                    && subscriber(one) == subscriber(other)
            })?;
            Some((one, other))
        });
        if let Some((one, other)) = overlaps {
            violations.push(Violation {
                rule: Rule::TwoOwners,
                text: format!(
                    "{} and {} processed {message} at the same time; lock the job or make the \
                     work idempotent",
                    one.owner, other.owner
                ),
                evidence: [Some(one.from), Some(other.from), one.last, other.last]
                    .into_iter()
                    .flatten()
                    .collect(),
            });
        }
    }
    violations
}

/// Returns the ownership periods of each job, ordered by their start.
fn ownerships<'e>(
    evidence: Evidence<'e>,
    ledger: &'e Ledger,
) -> FxHashMap<&'e MessageName, Vec<Ownership<'e>>> {
    let messages_by_delivery = ledger.messages_by_delivery();
    let mut ownerships: FxHashMap<&MessageName, Vec<Ownership<'e>>> = FxHashMap::default();
    for delivery in ledger.deliveries().records() {
        let Some(owner) = delivery.receiver.incarnation() else {
            continue;
        };
        for message in messages_by_delivery.get(&delivery.at).into_iter().flatten() {
            ownerships.entry(message).or_default().push(Ownership {
                owner,
                queue: &delivery.queue,
                from: delivery.at,
                last: None,
            });
        }
    }
    // Each delivery has started a period. Now extend each period to its owner's last work on the
    // job, which is a call that wrote data or a stage that `Work` accepts.
    let mut calls: FxHashMap<CallId, (&Incarnation, &[MessageName])> = FxHashMap::default();
    let queue_calls = queue_calls(evidence);
    let work = Work::new(evidence.manifest);
    for entry in evidence.entries {
        let (process, messages_of_event): (&Incarnation, &[MessageName]) = match &entry.event {
            Event::Called {
                call,
                caller,
                dependency,
                messages,
                ..
            } => {
                if let Some(process) = caller.incarnation()
                    && !messages.is_empty()
                    && work.counts_writes_to(dependency)
                {
                    calls.insert(*call, (process, messages));
                }
                continue;
            }
            Event::Replied {
                call, wrote: true, ..
            } if !queue_calls.contains(call) => match calls.get(call) {
                Some(call_info) => *call_info,
                None => continue,
            },
            // This stage takes back an attempt, so forget the work that the process has done on the
            // job.
            Event::Stage {
                stage,
                incarnation,
                message: Some(message),
                ..
            } if work.is_undone_at(stage) => {
                if let Some(ownership) = latest(&mut ownerships, message, incarnation, entry.seq) {
                    ownership.last = None;
                }
                continue;
            }
            Event::Stage {
                stage,
                call,
                incarnation,
                message: Some(message),
                ..
            } if !queue_calls.contains(call) && work.is_work_stage(stage) => {
                (incarnation, std::slice::from_ref(message))
            }
            _ => continue,
        };
        for message in messages_of_event {
            if let Some(ownership) = latest(&mut ownerships, message, process, entry.seq) {
                ownership.last = Some(entry.seq);
            }
        }
    }
    ownerships
}

/// Returns the last period in which `process` owned `message`, among the periods that started
/// before the entry `seq`.
fn latest<'t, 'e>(
    ownerships: &'t mut FxHashMap<&'e MessageName, Vec<Ownership<'e>>>,
    message: &MessageName,
    process: &Incarnation,
    seq: u64,
) -> Option<&'t mut Ownership<'e>> {
    let periods = ownerships.get_mut(message)?;
    let started = periods.partition_point(|one| one.from < seq);
    periods[..started]
        .iter_mut()
        .rfind(|one| one.owner == process)
}

/// Returns the calls that send, receive or delete a queue message, or change its visibility
/// timeout. Such calls do not count as work on a job.
fn queue_calls(evidence: Evidence<'_>) -> FxHashSet<CallId> {
    let entries = evidence.entries.iter();
    entries
        .filter_map(|entry| match &entry.event {
            Event::Sent { call, .. }
            | Event::Delivered { call, .. }
            | Event::Deleted { call, .. }
            | Event::Released { call, .. }
            | Event::VisibilityChanged { call, .. } => Some(*call),
            _ => None,
        })
        .collect()
}

/// Decides which events count as work on a job. If the manifest has an `attempts` section, work
/// means starting an attempt, reporting a checkpoint, making an external write or reaching a
/// terminal state. Otherwise, writes to any dependency count too.
struct Work<'e> {
    manifest: &'e Manifest,
    attempts: Option<&'e StageCount>,
}

impl<'e> Work<'e> {
    fn new(manifest: &'e Manifest) -> Self {
        Self {
            manifest,
            attempts: manifest.attempts_count(),
        }
    }

    fn is_undone_at(&self, stage: &StageName) -> bool {
        let attempts = self.attempts;
        attempts.is_some_and(|attempts| attempts.subtract.contains(stage))
    }

    fn counts_writes_to(&self, dependency: &DependencyName) -> bool {
        let is_external = || {
            let declared = self.manifest.dependencies.get(dependency);
            declared.is_some_and(|declared| declared.protocol.is_service())
        };
        self.attempts.is_none() || is_external()
    }

    /// Returns whether reaching a stage shows that the process changed something or is working on
    /// the job.
    fn is_work_stage(&self, stage: &StageName) -> bool {
        if self.manifest.is_terminal(stage) {
            return true;
        }
        let binding = self.manifest.stages.get(stage).map(|stage| &stage.trigger);
        match self.attempts {
            Some(attempts) => {
                attempts.add.contains(stage) || matches!(binding, Some(StageTrigger::Checkpoint(_)))
            }
            None => is_change(binding),
        }
    }
}

fn is_change(binding: Option<&StageTrigger>) -> bool {
    match binding {
        Some(StageTrigger::Checkpoint(_)) => true,
        Some(StageTrigger::Call { side, pattern, .. }) => {
            *side == Side::After
                && match pattern {
                    Pattern::Transaction(_) | Pattern::Command { .. } => true,
                    Pattern::Request { method, .. } => method != "*" && !http::is_read_only(method),
                    Pattern::Row { change, .. } => *change == RowChange::Finished,
                    Pattern::Statement(_) | Pattern::Action { .. } | Pattern::Object { .. } => {
                        false
                    }
                }
        }
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, packer};
    use crate::history::ExitCause;

    fn second() -> Incarnation {
        Incarnation {
            instance: 2,
            ..packer(1)
        }
    }

    /// Builds a history in which one packer starts an attempt on M1, and a second packer then
    /// receives M1.
    fn received_twice() -> HistoryBuilder {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1");
        by_second(&history.delivered("M1", "copy"))
    }

    /// Reassigns the last event from the first packer to the second.
    fn by_second(history: &HistoryBuilder) -> HistoryBuilder {
        let call = history.last_call().0;
        let mut events = history.events().to_vec();
        match events.last_mut() {
            Some(Event::Delivered { caller, .. }) => {
                *caller = rehearsal_core::ids::Caller::Process(second());
            }
            Some(Event::Stage { incarnation, .. }) => *incarnation = second(),
            _ => panic!("the last event is not a delivery or a stage hit"),
        }
        HistoryBuilder::from_events(events).with_last_call_id(call)
    }

    fn warning_texts(history: &HistoryBuilder) -> Vec<String> {
        let found = history.check().warnings.into_iter();
        found
            .filter(|one| one.rule == Rule::TwoOwners)
            .map(|one| one.text)
            .collect()
    }

    #[test]
    fn warns_about_concurrent_owners() {
        let history = by_second(&received_twice().reached("tried", "M1")).reached("shipped", "M1");
        let texts = warning_texts(&history);
        assert_eq!(texts.len(), 1, "{texts:?}");
        insta::assert_snapshot!(texts[0], @"packer-1#1 and packer-2#1 processed M1 at the same time; lock the job or make the work \
         idempotent");
        assert!(!history.violated_rules().contains(&Rule::TwoOwners));
    }

    #[test]
    fn accepts_consecutive_owners() {
        let history = received_twice();
        let tried = by_second(&history.reached("tried", "M1"));
        assert!(warning_texts(&by_second(&tried.reached("shipped", "M1"))).is_empty());
    }

    #[test]
    fn receiving_alone_is_not_work() {
        let history = received_twice().reached("shipped", "M1");
        assert!(warning_texts(&history).is_empty());
        let deleted = history.deleted("M1", "copy");
        assert!(warning_texts(&deleted).is_empty());
    }

    #[test]
    fn undone_attempt_is_not_work() {
        let mut manifest = crate::check::story::MANIFEST.clone();
        let tries = manifest.totals.get_mut("tries");
        let counter = tries.and_then(|tries| tries.observed.as_mut());
        let undone = vec!["weighing".into()];
        counter.expect("the total is observed").subtract = undone;
        let history = by_second(&received_twice().reached("tried", "M1"));
        let undone = by_second(&history.reached("weighing", "M1")).reached("shipped", "M1");
        let entries = undone.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        assert_eq!(check(evidence, &Ledger::new(evidence)), []);
    }

    #[test]
    fn ignores_crashed_owner() {
        let crashed = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("tried", "M1")
            .exited(ExitCause::Requested, &["M1"]);
        let again = by_second(&crashed.delivered("M1", "copy"));
        let tried = by_second(&again.reached("tried", "M1"));
        assert!(warning_texts(&by_second(&tried.reached("shipped", "M1"))).is_empty());
    }
}
