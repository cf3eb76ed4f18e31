//! Tracks each process from its registration until its last connection closes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{DeathCause, Event};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{Author, DependencyName, Incarnation, MessageName, RoleName};
use rehearsal_proxy::call::IdCandidate;
use rehearsal_proxy::tap::Gate;

use super::shared::Shared;
use crate::rehearsal::correlation::deferred::About;
use crate::rehearsal::plan::ExpectedDeath;
use crate::rehearsal::tracking::lifecycles::Lifecycle;

/// Records the lifecycle events of processes.
#[derive(Clone)]
pub(crate) struct ProcessTracker {
    shared: Arc<Shared>,
}

impl ProcessTracker {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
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

    /// Waits for a process that may be exiting. Returns false if it keeps running.
    pub(super) async fn has_died(self, author: Author) -> bool {
        let Some(incarnation) = author.incarnation() else {
            return false;
        };
        loop {
            let reaped = self
                .shared
                .until(|| (!self.is_registered(incarnation)).then_some(()));
            if tokio::time::timeout(REAPING, reaped).await.is_ok() {
                return true;
            }
            if self.shared.state().lifecycles.has_open_gate(incarnation) {
                return false;
            }
        }
    }

    /// Forgets a process that could not be started.
    pub(crate) fn unregister(&self, incarnation: &Incarnation) {
        self.shared.state().forget(incarnation);
    }

    pub(crate) fn ready(&self, incarnation: &Incarnation) {
        self.shared.history().append(Event::Ready {
            incarnation: incarnation.clone(),
        });
    }

    /// Waits until a process has made the call that shows it is ready.
    pub(crate) async fn first_call(&self, incarnation: &Incarnation) {
        self.shared
            .until(|| {
                self.shared
                    .state()
                    .activity
                    .has_shown_readiness(incarnation)
                    .then_some(())
            })
            .await;
    }

    pub(crate) fn started(&self, incarnation: &Incarnation, pid: i32) {
        tracing::debug!(process = %incarnation, pid, "process started");
        self.shared.history().append(Event::Started {
            incarnation: incarnation.clone(),
            pid,
        });
    }

    pub(crate) fn set_lifecycle(&self, incarnation: &Incarnation, life: Lifecycle) {
        self.shared.state().lifecycles.set(incarnation, life);
        self.shared.history().nudge();
    }

    /// Returns whether a process has made any call.
    pub(crate) fn has_called(&self, incarnation: &Incarnation) -> bool {
        self.shared
            .history()
            .tally(|tally| tally.has_called(incarnation))
    }

    /// Records that a process is expected to exit on its own.
    pub(crate) fn expect_death(&self, death: ExpectedDeath) {
        self.shared.history().append(Event::DeathExpected {
            role: death.role,
            instance: death.instance,
        });
    }

    /// Returns whether the scenario expects a process to exit on its own.
    pub(crate) fn is_expected_to_die(&self, incarnation: &Incarnation) -> bool {
        self.shared
            .state()
            .journal
            .read(|model| model.is_expected_to_die(incarnation))
    }

    /// Records that a process is suspended permanently. Returns its in-flight deliveries.
    pub(crate) fn leave_standing(&self, incarnation: &Incarnation) -> Vec<Delivery> {
        let state = self.shared.state();
        let orphans = state.journal.hand(Some(incarnation));
        self.shared.history().append(Event::LeftStanding {
            incarnation: incarnation.clone(),
        });
        orphans
    }

    /// Returns whether all live processes of a role are suspended permanently.
    pub(crate) fn is_all_left_standing(&self, role: &RoleName) -> bool {
        let state = self.shared.state();
        let mut of_role = state
            .lifecycles
            .incarnations()
            .filter(|one| one.role == *role)
            .peekable();
        of_role.peek().is_some() && of_role.all(|one| state.journal.is_left_standing(one))
    }

    /// Returns whether a process is suspended permanently.
    pub(crate) fn is_left_standing(&self, incarnation: &Incarnation) -> bool {
        self.shared.state().journal.is_left_standing(incarnation)
    }

    /// Records that a process was reaped, and returns the cause of its exit.
    pub(crate) fn exited(
        &self,
        incarnation: &Incarnation,
        code: Option<i32>,
        signal: Option<String>,
        wanted: Option<DeathCause>,
    ) -> DeathCause {
        let mut state = self.shared.state();
        let (cause, in_hand, unnamed) = {
            state.forget(incarnation);
            let hand = state.journal.hand(Some(incarnation));
            let unnamed: Vec<String> = hand
                .iter()
                .filter(|delivery| delivery.message.is_none())
                .map(|delivery| delivery.message_id.clone())
                .collect();
            let unsettled: BTreeSet<MessageName> = hand
                .into_iter()
                .filter_map(|delivery| delivery.message)
                .collect();
            let announced = state.journal.read(|model| {
                let kills = |message| model.kills(message, &incarnation.role);
                unsettled.iter().any(kills) || model.is_expected_to_die(incarnation)
            });
            let by_itself = if announced {
                DeathCause::Announced
            } else {
                DeathCause::Unexpected
            };
            (wanted.unwrap_or(by_itself), unsettled, unnamed)
        };
        tracing::debug!(process = %incarnation, ?code, ?signal, ?cause, "process exited");
        let entry = self.shared.history().append(Event::Exited {
            incarnation: incarnation.clone(),
            code,
            signal,
            cause,
            in_hand: in_hand.into_iter().collect(),
        });
        for copy in unnamed {
            state
                .correlator
                .defer_entry(entry, &[IdCandidate::Exact(copy)], About::Entry);
        }
        cause
    }

    /// Records that all connections of an exited process have closed. Returns its in-flight
    /// deliveries.
    pub(crate) fn drained(&self, incarnation: &Incarnation) -> Vec<Delivery> {
        let state = self.shared.state();
        let orphans = state.journal.hand(Some(incarnation));
        self.shared.history().append(Event::Drained {
            incarnation: incarnation.clone(),
        });
        orphans
    }

    /// Returns the local ports of the proxies' connections to a dependency.
    pub(crate) fn tap_ports(&self, dependency: &DependencyName) -> BTreeSet<u16> {
        self.shared.state().connections.proxy_ports(dependency)
    }

    /// Describes the first time that the consumers stopped.
    pub(crate) fn stop(&self) -> Option<String> {
        self.shared
            .state()
            .journal
            .read(|model| model.stop().map(str::to_owned))
    }
}

/// How long a process may take to be reaped after its connections close.
const REAPING: Duration = Duration::from_secs(1);
