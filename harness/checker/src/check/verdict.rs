//! Runs all checks on a history and derives the verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::sync::OnceLock;

use rehearsal_core::ids::{FaultId, MessageName};
use rehearsal_manifest::{Level, Provide};
use rustc_hash::FxHashSet;

use super::rules::{total_mismatch, unexpected_exit};
use super::{Evidence, Finding, FindingKind, Ledger, Violation, ambiguity, rules};
use crate::history::{Entry, Event, ExitCause};

/// The outcome of checking a rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The system satisfied every rule.
    Passed,
    /// The system violated a rule.
    Failed,
    /// The harness or its environment failed, or the harness could not interpret something that it
    /// saw.
    Error,
    /// The scenario did not test what it was meant to test, for example because a fault was not
    /// confirmed.
    Inconclusive,
}

impl Verdict {
    /// Returns the most severe verdict that applies. If `result` has ambiguities, the harness may
    /// have overlooked events, so violations that report a missing event are ignored.
    pub(super) fn from_result(result: &CheckResult) -> Self {
        let CheckResult {
            violations,
            errors,
            inconclusive,
            ..
        } = result;
        if violations
            .iter()
            .any(|violation| result.blames_system(violation))
        {
            Self::Failed
        } else if !errors.is_empty() {
            Self::Error
        } else if inconclusive.is_empty() {
            Self::Passed
        } else {
            Self::Inconclusive
        }
    }
}

/// A summary of what happened to one fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultSummary {
    /// The description of the fault.
    pub text: String,
    /// How often the fault must be confirmed.
    pub expected: u32,
    /// How often the fault was confirmed.
    pub confirmed: u32,
    /// One reason for each time that the harness could not confirm the fault.
    pub unconfirmed: Vec<String>,
    /// How often the fault was triggered.
    pub triggered: u32,
    /// The entries at which the fault was armed, triggered or reported as unconfirmed.
    pub entries: Vec<u64>,
    /// Whether the fault is an outage, which is triggered at its start and confirmed by a call.
    is_outage: bool,
}

impl FaultSummary {
    /// Describes the shortfall if the fault did not take effect every time that it should have.
    pub fn finding(&self) -> Option<Finding> {
        // An optional outage may start and then meet no call.
        let triggered = if self.is_outage { 0 } else { self.triggered };
        let required = self.expected.max(triggered);
        if self.confirmed >= required && self.unconfirmed.is_empty() {
            return None;
        }
        let fault = &self.text;
        let confirmed = self.confirmed;
        let mut text = format!("fault `{fault}` was confirmed {confirmed} of {required} times");
        for reason in &self.unconfirmed {
            text.push_str("; ");
            text.push_str(reason);
        }
        if self.is_outage && self.triggered > 0 && self.unconfirmed.is_empty() {
            text.push_str("; no call met this outage");
        }
        let entries = self.entries.clone();
        Some(Finding::new(FindingKind::FaultNotConfirmed, text, entries))
    }
}

/// A verdict with its reasons.
#[derive(Clone, Debug)]
pub struct CheckResult {
    pub verdict: Verdict,
    pub violations: Vec<Violation>,
    /// The failures of the harness itself, and everything that the harness saw but could not
    /// interpret.
    pub errors: Vec<Finding>,
    /// The subset of `errors` that describe something the harness could not interpret. For example,
    /// an event matches no message, or the manifest contradicts the observed traffic.
    pub ambiguities: Vec<Finding>,
    /// The reasons why the scenario is inconclusive.
    pub inconclusive: Vec<Finding>,
    /// Violations of rules that are set to `warn`. They do not affect the verdict.
    pub warnings: Vec<Violation>,
    pub faults: BTreeMap<FaultId, FaultSummary>,
}

impl CheckResult {
    /// Returns whether a violation may be false because the harness overlooked an event. Such a
    /// violation does not make the verdict `Failed`.
    pub fn is_ambiguous(&self, violation: &Violation) -> bool {
        !self.ambiguities.is_empty() && violation.rule.rests_on_absence()
    }

    /// Returns the first request that a stub answered with 404, because it has no route for it.
    pub fn unmatched_request(&self) -> Option<&Finding> {
        let mut errors = self.errors.iter();
        errors.find(|error| error.kind == FindingKind::UnmatchedRequest)
    }

    /// Returns whether a violation makes the verdict `Failed`. No violation does if a stub lacked a
    /// route or the harness refused something, because the real service might have replied
    /// differently.
    pub fn blames_system(&self, violation: &Violation) -> bool {
        !self.is_ambiguous(violation) && self.unmatched_request().is_none() && !self.has_refusal()
    }

    /// Returns whether the harness refused something that a real server might have accepted.
    pub fn has_refusal(&self) -> bool {
        let mut errors = self.errors.iter();
        errors.any(|error| error.kind == FindingKind::RefusedConnection)
    }
}

/// Checks a complete history.
///
/// The verdict is `Failed` if there is a violation. Otherwise, `Error` takes precedence over
/// `Inconclusive`. There are two exceptions, which lead to `Error` instead of `Failed`:
///
/// - The history is ambiguous, and every violation reports a missing event.
/// - A stub had no route for a request, or the harness refused a connection or a request.
pub fn check_history(evidence: Evidence<'_>) -> CheckResult {
    check_with_ledger(evidence, &Ledger::new(evidence))
}

/// Like [`check_history`], but reuses a ledger that has read the whole history.
pub fn check_with_ledger(evidence: Evidence<'_>, ledger: &Ledger) -> CheckResult {
    // `run_both` may run its two closures on different threads. Whichever finishes its own checks
    // first also runs `check_remaining`.
    let remaining = OnceLock::new();
    let check_remaining = || {
        let faults = faults(evidence);
        (
            unexpected_exit::check(evidence, ledger),
            inconclusive(evidence, &faults),
            faults,
        )
    };
    let (mut violations, (warnings, detected)) = run_both(
        evidence,
        || {
            let violations = rules::check(evidence, ledger, Level::Fail);
            remaining.get_or_init(check_remaining);
            violations
        },
        || {
            let warnings = rules::check(evidence, ledger, Level::Warn);
            let mut detected = unmatched_requests(evidence);
            detected.extend(ambiguity::ambiguities(evidence, ledger));
            remaining.get_or_init(check_remaining);
            (warnings, detected)
        },
    );
    let (exits, inconclusive, faults) = remaining
        .into_inner()
        .expect("one of the two threads has run the remaining checks");
    violations.extend(exits.violations);
    violations.extend(total_mismatch::check(evidence, &violations));
    let ambiguities = recorded_errors(evidence)
        .filter(|error| error.kind == FindingKind::AmbiguousObservation)
        .chain(detected.iter().cloned())
        .collect();
    let mut errors: Vec<Finding> = recorded_errors(evidence).chain(detected).collect();
    errors.extend(exits.errors);
    // A refusal or a missing route explains the other errors, so it comes first.
    let causes = [
        FindingKind::RefusedConnection,
        FindingKind::UnmatchedRequest,
    ];
    errors.sort_by_key(|error| causes.map(|kind| error.kind != kind));
    let mut result = CheckResult {
        verdict: Verdict::Passed,
        violations,
        errors,
        ambiguities,
        inconclusive,
        warnings,
        faults,
    };
    result.verdict = Verdict::from_result(&result);
    result
}

fn inconclusive(evidence: Evidence<'_>, faults: &BTreeMap<FaultId, FaultSummary>) -> Vec<Finding> {
    let mut inconclusive: Vec<Finding> =
        faults.values().filter_map(FaultSummary::finding).collect();
    inconclusive.extend(missing_crashes(evidence));
    let has_calls = evidence.entries.iter().any(|entry| {
        matches!(&entry.event, Event::Called { caller, .. } if caller.incarnation().is_some())
    });
    if !has_calls {
        inconclusive.push(Finding::new(
            FindingKind::NoCallsObserved,
            "no calls by the system were observed; check that its processes use the addresses \
             that the harness gives them",
            Vec::new(),
        ));
    }
    inconclusive.extend(never_submitted(evidence));
    inconclusive
}

/// Reports the first request of each method and path for which a stub has no route.
fn unmatched_requests(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut seen = FxHashSet::default();
    let findings = evidence.entries.iter().filter_map(|entry| {
        let Event::Performed {
            dependency,
            request,
            route: None,
            status: 404,
            ..
        } = &entry.event
        else {
            return None;
        };
        let stub = evidence.manifest.dependencies.get(dependency)?;
        (matches!(stub.provide, Provide::Stub) && seen.insert((dependency, request))).then(|| {
            let text = format!(
                "`{dependency}` received `{request}`, which matches none of its routes, and \
                 replied with 404; add the route to the manifest, or correct its spelling"
            );
            Finding::new(FindingKind::UnmatchedRequest, text, vec![entry.seq])
        })
    });
    findings.collect()
}

/// Runs `one` and `other`, and returns their results. They run in parallel if the history is long
/// enough to justify starting a thread.
fn run_both<A, B: Send>(
    evidence: Evidence<'_>,
    one: impl FnOnce() -> A,
    other: impl Fn() -> B + Sync,
) -> (A, B) {
    const MIN_PARALLEL_ENTRIES: usize = 50_000;
    std::thread::scope(|scope| {
        let spawn = || std::thread::Builder::new().spawn_scoped(scope, &other).ok();
        let handle = (evidence.entries.len() >= MIN_PARALLEL_ENTRIES)
            .then(spawn)
            .flatten();
        let first = one();
        let second = match handle {
            Some(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            None => other(),
        };
        (first, second)
    })
}

/// Reports declared messages that never entered the system.
fn never_submitted(evidence: Evidence<'_>) -> Vec<Finding> {
    let submitted: FxHashSet<&MessageName> = evidence
        .entries
        .iter()
        .filter_map(submitted_message)
        .collect();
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
    entries.iter().filter_map(submitted_message).collect()
}

fn submitted_message(entry: &Entry) -> Option<&MessageName> {
    match &entry.event {
        Event::Submitting { message, .. } => Some(message),
        Event::Sent { message, .. } | Event::Delivered { message, .. } => message.as_ref(),
        _ => None,
    }
}

/// Returns a finding for each `Ambiguous`, `Refused` and `HarnessError` event in the history.
fn recorded_errors(evidence: Evidence<'_>) -> impl Iterator<Item = Finding> {
    evidence
        .entries
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Ambiguous { reason } => Some(Finding::new(
                FindingKind::AmbiguousObservation,
                reason,
                vec![entry.seq],
            )),
            Event::Refused { reason } => Some(Finding::new(
                FindingKind::RefusedConnection,
                reason,
                vec![entry.seq],
            )),
            Event::HarnessError { reason } => Some(Finding::new(
                FindingKind::HarnessError,
                reason,
                vec![entry.seq],
            )),
            _ => None,
        })
}

fn faults(evidence: Evidence<'_>) -> BTreeMap<FaultId, FaultSummary> {
    let mut faults: BTreeMap<FaultId, FaultSummary> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Armed {
                fault,
                text,
                expected,
                outage,
            } => {
                let record = faults.entry(*fault).or_default();
                record.is_outage = outage.is_some();
                record.text.clone_from(text);
                record.expected = *expected;
                record.entries.push(entry.seq);
            }
            Event::Triggered { fault, .. } => {
                let record = faults.entry(*fault).or_default();
                record.triggered += 1;
                record.entries.push(entry.seq);
            }
            Event::Confirmed { fault, .. } => faults.entry(*fault).or_default().confirmed += 1,
            Event::Unconfirmed { fault, reason } => {
                let record = faults.entry(*fault).or_default();
                record.unconfirmed.push(reason.clone());
                record.entries.push(entry.seq);
            }
            _ => {}
        }
    }
    faults
}

/// Reports messages that were expected to crash a process but did not.
fn missing_crashes(evidence: Evidence<'_>) -> Vec<Finding> {
    let mut expected: BTreeMap<&MessageName, (u64, &str)> = BTreeMap::new();
    for entry in evidence.entries {
        match &entry.event {
            Event::Declared {
                message,
                kills: Some(role),
                ..
            } => {
                expected.insert(message, (entry.seq, role));
            }
            Event::Exited {
                cause: ExitCause::Expected,
                in_flight,
                ..
            } => {
                for message in in_flight {
                    expected.remove(message);
                }
            }
            _ => {}
        }
    }
    expected
        .into_iter()
        .map(|(message, (seq, role))| {
            let text = format!("{message} was expected to crash `{role}`, but did not");
            Finding::new(FindingKind::AnnouncedCrashMissing, text, vec![seq])
        })
        .collect()
}

#[cfg(test)]
mod tests;
