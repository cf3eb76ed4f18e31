//! Traits for the servers that provide dependencies.

use std::any::Any;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::BoxFuture;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_process::{Child, Logs, flush_log, procfs};

use super::external::Account;

/// The time allowed for a containerized server to start.
pub const CONTAINER_START_TIMEOUT: Duration = Duration::from_mins(1);
/// The interval for checking whether SIGSTOP has suspended a process.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A server that listens at an address.
pub trait Server: Any + Send + Sync {
    /// Returns the address at which the harness reaches the server. The address does not change
    /// when the server restarts.
    fn address(&self) -> SocketAddr;

    fn login(&self) -> Login {
        Login::default()
    }

    /// Returns the system's account if this is an external server, which may hold other data.
    fn account(&self) -> Option<&Account> {
        None
    }

    /// Returns the server's own record of connections, which is independent of the proxies.
    fn connection_log(&self) -> ConnectionLog {
        ConnectionLog::None
    }

    /// Stops the server and removes its data. Does nothing for an external server.
    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}

/// A server that this run started. Only these servers can be suspended or killed.
pub trait ManagedServer: Server {
    /// Returns the name used in histories, such as "the database server".
    fn display_name(&self) -> &'static str;

    /// Returns the program's name and version, for the history.
    fn version(&self) -> Option<(String, String)> {
        None
    }

    /// Returns the server's processes on this machine, parents first.
    fn processes(&self) -> Vec<Pid>;

    /// Suspends all of the server's processes and returns a description of the result.
    fn suspend(&self) -> BoxFuture<'_, Result<String, String>> {
        let is_running =
            |pid: &Pid| procfs::stat(*pid).is_some_and(|stat| !stat.is_dead() && stat.state != 'T');
        Box::pin(async move {
            // Loop, because the server can spawn more processes until it is suspended.
            loop {
                let running: Vec<Pid> = self.processes().into_iter().filter(is_running).collect();
                if running.is_empty() {
                    break;
                }
                for pid in running {
                    // The process may have exited already.
                    let _ = kill(pid, Signal::SIGSTOP);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            let count = self.processes().len();
            Ok(format!(
                "{} is suspended ({count} processes)",
                self.display_name()
            ))
        })
    }

    /// Resumes the server's processes. Does nothing if they are not suspended.
    fn resume(&self) {
        for pid in self.processes().into_iter().rev() {
            let _ = kill(pid, Signal::SIGCONT);
        }
    }

    /// Kills the server and returns a description of the result.
    fn kill(&self) -> BoxFuture<'_, Result<String, String>>;

    /// Restarts the server at the same address. Every write that the server reported as successful
    /// is preserved.
    fn restart(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// Credentials for a server. Each protocol has its own defaults for missing values.
#[derive(Clone, Default)]
pub struct Login {
    pub user: Option<String>,
    pub password: Option<String>,
    /// The path in the server's URL, without the leading slash.
    pub path: Option<String>,
}

impl Login {
    pub fn new(user: &str, password: &str) -> Self {
        Self {
            user: Some(user.to_owned()),
            password: Some(password.to_owned()),
            path: None,
        }
    }
}

/// A server's own record of client connections.
pub enum ConnectionLog {
    /// The server has no record that the harness can read.
    None,
    /// The source ports of the connections.
    Ports(BTreeSet<u16>),
    /// A log file. The server logs each connection before serving it.
    File(PathBuf),
    /// The output of the server's container. The container engine copies this output to the log
    /// files after a short delay.
    Relayed(Logs),
}

/// Flushes a server's log and returns its contents.
pub fn read_log(path: &Path) -> Result<String, String> {
    flush_log(path);
    let log = std::fs::read(path).map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&log).into_owned())
}

/// Returns the PID of `child` if it is still running. After it exits, its PID may be reused by
/// another process.
pub fn running_pid(child: &Child) -> Option<Pid> {
    child.outcome().is_none().then(|| child.pid())
}
