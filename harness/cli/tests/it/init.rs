//! Tests the manifests that `rehearse init` writes. Nothing is built.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::mentions::assert_mentions;

const SUBMIT: &str = "--submit=POST /orders/${message.key}";
const GAPS: &str = "fill in these gaps";

struct Outcome {
    code: Option<i32>,
    printed: String,
    manifest: String,
}

fn init(files: &[(&str, &str)], arguments: &[&str]) -> Outcome {
    let root = TempDir::new().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg("init")
        .args(arguments)
        .current_dir(root.path())
        .output()
        .unwrap();
    Outcome {
        code: output.status.code(),
        printed: String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        manifest: fs::read_to_string(root.path().join("rehearsal.yaml")).unwrap_or_default(),
    }
}

/// Returns a manifest that has no gaps, which `init` only reports after it has loaded the manifest.
fn complete(files: &[(&str, &str)], arguments: &[&str]) -> String {
    let outcome = init(files, &[arguments, &["--no-record"]].concat());
    assert_eq!(outcome.code, Some(0), "{}", outcome.printed);
    assert!(
        !outcome.printed.contains(GAPS),
        "{}{}",
        outcome.printed,
        outcome.manifest
    );
    outcome.manifest
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no `{part}` in:\n{text}");
    }
}

#[test]
fn compose_services_keep_their_addresses_and_variables() {
    let compose = "services:
  db: { image: postgis/postgis, networks: { default: { aliases: [pg] } } }
  mq: { image: rabbitmq }
  pool: { image: cloudamqp/amqproxy }
  admin: { image: shop, entrypoint: admin, expose: [8000] }
  web:
    image: shop
    entrypoint: shop --port=8000
    expose: [8000]
    environment: { DB: 'postgres://a:b@db/shop', BROKER: 'amqp://pool', PRICE: '5$$' }";
    let kept = [
        "address: [db, pg]",
        "address: [mq, pool]",
        "[shop, \"--port=8000\"]\n    environment:\n      BROKER: \"amqp://pool\"\n      \
         DB: \"postgres://a:b@db/shop\"\n      PRICE: \"5$$\"\n    ",
    ];
    for (driver, provide) in [("containers", "container"), ("processes", "embedded")] {
        let manifest = complete(&[("compose.yaml", compose)], &[SUBMIT, "--driver", driver]);
        assert_contains(&manifest, &kept);
        assert_contains(&manifest, &[&format!("postgres, provide: {provide}")]);
        assert_eq!(manifest.matches("listens: 8000").count(), 2, "{manifest}");
        assert_eq!(
            manifest.contains("image:"),
            driver == "containers",
            "{manifest}"
        );
    }
}

#[test]
fn compose_features_are_resolved() {
    let compose = "include: [servers/compose.yaml]
x-app: &app
  extends: { file: base.yaml, service: app }
  env_file: [app.env, { path: local.env, required: false }]
services:
  web:
    <<: *app
    command: gunicorn shop --bind 0.0.0.0:8000
    ports: ['80:8000']
    healthcheck: { test: 'curl -f localhost:8000/up' }
    depends_on: { tables: { condition: service_completed_successfully } }
  tables: { <<: *app, command: shop create }
  mails: { <<: *app, command: 'celery -q -A shop worker -Q mail,sms' }
  worker: { <<: *app, command: celery -A shop worker }
  beat: { <<: *app, command: celery -A shop beat }
  debug: { <<: *app, profiles: [debug] }
  proxy: { image: nginx, depends_on: [web] }";
    let files = [
        ("compose.yaml", compose),
        (
            "base.yaml",
            "services: { app: { build: ., environment: { DB_PASSWORD: '${SHOP_SECRET:-none}', FLAG: on } } }",
        ),
        (
            "Dockerfile",
            "FROM scratch AS a\nENTRYPOINT [\"tini\"]\nFROM a\nCMD shop",
        ),
        (
            "app.env.example",
            "DB_HOST=db\nBROKER_URL=redis://redis\nQUEUE_DRIVER=redis",
        ),
        (
            "servers/compose.yaml",
            "services: { db: { image: 'bitnami/postgresql:16.2' }, redis: { image: redis }, stats: { image: redis_exporter } }",
        ),
    ];
    let manifest = complete(&files, &[SUBMIT, "--name=shop"]);
    assert_contains(
        &manifest,
        &[
            "image: \"postgres:16\"",
            "uses: celery, queues: { mail: {}, sms: {}, celery: {} }",
            "consumes: [redis/mail, redis/sms]",
            "consumes: redis/celery",
            "command: [tini, gunicorn, shop, \"--bind\", \"0.0.0.0:8000\"]",
            "ready: { http: /up }",
            "prepare:",
            "command: [tini, shop, create]",
            "inputs: []",
            "DB_PASSWORD: none",
            r#"QUEUE_DRIVER: "${env.QUEUE_DRIVER@app.env.example}""#,
            "FLAG: \"on\"",
            "submit: { process: web,",
        ],
    );
    assert_eq!(manifest.matches("consumes:").count(), 2, "{manifest}");
    for skipped in ["debug:", "proxy:", "stats:", "tables:"] {
        assert!(!manifest.contains(skipped), "{manifest}");
    }
}

#[test]
fn kafka_cluster_becomes_one_embedded_broker() {
    let compose = "services:
  keeper: { image: confluentinc/cp-zookeeper }
  one: { image: confluentinc/cp-kafka, depends_on: [keeper] }
  two: { image: confluentinc/cp-kafka, depends_on: [keeper] }
  worker: { image: no-such-image-here, entrypoint: work, environment: { SERVERS: 'one:29092,two:29092' } }";
    let outcome = init(
        &[("compose.yaml", compose)],
        &["--no-record", "--queue=kafka:shop.orders@stock"],
    );
    assert_contains(
        &outcome.manifest,
        &[
            "protocol: kafka, provide: embedded, address: [one, two]",
            "shop-orders: { topic: shop.orders, group: stock }",
        ],
    );
    assert!(
        !outcome.manifest.contains("keeper:"),
        "{}",
        outcome.manifest
    );
}

#[test]
fn gaps_are_marked_and_nothing_is_recorded() {
    let compose = "services:
  events: { image: 'nats:2', entrypoint: start }
  mail: { image: axllent/mailpit }
  web:
    image: no-such-image-here
    env_file: missing.env
    ports: ['8000:8000']
    environment: { KEY: '${SHOP_KEY:?}', SMTP_HOST: mail, EVENTS: 'events:4222' }";
    let outcome = init(&[("compose.yaml", compose)], &[]);
    assert_eq!(outcome.code, Some(0), "{}", outcome.printed);
    let gaps = [
        "SHOP_KEY",
        "missing.env",
        "docker compose pull",
        "messages.submit",
    ];
    assert_mentions(&outcome.printed, &[GAPS, "NATS", "Other brokers"]);
    assert_mentions(&outcome.printed, &gaps);
    assert_eq!(outcome.manifest.matches("# TODO:").count(), gaps.len());
    assert_contains(
        &outcome.manifest,
        &[
            "mail: { protocol: smtp, provide: stub, address: mail }",
            "listens: 4222",
            "listens: 8000",
            "background: { settle: 3s }",
            "# submit: { process: web,",
        ],
    );
    let outcome = init(&[], &["--process=worker=shop", "--database=mongodb"]);
    assert_eq!(outcome.code, Some(0), "{}", outcome.printed);
    assert_mentions(&outcome.printed, &[GAPS, "MongoDB", "Other brokers"]);
}

#[test]
fn an_env_file_cannot_turn_the_scratch_directory_into_the_root() {
    let files = [(".env", "MEDIA_ROOT=${scratch}/media")];
    let outcome = init(&files, &["--process=worker=shop", "--env-file=.env"]);
    assert_eq!(outcome.code, Some(2), "{}", outcome.printed);
    assert_eq!(outcome.manifest, "");
}

#[test]
fn commands_get_only_the_given_variables_and_a_cache() {
    let files = [
        (
            "worker.py",
            "os.environ['DATABASE_URL']; os.environ['FROM_EMAIL']",
        ),
        (".env", "SALT='a$b'"),
    ];
    let arguments = [
        "--process=worker=python3 worker.py",
        "--database=postgres",
        "--prepare=sh migrate",
        "--env=EMAIL_HOST=localhost",
        "--env-file=.env",
        "--submit-command=sh enqueue ${message.key}",
    ];
    let parts = [
        "&env1\n      SALT: \"${env.SALT@.env}\"\n      EMAIL_HOST: localhost\n    inputs: []",
        "\"${message.key}\"]\n    environment: *env1",
    ];
    assert_contains(&complete(&files, &arguments), &parts);
}

#[test]
fn no_value_of_an_env_file_is_copied() {
    let compose = "services:
  worker:
    image: shop
    entrypoint: work --partner ${PARTNER}
    env_file: app.env
    environment: { RENAMED: '${SHORT}', JOINED: 'a/${PARTNER}/b', OWN: value }";
    let files = [
        ("compose.yaml", compose),
        (".env", "PARTNER=Hidden1\nSHORT=hidden\nUNUSED=value"),
        ("app.env", "LEVEL=hidden\nCACHE=${PATH}/Hidden2"),
        ("more.env", "LEVEL=hiddentoo\nTOOLS=${PATH}/Hidden3"),
    ];
    let arguments = ["--no-record", "--queue=redis:jobs", "--env-file=more.env"];
    let manifest = init(&files, &arguments).manifest;
    assert!(!manifest.to_lowercase().contains("hidden"), "{manifest}");
    let parts = [
        "${env.LEVEL@more.env}",
        "a/${env.PARTNER@.env}/b",
        "OWN: value",
    ];
    assert_contains(&manifest, &parts);
}

#[test]
fn a_request_has_only_the_given_headers() {
    let arguments = ["--process=api=sh", SUBMIT];
    assert!(!complete(&[], &arguments).contains("headers"));
    let header = ["--header=Authorization: Bearer a:b"];
    let manifest = complete(&[], &[&arguments[..], &header].concat());
    assert_contains(&manifest, &[r#"headers: { Authorization: "Bearer a:b" }"#]);
}

#[test]
fn unset_variables_and_volumes_are_marked() {
    let compose = "services:
  web:
    image: shop
    entrypoint: shop
    volumes: ['keys:/keys']
    environment: [SHOP_KEY, SHOP_TOKEN=$SHOP_UNSET]";
    let manifest = complete(&[("compose.yaml", compose)], &[SUBMIT]);
    assert_contains(&manifest, &["SHOP_KEY, SHOP_TOKEN", "/keys"]);
}

#[test]
fn what_was_observed_is_kept_if_the_system_cannot_run() {
    // Bash opens these connections itself. The first bytes are those of a Redis client.
    let script =
        "exec 3<>/dev/tcp/cache/7000 && printf '*1\\r\\n$4\\r\\nPING\\r\\n' >&3; read -r <&3
        exec 4<>/dev/tcp/mongo/27017; read -r <&4; exit 7";
    if !test_support::needs::redis() {
        return;
    }
    let outcome = init(&[("run", script)], &["--process=api=bash run", SUBMIT]);
    assert_eq!(outcome.code, Some(3), "{}", outcome.printed);
    assert_contains(
        &outcome.manifest,
        &["protocol: redis, provide: embedded, address: \"cache:7000\""],
    );
    assert_mentions(
        &outcome.printed,
        &["mongo:27017", "MongoDB", "code 7", "rehearse init"],
    );
}

#[test]
fn programs_and_variables_of_an_image_are_accepted() {
    let compose = "services:
  db: { image: postgres }
  web: { image: shop, entrypoint: /app/start, environment: { shop.mode: test } }";
    let manifest = complete(&[("compose.yaml", compose)], &[SUBMIT]);
    assert_contains(
        &manifest,
        &["[/app/start]", "shop.mode: test", "listens: true"],
    );
}

#[test]
fn redis_queues_have_three_forms() {
    let queue = "--queue=redis:jobs,work:new+work:doing,views@counters";
    let manifest = complete(&[], &["--process=worker=shop", queue, "--submit=work-new"]);
    assert_contains(
        &manifest,
        &[
            "jobs: { list: jobs }",
            "work-new: { list: \"work:new\", processing: \"work:doing\" }",
            "views: { stream: views, group: counters }",
            "submit: { queue: redis/work-new,",
        ],
    );
}

#[test]
fn libraries_are_detected_in_commands() {
    for (command, option, expected) in [
        (
            "bundle exec sidekiq -q mail,2 -q low",
            "--queue=redis",
            "uses: sidekiq, queues: { mail: {}, low: {} } }",
        ),
        (
            "rq worker --url x high low",
            "--queue=redis",
            "uses: rq, queues: { high: {}, low: {} } }",
        ),
        (
            "dramatiq shop -Q a b -p 1",
            "--queue=amqp",
            "uses: dramatiq, queues: { a: {}, b: {} } }",
        ),
        (
            "php artisan queue:work --queue=mail",
            "--queue=redis",
            "uses: laravel, queues: { mail: {} } }",
        ),
        (
            "rake jobs:work",
            "--database=postgres",
            "postgres, provide: embedded, uses: delayed-job }",
        ),
    ] {
        let worker = format!("--process=worker={command}");
        let manifest = complete(&[], &["--process=api=shop", &worker, option, SUBMIT]);
        assert_contains(&manifest, &[expected, "consumes: "]);
    }
}

#[test]
fn invalid_input_names_the_place_and_the_fix() {
    let files = [
        ("none.yaml", "version: 1"),
        ("broken.yaml", "services:\n  app: [a\n"),
        ("brace.yaml", "services: { app: { image: '${A' } }"),
        (
            "extends.yaml",
            "services: { app: { extends: { file: x.yaml, service: a } } }",
        ),
        ("cycle.yaml", "services: { app: { extends: app } }"),
    ];
    for (arguments, data) in [
        (&[][..], &["--process", "--from"][..]),
        (
            &["--process=worker"],
            &["`--process worker`", "NAME=COMMAND"],
        ),
        (
            &["--process=w=x", "--queue=sqz"],
            &["sqz", "sqs", "Other brokers"],
        ),
        (&["--process=w=x", "--uses=selery"], &["selery", "celery"]),
        (&["--process=w=x", "--submit=api POST /"], &["`api`", "w"]),
        (&["--process=w=./missing"], &["missing", "valid manifest"]),
        (
            &["--process=w=x", "--env-file=no.env"],
            &["no.env", "--env-file"],
        ),
        (&["--from=missing.yaml"], &["missing.yaml", "--from"]),
        (&["--from=none.yaml"], &["none.yaml", "`services`"]),
        (
            &["--from=broken.yaml"],
            &["broken.yaml", "line", "docker compose config"],
        ),
        (
            &["--from=brace.yaml"],
            &["brace.yaml", "services.app.image"],
        ),
        (&["--from=extends.yaml"], &["x.yaml", "`extends`"]),
        (&["--from=cycle.yaml"], &["services.app", "cycle"]),
    ] {
        let outcome = init(&files, arguments);
        assert_eq!(outcome.code, Some(2), "{arguments:?}: {}", outcome.printed);
        assert_mentions(&outcome.printed, data);
        assert_eq!(outcome.manifest, "");
    }
}

#[test]
fn only_servers_become_dependencies() {
    let compose = "services:
  db: { image: postgres, command: postgres -c fsync=off }
  nightly: { build: nightly }
  app: { build: app, command: shop, ports: [80], environment: { DB_HOST: db } }
";
    let files = [
        ("compose.yaml", compose),
        ("nightly/Dockerfile", "FROM postgres\nCMD cron"),
        ("app/Dockerfile", "ARG BASE\nFROM ${BASE}"),
    ];
    let manifest = complete(&files, &[SUBMIT]);
    assert_eq!(manifest.matches("protocol:").count(), 1, "{manifest}");
    assert_contains(&manifest, &["db: { protocol: postgres", "command: [shop]"]);
}

#[test]
fn tags_remove_and_replace_earlier_values() {
    let compose = "services:
  cache: { image: redis }
  worker:
    build: .
    command: [python3, worker.py, --debug]
    environment: [TASKS_EAGER=1, REGION=north]
    ports: [5678]
  mailer: { build: ., environment: { DRY_RUN: 1 } }
  unused: { build: . }
";
    let changes = "services:
  worker:
    command: !reset null
    ports: !reset []
    environment:
      TASKS_EAGER: !reset null
  mailer:
    environment: !override { SENDER: shop }
  unused: !reset null
";
    let files = [
        ("compose.yaml", compose),
        ("compose.override.yaml", changes),
        (
            "Dockerfile",
            "FROM python\nCMD [\"python3\", \"worker.py\"]",
        ),
    ];
    let manifest = init(&files, &["--no-record", "--driver", "processes"]).manifest;
    assert_contains(&manifest, &["REGION", "SENDER", "worker.py"]);
    for removed in ["--debug", "TASKS_EAGER", "5678", "DRY_RUN", "unused"] {
        assert!(!manifest.contains(removed), "{manifest}");
    }
}

#[test]
fn a_compose_key_is_applied_or_gets_a_comment() {
    let compose = "services:
  worker:
    image: shop
    command: python3 worker.py
    stop_grace_period: 45s
    stop_signal: SIGQUIT
    enviroment: { REGION: north }
    labels: [team]
    x-owner: billing
";
    let arguments = ["--no-record", "--driver", "processes"];
    let manifest = init(&[("compose.yaml", compose)], &arguments).manifest;
    let expected = ["stop_within: 45s", "`stop_signal`", "`enviroment`"];
    assert_contains(&manifest, &expected);
    assert_eq!(manifest.matches("ignored `").count(), 2, "{manifest}");
}

#[test]
fn a_misspelled_compose_tag_is_an_error() {
    let compose = "services: { worker: { image: shop, environment: !overide { A: b } } }";
    let outcome = init(&[("compose.yaml", compose)], &["--no-record"]);
    assert_eq!(outcome.code, Some(2), "{}", outcome.printed);
    assert_contains(&outcome.printed, &["`!overide`"]);
}

#[test]
fn a_procfile_gets_the_variables_beside_it() {
    let files = [
        ("Procfile", "worker: python3 worker.py"),
        (".env", "REGION=north"),
    ];
    let manifest = init(&files, &["--no-record"]).manifest;
    assert_contains(&manifest, &["${env.REGION@.env}"]);
}

#[test]
fn an_inline_dockerfile_a_link_and_a_hook_are_not_dropped() {
    let compose = r#"services:
  db: { image: postgres }
  worker:
    build: { dockerfile_inline: "FROM python\nCMD [\"python3\", \"inline.py\"]" }
    links: ["db:database"]
    environment: { DATABASE_URL: "postgresql://database/shop" }
    pre_start: [{ command: python3 migrate.py }]
"#;
    let files = [("compose.yaml", compose)];
    let manifest = init(&files, &["--no-record", "--driver", "processes"]).manifest;
    assert_contains(&manifest, &["inline.py", "`pre_start`"]);
    let has_alias = |line: &str| line.contains("address:") && line.contains("database");
    assert!(manifest.lines().any(has_alias), "{manifest}");
}

#[test]
fn an_override_file_and_quoted_scripts_are_read() {
    let compose = r#"services:
  broker: { image: rabbitmq }
  cache: { image: redis, command: redis-server --appendonly yes }
  first: { build: ., environment: { BROKER_URL: "amqp://broker" } }
  second:
    build: .
    command: sh -c "sidekiq \
      --verbose"
"#;
    let changes = "services: { first: { command: celery worker -Q reports } }";
    let files = [("compose.yaml", compose), ("compose.override.yml", changes)];
    let outcome = init(&files, &["--no-record"]);
    assert_contains(
        &outcome.manifest,
        &["queues: { reports", "sidekiq  --verbose"],
    );
    assert_contains(
        &outcome.printed,
        &["`cache` runs", "`dependencies.cache.queues`"],
    );
}
