//! Sends signals to the process that made a call, and guarantees that a triggered kill completes.
//!
//! All proxies of a process share a *gate*. Once the gate is closed, those proxies forward nothing.
//! When a fault triggers a kill, the harness closes the gate and records the trigger while holding
//! one lock. As a result, no bytes from the process are forwarded after the trigger.
//!
//! A process whose gate is closed would hang forever if it were not killed. [`PendingKill`]
//! therefore sends SIGKILL even if the task that was handling the call is canceled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::Signal;
use rehearsal_core::ids::{FaultId, Incarnation};
use rehearsal_proxy::intercept::Call;

use super::fault_log::FaultLog;
use super::shared::{Shared, State};
use crate::rehearsal::tracking::lifecycles::Lifecycle;

/// Sends the signals that faults request.
#[derive(Clone)]
pub(crate) struct Signals {
    shared: Arc<Shared>,
    log: FaultLog,
}

impl Signals {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
        }
    }

    /// Sends all requested signals, with SIGKILL last. Returns the first fault that requested
    /// SIGKILL, if any.
    pub(super) async fn signal_all(
        &self,
        call: &Call,
        mut signals: BTreeMap<Signal, Vec<FaultId>>,
        pending_kills: Vec<PendingKill>,
    ) -> Option<FaultId> {
        let kills = signals.remove(&Signal::SIGKILL);
        // SIGSTOP is held back too, because a suspended process cannot handle the other signals.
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
        // The guards stay armed during the waits above, which can be canceled. `send_signal` spawns
        // its task before it first waits, so the kill cannot get lost from here on.
        pending_kills.into_iter().for_each(PendingKill::disarm);
        self.send_signal(call, kills, Signal::SIGKILL).await;
        killer
    }

    /// Sends `signal` to the process that made `call`, and waits until its effect is observed.
    /// Records the outcome for each of `faults`.
    async fn send_signal(&self, call: &Call, faults: Vec<FaultId>, signal: Signal) {
        let Some(incarnation) = call.caller.incarnation() else {
            let reason = "the call came from the client, not from a process".to_owned();
            return self.log.record_outcome_for_all(faults, &Err(reason));
        };
        // Use a separate task, because the proxy drops this future when the process disconnects.
        // The outcome of the signal must still be recorded.
        let _ = tokio::spawn(self.signal_and_record(incarnation, faults, signal)).await;
    }

    /// If the process that made `call` is suspended, waits until it resumes or exits.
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

    /// Suspends the process that made `call`, and resumes it after the longest of `pauses`.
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
        // Use a separate task, so that the process is resumed even if this future is dropped.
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

    /// Closes the gate of a process that a fault will kill. Call this method while holding the
    /// state lock, and before recording the trigger.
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

/// A guard for a kill that has been triggered but not carried out. Dropping the guard sends
/// SIGKILL.
pub(super) struct PendingKill {
    signals: Signals,
    caller: Incarnation,
    fault: Option<FaultId>,
}

impl PendingKill {
    /// Consumes the guard without sending SIGKILL. The code that calls this method must send the
    /// signal itself.
    fn disarm(mut self) {
        self.fault = None;
    }
}

impl Drop for PendingKill {
    fn drop(&mut self) {
        // The Tokio runtime is unavailable only during shutdown, when there is nothing left to
        // kill.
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
