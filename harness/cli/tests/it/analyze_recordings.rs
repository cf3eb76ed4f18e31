//! Tests `rehearse analyze` on the recording of a system that credits an account twice.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

const CASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../cases/second-credit");

/// A project with the manifest of the case, and its recording as the run `run`.
struct Project(TempDir);

impl Project {
    fn new(more_manifest: &str) -> Self {
        let project = Self(TempDir::new().unwrap());
        let manifest = fs::read_to_string(Path::new(CASE).join("rehearsal.yaml")).unwrap();
        fs::write(project.manifest(), manifest + more_manifest).unwrap();
        fs::create_dir(project.0.path().join("run")).unwrap();
        let saved = Path::new(CASE).join("recordings/main.01.json.gz");
        fs::copy(saved, project.recording()).unwrap();
        project
    }

    fn manifest(&self) -> PathBuf {
        self.0.path().join("rehearsal.yaml")
    }

    fn recording(&self) -> PathBuf {
        self.0.path().join("run/recording.json.gz")
    }

    /// Returns the exit code and the output.
    fn analyze(&self, arguments: &[&str]) -> (i32, String) {
        let output = Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(["analyze", "run"])
            .args(arguments)
            .current_dir(&self.0)
            .env_clear()
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    }
}

#[test]
fn finds_the_damage_with_or_without_a_manifest() {
    let project = Project::new("");
    assert_eq!(project.analyze(&[]).0, 1);
    fs::remove_file(project.manifest()).unwrap();
    assert_eq!(project.analyze(&[]).0, 1);
}

#[test]
fn ignoring_the_damage_does_not_pass_a_test_that_stopped_at_it() {
    let project = Project::new("explore: { ignore: [accounts.balance] }");
    let (code, text) = project.analyze(&["--accept"]);
    assert_eq!(code, 4, "{text}");
    insta::assert_snapshot!(text[text.find("the recording lacks").unwrap()..]);
}

#[test]
fn accepted_findings_pass_the_gate() {
    let project = Project::new("");
    assert_eq!(project.analyze(&["--accept"]).0, 1);
    assert_eq!(project.analyze(&["--check"]).0, 0);
}

#[test]
fn one_shard_cannot_pass_the_gate() {
    let project = Project::new("");
    assert_eq!(project.analyze(&["--accept"]).0, 1);
    let shard = Path::new(CASE).join("../acknowledges-first/recordings/shards.01.json.gz");
    fs::copy(shard, project.recording()).unwrap();
    fs::remove_file(project.manifest()).unwrap();
    for option in ["--check", "--accept"] {
        let (code, text) = project.analyze(&[option]);
        assert_eq!(code, 2, "{text}");
    }
}

#[test]
fn bad_input_is_invalid() {
    let misspelled = Project::new("explore: { ignore: [acounts] }");
    let other_system = Project::new("");
    let manifest = fs::read_to_string(other_system.manifest()).unwrap();
    fs::write(
        other_system.manifest(),
        manifest.replace("second-credit", "shop"),
    )
    .unwrap();
    let truncated = Project::new("");
    let bytes = fs::read(truncated.recording()).unwrap();
    fs::write(truncated.recording(), &bytes[..bytes.len() / 2]).unwrap();
    let missing = Project::new("");
    fs::remove_file(missing.recording()).unwrap();
    for project in [misspelled, other_system, truncated, missing] {
        let (code, text) = project.analyze(&[]);
        assert_eq!(code, 2, "{text}");
    }
}
