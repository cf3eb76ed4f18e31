//! Outages at work: on the lines to a dependency, on its server, and on single calls.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::TcpStream;

use super::Coordinator;
use super::boundary::HeldGuard;
use super::state::State;
use crate::dependency::ManagedServer;
use crate::fault::armed::Phase;
use crate::fault::{Calls, Effect, Fault, inject};
use crate::history::{Event, Handling};
use crate::ids::{DependencyName, FaultId, Incarnation, MessageName};
use crate::tap::{After, Before, Call, Discard, Line, Side};

impl State {
    /// Tells every line whether it is to refuse.
    pub(super) fn want_lines(&self) -> Vec<(Line, bool)> {
        let lines = self.wires.lines.iter().map(|((from, to), (_, line))| {
            let refuses = self.faults.refuses(from, to);
            line.want(refuses);
            (line.clone(), refuses)
        });
        lines.collect()
    }

    fn lines_of(&self, calls: &Calls) -> Vec<(SocketAddr, Line)> {
        let lines = self.wires.lines.iter();
        lines
            .filter(|((from, to), _)| calls.are_on(from, to))
            .map(|(_, line)| line.clone())
            .collect()
    }
}

impl Coordinator {
    /// A dependency has a server of its own.
    pub(in crate::rehearsal) fn provide(
        &self,
        name: DependencyName,
        server: Arc<dyn ManagedServer>,
    ) {
        self.state().wires.servers.insert(name, server);
    }

    /// A line between an incarnation and a dependency is there. What is on applies to it
    /// at once.
    pub(in crate::rehearsal) async fn attach(
        &self,
        incarnation: &Incarnation,
        dependency: &DependencyName,
        address: SocketAddr,
        line: Line,
    ) {
        let key = (incarnation.clone(), dependency.clone());
        self.state().wires.lines.insert(key, (address, line));
        self.settle_lines().await;
        self.probe_refusals().await;
    }

    /// An incarnation is gone.
    pub(in crate::rehearsal) fn detach(&self, incarnation: &Incarnation) {
        self.state()
            .wires
            .lines
            .retain(|(of, _), _| of != incarnation);
    }

    /// What an outage does at its beginning, before any call.
    pub(super) async fn break_dependency(&self, id: FaultId, fault: &Fault) {
        let Some(calls) = fault.outage() else { return };
        let server = self.state().wires.servers.get(&calls.dependency).cloned();
        match (&fault.effect, server) {
            (Effect::Freeze, Some(server)) => self.witness(id, server.freeze().await),
            (Effect::Die, Some(server)) => self.witness(id, server.kill().await),
            (Effect::Freeze | Effect::Die, None) => {
                let name = &calls.dependency;
                self.miss(id, format!("`{name}` has no server of its own"));
            }
            (Effect::Refuse, _) if fault.scope.is_whole_dependency() => {
                self.settle_lines().await;
                self.probe_refusal(id, calls).await;
            }
            (Effect::Reset, _) if fault.scope.is_whole_dependency() => {
                let lines = self.state().lines_of(calls);
                for (_, line) in &lines {
                    line.cut();
                }
                if !lines.is_empty() {
                    self.land(id, format!("{} lines were cut", lines.len()));
                }
            }
            _ => {}
        }
    }

    pub(super) async fn restart(self, id: FaultId, server: Arc<dyn ManagedServer>) {
        if let Err(reason) = server.restart().await {
            self.0.history.append(Event::Trouble { reason });
        }
        self.state().faults.get(id).phase = Phase::Over;
        self.0.history.nudge();
    }

    pub(super) async fn settle_lines(&self) {
        let lines = self.state().want_lines();
        for (line, refuses) in lines {
            if refuses {
                line.refuse().await;
            } else {
                line.accept().await;
            }
        }
    }

    /// Outages that refuse and were not seen to do so get another chance.
    async fn probe_refusals(&self) {
        let unseen: Vec<(FaultId, Calls)> = {
            let state = self.state();
            let outages = state.faults.outages();
            outages
                .filter(|(armed, _)| armed.closes_lines() && state.landings(armed.id).at_work > 0)
                .map(|(armed, calls)| (armed.id, calls.clone()))
                .collect()
        };
        for (id, calls) in unseen {
            self.probe_refusal(id, &calls).await;
        }
    }

    /// No tap sees what the kernel refuses, so the harness tries each line itself.
    async fn probe_refusal(&self, id: FaultId, calls: &Calls) {
        let lines = self.state().lines_of(calls);
        for (address, _) in lines {
            let connected = TcpStream::connect(address).await;
            let is_on = self.state().faults.get(id).is_on();
            match connected {
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                    self.land(id, format!("{address} refuses connections"));
                }
                _ if !is_on => {}
                Err(error) => self.miss(id, format!("connecting to {address}: {error}")),
                Ok(_) => self.miss(id, format!("{address} took a connection")),
            }
        }
    }

    /// Resolves once the harness can ask a dependency.
    pub(in crate::rehearsal) async fn usable(&self, dependency: &DependencyName) {
        let is_up = || !self.state().faults.keeps_down(dependency);
        self.until(|| is_up().then_some(())).await;
    }

    /// Resolves once the harness can ask every dependency.
    pub(in crate::rehearsal) async fn all_usable(&self) {
        for name in self.0.manifest.dependencies.keys() {
            self.usable(name).await;
        }
    }

    /// Outages that end by themselves before long, in words.
    pub(in crate::rehearsal) fn passing_outages(&self) -> Vec<String> {
        self.state().faults.passing()
    }

    /// Whether a server that had died is being started again.
    pub(in crate::rehearsal) fn is_restarting(&self) -> bool {
        let state = self.state();
        let mut faults = state.faults.all();
        faults.any(|armed| armed.phase == Phase::Restarting)
    }

    /// Outages that are on, in words.
    pub(in crate::rehearsal) fn outages_in_force(&self) -> Vec<String> {
        let state = self.state();
        let on = state.faults.outages().filter(|(armed, _)| armed.is_on());
        on.map(|(armed, _)| armed.fault.to_string()).collect()
    }

    /// Whether an outage is on that only a step ends.
    pub(in crate::rehearsal) fn has_lasting_outage(&self) -> bool {
        !self.state().faults.ill_for_good(None).is_empty()
    }

    /// The outage that has something to do to a call before its dependency.
    fn outage_before(
        &self,
        call: &Call,
        messages: &BTreeSet<MessageName>,
    ) -> Option<(FaultId, Effect)> {
        let state = &mut *self.state();
        let is_first = state.wires.used.insert(call.connection);
        let armed = state.faults.outage_of(call, messages, &state.declared)?;
        let outage = (armed.id, armed.fault.effect.clone());
        if armed.side == Some(Side::After) {
            state.treated.at_reply.insert(call.id, outage);
            return None;
        }
        // A connection that was made before its line closed carries one call.
        let passes = outage.1.is_real() || (is_first && armed.closes_lines());
        (!passes).then_some(outage)
    }

    /// What outages make of a call. One that hung is looked at again.
    pub(super) async fn through_outages(
        &self,
        call: &Call,
        messages: &BTreeSet<MessageName>,
    ) -> Before {
        while let Some((id, effect)) = self.outage_before(call, messages) {
            match effect {
                Effect::Hang => self.hang(id, call, Side::Before).await,
                Effect::Swallow => {
                    self.state().treated.swallowed.insert(call.id);
                    self.treated(id, call, Side::Before, Handling::Pending, "swallowed");
                    let _held = HeldGuard::new(self.clone(), call, Side::Before);
                    return std::future::pending().await;
                }
                _ => {
                    let verdict = self.verdict(id, &effect, call);
                    match verdict {
                        Before::Forward => {}
                        Before::Answer(_) => {
                            self.treated(id, call, Side::Before, Handling::Answered, "answered");
                        }
                        _ => self.treated(id, call, Side::Before, Handling::Dropped, "reset"),
                    }
                    return verdict;
                }
            }
            if self.is_ending(&call.author) {
                return Before::Discard(Discard::Close);
            }
        }
        Before::Forward
    }

    /// What the outage that met a call makes of its reply.
    pub(super) async fn reply_through_outages(&self, call: &Call) -> After {
        let Some((id, effect)) = self.state().treated.at_reply.remove(&call.id) else {
            return After::Deliver;
        };
        if effect == Effect::HoldReply {
            self.hang(id, call, Side::After).await;
            return After::Deliver;
        }
        let verdict = inject::at_reply(self.verdict(id, &effect, call));
        match verdict {
            After::Deliver => {}
            After::Replace(_) => {
                self.treated(id, call, Side::After, Handling::Answered, "reply replaced");
            }
            After::Discard(_) => {
                self.treated(id, call, Side::After, Handling::Dropped, "reply dropped");
            }
        }
        verdict
    }

    fn verdict(&self, id: FaultId, effect: &Effect, call: &Call) -> Before {
        match inject::into_call(effect, call) {
            Ok(injection) => injection.verdict,
            Err(reason) => {
                self.miss(id, reason);
                Before::Forward
            }
        }
    }

    /// Holds a call until an outage is over.
    async fn hang(&self, id: FaultId, call: &Call, side: Side) {
        self.treated(id, call, side, Handling::Pending, "held");
        let _held = HeldGuard::new(self.clone(), call, side);
        let is_over = || self.state().faults.get(id).is_over();
        self.until(|| is_over().then_some(())).await;
    }

    /// Records what an outage did to a call; that may have been its last.
    fn treated(&self, id: FaultId, call: &Call, side: Side, handling: Handling, what: &str) {
        self.note_injection(call, side, handling, what, Some(id));
        self.land(id, format!("{} was {what}", call.id));
        self.start_clock(id);
        let was_last = self.state().faults.get(id).count_call();
        if was_last {
            self.switch_off(id);
        }
    }
}
