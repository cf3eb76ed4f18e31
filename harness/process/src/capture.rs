//! Copies a process's output into its log, with secrets masked.

use std::fs::File;
use std::io::{self, PipeReader, Read as _, Write};
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rehearsal_core::redact::redactor;
use rehearsal_core::secret::mask_traceback;

/// The largest size to which an unprivileged process can grow a pipe.
const MAX_PIPE_SIZE: usize = 1 << 20;

/// All open log pipes. `flush_log` uses this list to find the pipes that write to a given log.
static PIPES: Mutex<Vec<Weak<LogPipe>>> = Mutex::new(Vec::new());

/// An unmasked copy of a process's output, in memory.
pub(crate) type RawOutput = Arc<Mutex<Vec<u8>>>;

/// A writer that appends to a log and masks secrets. A secret can be split across two writes, so
/// the writer buffers anything that could start one.
#[derive(Debug)]
pub(crate) struct LogWriter {
    file: File,
    pending: Vec<u8>,
    raw: Option<RawOutput>,
}

impl LogWriter {
    pub(crate) fn new(file: File, raw: Option<RawOutput>) -> Self {
        Self {
            file,
            pending: Vec::new(),
            raw,
        }
    }

    fn write_pending(&mut self, finished: bool) -> io::Result<()> {
        let masked = redactor().drain(&mut self.pending, finished);
        self.file.write_all(&mask_traceback(&masked))
    }
}

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(raw) = &self.raw {
            lock(raw).extend_from_slice(bytes);
        }
        self.pending.extend_from_slice(bytes);
        self.write_pending(false).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        let _ = self.write_pending(true);
    }
}

/// A pipe that carries the output of a host process to its log. A thread reads from the pipe until
/// every process has closed the write end.
#[derive(Debug)]
pub(crate) struct LogPipe {
    path: Mutex<PathBuf>,
    reader: PipeReader,
    writer: Mutex<LogWriter>,
}

impl LogPipe {
    /// Creates the pipe and starts the thread that reads from it. Returns the pipe and its write
    /// end, which the caller passes to the process.
    pub(crate) fn open(path: &Path, writer: LogWriter) -> io::Result<(Arc<Self>, File)> {
        let (reader, input) = io::pipe()?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let pipe = Arc::new(Self {
            path: Mutex::new(path.to_owned()),
            reader,
            writer: Mutex::new(writer),
        });
        let pumped = Arc::clone(&pipe);
        thread::Builder::new()
            .name("log".to_owned())
            .stack_size(256 * 1024)
            .spawn(move || pumped.pump())?;
        let mut pipes = lock(&PIPES);
        pipes.retain(|pipe| pipe.strong_count() > 0);
        pipes.push(Arc::downgrade(&pipe));
        Ok((pipe, OwnedFd::from(input).into()))
    }

    /// Writes the rest of the output after the process has exited.
    pub(crate) fn finish(&self) {
        self.copy_available();
        let _ = lock(&self.writer).write_pending(true);
    }

    fn pump(&self) {
        loop {
            let mut readable = [PollFd::new(self.reader.as_fd(), PollFlags::POLLIN)];
            let polled = poll(&mut readable, PollTimeout::NONE);
            if !matches!(polled, Ok(_) | Err(Errno::EINTR)) || !self.copy_available() {
                return;
            }
        }
    }

    /// Copies the bytes that are in the pipe now. Returns whether more can arrive.
    fn copy_available(&self) -> bool {
        let mut writer = lock(&self.writer);
        let mut buffer = [0; 16 * 1024];
        let mut copied = 0;
        while copied < MAX_PIPE_SIZE {
            match (&self.reader).read(&mut buffer) {
                Ok(0) => return false,
                Ok(count) => {
                    // If the disk is full, drop the output instead of blocking the process.
                    let _ = writer.write_all(&buffer[..count]);
                    copied += count;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
        }
        true
    }
}

/// Brings the log at `path` up to date by copying any output that is still waiting in its pipes.
pub fn flush_log(path: &Path) {
    for pipe in pipes_to(path) {
        pipe.copy_available();
    }
}

/// Brings the log at `path` up to date, and keeps further output from it while `action` runs.
pub(crate) fn while_paused<T>(path: &Path, action: impl FnOnce() -> T) -> T {
    flush_log(path);
    let pipes = pipes_to(path);
    let _writers: Vec<_> = pipes.iter().map(|pipe| lock(&pipe.writer)).collect();
    action()
}

/// Sends the further output for the log at `old` to `file`, which is open at `new`.
pub(crate) fn move_log(old: &Path, new: &Path, file: &File) -> io::Result<()> {
    for pipe in pipes_to(old) {
        pipe.copy_available();
        lock(&pipe.writer).file = file.try_clone()?;
        new.clone_into(&mut lock(&pipe.path));
    }
    Ok(())
}

fn pipes_to(path: &Path) -> Vec<Arc<LogPipe>> {
    let mut pipes: Vec<_> = lock(&PIPES).iter().filter_map(Weak::upgrade).collect();
    pipes.retain(|pipe| *lock(&pipe.path) == path);
    pipes
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
