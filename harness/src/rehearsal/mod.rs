//! One scenario against one fresh deployment.
//!
//! A rehearsal is first planned (settings, messages, faults), then started, driven,
//! brought to rest, counted once in one snapshot, ended and judged.
//!
//! ```text
//! plan ─▶ start ─▶ submit, faults, outages ─▶ quiet ─▶ snapshot ─▶ end ─▶ judgement
//! ```

mod ahead;
mod backlog;
mod bypass;
mod calls;
mod client;
mod clock;
mod consumption;
mod control;
mod coordinator;
mod correlation;
mod dependencies;
mod doors;
mod durable;
mod environment;
mod exhausted;
mod expected_death;
mod foreign;
mod hidden;
mod index;
mod messages;
mod operator;
mod outages;
mod overrides;
mod plan;
mod preflight;
mod processes;
mod progress;
mod queries;
mod quiet;
mod redrive;
mod refusal;
mod services;
mod settling;
mod snapshot;
mod told;
mod tracking;
mod unrest;
mod wiring;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use self::coordinator::{Coordinator, Injector, LONG_REST, Late};
use self::dependencies::Dependencies;
use self::doors::Doors;
use self::messages::Contents;
use self::processes::Processes;
use crate::fault::Fault;
use crate::history::{Conclusion, Event, History, HistoryError, SCHEMA};
use crate::ids::{DependencyName, FaultId, MessageName, RoleName};
use crate::judge::{Evidence, Judgement, Ledger, judge_by};
use crate::manifest::Manifest;

pub use backlog::BacklogError;
pub use client::{ClientAnswer, Posting, Submission};
pub use control::Unended;
pub use coordinator::{Passed, Site};
pub(crate) use correlation::search;
pub use dependencies::DependencyError;
pub use durable::{Durable, Row, Write};
pub use environment::{Environment, EnvironmentError, EnvironmentOptions};
pub use expected_death::ExpectedDeath;
pub use operator::{OperatorAnswer, OperatorError};
pub use overrides::Overrides;
pub use plan::{Plan, PlanError};
pub(crate) use preflight::unjudged;
pub use processes::ProcessError;
pub use refusal::Refusal;
pub use snapshot::Snapshot;
pub use unrest::{Blame, NotQuiet, Pace, Reason, Told, Unrest};

/// A rehearsal could not go on, through no fault of the system.
#[derive(Debug, thiserror::Error)]
pub enum RehearsalError {
    /// The run's servers, or its own database and queues, could not be had.
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
    /// The history could not be begun.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// A process could not be run.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// A dependency could not be asked.
    #[error(transparent)]
    Dependency(#[from] DependencyError),
    /// Nobody could tell how much waits.
    #[error(transparent)]
    Backlog(#[from] BacklogError),
    /// The address of a process could not be opened.
    #[error("cannot open an address for processes to reach each other: {0}")]
    Door(std::io::Error),
    /// There is no thread for it.
    #[error("cannot start a thread for a rehearsal: {0}")]
    Thread(std::io::Error),
    /// A service that the harness plays could not be started.
    #[error("cannot play `{dependency}`: {source}")]
    Stub {
        dependency: DependencyName,
        source: std::io::Error,
    },
    /// Content of a message could not be read.
    #[error("cannot read {path}, the content of `{kind}` messages: {source}")]
    Content {
        kind: String,
        path: PathBuf,
        source: std::io::Error,
    },
}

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

/// One scenario against one fresh deployment, under way.
pub struct Rehearsal {
    manifest: Arc<Manifest>,
    environment: Arc<Environment>,
    coordinator: Coordinator,
    contents: Arc<Contents>,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    /// The coordinator holds this weakly, so faults stop acting when the rehearsal is dropped.
    _injector: Arc<dyn Injector>,
    /// Where processes reach each other.
    _doors: doors::OpenDoors,
    /// What was counted when it last was quiet, and where in the history that was.
    snapshot: Option<(u64, Snapshot)>,
    /// Of all that happened, as far as it was read.
    ledger: Mutex<Ledger>,
    operators: u32,
    directory: PathBuf,
    stop_expected: bool,
    /// How long the client waits for an answer.
    patience: Option<Duration>,
    /// Who deleted a message early and does nothing but receive for so long is at rest.
    rest: Duration,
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
        let mut rehearsal = Self {
            manifest,
            environment: Arc::clone(environment),
            coordinator,
            contents,
            dependencies,
            _doors: doors.open(&processes),
            processes,
            _injector: injector,
            snapshot: None,
            ledger: Mutex::default(),
            operators: 0,
            directory,
            stop_expected: plan.stop_expected(),
            patience: plan.patience(),
            rest: plan.rest().unwrap_or(LONG_REST),
        };
        if let Err(error) = rehearsal.begin(plan).await {
            rehearsal.end().await;
            return Err(error);
        }
        Ok(rehearsal)
    }

    /// Puts the plan in force, and starts the processes.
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
            self.declare(message)?;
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
        self.note_bypasses().await;
        self.note_undeclared();
        for reason in self.dependencies.withdraw().await {
            self.coordinator.history().append(Event::Trouble { reason });
        }
        if let Some(reason) = self.coordinator.history().trouble() {
            self.coordinator.history().append(Event::Trouble { reason });
        }
        self.coordinator.history().end();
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
        self.with_ledger(judge_by)
    }

    /// Looks at the history so far, with the ledger of exactly that.
    pub(crate) fn with_ledger<T>(&self, look: impl FnOnce(Evidence<'_>, &Ledger) -> T) -> T {
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        self.evidence(|evidence| {
            ledger.catch_up(evidence);
            look(evidence, &ledger)
        })
    }

    pub fn history(&self) -> &Arc<History> {
        self.coordinator.history()
    }

    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    /// The job id of a message: as its client was told, else as it was seen to be made
    /// durable. A message that the harness put on a queue goes by its `MessageId`.
    pub fn job_of(&self, message: &MessageName) -> Option<String> {
        let history = self.coordinator.history();
        history.tally(|tally| tally.job(message).map(ToString::to_string))
    }
}
