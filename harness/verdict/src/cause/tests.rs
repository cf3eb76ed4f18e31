use rehearsal_core::normalized::Signature;
use rehearsal_manifest::presets::KnownWindow;

use super::owner::{is_around_job, trade_off};
use super::*;
use crate::compare::DifferenceKind::{Duplicate, Missing, MissingExpiry, Unexpected};
use crate::for_tests::{after, failed, flow, status, test, then_calls};
use crate::judge::damage::windows;
use crate::model::fault_kind::FaultKind::{Kill, Paused, Rejected, Restart};
use crate::model::flow::{CallKind, Event, UsedLibrary};
use crate::model::outcome::{MarkReason, Outcome, ReasonId, SecondChance};
use crate::model::point::Site;

fn diagnose(flow: &Flow, outcome: Outcome) -> String {
    let outcomes = [outcome];
    let diagnosis = Diagnosis::new(flow, &windows(flow, &outcomes)[0]);
    let cause = diagnosis.cause.map(|Proven { shape, blamed }| {
        let call = blamed.map_or_default(|call| call.call.to_string());
        format!("{} {call}", shape.id())
    });
    format!("{} ({})", cause.unwrap_or_default(), diagnosis.owner.id())
}

#[test]
fn recognizes_each_shape_of_loss() {
    for (calls, at, retry, expected) in [
        (
            "receive, ack, insert a",
            "ack",
            "",
            "acknowledged-too-early ack",
        ),
        ("receive, insert a, ack", "receive", "ack", ""),
        ("take, insert a", "take", "", "acknowledged-too-early take"),
        (
            "receive, insert b, insert a, ack",
            "insert b",
            "receive",
            "two-writes insert b",
        ),
        (
            "receive, insert b, POST /a, ack",
            "insert b",
            "receive",
            "marked-too-early insert b",
        ),
        (
            "receive, insert b, send, ack",
            "insert b",
            "receive",
            "commit-without-enqueue insert b",
        ),
        // An outbox relay receives no message.
        (
            "select, update b, send",
            "update b",
            "",
            "marked-too-early update b",
        ),
        ("receive, POST /b, insert a, ack", "POST /b", "receive", ""),
        // The retry does make the request, so the marker is not the cause.
        (
            "receive, insert b, POST /a, ack",
            "insert b",
            "receive, POST /a",
            "",
        ),
    ] {
        let lost = then_calls(failed(after(Kill, at), &[(Missing, "a")]), retry);
        assert_eq!(
            diagnose(&flow(calls), lost),
            format!("{expected} (application)")
        );
    }
}

#[test]
fn a_status_that_its_job_never_set_is_lost_work() {
    let pending = |at, later| {
        let mut outcome = then_calls(failed(after(Kill, at), &[]), later);
        outcome.mark = Mark::WrongState;
        outcome.differences.push(status("a", "pending"));
        diagnose(&flow("insert a, send, take, update a"), outcome)
    };
    assert_eq!(
        pending("take", ""),
        "acknowledged-too-early take (application)"
    );
    assert_eq!(pending("take", "update a"), " (application)");

    let mut shop = flow("insert a, send, take, update a");
    shop.servers.insert("worker".into());
    for call in &mut shop.calls[2..] {
        call.process = "mailer".into();
    }
    let mut unsent = then_calls(failed(after(Kill, "insert a"), &[]), "");
    unsent.mark = Mark::WrongState;
    unsent.differences.push(status("a", "pending"));
    assert_eq!(
        diagnose(&shop, unsent),
        "commit-without-enqueue insert a (application)"
    );
}

#[test]
fn error_that_ends_the_job_is_not_an_early_acknowledgement() {
    let lost = |retry| then_calls(failed(test(Rejected, "insert a"), &[(Missing, "a")]), retry);
    let late = flow("receive, insert b, insert a, ack");
    assert_eq!(
        diagnose(&late, lost("ack")),
        "error-not-retried insert a (application)"
    );
    assert_eq!(
        diagnose(&late, lost("receive")),
        "two-writes insert b (application)"
    );
}

#[test]
fn recognizes_a_claim_or_lock_that_stays() {
    let mut claimed = failed(after(Kill, "update z"), &[(Missing, "partner/a")]);
    claimed.differences.push(status("z", "sending"));
    let calls = flow("receive, update z, POST /a, update z, ack");
    assert_eq!(
        diagnose(&calls, claimed),
        "claim-not-released update z (application)"
    );
    let calls = flow("receive, lock, insert a, ack");
    let locked = |damage: &[_]| then_calls(failed(after(Kill, "lock"), damage), "receive");
    let with_key = locked(&[(Missing, "a"), (Unexpected, "redis/lock")]);
    assert_eq!(
        diagnose(&calls, with_key),
        "claim-not-released lock (application)"
    );
    assert_eq!(
        diagnose(&calls, locked(&[(Missing, "a")])),
        "marked-too-early lock (application)"
    );
}

#[test]
fn expiry_belongs_in_the_transaction_of_its_write() {
    let permanent = failed(after(Kill, "INCR"), &[(MissingExpiry, "redis/quota")]);
    let calls = flow("receive, INCR, EXPIRE, ack");
    let permanent = then_calls(permanent, "receive, INCR");
    assert_eq!(diagnose(&calls, permanent), "two-writes INCR (application)");
}

#[test]
fn gives_no_advice_for_an_overlap_or_a_restart() {
    for test in [test(Paused, "insert a"), after(Restart, "insert b")] {
        let calls = flow("receive, insert b, insert a, ack");
        assert_eq!(
            diagnose(&calls, failed(test, &[(Missing, "a")])),
            " (application)"
        );
    }
}

#[test]
fn only_one_repeat_right_after_a_request_is_a_trade_off() {
    let calls = flow("receive, POST /a, insert b, PUT /c, ack");
    let a = (Duplicate, "partner/a");
    let c = (Duplicate, "partner/c");
    for (at, damage, owner) in [
        ("POST /a", &[a][..], "(trade-off)"),
        ("POST /a", &[a, a], "(application)"),
        ("insert b", &[a], "(application)"),
        ("PUT /c", &[c], "(application)"),
    ] {
        let found = diagnose(&calls, failed(after(Kill, at), damage));
        assert!(
            found.starts_with("not-idempotent") && found.ends_with(owner),
            "{at}: {found}"
        );
    }
}

#[test]
fn a_write_of_the_library_is_not_the_second_of_two() {
    let mut calls = flow("receive, insert b, insert a, ack");
    let lost = || {
        then_calls(
            failed(after(Kill, "insert b"), &[(Missing, "a")]),
            "receive",
        )
    };
    assert!(diagnose(&calls, lost()).starts_with("two-writes"));
    calls.libraries.push(UsedLibrary {
        name: "Courier".to_owned(),
        dependency: "database".into(),
        bookkeeping: vec!["a".to_owned()],
        windows: Vec::new(),
    });
    assert!(!diagnose(&calls, lost()).starts_with("two-writes"));
}

#[test]
fn library_owns_an_error_of_its_own_call_around_a_job() {
    let [start, lock] = ["start", "lock"].map(|action| format!("select courier_{action} (?)"));
    let mut calls = flow(&format!("receive, {start}, insert b, {lock}, insert a"));
    calls.libraries.push(UsedLibrary {
        name: "Courier".to_owned(),
        dependency: "database".into(),
        bookkeeping: Vec::new(),
        windows: Vec::new(),
    });
    for (at, damage, owner) in [
        (&*start, Missing, "(library)"),
        (&start, Duplicate, "(application)"),
        (&lock, Missing, "(application)"),
        ("insert b", Missing, "(application)"),
    ] {
        let found = diagnose(&calls, failed(test(Rejected, at), &[(damage, "a")]));
        assert!(found.ends_with(owner), "{at}: {found}");
    }
}

#[test]
fn library_owns_its_window_only_after_a_crash() {
    let mut calls = flow("receive, ack, insert a");
    calls.libraries.push(UsedLibrary {
        name: "Courier".to_owned(),
        dependency: "queue".into(),
        bookkeeping: Vec::new(),
        windows: vec![KnownWindow {
            shape: Shape::AcknowledgedTooEarly,
            after: vec!["ack".to_owned()],
            behavior: String::new(),
            fix: String::new(),
            unavoidable: false,
        }],
    });
    let lost = |test| diagnose(&calls, failed(test, &[(Missing, "a")]));
    assert_eq!(
        lost(after(Kill, "ack")),
        "acknowledged-too-early ack (library)"
    );
    assert_eq!(
        lost(after(Kill, "receive")),
        "acknowledged-too-early receive (application)"
    );
    assert_eq!(
        lost(test(Rejected, "insert a")),
        "error-not-retried insert a (application)"
    );
    // The library's own record of a delivery fails before any of the application's code runs.
    calls.libraries[0].windows[0].after = vec!["receive".to_owned()];
    assert_eq!(
        diagnose(&calls, failed(test(Rejected, "ack"), &[(Missing, "a")])),
        "acknowledged-too-early receive (library)"
    );
}

/// Returns a flow whose library has a known window of `shape` after its delivery.
fn flow_with_window(calls: &str, shape: Shape) -> Flow {
    let mut flow = flow(calls);
    flow.libraries.push(UsedLibrary {
        name: "Courier".to_owned(),
        dependency: "queue".into(),
        bookkeeping: Vec::new(),
        windows: vec![KnownWindow {
            shape,
            after: vec!["receive".to_owned()],
            behavior: String::new(),
            fix: String::new(),
            unavoidable: true,
        }],
    });
    flow
}

#[test]
fn a_library_owns_a_worker_that_stops_only_after_an_outage_of_its_broker() {
    let calls = flow_with_window("receive, insert a, ack", Shape::NotResumed);
    for (dependency, owner) in [("queue", "library"), ("database", "application")] {
        let mut outage = test(FaultKind::Outage, "receive");
        outage.site = Site::BeforeWorkload(dependency.into());
        let mut outcome = failed(outage, &[(Missing, "a")]);
        outcome.reasons.push(MarkReason {
            id: ReasonId::NotResumed,
            text: String::new(),
        });
        let expected = format!("not-resumed receive ({owner})");
        assert_eq!(diagnose(&calls, outcome), expected);
    }
}

#[test]
fn a_job_that_is_stuck_after_a_downtime_is_blamed_on_its_delivery() {
    let calls = flow_with_window("receive, insert a, insert b, ack", Shape::ClaimNotReleased);
    let stuck = |test| {
        let mut outcome = failed(test, &[(Missing, "b")]);
        outcome.mark = Mark::Stuck;
        diagnose(&calls, outcome)
    };
    let known = "claim-not-released receive (library)";
    assert_eq!(stuck(after(FaultKind::LongKill, "insert a")), known);
    assert_eq!(stuck(test(FaultKind::Outage, "ack")), known);
    assert_ne!(stuck(test(FaultKind::Outage, "insert b")), known);
}

#[test]
fn a_window_that_covers_the_acknowledgement_blames_it() {
    let calls = flow("receive, ack, insert a");
    let outcomes = ["receive", "ack"].map(|call| failed(after(Kill, call), &[(Missing, "a")]));
    let diagnosis = Diagnosis::new(&calls, &windows(&calls, &outcomes)[0]);
    assert_eq!(
        diagnosis.cause.unwrap().blamed.unwrap().kind,
        CallKind::Acknowledge
    );
}

#[test]
fn a_caller_that_sees_no_error_is_not_told_to_retry() {
    let mut flow = flow("select, send");
    let lost = failed(test(Rejected, "send"), &[(Missing, "a")]);
    assert_eq!(
        diagnose(&flow, lost.clone()),
        "error-not-retried send (application)"
    );
    flow.calls[1].is_awaited = false;
    assert_eq!(diagnose(&flow, lost), " (application)");
}

#[test]
fn a_transaction_does_not_save_a_lost_request() {
    let calls = flow("select, update b, insert c, POST /a");
    let lost = failed(after(Kill, "update b"), &[(Missing, "partner/a")]);
    assert_eq!(
        diagnose(&calls, lost),
        "marked-too-early update b (application)"
    );
}

#[test]
fn a_new_row_that_lacks_its_next_update_is_not_a_claim() {
    let calls = flow("receive, insert z, update z, ack");
    let mut incomplete = failed(after(Kill, "insert z"), &[]);
    incomplete.mark = Mark::WrongState;
    incomplete.differences.push(status("z", ""));
    assert_eq!(
        diagnose(&calls, incomplete),
        "two-writes insert z (application)"
    );
}

#[test]
fn the_count_of_a_stuck_job_is_not_its_cause() {
    let mut stuck = failed(after(Kill, "insert a"), &[(Duplicate, "a")]);
    stuck.mark = Mark::Stuck;
    assert_eq!(
        diagnose(&flow("receive, insert a, ack"), stuck),
        " (application)"
    );
}

#[test]
fn the_last_write_is_not_blamed_for_the_state_of_an_earlier_one() {
    let repeated = failed(after(Kill, "update z"), &[(Duplicate, "y")]);
    assert_eq!(
        diagnose(&flow("insert y, update z"), repeated),
        "not-idempotent insert y (application)"
    );
}

#[test]
fn a_status_is_not_a_claim_if_its_job_is_never_retried() {
    let mut ended = failed(test(Rejected, "POST /a"), &[(Missing, "partner/a")]);
    ended.differences.push(status("z", "sending"));
    for calls in [
        "receive, ack, update z, POST /a, update z",
        "receive, update z, POST /a, update z, ack",
    ] {
        assert_eq!(
            diagnose(&flow(calls), ended.clone()),
            "error-not-retried POST /a (application)"
        );
    }
}

#[test]
fn a_poll_that_finds_nothing_is_not_a_retry() {
    let lost = failed(test(Rejected, "POST /a"), &[(Missing, "partner/a")]);
    let mut lost = then_calls(lost, "ack, receive");
    if let Some(Event::Call { kind, .. }) = lost.sequence.last_mut() {
        *kind = CallKind::Write;
    }
    assert_eq!(
        diagnose(&flow("receive, insert b, POST /a, ack"), lost),
        "error-not-retried POST /a (application)"
    );
}

#[test]
fn a_claim_that_its_library_gives_up_is_not_an_early_acknowledgement() {
    let mut calls = flow("receive, insert a, ack");
    let window = KnownWindow {
        shape: Shape::ClaimNotReleased,
        after: vec!["receive".to_owned()],
        behavior: String::new(),
        fix: String::new(),
        unavoidable: false,
    };
    calls.libraries.push(UsedLibrary {
        name: "Courier".to_owned(),
        dependency: "queue".into(),
        windows: vec![window],
        bookkeeping: Vec::new(),
    });
    let lost = failed(after(Kill, "receive"), &[(Missing, "a")]);
    assert_eq!(
        diagnose(&calls, lost),
        "claim-not-released receive (library)"
    );
}

#[test]
fn a_status_is_not_a_claim_if_a_retry_gets_past_it() {
    let calls = flow("receive, update z, POST /a, update z, ack");
    let mut stuck = failed(after(Kill, "update z"), &[(Missing, "partner/a")]);
    stuck.differences.push(status("z", "sending"));
    let is_claim = |outcome| diagnose(&calls, outcome).starts_with("claim-not-released");
    let repaired = Outcome {
        second_chance: Some(SecondChance::RetryIsSafe),
        ..stuck.clone()
    };
    assert_eq!([stuck, repaired].map(is_claim), [true, false]);
}

#[test]
fn a_new_row_is_a_claim_only_as_the_first_write() {
    for (calls, is_claim) in [
        ("receive, insert z, POST /a, update z, ack", true),
        ("receive, update y, insert z, POST /a, update z, ack", false),
    ] {
        let mut outcome = failed(after(Kill, "insert z"), &[(Missing, "partner/a")]);
        outcome.differences.push(status("z", "sending"));
        assert_eq!(
            diagnose(&flow(calls), outcome).starts_with("claim-not-released"),
            is_claim,
            "{calls}"
        );
    }
}

#[test]
fn each_lease_that_a_test_has_ended_allows_one_repeat() {
    let calls = flow("receive, POST /a, ack");
    let repeats = [(Duplicate, "partner/a"); 2];
    for (hits, owner) in [(1, "(application)"), (2, "(trade-off)")] {
        let outcome = failed(test(FaultKind::Redelivered, "POST /a"), &repeats);
        let found = diagnose(&calls, Outcome { hits, ..outcome });
        assert!(found.ends_with(owner), "{hits}: {found}");
    }
}

#[test]
fn a_missing_timeout_is_not_a_trade_off() {
    let mut outcome = failed(
        test(FaultKind::Hang, "POST /a"),
        &[(Duplicate, "partner/a")],
    );
    let calls = flow("receive, POST /a, ack");
    let is_trade_off = |outcome: &Outcome| {
        windows(&calls, std::slice::from_ref(outcome))
            .iter()
            .any(|window| trade_off(&calls, window).is_some())
    };
    assert!(is_trade_off(&outcome));
    outcome
        .reasons
        .push(MarkReason::new(ReasonId::NoTimeout, ""));
    assert!(!is_trade_off(&outcome));
}

#[test]
fn an_unfilled_column_of_a_lost_job_has_the_cause_of_the_loss() {
    let mut outcome = failed(after(Kill, "ack"), &[(Missing, "z")]);
    outcome.mark = Mark::Lost;
    outcome.differences.push(status("a", ""));
    assert_eq!(
        diagnose(&flow("receive, ack, update a, insert z"), outcome),
        "acknowledged-too-early ack (application)"
    );
}

#[test]
fn fetch_is_around_a_job_and_its_write_is_not() {
    let flow = flow("receive, insert a, ack");
    assert!(is_around_job(&flow, &flow.calls[0]));
    assert!(!is_around_job(&flow, &flow.calls[1]));
}

#[test]
fn only_a_request_enqueues_too_early_before_its_commit() {
    let mut calls = flow("send, insert b");
    calls.calls[1].call = crate::for_tests::normalized("insert b");
    calls.calls[1].call.signature = Signature::Commit("insert b".to_owned());
    let repeated = || failed(after(Kill, "send"), &[(Duplicate, "a")]);
    assert_eq!(
        diagnose(&calls, repeated()),
        "not-idempotent send (application)"
    );
    calls.servers.insert("worker".into());
    assert_eq!(
        diagnose(&calls, repeated()),
        "enqueue-before-commit send (application)"
    );
}

#[test]
fn a_row_that_is_marked_and_later_deleted_is_a_claim() {
    let calls = flow("select from z, update z set taken = ?, insert into a, delete from z");
    let outcome = failed(
        after(Kill, "update z set taken = ?"),
        &[(Missing, "a"), (Unexpected, "z")],
    );
    assert_eq!(
        diagnose(&calls, outcome),
        "claim-not-released update z set taken = ? (application)"
    );
}

#[test]
fn a_write_that_nothing_reads_repeats_no_other_work() {
    let repeated = |calls| {
        diagnose(
            &flow(calls),
            failed(after(Kill, "insert into z"), &[(Duplicate, "partner/a")]),
        )
    };
    assert_eq!(
        repeated("receive, insert into z, ack, select from z"),
        "not-idempotent insert into z (application)"
    );
    assert_eq!(repeated("receive, insert into z, ack"), " (application)");
}

#[test]
fn a_mark_is_to_blame_if_a_second_run_does_not_help() {
    let found = |chance| {
        let mut outcome = failed(after(Kill, "update b"), &[(Missing, "partner/a")]);
        outcome.second_chance = Some(chance);
        diagnose(&flow("take, update b, POST /a"), outcome)
    };
    assert_eq!(
        found(SecondChance::RetryIsSafe),
        "acknowledged-too-early take (application)"
    );
    assert_eq!(
        found(SecondChance::RetryFails),
        "marked-too-early update b (application)"
    );
}

#[test]
fn a_reason_proves_a_cause_without_a_call() {
    let calls = flow("receive, POST /a, ack");
    let mut outcome = failed(test(FaultKind::Hang, "POST /a"), &[(Missing, "partner/a")]);
    outcome.test.site = Site::BeforeWorkload("partner".into());
    outcome
        .reasons
        .push(MarkReason::new(ReasonId::NoTimeout, ""));
    let outcomes = [outcome];
    let window = &windows(&calls, &outcomes)[0];
    let cause = find(&calls, window).unwrap();
    assert_eq!((cause.shape, cause.blamed), (Shape::NoTimeout, None));
    let advice = advise(&calls, window, Some(cause));
    assert!(advice.cause.is_some() && advice.fix.is_some());
}

#[test]
fn the_order_of_the_table_chooses_no_cause() {
    const fn by(reason: &'static [proof::Proof], supersedes: &'static [u8]) -> Cause<u8> {
        Cause {
            proofs: reason,
            supersedes,
            explain: |_| String::new(),
            fix: |_| String::new(),
        }
    }
    const PROOF: &[proof::Proof] = &[proof::Proof::Reason(ReasonId::NoTimeout)];
    static PLAIN: Cause<u8> = by(PROOF, &[]);
    static STRONGER: Cause<u8> = by(PROOF, &[1]);
    let calls = flow("receive, POST /a, ack");
    let mut outcome = failed(test(FaultKind::Hang, "POST /a"), &[]);
    outcome
        .reasons
        .push(MarkReason::new(ReasonId::NoTimeout, ""));
    outcome.mark = Mark::Stuck;
    let outcomes = [outcome];
    let windows = windows(&calls, &outcomes);
    let chosen = |table: [_; 2]| {
        proof::choose(table, Evidence::Test(&calls, &windows[0])).map(|cause| cause.shape)
    };
    assert_eq!(chosen([(1, &PLAIN), (2, &PLAIN)]), None);
    assert_eq!(chosen([(1, &PLAIN), (2, &STRONGER)]), Some(2));
    assert_eq!(chosen([(2, &STRONGER), (1, &PLAIN)]), Some(2));
}
