//! The watchdog: a helper process that cleans up if the harness is killed.
//!
//! The watchdog starts to clean up when its pipe from the harness closes. The kernel closes that
//! pipe no matter how the harness exits.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, PipeWriter, Read};
use std::path::{Path, PathBuf};

use nix::unistd::Pid;
use rehearsal_core::private_dir::PrivateDir;

use crate::child::spawn::{Isolation, Launch, reap};
use crate::registry::HARNESS_FILE;
use crate::sweep::{self, SweptRun};
use crate::variables::Variables;

/// The command that starts the watchdog: the harness's own binary with a hidden subcommand that
/// calls [`run_watchdog`].
#[derive(Clone, Debug)]
pub struct WatchdogCommand {
    pub program: PathBuf,
    /// The arguments for `program`. The path of the run's directory is appended as the last
    /// argument.
    pub arguments: Vec<OsString>,
}

/// Runs the watchdog: waits until the `harness` pipe closes, and then cleans up the run. Returns
/// `None` if the run was already cleaned up.
///
/// # Errors
/// Fails if the run's lock cannot be taken.
pub fn run_watchdog(mut harness: impl Read, run_directory: &Path) -> io::Result<Option<SweptRun>> {
    io::copy(&mut harness, &mut io::sink())?;
    PrivateDir::open(run_directory).map_err(io::Error::other)?;
    let lock = match File::open(run_directory.join(HARNESS_FILE)) {
        Ok(lock) => lock,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    lock.lock()?;
    // Another harness may have cleaned up this run while the watchdog was waiting for the lock.
    Ok(run_directory.is_dir().then(|| sweep::clean(run_directory)))
}

/// The harness's handle to its watchdog.
#[derive(Debug)]
pub(crate) struct Watchdog {
    pid: Pid,
    pipe: PipeWriter,
}

impl Watchdog {
    pub(crate) fn start(command: &WatchdogCommand, run_directory: &Path) -> io::Result<Self> {
        let dev_null = || fs::OpenOptions::new().write(true).open("/dev/null");
        let mut arguments = command.arguments.clone();
        arguments.push(run_directory.into());
        let (stdin, pipe) = io::pipe()?;
        // Do not tag the watchdog with the run ID or a `Marker`, because cleanup kills every tagged
        // process.
        let launch = Launch {
            program: command.program.clone(),
            arguments,
            variables: Variables::new(),
            directory: PathBuf::from("/"),
            stdin: stdin.into(),
            stdout: dev_null()?,
            stderr: dev_null()?,
            account: None,
            memory: None,
            marker: None,
            isolation: Isolation::Detached,
            files: None,
        };
        let pid = launch.spawn()?;
        Ok(Self { pid, pipe })
    }

    /// Closes the pipe and waits for the watchdog to exit. Call this after cleaning up the run.
    pub(crate) fn stop(self) {
        drop(self.pipe);
        reap(self.pid);
    }
}
