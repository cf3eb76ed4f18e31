//! Tests the manifests that `rehearse init` writes. Nothing is built or run.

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
fn addresses_keep_every_part() {
    let login = "${db.user}:${db.password}@${db.host}:${db.port}/${db.name}";
    let cases = [
        (
            "postgres://a:b@db/shop?sslmode=disable",
            "${db.url}?sslmode=disable",
        ),
        (
            "postgresql+psycopg://a@db:5432/shop",
            &format!("postgresql+psycopg://{login}"),
        ),
        (
            "postgresql://a:b@prod.example/shop",
            &format!("postgresql://{login}"),
        ),
        (
            "jdbc:postgresql://db/shop?ssl=false",
            "jdbc:postgresql://${db.host}:${db.port}/${db.name}?ssl=false&user=${db.user}&password=${db.password}",
        ),
        (
            "Host=db;Database=shop;Pooling=true",
            "port=${db.port};Host=${db.host};Database=${db.name};Pooling=true",
        ),
        ("redis://:secret@cache:6379/0", "${cache.url}"),
        (
            "redis://cache/3?timeout=1",
            "redis://${cache.host}:${cache.port}/3?timeout=1",
        ),
        ("cache:6379", "${cache.host}:${cache.port}"),
        (
            "amqp://guest:guest@mq/%2f/messages?heartbeat=5",
            "${mq.url}/messages?heartbeat=5",
        ),
        ("http://aws:4566/000000000000/orders", "${aws.orders.url}"),
        (
            "https://pay.example/v2/?key=1",
            "${pay-example.url}/v2/?key=1",
        ),
        (
            "http://web:8000/hooks",
            "http://${process.web.address}/hooks",
        ),
        ("5$$", "5$$"),
    ];
    let variables = cases.iter().enumerate();
    let variables = variables.map(|(index, (value, _))| format!("V{index}: '{value}'"));
    let compose = format!(
        "services:
  db: {{ image: postgis/postgis }}
  cache: {{ image: valkey/valkey }}
  mq: {{ image: rabbitmq }}
  aws: {{ image: localstack/localstack }}
  web:
    image: shop
    entrypoint: sh -c 'pg_isready -h db -U a && nc -z cache 6379 && shop --port=8000'
    expose: [8000]
    environment: {{ {} }}",
        variables.collect::<Vec<_>>().join(", ")
    );
    let manifest = complete(&[("compose.yaml", &compose)], &[SUBMIT]);
    for (index, (_, expected)) in cases.iter().enumerate() {
        assert_contains(&manifest, &[&format!("V{index}: \"{expected}\"\n")]);
    }
    let script = "pg_isready -h ${db.host} -p ${db.port} -U a && nc -z ${cache.host} ${cache.port} \
                  && shop --port=${port}";
    assert_contains(&manifest, &[script, "listens: true"]);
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
            "services: { app: { build: ., environment: { DB_PASSWORD: '${SHOP_SECRET:?}', FLAG: on } } }",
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
            "command: [tini, gunicorn, shop, \"--bind\", \"${listen}\"]",
            "ready: { http: /up }",
            "prepare:",
            "rehearsal\", shop, create]",
            "DB_PORT: \"${db.port}\"",
            "DB_PASSWORD: \"${db.password}\"",
            "QUEUE_DRIVER: redis",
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
fn gaps_are_marked_and_nothing_is_recorded() {
    let compose = "services:
  events: { image: 'apache/kafka:4', entrypoint: start }
  mail: { image: axllent/mailpit }
  web:
    image: no-such-image-here
    env_file: missing.env
    ports: ['8000:8000']
    environment: { KEY: '${SHOP_KEY:?}', SMTP_HOST: mail, EVENTS: 'events:9092' }";
    let outcome = init(&[("compose.yaml", compose)], &[]);
    assert_eq!(outcome.code, Some(0), "{}", outcome.printed);
    let gaps = [
        "SHOP_KEY",
        "missing.env",
        "docker compose pull",
        "messages.submit",
    ];
    assert_mentions(&outcome.printed, &[GAPS, "Kafka", "Other brokers"]);
    assert_mentions(&outcome.printed, &gaps);
    assert_eq!(outcome.manifest.matches("# TODO:").count(), gaps.len());
    assert_contains(
        &outcome.manifest,
        &[
            "mail: { protocol: smtp, provide: stub }",
            "SMTP_PORT: \"${mail.port}\"",
            "EVENTS: \"${process.events.address}\"",
            "listens: 8000",
            "background: { settle: 3s }",
            "# submit: { process: web,",
        ],
    );
    let outcome = init(&[], &["--process=worker=shop", "--database=mysql"]);
    assert_eq!(outcome.code, Some(0), "{}", outcome.printed);
    assert_mentions(&outcome.printed, &[GAPS, "MySQL", "Other brokers"]);
}

#[test]
fn programs_get_addresses_with_or_without_source_code() {
    let servers = [
        "--queue=amqp:orders",
        "--database=postgres",
        "--external=partner",
    ];
    let manifest = complete(
        &[],
        &[&["--process=worker=java -jar app.jar"], &servers[..]].concat(),
    );
    let parts = [
        "${broker.url}",
        "${partner.url}",
        "${database.name}",
        "jdbc:postgresql:",
    ];
    assert_contains(&manifest, &parts);
    assert_contains(
        &manifest,
        &["consumes: broker", "submit: { queue: broker/orders,"],
    );

    let source = "getenv('DB_DATABASE'); env('JDBC_URL'); env('RABBITMQ_VHOST'); env('PORT');";
    let processes = [
        "--process=api=php -S 127.0.0.1:8000 app.php",
        "--process=worker=php app.php",
    ];
    let manifest = complete(
        &[("app.php", source)],
        &[&processes, &servers[..], &[SUBMIT]].concat(),
    );
    let parts = [
        "DB_DATABASE: \"${database.name}\"",
        "JDBC_URL: \"jdbc:",
        "${broker.vhost}",
    ];
    assert_contains(&manifest, &parts);
    assert_contains(&manifest, &["\"127.0.0.1:${port}\""]);
    assert_eq!(
        manifest.matches("\n    listens: true").count(),
        1,
        "{manifest}"
    );
}

#[test]
fn installed_application_needs_no_edit() {
    let manifest = complete(
        &[("settings.py", r#"os.environ["SHOP_DB_URL"]"#)],
        &[
            "--process=worker=sh work",
            "--database=postgres",
            "--prepare=sh migrate",
            "--env=SETTINGS_MODULE=settings",
            "--env=EMAIL_HOST=localhost",
            "--env=STORE__HOST=localhost",
            "--env=STORE__PORT=5432",
            "--submit-command=sh enqueue ${message.key}",
        ],
    );
    let parts = [
        r#"SHOP_DB_URL: "${database.url}""#,
        r#"STORE__PORT: "${database.port}""#,
        r#"EMAIL_PORT: "${mail.port}""#,
        r#"EMAIL_HOST: "127.0.0.1""#,
        "\"${message.key}\"]\n    environment: *env1",
    ];
    assert_contains(&manifest, &parts);
}

#[test]
fn unknown_poolers_variables_and_volumes_are_accounted_for() {
    let compose = "services:
  mq: { image: rabbitmq }
  pool: { image: cloudamqp/amqproxy }
  web:
    image: shop
    entrypoint: shop --port=8000
    expose: [8000]
    volumes: ['keys:/keys']
    environment: [BROKER=amqp://a:b@pool/%2f/jobs, SERVICE=web, SHOP_KEY, SHOP_TOKEN=$SHOP_UNSET]";
    let manifest = complete(&[("compose.yaml", compose)], &[SUBMIT]);
    assert_contains(
        &manifest,
        &[
            "${mq.url}/jobs",
            "SHOP_KEY, SHOP_TOKEN",
            "/keys",
            "SERVICE: web",
        ],
    );
}

#[test]
fn sqs_clients_get_the_endpoint() {
    let files = [("worker.py", "os.environ['QUEUE_URL']")];
    let manifest = complete(
        &files,
        &["--process=worker=python3 worker.py", "--queue=sqs:orders"],
    );
    assert_contains(
        &manifest,
        &["${queue.orders.url}", "AWS_ENDPOINT_URL: \"${queue.url}\""],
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
        &["[/app/start]", "shop.mode: test", "PORT: \"${port}\""],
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
            "--name=a",
            "uses: sidekiq, queues: { mail: {}, low: {} } }",
        ),
        (
            "rq worker --url x high low",
            "--name=a",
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
            "--name=a",
            "postgres, provide: embedded, uses: delayed-job }",
        ),
        (
            "node worker.js",
            "--uses=bullmq",
            "redis, provide: embedded, uses: bullmq }",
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
fn connection_settings_are_converted_or_marked() {
    let compose = r#"services:
  db: { image: postgres }
  redis: { image: redis }
  worker:
    build: .
    command: sh -c "sidekiq \
      --verbose"
    environment:
      SHOP_DB_HOST: db
      POSTGRES_USER: shop
      EMAIL_HOST: mail.example.com
      EMAIL_USE_TLS: "true"
      REDIS_HOST: redis
      REDIS_SSL: "false"
      REPLICA: host=db.example.com port=5432
      ARCHIVE: HOST=localhost:PORT=5432
"#;
    let manifest = init(&[("compose.yaml", compose)], &["--no-record"]).manifest;
    let expected = [
        r#"SHOP_DB_USER: "${db.user}""#,
        "protocol: smtp, provide: stub, tls: true",
        "host=${db.host} port=${db.port}",
        "the host in ARCHIVE",
        "sidekiq  --verbose",
        "`dependencies.redis.queues`",
    ];
    assert_contains(&manifest, &expected);
    assert_eq!(manifest.matches("tls: true").count(), 1, "{manifest}");
}

#[test]
fn parts_that_are_not_converted_are_marked() {
    let compose = "services:
  broker: { image: rabbitmq }
  cache: { image: redis, command: redis-server --appendonly yes }
  first:
    build: .
    environment:
      BROKER_URL: amqp://broker
      EMAIL_URL: smtp+tls://mail.example.com
      FILES_ENDPOINT: files:9000
  second: { build: ., command: ./start-worker.sh }
";
    let changes = "services: { first: { command: celery worker -Q reports } }";
    let files = [("compose.yaml", compose), ("compose.override.yml", changes)];
    let outcome = init(&files, &["--no-record"]);
    assert_contains(&outcome.manifest, &["queues: { reports", "tls: true"]);
    let marked = ["${cache.url}", "`cache` runs", "FILES_ENDPOINT", "`second`"];
    assert_contains(&outcome.printed, &marked);
}
