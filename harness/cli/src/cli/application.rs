//! The operations of the commands that depend on the machine, such as cleaning up.

use std::path::Path;
use std::{env, io};

use miette::Report;
use rehearsal::internal::suite::{Machine, Suite};
use rehearsal_engine::rehearsal::{EnvironmentError, clean_cache};
use rehearsal_gherkin::{StepError, new_run_id};
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_postgres::provider as postgres;
use rehearsal_postgres::provider::Search;
use rehearsal_process as deployment;
use rehearsal_process::{RunError, RunGuard, RunOptions};
use rehearsal_run::Interrupt;

/// A minimal manifest. `rehearse steps` uses it when the user has no manifest of their own.
const PLACEHOLDER_MANIFEST: &str = "\
version: 1
name: any
dependencies:
  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }
processes:
  worker: { command: worker, environment: { QUEUE: \"${queue.jobs.url}\" } }
messages:
  submit: { queue: queue/jobs, body: { id: \"${message.key}\" } }
";

/// The `rehearse` program on this machine.
pub struct Application {
    machine: Machine,
}

impl Application {
    /// Creates an application that uses the current executable as the `rehearse` binary.
    ///
    /// # Errors
    /// Fails if the path of the current executable cannot be determined.
    pub fn from_current_exe() -> io::Result<Self> {
        let machine = Machine::with_program(env::current_exe()?);
        Ok(Self { machine })
    }

    /// Loads and validates a manifest without starting anything.
    pub(super) fn suite(&self, manifest: &Path) -> Result<Suite, Report> {
        Ok(self.suite_from_manifest(Manifest::load(manifest)?))
    }

    /// Returns a suite for `rehearse steps` to use when there is no manifest.
    pub(super) fn placeholder_suite(&self) -> Result<Suite, Report> {
        let manifest = Manifest::parse(Path::new("rehearsal.yaml"), PLACEHOLDER_MANIFEST)?;
        Ok(Suite::new(manifest, self.machine.clone()))
    }

    pub(super) fn suite_from_manifest(&self, manifest: Manifest) -> Suite {
        Suite::new(manifest, self.machine.clone())
    }

    /// Registers a run that has no environment, so that the processes that it starts can be cleaned
    /// up.
    pub(super) fn begin_run(&self) -> Result<RunGuard, RunError> {
        RunGuard::begin(RunOptions {
            run: new_run_id(),
            state_root: self.machine.state_root.clone(),
            environment: self.machine.variables.clone(),
            watchdog: self.machine.watchdog(),
            disks: rehearsal_process::Disks::default(),
        })
    }

    /// Registers a run for `rehearse serve`. Returns the run's guard, and the locations in which to
    /// look for PostgreSQL.
    pub(super) fn begin_serving(&self) -> Result<(RunGuard, Search), RunError> {
        let search = Search::from_variables(&self.machine.variables);
        Ok((self.begin_run()?, search))
    }

    /// Removes the processes, containers and files that earlier runs left behind. Calls `print` for
    /// each one.
    pub(super) fn clean(&self, print: &mut dyn FnMut(&str)) -> Result<(), StepError> {
        let state_root = &self.machine.state_root;
        let report = deployment::sweep(state_root).map_err(StepError::harness_error)?;
        let mut problems = Vec::new();
        for swept in report.swept {
            print(&format!("run {}", swept.run));
            for process in swept.killed {
                print(&format!("  killed {process}"));
            }
            for path in swept.removed {
                print(&format!("  removed {}", path.display()));
            }
            problems.extend(swept.problems);
        }
        for leftover in deployment::unrecorded(state_root, &self.machine.variables) {
            print(&leftover);
        }
        // Remove the cached databases only if no other run is active. An active run would have to
        // recreate them.
        if report.alive.is_empty() {
            for base in rehearsal_process::default_bases() {
                match postgres::remove_templates(&base) {
                    Ok(removed) => removed.iter().for_each(|path| {
                        print(&format!("removed cached database {}", path.display()));
                    }),
                    Err(error) => problems.push(error.to_string()),
                }
            }
        }
        match clean_cache(&self.machine.variables) {
            Ok(removed) => removed.iter().for_each(|path| {
                print(&format!("removed cached database {}", path.display()));
            }),
            Err(error) => problems.push(error.to_string()),
        }
        if problems.is_empty() {
            return Ok(());
        }
        Err(StepError::harness_error(format!(
            "cleanup was incomplete: {}",
            problems.join("; ")
        )))
    }
}

/// The result of validating a manifest's SQL queries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum QueryCheck {
    /// The manifest has no queries.
    NoQueries,
    /// All queries are valid. The value is the number of queries.
    Valid(usize),
    /// The queries were not validated, for this reason.
    Skipped(String),
    /// The user pressed Ctrl-C.
    Interrupted,
}

/// Validates the manifest's SQL queries against a database, if one is available.
pub(super) fn check_queries(suite: &Suite, interrupt: &Interrupt) -> Result<QueryCheck, Report> {
    let manifest = suite.manifest();
    let queries = manifest.queries();
    if queries.is_empty() {
        return Ok(QueryCheck::NoQueries);
    }
    // Skip the check if a database is not embedded, or if any dependency needs a container.
    let not_embedded = manifest.dependencies.iter().find(|(_, dependency)| {
        dependency.protocol.is_database() && !matches!(dependency.provide, Provide::Embedded)
            || matches!(dependency.provide, Provide::Container { .. })
    });
    if let Some((name, _)) = not_embedded {
        return Ok(QueryCheck::Skipped(format!("`{name}` is not embedded")));
    }
    let skipped = |error: &dyn std::fmt::Display| Ok(QueryCheck::Skipped(error.to_string()));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let directory = tempfile::Builder::new().permissions(private).tempdir();
    let (runtime, directory) = match (runtime, directory) {
        (Ok(runtime), Ok(directory)) => (runtime, directory),
        (Err(error), _) | (_, Err(error)) => return skipped(&error),
    };
    let result = runtime.block_on(async {
        tokio::select! {
            result = suite.check_queries(directory.path().to_owned()) => Some(result),
            () = interrupt.raised() => None,
        }
    });
    match result {
        None => Ok(QueryCheck::Interrupted),
        Some(Ok(())) => Ok(QueryCheck::Valid(queries.len())),
        Some(Err(EnvironmentError::Queries(error))) => Err((*error).into()),
        Some(Err(error)) => skipped(&error),
    }
}
