//! Tests the `Environment` API directly. Checks that custom drivers work, and that a failed start
//! leaves no databases behind on an external server.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use rehearsal::internal::suite::Machine;
use rehearsal_checker::history::Event;
use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::ids::{RoleName, RunId};
use rehearsal_engine::rehearsal::{
    Environment, EnvironmentError, EnvironmentOptions, Plan, Rehearsal, RehearsalError,
    RehearsalInfo,
};
use rehearsal_manifest::Manifest;
use rehearsal_postgres::provider::{PostgresServer, Search, ServerOptions};
use rehearsal_process::testing::{begin_run, current_env};
use rehearsal_process::{
    Child, Driver, DriverContext, DriverKind, OpenFuture, Placement, Port, ProcessSpec, Registry,
    StartError, free_port,
};
use sqlx::Connection as _;
use sqlx::postgres::PgConnection;
use test_support::wait::with_timeout;

pub(crate) fn idle_manifest() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge/idle.yaml")
}

/// Copies the `idle.yaml` fixture into a temporary directory and applies `replacements` to the
/// copy. The fixture's only process just sleeps.
pub(crate) fn idle_system_with(replacements: &[(&str, &str)]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut text = std::fs::read_to_string(idle_manifest()).unwrap();
    for (old, new) in replacements {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    std::fs::write(directory.path().join("idle.yaml"), text).unwrap();
    let content = idle_manifest().with_file_name("plain.txt");
    std::fs::copy(content, directory.path().join("plain.txt")).unwrap();
    directory
}

/// Opens an `Environment` that keeps its reports and state in `directory`.
pub(crate) async fn open(
    run: &str,
    manifest: &Path,
    directory: &Path,
    driver: Option<DriverKind>,
) -> Result<Arc<Environment>, EnvironmentError> {
    let machine = Machine::with_program(std::env::current_exe().unwrap());
    let options = EnvironmentOptions {
        built: false,
        no_cache: false,
        driver,
        run: RunId::new(run),
        directory: directory.join("reports"),
        state_root: directory.join("state"),
        env: current_env(),
        watchdog: machine.watchdog(),
        program: machine.program,
    };
    let manifest = Arc::new(Manifest::load(manifest).unwrap());
    let opened = Environment::open(manifest, options, Arc::new(|_: &str| {}));
    opened.await.map(Arc::new)
}

/// Starts a rehearsal with an empty plan.
pub(crate) async fn start(
    run: &str,
    environment: &Arc<Environment>,
    directory: &Path,
) -> Result<Rehearsal, RehearsalError> {
    let info = RehearsalInfo {
        run: run.to_owned(),
        scenario: "nothing happens".to_owned(),
        location: "nowhere:1".to_owned(),
        seed: 1,
        real_time: false,
    };
    let scenario_directory = directory.join("scenario");
    Rehearsal::start(environment, &Plan::default(), &info, scenario_directory).await
}

/// A custom driver that runs processes on the host and makes the proxies listen on
/// `HARNESS_ADDRESS`. It also sets the variable `TOY`. `SHOP_SCRIPT` uses that value as its request
/// path.
const TOY_DRIVER: DriverKind = DriverKind {
    name: "toy",
    needs_engine: false,
    open: open_toy,
};
const HARNESS_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 77);
static TOY_CALLS: Mutex<Vec<String>> = Mutex::new(Vec::new());

#[derive(Clone, Debug)]
struct ToyDriver(Registry);

fn record_call(call: &str) {
    TOY_CALLS.lock().unwrap().push(call.to_owned());
}

fn open_toy(context: DriverContext<'_>) -> OpenFuture<'_> {
    Box::pin(async move { Ok(Arc::new(ToyDriver(context.registry.clone())) as _) })
}

impl Driver for ToyDriver {
    fn host_address(&self) -> IpAddr {
        HARNESS_ADDRESS.into()
    }

    fn placement(&self) -> BoxFuture<'_, Result<Arc<dyn Placement>, StartError>> {
        record_call("placement");
        Box::pin(async { Ok(Arc::new(self.clone()) as _) })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        record_call("close");
        Box::pin(async {})
    }
}

impl Placement for ToyDriver {
    fn start<'a>(
        &'a self,
        mut start: ProcessSpec,
        _: &'a ContainerSettings,
    ) -> BoxFuture<'a, Result<Child, StartError>> {
        record_call(&start.name);
        start.environment.insert("TOY".into(), "/parcels".into());
        Box::pin(Child::start(start, &self.0))
    }

    fn port(&self) -> io::Result<Port> {
        let listen = SocketAddr::from((HARNESS_ADDRESS, free_port()?));
        let connect = listen;
        Ok(Port { listen, connect })
    }
}

const SHOP_SCRIPT: &str = r#"exec 3<>"/dev/tcp/$1/$2"
printf 'POST %s HTTP/1.1\r\nhost: carrier\r\ncontent-length: 0\r\n\r\n' "$TOY" >&3
read -r status <&3
echo "$1 returned $status"
exec sleep 600
"#;

#[tokio::test(flavor = "multi_thread")]
async fn custom_driver_runs_process() {
    let shop = r#"[bash, shop.sh, "${carrier.host}", "${carrier.port}"]"#;
    let ready = "ready: { output: 127.0.0.77 returned HTTP/1.1 202 }";
    let system = idle_system_with(&[(r#"[sleep, "600"]"#, shop), ("ready: started", ready)]);
    let run = "toy-driver";
    let directory = system.path();
    std::fs::write(directory.join("shop.sh"), SHOP_SCRIPT).unwrap();
    let environment = open(
        run,
        &directory.join("idle.yaml"),
        directory,
        Some(TOY_DRIVER),
    )
    .await;
    let environment = environment.unwrap();
    let mut rehearsal = start(run, &environment, directory).await.unwrap();
    let role = RoleName::new("shop");
    with_timeout(rehearsal.stop(&role)).await.unwrap();
    with_timeout(rehearsal.start_role(&role)).await.unwrap();
    rehearsal.end().await;
    let count = |predicate: fn(&Event) -> bool| {
        let history = rehearsal.history();
        history.read(|entries| {
            entries
                .iter()
                .filter(|entry| predicate(&entry.event))
                .count()
        })
    };
    assert_eq!(count(|event| matches!(event, Event::Called { .. })), 2);
    assert_eq!(count(|event| matches!(event, Event::Performed { .. })), 2);
    assert_eq!(
        count(|event| matches!(event, Event::HarnessError { .. })),
        0
    );
    assert_eq!(environment.close().await, [""; 0]);
    let calls = TOY_CALLS.lock().unwrap();
    assert_eq!(*calls, ["placement", "shop-1#1", "shop-1#2", "close"]);
}

/// Lists the server's databases, except for the built-in ones.
async fn databases(server: &PostgresServer) -> Vec<String> {
    let url = server.url_for("postgres");
    let mut connection = PgConnection::connect(&url).await.unwrap();
    let query = "select datname::text from pg_database where oid >= 16384 order by 1";
    let names = sqlx::query_scalar(query).fetch_all(&mut connection).await;
    names.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_start_cleans_up_external_database_server() {
    let home = tempfile::tempdir().unwrap();
    let guard = begin_run(&home.path().join("state"), "external");
    let search = Search::from_variables(&current_env());
    let options = ServerOptions::new(search, home.path().join("postgres.log"));
    let server = PostgresServer::start(options, guard.registry(), Arc::new(|_| {}));
    let server = server.await.unwrap();
    let url = server.url_for("postgres");
    let dependencies = format!(
        "dependencies:\n  \
         books: {{ protocol: postgres, provide: external, url: \"{url}\" }}\n  \
         cache: {{ protocol: redis, provide: external, url: \"redis://127.0.0.1:{}\" }}\n",
        free_port().unwrap()
    );

    let failing = format!("prepare:\n  - command: [\"false\"]\n{dependencies}");
    let system = idle_system_with(&[("dependencies:\n", &failing)]);
    let directory = system.path();
    let opened = open("unprepared", &directory.join("idle.yaml"), directory, None).await;
    assert!(matches!(
        opened,
        Err(EnvironmentError::CommandFailed { .. })
    ));
    assert_eq!(databases(&server).await, [""; 0]);

    let system = idle_system_with(&[("dependencies:\n", &dependencies)]);
    let run = "no-cache";
    let directory = system.path();
    let environment = open(run, &directory.join("idle.yaml"), directory, None).await;
    let environment = environment.unwrap();
    let error = start(run, &environment, directory).await.err().unwrap();
    assert!(error.to_string().contains("`cache`"), "{error}");
    assert_eq!(databases(&server).await, ["no-cache-template-books"]);
    assert_eq!(environment.close().await, [""; 0]);
    assert_eq!(databases(&server).await, [""; 0]);

    server.stop().await.unwrap();
    with_timeout(guard.finish()).await;
}
