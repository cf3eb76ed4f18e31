//! Runs `rehearse explore` on small systems whose manifests have no stages. It must find and
//! reproduce each bug, and each fixed system must survive every crash point.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

use rehearsal_core::excerpt::LEGEND;
use serde_json::Value;
use tempfile::TempDir;

use crate::mentions::{assert_mentions, mentions};
use crate::python::{Programs, copy, said};
use crate::summary::{confirmed_counterexamples, has_full_coverage, latest_report, outcomes};

const SYSTEMS: Programs = Programs {
    folder: "explore",
    imports: "import psycopg",
};

/// A temporary copy of a fixture.
struct System {
    root: TempDir,
    path: std::ffi::OsString,
}

impl System {
    /// Returns `None` if Python or its packages are unavailable.
    fn new(folder: &str, variant: &str) -> Option<Self> {
        let path = SYSTEMS.path()?;
        let root = TempDir::new().unwrap();
        copy(&SYSTEMS.source().join(folder), &root.path().join("system"));
        let kit = SYSTEMS.source().join("kit.py");
        fs::copy(kit, root.path().join("kit.py")).unwrap();
        let manifest = root.path().join("system/rehearsal.yaml");
        let text = fs::read_to_string(&manifest).unwrap();
        assert!(
            text.lines().count() <= 30,
            "the manifest of {folder} has more than 30 lines"
        );
        assert!(!text.contains("stages:"), "the manifest of {folder} declares stages");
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

/// Returns the crash points that have the result `mark`, formatted as `SIDE CALL`.
fn marked(outcomes: &[Value], mark: &str) -> Vec<String> {
    let marked = outcomes.iter().filter(|outcome| outcome["mark"] == mark);
    let mut places: Vec<String> = marked
        .map(|outcome| {
            let boundary = &outcome["point"]["group"]["crash_point"];
            format!(
                "{} {}",
                boundary["side"].as_str().unwrap(),
                boundary["call"].as_str().unwrap()
            )
        })
        .collect();
    places.sort();
    places
}

fn found_broken(folder: &str, mark: &str, place: &str) {
    let Some(system) = System::new(folder, "broken") else {
        return;
    };
    let done = system.rehearse(&["explore"]);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(1), "{seen}");
    let outcomes = outcomes(&system.project());
    assert_eq!(marked(&outcomes, mark), [place], "{seen}");
    assert_eq!(
        marked(&outcomes, "survived").len(),
        outcomes.len() - 1,
        "{seen}"
    );
    let confirmed = confirmed_counterexamples(&system.project());
    assert_eq!(confirmed.len(), 1, "{seen}");
    assert!(seen.contains(LEGEND), "{seen}");
    assert!(seen.contains("/report.txt"), "{seen}");
    let mut classes = outcomes.iter().map(|outcome| &outcome["point"]["group"]);
    let merged = classes.find(|class| class["is_idle"] == false && class["merged"][0].is_object());
    let boundary = &merged.expect(&seen)["merged"][0];
    let (side, call) = (
        boundary["side"].as_str().unwrap(),
        boundary["call"].as_str().unwrap(),
    );
    let report = latest_report(&system.project(), "report.txt");
    assert!(report.contains(&format!("{side} \"{call}\"")), "{report}");
    assert!(has_full_coverage(&seen), "{seen}");
}

fn survives(folder: &str) {
    let Some(system) = System::new(folder, "fixed") else {
        return;
    };
    let done = system.rehearse(&["explore"]);
    let seen = said(&done);
    assert_eq!(done.status.code(), Some(0), "{seen}");
    let outcomes = outcomes(&system.project());
    assert!(outcomes.len() >= 4, "{seen}");
    assert_eq!(
        marked(&outcomes, "survived").len(),
        outcomes.len(),
        "{seen}"
    );
    assert!(has_full_coverage(&seen), "{seen}");
}

#[test]
fn an_acknowledgement_before_the_work_is_found() {
    found_broken("acknowledges-first", "lost", "after DeleteMessage");
}

#[test]
fn a_worker_that_acknowledges_last_survives_everywhere() {
    survives("acknowledges-first");
}

#[test]
fn an_outside_call_that_is_repeated_without_a_key_is_found() {
    found_broken("calls-without-a-key", "duplicated", "after POST /labels");
}

#[test]
fn an_outside_call_with_a_key_survives_everywhere() {
    survives("calls-without-a-key");
}

#[test]
fn an_outbox_that_is_marked_before_the_send_is_found() {
    found_broken(
        "marks-before-it-sends",
        "lost",
        "after commit of update outbox",
    );
}

#[test]
fn an_outbox_that_is_marked_after_the_send_survives_everywhere() {
    survives("marks-before-it-sends");
}

#[test]
fn a_second_debit_of_a_row_that_names_no_message_is_found() {
    found_broken("debits-twice", "wrong-state", "after update accounts");
}

#[test]
fn a_dead_letter_excuses_no_second_debit() {
    for (variant, code) in [("broken", 1), ("fixed", 0)] {
        let Some(system) = System::new("debits-twice", variant) else {
            return;
        };
        let done = system.rehearse(&["explore", "--times", "every"]);
        assert_eq!(done.status.code(), Some(code), "{}", said(&done));
    }
}

#[test]
fn a_crash_between_two_functions_is_found() {
    found_broken("marks-by-a-function", "lost", "after select is_new (?)");
}

#[test]
fn what_a_timer_that_nobody_declared_mends_is_not_lost() {
    survives("marks-by-a-function");
}

#[test]
fn a_counterexample_has_only_the_message_that_it_needs() {
    let Some(system) = System::new("calls-without-a-key", "broken") else {
        return;
    };
    let seen = said(&system.rehearse(&["explore", "--messages", "3", "--target", "M2"]));
    let confirmed = confirmed_counterexamples(&system.project());
    let feature = confirmed.first().expect(&seen)["feature"].as_str().unwrap();
    let feature = fs::read_to_string(system.project().join(feature)).unwrap();
    assert!(feature.contains("Given the message M2\n"), "{feature}");
}

#[test]
fn shards_together_are_the_whole_and_a_run_goes_on_where_it_was() {
    let Some(system) = System::new("acknowledges-first", "fixed") else {
        return;
    };
    for shard in ["1/2", "2/2"] {
        let done = system.rehearse(&[
            "explore",
            "--seed",
            "7",
            "--shard",
            shard,
            "--reports",
            shard,
        ]);
        assert_eq!(done.status.code(), Some(0), "{}", said(&done));
    }
    let run = |shard: &str| {
        let runs = system.root.path().join("system").join(shard);
        let entry = fs::read_dir(runs).unwrap().next().unwrap().unwrap();
        entry.path().to_str().unwrap().to_owned()
    };
    let (first, second) = (run("1/2"), run("2/2"));
    let half = system.rehearse(&["merge", &first]);
    assert_eq!(half.status.code(), Some(4), "{}", said(&half));
    assert!(!has_full_coverage(&said(&half)), "{}", said(&half));
    let merged = system.rehearse(&["merge", &first, &second]);
    assert_eq!(merged.status.code(), Some(0), "{}", said(&merged));
    assert!(has_full_coverage(&said(&merged)), "{}", said(&merged));
    let twice = system.rehearse(&["merge", &first, &first, &second]);
    assert_eq!(twice.status.code(), Some(2), "{}", said(&twice));
    for gate in ["--accept", "--check"] {
        let done = system.rehearse(&["merge", &first, &second, gate]);
        assert_eq!(done.status.code(), Some(0), "{}", said(&done));
    }
    let other = system.rehearse(&["explore", "--resume", &first, "--fault", "rejected"]);
    assert_eq!(other.status.code(), Some(2), "{}", said(&other));
    let resumed = system.rehearse(&["explore", "--resume", &first]);
    assert!(said(&resumed).contains("seed 7"), "{}", said(&resumed));
    assert_eq!(resumed.status.code(), Some(0), "{}", said(&resumed));
    // Match the wording, because no report marks the results that a resumed run reused.
    assert!(
        said(&resumed).contains("reused from the earlier run"),
        "{}",
        said(&resumed)
    );
}

#[test]
fn a_release_gate_passes_what_was_accepted_and_fails_what_is_worse() {
    let Some(broken) = System::new("acknowledges-first", "broken") else {
        return;
    };
    let list = broken.root.path().join("accepted.json");
    let list = list.to_str().unwrap();
    let done = broken.rehearse(&["explore", "--accept", list]);
    assert_eq!(done.status.code(), Some(1), "{}", said(&done));
    let same = broken.rehearse(&["explore", "--check", list]);
    assert_eq!(same.status.code(), Some(0), "{}", said(&same));
    let text = fs::read_to_string(list).unwrap();
    fs::write(list, text.replace("\"lost\"", "\"survived\"")).unwrap();
    let worse = broken.rehearse(&["explore", "--check", list]);
    assert_eq!(worse.status.code(), Some(1), "{}", said(&worse));
    let seen = said(&worse);
    let regression = ["DeleteMessage", "lost", "survived"];
    let is_regression = |line: &str| regression.iter().all(|data| mentions(line, data));
    assert!(seen.lines().any(is_regression), "{seen}");
}

#[test]
fn what_cannot_be_asked_for_is_refused_with_what_can() {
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
        let done = system.rehearse(arguments);
        assert_eq!(done.status.code(), Some(2), "{}", said(&done));
        assert_mentions(&said(&done), data);
    }
}
