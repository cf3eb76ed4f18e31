//! Runs the built-in steps against the ordinary worker in `tests/payments/`.

use std::fs;
use std::path::Path;

use rehearsal_run::Exit;

use crate::sandbox::{CommandOutput, Sandbox};

const SYSTEM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/payments");
/// The worker's credentials, which no report may show.
const TOKEN: &str = "Zq81xWv7Lm42";

/// Runs the scenarios in `folder` with a copy of the system.
fn run(folder: &str) -> (Sandbox, CommandOutput) {
    let sandbox = Sandbox::new(&[]);
    for name in ["rehearsal.yaml", "worker.py"] {
        fs::copy(Path::new(SYSTEM).join(name), sandbox.path(name)).unwrap();
    }
    // The scenarios mostly wait, so more of them than there are processors can run at once.
    let output = sandbox.rehearse(&["--jobs", "4", &format!("{SYSTEM}/{folder}")]);
    (sandbox, output)
}

#[test]
fn correct_behavior_passes() {
    let (_sandbox, output) = run("features");
    assert_eq!(output.exit, Exit::Passed, "{}{}", output.out, output.err);
}

#[test]
fn failure_shows_its_cause_on_the_terminal_and_in_junit() {
    let (sandbox, output) = run("broken");
    let features = fs::read_to_string(format!("{SYSTEM}/broken/causes.feature")).unwrap();
    let counts = format!("0 passed, {} failed", features.matches("Scenario:").count());
    let terminal = output.out + &output.err;
    assert!(terminal.lines().any(|line| line == counts), "{terminal}");
    let junit = fs::read_to_string(sandbox.path("reports/latest/junit.xml")).unwrap();
    for report in [terminal, junit] {
        for (_, cause) in features
            .lines()
            .filter_map(|line| line.split_once("# shows: "))
        {
            assert!(report.contains(cause), "`{cause}` is missing:\n{report}");
        }
        assert!(!report.contains(TOKEN), "{report}");
    }
}
