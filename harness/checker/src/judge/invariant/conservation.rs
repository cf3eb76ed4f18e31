//! Every accepted job has an end, or is still somewhere: waiting to be sent, or in a
//! queue, or set aside where a person sees it. So it is for each subscriber.

use std::collections::BTreeMap;

use rehearsal_core::ids::Incarnation;

use crate::history::{CountSource, DeathCause, Event};
use crate::judge::account::Account;
use crate::judge::totals::last_counted;
use crate::judge::{COPIES, Evidence, Ledger, Rule, Share, Violation};

pub(super) fn check(evidence: Evidence<'_>, ledger: &Ledger) -> Vec<Violation> {
    // Where no end is known, none is missing.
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
                        "{share} was accepted, has no end, and all its copies were deleted"
                    ),
                    evidence: std::iter::once(accepted)
                        .chain(account.deletions.iter().map(|deletion| deletion.at))
                        .collect(),
                });
            }
        } else if !account.is_sent() && accepted < rest.quiet {
            let mut shown = vec![accepted];
            if share.subscriber.is_some() {
                // What the others got, and where the job's own copy went.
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

/// Why no queue has it, by what was seen.
fn never_sent(evidence: Evidence<'_>, ledger: &Ledger, share: Share<'_>) -> String {
    let mut dependencies = evidence.manifest.dependencies.values();
    let has_queues = dependencies.any(|dependency| !dependency.config.queues().is_empty());
    let message = share.message;
    let left_out = share.subscriber.filter(|_| share.account.sent.is_empty());
    if !has_queues {
        format!("{share} was accepted and has no end, and all is quiet")
    } else if let Some(subscriber) = left_out {
        format!(
            "{message} was given to another subscriber, and `{subscriber}` never got it (one that is to get only some jobs has `every_job: false`)"
        )
    } else if ledger.accounts[message].sent.is_empty() {
        format!("{message} was accepted and no queue ever got it")
    } else {
        format!("{share} was put back, has no end since, and no queue got it again")
    }
}

/// When nothing more could come of a message that is in no queue.
struct Rest<'e> {
    /// Where it was quiet last.
    quiet: u64,
    /// Where each process died during the scenario.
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

    /// Whoever deletes early may work on: the message is lost once it came to rest, or all
    /// who deleted a copy of it are dead.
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

/// Messages whose copies nobody deleted, and that no queue holds any more: they expired,
/// or were purged.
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
                format!("{share} has no end, nobody deleted it, and no queue holds it any more")
            } else {
                format!(
                    "{share} has no end and nobody deleted it, and of such copies the queues lack {missing}"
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

    /// Where jobs that nobody can weigh come to rest.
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
        insta::assert_snapshot!(broken(&story).join("\n"), @"M1 was accepted and no queue ever got it");
    }

    #[test]
    fn a_rest_belongs_to_its_series() {
        let story = Story::new()
            .accepted("M1")
            .passed("weighing", "M1")
            .passed("tried-again", "M1")
            .quiet();
        insta::assert_snapshot!(broken(&story).join("\n"), @"M1 was accepted and no queue ever got it");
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
        assert!(!lost(&ended), "the end of the rehearsal loses nothing");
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
        insta::assert_snapshot!(expired.judged().violations[0].text, @"M1 has no end, nobody deleted it, and no queue holds it any more");
    }
}
