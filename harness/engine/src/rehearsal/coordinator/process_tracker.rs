//! Tracks each process from its registration until its last connection closes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Event, ExitCause};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{Caller, DependencyName, Incarnation, MessageName, RoleName};
use rehearsal_proxy::call::IdCandidate;
use rehearsal_proxy::intercept::Gate;

use super::shared::Shared;
use crate::rehearsal::correlation::deferred::RecordKind;
use crate::rehearsal::plan::ExpectedExit;
use crate::rehearsal::tracking::lifecycles::Lifecycle;

/// Records the lifecycle events of processes.
#[derive(Clone)]
pub(crate) struct ProcessTracker {
    shared: Arc<Shared>,
}

impl ProcessTracker {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
        }
    }

    /// Registers a process that is about to start. Calls from unregistered processes are dropped.
    pub(crate) fn register(&self, incarnation: &Incarnation, gate: &Arc<Gate>) {
        self.shared
            .state()
            .lifecycles
            .insert(incarnation.clone(), Arc::clone(gate));
    }

    /// Returns whether a process was registered and has not exited.
    pub(crate) fn is_registered(&self, incarnation: &Incarnation) -> bool {
        self.shared.state().lifecycles.contains(incarnation)
    }

    /// Checks whether `caller` has exited, and waits briefly in case it is still exiting. Returns
    /// false if the process keeps running.
    pub(super) async fn wait_for_exit(self, caller: Caller) -> bool {
        let Some(incarnation) = caller.incarnation() else {
            return false;
        };
        loop {
            let reaped = self
                .shared
                .wait_until(|| (!self.is_registered(incarnation)).then_some(()));
            if tokio::time::timeout(REAP_TIMEOUT, reaped).await.is_ok() {
                return true;
            }
            // A closed gate means that the exit is certain, so the wait then continues.
            if self.shared.state().lifecycles.has_open_gate(incarnation) {
                return false;
            }
        }
    }

    /// Forgets a process that could not be started.
    pub(crate) fn unregister(&self, incarnation: &Incarnation) {
        self.shared.state().forget(incarnation);
    }

    pub(crate) fn record_ready(&self, incarnation: &Incarnation) {
        self.shared.history().append(Event::Ready {
            incarnation: incarnation.clone(),
        });
    }

    /// Waits until a process has made the call that the manifest defines as its sign of readiness.
    pub(crate) async fn wait_for_ready_call(&self, incarnation: &Incarnation) {
        self.shared
            .wait_until(|| {
                self.shared
                    .state()
                    .activity
                    .has_shown_readiness(incarnation)
                    .then_some(())
            })
            .await;
    }

    /// Waits until a consumer has subscribed to a channel, and has then not polled for a while. Such
    /// a process polls only when it is notified.
    pub(crate) async fn wait_as_subscriber(&self, incarnation: &Incarnation) {
        let has_subscribed = || {
            self.shared
                .state()
                .activity
                .has_subscribed(incarnation)
                .then_some(())
        };
        self.shared.wait_until(has_subscribed).await;
        tokio::time::sleep(SUBSCRIBER_READY_AFTER).await;
        self.shared
            .state()
            .activity
            .record_waits_for_notice(incarnation);
    }

    pub(crate) fn record_started(&self, incarnation: &Incarnation, pid: i32) {
        tracing::debug!(process = %incarnation, pid, "process started");
        self.shared.history().append(Event::Started {
            incarnation: incarnation.clone(),
            pid,
        });
    }

    pub(crate) fn set_lifecycle(&self, incarnation: &Incarnation, lifecycle: Lifecycle) {
        self.shared.state().lifecycles.set(incarnation, lifecycle);
        self.shared.history().wake_watchers();
    }

    /// Returns whether a process has made any call.
    pub(crate) fn has_called(&self, incarnation: &Incarnation) -> bool {
        self.shared
            .history()
            .tally(|tally| tally.has_called(incarnation))
    }

    /// Records that a process is expected to exit on its own.
    pub(crate) fn expect_exit(&self, exit: ExpectedExit) {
        self.shared.history().append(Event::ExitExpected {
            role: exit.role,
            instance: exit.instance,
        });
    }

    /// Returns whether the scenario expects a process to exit on its own.
    pub(crate) fn is_exit_expected(&self, incarnation: &Incarnation) -> bool {
        self.shared
            .state()
            .journal
            .read(|model| model.is_expected_to_exit(incarnation))
    }

    /// Records that a process is suspended permanently. Returns its in-flight deliveries.
    pub(crate) fn record_left_suspended(&self, incarnation: &Incarnation) -> Vec<Delivery> {
        let state = self.shared.state();
        let orphans = state.journal.in_flight(Some(incarnation));
        self.shared.history().append(Event::LeftSuspended {
            incarnation: incarnation.clone(),
        });
        orphans
    }

    /// Returns whether the role has at least one live process, and all its live processes are
    /// suspended permanently.
    pub(crate) fn are_all_left_suspended(&self, role: &RoleName) -> bool {
        let state = self.shared.state();
        let mut incarnations = state
            .lifecycles
            .incarnations()
            .filter(|incarnation| incarnation.role == *role)
            .peekable();
        incarnations.peek().is_some()
            && incarnations.all(|incarnation| state.journal.is_left_suspended(incarnation))
    }

    /// Returns whether a process is suspended permanently.
    pub(crate) fn is_left_suspended(&self, incarnation: &Incarnation) -> bool {
        self.shared.state().journal.is_left_suspended(incarnation)
    }

    /// Records that a process has exited, and returns the cause of the exit.
    ///
    /// `requested_cause` takes precedence. Without it, the exit is expected only if the scenario
    /// allows it, or if the process held a message that is meant to crash its role.
    pub(crate) fn record_exited(
        &self,
        incarnation: &Incarnation,
        code: Option<i32>,
        signal: Option<String>,
        requested_cause: Option<ExitCause>,
    ) -> ExitCause {
        let mut state = self.shared.state();
        let (cause, in_flight, uncorrelated) = {
            state.forget(incarnation);
            let deliveries = state.journal.in_flight(Some(incarnation));
            let uncorrelated: Vec<String> = deliveries
                .iter()
                .filter(|delivery| delivery.message.is_none())
                .map(|delivery| delivery.message_id.clone())
                .collect();
            let unsettled: BTreeSet<MessageName> = deliveries
                .into_iter()
                .filter_map(|delivery| delivery.message)
                .collect();
            let is_expected = state.journal.read(|model| {
                let kills = |message| model.kills(message, &incarnation.role);
                unsettled.iter().any(kills) || model.is_expected_to_exit(incarnation)
            });
            let inferred_cause = if is_expected {
                ExitCause::Expected
            } else {
                ExitCause::Unexpected
            };
            (
                requested_cause.unwrap_or(inferred_cause),
                unsettled,
                uncorrelated,
            )
        };
        tracing::debug!(process = %incarnation, ?code, ?signal, ?cause, "process exited");
        let entry = self.shared.history().append(Event::Exited {
            incarnation: incarnation.clone(),
            code,
            signal,
            cause,
            in_flight: in_flight.into_iter().collect(),
        });
        // These deliveries have no known message yet, so the entry waits for their IDs.
        for message_id in uncorrelated {
            state.correlator.defer_entry(
                entry,
                &[IdCandidate::Exact(message_id)],
                RecordKind::Entry,
            );
        }
        cause
    }

    /// Records that all connections of an exited process have closed. Returns the deliveries that
    /// the process still had in flight.
    pub(crate) fn record_drained(&self, incarnation: &Incarnation) -> Vec<Delivery> {
        let state = self.shared.state();
        let orphans = state.journal.in_flight(Some(incarnation));
        self.shared.history().append(Event::Drained {
            incarnation: incarnation.clone(),
        });
        orphans
    }

    /// Returns the local ports of the proxies' connections to a dependency.
    pub(crate) fn proxy_ports(&self, dependency: &DependencyName) -> BTreeSet<u16> {
        self.shared.state().connections.proxy_ports(dependency)
    }

    /// Returns a role that keeps crashing in the middle of its work, although no fault has triggered.
    pub(crate) fn crash_loop(&self) -> Option<RoleName> {
        let state = self.shared.state();
        let is_triggered = |id| state.journal.fault_counts(id).triggered > 0;
        if state.faults.all().any(|armed| is_triggered(armed.id)) {
            return None;
        }
        let mut crashed: Vec<Incarnation> =
            (state.journal).deliveries(|all| all.unexpected_exits().cloned().collect());
        drop(state);
        // The supervisor reports a process that exits before its first call.
        crashed.retain(|process| self.has_called(process));
        let mut by_role = crashed.chunk_by(|one, other| one.role == other.role);
        let looping = by_role.find(|crashes| crashes.len() >= CRASHES_OF_A_LOOP)?;
        Some(looping[0].role.clone())
    }

    /// Describes which process was the first to stop consuming messages, and why.
    pub(crate) fn consumer_stop(&self) -> Option<String> {
        self.shared
            .state()
            .journal
            .read(|model| model.stop_reason().map(str::to_owned))
    }
}

/// The first unexpected exit already decides the verdict. After this many, the work is unlikely to
/// finish, so there is no point in waiting for it.
const CRASHES_OF_A_LOOP: usize = 3;

/// Celery and RQ subscribe to a control channel first, and poll up to two seconds later.
const SUBSCRIBER_READY_AFTER: Duration = Duration::from_secs(3);

/// How long to wait for a process to exit after its connections have closed.
const REAP_TIMEOUT: Duration = Duration::from_secs(1);
