//! Runs all checks on a history and derives the verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::sync::OnceLock;

use rehearsal_core::ids::{FaultId, MessageName};
use rehearsal_manifest::Level;
use rustc_hash::FxHashSet;

use super::invariant::{claims, deaths};
use super::{Evidence, Finding, FindingKind, Ledger, Violation, invariant, sight};
use crate::history::{DeathCause, Entry, Event};

/// The outcome of checking a rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The system satisfied every rule.
    Passed,
    /// The system violated a rule.
    Failed,
    /// The harness or its environment failed, or an observation was ambiguous.
    Error,
    /// The scenario did not test what it intended, for example because a fault was not confirmed.
    Unproven,
}

impl Verdict {
    /// Returns the most severe outcome. An ambiguous observation overrides only violations that
    /// rest on a missing event.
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

/// The history of one fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fault {
    /// The description of the fault.
    pub text: String,
    /// How often the fault must be confirmed.
    pub expected: u32,
    /// How often the fault was confirmed.
    pub landed: u32,
    /// The reason for each time that the fault was not confirmed.
    pub missed: Vec<String>,
    /// How often the fault was triggered.
    pub triggered: u32,
    /// The entries at which the fault was armed, triggered or reported as unconfirmed.
    pub entries: Vec<u64>,
}

impl Fault {
    /// Returns whether the fault took effect every time that it should have.
    fn is_proven(&self) -> bool {
        self.landed >= self.expected && self.landed >= self.triggered && self.missed.is_empty()
    }
}

/// A verdict with its reasons.
#[derive(Clone, Debug)]
pub struct Judgement {
    pub verdict: Verdict,
    pub violations: Vec<Violation>,
    /// Harness errors and ambiguous observations.
    pub errors: Vec<Finding>,
    /// The errors that are ambiguous observations: an event cannot be attributed, or the manifest
    /// contradicts the observed traffic.
    pub doubts: Vec<Finding>,
    /// The reasons why the scenario is inconclusive.
    pub unproven: Vec<Finding>,
    /// Violations of rules that are set to `warn`. They do not affect the verdict.
    pub warnings: Vec<Violation>,
    pub faults: BTreeMap<FaultId, Fault>,
}

impl Judgement {
    /// Returns whether a violation may be caused by a gap in the harness's observations. Such a
    /// violation does not make the verdict `Failed`.
    pub fn is_in_doubt(&self, violation: &Violation) -> bool {
        !self.doubts.is_empty() && violation.rule.rests_on_absence()
    }
}

/// Checks a complete history.
///
/// A violation takes precedence over an error, and an error over an inconclusive result. The
/// exception is a violation that rests on a missing event: if any observation was ambiguous, the
/// verdict is an error.
pub fn judge(evidence: Evidence<'_>) -> Judgement {
    judge_by(evidence, &Ledger::of(evidence))
}

/// Like [`check_history`], but reuses a ledger that has read the whole history.
pub fn judge_by(evidence: Evidence<'_>, ledger: &Ledger) -> Judgement {
    // The thread that finishes first runs the remaining checks.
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
    let (deaths, unproven, faults) = rest.into_inner().expect("one of the two threads has run the remaining checks");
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
                "fault `{}` was confirmed {} of {} times",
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
            "no calls by the system were observed; check that its processes use the addresses \
             that the harness gives them",
            Vec::new(),
        ));
    }
    unproven.extend(never_submitted(evidence));
    unproven
}

/// Runs two passes over a history, in parallel if it is long enough to be worth a thread.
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

/// Reports declared messages that never entered the system.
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
                format!("{message} was declared but never submitted"),
                vec![seq],
            )
        })
        .collect()
}

/// Returns the messages that entered the system, through the client or directly through a queue.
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

/// Returns the ambiguous observations that were recorded during the run. Includes harness errors
/// unless `only_ambiguous` is set.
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

/// Reports messages that were expected to crash a process but did not.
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
            let text = format!("{message} was expected to crash `{role}`, but did not");
            Finding::new(FindingKind::AnnouncedCrashMissing, text, vec![seq])
        })
        .collect()
}

#[cfg(test)]
mod tests;
