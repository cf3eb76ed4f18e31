//! Compares running the system in containers with running it on the host. Measures how long it
//! takes to:
//!
//! - start the system when the database and queue servers are already running;
//! - run a rehearsal with five messages;
//! - kill and restart a process.
//!
//! Run `cargo build`, then `cargo bench --bench drivers`, from the repository root.

#![allow(clippy::print_stdout, reason = "a benchmark prints its results")]
#![allow(clippy::unwrap_used, reason = "a benchmark may panic")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_engine::rehearsal::{
    Environment, EnvironmentOptions, Plan, Rehearsal, RehearsalInfo,
};
use rehearsal_gherkin::new_run_id;
use rehearsal_manifest::Manifest;
use rehearsal_process::{DriverKind, Variables, WatchdogCommand};

const ROUNDS: usize = 10;
const BUDGETS: [(&str, Duration); 3] = [
    (
        "create database, start three processes",
        Duration::from_millis(300),
    ),
    ("rehearse five messages", Duration::from_secs(4)),
    (
        "kill, restart, wait until ready",
        Duration::from_millis(200),
    ),
];

fn main() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .unwrap();
    let hosts = runtime
        .block_on(measure(&root, DriverKind::PROCESSES))
        .unwrap();
    let containers = runtime.block_on(measure(&root, DriverKind::CONTAINERS));
    println!("median (worst) of {ROUNDS} rounds on warm servers");
    let containers = match containers {
        Ok(containers) => containers,
        Err(reason) => {
            for ((name, _), host) in BUDGETS.into_iter().zip(&hosts) {
                println!(
                    "{name:<40} processes {:>8.1?} ({:>8.1?})",
                    median(host),
                    host[host.len() - 1]
                );
            }
            println!("SKIPPED containers: {reason}");
            return;
        }
    };
    for (index, (name, limit)) in BUDGETS.into_iter().enumerate() {
        let host = &hosts[index];
        let container = &containers[index];
        let ratio = median(container).as_secs_f64() / median(host).as_secs_f64();
        let status = if median(container) < limit {
            "within"
        } else {
            "OVER"
        };
        println!(
            "{name:<40} processes {:>8.1?} ({:>8.1?})  containers {:>8.1?} ({:>8.1?})  {ratio:.1}x, {status} {limit:?}",
            median(host),
            host[host.len() - 1],
            median(container),
            container[container.len() - 1],
        );
    }
}

fn median(sorted: &[Duration]) -> Duration {
    sorted[sorted.len() / 2]
}

async fn measure(root: &Path, driver: DriverKind) -> Result<[Vec<Duration>; 3], String> {
    let manifest = Arc::new(Manifest::load(&root.join("rehearsal.yaml")).unwrap());
    let directory = tempfile::tempdir().unwrap();
    let variables: Variables = std::env::vars_os().collect();
    let program = PathBuf::from(env!("CARGO_BIN_EXE_rehearse"));
    let options = EnvironmentOptions {
        built: false,
        no_cache: false,
        driver: Some(driver),
        run: new_run_id(),
        directory: directory.path().to_owned(),
        state_root: directory.path().join("state"),
        env: variables,
        watchdog: WatchdogCommand {
            program: program.clone(),
            arguments: vec!["__watchdog".into()],
        },
        program,
    };
    let opened = Environment::open(manifest, options, Arc::new(|_: &str| {})).await;
    let environment = Arc::new(opened.map_err(|error| error.to_string())?);
    let mut samples: [Vec<Duration>; 3] = Default::default();
    // Round 0 warms the caches and is not measured.
    for round in 0..=ROUNDS {
        let times = rehearse(&environment, &directory.path().join(round.to_string())).await;
        if round > 0 {
            for (series, time) in samples.iter_mut().zip(times) {
                series.push(time);
            }
        }
    }
    let leaked = environment.close().await;
    assert!(leaked.is_empty(), "leaked resources: {leaked:?}");
    for series in &mut samples {
        series.sort();
    }
    Ok(samples)
}

async fn rehearse(environment: &Arc<Environment>, directory: &Path) -> [Duration; 3] {
    let mut plan = Plan::default();
    let messages: Vec<MessageName> = (1..=5).map(|n| MessageName::new(format!("M{n}"))).collect();
    for message in &messages {
        plan.declare(message, "harmless");
    }
    let title = RehearsalInfo {
        run: "bench".to_owned(),
        scenario: "five messages".to_owned(),
        location: "benches/drivers.rs".to_owned(),
        seed: 1,
        real_time: false,
    };
    let start = Instant::now();
    let started = Rehearsal::start(environment, &plan, &title, directory.to_owned()).await;
    let mut rehearsal = started.unwrap();
    let ready = start.elapsed();
    for message in &messages {
        rehearsal.client().submit(message).await.unwrap();
    }
    let snapshot = rehearsal.snapshot().await.unwrap().unwrap();
    let until_snapshot = start.elapsed();
    assert_eq!(snapshot.total("completed", None), 5);
    let api = RoleName::new("api");
    let kill_start = Instant::now();
    rehearsal.kill(&api).await.unwrap();
    rehearsal.start_role(&api).await.unwrap();
    let restart_time = kill_start.elapsed();
    let teardown_start = Instant::now();
    rehearsal.end().await;
    [
        ready,
        until_snapshot + teardown_start.elapsed(),
        restart_time,
    ]
}
