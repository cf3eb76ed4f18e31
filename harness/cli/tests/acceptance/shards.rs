//! Kills one of two shards, and checks `rehearse merge` before and after that shard is resumed.
//! `tests/shards/cluster.sh` does the same on Kubernetes and Docker Swarm.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::mentions::assert_mentions;
use crate::python::{copy_dir, output_text};

struct Project {
    root: TempDir,
}

impl Project {
    fn new(variant: &str) -> Self {
        let root = TempDir::new().unwrap();
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/shards");
        copy_dir(&source, root.path());
        let manifest = root.path().join("rehearsal.yaml");
        let text = fs::read_to_string(&manifest).unwrap();
        let text = text.replace("VARIANT: fixed", &format!("VARIANT: {variant}"));
        fs::write(manifest, text).unwrap();
        Self { root }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rehearse"));
        command.args(arguments.split(' ')).current_dir(&self.root);
        // These tests interrupt and compare runs, so each must really run.
        let results = tempfile::tempdir_in(self.root.path()).unwrap();
        command.env("REHEARSE_RESULTS", results.keep());
        command
    }

    /// Runs `rehearse`, checks that its exit code is one of `codes`, and returns its output.
    #[track_caller]
    fn rehearse(&self, arguments: &str, codes: &[i32]) -> String {
        let output = self.command(arguments).output().unwrap();
        let code = output.status.code().unwrap();
        let printed = output_text(&output);
        assert!(codes.contains(&code), "{arguments}: {code}\n{printed}");
        printed
    }

    /// Returns the finished scenarios, tests or mutants of the latest run in `reports`.
    fn results(&self, reports: &str) -> Vec<Value> {
        let read = |name| fs::read_to_string(self.path(&format!("{reports}/latest/{name}")));
        let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
        let list = |text: String, key: &str| parse(&text).unwrap()[key].as_array().unwrap().clone();
        if let Ok(text) = read("points.jsonl") {
            text.lines().filter_map(parse).collect()
        } else if let Ok(text) = read("mutants.json") {
            list(text, "mutants")
        } else {
            let all = read("summary.json").map(|text| list(text, "scenarios"));
            let all = all.unwrap_or_default().into_iter();
            all.filter(|scenario| scenario["ran"] == true).collect()
        }
    }

    /// Returns the name and verdict of each entry in the final report in `reports`.
    fn verdicts(&self, reports: &str) -> Vec<String> {
        let summary = fs::read(self.path(&format!("{reports}/latest/summary.json")));
        let entries = match summary {
            Ok(text) => serde_json::from_slice::<Value>(&text).unwrap()["scenarios"].take(),
            Err(_) => self.results(reports).into(),
        };
        let verdict = |entry: &Value| {
            json!([
                entry["name"],
                entry["verdict"],
                entry["label"],
                entry["mark"]
            ])
        };
        let entries = entries.as_array().unwrap().iter();
        let mut verdicts: Vec<String> = entries.map(|entry| verdict(entry).to_string()).collect();
        verdicts.sort();
        verdicts
    }
}

/// `command` must exit with `code` for this variant of the worker. If it fails, it must already fail
/// in the first shard.
fn assert_resumes(command: &str, variant: &str, code: i32) {
    let project = Project::new(variant);
    project.rehearse(&format!("{command} --reports whole"), &[code]);
    project.rehearse(&format!("{command} --reports a --shard 1/2"), &[code]);
    let incomplete = if code == 0 { 4 } else { code };
    let printed = project.rehearse("merge a/latest", &[incomplete]);
    assert_mentions(&printed, &["2/2"]);

    let second = format!("{command} --reports b --shard 2/2 --jobs 1");
    let mut child = project.command(&second);
    let mut child = child.stdout(Stdio::null()).spawn().unwrap();
    while project.results("b").is_empty() {
        assert_eq!(child.try_wait().unwrap(), None);
        std::thread::sleep(Duration::from_millis(5));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    let saved = project.results("b").remove(0);
    let merge = "merge a/latest b/latest";
    let printed = project.rehearse(&format!("{merge} --accept saved.json"), &[incomplete]);
    assert_mentions(&printed, &["2/2", "--resume"]);
    assert!(!project.path("saved.json").exists());

    let other_shard = format!("{command} --reports b --shard 1/2 --resume b/latest");
    project.rehearse(&other_shard, &[2]);
    project.rehearse(&format!("{second} --resume b/latest"), &[0, code]);
    // An equal duration shows that the result was reused.
    let duration = |result: &Value| json!([result["duration"], result["runs"]]);
    let resumed = project.results("b");
    assert!(
        resumed
            .iter()
            .any(|result| duration(result) == duration(&saved))
    );
    project.rehearse(&format!("{merge} --accept saved.json"), &[code]);
    assert_eq!(project.verdicts("reports"), project.verdicts("whole"));
    // A missing shard is not a regression, but it is not a pass either.
    project.rehearse(&format!("{merge} --check saved.json"), &[0]);
    project.rehearse("merge a/latest --check saved.json", &[4]);
}

#[test]
fn explore_resumes_and_merges() {
    assert_resumes("explore --fault kill --thorough", "broken", 1);
}

#[test]
fn explore_resumes_after_a_kill_during_the_control_runs() {
    let project = Project::new("broken");
    let mut child = project.command("explore --fault kill");
    let mut child = child.stdout(Stdio::null()).spawn().unwrap();
    while !project.path("reports/latest/shard.json").exists() {
        assert_eq!(child.try_wait().unwrap(), None);
        std::thread::sleep(Duration::from_millis(5));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(!project.path("reports/latest/plan.json").exists());
    project.rehearse("explore --resume reports/latest", &[1]);

    let mut manifest = fs::read_to_string(project.path("rehearsal.yaml")).unwrap();
    manifest.push_str("# changed\n");
    fs::write(project.path("rehearsal.yaml"), manifest).unwrap();
    assert_mentions(&project.rehearse("merge latest", &[1]), &["out of date"]);
}

#[test]
fn run_resumes_and_merges() {
    assert_resumes("run", "fixed", 0);
    assert_resumes("run", "broken", 1);
}

#[test]
fn mutate_resumes_and_merges() {
    // The scenarios also pass without their faults, which `mutate` reports as a failure.
    assert_resumes("mutate --only controls", "fixed", 1);
}
