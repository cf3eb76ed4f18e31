//! Checks that a run leaves no processes or directories behind, no matter how the harness exits.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use nix::sys::signal::{Signal, kill};
use rehearsal_process::{Child, Leftover, Pid, RegistryError, procfs, sweep};
use test_support::mentions::assert_mentions;
use tokio::signal::unix::{SignalKind, signal};

use crate::driver_support::{
    TIMEOUT, begin_run, shell, start_and_read_pid, wait_for_exit, with_timeout,
};

/// A script that daemonizes by starting a new session and clearing its environment.
const DAEMON_SCRIPT: &str = "setsid env -i sh -c 'echo pid $$; exec sleep 100'";

/// Simulates a running harness and waits to be killed. The fake harness owns a directory and a
/// process. The descendants of that process have left its process group.
#[tokio::test]
#[ignore = "helper process started by other tests"]
async fn fake_harness() {
    let Some(root) = std::env::var_os("FAKE_HARNESS_ROOT") else {
        return;
    };
    let root = Path::new(&root);
    let run = begin_run(&root.join("state"), "fake");
    let directory = run.registry().create_directory(root, "data").unwrap();
    std::fs::write(directory.join("file"), "content").unwrap();
    let script = format!("sleep 100 & setsid sleep 100 & {DAEMON_SCRIPT} & wait");
    let (child, escaped) = start_and_read_pid(&script, root, run.registry()).await;
    let all: Vec<String> = procfs::tree(child.pid())
        .iter()
        .map(ToString::to_string)
        .collect();
    // A shell starts its background jobs with SIGINT ignored, so the default action is not enough.
    let mut interrupt = signal(SignalKind::interrupt()).unwrap();
    println!("\nharness ready {escaped} {}", all.join(" "));
    interrupt.recv().await;
    std::process::exit(130);
}

struct FakeHarness {
    process: std::process::Child,
    pids: Vec<Pid>,
}

fn start_harness(root: &Path) -> FakeHarness {
    let mut process = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "driver_leftovers::fake_harness",
            "--ignored",
            "--nocapture",
        ])
        .env("FAKE_HARNESS_ROOT", root)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .process_group(0)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
    let running = lines
        .find_map(|line| {
            line.unwrap()
                .strip_prefix("harness ready ")
                .map(str::to_owned)
        })
        .unwrap();
    let pids: Vec<Pid> = running
        .split(' ')
        .map(|pid| Pid::from_raw(pid.parse().unwrap()))
        .collect();
    assert!(pids.len() >= 4, "{pids:?}");
    FakeHarness { process, pids }
}

impl FakeHarness {
    fn signal(&mut self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().cast_signed()), signal).unwrap();
        self.process.wait().unwrap();
    }
}

/// Lists the unexpected entries in `root` and `root/state` after cleanup.
fn leftovers(root: &Path) -> Vec<String> {
    let entries = [root.to_owned(), root.join("state")];
    let names = entries
        .iter()
        .filter_map(|directory| std::fs::read_dir(directory).ok())
        .flatten();
    let mut names: Vec<String> = names
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.retain(|name| !["state", "lock", "probe.log"].contains(&name.as_str()));
    names
}

async fn wait_for_cleanup(root: &Path, pids: &[Pid]) {
    for pid in pids {
        wait_for_exit(*pid).await;
    }
    let started = Instant::now();
    while !leftovers(root).is_empty() {
        assert!(
            started.elapsed() < TIMEOUT,
            "not cleaned up: {:?}",
            leftovers(root)
        );
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn killed_harness_leaves_nothing() {
    for signal in [Signal::SIGKILL, Signal::SIGTERM, Signal::SIGINT] {
        let root = tempfile::tempdir().unwrap();
        let mut harness = start_harness(root.path());
        assert_eq!(
            leftovers(root.path()).len(),
            2,
            "expected the data directory and the run record"
        );
        harness.signal(signal);
        wait_for_cleanup(root.path(), &harness.pids).await;
    }
}

#[tokio::test]
async fn sweep_cleans_up_run_with_killed_watchdog() {
    let root = tempfile::tempdir().unwrap();
    let mut harness = start_harness(root.path());
    let harness_pid = Pid::from_raw(harness.process.id().cast_signed());
    let watchdog = procfs::processes()
        .into_iter()
        .find(|(pid, stat)| stat.parent == harness_pid && !harness.pids.contains(pid));
    kill(watchdog.unwrap().0, Signal::SIGKILL).unwrap();
    let alive = begin_run(&root.path().join("state"), "alive");
    let directory = alive
        .registry()
        .create_directory(root.path(), "data")
        .unwrap();
    let child = Child::start(shell("exec sleep 100", root.path()), alive.registry())
        .await
        .unwrap();

    let report = sweep(&root.path().join("state")).unwrap();
    assert_eq!(
        (report.swept.len(), report.alive.len()),
        (0, 2),
        "both runs should be alive"
    );

    harness.signal(Signal::SIGKILL);
    let report = sweep(&root.path().join("state")).unwrap();
    assert_eq!(report.alive, [alive.id().clone()]);
    let [swept] = &report.swept[..] else {
        panic!("{report:?}")
    };
    assert_eq!(swept.problems, [""; 0]);
    assert_eq!(swept.removed.len(), 1);
    assert_mentions(&swept.killed.join(" "), &[&harness.pids[0].to_string()]);

    assert!(
        directory.is_dir() && child.outcome().is_none(),
        "the sweep should not touch a live run"
    );
    with_timeout(alive.finish()).await;
    wait_for_cleanup(root.path(), &harness.pids).await;
}

#[tokio::test]
async fn clean_finish_removes_directories_and_kills_nothing() {
    let root = tempfile::tempdir().unwrap();
    let run = begin_run(&root.path().join("state"), "orderly");
    let directory = run
        .registry()
        .create_directory(root.path(), "data")
        .unwrap();
    let child = Child::start(shell("exit 0", root.path()), run.registry())
        .await
        .unwrap();
    with_timeout(child.exited()).await;
    let swept = with_timeout(run.finish()).await;
    assert_eq!(
        (swept.killed.len(), swept.removed, swept.problems.len()),
        (0, vec![directory], 0)
    );
    wait_for_cleanup(root.path(), &[]).await;
}

#[tokio::test]
async fn finish_kills_and_reports_daemon() {
    let root = tempfile::tempdir().unwrap();
    let state = root.path().join("state");
    let run = begin_run(&state, "daemon");
    let other = begin_run(&state, "other");
    let script = format!("{DAEMON_SCRIPT} & wait");
    let (child, daemon) = start_and_read_pid(&script, root.path(), run.registry()).await;
    let environment = std::fs::read(format!("/proc/{daemon}/environ")).unwrap();
    let environment = String::from_utf8_lossy(&environment);
    assert!(!environment.contains("REHEARSE"), "{environment}");

    let swept = with_timeout(other.finish()).await;
    assert_eq!(swept.killed, [""; 0], "the daemon belongs to another run");
    assert!(procfs::stat(daemon).is_some_and(|stat| !stat.is_dead()));
    let swept = with_timeout(run.finish()).await;
    assert_mentions(&swept.killed.join(" "), &[&daemon.to_string()]);
    wait_for_cleanup(root.path(), &[daemon, child.pid()]).await;
}

#[tokio::test]
async fn dropped_run_cleans_up() {
    let root = tempfile::tempdir().unwrap();
    let run = begin_run(&root.path().join("state"), "dropped");
    run.registry()
        .create_directory(root.path(), "data")
        .unwrap();
    let child = Child::start(shell("exec sleep 100", root.path()), run.registry())
        .await
        .unwrap();
    drop(run);
    assert!(
        with_timeout(child.exited())
            .await
            .is_signal(Signal::SIGKILL)
    );
    wait_for_cleanup(root.path(), &[]).await;
}

#[tokio::test]
async fn never_removes_directory_without_run_id() {
    let root = tempfile::tempdir().unwrap();
    let run = begin_run(&root.path().join("state"), "other");
    let path = root.path().join("precious");
    std::fs::create_dir(&path).unwrap();
    let error = run
        .registry()
        .register(&Leftover::Directory { path: path.clone() })
        .unwrap_err();
    assert!(matches!(error, RegistryError::ForeignDirectory { .. }));
    with_timeout(run.finish()).await;
    assert!(path.is_dir());
}

#[tokio::test]
async fn sweep_tolerates_partial_record() {
    let root = tempfile::tempdir().unwrap();
    let state = root.path().join("state");
    std::fs::create_dir_all(state.join("r-half-written")).unwrap();
    std::fs::write(state.join("r-half-written/harness"), "").unwrap();
    std::fs::write(state.join("r-half-written/leftovers"), "{\"kind\":\"direc").unwrap();
    std::fs::create_dir_all(state.join("r-empty")).unwrap();
    let report = sweep(&state).unwrap();
    assert_eq!(report.swept.len(), 2);
    assert!(
        report.swept.iter().all(|run| run.problems.is_empty()),
        "{report:?}"
    );
    wait_for_cleanup(root.path(), &[]).await;
}
