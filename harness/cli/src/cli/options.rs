//! Options that several commands share.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::Args;
use rehearsal::internal::suite::Suite;
use rehearsal_gherkin::{Project as _, RunInfo, new_run_id};
use rehearsal_process::DriverKind;
use rehearsal_run::Exit;
use rehearsal_run::accepted::{AcceptedFile, GateFiles};

use super::{CommandError, Console, ManifestArgument, REPORTS};

/// The value that `--check` and `--accept` get when they are used without a file name.
/// `AcceptArguments::open` replaces it with the command's default path.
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
    /// Number of runs of each verdict to keep in the reports directory [default: 10]
    ///
    /// Older runs are deleted, except for shards that are not merged yet.
    #[arg(long, value_name = "N", value_parser = super::number::parse_positive)]
    pub(super) keep_runs: Option<NonZeroUsize>,
    /// How to run the system: `processes` (on the host) or `containers` [default: the manifest's
    /// `driver`]
    #[arg(long, value_name = "DRIVER")]
    pub(super) driver: Option<DriverKind>,
    /// Run the `prepare` commands and all tests. Save no results, and remove those of the same options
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

    /// Like [`Self::run_directory`], but follows a link, because `latest` is about to mean the new run.
    pub(super) fn resumed_directory(&self, run: &Path) -> PathBuf {
        let directory = self.run_directory(run);
        directory.canonicalize().unwrap_or(directory)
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
            origin: None,
        }
    }

    /// Like [`Self::new_run`], for a run of `suite` whose reports say what it has tested. `selection` has the
    /// arguments that choose its tests.
    pub(super) fn new_tested_run(&self, suite: &Suite, seed: u64, selection: &[String]) -> RunInfo {
        let run = self.new_run(&suite.manifest().name, seed);
        let origin = suite.origin(&run, selection);
        RunInfo { origin, ..run }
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

/// Options that compare results with an accepted file, or update that file.
#[derive(Clone, Debug, Args)]
pub(super) struct AcceptArguments {
    /// Fail only for a failure that is not accepted in FILE
    ///
    /// FILE defaults to rehearsal-accepted.yaml for `run`, rehearsal-explored.yaml for `explore`,
    /// rehearsal-rollout.yaml for `rollout`, and features/rehearsal-mutants.json for `mutate`. These paths are relative to the manifest's
    /// directory.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = DEFAULT_FILE)]
    pub(super) check: Option<PathBuf>,
    /// Save the current failures to FILE, so that --check accepts them
    ///
    /// FILE has the same default as for --check. Together with --check, the file is saved only if
    /// the check passes.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = DEFAULT_FILE, group = "accepted-results")]
    pub(super) accept: Option<PathBuf>,
}

impl AcceptArguments {
    /// Fails if `--check` or `--accept` is given for `subject`, which has no complete set of results.
    pub(super) fn reject(&self, subject: &str) -> Result<(), CommandError> {
        if self.check.is_none() && self.accept.is_none() {
            return Ok(());
        }
        Err(CommandError::invalid(miette::miette!(
            "`--check` and `--accept` cannot be used with {subject}"
        )))
    }

    /// Reads the files before the run starts. See [`GateFiles::open`].
    pub(super) fn open<T: AcceptedFile>(
        &self,
        manifest: &ManifestArgument,
    ) -> Result<GateFiles<T>, CommandError> {
        self.open_with_default(manifest, T::DEFAULT_FILE)
    }

    /// Like [`Self::open`], for a command whose default file has another `name`.
    pub(super) fn open_with_default<T: AcceptedFile>(
        &self,
        manifest: &ManifestArgument,
        name: &str,
    ) -> Result<GateFiles<T>, CommandError> {
        let resolve = |file: &PathBuf| match file.to_str() {
            Some(DEFAULT_FILE) => manifest.sibling(name),
            _ => file.clone(),
        };
        let [check, accept] = [&self.check, &self.accept].map(|file| file.as_ref().map(resolve));
        GateFiles::open(check.as_deref(), accept.as_deref()).map_err(CommandError::invalid)
    }

    fn to_args(&self) -> Vec<String> {
        let options = [("--check", &self.check), ("--accept", &self.accept)].into_iter();
        let given = options.filter_map(|(name, file)| Some((name, file.as_ref()?)));
        given
            .map(|(name, file)| match file.to_str() {
                Some(DEFAULT_FILE) => name.to_owned(),
                _ => format!("{name}={}", file.display()),
            })
            .collect()
    }

    /// Returns the arguments that save to the file of `--check`.
    pub(super) fn to_accept_args(&self) -> Vec<String> {
        let file = self
            .check
            .iter()
            .filter(|file| *file != Path::new(DEFAULT_FILE));
        let file = file.map(|file| file.display().to_string());
        std::iter::once("--accept".to_owned()).chain(file).collect()
    }
}

/// The `--deny` option of an exploration.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct DenyArgument {
    /// Fail for warnings too, and not only for errors
    #[arg(long, value_name = "WHAT")]
    deny: Option<Denied>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Denied {
    Warnings,
}

impl DenyArgument {
    pub(super) fn denies_warnings(self) -> bool {
        self.deny.is_some()
    }

    pub(super) fn to_args(self) -> Vec<String> {
        Vec::from_iter(
            self.deny
                .map(|Denied::Warnings| "--deny=warnings".to_owned()),
        )
    }
}

/// The options that decide whether the results of an exploration pass.
#[derive(Clone, Debug, Args)]
pub(super) struct GateArguments {
    #[command(flatten)]
    pub(super) deny: DenyArgument,
    #[command(flatten)]
    pub(super) files: AcceptArguments,
}

impl GateArguments {
    pub(super) fn to_args(&self) -> Vec<String> {
        [self.deny.to_args(), self.files.to_args()].concat()
    }

    /// Returns the arguments that accept what this gate checks.
    pub(super) fn to_accept_args(&self) -> Vec<String> {
        [self.deny.to_args(), self.files.to_accept_args()].concat()
    }
}

/// Applies `--accept`, and says what has become of its file. See [`GateFiles::accept`].
pub(super) fn accept<T: AcceptedFile>(
    files: GateFiles<T>,
    exit: Exit,
    is_complete: bool,
    update: impl FnOnce(&mut T),
    console: &mut Console,
) -> Result<(), CommandError> {
    let acceptance = files.accept(exit, is_complete, update);
    if let Some(acceptance) = acceptance.map_err(CommandError::harness_error)? {
        console.print(&format!("{acceptance}\n"));
    }
    Ok(())
}
