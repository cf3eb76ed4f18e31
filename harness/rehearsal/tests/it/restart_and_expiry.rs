//! Tests restarts of dependencies and the expiry of a running process's deliveries. The tests act
//! as the worker, by connecting to the worker's proxies.

use std::time::Duration;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::Incarnation;
use rehearsal_engine::rehearsal::{Plan, Rehearsal, RehearsalInfo};
use sqlx::{Connection as _, Executor as _, PgConnection};
use test_support::needs;
use test_support::wait::with_timeout;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::environment::open;

const MANIFEST: &str = r#"
version: 1
name: leases
dependencies:
  database:
    protocol: postgres
    provide: embedded
    queues:
      jobs:
        table: jobs
        waiting: state = 'new'
        in_flight: state = 'running'
        insert: insert into jobs (body) values ($1) returning id
        expire: update jobs set state = 'new' where id = $1::bigint
  redis: { protocol: redis, provide: embedded, queues: { events: { stream: events, group: g } } }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
  partner: { protocol: http, provide: stub, routes: [{ on: POST /parcels }] }
files: { allow: [.] }
processes:
  worker:
    command: [sh, -c, 'echo "$$DATABASE $$REDIS" > new; mv new addresses; exec sleep 600']
    environment: { DATABASE: "${database.url}", REDIS: "${redis.host}:${redis.port}" }
    ready: started
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
"#;

const SCHEMA: &str = "create table jobs (id bigserial, body text, state text default 'new'); \
    create unlogged table cache as select 1 as n; create table kept as select 1 as n";

/// Sends an inline command to Redis and returns the reply.
async fn redis(address: &str, command: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let line = format!("{command}\r\n");
    stream.write_all(line.as_bytes()).await.unwrap();
    let mut reply = [0; 1024];
    let length = stream.read(&mut reply).await.unwrap();
    String::from_utf8_lossy(&reply[..length]).into_owned()
}

#[tokio::test]
async fn restarts_keep_durable_data_and_leases_expire() {
    if !needs::redis() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let run = "restart-and-expiry";
    let manifest = directory.join("rehearsal.yaml");
    std::fs::write(&manifest, MANIFEST).unwrap();
    let environment = open(run, &manifest, directory, None).await.unwrap();
    let mut plan = Plan::default();
    let manifest = environment.manifest();
    assert!(plan.prepare_restart(manifest, &"partner".into()).is_err());
    for name in ["database", "redis", "queue"] {
        plan.prepare_restart(manifest, &name.into()).unwrap();
    }
    let info = RehearsalInfo {
        run: run.to_owned(),
        scenario: run.to_owned(),
        location: "nowhere:1".to_owned(),
        seed: 1,
        real_time: false,
    };
    let started = Rehearsal::start(&environment, &plan, &info, directory.join("scenario"));
    let mut rehearsal = started.await.unwrap();
    let path = directory.join("addresses");
    with_timeout(async {
        while !path.exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    let addresses = std::fs::read_to_string(path).unwrap();
    let (url, address) = addresses.trim().split_once(' ').unwrap();

    check_restarts(&mut rehearsal, url, address).await;
    check_expiry(&rehearsal, url, address).await;
    check_restart_before_scan(&mut rehearsal, url).await;

    rehearsal.history().read(|entries| {
        let events = || entries.iter().map(|entry| &entry.event);
        let error = events().find(|event| matches!(event, Event::HarnessError { .. }));
        assert!(error.is_none(), "{error:?}");
        let confirmed = events().filter(|event| matches!(event, Event::Confirmed { .. }));
        assert_eq!(confirmed.count(), 5);
    });
    rehearsal.end().await;
    environment.close().await;
}

async fn check_restarts(rehearsal: &mut Rehearsal, url: &str, address: &str) {
    let mut connection = PgConnection::connect(url).await.unwrap();
    connection.execute(SCHEMA).await.unwrap();
    redis(address, "XGROUP CREATE events g 0 MKSTREAM").await;
    let queues = ["jobs", "events", "orders"];
    for (message, queue) in ["M1", "M2", "M3"].into_iter().zip(queues) {
        rehearsal
            .queues()
            .put(&message.into(), queue, "{}")
            .await
            .unwrap();
    }
    for (name, queue) in ["database", "redis", "queue"].into_iter().zip(queues) {
        rehearsal.restart_dependency(&name.into()).await.unwrap();
        assert_eq!(
            rehearsal.queues().visible_count(queue).await.unwrap(),
            1,
            "{queue}"
        );
    }
    assert!(connection.execute("select 1").await.is_err());
    for (query, count) in [("select * from cache", 0), ("select * from kept", 1)] {
        let rows = rehearsal.select(&"database".into(), query).await.unwrap();
        assert_eq!(rows.len(), count, "{query}");
    }
}

async fn check_expiry(rehearsal: &Rehearsal, url: &str, address: &str) {
    let worker = Incarnation {
        role: "worker".into(),
        instance: 1,
        start: 1,
    };
    let mut connection = PgConnection::connect(url).await.unwrap();
    let claim = "update jobs set state = 'running' returning id";
    connection.execute(claim).await.unwrap();
    for lock in ["begin; select from jobs for update", "begin; lock jobs"] {
        connection.execute(lock).await.unwrap();
        let expired = with_timeout(rehearsal.expire_deliveries(&worker, |_| true)).await;
        assert_eq!(expired, 0, "{lock}");
        connection.execute("commit").await.unwrap();
    }
    redis(address, "XREADGROUP GROUP g one STREAMS events >").await;
    assert_eq!(rehearsal.expire_deliveries(&worker, |_| true).await, 2);
    assert_eq!(rehearsal.queues().visible_count("jobs").await.unwrap(), 1);
    let claimed = redis(address, "XAUTOCLAIM events g two 60000 0").await;
    assert!(claimed.contains("body"), "{claimed}");
}

/// Crashes the database between the end of a transaction and the harness's next read of the queue
/// table. A table lock keeps the harness from reading earlier.
async fn check_restart_before_scan(rehearsal: &mut Rehearsal, url: &str) {
    let cases = [
        (
            "delete from jobs where false; commit; begin; lock jobs",
            1,
            "released",
        ),
        ("delete from jobs; commit; begin; lock jobs", 0, "deleted"),
    ];
    for (end, remaining, outcome) in cases {
        let start = rehearsal.history().read(<[_]>::len);
        let mut connection = PgConnection::connect(url).await.unwrap();
        let claim = "begin; select id from jobs for update";
        connection.execute(claim).await.unwrap();
        connection.execute(end).await.unwrap();
        rehearsal
            .restart_dependency(&"database".into())
            .await
            .unwrap();
        assert_eq!(
            rehearsal.queues().visible_count("jobs").await.unwrap(),
            remaining
        );
        rehearsal.history().read(|entries| {
            let events = entries[start..]
                .iter()
                .filter_map(|entry| match entry.event {
                    Event::Delivered { .. } => Some("delivered"),
                    Event::Released { .. } => Some("released"),
                    Event::Deleted { .. } => Some("deleted"),
                    _ => None,
                });
            assert_eq!(events.collect::<Vec<_>>(), ["delivered", outcome]);
        });
    }
}
