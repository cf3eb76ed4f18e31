//! Runs `rehearse explore` on small systems whose manifests have no stages. Each system has a
//! broken version and a fixed version. `explore` must find and reproduce the bug in the broken
//! version. The fixed version must survive a crash at every crash point.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

use rehearsal_core::excerpt::LEGEND;
use serde_json::Value;
use tempfile::TempDir;

use crate::mentions::{assert_mentions, mentions};
use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::{confirmed_counterexamples, has_full_coverage, latest_report, outcomes};

const SYSTEMS: PythonFixture = PythonFixture {
    directory: "explore",
    imports: "import psycopg",
};

/// A temporary copy of a fixture.
struct System {
    root: TempDir,
    path: std::ffi::OsString,
}

impl System {
    /// Returns `None` if Python or its packages are unavailable.
    fn new(fixture: &str, variant: &str) -> Option<Self> {
        let path = SYSTEMS.path()?;
        let root = TempDir::new().unwrap();
        copy_dir(&SYSTEMS.source().join(fixture), &root.path().join("system"));
        let kit = SYSTEMS.source().join("kit.py");
        fs::copy(kit, root.path().join("kit.py")).unwrap();
        let manifest = root.path().join("system/rehearsal.yaml");
        let text = fs::read_to_string(&manifest).unwrap();
        assert!(
            text.lines().count() <= 30,
            "the manifest of {fixture} has more than 30 lines"
        );
        assert!(
            !text.contains("stages:"),
            "the manifest of {fixture} declares stages"
        );
        assert!(text.contains("VARIANT: fixed"), "{text}");
        let text = text.replace("VARIANT: fixed", &format!("VARIANT: {variant}"));
        fs::write(manifest, text).unwrap();
        Some(Self { root, path })
    }

    fn rehearse(&self, arguments: &[&str]) -> Output {
        Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(arguments)
            .current_dir(self.project())
            .env("PATH", &self.path)
            .output()
            .unwrap()
    }

    fn project(&self) -> PathBuf {
        self.root.path().join("system")
    }
}

/// Returns the crash points whose result is `mark`, each as `before CALL` or `after CALL`.
fn crash_points_with(outcomes: &[Value], mark: &str) -> Vec<String> {
    let matching = outcomes.iter().filter(|outcome| outcome["mark"] == mark);
    let mut crash_points: Vec<String> = matching
        .map(|outcome| {
            let crash_point = &outcome["point"]["group"]["crash_point"];
            format!(
                "{} {}",
                crash_point["side"].as_str().unwrap(),
                crash_point["call"].as_str().unwrap()
            )
        })
        .collect();
    crash_points.sort();
    crash_points
}

fn assert_finds_bug(fixture: &str, mark: &str, expected: &str) {
    let Some(system) = System::new(fixture, "broken") else {
        return;
    };
    let output = system.rehearse(&["explore"]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    let outcomes = outcomes(&system.project());
    assert_eq!(crash_points_with(&outcomes, mark), [expected], "{printed}");
    assert_eq!(
        crash_points_with(&outcomes, "survived").len(),
        outcomes.len() - 1,
        "{printed}"
    );
    let confirmed = confirmed_counterexamples(&system.project());
    assert_eq!(confirmed.len(), 1, "{printed}");
    assert!(printed.contains(LEGEND), "{printed}");
    assert!(printed.contains("/report.txt"), "{printed}");
    let mut groups = outcomes.iter().map(|outcome| &outcome["point"]["group"]);
    let merged = groups.find(|group| group["is_idle"] == false && group["merged"][0].is_object());
    let crash_point = &merged.expect(&printed)["merged"][0];
    let (side, call) = (
        crash_point["side"].as_str().unwrap(),
        crash_point["call"].as_str().unwrap(),
    );
    let report = latest_report(&system.project(), "report.txt");
    assert!(report.contains(&format!("{side} \"{call}\"")), "{report}");
    assert!(has_full_coverage(&printed), "{printed}");
}

fn assert_survives(fixture: &str) {
    let Some(system) = System::new(fixture, "fixed") else {
        return;
    };
    let output = system.rehearse(&["explore"]);
    let printed = output_text(&output);
    assert_eq!(output.status.code(), Some(0), "{printed}");
    let outcomes = outcomes(&system.project());
    assert!(outcomes.len() >= 4, "{printed}");
    assert_eq!(
        crash_points_with(&outcomes, "survived").len(),
        outcomes.len(),
        "{printed}"
    );
    assert!(has_full_coverage(&printed), "{printed}");
}

#[test]
fn finds_missing_idempotency_key() {
    assert_finds_bug("calls-without-a-key", "duplicated", "after POST /labels");
}

#[test]
fn idempotent_call_survives() {
    assert_survives("calls-without-a-key");
}

#[test]
fn finds_outbox_marked_before_send() {
    assert_finds_bug(
        "marks-before-it-sends",
        "lost",
        "after commit of update outbox",
    );
}

#[test]
fn outbox_marked_after_send_survives() {
    assert_survives("marks-before-it-sends");
}

#[test]
fn finds_double_debit_without_job_id() {
    assert_finds_bug("debits-twice", "wrong-state", "after update accounts");
}

#[test]
fn finds_double_debit_despite_dead_letter() {
    for (variant, code) in [("broken", 1), ("fixed", 0)] {
        let Some(system) = System::new("debits-twice", variant) else {
            return;
        };
        let output = system.rehearse(&["explore", "--times", "every"]);
        assert_eq!(output.status.code(), Some(code), "{}", output_text(&output));
    }
}

#[test]
fn finds_crash_between_sql_functions() {
    assert_finds_bug("marks-by-a-function", "lost", "after select is_new (?)");
}

#[test]
fn recovery_by_undeclared_timer_survives() {
    assert_survives("marks-by-a-function");
}

#[test]
fn minimizes_counterexample() {
    let Some(system) = System::new("calls-without-a-key", "broken") else {
        return;
    };
    let printed = output_text(&system.rehearse(&["explore", "--messages", "3", "--target", "M2"]));
    let confirmed = confirmed_counterexamples(&system.project());
    let feature = confirmed.first().expect(&printed)["feature"]
        .as_str()
        .unwrap();
    let feature = fs::read_to_string(system.project().join(feature)).unwrap();
    assert!(feature.contains("Given the message M2\n"), "{feature}");
}

#[test]
fn merges_and_resumes_shards() {
    let Some(system) = System::new("acknowledges-first", "fixed") else {
        return;
    };
    for shard in ["1/2", "2/2"] {
        let output = system.rehearse(&[
            "explore",
            "--seed",
            "7",
            "--shard",
            shard,
            "--reports",
            shard,
        ]);
        assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
        assert!(ran_tests(&output), "{}", output_text(&output));
    }
    let run = |shard: &str| {
        let runs = system.root.path().join("system").join(shard);
        let entry = fs::read_dir(runs).unwrap().next().unwrap().unwrap();
        entry.path().to_str().unwrap().to_owned()
    };
    let (first, second) = (run("1/2"), run("2/2"));
    let half = system.rehearse(&["merge", &first]);
    assert_eq!(half.status.code(), Some(4), "{}", output_text(&half));
    assert!(
        !has_full_coverage(&output_text(&half)),
        "{}",
        output_text(&half)
    );
    let merged = system.rehearse(&["merge", &first, &second]);
    assert_eq!(merged.status.code(), Some(0), "{}", output_text(&merged));
    assert!(
        has_full_coverage(&output_text(&merged)),
        "{}",
        output_text(&merged)
    );
    let duplicate = system.rehearse(&["merge", &first, &first, &second]);
    assert_eq!(
        duplicate.status.code(),
        Some(2),
        "{}",
        output_text(&duplicate)
    );
    for flag in ["--accept", "--check"] {
        let output = system.rehearse(&["merge", &first, &second, flag]);
        assert_eq!(output.status.code(), Some(0), "{}", output_text(&output));
    }
    let other = system.rehearse(&["explore", "--resume", &first, "--fault", "rejected"]);
    assert_eq!(other.status.code(), Some(2), "{}", output_text(&other));
    let resumed = system.rehearse(&["explore", "--resume", &first]);
    assert!(
        output_text(&resumed).contains("seed 7"),
        "{}",
        output_text(&resumed)
    );
    assert_eq!(resumed.status.code(), Some(0), "{}", output_text(&resumed));
    assert!(!ran_tests(&resumed), "{}", output_text(&resumed));
}

/// Returns whether `explore` ran any tests. For each test, it prints a progress line that starts
/// with a counter such as `[  1/20]`.
fn ran_tests(output: &Output) -> bool {
    let progress = regex::Regex::new(r"(?m)^\[ *\d+/\d+\]").unwrap();
    progress.is_match(&output_text(output))
}

#[test]
fn check_fails_only_on_regression() {
    let Some(broken) = System::new("acknowledges-first", "broken") else {
        return;
    };
    let results_path = broken.root.path().join("accepted.json");
    let results_path = results_path.to_str().unwrap();
    let output = broken.rehearse(&["explore", "--accept", results_path]);
    assert_eq!(output.status.code(), Some(1), "{}", output_text(&output));
    let same = broken.rehearse(&["explore", "--check", results_path]);
    assert_eq!(same.status.code(), Some(0), "{}", output_text(&same));
    let text = fs::read_to_string(results_path).unwrap();
    fs::write(results_path, text.replace("\"lost\"", "\"survived\"")).unwrap();
    let regressed = broken.rehearse(&["explore", "--check", results_path]);
    assert_eq!(
        regressed.status.code(),
        Some(1),
        "{}",
        output_text(&regressed)
    );
    let printed = output_text(&regressed);
    let regression = ["DeleteMessage", "lost", "survived"];
    let is_regression = |line: &str| regression.iter().all(|data| mentions(line, data));
    assert!(printed.lines().any(is_regression), "{printed}");
}

#[test]
fn rejects_invalid_arguments_with_hints() {
    let Some(system) = System::new("acknowledges-first", "fixed") else {
        return;
    };
    for (arguments, data) in [
        (&["explore", "--fault", "kil"][..], &["kil", "kill"][..]),
        (&["explore", "--process", "workr"], &["workr", "worker"]),
        (&["explore", "--target", "M2"], &["M2", "M1", "--messages"]),
        (&["explore", "--check", "missing.json"], &["missing.json"]),
        (&["explore", "--resume", "missing"], &["missing"]),
        (&["merge", "missing"], &["missing"]),
    ] {
        let output = system.rehearse(arguments);
        assert_eq!(output.status.code(), Some(2), "{}", output_text(&output));
        assert_mentions(&output_text(&output), data);
    }
}
