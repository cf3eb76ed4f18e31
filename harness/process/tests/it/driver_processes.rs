//! Starting, signaling and observing a host process.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use nix::errno::Errno;
use rehearsal_process::readiness::{Cause, Condition, http, output, wait_until_ready};
use rehearsal_process::{
    Child, ExitOutcome, ProcessState, RunGuard, Signal, SignalError, StartError, procfs,
};
use test_support::needs::Requirement;
use test_support::wording::assert_wording;

use crate::driver_support::{
    self, begin_run, shell, start_and_read_pid, wait_for_exit, with_timeout,
};

struct Fixture {
    run: RunGuard,
    directory: tempfile::TempDir,
}

fn fixture(label: &str) -> Fixture {
    let directory = tempfile::tempdir().unwrap();
    Fixture {
        run: begin_run(&directory.path().join("state"), label),
        directory,
    }
}

impl Fixture {
    fn path(&self) -> &Path {
        self.directory.path()
    }

    async fn start(&self, script: &str) -> Child {
        Child::start(shell(script, self.path()), self.run.registry())
            .await
            .unwrap()
    }
}

#[tokio::test]
async fn every_waiter_gets_exit_code() {
    let fixture = fixture("code");
    let child = fixture.start("exit 7").await;
    let (one, other) = with_timeout(futures::future::join(
        child.exited(),
        child.clone().exited(),
    ))
    .await;
    assert_eq!((one, other), (ExitOutcome::Code(7), ExitOutcome::Code(7)));
    assert_eq!(child.state(), ProcessState::Exited(ExitOutcome::Code(7)));
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn reports_each_fatal_signal() {
    let fixture = fixture("signals");
    for signal in [
        Signal::SIGKILL,
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGABRT,
        Signal::SIGSEGV,
    ] {
        let child = fixture.start("exec sleep 100").await;
        child.signal(signal).unwrap();
        let outcome = with_timeout(child.exited()).await;
        assert!(outcome.is_signal(signal), "{outcome}");
    }
    // The driver must report the exit even though the `nix` crate has no name for this signal.
    let child = fixture.start("kill -40 $$").await;
    assert_eq!(with_timeout(child.exited()).await, ExitOutcome::Signal(40));
    with_timeout(fixture.run.finish()).await;
}

/// The harness itself may start with some signals ignored, for example under `nohup`. The processes
/// that it starts must still respond to those signals.
#[test]
fn children_do_not_inherit_ignored_signals() {
    let script =
        "trap '' CHLD INT TERM; exec \"$0\" --exact driver_processes::reports_each_fatal_signal";
    let test = std::env::current_exe().unwrap();
    let output = std::process::Command::new("sh")
        .arg("-c")
        .arg(script)
        .arg(test)
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.contains("1 passed"),
        "{stdout}"
    );
}

#[tokio::test]
async fn observes_stop_and_continue() {
    let fixture = fixture("stop");
    let child = fixture.start("exec sleep 100").await;
    for _ in 0..3 {
        child.signal(Signal::SIGSTOP).unwrap();
        assert!(with_timeout(child.stopped()).await);
        assert_eq!(procfs::stat(child.pid()).unwrap().state, 'T');
        child.signal(Signal::SIGCONT).unwrap();
        assert!(with_timeout(child.running()).await);
    }
    child.signal(Signal::SIGSTOP).unwrap();
    assert!(with_timeout(child.stopped()).await);
    assert!(with_timeout(child.kill()).await.is_signal(Signal::SIGKILL));
    assert!(
        !with_timeout(child.stopped()).await,
        "a dead process should not count as suspended"
    );
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn ignored_sigterm_escalates_to_kill() {
    let fixture = fixture("grace");
    let cooperative = fixture
        .start("trap 'exit 0' TERM; echo set; while :; do sleep 0.01; done")
        .await;
    with_timeout(cooperative.logs().line_containing("set"))
        .await
        .unwrap();
    assert_eq!(
        with_timeout(cooperative.stop(Duration::from_secs(10))).await,
        ExitOutcome::Code(0)
    );
    let mut ignoring = shell(
        "trap '' TERM; echo set; while :; do sleep 0.01; done",
        fixture.path(),
    );
    ignoring.logs = rehearsal_process::Logs::combined(fixture.path().join("ignoring.log"));
    let ignoring = Child::start(ignoring, fixture.run.registry())
        .await
        .unwrap();
    with_timeout(ignoring.logs().line_containing("set"))
        .await
        .unwrap();
    assert!(
        with_timeout(ignoring.stop(Duration::from_millis(50)))
            .await
            .is_signal(Signal::SIGKILL)
    );
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn signal_after_exit_fails() {
    let fixture = fixture("recycled");
    let child = fixture.start("exit 0").await;
    with_timeout(child.exited()).await;
    let error = child.signal(Signal::SIGKILL).unwrap_err();
    assert!(matches!(
        error,
        SignalError::Exited {
            outcome: ExitOutcome::Code(0),
            ..
        }
    ));
    assert_wording("signal_after_exit", &error.to_string());
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn process_group_is_dead_when_exit_is_reported() {
    let fixture = fixture("group");
    let (child, grandchild) = start_and_read_pid(
        "sleep 100 & echo pid $!; wait",
        fixture.path(),
        fixture.run.registry(),
    )
    .await;
    assert!(procfs::stat(grandchild).is_some());
    child.signal(Signal::SIGKILL).unwrap();
    with_timeout(child.exited()).await;
    assert!(procfs::stat(grandchild).is_none_or(|stat| stat.is_dead()));
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn daemonized_grandchild_is_dead_when_exit_is_reported() {
    let fixture = fixture("setsid");
    let script = "setsid sh -c 'echo pid $$; exec sleep 100' & wait";
    let (child, escaped) = start_and_read_pid(script, fixture.path(), fixture.run.registry()).await;
    let elsewhere = tempfile::tempdir().unwrap();
    let (other, unrelated) =
        start_and_read_pid(script, elsewhere.path(), fixture.run.registry()).await;
    assert_ne!(procfs::stat(escaped).unwrap().group, child.pid());
    child.signal(Signal::SIGKILL).unwrap();
    with_timeout(child.exited()).await;
    assert!(procfs::stat(escaped).is_none_or(|stat| stat.is_dead()));
    assert!(
        procfs::stat(unrelated).is_some_and(|stat| !stat.is_dead()),
        "the descendant of another process should survive"
    );
    with_timeout(other.kill()).await;
    let swept = with_timeout(fixture.run.finish()).await;
    assert_eq!(swept.killed, [""; 0]);
    assert_eq!(swept.problems, [""; 0]);
}

/// Returns whether the error means that this user cannot create namespaces.
fn is_forbidden(error: &std::io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(
        errno,
        Some(Errno::EPERM | Errno::ENOSPC | Errno::EINVAL | Errno::ENOSYS)
    )
}

#[tokio::test]
async fn kill_ends_all_processes_in_namespace() {
    let fixture = fixture("namespace");
    let mut spec = shell("setsid sleep 4321 & sleep 100", fixture.path());
    spec.namespace = true;
    let child = match Child::start(spec, fixture.run.registry()).await {
        Ok(child) => child,
        Err(StartError::Launch { source, .. }) if is_forbidden(&source) => {
            Requirement::Namespaces.report_missing(source);
            return;
        }
        Err(error) => panic!("{error}"),
    };
    let descendants = || procfs::tree(child.pid());
    with_timeout(async {
        while descendants().len() < 3 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
    let all = descendants();
    with_timeout(child.kill()).await;
    for pid in all {
        assert!(
            procfs::stat(pid).is_none_or(|stat| stat.is_dead()),
            "{pid} survived"
        );
    }
    let swept = with_timeout(fixture.run.finish()).await;
    assert_eq!(swept.killed, [""; 0]);
}

#[tokio::test]
async fn dropping_last_handle_kills_process() {
    let fixture = fixture("drop");
    let child = fixture.start("exec sleep 100").await;
    let pid = child.pid();
    let exited = child.exited();
    drop(child);
    assert!(with_timeout(exited).await.is_signal(Signal::SIGKILL));
    wait_for_exit(pid).await;
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn reports_missing_program() {
    let fixture = fixture("missing");
    let mut spec = shell("", fixture.path());
    spec.program = "target/debug/no-such-worker".into();
    let error = Child::start(spec, fixture.run.registry())
        .await
        .unwrap_err();
    assert!(matches!(error, StartError::Launch { .. }));
    assert_wording("missing_program", &error.to_string());
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn passes_only_allowed_and_configured_variables() {
    let fixture = fixture("environment");
    let mut spec = shell("env; echo done", fixture.path());
    spec.environment
        .insert("LISTEN".into(), "127.0.0.1:1".into());
    let child = Child::start(spec, fixture.run.registry()).await.unwrap();
    with_timeout(child.exited()).await;
    let lines = child.logs().last_lines(100);
    assert!(lines.contains(&"LISTEN=127.0.0.1:1".to_owned()));
    assert!(lines.contains(&format!("REHEARSE_RUN_ID={}", fixture.run.id())));
    assert!(lines.iter().any(|line| line.starts_with("PATH=")));
    assert!(
        !lines.iter().any(|line| line.starts_with("CARGO")),
        "{lines:?}"
    );
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn readiness_by_output_and_by_start() {
    let fixture = fixture("ready");
    let child = fixture
        .start("echo warming up; echo listening on 1; exec sleep 100")
        .await;
    wait_until_ready(
        &child,
        driver_support::TIMEOUT,
        driver_support::TIMEOUT,
        output(&child, "listening on"),
    )
    .await
    .unwrap();
    wait_until_ready(
        &child,
        driver_support::TIMEOUT,
        driver_support::TIMEOUT,
        Condition::started(),
    )
    .await
    .unwrap();
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn http_readiness_requires_2xx() {
    let serve_status = |status: &'static str| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            use std::io::{Read, Write};
            for mut client in listener.incoming().flatten() {
                let _ = client.read(&mut [0; 1024]);
                let _ = client.write_all(
                    format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes(),
                );
            }
        });
        address
    };
    let fixture = fixture("http");
    let child = fixture.start("exec sleep 100").await;
    wait_until_ready(
        &child,
        driver_support::TIMEOUT,
        driver_support::TIMEOUT,
        http(serve_status("204 No Content"), "/healthz"),
    )
    .await
    .unwrap();
    let address = serve_status("503 Service Unavailable");
    let error = wait_until_ready(
        &child,
        Duration::from_millis(300),
        Duration::from_millis(300),
        http(address, "/healthz"),
    )
    .await
    .unwrap_err();
    let expected = format!(
        "`probe-1#1` was not ready within 300ms: expected GET http://{address}/healthz to return 2xx, \
         got status 503 Service Unavailable\nno output in {}",
        fixture.path().join("probe.log").display()
    );
    assert_eq!(error.to_string(), expected);
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn exit_before_ready_shows_status_and_output() {
    let fixture = fixture("died");
    let child = fixture.start("echo port 8081 is in use; exit 3").await;
    let error = wait_until_ready(
        &child,
        driver_support::TIMEOUT,
        driver_support::TIMEOUT,
        output(&child, "ready"),
    )
    .await
    .unwrap_err();
    assert_eq!(error.cause, Cause::Exited(ExitOutcome::Code(3)));
    let expected = format!(
        "`probe-1#1` exited with code 3 before it was ready: expected a line of output containing `ready`, got nothing\n\
         last lines of output ({}):\n  port 8081 is in use",
        fixture.path().join("probe.log").display()
    );
    assert_eq!(error.to_string(), expected);
    with_timeout(fixture.run.finish()).await;
}
