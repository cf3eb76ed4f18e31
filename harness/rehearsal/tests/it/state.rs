//! Tests `Rehearsal::state` against real servers.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName};
use rehearsal_core::state::{Record, Store, StoreKind};
use rehearsal_engine::rehearsal::{Environment, Plan, Rehearsal, RehearsalInfo};
use rehearsal_manifest::Manifest;
use rehearsal_process::DriverKind;
use serde_json::{Value, json};
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};
use test_support::needs;
use test_support::wait::with_timeout;

use crate::environment::{idle_system_with, open};

/// A variant of the idle system.
struct System {
    directory: tempfile::TempDir,
    environment: Arc<Environment>,
}

impl System {
    async fn open(replacements: &[(&str, &str)], driver: Option<DriverKind>) -> Self {
        let directory = idle_system_with(replacements);
        let path = directory.path();
        let run = uuid::Uuid::new_v4().simple().to_string();
        let environment = open(&run[..8], &path.join("idle.yaml"), path, driver).await;
        Self {
            environment: environment.unwrap(),
            directory,
        }
    }

    /// Adds the database `db`, and runs `statements` in its template while `prepare` waits.
    async fn with_database(provide: &str, statements: &str) -> Self {
        let exchange = tempfile::tempdir().unwrap();
        let url = exchange.path().join("url");
        let done = exchange.path().join("done");
        let script = "cd $$1; echo $$0 > new; mv new url; until [ -e done ]; do sleep 0.01; done";
        let database = format!(
            "files: {{ allow: ['{0}'] }}\n\
             prepare:\n  - command: [sh, -c, '{script}', '${{db.url}}', '{0}']\n\
             dependencies:\n  db: {{ protocol: postgres, provide: {provide} }}\n",
            exchange.path().display()
        );
        let seed = with_timeout(async {
            while !url.exists() {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            let url = std::fs::read_to_string(&url).unwrap();
            execute(url.trim(), statements).await.unwrap();
            std::fs::write(done, "").unwrap();
        });
        let replacements = [("dependencies:\n", database.as_str())];
        tokio::join!(Self::open(&replacements, None), seed).0
    }

    async fn start(&self) -> Rehearsal {
        self.start_with(Plan::default()).await
    }

    async fn start_with(&self, mut plan: Plan) -> Rehearsal {
        let info = RehearsalInfo {
            run: "state".to_owned(),
            scenario: "state".to_owned(),
            location: "nowhere:1".to_owned(),
            seed: 1,
            real_time: false,
        };
        plan.enable_survey(0);
        let directory = self.directory.path().join(uuid::Uuid::new_v4().to_string());
        let started = Rehearsal::start(&self.environment, &plan, &info, directory).await;
        started.unwrap()
    }

    async fn close(self, mut rehearsal: Rehearsal) {
        rehearsal.end().await;
        assert_eq!(self.environment.close().await, [""; 0]);
    }
}

async fn execute(url: &str, statements: &str) -> sqlx::Result<()> {
    let mut connection = PgConnection::connect(url).await?;
    for statement in statements.split(';') {
        let statement = AssertSqlSafe(statement.to_owned());
        connection.execute(statement).await?;
    }
    connection.close().await
}

fn address(rehearsal: &Rehearsal, name: &str) -> String {
    let mut addresses = rehearsal.addresses().into_iter();
    addresses.find(|(other, _)| other == name).unwrap().1
}

async fn store(rehearsal: &Rehearsal, name: &str) -> Store {
    let mut stores = rehearsal.state().await.unwrap().into_iter();
    stores.find(|store| store.name == name).unwrap()
}

/// Returns the given fields of each record.
fn values(records: &[Record], fields: &[&str]) -> Value {
    let row = |record: &Record| -> Value {
        let values = fields
            .iter()
            .map(|field| record.fields.get(*field).cloned());
        values.collect()
    };
    records.iter().map(row).collect()
}

/// Returns the `id` and `n` of a table's records and of its removed rows.
async fn changes(rehearsal: &Rehearsal, table: &str) -> Value {
    let table = store(rehearsal, table).await;
    json!([&table.records, &table.removed].map(|rows| values(rows, &["id", "n"])))
}

const SMALL_TABLES: &str = "create table accounts (n int, id int primary key);
    insert into accounts values (0, 1), (0, 2), (0, 3);
    create table log (id int, n int); insert into log values (1, 1), (1, 1), (2, 2);
    create table dropped as select 1 id, 1 n;
    create schema other; create table other.\"Empty\" (r text);
    create table parts (id int, n int) partition by list (id);
    create table part1 partition of parts for values in (1);
    create table part2 partition of parts default; insert into parts values (1, 0);
    create materialized view sums as select count(*) id, sum(n) n from accounts";

#[tokio::test(flavor = "multi_thread")]
async fn tables_hold_differences_from_template() {
    let system = System::with_database("embedded", SMALL_TABLES).await;
    let rehearsal = system.start().await;
    let stores = rehearsal.state().await.unwrap();
    // The stores of files depend on whether the machine has views.
    let servers = stores.iter().filter(|store| store.kind != StoreKind::Files);
    let names: Vec<&str> = servers.map(|store| store.name.as_str()).collect();
    let tables = ["accounts", "dropped", "log", "other.Empty", "parts", "sums"];
    assert_eq!(
        names,
        [&tables[..], &["pg_catalog", "queue/orders", "carrier"]].concat()
    );
    assert!((stores.iter()).all(|store| store.records.is_empty() && store.removed.is_empty()));
    assert_eq!(
        json!([stores[0].key, stores[0].columns]),
        json!([["id"], ["n", "id"]])
    );

    let url = address(&rehearsal, "db.url");
    let workload = "insert into accounts values (7, 9); update accounts set n = 5 where id = 1;
        update accounts set n = n where id = 2; delete from accounts where id = 3;
        truncate log; insert into log values (1, 1), (2, 2); drop table dropped;
        update parts set id = 2; refresh materialized view sums; vacuum;
        create table late as select 12345678901234567890.123 r, '2020-01-01 1:00+1'::timestamptz t";
    execute(&url, workload).await.unwrap();
    let expected = [
        ("accounts", json!([[[9, 7], [1, 5]], [[1, 0], [3, 0]]])),
        ("log", json!([[], [[1, 1]]])),
        ("dropped", json!([[], [[1, 1]]])),
        ("parts", json!([[[2, 0]], [[1, 0]]])),
        ("sums", json!([[[3, 12]], [[3, 0]]])),
    ];
    for (table, expected) in expected {
        assert_eq!(changes(&rehearsal, table).await, expected, "{table}");
    }
    assert_eq!(
        values(&store(&rehearsal, "late").await.records, &["r", "t"]),
        json!([["12345678901234567890.123", "2020-01-01T00:00:00+00:00"]])
    );

    let mut locker = PgConnection::connect(&url).await.unwrap();
    locker.execute("begin; lock accounts").await.unwrap();
    assert!(with_timeout(rehearsal.state()).await.is_err());
    locker.execute("rollback").await.unwrap();
    assert!(rehearsal.state().await.is_ok());
    system.close(rehearsal).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_ddl_statement_alone_changes_the_schema() {
    let seed = "create table a (id int); create view v as select 1 n; create type e as enum ('x')";
    let system = System::with_database("embedded", seed).await;
    let rehearsal = system.start().await;
    let url = address(&rehearsal, "db.url");
    let statements = [
        "alter table a rename id to n",
        "alter table a alter n set default 1",
        "create index i on a (n)",
        "drop index i",
        "create or replace view v as select 2 n",
        "alter type e add value 'y'",
        "comment on table a is 'c'",
        "create function f() returns int return 1",
        "select lo_create(7)",
        "select lo_put(7, 0, 'x')",
    ];
    let mut before = Vec::new();
    for statement in statements {
        execute(&url, statement).await.unwrap();
        let after = store(&rehearsal, "pg_catalog").await.records;
        assert_ne!(after, before, "{statement}");
        before = after;
    }
    system.close(rehearsal).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn json_null_and_grants_are_differences() {
    let seed = "create domain d as jsonb; create table a (id int, n jsonb);
        insert into a values (1, null), (2, 'null'); create table b as select id, n::d from a;
        create function f() returns int return 1";
    let system = System::with_database("embedded", seed).await;
    let rehearsal = system.start().await;
    let workload = "update a set n = 'null'; update b set n = 'null';
        grant select (n) on a to public; revoke all on function f from public;
        revoke all on type d from public;
        alter default privileges in schema public grant select on tables to public";
    let url = address(&rehearsal, "db.url");
    execute(&url, workload).await.unwrap();
    let expected = json!([[[1, "<JSON null>"]], [[1, null]]]);
    assert_eq!(changes(&rehearsal, "a").await, expected);
    assert_eq!(changes(&rehearsal, "b").await, expected);
    let schema = store(&rehearsal, "pg_catalog").await;
    let expected = json!([["public"], ["f()"], ["a"], ["d"]]);
    assert_eq!(values(&schema.records, &["name"]), expected);
    system.close(rehearsal).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sequences_keep_their_direction_step_and_range() {
    let seed = "create sequence a_down increment -1; create sequence b_step increment 7 start 7;
        create sequence c_small as smallint; create sequence d_tiny maxvalue 3 cycle;
        create sequence stock increment -2 minvalue 0 maxvalue 500; create table t (n int[]);
        create table u (id int generated by default as identity (increment -1))";
    let system = System::with_database("embedded", seed).await;
    let rehearsal = system.start().await;
    let workload = "insert into t values (array[nextval('a_down'), nextval('b_step'),
        nextval('c_small'), nextval('d_tiny')]); select nextval('stock'), nextval('stock');
        insert into u values (-999999)";
    let url = address(&rehearsal, "db.url");
    execute(&url, workload).await.unwrap();
    for (name, field, expected) in [
        ("t", "n", json!([-1002, 2016, 52, 1])),
        ("stock", "values_used", json!(2)),
        ("pg_catalog", "name", json!("u.id")),
    ] {
        let records = store(&rehearsal, name).await.records;
        assert_eq!(values(&records, &[field]), json!([[expected]]));
    }
    system.close(rehearsal).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schema_holds_differences_from_template() {
    let seed =
        "create table a (id serial); create table b (id serial); create view v as select 1 n";
    let system = System::with_database("embedded", seed).await;
    let rehearsal = system.start().await;
    let workload = "create index i on a (id); drop view v; select lo_from_bytea(20000, 'x');
        create temp table t (id serial); insert into a values (999999);
        select setval('b_id_seq', 1); alter table b enable row level security";
    let url = address(&rehearsal, "db.url");
    execute(&url, workload).await.unwrap();
    let schema = store(&rehearsal, "pg_catalog").await;
    let expected = json!([
        [
            ["index", "a"],
            ["large object", "20000"],
            ["sequence position", "a.id"],
            ["sequence position", "b.id"],
            ["table", "b"],
        ],
        [["table", "b"], ["view", "v"]],
    ]);
    let objects =
        [&schema.records, &schema.removed].map(|records| values(records, &["kind", "name"]));
    assert_eq!(json!(objects), expected);
    system.close(rehearsal).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_table_stays_exact_after_vacuum_and_crash() {
    let seed = "create table big as select id, 0 n from generate_series(1, 40000) id;
        create unlogged table cache as select 1 id, 1 n";
    let system = System::with_database("embedded", seed).await;
    let rehearsal = system.start().await;
    let url = address(&rehearsal, "db.url");
    let workload = "update big set n = 1 where id = 5; delete from big where id = 20000;
        insert into big values (0, 0)";
    let expected = json!([[[5, 1], [0, 0]], [[5, 0], [20000, 0]]]);
    for statements in [workload, "vacuum freeze big", "checkpoint"] {
        execute(&url, statements).await.unwrap();
        assert_eq!(changes(&rehearsal, "big").await, expected, "{statements}");
    }

    // Killing a session makes the server run crash recovery.
    let crash = "copy (select) to program 'kill -9 $PPID'";
    execute(&url, crash).await.unwrap_err();
    let is_recovered = "select 1 / (1 - count(*)) from cache";
    with_timeout(async { while execute(&url, is_recovered).await.is_err() {} }).await;
    assert_eq!(changes(&rehearsal, "cache").await, json!([[], [[1, 1]]]));
    assert_eq!(changes(&rehearsal, "big").await, expected);
    system.close(rehearsal).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dedicated_server_starts_with_prepared_data() {
    let seed = "create table big as select id, random() n from generate_series(1, 40000) id;
        create unlogged table cache as select 1 id, now() n";
    let system = System::with_database("embedded", seed).await;
    let db = DependencyName::new("db");
    let mut plan = Plan::default();
    plan.dedicated(db.clone());
    let mut shared = system.start().await;
    let dedicated = system.start_with(plan).await;
    let workload = "update big set n = 2 where id = 5; delete from cache";
    for rehearsal in [&shared, &dedicated] {
        let url = address(rehearsal, "db.url");
        execute(&url, workload).await.unwrap();
    }
    dedicated.restart_dependency(&db).await.unwrap();
    for table in ["big", "cache"] {
        let expected = store(&shared, table).await;
        assert_eq!(expected.removed.len(), 1, "{table}");
        assert_eq!(store(&dedicated, table).await, expected);
    }
    shared.end().await;
    system.close(dedicated).await;
}

const REDIS: &str = "dependencies:\n  cache: { protocol: redis, provide: embedded, queues: \
    { jobs: { stream: jobs, group: workers, consumed: false } } }\n";

#[tokio::test(flavor = "multi_thread")]
async fn keys_cover_all_types_and_databases() {
    if !needs::redis() {
        return;
    }
    let system = System::open(&[("dependencies:\n", REDIS)], None).await;
    let rehearsal = system.start().await;
    assert_eq!(store(&rehearsal, "cache").await.records, []);
    let commands = r#"SET a "\xff" EX 100; RPUSH b y x; SADD c y x; HSET d f v; ZADD e 1.5 m
        XADD f 1-0 k v; XADD jobs 1-0 n 1; XADD jobs 2-0 n 2; XADD jobs 10-0 n 3
        XGROUP CREATE jobs workers 0; XREADGROUP GROUP workers w COUNT 2 STREAMS jobs >
        XACK jobs workers 1-0; XGROUP CREATE f readers 0; SELECT 3; SET a 1; CLIENT KILL TYPE normal"#;
    let output = Command::new("sh")
        .args(["-c", r#"printf '%s\n' "$0" | redis-cli -u "$1""#])
        .args([
            commands.replace(';', "\n"),
            address(&rehearsal, "cache.url"),
        ])
        .output();
    assert!(output.unwrap().status.success());
    for _ in 0..2 {
        let records = store(&rehearsal, "cache").await.records;
        let expected = json!([
            ["a", "string", null, "\\xff"],
            ["b", "list", null, "y"],
            ["b", "list", null, "x"],
            ["c", "set", null, "x"],
            ["c", "set", null, "y"],
            ["d", "hash", "f", "v"],
            ["db3:a", "string", null, "1"],
            ["e", "zset", "m", 1.5],
            ["f", "stream", "1-0", {"k": "v"}],
            ["f", "stream", "group:readers", {"unacknowledged": 1}],
            ["jobs", "stream", "2-0", {"n": "2"}],
            ["jobs", "stream", "10-0", {"n": "3"}],
        ]);
        assert_eq!(
            values(&records, &["key", "type", "field", "value"]),
            expected
        );
        assert!(records[0].expires_in.is_some() && records[1].expires_in.is_none());
    }
    system.close(rehearsal).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_survives_restarts_and_is_not_a_bypass() {
    if !needs::redis() {
        return;
    }
    let servers = format!("{REDIS}  db: {{ protocol: postgres, provide: embedded }}\n");
    let system = System::open(&[("dependencies:\n", &servers)], None).await;
    let dependencies = ["cache", "db", "queue"].map(DependencyName::new);
    let mut plan = Plan::default();
    for name in &dependencies {
        plan.dedicated(name.clone());
    }
    let rehearsal = system.start_with(plan).await;
    for body in ["one", "two"] {
        let message = MessageName::new(body);
        rehearsal
            .queues()
            .put(&message, "orders", body)
            .await
            .unwrap();
    }
    let records = store(&rehearsal, "queue/orders").await.records;
    assert_eq!(values(&records, &["body"]), json!([["one"], ["two"]]));
    let before = rehearsal.state().await.unwrap();
    for name in &dependencies {
        rehearsal.restart_dependency(name).await.unwrap();
        assert_eq!(rehearsal.state().await.unwrap(), before, "{name}");
    }
    assert_eq!(rehearsal.queues().visible_count("orders").await.unwrap(), 2);
    let history = Arc::clone(rehearsal.history());
    system.close(rehearsal).await;
    let is_error = |event: &Event| matches!(event, Event::HarnessError { .. });
    assert!(!history.read(|entries| entries.iter().any(|entry| is_error(&entry.event))));
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_hold_each_effect_once() {
    let routes = "      - { on: POST /pay, idempotency: { header: Key }, reply: { status: 200 } }\n      \
        - { on: POST /down, reply: { status: 503 } }\n      \
        - { on: PUT /file, reply: { status: 200 } }\n      \
        - { on: PUT /kept/*, store: true }\n      \
        - { on: DELETE /kept/*, store: true }\n";
    let routes = format!("    routes:\n{routes}");
    let shop = r"[sh, -c, 'echo $$0 > url; echo up; exec sleep 600', '${carrier.url}']";
    let replacements = [
        ("    routes:\n", routes.as_str()),
        ("dependencies:\n", "files: { allow: [.] }\ndependencies:\n"),
        (r#"[sleep, "600"]"#, shop),
        ("ready: started", "ready: { output: up }"),
    ];
    let system = System::open(&replacements, None).await;
    let rehearsal = system.start().await;
    let url = std::fs::read_to_string(system.directory.path().join("url")).unwrap();
    let client = rehearsal_process::http_client().build().unwrap();
    let requests = "POST /parcels a, POST /parcels a, POST /pay a, POST /pay a, POST /pay b, \
        POST /down a, POST /down a, PUT /file a, PUT /file?v=2 a, PUT /file b, GET /other a, \
        POST /other a, PUT /kept/1 a, PUT /kept/1?v=2 b, PUT /kept/2 a, DELETE /kept/2 a";
    for request in requests.split(", ") {
        let parts: Vec<&str> = request.split(' ').collect();
        let url = format!("{}{}", url.trim(), parts[1]);
        let request = client.request(parts[0].parse().unwrap(), url);
        let sent = request.header("Key", "k").body(parts[2]).send().await;
        sent.unwrap();
    }
    let records = store(&rehearsal, "carrier").await.records;
    let expected = json!([
        ["POST", "/parcels", null, "a", null],
        ["POST", "/parcels", null, "a", null],
        ["POST", "/pay", null, "a", null],
        ["POST", "/down", null, "a", 503],
        ["PUT", "/file", "v=2", "a", null],
        ["PUT", "/file", null, "b", null],
        ["POST", "/other", null, "a", null],
        ["PUT", "/kept/1", "v=2", "b", null],
    ]);
    let fields = ["method", "path", "query", "body", "status"];
    assert_eq!(values(&records, &fields), expected);
    system.close(rehearsal).await;
}

async fn check_scratch(driver: Option<DriverKind>) {
    let shop =
        "[/bin/sh, -c, 'echo start >> $$0/log; echo up; while :; do sleep 1; done', '${scratch}']";
    let replacements = [
        (r#"[sleep, "600"]"#, shop),
        ("ready: started", "ready: { output: up }"),
    ];
    let system = System::open(&replacements, driver).await;
    let mut rehearsal = system.start().await;
    let other = system.start().await;
    let role = RoleName::new("shop");
    rehearsal.stop(&role).await.unwrap();
    rehearsal.start_role(&role).await.unwrap();
    let path = PathBuf::from(address(&rehearsal, "scratch"));
    let script =
        r"mkdir a b; printf '\0' > a/binary; : > empty; chmod 600 empty; mkfifo fifo; ln -s / root";
    let mut shell = Command::new("sh");
    assert!(
        shell
            .args(["-c", script])
            .current_dir(&path)
            .status()
            .unwrap()
            .success()
    );
    let expected = json!([
        [
            "a/binary",
            "1 bytes, sha256:6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d"
        ],
        ["b", "(empty directory)"],
        ["empty", "(mode 600)"],
        ["empty", "(empty file)"],
        ["log", "start"],
        ["log", "start"],
        ["root", "(symbolic link to /)"],
    ]);
    let lines = async |rehearsal| {
        let mut records = store(rehearsal, "scratch").await.records;
        records.retain(|record| record.fields.contains_key("line"));
        values(&records, &["path", "line"])
    };
    assert_eq!(lines(&rehearsal).await, expected);
    assert_eq!(lines(&other).await, json!([["log", "start"]]));
    rehearsal.end().await;
    assert!(!Path::exists(&path));
    system.close(other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scratch_is_private_to_rehearsal_and_survives_restart() {
    check_scratch(None).await;
}

#[test]
fn prepare_cannot_use_scratch() {
    let prepare = "prepare:\n  - command: [ls, '${scratch}']\ndependencies:\n";
    let system = idle_system_with(&[("dependencies:\n", prepare)]);
    let error = Manifest::load(&system.path().join("idle.yaml")).unwrap_err();
    assert!(
        format!("{error:?}").contains("ScratchUnavailable"),
        "{error:?}"
    );
}
