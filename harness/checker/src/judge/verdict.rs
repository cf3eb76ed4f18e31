//! From a history to a verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::sync::OnceLock;

use rehearsal_core::ids::{FaultId, MessageName};
use rehearsal_manifest::Level;
use rustc_hash::FxHashSet;

use super::invariant::{claims, deaths};
use super::{Evidence, Finding, FindingKind, Ledger, Violation, invariant, sight};
use crate::history::{DeathCause, Entry, Event};

/// What a rehearsal proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every promise was kept.
    Passed,
    /// A promise was broken.
    Failed,
    /// The harness or its environment failed, or could not tell.
    Error,
    /// A fault never landed, or no call of the system was witnessed.
    Unproven,
}

impl Verdict {
    /// The gravest of what was found. A doubt about the harness's own sight outweighs what
    /// was broken only by something that was not seen.
    pub(super) fn of(judgement: &Judgement) -> Self {
        let Judgement {
            violations,
            errors,
            unproven,
            ..
        } = judgement;
        if violations.iter().any(|it| !judgement.is_in_doubt(it)) {
            Self::Failed
        } else if !errors.is_empty() {
            Self::Error
        } else if unproven.is_empty() {
            Self::Passed
        } else {
            Self::Unproven
        }
    }
}

/// A fault's record in the history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fault {
    /// In words.
    pub text: String,
    /// How many times it must land.
    pub expected: u32,
    /// How many times it landed.
    pub landed: u32,
    /// Why it missed, each time.
    pub missed: Vec<String>,
    /// How many times its trigger was met.
    pub triggered: u32,
    /// Where it was armed, triggered and missed.
    pub entries: Vec<u64>,
}

impl Fault {
    /// Whether everything that was ordered of it was seen to happen.
    fn is_proven(&self) -> bool {
        self.landed >= self.expected && self.landed >= self.triggered && self.missed.is_empty()
    }
}

/// A verdict with its reasons.
#[derive(Clone, Debug)]
pub struct Judgement {
    /// What it comes to.
    pub verdict: Verdict,
    /// Broken promises.
    pub violations: Vec<Violation>,
    /// What the harness could not do, or could not tell.
    pub errors: Vec<Finding>,
    /// Those of them that doubt its own sight: something was seen and cannot be named, or the
    /// manifest contradicts what was seen.
    pub doubts: Vec<Finding>,
    /// What was not proven.
    pub unproven: Vec<Finding>,
    /// What is worth a word although the system may be right: it changes no verdict.
    pub warnings: Vec<Violation>,
    /// All faults.
    pub faults: BTreeMap<FaultId, Fault>,
}

impl Judgement {
    /// Whether a violation may be caused by a gap in the harness's observations. Such a violation
    /// does not make the verdict `Failed`.
    pub fn is_in_doubt(&self, violation: &Violation) -> bool {
        !self.doubts.is_empty() && violation.rule.rests_on_absence()
    }
}

/// Judges a whole history. A broken promise outweighs what the harness could not do, and
/// that outweighs what was not proven. A doubt about the harness's own sight outweighs a
/// promise that seems broken because something was not seen.
pub fn judge(evidence: Evidence<'_>) -> Judgement {
    judge_by(evidence, &Ledger::of(evidence))
}

/// Like [`judge`], by a ledger that has read all of it.
pub fn judge_by(evidence: Evidence<'_>, ledger: &Ledger) -> Judgement {
    // Whoever is done first reads the rest.
    let rest = OnceLock::new();
    let read_rest = || {
        let faults = faults(evidence);
        (
            deaths::unexpected(evidence, ledger),
            unproven(evidence, &faults),
            faults,
        )
    };
    let (mut violations, (warnings, shown)) = side_by_side(
        evidence,
        || {
            let violations = invariant::check(evidence, ledger, Level::Fail);
            rest.get_or_init(read_rest);
            violations
        },
        || {
            let warnings = invariant::check(evidence, ledger, Level::Warn);
            let shown = sight::doubts(evidence, ledger);
            rest.get_or_init(read_rest);
            (warnings, shown)
        },
    );
    let (deaths, unproven, faults) = rest.into_inner().expect("one of the two has read it");
    violations.extend(deaths.violations);
    violations.extend(claims::check(evidence, &violations));
    let doubts = noted(evidence, true).chain(shown.iter().cloned()).collect();
    let mut errors: Vec<Finding> = noted(evidence, false).chain(shown).collect();
    errors.extend(deaths.errors);
    let mut judgement = Judgement {
        verdict: Verdict::Passed,
        violations,
        errors,
        doubts,
        unproven,
        warnings,
        faults,
    };
    judgement.verdict = Verdict::of(&judgement);
    judgement
}

fn unproven(evidence: Evidence<'_>, faults: &BTreeMap<FaultId, Fault>) -> Vec<Finding> {
    let mut unproven: Vec<Finding> = faults
        .values()
        .filter(|fault| !fault.is_proven())
        .map(|fault| {
            let mut text = format!(
                "`{}` landed {} of {} times",
                fault.text,
                fault.landed,
                fault.expected.max(fault.triggered)
            );
            for reason in &fault.missed {
                text.push_str("; ");
                text.push_str(reason);
            }
            Finding::new(FindingKind::FaultNotConfirmed, text, fault.entries.clone())
        })
        .collect();
    unproven.extend(announced_without_death(evidence));
    let witnessed = evidence.entries.iter().any(|entry| {
        matches!(&entry.event, Event::Called { author, .. } if author.incarnation().is_some())
    });
    if !witnessed {
        unproven.push(Finding::new(
            FindingKind::NoCallsObserved,
            "no call of the system was witnessed",
            Vec::new(),
        ));
    }
    unproven.extend(never_submitted(evidence));
    unproven
}

/// Reads a history in two ways: at the same time where it is long enough to be worth a thread.
fn side_by_side<A, B: Send>(
    evidence: Evidence<'_>,
    one: impl FnOnce() -> A,
    other: impl Fn() -> B + Sync,
) -> (A, B) {
    const LONG: usize = 50_000;
    std::thread::scope(|scope| {
        let spawn = || std::thread::Builder::new().spawn_scoped(scope, &other).ok();
        let beside = (evidence.entries.len() >= LONG).then(spawn).flatten();
        let first = one();
        let second = match beside {
            Some(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            None => other(),
        };
        (first, second)
    })
}

/// Messages that were declared and never came into the system: nothing is proven of them.
fn never_submitted(evidence: Evidence<'_>) -> Vec<Finding> {
    let submitted: FxHashSet<&MessageName> = evidence.entries.iter().filter_map(came_in).collect();
    if submitted.is_empty() {
        return vec![Finding::new(
            FindingKind::MessageNotSubmitted,
            "no message was submitted",
            Vec::new(),
        )];
    }
    let declared: BTreeMap<&MessageName, u64> = evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Declared { message, .. } if !submitted.contains(message) => {
                Some((message, entry.seq))
            }
            _ => None,
        })
        .collect();
    declared
        .into_iter()
        .map(|(message, seq)| {
            Finding::new(
                FindingKind::MessageNotSubmitted,
                format!("{message} was never submitted"),
                vec![seq],
            )
        })
        .collect()
}

/// The messages that came in: from their client, or past it on a queue.
pub fn submitted(entries: &[Entry]) -> BTreeSet<&MessageName> {
    entries.iter().filter_map(came_in).collect()
}

fn came_in(entry: &Entry) -> Option<&MessageName> {
    match &entry.event {
        Event::Submitting { message, .. } => Some(message),
        Event::Sent { message, .. } | Event::Delivered { message, .. } => message.as_ref(),
        _ => None,
    }
}

/// What the harness noted that it could not tell, and, unless doubts alone are asked for,
/// what it could not do.
fn noted(evidence: Evidence<'_>, doubts: bool) -> impl Iterator<Item = Finding> {
    evidence
        .entries
        .iter()
        .filter_map(move |entry| match &entry.event {
            Event::Doubt { reason } => Some(Finding::new(
                FindingKind::AmbiguousObservation,
                reason,
                vec![entry.seq],
            )),
            Event::Trouble { reason } if !doubts => Some(Finding::new(
                FindingKind::HarnessError,
                reason,
                vec![entry.seq],
            )),
            _ => None,
        })
}

fn faults(evidence: Evidence<'_>) -> BTreeMap<FaultId, Fault> {
    let mut faults: BTreeMap<FaultId, Fault> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Armed {
                fault,
                text,
                expected,
                ..
            } => {
                let record = faults.entry(*fault).or_default();
                record.text.clone_from(text);
                record.expected = *expected;
                record.entries.push(entry.seq);
            }
            Event::Triggered { fault, .. } => {
                let record = faults.entry(*fault).or_default();
                record.triggered += 1;
                record.entries.push(entry.seq);
            }
            Event::Landed { fault, .. } => faults.entry(*fault).or_default().landed += 1,
            Event::Missed { fault, reason } => {
                let record = faults.entry(*fault).or_default();
                record.missed.push(reason.clone());
                record.entries.push(entry.seq);
            }
            _ => {}
        }
    }
    faults
}

/// A message that was announced to kill and was delivered must have killed.
fn announced_without_death(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut announced: BTreeMap<&MessageName, (u64, &str)> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Declared {
                message,
                kills: Some(role),
                ..
            } => {
                announced.insert(message, (entry.seq, role));
            }
            Event::Exited {
                cause: DeathCause::Announced,
                in_hand,
                ..
            } => {
                for message in in_hand {
                    announced.remove(message);
                }
            }
            _ => {}
        }
    }
    announced
        .into_iter()
        .map(|(message, (seq, role))| {
            let text = format!("{message} was announced to kill a {role} and killed none");
            Finding::new(FindingKind::AnnouncedCrashMissing, text, vec![seq])
        })
        .collect()
}

#[cfg(test)]
mod tests;
