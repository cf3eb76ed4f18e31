//! Opens the files that a release has stored, and files from a release that is newer than this build.
//!
//! Never write the files in `harness/fixtures/stored` again. If a format changes, migrate it when it is read.
//! The case `stored-files` runs the commands that start the system.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use rehearsal_gherkin::KnownFailures;
use rehearsal_mutate::AcceptedMutants;
use rehearsal_run::Exit;
use rehearsal_run::accepted::{AcceptedFile, parse, read_accepted};
use rehearsal_verdict::gate::AcceptedFindings;
use rehearsal_verdict::rollout::Journal;
use serde_json::Value;

use crate::sandbox::{CommandOutput, Sandbox};

const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../fixtures/stored");
const HISTORY: &str =
    "runs/run/parcels-4-a-crash-after-shipping-causes-no-second-delivery/history.jsonl";
const SAMPLE: &str = "rehearsal-samples/POST-orders#request1.json";

fn original(name: &str) -> PathBuf {
    Path::new(STORED).join("0.1.0").join(name)
}

fn copy() -> Sandbox {
    let sandbox = Sandbox::new(&[]);
    let mut copy = Command::new("cp");
    copy.arg("-R").arg(original(".")).arg(sandbox.path("."));
    assert!(copy.status().unwrap().success());
    sandbox
}

fn rehearse(sandbox: &Sandbox, command: &str) -> CommandOutput {
    sandbox.rehearse(&command.split(' ').collect::<Vec<_>>())
}

#[test]
fn the_files_are_as_their_release_wrote_them() {
    let mut check = Command::new("sha256sum");
    check.args(["--check", "--quiet", "SHA256SUMS"]);
    assert!(check.current_dir(STORED).status().unwrap().success());
}

#[test]
fn each_command_opens_the_stored_files() {
    let sandbox = copy();
    for (exit, command) in [
        (Exit::Passed, "check"),
        (Exit::Passed, "analyze runs/explore --check"),
        (Exit::Failed, "analyze runs/explore"),
        (Exit::Passed, "merge runs/shard-1 runs/shard-2 --check"),
        (Exit::Passed, "analyze runs/rollout --check"),
        (Exit::Failed, "analyze runs/rollout"),
        (Exit::Passed, "merge runs/run --check"),
        (Exit::Failed, "merge runs/run"),
        (Exit::Passed, "merge runs/mutate --check"),
        (Exit::Passed, &format!("show {HISTORY}")),
        (
            Exit::Passed,
            "scenario runs/explore --output findings.feature",
        ),
        (Exit::Passed, "check findings.feature"),
    ] {
        let output = rehearse(&sandbox, command);
        assert_eq!(output.exit, exit, "{command}\n{}{}", output.out, output.err);
    }
}

#[test]
fn an_accepted_file_loses_nothing_and_gains_its_version() {
    fn check<T: AcceptedFile>(name: &str) {
        let path = original(name);
        let mut expected: Value = parse(&fs::read_to_string(&path).unwrap()).unwrap();
        expected["version"] = T::VERSION.into();
        let written = read_accepted::<T>(&path).unwrap().to_yaml();
        assert_eq!(parse::<Value>(&written).unwrap(), expected);
        assert_eq!(parse::<T>(&written).unwrap().to_yaml(), written);
    }
    check::<KnownFailures>(KnownFailures::DEFAULT_FILE);
    check::<AcceptedFindings>(AcceptedFindings::DEFAULT_FILE);
    check::<AcceptedFindings>(AcceptedFindings::ROLLOUT_FILE);
    check::<AcceptedMutants>(AcceptedMutants::DEFAULT_FILE);
}

#[test]
fn an_exploration_and_a_rollout_can_share_an_accepted_file() {
    let sandbox = copy();
    for (exit, command) in [
        (Exit::Failed, "analyze runs/rollout --accept both.yaml"),
        (Exit::Failed, "analyze runs/explore --check both.yaml"),
        (Exit::Failed, "analyze runs/explore --accept both.yaml"),
        (Exit::Passed, "analyze runs/rollout --check both.yaml"),
        (Exit::Failed, "analyze runs/rollout --accept both.yaml"),
        (Exit::Passed, "analyze runs/explore --check both.yaml"),
    ] {
        let output = rehearse(&sandbox, command);
        assert_eq!(output.exit, exit, "{command}\n{}{}", output.out, output.err);
    }
    for incomplete in ["version: 1", "{rollout: [], findings: []}"] {
        assert!(parse::<AcceptedFindings>(incomplete).is_err());
    }
}

#[test]
fn a_file_from_a_newer_release_is_refused_and_left_alone() {
    let later = r#"{"novel": [], "version": 99, "schema": 99}"#;
    let is_compressed = |file: &str| Path::new(file).extension().is_some_and(|end| end == "gz");
    for (file, command) in [
        ("rehearsal.yaml", "check"),
        (SAMPLE, "explore"),
        (SAMPLE, "harvest --replay"),
        (HISTORY, &*format!("show {HISTORY}")),
        ("rehearsal-accepted.yaml", "run --accept"),
        ("rehearsal-accepted.yaml", "merge runs/run --check"),
        ("rehearsal-explored.yaml", "explore --check"),
        ("rehearsal-explored.yaml", "analyze runs/explore --accept"),
        ("rehearsal-rollout.yaml", "analyze runs/rollout --accept"),
        ("features/rehearsal-mutants.json", "mutate --accept"),
        ("runs/explore/recording.json.gz", "analyze runs/explore"),
        ("runs/rollout/rollout.json.gz", "analyze runs/rollout"),
        ("runs/run/summary.json", "show runs/run"),
        ("runs/shard-2/shard.json", "merge runs/shard-1 runs/shard-2"),
        ("runs/shard-2/shard.json", "explore --resume runs/shard-2"),
        ("runs/explore/shard.json", "scenario runs/explore"),
    ] {
        let sandbox = copy();
        let mut bytes = later.as_bytes().to_vec();
        if is_compressed(file) {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&bytes).unwrap();
            bytes = encoder.finish().unwrap();
        }
        fs::write(sandbox.path(file), &bytes).unwrap();
        let output = rehearse(&sandbox, command);
        let words: Vec<&str> = output.err.split_whitespace().collect();
        assert_eq!(output.exit, Exit::Invalid, "{command}\n{}", output.err);
        assert!(words.contains(&"upgrade"), "{command}\n{}", output.err);
        assert!(
            !words.contains(&"remove") && !words.contains(&"move"),
            "{}",
            output.err
        );
        assert_eq!(fs::read(sandbox.path(file)).unwrap(), bytes, "{command}");
    }
}

#[test]
fn the_recording_of_a_rollout_gains_its_version() {
    let file = fs::File::open(original("runs/rollout/rollout.json.gz")).unwrap();
    let stored = io::read_to_string(GzDecoder::new(file)).unwrap();
    let (header, records, _) = Journal::parse(&stored).unwrap().write();
    assert_eq!(
        serde_json::from_str::<Value>(&header).unwrap()["version"],
        2
    );
    let read = Journal::parse(&(header + &records)).unwrap();
    assert!(!read.newest.subjects[0].runs.is_empty());
}
