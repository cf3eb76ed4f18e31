//! Helpers for the tests of this crate and of the crates that use it.
//!
//! They are not in `test-support`, because that crate would then depend on the code under test.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, io};

use rehearsal_core::ids::RunId;

use crate::container::EngineError;
use crate::{Pid, RunGuard, RunOptions, Variables, WatchdogCommand, procfs, run_watchdog};

/// Only guards against hangs.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Begins a run with a unique ID.
///
/// The run's watchdog is the test executable itself. That executable's root module must have an
/// ignored test named `watchdog_process` that calls [`act_as_watchdog`].
pub fn begin_run(state_root: &Path, label: &str) -> RunGuard {
    let arguments = ["--exact", "watchdog_process", "--ignored", "--nocapture"];
    let options = RunOptions {
        run: RunId::new(format!("t{}-{label}", std::process::id())),
        state_root: state_root.to_owned(),
        environment: current_env(),
        disks: crate::Disks::default(),
        watchdog: WatchdogCommand {
            program: env::current_exe().expect("the test executable should exist"),
            arguments: arguments.map(Into::into).to_vec(),
        },
    };
    RunGuard::begin(options).expect("the run should begin")
}

/// Runs the watchdog if [`begin_run`] started this process. Otherwise does nothing.
pub fn act_as_watchdog() {
    let directory = env::args_os().next_back().unwrap_or_default();
    let directory = Path::new(&directory);
    if directory.is_absolute() {
        run_watchdog(io::stdin(), directory).expect("the watchdog should run");
    }
}

/// Returns the environment variables of the test.
pub fn current_env() -> Variables {
    env::vars_os().collect()
}

/// Waits until a process that is not our child is dead.
pub async fn wait_for_exit(pid: Pid) {
    let started = Instant::now();
    while procfs::stat(pid).is_some_and(|stat| !stat.is_dead()) {
        assert!(
            started.elapsed() < EXIT_TIMEOUT,
            "process {pid} is still alive"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Returns whether `error` means that the test has no container engine to use.
pub fn is_engine_missing(error: &EngineError) -> bool {
    cfg_select! {
        feature = "containers" => {
            matches!(error, EngineError::Unreachable { .. } | EngineError::PermissionDenied { .. })
        }
        _ => matches!(error, EngineError),
    }
}
