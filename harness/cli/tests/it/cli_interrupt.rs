//! Sends Ctrl-C to a process that is running scenarios. The process must cancel the running steps,
//! tear down the scenarios, write the reports and exit with code 130.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::sandbox::Sandbox;

fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().try_into().unwrap()), signal).unwrap();
}

#[test]
fn signal_writes_reports_and_exits_130() {
    for sent in [Signal::SIGINT, Signal::SIGTERM] {
        let feature = "Feature: F\n  Scenario: S\n    Given the message M1\n    \
                       When M1 is submitted\n    And the operator runs mark\n    \
                       And 25 seconds pass\n";
        let sandbox = Sandbox::new(&[("a.feature", feature)]);
        let mut command = sandbox.command(&["a.feature"]);
        let child = command.stdout(Stdio::piped()).spawn().unwrap();
        let deadline = Instant::now() + Duration::from_mins(1);
        while !sandbox.path("marked").exists() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        signal(&child, sent);
        let output = child.wait_with_output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(130), "{printed}");
        assert!(
            printed.ends_with("0 passed, 0 failed, 1 interrupted\n"),
            "{printed}"
        );
        let summary: serde_json::Value =
            serde_json::from_str(&sandbox.report("summary.json")).unwrap();
        assert_eq!(summary["code"], 130, "{summary}");
        let evidence = &summary["scenarios"][0]["evidence"][0];
        assert_eq!(evidence["verdict"], "interrupted", "{summary}");
        let message = evidence["message"].as_str().unwrap();
        assert!(sandbox.report("junit.xml").contains(message));
    }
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
