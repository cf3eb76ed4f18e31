//! Helpers for the driver tests.

use std::path::{Path, PathBuf};

pub(crate) use rehearsal_process::testing::{begin_run, wait_for_exit};
use rehearsal_process::{Child, Driver, Logs, Pid, ProcessSpec, Registry, RunGuard, Variables};
pub(crate) use test_support::wait::{TIMEOUT, with_timeout};

/// Returns the options to start `sh -c script`.
pub(crate) fn shell(script: &str, directory: &Path) -> ProcessSpec {
    ProcessSpec {
        name: "probe-1#1".to_owned(),
        program: PathBuf::from("sh"),
        arguments: vec!["-c".into(), script.into()],
        environment: Variables::new(),
        directory: directory.to_owned(),
        logs: Logs::combined(directory.join("probe.log")),
        account: None,
        memory: None,
        namespace: false,
        routes: None,
        files: None,
    }
}

/// Starts a script that prints `pid N`, and returns the child and that PID.
pub(crate) async fn start_and_read_pid(
    script: &str,
    directory: &Path,
    registry: &Registry,
) -> (Child, Pid) {
    let child = Child::start(shell(script, directory), registry)
        .await
        .unwrap();
    let line = with_timeout(child.logs().line_containing("pid "))
        .await
        .unwrap();
    let pid = line.trim_start_matches("pid ").trim().parse().unwrap();
    (child, Pid::from_raw(pid))
}

/// Ends a run and asserts that nothing was left to clean up.
pub(crate) async fn finish_cleanly(driver: &dyn Driver, run: RunGuard) {
    with_timeout(driver.close()).await;
    let swept = with_timeout(run.finish()).await;
    assert_eq!(swept.killed, [""; 0]);
    assert_eq!(swept.problems, [""; 0]);
}
