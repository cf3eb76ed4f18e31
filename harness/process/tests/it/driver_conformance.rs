//! Conformance tests that run against every driver.
//!
//! The container tests are reported as skipped if no container engine is available.

mod helper;

use std::io::Read as _;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::driver::ContainerSettings;
use rehearsal_process::container::Engine;
use rehearsal_process::readiness::{output, wait_until_ready};
use rehearsal_process::testing::is_engine_missing;
use rehearsal_process::{
    Child, Descendant, DescendantError, Driver, DriverContext, DriverKind, ExitOutcome, Logs,
    Placement, ProcessSpec, ProcessState, RunGuard, Signal, SignalError, StartError, procfs,
};
use test_support::needs;

use self::helper::ping;
use crate::driver_support::{self, begin_run, finish_cleanly, with_timeout};

struct Fixture {
    kind: DriverKind,
    run: RunGuard,
    driver: Arc<dyn Driver>,
    directory: tempfile::TempDir,
}

impl Fixture {
    async fn new(kind: DriverKind, label: &str) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let run = begin_run(&directory.path().join("state"), &format!("{kind}-{label}"));
        let mut engine = None;
        if kind.needs_engine {
            engine = needs::skip_without_engine(
                Engine::connect(run.registry()).await,
                is_engine_missing,
            );
            if engine.is_none() {
                run.finish().await;
                return None;
            }
        }
        let context = DriverContext {
            registry: run.registry(),
            engine: engine.as_ref(),
            settings: &[],
            progress: &|_| {},
        };
        let driver = (kind.open)(context).await.unwrap();
        Some(Self {
            kind,
            run,
            driver,
            directory,
        })
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn shell(&self, name: &str, script: &str) -> ProcessSpec {
        ProcessSpec {
            name: name.to_owned(),
            logs: Logs::combined(self.path().join(format!("{name}.log"))),
            ..crate::driver_support::shell(script, self.path())
        }
    }

    async fn start(&self, placement: &Arc<dyn Placement>, name: &str, script: &str) -> Child {
        let start = self.shell(name, script);
        with_timeout(placement.start(start, &ContainerSettings::default()))
            .await
            .unwrap()
    }

    /// Ends the run and asserts that nothing was left to clean up.
    async fn finish(self) {
        finish_cleanly(&*self.driver, self.run).await;
    }
}

/// Generates one test per driver for each named function.
macro_rules! conformance {
    ($($name:ident)*) => {
        mod processes {
            $(#[tokio::test(flavor = "multi_thread")]
            async fn $name() {
                let fixture = super::Fixture::new(super::DriverKind::PROCESSES, &stringify!($name).replace('_', "-")).await;
                super::$name(fixture.unwrap()).await;
            })*
        }
        mod containers {
            $(#[tokio::test(flavor = "multi_thread")]
            async fn $name() {
                if let Some(fixture) = super::Fixture::new(super::DriverKind::CONTAINERS, &stringify!($name).replace('_', "-")).await {
                    super::$name(fixture).await;
                }
            })*
        }
    };
}

conformance! {
    exit_codes
    kills
    descendants
    children
    suspension
    graceful_stops
    restarts
    failed_starts
    handles
    environments
    proxies
    ports
    memory
}

/// A process that exceeds its memory limit dies. A process within the limit is unaffected.
async fn memory(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let script = |doublings: u32| {
        format!(
            "text=x; left={doublings}; \
             while [ $left -gt 0 ]; do text=$text$text; left=$((left - 1)); done; exit 7"
        )
    };
    for (name, doublings, should_die) in [("modest-1#1", 16, false), ("greedy-1#1", 27, true)] {
        let spec = ProcessSpec {
            memory: Some(32 << 20),
            ..fixture.shell(name, &script(doublings))
        };
        let child = with_timeout(placement.start(spec, &ContainerSettings::default()))
            .await
            .unwrap();
        let outcome = with_timeout(child.exited()).await;
        assert_eq!(
            outcome != ExitOutcome::Code(7),
            should_die,
            "{name} {outcome}"
        );
    }
    let child = fixture.start(&placement, "free-1#1", &script(26)).await;
    assert_eq!(with_timeout(child.exited()).await, ExitOutcome::Code(7));
    drop(placement);
    fixture.finish().await;
}

/// Every task that waits for a process receives the exit code. By then, all of the process's output
/// is in its log.
async fn exit_codes(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let child = fixture
        .start(
            &placement,
            "probe-1#1",
            "echo stdout; echo stderr >&2; exit 7",
        )
        .await;
    let both = futures::future::join(child.exited(), child.clone().exited());
    assert_eq!(
        with_timeout(both).await,
        (ExitOutcome::Code(7), ExitOutcome::Code(7))
    );
    assert_eq!(child.state(), ProcessState::Exited(ExitOutcome::Code(7)));
    let mut lines = child.logs().last_lines(10);
    lines.sort();
    assert_eq!(lines, ["stderr", "stdout"]);
    drop(placement);
    fixture.finish().await;
}

/// A killed process is reported as terminated by SIGKILL. Sending it another signal fails.
async fn kills(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let script = "sleep 1000 & echo started; wait";
    let child = fixture.start(&placement, "probe-1#1", script).await;
    with_timeout(child.logs().line_containing("started"))
        .await
        .unwrap();
    child.signal(Signal::SIGKILL).unwrap();
    assert!(
        with_timeout(child.exited())
            .await
            .is_signal(Signal::SIGKILL)
    );
    let error = child.signal(Signal::SIGTERM).unwrap_err();
    assert!(matches!(error, SignalError::Exited { .. }), "{error}");
    drop(placement);
    fixture.finish().await;
}

/// By the time that a process's exit is reported, all of its descendants are dead, including
/// orphaned ones.
async fn descendants(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let suffix = fixture.kind.name.len();
    let seconds = format!("98765.{}{suffix}", std::process::id());
    let script = format!("(sleep {seconds} &); echo started; sleep 1000");
    let child = fixture.start(&placement, "probe-1#1", &script).await;
    with_timeout(child.logs().line_containing("started"))
        .await
        .unwrap();
    let alive = || {
        procfs::processes()
            .into_iter()
            .filter(|(_, stat)| !stat.is_dead())
            .filter_map(|(pid, _)| std::fs::read(format!("/proc/{pid}/cmdline")).ok())
            .any(|line| line == format!("sleep\0{seconds}\0").as_bytes())
    };
    with_timeout(async {
        while !alive() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    child.signal(Signal::SIGKILL).unwrap();
    with_timeout(child.exited()).await;
    assert!(!alive());
    drop(placement);
    fixture.finish().await;
}

/// The driver reports when a process is suspended (SIGSTOP) or resumed (SIGCONT). It can also kill
/// a suspended process.
async fn suspension(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let script = "while :; do echo tick; sleep 0.01; done";
    let child = fixture.start(&placement, "probe-1#1", script).await;
    with_timeout(child.logs().line_containing("tick"))
        .await
        .unwrap();
    for _ in 0..2 {
        child.signal(Signal::SIGSTOP).unwrap();
        assert!(with_timeout(child.stopped()).await);
        assert_eq!(child.state(), ProcessState::Stopped);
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
    drop(placement);
    fixture.finish().await;
}

/// Stopping a process sends it SIGTERM. A process that ignores the signal is killed after the grace
/// period.
async fn graceful_stops(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let script = "trap 'echo bye; exit 0' TERM; echo set; while :; do sleep 0.01; done";
    let cooperative = fixture.start(&placement, "probe-1#1", script).await;
    with_timeout(cooperative.logs().line_containing("set"))
        .await
        .unwrap();
    let outcome = with_timeout(cooperative.stop(Duration::from_secs(10))).await;
    assert_eq!(outcome, ExitOutcome::Code(0));
    assert_eq!(cooperative.logs().last_lines(1), ["bye"]);
    let script = "trap '' TERM; echo set; while :; do sleep 0.01; done";
    let ignoring = fixture.start(&placement, "probe-1#2", script).await;
    with_timeout(ignoring.logs().line_containing("set"))
        .await
        .unwrap();
    let outcome = with_timeout(ignoring.stop(Duration::from_millis(50))).await;
    assert!(outcome.is_signal(Signal::SIGKILL), "{outcome}");
    drop(placement);
    fixture.finish().await;
}

/// A restarted process can reuse its `Placement` and its log file.
async fn restarts(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let log = Logs::combined(fixture.path().join("all.log"));
    for number in 1..=3 {
        let mut spec = fixture.shell(
            &format!("probe-1#{number}"),
            "echo up $NUMBER; exec sleep 1000",
        );
        spec.environment
            .insert("NUMBER".into(), number.to_string().into());
        spec.logs = log.clone();
        let child = with_timeout(placement.start(spec, &ContainerSettings::default()))
            .await
            .unwrap();
        let expected = format!("up {number}");
        with_timeout(wait_until_ready(
            &child,
            driver_support::TIMEOUT,
            driver_support::TIMEOUT,
            output(&child, &expected),
        ))
        .await
        .unwrap();
        child.signal(Signal::SIGKILL).unwrap();
        with_timeout(child.exited()).await;
    }
    assert_eq!(log.last_lines(10), ["up 1", "up 2", "up 3"]);
    drop(placement);
    fixture.finish().await;
}

/// If the program does not exist, the error names the process, and there is nothing to clean up.
async fn failed_starts(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    for program in ["target/debug/no-such-worker", "no-such-worker"] {
        let mut spec = fixture.shell("probe-1#1", "");
        spec.program = program.into();
        let error = with_timeout(placement.start(spec, &ContainerSettings::default()))
            .await
            .unwrap_err();
        assert!(
            matches!(error, StartError::Launch { .. } | StartError::Engine { .. }),
            "{error:?}"
        );
        let message = error.to_string();
        assert!(
            message.contains("probe-1#1") && message.contains("no-such-worker"),
            "{message}"
        );
    }
    drop(placement);
    fixture.finish().await;
}

/// Dropping the last `Child` handle of a process kills the process.
async fn handles(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let child = fixture
        .start(&placement, "probe-1#1", "exec sleep 1000")
        .await;
    let exited = child.exited();
    drop(child);
    assert!(with_timeout(exited).await.is_signal(Signal::SIGKILL));
    drop(placement);
    fixture.finish().await;
}

/// A process gets its configured environment variables and the run ID. It does not inherit proxy
/// settings or other unrelated variables from the harness.
async fn environments(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let script =
        "echo listen=$LISTEN run=$REHEARSE_RUN_ID proxy=$HTTP_PROXY$http_proxy cargo=$CARGO";
    let mut spec = fixture.shell("probe-1#1", script);
    spec.environment
        .insert("LISTEN".into(), "127.0.0.1:1".into());
    let child = with_timeout(placement.start(spec, &ContainerSettings::default()))
        .await
        .unwrap();
    with_timeout(child.exited()).await;
    let expected = format!("listen=127.0.0.1:1 run={} proxy= cargo=", fixture.run.id());
    assert_eq!(child.logs().last_lines(1), [expected]);
    drop(placement);
    fixture.finish().await;
}

/// A process can reach a listener in the harness, and the connection closes when the process is
/// killed.
async fn proxies(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let listener = TcpListener::bind((fixture.driver.host_address(), 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let child = fixture
        .start_helper(&placement, "probe-1#1", &["connect", &address.to_string()])
        .await;
    let accepted = tokio::task::spawn_blocking(move || listener.accept().unwrap());
    let (mut connection, _) = with_timeout(accepted).await.unwrap();
    connection
        .set_read_timeout(Some(driver_support::TIMEOUT))
        .unwrap();
    let mut greeting = [0; 5];
    connection.read_exact(&mut greeting).unwrap();
    assert_eq!(&greeting, b"hello");
    child.signal(Signal::SIGKILL).unwrap();
    with_timeout(child.exited()).await;
    let end = connection.read(&mut [0; 1]);
    assert!(
        matches!(end, Ok(0))
            || end.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionReset)
    );
    drop(placement);
    fixture.finish().await;
}

/// A process that listens on its assigned port is reachable. It keeps its IP address after a
/// restart.
async fn ports(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let mut addresses = Vec::new();
    for number in 1..=2 {
        let port = placement.port().unwrap();
        let name = format!("probe-1#{number}");
        let child = fixture
            .start_helper(&placement, &name, &["serve", &port.listen.to_string()])
            .await;
        with_timeout(wait_until_ready(
            &child,
            driver_support::TIMEOUT,
            driver_support::TIMEOUT,
            output(&child, "serving"),
        ))
        .await
        .unwrap();
        assert_eq!(ping(port.connect), "ping");
        addresses.push(port.connect.ip());
        child.signal(Signal::SIGKILL).unwrap();
        with_timeout(child.exited()).await;
    }
    assert_eq!(addresses[0], addresses[1]);
    drop(placement);
    fixture.finish().await;
}

/// The harness can find the child process that owns a connection and kill only that child. If the
/// parent owns the connection, the search returns an error.
async fn children(fixture: Fixture) {
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let listener = tokio::net::TcpListener::bind((fixture.driver.host_address(), 0));
    let listener = listener.await.unwrap();
    let to = listener.local_addr().unwrap();
    let command = ["pool", &to.to_string()];
    let parent = fixture.start_helper(&placement, "pool-1#1", &command).await;
    let (_parent_connection, parent_address) = with_timeout(listener.accept()).await.unwrap();
    let (_first, first_address) = with_timeout(listener.accept()).await.unwrap();
    let (_second, second_address) = with_timeout(listener.accept()).await.unwrap();
    let find_owner = |from| Descendant::find_by_connection(&parent, (from, to));
    assert_eq!(
        find_owner(parent_address).unwrap_err(),
        DescendantError::Parent
    );
    let first = find_owner(first_address).unwrap();
    assert_eq!(first.connections, [(first_address, to)].into());
    first.kill().unwrap();
    assert!(procfs::stat(first.pid).is_none_or(|stat| stat.is_dead()));
    assert_eq!(
        find_owner(first_address).unwrap_err(),
        DescendantError::NotFound
    );
    assert_ne!(find_owner(second_address).unwrap().pid, first.pid);
    assert_eq!(parent.state(), ProcessState::Running);
    with_timeout(parent.kill()).await;
    drop(placement);
    fixture.finish().await;
}

impl Fixture {
    /// Starts this test executable as a helper process. See [`helper`].
    async fn start_helper(
        &self,
        placement: &Arc<dyn Placement>,
        name: &str,
        command: &[&str],
    ) -> Child {
        let mut spec = self.shell(name, "");
        spec.program = std::env::current_exe().unwrap();
        spec.arguments = [
            "--exact",
            "driver_conformance::helper::helper_process",
            "--ignored",
            "--nocapture",
        ]
        .map(Into::into)
        .to_vec();
        spec.environment
            .insert("HELPER_COMMAND".into(), command.join(" ").into());
        with_timeout(placement.start(spec, &ContainerSettings::default()))
            .await
            .unwrap()
    }
}
