//! A server, wherever it comes from.

use std::any::Any;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::BoxFuture;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rehearsal_process::{Child, Logs, flush_log, procfs};

/// How long a server in a container may take to start.
pub const CONTAINER_START: Duration = Duration::from_mins(1);
/// Between two looks at whether a process is stopped, which tells nobody.
const TICK: Duration = Duration::from_millis(1);

/// Something that answers at an address.
pub trait Server: Any + Send + Sync {
    /// Where the harness itself reaches it: the same through all its starts.
    fn address(&self) -> SocketAddr;

    fn login(&self) -> Login {
        Login::default()
    }

    /// What it keeps of who came, independently of the taps.
    fn visitor_log(&self) -> VisitorLog {
        VisitorLog::None
    }

    /// Ends it and removes its data. Does nothing to a server that is somebody else's.
    fn stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}

/// A server that this run started. No other can be made to fail for real.
pub trait ManagedServer: Server {
    /// What histories call it: "the database server".
    fn title(&self) -> &'static str;

    /// Its program and that program's version, for histories.
    fn version(&self) -> Option<(String, String)> {
        None
    }

    /// Its processes on this machine, parents first.
    fn processes(&self) -> Vec<Pid>;

    /// Stops all its processes; gives what was seen.
    fn freeze(&self) -> BoxFuture<'_, Result<String, String>> {
        let moves =
            |pid: &Pid| procfs::stat(*pid).is_some_and(|stat| !stat.is_dead() && stat.state != 'T');
        Box::pin(async move {
            // A server that is not stopped yet may begin further processes.
            loop {
                let moving: Vec<Pid> = self.processes().into_iter().filter(moves).collect();
                if moving.is_empty() {
                    break;
                }
                for pid in moving {
                    // One that is gone has nothing left to stop.
                    let _ = kill(pid, Signal::SIGSTOP);
                }
                tokio::time::sleep(TICK).await;
            }
            let count = self.processes().len();
            Ok(format!("{count} processes of {} stand still", self.title()))
        })
    }

    /// Lets them go on. Harmless if it is not frozen.
    fn thaw(&self) {
        for pid in self.processes().into_iter().rev() {
            let _ = kill(pid, Signal::SIGCONT);
        }
    }

    /// Kills it; gives what was seen.
    fn kill(&self) -> BoxFuture<'_, Result<String, String>>;

    /// Starts it again at the same address, with all that it had acknowledged.
    fn restart(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// How one logs in. For what is absent each protocol has its default.
#[derive(Clone, Default)]
pub struct Login {
    pub user: Option<String>,
    pub password: Option<String>,
    /// The path of its URL, without the first slash.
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

/// What a server keeps of who came.
pub enum VisitorLog {
    /// Nothing that the harness could read.
    None,
    /// The ports that connections came from.
    Ports(BTreeSet<u16>),
    /// A log in which a connection stands before it is served.
    File(PathBuf),
    /// Output that an engine hands on, later than it was written.
    Relayed(Logs),
}

/// The whole text of a server's log.
pub fn read_log(path: &Path) -> Result<String, String> {
    flush_log(path);
    let log = std::fs::read(path).map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&log).into_owned())
}

/// The pid of a child while it lives. After its end the number may be somebody else's.
pub fn living(child: &Child) -> Option<Pid> {
    child.outcome().is_none().then(|| child.pid())
}
