//! Runs an application's test suite with the adapters that save its samples.
//!
//! The suite is not part of the system under test, so it keeps its variables, its terminal and its network.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitStatus;
use std::{env, fs, io};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_manifest::Manifest;
use rehearsal_manifest::sample::Sample;
use rehearsal_process::{Registry, add_to_run};
use rehearsal_run::Interrupt;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::error::HarvestError;
use crate::requests::entry_point;
use crate::store::{Store, list};

macro_rules! adapters {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../python/", $name)))),*] };
}

const ADAPTERS: &[(&str, &str)] = adapters![
    "sitecustomize.py",
    "rehearse_harvest/__init__.py",
    "rehearse_harvest/clients.py",
    "rehearse_harvest/databases.py",
    "rehearse_harvest/hooks.py",
    "rehearse_harvest/libraries.py",
    "rehearse_harvest/pytest_plugin.py"
];
/// The presets that `libraries.py` has an adapter for.
const LIBRARIES: [&str; 3] = ["celery", "rq", "dramatiq"];

/// The result of a test suite.
pub struct TestRun {
    pub status: ExitStatus,
    /// The reasons why some samples could not be saved.
    pub problems: BTreeSet<String>,
}

/// Runs `command`, which is not empty, and adds the samples of its passing tests to `store`. The
/// command and its descendants do not outlive the run of `registry`.
///
/// # Errors
/// If the manifest's library has no adapter, or the command does not start.
pub async fn run_tests(
    manifest: &Manifest,
    command: &[OsString],
    store: &mut Store,
    registry: &Registry,
    interrupt: &Interrupt,
) -> Result<TestRun, HarvestError> {
    let mut settings = settings(manifest).ok_or(HarvestError::NoAdapter)?;
    let directory = &*registry.directory().join("harvest");
    install(directory).map_err(HarvestError::at(directory))?;
    settings["directory"] = directory.to_string_lossy().into();
    settings["limit"] = store.limit().into();
    let mut suite = Command::new(&command[0]);
    suite
        .args(&command[1..])
        .env("REHEARSE_HARVEST", settings.to_string())
        .env("PYTHONPATH", prepend("PYTHONPATH", directory.into(), ":"))
        .env(
            "PYTEST_PLUGINS",
            prepend(
                "PYTEST_PLUGINS",
                "rehearse_harvest.pytest_plugin".into(),
                ",",
            ),
        );
    add_to_run(suite.as_std_mut(), registry.run());
    let status = run(suite, interrupt)
        .await
        .map_err(|reason| HarvestError::Command {
            program: command[0].display().to_string(),
            reason,
        })?;
    // The name of a file depends only on its test, so a sample keeps its number if tests run in another order.
    for path in list(directory)? {
        store.add(&Sample::read(&path)?)?;
    }
    let problems = fs::read_to_string(directory.join("problems")).unwrap_or_default();
    Ok(TestRun {
        status,
        problems: problems.lines().map(str::to_owned).collect(),
    })
}

/// Returns what the adapters need to know about the deployment.
fn settings(manifest: &Manifest) -> Option<Value> {
    let database = manifest
        .dependencies
        .values()
        .find(|dependency| dependency.protocol.is_database());
    manifest.dependencies.iter().find_map(|(name, dependency)| {
        let library = dependency
            .library()
            .filter(|library| LIBRARIES.contains(&library.preset.name.as_str()))?;
        Some(json!({
            "library": library.preset.name,
            "broker": name.as_str(),
            "protocol": dependency.protocol.key(),
            "queues": library.queues,
            "aliases": BTreeMap::from_iter(library.queues.iter().map(|queue| (queue, library.alias(queue)))),
            "database": database.map(|database| database.protocol.key()),
            "project": Path::new(".").join(&manifest.root).canonicalize().ok(),
            "has_scratch": manifest.uses_scratch,
            "server": entry_point(manifest).map(ToString::to_string),
        }))
    })
}

fn install(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory.join("rehearse_harvest"))?;
    ADAPTERS
        .iter()
        .try_for_each(|(name, text)| fs::write(directory.join(name), text))
}

fn prepend(variable: &str, mut item: OsString, separator: &str) -> OsString {
    if let Some(list) = env::var_os(variable).filter(|list| !list.is_empty()) {
        item.push(separator);
        item.push(list);
    }
    item
}

async fn run(mut suite: Command, interrupt: &Interrupt) -> io::Result<ExitStatus> {
    /// After Ctrl-C, the suite has had the signal too, and needs a moment to drop its database.
    const GRACE: std::time::Duration = std::time::Duration::from_secs(5);
    let mut child = suite.spawn()?;
    tokio::select! {
        status = child.wait() => return status,
        () = async { interrupt.raised().await; tokio::time::sleep(GRACE).await } => {}
    }
    if let Some(pid) = child.id() {
        kill(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM)?;
    }
    child.wait().await
}
