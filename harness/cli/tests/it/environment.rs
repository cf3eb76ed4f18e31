//! `Environment` as a library: custom drivers, and cleanup of external servers after a failure.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use rehearsal_checker::history::Event;
use rehearsal_core::driver::Room;
use rehearsal_core::ids::{RoleName, RunId};
use rehearsal_engine::rehearsal::{
    Environment, EnvironmentError, EnvironmentOptions, Plan, Rehearsal, RehearsalError, Title,
};
use rehearsal_manifest::Manifest;
use rehearsal_postgres::provider::{PostgresServer, Search, ServerOptions};
use rehearsal_process::{
    Child, Driver, DriverKind, Opened, Opening, Placement, Port, Reexecute, Registry, Start,
    StartError, free_port,
};
use sqlx::Connection as _;
use sqlx::postgres::PgConnection;

use crate::driver_support::{ambient, begin, within};

pub(crate) fn idle() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/judge/idle.yaml")
}

/// Copies the idle system to a temporary directory and applies replacements to its manifest.
pub(crate) fn idle_but(replaced: &[(&str, &str)]) -> tempfile::TempDir {
    let place = tempfile::tempdir().unwrap();
    let mut text = std::fs::read_to_string(idle()).unwrap();
    for (old, new) in replaced {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    std::fs::write(place.path().join("idle.yaml"), text).unwrap();
    let content = idle().with_file_name("plain.txt");
    std::fs::copy(content, place.path().join("plain.txt")).unwrap();
    place
}

/// Opens a run that keeps its reports and state in `directory`.
pub(crate) async fn open(
    run: &str,
    manifest: &Path,
    directory: &Path,
    driver: Option<DriverKind>,
) -> Result<Arc<Environment>, EnvironmentError> {
    let program = PathBuf::from(env!("CARGO_BIN_EXE_rehearse"));
    let options = EnvironmentOptions {
        built: false,
        driver,
        run: RunId::new(run),
        directory: directory.join("reports"),
        state_root: directory.join("state"),
        ambient: ambient(),
        watchdog: Reexecute {
            program: program.clone(),
            arguments: vec!["__watchdog".into()],
        },
        program,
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
    let title = Title {
        run: run.to_owned(),
        scenario: "nothing happens".to_owned(),
        place: "nowhere:1".to_owned(),
        seed: 1,
        real_time: false,
    };
    let place = directory.join("scenario");
    Rehearsal::start(environment, &Plan::default(), &title, place).await
}

/// A custom driver. Its host processes reach their proxies at a different loopback address, and get
/// a request path in `TOY`.
const TOY: DriverKind = DriverKind {
    name: "toy",
    needs_engine: false,
    open: open_toy,
};
const NEAR_SIDE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 77);
static ASKED_OF_TOY: Mutex<Vec<String>> = Mutex::new(Vec::new());

#[derive(Clone, Debug)]
struct Toy(Registry);

fn asked(what: &str) {
    ASKED_OF_TOY.lock().unwrap().push(what.to_owned());
}

fn open_toy(opening: Opening<'_>) -> Opened<'_> {
    Box::pin(async move { Ok(Arc::new(Toy(opening.registry.clone())) as _) })
}

impl Driver for Toy {
    fn near_side(&self) -> IpAddr {
        NEAR_SIDE.into()
    }

    fn placement(&self) -> BoxFuture<'_, Result<Arc<dyn Placement>, StartError>> {
        asked("placement");
        Box::pin(async { Ok(Arc::new(self.clone()) as _) })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        asked("close");
        Box::pin(async {})
    }
}

impl Placement for Toy {
    fn start<'a>(
        &'a self,
        mut start: Start,
        _: &'a Room,
    ) -> BoxFuture<'a, Result<Child, StartError>> {
        asked(&start.name);
        start.environment.insert("TOY".into(), "/parcels".into());
        Box::pin(Child::start(start, &self.0))
    }

    fn port(&self) -> io::Result<Port> {
        let listen = SocketAddr::from((NEAR_SIDE, free_port()?));
        let reached = listen;
        Ok(Port { listen, reached })
    }
}

const SHOP: &str = r#"exec 3<>"/dev/tcp/$1/$2"
printf 'POST %s HTTP/1.1\r\nhost: carrier\r\ncontent-length: 0\r\n\r\n' "$TOY" >&3
read -r status <&3
echo "$1 returned $status"
exec sleep 600
"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_driver_that_the_crate_does_not_know_rehearses_a_process() {
    let shop = r#"[bash, shop.sh, "${carrier.host}", "${carrier.port}"]"#;
    let ready = "ready: { output: 127.0.0.77 returned HTTP/1.1 202 }";
    let system = idle_but(&[(r#"[sleep, "600"]"#, shop), ("ready: started", ready)]);
    let (run, place) = ("toy-driver", system.path());
    std::fs::write(place.join("shop.sh"), SHOP).unwrap();
    let environment = open(run, &place.join("idle.yaml"), place, Some(TOY)).await;
    let environment = environment.unwrap();
    let mut rehearsal = start(run, &environment, place).await.unwrap();
    let role = RoleName::new("shop");
    within(rehearsal.stop(&role)).await.unwrap();
    within(rehearsal.start_role(&role)).await.unwrap();
    rehearsal.end().await;
    let count = |is_meant: fn(&Event) -> bool| {
        let history = rehearsal.history();
        history.read(|entries| entries.iter().filter(|it| is_meant(&it.event)).count())
    };
    assert_eq!(count(|it| matches!(it, Event::Called { .. })), 2);
    assert_eq!(count(|it| matches!(it, Event::Performed { .. })), 2);
    assert_eq!(count(|it| matches!(it, Event::Trouble { .. })), 0);
    assert_eq!(environment.close().await, [""; 0]);
    let asked = ASKED_OF_TOY.lock().unwrap();
    assert_eq!(*asked, ["placement", "shop-1#1", "shop-1#2", "close"]);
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
async fn what_fails_to_begin_leaves_nothing_on_an_external_database_server() {
    let home = tempfile::tempdir().unwrap();
    let guard = begin(&home.path().join("state"), "external");
    let search = Search::from_variables(&ambient());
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
    let system = idle_but(&[("dependencies:\n", &failing)]);
    let place = system.path();
    let opened = open("unprepared", &place.join("idle.yaml"), place, None).await;
    assert!(matches!(
        opened,
        Err(EnvironmentError::CommandFailed { .. })
    ));
    assert_eq!(databases(&server).await, [""; 0]);

    let system = idle_but(&[("dependencies:\n", &dependencies)]);
    let (run, place) = ("no-cache", system.path());
    let environment = open(run, &place.join("idle.yaml"), place, None).await;
    let environment = environment.unwrap();
    let refused = start(run, &environment, place).await.err().unwrap();
    assert!(refused.to_string().contains("`cache`"), "{refused}");
    assert_eq!(databases(&server).await, ["no-cache-template-books"]);
    assert_eq!(environment.close().await, [""; 0]);
    assert_eq!(databases(&server).await, [""; 0]);

    server.stop().await.unwrap();
    within(guard.finish()).await;
}
