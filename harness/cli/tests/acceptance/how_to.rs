//! Runs each manifest in `docs/guides/patterns.md` with the programs in `tests/how_to/`. Each
//! system must pass both without faults and with a crash.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::python::{PythonFixture, copy_dir, output_text};

const HOW_TO: PythonFixture = PythonFixture {
    directory: "how_to",
    imports: "import boto3, psycopg",
};

/// Returns each pattern's manifest, keyed by the first word of its heading.
fn documented_manifests() -> Vec<(String, String)> {
    let reference = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/patterns.md");
    let reference = fs::read_to_string(reference).unwrap();
    let sections = reference.split("\n## ").skip(1);
    sections
        .map(|section| {
            let subject = section.split_whitespace().next().unwrap();
            let manifest = section.split("```yaml\n").nth(1).unwrap();
            let manifest = manifest.split("```").next().unwrap();
            (subject.to_lowercase(), manifest.to_owned())
        })
        .collect()
}

macro_rules! how_tos {
    ($($test:ident $subject:literal)*) => {
        $(#[test] fn $test() { assert_passes($subject); })*

        #[test]
        fn every_pattern_is_tested() {
            let run = BTreeSet::from([$($subject.to_owned()),*]);
            assert_eq!(run, documented_manifests().into_iter().map(|(subject, _)| subject).collect());
        }
    };
}

how_tos! {
    relay "relay"
    retry_by_republishing "retry"
    batch_callback "batch"
    fan_out "fan-out"
    system_without_queue "system"
    stateful_stub "stub"
    own_service "service"
    fifo_queue "fifo"
}

fn assert_passes(subject: &str) {
    let Some(path) = HOW_TO.path() else { return };
    let all = documented_manifests();
    let (_, manifest) = all.iter().find(|(name, _)| name == subject).unwrap();
    let root = TempDir::new().unwrap();
    copy_dir(&HOW_TO.source().join(subject), root.path());
    let common = HOW_TO.source().join("common.py");
    fs::copy(common, root.path().join("common.py")).unwrap();
    fs::write(root.path().join("rehearsal.yaml"), manifest).unwrap();
    let scenarios = run(root.path(), &path);
    for scenario in scenarios.as_array().unwrap() {
        assert_eq!(scenario["verdict"], "passed", "{subject}: {scenario}");
    }
}

fn run(root: &Path, path: &std::ffi::OsStr) -> Value {
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .args(["-j", "2", "--report", "json=summary.json", "case.feature"])
        .current_dir(root)
        .env("PATH", path)
        .output()
        .unwrap();
    let text = output_text(&output);
    let summary = fs::read(root.join("summary.json"));
    let summary = summary.unwrap_or_else(|error| panic!("{error}\n{text}"));
    let summary: Value = serde_json::from_slice(&summary).unwrap();
    summary["scenarios"].clone()
}
