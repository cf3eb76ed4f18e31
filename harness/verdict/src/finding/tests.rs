use rehearsal_checker::check::Rule;

use super::*;
use crate::compare::DifferenceKind::{Changed, Duplicate, Missing};
use crate::for_tests::{after, failed, flow, nth, status, test, then_calls};
use crate::model::fault_kind::FaultKind::{
    Kill, LostReply, Outage, PermanentError, Race, Rejected,
};
use crate::model::flow::Flow;
use crate::model::outcome::SecondChance;
use crate::model::outcome::{FollowUp, MarkReason, ReasonId};

/// Lists each finding with its owner, its damaged state and its number of tests.
fn describe(calls: &str, outcomes: &[Outcome]) -> Vec<String> {
    let plan = TestPlan {
        flows: vec![flow(calls)],
        ..TestPlan::default()
    };
    let describe = |finding: Finding| {
        let state: Vec<String> = finding
            .damage
            .iter()
            .map(|key| key.state.to_string())
            .collect();
        format!(
            "{}: {} in {}",
            finding.owner.id(),
            state.join(" "),
            finding.tests.len()
        )
    };
    findings(&plan, outcomes)
        .into_iter()
        .map(describe)
        .collect()
}

#[test]
fn losses_with_one_cause_are_one_finding_that_leads_with_the_external_effect() {
    let log = (Missing, "audit_log");
    let row = (Missing, "b");
    let mail = (Missing, "partner/c");
    let outcomes = [
        failed(after(Kill, "ack"), &[log, row, mail]),
        failed(after(Kill, "insert audit_log"), &[row, mail]),
        failed(after(Kill, "insert b"), &[mail]),
        failed(test(Rejected, "insert b"), &[row, mail]),
    ];
    assert_eq!(
        describe(
            "receive, ack, insert audit_log, insert b, POST /c",
            &outcomes
        ),
        ["application: partner/c audit_log b in 4"]
    );
}

#[test]
fn race_is_one_finding_whichever_side_is_held() {
    let kind = |name: &str| Some(name.to_owned());
    let race = |held, against, damage| {
        let test = TestCase {
            kind: kind(held),
            against: kind(against),
            ..test(Race, "update a")
        };
        failed(test, &[(damage, "a")])
    };
    let flow = |name| Flow {
        kind: kind(name),
        ..flow("receive, select from a, update a")
    };
    let plan = TestPlan {
        flows: vec![flow("ship"), flow("cancel")],
        ..TestPlan::default()
    };
    let count = |against| {
        findings(
            &plan,
            &[
                race("ship", "cancel", Duplicate),
                race("cancel", against, Missing),
            ],
        )
        .len()
    };
    assert_eq!([count("ship"), count("cancel")], [1, 2]);
}

#[test]
fn jobs_that_meet_after_an_outage_show_the_race_if_all_have_written() {
    let lost = |test, calls| {
        let mut outcome = then_calls(failed(test, &[(Changed, "a")]), calls);
        outcome.differences[0].changes = status("a", "old").changes;
        outcome
    };
    let count = |calls| {
        let outage = TestCase {
            messages: 3,
            ..test(Outage, "PUT /b")
        };
        let outcomes = [
            lost(test(Race, "update a"), "update a"),
            lost(outage, calls),
        ];
        describe("receive, PUT /b, select from a, update a, ack", &outcomes).len()
    };
    assert_eq!(count("update a, update a, update a"), 1);
    assert_eq!(count("update a, update a"), 2);
}

#[test]
fn loss_of_the_next_message_is_its_own_finding() {
    let lost = |call| failed(after(Kill, call), &[(Missing, "partner/a")]);
    let next = Outcome {
        follow_up: Some(FollowUp::Failed),
        ..lost("PUT /a")
    };
    assert_eq!(
        describe("take, PUT /a, update b", &[lost("take"), next]).len(),
        2
    );
}

#[test]
fn each_write_that_is_not_idempotent_is_its_own_finding() {
    let row = (Duplicate, "a");
    let mail = (Duplicate, "partner/b");
    let outcomes = [
        failed(after(Kill, "insert a"), &[row]),
        failed(after(Kill, "POST /b"), &[row, mail]),
        failed(after(LostReply, "POST /b"), &[mail]),
    ];
    assert_eq!(
        describe("receive, insert a, POST /b, ack", &outcomes),
        ["trade-off: partner/b in 2", "application: a in 2"]
    );
}

#[test]
fn retry_of_a_whole_batch_differs_from_a_repeat_of_one_request() {
    let calls = "receive, POST /m, insert a, POST /m, insert a";
    let mail = (Duplicate, "partner/m");
    let rejected = |name, number, damage: &[_]| failed(nth(test(Rejected, name), number), damage);
    let run = |second: &[_], last: &[_]| {
        let outcomes = [
            rejected("insert a", 1, &[mail]),
            rejected("POST /m", 2, second),
            rejected("insert a", 2, last),
        ];
        describe(calls, &outcomes)
    };
    assert_eq!(run(&[mail], &[mail, mail]), ["application: partner/m in 3"]);
    assert_eq!(run(&[], &[mail]), ["trade-off: partner/m in 2"]);
}

#[test]
fn separate_windows_are_separate_findings() {
    let outcomes = [
        failed(after(Kill, "receive"), &[(Missing, "a")]),
        failed(after(Kill, "HSET"), &[]),
        failed(after(Kill, "ack"), &[(Missing, "a")]),
    ];
    assert_eq!(describe("receive, HSET, ack, insert a", &outcomes).len(), 2);
}

#[test]
fn rule_is_a_finding_only_if_no_difference_explains_it() {
    let violating = |damage: &[_]| Outcome {
        mark: Mark::Lost,
        reasons: vec![MarkReason::new(ReasonId::Rule(Rule::MessageLost), "")],
        ..failed(after(Kill, "ack"), damage)
    };
    let found = |damage| describe("receive, ack, insert a", &[violating(damage)]);
    assert_eq!(
        found(&[(Missing, "a")]),
        ["application: a (message-lost) in 1"]
    );
    assert_eq!(found(&[]), ["application: (message-lost) in 1"]);
}

#[test]
fn a_permanent_error_does_not_get_the_advice_to_retry() {
    let lost = |fault| failed(test(fault, "POST /a"), &[(Missing, "partner/a")]);
    assert_eq!(
        describe(
            "receive, POST /a, ack",
            &[lost(Rejected), lost(PermanentError)]
        )
        .len(),
        2
    );
}

#[test]
fn only_a_repeated_request_needs_an_idempotency_key() {
    let plan = TestPlan {
        flows: vec![flow("receive, insert a, select from a, POST /b, ack")],
        ..TestPlan::default()
    };
    let advises_key = |call| {
        let outcome = failed(after(Kill, call), &[(Duplicate, "partner/b")]);
        findings(&plan, &[outcome])[0]
            .explanation
            .fix
            .as_ref()
            .unwrap()
            .contains("idempotency key")
    };
    assert_eq!(["insert a", "POST /b"].map(advises_key), [false, true]);
}

#[test]
fn a_stuck_job_is_not_merged_with_the_loss_at_the_next_call() {
    let mut stuck = failed(
        after(LostReply, "receive"),
        &[(Missing, "a"), (Missing, "b")],
    );
    stuck.mark = Mark::Stuck;
    let outcomes = [
        stuck,
        failed(after(LostReply, "insert a"), &[(Missing, "b")]),
    ];
    assert_eq!(
        describe("receive, insert a, insert b, ack", &outcomes).len(),
        2
    );
}

#[test]
fn a_bug_of_one_job_is_one_finding_whichever_request_leads_to_it() {
    let count = |jobs: [Option<&str>; 2]| {
        let mut plan = TestPlan::default();
        let mut outcomes = Vec::new();
        for (kind, job) in ["invite", "reset"].into_iter().zip(jobs) {
            let mut flow = flow("receive, insert a, ack");
            flow.kind = Some(kind.to_owned());
            flow.calls[0].job = job.map(str::to_owned);
            let test = TestCase {
                kind: flow.kind.clone(),
                ..after(Kill, "insert a")
            };
            outcomes.push(failed(test, &[(Duplicate, "a")]));
            plan.flows.push(flow);
        }
        findings(&plan, &outcomes).len()
    };
    assert_eq!(count([Some("mail"), Some("mail")]), 1);
    assert_eq!(count([Some("mail"), Some("push")]), 2);
    assert_eq!(count([None, None]), 2);
}

#[test]
fn a_sampled_job_without_retries_is_one_finding() {
    let count = |kind: &str| {
        let mut flow = flow("receive, insert a, insert b, ack");
        flow.kind = Some(kind.to_owned());
        flow.calls[0].job = Some("report".to_owned());
        let outcomes = [("insert a", "a"), ("insert b", "b")].map(|(call, table)| {
            let test = TestCase {
                kind: flow.kind.clone(),
                ..test(Rejected, call)
            };
            failed(test, &[(Missing, table)])
        });
        let plan = TestPlan {
            flows: vec![flow],
            ..TestPlan::default()
        };
        findings(&plan, &outcomes).len()
    };
    assert_eq!(["report#1", "report"].map(count), [1, 2]);
}

/// Returns a plan with one sampled job for each of `jobs`, which all make `calls`.
fn sampled(jobs: &[&str], calls: &str) -> TestPlan {
    let flows = jobs.iter().map(|job| {
        let mut flow = flow(calls);
        flow.kind = Some(format!("{job}#1"));
        flow.calls[0].job = Some((*job).to_owned());
        flow
    });
    TestPlan {
        flows: flows.collect(),
        ..TestPlan::default()
    }
}

fn in_job(job: &str, mut outcome: Outcome) -> Outcome {
    outcome.test.kind = Some(format!("{job}#1"));
    outcome
}

#[test]
fn a_race_joins_neither_a_crash_nor_a_race_at_another_place() {
    let lost = |test| failed(test, &[(Missing, "a")]);
    let outcomes = [
        lost(after(Kill, "take")),
        lost(test(Race, "update b")),
        failed(test(Race, "update c"), &[]),
        lost(test(Race, "update a")),
    ];
    assert_eq!(
        describe("take, update b, update c, update a", &outcomes).len(),
        3
    );
}

#[test]
fn jobs_share_a_finding_only_if_a_retry_is_safe_for_each() {
    let plan = sampled(&["a", "b", "c"], "receive, update z, ack");
    let lost = |job, chance| Outcome {
        second_chance: Some(chance),
        ..in_job(job, failed(test(Rejected, "update z"), &[(Missing, "z")]))
    };
    let repeat = Box::new(crate::for_tests::damaged(Duplicate, "partner/charges"));
    let outcomes = [
        lost("a", SecondChance::RetryIsSafe),
        lost("b", SecondChance::RetryRepeats(repeat)),
        lost("c", SecondChance::RetryIsSafe),
    ];
    let jobs: Vec<_> = findings(&plan, &outcomes)
        .into_iter()
        .map(|finding| finding.jobs)
        .collect();
    assert_eq!(jobs, [vec!["a", "c"], vec!["b"]]);
}

#[test]
fn damage_to_a_log_is_one_error_and_comes_last() {
    let plan = sampled(
        &["a", "b", "c"],
        "receive, insert into trail, update z, ack",
    );
    let repeated = |job, call, table| in_job(job, failed(after(Kill, call), &[(Duplicate, table)]));
    let outcomes = [
        repeated("a", "insert into trail", "trail"),
        repeated("b", "insert into trail", "trail"),
        repeated("c", "update z", "z"),
    ];
    let [first, last] = &findings(&plan, &outcomes)[..] else {
        panic!()
    };
    assert_eq!(first.explanation.log, None);
    assert_eq!(last.explanation.log.as_deref(), Some("trail"));
    assert_eq!((last.severity(), last.tests.len()), (Severity::Error, 2));
}
