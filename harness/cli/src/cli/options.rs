//! Options that several commands share.

use std::path::{Path, PathBuf};

use clap::Args;
use rehearsal_gherkin::{RunInfo, new_run_id};
use rehearsal_process::DriverKind;
use rehearsal_run::Exit;
use rehearsal_run::accepted::{Accepted, EntryKind, Regression};

use super::{CommandError, Console, ManifestArgument, REPORTS};

/// The value that `--check` and `--accept` get when they are used without a file name.
/// `accepted_file` replaces it with the command's default path.
const DEFAULT_FILE: &str = "<default>";

/// Options that select the system, its driver and the reports directory.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct SystemArguments {
    #[command(flatten)]
    pub(super) manifest: ManifestArgument,
    /// Directory for reports, with one subdirectory per run [default: reports/ next to the
    /// manifest]
    #[arg(long, value_name = "DIR")]
    pub(super) reports: Option<PathBuf>,
    /// How to run the system: `processes` (on the host) or `containers` [default: the manifest's
    /// `driver`]
    #[arg(long, value_name = "DRIVER")]
    pub(super) driver: Option<DriverKind>,
    /// Run the `prepare` commands without reading or writing their cache
    #[arg(long)]
    pub(super) no_cache: bool,
}

impl SystemArguments {
    pub(super) fn reports(&self) -> PathBuf {
        let default = || self.manifest.sibling(REPORTS);
        self.reports.clone().unwrap_or_else(default)
    }

    /// Returns the directory of an earlier run. `run` is either a path or the name of a
    /// subdirectory of the reports directory.
    pub(super) fn run_directory(&self, run: &Path) -> PathBuf {
        let reports = self.reports();
        if run.exists() || run.starts_with(&reports) {
            run.to_owned()
        } else {
            reports.join(run)
        }
    }

    /// Returns the `RunInfo` for a new run, with a new ID. Does not create the run's directory.
    pub(super) fn new_run(&self, system: &str, seed: u64) -> RunInfo {
        let id = new_run_id();
        RunInfo {
            directory: self.reports().join(id.as_str()),
            id,
            system: system.to_owned(),
            seed,
            is_full_suite: false,
            real_time: false,
            no_cache: self.no_cache,
            driver: self.driver.as_ref().map(ToString::to_string),
        }
    }

    /// Returns the arguments that select this manifest and driver in another `rehearse` command.
    pub(super) fn to_args(&self) -> Vec<String> {
        let mut args = self.manifest.to_args();
        if let Some(driver) = self.driver {
            args.extend(["--driver".to_owned(), driver.to_string()]);
        }
        args.extend(self.no_cache.then(|| "--no-cache".to_owned()));
        args
    }
}

/// Options that compare results with an accepted-results file, or update that file.
#[derive(Clone, Debug, Args)]
pub(super) struct AcceptArguments {
    /// Fail only if a result is worse than the one saved in FILE
    ///
    /// FILE defaults to rehearsal-accepted.json for `run`, rehearsal-explored.json for `explore`,
    /// and features/rehearsal-mutants.json for `mutate`. These paths are relative to the manifest's
    /// directory.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = DEFAULT_FILE)]
    pub(super) check: Option<PathBuf>,
    /// Save the results to FILE, for later comparison with --check
    ///
    /// FILE has the same default as for --check.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = DEFAULT_FILE)]
    pub(super) accept: Option<PathBuf>,
}

impl AcceptArguments {
    /// Resolves the paths given to `--check` and `--accept`, and reads the `--check` file.
    pub(super) fn open<S: EntryKind>(
        &self,
        manifest: &ManifestArgument,
    ) -> Result<AcceptedFiles<S>, CommandError> {
        let file = |file: &PathBuf| accepted_file::<S>(file, manifest);
        let accepted = self.check.as_ref().map(|it| Accepted::read(&file(it)));
        Ok(AcceptedFiles {
            accepted: accepted.transpose().map_err(CommandError::invalid)?,
            output: self.accept.as_ref().map(file),
        })
    }
}

/// The resolved `--check` and `--accept` options.
pub(super) struct AcceptedFiles<S: EntryKind> {
    /// The contents of the `--check` file.
    pub(super) accepted: Option<Accepted<S>>,
    /// Where to write the new accepted results.
    pub(super) output: Option<PathBuf>,
}

fn accepted_file<S: EntryKind>(file: &Path, manifest: &ManifestArgument) -> PathBuf {
    if file == Path::new(DEFAULT_FILE) {
        manifest.sibling(S::DEFAULT_FILE)
    } else {
        file.to_owned()
    }
}

/// Prints the regressions and returns the resulting exit status.
pub(super) fn report_regressions(regressions: &[Regression], console: &mut Console) -> Exit {
    for regression in regressions {
        console.print(&format!("regression: {regression}\n"));
    }
    let exits = regressions.iter().map(|regression| regression.exit);
    exits.max().unwrap_or(Exit::Passed)
}
