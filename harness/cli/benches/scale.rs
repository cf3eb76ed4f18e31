//! Rehearses the reference system with 100, 1,000 and 10,000 messages. Measures the time until the
//! totals are counted, the harness's memory and CPU time, and the size of the compressed history.
//! As a baseline, it also runs the system without the harness, directly and through Toxiproxy.
//!
//! To choose the message counts and the concurrency, run
//! `MESSAGES=100,1000 CONCURRENCY=10 cargo bench --bench scale`.
//!
//! The reference system is also built in the release profile.

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints its results and may panic"
)]

#[path = "round_trip/http.rs"]
#[expect(dead_code, reason = "shared with other benchmarks")]
mod http;
#[path = "round_trip/proxies.rs"]
#[expect(dead_code, reason = "shared with other benchmarks")]
mod proxies;
mod unrehearsed;

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fmt, fs};

use rehearsal_checker::history;
use rehearsal_checker::history::Event;

fn main() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let root = root.canonicalize().unwrap();
    println!("messages parallel  route          time  harness cpu   peak rss   history  entries");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let program = root.join("target/release/document-service");
    let loads = numbers("MESSAGES", "100,1000,10000")
        .into_iter()
        .flat_map(|count| {
            let in_hand = numbers("CONCURRENCY", "1,10").into_iter();
            in_hand.map(move |in_hand| Load { count, in_hand })
        });
    for load in loads {
        // This runs first because it builds `program`.
        run(&root, load);
        for (route, proxied) in [("direct", false), ("toxiproxy", true)] {
            match runtime.block_on(unrehearsed::took(&program, load, proxied)) {
                Some(took) => println!("{load}  {route:<9} {:>7.1} s", took.as_secs_f64()),
                None => println!("SKIPPED Toxiproxy: `toxiproxy-server` is not in PATH"),
            }
        }
    }
}

/// A number of messages and the worker's concurrency.
#[derive(Clone, Copy)]
struct Load {
    count: usize,
    in_hand: usize,
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8} {:>8}", self.count, self.in_hand)
    }
}

fn numbers(variable: &str, otherwise: &str) -> Vec<usize> {
    let wanted = std::env::var(variable).unwrap_or_else(|_| otherwise.to_owned());
    wanted.split(',').map(|it| it.parse().unwrap()).collect()
}

fn run(root: &Path, load: Load) {
    let Load { count, in_hand } = load;
    let directory = tempfile::tempdir().unwrap();
    let (manifest, feature) = (
        directory.path().join("rehearsal.yaml"),
        directory.path().join("scale.feature"),
    );
    fs::write(&manifest, released(root)).unwrap();
    let scenario = format!(
        "Feature: Scale\n\n  Scenario: messages\n    Given the messages M1 to M{count}\n    And the concurrency is {in_hand}\n    When all messages are submitted\n    Then the totals are\n      | completed | {count} |\n"
    );
    fs::write(&feature, scenario).unwrap();
    let reports = directory.path().join("reports");
    let mut child = Command::new(env!("CARGO_BIN_EXE_rehearse"))
        .arg(&feature)
        .arg("--manifest")
        .arg(&manifest)
        .arg("--reports")
        .arg(&reports)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let (resident, cpu) = watch(&mut child);
    assert!(
        child.wait().unwrap().success(),
        "the rehearsal of {count} messages did not pass"
    );
    let history = history_in(&reports);
    let size = fs::metadata(&history).unwrap().len() / 1024;
    let entries = history::read(&history).unwrap();
    let counted = entries
        .iter()
        .rfind(|it| matches!(it.event, Event::Counted { .. }));
    let took = Duration::from_micros(counted.unwrap().at_us);
    println!(
        "{load}  rehearsal {:>7.1} s {:>10.1} s {:>5} MiB {:>5} KiB {:>8}",
        took.as_secs_f64(),
        cpu.as_secs_f64(),
        resident / 1024,
        size,
        entries.len(),
    );
}

/// Returns the reference system's manifest, changed to use a release build and longer limits.
fn released(root: &Path) -> String {
    let manifest = fs::read_to_string(root.join("rehearsal.yaml")).unwrap();
    let shown = root.display();
    let build = format!(
        "cargo build --release --quiet --manifest-path {shown}/Cargo.toml --bin document-service"
    );
    let manifest = manifest
        .replace("cargo build --quiet --bin document-service", &build)
        .replace("target/debug", &format!("{shown}/target/release"))
        .replace("features/content", &format!("{shown}/features/content"));
    let lines = manifest.lines().map(|line| {
        if line.starts_with("limits:") {
            "limits: { step: 30m, scenario: 45m, idle: 10m, build: 30m }"
        } else {
            line
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Polls a process until it exits. Returns its peak resident memory in KiB and its CPU time.
fn watch(child: &mut Child) -> (u64, Duration) {
    let (mut resident, mut cpu) = (0, Duration::ZERO);
    let begun = Instant::now();
    while child.try_wait().unwrap().is_none() {
        let of = |file: &str| fs::read_to_string(format!("/proc/{}/{file}", child.id()));
        if let Ok(status) = of("status") {
            let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
            let count = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
            resident = count.unwrap_or(resident);
        }
        if let Ok(stat) = of("stat") {
            let fields: Vec<&str> = stat
                .rsplit(')')
                .next()
                .unwrap_or("")
                .split_whitespace()
                .collect();
            let ticks = |place: usize| {
                fields
                    .get(place)
                    .and_then(|ticks| ticks.parse::<u64>().ok())
            };
            if let (Some(user), Some(system)) = (ticks(11), ticks(12)) {
                // Linux reports CPU time in ticks of 10 ms (`USER_HZ` is 100).
                cpu = Duration::from_millis((user + system) * 10).max(cpu);
            }
        }
        assert!(
            begun.elapsed() < Duration::from_hours(1),
            "timed out after one hour"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    (resident, cpu)
}

fn history_in(reports: &Path) -> PathBuf {
    let mut runs = fs::read_dir(reports)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let run = runs.find(|path| path.is_dir()).unwrap();
    let scenarios = fs::read_dir(run)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    scenarios
        .map(|path| path.join("history.jsonl.gz"))
        .find(|path| path.is_file())
        .unwrap()
}
