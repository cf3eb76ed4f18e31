use super::*;
use crate::protocol::redis::REDIS;
use crate::{Manifest, ManifestError};

fn parse_in(root: &Path, dependency: &str) -> Result<Manifest, ManifestError> {
    let text = format!(
        "version: 1\nname: shop\n\
         dependencies:\n  broker: {{ provide: embedded, {dependency} }}\n\
         processes:\n  api: {{ command: [sh], listens: true }}\n  \
           worker: {{ command: [sh, '${{broker.url}}'], consumes: broker }}\n\
         messages:\n  submit: {{ process: api, request: POST /orders }}\n"
    );
    Manifest::parse(&root.join("rehearsal.yaml"), &text)
}

fn parse(dependency: &str) -> Manifest {
    parse_in(Path::new("."), dependency).unwrap_or_else(|error| panic!("{dependency}: {error:?}"))
}

fn consumed(manifest: &Manifest) -> Vec<&str> {
    let queues = manifest.processes[1].consumes.iter();
    queues.map(|(_, queue)| queue.as_str()).collect()
}

fn commands(texts: &[&str]) -> Vec<Signature> {
    let command = |text: &&str| Signature::Commands(vec![(*text).to_owned()]);
    texts.iter().map(command).collect()
}

#[test]
fn every_built_in_preset_gives_a_valid_manifest() {
    let docs = include_str!("../../../../docs/reference/presets.md");
    for preset in built_in() {
        let row = format!(
            "| `{}` | {} |",
            preset.name,
            preset.versions.as_ref().unwrap()
        );
        assert!(docs.contains(&row), "{row}");
        for protocol in preset.protocols() {
            let manifest = parse(&format!("protocol: {protocol}, uses: {}", preset.name));
            assert!(manifest.dependencies[0].preset.is_some());
            assert!(!consumed(&manifest).is_empty(), "{}", preset.name);
            assert_eq!(manifest.warnings, [""; 0], "{}", preset.name);
        }
    }
}

#[test]
fn declares_the_named_queues_with_overrides() {
    let manifest = parse(
        "protocol: redis, uses: dramatiq, queues: { mail:, sms: { list: texts }, \
         sms-delayed: { consumed: false } }",
    );
    assert_eq!(consumed(&manifest), ["mail", "sms", "mail-delayed"]);
    let config = format!("{:?}", manifest.dependencies[0].config);
    assert!(config.contains("dramatiq:mail.XQ") && config.contains("\"texts\""));
    assert!(!config.contains("default"));
}

#[test]
fn a_queue_can_use_one_part_of_a_preset() {
    let manifest = parse(
        "protocol: postgres, queues: { jobs: { uses: graphile_worker, dead_letter: given-up }, \
         given-up: { uses: graphile_worker/failed } }",
    );
    assert_eq!(consumed(&manifest), ["jobs"]);
}

#[test]
fn default_limits_cover_a_recovery_of_up_to_two_minutes() {
    let idle = |keys: &str| {
        parse(&format!("protocol: redis, {keys}"))
            .limits
            .idle
            .as_secs()
    };
    assert_eq!(idle("uses: bullmq"), 85);
    assert_eq!(idle("uses: bullmq, recovery: 4s"), 20);
    assert_eq!(idle("uses: celery"), 20);
}

#[test]
fn errors_point_to_uses() {
    let directory = tempfile::tempdir().unwrap();
    let broad = "library: Own\ndefault_queue: jobs\n\
                 redis: { queues: { '{queue}': { list: own } }, bookkeeping: ['*'] }";
    std::fs::write(directory.path().join("broad.yaml"), broad).unwrap();
    std::fs::write(
        directory.path().join("own.yaml"),
        broad.replace('*', "own:*"),
    )
    .unwrap();
    assert!(parse_in(directory.path(), "protocol: redis, uses: own.yaml").is_ok());
    for (dependency, expected) in [
        ("protocol: redis, uses: celeri", "unknown preset `celeri`"),
        ("protocol: sqs, uses: sidekiq", "does not support"),
        ("protocol: redis, uses: missing.yaml", "cannot load"),
        ("protocol: redis, uses: broad.yaml", "could hide"),
        (
            "protocol: postgres, uses: pgqueuer, queues: { a:, b: }",
            "one queue",
        ),
    ] {
        let error = parse_in(directory.path(), dependency).unwrap_err();
        let [problem] = error.problems() else {
            panic!("{error:?}")
        };
        assert_eq!(problem.location.line, 4);
        assert!(problem.kind.to_string().contains(expected), "{problem:?}");
    }
}

#[test]
fn recognizes_a_library_and_its_queues() {
    let recognized = |texts: &[&str]| {
        let calls = commands(texts);
        let library = recognize(REDIS, &calls.iter().collect::<Vec<_>>())?;
        Some(format!(
            "{} {}",
            library.preset.name,
            library.queues.join(" ")
        ))
    };
    let celery = ["SADD _kombu.binding.mail", "BRPOP mail {}", "LPUSH audit"];
    assert_eq!(recognized(&celery).unwrap(), "celery mail");
    assert_eq!(
        recognized(&["ZRANGEBYSCORE arq:queue"]).unwrap(),
        "arq queue"
    );
    let bullmq = ["EVAL bull:orders:wait bull:orders:meta bull:orders:active"];
    assert_eq!(recognized(&bullmq).unwrap(), "bullmq orders");
    assert_eq!(recognized(&["BRPOP jobs"]), None);
    let braces = ["EVAL bull:{mail}:wait bull:{mail}:meta bull:{mail}:active"];
    assert_eq!(recognized(&braces).unwrap(), "bullmq {mail}");
    let rq = [
        "BLPOP rq:queue:mail:urgent",
        "LMOVE rq:queue:sms rq:queue:sms:intermediate",
    ];
    assert_eq!(recognized(&rq).unwrap(), "rq mail:urgent sms");
}

#[test]
fn recognizes_a_prefix() {
    for (call, preset, prefix) in [
        (
            "EVAL a:b:mail:wait a:b:mail:meta a:b:mail:id",
            "bullmq",
            "a:b",
        ),
        (
            "EVAL shop_queues:mail shop_queues:mail:notify",
            "laravel",
            "shop_",
        ),
    ] {
        let library = recognize(REDIS, &[&commands(&[call])[0]]).unwrap();
        assert_eq!(library.preset.name, preset);
        assert_eq!(library.prefix.as_deref(), Some(prefix));
        assert_eq!(library.queues, ["mail"]);
    }
}

#[test]
fn a_name_and_a_prefix_go_into_the_keys() {
    let (key, value) = queue_entry("{mail}");
    let manifest = parse(&format!(
        "protocol: redis, uses: bull, prefix: shop, queues: {{ {key}: {value} }}"
    ));
    assert_eq!(consumed(&manifest), ["mail", "mail-delayed"]);
    let broker = &manifest.dependencies[0];
    assert!(format!("{:?}", broker.config).contains("shop:{mail}:failed"));
    let bookkeeping = broker.library().unwrap().bookkeeping();
    assert_eq!(Vec::from_iter(bookkeeping), ["shop:{mail}:*"]);
    for keys in [
        "uses: rq, prefix: shop",
        "queues: { a: { list: a, name: b } }",
    ] {
        assert!(parse_in(Path::new("."), &format!("protocol: redis, {keys}")).is_err());
    }
}

#[test]
fn the_name_of_a_job_can_be_in_the_reply() {
    let library = load("bullmq", Path::new("."), &mut PresetFiles::new())
        .unwrap()
        .library_for("redis")
        .unwrap();
    let name = library.job_name(
        ["17", "name\nsend-invoice\ndata\n{}\n"]
            .map(str::to_owned)
            .into_iter(),
    );
    assert_eq!(name.as_deref(), Some("send-invoice"));
}

#[test]
fn a_queue_can_have_its_own_prefix() {
    let manifest = parse(
        "protocol: redis, uses: bullmq, queues: { events: {}, bus: { name: events, prefix: Bus } }",
    );
    let dependency = &manifest.dependencies[0];
    let crate::protocol::redis::RedisConfig { queues } = dependency.config.get().unwrap();
    assert_eq!(queues["events"].key(), "bull:events:wait");
    assert_eq!(queues["bus-delayed"].key(), "Bus:events:delayed");
    let library = dependency.library().unwrap();
    assert_eq!(library.main_queues(), ["events", "bus"]);
    assert!(library.bookkeeping().contains("Bus:events:*"));

    let calls = commands(&[
        "EVALSHA bull:events:wait bull:events:meta bull:events:id",
        "EVALSHA Bus:events:wait Bus:events:meta Bus:events:id",
        "EVALSHA Bus:mails:wait Bus:mails:meta Bus:mails:id",
    ]);
    assert_eq!(
        library.queues_under_other_prefixes(&Vec::from_iter(&calls)),
        [("Bus".to_owned(), "mails".to_owned())]
    );
}

#[test]
fn recognizes_celery_with_a_prefix_and_priorities() {
    let calls = commands(&[
        "SADD shop:_kombu.binding.mail",
        "BRPOP shop:mail shop:mail:3 shop:mail:6 shop:mail:9",
        "EVALSHA shop:unacked_mutex",
    ]);
    let library = recognize(REDIS, &Vec::from_iter(&calls)).unwrap();
    assert_eq!(library.preset.name, "celery");
    assert_eq!(library.prefix.as_deref(), Some("shop:"));
    assert_eq!(library.queues, ["mail"]);
}
