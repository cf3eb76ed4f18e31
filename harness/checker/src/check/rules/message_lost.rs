//! Rule `message-lost`: reports an accepted job that can no longer reach a terminal state. A job is
//! not lost while it is parked, is in a queue, or may still be sent. Each subscriber is checked
//! separately.
//!
//! An unfinished job is lost in three cases:
//!
//! - All its queue messages were deleted, and no process can still be working on it.
//! - It was not sent to a queue, although the system has been idle since the job was accepted.
//! - Its queue messages disappeared without being deleted (see `vanished`).

use std::collections::BTreeMap;

use rehearsal_core::ids::Incarnation;
use rehearsal_core::text::plural;

use crate::check::account::Account;
use crate::check::totals::last_snapshot;
use crate::check::{Evidence, Ledger, QUEUE_MESSAGES, Rule, SubscriberAccount, Violation};
use crate::history::{CountSource, Event, ExitCause};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    // The rule does not apply if the manifest defines no terminal states.
    if evidence.manifest.terminal.is_empty() {
        return Vec::new();
    }
    let cutoffs = Cutoffs::new(evidence);
    let mut violations = Vec::new();
    for view in ledger
        .subscriber_accounts()
        .filter(SubscriberAccount::is_unsettled)
    {
        let account = view.account;
        let Some(accepted) = account.accepted else {
            continue;
        };
        if account.is_sent() && account.undeleted().is_empty() {
            if cutoffs.is_final_for(account) {
                violations.push(Violation {
                    rule: Rule::MessageLost,
                    text: format!(
                        "{view} was accepted, but was deleted from the queue and never reached \
                         a terminal state"
                    ),
                    evidence: std::iter::once(accepted)
                        .chain(account.deletions.iter().map(|deletion| deletion.at))
                        .collect(),
                });
            }
        } else if !account.is_sent() && accepted < cutoffs.idle {
            let mut cited = vec![accepted];
            if view.subscriber.is_some() {
                // Also cite the sends to the other subscribers, and the deletion of the original
                // queue message.
                let mut views = ledger.subscriber_accounts_of(view.message);
                let original_deletions = views
                    .next()
                    .into_iter()
                    .flat_map(|original| &original.account.deletions);
                cited.extend(views.flat_map(|subscriber| subscriber.account.sent.values()));
                cited.extend(original_deletions.map(|deletion| deletion.at));
            }
            violations.push(Violation {
                rule: Rule::MessageLost,
                text: describe_unsent(evidence, ledger, view),
                evidence: cited,
            });
        }
    }
    violations.extend(vanished(evidence, ledger));
    violations
}

/// Describes a job that was never sent to a queue, or was not sent again after a replay.
fn describe_unsent(evidence: Evidence<'_>, ledger: &Ledger, view: SubscriberAccount<'_>) -> String {
    let mut dependencies = evidence.manifest.dependencies.values();
    let has_queues = dependencies.any(|dependency| !dependency.config.queues().is_empty());
    let message = view.message;
    let left_out = view.subscriber.filter(|_| view.account.sent.is_empty());
    if !has_queues {
        format!(
            "{view} was accepted, but had not reached a terminal state when the system became idle"
        )
    } else if let Some(subscriber) = left_out {
        format!(
            "{message} was sent to another subscriber but never to `{subscriber}`; if this \
             subscriber gets only some jobs, set `every_job: false`"
        )
    } else if ledger.accounts[message].sent.is_empty() {
        format!("{message} was accepted but never sent to a queue")
    } else {
        format!("{view} was replayed, but was never sent to a queue again and did not finish")
    }
}

/// The sequence numbers of events after which a process can no longer be working on a job.
struct Cutoffs<'e> {
    /// The entry at which the system was last idle.
    idle: u64,
    /// The entry at which each process exited. Exits during the final shutdown are omitted.
    exits: BTreeMap<&'e Incarnation, u64>,
}

impl<'e> Cutoffs<'e> {
    fn new(evidence: Evidence<'e>) -> Self {
        let mut cutoffs = Self {
            idle: 0,
            exits: BTreeMap::new(),
        };
        for entry in evidence.entries {
            match &entry.event {
                Event::Idle => cutoffs.idle = entry.seq,
                Event::Exited {
                    incarnation, cause, ..
                } if *cause != ExitCause::Shutdown => {
                    cutoffs.exits.insert(incarnation, entry.seq);
                }
                _ => {}
            }
        }
        cutoffs
    }

    /// Returns whether it is too late for a job to finish, given that all its queue messages were
    /// deleted.
    ///
    /// A process that deleted a queue message early may still be working on the job. It is too late
    /// only once all such processes have exited, or the system has since become idle.
    fn is_final_for(&self, account: &Account) -> bool {
        let last = account.deletions.iter().map(|deletion| deletion.at).max();
        let all_exited = account.deletions.iter().all(|deletion| {
            let deleter = deletion.deleter.as_ref();
            deleter
                .and_then(|deleter| self.exits.get(deleter))
                .is_some_and(|exited| *exited > deletion.at)
        });
        all_exited || last.is_none_or(|last| last < self.idle)
    }
}

/// Reports unfinished jobs whose queue messages disappeared although no process deleted them. Such
/// messages have expired or been purged.
fn vanished(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let snapshot = last_snapshot(evidence);
    // `observed` is the number of messages that the harness expects in the queues, and `held` is
    // the number that the queues report. The count has no label, so its key is empty.
    let count_from = |source: CountSource| {
        let sources = snapshot.get(QUEUE_MESSAGES)?;
        sources.get(&source)?.get("").copied()
    };
    let (Some((observed, _)), Some((held, at))) = (
        count_from(CountSource::Observed),
        count_from(CountSource::Reported),
    ) else {
        return Vec::new();
    };
    if held >= observed {
        return Vec::new();
    }
    let waiting = ledger
        .subscriber_accounts()
        .filter(|view| view.is_unsettled() && view.account.is_sent())
        .filter(|view| !view.account.undeleted().is_empty());
    let missing = observed - held;
    waiting
        .map(|view| {
            let account = view.account;
            let sent = account.undeleted().into_iter().filter_map(|message_id| account.sent.get(message_id));
            let text = if held == 0 {
                format!("{view} disappeared from the queue without being deleted and never finished; \
                 it may have expired or been purged")
            } else {
                format!(
                    "{view} may have expired or been purged: it never finished and was not deleted, but the queues are missing {}",
                    plural(missing, "message")
                )
            };
            Violation {
                rule: Rule::MessageLost,
                text,
                evidence: sent.copied().chain([at]).collect(),
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::story::{HistoryBuilder, MANIFEST};

    /// Returns the violation texts for a manifest in which the `weighing` stage parks a job.
    fn violation_texts(history: &HistoryBuilder) -> Vec<String> {
        let mut manifest = MANIFEST.clone();
        manifest.parked = vec!["weighing".into()];
        let entries = history.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let violations = check(evidence, &Ledger::new(evidence));
        violations
            .into_iter()
            .map(|violation| violation.text)
            .collect()
    }

    #[test]
    fn accepts_parked_message() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .reached("weighing", "M1")
            .idle();
        assert!(violation_texts(&history).is_empty());
        let sent = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .reached("weighing", "M1")
            .deleted("M1", "copy")
            .idle();
        assert!(violation_texts(&sent).is_empty());
    }

    #[test]
    fn parking_applies_only_to_its_message() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .accepted("M2")
            .reached("weighing", "M2")
            .idle();
        insta::assert_snapshot!(violation_texts(&history).join("\n"), @"M1 was accepted but never sent to a queue");
    }

    #[test]
    fn parking_applies_only_to_its_generation() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .reached("weighing", "M1")
            .reached("tried-again", "M1")
            .idle();
        insta::assert_snapshot!(violation_texts(&history).join("\n"), @"M1 was accepted but never sent to a queue");
        let again = HistoryBuilder::new()
            .accepted("M1")
            .reached("weighing", "M1")
            .reached("tried-again", "M1")
            .reached("weighing", "M1")
            .idle();
        assert!(violation_texts(&again).is_empty());
    }

    #[test]
    fn rejects_unsent_message_without_parking_stage() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .reached("weighing", "M1")
            .idle();
        assert_eq!(history.violated_rules(), [Rule::MessageLost]);
    }

    #[test]
    fn early_delete_is_lost_only_after_idle_or_crash() {
        let early = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .deleted("M1", "copy");
        let lost = |history: &HistoryBuilder| history.violated_rules().contains(&Rule::MessageLost);
        assert!(!lost(&early));
        assert!(lost(&early.clone().idle()));
        let exited = early.clone().exited(ExitCause::Requested, &[]);
        assert!(lost(&exited));
        let ended = early.clone().exited(ExitCause::Shutdown, &[]);
        assert!(!lost(&ended), "the shutdown does not lose messages");
        let late = early
            .wrote("M1")
            .reached("tried", "M1")
            .reached("shipped", "M1");
        assert!(!lost(&late.idle()));
    }

    #[test]
    fn names_expired_message() {
        let history = HistoryBuilder::new()
            .accepted("M1")
            .sent("M1", "copy")
            .shipped("M2")
            .idle()
            .counted(QUEUE_MESSAGES, None, CountSource::Observed, 1);
        let kept = history
            .clone()
            .counted(QUEUE_MESSAGES, None, CountSource::Reported, 1);
        assert!(kept.violated_rules().is_empty());
        let expired = history.counted(QUEUE_MESSAGES, None, CountSource::Reported, 0);
        assert_eq!(expired.violated_rules(), [Rule::MessageLost]);
        insta::assert_snapshot!(expired.check().violations[0].text, @"M1 disappeared from the queue without being deleted and never finished; it may have \
         expired or been purged");
    }
}
