//! Sends signals to the process that made a call, and guarantees that a triggered kill completes.
//!
//! All proxies of a process share a *gate*. Once the gate is closed, they forward nothing. When a
//! kill triggers, the harness closes the gate and records the trigger under one lock, so no more
//! bytes from the process get through. The process would then hang forever unless it is killed.
//! [`PendingKill`] therefore sends the signal even if its task is canceled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{FaultId, Incarnation};
use rehearsal_proxy::intercept::Call;

use super::fault_log::FaultLog;
use super::shared::{Shared, State};
use crate::rehearsal::tracking::lifecycles::Lifecycle;

/// Sends signals on behalf of faults.
#[derive(Clone)]
pub(crate) struct Signals {
    shared: Arc<Shared>,
    log: FaultLog,
}

impl Signals {
    pub(super) fn new(shared: Arc<Shared>, log: FaultLog) -> Self {
        Self { shared, log }
    }

    /// Sends all requested signals, SIGKILL last. Returns the fault that requested the kill.
    pub(super) async fn signal_all(
        &self,
        call: &Call,
        mut signals: BTreeMap<Signal, Vec<FaultId>>,
        pending_kills: Vec<PendingKill>,
    ) -> Option<FaultId> {
        let kills = signals.remove(&Signal::SIGKILL);
        let stops = signals.remove(&Signal::SIGSTOP);
        for (signal, faults) in signals {
            self.send_signal(call, faults, signal).await;
        }
        if let Some(faults) = stops {
            self.send_signal(call, faults, Signal::SIGSTOP).await;
            if kills.is_none() {
                self.wait_while_suspended(call).await;
            }
        }
        let kills = kills?;
        let killer = kills.first().copied();
        pending_kills.into_iter().for_each(PendingKill::disarm);
        self.send_signal(call, kills, Signal::SIGKILL).await;
        killer
    }

    /// Sends a signal on behalf of faults and waits until its effect is observed.
    async fn send_signal(&self, call: &Call, faults: Vec<FaultId>, signal: Signal) {
        let Some(incarnation) = call.caller.incarnation() else {
            let reason = "the call came from the client, not from a process".to_owned();
            return self.log.record_outcome_for_all(faults, &Err(reason));
        };
        // Use a separate task. The proxy drops this future when the client disconnects, and the
        // kill must continue.
        let _ = tokio::spawn(self.signal_and_record(incarnation, faults, signal)).await;
    }

    /// Waits until a suspended caller resumes or exits.
    async fn wait_while_suspended(&self, call: &Call) {
        let Some(incarnation) = call.caller.incarnation() else {
            return;
        };
        self.shared
            .wait_until(|| {
                let lifecycle = self.shared.state().lifecycles.get(incarnation);
                (lifecycle != Some(Lifecycle::Suspended)).then_some(())
            })
            .await;
    }

    /// Suspends the caller, and resumes it after the longest of the pauses.
    pub(super) async fn pause(&self, call: &Call, pauses: &[(FaultId, Duration)]) {
        let Some(longest) = pauses.iter().map(|(_, pause)| *pause).max() else {
            return;
        };
        let faults = pauses.iter().map(|(fault, _)| *fault).collect();
        self.send_signal(call, faults, Signal::SIGSTOP).await;
        let (Some(injector), Some(incarnation)) =
            (self.shared.injector(), call.caller.incarnation().cloned())
        else {
            return;
        };
        // Use a separate task, so that the caller resumes even if the call is dropped.
        let resume = tokio::spawn(async move {
            tokio::time::sleep(longest).await;
            injector.signal(incarnation, Signal::SIGCONT, None).await
        });
        let _ = resume.await;
        self.wait_while_suspended(call).await;
    }

    /// Sends a signal and records the result.
    fn signal_and_record(
        &self,
        incarnation: &Incarnation,
        faults: Vec<FaultId>,
        signal: Signal,
    ) -> impl Future<Output = ()> + Send + use<> {
        let sending = self
            .shared
            .injector()
            .map(|injector| injector.signal(incarnation.clone(), signal, faults.first().copied()));
        let log = self.log.clone();
        async move {
            // The injector is gone once the rehearsal has ended.
            let Some(sending) = sending else { return };
            let result = sending.await;
            log.record_outcome_for_all(faults, &result);
        }
    }

    /// Closes the gate of a process that a fault will kill. Call this while holding the state lock,
    /// and before recording the trigger.
    pub(super) fn prepare_kill(
        &self,
        state: &mut State,
        caller: &Incarnation,
        fault: FaultId,
    ) -> PendingKill {
        state.lifecycles.close_gate(caller);
        PendingKill {
            signals: self.clone(),
            caller: caller.clone(),
            fault: Some(fault),
        }
    }
}

/// A kill that has been triggered but not sent. Dropping it sends the signal.
pub(super) struct PendingKill {
    signals: Signals,
    caller: Incarnation,
    fault: Option<FaultId>,
}

impl PendingKill {
    /// Consumes the guard without sending the signal. The caller must send it instead.
    fn disarm(mut self) {
        self.fault = None;
    }
}

impl Drop for PendingKill {
    fn drop(&mut self) {
        // The runtime is only missing during shutdown, when there is nothing left to kill.
        if let Some(fault) = self.fault.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let task = self
                .signals
                .signal_and_record(&self.caller, vec![fault], Signal::SIGKILL);
            runtime.spawn(task);
        }
    }
}
