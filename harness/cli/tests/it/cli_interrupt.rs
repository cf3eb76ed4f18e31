//! Sends Ctrl-C to a process that is running scenarios. The process must cancel the running steps,
//! tear down the scenarios, write the reports and exit with code 130.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_cli::cli;
use rehearsal_cli::cli::{Application, Console};
use rehearsal_gherkin::{Limits, StepError};
use rehearsal_postgres::provider::Search;
use rehearsal_process::{RunError, RunGuard};

use crate::gherkin_toy::command::Sandbox;
use crate::gherkin_toy::{EventLog, ToyProject};

const DIRECTORY_VARIABLE: &str = "REHEARSAL_TOY_DIRECTORY";

struct NoTimeouts(Arc<EventLog>);

impl Application for NoTimeouts {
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
            log: Arc::clone(&self.0),
            fail_prepare: false,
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
    let Ok(directory) = std::env::var(DIRECTORY_VARIABLE) else {
        return;
    };
    let log = EventLog {
        file: Some(Path::new(&directory).join("events.log")),
        ..EventLog::default()
    };
    let mut console = Console::from_process().unwrap();
    let arguments = [
        "rehearse",
        &format!("{directory}/a.feature"),
        "--reports",
        &format!("{directory}/reports"),
    ];
    let exit = cli::main(
        &NoTimeouts(Arc::new(log)),
        arguments.map(Into::into),
        &mut console,
    );
    std::process::exit(exit.code().into());
}

fn start(sandbox: &Sandbox) -> (Child, impl Iterator<Item = String>) {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "cli_interrupt::toy_process",
            "--ignored",
            "--nocapture",
        ])
        .env(DIRECTORY_VARIABLE, sandbox.path(""))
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
fn wait_for_log_line(sandbox: &Sandbox, line: &str) {
    let deadline = std::time::Instant::now() + Duration::from_mins(1);
    while std::time::Instant::now() < deadline {
        let log = std::fs::read_to_string(sandbox.path("events.log")).unwrap_or_default();
        if log.lines().any(|written| written == line) {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    panic!("timed out waiting for `{line}` in the event log");
}

#[test]
fn signal_closes_world_writes_reports_and_exits_130() {
    for sent in [Signal::SIGINT, Signal::SIGTERM] {
        let feature = "Feature: F\n  Scenario: S\n    When nothing happens for 1 hour\n";
        let sandbox = Sandbox::new(&[("a.feature", feature)]);
        let (mut child, lines) = start(&sandbox);
        wait_for_log_line(&sandbox, "open S");
        signal(&child, sent);
        let printed: Vec<String> = lines.collect();
        assert_eq!(child.wait().unwrap().code(), Some(130), "{printed:?}");
        wait_for_log_line(&sandbox, "close S interrupted");
        wait_for_log_line(&sandbox, "finish");
        assert!(
            printed.iter().any(|line| line == "0 passed, 1 failed"),
            "{printed:?}"
        );
        let summary: serde_json::Value =
            serde_json::from_str(&sandbox.report("summary.json")).unwrap();
        let evidence = &summary["scenarios"][0]["evidence"][0];
        assert_eq!(evidence["verdict"], "interrupted", "{summary}");
        let message = evidence["message"].as_str().unwrap();
        assert!(
            message.contains("When nothing happens for 1 hour"),
            "{message}"
        );
        assert!(sandbox.report("junit.xml").contains(message));
        assert!(sandbox.report("summary.json").contains("\"code\": 130"));
    }
}

#[test]
fn second_signal_skips_closing() {
    let feature = "Feature: F\n  Scenario: S\n    When closing takes 1 hour\n    And nothing happens for 1 hour\n";
    let sandbox = Sandbox::new(&[("a.feature", feature)]);
    let (mut child, mut lines) = start(&sandbox);
    wait_for_log_line(&sandbox, "open S");
    signal(&child, Signal::SIGINT);
    assert!(lines.any(|line| line.starts_with("interrupted")));
    signal(&child, Signal::SIGINT);
    let printed: Vec<String> = lines.collect();
    assert_eq!(child.wait().unwrap().code(), Some(130), "{printed:?}");
    assert!(sandbox.report("summary.json").contains("\"code\": 130"));
    let log = std::fs::read_to_string(sandbox.path("events.log")).unwrap();
    assert!(!log.contains("close"), "{log}");
}

#[test]
fn serve_queue_prints_address_and_exits_cleanly() {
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
