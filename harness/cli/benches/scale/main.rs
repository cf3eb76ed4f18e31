//! Rehearses the reference system with 100, 1,000 and 10,000 messages. Measures the elapsed time,
//! the harness's memory and CPU use, and the size of the compressed history. The elapsed time is
//! measured from the start of the rehearsal until the harness has counted the totals.
//!
//! For comparison, the system also runs without the harness, both directly and through Toxiproxy.
//!
//! To choose the message counts and the concurrency, run
//! `MESSAGES=100,1000 CONCURRENCY=10 cargo bench --bench scale`.
//!
//! The benchmark builds the reference system in release mode.

#![allow(unreachable_pub)]
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints its results and may panic"
)]

mod baseline;
#[path = "../proxy/http.rs"]
#[expect(dead_code, reason = "shared with the `proxy` benchmark")]
mod http;
#[path = "../proxy/proxies.rs"]
#[expect(dead_code, reason = "shared with the `proxy` benchmark")]
mod proxies;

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
    let loads = env_numbers("MESSAGES", "100,1000,10000")
        .into_iter()
        .flat_map(|count| {
            let concurrency = env_numbers("CONCURRENCY", "1,10").into_iter();
            concurrency.map(move |concurrency| Load { count, concurrency })
        });
    for load in loads {
        // Run the rehearsal first, because it builds `program`.
        run(&root, load);
        for (route, proxied) in [("direct", false), ("toxiproxy", true)] {
            match runtime.block_on(baseline::measure(&program, load, proxied)) {
                Some(elapsed) => println!("{load}  {route:<9} {:>7.1} s", elapsed.as_secs_f64()),
                None => println!("SKIPPED Toxiproxy: `toxiproxy-server` is not in PATH"),
            }
        }
    }
}

/// The size of one benchmark run: how many messages to submit, and how many the worker processes at
/// once.
#[derive(Clone, Copy)]
struct Load {
    count: usize,
    concurrency: usize,
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8} {:>8}", self.count, self.concurrency)
    }
}

fn env_numbers(variable: &str, default: &str) -> Vec<usize> {
    let value = std::env::var(variable).unwrap_or_else(|_| default.to_owned());
    value
        .split(',')
        .map(|number| number.parse().unwrap())
        .collect()
}

fn run(root: &Path, load: Load) {
    let Load { count, concurrency } = load;
    let directory = tempfile::tempdir().unwrap();
    let manifest = directory.path().join("rehearsal.yaml");
    let feature = directory.path().join("scale.feature");
    fs::write(&manifest, release_manifest(root)).unwrap();
    let scenario = format!(
        "Feature: Scale\n\n  Scenario: messages\n    Given the messages M1 to M{count}\n    And the concurrency is {concurrency}\n    When all messages are submitted\n    Then the totals are\n      | completed | {count} |\n"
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
    let (peak_rss, cpu) = monitor(&mut child);
    assert!(
        child.wait().unwrap().success(),
        "the rehearsal of {count} messages did not pass"
    );
    let history = find_history(&reports);
    let size = fs::metadata(&history).unwrap().len() / 1024;
    let entries = history::read(&history).unwrap();
    let counted = entries
        .iter()
        .rfind(|entry| matches!(entry.event, Event::Counted { .. }));
    let elapsed = Duration::from_micros(counted.unwrap().at_us);
    println!(
        "{load}  rehearsal {:>7.1} s {:>10.1} s {:>5} MiB {:>5} KiB {:>8}",
        elapsed.as_secs_f64(),
        cpu.as_secs_f64(),
        peak_rss / 1024,
        size,
        entries.len(),
    );
}

/// Returns the reference system's manifest, changed to use a release build and longer timeouts.
fn release_manifest(root: &Path) -> String {
    let manifest = fs::read_to_string(root.join("rehearsal.yaml")).unwrap();
    let root_path = root.display();
    let build = format!(
        "cargo build --release --quiet --manifest-path {root_path}/Cargo.toml --bin document-service"
    );
    let manifest = manifest
        .replace("cargo build --quiet --bin document-service", &build)
        .replace("target/debug", &format!("{root_path}/target/release"))
        .replace("features/content", &format!("{root_path}/features/content"));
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
fn monitor(child: &mut Child) -> (u64, Duration) {
    let mut peak_rss = 0;
    let mut cpu = Duration::ZERO;
    let start = Instant::now();
    while child.try_wait().unwrap().is_none() {
        let read_proc = |file: &str| fs::read_to_string(format!("/proc/{}/{file}", child.id()));
        if let Ok(status) = read_proc("status") {
            let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
            let count = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
            peak_rss = count.unwrap_or(peak_rss);
        }
        if let Ok(stat) = read_proc("stat") {
            let fields: Vec<&str> = stat
                .rsplit(')')
                .next()
                .unwrap_or("")
                .split_whitespace()
                .collect();
            let ticks = |index: usize| {
                fields
                    .get(index)
                    .and_then(|ticks| ticks.parse::<u64>().ok())
            };
            if let (Some(user), Some(system)) = (ticks(11), ticks(12)) {
                // Linux reports CPU time in ticks of 10 ms (`USER_HZ` is 100).
                cpu = Duration::from_millis((user + system) * 10).max(cpu);
            }
        }
        assert!(
            start.elapsed() < Duration::from_hours(1),
            "timed out after one hour"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    (peak_rss, cpu)
}

fn find_history(reports: &Path) -> PathBuf {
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
