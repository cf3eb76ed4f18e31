//! Starts Python and Ruby processes as copies of one that has already done its imports.
//!
//! A *scout* runs the command without any network. Whenever it has nothing open that copies could not
//! share, it leaves a *candidate* behind. It ends at its first connection, write or use of the scratch
//! directory, and the last candidate becomes the *snapshot*.
//! `snapshot.c` in the `preload` crate is the other side.
//!
//! | Sender | Message |
//! |---|---|
//! | scout | The PID of each candidate, and 0 when it is finished |
//! | harness | The marker, clock, file for stacks and `TMPDIR` of a copy, and a letter for each descriptor that comes with the message. A null byte ends each field. |
//! | copy | Its PID, or 0 from the snapshot if there is no copy |

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, IoSlice, Read as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use nix::unistd::{Pid, setpgid};
use rehearsal_containment::{Family, Relative, Routes, contain_family};

use crate::child::marker::Marker;
use crate::child::spawn::{Files, Isolation, Launch, reap};
use crate::child::{Child, ProcessSpec, StartError};
use crate::variables::Variables;
use crate::{Registry, kernel};

const INTERPRETERS: [&str; 2] = ["python", "ruby"];
const CLOCK: &str = "REHEARSE_CLOCK";
const STACKS: &str = "REHEARSE_STACKS";
/// Without views, each rehearsal has its own value.
const TMPDIR: &str = "TMPDIR";
/// The variables with this prefix are the harness's own, and differ for each process.
const OWN_PREFIX: &str = "REHEARSE_";
/// A scout that leaves no candidate for this long sleeps, or can no longer be copied.
const MAX_SILENCE: Duration = Duration::from_secs(5);

/// The name of a snapshot, such as `worker-1#2`, and all that its copies inherit.
type Key = (String, PathBuf, Vec<OsString>, Variables);

/// The snapshots of a run. They and their copies end when this value is dropped.
#[derive(Debug)]
pub struct Snapshots {
    registry: Registry,
    all: Mutex<BTreeMap<Key, Arc<OnceLock<Option<Snapshot>>>>>,
    /// The labels of scratch directories that no rehearsal uses now.
    free_labels: Mutex<Vec<String>>,
}

impl Snapshots {
    pub fn new(registry: Registry) -> Self {
        Self {
            registry,
            all: Mutex::default(),
            free_labels: Mutex::default(),
        }
    }

    /// Takes the label of an earlier rehearsal's scratch directory. A snapshot remembers that
    /// directory's path, so it serves only the rehearsals that get the same one.
    pub fn take_label(&self) -> Option<String> {
        self.free_labels
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .pop()
    }

    /// Offers the label of a removed scratch directory to later rehearsals.
    pub fn return_label(&self, label: String) {
        self.free_labels
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(label);
    }

    fn entry(&self, key: Key) -> Arc<OnceLock<Option<Snapshot>>> {
        let mut all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(all.entry(key).or_default())
    }

    /// Returns whether any snapshot has been taken.
    pub fn are_in_use(&self) -> bool {
        let all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        all.values()
            .any(|entry| matches!(entry.get(), Some(Some(_))))
    }

    /// Like [`Child::start`], but the process is a copy of the snapshot `name` if that is possible. The
    /// snapshot is taken before the first use of the rehearsal's `scratch` directory.
    ///
    /// # Errors
    /// See [`Child::start`].
    pub async fn start(
        self: &Arc<Self>,
        name: String,
        spec: ProcessSpec,
        scratch: Option<PathBuf>,
    ) -> Result<Child, StartError> {
        let snapshots = Arc::clone(self);

        let copy = move |launch: &Launch, routes: &Routes| {
            let clock = launch
                .variables
                .get(OsStr::new(CLOCK))
                .filter(|_| is_supported(launch))?;
            let entry = snapshots.entry(key(name, launch));
            let take = || Snapshot::take(launch, routes.without_effects(scratch));
            let snapshot = entry.get_or_init(|| take().ok().flatten());
            let (pid, relative) = snapshot.as_ref()?.copy(launch, routes, clock)?;

            Some((pid, (relative, entry)))
        };
        Child::start_with(spec, &self.registry, copy).await
    }
}

impl Drop for Snapshots {
    fn drop(&mut self) {
        let all = self.all.get_mut().unwrap_or_else(PoisonError::into_inner);
        // A snapshot that is still exiting at the end of the run would count as an escaped process.
        for snapshot in all.values().filter_map(|entry| entry.get()?.as_ref()) {
            snapshot.end();
        }
    }
}

fn key(name: String, launch: &Launch) -> Key {
    let mut variables = launch.variables.clone();
    variables.retain(|name, _| name != TMPDIR && !name.to_string_lossy().starts_with(OWN_PREFIX));
    (
        name,
        launch.program.clone(),
        launch.arguments.clone(),
        variables,
    )
}

fn is_supported(launch: &Launch) -> bool {
    let search_path = launch
        .variables
        .get(OsStr::new("PATH"))
        .cloned()
        .unwrap_or_default();
    let directories = std::env::split_paths(&search_path).chain([PathBuf::new()]);
    let mut files =
        directories.map(|directory| launch.directory.join(directory).join(&launch.program));
    files
        .find(|file| file.is_file())
        .is_some_and(|file| uses_interpreter(&file))
}

fn uses_interpreter(file: &Path) -> bool {
    let mut line = String::new();
    // A compiled program has no first line that is text.
    let _ = File::open(file).and_then(|file| BufReader::new(file.take(512)).read_line(&mut line));
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_script = line.starts_with("#!");
    INTERPRETERS
        .iter()
        .any(|interpreter| name.starts_with(interpreter) || is_script && line.contains(interpreter))
}

#[derive(Debug)]
struct Snapshot {
    /// `None` after a request has failed, because a late reply would be taken for the next one.
    channel: Mutex<Option<UnixStream>>,
    family: Family,
    /// Asks the snapshot's thread to end it. The thread then drops the sender that it was given.
    stop: mpsc::Sender<mpsc::Sender<()>>,
}

impl Snapshot {
    /// Runs a scout. Returns `None` if it has left no candidate.
    fn take(launch: &Launch, routes: Routes) -> io::Result<Option<Self>> {
        let (mut channel, theirs) = UnixStream::pair()?;
        channel.set_read_timeout(Some(MAX_SILENCE))?;
        let mut variables = launch.variables.clone();
        variables.remove(OsStr::new(CLOCK));
        variables.insert("REHEARSE_SNAPSHOT".into(), Pid::this().to_string().into());
        // Python finds out at its start whether it can seek in its output, and a copy gets a pipe.
        let (mut output, writer) = io::pipe()?;
        let writer = File::from(OwnedFd::from(writer));
        let scout = Launch {
            program: launch.program.clone(),
            arguments: launch.arguments.clone(),
            variables,
            directory: launch.directory.clone(),
            stdin: theirs.into(),
            stdout: writer.try_clone()?,
            stderr: writer,
            account: launch.account,
            memory: launch.memory,
            marker: launch.marker.map(Marker::highest),
            isolation: Isolation::Group,
            files: match &launch.files {
                Files::Confined(files) => Files::Provisional(Arc::clone(files)),
                other => other.clone(),
            },
        };
        thread::Builder::new().spawn(move || io::copy(&mut output, &mut io::sink()))?;
        let (sender, result) = mpsc::channel();
        // This thread becomes the parent of all copies, which are killed if it exits.
        thread::Builder::new()
            .name("snapshot".to_owned())
            .spawn(move || {
                let family = contain_family(routes, |thread| {
                    Marker::of(Pid::from_raw(thread)).map(Marker::number)
                })
                .ok()?;
                let scout = scout.spawn().ok()?;
                if let Some(candidate) = last_candidate(&mut channel, scout) {
                    let (stop, stop_requests) = mpsc::channel();
                    let _ = sender.send(Self {
                        channel: Mutex::new(Some(channel)),
                        family,
                        stop,
                    });
                    let waiter = stop_requests.recv();
                    discard(candidate);
                    drop(waiter);
                }
                // Reap the scout only now. A copy may remember the scout's PID, and no other
                // process can get that PID until the scout is reaped.
                Some(reap(scout))
            })?;
        Ok(result.recv().ok())
    }

    /// Returns once the snapshot's process is gone.
    fn end(&self) {
        let (waiter, ended) = mpsc::channel();
        let _ = self.stop.send(waiter);
        let _ = ended.recv();
    }

    /// Asks the snapshot for a copy with the marker, output, clock and files of `launch`. Returns `None`
    /// if no copy was made.
    fn copy(&self, launch: &Launch, routes: &Routes, clock: &OsStr) -> Option<(Pid, Relative)> {
        let marker = launch.marker?.number();
        let relative = self.family.add(marker, routes.clone());
        let variable = |name: &str| {
            let value = launch.variables.get(OsStr::new(name));
            value.map(OsString::as_os_str).unwrap_or_default().display()
        };
        let [view, rules] = match &launch.files {
            Files::Confined(files) => files.handles(),
            Files::Unconfined | Files::Provisional(_) => [None, None],
        };
        let (letters, descriptors): (String, Vec<RawFd>) = [
            ('o', Some(launch.stdout.as_fd())),
            ('e', Some(launch.stderr.as_fd())),
            ('v', view),
            ('l', rules),
        ]
        .into_iter()
        .filter_map(|(letter, file)| Some((letter, file?.as_raw_fd())))
        .unzip();
        let request = format!(
            "{marker}\0{}\0{}\0{}\0{letters}\0",
            clock.display(),
            variable(STACKS),
            variable(TMPDIR)
        );
        let mut slot = self.channel.lock().unwrap_or_else(PoisonError::into_inner);
        let mut channel = slot.take()?;
        let data = [IoSlice::new(request.as_bytes())];
        let control = [ControlMessage::ScmRights(&descriptors)];
        sendmsg::<()>(
            channel.as_raw_fd(),
            &data,
            &control,
            MsgFlags::empty(),
            None,
        )
        .ok()?;
        let pid = read_pid(&mut channel)?;
        *slot = Some(channel);
        Some((pid, relative))
    }
}

/// Waits for the end of the `scout`, and discards all its candidates but one.
fn last_candidate(channel: &mut UnixStream, scout: Pid) -> Option<Pid> {
    let mut last = None;
    let exit = kernel::open_process(scout).ok();
    while has_message(channel, exit.as_ref())
        && let Some(candidate) = read_pid(channel)
    {
        // The scout's process group is killed below. Move the candidate to its own group here,
        // because it may not have run yet.
        let _ = setpgid(candidate, candidate);
        if let Some(earlier) = last.replace(candidate) {
            discard(earlier);
        }
    }
    let _ = killpg(scout, Signal::SIGKILL);
    last
}

/// Waits for a message. A killed scout sends none, and its candidates keep the channel open.
fn has_message(channel: &UnixStream, exit: Option<&OwnedFd>) -> bool {
    let files = [channel.as_fd()]
        .into_iter()
        .chain(exit.map(OwnedFd::as_fd));
    let mut files: Vec<_> = files
        .map(|file| PollFd::new(file, PollFlags::POLLIN))
        .collect();
    let timeout = PollTimeout::try_from(MAX_SILENCE).unwrap_or(PollTimeout::MAX);
    while poll(&mut files, timeout) == Err(Errno::EINTR) {}
    files[0].any() == Some(true)
}

fn discard(candidate: Pid) {
    let _ = kill(candidate, Signal::SIGKILL);
    reap(candidate);
}

/// Reads the PID of a child of the harness. Any other number must never get a signal.
fn read_pid(channel: &mut UnixStream) -> Option<Pid> {
    let mut bytes = [0; 4];
    channel.read_exact(&mut bytes).ok()?;
    let pid = Pid::from_raw(i32::from_ne_bytes(bytes));
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status
        .contains(&format!("\nPPid:\t{}\n", Pid::this()))
        .then_some(pid)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn recognizes_an_interpreter_and_its_scripts() {
        let directory = tempfile::tempdir().unwrap();
        let is_supported = |name: &str, text: &str| {
            std::fs::write(directory.path().join(name), text).unwrap();
            uses_interpreter(&directory.path().join(name))
        };
        assert!(is_supported("celery", "#!/venv/bin/python3\n"));
        assert!(is_supported("python3.11", "\x7fELF"));
        assert!(is_supported("bundle", "#!/usr/bin/env ruby\n"));
        assert!(!is_supported("start", "#!/bin/sh\npython3 worker.py"));
    }

    #[test]
    fn accepts_no_pid_of_a_stranger() {
        let (mut ours, mut theirs) = UnixStream::pair().unwrap();
        for pid in [0, -1, 1, Pid::this().as_raw()] {
            theirs.write_all(&pid.to_ne_bytes()).unwrap();
            assert_eq!(read_pid(&mut ours), None);
        }
    }
}
