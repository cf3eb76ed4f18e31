//! Registers a custom protocol and runs scenarios against a real process that uses it.
//!
//! This is a separate executable because the protocol registry is global to the process.

#![allow(
    clippy::unwrap_used,
    reason = "test helpers may panic"
)]

mod line;

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, Mutex, Once};
use std::thread;

use rehearsal_cli::cli::{Rehearsals, Surroundings};
use rehearsal_gherkin::Exit;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol;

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

fn register() {
    static REGISTERED: Once = Once::new();
    REGISTERED.call_once(|| rehearsal_engine::protocols::register(&line::Line).unwrap());
}

/// Starts a server that replies `OK` to every line. Returns its address and the lines it has
/// received.
fn server() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let got = Arc::<Mutex<Vec<String>>>::default();
    let kept = Arc::clone(&got);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let kept = Arc::clone(&kept);
            thread::spawn(move || {
                for line in BufReader::new(&client).lines().map_while(Result::ok) {
                    kept.lock().unwrap().push(line);
                    let _ = (&client).write_all(b"OK\n");
                }
            });
        }
    });
    (address, got)
}

/// Runs a scenario with two messages and `fault`. Returns the verdict, the output and the lines
/// that the server received.
fn rehearse(fault: &str) -> (Exit, String, Vec<String>) {
    register();
    let (address, got) = server();
    let home = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = home.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    write("worker.py", include_str!("worker.py"));
    let manifest = write("rehearsal.yaml", &MANIFEST.replace("ADDRESS", &address));
    let feature = format!(
        "Feature: toy\n  Scenario: one fault\n    Given the messages M1 to M2\n    And {fault}\n    \
         When all messages are submitted\n    Then the system is idle\n"
    );
    let feature = write("toy.feature", &feature);
    let printed = write("printed", "");
    let out = fs::File::options().append(true).open(&printed).unwrap();
    let mut surroundings = Surroundings {
        err: Box::new(out.try_clone().unwrap()),
        out: Box::new(out),
        colour: Some(false),
        live: false,
        ci: rehearsal_gherkin::report::Ci::default(),
        ..Surroundings::of_process().unwrap()
    };
    let arguments = [
        "rehearse".into(),
        "--manifest".into(),
        manifest.into(),
        "--reports".into(),
        home.path().join("reports").into(),
        feature.into(),
    ];
    let rehearsals = Rehearsals::with_program(env!("CARGO_BIN_EXE_rehearse").into());
    let exit = rehearsals.main(arguments.into(), &mut surroundings);
    let got = got.lock().unwrap().clone();
    (exit, fs::read_to_string(printed).unwrap(), got)
}

#[test]
fn a_kill_before_a_call_lands_and_the_server_gets_each_job_once() {
    let (exit, printed, mut got) = rehearse("the worker is killed at storing of M2 once");
    assert_eq!(exit, Exit::Passed, "{printed}");
    assert_eq!(got.len(), 2, "{got:?}");
    got.dedup();
    assert_eq!(got.len(), 2, "{got:?}");
}

#[test]
fn a_kill_at_a_call_that_is_never_made_proves_nothing() {
    let (exit, printed, _) = rehearse("the worker is killed before \"PING\" of any message once");
    assert_eq!(exit, Exit::Unproven, "{printed}");
}

#[test]
fn a_worker_that_overlooks_an_error_loses_its_job() {
    let (exit, printed, got) = rehearse("the worker gets error BUSY at \"STORE\" of M2 once");
    assert_eq!(exit, Exit::Failed, "{printed}");
    assert!(printed.contains("M2"), "{printed}");
    assert_eq!(got.len(), 1, "{got:?}");
}

#[test]
fn a_manifest_is_checked_by_the_protocol_s_own_grammar() {
    register();
    let text = MANIFEST
        .replace("ADDRESS", "127.0.0.1:7000")
        .replace("action: STORE", "action: STOER");
    let error = Manifest::parse(Path::new("rehearsal.yaml"), &text).unwrap_err();
    let told = format!("{error:?}");
    assert!(told.contains("STOER") && told.contains("PING"), "{told}");
}

#[test]
fn no_two_protocols_have_one_key() {
    register();
    assert!(rehearsal_engine::protocols::register(&line::Line).is_err());
    assert!(protocol::register(protocol::http::HTTP).is_err());
}

#[test]
fn a_server_of_a_compose_file_is_known_by_its_image() {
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
    let compose =
        rehearsal_cli::init::Compose::read(&file, &std::collections::BTreeMap::new()).unwrap();
    let draft = rehearsal_cli::init::of_compose(&compose, Some("api POST /jobs")).unwrap();
    let text = draft.text();
    assert!(
        text.contains("shelf: { protocol: line, provide: container"),
        "{text}"
    );
    assert!(text.contains("${shelf.url}"), "{text}");
}
