//! Applies outages to the servers of dependencies and to the listening sockets of their proxies.

use std::net::SocketAddr;
use std::sync::Arc;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation};
use rehearsal_core::text::plural;
use rehearsal_proxy::dependency::ManagedServer;
use rehearsal_proxy::intercept::ListenerControl;
use tokio::net::TcpStream;

use super::fault_log::FaultLog;
use super::shared::Shared;
use crate::fault::armed::Phase;
use crate::fault::{CallFilter, Effect, Fault};

/// Takes dependencies down and brings them back.
#[derive(Clone)]
pub(crate) struct Outages {
    shared: Arc<Shared>,
    log: FaultLog,
}

impl Outages {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::clone(shared),
            log: FaultLog::new(shared),
        }
    }

    /// Registers a server that only this rehearsal uses.
    pub(crate) fn add_server(&self, name: DependencyName, server: Arc<dyn ManagedServer>) {
        self.shared.state().connections.add_server(name, server);
    }

    /// Registers the listener of the proxy between a process and a dependency. Any active outage is
    /// applied to the listener immediately.
    pub(crate) async fn attach(
        &self,
        incarnation: &Incarnation,
        dependency: &DependencyName,
        address: SocketAddr,
        listener: ListenerControl,
    ) {
        self.shared
            .state()
            .connections
            .add_listener(incarnation, dependency, address, listener);
        self.sync_listeners().await;
        self.probe_refusals().await;
    }

    /// Removes the listeners of a process that has exited.
    pub(crate) fn detach(&self, incarnation: &Incarnation) {
        self.shared
            .state()
            .connections
            .remove_listeners(incarnation);
    }

    /// Applies the immediate effect of an outage when it starts.
    pub(super) async fn start_outage(&self, id: FaultId, fault: &Fault) {
        let Some(calls) = fault.outage() else { return };
        let server = self.shared.state().connections.server(&calls.dependency);
        match (&fault.effect, server) {
            (Effect::Freeze, Some(server)) => self.log.record_outcome(id, server.suspend().await),
            (Effect::Crash, Some(server)) => {
                if let Some(injector) = self.shared.injector() {
                    injector.prepare_crash(calls.dependency.clone()).await;
                }
                self.log.record_outcome(id, server.kill().await);
            }
            (Effect::Freeze | Effect::Crash, None) => {
                let name = &calls.dependency;
                self.log
                    .record_unconfirmed(id, format!("`{name}` has no dedicated server"));
            }
            (Effect::Refuse, _) if fault.scope.is_whole_dependency() => {
                self.probe_refusal(id, calls).await;
            }
            (Effect::Reset, _) if fault.scope.is_whole_dependency() => {
                // Count first, because the reset closes the connections that confirm the fault.
                let open = self.shared.state().connections.count_open(calls);
                let listeners = self.shared.state().connections.listeners_for(calls);
                for (_, listener) in &listeners {
                    listener.reset_connections();
                }
                if open > 0 {
                    self.log
                        .confirm(id, format!("reset {}", plural(open, "connection")));
                }
            }
            _ => {}
        }
    }

    /// Restarts the server that fault `id` killed. The fault ends when the server answers again.
    pub(super) async fn restart(
        self,
        id: FaultId,
        name: DependencyName,
        server: Arc<dyn ManagedServer>,
    ) {
        let mut restarted = server.restart().await;
        let injector = self.shared.injector().filter(|_| restarted.is_ok());
        if let Some(answering) =
            injector.map(|injector| injector.wait_until_answering(name.clone()))
        {
            restarted = answering.await;
        }
        if let Err(reason) = &restarted {
            let reason = format!("cannot restart `{name}`: {reason}");
            self.shared.history().append(Event::HarnessError { reason });
        }
        {
            let mut state = self.shared.state();
            let armed = state.faults.get(id);
            armed.phase = Phase::Ended;
            armed.restart_error = restarted.err();
        }
        self.shared.history().wake_watchers();
    }

    /// Makes each proxy listener refuse or accept connections, as the active outages require.
    pub(super) async fn sync_listeners(&self) {
        // The state changes before the listeners do, so a second caller must wait for the first.
        let _switching = self.shared.switching.lock().await;
        let listeners = self.shared.state().update_listeners();
        for (listener, refuses) in listeners {
            if refuses {
                listener.refuse().await;
            } else {
                listener.accept().await;
            }
        }
    }

    /// Retries [`Self::probe_refusal`] for each unconfirmed outage that should refuse connections.
    async fn probe_refusals(&self) {
        let unconfirmed: Vec<(FaultId, CallFilter)> = {
            let state = self.shared.state();
            let outages = state.faults.outages();
            outages
                .filter(|(armed, _)| {
                    armed.refuses_connections() && state.journal.fault_counts(armed.id).pending > 0
                })
                .map(|(armed, calls)| (armed.id, calls.clone()))
                .collect()
        };
        for (id, calls) in unconfirmed {
            self.probe_refusal(id, &calls).await;
        }
    }

    /// Confirms an outage that refuses connections, just before it ends, if the system had work
    /// while it lasted. The kernel refuses a connection before a proxy can see it, so there is no
    /// direct evidence that a call met the outage.
    pub(super) fn confirm_refusal(&self, id: FaultId) {
        let (dependency, has_deliveries) = {
            let mut state = self.shared.state();
            let has_deliveries = state.journal.deliveries(|all| all.held().next().is_some());
            let armed = state.faults.get(id);
            let Some(calls) = armed.fault.outage().filter(|_| armed.refuses_connections()) else {
                return;
            };
            (calls.dependency.clone(), has_deliveries)
        };
        let processes = self.shared.manifest().processes.values();
        let is_polled = (processes.flat_map(|process| &process.consumes))
            .any(|(consumed, _)| *consumed == dependency);
        let has_worked = || {
            self.shared
                .history()
                .read(|entries| has_worked_during(entries, id))
        };
        // The system had work if a process has a message in flight, if a process consumes from the
        // dependency and so has to poll it, or if the history shows activity during the outage.
        if has_deliveries || is_polled || has_worked() {
            let evidence = format!("`{dependency}` refused connections while the system had work");
            self.log.confirm(id, evidence);
        }
    }

    /// Tries to connect to each affected listener, and records it if the connection is not refused.
    async fn probe_refusal(&self, id: FaultId, calls: &CallFilter) {
        let listeners = self.shared.state().connections.listeners_for(calls);
        self.sync_listeners().await;
        for (address, _) in listeners {
            let connected = TcpStream::connect(address).await;
            let is_active = self.shared.state().faults.get(id).is_active();
            match connected {
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {}
                // The outage may have ended during the probe, which then proves nothing.
                _ if !is_active => {}
                Err(error) => self
                    .log
                    .record_unconfirmed(id, format!("cannot connect to {address}: {error}")),
                Ok(_) => self
                    .log
                    .record_unconfirmed(id, format!("{address} accepted a connection")),
            }
        }
    }

    /// Waits until the harness can query a dependency.
    pub(crate) async fn wait_until_usable(&self, dependency: &DependencyName) {
        let is_up = || !self.shared.state().faults.is_server_down(dependency);
        self.shared.wait_until(|| is_up().then_some(())).await;
    }

    /// Waits until the harness can query every dependency.
    pub(crate) async fn wait_until_all_usable(&self) {
        for name in self.shared.manifest().dependencies.keys() {
            self.wait_until_usable(name).await;
        }
    }

    /// Describes the outages that will start or end without a scenario step.
    pub(crate) fn temporary_outages(&self) -> Vec<String> {
        self.shared.state().faults.temporary_outages()
    }

    /// Returns whether a timer will start or end an outage.
    pub(crate) fn has_timed_outage(&self) -> bool {
        let state = self.shared.state();
        let mut outages = state.faults.outages();
        outages.any(|(armed, _)| armed.is_timed())
    }

    /// Returns whether an outage has killed or frozen a server.
    pub(crate) fn has_stopped_server(&self) -> bool {
        let state = self.shared.state();
        let mut outages = state.faults.outages();
        outages.any(|(armed, _)| armed.stops_server())
    }

    /// Returns whether an outage affects all messages, and lasts until a scenario step ends it.
    pub(crate) fn has_indefinite_outage_for_all(&self) -> bool {
        let state = self.shared.state();
        let mut outages = state.faults.outages();
        outages.any(|(armed, calls)| {
            armed.is_active()
                && armed.fault.until.is_empty()
                && armed.fault.scope.messages.named().is_empty()
                && calls.one_in.is_none()
        })
    }

    /// Returns whether a killed server is being restarted.
    pub(crate) fn is_restarting(&self) -> bool {
        let state = self.shared.state();
        let mut faults = state.faults.all();
        faults.any(|armed| armed.phase == Phase::Restarting)
    }

    /// Describes the active outages.
    pub(crate) fn active_outages(&self) -> Vec<String> {
        let state = self.shared.state();
        let active = state
            .faults
            .outages()
            .filter(|(armed, _)| armed.is_active());
        active.map(|(armed, _)| armed.fault.to_string()).collect()
    }

    /// Returns whether any active outage will last until a scenario step ends it.
    pub(crate) fn has_indefinite_outage(&self) -> bool {
        !self
            .shared
            .state()
            .faults
            .indefinite_outages(None)
            .is_empty()
    }
}

/// Returns whether a message has moved, or a process has started, since `outage` began.
fn has_worked_during(entries: &[Entry], outage: FaultId) -> bool {
    let events = entries.iter().rev().map(|entry| &entry.event);
    let mut during = events
        .take_while(|event| !matches!(event, Event::Triggered { fault, .. } if *fault == outage));
    during.any(|event| {
        matches!(
            event,
            Event::Started { .. }
                | Event::Submitting { .. }
                | Event::Sent { .. }
                | Event::Delivered { .. }
                | Event::Deleted { .. }
                | Event::Released { .. }
                | Event::VisibilityChanged { .. }
                | Event::Stage {
                    message: Some(_),
                    ..
                }
        )
    })
}
