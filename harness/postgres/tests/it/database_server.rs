//! The embedded PostgreSQL server: startup, crash recovery and cleanup.

#![allow(clippy::print_stderr, reason = "shows download progress")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use rehearsal_postgres::provider::{
    DatabaseError, PostgresServer, Search, ServerOptions, remove_templates,
};
use rehearsal_process::testing::{begin_run, current_env, wait_for_exit};
use rehearsal_process::{ExitOutcome, RunGuard, Signal, procfs};
use sqlx::{Connection, Executor, PgConnection, Row};
use test_support::wait::{TIMEOUT, with_timeout};
use test_support::wording::assert_wording;

struct Fixture {
    run: RunGuard,
    directory: tempfile::TempDir,
}

fn fixture(label: &str) -> Fixture {
    let directory = tempfile::tempdir().unwrap();
    // If the test runs as root, the server runs as another user and needs access to this directory.
    std::process::Command::new("chmod")
        .arg("755")
        .arg(directory.path())
        .status()
        .unwrap();
    Fixture {
        run: begin_run(&directory.path().join("state"), label),
        directory,
    }
}

impl Fixture {
    fn options(&self) -> ServerOptions {
        let search = Search::from_variables(&current_env());
        ServerOptions::new(search, self.directory.path().join("postgres.log"))
    }

    async fn start(&self) -> PostgresServer {
        self.try_start(self.options()).await.unwrap()
    }

    async fn try_start(&self, options: ServerOptions) -> Result<PostgresServer, DatabaseError> {
        with_timeout(PostgresServer::start(
            options,
            self.run.registry(),
            Arc::new(|line| eprintln!("{line}")),
        ))
        .await
    }
}

async fn connect(server: &PostgresServer, database: &str) -> PgConnection {
    with_timeout(PgConnection::connect(&server.url_for(database)))
        .await
        .unwrap()
}

async fn query_number(connection: &mut PgConnection, query: &'static str) -> i64 {
    with_timeout(sqlx::query(query).fetch_one(connection))
        .await
        .unwrap()
        .get(0)
}

#[tokio::test]
async fn removes_unused_template_and_recreates_it() {
    let fixture = fixture("cache");
    let base = fixture.directory.path().to_owned();
    assert_eq!(remove_templates(&base).unwrap(), Vec::<PathBuf>::new());
    let start = async || {
        let options = ServerOptions {
            base: base.clone(),
            ..fixture.options()
        };
        let server = fixture.try_start(options).await.unwrap();
        server.stop().await.unwrap();
    };
    start().await;
    let mut cache = base.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let cache = cache
        .find(|path| path.to_string_lossy().contains("rehearse-templates-"))
        .unwrap();
    let entries = || cache.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let lock = entries().find(|path| path.extension().is_some()).unwrap();
    std::fs::write(lock.with_extension("log"), "left by a killed initdb").unwrap();

    let reader = std::fs::File::open(&lock).unwrap();
    reader.lock_shared().unwrap();
    assert_eq!(remove_templates(&base).unwrap().len(), 0);
    assert_eq!(entries().count(), 3);
    reader.unlock().unwrap();

    let mut removed = remove_templates(&base).unwrap();
    removed.sort();
    assert_eq!(
        removed,
        [lock.with_extension(""), lock.with_extension("log")]
    );
    assert!(!cache.exists());
    start().await;
    assert!(lock.with_extension("").is_dir());
}

#[tokio::test]
async fn stop_with_open_session_leaves_nothing() {
    let fixture = fixture("session");
    let server = fixture.start().await;
    let mut session = connect(&server, "postgres").await;
    assert_eq!(query_number(&mut session, "select 1::int8").await, 1);
    assert!(server.version().major >= 15);
    server.stop().await.unwrap();
    let swept = with_timeout(fixture.run.finish()).await;
    assert_eq!(
        (
            swept.killed.len(),
            swept.removed.len(),
            swept.problems.len()
        ),
        (0, 0, 0),
        "{swept:?}"
    );
}

#[tokio::test]
async fn rejects_wrong_password() {
    let fixture = fixture("password");
    let server = fixture.start().await;
    let wrong = server
        .url_for("postgres")
        .replace(server.password(), "guess");
    let error = with_timeout(PgConnection::connect(&wrong))
        .await
        .unwrap_err();
    assert!(
        error.to_string().contains("password authentication failed"),
        "{error}"
    );
    assert!(!format!("{server:?}").contains(server.password()));
    server.stop().await.unwrap();
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn acknowledged_commits_survive_kill_and_restart() {
    let fixture = fixture("kill");
    let server = fixture.start().await;
    let mut connection = connect(&server, "postgres").await;
    connection
        .execute("create table kept (n int)")
        .await
        .unwrap();
    for round in 1..=3 {
        let writer = tokio::spawn(async move {
            let mut acknowledged = 0;
            while connection
                .execute("insert into kept values (1)")
                .await
                .is_ok()
            {
                acknowledged += 1;
            }
            acknowledged
        });
        // Kill the server in the middle of a write, with sessions open.
        let mut observer = connect(&server, "postgres").await;
        while query_number(&mut observer, "select count(*) from kept").await < round * 50 {}
        let before = query_number(&mut observer, "select count(*) from kept").await;
        let sessions = server.processes();
        assert!(server.kill().await.is_signal(Signal::SIGKILL));
        assert!(
            sessions
                .iter()
                .all(|pid| procfs::stat(*pid).is_none_or(|stat| stat.is_dead()))
        );
        let acknowledged: i64 = with_timeout(writer).await.unwrap();
        with_timeout(server.restart()).await.unwrap();
        connection = connect(&server, "postgres").await;
        let kept = query_number(&mut connection, "select count(*) from kept").await;
        assert!(
            kept >= before && kept >= acknowledged,
            "{kept} rows survived, but {before} were visible and {acknowledged} were acknowledged"
        );
    }
    server.stop().await.unwrap();
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn lock_is_released_once_server_closes_connection() {
    let fixture = fixture("lock");
    let server = fixture.start().await;
    let mut probe = connect(&server, "postgres").await;
    for _ in 0..20 {
        let relay = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = server.address();
        let relay_address = relay.local_addr().unwrap();
        let url = server
            .url_for("postgres")
            .replace(&address.to_string(), &relay_address.to_string());
        let relaying = tokio::spawn(async move {
            let (mut client, _) = relay.accept().await.unwrap();
            let mut upstream = tokio::net::TcpStream::connect(address).await.unwrap();
            let (mut from_client, mut to_client) = client.split();
            let (mut from_server, mut to_server) = upstream.split();
            tokio::select! {
                _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
                _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
            }
            // The client is gone. Send EOF to the server and wait for it to close the connection.
            tokio::io::AsyncWriteExt::shutdown(&mut to_server)
                .await
                .unwrap();
            let _ = tokio::io::copy(&mut from_server, &mut tokio::io::sink()).await;
        });
        let mut client = PgConnection::connect(&url).await.unwrap();
        client.execute("select pg_advisory_lock(42)").await.unwrap();
        // Disconnect without a Terminate message, as a killed process would.
        drop(client);
        with_timeout(relaying).await.unwrap();
        let free: bool = sqlx::query("select pg_try_advisory_lock(42)")
            .fetch_one(&mut probe)
            .await
            .unwrap()
            .get(0);
        assert!(free);
        probe
            .execute("select pg_advisory_unlock(42)")
            .await
            .unwrap();
    }
    server.stop().await.unwrap();
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn disconnect_cancels_blocked_statement() {
    let fixture = fixture("waiting");
    let server = fixture.start().await;
    let mut owner = connect(&server, "postgres").await;
    owner
        .execute("create table counter (n int); insert into counter values (0)")
        .await
        .unwrap();
    owner.execute("begin").await.unwrap();
    owner.execute("update counter set n = n + 1").await.unwrap();
    let mut client = connect(&server, "postgres").await;
    let waiting =
        tokio::spawn(async move { client.execute("update counter set n = n + 100").await });
    let mut observer = connect(&server, "postgres").await;
    let blocked = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'";
    while query_number(&mut observer, blocked).await == 0 {}
    waiting.abort();
    let _ = waiting.await;
    let started = Instant::now();
    while query_number(&mut observer, blocked).await > 0 {
        assert!(
            started.elapsed() < TIMEOUT,
            "the disconnected session is still waiting for the lock"
        );
    }
    owner.execute("commit").await.unwrap();
    assert_eq!(
        query_number(&mut observer, "select n::bigint from counter").await,
        1
    );
    server.stop().await.unwrap();
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn stop_kills_suspended_server() {
    let fixture = fixture("suspended");
    let server = fixture.start().await;
    let child = server.child();
    child.signal(Signal::SIGSTOP).unwrap();
    assert!(with_timeout(child.stopped()).await);
    let outcome = with_timeout(server.stop()).await.unwrap();
    assert!(outcome.is_signal(Signal::SIGKILL));
    wait_for_exit(server.pid()).await;
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn reports_port_in_use() {
    let fixture = fixture("port");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let error = fixture
        .try_start(ServerOptions {
            port: Some(port),
            ..fixture.options()
        })
        .await
        .unwrap_err();
    assert!(
        matches!(error, DatabaseError::PortInUse { port: reported } if reported == port),
        "{error}"
    );
    assert_wording("database_port_in_use", &error.to_string());
    with_timeout(fixture.run.finish()).await;
}

#[tokio::test]
async fn data_directory_is_persistent_and_exclusive() {
    let fixture = fixture("kept");
    let data = fixture.directory.path().join("data");
    let options = || ServerOptions {
        data: Some(data.clone()),
        ..fixture.options()
    };
    let server = fixture.try_start(options()).await.unwrap();
    connect(&server, "postgres")
        .await
        .execute("create table kept (n int)")
        .await
        .unwrap();
    let second = fixture.try_start(options()).await.unwrap_err();
    assert!(
        matches!(second, DatabaseError::DataDirectory { .. }),
        "{second}"
    );
    assert_wording("database_directory_locked", &second.to_string());
    assert_eq!(server.stop().await.unwrap(), ExitOutcome::Code(0));
    drop(server);
    let server = fixture.try_start(options()).await.unwrap();
    let mut connection = connect(&server, "postgres").await;
    assert_eq!(
        query_number(&mut connection, "select count(*) from kept").await,
        0
    );
    drop(connection);
    server.stop().await.unwrap();
    with_timeout(fixture.run.finish()).await;
    assert!(data.join("PG_VERSION").exists());
}

#[tokio::test]
async fn rejects_data_directory_with_unrelated_files() {
    let fixture = fixture("other");
    let data = fixture.directory.path().join("data");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("thesis"), "").unwrap();
    let error = fixture
        .try_start(ServerOptions {
            data: Some(data.clone()),
            ..fixture.options()
        })
        .await
        .unwrap_err();
    assert!(
        matches!(error, DatabaseError::DataDirectory { .. }),
        "{error}"
    );
    assert_wording("database_directory_not_empty", &error.to_string());
    assert!(data.join("thesis").exists());
    with_timeout(fixture.run.finish()).await;
}

/// Acts as a running harness with a database server and an open session.
#[tokio::test]
#[ignore = "helper process started by other tests"]
async fn fake_harness() {
    let Some(root) = std::env::var_os("FAKE_HARNESS_ROOT") else {
        return;
    };
    let root = Path::new(&root);
    let run = begin_run(&root.join("state"), "fakedb");
    let search = Search::from_variables(&current_env());
    let options = ServerOptions::new(search, root.join("postgres.log"));
    let server = PostgresServer::start(options, run.registry(), Arc::new(|_| ()))
        .await
        .unwrap();
    let _session = connect(&server, "postgres").await;
    let pids: Vec<String> = server.processes().iter().map(ToString::to_string).collect();
    println!("\nharness ready {} {}", run.id(), pids.join(" "));
    std::future::pending::<()>().await;
}

#[tokio::test]
async fn killed_harness_leaves_no_server_or_data() {
    use std::io::{BufRead, BufReader};
    let root = tempfile::tempdir().unwrap();
    std::process::Command::new("chmod")
        .arg("755")
        .arg(root.path())
        .status()
        .unwrap();
    let mut harness = std::process::Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "database_server::fake_harness",
            "--ignored",
            "--nocapture",
        ])
        .env("FAKE_HARNESS_ROOT", root.path())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(harness.stdout.take().unwrap()).lines();
    let running = lines
        .find_map(|line| {
            line.unwrap()
                .strip_prefix("harness ready ")
                .map(str::to_owned)
        })
        .unwrap();
    let (run, pids) = running.split_once(' ').unwrap();
    harness.kill().unwrap();
    harness.wait().unwrap();
    for pid in pids.split(' ') {
        wait_for_exit(rehearsal_process::Pid::from_raw(pid.parse().unwrap())).await;
    }
    let started = Instant::now();
    let data = ServerOptions::new(Search::from_variables(&current_env()), "").base;
    let leftovers = || {
        let entries = std::fs::read_dir(&data)
            .unwrap()
            .chain(std::fs::read_dir(root.path().join("state")).unwrap());
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.contains(run)).collect::<Vec<_>>()
    };
    while !leftovers().is_empty() {
        assert!(
            started.elapsed() < TIMEOUT,
            "not cleaned up: {:?}",
            leftovers()
        );
        tokio::task::yield_now().await;
    }
}
