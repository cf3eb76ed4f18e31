//! Tests `rehearse init`, which adds missing keys to a manifest without
//! changing its existing text.

use std::fs;
use std::path::PathBuf;

use crate::case::Case;
use crate::mentions::assert_mentions;
use crate::summary::{failures, has_full_coverage};

/// A minimal handwritten manifest. It has comments, mixes block and flow style, and omits
/// everything that `init` can infer.
const MINIMAL_MANIFEST: &str = r#"# a handwritten manifest
version: 1
name: parcels
dependencies:
  database: { protocol: postgres, provide: embedded }   # an inline comment
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
prepare:
  - { command: [python3, worker.py, migrate], environment: { DATABASE_URL: "${database.url}" } }
processes:
  worker:
    command: [python3, worker.py]
    environment: { DATABASE_URL: "${database.url}", ORDERS: "${queue.orders.url}", VARIANT: fixed }
    ready_within: 60s
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
"#;

fn manifest(system: &Case) -> PathBuf {
    system.project().join("rehearsal.yaml")
}

fn read_manifest(system: &Case) -> String {
    fs::read_to_string(manifest(system)).unwrap()
}

/// Returns whether `after` contains every line of `before`, in the same order.
fn contains_lines_in_order(after: &str, before: &str) -> bool {
    let mut lines = after.lines();
    before.lines().all(|line| lines.any(|other| other == line))
}

#[test]
fn record_only_adds_missing_keys() {
    let Some(system) = Case::copy("acknowledges-first") else {
        return;
    };
    fs::write(manifest(&system), MINIMAL_MANIFEST).unwrap();
    let printed = system.expect_exit(0, &["init", "--dry-run"]);
    assert_mentions(&printed, &["--dry-run"]);
    assert_eq!(read_manifest(&system), MINIMAL_MANIFEST);
    system.expect_exit(0, &["init"]);
    let written = read_manifest(&system);
    assert!(
        contains_lines_in_order(&written, MINIMAL_MANIFEST),
        "{written}"
    );
    for line in [
        "    consumes: queue/orders",
        "  received: { process: worker, after: { dependency: queue, action: ReceiveMessage, queue: orders } }",
        "  insert into parcels: { process: worker, after: { dependency: database, transaction: insert into parcels } }",
        "  done: { stage: insert into parcels }",
    ] {
        assert!(written.contains(line), "no `{line}` in {written}");
    }
    let checked = system.expect_exit(0, &["check"]);
    assert!(!checked.contains("warning"), "{checked}");
    system.expect_exit(0, &["init"]);
    assert_eq!(read_manifest(&system), written);
    let explored = system.expect_exit(0, &["explore", "--fault", "kill"]);
    assert!(has_full_coverage(&explored), "{explored}");
    // The manifest was recorded from the fixed variant of the worker. With the same manifest,
    // `explore` must find the bug in the broken variant.
    let broken = written.replace("VARIANT: fixed", "VARIANT: broken");
    fs::write(manifest(&system), broken).unwrap();
    let found = system.expect_exit(1, &["explore", "--fault", "kill"]);
    let lost = ("lost".to_owned(), r#"after "DeleteMessage""#.to_owned());
    assert_eq!(failures(&system.project()), [lost], "{found}");
}

#[test]
fn init_infers_routes() {
    let Some(system) = Case::copy("calls-without-a-key") else {
        return;
    };
    fs::remove_file(manifest(&system)).unwrap();
    let arguments = [
        "init",
        "--process",
        "worker=python3 worker.py",
        "--queue=sqs:orders",
        "--env=ORDERS=http://localhost:9324/000000000000/orders",
        "--env=DATABASE_URL=postgres://shop:secret@db/shop",
        "--env=PARTNER=https://api.partner.example",
        "--prepare",
        "python3 worker.py migrate",
        "--env",
        "VARIANT=broken",
    ];
    let printed = system.expect_exit(0, &arguments);
    let text = read_manifest(&system);
    assert!(text.contains("on: POST /labels"), "{text}{printed}");
    for address in ["\"db:5432\"", "\"localhost:9324\"", "api.partner.example"] {
        assert!(text.contains(&format!("address: {address}")), "{text}");
    }
    system.expect_exit(0, &["check"]);
    let found = system.expect_exit(1, &["explore", "--fault", "kill"]);
    assert!(found.contains("sends `POST /labels` twice"), "{found}");
    assert_mentions(&found, &["where:", "worker.py:"]);
    let rejected = system.expect_exit(2, &arguments);
    assert_mentions(&rejected, &["rehearsal.yaml", "--force"]);
    assert_eq!(read_manifest(&system), text);
}
