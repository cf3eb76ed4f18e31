//! Rule `message-lost`: every accepted job reaches a terminal state, or is still waiting to be
//! sent, in a queue, or parked. This applies to each subscriber separately.

use std::collections::BTreeMap;

use rehearsal_core::ids::Incarnation;
use rehearsal_core::text::plural;

use crate::history::{CountSource, DeathCause, Event};
use crate::judge::account::Account;
use crate::judge::totals::last_counted;
use crate::judge::{COPIES, Evidence, Ledger, Rule, Share, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    // Without terminal states in the manifest, no job can be missing one.
    if evidence.manifest.terminal.is_empty() {
        return Vec::new();
    }
    let rest = Rest::of(evidence);
    let mut violations = Vec::new();
    for share in ledger.shares().filter(Share::is_unsettled) {
        let account = share.account;
        let Some(accepted) = account.accepted else {
            continue;
        };
        if account.is_sent() && account.left().is_empty() {
            if rest.is_over_for(account) {
                violations.push(Violation {
                    rule: Rule::MessageLost,
                    text: format!(
                        "{share} was accepted, but was deleted from the queue and never reached \
                         a terminal state"
                    ),
                    evidence: std::iter::once(accepted)
                        .chain(account.deletions.iter().map(|deletion| deletion.at))
                        .collect(),
                });
            }
        } else if !account.is_sent() && accepted < rest.quiet {
            let mut shown = vec![accepted];
            if share.subscriber.is_some() {
                // Also cite the sends to the other subscribers and the deletion of the original
                // message.
                let mut shares = ledger.shares_of(share.message);
                let before = shares
                    .next()
                    .into_iter()
                    .flat_map(|it| &it.account.deletions);
                shown.extend(shares.flat_map(|it| it.account.sent.values()));
                shown.extend(before.map(|deletion| deletion.at));
            }
            violations.push(Violation {
                rule: Rule::MessageLost,
                text: never_sent(evidence, ledger, share),
                evidence: shown,
            });
        }
    }
    violations.extend(vanished(evidence, ledger));
    violations
}

/// Describes a job that was not sent to a queue in its current generation.
fn never_sent(evidence: Evidence<'_>, ledger: &Ledger, share: Share<'_>) -> String {
    let mut dependencies = evidence.manifest.dependencies.values();
    let has_queues = dependencies.any(|dependency| !dependency.config.queues().is_empty());
    let message = share.message;
    let left_out = share.subscriber.filter(|_| share.account.sent.is_empty());
    if !has_queues {
        format!("{share} was accepted, but had not reached a terminal state when the system became idle")
    } else if let Some(subscriber) = left_out {
        format!(
            "{message} was sent to another subscriber but never to `{subscriber}`; if this \
             subscriber gets only some jobs, set `every_job: false`"
        )
    } else if ledger.accounts[message].sent.is_empty() {
        format!("{message} was accepted but never sent to a queue")
    } else {
        format!("{share} was replayed, but was never sent to a queue again and did not finish")
    }
}

/// The points after which a job that is in no queue can no longer finish.
struct Rest<'e> {
    /// The entry at which the system was last idle.
    quiet: u64,
    /// The entry at which each process exited, excluding the shutdown.
    deaths: BTreeMap<&'e Incarnation, u64>,
}

impl<'e> Rest<'e> {
    fn of(evidence: Evidence<'e>) -> Self {
        let mut rest = Self {
            quiet: 0,
            deaths: BTreeMap::new(),
        };
        for entry in evidence.entries {
            match &entry.event {
                Event::Quiet => rest.quiet = entry.seq,
                Event::Exited {
                    incarnation, cause, ..
                } if *cause != DeathCause::Shutdown => {
                    rest.deaths.insert(incarnation, entry.seq);
                }
                _ => {}
            }
        }
        rest
    }

    /// Returns whether a job without queue messages can no longer finish. A process that deleted
    /// early may still be working on it, until the system is idle or every such process has exited.
    fn is_over_for(&self, account: &Account) -> bool {
        let last = account.deletions.iter().map(|deletion| deletion.at).max();
        let dead = account.deletions.iter().all(|deletion| {
            let by = deletion.by.as_ref();
            by.and_then(|by| self.deaths.get(by))
                .is_some_and(|died| *died > deletion.at)
        });
        dead || last.is_none_or(|last| last < self.quiet)
    }
}

/// Reports unfinished jobs whose queue messages disappeared without being deleted, because they
/// expired or were purged.
fn vanished(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    let figures = last_counted(evidence);
    let of = |source: CountSource| {
        let sources = figures.get(COPIES)?;
        sources.get(&source)?.get("").copied()
    };
    let (Some((witnessed, _)), Some((held, at))) =
        (of(CountSource::Witness), of(CountSource::Claim))
    else {
        return Vec::new();
    };
    if held >= witnessed {
        return Vec::new();
    }
    let waiting = ledger
        .shares()
        .filter(|share| share.is_unsettled() && share.account.is_sent())
        .filter(|share| !share.account.left().is_empty());
    let missing = witnessed - held;
    waiting
        .map(|share| {
            let account = share.account;
            let sent = account.left().into_iter().filter_map(|copy| account.sent.get(copy));
            let text = if held == 0 {
                format!("{share} disappeared from the queue without being deleted and never finished; \
                 it may have expired or been purged")
            } else {
                format!(
                    "{share} may have expired or been purged: it never finished and was not deleted, but the queues are missing {}",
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
    use crate::judge::story::{MANIFEST, Story};

    /// Returns the violation texts for a manifest in which the `weighing` stage parks a job.
    fn broken(story: &Story) -> Vec<String> {
        let mut manifest = MANIFEST.clone();
        manifest.resting = vec!["weighing".into()];
        let entries = story.entries();
        let evidence = Evidence {
            manifest: &manifest,
            entries: &entries,
        };
        let violations = check(evidence, &Ledger::of(evidence));
        violations
            .into_iter()
            .map(|violation| violation.text)
            .collect()
    }

    #[test]
    fn what_rests_where_a_person_sees_it_is_not_lost() {
        let story = Story::new().accepted("M1").passed("weighing", "M1").quiet();
        assert!(broken(&story).is_empty());
        let sent = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .passed("weighing", "M1")
            .deleted("M1", "copy")
            .quiet();
        assert!(broken(&sent).is_empty());
    }

    #[test]
    fn the_rest_of_one_message_is_no_rest_of_another() {
        let story = Story::new()
            .accepted("M1")
            .accepted("M2")
            .passed("weighing", "M2")
            .quiet();
        insta::assert_snapshot!(broken(&story).join("\n"), @"M1 was accepted but never sent to a queue");
    }

    #[test]
    fn a_rest_belongs_to_its_series() {
        let story = Story::new()
            .accepted("M1")
            .passed("weighing", "M1")
            .passed("tried-again", "M1")
            .quiet();
        insta::assert_snapshot!(broken(&story).join("\n"), @"M1 was accepted but never sent to a queue");
        let again = Story::new()
            .accepted("M1")
            .passed("weighing", "M1")
            .passed("tried-again", "M1")
            .passed("weighing", "M1")
            .quiet();
        assert!(broken(&again).is_empty());
    }

    #[test]
    fn where_no_stage_rests_nothing_is_excused() {
        let story = Story::new().accepted("M1").passed("weighing", "M1").quiet();
        assert_eq!(story.broken_rules(), [Rule::MessageLost]);
    }

    #[test]
    fn whoever_deletes_early_may_work_on_until_all_is_quiet_or_it_dies() {
        let early = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .delivered("M1", "copy")
            .deleted("M1", "copy");
        let lost = |story: &Story| story.broken_rules().contains(&Rule::MessageLost);
        assert!(!lost(&early));
        assert!(lost(&early.clone().quiet()));
        let died = early.clone().exited(DeathCause::Ordered, &[]);
        assert!(lost(&died));
        let ended = early.clone().exited(DeathCause::Shutdown, &[]);
        assert!(!lost(&ended), "the shutdown does not lose messages");
        let late = early
            .wrote("M1")
            .passed("tried", "M1")
            .passed("shipped", "M1");
        assert!(!lost(&late.quiet()));
    }

    #[test]
    fn a_message_that_expired_is_named() {
        let story = Story::new()
            .accepted("M1")
            .sent("M1", "copy")
            .shipped("M2")
            .quiet()
            .counted(COPIES, None, CountSource::Witness, 1);
        let kept = story.clone().counted(COPIES, None, CountSource::Claim, 1);
        assert!(kept.broken_rules().is_empty());
        let expired = story.counted(COPIES, None, CountSource::Claim, 0);
        assert_eq!(expired.broken_rules(), [Rule::MessageLost]);
        insta::assert_snapshot!(expired.judged().violations[0].text, @"M1 disappeared from the queue without being deleted and never finished; it may have \
         expired or been purged");
    }
}
