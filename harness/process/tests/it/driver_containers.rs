//! Tests behavior that is specific to the container driver. Skipped without Docker.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::signal::kill;
use nix::unistd::Pid;
use rehearsal_containment::{Event, Machine, Routes, Scope, Table, Target};
use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::endpoint::Endpoint;
use rehearsal_process::container::{
    ContainerOptions, Containers, DependencyContainer, Engine, Image,
};
use rehearsal_process::testing::is_engine_missing;
use rehearsal_process::{
    Child, Driver as _, Logs, Placement, ProcessSpec, RunGuard, Signal, Variables, admission, sweep,
};
use test_support::needs;

use crate::driver_support::{TIMEOUT, begin_run, finish_cleanly, shell, with_timeout};

struct Fixture {
    run: RunGuard,
    engine: Engine,
    driver: Containers,
    directory: tempfile::TempDir,
}

async fn fixture(label: &str) -> Option<Fixture> {
    let directory = tempfile::tempdir().unwrap();
    let run = begin_run(&directory.path().join("state"), label);
    let Some(engine) =
        needs::skip_without_engine(Engine::connect(run.registry()).await, is_engine_missing)
    else {
        run.finish().await;
        return None;
    };
    Some(Fixture {
        driver: Containers::open(&engine, &[], &|_| {}).await.unwrap(),
        run,
        engine,
        directory,
    })
}

impl Fixture {
    async fn shell(
        &self,
        placement: &Arc<dyn Placement>,
        settings: &ContainerSettings,
        script: &str,
    ) -> Child {
        let spec = shell(script, self.directory.path());
        with_timeout(placement.start(spec, settings)).await.unwrap()
    }

    /// Starts this test executable in a container, where it runs [`helper_process`].
    async fn start_helper(&self, placement: &Arc<dyn Placement>, command: &str) -> Child {
        self.start_with_routes(placement, command, None).await
    }

    async fn start_with_routes(
        &self,
        placement: &Arc<dyn Placement>,
        command: &str,
        routes: Option<Routes>,
    ) -> Child {
        let spec = ProcessSpec {
            routes,
            program: std::env::current_exe().unwrap(),
            arguments: [
                "--exact",
                "driver_containers::helper_process",
                "--ignored",
                "--nocapture",
            ]
            .map(Into::into)
            .to_vec(),
            environment: Variables::from([("HELPER_COMMAND".into(), command.into())]),
            ..shell("", self.directory.path())
        };
        with_timeout(placement.start(spec, &ContainerSettings::default()))
            .await
            .unwrap()
    }

    async fn finish(self) {
        finish_cleanly(&self.driver, self.run).await;
    }
}

/// Runs the command in the `HELPER_COMMAND` environment variable. `echo ADDRESS` connects to the
/// address and sends back every byte that it receives. `try ADDRESS...` prints whether each address
/// accepts a connection. `reach ADDRESS...` does that as another user, for names and Unix sockets too.
#[test]
#[ignore = "helper process for other tests"]
fn helper_process() {
    let command = std::env::var("HELPER_COMMAND").unwrap_or_default();
    let mut words = command.split(' ');
    match words.next() {
        Some("echo") => {
            let mut connection = TcpStream::connect(words.next().unwrap()).unwrap();
            let mut byte = [0; 1];
            while connection.read_exact(&mut byte).is_ok() {
                connection.write_all(&byte).unwrap();
            }
        }
        Some("try") => {
            for address in words {
                let address: SocketAddr = address.parse().unwrap();
                let result = TcpStream::connect_timeout(&address, Duration::from_millis(300));
                println!("\nconnected {address} {}", result.is_ok());
            }
        }
        Some("reach") => {
            let _own = TcpListener::bind("0.0.0.0:80").unwrap();
            nix::unistd::setuid(1234.into()).unwrap();
            for address in words {
                let is_connected = if address.starts_with('/') {
                    UnixStream::connect(address).is_ok()
                } else {
                    TcpStream::connect(address).is_ok()
                };
                println!("\nconnected {address} {is_connected}");
            }
        }
        _ => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_survives_partition() {
    let Some(fixture) = fixture("partition").await else {
        return;
    };
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let listener = TcpListener::bind((fixture.driver.host_address(), 0)).unwrap();
    let command = format!("echo {}", listener.local_addr().unwrap());
    let child = fixture.start_helper(&placement, &command).await;
    let accepted = tokio::task::spawn_blocking(move || listener.accept().unwrap());
    let (mut connection, peer) = with_timeout(accepted).await.unwrap();
    let echoed = |connection: &mut TcpStream, limit| {
        connection.set_read_timeout(Some(limit)).unwrap();
        let mut byte = [0; 1];
        connection.read_exact(&mut byte).map(|()| byte[0])
    };
    connection.write_all(b"1").unwrap();
    assert_eq!(echoed(&mut connection, TIMEOUT).unwrap(), b'1');

    with_timeout(placement.partition()).await.unwrap();
    connection.write_all(b"2").unwrap();
    let error = echoed(&mut connection, Duration::from_millis(300)).unwrap_err();
    assert!(
        matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        "{error}"
    );

    with_timeout(placement.heal()).await.unwrap();
    assert_eq!(echoed(&mut connection, TIMEOUT).unwrap(), b'2');
    assert_eq!(connection.peer_addr().unwrap(), peer);
    child.signal(Signal::SIGKILL).unwrap();
    with_timeout(child.exited()).await;
    drop(placement);
    fixture.finish().await;
}

/// Blocking requests to Docker must run on a separate Tokio runtime. Otherwise this test would
/// deadlock, because the test's own runtime has only one thread.
#[tokio::test]
async fn immediate_exit_does_not_block() {
    let Some(fixture) = fixture("immediate-exit").await else {
        return;
    };
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    for _ in 0..4 {
        let child = fixture
            .shell(&placement, &ContainerSettings::default(), "exit 0")
            .await;
        let _ = child.signal(Signal::SIGKILL);
        with_timeout(child.exited()).await;
    }
    drop(placement);
    fixture.finish().await;
}

/// When many containers join and leave a network at once, Docker can lose count of how many are
/// still attached. Docker then refuses to remove the network.
#[tokio::test(flavor = "multi_thread")]
async fn removes_network_after_concurrent_use() {
    const CONCURRENCY: usize = 8;
    const ITERATIONS: usize = 2;
    let Some(fixture) = fixture("network-churn").await else {
        return;
    };
    let churn = async |_| {
        for _ in 0..ITERATIONS {
            let placement = with_timeout(fixture.driver.placement()).await.unwrap();
            // The driver never reuses a container that has been partitioned from the network. This
            // forces each iteration to create a new container.
            with_timeout(placement.partition()).await.unwrap();
            with_timeout(placement.heal()).await.unwrap();
        }
    };
    futures::future::join_all((0..CONCURRENCY).map(churn)).await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_can_reach_only_proxies() {
    let Some(fixture) = fixture("isolation").await else {
        return;
    };
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let proxy = TcpListener::bind((fixture.driver.host_address(), 0))
        .unwrap()
        .local_addr()
        .unwrap();
    let proxy = TcpListener::bind(proxy).unwrap();
    let loopback = TcpListener::bind("127.0.0.1:0").unwrap();
    let dependency = start_postgres(&fixture, "isolated").await;
    let targets = [
        (proxy.local_addr().unwrap(), true),
        (loopback.local_addr().unwrap(), false),
        (dependency.address(), false),
    ];
    let addresses: Vec<String> = targets
        .iter()
        .map(|(address, _)| address.to_string())
        .collect();
    let child = fixture
        .start_helper(&placement, &format!("try {}", addresses.join(" ")))
        .await;
    with_timeout(child.exited()).await;
    let lines = child.logs().last_lines(30);
    for (address, expected) in targets {
        let line = format!("connected {address} {expected}");
        assert!(lines.contains(&line), "no `{line}` in {lines:?}");
    }
    with_timeout(dependency.remove()).await;
    drop(placement);
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn container_follows_its_routes() {
    let Some(fixture) = fixture("routes").await else {
        return;
    };
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let container = placement.port().unwrap().connect.ip();
    let gateway = fixture.driver.host_address();
    let proxy = TcpListener::bind((gateway, 0)).unwrap();
    let real = TcpListener::bind((gateway, 0)).unwrap();
    let real_address = real.local_addr().unwrap().to_string();
    let own_address = format!("{container}:80");
    let declared = ["db:5432", "localhost:6379", "/run/mysqld.sock"];
    let own = [&own_address, "127.0.0.1:80"];
    let undeclared = [&real_address, "pay.example:443"];
    let parse = |address| Endpoint::parse(address).unwrap();
    let target = Target::Proxy(proxy.local_addr().unwrap());
    let scope = Scope::new(Arc::new(Machine::read()));
    let routes = scope.add(Table {
        entries: declared.map(|address| (parse(address), target)).into(),
        harness: gateway,
        is_isolated: true,
        ..Table::new("probe")
    });

    let addresses = [&declared[..], &own, &undeclared].concat();
    let command = format!("reach {}", addresses.join(" "));
    let child = fixture
        .start_with_routes(&placement, &command, Some(routes))
        .await;
    with_timeout(child.exited()).await;

    let lines = child.logs().last_lines(40);
    let events: Vec<_> = scope
        .reports()
        .into_iter()
        .map(|report| report.event)
        .collect();
    for address in addresses {
        let line = format!("connected {address} {}", !undeclared.contains(&address));
        assert!(
            lines.contains(&line),
            "no `{line}` in {lines:?}: {events:?}"
        );
    }
    let refusals = undeclared.map(|address| Event::Connect {
        address: parse(address),
        source_port: None,
    });
    assert_eq!(events[0], Event::Bind { port: 80 });
    assert_eq!(events[1..], refusals);
    // A partition would not affect a connection that the harness had made from the host.
    for address in declared {
        assert_eq!(proxy.accept().unwrap().1.ip(), container, "{address}");
    }
    real.set_nonblocking(true).unwrap();
    assert!(real.accept().is_err());
    drop(placement);
    fixture.finish().await;
}

/// An ordinary user needs the helper container. If we are one, the test above has used it already.
#[tokio::test(flavor = "multi_thread")]
async fn container_follows_its_routes_for_an_ordinary_user() {
    const USER: u32 = 65_534;
    if !nix::unistd::Uid::effective().is_root() {
        return;
    }
    let Some(fixture) = fixture("ordinary-user").await else {
        return;
    };
    let socket = fixture.engine.host().trim_start_matches("unix://");
    // The user may be unable to reach the build directory.
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("test");
    // If we wrote the file, another test's child could inherit it, and `exec` would fail with ETXTBSY.
    let copied = Command::new("cp")
        .arg(std::env::current_exe().unwrap())
        .arg(&program)
        .status();
    assert!(copied.unwrap().success());
    chown(directory.path(), Some(USER), None).unwrap();
    let output = Command::new(program)
        .args(["--exact", "driver_containers::container_follows_its_routes"])
        .env("REHEARSE_REQUIRE", "docker")
        .env("HOME", directory.path())
        .current_dir(directory.path())
        .uid(USER)
        .gid(std::fs::metadata(socket).unwrap().gid())
        .output()
        .unwrap();
    fixture.finish().await;
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("ok. 1 passed"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_container_reaches_no_part_of_the_run() {
    let Some(fixture) = fixture("unrelated").await else {
        return;
    };
    let listener = tokio::net::TcpListener::bind((fixture.driver.host_address(), 0));
    let listener = listener.await.unwrap();
    let proxy = listener.local_addr().unwrap();
    let dependency = start_postgres(&fixture, "private").await;
    let server = dependency.address();
    let program = std::env::current_exe().unwrap();
    let stranger = Command::new("docker")
        .args(["run", "--rm", "--volume"])
        .arg(format!("{}:/test:ro", program.display()))
        .arg(format!("--env=HELPER_COMMAND=try {proxy} {server}"))
        .args([Image::Process.name(), "/test", "--ignored", "--nocapture"])
        .args(["--exact", "driver_containers::helper_process"])
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&stranger.stdout);
    let refused = format!("connected {server} false");
    assert!(printed.contains(&refused), "{stranger:?}");

    // The stranger's connection is first in the listener's queue.
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let child = fixture
        .start_helper(&placement, &format!("try {proxy}"))
        .await;
    let (_, peer) = with_timeout(admission::accept(&listener)).await.unwrap();
    assert_eq!(peer.ip(), placement.port().unwrap().connect.ip());
    let harness = TcpStream::connect(proxy).unwrap();
    let (_, peer) = with_timeout(admission::accept(&listener)).await.unwrap();
    assert_eq!(peer, harness.local_addr().unwrap());

    with_timeout(child.exited()).await;
    with_timeout(dependency.remove()).await;
    drop(placement);
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_process_over_memory_limit() {
    let Some(fixture) = fixture("memory").await else {
        return;
    };
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let settings = ContainerSettings {
        cpus: Some(0.5),
        ..ContainerSettings::default()
    };
    let script = "text=x; while :; do text=$text$text; done";
    let spec = ProcessSpec {
        memory: Some(16 << 20),
        ..shell(script, fixture.directory.path())
    };
    let child = with_timeout(placement.start(spec, &settings))
        .await
        .unwrap();
    let outcome = with_timeout(child.exited()).await;
    assert!(
        outcome.is_signal(Signal::SIGKILL),
        "{outcome}: {:?}",
        child.logs().last_lines(5)
    );
    drop(placement);
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_placement_has_its_own_address() {
    let Some(fixture) = fixture("placements").await else {
        return;
    };
    let one = with_timeout(fixture.driver.placement()).await.unwrap();
    let other = with_timeout(fixture.driver.placement()).await.unwrap();
    let first = one.port().unwrap();
    let second = one.port().unwrap();
    assert_eq!(first.connect.ip(), second.connect.ip());
    assert_ne!(
        first, second,
        "each start needs a new port, so that it cannot receive late packets for the previous one"
    );
    assert_ne!(first.connect.ip(), other.port().unwrap().connect.ip());
    drop((one, other));
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn suspends_kills_and_restarts_dependency() {
    let Some(fixture) = fixture("dependency").await else {
        return;
    };
    let dependency = start_postgres(&fixture, "database").await;
    let address = dependency.address();
    // Send an `SSLRequest`. A running server replies with `N`.
    let probe = move || {
        let mut connection = TcpStream::connect_timeout(&address, TIMEOUT)?;
        connection.set_read_timeout(Some(Duration::from_millis(500)))?;
        connection.write_all(&[0, 0, 0, 8, 4, 210, 22, 47])?;
        let mut reply = [0; 1];
        connection.read_exact(&mut reply)?;
        std::io::Result::Ok(reply[0])
    };
    assert_eq!(probe().unwrap(), b'N');
    with_timeout(dependency.pause()).await.unwrap();
    assert!(probe().is_err(), "a suspended server responded");
    dependency.unpause();
    assert_eq!(probe().unwrap(), b'N');
    with_timeout(dependency.kill()).await.unwrap();
    assert_eq!(probe().unwrap_err().kind(), ErrorKind::ConnectionRefused);
    with_timeout(dependency.restart(TIMEOUT)).await.unwrap();
    assert_eq!(probe().unwrap(), b'N');
    with_timeout(dependency.remove()).await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sweeps_leftovers_by_label() {
    let Some(fixture) = fixture("leftovers").await else {
        return;
    };
    let placement = with_timeout(fixture.driver.placement()).await.unwrap();
    let child = fixture
        .shell(&placement, &ContainerSettings::default(), "exec sleep 1000")
        .await;
    let dependency = start_postgres(&fixture, "forgotten").await;
    let run = fixture.run.id().to_string();
    // Finish the run without stopping its containers first.
    let swept = with_timeout(fixture.run.finish()).await;
    assert_eq!(swept.problems, [""; 0]);
    for kind in ["container", "network", "volume"] {
        let found = swept
            .killed
            .iter()
            .any(|resource| resource.starts_with(kind) && resource.contains(&run));
        assert!(found, "no {kind} of {run} in {:?}", swept.killed);
    }
    with_timeout(child.exited()).await;
    drop((placement, dependency));
    let report = sweep(&fixture.directory.path().join("state")).unwrap();
    assert_eq!((report.swept.len(), report.alive.len()), (0, 0));
}

/// Simulates a running harness that has started one process and one dependency, each in a
/// container. Panics when standard input is closed.
#[test]
#[ignore = "helper process for another test"]
fn fake_harness() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let Some(fixture) = fixture("mid-run").await else {
            return;
        };
        let placement = with_timeout(fixture.driver.placement()).await.unwrap();
        let _process = fixture
            .shell(&placement, &ContainerSettings::default(), "exec sleep 1000")
            .await;
        let _dependency = start_postgres(&fixture, "held").await;
        println!("started run {}", fixture.run.id());
        let mut input = Vec::new();
        std::io::stdin().read_to_end(&mut input).unwrap();
        panic!("simulated harness bug");
    });
}

/// Lists the IDs of a run's containers, networks and volumes.
fn docker_resources(run: &str) -> String {
    let label = format!("label=rehearsal.run={run}");
    let kinds: [&[&str]; 3] = [&["ps", "--all"], &["network", "ls"], &["volume", "ls"]];
    let lists = kinds.map(|kind| {
        let mut docker = Command::new("docker");
        let listed = docker.args(kind).args(["--quiet", "--filter", &label]);
        let output = listed.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    });
    lists.concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_harness_leaks_no_resources() {
    let Some(probe) = fixture("probe").await else {
        return;
    };
    probe.finish().await;
    for signal in [None, Some(Signal::SIGTERM), Some(Signal::SIGKILL)] {
        let mut harness = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "driver_containers::fake_harness"])
            .args(["--ignored", "--nocapture"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(harness.stdout.take().unwrap()).lines();
        let run = lines
            .find_map(|line| {
                line.unwrap()
                    .strip_prefix("started run ")
                    .map(str::to_owned)
            })
            .unwrap();
        assert!(
            docker_resources(&run).lines().count() >= 4,
            "{}",
            docker_resources(&run)
        );
        match signal {
            None => drop(harness.stdin.take()),
            Some(signal) => {
                kill(Pid::from_raw(harness.id().cast_signed()), signal).unwrap();
            }
        }
        assert!(!harness.wait().unwrap().success());
        let start = Instant::now();
        while !docker_resources(&run).is_empty() {
            assert!(
                start.elapsed() < TIMEOUT,
                "resources leaked after {signal:?}: {}",
                docker_resources(&run)
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

async fn start_postgres(fixture: &Fixture, name: &str) -> DependencyContainer {
    let options = ContainerOptions {
        files: Vec::new(),
        name: name.to_owned(),
        image: Image::Postgres,
        port: 5432,
        environment: BTreeMap::from([("POSTGRES_PASSWORD".to_owned(), "secret".to_owned())]),
        arguments: vec!["-c".to_owned(), "fsync=off".to_owned()],
        logs: Logs::combined(fixture.directory.path().join(format!("{name}.log"))),
    };
    let started = DependencyContainer::start(&fixture.engine, options, TIMEOUT, &|_| {});
    started.await.unwrap()
}
