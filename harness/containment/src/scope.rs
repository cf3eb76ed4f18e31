//! The state of containment: what a rehearsal owns, and what its processes have tried.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_core::endpoint::Endpoint;

use crate::machine::Machine;
use crate::policy::{Bound, Owned, Policy, Route, Table, Transport};

/// How often one address is reported for a process. A client may retry in a tight loop, and its
/// first connections may be empty probes that do not show the protocol.
const MAX_REPEATS: usize = 20;
/// Bounds the memory for a process that scans addresses.
const MAX_EVENTS: usize = 1000;

/// The processes that may talk to each other: those of one rehearsal, or the `prepare` commands.
#[derive(Clone, Debug)]
pub struct Scope {
    machine: Arc<Machine>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    owned: Owned,
    members: Vec<Member>,
}

#[derive(Debug)]
struct Member {
    table: Arc<Table>,
    bound: Bound,
    events: Vec<Event>,
}

/// The view that one process and its descendants have of their [`Scope`].
#[derive(Clone, Debug)]
pub struct Routes {
    scope: Scope,
    table: Arc<Table>,
    index: usize,
}

/// Something that a process has done, and that its table did not provide for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The name in [`Table::process`].
    pub process: String,
    pub event: Event,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// It connected to an undeclared address.
    Connect {
        address: Endpoint,
        /// The source port of the connection to [`Table::observer`], if there is one.
        source_port: Option<u16>,
    },
    /// It sent a datagram to an undeclared address. The datagram was dropped.
    Datagram(Endpoint),
    /// It bound a fixed port other than [`Table::fixed_port`].
    Bind { port: u16 },
    /// It was refused an IP address that both of these declared addresses have.
    Ambiguous(Endpoint, Endpoint),
    /// A call was refused, because the harness could not inspect it for this reason.
    Inaccessible(String),
}

impl Event {
    fn connected_to(&self) -> Option<&Endpoint> {
        match self {
            Self::Connect { address, .. } => Some(address),
            _ => None,
        }
    }
}

impl Scope {
    pub fn new(machine: Arc<Machine>) -> Self {
        Self {
            machine,
            state: Arc::default(),
        }
    }

    /// Adds a process. All members can then reach the ports in its table.
    pub fn add(&self, table: Table) -> Routes {
        let table = Arc::new(table);
        let mut state = self.state();
        state.owned.harness_ports.extend(&table.harness_ports);
        state.owned.harness_ports.extend(table.listen_port);
        for (endpoint, _) in &table.entries {
            // `prepare` may have stored the address of a name that no process looks up again.
            state.owned.names.assign(&endpoint.host);
        }
        let mut bound = Bound::default();
        bound.ports.extend(table.fixed_port.zip(table.listen_port));
        state.members.push(Member {
            table: Arc::clone(&table),
            bound,
            events: Vec::new(),
        });
        Routes {
            scope: self.clone(),
            table,
            index: state.members.len() - 1,
        }
    }

    /// Returns what the processes have done so far, in each one's own order.
    pub fn reports(&self) -> Vec<Report> {
        let state = self.state();
        let owned = &state.owned;
        // A process may poll an address until another one listens there. A connection is therefore
        // not reported if its address belongs to the rehearsal by now.
        let is_now_owned = |member: &Member, address: &Endpoint| match address.port {
            None => {
                owned.sockets.contains(&address.host)
                    || member.bound.sockets.contains(&address.host)
            }
            Some(port) if member.table.is_isolated => {
                let is_container = address
                    .host
                    .parse()
                    .is_ok_and(|ip| owned.containers.contains(&ip));
                let is_bound = owned.isolated_ports.contains(&(Transport::Stream, port));
                is_bound && (is_container || address.is_local())
            }
            Some(port) => {
                let is_bound = owned.host_ports.contains(&(Transport::Stream, port));
                address.is_local() && (is_bound || owned.harness_ports.contains(&port))
            }
        };
        let mut reports = Vec::new();
        for member in &state.members {
            for event in &member.events {
                if !event
                    .connected_to()
                    .is_some_and(|address| is_now_owned(member, address))
                {
                    reports.push(Report {
                        process: member.table.process.clone(),
                        event: event.clone(),
                    });
                }
            }
        }
        reports
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Routes {
    /// Records the address of the process's container, which the other containers may then reach.
    pub fn record_container(&self, ip: IpAddr) {
        self.scope.state().owned.containers.insert(ip);
    }

    pub(crate) fn table(&self) -> &Table {
        &self.table
    }

    fn decide<T>(&self, decision: impl FnOnce(Policy<'_>) -> T) -> T {
        let state = self.scope.state();
        decision(Policy {
            machine: &self.scope.machine,
            table: &self.table,
            owned: &state.owned,
            bound: &state.members[self.index].bound,
        })
    }

    pub(crate) fn route(&self, transport: Transport, to: SocketAddr) -> Route {
        self.decide(|policy| policy.route(transport, to))
    }

    pub(crate) fn route_to_socket(&self, path: &str, exists: bool) -> Route {
        self.decide(|policy| policy.route_to_socket(path, exists))
    }

    pub(crate) fn bind_address(&self, transport: Transport, asked: SocketAddr) -> SocketAddr {
        self.decide(|policy| policy.bind_address(transport, asked))
    }

    /// Returns the answer to a DNS query for a lowercase name.
    pub(crate) fn resolve(&self, queried: &str) -> Ipv4Addr {
        let name = self.decide(|policy| policy.name_in_query(queried));
        if self.decide(|policy| policy.is_own_name(name)) {
            return Ipv4Addr::LOCALHOST;
        }
        self.scope.state().owned.names.assign(name)
    }

    /// Records that the process has asked for an address, and has got `port`.
    pub(crate) fn record_port(&self, transport: Transport, asked: SocketAddr, port: u16) {
        let is_fixed = self.decide(|policy| policy.is_fixed(asked.port()));
        let mut state = self.scope.state();
        if self.table.is_isolated {
            state.owned.isolated_ports.insert((transport, port));
        } else {
            state.owned.host_ports.insert((transport, port));
        }
        if transport == Transport::Datagram {
            return;
        }
        let member = &mut state.members[self.index];
        if self.table.listen_port == Some(port) && !asked.ip().is_unspecified() {
            member.bound.listen_ip.get_or_insert(asked.ip());
        }
        if is_fixed && member.bound.ports.insert(asked.port(), port).is_none() {
            member.events.push(Event::Bind { port: asked.port() });
        }
    }

    /// Records that the process has created the Unix socket at `path`.
    pub(crate) fn record_socket(&self, path: String) {
        let mut state = self.scope.state();
        if self.table.is_isolated {
            state.members[self.index].bound.sockets.insert(path);
        } else {
            state.owned.sockets.insert(path);
        }
    }

    /// Records `event`, unless it is an exact duplicate or exceeds a limit. Connections to one
    /// address are not duplicates if their source ports differ.
    pub(crate) fn report(&self, event: Event) {
        let mut state = self.scope.state();
        let events = &mut state.members[self.index].events;
        let addresses = events.iter().filter_map(Event::connected_to);
        let repeats = addresses.filter(|address| event.connected_to() == Some(address));
        if repeats.count() < MAX_REPEATS && events.len() < MAX_EVENTS && !events.contains(&event) {
            events.push(event);
        }
    }
}

#[cfg(test)]
mod tests;
