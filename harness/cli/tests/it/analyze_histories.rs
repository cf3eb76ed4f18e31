//! Tests `rehearse analyze`. Stored histories must keep their verdicts, and invalid files must be
//! rejected.

use std::path::PathBuf;
use std::process::{Command, Output};

fn fixture(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("../fixtures/judge")
        .join(name)
}

/// Runs `rehearse analyze` in an empty directory with an empty environment. Returns the output and
/// the files that the command created.
fn run_analyze(name: &str) -> (Output, Vec<PathBuf>) {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg("analyze")
        .arg(fixture(name))
        .arg("--manifest")
        .arg(fixture("rehearsal.yaml"))
        .current_dir(directory.path())
        .env_clear()
        .output()
        .unwrap();
    let created = directory.path().read_dir().unwrap();
    (output, created.map(|entry| entry.unwrap().path()).collect())
}

#[test]
fn exit_code_matches_verdict_and_no_files_are_created() {
    for (name, code) in [
        ("passed", 0),
        ("failed", 1),
        ("error", 3),
        ("inconclusive", 4),
    ] {
        let (output, created) = run_analyze(&format!("{name}.jsonl"));
        assert_eq!(output.status.code(), Some(code), "{name}: {output:?}");
        assert!(created.is_empty(), "{created:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.contains("a killed packer packs once (features/parcels.feature:7)"));
    }
}

#[test]
fn prints_rule_and_violating_entries() {
    let (output, _) = run_analyze("failed.jsonl");
    insta::assert_snapshot!("failed", String::from_utf8(output.stdout).unwrap());
}

#[test]
fn rejects_file_that_is_not_a_history() {
    let (output, _) = run_analyze("rehearsal.yaml");
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8(output.stderr).unwrap();
    // Long paths are wrapped, so join the lines. A line number in the error shows that the file was
    // found and read.
    let text = text.replace([' ', '\n', '│'], "");
    assert!(text.contains("rehearsal.yaml:1"), "{text}");
    let (output, _) = run_analyze("missing.jsonl");
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn passed_history_says_that_state_was_not_compared() {
    let (output, _) = run_analyze("passed.jsonl");
    let text = String::from_utf8(output.stdout).unwrap();
    crate::mentions::assert_mentions(&text, &["durable state", "fault-free runs"]);
}
