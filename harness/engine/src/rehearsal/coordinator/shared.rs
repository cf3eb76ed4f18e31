//! The state that the coordinator's components share, and the one lock that guards it.
//!
//! A single lock is used because some decisions involve several components. For example, to trigger
//! a kill, the harness updates the fault's counter, blocks the process's traffic and records the
//! trigger. No other call may be handled between these steps.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use futures::future::BoxFuture;
use nix::sys::signal::Signal;
use rehearsal_checker::history::{Event, Handling, History};
use rehearsal_checker::model::{Delivery, FaultCounts};
use rehearsal_clock::Time;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{CallId, Caller, DependencyName, FaultId, Incarnation, MessageName};
use rehearsal_manifest::Manifest;
use rehearsal_process::Child;
use rehearsal_proxy::intercept::{Call, ListenerControl};

use super::payloads::Payloads;
use crate::fault::armed::{ArmedFault, Faults};
use crate::rehearsal::correlation::{Correlator, LateHit};
use crate::rehearsal::tracking::QueueNames;
use crate::rehearsal::tracking::activity::Activity;
use crate::rehearsal::tracking::connections::Connections;
use crate::rehearsal::tracking::consumers::Consumers;
use crate::rehearsal::tracking::interventions::Interventions;
use crate::rehearsal::tracking::journal::Journal;
use crate::rehearsal::tracking::lifecycles::{Lifecycle, Lifecycles};
use crate::rehearsal::tracking::terminal_stages::TerminalStages;
use crate::rehearsal::tracking::work::WorkTracker;

/// Sends signals to processes and requeues messages when the coordinator asks for it.
pub(crate) trait Injector: Send + Sync {
    /// Sends a signal and returns a description of the observed result. For SIGKILL, the future
    /// completes only after the process has exited.
    fn signal(
        &self,
        incarnation: Incarnation,
        signal: Signal,
        fault: Option<FaultId>,
    ) -> BoxFuture<'static, Result<String, String>>;

    /// Returns a handle to an incarnation's process, or `None` if that process is not running.
    fn process(&self, incarnation: Incarnation) -> BoxFuture<'static, Option<Child>>;

    /// Immediately ends the visibility timeouts of deliveries that no process owns.
    fn expire(&self, orphans: Vec<Delivery>) -> BoxFuture<'static, ()>;

    /// Prepares the server of a dependency for a crash that follows at once.
    fn prepare_crash(&self, _: DependencyName) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Waits until the restarted server of a dependency answers requests.
    fn wait_until_answering(&self, _: DependencyName) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns whether a statement waits for a lock in any database that can be asked.
    fn has_lock_waits(&self) -> BoxFuture<'static, bool> {
        Box::pin(async { false })
    }

    /// Ends the visibility timeouts of deliveries that a consumer still owns. This happens even if
    /// the user passed `--real-time`. Returns the number of queue messages that became visible.
    fn force_visible(&self, deliveries: Vec<Delivery>) -> BoxFuture<'static, usize>;
}

/// The mutable state behind the coordinator's lock.
pub(super) struct State {
    /// What the history shows so far. Appending an event to the history updates it.
    pub(super) journal: Journal,
    pub(super) correlator: Correlator,
    pub(super) faults: Faults,
    pub(super) interventions: Interventions,
    pub(super) connections: Connections,
    pub(super) lifecycles: Lifecycles,
    pub(super) activity: Activity,
    pub(super) work: WorkTracker,
    pub(super) consumers: Consumers,
    pub(super) terminal_stages: TerminalStages,
    /// The bodies that a scenario has written itself and put on a queue.
    pub(super) put_bodies: Vec<(MessageName, String)>,
}

impl State {
    /// Forgets a process that has exited.
    pub(super) fn forget(&mut self, incarnation: &Incarnation) {
        self.lifecycles.remove(incarnation);
        self.activity.forget(incarnation);
    }

    /// Assigns messages to the events that were waiting for a newly learned ID.
    pub(super) fn resolve(&mut self) -> Vec<LateHit> {
        self.correlator.resolve(
            &mut self.terminal_stages,
            &mut self.activity,
            &mut self.faults,
        )
    }

    /// Tells each proxy listener whether to refuse connections. Returns each listener with that
    /// setting.
    pub(super) fn update_listeners(&self) -> Vec<(ListenerControl, bool)> {
        self.connections.set_refusals(&self.faults)
    }

    /// Returns all faults except outages and partitions, and how often each was triggered and
    /// confirmed.
    pub(super) fn per_hit_faults(&self) -> impl Iterator<Item = (&ArmedFault, FaultCounts)> {
        let faults = self.faults.per_hit();
        faults.map(|armed| (armed, self.journal.fault_counts(armed.id)))
    }

    /// Returns the non-optional faults that were never triggered.
    pub(super) fn untriggered_faults(&self) -> impl Iterator<Item = &ArmedFault> {
        self.per_hit_faults()
            .filter(|(armed, progress)| progress.triggered == 0 && !armed.fault.optional)
            .map(|(armed, _)| armed)
    }
}

/// The manifest, the history and the locked state of one rehearsal.
pub(super) struct Shared {
    manifest: Arc<Manifest>,
    history: Arc<History>,
    queues: Arc<QueueNames>,
    /// The injector. This reference is weak to avoid a cycle, because the injector holds the
    /// coordinator.
    injector: OnceLock<Weak<dyn Injector>>,
    state: Mutex<State>,
    payloads: Payloads,
    time: Time,
    /// Whether a poll may have told its process how often a message was delivered.
    pub(super) has_shown_count: std::sync::atomic::AtomicBool,
    /// This is held while listeners are switched between accepting and refusing.
    pub(super) switching: tokio::sync::Mutex<()>,
}

impl Shared {
    pub(super) fn new(
        manifest: Arc<Manifest>,
        history: Arc<History>,
        queues: QueueNames,
        time: Time,
    ) -> Self {
        let queues = Arc::new(queues);
        let journal = Journal::new(Arc::clone(&manifest), Arc::clone(&history));
        let state = Mutex::new(State {
            correlator: Correlator::new(Arc::clone(&manifest), journal.clone()),
            faults: Faults::default(),
            interventions: Interventions::default(),
            connections: Connections::default(),
            lifecycles: Lifecycles::default(),
            work: WorkTracker::default(),
            activity: Activity::new(Arc::clone(&manifest), Arc::clone(&queues)),
            consumers: Consumers::new(Arc::clone(&manifest), Arc::clone(&queues)),
            terminal_stages: TerminalStages::new(Arc::clone(&manifest), journal.clone()),
            put_bodies: Vec::new(),
            journal,
        });
        Self {
            manifest,
            history,
            queues,
            injector: OnceLock::new(),
            state,
            payloads: Payloads::default(),
            time,
            has_shown_count: false.into(),
            switching: tokio::sync::Mutex::default(),
        }
    }

    /// Forgets the messages and faults, and follows the history that has just started over. What is known
    /// about the processes and their connections stays.
    pub(super) fn start_over(&self) {
        let manifest = || Arc::clone(&self.manifest);
        let journal = Journal::new(manifest(), Arc::clone(&self.history));
        let mut state = self.state();
        state.correlator = Correlator::new(manifest(), journal.clone());
        state.terminal_stages = TerminalStages::new(manifest(), journal.clone());
        state.journal = journal;
        state.faults = Faults::default();
        state.interventions = Interventions::default();
        state.work = WorkTracker::default();
        state.activity.start_over();
    }

    pub(super) fn payloads(&self) -> &Payloads {
        &self.payloads
    }

    pub(super) fn time(&self) -> &Time {
        &self.time
    }

    pub(super) fn queues(&self) -> &QueueNames {
        &self.queues
    }

    pub(super) fn set_injector(&self, injector: &Arc<dyn Injector>) {
        let set = self.injector.set(Arc::downgrade(injector));
        assert!(set.is_ok(), "the injector is set only once");
    }

    /// Returns the injector, or `None` once the rehearsal has been dropped.
    pub(super) fn injector(&self) -> Option<Arc<dyn Injector>> {
        self.injector.get()?.upgrade()
    }

    /// Like [`Self::record_ambiguous`], but does nothing if the same reason was already recorded.
    pub(super) fn record_ambiguous_once(&self, reason: &str) {
        self.state().journal.record_ambiguous_once(reason);
    }

    pub(super) fn history(&self) -> &Arc<History> {
        &self.history
    }

    pub(super) fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until `f` returns `Some`. Calls `f` again after each new history entry.
    pub(super) async fn wait_until<T>(&self, mut f: impl FnMut() -> Option<T>) -> T {
        let mut last = self.history.watch();
        loop {
            // This comes before `f`, so that a change during `f` is not missed.
            last.mark_unchanged();
            if let Some(found) = f() {
                return found;
            }
            // `changed` fails only if the channel's sender is dropped, and the history keeps the
            // sender alive.
            let _ = last.changed().await;
        }
    }

    /// Records that the harness saw something that it cannot interpret without guessing. The
    /// verdict then becomes `error`.
    pub(super) fn record_ambiguous(&self, reason: String) {
        self.history.append(Event::Ambiguous { reason });
    }

    pub(super) fn is_exiting(&self, caller: &Caller) -> bool {
        let Some(incarnation) = caller.incarnation() else {
            return false;
        };
        !matches!(
            self.state().lifecycles.get(incarnation),
            Some(Lifecycle::Running | Lifecycle::Suspended)
        )
    }

    /// Records what a fault did to a call or its reply.
    pub(super) fn record_injection(
        &self,
        call: &Call,
        side: Side,
        handling: Handling,
        description: &str,
        fault: Option<FaultId>,
    ) {
        self.history.append(Event::Injected {
            call: call.id,
            side,
            description: description.to_owned(),
            handling,
            fault,
        });
    }
}

/// Marks a call as held by the harness until the guard is dropped. The system is not idle while a
/// call is held.
pub(super) struct HeldGuard<'a> {
    shared: &'a Shared,
    call: CallId,
}

impl<'a> HeldGuard<'a> {
    pub(super) fn new(shared: &'a Shared, call: &Call, side: Side) -> Self {
        let description = format!(
            "{} by {} ({side:?})",
            call.request.inner().describe(),
            call.caller
        );

        shared.state().interventions.mark_held(call, description);
        Self {
            shared,
            call: call.id,
        }
    }
}

impl Drop for HeldGuard<'_> {
    fn drop(&mut self) {
        self.shared.state().interventions.unmark_held(self.call);
        // The end of a hold adds no history entry, so the waiting tasks would not notice it.
        self.shared.history.wake_watchers();
    }
}
