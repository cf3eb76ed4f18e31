//! Runs `rehearse explore` on the designs in `tests/designs/`, whose verdicts are known.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::Mutex;
use std::{env, fs, thread};

use rehearsal_explore::{Mark, Outcome};
use tempfile::TempDir;

use crate::mentions::assert_mentions;
use crate::needs;
use crate::python::{PythonFixture, copy_dir, output_text};
use crate::summary::{failures, outcomes, rerun_arguments};

const DESIGNS: PythonFixture = PythonFixture {
    directory: "designs",
    imports: "import boto3, pika, psycopg, redis",
};
/// The number of designs that are explored in parallel.
const PARALLEL_DESIGNS: usize = 4;

/// A temporary copy of a design.
struct Design {
    _root: TempDir,
    directory: PathBuf,
    path: OsString,
}

impl Design {
    /// Returns `None` if Python, its packages or a server of the design are unavailable.
    fn new(name: &str) -> Option<Self> {
        let path = DESIGNS.path()?;
        let root = TempDir::new().unwrap();
        copy_dir(&DESIGNS.source(), root.path());
        let directory = root.path().join("variants").join(name);
        let manifest = fs::read_to_string(directory.join("rehearsal.yaml")).unwrap();
        let has_servers = (!manifest.contains("protocol: redis") || needs::redis())
            && (!manifest.contains("protocol: amqp") || needs::rabbitmq());
        has_servers.then_some(Self {
            _root: root,
            directory,
            path,
        })
    }

    fn explore(&self, arguments: &str) -> Output {
        self.rehearse(&format!("explore --jobs 2 {arguments}"))
    }

    fn rehearse(&self, arguments: &str) -> Output {
        Command::new(env!("CARGO_BIN_EXE_rehearse"))
            .args(arguments.split_whitespace())
            .current_dir(&self.directory)
            .env("PATH", &self.path)
            .output()
            .unwrap()
    }

    #[track_caller]
    fn expect_exit(&self, code: i32, arguments: &str) -> String {
        let output = self.explore(arguments);
        let printed = output_text(&output);
        assert_eq!(output.status.code(), Some(code), "{arguments}: {printed}");
        printed
    }
}

/// A row of the table in `designs/README.md`.
struct Row<'a> {
    design: &'a str,
    arguments: &'a str,
    mark: Mark,
    /// The start of the description of a test that must have `mark`. Empty for a correct design.
    test: &'a str,
    reason: &'a str,
}

impl<'a> Row<'a> {
    fn parse(line: &'a str) -> Self {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        Self {
            design: cells[1],
            arguments: cells[2].trim_matches('`'),
            mark: serde_json::from_value(cells[3].into()).unwrap(),
            test: cells[4].trim_matches('`'),
            reason: cells[5],
        }
    }

    /// Explores the design. Returns a description and the output if the verdict is wrong.
    fn wrong_verdict(&self, option: &str) -> Option<String> {
        let design = Design::new(self.design)?;
        let output = design.explore(&format!("{} {option}", self.arguments));
        let is_expected = |outcome| {
            let outcome: Outcome = serde_json::from_value(outcome).unwrap();
            outcome.mark == self.mark && outcome.test.to_string().starts_with(self.test)
        };
        // A system that fails without faults also exits with 1, but has no outcomes.
        let is_right = output.status.code() == Some(self.mark.exit().code().into())
            && design
                .directory
                .join("reports/latest/points.jsonl")
                .exists()
            && outcomes(&design.directory).into_iter().any(is_expected);
        (!is_right).then(|| {
            format!(
                "{} {}: expected {} {}, got {}. {}\n{}",
                self.design,
                self.arguments,
                self.mark,
                self.test,
                output.status,
                self.reason,
                output_text(&output)
            )
        })
    }
}

#[test]
fn verdicts_match_table() {
    assert_verdicts("");
}

#[test]
fn thorough_verdicts_match_table() {
    assert_verdicts("--thorough");
}

fn assert_verdicts(option: &str) {
    let page = fs::read_to_string(DESIGNS.source().join("README.md")).unwrap();
    let table = page.lines().filter(|line| line.starts_with('|'));
    let mut rows: Vec<Row<'_>> = table.skip(2).map(Row::parse).collect();
    if let Ok(selected) = env::var("DESIGNS") {
        let names: Vec<&str> = selected.split(',').collect();
        rows.retain(|row| names.contains(&row.design));
        assert_eq!(rows.len(), names.len(), "unknown design in `{selected}`");
    }
    assert!(!rows.is_empty());
    let pending = Mutex::new(rows.iter());
    let wrong: Vec<String> = thread::scope(|scope| {
        let work = || {
            let rows = std::iter::from_fn(|| pending.lock().unwrap().next());
            rows.filter_map(|row| row.wrong_verdict(option))
                .collect::<Vec<_>>()
        };
        let threads = [work; PARALLEL_DESIGNS].map(|work| scope.spawn(work));
        let results = threads.into_iter();
        results.flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(wrong.is_empty(), "wrong verdicts:\n{}", wrong.join("\n"));
}

#[test]
fn suggests_ignoring_attempt_log() {
    let Some(design) = Design::new("attempt-log") else {
        return;
    };
    let printed = design.expect_exit(1, "--fault kill");
    let lines: Vec<&str> = printed.lines().map(str::trim).collect();
    let hint = ["explore:", "ignore: [attempt_log]"];
    assert!(lines.windows(2).any(|pair| pair == hint), "{printed}");
}

#[test]
fn scenarios_follow_generated_keys() {
    let Some(design) = Design::new("numbered-jobs") else {
        return;
    };
    let passed = design.rehearse("orders.feature --name without");
    assert_eq!(passed.status.code(), Some(0), "{}", output_text(&passed));
    let failed = design.rehearse("orders.feature --name after");
    let printed = output_text(&failed);
    assert_eq!(failed.status.code(), Some(1), "{printed}");
    assert_mentions(&printed, &["duplicate-write", "for M2"]);
}

#[test]
fn record_proposes_the_preset_that_the_traffic_matches() {
    let Some(design) = Design::new("sidekiq-keys") else {
        return;
    };
    let recorded = design.rehearse("init");
    let printed = output_text(&recorded);
    assert_eq!(recorded.status.code(), Some(0), "{printed}");
    let path = design.directory.join("rehearsal.yaml");
    let text = fs::read_to_string(&path).unwrap();
    let entries = ["uses: sidekiq", "queues: { mail: {} }", "consumes: redis"];
    assert_mentions(&text, &entries);

    fs::write(&path, text.replace("uses: sidekiq", "uses: rq")).unwrap();
    let printed = design.expect_exit(3, "");
    assert_mentions(&printed, &["rehearsal.yaml:4", "`uses: sidekiq`"]);
}

#[test]
fn depth_two_finds_crash_during_recovery() {
    let Some(design) = Design::new("unsafe-recovery") else {
        return;
    };
    let printed = design.expect_exit(1, "--fault kill --depth 2 --pairs 8");
    let found = failures(&design.directory);
    for (mark, test) in &found {
        assert_eq!(mark, "lost", "{printed}");
        assert!(test.contains(", then "), "a single crash fails: {printed}");
    }
    design.expect_exit(1, &rerun_arguments(&printed).join(" "));
    let rerun = failures(&design.directory);
    assert!(
        matches!(&rerun[..], [it] if found.contains(it)),
        "{rerun:?}"
    );
}

#[test]
fn thorough_run_finds_crash_during_startup() {
    let Some(design) = Design::new("unsafe-setup") else {
        return;
    };
    let printed = design.expect_exit(1, "--fault kill --thorough");
    for (_, test) in failures(&design.directory) {
        assert!(test.ends_with(" at startup"), "{printed}");
    }
    let phase = |outcome: &serde_json::Value| outcome["test"]["site"]["call"]["phase"] == "idle";
    assert!(outcomes(&design.directory).iter().any(phase), "{printed}");
    design.expect_exit(0, "--fault kill");
}
