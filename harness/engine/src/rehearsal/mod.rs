//! Runs one scenario against a fresh deployment.
//!
//! ```text
//! plan ─▶ start ─▶ submissions and faults ─▶ idle ─▶ snapshot ─▶ end ─▶ verdict
//! ```
//!
//! [`Rehearsal`] is the entry point. The `coordinator` module decides what happens to each call
//! that passes through a proxy. The `correlation` module decides which message a call belongs to.
//! The `processes` module supervises the system under test. The child modules have no import
//! cycles, and none of them imports `Rehearsal`.

mod backlog;
mod bypass;
mod client;
mod commands;
mod consumption;
mod coordinator;
mod correlation;
mod dependencies;
mod environment;
mod error;
mod external_requests;
mod files;
mod forwarders;
mod idle;
mod idle_deadline;
mod idle_report;
mod index;
mod messages;
mod network;
mod not_idle;
mod observer;
mod operator;
mod overrides;
mod plan;
mod preflight;
mod process_error;
mod processes;
mod progress;
mod queue_admin;
mod registry;
mod resources;
mod saved_state;
mod services;
mod settling;
mod snapshot;
mod start_cache;
mod state;
mod timekeeper;
mod tracking;
mod wiring;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use indexmap::IndexSet;
use nix::sys::signal::Signal;
use rehearsal_checker::check::{CheckResult, check_with_ledger};
use rehearsal_checker::history::{Conclusion, Event, History, SCHEMA};
use rehearsal_checker::model::Delivery;
use rehearsal_checker::timeline::Record;
use rehearsal_core::evidence::{AnsweredCall, FileAccess, Hit, Reason, SurveyedCall};
use rehearsal_core::excerpt::TIMELINE_FILE;
use rehearsal_core::ids::{
    CallId, DependencyName, FaultId, Incarnation, MessageName, RoleName, StageName,
};
use rehearsal_core::state::Store;
use rehearsal_manifest::sample::{self, Sample};
use rehearsal_manifest::{Manifest, Version};

use rehearsal_proxy::intercept::{Interceptor as _, ProxyEvent};

use self::bypass::BypassAudit;
use self::coordinator::{Coordinator, CoordinatorSlot, Injector};
use self::dependencies::Dependencies;
use self::external_requests::ExternalRequests;
use self::forwarders::{Forwarders, RunningForwarders};
use self::idle::IdleWaiter;
use self::messages::Contents;
use self::not_idle::describe_active_faults;
use self::processes::Processes;
use self::resources::Resources;
use self::saved_state::SavedState;
use self::snapshot::Snapshotter;
use crate::fault::Fault;

pub use client::{Client, ClientResponse, Submission, SubmissionRequest};
pub use commands::OperatorOutput;
pub use consumption::ConsumptionMode;
pub use error::{BacklogError, RehearsalError};
pub use rehearsal_proxy::dependency::Partitioning;

pub use coordinator::{
    DeliveryOrder, ErrorReply, ExpireError, LooseEnds, Payloads, RecordedCall, ServiceRequest,
};
pub use correlation::search;
pub use dependencies::DependencyError;
pub use environment::{Environment, EnvironmentError, EnvironmentOptions, clean_cache};
pub use files::FilesError;
pub use messages::message_placeholders;
pub use network::{NetworkError, Sighting, read_sightings};
pub use not_idle::{Blame, ExplainedReason, IdleError, NotIdle, ProgressStatus};
pub use observer::Observer;
pub use operator::{Operator, OperatorError};
pub use overrides::Overrides;
pub use plan::{ExpectedExit, Plan, PlanError};
pub use preflight::unchecked_warning;
pub use process_error::ProcessError;
pub use queue_admin::QueueAdmin;
pub use registry::JobRegistry;
pub use rehearsal_clock::Stride;
pub use rehearsal_preload::stacks::{Frame, Stack};
pub use saved_state::NotReusable;
pub use snapshot::Snapshot;
pub use timekeeper::{Housekeeping, LongWait, Passed, Timekeeper, WaitOptions};

/// Sequences start after this value, so that a key from the database cannot be mistaken for another
/// number.
const SEQUENCE_OFFSET: i64 = 700_000;

/// The header that carries an idempotency key unless the manifest names another one.
const DEFAULT_KEY_HEADER: &str = "idempotency-key";

/// A reset that takes longer than this waits for a lock that a process holds.
const MAX_RESET_TIME: Duration = Duration::from_secs(20);

/// The metadata of a rehearsal, which is written to the history header.
#[derive(Clone, Debug)]
pub struct RehearsalInfo {
    pub run: String,
    pub scenario: String,
    /// The location of the scenario in its feature file.
    pub location: String,
    pub seed: u64,
    /// Whether to wait for visibility timeouts instead of ending them early.
    pub real_time: bool,
}

impl RehearsalInfo {
    fn began(&self, environment: &Environment) -> Event {
        Event::Began {
            system: environment.manifest().name.clone(),
            schema: SCHEMA,
            run: self.run.as_str().into(),
            scenario: self.scenario.as_str().into(),
            location: self.location.as_str().into(),
            seed: self.seed,
            versions: environment.versions().clone(),
        }
    }
}

/// A running scenario with its own deployment.
///
/// Scenario steps call the methods of this type and of its components, such as [`Self::client`].
pub struct Rehearsal {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    contents: Arc<Contents>,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    observer: Arc<Observer>,
    queues: Arc<QueueAdmin>,
    client: Arc<Client>,
    operator: Arc<Operator>,
    consumption: Arc<ConsumptionMode>,
    idle: IdleWaiter,
    accounting: Snapshotter,
    audit: BypassAudit,
    timekeeper: Timekeeper,
    /// The latest snapshot, and the number of the last history entry at the time it was taken.
    snapshot: Option<(u64, Snapshot)>,
    /// The only strong reference to the [`Injector`], which sends signals and requeues messages.
    /// Once the rehearsal is dropped, faults can no longer do either.
    injector: Arc<dyn Injector>,
    /// The stable addresses at which processes reach each other.
    forwarders: Arc<RunningForwarders>,
    /// Keeps the servers of the run alive.
    environment: Arc<Environment>,
    /// The state to which [`Self::resume`] returns.
    saved: OnceLock<SavedState>,
}

/// Returns whether `reason` is a message in a queue.
fn is_queued(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::Queue { .. }
            | Reason::Unconsumed { .. }
            | Reason::Stored { .. }
            | Reason::InFlight { .. }
    )
}

impl Drop for Rehearsal {
    fn drop(&mut self) {
        // If `end` was never called, an outage may have left a server suspended. Ending the outages
        // resumes that server.
        self.coordinator
            .faults()
            .deactivate_all(|fault| fault.outage().is_some());
    }
}

impl Rehearsal {
    /// Creates a fresh deployment and waits until every process is ready.
    ///
    /// # Errors
    /// Fails if a dependency or process cannot be started. Nothing is left running in that case.
    pub fn start<'a>(
        environment: &'a Arc<Environment>,
        plan: &'a Plan,
        info: &'a RehearsalInfo,
        directory: PathBuf,
    ) -> BoxFuture<'a, Result<Self, RehearsalError>> {
        // An `async fn` is compiled in each crate that awaits it, together with everything that it
        // awaits. This future reaches much of the engine, so box it to compile it only here.
        Box::pin(Self::start_unboxed(environment, plan, info, directory))
    }

    #[tracing::instrument(name = "start", level = "debug", skip_all, fields(scenario = %info.scenario))]
    async fn start_unboxed(
        environment: &Arc<Environment>,
        plan: &Plan,
        info: &RehearsalInfo,
        directory: PathBuf,
    ) -> Result<Self, RehearsalError> {
        let manifest = Arc::clone(environment.manifest());
        let history = Arc::new(History::create(&directory)?);
        history.append(info.began(environment));
        let contents = Arc::new(Contents::default());
        let coordinator_slot = CoordinatorSlot::default();
        // Bind the forwarders first, because their addresses are part of the settings.
        let forwarders = Forwarders::bind(&manifest, environment.driver().host_address()).await;
        let forwarders = forwarders.map_err(RehearsalError::Forwarder)?;
        let mut settings = plan.settings(&manifest);
        settings.extend(forwarders.values().map_err(RehearsalError::Forwarder)?);
        let requests = if plan.is_surveyed() {
            ExternalRequests::collecting(&manifest)
        } else {
            ExternalRequests::default()
        };
        let stubs = services::start_stubs(
            &manifest,
            &settings,
            &contents,
            &coordinator_slot,
            &requests,
        )
        .await?;
        let observed_services = services::observed_services(
            &manifest,
            &settings,
            &contents,
            &coordinator_slot,
            &requests,
        )
        .map_err(|(dependency, source)| RehearsalError::Stub { dependency, source })?;
        let dependencies = environment
            .provision(plan, settings, stubs, requests)
            .await?;
        let dependencies = Arc::new(dependencies);
        let queue_names = dependencies.queue_names();
        let time = dependencies.time.clone();
        let coordinator = Coordinator::new(Arc::clone(&manifest), history, queue_names, time);
        // Stubs get no calls until a process runs, so it is safe to set the coordinator this late.
        coordinator_slot.set(&coordinator);
        coordinator.calls().set_observed_services(observed_services);
        let processes = Processes::new(
            coordinator.clone(),
            Arc::clone(&dependencies),
            Arc::clone(environment.driver()),
            directory.join("processes"),
            info.real_time,
            plan,
        );
        let injector: Arc<dyn Injector> = Arc::new(processes.clone());
        coordinator.set_injector(&injector);
        let forwarders = Arc::new(forwarders.start(&processes));
        let resources = Resources {
            manifest,
            environment: Arc::clone(environment),
            coordinator,
            contents,
            dependencies,
            processes,
            directory,
        };
        let mut rehearsal = Self::assemble(resources, plan, injector, forwarders);
        if let Err(error) = rehearsal.begin(plan).await {
            // `explain` reads the refusals, which are complete only after `end`.
            rehearsal.end().await;
            return Err(rehearsal.explain(error));
        }
        tracing::info!(scenario = %info.scenario, seed = info.seed, "rehearsal started");
        Ok(rehearsal)
    }

    /// Builds the components.
    fn assemble(
        resources: Resources,
        plan: &Plan,
        injector: Arc<dyn Injector>,
        forwarders: Arc<RunningForwarders>,
    ) -> Self {
        let observer = Arc::new(Observer::new(&resources, plan));
        let queues = Arc::new(QueueAdmin::new(&resources));
        let client = Arc::new(Client::new(&resources, plan, Arc::clone(&observer)));
        let operator = Arc::new(Operator::new(
            &resources,
            Arc::clone(&observer),
            Arc::clone(&client),
        ));
        let consumption = Arc::new(ConsumptionMode::new(&resources));
        let idle = IdleWaiter::new(
            &resources,
            Arc::clone(&observer),
            Arc::clone(&queues),
            Arc::clone(&consumption),
        );
        let accounting = Snapshotter::new(
            &resources,
            Arc::clone(&observer),
            Arc::clone(&queues),
            Arc::clone(&operator),
        );
        let audit = BypassAudit::new(&resources);
        let timekeeper = Timekeeper::new(&resources);
        Self {
            manifest: resources.manifest,
            coordinator: resources.coordinator,
            contents: resources.contents,
            dependencies: resources.dependencies,
            processes: resources.processes,
            observer,
            queues,
            client,
            operator,
            consumption,
            idle,
            accounting,
            audit,
            timekeeper,
            snapshot: None,
            injector,
            forwarders,
            environment: resources.environment,
            saved: OnceLock::new(),
        }
    }

    /// Applies the plan and starts the processes.
    async fn begin(&mut self, plan: &Plan) -> Result<(), RehearsalError> {
        // The servers come before the faults, because an outage can suspend or kill only a known
        // one.
        for (name, provided) in &self.dependencies.provided {
            if let Some(server) = provided.dedicated.clone() {
                self.coordinator.outages().add_server(name.clone(), server);
            }
        }
        // The rows come first, because the sequences must get ahead of them.
        if !plan.defers_sample() {
            self.load_sample(plan).await?;
        }
        // Automatic correlation follows the keys that a database generates. Small keys could be
        // mistaken for other numbers, so the sequences are advanced.
        let mut databases = self.manifest.dependencies.iter();
        let follows_keys = databases.any(|(name, dependency)| {
            dependency.protocol.is_database() && self.manifest.correlates_automatically(name)
        });
        if let Some(offset) = plan
            .survey_offset()
            .or(follows_keys.then_some(SEQUENCE_OFFSET))
        {
            self.dependencies.advance_sequences(offset).await?;
        }
        if plan.version() == Version::New && self.manifest.old_checkout().is_some() {
            self.migrate().await?;
        }
        let unchecked = unchecked_warning(&self.manifest).filter(|_| !plan.is_surveyed());
        for warning in preflight::warnings(&self.manifest, plan)
            .into_iter()
            .chain(unchecked)
        {
            self.coordinator.history().append(Event::Warned { warning });
        }
        if plan.stop_expected() {
            self.coordinator.history().append(Event::StopExpected);
        }
        for exit in plan.expected_exits() {
            self.coordinator.processes().expect_exit(exit.clone());
        }
        if plan.is_surveyed() || plan.has_clock() {
            self.coordinator.call_survey().start();
        }
        if plan.is_surveyed() {
            self.coordinator.calls().ignore_events();
            self.read_catalogs().await?;
        }
        if plan.finds_children() {
            self.coordinator.call_survey().enable_child_tracking();
        }
        if plan.has_stacks() {
            self.coordinator.call_recording().start_positions();
        }
        if plan.keeps_payloads() {
            self.coordinator.payloads().enable();
        }
        if plan.is_recorded() {
            self.coordinator.call_recording().start();
        }
        self.begin_test(plan).await?;
        self.dependencies.files.end_startup();
        Ok(())
    }

    /// Writes the rows and files of the sample that `plan` has, if it has one.
    ///
    /// # Errors
    /// If the rows do not fit the database.
    pub async fn load_sample(&self, plan: &Plan) -> Result<(), RehearsalError> {
        if let Some(sample) = plan.sample(&self.manifest) {
            self.dependencies.load(sample).await?;
        }
        Ok(())
    }

    /// Runs the migration of the new version, beside the processes that are running.
    ///
    /// # Errors
    /// Fails with [`RehearsalError::Migration`] if a command does not succeed.
    pub async fn migrate(&self) -> Result<(), RehearsalError> {
        self.client.commands().migrate().await
    }

    /// Selects the version of the later starts of `role`. The role `operator` stands for the client and all
    /// commands.
    pub fn set_version(&self, role: &RoleName, version: Version) {
        self.processes.set_version(role, version);
    }

    /// Returns the version with which `process` has started. Returns `None` for a command.
    pub fn version_of(&self, process: &Incarnation) -> Option<Version> {
        self.processes.started_version(process)
    }

    /// Moves the files that were created in the other version's directory to that of `version`. Returns the
    /// addresses of the changed files that cannot move.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub fn hand_over_files(&self, version: Version) -> Result<BTreeSet<String>, RehearsalError> {
        let moved = self.dependencies.files.hand_over(version);
        moved.map_err(RehearsalError::Files)
    }

    /// Gives another `kind` to a message that has not been submitted.
    ///
    /// # Errors
    /// If the content of that kind cannot be read.
    pub fn change_kind(&self, name: MessageName, kind: &str) -> Result<(), RehearsalError> {
        let kind = kind.to_owned();
        self.contents
            .declare(&self.coordinator, &plan::PlannedMessage { name, kind })
    }

    /// Applies the part of the plan in which two tests on the same processes can differ.
    async fn begin_test(&mut self, plan: &Plan) -> Result<(), RehearsalError> {
        self.coordinator
            .deliveries()
            .set_order(plan.delivery_order());
        for message in plan.messages() {
            self.contents.declare(&self.coordinator, message)?;
        }
        for (stage, pattern) in plan.watched() {
            self.coordinator
                .faults()
                .watch(stage.clone(), pattern.clone());
        }
        // Faults come after the messages, because arming one counts them. They come before the
        // processes, so that they also apply to the calls at startup.
        for fault in plan.faults() {
            self.inject(fault.clone()).await;
        }
        Ok(self
            .wait_until_ready(self.processes.start_planned(plan))
            .await?)
    }

    /// Remembers the state of all stores and files, so that the processes can run further tests from it.
    /// `may_remain` accepts the queued work that is part of this state.
    ///
    /// # Errors
    /// If the harness could not return to this state.
    pub async fn save_state(
        &self,
        may_remain: impl Fn(&Reason) -> bool,
    ) -> Result<(), NotReusable> {
        if self.environment.has_containers() {
            return Err(NotReusable::new("the processes run in containers"));
        }
        let pending = self.pending_work().await.map_err(NotReusable::new)?;
        if pending
            .iter()
            .any(|reason| is_queued(reason) && !may_remain(reason))
        {
            return Err(NotReusable::new(
                "a job is waiting before the first message",
            ));
        }
        let saved = SavedState::read(&self.dependencies).await?;
        self.saved.get_or_init(|| saved);
        Ok(())
    }

    /// Ends a test like [`Self::end`], but leaves its processes running if they can
    /// [run another](Self::resume). Returns whether it has done so. Otherwise, call `end`.
    pub async fn pause(&mut self) -> bool {
        if self.saved.get().is_none() {
            return false;
        }
        let is_busy = |reason: &Reason| {
            matches!(
                reason,
                Reason::Queue { visible: 1.., .. } | Reason::Starting { .. }
            ) || reason.is_caused_by_fault()
        };
        let pending = self.pending_work().await;
        if !pending.is_ok_and(|pending| !pending.iter().any(is_busy))
            || !self.dependencies.redirects.refusals().is_empty()
            || !self.refusals().is_empty()
        {
            return false;
        }
        self.end_faults().await;
        self.audit_test().await;
        self.finish_history(Vec::new());
        true
    }

    /// Begins another test after [`Self::pause`]. It has the saved state, and a history of its own in
    /// `directory`. `plan` must have the same settings as the first, and no fault. It must have the same
    /// sample too, unless both [defer](Plan::defer_sample) it and the state was saved before any setup.
    ///
    /// The `unfit` processes are replaced, and so is any that holds a message.
    ///
    /// # Errors
    /// If the test needs a fresh deployment. Call [`Self::end`] then.
    pub fn resume<'a>(
        &'a mut self,
        plan: &'a Plan,
        info: &'a RehearsalInfo,
        directory: PathBuf,
        unfit: &'a [Incarnation],
    ) -> BoxFuture<'a, Result<(), NotReusable>> {
        // Boxed for the same reason as `start`.
        Box::pin(async move {
            let reset = tokio::time::timeout(MAX_RESET_TIME, self.reset(plan, unfit)).await;
            reset.map_err(|_| NotReusable::new("a process holds a lock"))??;
            let began = info.began(&self.environment);
            let started = self.coordinator.start_over(&directory, began);
            started.map_err(NotReusable::new)?;
            let registry = self.environment.registry();
            let moved = self
                .processes
                .move_logs(directory.join("processes"), registry);
            moved.map_err(NotReusable::new)?;
            self.contents.clear();
            let resources = Resources {
                manifest: Arc::clone(&self.manifest),
                environment: Arc::clone(&self.environment),
                coordinator: self.coordinator.clone(),
                contents: Arc::clone(&self.contents),
                dependencies: Arc::clone(&self.dependencies),
                processes: self.processes.clone(),
                directory,
            };
            let injector = Arc::clone(&self.injector);
            let mut next = Self::assemble(resources, plan, injector, Arc::clone(&self.forwarders));
            next.client
                .continue_after(&self.client, !plan.defers_sample());
            next.saved = std::mem::take(&mut self.saved);
            *self = next;
            self.begin_test(plan).await.map_err(NotReusable::new)
        })
    }

    /// Kills the processes that the next test cannot use, and brings back the saved state.
    async fn reset(&self, plan: &Plan, unfit: &[Incarnation]) -> Result<(), NotReusable> {
        let saved = self.saved.get();
        let saved = saved.ok_or_else(|| NotReusable::new("no state was saved"))?;
        let planned = plan.all_instances(&self.manifest);
        let must_go = |process: &Incarnation| {
            unfit.contains(process)
                || self.coordinator.holds_message(process)
                || !planned.contains(&(process.role.clone(), process.instance))
        };
        self.processes.retire(must_go).await;
        if plan.defers_sample() {
            self.dependencies.forget_load();
        }
        saved.restore(&self.dependencies).await?;
        let has_worked = self.history().read(|entries| {
            let events = entries.iter().rev().map(|entry| &entry.event);
            let mut later = events.take_while(|event| !matches!(event, Event::Ended { .. }));
            later.any(|event| matches!(event, Event::Delivered { .. } | Event::Sent { .. }))
        });
        if has_worked {
            return Err(NotReusable::new("a job has run between two tests"));
        }
        Ok(())
    }

    /// Returns the roles that have [started on demand](Plan::start_on_demand).
    pub fn demanded_roles(&self) -> BTreeSet<RoleName> {
        self.processes.demanded()
    }

    pub fn timekeeper(&self) -> &Timekeeper {
        &self.timekeeper
    }

    /// Registers a fault in the running deployment.
    pub fn arm(&self, fault: Fault) -> FaultId {
        self.coordinator.faults().arm(fault)
    }

    /// With `true`, delays each delivery to a consumer until this method is called with `false`, or
    /// until a short time limit. A job then cannot overtake the request that has enqueued it.
    pub fn withhold_deliveries(&self, withholds: bool) {
        self.coordinator.deliveries().withhold(withholds);
    }

    /// Names the process whose call is held, for [`DeliveryOrder::Spread`].
    pub fn set_held(&self, process: Option<Incarnation>) {
        self.coordinator.deliveries().set_held(process);
    }

    /// Returns whether a statement waits for a lock in any of the databases.
    ///
    /// # Errors
    /// Fails if a database does not answer.
    pub async fn has_lock_waits(&self) -> Result<bool, RehearsalError> {
        Ok(self.dependencies.has_lock_waits().await?)
    }

    /// Advances the sequences of the tables that the processes have created at startup, like those
    /// from `prepare`. Their IDs then count as generated.
    ///
    /// # Errors
    /// Fails if a database does not answer.
    pub async fn advance_new_sequences(&self) -> Result<(), RehearsalError> {
        Ok(self.dependencies.advance_new_sequences().await?)
    }

    /// Reads the views and triggers of each database whose schema may have changed, as it does if a
    /// process migrates at startup. The footprints of later calls include them.
    ///
    /// # Errors
    /// Fails if a database does not answer.
    pub async fn read_catalogs(&self) -> Result<(), RehearsalError> {
        let survey = self.coordinator.call_survey();
        for database in self.dependencies.databases() {
            if survey.needs_catalog(database) {
                let catalog = self.dependencies.catalog(database).await?;
                survey.set_catalog(database.clone(), catalog);
            }
        }
        Ok(())
    }

    /// Asks `process` to pass its partitions on to a peer. Returns whether it is in any group.
    pub fn rebalance(&self, process: &Incarnation) -> bool {
        let caller = rehearsal_core::ids::Caller::Process(process.clone());
        let mut is_member = false;
        for queues in self.dependencies.all_queues() {
            is_member |= queues.rebalance(&caller);
        }
        is_member
    }

    /// Returns whether a broker must give another message to `process` too, after one that it has received.
    pub fn has_ordered_messages(&self, process: &Incarnation) -> bool {
        let caller = rehearsal_core::ids::Caller::Process(process.clone());
        self.dependencies
            .all_queues()
            .any(|queues| queues.has_ordered_messages(&caller))
    }

    /// Makes a broker cancel its consumers, as it does when the node of a queue fails. Returns how
    /// many there were.
    pub async fn cancel_consumers(&self, broker: &DependencyName) -> usize {
        let count = self.dependencies.cancel_consumers(broker).await;
        self.history().append(Event::Operator {
            command: format!("cancel the consumers of `{broker}`"),
            code: Some(0),
            output: self.history().blob(count.to_string().as_bytes()).into(),
        });
        count
    }

    /// Runs a `select` on one of the manifest's databases, bypassing the proxies. Each row is a
    /// JSON object.
    ///
    /// # Errors
    /// Fails if the database rejects the query.
    pub async fn select(
        &self,
        database: &DependencyName,
        query: &str,
    ) -> Result<Vec<serde_json::Value>, RehearsalError> {
        Ok(self.dependencies.select(database, query).await?)
    }

    /// Reads all durable state without disturbing the system. Requests to external services are
    /// included only if [`Plan::enable_survey`] was called.
    ///
    /// # Errors
    /// Fails with [`DependencyError::State`] if a server is down, or if the system holds an
    /// exclusive lock on a table. A later call can then succeed.
    pub async fn state(&self) -> Result<Vec<Store>, RehearsalError> {
        state::read(&self.dependencies, self.manifest().limits.step).await
    }

    /// Returns a sample with the current rows and files, which still lacks its message or request.
    ///
    /// # Errors
    /// Fails if the database or a file cannot be read.
    pub async fn dump(&self) -> Result<Sample, RehearsalError> {
        let time = self
            .dependencies
            .time
            .wall_time()
            .duration_since(std::time::UNIX_EPOCH);
        Ok(Sample {
            version: sample::VERSION,
            time: time.ok().map(|time| time.as_secs().cast_signed()),
            files: self
                .dependencies
                .files
                .dump()
                .map_err(RehearsalError::Files)?,
            tables: self.dependencies.dump().await?,
            ..Sample::default()
        })
    }

    /// Returns the direct URL of each database, broker and queue, and the scratch directory. Each
    /// is paired with the name of its placeholder. The URLs include passwords.
    pub fn addresses(&self) -> Vec<(String, String)> {
        state::addresses(&self.dependencies)
    }

    /// Checks the connections so far. A later connection that bypasses the proxies is not an error.
    pub async fn allow_direct_connections(&self) {
        self.audit.record_bypasses().await;
    }

    /// Disables every fault except outages and partitions.
    pub fn end_call_faults(&mut self) {
        self.coordinator.faults().end_call_faults();
    }

    /// Stops every instance of a role. Sends SIGTERM, and then SIGKILL if the instance has not
    /// exited within the role's `stop_within` time. The instances are not restarted.
    ///
    /// # Errors
    /// Currently never fails.
    pub async fn stop(&self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.stop(role).await?)
    }

    /// Like [`Self::stop`], but with SIGKILL at once.
    pub async fn halt(&self, role: &RoleName) {
        self.processes.halt(role).await;
    }

    /// Makes a role that is not running start at its next connection.
    pub fn start_on_demand(&self, role: &RoleName) {
        self.processes.start_on_demand(role);
    }

    /// Starts those instances of a role that are not running.
    ///
    /// # Errors
    /// Fails if a process cannot be started.
    pub async fn start_role(&self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.start(role).await?)
    }

    /// Kills every instance of a role with SIGKILL. The instances are then restarted according to
    /// the manifest.
    ///
    /// # Errors
    /// Fails if an instance is not running.
    pub async fn kill(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.kill(role).await?)
    }

    /// Partitions every instance of a role from the network. Packets in both directions are dropped
    /// silently, and the instances keep their addresses.
    ///
    /// # Errors
    /// Fails if an instance is not running or shares the host's network.
    pub async fn partition(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.partition(role).await?)
    }

    /// Heals a partition that [`Rehearsal::partition`] created.
    ///
    /// # Errors
    /// Fails if the container engine returns an error.
    pub async fn heal_partition(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.heal_partition(role).await?)
    }

    /// Describes each connection or client that the harness has refused. The list is complete only
    /// after [`Rehearsal::end`].
    pub fn refusals(&self) -> Vec<String> {
        self.history().read(|entries| {
            let refusals = entries.iter().filter_map(|entry| match &entry.event {
                Event::Refused { reason } => Some(reason.clone()),
                _ => None,
            });
            refusals.collect()
        })
    }

    /// Describes the datagrams that were dropped, and a lack of containment.
    pub fn network_warnings(&self) -> Vec<String> {
        self.dependencies.redirects.warnings()
    }

    /// Returns the address of `path` and whether the processes see a file there, if a sample could put one there.
    pub fn probe_file(&self, path: &std::path::Path) -> Option<(PathBuf, bool)> {
        self.dependencies.files.probe(path)
    }

    /// Returns the writes that were refused, or that have changed real files.
    pub fn file_access(&self) -> FileAccess {
        self.dependencies.files.access()
    }

    /// Adds the likely cause to an error at startup: the refused connections, the refused
    /// writes, or else a preset that contradicts the calls.
    fn explain(&self, error: RehearsalError) -> RehearsalError {
        let refusals = self.refusals();
        if !refusals.is_empty() {
            return error.after(&refusals);
        }
        let writes = self.file_access().describe_refusals();
        if !writes.is_empty() {
            return RehearsalError::RefusedWrites {
                refusals: writes.join("\n"),
                error: Box::new(error),
            };
        }
        match self.preset_mismatches().pop() {
            Some(mismatch) => RehearsalError::Preset {
                error: Box::new(error),
                mismatch,
            },
            None => error,
        }
    }

    /// Describes each preset that contradicts the calls. A fault can keep a process from making its
    /// usual calls, so only the calls of a rehearsal without faults count.
    fn preset_mismatches(&self) -> Vec<String> {
        let dependencies = self.manifest.dependencies.iter();
        // The old version may use another library, or other queues.
        let is_judged = self.manifest.old_checkout().is_none();
        let with_preset =
            dependencies.filter(|(_, dependency)| is_judged && dependency.preset.is_some());
        let mismatch = |name: &DependencyName| {
            self.coordinator.history().read(|entries| {
                // Collect the distinct calls to the dependency. The preset is judged only if a
                // consumer made at least one of them.
                let mut calls = IndexSet::new();
                let mut has_consumer = false;
                for entry in entries {
                    match &entry.event {
                        Event::Triggered { .. } => return None,
                        Event::Called {
                            caller,
                            normalized: Some(call),
                            ..
                        } if call.dependency == *name => {
                            calls.insert(&call.signature);
                            let role = caller.incarnation().map(|incarnation| &incarnation.role);
                            let process = role.and_then(|role| self.manifest.processes.get(role));
                            has_consumer |=
                                process.is_some_and(|process| !process.consumes.is_empty());
                        }
                        _ => {}
                    }
                }
                let calls = Vec::from_iter(calls);
                has_consumer.then(|| self.manifest.preset_mismatch(name, &calls))?
            })
        };
        with_preset.filter_map(|(name, _)| mismatch(name)).collect()
    }

    /// Kills every process, waits for their connections to close, and removes the rehearsal's
    /// resources. Cleanup errors are recorded in the history.
    pub async fn end(&mut self) {
        self.end_faults().await;
        self.processes.shut_down().await;
        // The audit comes after the shutdown, so that it sees every connection. It needs the
        // leases, so it comes before their release.
        self.audit_test().await;
        self.finish_history(self.dependencies.release().await);
    }

    async fn end_faults(&self) {
        self.coordinator.call_survey().report_untriggered_faults();
        self.coordinator.faults().end_call_faults();
        // The cleanup of a process waits until every server is up, so the outages must end first.
        self.coordinator.faults().end_outages(None).await;
    }

    /// Records the traffic that the harness has refused, missed or not understood.
    async fn audit_test(&self) {
        for reason in self.dependencies.redirects.refusals() {
            self.coordinator
                .on_event(ProxyEvent::ConnectionError(&reason));
        }
        for warning in self.network_warnings() {
            self.coordinator.warn_once(warning);
        }
        self.coordinator.messages().report_uncorrelated_traffic();
        self.coordinator.messages().report_unresolved_faults();
        self.audit.record_bypasses().await;
        self.audit.record_undeclared_queues();
    }

    fn finish_history(&self, cleanup_errors: Vec<String>) {
        for reason in self.preset_mismatches().into_iter().chain(cleanup_errors) {
            self.coordinator
                .history()
                .append(Event::HarnessError { reason });
        }
        if let Some(reason) = self.coordinator.history().write_error() {
            self.coordinator
                .history()
                .append(Event::HarnessError { reason });
        }
        self.coordinator.history().finish();
        if let Some(directory) = self.history().path().parent() {
            rehearsal_process::mask_logs(directory);
        }
        tracing::info!(history = %self.history().path().display(), "rehearsal ended");
    }

    /// Returns the calls that got a reply, in the order of the replies, except for the first
    /// `skip`. Requires [`Plan::enable_survey`].
    pub fn answered_calls(&self, skip: usize) -> Vec<AnsweredCall> {
        self.coordinator.call_survey().answered(skip)
    }

    /// Returns the stacks that may have made each of the `calls` of `process`. Requires
    /// [`Plan::enable_stacks`].
    pub fn stacks(&self, process: &Incarnation, calls: &[CallId]) -> Vec<(CallId, Vec<Stack>)> {
        let recording = self.coordinator.call_recording();
        let positions = calls
            .iter()
            .filter_map(|call| Some((*call, recording.position(*call)?)));
        (self.dependencies.redirects).stacks(&process.to_string(), &positions.collect::<Vec<_>>())
    }

    /// Waits until a process listens on each undeclared local port to which a command has sent HTTP, but at
    /// most for `limit`.
    pub async fn wait_for_called_ports(&self, limit: Duration) {
        let keeper = self.timekeeper();
        let deadline = keeper.time().now() + limit;
        while self.dependencies.redirects.has_unbound_port() && keeper.time().now() < deadline {
            keeper.pass(Duration::from_secs(1)).await;
        }
    }

    /// Archives the classes of the Java processes, so that later rehearsals start faster. That stops each
    /// of them for some seconds, once in a run.
    pub async fn save_classes(&self) {
        self.processes.save_classes().await;
    }

    /// Waits until the system has tried to reach a server that the manifest lacks. Never returns if it does not.
    pub async fn wait_for_unknown_server(&self) {
        self.dependencies.redirects.wait_for_unknown_server().await;
    }

    /// Waits until the processes use almost no CPU time, but at most for `limit`. Until the manifest
    /// says which queue a worker consumes, nothing else shows that it has started or finished.
    pub async fn wait_until_quiet(&self, limit: Duration) {
        self.processes.wait_until_quiet(limit).await;
    }

    /// Returns the queues on SQS and `RabbitMQ` that were used, although the manifest lacks them.
    pub fn undeclared_queues(&self) -> Vec<(DependencyName, String)> {
        let mut found = Vec::new();
        for (name, provided) in &self.dependencies.provided {
            let queues = provided.lease.queues().into_iter();
            found.extend(
                queues
                    .flat_map(|queues| queues.undeclared_queues(name))
                    .map(|queue| (name.clone(), queue.name)),
            );
        }
        found
    }

    /// Returns the calls that are waiting for a reply. Requires [`Plan::enable_survey`].
    pub fn open_calls(&self) -> Vec<SurveyedCall> {
        self.coordinator.call_survey().open()
    }

    /// Returns the calls at which a fault with a [`crate::fault::Point::Exact`] was triggered.
    pub fn hits(&self, fault: FaultId) -> Vec<Hit> {
        self.coordinator.call_survey().hits(fault)
    }

    /// Ends one fault.
    pub fn disarm(&self, fault: FaultId) {
        self.coordinator.faults().deactivate(fault);
    }

    /// Returns the CPU time of each thread of the running host processes, by its ID.
    pub fn cpu_times(&self) -> impl Iterator<Item = (u32, Duration)> + use<> {
        use rehearsal_process::procfs;
        let processes = self.processes.ids().into_iter().flat_map(procfs::tree);
        let threads = processes.flat_map(procfs::thread_times);
        threads.map(|(id, [running, _])| (id, running))
    }

    /// Returns the running incarnations of all roles.
    pub fn incarnations(&self) -> Vec<Incarnation> {
        let roles = self.manifest.processes.keys();
        roles
            .flat_map(|role| self.processes.running(role, None))
            .collect()
    }

    /// Returns the work that is pending now. Unlike [`Self::wait_until_idle`], this does not check
    /// that consumers have polled again.
    ///
    /// # Errors
    /// Fails if a process cannot be restarted, or if a request to a dependency fails.
    pub async fn pending_work(&self) -> Result<Vec<Reason>, RehearsalError> {
        self.idle.pending_work().await
    }

    /// Returns whether the consumers of an idle system take no messages.
    ///
    /// # Errors
    /// Fails if the consumption mode or a queue cannot be read.
    pub async fn is_paused(&self) -> Result<bool, RehearsalError> {
        self.idle.is_paused().await
    }

    /// Records that the system is idle, and counts the totals for the checker.
    ///
    /// # Errors
    /// Fails if a total cannot be computed.
    pub async fn record_idle(&self) -> Result<(), RehearsalError> {
        self.idle.record_idle().await?;
        self.accounting.take_snapshot().await.map(drop)
    }

    /// Returns every call with its reply, and a map from each known ID to its message. The list of
    /// calls is empty unless [`Plan::enable_recording`] was called.
    pub fn recording(&self) -> (Vec<RecordedCall>, BTreeMap<String, MessageName>) {
        let messages = self.coordinator.messages();
        let mut calls = self.coordinator.call_recording().calls();
        for recorded in &mut calls {
            recorded.messages =
                messages.messages_of_call(&recorded.call, recorded.reply.as_deref());
        }
        (calls, messages.known_ids())
    }

    /// Records in the history whether the scenario's steps succeeded. The checker's rules are
    /// applied separately.
    pub fn conclude(&self, verdict: Conclusion, reasons: Vec<String>) {
        self.coordinator
            .history()
            .append(Event::Concluded { verdict, reasons });
    }

    /// Checks the history so far against the rules.
    pub fn check(&self) -> CheckResult {
        self.observer.with_ledger(check_with_ledger)
    }

    pub fn history(&self) -> &Arc<History> {
        self.coordinator.history()
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// Returns the component that answers questions about what has happened so far.
    pub fn observer(&self) -> &Arc<Observer> {
        &self.observer
    }

    /// Returns the component that reads and changes queues directly.
    pub fn queues(&self) -> &QueueAdmin {
        &self.queues
    }

    /// Returns the component that submits messages.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the component that runs operator commands and reads observations.
    pub fn operator(&self) -> &Operator {
        &self.operator
    }

    /// Returns the component that reads whether the consumers are running.
    pub fn consumption(&self) -> &ConsumptionMode {
        &self.consumption
    }

    /// Allows a process to exit on its own from now on.
    pub fn expect_exit(&self, exit: ExpectedExit) {
        self.coordinator.processes().expect_exit(exit);
    }

    /// Returns the content of a message.
    pub fn content_of(&self, message: &MessageName) -> Option<Vec<u8>> {
        self.contents
            .get(message)
            .map(|content| content.bytes.to_vec())
    }

    /// Waits for the system to start, then starts the timers for time-based triggers.
    ///
    /// An outage can block startup until its own timer ends it. To avoid that deadlock, timers wait
    /// at most half the shortest `ready_within`.
    pub(crate) async fn wait_until_ready<T>(&self, starting: impl Future<Output = T>) -> T {
        let processes = self.manifest.processes.values();
        let shortest = processes.map(|process| process.ready_within).min();
        let mut starting = std::pin::pin!(starting);
        let in_time = tokio::time::timeout(shortest.unwrap_or_default() / 2, &mut starting).await;
        self.coordinator.faults().start_timers();
        match in_time {
            Ok(started) => started,
            Err(_) => starting.await,
        }
    }

    /// Injects a fault into the running deployment. The fault is active immediately unless it has a
    /// trigger.
    pub async fn inject(&self, fault: Fault) {
        self.coordinator.faults().inject(fault).await;
    }

    /// With `true`, a process that exits stays down until this method is called with `false`.
    pub fn suspend_restarts(&self, is_suspended: bool) {
        self.processes.suspend_restarts(is_suspended);
    }

    /// Ends every outage of a dependency and returns how many there were.
    pub async fn end_outages(&self, dependency: &DependencyName) -> usize {
        self.coordinator
            .faults()
            .end_outages(Some(dependency))
            .await
    }

    /// Crashes the server of a dependency, restarts it immediately, and waits until it answers
    /// again. All connections to the server break. Data that the server acknowledged as durable
    /// survives. The history records the crash as a confirmed fault.
    ///
    /// # Errors
    /// Fails if [`Plan::prepare_restart`] was not called, or if the server does not come back.
    pub async fn restart_dependency(&self, name: &DependencyName) -> Result<(), RehearsalError> {
        let restarted = self.coordinator.faults().restart_server(name).await;
        restarted.map_err(|reason| RehearsalError::Restart {
            dependency: name.clone(),
            reason,
        })
    }

    /// Ends the lease of each selected delivery to a running process. Returns how many of the
    /// messages became available to other consumers. Skips messages on queues without leases, and
    /// rows that an open transaction has locked.
    pub async fn expire_deliveries(
        &self,
        owner: &Incarnation,
        selects: impl Fn(&Delivery) -> bool,
    ) -> usize {
        self.coordinator
            .redelivery()
            .expire_held_by(owner, selects)
            .await
    }

    /// Returns whether a dependency has a server that no other rehearsal uses.
    pub fn has_dedicated_server(&self, dependency: &DependencyName) -> bool {
        let provided = self.dependencies.provided.get(dependency);
        provided.is_some_and(|provided| provided.dedicated.is_some())
    }

    /// Waits until a process with the given role is held at a stage.
    pub async fn wait_until_held(&self, role: &RoleName) {
        self.coordinator.effects().wait_until_held(role).await;
    }

    /// Releases every process with the given role that is held at a stage.
    pub fn release(&self, role: &RoleName) {
        self.coordinator.effects().release(role);
    }

    /// Ends the visibility timeout of every in-flight delivery of `message`.
    pub async fn end_visibility(&self, message: &MessageName) -> Result<(), ExpireError> {
        self.coordinator
            .redelivery()
            .expire_now(self.coordinator.redelivery().in_flight(message))
            .await
    }

    /// Ends the visibility timeout of one of the queue messages that were sent for `message`. These
    /// are numbered from 1 in the order in which they were sent.
    pub async fn end_visibility_of_queue_message(
        &self,
        message: &MessageName,
        number: usize,
    ) -> Result<(), ExpireError> {
        let message_ids = self.observer.queue_message_ids(message);
        let Some(message_id) = number
            .checked_sub(1)
            .and_then(|index| message_ids.get(index))
        else {
            return Err(ExpireError::NoSuchQueueMessage(message_ids.len()));
        };
        let mut deliveries = self.coordinator.redelivery().in_flight(message);
        deliveries.retain(|delivery| delivery.message_id == *message_id);
        self.coordinator.redelivery().expire_now(deliveries).await
    }

    /// Permanently suspends the running instances of `role`. If `instance` is set, suspends only
    /// that instance.
    ///
    /// # Errors
    /// Fails if no such instance is running, or the signal has no effect.
    pub async fn suspend_permanently(
        &self,
        role: &RoleName,
        instance: Option<u32>,
    ) -> Result<(), RehearsalError> {
        for incarnation in self.running_incarnations(role, instance)? {
            self.processes.suspend_permanently(incarnation).await?;
        }
        Ok(())
    }

    /// Returns the running incarnations of `role`, limited to `instance` if that is set. Fails if
    /// there are none.
    fn running_incarnations(
        &self,
        role: &RoleName,
        instance: Option<u32>,
    ) -> Result<Vec<Incarnation>, ProcessError> {
        let incarnations = self.processes.running(role, instance);
        if incarnations.is_empty() {
            let process = role.to_string();
            return Err(ProcessError::NotRunning { process });
        }
        Ok(incarnations)
    }

    /// Returns the incarnation that has `message` in flight.
    pub fn holder_of(&self, message: &MessageName) -> Option<Incarnation> {
        let deliveries = self.coordinator.redelivery().in_flight(message);
        deliveries.last().map(|delivery| delivery.owner.clone())
    }

    /// Sends a signal to the running instances of `role`. If `instance` is set, signals only that
    /// instance.
    ///
    /// # Errors
    /// Fails if no such instance is running, or the signal has no effect.
    pub async fn signal(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        signal: Signal,
    ) -> Result<(), RehearsalError> {
        for incarnation in self.running_incarnations(role, instance)? {
            self.signal_one(incarnation, signal).await?;
        }
        Ok(())
    }

    /// Sends a signal to one incarnation.
    ///
    /// # Errors
    /// Fails if the incarnation is not running, or the signal has no effect.
    pub async fn signal_one(
        &self,
        incarnation: Incarnation,
        signal: Signal,
    ) -> Result<(), RehearsalError> {
        self.processes
            .send(incarnation, signal)
            .await
            .map_err(RehearsalError::Process)
    }

    /// Waits until `message` has reached `stage` at least `times` times, and every triggered fault
    /// has been applied.
    pub async fn wait_for_stage(&self, message: &MessageName, stage: &StageName, times: usize) {
        self.coordinator
            .wait_until(|| {
                let reached = self.stage_hits(message, stage) >= times;
                (reached && !self.coordinator.log().has_faults_in_progress()).then_some(())
            })
            .await;
    }

    /// Waits until a process keeps crashing without a fault.
    pub async fn wait_for_crash_loop(&self) -> IdleError {
        let crashing = || self.coordinator.processes().crash_loop();
        IdleError::CrashLoop(self.coordinator.wait_until(crashing).await)
    }

    /// Returns the faults that have not taken effect, and the outages and holds that have not ended.
    pub fn loose_ends(&self) -> LooseEnds {
        self.coordinator.faults().loose_ends()
    }

    /// Returns whether nothing has happened since the last [snapshot](Self::snapshot).
    pub fn is_still_idle(&self) -> bool {
        let snapshot = self.snapshot.as_ref();
        snapshot.is_some_and(|(at, _)| self.observer.unchanged_since(*at))
    }

    /// Waits until the visibility timeout of a message has been extended `times` times.
    pub async fn wait_for_extensions(&self, message: &MessageName, times: usize) {
        self.coordinator
            .wait_until(|| (self.extensions(message) >= times).then_some(()))
            .await;
    }

    /// Returns how often the visibility timeout of a message was extended.
    pub fn extensions(&self, message: &MessageName) -> usize {
        let history = self.coordinator.history();
        history.tally(|tally| tally.extensions(message))
    }

    /// Returns how often a message has reached a stage.
    pub fn stage_hits(&self, message: &MessageName, stage: &StageName) -> usize {
        let history = self.coordinator.history();
        history.tally(|tally| tally.hit_count(message, stage))
    }

    /// Waits until the system is idle, then computes the value of every total. Reuses the previous
    /// snapshot if nothing has happened since it was taken.
    ///
    /// # Errors
    /// Returns the outer error if a total cannot be computed. Returns the inner error if the system
    /// does not become idle.
    pub async fn snapshot(&mut self) -> Result<Result<Snapshot, IdleError>, RehearsalError> {
        if let Some((at, snapshot)) = &self.snapshot
            && self.observer.unchanged_since(*at)
        {
            return Ok(Ok(snapshot.clone()));
        }
        if let Err(not_idle) = self.idle.wait(&self.timekeeper).await? {
            return Ok(Err(not_idle));
        }
        let snapshot = self.accounting.take_snapshot().await?;
        // The position is read last, because the snapshot's own entries would count as a change.
        self.snapshot = Some((self.coordinator.history().last(), snapshot.clone()));
        Ok(Ok(snapshot))
    }

    /// Returns whether a process may have learned how often a message was delivered.
    pub fn has_shown_delivery_count(&self) -> bool {
        self.coordinator.has_shown_delivery_count()
    }

    /// Returns the two idempotency keys with which a service has got the same write, if there is such a write.
    pub fn changed_keys(&self) -> Option<[String; 2]> {
        let requests = &self.dependencies.requests;
        self.manifest.dependencies.keys().find_map(|service| {
            let mut names = self.key_headers(service).into_iter();
            names.find_map(|name| requests.changed_header(service, &name))
        })
    }

    /// Returns the names of the headers that carry an idempotency key to `service`, in lower case.
    pub fn key_headers(&self, service: &DependencyName) -> Vec<String> {
        let routes = self.manifest.dependencies[service].routes().iter();
        let templates = routes.filter_map(|route| route.key_header.as_ref());
        let names = templates.map(|template| self.processes.render_for(template, None));
        names
            .filter(|name| !name.is_empty())
            .map(|name| name.to_ascii_lowercase())
            .chain([DEFAULT_KEY_HEADER.to_owned()])
            .collect()
    }

    /// Returns the body that `message` had when it was first delivered.
    pub fn delivered_body(&self, message: &MessageName) -> Option<String> {
        self.coordinator.messages().delivered_body(message)
    }

    /// Describes the faults that are still active. The text starts with a newline, or is empty if
    /// no fault is active.
    pub fn describe_active_faults(&self) -> String {
        describe_active_faults(&self.observer.active_faults())
    }

    /// Writes the timeline for the HTML report next to the history. A `detailed` timeline also has
    /// the calls and the output of the processes. `cited` lists the entries that it must include.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write_timeline(&self, detailed: bool, cited: &[u64]) -> std::io::Result<()> {
        let history = self.history().path();
        let record = if detailed {
            let processes = history.with_file_name("processes");
            let logs = std::fs::read_dir(&processes)
                .into_iter()
                .flatten()
                .flatten();
            logs.for_each(|log| rehearsal_process::flush_log(&log.path()));
            self.observer
                .with_ledger(|evidence, ledger| Record::with_calls(evidence, ledger, cited))
                .with_output(&processes)
        } else {
            self.observer.with_ledger(Record::without_calls)
        };
        std::fs::write(history.with_file_name(TIMELINE_FILE), record.to_gzip()?)
    }
}
