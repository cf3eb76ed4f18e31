//! Tests each reason for a verdict, using one history where the reason applies and one where it
//! does not.

use rehearsal_core::ids::FaultId;

use super::Verdict;
use crate::check::story::{HistoryBuilder, packer};
use crate::check::{Finding, FindingKind, Rule};
use crate::history::{CountSource, Event, ExitCause};

fn good() -> HistoryBuilder {
    HistoryBuilder::new().shipped("M1").idle()
}

fn kinds(findings: &[Finding]) -> Vec<FindingKind> {
    findings.iter().map(|found| found.kind).collect()
}

fn verdict(history: &HistoryBuilder) -> Verdict {
    history.check().verdict
}

fn with_harness_error(history: HistoryBuilder) -> HistoryBuilder {
    history.then(Event::HarnessError {
        reason: "the disk is full".to_owned(),
    })
}

fn with_unconfirmed_fault(history: HistoryBuilder) -> HistoryBuilder {
    history.armed(1, 1)
}

fn with_unexpected_exit(history: HistoryBuilder) -> HistoryBuilder {
    history.exited(ExitCause::Unexpected, &["M1"])
}

#[test]
fn clean_history_passes() {
    let result = good().check();
    assert_eq!(result.verdict, Verdict::Passed, "{result:?}");
}

#[test]
fn unexpected_crash_fails() {
    let history = with_unexpected_exit(good());
    assert_eq!(verdict(&history), Verdict::Failed);
    assert_eq!(history.violated_rules(), [Rule::UnexpectedExit]);
    for cause in [ExitCause::Requested, ExitCause::Shutdown] {
        assert_eq!(verdict(&good().exited(cause, &[])), Verdict::Passed);
    }
}

#[test]
fn unexpected_clean_exit_fails() {
    let history = good().then(Event::Exited {
        incarnation: packer(1),
        code: Some(0),
        signal: None,
        cause: ExitCause::Unexpected,
        in_flight: Vec::new(),
    });
    let result = history.check();
    assert_eq!(result.verdict, Verdict::Failed);
    assert_eq!(history.violated_rules(), [Rule::UnexpectedExit]);
    insta::assert_snapshot!(result.violations[0].text, @"packer-1#1 unexpectedly exited with code 0");
}

#[test]
fn total_mismatch_fails() {
    let agrees = good()
        .counted("tries", None, CountSource::Observed, 1)
        .counted("tries", None, CountSource::Reported, 1);
    assert_eq!(verdict(&agrees), Verdict::Passed);
    let differs = good()
        .counted("tries", None, CountSource::Observed, 1)
        .counted("tries", None, CountSource::Reported, 2);
    assert_eq!(verdict(&differs), Verdict::Failed);
    assert_eq!(differs.violated_rules(), [Rule::TotalMismatch]);
    insta::assert_snapshot!(differs.check().violations[0].text, @"`tries`: the harness observed 1, but the system reports 2");
}

#[test]
fn one_sided_label_fails() {
    for (source, other) in [
        (CountSource::Observed, CountSource::Reported),
        (CountSource::Reported, CountSource::Observed),
    ] {
        let history = good()
            .counted("put aside", Some("limit"), CountSource::Observed, 1)
            .counted("put aside", Some("limit"), CountSource::Reported, 1)
            .counted("put aside", Some("late"), source, 1);
        assert_eq!(
            verdict(&history),
            Verdict::Failed,
            "{source:?} without {other:?}"
        );
    }
}

#[test]
fn compares_only_latest_snapshot() {
    let history = good()
        .counted("tries", None, CountSource::Observed, 1)
        .counted("tries", None, CountSource::Reported, 2)
        .idle()
        .counted("tries", None, CountSource::Observed, 2)
        .counted("tries", None, CountSource::Reported, 2);
    assert_eq!(verdict(&history), Verdict::Passed);
}

#[test]
fn total_with_one_source_passes() {
    let history = good().counted("left", None, CountSource::Reported, 3);
    assert_eq!(verdict(&history), Verdict::Passed);
}

#[test]
fn unconfirmed_fault_is_inconclusive() {
    assert_eq!(
        verdict(&with_unconfirmed_fault(good())),
        Verdict::Inconclusive
    );
    assert_eq!(
        verdict(&with_unconfirmed_fault(good()).confirmed(1)),
        Verdict::Passed
    );
}

#[test]
fn fault_needs_all_expected_confirmations() {
    let history = good().armed(1, 3).confirmed(1).confirmed(1);
    let result = history.check();
    assert_eq!(result.verdict, Verdict::Inconclusive);
    assert_eq!(
        kinds(&result.inconclusive),
        [FindingKind::FaultNotConfirmed]
    );
    let fault = &result.faults[&FaultId(1)];
    assert_eq!((fault.confirmed, fault.expected), (2, 3));
    assert_eq!(verdict(&history.confirmed(1)), Verdict::Passed);
}

#[test]
fn one_unconfirmed_hit_is_inconclusive() {
    let history = with_unconfirmed_fault(good())
        .confirmed(1)
        .then(Event::Unconfirmed {
            fault: FaultId(1),
            reason: "the process had already exited".to_owned(),
        });
    let result = history.check();
    assert_eq!(result.verdict, Verdict::Inconclusive);
    assert_eq!(
        kinds(&result.inconclusive),
        [FindingKind::FaultNotConfirmed]
    );
    insta::assert_snapshot!(result.inconclusive[0].text, @"fault `fault 1` was confirmed 1 of 1 times; the process had already exited");
}

#[test]
fn trigger_without_confirmation_is_inconclusive() {
    let history = with_unconfirmed_fault(good()).triggered(1).confirmed(1);
    assert_eq!(verdict(&history), Verdict::Passed);
    assert_eq!(verdict(&history.triggered(1)), Verdict::Inconclusive);
}

#[test]
fn expected_crash_needs_its_message_in_flight() {
    let expected = good()
        .declared("M2", Some("packer"))
        .then(Event::Submitting {
            message: "M2".into(),
            probe: false,
        });
    assert_eq!(verdict(&expected), Verdict::Inconclusive);
    let other_message = expected.clone().exited(ExitCause::Expected, &["M1"]);
    assert_eq!(verdict(&other_message), Verdict::Inconclusive);
    let requested = expected.clone().exited(ExitCause::Requested, &["M2"]);
    assert_eq!(verdict(&requested), Verdict::Inconclusive);
    let real = expected.exited(ExitCause::Expected, &["M2"]);
    assert_eq!(verdict(&real), Verdict::Passed);
}

#[test]
fn history_without_calls_is_inconclusive() {
    let history = submitted(HistoryBuilder::new().declared("M1", None)).idle();
    let result = history.check();
    assert_eq!(result.verdict, Verdict::Inconclusive);
    assert_eq!(kinds(&result.inconclusive), [FindingKind::NoCallsObserved]);
    let called = history.called(&packer(1), "ReceiveMessage orders");
    assert_eq!(verdict(&called), Verdict::Passed);
}

#[test]
fn unsubmitted_message_is_inconclusive() {
    let unsubmitted = HistoryBuilder::new()
        .declared("M1", None)
        .called(&packer(1), "ReceiveMessage orders");
    assert_eq!(
        kinds(&unsubmitted.check().inconclusive),
        [FindingKind::MessageNotSubmitted]
    );
    let one = submitted(unsubmitted.declared("M2", None)).idle();
    let inconclusive = one.check().inconclusive;
    assert_eq!(kinds(&inconclusive), [FindingKind::MessageNotSubmitted]);
    insta::assert_snapshot!(inconclusive[0].text, @"M2 was declared but never submitted");
    assert_eq!(verdict(&one), Verdict::Inconclusive);
}

fn submitted(history: HistoryBuilder) -> HistoryBuilder {
    history.then(Event::Submitting {
        message: "M1".into(),
        probe: false,
    })
}

#[test]
fn ambiguity_and_harness_error_are_errors() {
    assert_eq!(verdict(&with_harness_error(good())), Verdict::Error);
    let ambiguous = good().then(Event::Ambiguous {
        reason: "the call matches two messages".to_owned(),
    });
    assert_eq!(verdict(&ambiguous), Verdict::Error);
    assert_eq!(
        kinds(&ambiguous.check().errors),
        [FindingKind::AmbiguousObservation]
    );
    assert_eq!(
        kinds(&ambiguous.check().ambiguities),
        [FindingKind::AmbiguousObservation]
    );
    assert!(with_harness_error(good()).check().ambiguities.is_empty());
}

#[test]
fn failed_outranks_error_outranks_inconclusive() {
    assert_eq!(
        verdict(&with_unconfirmed_fault(with_harness_error(
            with_unexpected_exit(good())
        ))),
        Verdict::Failed
    );
    assert_eq!(
        verdict(&with_unconfirmed_fault(with_harness_error(good()))),
        Verdict::Error
    );
    assert_eq!(
        verdict(&with_unconfirmed_fault(with_unexpected_exit(good()))),
        Verdict::Failed
    );
    let all = with_unconfirmed_fault(with_harness_error(with_unexpected_exit(good()))).check();
    assert!(!all.violations.is_empty() && !all.errors.is_empty() && !all.inconclusive.is_empty());
}
