//! Registers a custom protocol and runs scenarios against a real process that uses it.
//!
//! This is a separate executable because the protocol registry is global to the process.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod broker;
mod line;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, Mutex, Once};
use std::thread;

use rehearsal::explore::{Exploration, ExploreOptions, FaultKind, Shape};
use rehearsal::internal::suite::{Machine, Suite};
use rehearsal::test_target::{self, Target};
use rehearsal::{Harness, Verdict};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol;
use rehearsal_run::{Exit, Interrupt};

const MANIFEST: &str = r#"
version: 1
name: toy
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }
  store: { protocol: line, provide: external, url: "line://ADDRESS" }
processes:
  worker:
    command: python3 worker.py
    consumes: [queue/jobs]
    environment: { QUEUE: "${queue.jobs.url}", STORE_HOST: "${store.host}", STORE_PORT: "${store.port}" }
messages:
  submit: { queue: queue/jobs, body: { id: "${message.key}" } }
  correlate:
    queue: [{ body: $.id }]
stages:
  storing: { process: worker, before: { dependency: store, action: STORE } }
  stored: { process: worker, after: { dependency: store, action: STORE } }
terminal:
  done: { stage: stored }
"#;

const QUEUE_MANIFEST: &str = r#"
version: 1
name: toy-queue
dependencies:
  broker: { protocol: line, provide: embedded, queues: { lines: {} } }
  carrier: { protocol: http, provide: stub, routes: [{ on: POST /parcels, idempotency: { header: Idempotency-Key } }] }
processes:
  worker:
    command: [python3, consumer.py, WHEN, "${broker.port}", "${carrier.url}"]
    consumes: broker/lines
messages:
  submit: { queue: broker/lines, body: { id: "${message.key}" } }
"#;

fn register() {
    static REGISTERED: Once = Once::new();
    REGISTERED.call_once(|| rehearsal_engine::protocols::register(&line::Line).unwrap());
}

/// Starts a server that replies `OK` to every line. Returns its address and the lines it has
/// received.
fn server() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let received = Arc::<Mutex<Vec<String>>>::default();
    let sink = Arc::clone(&received);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let sink = Arc::clone(&sink);
            thread::spawn(move || {
                for line in BufReader::new(&client).lines().map_while(Result::ok) {
                    sink.lock().unwrap().push(line);
                    let _ = (&client).write_all(b"OK\n");
                }
            });
        }
    });
    (address, received)
}

/// Runs a scenario with two messages and `fault`. Returns the verdict, the output and the lines
/// that the server received.
fn rehearse(fault: &str) -> (Exit, String, Vec<String>) {
    register();
    let (address, received) = server();
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    write("worker.py", include_str!("worker.py"));
    let manifest = write("rehearsal.yaml", &MANIFEST.replace("ADDRESS", &address));
    let feature = format!(
        "Feature: toy\n  Scenario: one fault\n    Given the messages M1 to M2\n    And {fault}\n    \
         When all messages are submitted\n    Then the system is idle\n"
    );
    write("toy.feature", &feature);
    let target = Target::new("toy", directory.path()).reports(directory.path().join("reports"));
    let machine = Machine::with_program(std::env::current_exe().unwrap());
    let suite = || Ok(Suite::new(Manifest::load(&manifest)?, machine));
    let mut out = Vec::new();
    let mut err = Vec::new();
    let arguments = std::iter::empty();
    let interrupt = Interrupt::new();
    let exit = test_target::run(&target, arguments, suite, &interrupt, &mut out, &mut err);
    let received = received.lock().unwrap().clone();
    (
        exit,
        String::from_utf8([out, err].concat()).unwrap(),
        received,
    )
}

#[test]
fn kill_before_call_stores_each_job_once() {
    let (exit, printed, mut received) = rehearse("the worker is killed at storing of M2 once");
    assert_eq!(exit, Exit::Passed, "{printed}");
    assert_eq!(received.len(), 2, "{received:?}");
    received.dedup();
    assert_eq!(received.len(), 2, "{received:?}");
}

#[test]
fn kill_at_unreached_call_is_inconclusive() {
    let (exit, printed, _) = rehearse("the worker is killed before \"PING\" of any message once");
    assert_eq!(exit, Exit::Inconclusive, "{printed}");
}

#[test]
fn ignored_error_loses_job() {
    let (exit, printed, received) = rehearse("the worker gets error BUSY at \"STORE\" of M2 once");
    assert_eq!(exit, Exit::Failed, "{printed}");
    assert!(printed.contains("M2"), "{printed}");
    assert_eq!(received.len(), 1, "{received:?}");
}

#[test]
fn manifest_is_validated_against_protocol_actions() {
    register();
    let text = MANIFEST
        .replace("ADDRESS", "127.0.0.1:7000")
        .replace("action: STORE", "action: STOER");
    let error = Manifest::parse(Path::new("rehearsal.yaml"), &text).unwrap_err();
    let message = format!("{error:?}");
    assert!(
        message.contains("STOER") && message.contains("PING"),
        "{message}"
    );
}

#[test]
fn rejects_duplicate_protocol_key() {
    register();
    assert!(rehearsal_engine::protocols::register(&line::Line).is_err());
    assert!(protocol::register(protocol::http::HTTP).is_err());
}

#[test]
fn detects_protocol_from_compose_image() {
    register();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("compose.yaml");
    let services = "services:
  shelf: { image: lined:2 }
  api:
    image: shop
    entrypoint: [shop]
    command: [api]
    ports: ['8080']
    environment: { PORT: '8080', SHELF: 'line://shelf:7000' }
";
    std::fs::write(&file, services).unwrap();
    let options = rehearsal_init::Options {
        from: vec![file.clone()],
        submit: Some("api POST /jobs".to_owned()),
        ..Default::default()
    };
    let env = std::collections::BTreeMap::new();
    let draft = rehearsal_init::generate(&options, file.parent().unwrap(), &env).unwrap();
    let text = draft.to_yaml();
    assert!(
        text.contains("shelf: { protocol: line, provide: container"),
        "{text}"
    );
    assert!(text.contains("address: shelf"), "{text}");
}

/// Explores a worker on the toy queue, which acknowledges its batches `early` or `late`.
fn explore(when: &str, verdict: Verdict) -> Exploration {
    explore_with(ExploreOptions::new(), when, verdict)
}

fn explore_with(options: ExploreOptions, when: &str, verdict: Verdict) -> Exploration {
    register();
    let directory = tempfile::tempdir().unwrap();
    let manifest = directory.path().join("rehearsal.yaml");
    fs::write(&manifest, QUEUE_MANIFEST.replace("WHEN", when)).unwrap();
    fs::write(
        directory.path().join("consumer.py"),
        include_str!("consumer.py"),
    )
    .unwrap();
    let options = options.faults([FaultKind::Kill, FaultKind::Redelivered]);
    Harness::new(manifest)
        .reports(directory.path().join("reports"))
        .explore_expecting(verdict, &options)
}

#[test]
fn the_gate_passes_only_accepted_findings() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("accepted.yaml");
    let check = || ExploreOptions::new().check(&file);
    let accept = || ExploreOptions::new().accept(&file);
    explore_with(check(), "early", Verdict::Invalid);
    explore_with(accept(), "late", Verdict::Passed);
    explore_with(check(), "early", Verdict::Failed);
    explore_with(accept(), "early", Verdict::Failed);
    explore_with(check(), "early", Verdict::Passed);
}

#[test]
fn batch_that_is_acknowledged_after_its_work_survives() {
    let exploration = explore("late", Verdict::Passed);
    assert!(
        exploration.coverage().is_complete(),
        "{}",
        exploration.summary()
    );
}

#[test]
fn batch_that_is_acknowledged_before_its_work_is_lost() {
    let exploration = explore("early", Verdict::Failed);
    for finding in exploration.findings() {
        assert_eq!(
            finding.shape,
            Some(Shape::AcknowledgedTooEarly),
            "{}",
            exploration.summary()
        );
    }
}
