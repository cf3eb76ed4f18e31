//! Applies outages to proxy listeners and servers.

use std::net::SocketAddr;
use std::sync::Arc;

use rehearsal_checker::history::Event;
use rehearsal_core::ids::{DependencyName, FaultId, Incarnation};
use rehearsal_proxy::dependency::ManagedServer;
use rehearsal_proxy::tap::Line;
use tokio::net::TcpStream;

use super::fault_log::FaultLog;
use super::shared::Shared;
use crate::fault::armed::Phase;
use crate::fault::{Calls, Effect, Fault};

/// Takes dependencies down and brings them back.
#[derive(Clone)]
pub(crate) struct Outages {
    shared: Arc<Shared>,
    log: FaultLog,
}

impl Outages {
    pub(super) fn new(shared: Arc<Shared>, log: FaultLog) -> Self {
        Self { shared, log }
    }

    /// Registers a server that only this rehearsal uses.
    pub(crate) fn provide(&self, name: DependencyName, server: Arc<dyn ManagedServer>) {
        self.shared.state().connections.add_server(name, server);
    }

    /// Registers the proxy listener between a process and a dependency, and applies the active
    /// outages to it.
    pub(crate) async fn attach(
        &self,
        incarnation: &Incarnation,
        dependency: &DependencyName,
        address: SocketAddr,
        line: Line,
    ) {
        self.shared
            .state()
            .connections
            .add_line(incarnation, dependency, address, line);
        self.settle_lines().await;
        self.probe_refusals().await;
    }

    /// Removes the listeners of a process that has exited.
    pub(crate) fn detach(&self, incarnation: &Incarnation) {
        self.shared.state().connections.remove_lines(incarnation);
    }

    /// Applies the immediate effect of an outage when it starts.
    pub(super) async fn break_dependency(&self, id: FaultId, fault: &Fault) {
        let Some(calls) = fault.outage() else { return };
        let server = self.shared.state().connections.server(&calls.dependency);
        match (&fault.effect, server) {
            (Effect::Freeze, Some(server)) => self.log.witness(id, server.freeze().await),
            (Effect::Die, Some(server)) => self.log.witness(id, server.kill().await),
            (Effect::Freeze | Effect::Die, None) => {
                let name = &calls.dependency;
                self.log
                    .miss(id, format!("`{name}` has no dedicated server"));
            }
            (Effect::Refuse, _) if fault.scope.is_whole_dependency() => {
                self.settle_lines().await;
                self.probe_refusal(id, calls).await;
            }
            (Effect::Reset, _) if fault.scope.is_whole_dependency() => {
                let lines = self.shared.state().connections.lines_of(calls);
                for (_, line) in &lines {
                    line.cut();
                }
                if !lines.is_empty() {
                    self.log.land(id, format!("reset the connections on {} proxies", lines.len()));
                }
            }
            _ => {}
        }
    }

    pub(super) async fn restart(self, id: FaultId, server: Arc<dyn ManagedServer>) {
        if let Err(reason) = server.restart().await {
            self.shared.history().append(Event::Trouble { reason });
        }
        self.shared.state().faults.get(id).phase = Phase::Over;
        self.shared.history().nudge();
    }

    pub(super) async fn settle_lines(&self) {
        let lines = self.shared.state().want_lines();
        for (line, refuses) in lines {
            if refuses {
                line.refuse().await;
            } else {
                line.accept().await;
            }
        }
    }

    /// Probes again each outage that refuses connections and has not been confirmed yet.
    async fn probe_refusals(&self) {
        let unseen: Vec<(FaultId, Calls)> = {
            let state = self.shared.state();
            let outages = state.faults.outages();
            outages
                .filter(|(armed, _)| {
                    armed.closes_lines() && state.journal.landings(armed.id).at_work > 0
                })
                .map(|(armed, calls)| (armed.id, calls.clone()))
                .collect()
        };
        for (id, calls) in unseen {
            self.probe_refusal(id, &calls).await;
        }
    }

    /// Confirms an outage by connecting to each listener, because a proxy never sees a connection
    /// that the kernel refuses.
    async fn probe_refusal(&self, id: FaultId, calls: &Calls) {
        let lines = self.shared.state().connections.lines_of(calls);
        for (address, _) in lines {
            let connected = TcpStream::connect(address).await;
            let is_on = self.shared.state().faults.get(id).is_on();
            match connected {
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                    self.log.land(id, format!("{address} refuses connections"));
                }
                _ if !is_on => {}
                Err(error) => self
                    .log
                    .miss(id, format!("cannot connect to {address}: {error}")),
                Ok(_) => self.log.miss(id, format!("{address} accepted a connection")),
            }
        }
    }

    /// Waits until the harness can query a dependency.
    pub(crate) async fn usable(&self, dependency: &DependencyName) {
        let is_up = || !self.shared.state().faults.keeps_down(dependency);
        self.shared.until(|| is_up().then_some(())).await;
    }

    /// Waits until the harness can query every dependency.
    pub(crate) async fn all_usable(&self) {
        for name in self.shared.manifest().dependencies.keys() {
            self.usable(name).await;
        }
    }

    /// Describes the outages that will end on their own.
    pub(crate) fn passing_outages(&self) -> Vec<String> {
        self.shared.state().faults.passing()
    }

    /// Returns whether a killed server is being restarted.
    pub(crate) fn is_restarting(&self) -> bool {
        let state = self.shared.state();
        let mut faults = state.faults.all();
        faults.any(|armed| armed.phase == Phase::Restarting)
    }

    /// Describes the active outages.
    pub(crate) fn outages_in_force(&self) -> Vec<String> {
        let state = self.shared.state();
        let on = state.faults.outages().filter(|(armed, _)| armed.is_on());
        on.map(|(armed, _)| armed.fault.to_string()).collect()
    }

    /// Returns whether there is an active outage that only a step can end.
    pub(crate) fn has_lasting_outage(&self) -> bool {
        !self.shared.state().faults.ill_for_good(None).is_empty()
    }
}
