//! The connections, proxy listeners and servers of a rehearsal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use rehearsal_core::ids::{CallId, ConnectionId, DependencyName, Incarnation};
use rehearsal_process::Descendant;
use rehearsal_process::sockets::Endpoints;
use rehearsal_proxy::dependency::ManagedServer;
use rehearsal_proxy::intercept::{Gate, ListenerControl};

use crate::fault::CallFilter;
use crate::fault::armed::Faults;

/// Allocates call and connection IDs, and tracks the connections, listeners and servers that faults
/// can affect.
#[derive(Default)]
pub(crate) struct Connections {
    last_call: u64,
    last_connection: u64,
    /// The local ports of the proxies' own connections to each dependency.
    proxy_ports: BTreeMap<DependencyName, BTreeSet<u16>>,
    /// The addresses of each open connection, and the [`Gate`] that can block its traffic.
    sockets: BTreeMap<ConnectionId, (Endpoints, Arc<Gate>)>,
    /// The process and the dependency of each open connection.
    routes: BTreeMap<ConnectionId, (Incarnation, DependencyName)>,
    /// The open connections on which at least one call has been made.
    used: BTreeSet<ConnectionId>,
    /// The address and controls of each proxy's listening socket. There is one proxy for each pair
    /// of a running process and a dependency.
    listeners: BTreeMap<(Incarnation, DependencyName), (SocketAddr, ListenerControl)>,
    /// Servers that no other rehearsal uses.
    servers: BTreeMap<DependencyName, Arc<dyn ManagedServer>>,
}

impl Connections {
    pub(crate) fn next_call(&mut self) -> CallId {
        self.last_call += 1;
        CallId(self.last_call)
    }

    /// Registers a new connection. `from` is `None` for the harness's own client.
    pub(crate) fn connect(
        &mut self,
        from: Option<&Incarnation>,
        to: &DependencyName,
    ) -> ConnectionId {
        self.last_connection += 1;
        let connection = ConnectionId(self.last_connection);
        self.routes
            .extend(from.map(|from| (connection, (from.clone(), to.clone()))));
        connection
    }

    /// Returns the number of open connections whose process and dependency match `calls`.
    pub(crate) fn count_open(&self, calls: &CallFilter) -> usize {
        let routes = self.routes.values();
        routes
            .filter(|(from, to)| calls.matches_route(from, to))
            .count()
    }

    pub(crate) fn open(&mut self, connection: ConnectionId, endpoints: Endpoints, gate: Arc<Gate>) {
        self.sockets.insert(connection, (endpoints, gate));
    }

    pub(crate) fn close(&mut self, connection: ConnectionId) {
        self.sockets.remove(&connection);
        self.used.remove(&connection);
        self.routes.remove(&connection);
    }

    /// Returns the two addresses of a connection while it is open.
    pub(crate) fn endpoints_of(&self, connection: ConnectionId) -> Option<Endpoints> {
        self.sockets
            .get(&connection)
            .map(|(endpoints, _)| *endpoints)
    }

    /// Records that a call was made on `connection`. Returns whether it was the first call on that
    /// connection.
    pub(crate) fn mark_used(&mut self, connection: ConnectionId) -> bool {
        self.used.insert(connection)
    }

    /// Returns the open connections of a child process, and the gates that can block them.
    pub(crate) fn child_connections(
        &self,
        child: &Descendant,
    ) -> (Vec<ConnectionId>, Vec<Arc<Gate>>) {
        self.sockets
            .iter()
            .filter(|(_, (endpoints, _))| child.connections.contains(endpoints))
            .map(|(connection, (_, gate))| (*connection, Arc::clone(gate)))
            .unzip()
    }

    pub(crate) fn add_proxy_port(&mut self, dependency: &DependencyName, port: u16) {
        self.proxy_ports
            .entry(dependency.clone())
            .or_default()
            .insert(port);
    }

    pub(crate) fn proxy_ports(&self, dependency: &DependencyName) -> BTreeSet<u16> {
        self.proxy_ports
            .get(dependency)
            .cloned()
            .unwrap_or_default()
    }

    pub(crate) fn add_server(&mut self, name: DependencyName, server: Arc<dyn ManagedServer>) {
        self.servers.insert(name, server);
    }

    pub(crate) fn server(&self, name: &DependencyName) -> Option<Arc<dyn ManagedServer>> {
        self.servers.get(name).cloned()
    }

    pub(crate) fn add_listener(
        &mut self,
        from: &Incarnation,
        to: &DependencyName,
        address: SocketAddr,
        listener: ListenerControl,
    ) {
        self.listeners
            .insert((from.clone(), to.clone()), (address, listener));
    }

    pub(crate) fn remove_listeners(&mut self, from: &Incarnation) {
        self.listeners.retain(|(process, _), _| process != from);
    }

    /// Tells each listener whether to refuse connections. Returns each listener with its new
    /// setting.
    pub(crate) fn set_refusals(&self, faults: &Faults) -> Vec<(ListenerControl, bool)> {
        let listeners = self.listeners.iter().map(|((from, to), (_, listener))| {
            let refuses = faults.refuses(from, to);
            listener.set_refusing(refuses);
            (listener.clone(), refuses)
        });
        listeners.collect()
    }

    /// Returns the listeners of the proxies whose process and dependency match `calls`.
    pub(crate) fn listeners_for(&self, calls: &CallFilter) -> Vec<(SocketAddr, ListenerControl)> {
        let listeners = self.listeners.iter();
        listeners
            .filter(|((from, to), _)| calls.matches_route(from, to))
            .map(|(_, listener)| listener.clone())
            .collect()
    }
}
