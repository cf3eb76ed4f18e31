//! Stable addresses for processes that other processes connect to.
//!
//! A process may get a new address each time it restarts. A *forwarder* listens on an address that
//! stays the same, and passes each connection to the current incarnation of the process. A
//! forwarder records nothing. If the manifest also declares the process as a dependency, the
//! proxies for that dependency connect to the forwarder.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

use rehearsal_core::ids::RoleName;
use rehearsal_manifest::{Backlog, Command, Manifest, Provide};
use rehearsal_process::admission;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::processes::Processes;

/// The listening sockets of a rehearsal's forwarders. They are bound, but do not accept connections
/// yet.
pub(super) struct Forwarders(Vec<(RoleName, TcpListener)>);

/// The running forwarders. Dropping this value stops them.
pub(super) struct RunningForwarders(
    #[expect(dead_code, reason = "dropping the set aborts its tasks")] JoinSet<()>,
);

impl Forwarders {
    /// Binds a listener for each process whose address the manifest uses.
    pub(super) async fn bind(manifest: &Manifest, listen_ip: IpAddr) -> io::Result<Self> {
        let mut listeners = Vec::new();
        for role in addressed_roles(manifest) {
            listeners.push((role, TcpListener::bind((listen_ip, 0)).await?));
        }
        Ok(Self(listeners))
    }

    /// Returns the values of the placeholders `${process.ROLE.address}`, `${process.ROLE.host}` and
    /// `${process.ROLE.port}`.
    pub(super) fn values(&self) -> io::Result<Vec<(String, String)>> {
        let mut values = Vec::new();
        for (role, listener) in &self.0 {
            let address = listener.local_addr()?;
            let parts = [
                ("address", address.to_string()),
                ("host", address.ip().to_string()),
                ("port", address.port().to_string()),
            ];
            values.extend(parts.map(|(part, value)| (format!("process.{role}.{part}"), value)));
        }
        Ok(values)
    }

    /// Starts forwarding. While a process is starting for the first time, connections to it wait.
    /// If the process is down later, connections to it are reset.
    pub(super) fn start(self, processes: &Processes) -> RunningForwarders {
        let mut tasks = JoinSet::new();
        for (role, listener) in self.0 {
            let processes = processes.clone();
            tasks.spawn(async move {
                let mut connections = JoinSet::new();
                loop {
                    tokio::select! {
                        accepted = admission::accept(&listener) => {
                            let Ok((client, _)) = accepted else { continue };
                            let (processes, role) = (processes.clone(), role.clone());
                            connections.spawn(async move {
                                let upstream = processes.direct_address(&role).await;
                                forward(client, upstream).await;
                            });
                        }
                        Some(_) = connections.join_next() => {}
                    }
                }
            });
        }
        RunningForwarders(tasks)
    }
}

async fn forward(mut client: TcpStream, upstream: Option<SocketAddr>) {
    let Some(upstream) = upstream else {
        // Reset the connection, as the kernel would for a process that is down.
        let _ = client.set_zero_linger();
        return;
    };
    let Ok(mut process) = TcpStream::connect(upstream).await else {
        let _ = client.set_zero_linger();
        return;
    };
    let _ = client.set_nodelay(true);
    let _ = process.set_nodelay(true);
    // Errors only mean that one side closed the connection.
    let _ = copy_bidirectional(&mut client, &mut process).await;
}

/// Returns the roles that are dependencies, have a fixed port or appear in a `${process.…}` placeholder.
fn addressed_roles(manifest: &Manifest) -> BTreeSet<RoleName> {
    let processes = manifest.processes.values().map(|process| &process.command);
    let operator = manifest.operator.values().map(|operator| &operator.command);
    let backlogs = manifest
        .background
        .iter()
        .filter_map(|background| match &background.backlog {
            Some(Backlog::Command(command)) => Some(command),
            _ => None,
        });
    let dependency_roles =
        manifest
            .dependencies
            .values()
            .filter_map(|dependency| match &dependency.provide {
                Provide::Process { process } => Some(process.clone()),
                _ => None,
            });
    let fixed = manifest
        .processes
        .iter()
        .filter(|(_, process)| process.fixed_port.is_some());
    let commands = processes.chain(operator).chain(backlogs);
    commands
        .chain(manifest.messages.commands())
        .flat_map(Command::placeholders)
        .filter_map(|name| {
            let role = name.strip_prefix("process.")?.split('.').next()?;
            Some(RoleName::new(role))
        })
        .chain(dependency_roles)
        .chain(fixed.map(|(role, _)| role.clone()))
        .collect()
}
