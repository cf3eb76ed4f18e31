//! A test suite: a manifest, its step library and the environment that its scenarios share.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use nix::unistd::Uid;
use rehearsal_core::redact::printable;
use rehearsal_core::text::short_list;
use rehearsal_engine::rehearsal::{Environment, EnvironmentError, EnvironmentOptions};
use rehearsal_gherkin as gherkin;
use rehearsal_gherkin::{Evidence, Notes, Project, RunInfo, Shared, StepError, StepLibrary};
use rehearsal_manifest::Manifest;
use rehearsal_process::{DriverKind, Variables, WatchdogCommand};
use rehearsal_run::{Host, Interrupt, Origin};

use crate::helper::WATCHDOG;
use crate::steps::{self, ScenarioWorld};

/// The environment variable that selects the driver if `--driver` is not given.
const DRIVER_VARIABLE: &str = "REHEARSE_DRIVER";

/// The environment variable that skips the build, for machines without a compiler.
const NO_BUILD_VARIABLE: &str = "REHEARSE_NO_BUILD";
/// The equivalent of `--no-cache` for Rust tests and `rehearse check`.
const NO_CACHE_VARIABLE: &str = "REHEARSE_NO_CACHE";

/// The host-specific settings that a suite needs.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The harness's environment variables. The system's processes inherit only an allow-listed
    /// subset.
    pub variables: Variables,
    /// The directory where each run lists its resources, for cleanup if the run is killed.
    pub state_root: PathBuf,
    /// The harness executable, which is re-executed to start helper processes.
    pub program: PathBuf,
}

impl Machine {
    /// Returns the settings for the current process, with `program` as the harness executable.
    pub fn with_program(program: PathBuf) -> Self {
        Self {
            variables: env::vars_os().collect(),
            state_root: env::temp_dir().join(format!("rehearsal-{}", Uid::current())),
            program,
        }
    }

    /// Returns the command that starts the watchdog, which cleans up if the harness is killed.
    pub fn watchdog(&self) -> WatchdogCommand {
        let arguments = vec![OsString::from(WATCHDOG)];
        WatchdogCommand {
            program: self.program.clone(),
            arguments,
        }
    }
}

/// A manifest and everything needed to run its scenarios.
pub struct Suite {
    manifest: Arc<Manifest>,
    machine: Machine,
    custom_steps: fn() -> Vec<steps::Step>,
}

impl Suite {
    /// Creates a suite without starting anything.
    pub fn new(manifest: Manifest, machine: Machine) -> Self {
        Self {
            manifest: Arc::new(manifest),
            machine,
            custom_steps: Vec::new,
        }
    }

    /// Adds the samples beside the manifest, which only an exploration uses.
    ///
    /// # Errors
    /// See [`Manifest::with_samples`].
    pub fn with_samples(self) -> Result<Self, rehearsal_manifest::sample::SampleError> {
        let manifest = Arc::new(Arc::unwrap_or_clone(self.manifest).with_samples()?);
        Ok(Self { manifest, ..self })
    }

    /// Adds steps to the built-in ones.
    pub(crate) fn with_steps(self, custom_steps: fn() -> Vec<steps::Step>) -> Self {
        Self {
            custom_steps,
            ..self
        }
    }

    /// Selects the driver from the command line, the environment or the manifest, in that order.
    /// Returns the driver of `run`. Its option comes before the environment and the manifest.
    ///
    /// # Errors
    /// If the driver is unknown.
    pub fn driver(&self, run: &RunInfo) -> Result<DriverKind, StepError> {
        if let Some(driver) = &run.driver {
            return driver.parse().map_err(StepError::invalid);
        }
        match self.machine.variables.get(OsStr::new(DRIVER_VARIABLE)) {
            Some(value) if !value.is_empty() => {
                let parsed = value.to_string_lossy().parse();
                parsed.map_err(|error: String| {
                    StepError::invalid(format!("${DRIVER_VARIABLE}: {error}"))
                })
            }
            _ => Ok(DriverKind::from_manifest(self.manifest.driver)),
        }
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// Describes each program of the manifest that this machine lacks. In containers, the programs
    /// come from an image, so they are not checked.
    pub fn missing_programs(&self) -> Vec<String> {
        let variable = |name| {
            self.machine
                .variables
                .get(OsStr::new(name))
                .filter(|value| !value.is_empty())
        };
        let driver =
            variable(DRIVER_VARIABLE).map_or(OsStr::new(self.manifest.driver), OsString::as_os_str);
        if driver != DriverKind::PROCESSES.name {
            return Vec::new();
        }
        crate::programs::missing(
            &self.manifest,
            variable("PATH").map_or(OsStr::new(""), OsString::as_os_str),
        )
    }

    /// Returns a suite with a different manifest and the same `Machine` settings.
    #[must_use]
    pub fn with_manifest(&self, manifest: Manifest) -> Self {
        Self::new(manifest, self.machine.clone())
    }

    /// Builds the system and starts the servers that all scenarios share.
    ///
    /// # Errors
    /// Fails if the build fails, a server cannot start or a manifest query is invalid.
    pub async fn environment(
        &self,
        run: &RunInfo,
        on_progress: Arc<dyn Fn(&str) + Send + Sync>,
    ) -> Result<Environment, StepError> {
        let strict = false;
        let opened = self.open(run, self.driver(run)?, strict, on_progress).await;
        opened.map_err(|error| match &error {
            EnvironmentError::Protocols(_)
            | EnvironmentError::Queries(_)
            | EnvironmentError::SameImage { .. }
            | EnvironmentError::SharedPackages(_) => StepError::invalid(error.to_string()),
            _ => StepError::harness_error(error),
        })
    }

    /// Starts the environment, passes it to `work`, and always closes it afterward. `on_progress` gets the
    /// lines that describe the start.
    ///
    /// Returns the result of `work`, and the error of the start or the end. The result is `None` if the start
    /// has failed or was interrupted.
    pub fn with_environment<T>(
        self: &Arc<Self>,
        run: &Arc<RunInfo>,
        interrupt: &Interrupt,
        mut on_progress: impl FnMut(&str),
        work: impl FnOnce(&Arc<Environment>) -> T,
    ) -> (Option<T>, Option<Evidence>) {
        let limits = self.limits();
        let (sender, lines) = mpsc::channel::<String>();
        let progress = sender.clone();
        // Sending fails only after the run has ended.
        let progress = Arc::new(move |line: &str| _ = progress.send(printable(line)));
        let mut print = |timeout| {
            for line in lines
                .recv_timeout(timeout)
                .into_iter()
                .chain(lines.try_iter())
            {
                on_progress(&line);
            }
        };
        let mut result = None;
        let ended = Host::start(interrupt, limits.grace).and_then(|host| {
            let (suite, run) = (Arc::clone(self), Arc::clone(run));
            let started = host.set_up(
                async move { suite.environment(&run, progress).await },
                &mut print,
            );
            print(Duration::ZERO);
            let environment = match started? {
                Some(Ok(environment)) => Arc::new(environment),
                failed => return Ok(failed.and_then(Result::err)),
            };
            result = Some(work(&environment));
            let closed = host.tear_down(
                async move { close(&environment).await },
                limits.close,
                &mut print,
            );
            print(Duration::ZERO);
            Ok(closed?.and_then(Result::err))
        });
        // Without a sender, `print` would return at once instead of waiting.
        drop(sender);
        let error = ended.unwrap_or_else(|error| Some(StepError::harness_error(error)));
        (result, error.map(Evidence::from))
    }

    /// Validates the manifest's queries against its embedded databases. Output goes to `directory`.
    ///
    /// # Errors
    /// Fails if a database rejects a query or cannot start.
    pub async fn check_queries(&self, directory: PathBuf) -> Result<(), EnvironmentError> {
        let run = RunInfo {
            id: gherkin::new_run_id(),
            system: self.system(),
            is_full_suite: false,
            seed: 0,
            directory,
            real_time: false,
            no_cache: false,
            driver: None,
            origin: None,
        };
        // No process starts, so containers are needed only for a `prepare` command in an image.
        let driver = if self
            .manifest
            .prepare
            .iter()
            .any(|command| command.image.is_some())
        {
            DriverKind::from_manifest(self.manifest.driver)
        } else {
            DriverKind::PROCESSES
        };
        let strict = true;
        let environment = self.open(&run, driver, strict, Arc::new(|_: &str| {}));
        environment.await?.close().await;
        Ok(())
    }

    /// Opens the environment and validates the manifest's queries. With `strict`, a missing table
    /// or column is an error too, provided that the manifest has `prepare` commands. Otherwise it
    /// is allowed, because a process may create its tables at startup.
    async fn open(
        &self,
        run: &RunInfo,
        driver: DriverKind,
        strict: bool,
        on_progress: Arc<dyn Fn(&str) + Send + Sync>,
    ) -> Result<Environment, EnvironmentError> {
        rehearsal_process::raise_file_limit();
        let Machine {
            variables,
            state_root,
            program,
        } = self.machine.clone();
        let is_set = |name| {
            variables
                .get(OsStr::new(name))
                .is_some_and(|value| !value.is_empty())
        };
        let options = EnvironmentOptions {
            driver: Some(driver),
            built: is_set(NO_BUILD_VARIABLE),
            no_cache: run.no_cache || is_set(NO_CACHE_VARIABLE),
            run: run.id.clone(),
            directory: run.directory.clone(),
            state_root,
            env: variables,
            watchdog: self.machine.watchdog(),
            program,
        };
        let environment =
            Environment::open(Arc::clone(&self.manifest), options, on_progress).await?;
        match environment.check_queries(strict).await {
            Ok(()) => Ok(environment),
            Err(error) => {
                environment.close().await;
                Err(error)
            }
        }
    }
}

impl Project for Suite {
    fn origin(&self, run: &RunInfo, selection: &[String]) -> Option<Origin> {
        // An unknown driver is reported when the run starts.
        let driver = self.driver(run).ok()?.to_string();
        let selection = selection.iter().map(|word| printable(word)).collect();
        Some(Origin::new(&self.manifest.path, driver, selection))
    }

    fn warnings(&self) -> Vec<String> {
        let manifest = &self.manifest;
        let mut warnings = manifest.warnings.clone();
        warnings.extend(manifest.unverified_terminal_warnings());
        warnings.extend(manifest.ambiguous_write_warnings());
        warnings
    }

    fn lint_errors(&self) -> Vec<String> {
        self.manifest.lint_errors.clone()
    }

    type World = ScenarioWorld;

    fn step_library(&self) -> StepLibrary<ScenarioWorld> {
        steps::step_library(&self.manifest, (self.custom_steps)())
    }

    fn system(&self) -> String {
        self.manifest.name.clone()
    }

    fn limits(&self) -> gherkin::Limits {
        let limits = &self.manifest.limits;
        gherkin::Limits {
            step: limits.step,
            scenario: limits.scenario,
            // Allow extra time, because a passing scenario waits for the system to become idle once
            // more before it ends.
            close: 2 * limits.idle + gherkin::Limits::default().close,
            ..gherkin::Limits::default()
        }
    }

    fn skip_reason(&self, run: &RunInfo, tags: &[String]) -> Option<String> {
        if tags.iter().any(|tag| tag == steps::ROLLOUT_TAG)
            && self.manifest.old_checkout().is_none()
        {
            return Some("requires `--from`".to_owned());
        }
        // Ignore an invalid driver name here, because `prepare` reports it.
        let driver = self.driver(run).ok()?;
        // A scenario that is tagged with drivers, such as `@containers`, runs only with one of
        // them.
        let tagged = |name: &&str| tags.iter().any(|tag| tag == name);
        let other = DriverKind::ALL.iter().copied().find(tagged)?;
        (!tagged(&driver.name)).then(|| format!("requires `--driver {other}`"))
    }

    async fn prepare(
        &self,
        run: &Arc<RunInfo>,
        notes: &Notes,
        _: &Interrupt,
    ) -> Result<Shared<Self>, StepError> {
        let notes = notes.clone();
        let on_progress = Arc::new(move |line: &str| notes.send(line));
        self.environment(run, on_progress).await.map(Arc::new)
    }

    fn breakdown(&self, shared: &Shared<Self>) -> Option<String> {
        shared.check_disks().err().map(|error| error.to_string())
    }

    fn run_warnings(&self, run: &RunInfo, shared: &Shared<Self>) -> Vec<String> {
        let mut warnings = shared.inferred();
        warnings.extend(rehearsal_engine::rehearsal::unchecked_warning(
            &self.manifest,
        ));
        // A partial run is not expected to reach every stage.
        if !run.is_full_suite {
            return warnings;
        }
        let unreached = shared.unreached_stages();
        if unreached.is_empty() {
            return warnings;
        }
        let stages = match unreached.len() {
            1 => "1 stage was".to_owned(),
            count => format!("{count} stages were"),
        };
        // Each entry looks like `name (pattern)`. Keep only the name, because the pattern can be a
        // long SQL statement.
        let names: Vec<&str> = unreached
            .iter()
            .map(|stage| stage.split_once(" (").map_or(&**stage, |(name, _)| name))
            .collect();
        warnings.push(format!(
            "{stages} never reached: {}; check the stage patterns, or add a scenario that reaches \
             them",
            short_list(names)
        ));
        warnings
    }

    async fn finish(&self, shared: Arc<Shared<Self>>) -> Result<(), StepError> {
        close(&shared).await
    }
}

async fn close(environment: &Environment) -> Result<(), StepError> {
    let leftovers = environment.close().await;
    if leftovers.is_empty() {
        return Ok(());
    }
    Err(StepError::harness_error(format!(
        "cleanup after the run was incomplete: {}",
        leftovers.join("; ")
    )))
}
