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
use rehearsal_manifest::sample::{Request, Sample};
use rehearsal_process::{Registry, add_to_run};
use rehearsal_run::Interrupt;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::error::HarvestError;
use crate::requests::entry_point;
use crate::selection::most_varied;
use crate::store::{Store, list, prefix_of};

macro_rules! adapters {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../", $name)))),*] };
}

const ADAPTERS: &[(&str, &str)] = adapters![
    "python/sitecustomize.py",
    "python/rehearse_harvest/__init__.py",
    "python/rehearse_harvest/clients.py",
    "python/rehearse_harvest/databases.py",
    "python/rehearse_harvest/files.py",
    "python/rehearse_harvest/hooks.py",
    "python/rehearse_harvest/libraries.py",
    "python/rehearse_harvest/login.py",
    "python/rehearse_harvest/pytest_plugin.py",
    "python/rehearse_harvest/reach.py",
    "ruby/rehearse_harvest.rb",
    "ruby/rehearse_harvest/files.rb",
    "ruby/rehearse_harvest/jobs.rb",
    "ruby/rehearse_harvest/login.rb",
    "ruby/rehearse_harvest/requests.rb",
    "ruby/rehearse_harvest/rows.rb"
];
/// The presets that `libraries.py` or `jobs.rb` has an adapter for.
const LIBRARIES: [&str; 5] = ["celery", "rq", "dramatiq", "sidekiq", "delayed-job"];

/// A call of a job, or a request, as an adapter saves it.
#[derive(Deserialize)]
struct Found {
    sample: Sample,
    /// The lines, routes and tables that it has met.
    reach: BTreeSet<String>,
    /// The same request with a login command in place of its saved session.
    fallback: Option<Request>,
}

impl Found {
    fn read(path: &Path) -> Result<Self, HarvestError> {
        let read = || Ok(serde_json::from_slice(&fs::read(path)?)?);
        read().map_err(HarvestError::at(path))
    }
}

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
        .env(
            "PYTHONPATH",
            prepend("PYTHONPATH", directory.join("python").into(), ":"),
        )
        .env(
            "RUBYLIB",
            prepend("RUBYLIB", directory.join("ruby").into(), ":"),
        )
        .env(
            "RUBYOPT",
            prepend("RUBYOPT", "-rrehearse_harvest".into(), " "),
        )
        // Spring would run the tests in a process that has started without the adapter.
        .env("DISABLE_SPRING", "1")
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
    add_most_varied(directory, store)?;
    let problems = fs::read_to_string(directory.join("problems")).unwrap_or_default();
    Ok(TestRun {
        status,
        problems: problems.lines().map(str::to_owned).collect(),
    })
}

/// Adds those of the calls in `directory` that differ most from the others of their job.
fn add_most_varied(directory: &Path, store: &mut Store) -> Result<(), HarvestError> {
    // The rows of all calls may not fit into memory, so each file is read twice.
    let mut jobs: BTreeMap<String, Vec<_>> = BTreeMap::new();
    // The name of a file depends only on its test, so a sample keeps its number if tests run in another order.
    for path in list(directory)? {
        let Found { sample, reach, .. } = Found::read(&path)?;
        jobs.entry(prefix_of(&sample))
            .or_default()
            .push((path, reach));
    }
    for calls in jobs.values() {
        let reach: Vec<_> = calls.iter().map(|(_, reach)| reach).collect();
        for index in most_varied(&reach, store.limit()) {
            let found = Found::read(&calls[index].0)?;
            if let Some((name, request)) = store.add(&found.sample)?.zip(found.fallback) {
                store.set_fallback(name, request);
            }
        }
    }
    Ok(())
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
            "aliases": library.queues.iter().map(|queue| (queue, library.alias(queue))).collect::<BTreeMap<_, _>>(),
            "database": database.map(|database| database.protocol.key()),
            "project": Path::new(".").join(&manifest.root).canonicalize().ok(),
            "has_scratch": manifest.uses_scratch,
            "server": entry_point(manifest).map(ToString::to_string),
        }))
    })
}

fn install(directory: &Path) -> io::Result<()> {
    ADAPTERS.iter().try_for_each(|(name, text)| {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        fs::write(path, text)
    })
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
