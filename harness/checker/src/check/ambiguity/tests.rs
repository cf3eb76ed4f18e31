//! Tests each ambiguity with one history that is ambiguous and one history that is not.

use rehearsal_core::ids::{Caller, ConnectionId};
use rehearsal_core::normalized::{NormalizedCall, Signature};

use crate::check::story::{HistoryBuilder, packer};
use crate::check::{Finding, FindingKind, Verdict};
use crate::history::{Attribution, CountSource, Event, Shared, Text};

/// Builds a history in which a process receives M1 and starts an attempt, but M1 reaches no
/// terminal stage.
fn received() -> HistoryBuilder {
    HistoryBuilder::new()
        .accepted("M1")
        .sent("M1", "copy")
        .delivered("M1", "copy")
        .reached("tried", "M1")
        .wrote("M1")
}

fn ambiguities(history: &HistoryBuilder) -> Vec<Finding> {
    history.check().ambiguities
}

/// Asserts that the verdict is `error`, and returns the texts of the ambiguities of this kind.
#[track_caller]
fn assert_ambiguous(history: &HistoryBuilder, kind: FindingKind) -> String {
    let result = history.check();
    assert_eq!(result.verdict, Verdict::Error, "{result:#?}");
    let ambiguities = result
        .ambiguities
        .iter()
        .filter(|finding| finding.kind == kind);
    let texts: Vec<&str> = ambiguities.map(|finding| finding.text.as_str()).collect();
    texts.join("\n")
}

/// Appends a call that writes data for M1. The call matches no stage.
fn with_unstaged_write(history: HistoryBuilder, actions: &[&str]) -> HistoryBuilder {
    let called = history.called(&packer(1), "");
    let call = called.last_call();
    let mut events = called.events().to_vec();
    events.pop();
    HistoryBuilder::from_events(events)
        .with_last_call_id(call.0)
        .then(Event::Called {
            kind: None,
            normalized: None,
            call,
            connection: ConnectionId(1),
            caller: Caller::Process(packer(1)),
            dependency: "database".into(),
            summary: Text::default(),
            actions: actions.iter().map(ToString::to_string).collect(),
            messages: vec!["M1".into()].into(),
            attribution: Attribution::Id,
            receipts: Vec::new().into(),
            content: None,
        })
        .then(Event::Replied {
            transaction: None,
            call,
            summary: Text::default(),
            status: None,
            wrote: true,
            deliverable: true,
            ok: true,
            content: None,
        })
}

#[test]
fn unattributed_terminal_hit_is_ambiguous() {
    let history = received()
        .reached_unattributed("shipped")
        .deleted("M1", "copy")
        .idle();
    insta::assert_snapshot!(assert_ambiguous(&history, FindingKind::TerminalStageWithoutMessage), @"terminal stage `shipped` was reached 1 time for an unknown message (history: 10), and M1 never finished; the selectors in `messages.correlate.database` found no known ID; add a selector that matches this call, or include the ID in the call");
    // If every message has finished, it is harmless to reach the stage for an unknown message.
    let all = HistoryBuilder::new()
        .shipped("M1")
        .reached_unattributed("shipped")
        .idle();
    assert!(ambiguities(&all).is_empty());
}

#[test]
fn unambiguous_loss_fails() {
    let history = received().deleted("M1", "copy").idle();
    assert_eq!(history.check().verdict, Verdict::Failed);
    assert!(ambiguities(&history).is_empty());
}

#[test]
fn reported_total_without_stage_hits_is_ambiguous() {
    let history = received()
        .deleted("M1", "copy")
        .idle()
        .counted("shipments", None, CountSource::Observed, 0)
        .counted("shipments", None, CountSource::Reported, 1);
    insta::assert_snapshot!(assert_ambiguous(&history, FindingKind::TotalNotObserved), @"the system reports 1 for `shipments`, but none of its stages was reached: `shipped` (a \
     transaction with `insert into shipments`); check the call patterns in the manifest");
    let none = received()
        .deleted("M1", "copy")
        .idle()
        .counted("shipments", None, CountSource::Observed, 0)
        .counted("shipments", None, CountSource::Reported, 0);
    assert_eq!(none.check().verdict, Verdict::Failed);
    // The harness saw the stage once, so the stage's call pattern is right. The difference between
    // the two totals is therefore a violation.
    let seen = HistoryBuilder::new()
        .shipped("M1")
        .idle()
        .counted("shipments", None, CountSource::Observed, 1)
        .counted("shipments", None, CountSource::Reported, 2);
    assert_eq!(seen.check().verdict, Verdict::Failed);
}

#[test]
fn unreached_terminal_stage_with_similar_write_is_ambiguous() {
    let written = with_unstaged_write(received(), &["insert"])
        .deleted("M1", "copy")
        .idle();
    insta::assert_snapshot!(assert_ambiguous(&written, FindingKind::TerminalStageNotMatched), @r"
    terminal stage `put-aside` (a transaction with `insert into put_aside`) was never reached, but a similar call wrote data for an unfinished message (history: 10); check the stage's call pattern
    terminal stage `shipped` (a transaction with `insert into shipments`) was never reached, but a similar call wrote data for an unfinished message (history: 10); check the stage's call pattern
    ");
    let another = with_unstaged_write(received(), &["update"])
        .deleted("M1", "copy")
        .idle();
    assert_eq!(another.check().verdict, Verdict::Failed);
    let reached_by_others = with_unstaged_write(received(), &["insert"])
        .deleted("M1", "copy")
        .shipped("M2")
        .idle();
    assert_eq!(reached_by_others.check().verdict, Verdict::Failed);
}

#[test]
fn unused_job_ids_are_ambiguous() {
    let history = HistoryBuilder::new()
        .accepted("M1")
        .called(&packer(1), "ReceiveMessage orders");
    let call = history.last_call();
    let unattributed = history.clone().then(Event::Sent {
        call,
        queue: "orders".into(),
        message_id: "copy".into(),
        message: None,
        ids: vec!["another".to_owned()],
    });
    insta::assert_snapshot!(assert_ambiguous(&unattributed.idle(), FindingKind::JobIdNotObserved), @r#"the job IDs that clients received (M1 is "job-of-M1") never appear in the system's calls, and some queue messages match no job (history: 6); check that `messages.submit.job` selects the right ID"#);
    // If the system does nothing at all, the message is lost.
    assert_eq!(history.idle().check().verdict, Verdict::Failed);
}

#[test]
fn write_without_job_is_ambiguous() {
    let with_write = |job: Option<&str>| {
        HistoryBuilder::new()
            .shipped("M1")
            .idle()
            .then(Event::Performed {
                route: None,
                dependency: "carrier".into(),
                request: "POST /parcels".into(),
                write: true,
                repeated: false,
                message: None,
                job: job.map(Into::into),
                others: Vec::new().into(),
                group: None,
                bare: false,
                digest: None,
                status: 202,
            })
    };
    insta::assert_snapshot!(assert_ambiguous(&with_write(None), FindingKind::WriteWithoutJob), @"cannot match 1 external write to a job (history: 14); set `job` or `group` on the \
     route, count the writes with a `global: true` stage, or set `write: false`");
    assert_eq!(with_write(Some("another")).check().verdict, Verdict::Failed);
}

#[test]
fn observed_violation_overrides_ambiguity() {
    let history = received()
        .wrote("M1")
        .reached_unattributed("shipped")
        .deleted("M1", "copy")
        .idle();
    assert_eq!(history.check().verdict, Verdict::Failed);
}

/// Builds a history in which the `packer` process receives M1 but reaches a stage for M2.
fn stage_for_other_message() -> HistoryBuilder {
    HistoryBuilder::new()
        .accepted("M2")
        .accepted("M1")
        .sent("M1", "copy")
        .delivered("M1", "copy")
        .reached("tried", "M2")
}

#[test]
fn stage_without_delivery_is_ambiguous_without_selector() {
    use crate::check::story::MANIFEST;
    use crate::check::{Evidence, check_history};
    let count_findings = |history: &HistoryBuilder, has_selector: bool| {
        let mut manifest = MANIFEST.clone();
        if !has_selector {
            manifest
                .messages
                .correlate
                .shift_remove(&rehearsal_core::ids::DependencyName::from("database"));
        }
        let result = check_history(Evidence {
            manifest: &manifest,
            entries: &history.entries(),
        });
        let ambiguities = result.ambiguities.iter();
        ambiguities
            .filter(|finding| finding.kind == FindingKind::StageWithoutDelivery)
            .count()
    };
    let undelivered = stage_for_other_message();
    assert_eq!(count_findings(&undelivered, false), 1);
    assert_eq!(
        count_findings(&undelivered, true),
        0,
        "the manifest has a selector for the ID"
    );
    let received = undelivered.sent("M2", "other").delivered("M2", "other");
    assert_eq!(count_findings(&received, false), 0);
}

/// Builds a history in which the `packer` process runs `statement` and then finishes M1.
fn shipped_after(statement: &str) -> HistoryBuilder {
    let called = HistoryBuilder::new().called(&packer(1), "");
    let mut events = called.events().to_vec();
    if let Some(Event::Called {
        normalized,
        dependency,
        ..
    }) = events.last_mut()
    {
        *dependency = "database".into();
        *normalized = Some(Shared::from(NormalizedCall::new(
            "database".into(),
            Signature::Statements(statement.to_owned()),
        )));
    }
    let history = HistoryBuilder::from_events(events).with_last_call_id(called.last_call().0);
    let received = history.accepted("M1").sent("M1", "copy");
    let received = received.delivered("M1", "copy").wrote("M1");
    received
        .reached("shipped", "M1")
        .deleted("M1", "copy")
        .idle()
}

#[test]
fn detects_misspelled_stage() {
    let typo = shipped_after("insert into trie (job) values (?)");
    let found = ambiguities(&typo);
    let finding = found
        .iter()
        .find(|finding| finding.kind == FindingKind::MisspelledStage);
    insta::assert_snapshot!(finding.unwrap().text, @r#"stage `tried` (a transaction with `insert into tries`) was never reached, but the system called "insert into trie"; fix the spelling, or add a separate stage if these are different calls"#);
    for other in ["insert into tries (job)", "insert into labels (job)"] {
        assert!(ambiguities(&shipped_after(other)).is_empty(), "{other}");
    }
}

#[test]
fn detects_undeclared_terminal_call() {
    let reporting = |reported| {
        let second = HistoryBuilder::new()
            .shipped("M2")
            .accepted("M1")
            .sent("M1", "copy");
        let gone = second.delivered("M1", "copy").deleted("M1", "copy").idle();
        let seen = gone.counted("shipments", None, CountSource::Observed, 1);
        seen.counted("shipments", None, CountSource::Reported, reported)
    };
    insta::assert_snapshot!(assert_ambiguous(&reporting(2), FindingKind::UndeclaredTerminalCall), @"the system reports 2 for `shipments`, but the harness observed 1 and never saw M1 finish; \
     if a call other than `shipped` (a transaction with `insert into shipments`) finishes \
     messages, define a stage for that call and list the stage under `terminal`");
    assert_eq!(reporting(1).check().verdict, Verdict::Failed);
    assert_eq!(reporting(3).check().verdict, Verdict::Failed);
}
