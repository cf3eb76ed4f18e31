//! Tests how `rehearse check` validates a manifest, both statically and against a database.

use std::fs;
use std::process::Command;

use test_support::postgres as server;

use crate::check::scenario;
use crate::mentions::assert_mentions;
use crate::wording::assert_wording;

/// A manifest with a database and a worker. These tests never start the worker.
const MANIFEST: &str = "\
version: 1
name: books
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
processes:
  packer:
    command: cat
    consumes: queue/orders
    environment: { DATABASE_URL: \"${database.url}\", QUEUE: \"${queue.orders.url}\" }
messages:
  submit: { queue: queue/orders, body: { id: \"${message.key}\" } }
totals:
  parcels:
    reported:
      dependency: database
      query: >-
        select count(*)
        from pg_class
        where relname = 'parcels'
observations:
  state: { dependency: database, query: \"select relname from pg_class where relname = $1\" }
";

/// Runs `check` on `manifest` and one scenario. Returns the exit code and the combined output.
fn run_check(manifest: &str, options: &[&str]) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("rehearsal.yaml"), manifest).unwrap();
    let feature = scenario("Given the message M1\nWhen all messages are submitted");
    fs::create_dir_all(directory.path().join("features/deep")).unwrap();
    fs::write(directory.path().join("features/a.feature"), feature).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg("check")
        .args(options)
        .current_dir(directory.path().join("features/deep"))
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

#[test]
fn validates_queries_against_prepared_database() {
    let (code, text) = run_check(MANIFEST, &[]);
    assert_eq!(code, Some(0), "{text}");
    if server::find().is_none() {
        // No PostgreSQL server is available, so only the static checks ran. Other tests report the
        // missing server.
        return;
    }
    assert!(text.contains("2 queries"), "{text}");
    // Without a `prepare` command, a missing table is allowed: the processes may create it.
    let (code, text) = run_check(&MANIFEST.replace("from pg_class", "from parcels"), &[]);
    assert_eq!(code, Some(0), "{text}");
    let prepared = MANIFEST
        .replace("from pg_class", "from parcels")
        .replace("processes:", "prepare: [\"true\"]\nprocesses:");
    let (code, text) = run_check(&prepared, &[]);
    assert_eq!(code, Some(2), "{text}");
    assert_mentions(&text, &["totals.parcels.reported", "relation \"parcels\""]);
    let invalid = MANIFEST
        .replace("where relname = 'parcels'", "where relnam = 'parcels'")
        .replace("select relname from", "select relname, oid from");
    let (code, text) = run_check(&invalid, &[]);
    assert_eq!(code, Some(2), "{text}");
    assert_mentions(
        &text,
        &[
            "column \"relnam\" does not exist",
            "rehearsal.yaml:20:15",
            "name, oid",
            "rehearsal.yaml:22",
        ],
    );
    assert_eq!(text.matches("rehearsal.yaml:").count(), 2, "{text}");
    let (code, text) = run_check(&invalid, &["--static"]);
    assert_eq!(code, Some(0), "{text}");
    assert_wording("manifest_static_check", &text);
}

#[test]
fn rejects_malformed_query_without_database() {
    let invalid = MANIFEST.replace("select count(*)", "delete from x; select count(*");
    let (code, text) = run_check(&invalid, &["--static"]);
    assert_eq!(code, Some(2), "{text}");
    assert_wording("manifest_two_statements", &text);
}

#[test]
fn misspelled_top_level_key_is_one_error() {
    for key in [
        "dependencies:",
        "processes:",
        "messages:",
        "version:",
        "name:",
        "totals:",
    ] {
        let typo = format!("{}{}", &key[..3], &key[4..]);
        let invalid = MANIFEST.replacen(&format!("\n{key}"), &format!("\n{typo}"), 1);
        let invalid = if key == "version:" {
            MANIFEST.replacen(key, &typo, 1)
        } else {
            invalid
        };
        let (code, text) = run_check(&invalid, &["--static"]);
        assert_eq!(code, Some(2), "{text}");

        let suggestion = key.trim_end_matches(':');
        assert_mentions(&text, &[&format!("`{suggestion}`")]);
        assert_wording(&format!("manifest_misspelled_{suggestion}"), &text);
    }
}

#[test]
fn warns_about_unused_declarations() {
    let with_unused = MANIFEST
        .replace(
            "  queue: {",
            "  spare: { protocol: http, provide: stub, routes: [{ on: GET /x }] }\n  queue: {",
        )
        .replace("    consumes: queue/orders\n", "")
        .replace(
            "messages:",
            "settings:\n  timeout: { default: 3 }\nmessages:",
        );
    let (code, text) = run_check(&with_unused, &["--static"]);
    assert_eq!(code, Some(0), "{text}");
    assert_mentions(&text, &["`timeout`", "`spare`", "`queue/orders`"]);
    assert_wording("manifest_unused_parts", &text);
}

#[test]
fn rejects_out_of_range_queue_attributes() {
    let queue = "{ orders: { attributes: { VisibilityTimeout: 30s, DelaySeconds: 901 }, dead_letter: { queue: dead, max_receives: ten } }, dead: {} }";
    let (code, text) = run_check(&MANIFEST.replace("{ orders: {} }", queue), &["--static"]);
    assert_eq!(code, Some(2), "{text}");
    assert_mentions(&text, &["43200", "`30s`", "900", "1000", "`ten`"]);
    assert_wording("manifest_invalid_queue_attributes", &text);
}

#[test]
fn reports_missing_inputs_and_unwritable_reports() {
    let directory = tempfile::tempdir().unwrap();
    let rehearse = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(arguments)
            .current_dir(directory.path())
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code(), text)
    };
    let (code, text) = rehearse(&[]);
    assert_eq!(code, Some(2), "{text}");
    assert_wording("run_without_manifest", &text);
    fs::write(directory.path().join("rehearsal.yaml"), MANIFEST).unwrap();
    let (code, text) = rehearse(&[]);
    assert_eq!(code, Some(2), "{text}");
    assert_wording("run_without_features", &text);
    let feature = scenario("Given the message M1\nWhen all messages are submitted");
    fs::create_dir(directory.path().join("features")).unwrap();
    fs::write(directory.path().join("features/a.feature"), feature).unwrap();
    let (code, text) = rehearse(&["--reports", "/proc/reports"]);
    assert_eq!(code, Some(3), "{text}");
    assert_eq!(
        text.matches("/proc/reports").count(),
        1,
        "the error should appear once: {text}"
    );
    assert!(text.contains("`--reports DIR`"), "{text}");
}
