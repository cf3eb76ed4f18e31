//! Runs one scenario against a fresh deployment.
//!
//! ```text
//! plan ─▶ start ─▶ submissions and faults ─▶ idle ─▶ snapshot ─▶ end ─▶ verdict
//! ```
//!
//! [`Rehearsal`] is the entry point. The `coordinator` decides what happens to each proxied call,
//! `correlation` decides which message a call belongs to, and `processes` supervises the system under
//! test. The child modules have no import cycles, and none of them imports `Rehearsal`.

mod backlog;
mod bypass;
mod client;
mod consumption;
mod coordinator;
mod correlation;
mod dependencies;
mod doors;
mod durable;
mod environment;
mod error;
mod idle;
mod idle_report;
mod index;
mod messages;
mod observer;
mod operator;
mod overrides;
mod plan;
mod preflight;
mod process_error;
mod processes;
mod progress;
mod queue_admin;
mod resources;
mod services;
mod settling;
mod snapshot;
mod tracking;
mod unrest;
mod wiring;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use nix::sys::signal::Signal;
use rehearsal_checker::history::{Conclusion, Event, History, SCHEMA};
use rehearsal_checker::judge::{Evidence, Judgement, Ledger, judge_by};
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation, MessageName, RoleName, StageName};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::Wanted;

use self::backlog::BacklogProbe;
use self::bypass::Audit;
use self::client::Client;
use self::consumption::ConsumptionMode;
use self::coordinator::{Coordinator, Injector, Late};
use self::dependencies::Dependencies;
use self::doors::{Doors, OpenDoors};
use self::durable::DurableReader;
use self::idle::IdleWaiter;
use self::idle_report::IdleReport;
use self::messages::Contents;
use self::observer::Observer;
use self::operator::Operator;
use self::processes::Processes;
use self::queue_admin::QueueAdmin;
use self::resources::Resources;
use self::snapshot::Accounting;
use self::unrest::lasting;
use crate::fault::Fault;

pub use client::{ClientAnswer, Posting, Submission};
pub use error::{BacklogError, RehearsalError};

pub use coordinator::{Passed, Site, Unended};
pub use correlation::search;
pub use dependencies::DependencyError;
pub use durable::{Durable, Row, Write};
pub use environment::{Environment, EnvironmentError, EnvironmentOptions};

pub use observer::Refusal;
pub use operator::{OperatorAnswer, OperatorError};
pub use overrides::Overrides;
pub use plan::{ExpectedDeath, Plan, PlanError};
pub use preflight::unjudged;
pub use process_error::ProcessError;
pub use snapshot::Snapshot;
pub use unrest::{Blame, NotQuiet, Pace, Reason, Told, Unrest};

/// Who a scenario is, for its history.
#[derive(Clone, Debug)]
pub struct Title {
    pub run: String,
    pub scenario: String,
    /// Where it stands.
    pub place: String,
    pub seed: u64,
    /// Whether visibility timeouts are waited for where they could be shortened.
    pub real_time: bool,
}

/// A running scenario with its own deployment.
///
/// This type owns the deployment and is the entry point for steps. Its components do the work.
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
    accounting: Accounting,
    durable: DurableReader,
    audit: Audit,
    /// The latest snapshot and the sequence number at which it was taken.
    snapshot: Option<(u64, Snapshot)>,
    /// The coordinator holds this weakly, so faults stop acting when the rehearsal is dropped.
    _injector: Arc<dyn Injector>,
    /// The addresses at which processes reach each other.
    _doors: OpenDoors,
    /// Keeps the servers of the run alive.
    _environment: Arc<Environment>,
}

impl Drop for Rehearsal {
    fn drop(&mut self) {
        // Where it was never ended, no server stays frozen.
        self.coordinator
            .faults()
            .switch_off_all(|fault| fault.outage().is_some());
    }
}

impl Rehearsal {
    /// Makes a fresh deployment and starts it: returns once every process is ready.
    ///
    /// # Errors
    /// When anything of it cannot be had. Nothing is left running then.
    #[tracing::instrument(name = "start", level = "debug", skip_all, fields(scenario = %title.scenario))]
    pub async fn start(
        environment: &Arc<Environment>,
        plan: &Plan,
        title: &Title,
        directory: PathBuf,
    ) -> Result<Self, RehearsalError> {
        let manifest = Arc::clone(environment.manifest());
        let history = Arc::new(History::begin(&directory)?);
        history.append(Event::Began {
            system: manifest.name.clone(),
            schema: SCHEMA,
            run: title.run.as_str().into(),
            scenario: title.scenario.as_str().into(),
            place: title.place.as_str().into(),
            seed: title.seed,
            versions: environment.versions().clone(),
        });
        let contents = Arc::new(Contents::default());
        let late = Late::default();
        let doors = Doors::build(&manifest, environment.driver().near_side()).await;
        let doors = doors.map_err(RehearsalError::Door)?;
        let mut settings = plan.settings(&manifest);
        settings.extend(doors.values().map_err(RehearsalError::Door)?);
        let stubs = services::start_stubs(&manifest, &settings, &contents, &late).await?;
        let witnessed = services::witnessed(&manifest, &settings, &contents, &late)
            .map_err(|(dependency, source)| RehearsalError::Stub { dependency, source })?;
        let dependencies = environment.provide(plan, settings, stubs).await?;
        let dependencies = Arc::new(dependencies);
        let queue_names = dependencies.queue_names();
        let coordinator = Coordinator::new(Arc::clone(&manifest), history, queue_names);
        // Nothing calls a stub before a process runs, so the coordinator is always there.
        late.set(&coordinator);
        coordinator.calls().set_witnessed(witnessed);
        for (name, provided) in &dependencies.provided {
            if let Some(server) = provided.own.clone() {
                coordinator.outages().provide(name.clone(), server);
            }
        }
        let processes = Processes::new(
            coordinator.clone(),
            Arc::clone(&dependencies),
            Arc::clone(environment.driver()),
            directory.join("processes"),
            title.real_time,
            plan.own_values(),
        );
        let injector: Arc<dyn Injector> = Arc::new(processes.clone());
        coordinator.set_injector(&injector);
        let doors = doors.open(&processes);
        let resources = Resources {
            manifest,
            environment: Arc::clone(environment),
            coordinator,
            contents,
            dependencies,
            processes,
            directory,
        };
        let mut rehearsal = Self::assemble(resources, plan, injector, doors);
        if let Err(error) = rehearsal.begin(plan).await {
            rehearsal.end().await;
            return Err(error);
        }
        tracing::info!(scenario = %title.scenario, seed = title.seed, "rehearsal started");
        Ok(rehearsal)
    }

    /// Builds the components.
    fn assemble(
        resources: Resources,
        plan: &Plan,
        injector: Arc<dyn Injector>,
        doors: OpenDoors,
    ) -> Self {
        let observer = Arc::new(Observer::new(&resources, plan));
        let queues = Arc::new(QueueAdmin::new(&resources));
        let client = Arc::new(Client::new(&resources, plan, Arc::clone(&observer)));
        let operator = Arc::new(Operator::new(
            &resources,
            Arc::clone(&observer),
            Arc::clone(&client),
        ));
        let backlog = Arc::new(BacklogProbe::new(&resources));
        let consumption = Arc::new(ConsumptionMode::new(&resources));
        let explainer = Arc::new(IdleReport::new(&resources));
        let idle = IdleWaiter::new(
            &resources,
            plan,
            Arc::clone(&observer),
            Arc::clone(&queues),
            Arc::clone(&backlog),
            Arc::clone(&consumption),
            Arc::clone(&explainer),
        );
        let accounting = Accounting::new(
            &resources,
            Arc::clone(&observer),
            Arc::clone(&queues),
            Arc::clone(&operator),
        );
        let durable = DurableReader::new(&resources);
        let audit = Audit::new(&resources);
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
            durable,
            audit,
            snapshot: None,
            _injector: injector,
            _doors: doors,
            _environment: resources.environment,
        }
    }

    /// Applies the plan and starts the processes.
    async fn begin(&mut self, plan: &Plan) -> Result<(), RehearsalError> {
        if let Some(offset) = plan.surveyed() {
            self.dependencies.advance_sequences(offset).await?;
        }
        let unjudged = unjudged(&self.manifest).filter(|_| !plan.is_surveyed());
        for warning in preflight::warnings(&self.manifest, plan)
            .into_iter()
            .chain(unjudged)
        {
            self.coordinator.history().append(Event::Warned { warning });
        }
        if plan.stop_expected() {
            self.coordinator.history().append(Event::StopExpected);
        }
        for death in plan.expected_deaths() {
            self.coordinator.processes().expect_death(death.clone());
        }
        if plan.is_surveyed() {
            self.coordinator.call_survey().begin_survey();
        }
        if plan.is_recorded() {
            self.coordinator.call_recording().begin_recording();
        }
        for message in plan.messages() {
            self.contents.declare(&self.coordinator, message)?;
        }
        for fault in plan.faults() {
            self.strike(fault.clone()).await;
        }
        let instances: Vec<(RoleName, u32)> = self
            .manifest
            .processes
            .iter()
            .flat_map(|(role, process)| {
                (1..=plan.instances(role, process)).map(|instance| (role.clone(), instance))
            })
            .collect();
        let starting = self.processes.start_all(instances);
        Ok(self.until_ready(starting).await?)
    }

    /// Arms a fault in the running deployment.
    pub fn arm(&mut self, fault: Fault) -> FaultId {
        self.coordinator.faults().arm(fault)
    }

    /// Runs a `select` on a database of the manifest, bypassing the proxies. Each row is a JSON object.
    ///
    /// # Errors
    /// When the database rejects the query.
    pub async fn select(
        &self,
        database: &DependencyName,
        query: &str,
    ) -> Result<Vec<serde_json::Value>, RehearsalError> {
        Ok(self.dependencies.select(database, query).await?)
    }

    /// Takes all faults back.
    pub fn disarm_all(&mut self) {
        self.coordinator.faults().disarm_all();
    }

    /// Stops every instance of a role in order (SIGTERM, its grace, SIGKILL); it stays
    /// down.
    ///
    /// # Errors
    /// When it does not run.
    pub async fn stop(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.stop(role).await?)
    }

    /// Starts every instance of a role that is down.
    ///
    /// # Errors
    /// When it cannot be run.
    pub async fn start_role(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.start(role).await?)
    }

    /// Kills every instance of a role with SIGKILL; it is started again.
    ///
    /// # Errors
    /// When it does not run.
    pub async fn kill(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.kill(role).await?)
    }

    /// Cuts every instance of a role off from everything: nothing it sends arrives, and
    /// nothing reaches it, without any answer. It keeps its address.
    ///
    /// # Errors
    /// When it does not run, or shares the host's network.
    pub async fn cut_off(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.cut_off(role).await?)
    }

    /// Ends [`Rehearsal::cut_off`].
    ///
    /// # Errors
    /// When the container engine refuses.
    pub async fn join(&mut self, role: &RoleName) -> Result<(), RehearsalError> {
        Ok(self.processes.join(role).await?)
    }

    /// Ends the deployment: kills every process, waits for their connections to end,
    /// and removes what was made for this rehearsal. Whatever could not be removed goes
    /// to the history.
    pub async fn end(&mut self) {
        self.coordinator.call_survey().note_unmet();
        self.coordinator.faults().disarm_all();
        self.coordinator.faults().heal(None).await;

        self.processes.shut_down().await;
        self.coordinator.messages().doubt_unattributed();
        self.coordinator.messages().doubt_deferred();
        self.audit.note_bypasses().await;
        self.audit.note_undeclared();
        for reason in self.dependencies.withdraw().await {
            self.coordinator.history().append(Event::Trouble { reason });
        }
        if let Some(reason) = self.coordinator.history().trouble() {
            self.coordinator.history().append(Event::Trouble { reason });
        }
        self.coordinator.history().end();
        tracing::info!(history = %self.history().path().display(), "rehearsal ended");
    }

    /// The calls that were made, if the plan asked to keep them.
    pub fn survey(&self) -> Vec<Site> {
        self.coordinator.call_survey().survey()
    }

    /// Whether all faults landed but for some that need not come to it.
    pub fn lacks_what_may_be(&self) -> bool {
        self.coordinator.log().lacks_what_may_be()
    }

    /// The calls as they passed, if the plan asked to keep them, and all ids that are known.
    pub fn recording(&self) -> (Vec<Passed>, BTreeMap<String, MessageName>) {
        (
            self.coordinator.call_recording().recording(),
            self.coordinator.messages().known_ids(),
        )
    }

    /// Notes in the history what the scenario's own steps came to.
    pub fn conclude(&self, verdict: Conclusion, reasons: Vec<String>) {
        self.coordinator
            .history()
            .append(Event::Concluded { verdict, reasons });
    }

    /// Judges all that was witnessed so far.
    pub fn judgement(&self) -> Judgement {
        self.observer.with_ledger(judge_by)
    }

    pub fn history(&self) -> &Arc<History> {
        self.coordinator.history()
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// From now on a process is expected to die by itself.
    pub fn expect_death(&mut self, death: ExpectedDeath) {
        self.coordinator.processes().expect_death(death);
    }

    /// What a message carries.
    pub fn content_of(&self, message: &MessageName) -> Option<Vec<u8>> {
        self.contents
            .get(message)
            .map(|content| content.bytes.to_vec())
    }

    /// Awaits the start of the system; the clocks of outages that were ordered before run
    /// from then on. Where it takes half of the time that processes have for it, they run
    /// anyway: the system may be waiting for an outage to end.
    pub(crate) async fn until_ready<T>(&self, starting: impl Future<Output = T>) -> T {
        let processes = self.manifest.processes.values();
        let shortest = processes.map(|process| process.ready_within).min();
        let mut starting = std::pin::pin!(starting);
        let in_time = tokio::time::timeout(shortest.unwrap_or_default() / 2, &mut starting).await;
        self.coordinator.faults().start_clocks();
        match in_time {
            Ok(started) => started,
            Err(_) => starting.await,
        }
    }

    /// Arms a fault in the running deployment. Unless it waits for a trigger, it is in force
    /// on return.
    pub async fn strike(&mut self, fault: Fault) {
        self.coordinator.faults().inject(fault).await;
    }

    /// Ends every outage of a dependency; says how many there were.
    pub async fn heal(&mut self, dependency: &DependencyName) -> usize {
        self.coordinator.faults().heal(Some(dependency)).await
    }

    /// Whether a dependency has a server that no other rehearsal uses.
    pub fn owns(&self, dependency: &DependencyName) -> bool {
        let provided = self.dependencies.provided.get(dependency);
        provided.is_some_and(|provided| provided.own.is_some())
    }

    /// Resolves once some process of a role is held at a stage.
    pub async fn somebody_held(&self, role: &RoleName) {
        self.coordinator.effects().somebody_held(role).await;
    }

    /// Lets every held process of a role go on.
    pub fn let_go(&self, role: &RoleName) {
        self.coordinator.effects().let_go(role);
    }

    /// Ends the visibility of what receivers of a message have in hand.
    pub async fn end_visibility(&self, message: &MessageName) -> Result<(), Unended> {
        self.coordinator
            .redelivery()
            .expire_now(self.coordinator.redelivery().in_flight(message))
            .await
    }

    /// The same for one copy of a message, counted from 1 in the order in which queues took
    /// them.
    pub async fn end_visibility_of_copy(
        &self,
        message: &MessageName,
        copy: usize,
    ) -> Result<(), Unended> {
        let copies = self.observer.copies_in_order(message);
        let Some(wanted) = copy.checked_sub(1).and_then(|place| copies.get(place)) else {
            return Err(Unended::NoCopy(copies.len()));
        };
        let mut deliveries = self.coordinator.redelivery().in_flight(message);
        deliveries.retain(|delivery| delivery.message_id == *wanted);
        self.coordinator.redelivery().expire_now(deliveries).await
    }

    /// Stops the running incarnations of a role, or one instance of it, for good.
    ///
    /// # Errors
    /// When none of them runs, or the signal had no effect.
    pub async fn leave_standing(
        &self,
        role: &RoleName,
        instance: Option<u32>,
    ) -> Result<(), RehearsalError> {
        for incarnation in self.running_of(role, instance)? {
            self.processes.leave_standing(incarnation).await?;
        }
        Ok(())
    }

    /// The running incarnations of a role, or of one instance of it: at least one.
    fn running_of(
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

    /// The incarnation that has a message in hand.
    pub fn holder_of(&self, message: &MessageName) -> Option<Incarnation> {
        let deliveries = self.coordinator.redelivery().in_flight(message);
        deliveries.last().map(|delivery| delivery.owner.clone())
    }

    /// Sends a signal to the running incarnations of a role, or to one instance of it.
    ///
    /// # Errors
    /// When none of them runs, or the signal had no effect.
    pub async fn signal(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        signal: Signal,
    ) -> Result<(), RehearsalError> {
        for incarnation in self.running_of(role, instance)? {
            self.signal_one(incarnation, signal).await?;
        }
        Ok(())
    }

    /// Sends a signal to one incarnation.
    ///
    /// # Errors
    /// When it does not run, or the signal had no effect.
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

    /// Resolves once a message has passed a stage so many times, and the faults that it
    /// triggered there have taken effect.
    pub async fn passed(&self, message: &MessageName, wanted: &StageName, times: usize) {
        self.coordinator
            .until(|| {
                let passed = self.passages(message, wanted) >= times;
                (passed && !self.coordinator.log().has_faults_at_work()).then_some(())
            })
            .await;
    }

    /// Resolves once receivers of a message asked for more time so often.
    pub async fn extended(&self, wanted: &MessageName, times: usize) {
        self.coordinator
            .until(|| (self.extensions(wanted) >= times).then_some(()))
            .await;
    }

    /// How often receivers of a message asked for more time.
    pub fn extensions(&self, wanted: &MessageName) -> usize {
        let history = self.coordinator.history();
        history.tally(|tally| tally.extensions(wanted))
    }

    /// How many times a message has passed a stage.
    pub fn passages(&self, message: &MessageName, wanted: &StageName) -> usize {
        let history = self.coordinator.history();
        history.tally(|tally| tally.passages(message, wanted))
    }

    /// The snapshot of the present moment: waits until everything is quiet and counts,
    /// unless nothing happened since the last one.
    ///
    /// # Errors
    /// When it cannot be counted. The inner error says that it did not become quiet.
    pub async fn snapshot(&mut self) -> Result<Result<Snapshot, Unrest>, RehearsalError> {
        if let Some((at, snapshot)) = &self.snapshot
            && self.observer.unchanged_since(*at)
        {
            return Ok(Ok(snapshot.clone()));
        }
        if let Err(not_quiet) = self.idle.quiet().await? {
            return Ok(Err(not_quiet));
        }
        let snapshot = self.accounting.take_snapshot().await?;
        self.snapshot = Some((self.coordinator.history().last(), snapshot.clone()));
        Ok(Ok(snapshot))
    }

    /// What the queue delivered of a message, the first time.
    pub fn delivered_body(&self, message: &MessageName) -> Option<String> {
        self.coordinator.messages().delivered_body(message)
    }

    /// Whether a fault that has to strike has not been triggered yet.
    pub fn awaits_fault(&self) -> bool {
        self.coordinator.log().awaits_fault()
    }

    /// Gives timers that the manifest does not name `limits.linger` to do their work. A fault
    /// that waits for such a timer gets twice that time to strike first.
    pub async fn linger(&self) {
        let linger = self.manifest.limits.linger;
        let mut changes = self.coordinator.history().watch();
        let struck = async { while self.awaits_fault() && changes.changed().await.is_ok() {} };
        // One that does not strike is reported by the judge.
        let _ = tokio::time::timeout(linger.saturating_mul(2), struck).await;
        tokio::time::sleep(linger).await;
    }

    /// [`NotQuiet::own`] in words, after a line break; nothing if there is none.
    pub fn still_on(&self) -> String {
        lasting(&self.observer.own_doings())
    }

    /// Looks at the history so far, with the ledger of exactly that.
    pub fn with_ledger<T>(&self, look: impl FnOnce(Evidence<'_>, &Ledger) -> T) -> T {
        self.observer.with_ledger(look)
    }

    /// The job id of a message: as its client was told, else as it was seen to be made
    /// durable. A message that the harness put on a queue goes by its `MessageId`.
    pub fn job_of(&self, message: &MessageName) -> Option<String> {
        self.observer.job_of(message)
    }

    /// Stages at which something should have been done and that nobody ever passed, with what
    /// was called instead.
    pub fn unpassed(&self) -> Vec<String> {
        self.observer.unpassed()
    }

    /// When a process made the calls of this shape, in microseconds since the rehearsal began.
    pub fn calls(&self, role: &RoleName, instance: Option<u32>, wanted: &Wanted) -> Vec<u64> {
        self.observer.calls(role, instance, wanted)
    }

    /// The call of a process that this would name but for a slip of spelling.
    pub fn respelt(
        &self,
        role: &RoleName,
        instance: Option<u32>,
        wanted: &Wanted,
    ) -> Option<Wanted> {
        self.observer.respelt(role, instance, wanted)
    }

    /// What a process called instead, where it made no call of this shape.
    pub fn no_call_like(&self, role: &RoleName, instance: Option<u32>, wanted: &Wanted) -> String {
        self.observer.no_call_like(role, instance, wanted)
    }

    /// Puts all that a dead-letter queue holds back where it came from; gives back how many.
    ///
    /// # Errors
    /// When the queue cannot be asked, or a message there came from no queue.
    pub async fn redrive(&mut self, queue: &str) -> Result<usize, RehearsalError> {
        self.queues.redrive(queue).await
    }

    /// How many messages a queue of the manifest holds that can be received.
    ///
    /// # Errors
    /// When it cannot be asked.
    pub async fn visible(&self, queue: &str) -> Result<i64, RehearsalError> {
        self.queues.visible(queue).await
    }

    /// Puts a copy of a message on a queue: what was delivered of it first. Resolves once
    /// there is such.
    ///
    /// # Errors
    /// When the queue refuses it.
    pub async fn put_copy(
        &mut self,
        message: &MessageName,
        queue: &str,
    ) -> Result<(), RehearsalError> {
        self.queues.put_copy(message, queue).await
    }

    /// What the preflight found.
    pub fn warnings(&self) -> Vec<String> {
        self.observer.warnings()
    }

    /// What was captured at the last passage of a stage by a message.
    pub fn captured(&self, wanted: &MessageName, at: &StageName, name: &str) -> Option<String> {
        self.observer.captured(wanted, at, name)
    }

    /// What the processes of a role said last, with where it stands, after a line break;
    /// nothing where they said nothing.
    pub fn last_words(&self, role: &RoleName) -> String {
        self.observer.last_words(role)
    }

    /// Whether some incarnation of a role printed a line with this text.
    pub fn has_logged(&self, role: &RoleName, text: &str) -> bool {
        self.observer.has_logged(role, text)
    }

    /// Submits a message once.
    ///
    /// # Errors
    /// When the process that takes submissions does not run.
    pub async fn submit(&self, message: &MessageName) -> Result<Submission, RehearsalError> {
        self.client.submit(message).await
    }

    /// Submits messages, so many at a time, and begins no more of them once one was not
    /// accepted. Gives back the first of those that were not, with its outcome.
    ///
    /// # Errors
    /// When the process that takes submissions does not run.
    pub async fn submit_all(
        &self,
        messages: &[MessageName],
        at_a_time: usize,
    ) -> Result<Option<(MessageName, Submission)>, RehearsalError> {
        self.client.submit_all(messages, at_a_time).await
    }

    /// Whether the order of submissions may mean something, although the scenario does not
    /// ask for one: to a FIFO queue, or to a fault that waits for submissions.
    pub fn submits_in_order(&self) -> bool {
        self.client.submits_in_order()
    }

    /// Sends one submission; what the client learns is the caller's to tell.
    ///
    /// # Errors
    /// When the process that takes submissions does not run.
    pub async fn post(&self, posting: &Posting) -> Result<ClientAnswer, RehearsalError> {
        self.client.post(posting).await
    }

    /// Submits a message several times at the same moment, under its one key.
    ///
    /// # Errors
    /// When the process that takes submissions does not run.
    pub async fn submit_at_once(
        &mut self,
        message: &MessageName,
        times: usize,
    ) -> Result<Vec<ClientAnswer>, RehearsalError> {
        self.client.submit_at_once(message, times).await
    }

    /// Whose doing it is that the submission that has just ended told no job.
    pub fn refusal(&self, message: &MessageName, status: Option<u16>) -> Refusal {
        self.observer.refusal(message, status)
    }

    /// A total of each of these messages, by its witness; none if it has none.
    pub fn total_of_each(&self, name: &str, messages: &[MessageName]) -> Option<Vec<i64>> {
        self.observer.total_of_each(name, messages)
    }

    /// Looks at the ledger of all that happened so far.
    pub fn ledger<T>(&self, look: impl FnOnce(&Ledger) -> T) -> T {
        self.observer.ledger(look)
    }

    /// Makes the delayed copies of a message due; resolves once there was one.
    ///
    /// # Errors
    /// When a queue that has one cannot be told so.
    pub async fn end_delay(&self, message: &MessageName) -> Result<(), RehearsalError> {
        self.queues.end_delay(message).await
    }

    /// Lets the queues and services forget by what they would know a message again;
    /// resolves once one did.
    ///
    /// # Errors
    /// When a queue that has one cannot be told so.
    pub async fn end_deduplication(&self, message: &MessageName) -> Result<(), RehearsalError> {
        self.queues.end_deduplication(message).await
    }

    /// Puts a message with this body on a queue of the manifest.
    ///
    /// # Errors
    /// When the queue refuses it.
    pub async fn put(
        &mut self,
        message: &MessageName,
        queue: &str,
        body: &str,
    ) -> Result<(), RehearsalError> {
        self.queues.put(message, queue, body).await
    }

    /// What is durable at this moment; meant for when everything is quiet.
    ///
    /// # Errors
    /// When a dependency cannot be asked.
    pub async fn durable(&self) -> Result<Durable, RehearsalError> {
        self.durable.durable().await
    }

    /// Waits until everything is quiet.
    ///
    /// # Errors
    /// When a dependency cannot be asked. The inner error says that it did not become
    /// quiet in time, and what went on.
    pub async fn quiet(&mut self) -> Result<Result<(), Unrest>, RehearsalError> {
        self.idle.quiet().await
    }

    /// Runs an operator's command to its end.
    ///
    /// # Errors
    /// When it cannot be run. How it ends is part of the answer.
    pub async fn operate(
        &mut self,
        name: &str,
        message: Option<&MessageName>,
        argument: Option<&str>,
    ) -> Result<OperatorAnswer, RehearsalError> {
        self.operator.operate(name, message, argument).await
    }

    /// Reads one value about a message.
    ///
    /// # Errors
    /// When it cannot be asked; the inner error says that the system gave no answer.
    pub async fn observe(
        &mut self,
        name: &str,
        message: &MessageName,
    ) -> Result<Result<Option<Vec<u8>>, OperatorError>, RehearsalError> {
        self.operator.observe(name, message).await
    }

    /// The mode of consumption, if the manifest says where it stands and there is one.
    ///
    /// # Errors
    /// When it cannot be asked.
    pub async fn mode(&self) -> Result<Option<String>, RehearsalError> {
        self.consumption.mode().await
    }

    /// Waits until consumption is in a mode, looking again whenever something happened.
    ///
    /// # Errors
    /// When it cannot be asked.
    pub async fn mode_becomes(&self, wanted: &str) -> Result<(), RehearsalError> {
        self.consumption.mode_becomes(wanted).await
    }

    /// The stop of consumption that nothing in the scenario expected.
    pub fn unexpected_stop(&self) -> Option<String> {
        self.observer.unexpected_stop()
    }

    /// Waits until the processes of a role have made so many further calls; tells what else
    /// happened meanwhile: passages of stages, and effects at queues.
    pub async fn over_calls(&self, role: &RoleName, calls: usize) -> Vec<String> {
        self.observer.over_calls(role, calls).await
    }
}
