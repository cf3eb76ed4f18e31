//! The default [`Application`], which loads manifests and uses the built-in steps.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::{env, io};

use miette::Report;
use rehearsal::internal::suite::{Machine, Suite};
use rehearsal_core::warning;
use rehearsal_engine::rehearsal::{EnvironmentError, clean_cache};
use rehearsal_gherkin::{StepError, new_run_id};
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_postgres::provider as postgres;
use rehearsal_postgres::provider::Search;
use rehearsal_process as deployment;
use rehearsal_process::{RunError, RunGuard, RunOptions};
use rehearsal_run::{Exit, Interrupt};

use super::{Application, Console, QueryCheck};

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

/// The `Application` that the `rehearse` binary runs.
pub struct DefaultApplication {
    machine: Machine,
}

impl DefaultApplication {
    /// Creates an application that uses the current executable as the `rehearse` binary.
    ///
    /// # Errors
    /// Fails if the path of the current executable cannot be determined.
    pub fn from_current_exe() -> io::Result<Self> {
        Ok(Self::with_program(env::current_exe()?))
    }

    /// Parses `arguments` and runs the command that they specify. Prefer this method to the generic
    /// function [`main`](super::main). Calling the generic function makes the compiler instantiate
    /// it in your crate, which adds about 30 seconds to the build.
    pub fn main(&self, arguments: Vec<OsString>, console: &mut Console) -> Exit {
        super::main(self, arguments, console)
    }

    /// Creates an application that uses the `rehearse` binary at `program`.
    pub fn with_program(program: PathBuf) -> Self {
        Self {
            machine: Machine::with_program(program),
        }
    }
}

impl Application for DefaultApplication {
    type Project = Suite;

    fn load(&self, manifest: &Path) -> Result<Suite, Report> {
        self.suite_from_manifest(Manifest::load(manifest)?)
    }

    fn placeholder_project(&self) -> Result<Suite, Report> {
        let manifest = Manifest::parse(Path::new("rehearsal.yaml"), PLACEHOLDER_MANIFEST)?;
        Ok(Suite::new(manifest, self.machine.clone()))
    }

    fn suite(&self, manifest: &Path) -> Result<Suite, Report> {
        self.load(manifest)
    }

    fn suite_from_manifest(&self, manifest: Manifest) -> Result<Suite, Report> {
        // `record` loads the manifest once for each round.
        static WARNED: Once = Once::new();
        if let Some(warning) = manifest.serial_warning() {
            WARNED.call_once(|| {
                let _ = writeln!(io::stderr(), "{}", warning::format(&warning));
            });
        }
        Ok(Suite::new(manifest, self.machine.clone()))
    }

    fn check_queries(&self, suite: &Suite, interrupt: &Interrupt) -> Result<QueryCheck, Report> {
        let manifest = suite.manifest();
        let queries = manifest.queries();
        if queries.is_empty() {
            return Ok(QueryCheck::NoQueries);
        }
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

    fn begin_serving(&self) -> Result<(RunGuard, Search), RunError> {
        let Machine {
            variables: env_vars,
            state_root,
            ..
        } = self.machine.clone();
        let search = Search::from_variables(&env_vars);
        let watchdog = self.machine.watchdog();
        let run = new_run_id();
        let guard = RunGuard::begin(RunOptions {
            run,
            state_root,
            environment: env_vars,
            watchdog,
        })?;
        Ok((guard, search))
    }

    fn clean(&self, print: &mut dyn FnMut(&str)) -> Result<(), StepError> {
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
            for base in postgres::default_bases() {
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
