//! The resources that all rehearsals of a run share: the run's record, the built system and the
//! servers.
//!
//! Because the servers keep running, a rehearsal gets its own database and queues in milliseconds.

mod command;
mod error;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex, PoisonError};

use self::command::{run_command, shown};
pub use self::error::EnvironmentError;
use super::dependencies::Dependencies;
use super::plan::Plan;
use crate::encryption::Encryption;
use crate::supply::Supply;
use crate::supply::{Tenant, placeholders};
use rehearsal_checker::history::Entry;
use rehearsal_checker::history::Event;
use rehearsal_checker::history::History;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::ids::{RunId, StageName};
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::redactor;
use rehearsal_manifest::Binding;
use rehearsal_manifest::{Manifest, Provide};
use rehearsal_process as deployment;
use rehearsal_process::container::Engine;
use rehearsal_process::{
    Driver, DriverKind, Opening, Reexecute, Registry, RunGuard, RunOptions, Variables,
};
use rehearsal_proxy::dependency::stub::Stub;
use rehearsal_proxy::dependency::{DatabaseTemplate, Tell};
use rehearsal_proxy::dependency::{Means, ProvideError};
use rehearsal_proxy::tap::Tap;

/// The options for setting up a run.
#[derive(Clone, Debug)]
pub struct EnvironmentOptions {
    pub run: RunId,
    /// The directory for reports and logs.
    pub directory: PathBuf,
    /// The directory in which all of the user's runs keep their records.
    pub state_root: PathBuf,
    /// The harness's environment variables. Processes inherit only those on the allowlist.
    pub ambient: Variables,
    /// The path of the harness's executable, which also runs the embedded queue server.
    pub program: PathBuf,
    /// The way to start that executable as the run's watchdog.
    pub watchdog: Reexecute,
    /// Overrides the manifest's driver.
    pub driver: Option<DriverKind>,
    /// Whether to skip the `build` commands because the system is already built.
    pub built: bool,
}

/// The resources that all rehearsals of a run share.
pub struct Environment {
    manifest: Arc<Manifest>,
    guard: Mutex<Option<RunGuard>>,
    supply: Supply,
    driver: Arc<dyn Driver>,
    versions: BTreeMap<String, String>,
    rehearsals: AtomicU32,
    /// Whether a message was submitted in any rehearsal.
    submitted: AtomicBool,
    /// The stages that any rehearsal has reached.
    passed: Mutex<BTreeSet<StageName>>,
    /// Warnings about facts that were inferred from traffic because the manifest omits them.
    inferred: Mutex<BTreeSet<String>>,
}

impl Environment {
    /// Cleans up after interrupted runs, builds the system, starts the servers and prepares the
    /// template databases. Sends progress messages to `report`.
    ///
    /// # Errors
    /// Fails if any of these steps fails. Nothing is left running in that case.
    pub async fn open(
        manifest: Arc<Manifest>,
        options: EnvironmentOptions,
        tell: Tell,
    ) -> Result<Self, EnvironmentError> {
        manifest.register_secrets(redactor());
        // Ignore errors here. The first log write fails with a message that includes the path.
        let _ = create_output_dir(&options.directory);
        let kind = options
            .driver
            .unwrap_or_else(|| DriverKind::of_manifest(manifest.driver));
        let mut provisions = manifest.dependencies.values().map(|it| &it.provide);
        let needs_engine =
            kind.needs_engine || provisions.any(|it| matches!(it, Provide::Container { .. }));
        sweep(&options, needs_engine, &*tell);
        let guard = RunGuard::begin(RunOptions {
            run: options.run,
            state_root: options.state_root,
            ambient: options.ambient,
            watchdog: options.watchdog,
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
        if !options.built {
            build(&manifest, &logs, &registry, &tell).await?;
        }
        let encryption = Encryption::open(&manifest, &registry).await?;
        let means = Means {
            manifest: Arc::clone(&manifest),
            relays: encryption.relays(),
            registry,
            program: options.program,
            logs,
            engine,
        };
        let mut supply = Supply::new(means, Arc::new(encryption));
        let driver = match start(&mut supply, kind, &tell).await {
            Ok(driver) => driver,
            Err(error) => {
                supply.close().await;
                return Err(error);
            }
        };
        versions.extend(supply.versions());
        let environment = Self {
            manifest,
            guard: Mutex::new(Some(guard)),
            supply,
            driver,
            versions,
            rehearsals: AtomicU32::new(0),
            submitted: AtomicBool::new(false),
            passed: Mutex::default(),
            inferred: Mutex::default(),
        };
        if let Err(error) = environment.get_ready(&tell).await {
            environment.close().await;
            return Err(error);
        }
        Ok(environment)
    }

    async fn get_ready(&self, tell: &Tell) -> Result<(), EnvironmentError> {
        let encryption = &self.supply.encryption;
        let certified = encryption.certify(self.driver.near_side(), self.registry());
        certified.map_err(ProvideError::Encryption)?;
        if !self.manifest.prepare.is_empty() {
            tell("preparing the database");
        }
        self.prepare(None, "prepare.log").await
    }

    /// Validates the manifest's queries against the prepared databases.
    ///
    /// A process may create its tables at startup. A missing object is therefore an error only if
    /// `strict` is set and the manifest has `prepare` commands.
    ///
    /// # Errors
    /// Returns the queries that the databases reject.
    pub async fn check_queries(&self, strict: bool) -> Result<(), EnvironmentError> {
        let mut refused = Vec::new();
        for template in self.supply.templates() {
            refused.extend(template.rejected_queries(&self.manifest).await?);
        }
        refused.sort_by_key(|(position, _)| *position);
        let complete = strict && !self.manifest.prepare.is_empty();
        refused.retain(|(_, refusal)| complete || !refusal.absent);
        if refused.is_empty() {
            return Ok(());
        }
        let error = self.manifest.refused(&refused);
        Err(EnvironmentError::Queries(Box::new(error)))
    }

    /// Runs the `prepare` commands against the template databases. `replacement` is used instead of
    /// the shared template of its dependency.
    async fn prepare(
        &self,
        instead: Option<&dyn DatabaseTemplate>,
        log: &str,
    ) -> Result<(), EnvironmentError> {
        let mut values = BTreeMap::from([("root".to_owned(), self.manifest.root_for_commands())]);
        let mut relays = Vec::new();
        let encryption = &self.supply.encryption;
        for shared in self.supply.templates() {
            let name = shared.dependency();
            let template = instead
                .filter(|own| own.dependency() == name)
                .unwrap_or(&**shared);
            let protocol = self.manifest.protocol_of(name);
            let relay = encryption
                .for_prepare(name, protocol, template.address())
                .await;
            let relay = relay.map_err(ProvideError::Encryption)?;
            let at = relay.as_ref().map_or(template.address(), Tap::address);
            values.extend(encryption.values(name, placeholders(name, at, template.values(at))));
            relays.extend(relay);
        }
        for command in &self.manifest.prepare {
            let log = self.supply.means.logs.join(log);
            run_command(
                &self.manifest,
                command,
                "prepare",
                &values,
                encryption.variables(),
                log,
                self.registry(),
            )
            .await?;
        }
        futures::future::join_all(relays.iter().map(Tap::close)).await;
        Ok(())
    }

    /// Returns the registry of everything that the run has started.
    pub(super) fn registry(&self) -> &Registry {
        &self.supply.means.registry
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// Returns the versions of the harness and its servers, for the history header.
    pub fn versions(&self) -> &BTreeMap<String, String> {
        &self.versions
    }

    /// Returns the driver that runs the processes.
    pub fn driver(&self) -> &Arc<dyn Driver> {
        &self.driver
    }

    /// Stops the servers and removes everything that the run created. Returns descriptions of any
    /// leftovers and cleanup errors.
    pub async fn close(&self) -> Vec<String> {
        self.driver.close().await;
        self.supply.close().await;
        let guard = self
            .guard
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        match guard {
            Some(guard) => {
                let swept = guard.finish().await;
                let removed = |what| format!("{what} (now removed)");
                let killed = swept.killed.into_iter().map(removed);
                killed.chain(swept.problems).collect()
            }
            None => Vec::new(),
        }
    }

    /// Provisions every dependency for one rehearsal. If one fails, the others are released.
    pub(super) async fn provide(
        &self,
        plan: &Plan,
        settings: BTreeMap<String, String>,
        stubs: BTreeMap<DependencyName, Arc<Stub>>,
    ) -> Result<Dependencies, EnvironmentError> {
        let tenant = Tenant {
            number: self.rehearsals.fetch_add(1, Ordering::Relaxed) + 1,
            own: plan.owned().clone(),
            settings,
            stubs,
        };
        let means = &self.supply.means;
        let mut dependencies = Dependencies {
            provided: BTreeMap::new(),
            stubs: tenant.stubs.values().cloned().collect(),
            settings: tenant.settings.clone(),
            manifest: Arc::clone(&means.manifest),
            encryption: Arc::clone(&self.supply.encryption),
        };
        if let Err(error) = self.provide_each(&tenant, &mut dependencies).await {
            dependencies.withdraw().await;
            return Err(error);
        }
        Ok(dependencies)
    }

    async fn provide_each(
        &self,
        tenant: &Tenant,
        dependencies: &mut Dependencies,
    ) -> Result<(), EnvironmentError> {
        for name in self.manifest().dependencies.keys() {
            let server = self.supply.server_for(name, tenant).await?;
            let provided = dependencies.provided.entry(name.clone()).or_insert(server);
            // Prepare a dedicated server through a template too. Otherwise the `prepare` commands
            // would look like clients that bypassed the proxies.
            if provided.own.is_some()
                && let Some(template) = self.supply.template(name, &*provided.server)
            {
                template.make().await?;
                let log = format!("prepare-{}.log", tenant.number);
                self.prepare(Some(&*template), &log).await?;
            }
            self.supply.lease(name, tenant, provided).await?;
        }
        Ok(())
    }

    /// Records the stages that a finished rehearsal reached.
    pub fn note_passed(&self, history: &History) {
        let submits = |entry: &Entry| matches!(entry.event, Event::Submitting { .. });
        if history.read(|entries| entries.iter().any(submits)) {
            self.submitted.store(true, Ordering::Relaxed);
        }
        let mut passed = self.passed.lock().unwrap_or_else(PoisonError::into_inner);
        history.tally(|tally| passed.extend(tally.stages().cloned()));
    }

    /// Records a fact that was inferred from traffic because the manifest omits it.
    pub(super) fn note_inferred(&self, told: &str) {
        let mut inferred = self.inferred.lock().unwrap_or_else(PoisonError::into_inner);
        inferred.insert(told.to_owned());
    }

    /// Returns the warnings about inferred facts.
    pub fn inferred(&self) -> Vec<String> {
        let inferred = self.inferred.lock().unwrap_or_else(PoisonError::into_inner);
        inferred.iter().cloned().collect()
    }

    /// Describes the stages that no rehearsal reached. Returns nothing if no message was submitted.
    pub fn never_passed(&self) -> Vec<String> {
        if !self.submitted.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let passed = self.passed.lock().unwrap_or_else(PoisonError::into_inner);
        let stages = self.manifest.stages.iter();
        stages
            .filter(|(name, _)| !passed.contains(*name))
            .map(|(name, stage)| match &stage.binding {
                Binding::Boundary { pattern, .. } => format!("`{name}` ({})", pattern.describe()),
                Binding::Checkpoint(announced) => format!("`{name}` (checkpoint `{announced}`)"),
            })
            .collect()
    }
}

/// Removes and reports the leftovers of interrupted runs.
fn sweep(options: &EnvironmentOptions, needs_engine: bool, tell: &(dyn Fn(&str) + Send + Sync)) {
    let EnvironmentOptions {
        state_root,
        ambient,
        ..
    } = options;
    if let Ok(report) = deployment::sweep(state_root) {
        for swept in report.swept {
            tell(&format!(
                "cleaned up after the interrupted run {}",
                swept.run
            ));
        }
    }
    if needs_engine {
        for left in deployment::unrecorded(state_root, ambient) {
            tell(&left);
        }
    }
}

/// Runs the `build` commands.
async fn build(
    manifest: &Manifest,
    logs: &Path,
    registry: &Registry,
    tell: &Tell,
) -> Result<(), EnvironmentError> {
    let values = BTreeMap::from([("root".to_owned(), manifest.root_for_commands())]);
    for command in &manifest.build {
        tell(&format!("building: {}", shown(command)));
        let (none, log) = (Variables::new(), logs.join("build.log"));
        run_command(manifest, command, "build", &values, none, log, registry).await?;
    }
    Ok(())
}

/// Starts the shared servers, then the driver.
async fn start(
    supply: &mut Supply,
    kind: DriverKind,
    tell: &Tell,
) -> Result<Arc<dyn Driver>, EnvironmentError> {
    supply.open(tell).await?;
    let processes = supply.means.manifest.processes.values();
    let rooms: Vec<_> = processes.map(|process| &process.container.room).collect();
    let opening = Opening {
        registry: &supply.means.registry,
        engine: supply.means.engine.as_ref(),
        rooms: &rooms,
        tell: &**tell,
    };
    (kind.open)(opening).await.map_err(EnvironmentError::Driver)
}
