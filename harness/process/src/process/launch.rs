//! Starts a process on this machine, and watches it to its end.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus};
use nix::unistd::{Pid, getpgid};
use tokio::sync::oneshot;

use super::mark::Mark;
use super::spawn::{Launch, Ties, reap};
use crate::capture::LogPipe;
use crate::child::{Child, Control, ProcessState, Shared, Start, StartError};
use crate::procfs;
use crate::procfs::StartTime;
use crate::{Leftover, Logs, Registry, deaths, variables};

/// How long members of a dead process's group may take to die of SIGKILL. Only a
/// process stuck in the kernel takes longer, and it cannot be helped.
const GROUP_DEATH: Duration = Duration::from_secs(2);

/// A child of this process, signalled by its pid.
#[derive(Debug)]
struct OwnChild(Pid);

impl Control for OwnChild {
    fn deliver(&self, signal: Signal, group: bool) -> Result<(), Errno> {
        if group {
            killpg(self.0, signal)
        } else {
            kill(self.0, signal)
        }
    }
}

impl Child {
    /// Starts a process of a run and records it there.
    ///
    /// # Errors
    /// When it cannot be started; nothing is left running then.
    pub async fn start(start: Start, registry: &Registry) -> Result<Self, StartError> {
        let ties = if start.namespace {
            Ties::Namespace
        } else {
            Ties::Group
        };
        let variables = variables::compose(
            registry.ambient().clone(),
            &start.environment,
            registry.run(),
        );
        start.register_secrets();
        let (pipes, stdout, stderr) =
            open_pipes(&start.logs).map_err(|(path, source)| StartError::Log {
                name: start.name.clone(),
                path,
                source,
            })?;
        let failed = |source: io::Error| StartError::Launch {
            name: start.name.clone(),
            reason: reason(&source, &start.program, &start.directory),
            source,
        };
        let mark = Mark::next_of(registry.run());
        let launch = Launch {
            program: start.program.clone(),
            arguments: start.arguments,
            variables,
            directory: start.directory.clone(),
            stdin: File::open("/dev/null").map_err(failed)?.into(),
            stdout,
            stderr,
            account: start.account,
            memory: start.memory,
            mark: Some(mark),
            ties,
        };
        let child = launch_watched(launch, start.name.clone(), start.logs, pipes)
            .await
            .map_err(failed)?;
        let record = Leftover::Process {
            name: start.name.clone(),
            pid: child.pid().as_raw(),
            started: child.started(),
        };
        registry
            .register(&record)
            .map_err(|source| StartError::Record {
                name: start.name,
                source,
            })?;
        let logs = child.logs().clone();
        registry.cut_logs().keep(logs, child.exited());
        Ok(child)
    }
}

impl Shared {
    /// Publishes every change of the process's state until its end.
    fn watch(&self, mark: Option<Mark>, pipes: &[Arc<LogPipe>]) {
        let wait = |flags| crate::kernel::wait_for_child(self.pid, flags);
        let look = WaitPidFlag::WEXITED
            | WaitPidFlag::WSTOPPED
            | WaitPidFlag::WCONTINUED
            | WaitPidFlag::WNOWAIT;
        loop {
            match wait(look) {
                Ok(WaitStatus::Stopped(..)) => {
                    if let Ok(WaitStatus::Stopped(..)) =
                        wait(WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG)
                    {
                        self.state.send_replace(ProcessState::Stopped);
                    }
                }
                Ok(WaitStatus::Continued(_)) => {
                    if let Ok(WaitStatus::Continued(_)) =
                        wait(WaitPidFlag::WCONTINUED | WaitPidFlag::WNOHANG)
                    {
                        self.state.send_replace(ProcessState::Running);
                    }
                }
                Err(Errno::EINTR) => {}
                // Dead. EINVAL is a death by a signal that nix has no name for.
                Ok(_) | Err(_) => break,
            }
        }
        self.end_offspring(mark);
        for pipe in pipes {
            pipe.finish();
        }
        let mut reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = reap(self.pid);
        *reaped = true;
        self.state.send_replace(ProcessState::Exited(outcome));
    }

    /// Kills what is left of the group, and what left it: a daemon that goes on would do
    /// the work of a process that counts as dead. The group's leader is dead and not
    /// reaped yet, so its number cannot have become somebody else's.
    fn end_offspring(&self, mark: Option<Mark>) {
        let is_meant = |pid| {
            // Only what is younger can have come of it.
            let escaped = |mark: Mark| mark.is_on(pid) && procfs::is_since(pid, self.started);
            getpgid(Some(pid)) == Ok(self.pid) || mark.is_some_and(escaped)
        };
        deaths::end_all(GROUP_DEATH, is_meant, || {
            let _ = killpg(self.pid, Signal::SIGKILL);
        });
    }
}

type Pipes = Vec<Arc<LogPipe>>;

/// Returns the pipes to the logs, and the standard output and error for the process.
fn open_pipes(logs: &Logs) -> Result<(Pipes, File, File), (PathBuf, io::Error)> {
    let failed = |error| (logs.stdout.clone(), error);
    let (out_writer, err_writer) = logs.open()?;
    let (out_pipe, stdout) = LogPipe::open(&logs.stdout, out_writer).map_err(failed)?;
    if logs.stdout == logs.stderr {
        // One pipe keeps the order of the two streams.
        let stderr = stdout.try_clone().map_err(failed)?;
        return Ok((vec![out_pipe], stdout, stderr));
    }
    let (err_pipe, stderr) = LogPipe::open(&logs.stderr, err_writer).map_err(failed)?;
    Ok((vec![out_pipe, err_pipe], stdout, stderr))
}

/// Starts a process from a thread of its own, which then watches it to its end.
async fn launch_watched(
    launch: Launch,
    name: String,
    logs: Logs,
    pipes: Pipes,
) -> io::Result<Child> {
    let (tell, told) = oneshot::channel();
    let mark = launch.mark;
    thread::Builder::new()
        .name(format!("watch {name}"))
        .stack_size(256 * 1024)
        .spawn(move || {
            let pid = match launch.spawn() {
                Ok(pid) => pid,
                Err(error) => {
                    let _ = tell.send(Err(error));
                    return;
                }
            };
            // Our own child and not reaped: it has an entry, dead or alive.
            let started = procfs::stat(pid).map_or(StartTime(0), |stat| stat.started);
            let shared = Arc::new(Shared::new(name, pid, started, logs, OwnChild(pid)));
            // A caller that gave up drops the handle, which kills the process.
            let _ = tell.send(Ok(Child::of(&shared)));
            shared.watch(mark, &pipes);
        })?;
    told.await
        .unwrap_or_else(|_| Err(io::Error::other("the thread that starts it ended")))
}

fn reason(error: &io::Error, program: &Path, directory: &Path) -> String {
    let (file, program) = (program, program.display());
    if !directory.is_dir() {
        return format!(
            "its working directory {} does not exist",
            directory.display()
        );
    }
    if file.as_os_str().is_empty() {
        return "the name of its program is empty".to_owned();
    }
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            if !file.as_os_str().as_encoded_bytes().contains(&b'/') =>
        {
            format!(
                "there is no program `{program}` in its `PATH`, or its first line names an interpreter that is not there; a file beside the manifest is `./{program}`"
            )
        }
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
            if let Some(interpreter) = interpreter(&directory.join(file)) {
                return format!(
                    "the first line of `{program}` names `{interpreter}`, and there is no such program here"
                );
            }
            format!(
                "there is no program `{program}` (looked for from {}); is it built?",
                directory.display()
            )
        }
        io::ErrorKind::PermissionDenied if directory.join(file).is_dir() => {
            format!("`{program}` is a directory, and no program")
        }
        io::ErrorKind::PermissionDenied => {
            format!("`{program}` may not be executed: {error}; `chmod +x` lets it")
        }
        _ => format!("`{program}`: {error}"),
    }
}

/// What the first line of a script says shall run it, where it is one.
fn interpreter(script: &Path) -> Option<String> {
    let mut line = Vec::new();
    let script = File::open(script).ok()?;
    let mut script = io::BufReader::new(io::Read::take(script, 512));
    io::BufRead::read_until(&mut script, b'\n', &mut line).ok()?;
    let line = String::from_utf8_lossy(line.strip_prefix(b"#!")?);
    // To the kernel a carriage return is a part of the name.
    let name = line.split([' ', '\t', '\n']).find(|it| !it.is_empty())?;
    Some(name.replace('\r', "\\r"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn why_a_program_is_not_found_goes_by_how_it_is_named() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("dos"), "#!/bin/sh\r\ntrue\r\n").unwrap();
        let why = |program: &str| {
            reason(
                &io::ErrorKind::NotFound.into(),
                program.as_ref(),
                directory.path(),
            )
        };
        assert!(why("./dos").contains(r"names `/bin/sh\r`"));
        assert!(why("dos").contains("in its `PATH`"));
        assert!(why("").contains("is empty"));
    }
}
