//! Runs small systems that reproduce public bug reports (`tests/foreign/`). Each system is tested
//! with only a manifest and feature files.
//!
//! A system has several variants, such as `broken` and `fixed`, and each scenario's name says which
//! variant it runs. `expected.json` gives the verdict and the required `evidence` for each variant.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::{assert_evidence, has_evidence};

const FOREIGN: PythonFixture = PythonFixture {
    directory: "foreign",
    imports: "import asyncpg, boto3, psycopg, celery",
};

/// The expected result of a variant's scenarios.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Expected {
    verdict: String,
    /// Patterns for [`assert_evidence`].
    #[serde(default)]
    evidence: Vec<Value>,
}

macro_rules! cases {
    ($($test:ident $folder:literal)*) => {
        $(#[test] fn $test() { assert_expected_verdicts(&FOREIGN, $folder); })*

        #[test]
        fn every_fixture_is_tested() {
            assert_all_fixtures_listed(&FOREIGN, &[$($folder),*]);
        }
    };
}

cases! {
    payload_deleted_first "payload-deleted-first"
    bulk_insert_forms "bulk-insert-forms"
    relay "relay"
    notify_publisher "notify-publisher"
    misspelled_selector "misspelled-selector"
    fifo_group "fifo-group"
    queues_by_name "queues-by-name"
    delay_after_receive "delay-after-receive"
    receive_without_backoff "receive-without-pause"
    two_faults_at_one_stage "two-faults-one-stage"
    unproxied_broker "unproxied-broker"
    published_before_commit "published-before-commit"
    celery_early_ack "celery-early-ack"
    batch_callback "batch-callback"
    one_write_for_several_messages "digest"
    fan_out "fan-out"
    no_heartbeat "no-heartbeat"
    expired_receipt "outlived-receipt"
    redrive_repeats_finished_job "redriven-and-done-again"
    ack_in_finally "ack-in-finally"
    marked_before_published "marked-before-published"
    new_idempotency_key_per_retry "key-for-each-try"
    batch_failures_misnamed "batch-failures-misnamed"
    key_committed_before_job "key-before-the-job"
    deduplicated_by_delivery_id "dedup-by-message-id"
    batch_delete_unchecked "batch-delete-unchecked"
    cursor_outbox "cursor-outbox"
    prefetched_and_deleted "prefetched-and-deleted"
    finished_job_runs_again "done-again"
    binary_uuid_ids "uuid-ids"
    retry_by_republish "retry-by-republish"
    several_jobs_in_one_message "records-in-one-envelope"
}

/// If the manifest omits `consumes` or a correlation selector, the harness infers the missing value
/// from the calls that it sees.
#[test]
fn infers_consumers_and_ids() {
    let omitted = [
        ("    consumes: queue/jobs\n", ""),
        ("    database: any-bind\n", ""),
    ];
    let Some(scenarios) = run(&FOREIGN, "batch-callback", &omitted) else {
        return;
    };
    for scenario in scenarios {
        let name = scenario["name"].as_str().unwrap();
        let expected = if name.contains("broken") {
            "failed"
        } else {
            "passed"
        };
        assert_eq!(scenario["verdict"], expected, "{scenario}");
    }
}

/// By default, violating a rule that is listed under `findings` only produces a warning. If the
/// rule is set to `fail`, the scenario fails. If it is set to `off`, nothing is reported.
#[test]
fn finding_severity_is_configurable() {
    let fails = "findings: { finished_dead_letter: fail }";
    for (replacement, is_reported) in [
        ("", true),
        ("findings: { finished_dead_letter: off }", false),
    ] {
        let Some(scenarios) = run(&FOREIGN, "outlived-receipt", &[(fails, replacement)]) else {
            return;
        };
        for scenario in scenarios {
            assert_eq!(scenario["verdict"], "passed", "{scenario}");
            let is_broken = scenario["name"].as_str().unwrap().contains("broken");
            let warning = json!({ "rule": "finished-dead-letter", "mentions": ["M1"] });
            assert_eq!(
                has_evidence(&scenario, &warning),
                is_broken && is_reported,
                "{scenario}"
            );
        }
    }
}

/// Receiving from a queue marked `consumed: false` is an error.
#[test]
fn receive_from_unconsumed_queue_is_error() {
    let consumed = "second: { attributes: { VisibilityTimeout: 30 } }";
    let unconsumed = "second: { attributes: { VisibilityTimeout: 30 }, consumed: false }";
    let Some(scenarios) = run(&FOREIGN, "relay", &[(consumed, unconsumed)]) else {
        return;
    };
    for scenario in scenarios {
        assert_eq!(scenario["verdict"], "error", "{scenario}");
        let data = ["queue/second", "consumed: false", "finisher"];
        let finding = json!({ "finding": "ambiguous-observation", "mentions": data });
        assert_evidence(&scenario, &finding);
    }
}

#[test]
fn unproxied_broker_requires_backlog() {
    let manifest = FOREIGN.source().join("unproxied-broker/rehearsal.yaml");
    let text = fs::read_to_string(manifest).unwrap();
    let background = &text[text.find("background:").unwrap()..text.find("messages:").unwrap()];
    let replacements = [(background, ""), ("idle: 30s", "idle: 3s")];
    for scenario in run(&FOREIGN, "unproxied-broker", &replacements).unwrap_or_default() {
        assert_eq!(scenario["verdict"], "error", "{scenario}");
        let keys = ["consumes", "background", "backlog"];
        let finding = json!({ "finding": "ambiguous-observation", "mentions": keys });
        assert_evidence(&scenario, &finding);
    }
}

/// Celery encodes the job ID in base64. If the selector does not decode it, the verdict is `error`
/// and the hint suggests `base64`.
#[test]
fn celery_envelope_requires_decoding() {
    let wrapped = r#"[{ body: "$ | base64 | json | $.body | base64 | json | $[0][0]" }]"#;
    let plain = "[{ body: $.headers.argsrepr }]";
    let Some(scenarios) = run(&FOREIGN, "celery-early-ack", &[(wrapped, plain)]) else {
        return;
    };
    for scenario in scenarios {
        assert_eq!(scenario["verdict"], "error", "{scenario}");
        let report = scenario.to_string();
        assert!(report.contains("base64"), "{report}");
    }
}

/// Asserts that `cases` names exactly the subdirectories of `programs` that have a manifest.
pub(crate) fn assert_all_fixtures_listed(programs: &PythonFixture, cases: &[&str]) {
    let tests: BTreeSet<String> = cases.iter().map(|case| (*case).to_owned()).collect();
    let entries = fs::read_dir(programs.source()).unwrap();
    let fixtures = entries
        .map(|entry| entry.unwrap())
        .filter(|entry| entry.path().join("rehearsal.yaml").exists())
        .map(|entry| entry.file_name().into_string().unwrap());
    assert_eq!(tests, fixtures.collect());
}

/// Runs a fixture after applying the replacements to its manifest. Returns the scenarios from
/// `summary.json`, or `None` if the test is skipped.
pub(crate) fn run(
    programs: &PythonFixture,
    case: &str,
    replacements: &[(&str, &str)],
) -> Option<Vec<Value>> {
    let path = programs.path()?;
    let root = TempDir::new().unwrap();
    copy_dir(&programs.source().join(case), root.path());
    for shared in ["base.py", "content.txt"] {
        let source = programs.source().join(shared);
        if source.exists() {
            fs::copy(source, root.path().join(shared)).unwrap();
        }
    }
    let manifest = root.path().join("rehearsal.yaml");
    let mut text = fs::read_to_string(&manifest).unwrap();
    for (original, replacement) in replacements {
        assert!(text.contains(original), "{case}: {original}");
        text = text.replace(original, replacement);
    }
    fs::write(manifest, text).unwrap();
    let summary = root.path().join("summary.json");
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(["-j", "2", "--report", "json=summary.json", "features"])
        .current_dir(root.path())
        .env("PATH", path)
        .output()
        .unwrap();
    let printed = output_text(&output);
    let summary = fs::read(summary).unwrap_or_else(|error| panic!("{error}\n{printed}"));
    let summary: Value = serde_json::from_slice(&summary).unwrap();
    let scenarios = summary["scenarios"].as_array().unwrap().clone();
    assert!(!scenarios.is_empty(), "{printed}");
    Some(scenarios)
}

pub(crate) fn assert_expected_verdicts(programs: &PythonFixture, case: &str) {
    let Some(scenarios) = run(programs, case, &[]) else {
        return;
    };
    let expected = fs::read(programs.source().join(case).join("expected.json")).unwrap();
    let expected: BTreeMap<String, Expected> = serde_json::from_slice(&expected).unwrap();
    for scenario in scenarios {
        let name = scenario["name"].as_str().unwrap();
        let variant = ["broken", "fixed"]
            .into_iter()
            .find(|variant| name.contains(variant))
            .unwrap_or("other");
        let outcome = &expected[variant];
        assert_eq!(scenario["verdict"], outcome.verdict, "{name}\n{scenario}");
        for pattern in &outcome.evidence {
            assert_evidence(&scenario, pattern);
        }
    }
}
