use std::path::PathBuf;

use rehearsal_core::evidence::AnsweredCall;

use super::observed::{combine, trace_coverage};
use super::pairs::{order_pairs, second_faults, second_faults_of_race};
use super::*;
use crate::for_tests::{
    by, call, delete, flow, manifest, normalized, poll, receive, routine, routine_of, test, worker,
};
use crate::model::coverage::Obstacle;
use crate::model::request::Request;
use crate::model::routine::Routine;
use crate::model::trace::GeneratedNames;

fn request(faults: &[FaultKind]) -> Request {
    Request {
        fault_kinds: faults.to_vec(),
        messages: Some(1),
        ..Request::new(String::new(), PathBuf::new())
    }
}

fn job() -> [AnsweredCall; 4] {
    [
        receive(200),
        call("read", 300),
        call("INSERT", 400),
        delete(500),
    ]
}

fn trace(calls: &[AnsweredCall]) -> Trace {
    Trace::new(
        calls,
        &routine(),
        &GeneratedNames::default(),
        crate::model::trace::Span::ONE_MESSAGE,
    )
}

fn traces(calls: &[AnsweredCall]) -> Traces {
    Traces {
        first_message: trace(calls),
        all_messages: trace(calls),
        has_files: false,
    }
}

#[test]
fn a_fault_without_tests_gets_one_reason() {
    let mut plan = TestPlan::default();
    plan.tests.push(test(FaultKind::Kill, "INSERT"));
    plan.coverage.gaps.push(Gap::NotApplicable(FaultKind::Hang));
    let faults = [FaultKind::Kill, FaultKind::Hang, FaultKind::Race];
    plan.explain_untested(&faults, |_| Gap::NoConflict);
    plan.explain_untested(&faults, Gap::LeftOut);
    assert_eq!(plan.coverage.gaps[1..], [Gap::NoConflict]);
    assert!(plan.coverage.is_complete());
}

fn plan_with(request: &Request, processes: &str, routine: &Routine, traces: Traces) -> TestPlan {
    let scope = Scope {
        manifest: &manifest(processes),
        request,
        routine,
    };
    let coverage = trace_coverage(scope, &traces, |_| false);
    let load = Load {
        messages: 1,
        ..Load::default()
    };
    TestPlan::new(
        scope,
        &[(load, traces)].into(),
        vec![Flow::default()],
        coverage,
    )
}

fn plan(request: &Request) -> TestPlan {
    plan_with(request, "", &routine(), traces(&job()))
}

/// Lists the calls at which `tests` inject their faults. `>` means after the call.
fn sites<'t>(tests: impl IntoIterator<Item = &'t TestCase>) -> String {
    let points = tests.into_iter().filter_map(|test| test.site.crash_point());
    let site = |point: &CrashPoint| format!("{}{}", point.call, point.reply.map_or("", |_| ">"));
    points.map(site).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_fault_is_planned_only_at_the_calls_that_it_can_affect() {
    for (fault, expected) in [
        (FaultKind::Kill, "poll> INSERT> DELETE>"),
        (
            FaultKind::Terminate,
            "poll> read read> INSERT INSERT> DELETE DELETE>",
        ),
        (FaultKind::Rejected, "read INSERT DELETE"),
        (FaultKind::LostReply, "poll> read> INSERT> DELETE>"),
        (FaultKind::Redelivered, "read INSERT DELETE"),
        (FaultKind::Restart, "poll> INSERT> DELETE>"),
        (FaultKind::LongKill, "INSERT>"),
    ] {
        assert_eq!(sites(&plan(&request(&[fault])).tests), expected, "{fault}");
    }
}

#[test]
fn errors_in_one_transaction_are_tested_at_its_last_statement() {
    let tested = |names: &[&str]| {
        let calls = (300..)
            .step_by(2)
            .zip(names)
            .map(|(at, name)| AnsweredCall {
                is_in_transaction: *name != "COMMIT",
                ..call(name, at)
            });
        let traces = traces(&calls.collect::<Vec<_>>());
        sites(&plan_with(&request(&[FaultKind::Rejected]), "", &routine(), traces).tests)
    };
    assert_eq!(
        tested(&["begin", "a", "b", "COMMIT", "c", "d"]),
        "b COMMIT d"
    );
    assert_eq!(
        tested(&["a", "savepoint", "b", "release savepoint", "c"]),
        "a savepoint b release savepoint c"
    );
}

#[test]
fn race_is_followed_by_a_hold_of_the_other_actor_or_a_crash() {
    let names = ["select from a", "update a", "update a"];
    let calls = (300..)
        .step_by(2)
        .zip(names)
        .map(|(at, name)| call(name, at));
    let later = trace(&calls.collect::<Vec<_>>());
    let first = test(FaultKind::Race, "update a");
    let flow = flow("receive, select from a, update a, ack");
    let second = |faults: &[FaultKind]| {
        let scope = Scope {
            manifest: &manifest(""),
            request: &request(faults),
            routine: &routine(),
        };
        let tests = second_faults_of_race(scope, &first, &later, [&flow, &flow]);
        tests.into_iter().map(|(_, test)| test).collect::<Vec<_>>()
    };
    assert_eq!(sites(&second(&[FaultKind::Race])), "update a");
    let with_kills = second(&[FaultKind::Race, FaultKind::Kill]);
    assert!(with_kills.iter().any(|test| test.fault == FaultKind::Kill));
}

#[test]
fn process_needs_to_work_for_only_one_kind() {
    let silent = |roles: &[&str]| Coverage {
        gaps: roles
            .iter()
            .map(|role| Gap::NoCalls((*role).into()))
            .collect(),
        ..Coverage::default()
    };
    assert_eq!(
        combine(silent(&["a", "b"]), silent(&["b", "c"])),
        silent(&["b"])
    );
}

#[test]
fn merging_loses_no_crash_point() {
    let kill = request(&[FaultKind::Kill]);
    let unmerged = plan(&Request {
        thorough: true,
        ..kill.clone()
    });
    let points = unmerged.tests.iter().flat_map(TestCase::points);
    assert_eq!(
        plan(&kill).points(),
        points.filter(|point| point.phase == Phase::Work).count()
    );
}

#[test]
fn does_not_merge_across_the_gaps_in_which_files_are_written() {
    let traces = Traces {
        has_files: true,
        ..traces(&job())
    };
    let plan = plan_with(&request(&[FaultKind::Kill]), "", &routine(), traces);
    assert_eq!(
        sites(&plan.tests),
        "poll> read INSERT INSERT> DELETE DELETE>"
    );
}

#[test]
fn idle_lock_is_tested_without_being_requested() {
    let mut lock = call("LOCK", 200);
    lock.call.takes_permanent_lock = true;
    let routine = routine_of(&[poll(150), lock, call("BEAT", 300)]);
    let idle_sites = |request| {
        let plan = plan_with(&request, "", &routine, traces(&[]));
        sites(&plan.tests)
    };
    let kill = request(&[FaultKind::Kill]);
    assert_eq!(idle_sites(kill.clone()), "LOCK>");
    assert_eq!(
        idle_sites(Request {
            thorough: true,
            ..kill
        }),
        "BEAT BEAT> LOCK LOCK> poll poll>"
    );
}

#[test]
fn fault_that_cannot_be_injected_is_a_gap() {
    let every = Request {
        every: true,
        ..request(&[FaultKind::Paused])
    };
    assert_eq!(
        plan(&every).coverage.gaps,
        [Gap::NotRepeatable(FaultKind::Paused)]
    );

    let relay = rehearsal_core::ids::Incarnation {
        role: "relay".into(),
        ..worker(1, 1)
    };
    let calls = [&job()[..], &[by(relay, call("PUBLISH", 600))]].concat();
    let paused = request(&[FaultKind::Paused]);
    let plan = plan_with(
        &paused,
        "relay: { command: [relay] }",
        &routine(),
        traces(&calls),
    );
    let gap = Gap::Impossible {
        fault: FaultKind::Paused,
        process: "relay".into(),
        obstacle: Obstacle::SingleInstance,
    };
    assert_eq!(plan.coverage.gaps, [gap]);
}

#[test]
fn silent_process_and_irregular_call_are_gaps() {
    let kill = request(&[FaultKind::Kill]);
    let gaps = |processes, traces| {
        plan_with(&kill, processes, &routine(), traces)
            .coverage
            .gaps
    };
    assert_eq!(gaps("", traces(&job())), []);
    assert_eq!(
        gaps("relay: { command: [relay] }", traces(&job())),
        [Gap::NoCalls("relay".into())]
    );
    assert_eq!(
        gaps("", traces(&[call("read", 300)])),
        [Gap::NoEffect("worker".into())]
    );
    let first_message = trace(&job()).intersect(&trace(&job()[..3]));
    let irregular = Traces {
        first_message,
        ..traces(&job())
    };
    assert_eq!(
        gaps("", irregular),
        [Gap::Irregular([normalized("DELETE")].into())]
    );
}

#[test]
fn shards_divide_the_tests_whatever_their_order() {
    let plan = plan(&request(&[FaultKind::Kill, FaultKind::Rejected]));
    let mut reversed = plan.clone();
    reversed.tests.reverse();
    let keys = |plan: &TestPlan, number| -> BTreeSet<TestKey> {
        let tests = plan.for_shard(Some(Shard { number, of: 2 }));
        tests.into_iter().map(TestCase::key).collect()
    };
    assert!(keys(&plan, 1).is_disjoint(&keys(&reversed, 2)));
    assert_eq!(
        keys(&plan, 1).len() + keys(&reversed, 2).len(),
        plan.tests.len()
    );
}

#[test]
fn missed_point_is_replaced_only_if_a_read_was_skipped() {
    let planned = trace(&job()[1..]);
    let kill = request(&[FaultKind::Kill]);
    let test = &plan_with(&kill, "", &routine(), traces(&job()[1..])).tests[0];
    let replacement =
        |made: &[_]| substitute(test, &planned, &trace(made)).map(|point| point.call.to_string());
    assert_eq!(replacement(&job()[2..]).as_deref(), Some("INSERT"));
    assert_eq!(
        replacement(&[call("INSERT", 400), call("OTHER", 500)]),
        None
    );
    assert_eq!(replacement(&[]), None);
}

#[test]
fn missed_delivery_is_replaced_if_another_call_has_brought_the_job() {
    let planned = trace(&job());
    let kill = request(&[FaultKind::Kill]);
    let plan = plan_with(&kill, "", &routine(), traces(&job()));
    let test = &plan.tests[0];
    let other_call = |received| AnsweredCall {
        received,
        call: call("BLOCK", 200).call,
        ..receive(200)
    };
    let replacement = |first| {
        let made = trace(&[&[first], &job()[1..]].concat());
        substitute(test, &planned, &made).map(|point| point.call.to_string())
    };
    assert_eq!(replacement(other_call(1)).as_deref(), Some("read"));
    assert_eq!(replacement(other_call(0)), None);
}

#[test]
fn pairs_start_with_the_calls_that_only_recovery_makes() {
    let request = request(&[FaultKind::Rejected, FaultKind::Paused]);
    let scope = Scope {
        manifest: &manifest(""),
        request: &request,
        routine: &routine(),
    };
    let recovery = trace(&[call("SETUP", 100), call("INSERT", 200), call("REPAIR", 300)]);
    let pairs = second_faults(scope, &plan(&request).tests[0], &recovery, &traces(&job()));
    assert_eq!(sites(&order_pairs(pairs, 1)), "REPAIR INSERT");
}
