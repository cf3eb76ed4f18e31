//! Tests each ambiguity with a history that triggers it and one that does not.

use rehearsal_core::ids::{Author, ConnectionId};
use rehearsal_core::shape::{Asked, Shape};

use crate::history::{Attribution, CountSource, Event, Shared, Text};
use crate::judge::story::{Story, packer};
use crate::judge::{Finding, FindingKind, Verdict};

/// Builds a history in which M1 is received and attempted but reaches no terminal stage.
fn received() -> Story {
    Story::new()
        .accepted("M1")
        .sent("M1", "copy")
        .delivered("M1", "copy")
        .passed("tried", "M1")
        .wrote("M1")
}

fn doubts(story: &Story) -> Vec<Finding> {
    story.judged().doubts
}

/// Asserts that the verdict is `error`, and returns the texts of the ambiguities of this kind.
#[track_caller]
fn doubted(story: &Story, kind: FindingKind) -> String {
    let judged = story.judged();
    assert_eq!(judged.verdict, Verdict::Error, "{judged:#?}");
    let doubts = judged.doubts.iter().filter(|doubt| doubt.kind == kind);
    let texts: Vec<&str> = doubts.map(|doubt| doubt.text.as_str()).collect();
    texts.join("\n")
}

/// Appends a write for M1 that matches no stage.
fn wrote_unnamed(story: Story, actions: &[&str]) -> Story {
    let called = story.called(&packer(1), "");
    let call = called.last_call();
    let mut events = called.events().to_vec();
    events.pop();
    Story::of(events)
        .calling_from(call.0)
        .then(Event::Called {
            kind: None,
            shape: None,
            call,
            connection: ConnectionId(1),
            author: Author::Process(packer(1)),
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
fn an_end_that_nobody_known_passed_is_no_loss() {
    let story = received()
        .passed_by_nobody("shipped")
        .deleted("M1", "copy")
        .quiet();
    insta::assert_snapshot!(doubted(&story, FindingKind::TerminalStageWithoutMessage), @"terminal stage `shipped` was reached 1 time for an unknown message (history: 10), and M1 \
     never finished; what `messages.correlate.database` names held no known id there: name the \
     place in that call that does, or have the call carry the id");
    // If every message has finished, an extra unattributed hit is harmless.
    let all = Story::new()
        .shipped("M1")
        .passed_by_nobody("shipped")
        .quiet();
    assert!(doubts(&all).is_empty());
}

#[test]
fn a_loss_with_nothing_to_doubt_stays_a_loss() {
    let story = received().deleted("M1", "copy").quiet();
    assert_eq!(story.judged().verdict, Verdict::Failed);
    assert!(doubts(&story).is_empty());
}

#[test]
fn a_total_that_is_claimed_and_whose_stage_was_never_seen_is_written_wrong() {
    let story = received()
        .deleted("M1", "copy")
        .quiet()
        .counted("shipments", None, CountSource::Witness, 0)
        .counted("shipments", None, CountSource::Claim, 1);
    insta::assert_snapshot!(doubted(&story, FindingKind::TotalNotObserved), @"the system reports 1 for `shipments`, but none of its stages was reached: `shipped` (a \
     transaction with `insert into shipments`); check the call patterns in the manifest");
    let none = received()
        .deleted("M1", "copy")
        .quiet()
        .counted("shipments", None, CountSource::Witness, 0)
        .counted("shipments", None, CountSource::Claim, 0);
    assert_eq!(none.judged().verdict, Verdict::Failed);
    // Once the stage was observed, its pattern is right and a mismatch is a violation.
    let seen = Story::new()
        .shipped("M1")
        .quiet()
        .counted("shipments", None, CountSource::Witness, 1)
        .counted("shipments", None, CountSource::Claim, 2);
    assert_eq!(seen.judged().verdict, Verdict::Failed);
}

#[test]
fn an_end_that_was_never_passed_is_doubted_where_something_like_it_was_written() {
    let written = wrote_unnamed(received(), &["insert"])
        .deleted("M1", "copy")
        .quiet();
    insta::assert_snapshot!(doubted(&written, FindingKind::TerminalStageNotMatched), @r"
    terminal stage `put-aside` (a transaction with `insert into put_aside`) was never reached, but a similar call wrote data for an unfinished message (history: 10); check the stage's call pattern
    terminal stage `shipped` (a transaction with `insert into shipments`) was never reached, but a similar call wrote data for an unfinished message (history: 10); check the stage's call pattern
    ");
    let another = wrote_unnamed(received(), &["update"])
        .deleted("M1", "copy")
        .quiet();
    assert_eq!(another.judged().verdict, Verdict::Failed);
    let passed_by_others = wrote_unnamed(received(), &["insert"])
        .deleted("M1", "copy")
        .shipped("M2")
        .quiet();
    assert_eq!(passed_by_others.judged().verdict, Verdict::Failed);
}

#[test]
fn job_ids_that_the_system_never_uses_are_no_job_ids() {
    let told = Story::new()
        .accepted("M1")
        .called(&packer(1), "ReceiveMessage orders");
    let call = told.last_call();
    let nobodys = told.clone().then(Event::Sent {
        call,
        queue: "orders".into(),
        message_id: "copy".into(),
        message: None,
        ids: vec!["another".to_owned()],
    });
    insta::assert_snapshot!(doubted(&nobodys.quiet(), FindingKind::JobIdNotObserved), @r#"the job IDs that clients received (M1 is "job-of-M1") never appear in the system's calls, and some queue messages match no job (history: 6); check that `messages.submit.job` selects the right ID"#);
    // If the system does nothing at all, the message is lost.
    assert_eq!(told.quiet().judged().verdict, Verdict::Failed);
}

#[test]
fn a_write_whose_job_cannot_be_told_is_asked_for() {
    let nameless = |job: Option<&str>| {
        Story::new().shipped("M1").quiet().then(Event::Performed {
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
            status: 202,
        })
    };
    insta::assert_snapshot!(doubted(&nameless(None), FindingKind::WriteWithoutJob), @"cannot determine the job of 1 external write (history: 14); set `job` or `group` on the \
     route, count the writes with a `global: true` stage, or set `write: false`");
    assert_eq!(nameless(Some("another")).judged().verdict, Verdict::Failed);
}

#[test]
fn what_was_seen_outweighs_any_doubt() {
    let story = received()
        .wrote("M1")
        .passed_by_nobody("shipped")
        .deleted("M1", "copy")
        .quiet();
    assert_eq!(story.judged().verdict, Verdict::Failed);
}

/// Builds a history in which the packer receives M1 but reaches a stage for M2.
fn passed_with_another() -> Story {
    Story::new()
        .accepted("M2")
        .accepted("M1")
        .sent("M1", "copy")
        .delivered("M1", "copy")
        .passed("tried", "M2")
}

#[test]
fn an_inferred_id_of_a_message_that_was_never_received_is_doubted() {
    use crate::judge::story::MANIFEST;
    use crate::judge::{Evidence, judge};
    let told = |story: &Story, said: bool| {
        let mut manifest = MANIFEST.clone();
        if !said {
            manifest
                .messages
                .recognise
                .shift_remove(&rehearsal_core::ids::DependencyName::from("database"));
        }
        let judged = judge(Evidence {
            manifest: &manifest,
            entries: &story.entries(),
        });
        let doubts = judged.doubts.iter();
        doubts
            .filter(|it| it.kind == FindingKind::StageWithoutDelivery)
            .count()
    };
    let strange = passed_with_another();
    assert_eq!(told(&strange, false), 1);
    assert_eq!(
        told(&strange, true),
        0,
        "the manifest has a selector for the ID"
    );
    let received = strange.sent("M2", "other").delivered("M2", "other");
    assert_eq!(told(&received, false), 0);
}

/// Builds a history in which the packer runs `statement` and then finishes its message.
fn shipped_after(statement: &str) -> Story {
    let called = Story::new().called(&packer(1), "");
    let mut events = called.events().to_vec();
    if let Some(Event::Called {
        shape, dependency, ..
    }) = events.last_mut()
    {
        *dependency = "database".into();
        *shape = Some(Shared::from(Shape {
            dependency: "database".into(),
            asked: Asked::Statements(statement.to_owned()),
        }));
    }
    let story = Story::of(events).calling_from(called.last_call().0);
    let received = story.accepted("M1").sent("M1", "copy");
    let received = received.delivered("M1", "copy").wrote("M1");
    received
        .passed("shipped", "M1")
        .deleted("M1", "copy")
        .quiet()
}

#[test]
fn a_stage_that_is_one_slip_from_a_call_that_was_made_counts_nothing_truly() {
    let slip = shipped_after("insert into trie (job) values (?)");
    let found = doubts(&slip);
    let doubt = found
        .iter()
        .find(|it| it.kind == FindingKind::MisspelledStage);
    insta::assert_snapshot!(doubt.unwrap().text, @r#"stage `tried` (a transaction with `insert into tries`) was never reached, but the system called "insert into trie"; fix the spelling, or give that call its own stage if it is a different one"#);
    for other in ["insert into tries (job)", "insert into labels (job)"] {
        assert!(doubts(&shipped_after(other)).is_empty(), "{other}");
    }
}

#[test]
fn an_end_more_in_the_system_for_each_message_without_one_was_made_by_another_call() {
    let claiming = |claimed| {
        let second = Story::new().shipped("M2").accepted("M1").sent("M1", "copy");
        let gone = second.delivered("M1", "copy").deleted("M1", "copy").quiet();
        let seen = gone.counted("shipments", None, CountSource::Witness, 1);
        seen.counted("shipments", None, CountSource::Claim, claimed)
    };
    insta::assert_snapshot!(doubted(&claiming(2), FindingKind::UndeclaredTerminalCall), @"the system reports 2 for `shipments`, but the harness observed 1 and never saw M1 finish; \
     if a call other than `shipped` (a transaction with `insert into shipments`) finishes \
     messages, give it a stage and list that under `terminal`");
    assert_eq!(claiming(1).judged().verdict, Verdict::Failed);
    assert_eq!(claiming(3).judged().verdict, Verdict::Failed);
}
