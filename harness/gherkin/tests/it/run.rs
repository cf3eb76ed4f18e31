//! Runs toy scenarios with every possible outcome. Checks that the per-scenario state (the `World`)
//! is always closed.

use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_gherkin::{
    Plan, Project as _, RunEvent, RunInfo, RunOptions, RunResult, Selection, rehearse,
};
use rehearsal_run::{Exit, Interrupt};

use crate::sandbox::snapshot_settings;
use crate::toy::{Toy, ToyProject};

fn plan(project: &ToyProject, feature: &str) -> Plan<Toy> {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("toy.feature");
    std::fs::write(&file, feature).unwrap();
    let selection = Selection {
        paths: vec![file.to_str().unwrap().parse().unwrap()],
        ..Selection::default()
    };
    let scenarios = selection.select().unwrap();
    Plan::new(&scenarios, &project.step_library().compile().unwrap(), 1).unwrap()
}

fn run_with(
    project: &Arc<ToyProject>,
    feature: &str,
    interrupt: &Interrupt,
    listener: &mut dyn rehearsal_gherkin::Listener,
) -> RunResult {
    let run = Arc::new(RunInfo {
        system: String::new(),
        is_full_suite: false,
        id: "run".into(),
        seed: 1,
        directory: Path::new("reports/run").to_owned(),
        real_time: false,
        no_cache: false,
        driver: None,
        origin: None,
    });
    let options = RunOptions::new(NonZeroUsize::new(4), project.limits());
    rehearse(
        project,
        &plan(project, feature),
        &run,
        options,
        interrupt,
        listener,
    )
}

fn run(steps: &str) -> (RunResult, Vec<String>) {
    let project = Arc::new(ToyProject::default());
    let feature = format!("Feature: F\n  Scenario: S\n{steps}");
    let result = run_with(
        &project,
        &feature,
        &Interrupt::new(),
        &mut |_: &RunEvent| {},
    );
    (result, project.log.read())
}

fn message(result: &RunResult) -> String {
    result.scenarios[0].1.cause().unwrap().message.clone()
}

#[test]
fn passing_scenario_reports_totals() {
    let (result, log) = run(
        "Given the attempt limit is 3\nWhen M1 to M5 are handled\nThen the totals are\n|handled|5|\n",
    );
    assert_eq!(result.exit, Exit::Passed);
    assert_eq!(result.scenarios[0].1.totals[0].value, "5");
    assert_eq!(log, ["prepare", "open S", "close S passed", "finish"]);
}

#[test]
fn failure_shows_expected_and_actual() {
    let (result, log) = run("When M1 is handled\nThen the totals are\n|handled|5|\n|left|0|\n");
    assert_eq!(result.exit, Exit::Failed);
    let evidence = result.scenarios[0].1.cause().unwrap().clone();
    assert_eq!(evidence.rows.len(), 2);
    assert!(!evidence.rows[0].is_match() && evidence.rows[1].is_match());
    assert_eq!(log[2], "close S failed");
}

#[test]
fn distinguishes_invalid_error_inconclusive_and_failed() {
    assert_eq!(run("Given the concurrency is 0\n").0.exit, Exit::Invalid);
    assert_eq!(
        run("When the environment fails\n").0.exit,
        Exit::HarnessError
    );
    let (result, log) = run("Then the verdict is inconclusive\n");
    assert_eq!(result.exit, Exit::Inconclusive);
    assert_eq!(log[2], "close S passed");
    assert_eq!(run("Then the verdict is failed\n").0.exit, Exit::Failed);
}

#[test]
fn step_panic_is_harness_error() {
    let (result, log) = run("When the harness panics\nThen it is quite same\n");
    assert_eq!(result.exit, Exit::HarnessError);
    let message = message(&result);
    assert!(
        message.contains("a bug in a step (harness/gherkin/tests/it/toy.rs:"),
        "{message}"
    );
    assert_eq!(log[2], "close S error");
    assert_eq!(result.scenarios[0].1.steps[1].exit, None);
}

#[test]
fn task_panic_is_reported() {
    let (result, log) = run("When a task of the harness panics\n");
    assert_eq!(result.exit, Exit::HarnessError);
    assert!(message(&result).contains("a bug in a task"));
    assert_eq!(log[2], "close S error");
}

#[test]
fn step_timeout_closes_world() {
    let (result, log) = run("When nothing happens for 1 hour\n");
    assert_eq!(result.exit, Exit::HarnessError);
    let _settings = snapshot_settings();
    insta::assert_snapshot!("step_timeout", message(&result));
    assert_eq!(log[2], "close S error");
}

#[test]
fn blocked_thread_does_not_stop_other_scenarios() {
    let project = Arc::new(ToyProject::default());
    let feature = "Feature: F\n  Scenario: blocked\n    When the thread is blocked for 1 hour\n  Scenario: other\n    When M1 is handled\n";
    let result = run_with(&project, feature, &Interrupt::new(), &mut |_: &RunEvent| {});
    assert_eq!(result.exit, Exit::HarnessError);
    let _settings = snapshot_settings();
    insta::assert_snapshot!("blocked_thread", message(&result));
    assert_eq!(result.scenarios[1].1.verdict, Exit::Passed);
    assert_eq!(project.log.read().last().unwrap(), "finish");
}

#[test]
fn failed_open_runs_no_steps() {
    let project = Arc::new(ToyProject::default());
    let feature = "Feature: F\n  @unopenable\n  Scenario: S\n    When M1 is handled\n";
    let result = run_with(&project, feature, &Interrupt::new(), &mut |_: &RunEvent| {});
    assert_eq!(result.exit, Exit::HarnessError);
    assert_eq!(message(&result), "port 8081 is in use");
    assert_eq!(result.scenarios[0].1.steps[0].exit, None);
}

#[test]
fn failed_prepare_runs_no_scenarios() {
    let project = Arc::new(ToyProject {
        fail_prepare: true,
        ..ToyProject::default()
    });
    let feature = "Feature: F\n  Scenario: S\n    When M1 is handled\n";
    let result = run_with(&project, feature, &Interrupt::new(), &mut |_: &RunEvent| {});
    assert_eq!(result.exit, Exit::HarnessError);
    assert_eq!(result.skipped(), 1);
    assert_eq!(result.evidence[0].message, "no database found");
    assert!(project.log.read().is_empty());
}

#[test]
fn interrupt_closes_worlds_and_skips_remaining_scenarios() {
    let project = Arc::new(ToyProject {
        limits: rehearsal_gherkin::Limits {
            step: Duration::from_hours(1),
            scenario: Duration::from_hours(1),
            ..ToyProject::default().limits
        },
        ..ToyProject::default()
    });
    let mut feature = "Feature: F\n".to_owned();
    for number in 0..6 {
        let _ = writeln!(
            feature,
            "  Scenario: S{number}\n    When nothing happens for 1 hour"
        );
    }
    let interrupt = Interrupt::new();
    let mut started = 0;
    let handle = interrupt.clone();
    let result = run_with(&project, &feature, &interrupt, &mut |event: &RunEvent| {
        if matches!(event, RunEvent::StepStarted { .. }) {
            started += 1;
            if started == 4 {
                handle.raise();
            }
        }
    });
    assert_eq!(result.exit, Exit::Interrupted);
    assert_eq!((result.count(Exit::Interrupted), result.skipped()), (4, 2));
    let closed = project
        .log
        .read()
        .iter()
        .filter(|line| line.starts_with("close"))
        .count();
    assert_eq!(closed, 4);
}

#[test]
fn second_interrupt_skips_closing() {
    let project = Arc::new(ToyProject {
        limits: rehearsal_gherkin::Limits {
            close: Duration::from_hours(1),
            ..ToyProject::default().limits
        },
        ..ToyProject::default()
    });
    let interrupt = Interrupt::new();
    let handle = interrupt.clone();
    let started = Instant::now();
    let feature = "Feature: F\n  Scenario: S\n    When closing takes 1 hour\n    And nothing happens for 10ms\n";
    let result = run_with(&project, feature, &interrupt, &mut |event: &RunEvent| {
        if matches!(event, RunEvent::StepEnded { step: 1, .. }) {
            handle.raise();
            handle.raise();
        }
    });
    assert_eq!(result.exit, Exit::Interrupted);
    assert!(started.elapsed() < Duration::from_hours(1));
}
