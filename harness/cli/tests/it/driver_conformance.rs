//! Conformance tests that run against every driver.
//!
//! The container tests are reported as skipped if no container engine is available.

mod role;

use std::io::Read as _;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::driver::Room;
use rehearsal_process::container::Engine;
use rehearsal_process::readiness::{output, ready};
use rehearsal_process::{
    Child, Driver, DriverKind, ExitOutcome, Logs, Offspring, OffspringError, Opening, Placement,
    ProcessState, RunGuard, Signal, SignalError, Start, StartError, procfs,
};

use self::role::ask;
use crate::driver_support::{self, begin, end_orderly, within};
use crate::needs;

struct Fixture {
    kind: DriverKind,
    run: RunGuard,
    driver: Arc<dyn Driver>,
    directory: tempfile::TempDir,
}

impl Fixture {
    async fn new(kind: DriverKind, label: &str) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let run = begin(&directory.path().join("state"), &format!("{kind}-{label}"));
        let mut engine = None;
        if kind.needs_engine {
            engine = needs::of_engine(Engine::connect(run.registry()).await);
            if engine.is_none() {
                run.finish().await;
                return None;
            }
        }
        let opening = Opening {
            registry: run.registry(),
            engine: engine.as_ref(),
            rooms: &[],
            tell: &|_| {},
        };
        let driver = (kind.open)(opening).await.unwrap();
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

    fn shell(&self, name: &str, script: &str) -> Start {
        Start {
            name: name.to_owned(),
            logs: Logs::together(self.path().join(format!("{name}.log"))),
            ..crate::driver_support::shell(script, self.path())
        }
    }

    async fn start(&self, placement: &Arc<dyn Placement>, name: &str, script: &str) -> Child {
        let start = self.shell(name, script);
        within(placement.start(start, &Room::default()))
            .await
            .unwrap()
    }

    /// Ends the run and asserts that nothing was left to clean up.
    async fn end(self) {
        end_orderly(&*self.driver, self.run).await;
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
    let placement = within(fixture.driver.placement()).await.unwrap();
    let script = |doublings: u32| {
        format!(
            "text=x; left={doublings}; \
             while [ $left -gt 0 ]; do text=$text$text; left=$((left - 1)); done; exit 7"
        )
    };
    for (name, doublings, dies) in [("modest-1#1", 16, false), ("greedy-1#1", 27, true)] {
        let start = Start {
            memory: Some(32 << 20),
            ..fixture.shell(name, &script(doublings))
        };
        let child = within(placement.start(start, &Room::default()))
            .await
            .unwrap();
        let outcome = within(child.exited()).await;
        assert_eq!(outcome != ExitOutcome::Code(7), dies, "{name} {outcome}");
    }
    let child = fixture.start(&placement, "free-1#1", &script(26)).await;
    assert_eq!(within(child.exited()).await, ExitOutcome::Code(7));
    drop(placement);
    fixture.end().await;
}

/// Every waiter gets the exit code, and the output is complete by then.
async fn exit_codes(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let child = fixture
        .start(
            &placement,
            "probe-1#1",
            "echo stdout; echo stderr >&2; exit 7",
        )
        .await;
    let both = futures::future::join(child.exited(), child.clone().exited());
    assert_eq!(
        within(both).await,
        (ExitOutcome::Code(7), ExitOutcome::Code(7))
    );
    assert_eq!(child.state(), ProcessState::Exited(ExitOutcome::Code(7)));
    let mut lines = child.logs().last_lines(10);
    lines.sort();
    assert_eq!(lines, ["stderr", "stdout"]);
    drop(placement);
    fixture.end().await;
}

/// A kill is reported as SIGKILL, and later signals fail.
async fn kills(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let script = "sleep 1000 & echo started; wait";
    let child = fixture.start(&placement, "probe-1#1", script).await;
    within(child.logs().line_containing("started"))
        .await
        .unwrap();
    child.signal(Signal::SIGKILL).unwrap();
    assert!(within(child.exited()).await.is_signal(Signal::SIGKILL));
    let refused = child.signal(Signal::SIGTERM).unwrap_err();
    assert!(matches!(refused, SignalError::Gone { .. }), "{refused}");
    drop(placement);
    fixture.end().await;
}

/// Orphaned descendants are dead by the time the exit is reported.
async fn descendants(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let kind = fixture.kind.name.len();
    let length = format!("98765.{}{kind}", std::process::id());
    let script = format!("(sleep {length} &); echo started; sleep 1000");
    let child = fixture.start(&placement, "probe-1#1", &script).await;
    within(child.logs().line_containing("started"))
        .await
        .unwrap();
    let alive = || {
        procfs::processes()
            .into_iter()
            .filter(|(_, stat)| !stat.is_dead())
            .filter_map(|(pid, _)| std::fs::read(format!("/proc/{pid}/cmdline")).ok())
            .any(|line| line == format!("sleep\0{length}\0").as_bytes())
    };
    within(async {
        while !alive() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    child.signal(Signal::SIGKILL).unwrap();
    within(child.exited()).await;
    assert!(!alive());
    drop(placement);
    fixture.end().await;
}

/// SIGSTOP and SIGCONT are observed, and a suspended process can be killed.
async fn suspension(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let script = "while :; do echo tick; sleep 0.01; done";
    let child = fixture.start(&placement, "probe-1#1", script).await;
    within(child.logs().line_containing("tick")).await.unwrap();
    for _ in 0..2 {
        child.signal(Signal::SIGSTOP).unwrap();
        assert!(within(child.stopped()).await);
        assert_eq!(child.state(), ProcessState::Stopped);
        child.signal(Signal::SIGCONT).unwrap();
        assert!(within(child.running()).await);
    }
    child.signal(Signal::SIGSTOP).unwrap();
    assert!(within(child.stopped()).await);
    assert!(within(child.kill()).await.is_signal(Signal::SIGKILL));
    assert!(
        !within(child.stopped()).await,
        "a dead process should not count as suspended"
    );
    drop(placement);
    fixture.end().await;
}

/// SIGTERM reaches the process. A process that ignores it is killed after the grace period.
async fn graceful_stops(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let script = "trap 'echo bye; exit 0' TERM; echo set; while :; do sleep 0.01; done";
    let obeying = fixture.start(&placement, "probe-1#1", script).await;
    within(obeying.logs().line_containing("set")).await.unwrap();
    let outcome = within(obeying.stop(Duration::from_secs(10))).await;
    assert_eq!(outcome, ExitOutcome::Code(0));
    assert_eq!(obeying.logs().last_lines(1), ["bye"]);
    let script = "trap '' TERM; echo set; while :; do sleep 0.01; done";
    let ignoring = fixture.start(&placement, "probe-1#2", script).await;
    within(ignoring.logs().line_containing("set"))
        .await
        .unwrap();
    let outcome = within(ignoring.stop(Duration::from_millis(50))).await;
    assert!(outcome.is_signal(Signal::SIGKILL), "{outcome}");
    drop(placement);
    fixture.end().await;
}

/// Successive incarnations can share a placement and a log.
async fn restarts(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let log = Logs::together(fixture.path().join("all.log"));
    for number in 1..=3 {
        let mut start = fixture.shell(
            &format!("probe-1#{number}"),
            "echo up $NUMBER; exec sleep 1000",
        );
        start
            .environment
            .insert("NUMBER".into(), number.to_string().into());
        start.logs = log.clone();
        let child = within(placement.start(start, &Room::default()))
            .await
            .unwrap();
        let expected = format!("up {number}");
        within(ready(
            &child,
            driver_support::LIMIT,
            driver_support::LIMIT,
            output(&child, &expected),
        ))
        .await
        .unwrap();
        child.signal(Signal::SIGKILL).unwrap();
        within(child.exited()).await;
    }
    assert_eq!(log.last_lines(10), ["up 1", "up 2", "up 3"]);
    drop(placement);
    fixture.end().await;
}

/// A missing program gives an error that names the process, and leaves nothing behind.
async fn failed_starts(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    for program in ["target/debug/no-such-worker", "no-such-worker"] {
        let mut start = fixture.shell("probe-1#1", "");
        start.program = program.into();
        let error = within(placement.start(start, &Room::default()))
            .await
            .unwrap_err();
        assert!(
            matches!(error, StartError::Launch { .. } | StartError::Engine { .. }),
            "{error:?}"
        );
        let said = error.to_string();
        assert!(
            said.contains("probe-1#1") && said.contains("no-such-worker"),
            "{said}"
        );
    }
    drop(placement);
    fixture.end().await;
}

/// Dropping the last handle kills the process.
async fn handles(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let child = fixture
        .start(&placement, "probe-1#1", "exec sleep 1000")
        .await;
    let exited = child.exited();
    drop(child);
    assert!(within(exited).await.is_signal(Signal::SIGKILL));
    drop(placement);
    fixture.end().await;
}

/// A process gets its configured variables and the run ID, but no proxy settings or unrelated
/// variables of the harness.
async fn environments(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let script =
        "echo listen=$LISTEN run=$REHEARSE_RUN_ID proxy=$HTTP_PROXY$http_proxy cargo=$CARGO";
    let mut start = fixture.shell("probe-1#1", script);
    start
        .environment
        .insert("LISTEN".into(), "127.0.0.1:1".into());
    let child = within(placement.start(start, &Room::default()))
        .await
        .unwrap();
    within(child.exited()).await;
    let expected = format!("listen=127.0.0.1:1 run={} proxy= cargo=", fixture.run.id());
    assert_eq!(child.logs().last_lines(1), [expected]);
    drop(placement);
    fixture.end().await;
}

/// A process can reach a listener in the harness, and the connection closes when the process is
/// killed.
async fn proxies(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let listener = TcpListener::bind((fixture.driver.near_side(), 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let child = fixture
        .program(&placement, "probe-1#1", &["connect", &address.to_string()])
        .await;
    let accepted = tokio::task::spawn_blocking(move || listener.accept().unwrap());
    let (mut connection, _) = within(accepted).await.unwrap();
    connection
        .set_read_timeout(Some(driver_support::LIMIT))
        .unwrap();
    let mut greeting = [0; 5];
    connection.read_exact(&mut greeting).unwrap();
    assert_eq!(&greeting, b"hello");
    child.signal(Signal::SIGKILL).unwrap();
    within(child.exited()).await;
    let end = connection.read(&mut [0; 1]);
    assert!(
        matches!(end, Ok(0))
            || end.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionReset)
    );
    drop(placement);
    fixture.end().await;
}

/// A process that listens on its assigned port is reachable, at the same IP address after a
/// restart.
async fn ports(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let mut addresses = Vec::new();
    for number in 1..=2 {
        let port = placement.port().unwrap();
        let name = format!("probe-1#{number}");
        let child = fixture
            .program(&placement, &name, &["serve", &port.listen.to_string()])
            .await;
        within(ready(
            &child,
            driver_support::LIMIT,
            driver_support::LIMIT,
            output(&child, "serving"),
        ))
        .await
        .unwrap();
        assert_eq!(ask(port.reached), "ping");
        addresses.push(port.reached.ip());
        child.signal(Signal::SIGKILL).unwrap();
        within(child.exited()).await;
    }
    assert_eq!(addresses[0], addresses[1]);
    drop(placement);
    fixture.end().await;
}

/// The child that owns a connection can be killed on its own. The parent is never mistaken for a
/// child.
async fn children(fixture: Fixture) {
    let placement = within(fixture.driver.placement()).await.unwrap();
    let listener = tokio::net::TcpListener::bind((fixture.driver.near_side(), 0));
    let listener = listener.await.unwrap();
    let to = listener.local_addr().unwrap();
    let words = ["pool", &to.to_string()];
    let parent = fixture.program(&placement, "pool-1#1", &words).await;
    let (_own, of_parent) = within(listener.accept()).await.unwrap();
    let (_first, of_first) = within(listener.accept()).await.unwrap();
    let (_second, of_second) = within(listener.accept()).await.unwrap();
    let holding = |from| Offspring::holding(&parent, (from, to));
    assert_eq!(holding(of_parent).unwrap_err(), OffspringError::Parent);
    let first = holding(of_first).unwrap();
    assert_eq!(first.connections, [(of_first, to)].into());
    first.kill().unwrap();
    assert!(procfs::stat(first.pid).is_none_or(|stat| stat.is_dead()));
    assert_eq!(holding(of_first).unwrap_err(), OffspringError::Unseen);
    assert_ne!(holding(of_second).unwrap().pid, first.pid);
    assert_eq!(parent.state(), ProcessState::Running);
    within(parent.kill()).await;
    drop(placement);
    fixture.end().await;
}

impl Fixture {
    /// Starts this test executable as a helper process. See [`helper`].
    async fn program(&self, placement: &Arc<dyn Placement>, name: &str, words: &[&str]) -> Child {
        let mut start = self.shell(name, "");
        start.program = std::env::current_exe().unwrap();
        start.arguments = [
            "--exact",
            "driver_conformance::helper::helper_process",
            "--ignored",
            "--nocapture",
        ]
        .map(Into::into)
        .to_vec();
        start
            .environment
            .insert("HELPER_COMMAND".into(), words.join(" ").into());
        within(placement.start(start, &Room::default()))
            .await
            .unwrap()
    }
}
