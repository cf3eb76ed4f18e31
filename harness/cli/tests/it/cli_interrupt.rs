//! Ctrl-C on a real process. It must cancel steps, close worlds, finish the reports and exit with
//! code 130.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_cli::cli;
use rehearsal_cli::cli::{Application, Surroundings};
use rehearsal_gherkin::{Limits, StepError};
use rehearsal_postgres::provider::Search;
use rehearsal_process::{RunError, RunGuard};

use crate::gherkin_toy::command::Workshop;
use crate::gherkin_toy::{Diary, ToyProject};

const DIRECTORY: &str = "REHEARSAL_TOY_DIRECTORY";

struct Patient(Arc<Diary>);

impl Application for Patient {
    type Project = ToyProject;

    fn load(&self, _: &Path) -> Result<ToyProject, miette::Report> {
        let hour = Duration::from_hours(1);
        let limits = Limits {
            step: hour,
            scenario: hour,
            close: hour,
            grace: Duration::from_secs(2),
        };
        Ok(ToyProject {
            diary: Arc::clone(&self.0),
            ill: false,
            limits,
        })
    }

    fn begin_serving(&self) -> Result<(RunGuard, Search), RunError> {
        unreachable!("these tests do not serve a database")
    }

    fn clean(&self, _: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        Ok(())
    }
}

/// Acts as the process that the tests below interrupt.
#[test]
#[ignore = "helper process started by other tests"]
fn toy_process() {
    let Ok(directory) = std::env::var(DIRECTORY) else {
        return;
    };
    let diary = Diary {
        file: Some(Path::new(&directory).join("events.log")),
        ..Diary::default()
    };
    let mut surroundings = Surroundings::of_process().unwrap();
    let arguments = [
        "rehearse",
        &format!("{directory}/a.feature"),
        "--reports",
        &format!("{directory}/reports"),
    ];
    let exit = cli::main(
        &Patient(Arc::new(diary)),
        arguments.map(Into::into),
        &mut surroundings,
    );
    std::process::exit(exit.code().into());
}

fn start(workshop: &Workshop) -> (Child, impl Iterator<Item = String>) {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "cli_interrupt::toy_process",
            "--ignored",
            "--nocapture",
        ])
        .env(DIRECTORY, workshop.path(""))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    (child, lines.map(Result::unwrap))
}

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().try_into().unwrap()), signal).unwrap();
}

/// Waits until the event log contains `line`.
fn await_diary(workshop: &Workshop, line: &str) {
    let deadline = std::time::Instant::now() + Duration::from_mins(1);
    while std::time::Instant::now() < deadline {
        let diary = std::fs::read_to_string(workshop.path("events.log")).unwrap_or_default();
        if diary.lines().any(|written| written == line) {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    panic!("timed out waiting for `{line}` in the event log");
}

#[test]
fn a_signal_closes_the_world_completes_the_reports_and_exits_130() {
    for sent in [Signal::SIGINT, Signal::SIGTERM] {
        let feature = "Feature: F\n  Scenario: S\n    When nothing happens for 1 hour\n";
        let workshop = Workshop::new(&[("a.feature", feature)]);
        let (mut child, lines) = start(&workshop);
        await_diary(&workshop, "open S");
        signal(&child, sent);
        let printed: Vec<String> = lines.collect();
        assert_eq!(child.wait().unwrap().code(), Some(130), "{printed:?}");
        await_diary(&workshop, "close S interrupted");
        await_diary(&workshop, "finish");
        assert!(
            printed.iter().any(|line| line == "0 passed, 1 failed"),
            "{printed:?}"
        );
        let summary: serde_json::Value =
            serde_json::from_str(&workshop.report("summary.json")).unwrap();
        let evidence = &summary["scenarios"][0]["evidence"][0];
        assert_eq!(evidence["verdict"], "interrupted", "{summary}");
        let message = evidence["message"].as_str().unwrap();
        assert!(
            message.contains("When nothing happens for 1 hour"),
            "{message}"
        );
        assert!(workshop.report("junit.xml").contains(message));
        assert!(workshop.report("summary.json").contains("\"code\": 130"));
    }
}

#[test]
fn a_second_signal_waits_for_no_closing() {
    let feature = "Feature: F\n  Scenario: S\n    When closing takes 1 hour\n    And nothing happens for 1 hour\n";
    let workshop = Workshop::new(&[("a.feature", feature)]);
    let (mut child, mut lines) = start(&workshop);
    await_diary(&workshop, "open S");
    signal(&child, Signal::SIGINT);
    assert!(lines.any(|line| line.starts_with("interrupted")));
    signal(&child, Signal::SIGINT);
    let printed: Vec<String> = lines.collect();
    assert_eq!(child.wait().unwrap().code(), Some(130), "{printed:?}");
    assert!(workshop.report("summary.json").contains("\"code\": 130"));
    let diary = std::fs::read_to_string(workshop.path("events.log")).unwrap();
    assert!(!diary.contains("close"), "{diary}");
}

#[test]
fn a_served_queue_says_where_it_is_and_ends_well() {
    let mut child = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(["serve", "queue", "--port", "0"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let line = lines.next().unwrap().unwrap();
    assert!(line.contains("http://127.0.0.1:"), "{line}");
    signal(&child, Signal::SIGTERM);
    assert_eq!(child.wait().unwrap().code(), Some(0));
}
