//! Rule `two-owners`: two live processes that received a job from the same queue do not both make
//! changes for it at the same time.
//!
//! A queue may deliver a message twice at any time, and an idempotent system still gets the right
//! result. The rule is therefore a warning by default.

use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{CallId, DependencyName, Incarnation, MessageName, StageName};
use rehearsal_manifest::protocol::http;
use rehearsal_manifest::{Binding, Manifest, Pattern, RowChange, Witness};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::Event;
use crate::judge::{Evidence, Ledger, Rule, Violation};

/// The period from the delivery of a job to its owner's last change for it.
struct Tenure<'e> {
    owner: &'e Incarnation,
    queue: &'e str,
    from: u64,
    last: Option<u64>,
}

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    if ledger.accounts.values().all(|it| it.delivered.len() < 2) {
        return Vec::new();
    }
    let mut tenures = Vec::from_iter(tenures(evidence, ledger));
    tenures.retain(|(_, of_message)| of_message.len() > 1);
    tenures.sort_unstable_by_key(|(message, _)| *message);
    let mut violations = Vec::new();
    for (message, tenures) in tenures {
        // Subscribers may share a queue for retries or dead letters.
        let subscriber = |tenure: &Tenure<'_>| {
            let mut shares = ledger.shares_of(message);
            shares.position(|it| it.account.delivered.binary_search(&tenure.from).is_ok())
        };
        let overlaps = tenures.iter().enumerate().find_map(|(place, one)| {
            let other = tenures[place + 1..].iter().find(|other| {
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
fn tenures<'e>(
    evidence: Evidence<'e>,
    ledger: &'e Ledger,
) -> FxHashMap<&'e MessageName, Vec<Tenure<'e>>> {
    let whose = ledger.messages_by_delivery();
    let mut tenures: FxHashMap<&MessageName, Vec<Tenure<'e>>> = FxHashMap::default();
    for delivery in ledger.deliveries().records() {
        let Some(owner) = delivery.receiver.incarnation() else {
            continue;
        };
        for message in whose.get(&delivery.at).into_iter().flatten() {
            tenures.entry(message).or_default().push(Tenure {
                owner,
                queue: &delivery.queue,
                from: delivery.at,
                last: None,
            });
        }
    }
    let mut calls: FxHashMap<CallId, (&Incarnation, &[MessageName])> = FxHashMap::default();
    let of_queues = calls_of_queues(evidence);
    let work = Work::of(evidence.manifest);
    for entry in evidence.entries {
        let (by, about): (&Incarnation, &[MessageName]) = match &entry.event {
            Event::Called {
                call,
                author,
                dependency,
                messages,
                ..
            } => {
                if let Some(by) = author.incarnation()
                    && !messages.is_empty()
                    && work.is_at(dependency)
                {
                    calls.insert(*call, (by, messages));
                }
                continue;
            }
            Event::Replied {
                call, wrote: true, ..
            } if !of_queues.contains(call) => match calls.get(call) {
                Some(made) => *made,
                None => continue,
            },
            // An attempt that was undone does not count as work.
            Event::Stage {
                stage,
                incarnation,
                message: Some(message),
                ..
            } if work.is_undone_at(stage) => {
                if let Some(tenure) = latest(&mut tenures, message, incarnation, entry.seq) {
                    tenure.last = None;
                }
                continue;
            }
            Event::Stage {
                stage,
                call,
                incarnation,
                message: Some(message),
                ..
            } if !of_queues.contains(call) && work.is_passing(stage) => {
                (incarnation, std::slice::from_ref(message))
            }
            _ => continue,
        };
        for message in about {
            if let Some(tenure) = latest(&mut tenures, message, by, entry.seq) {
                tenure.last = Some(entry.seq);
            }
        }
    }
    tenures
}

/// Returns this owner's latest ownership period that started before the entry `seq`.
fn latest<'t, 'e>(
    tenures: &'t mut FxHashMap<&'e MessageName, Vec<Tenure<'e>>>,
    message: &MessageName,
    by: &Incarnation,
    seq: u64,
) -> Option<&'t mut Tenure<'e>> {
    let of_message = tenures.get_mut(message)?;
    let begun = of_message.partition_point(|one| one.from < seq);
    of_message[..begun].iter_mut().rfind(|one| one.owner == by)
}

/// Returns the calls that send, receive, delete or extend messages. These do not count as work.
fn calls_of_queues(evidence: Evidence<'_>) -> FxHashSet<CallId> {
    let entries = evidence.entries.iter();
    entries
        .filter_map(|entry| match &entry.event {
            Event::Sent { call, .. }
            | Event::Delivered { call, .. }
            | Event::Deleted { call, .. }
            | Event::VisibilityChanged { call, .. } => Some(*call),
            _ => None,
        })
        .collect()
}

/// Decides what counts as work. If the manifest defines attempts, then attempts, checkpoints,
/// external writes and terminal states count. Otherwise every change does.
struct Work<'e> {
    manifest: &'e Manifest,
    attempts: Option<&'e Witness>,
}

impl<'e> Work<'e> {
    fn of(manifest: &'e Manifest) -> Self {
        Self {
            manifest,
            attempts: manifest.attempts_witness(),
        }
    }

    fn is_undone_at(&self, stage: &StageName) -> bool {
        let attempts = self.attempts;
        attempts.is_some_and(|attempts| attempts.subtract.contains(stage))
    }

    fn is_at(&self, dependency: &DependencyName) -> bool {
        let outside = || {
            let known = self.manifest.dependencies.get(dependency);
            known.is_some_and(|known| known.protocol.is_service())
        };
        self.attempts.is_none() || outside()
    }

    /// Returns whether reaching a stage shows that the process changed something or is working on
    /// the job.
    fn is_passing(&self, stage: &StageName) -> bool {
        if self.manifest.is_end(stage) {
            return true;
        }
        let bound = self.manifest.stages.get(stage).map(|stage| &stage.binding);
        match self.attempts {
            Some(attempts) => {
                attempts.add.contains(stage) || matches!(bound, Some(Binding::Checkpoint(_)))
            }
            None => changes(bound),
        }
    }
}

fn changes(bound: Option<&Binding>) -> bool {
    match bound {
        Some(Binding::Checkpoint(_)) => true,
        Some(Binding::Boundary { side, pattern, .. }) => {
            *side == Side::After
                && match pattern {
                    Pattern::Transaction(_) | Pattern::Command { .. } => true,
                    Pattern::Request { method, .. } => method != "*" && !http::reads(method),
                    Pattern::Row { change, .. } => *change == RowChange::Finished,
                    Pattern::Statement(_) | Pattern::Action { .. } => false,
                }
        }
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::DeathCause;
    use crate::judge::story::{Story, packer};

    fn second() -> Incarnation {
        Incarnation {
            instance: 2,
            ..packer(1)
        }
    }

    /// Builds a history in which the first packer attempts M1 and the second one then receives it.
    fn received_twice() -> Story {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .passed("tried", "M1");
        by_second(&story.delivered("M1", "copy"))
    }

    /// Reassigns the last event from the first packer to the second.
    fn by_second(story: &Story) -> Story {
        let call = story.last_call().0;
        let mut events = story.events().to_vec();
        match events.last_mut() {
            Some(Event::Delivered { author, .. }) => {
                *author = rehearsal_core::ids::Author::Process(second());
            }
            Some(Event::Stage { incarnation, .. }) => *incarnation = second(),
            _ => panic!("the last event is not a delivery or a stage hit"),
        }
        Story::of(events).calling_from(call)
    }

    fn told(story: &Story) -> Vec<String> {
        let found = story.judged().warnings.into_iter();
        found
            .filter(|one| one.rule == Rule::TwoOwners)
            .map(|one| one.text)
            .collect()
    }

    #[test]
    fn two_who_work_on_a_job_at_once_are_told_and_break_no_rule() {
        let story = by_second(&received_twice().passed("tried", "M1")).passed("shipped", "M1");
        let told = told(&story);
        assert_eq!(told.len(), 1, "{told:?}");
        insta::assert_snapshot!(told[0], @"packer-1#1 and packer-2#1 processed M1 at the same time; lock the job or make the work \
         idempotent");
        assert!(!story.broken_rules().contains(&Rule::TwoOwners));
    }

    #[test]
    fn whoever_has_done_with_it_before_another_begins_is_no_second_owner() {
        let story = received_twice();
        let tried = by_second(&story.passed("tried", "M1"));
        assert!(told(&by_second(&tried.passed("shipped", "M1"))).is_empty());
    }

    #[test]
    fn whoever_looks_and_leaves_it_alone_does_no_work() {
        let story = received_twice().passed("shipped", "M1");
        assert!(told(&story).is_empty());
        let deleted = story.deleted("M1", "copy");
        assert!(told(&deleted).is_empty());
    }

    #[test]
    fn an_attempt_that_is_taken_back_is_no_work() {
        let mut manifest = crate::judge::story::MANIFEST.clone();
        let tries = manifest.totals.get_mut("tries");
        let witness = tries.and_then(|tries| tries.witness.as_mut());
        let back = vec!["weighing".into()];
        witness.expect("the total is observed").subtract = back;
        let story = by_second(&received_twice().passed("tried", "M1"));
        let back = by_second(&story.passed("weighing", "M1")).passed("shipped", "M1");
        let entries = back.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        assert_eq!(check(evidence, &Ledger::of(evidence)), []);
    }

    #[test]
    fn the_dead_do_no_work() {
        let died = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .passed("tried", "M1")
            .exited(DeathCause::Ordered, &["M1"]);
        let again = by_second(&died.delivered("M1", "copy"));
        let tried = by_second(&again.passed("tried", "M1"));
        assert!(told(&by_second(&tried.passed("shipped", "M1"))).is_empty());
    }
}
