//! Manifest checks of `rehearse check`, both static and against a prepared database.

use std::fs;
use std::process::Command;

use crate::check::scenario;
use crate::mentions::assert_mentions;
use crate::wording::assert_wording;

/// A manifest with a database and a worker that these tests never start.
const BOOKS: &str = "\
version: 1
name: books
dependencies:
  database: { protocol: postgres, provide: embedded }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
processes:
  packer:
    command: packer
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
fn checked(manifest: &str, options: &[&str]) -> (Option<i32>, String) {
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
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(said).unwrap())
}

#[test]
fn queries_are_looked_at_by_a_prepared_database_with_their_line() {
    let (code, said) = checked(BOOKS, &[]);
    assert_eq!(code, Some(0), "{said}");
    // Matches wording because `check` has no JSON output that shows whether queries were validated.
    if said.contains("skipped validating") {
        // No PostgreSQL server is available, so only the static checks ran. Other tests report the
        // missing server.
        return;
    }
    assert!(said.contains("2 queries"), "{said}");
    // Without a `prepare` command, a missing table is allowed: the processes may create it.
    let (code, said) = checked(&BOOKS.replace("from pg_class", "from parcels"), &[]);
    assert_eq!(code, Some(0), "{said}");
    let prepared = BOOKS
        .replace("from pg_class", "from parcels")
        .replace("processes:", "prepare: [\"true\"]\nprocesses:");
    let (code, said) = checked(&prepared, &[]);
    assert!(
        code == Some(2) && said.contains("\"parcels\" does not exist"),
        "{said}"
    );
    let wrong = BOOKS
        .replace("where relname = 'parcels'", "where relnam = 'parcels'")
        .replace("select relname from", "select relname, oid from");
    let (code, said) = checked(&wrong, &[]);
    assert_eq!(code, Some(2), "{said}");
    assert_mentions(
        &said,
        &[
            "column \"relnam\" does not exist",
            "rehearsal.yaml:20:15",
            "name, oid",
            "rehearsal.yaml:22",
        ],
    );
    assert_eq!(said.matches("rehearsal.yaml:").count(), 2, "{said}");
    let (code, said) = checked(&wrong, &["--static"]);
    assert_eq!(code, Some(0), "{said}");
    assert_wording("manifest_static_check", &said);
}

#[test]
fn what_a_query_cannot_be_is_found_without_a_database() {
    let wrong = BOOKS.replace("select count(*)", "delete from x; select count(*");
    let (code, said) = checked(&wrong, &["--static"]);
    assert_eq!(code, Some(2), "{said}");
    assert_wording("manifest_two_statements", &said);
}

#[test]
fn a_slip_at_the_top_is_one_mistake() {
    for key in [
        "dependencies:",
        "processes:",
        "messages:",
        "version:",
        "name:",
        "totals:",
    ] {
        let slip = format!("{}{}", &key[..3], &key[4..]);
        let wrong = BOOKS.replacen(&format!("\n{key}"), &format!("\n{slip}"), 1);
        let wrong = if key == "version:" {
            BOOKS.replacen(key, &slip, 1)
        } else {
            wrong
        };
        let (code, said) = checked(&wrong, &["--static"]);
        assert_eq!(code, Some(2), "{said}");

        let meant = key.trim_end_matches(':');
        assert_mentions(&said, &[&format!("`{meant}`")]);
        assert_wording(&format!("manifest_misspelled_{meant}"), &said);
    }
}

#[test]
fn what_nothing_uses_is_remarked_and_setting_it_is_a_mistake() {
    let idle = BOOKS
        .replace(
            "  queue: {",
            "  spare: { protocol: http, provide: stub, routes: [{ on: GET /x }] }\n  queue: {",
        )
        .replace("    consumes: queue/orders\n", "")
        .replace(
            "messages:",
            "settings:\n  timeout: { default: 3 }\nmessages:",
        );
    let (code, said) = checked(&idle, &["--static"]);
    assert_eq!(code, Some(0), "{said}");
    assert_mentions(&said, &["`timeout`", "`spare`", "`queue/orders`"]);
    assert_wording("manifest_unused_parts", &said);
}

#[test]
fn attributes_of_queues_that_no_service_takes() {
    let queue = "{ orders: { attributes: { VisibilityTimeout: 30s, DelaySeconds: 901 }, dead_letter: { queue: dead, max_receives: ten } }, dead: {} }";
    let (code, said) = checked(&BOOKS.replace("{ orders: {} }", queue), &["--static"]);
    assert_eq!(code, Some(2), "{said}");
    assert_mentions(&said, &["43200", "`30s`", "900", "1000", "`ten`"]);
    assert_wording("manifest_invalid_queue_attributes", &said);
}

#[test]
fn a_manifest_without_features_and_reports_that_cannot_be_written() {
    let directory = tempfile::tempdir().unwrap();
    let rehearse = |arguments: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(arguments)
            .current_dir(directory.path())
            .output()
            .unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code(), said)
    };
    let (code, said) = rehearse(&[]);
    assert_eq!(code, Some(2), "{said}");
    assert_wording("run_without_manifest", &said);
    fs::write(directory.path().join("rehearsal.yaml"), BOOKS).unwrap();
    let (code, said) = rehearse(&[]);
    assert_eq!(code, Some(2), "{said}");
    assert_wording("run_without_features", &said);
    let feature = scenario("Given the message M1\nWhen all messages are submitted");
    fs::create_dir(directory.path().join("features")).unwrap();
    fs::write(directory.path().join("features/a.feature"), feature).unwrap();
    let (code, said) = rehearse(&["--reports", "/proc/reports"]);
    assert_eq!(code, Some(3), "{said}");
    assert_eq!(
        said.matches("/proc/reports").count(),
        1,
        "the error should appear once: {said}"
    );
    assert!(said.contains("`--reports DIR`"), "{said}");
}
