//! The resources that all rehearsals of a run share, such as the built system and the servers.
//!
//! The servers keep running between rehearsals. Each rehearsal only needs a new database and new
//! queues on those servers, which takes milliseconds.
//!
//! The *library* in this module is the shared library that is preloaded into processes, for example
//! to let them skip time.

mod cache;
mod command;
mod error;
mod old_version;
mod prepare;
mod written_files;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use futures::future::BoxFuture;

pub use self::cache::clean_cache;
use self::cache::{Cache, Found};
pub(super) use self::command::excerpt;
use self::command::{Builder, toolchain_variables};
pub use self::error::EnvironmentError;
use self::prepare::Preparation;
use super::dependencies::Dependencies;
use super::external_requests::ExternalRequests;
use super::files::{Files, FilesError, Protection};
use super::network::{Containment, Network, Redirects};
use super::plan::Plan;
use crate::encryption::Encryption;
use crate::servers::ProvisionRequest;
use crate::servers::Servers;
use rehearsal_checker::history::Entry;
use rehearsal_checker::history::Event;
use rehearsal_checker::history::History;
use rehearsal_clock::{Clock, Library, Obstacle, Time};
use rehearsal_containment::{FileLog, Layers};
use rehearsal_core::driver::ContainerSettings;
use rehearsal_core::evidence::FileAccess;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::ids::{RunId, StageName};
use rehearsal_core::private_dir::{PrivateDir, create_output_dir};
use rehearsal_core::redact::redactor;
use rehearsal_core::state::SCRATCH;
use rehearsal_inputs::{Checkout, Inputs};
use rehearsal_manifest::StageTrigger;
use rehearsal_manifest::{Manifest, Provide, Version};
use rehearsal_process as deployment;
use rehearsal_process::container::Engine;
use rehearsal_process::{
    Disks, Driver, DriverContext, DriverKind, Registry, RunGuard, RunOptions, Variables,
    WatchdogCommand,
};
use rehearsal_proxy::dependency::ProgressFn;
use rehearsal_proxy::dependency::stub::Stub;
use rehearsal_proxy::dependency::{ProvideError, RunResources};

/// The options for setting up a run.
#[derive(Clone, Debug)]
pub struct EnvironmentOptions {
    pub run: RunId,
    /// The directory for reports and logs.
    pub directory: PathBuf,
    /// The directory in which every run records what it started. If a run is interrupted, a later
    /// run uses this record to clean up.
    pub state_root: PathBuf,
    /// The harness's environment variables. The processes under test inherit only a fixed set of
    /// them.
    pub env: Variables,
    /// The path of the harness's executable. The same executable is started again to run the
    /// embedded queue server.
    pub program: PathBuf,
    /// The command that starts the watchdog, which cleans up if the harness is killed.
    pub watchdog: WatchdogCommand,
    /// The driver to use instead of the one in the manifest.
    pub driver: Option<DriverKind>,
    /// Whether to skip the `build` commands because the system is already built.
    pub built: bool,
    /// Whether to do without the cached result of the `prepare` commands, and without saved results.
    pub no_cache: bool,
}

/// The resources that all rehearsals of a run share.
pub struct Environment {
    manifest: Arc<Manifest>,
    guard: Mutex<Option<RunGuard>>,
    servers: Servers,
    driver: Arc<dyn Driver>,
    network: Arc<Network>,
    protection: Arc<Protection>,
    versions: BTreeMap<String, String>,
    rehearsals: AtomicU32,
    /// Whether a message was submitted in any rehearsal.
    submitted: AtomicBool,
    /// The stages that any rehearsal has reached.
    reached: Mutex<BTreeSet<StageName>>,
    /// Warnings about omitted settings that were inferred from traffic.
    inferred: Mutex<BTreeSet<String>>,
    options: EnvironmentOptions,
    has_containers: bool,
    prepared_from: PreparedFrom,
}

/// What is known about the files that the `prepare` commands have used.
enum PreparedFrom {
    Cache(Inputs),
    /// The commands began at this time.
    Commands(FileLog, SystemTime),
}

impl Environment {
    /// Cleans up after interrupted runs, builds the system, starts the servers and prepares the
    /// template databases. Each rehearsal later gets a copy of those databases. Progress messages
    /// are sent to `report`.
    ///
    /// # Errors
    /// Fails if any of these steps fails. Nothing is left running in that case.
    pub fn open(
        manifest: Arc<Manifest>,
        options: EnvironmentOptions,
        report: ProgressFn,
    ) -> BoxFuture<'static, Result<Self, EnvironmentError>> {
        // Boxed for the same reason as `Rehearsal::start`.
        Box::pin(async move {
            let disks = Disks::default();
            let opened = Self::open_unboxed(manifest, options, disks.clone(), report).await;
            // A server that has no space fails with a message of its own, which may not say so.
            opened.map_err(|error| disks.check().map_or_else(Into::into, |()| error))
        })
    }

    /// Opens the environment of another `run` of the same build, whose `manifest` has other messages.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub async fn open_beside(
        &self,
        manifest: Arc<Manifest>,
        run: RunId,
        directory: PathBuf,
    ) -> Result<Self, EnvironmentError> {
        let options = EnvironmentOptions {
            run,
            directory,
            built: true,
            ..self.options.clone()
        };
        Self::open(manifest, options, Arc::new(|_| {})).await
    }

    async fn open_unboxed(
        manifest: Arc<Manifest>,
        options: EnvironmentOptions,
        disks: Disks,
        report: ProgressFn,
    ) -> Result<Self, EnvironmentError> {
        crate::protocols::check_enabled(&manifest)?;
        let kept_options = options.clone();
        let containment = Containment::check(&manifest)?;
        // Warn now. The results repeat the warning, but only after the commands have run.
        if let Some(warning) = containment.warning() {
            report(&format!("warning: {warning}"));
        }
        manifest.register_secrets(redactor());
        // Ignore errors here. If the directory is missing, writing the first log fails, and that
        // error includes the path.
        let _ = create_output_dir(&options.directory);
        disks.watch(&options.directory);
        let kind = options
            .driver
            .unwrap_or_else(|| DriverKind::from_manifest(manifest.driver));
        let mut provisions = manifest
            .dependencies
            .values()
            .map(|dependency| &dependency.provide);
        let needs_engine = kind.needs_engine
            || provisions.any(|provision| matches!(provision, Provide::Container { .. }));
        sweep(&options, needs_engine, &*report);
        let toolchain = toolchain_variables(&options.env);
        let guard = RunGuard::begin(RunOptions {
            run: options.run,
            state_root: options.state_root,
            environment: options.env,
            watchdog: options.watchdog,
            disks,
        })?;
        let registry = guard.registry().clone();
        let logs = options.directory.join("logs");
        let mut versions = BTreeMap::new();
        versions.insert("rehearsal".to_owned(), env!("CARGO_PKG_VERSION").to_owned());
        let mut engine = None;
        if needs_engine {
            let version = engine.insert(Engine::connect(&registry).await?).version();
            versions.insert("container engine".to_owned(), version.await?);
        }
        let library = install_library(&registry);
        let shared = library.as_ref().ok().map(Library::directory);
        let protection = Protection::open(&manifest, &registry, shared, kind.needs_engine)?;
        let builder = Builder {
            toolchain,
            logs: &logs,
            registry: &registry,
            report: &report,
        };
        let old = manifest.of(Version::Old);
        if let Some(checkout) = manifest.old_checkout().filter(|_| !old.build.is_empty()) {
            old_version::build(&builder, old, checkout, &protection).await?;
        }
        if !options.built && !manifest.build.is_empty() {
            builder.run(&manifest, "build.log", |_| {}).await?;
            // The build may have written an env file.
            manifest.register_secrets(redactor());
        }
        let encryption = Encryption::open(&manifest, &registry).await?;
        let context = RunResources {
            manifest: Arc::clone(&manifest),
            relays: encryption.relays(),
            library,
            registry,
            program: options.program,
            logs,
            engine,
        };
        let mut servers = Servers::new(context, Arc::new(encryption));
        let (driver, network) =
            match start(&mut servers, kind, containment, &options.directory, &report).await {
                Ok(started) => started,
                Err(error) => {
                    servers.close().await;
                    return Err(error);
                }
            };
        versions.extend(servers.versions());
        let mut environment = Self {
            manifest,
            guard: Mutex::new(Some(guard)),
            servers,
            driver,
            network: Arc::new(network),
            protection: Arc::new(protection),
            versions,
            rehearsals: AtomicU32::new(0),
            submitted: AtomicBool::new(false),
            reached: Mutex::default(),
            inferred: Mutex::default(),
            options: kept_options,
            has_containers: kind.needs_engine,
            prepared_from: PreparedFrom::Cache(Inputs::default()),
        };
        if let Err(error) = environment.initialize(&report).await {
            environment.close().await;
            return Err(error);
        }
        Ok(environment)
    }

    /// Prepares the template databases and the files. Restores them from the cache if possible. Otherwise runs
    /// the `prepare` commands, and caches the result.
    async fn initialize(&mut self, report: &ProgressFn) -> Result<(), EnvironmentError> {
        if let Some(engine) = &self.servers.context.engine
            && self.has_containers
            && self.manifest.old_checkout().is_some()
        {
            old_version::check_images(&self.manifest, engine).await?;
        }
        if self.manifest.of(Version::Old).prepare.is_empty() {
            return Ok(());
        }
        let files = Arc::new(Files::for_prepare(&self.protection, Layers::Preparing)?);
        let prepared = self.prepare(&files, report).await;
        let discarded = files.discard().map_err(FilesError::Create);
        prepared.and(discarded.map_err(Into::into))
    }

    async fn prepare(
        &mut self,
        files: &Arc<Files>,
        report: &ProgressFn,
    ) -> Result<(), EnvironmentError> {
        let cache = if self.options.no_cache {
            Err("--no-cache".to_owned())
        } else if self.manifest.old_checkout().is_some() {
            Err("they belong to the old version".to_owned())
        } else {
            let format = self.servers.data_format();
            format.and_then(|format| {
                let format = format!("{format} {}", self.protection.describe());
                Cache::open(&self.manifest, self.registry(), &format)
            })
        };
        let restored = match &cache {
            Ok(cache) => self.restore(cache).await,
            Err(reason) => Err(format!("not cached: {reason}")),
        };
        report(&match &restored {
            Ok(()) => "using the cached database (--no-cache prepares it again)".to_owned(),
            Err(reason) => format!("running the `prepare` commands ({reason})"),
        });
        if let (Ok(()), Ok(cache)) = (&restored, &cache) {
            cache
                .restore_files(files.view())
                .map_err(FilesError::Create)?;
            return Ok(self.servers.save_prepared().await?);
        }
        let has_stacks = false;
        // A cache entry and a saved result are valid only while the files that the commands used stay the same.
        let log = FileLog::default();
        self.prepared_from = PreparedFrom::Commands(log.clone(), SystemTime::now());
        let redirects = Redirects::new(&self.network, files, has_stacks)?
            .with_file_log((!self.options.no_cache).then(|| log.clone()));
        // `has_objects` means that the commands left data outside the databases. The result is then
        // not cached, because the restored rows could refer to objects that no longer exist.
        let has_objects = self
            .preparation(report)
            .run(None, &redirects, "prepare.log")
            .await?;
        self.servers.save_prepared().await?;
        if let (Ok(cache), Some(data)) = (cache, self.servers.prepared_data())
            && !has_objects
            && let Err(error) = cache.store(data, files.view(), &log, self.registry().run())
        {
            report(&format!("cannot cache the database: {error}"));
        }
        Ok(())
    }

    pub(super) fn has_containers(&self) -> bool {
        self.has_containers
    }

    /// Returns whether the user has asked to do without cached results.
    pub fn ignores_cache(&self) -> bool {
        self.options.no_cache
    }

    /// Returns the directory for the saved results of explorations.
    ///
    /// # Errors
    /// Returns the reason why the harness cannot know all that a result depends on, or has no place for it.
    pub fn results_directory(&self) -> Result<PathBuf, String> {
        let mut dependencies = self.manifest.dependencies.iter();
        let external =
            dependencies.find(|(_, one)| matches!(one.provide, Provide::External { .. }));
        if let Some((name, _)) = external {
            return Err(format!("`{name}` is an external server"));
        }
        if !self.manifest.network.allow.is_empty() {
            return Err("`network.allow` leads to real servers".to_owned());
        }
        if self.has_containers {
            return Err("the processes run in containers".to_owned());
        }
        let directory = cache::results_directory(self.registry().environment());
        Ok(directory.ok_or(cache::NO_DIRECTORY)?)
    }

    /// Returns what every result depends on apart from files. Each key is a noun that names its value.
    pub fn circumstances(&self) -> BTreeMap<String, String> {
        let variables = cache::inherited(self.registry().environment()).map(|(name, value)| {
            let name = format!("the variable {}", name.display());
            (name, value.display().to_string())
        });
        let versions = self.versions.iter();
        let versions =
            versions.map(|(name, version)| (format!("the version of {name}"), version.clone()));
        let others = [
            ("the manifest", self.manifest.fingerprint()),
            ("the containment of files", self.protection.describe()),
        ];
        let others = others.map(|(name, value)| (name.to_owned(), value));
        variables.chain(versions).chain(others).collect()
    }

    /// Returns the files that the `prepare` commands have used.
    ///
    /// # Errors
    /// If they are unknown, or have changed since.
    pub fn prepared_from(&self, checkout: &mut Checkout) -> std::io::Result<Inputs> {
        match &self.prepared_from {
            PreparedFrom::Cache(inputs) => Ok(inputs.clone()),
            PreparedFrom::Commands(log, started) => {
                let notes = log.notes().ok_or_else(|| {
                    std::io::Error::other("the harness cannot see which files `prepare` reads")
                })?;
                let inputs = Inputs::new(&notes, self.registry().run().as_str(), checkout)?;
                inputs.check_unchanged_since(*started)?;
                Ok(inputs)
            }
        }
    }

    /// Creates the clock of the rehearsal with this `number`, if the whole system can follow it.
    fn new_clock(&self, number: u32) -> Result<Clock, Obstacle> {
        let clock = self.servers.new_clock(number)?;
        if let Some(image) = self.network.incompatible_images().first() {
            return Err(Obstacle::Image(image.clone()));
        }
        Ok(clock)
    }

    /// Restores the prepared databases, or returns the reason why the cache cannot supply them.
    async fn restore(&mut self, cache: &Cache) -> Result<(), String> {
        let restored = match cache.find() {
            Ok(None) => return Err("no cache entry for these commands and inputs".to_owned()),
            Ok(Some(Found { data, run, used })) => {
                self.prepared_from = PreparedFrom::Cache(used);
                let restored = self.servers.restore(&data, &run).await;
                restored.map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        restored.map_err(|reason| {
            cache.discard();
            format!("the cache entry is unusable: {reason}")
        })
    }

    /// Validates the manifest's queries against the databases that the `prepare` commands have set
    /// up.
    ///
    /// A process may create its tables at startup, so a missing table or column is normally
    /// allowed. It is an error only if `strict` is set and the manifest has `prepare` commands.
    ///
    /// # Errors
    /// Returns the queries that the databases reject.
    pub async fn check_queries(&self, strict: bool) -> Result<(), EnvironmentError> {
        let mut rejected = Vec::new();
        for template in self.servers.templates() {
            rejected.extend(template.rejected_queries(&self.manifest).await?);
        }
        rejected.sort_by_key(|(position, _)| *position);
        let schema_is_complete = strict && !self.manifest.prepare.is_empty();
        rejected.retain(|(_, rejection)| schema_is_complete || !rejection.is_missing_object);
        if rejected.is_empty() {
            return Ok(());
        }
        let error = self.manifest.query_errors(&rejected);
        Err(EnvironmentError::Queries(Box::new(error)))
    }

    fn preparation<'a>(&'a self, report: &'a ProgressFn) -> Preparation<'a> {
        Preparation {
            manifest: &self.manifest,
            servers: &self.servers,
            network: &self.network,
            driver: &*self.driver,
            rehearsals: &self.rehearsals,
            report,
        }
    }

    /// Returns the registry of everything that the run has started.
    pub(super) fn registry(&self) -> &Registry {
        &self.servers.context.registry
    }

    /// Call this before you trust the result of a rehearsal.
    ///
    /// # Errors
    /// If a disk that the run writes to has been full at any time.
    pub fn check_disks(&self) -> Result<(), EnvironmentError> {
        Ok(self.registry().disks().check()?)
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// Returns the versions of the harness and its servers, for the history header.
    pub fn versions(&self) -> &BTreeMap<String, String> {
        &self.versions
    }

    /// Returns the writes that were refused, or that have changed real files, in all rehearsals that have
    /// ended and in the `prepare` commands.
    pub fn file_access(&self) -> FileAccess {
        self.protection.access()
    }

    /// Returns the driver that runs the processes.
    pub fn driver(&self) -> &Arc<dyn Driver> {
        &self.driver
    }

    /// Stops the servers and removes everything that the run created. Returns the cleanup errors,
    /// including any leftover processes.
    pub async fn close(&self) -> Vec<String> {
        self.driver.close().await;
        let mut errors = self.servers.close().await;
        let guard = self
            .guard
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(guard) = guard {
            // This comes last, because it reports anything that is still running as a leftover.
            let swept = guard.finish().await;
            let removed = |leftover| format!("{leftover} (now removed)");
            errors.extend(swept.killed.into_iter().map(removed));
            errors.extend(swept.problems);
        }
        // A later rehearsal may have shown a secret that an earlier one has printed.
        deployment::mask_logs(&self.options.directory);
        errors
    }

    /// Provisions every dependency for one rehearsal. If that fails for one dependency, the others
    /// are released.
    pub(super) async fn provision(
        &self,
        plan: &Plan,
        mut settings: BTreeMap<String, String>,
        stubs: BTreeMap<DependencyName, Arc<Stub>>,
        requests: ExternalRequests,
    ) -> Result<Dependencies, EnvironmentError> {
        let files = Files::for_rehearsal(&self.protection, self.registry())?;
        let files = Arc::new(files);
        if let Some(directory) = files.scratch() {
            settings.insert(SCRATCH.to_owned(), directory.display().to_string());
        }
        let number = self.rehearsals.fetch_add(1, Ordering::Relaxed) + 1;
        let time = if plan.has_clock() {
            let clock = self.new_clock(number);
            clock.map_or_else(Time::Blocked, |clock| Time::Skipping(Arc::new(clock)))
        } else {
            Time::Real
        };
        let provision_request = ProvisionRequest {
            number,
            time: time.clone(),
            dedicated: plan.dedicated_servers().clone(),
            partitioning: plan.partitioning(),
            settings,
            stubs,
        };
        let context = &self.servers.context;
        let mut dependencies = Dependencies {
            provided: BTreeMap::new(),
            stubs: provision_request.stubs.values().cloned().collect(),
            settings: provision_request.settings.clone(),
            manifest: Arc::clone(&context.manifest),
            encryption: Arc::clone(&self.servers.encryption),
            redirects: Redirects::new(&self.network, &files, plan.has_stacks())?
                .with_time(&time)
                .with_file_log(plan.file_log()),
            requests,
            files,
            time,
        };
        if let Err(error) = self
            .provision_each(&provision_request, &mut dependencies)
            .await
        {
            dependencies.release().await;
            return Err(error);
        }
        Ok(dependencies)
    }

    async fn provision_each(
        &self,
        provision_request: &ProvisionRequest,
        dependencies: &mut Dependencies,
    ) -> Result<(), EnvironmentError> {
        for name in self.manifest().dependencies.keys() {
            let server = self.servers.server_for(name, provision_request).await?;
            // Store the server before the steps that can fail, so that the caller releases it too.
            let provided = dependencies.provided.entry(name.clone()).or_insert(server);
            // The data of an external or containerized server cannot be copied, so its dedicated
            // replacement is prepared again. That needs a template database. Otherwise the
            // `prepare` commands would be reported for bypassing the proxies.
            if provided.dedicated.is_some()
                && !self.servers.starts_prepared(name)
                && let Some(template) = self.servers.template(name, &*provided.server)
            {
                template.create().await?;
                let log = format!("prepare-{}.log", provision_request.number);
                let has_stacks = false;
                let files = Arc::new(Files::for_prepare(&self.protection, Layers::Unprepared)?);
                let redirects = Redirects::new(&self.network, &files, has_stacks)?;
                // This is part of a rehearsal, which has its own progress.
                let silent: ProgressFn = Arc::new(|_| {});
                let prepared = self
                    .preparation(&silent)
                    .run(Some(&*template), &redirects, &log)
                    .await;
                files.discard().map_err(FilesError::Create)?;
                prepared?;
            }
            self.servers
                .lease(name, provision_request, provided)
                .await?;
        }
        Ok(())
    }

    /// Records the stages that a finished rehearsal reached.
    pub fn record_reached_stages(&self, history: &History) {
        let submits = |entry: &Entry| matches!(entry.event, Event::Submitting { .. });
        if history.read(|entries| entries.iter().any(submits)) {
            self.submitted.store(true, Ordering::Relaxed);
        }
        let mut reached = self.reached.lock().unwrap_or_else(PoisonError::into_inner);
        history.tally(|tally| reached.extend(tally.stages().cloned()));
    }

    /// Records a warning about a setting that the harness inferred from traffic.
    pub(super) fn record_inferred(&self, warning: &str) {
        let mut inferred = self.inferred.lock().unwrap_or_else(PoisonError::into_inner);
        inferred.insert(warning.to_owned());
    }

    /// Returns the warnings about settings that the harness inferred from traffic.
    pub fn inferred(&self) -> Vec<String> {
        let inferred = self.inferred.lock().unwrap_or_else(PoisonError::into_inner);
        inferred.iter().cloned().collect()
    }

    /// Describes the stages that no rehearsal reached. Returns an empty list if no message was
    /// submitted.
    pub fn unreached_stages(&self) -> Vec<String> {
        if !self.submitted.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let reached = self.reached.lock().unwrap_or_else(PoisonError::into_inner);
        let stages = self.manifest.stages.iter();
        stages
            .filter(|(name, _)| !reached.contains(*name))
            .map(|(name, stage)| match &stage.trigger {
                StageTrigger::Call { pattern, .. } => format!("`{name}` ({})", pattern.describe()),
                StageTrigger::Checkpoint(checkpoint) => {
                    format!("`{name}` (checkpoint `{checkpoint}`)")
                }
            })
            .collect()
    }
}

/// Installs the library in the first directory from which programs can load it.
fn install_library(registry: &Registry) -> Result<Library, String> {
    let mut reasons = Vec::new();
    for base in deployment::library_bases() {
        match install_library_in(registry, &base) {
            Ok(library) => return Ok(library),
            Err(reason) => reasons.push(reason),
        }
    }
    reasons.dedup();
    Err(reasons.join("; "))
}

fn install_library_in(registry: &Registry, base: &Path) -> Result<Library, String> {
    // The run's own directory is private, but PostgreSQL may run as another user.
    let directory = registry.create_directory(base, "clock");
    let directory = directory.map_err(|error| error.to_string())?;
    PrivateDir::create_searchable(&directory).map_err(|error| error.to_string())?;
    Library::install(directory).map_err(|error| error.to_string())
}

/// Removes what interrupted runs have left behind, and sends a description to `report`.
fn sweep(options: &EnvironmentOptions, needs_engine: bool, report: &(dyn Fn(&str) + Send + Sync)) {
    let EnvironmentOptions {
        state_root, env, ..
    } = options;
    if let Ok(outcome) = deployment::sweep(state_root) {
        for swept in outcome.swept {
            report(&format!(
                "cleaned up after the interrupted run {}",
                swept.run
            ));
        }
    }
    if needs_engine {
        for leftover in deployment::unrecorded(state_root, env) {
            report(&leftover);
        }
    }
}

/// Starts the shared servers, then the driver and what depends on its address.
async fn start(
    servers: &mut Servers,
    kind: DriverKind,
    containment: Containment,
    directory: &Path,
    report: &ProgressFn,
) -> Result<(Arc<dyn Driver>, Network), EnvironmentError> {
    servers.open(report).await?;
    let RunResources {
        manifest,
        registry,
        engine,
        library,
        ..
    } = &servers.context;
    let versions = || {
        Version::BOTH
            .into_iter()
            .map(|version| manifest.of(version))
    };
    let processes = versions()
        .flat_map(|manifest| manifest.processes.values())
        .map(|process| process.container.settings.clone());
    let commands = versions()
        .flat_map(Manifest::commands)
        .map(|command| ContainerSettings {
            image: command.image.clone(),
            ..ContainerSettings::default()
        });
    let settings: Vec<_> = processes.chain(commands).collect();
    let context = DriverContext {
        registry,
        engine: engine.as_ref(),
        settings: &settings.iter().collect::<Vec<_>>(),
        progress: &**report,
    };
    let driver = (kind.open)(context)
        .await
        .map_err(EnvironmentError::Driver)?;
    let opening = async {
        // The proxies' certificate must name the address at which the driver's processes reach
        // them.
        let created = servers
            .encryption
            .create_authority(driver.host_address(), registry);
        created.map_err(ProvideError::TlsSetup)?;
        let driver = super::network::NetworkDriver {
            driver: &*driver,
            has_containers: kind.needs_engine,
        };
        let authorities = servers.encryption.bundle();
        Ok(Network::open(
            manifest,
            containment,
            library.clone(),
            driver,
            authorities,
            directory,
        )
        .await?)
    };
    match opening.await {
        Ok(network) => Ok((driver, network)),
        Err(error) => {
            driver.close().await;
            Err(error)
        }
    }
}
