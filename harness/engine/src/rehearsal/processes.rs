//! Supervises the processes of one rehearsal.
//!
//! Each process instance has a supervisor task. The task opens the instance's proxies, starts the
//! process, cleans up after the process exits, and restarts it. A kill goes through these steps:
//!
//! ```text
//! traffic blocked ─▶ signal sent ─▶ process reaped ─▶ held call dropped
//!   ─▶ connections closed ─▶ in-flight messages requeued ─▶ process restarted
//! ```

mod injector;
mod schedule;
mod slot;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_checker::history::{Event, ExitCause};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{Caller, FaultId, Incarnation, MessageName, RoleName};
use rehearsal_manifest::Address;
use rehearsal_manifest::Process;
use rehearsal_manifest::Ready;
use rehearsal_manifest::Restart;
use rehearsal_manifest::Template;
use rehearsal_manifest::Version;
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_process::ExitOutcome;
use rehearsal_process::Logs;
use rehearsal_process::ProcessSpec;
use rehearsal_process::readiness;
use rehearsal_process::readiness::Cause;
use rehearsal_process::readiness::Condition;
use rehearsal_process::sockets;
use rehearsal_process::{Driver, Placement, Registry};
use rehearsal_proxy::dependency::Expiry;
use rehearsal_proxy::intercept::Proxy;
use tokio::sync::watch;

use self::slot::Running;
use self::slot::{ProcessHandle, Slot, SlotState};
use super::coordinator::{Coordinator, Injector as _};
use super::dependencies::Dependencies;
use super::overrides::Overrides;
use super::plan::Plan;
use super::process_error::ProcessError;
use super::tracking::lifecycles::Lifecycle;
use super::wiring::Wiring;

/// This much of a restart delay passes in real time, so that a step of the clock cannot multiply a short one.
const REAL_RESTART_DELAY: Duration = Duration::from_secs(1);
/// The clock signals no step, so a restart delay that follows it is checked this often.
const RESTART_POLL: Duration = Duration::from_millis(10);

/// All processes of one rehearsal.
#[derive(Clone)]
pub(super) struct Processes(Arc<ProcessesInner>);

struct ProcessesInner {
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    driver: Arc<dyn Driver>,
    /// The directory for the logs of the current test.
    logs: Mutex<PathBuf>,
    real_time: bool,
    /// Whether processes are killed between two tests. Their messages must not go to the other processes.
    is_between_tests: AtomicBool,
    are_restarts_suspended: AtomicBool,
    /// If set, the deliveries of dead processes that are left to the system's own recovery.
    kept_leases: Mutex<Option<Vec<Delivery>>>,
    /// The instances that start at the first connection to their role.
    on_demand: Mutex<BTreeSet<(RoleName, u32)>>,
    /// The roles that have started in that way.
    demanded: Mutex<BTreeSet<RoleName>>,
    /// Whether the rehearsal is a scenario, whose steps have a time limit.
    has_steps: bool,
    overrides: Overrides,
    slots: Mutex<BTreeMap<(RoleName, u32), Arc<Slot>>>,
    first_version: Version,
    /// The version of the next start, for the roles that have been given one.
    versions: Mutex<BTreeMap<RoleName, Version>>,
    /// The version with which each incarnation has started.
    started: Mutex<BTreeMap<Incarnation, Version>>,
}

/// Returns how long a busy process may take to become ready. `step` is the time limit of the
/// scenario step that starts it, if there is one.
fn max_ready_wait(ready_within: Duration, step: Option<Duration>) -> Duration {
    let extended = readiness::max_timeout(ready_within);
    match step {
        // Give up before the step does, because this error shows the process's output.
        Some(step) => extended.min(step.mul_f64(0.9)).max(ready_within),
        None => extended,
    }
}

impl Processes {
    /// Returns whether the harness waits for visibility timeouts to expire instead of ending them
    /// early.
    pub(super) fn is_real_time(&self) -> bool {
        self.0.real_time
    }

    pub(super) fn new(
        coordinator: Coordinator,
        dependencies: Arc<Dependencies>,
        driver: Arc<dyn Driver>,
        logs: PathBuf,
        real_time: bool,
        plan: &Plan,
    ) -> Self {
        let slots = Mutex::default();
        Self(Arc::new(ProcessesInner {
            coordinator,
            dependencies,
            driver,
            logs: Mutex::new(logs),
            real_time,
            is_between_tests: AtomicBool::new(false),
            are_restarts_suspended: AtomicBool::new(false),
            kept_leases: Mutex::default(),
            on_demand: Mutex::default(),
            demanded: Mutex::default(),
            has_steps: !plan.is_surveyed(),
            overrides: plan.cloned_overrides(),
            slots,
            first_version: plan.version(),
            versions: Mutex::default(),
            started: Mutex::default(),
        }))
    }

    /// Starts the instances of `plan` that are not running, apart from those that start on demand. Waits
    /// until all are ready.
    pub(super) async fn start_planned(&self, plan: &Plan) -> Result<(), ProcessError> {
        self.0.is_between_tests.store(false, Ordering::Relaxed);
        let mut new = Vec::new();
        let mut stopped = Vec::new();
        let manifest = self.0.coordinator.manifest();
        let mut instances = Vec::from_iter(plan.all_instances(manifest));
        instances.sort_by_key(|(role, _)| manifest.processes.get_index_of(role));
        locked(&self.0.on_demand).clear();
        for (role, instance) in instances {
            match self.slot(&role, instance) {
                Some(slot) => stopped.push(slot),
                None if plan.on_demand().contains(&role) => {
                    locked(&self.0.on_demand).insert((role, instance));
                }
                None => new.push((role, instance)),
            }
        }
        for slot in &stopped {
            slot.should_run.send_replace(true);
        }
        let restarts =
            futures::future::try_join_all(stopped.iter().map(|slot| slot.wait_until_up()));
        tokio::try_join!(self.start_all(new), restarts).map(drop)
    }

    /// Starts `role` if it has been waiting for its first connection.
    async fn demand(&self, role: &RoleName) -> Result<(), ProcessError> {
        let instances: Vec<_> = locked(&self.0.on_demand)
            .extract_if(.., |(own, _)| own == role)
            .collect();
        if instances.is_empty() {
            return Ok(());
        }
        locked(&self.0.demanded).insert(role.clone());
        if self.slots_of(role).is_empty() {
            self.start_all(instances).await
        } else {
            self.start(role).await
        }
    }

    /// Makes a role that is not running start at its next connection.
    pub(super) fn start_on_demand(&self, role: &RoleName) {
        locked(&self.0.on_demand).insert((role.clone(), 1));
    }

    fn cancel_demand(&self, role: &RoleName) {
        locked(&self.0.on_demand).retain(|(own, _)| own != role);
    }

    /// Selects the version of the later starts of `role`.
    pub(super) fn set_version(&self, role: &RoleName, version: Version) {
        locked(&self.0.versions).insert(role.clone(), version);
    }

    /// Returns the version of the next start of `role`.
    pub(super) fn version(&self, role: &RoleName) -> Version {
        let version = locked(&self.0.versions).get(role).copied();
        version.unwrap_or(self.0.first_version)
    }

    /// Returns the version with which `process` has started. Returns `None` for a command.
    pub(super) fn started_version(&self, process: &Incarnation) -> Option<Version> {
        locked(&self.0.started).get(process).copied()
    }

    /// Returns the roles that have started on demand.
    pub(super) fn demanded(&self) -> BTreeSet<RoleName> {
        locked(&self.0.demanded).clone()
    }

    /// Kills the running processes that `selects`, between two tests. [`Self::start_planned`] replaces them.
    pub(super) async fn retire(&self, selects: impl Fn(&Incarnation) -> bool) {
        self.0.is_between_tests.store(true, Ordering::Relaxed);
        let mut slots: Vec<Arc<Slot>> = locked(&self.0.slots).values().cloned().collect();
        slots.retain(|slot| {
            slot.handle()
                .is_some_and(|current| selects(&current.incarnation))
        });
        let ending = slots.iter().map(|slot| {
            slot.should_run.send_replace(false);
            self.bring_down(slot, ExitCause::Shutdown)
        });
        futures::future::join_all(ending).await;
    }

    /// Makes all processes continue their logs in `directory`.
    pub(super) fn move_logs(&self, directory: PathBuf, registry: &Registry) -> io::Result<()> {
        let old = std::mem::replace(&mut *locked(&self.0.logs), directory);
        let slots = locked(&self.0.slots);
        slots
            .values()
            .filter_map(|slot| slot.handle())
            .try_for_each(|current| {
                let new = self.log_path(&current.incarnation);
                let old = old.join(new.file_name().unwrap_or_default());
                current.child.move_log(&old, &new, registry)
            })
    }

    fn log_path(&self, incarnation: &Incarnation) -> PathBuf {
        locked(&self.0.logs).join(format!("{incarnation}.log"))
    }

    /// Starts these instances in parallel and waits until all are ready.
    ///
    /// # Errors
    /// Returns the first error from any instance.
    async fn start_all(
        &self,
        instances: impl IntoIterator<Item = (RoleName, u32)>,
    ) -> Result<(), ProcessError> {
        let slots: Vec<Arc<Slot>> = instances
            .into_iter()
            .map(|(role, instance)| {
                let slot = Arc::new(Slot {
                    role: role.clone(),
                    instance,
                    should_run: watch::Sender::new(true),
                    restarts_at: Mutex::default(),
                    state: watch::Sender::new(SlotState::Starting),
                    current: watch::Sender::new(None),
                    placement: Mutex::default(),
                });
                locked(&self.0.slots).insert((role, instance), Arc::clone(&slot));
                tokio::spawn(self.clone().supervise(Arc::clone(&slot)));
                slot
            })
            .collect();
        futures::future::try_join_all(slots.iter().map(|slot| slot.wait_until_up()))
            .await
            .map(drop)
    }

    fn process_config(&self, role: &RoleName) -> Process {
        let manifest = self.0.coordinator.manifest();
        let own = manifest.of(self.version(role)).processes.get(role);
        own.unwrap_or_else(|| &manifest.processes[role]).clone()
    }

    fn slot(&self, role: &RoleName, instance: u32) -> Option<Arc<Slot>> {
        locked(&self.0.slots)
            .get(&(role.clone(), instance))
            .cloned()
    }

    fn slots_of(&self, role: &RoleName) -> Vec<Arc<Slot>> {
        locked(&self.0.slots)
            .values()
            .filter(|slot| slot.role == *role)
            .cloned()
            .collect()
    }

    /// Returns a handle to an incarnation, or `None` if it has exited. This function may wait,
    /// because a process can make a call before the driver has reported its start.
    async fn current(&self, incarnation: &Incarnation) -> Option<ProcessHandle> {
        let slot = self.slot(&incarnation.role, incarnation.instance)?;
        let mut current = slot.current.subscribe();
        let mut state = slot.state.subscribe();
        loop {
            state.borrow_and_update();
            let observed = current.borrow_and_update().clone();
            if let Some(observed) = observed.filter(|current| current.incarnation == *incarnation) {
                return Some(observed);
            }
            if !self.0.coordinator.processes().is_registered(incarnation) {
                return None;
            }
            tokio::select! {
                _ = current.changed() => {}
                _ = state.changed() => {}
            }
        }
    }

    /// Ends a process with a signal and waits until its exit is in the history. Returns a
    /// description of the exit. Fails if the signal cannot be sent, or if the process ended in
    /// another way before a SIGKILL arrived.
    async fn terminate(
        &self,
        current: &ProcessHandle,
        signal: Signal,
        cause: ExitCause,
    ) -> Result<String, String> {
        // Closing the gate first drops the data that is left in the socket buffers. After any other
        // signal, the process needs its connections to shut down.
        if signal == Signal::SIGKILL {
            self.0
                .coordinator
                .processes()
                .set_lifecycle(&current.incarnation, Lifecycle::Exiting);
            current.gate.close().await;
        }
        current.signal_for(signal, cause)?;
        let outcome = current.child.exited().await;
        let mut ended = current.ended.clone();
        // An error means that the supervisor has stopped, which only happens at shutdown.
        let _ = ended.wait_for(|ended| *ended).await;
        let name = current.child.name();
        let pid = current.child.pid();
        let evidence = format!("{name} (pid {pid}) {outcome}");
        if signal == Signal::SIGKILL && !outcome.is_signal(Signal::SIGKILL) {
            return Err(format!("{evidence} before the signal arrived"));
        }
        Ok(evidence)
    }

    /// Sends SIGTERM to every instance of a role, and then SIGKILL if the instance has not exited
    /// within the role's `stop_within` time. The instances are not restarted.
    pub(super) async fn stop(&self, role: &RoleName) -> Result<(), ProcessError> {
        let grace = self.process_config(role).stop_within;
        self.cancel_demand(role);
        for slot in self.slots_of(role) {
            // This comes before the signal. Otherwise the supervisor could restart the process.
            slot.should_run.send_replace(false);
            if let Some(current) = slot.handle() {
                self.record_signal(&current.incarnation, Signal::SIGTERM, None);
                let stopping = self.terminate(&current, Signal::SIGTERM, ExitCause::Requested);
                // If the process is still running after `grace`, `bring_down` kills it.
                let _ = tokio::time::timeout(grace, stopping).await;
            }
            self.bring_down(&slot, ExitCause::Requested).await;
        }
        Ok(())
    }

    /// Like [`Self::stop`], but with SIGKILL at once.
    pub(super) async fn halt(&self, role: &RoleName) {
        self.cancel_demand(role);
        for slot in self.slots_of(role) {
            slot.should_run.send_replace(false);
            self.bring_down(&slot, ExitCause::Requested).await;
        }
    }

    /// Kills every instance of a role. The supervisors then restart the instances according to the
    /// manifest.
    pub(super) async fn kill(&self, role: &RoleName) -> Result<(), ProcessError> {
        for slot in self.slots_of(role) {
            let Some(current) = slot.handle() else {
                return Err(ProcessError::NotRunning {
                    process: slot.name(),
                });
            };
            self.record_signal(&current.incarnation, Signal::SIGKILL, None);
            // Ignore a process that has already exited. The history records the real cause.
            let _ = self
                .terminate(&current, Signal::SIGKILL, ExitCause::Requested)
                .await;
        }
        Ok(())
    }

    /// Starts those instances of a role that are not running, and waits until all are ready.
    pub(super) async fn start(&self, role: &RoleName) -> Result<(), ProcessError> {
        self.cancel_demand(role);
        if self.slots_of(role).is_empty() {
            // The role was configured with zero instances, so create one.
            return self.start_all([(role.clone(), 1)]).await;
        }
        for slot in self.slots_of(role) {
            slot.should_run.send_replace(true);
            slot.wait_until_up().await?;
        }
        Ok(())
    }

    /// Returns the proxy address for the harness's own requests to `role`. Uses the first running
    /// instance.
    pub(super) async fn client_address(&self, role: &RoleName) -> Result<SocketAddr, ProcessError> {
        self.demand(role).await?;
        for slot in self.slots_of(role) {
            if *slot.should_run.borrow() {
                self.wait_until_stable(&slot).await?;
            }
            if let Some(address) = slot.handle().and_then(|current| current.client_address) {
                return Ok(address);
            }
        }
        Err(ProcessError::NotRunning {
            process: role.to_string(),
        })
    }

    /// Returns the address that a role's first instance listens on. Connections to this address do
    /// not go through a proxy. Waits if the instance is starting for the first time. Returns `None`
    /// if the instance is down.
    pub(super) async fn direct_address(&self, role: &RoleName) -> Option<SocketAddr> {
        self.demand(role).await.ok()?;
        let slot = self.slots_of(role).into_iter().next()?;
        let first = slot
            .handle()
            .is_none_or(|current| current.incarnation.start == 1);
        if first && *slot.should_run.borrow() {
            slot.wait_until_up().await.ok()?;
        }
        slot.handle().and_then(|current| current.direct_address)
    }

    /// Waits until an instance is ready. If the instance is being killed, waits for its next
    /// incarnation.
    async fn wait_until_stable(&self, slot: &Slot) -> Result<(), ProcessError> {
        loop {
            slot.wait_until_up().await?;
            let mut current = slot.current.subscribe();
            let ending = current.borrow_and_update().as_ref().is_some_and(|current| {
                self.0
                    .coordinator
                    .is_exiting(&Caller::Process(current.incarnation.clone()))
            });
            if !ending {
                return Ok(());
            }
            // `changed` fails only if the channel's sender is dropped, and `slot` keeps the sender
            // alive.
            let _ = current.changed().await;
        }
    }

    /// Returns the running incarnations of `role`, limited to `instance` if that is set.
    pub(super) fn running(&self, role: &RoleName, instance: Option<u32>) -> Vec<Incarnation> {
        self.slots_of(role)
            .into_iter()
            .filter(|slot| instance.is_none_or(|instance| slot.instance == instance))
            .filter_map(|slot| Some(slot.handle()?.incarnation))
            .collect()
    }

    /// Sends a signal that a scenario step has requested.
    pub(super) async fn send(
        &self,
        incarnation: Incarnation,
        signal: Signal,
    ) -> Result<(), ProcessError> {
        let process = incarnation.to_string();
        match self.signal(incarnation, signal, None).await {
            Ok(_) => Ok(()),
            Err(reason) => Err(ProcessError::Signal {
                process,
                signal,
                reason,
            }),
        }
    }

    /// Returns the ID of each running process.
    pub(super) fn ids(&self) -> Vec<rehearsal_process::Pid> {
        let slots = locked(&self.0.slots);
        slots
            .values()
            .filter_map(|slot| Some(slot.current.borrow().as_ref()?.child.pid()))
            .collect()
    }

    /// Saves the classes that each running JVM has loaded in the start cache, if there is one.
    pub(super) async fn save_classes(&self) {
        // A JVM takes the request through a socket in `/tmp`.
        let can_ask = self.0.dependencies.files.has_usual_temporary();
        let Some(cache) = self
            .0
            .dependencies
            .redirects
            .start_cache()
            .filter(|_| can_ask)
        else {
            return;
        };
        let running: Vec<_> = locked(&self.0.slots)
            .values()
            .filter_map(|slot| slot.handle())
            .collect();
        for process in running {
            cache
                .save(&process.incarnation.role, process.child.pid())
                .await;
        }
    }

    /// Waits until the processes use almost no CPU time, but at most for `limit`.
    pub(super) async fn wait_until_quiet(&self, limit: Duration) {
        let _ = tokio::time::timeout(limit, readiness::wait_until_quiet(|| self.ids())).await;
    }

    /// Returns the names of the instances that are starting, exiting or waiting to restart.
    pub(super) fn starting(&self) -> Vec<String> {
        locked(&self.0.slots)
            .values()
            .filter(|slot| slot.is_starting())
            .map(|slot| slot.name())
            .collect()
    }

    /// Returns whether an instance is [starting](Self::starting), so that time cannot be skipped. Most of a
    /// restart delay can be.
    pub(super) fn need_real_time(&self) -> bool {
        locked(&self.0.slots)
            .values()
            .any(|slot| slot.is_starting() && !self.waits_to_restart(slot, REAL_RESTART_DELAY))
    }

    /// Returns whether `slot` has to wait for its restart for longer than `margin`.
    fn waits_to_restart(&self, slot: &Slot, margin: Duration) -> bool {
        locked(&slot.restarts_at).is_some_and(|at| {
            self.0.are_restarts_suspended.load(Ordering::Relaxed)
                || self.0.dependencies.time.now() + margin < at
        })
    }

    /// See [`Rehearsal::suspend_restarts`](super::Rehearsal::suspend_restarts).
    pub(super) fn suspend_restarts(&self, is_suspended: bool) {
        self.0
            .are_restarts_suspended
            .store(is_suspended, Ordering::Relaxed);
    }

    /// See [`QueueAdmin::keep_leases`](super::QueueAdmin::keep_leases).
    pub(super) fn keep_leases(&self) {
        locked(&self.0.kept_leases).get_or_insert_default();
    }

    /// See [`QueueAdmin::end_kept_lease`](super::QueueAdmin::end_kept_lease).
    pub(super) async fn end_kept_lease(&self, message: &MessageName) -> bool {
        let mut kept = locked(&self.0.kept_leases).take().unwrap_or_default();
        kept.retain(|delivery| delivery.message.as_ref().is_none_or(|own| own == message));
        let latest = Vec::from_iter(kept.pop());
        let are_orphans = true;
        self.force_visible(latest, are_orphans).await > 0
    }

    /// Returns the error that made a supervisor stop restarting its instance, if there is one.
    pub(super) fn failure(&self) -> Option<Arc<ProcessError>> {
        locked(&self.0.slots)
            .values()
            .find_map(|slot| match &*slot.state.borrow() {
                SlotState::Failed(error) => Some(Arc::clone(error)),
                _ => None,
            })
    }

    /// Kills every process without restarting it, and waits for all their connections to close.
    pub(super) async fn shut_down(&self) {
        let slots: Vec<Arc<Slot>> = locked(&self.0.slots).values().cloned().collect();
        for slot in &slots {
            slot.should_run.send_replace(false);
        }
        let ending = slots
            .iter()
            .map(|slot| self.bring_down(slot, ExitCause::Shutdown));
        futures::future::join_all(ending).await;
        for slot in &slots {
            locked(&slot.placement).take();
        }
    }

    /// Partitions every instance of a role from the network.
    pub(super) async fn partition(&self, role: &RoleName) -> Result<(), ProcessError> {
        for slot in self.slots_of(role) {
            let placement = locked(&slot.placement).clone();
            let (Some(placement), Some(current)) = (placement, slot.handle()) else {
                let process = slot.name();
                return Err(ProcessError::NotRunning { process });
            };
            self.partition_one(&*placement, &current.incarnation)
                .await?;
        }
        Ok(())
    }

    /// Disconnects one incarnation from the network. The partition is recorded as a fault, so the
    /// verdict is inconclusive unless the partition is confirmed.
    async fn partition_one(
        &self,
        placement: &dyn Placement,
        incarnation: &Incarnation,
    ) -> Result<(), ProcessError> {
        // This fails for a process on the host, before the clock is blocked or a fault is armed.
        if placement.is_host() {
            placement.partition().await?;
        }
        if let Some(clock) = self.0.dependencies.time.clock() {
            clock.block(rehearsal_clock::Obstacle::Partition);
        }
        let fault = self.0.coordinator.faults().begin_partition(incarnation);
        if let Err(error) = placement.partition().await {
            self.0
                .coordinator
                .log()
                .record_unconfirmed(fault, error.to_string());
            return Err(error.into());
        }
        if placement.is_partitioned().await? {
            self.0
                .coordinator
                .faults()
                .confirm_partition(fault, incarnation);
        } else {
            let reason = format!(
                "the container engine reports that {incarnation} is still connected to a network"
            );
            self.0.coordinator.log().record_unconfirmed(fault, reason);
        }
        Ok(())
    }

    /// Heals a partition that [`Processes::partition`] created.
    pub(super) async fn heal_partition(&self, role: &RoleName) -> Result<(), ProcessError> {
        for slot in self.slots_of(role) {
            let placement = locked(&slot.placement).clone();
            if let Some(placement) = placement {
                placement.heal().await?;
                self.0
                    .coordinator
                    .faults()
                    .heal_partition(&slot.role, slot.instance);
            }
        }
        Ok(())
    }

    /// Suspends an incarnation permanently, and lets the queue redeliver the messages that the
    /// incarnation had in flight.
    pub(super) async fn suspend_permanently(
        &self,
        incarnation: Incarnation,
    ) -> Result<(), ProcessError> {
        self.send(incarnation.clone(), Signal::SIGSTOP).await?;
        let orphans = self
            .0
            .coordinator
            .processes()
            .record_left_suspended(&incarnation);
        self.expire_all(orphans).await;
        Ok(())
    }

    /// Kills an instance that should no longer run, even if it is still starting. Waits until its
    /// supervisor has cleaned up.
    async fn bring_down(&self, slot: &Slot, cause: ExitCause) {
        let mut current = slot.current.subscribe();
        let mut state = slot.state.subscribe();
        loop {
            if matches!(
                *state.borrow_and_update(),
                SlotState::Down | SlotState::Failed(_)
            ) {
                return;
            }
            let running = current.borrow_and_update().clone();
            if let Some(running) = running {
                self.record_signal(&running.incarnation, Signal::SIGKILL, None);
                let _ = self.terminate(&running, Signal::SIGKILL, cause).await;
            }
            tokio::select! {
                _ = current.changed() => {}
                _ = state.changed() => {}
            }
        }
    }

    fn record_signal(&self, incarnation: &Incarnation, signal: Signal, fault: Option<FaultId>) {
        self.0.coordinator.history().append(Event::Signaled {
            incarnation: incarnation.clone(),
            signal: signal.to_string(),
            fault,
        });
    }

    pub(super) fn overrides(&self) -> &Overrides {
        &self.0.overrides
    }

    /// Renders a template of settings with the values that `process` was started with. A rule that
    /// reads a setting must expect what the process was told.
    pub(super) fn render_for(&self, template: &Template, process: Option<&Incarnation>) -> String {
        let lookup = |name: &str| {
            let overridden = process
                .into_iter()
                .flat_map(|process| self.0.overrides.settings_of(process));
            let overridden = overridden
                .filter(|(setting, _)| *setting == name)
                .last()
                .map(|(_, value)| value);
            overridden
                .or(self.0.dependencies.settings().get(name))
                .cloned()
        };
        template.render(&lookup).unwrap_or_default()
    }

    /// Returns the run's driver, which also starts the operator commands.
    pub(super) fn driver(&self) -> &Arc<dyn Driver> {
        &self.0.driver
    }

    /// Runs the supervisor of one instance. Each pass of the loop is one incarnation: start it,
    /// wait until it is ready, wait for its exit, clean up, and decide whether to restart it. The
    /// task gives up if a start fails with an error, or after a crash loop.
    async fn supervise(self, slot: Arc<Slot>) {
        let mut starts = 0;
        let mut failed_starts = 0;
        loop {
            let mut should_run = slot.should_run.subscribe();
            if should_run.wait_for(|should_run| *should_run).await.is_err() {
                return;
            }
            slot.state.send_replace(SlotState::Starting);
            let process = self.process_config(&slot.role);
            starts += 1;
            let incarnation = Incarnation {
                role: slot.role.clone(),
                instance: slot.instance,
                start: starts,
            };
            let running = match self.spawn_incarnation(&slot, &process, incarnation).await {
                Ok(running) => running,
                Err(error) => return self.give_up(&slot, error),
            };
            slot.current.send_replace(Some(running.current.clone()));
            let child = running.current.child.clone();
            let incarnation = running.current.incarnation.clone();
            let requested_cause = Arc::clone(&running.current.cause);
            let was_ready = match self.await_ready(&slot, &process, &running).await {
                Ok(was_ready) => was_ready,
                Err(error) => {
                    self.clean_up(&slot, running).await;
                    return self.give_up(&slot, error);
                }
            };
            child.exited().await;
            let outcome = self.clean_up(&slot, running).await;
            let expected = self
                .0
                .coordinator
                .processes()
                .is_exit_expected(&incarnation);
            let worked = was_ready && self.0.coordinator.processes().has_called(&incarnation);
            if worked {
                failed_starts = 0;
            } else if locked(&requested_cause).is_none() {
                // An exit that the harness has caused is not a sign of a crash loop.
                failed_starts += 1;
            }
            // If the scenario expects the process to exit, repeated exits are not an error. Stop
            // restarting the process instead of reporting a crash loop.
            let stays_down = expected && failed_starts >= MAX_FAILED_STARTS;
            if stays_down {
                failed_starts = 0;
            }
            // `should_run` must change before the state. `wait_until_up` reads both, but only a new
            // state wakes it.
            if stays_down || process.restart == Restart::Never {
                slot.should_run.send_replace(false);
            }
            slot.state.send_replace(SlotState::Down);
            if failed_starts >= MAX_FAILED_STARTS {
                let process = slot.name();
                let log = self.log_path(&incarnation);
                let mut output = Logs::combined(&log).last_lines(OUTPUT_TAIL_LINES);
                output.insert(0, String::new());
                let crash_loop = ProcessError::CrashLoop {
                    process,
                    times: failed_starts,
                    outcome,
                    log: log.display().to_string(),
                    output: output.join("\n  "),
                };
                return self.give_up(&slot, crash_loop);
            }
            if let Restart::After(pause) = process.restart {
                *locked(&slot.restarts_at) = Some(self.0.dependencies.time.now() + pause);
                let delay = async {
                    // The clock can jump, and wakes none of the harness's timers.
                    while self.waits_to_restart(&slot, Duration::ZERO) {
                        tokio::time::sleep(RESTART_POLL).await;
                    }
                };
                tokio::select! {
                    _ = should_run.wait_for(|should_run| !*should_run) => {}
                    () = delay => {}
                }
                *locked(&slot.restarts_at) = None;
            }
        }
    }

    /// Waits for an incarnation to become ready, and returns false if it exits first. If this
    /// function returns an error, the process has exited or been killed, and must not be restarted.
    async fn await_ready(
        &self,
        slot: &Slot,
        process: &Process,
        running: &Running,
    ) -> Result<bool, ProcessError> {
        let ProcessHandle {
            incarnation,
            child,
            cause,
            ..
        } = &running.current;
        let timeout = process.ready_within;
        let step = self.0.coordinator.manifest().limits.step;
        let max_wait = max_ready_wait(timeout, self.0.has_steps.then_some(step));
        let condition = self.ready_condition(process, running);
        let obstacle = self.0.dependencies.redirects.wait_for_obstacle(&slot.role);
        let ready =
            readiness::wait_until_ready_unless(child, (timeout, max_wait), condition, obstacle)
                .await;
        match ready {
            Ok(()) => {
                self.0.coordinator.processes().record_ready(incarnation);
                slot.state.send_replace(SlotState::Up);
                Ok(true)
            }
            Err(error) if matches!(error.cause, Cause::Exited(_)) => {
                let expected = self.0.coordinator.processes().is_exit_expected(incarnation);
                // An early exit is an error only on the first start, and only if the harness has
                // neither caused nor expected it. `supervise` handles the other exits.
                if incarnation.start == 1 && locked(cause).is_none() && !expected {
                    return Err(error.into());
                }
                Ok(false)
            }
            Err(mut error) => {
                error.observed = self.diagnose(process, incarnation, error.observed);
                // Send the signal directly instead of calling `terminate`, which waits for the exit
                // to be recorded. That would deadlock, because this same task records the exit
                // later.
                locked(cause).get_or_insert(ExitCause::Shutdown);
                let fixed = self.0.dependencies.redirects.fixed_ports(child.name());
                // This reads the sockets of the process, so it must come before the kill.
                let wrong_listen_address = wrong_listen_address(running, &fixed);
                let _ = child.signal(Signal::SIGKILL);
                error.observed = wrong_listen_address.or(error.observed);
                Err(error.into())
            }
        }
    }

    /// Explains why a process is not ready, and lists its unused dependencies. Omits them if the
    /// process answered the HTTP readiness check.
    fn diagnose(
        &self,
        process: &Process,
        incarnation: &Incarnation,
        observed: Option<String>,
    ) -> Option<String> {
        match (observed, self.unused_dependencies(process, incarnation)) {
            (None, Some(unused)) => Some(unused),
            (Some(observed), Some(unused)) if !observed.starts_with(readiness::STATUS_PREFIX) => {
                Some(format!("{observed}, and {unused}"))
            }
            (observed, _) => observed,
        }
    }

    /// Lists the dependencies that a process was given but never connected to.
    fn unused_dependencies(&self, process: &Process, incarnation: &Incarnation) -> Option<String> {
        // Maps the first part of each placeholder to the places that use it. For example, `DB_URL:
        // ${database.url}` gives `database -> [DB_URL]`.
        let mut uses: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        let words = process
            .command
            .words
            .iter()
            .map(|word| ("command line", word));
        let environment = process.command.environment.iter();
        let environment = environment.map(|(name, value)| (name.as_str(), value));
        for (name, template) in words.chain(environment) {
            for placeholder in template.placeholders() {
                let prefix = placeholder.split('.').next().unwrap_or_default();
                let names = uses.entry(prefix).or_default();
                names.push(name);
                names.dedup();
            }
        }
        let history = self.0.coordinator.history();
        let connected: BTreeSet<String> = history.read(|entries| {
            let connected = entries.iter().filter_map(|entry| match &entry.event {
                Event::Connected {
                    caller, dependency, ..
                } if caller.incarnation() == Some(incarnation) => Some(dependency.to_string()),
                _ => None,
            });
            connected.collect()
        });
        let dependencies = self.0.coordinator.manifest().dependencies.keys();
        let unused: Vec<String> = dependencies
            .filter(|name| !connected.contains(name.as_str()))
            .filter_map(|name| {
                let names = uses.get(name.as_str())?;
                Some(format!("`{name}` ({})", names.join(", ")))
            })
            .collect();
        (!unused.is_empty()).then(|| {
            format!(
                "no connection to {}; the process might not be using that address yet",
                unused.join(" and ")
            )
        })
    }

    fn give_up(&self, slot: &Slot, error: ProcessError) {
        self.0.coordinator.history().append(Event::HarnessError {
            reason: error.to_string(),
        });
        slot.state.send_replace(SlotState::Failed(Arc::new(error)));
    }

    /// Starts a new incarnation after opening its proxies.
    async fn spawn_incarnation(
        &self,
        slot: &Slot,
        process: &Process,
        incarnation: Incarnation,
    ) -> Result<Running, ProcessError> {
        let coordinator = &self.0.coordinator;
        let driver = &self.0.driver;
        let previous = locked(&slot.placement).take();
        let placement = match previous.filter(|_| process.container.address == Address::Kept) {
            Some(placement) => placement,
            None => driver.placement().await?,
        };
        *locked(&slot.placement) = Some(placement.clone());
        let (mut wiring, direct_address) = Wiring::for_process(
            coordinator,
            &self.0.dependencies,
            &incarnation,
            process,
            &*placement,
            driver.host_address(),
        )
        .await?;
        wiring.apply_overrides(&self.0.overrides, &incarnation);
        let logs = Logs::combined(self.log_path(&incarnation));
        let version = self.version(&incarnation.role);
        locked(&self.0.started).insert(incarnation.clone(), version);
        let manifest = coordinator.manifest().of(version);
        let mut spec = ProcessSpec {
            memory: process.memory,
            ..wiring.render_command(manifest, &incarnation, &process.command, logs)?
        };
        let libraries = process
            .consumes
            .iter()
            .filter_map(|(broker, _)| coordinator.manifest().dependencies[broker].library());
        for (name, value) in libraries
            .clone()
            .flat_map(|library| library.preset.variables(incarnation.instance))
        {
            spec.environment.entry(name.into()).or_insert(value.into());
        }
        if let Some(pause) = process.every {
            schedule::repeat(&mut spec.program, &mut spec.arguments, pause);
        }
        if let Some(cache) = self.0.dependencies.redirects.start_cache()
            && placement.is_host()
        {
            cache.attach(&incarnation.role, &mut spec);
        }
        let member = wiring.member(&*placement);
        let settings = process.container.settings.clone();
        let mut container_settings = self.0.dependencies.attach(&member, &mut spec, settings)?;
        if libraries.clone().any(|library| library.preset.has_registry) {
            self.0
                .dependencies
                .redirects
                .ask_for_jobs(&mut spec, &mut container_settings);
        }
        // The process can make a call before `start` returns, and the calls of an unregistered
        // process are dropped.
        coordinator.processes().register(&incarnation, &wiring.gate);
        let child = match placement.start(spec, &container_settings).await {
            Ok(child) => child,
            Err(error) => {
                coordinator.processes().unregister(&incarnation);
                return Err(error.into());
            }
        };
        coordinator
            .processes()
            .record_started(&incarnation, child.pid().as_raw());
        let (ended, watch_ended) = watch::channel(false);
        let current = ProcessHandle {
            incarnation,
            child,
            gate: Arc::clone(&wiring.gate),
            client_address: wiring.client_proxy.as_ref().map(Proxy::address),
            direct_address,
            cause: Arc::default(),
            ended: watch_ended,
        };
        Ok(Running {
            current,
            ended,
            wiring,
            placement,
        })
    }

    fn ready_condition(&self, process: &Process, running: &Running) -> Condition {
        match (&process.ready, running.current.direct_address) {
            (Ready::Http(path), Some(address)) => readiness::http(address, path),
            (Ready::Listening, Some(address)) => readiness::listening(address),
            (Ready::Output(text), _) => readiness::output(&running.current.child, text),
            (
                Ready::Call {
                    pattern,
                    dependency,
                },
                _,
            ) => {
                let coordinator = self.0.coordinator.clone();
                let incarnation = running.current.incarnation.clone();
                let known = coordinator.manifest().dependencies.get(dependency);
                let receiving = known.and_then(|known| known.protocol.receive_mode());
                let expected = match receiving {
                    Some(ReceiveMode::Claimed) if process.ready.is_first_receive(dependency) => {
                        "a poll of its queue (a statement that names the table or one of its \
                         `calls`, a LISTEN, or the same statement twice)"
                            .to_owned()
                    }
                    Some(ReceiveMode::Popped | ReceiveMode::Pushed | ReceiveMode::Assigned)
                        if process.ready.is_first_receive(dependency) =>
                    {
                        "a poll of its queue".to_owned()
                    }
                    _ => format!("a call that matches {}", pattern.describe()),
                };
                let called = Condition::new(expected, |_| async move {
                    let processes = coordinator.processes();
                    tokio::select! {
                        () = processes.wait_for_ready_call(&incarnation) => {}
                        () = processes.wait_as_subscriber(&incarnation) => {}
                    }
                });
                // A process that both consumes and serves can begin either first.
                match running
                    .current
                    .direct_address
                    .filter(|_| process.ready.is_first_receive(dependency))
                {
                    Some(address) => called.and(readiness::listening(address)),
                    None => called,
                }
            }
            (Ready::Started, _) | (Ready::Http(_) | Ready::Listening, None) => Condition::started(),
        }
    }

    /// Cleans up after a process exits. Blocks its traffic, waits for its connections to close, and
    /// requeues its in-flight messages.
    async fn clean_up(&self, slot: &Slot, running: Running) -> ExitOutcome {
        let Running {
            current,
            ended,
            wiring,
            placement,
            ..
        } = running;
        let coordinator = &self.0.coordinator;
        let outcome = current.child.exited().await;
        // Set the state first. Otherwise the system could appear idle between the exit and the
        // restart.
        slot.state.send_replace(SlotState::Exiting);
        current.gate.close().await;
        let (code, signal) = match outcome {
            ExitOutcome::Code(code) => (Some(code), None),
            ExitOutcome::Signal(number) => (None, Some(signal_name(number))),
            ExitOutcome::Unknown => (None, None),
        };
        let cause = *locked(&current.cause);
        let cause =
            coordinator
                .processes()
                .record_exited(&current.incarnation, code, signal, cause);
        if cause == ExitCause::Unexpected {
            let log = self.log_path(&current.incarnation);
            coordinator.history().append(Event::OutputTail {
                incarnation: current.incarnation.clone(),
                lines: Logs::combined(&log).last_lines(OUTPUT_TAIL_LINES),
                log: log.display().to_string(),
            });
        }
        ended.send_replace(true);
        slot.current.send_replace(None);
        // Reconnect the process's network if it was partitioned. Otherwise the dependencies would
        // never see the connections close.
        if let Err(reason) = placement.heal().await {
            let reason = reason.to_string();
            coordinator.history().append(Event::HarnessError { reason });
        }
        coordinator.outages().detach(&current.incarnation);
        // A dependency that is down cannot close its connections until it recovers.
        coordinator.outages().wait_until_all_usable().await;
        if tokio::time::timeout(DRAIN_TIMEOUT, wiring.drain())
            .await
            .is_err()
        {
            coordinator.history().append(Event::HarnessError {
                reason: format!(
                    "the connections of {} were still open {DRAIN_TIMEOUT:?} after it exited",
                    current.incarnation
                ),
            });
        }
        let caller = Caller::Process(current.incarnation.clone());
        for (name, provided) in &self.0.dependencies.provided {
            if let Err(error) = provided.lease.on_exit(&caller, !self.0.real_time).await {
                let reason = format!("cannot remove {caller} from `{name}`: {error}");
                coordinator.history().append(Event::HarnessError { reason });
            }
        }
        // The list is complete only now. A reply that arrives after the exit can still deliver or
        // delete a message.
        let orphans = coordinator.processes().record_drained(&current.incarnation);
        self.expire_all(orphans).await;
        outcome
    }

    /// Ends the visibility timeouts of deliveries that no process owns. With `--real-time`, does
    /// nothing, so that the timeouts expire normally.
    async fn expire_all(&self, orphans: Vec<Delivery>) {
        if let Some(kept) = &mut *locked(&self.0.kept_leases) {
            return kept.extend(orphans);
        }
        if !self.0.real_time && !self.0.is_between_tests.load(Ordering::Relaxed) {
            let are_orphans = true;
            self.force_visible(orphans, are_orphans).await;
        }
    }

    /// Ends the visibility timeouts of deliveries and returns how many became visible.
    async fn force_visible(&self, deliveries: Vec<Delivery>, are_orphans: bool) -> usize {
        // A dead consumer's lock ends with its connection, but a live one keeps its lock.
        let lock_wait = if are_orphans {
            DRAIN_TIMEOUT
        } else {
            Duration::ZERO
        };
        let started = tokio::time::Instant::now();
        let mut visible = 0;
        for orphan in deliveries {
            self.0
                .coordinator
                .outages()
                .wait_until_usable(&orphan.dependency)
                .await;
            let Delivery {
                dependency,
                queue,
                receipt,
                message_id,
                message,
                owner,
                ..
            } = orphan;
            let allowed = self.0.dependencies.max_visibility_timeout(
                self.0.coordinator.manifest(),
                &dependency,
                &queue,
            );
            let expiry = loop {
                let expiry = self
                    .0
                    .dependencies
                    .expire(&dependency, &queue, &receipt, are_orphans)
                    .await;
                if !matches!(expiry, Ok(Expiry::Locked)) || started.elapsed() >= lock_wait {
                    break expiry;
                }
            };
            match expiry {
                // The harness cannot make this message visible. The system under test must recover
                // it.
                Ok(Expiry::Unchanged | Expiry::Locked) => {}
                Ok(Expiry::Lost(call)) => {
                    self.0.coordinator.history().append(Event::Deleted {
                        call,
                        caller: Caller::Process(owner),
                        receipt: receipt.into(),
                        message_id: Some(message_id.into()),
                        message,
                        kept: None,
                    });
                }
                Ok(Expiry::Visible) => {
                    visible += 1;
                    self.0.coordinator.history().append(Event::Expired {
                        receipt: receipt.into(),
                        message_id: message_id.into(),
                        message,
                        owner,
                        allowed,
                    });
                }
                Err(reason) => {
                    self.0.coordinator.history().append(Event::HarnessError {
                        reason: format!(
                            "cannot requeue a message held by {owner}: \
                            {reason}"
                        ),
                    });
                }
            }
        }
        visible
    }
}

fn signal_name(number: i32) -> String {
    Signal::try_from(number)
        .map_or_else(|_| format!("signal {number}"), |signal| signal.to_string())
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// How long an exited process's connections may take to close.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of consecutive failed starts that counts as a crash loop. A start fails if the
/// process exits on its own, either before it is ready or before its first call.
const MAX_FAILED_STARTS: u32 = 5;

/// The number of output lines that are reported after an unexpected exit.
const OUTPUT_TAIL_LINES: usize = 10;

/// Describes the ports that a process listens on, if none is the assigned one. `fixed` has those
/// that it has asked for, which differ from the ones that it got.
fn wrong_listen_address(running: &Running, fixed: &[u16]) -> Option<String> {
    let assigned = running.current.direct_address?;
    let found = sockets::listening(running.current.child.pid());
    if found.is_empty()
        || found
            .iter()
            .any(|address| address.port() == assigned.port())
    {
        return None;
    }
    let port = fixed
        .first()
        .copied()
        .or(found.first().map(SocketAddr::port))?;
    Some(format!(
        "a listener on port {port} instead; set `listens: {port}`, or pass it `${{port}}`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_step_keeps_a_busy_process_from_its_whole_extension() {
        let seconds = Duration::from_secs;
        assert_eq!(max_ready_wait(seconds(60), None), seconds(240));
        assert_eq!(max_ready_wait(seconds(60), Some(seconds(30))), seconds(60));
        assert_eq!(max_ready_wait(seconds(15), Some(seconds(30))), seconds(27));
    }
}
