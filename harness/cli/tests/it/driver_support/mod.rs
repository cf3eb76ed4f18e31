//! Helpers for the driver tests.

#![allow(dead_code, reason = "each test target uses only some of the helpers")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use rehearsal_core::ids::RunId;
use rehearsal_process::{
    Child, Driver, Logs, Pid, ProcessSpec, Registry, RunGuard, RunOptions, Variables,
    WatchdogCommand, procfs,
};

/// Timeout for a single wait. It only guards against hangs.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a command that runs the test executable as the watchdog, the process that cleans up if
/// the harness dies. See [`watchdog_process`].
pub(crate) fn watchdog() -> WatchdogCommand {
    WatchdogCommand {
        program: std::env::current_exe().unwrap(),
        arguments: [
            "--exact",
            "driver_support::watchdog_process",
            "--ignored",
            "--nocapture",
        ]
        .map(Into::into)
        .to_vec(),
    }
}

#[test]
#[ignore = "helper process started by other tests"]
fn watchdog_process() {
    let directory = std::env::args_os().next_back().unwrap();
    let directory = Path::new(&directory);
    if directory.is_absolute() {
        rehearsal_process::run_watchdog(std::io::stdin(), directory).unwrap();
    }
}

/// Begins a run with a unique ID.
pub(crate) fn begin_run(state_root: &Path, label: &str) -> RunGuard {
    RunGuard::begin(RunOptions {
        run: RunId::new(format!("t{}-{label}", std::process::id())),
        state_root: state_root.to_owned(),
        environment: current_env(),
        watchdog: watchdog(),
    })
    .unwrap()
}

pub(crate) fn current_env() -> Variables {
    std::env::vars_os().collect()
}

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

/// Awaits `future` with a timeout that grows with the machine's load.
pub(crate) async fn with_timeout<F: Future>(future: F) -> F::Output {
    let timeout = TIMEOUT.mul_f64(load_per_cpu().clamp(1.0, 10.0));
    tokio::time::timeout(timeout, future)
        .await
        .expect("timed out")
}

/// Returns the one-minute load average per processor.
fn load_per_cpu() -> f64 {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().and_then(|load| load.parse().ok());
    let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let processors = u32::try_from(processors).unwrap_or(u32::MAX);
    load.unwrap_or(1.0) / f64::from(processors)
}

/// Ends a run and asserts that nothing was left to clean up.
pub(crate) async fn finish_cleanly(driver: &dyn Driver, run: RunGuard) {
    with_timeout(driver.close()).await;
    let swept = with_timeout(run.finish()).await;
    assert_eq!(swept.killed, [""; 0]);
    assert_eq!(swept.problems, [""; 0]);
}

/// Waits until a process that is not our child is dead.
pub(crate) async fn wait_for_exit(pid: Pid) {
    let started = std::time::Instant::now();
    while procfs::stat(pid).is_some_and(|stat| !stat.is_dead()) {
        assert!(started.elapsed() < TIMEOUT, "process {pid} is still alive");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
