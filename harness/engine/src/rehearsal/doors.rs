//! Stable addresses for processes that other processes connect to.
//!
//! Each address stays the same across restarts and forwards to the current incarnation. A forwarder
//! records nothing. If the process is also a dependency, the proxies connect to its forwarder.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

use rehearsal_core::ids::RoleName;
use rehearsal_manifest::{Backlog, Command, Manifest, Provide};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::processes::Processes;

/// The listeners of one rehearsal, bound but not accepting connections yet.
pub(super) struct Doors(Vec<(RoleName, TcpListener)>);

/// The running forwarders. Dropping this stops them.
pub(super) struct OpenDoors(#[expect(dead_code, reason = "dropping the set aborts its tasks")] JoinSet<()>);

impl Doors {
    /// Binds a listener for each process whose address the manifest uses.
    pub(super) async fn build(manifest: &Manifest, near_side: IpAddr) -> io::Result<Self> {
        let mut doors = Vec::new();
        for role in addressed(manifest) {
            doors.push((role, TcpListener::bind((near_side, 0)).await?));
        }
        Ok(Self(doors))
    }

    /// Returns the values of `${process.….address}`, `${process.….host}` and `${process.….port}`.
    pub(super) fn values(&self) -> io::Result<Vec<(String, String)>> {
        let mut values = Vec::new();
        for (role, listener) in &self.0 {
            let at = listener.local_addr()?;
            let parts = [
                ("address", at.to_string()),
                ("host", at.ip().to_string()),
                ("port", at.port().to_string()),
            ];
            values.extend(parts.map(|(part, value)| (format!("process.{role}.{part}"), value)));
        }
        Ok(values)
    }

    /// Starts forwarding. A connection waits until the process is ready for the first time. After
    /// that, connections are reset while the process is down.
    pub(super) fn open(self, processes: &Processes) -> OpenDoors {
        let mut doors = JoinSet::new();
        for (role, listener) in self.0 {
            let processes = processes.clone();
            doors.spawn(async move {
                let mut callers = JoinSet::new();
                loop {
                    tokio::select! {
                        accepted = listener.accept() => {
                            let Ok((caller, _)) = accepted else { continue };
                            let (processes, role) = (processes.clone(), role.clone());
                            callers.spawn(async move {
                                let behind = processes.behind(&role).await;
                                pass(caller, behind).await;
                            });
                        }
                        Some(_) = callers.join_next() => {}
                    }
                }
            });
        }
        OpenDoors(doors)
    }
}

async fn pass(mut caller: TcpStream, behind: Option<SocketAddr>) {
    let Some(behind) = behind else {
        // Reset the connection, as the kernel would for a process that is down.
        let _ = caller.set_zero_linger();
        return;
    };
    let Ok(mut process) = TcpStream::connect(behind).await else {
        let _ = caller.set_zero_linger();
        return;
    };
    let _ = caller.set_nodelay(true);
    let _ = process.set_nodelay(true);
    // Errors only mean that one side closed the connection.
    let _ = copy_bidirectional(&mut caller, &mut process).await;
}

/// Returns the roles that are dependencies or appear in a `${process.…}` placeholder.
fn addressed(manifest: &Manifest) -> BTreeSet<RoleName> {
    let processes = manifest.processes.values().map(|process| &process.command);
    let operator = manifest.operator.values().map(|operator| &operator.command);
    let backlogs = manifest
        .background
        .iter()
        .filter_map(|background| match &background.backlog {
            Some(Backlog::Command(command)) => Some(command),
            _ => None,
        });
    let served =
        manifest
            .dependencies
            .values()
            .filter_map(|dependency| match &dependency.provide {
                Provide::Process { process } => Some(process.clone()),
                _ => None,
            });
    let commands = processes.chain(operator).chain(backlogs);
    commands
        .flat_map(Command::placeholders)
        .filter_map(|name| {
            let role = name.strip_prefix("process.")?.split('.').next()?;
            Some(RoleName::new(role))
        })
        .chain(served)
        .collect()
}
