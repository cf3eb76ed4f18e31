//! Writes large payloads to separate files on a background thread, so that calls do not wait for
//! the disk.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// The maximum number of payloads that can wait to be written. `put` blocks while this many are
/// waiting.
const MAX_QUEUED: usize = 256;

/// A directory of large payloads.
pub(super) struct BlobStore {
    commands: SyncSender<Command>,
    first_error: Arc<Mutex<Option<io::Error>>>,
}

enum Command {
    Write {
        name: String,
        content: Vec<u8>,
    },
    /// Asks the writer thread to reply on this channel once it has written all earlier payloads.
    Flush(SyncSender<()>),
}

impl BlobStore {
    /// Starts the writer thread. The directory is created on the first write.
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        let (commands, receiver) = mpsc::sync_channel(MAX_QUEUED);
        let first_error = Arc::new(Mutex::new(None));
        let directory = directory.to_owned();
        let thread_error = Arc::clone(&first_error);
        thread::Builder::new()
            .name("blob-writer".to_owned())
            .spawn(move || run_writer(&directory, &receiver, &thread_error))?;
        Ok(Self {
            commands,
            first_error,
        })
    }

    pub(super) fn put(&self, name: String, content: Vec<u8>) {
        // Sending cannot fail, because the writer thread runs until `self.commands` is dropped.
        let _ = self.commands.send(Command::Write { name, content });
    }

    /// Waits until all payloads are written, and returns the first write error, if any.
    pub(super) fn first_error(&self) -> Option<String> {
        let (done, flushed) = mpsc::sync_channel(1);
        if self.commands.send(Command::Flush(done)).is_ok() {
            let _ = flushed.recv();
        }
        let first_error = self
            .first_error
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        first_error.as_ref().map(ToString::to_string)
    }
}

fn run_writer(
    directory: &PathBuf,
    receiver: &Receiver<Command>,
    first_error: &Mutex<Option<io::Error>>,
) {
    for command in receiver {
        match command {
            Command::Write { name, content } => {
                let written = fs::create_dir_all(directory)
                    .and_then(|()| fs::write(directory.join(name), content));
                if let Err(error) = written {
                    let mut first_error =
                        first_error.lock().unwrap_or_else(PoisonError::into_inner);
                    first_error.get_or_insert(error);
                }
            }
            Command::Flush(done) => {
                let _ = done.send(());
            }
        }
    }
}
