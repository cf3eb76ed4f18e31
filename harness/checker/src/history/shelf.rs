//! Writes large payloads to separate files on a background thread, so that calls do not wait for
//! the disk.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// The number of queued payloads at which `put` blocks.
const WAITING: usize = 256;

/// A directory of large payloads.
pub(super) struct Shelf {
    work: SyncSender<Work>,
    trouble: Arc<Mutex<Option<io::Error>>>,
}

enum Work {
    Write {
        name: String,
        content: Vec<u8>,
    },
    /// Signals the sender once all earlier payloads are written.
    Tell(SyncSender<()>),
}

impl Shelf {
    /// Starts the writer thread. The directory is created on the first write.
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        let (work, waiting) = mpsc::sync_channel(WAITING);
        let trouble = Arc::new(Mutex::new(None));
        let (directory, told) = (directory.to_owned(), Arc::clone(&trouble));
        thread::Builder::new()
            .name("blob-writer".to_owned())
            .spawn(move || serve(&directory, &waiting, &told))?;
        Ok(Self { work, trouble })
    }

    pub(super) fn put(&self, name: String, content: Vec<u8>) {
        // This cannot fail, because the thread runs until the sender is dropped.
        let _ = self.work.send(Work::Write { name, content });
    }

    /// Waits until all payloads are written, and returns the first write error, if any.
    pub(super) fn trouble(&self) -> Option<String> {
        let (tell, told) = mpsc::sync_channel(1);
        if self.work.send(Work::Tell(tell)).is_ok() {
            let _ = told.recv();
        }
        let trouble = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
        trouble.as_ref().map(ToString::to_string)
    }
}

fn serve(directory: &PathBuf, waiting: &Receiver<Work>, trouble: &Mutex<Option<io::Error>>) {
    for work in waiting {
        match work {
            Work::Write { name, content } => {
                let written = fs::create_dir_all(directory)
                    .and_then(|()| fs::write(directory.join(name), content));
                if let Err(error) = written {
                    let mut trouble = trouble.lock().unwrap_or_else(PoisonError::into_inner);
                    trouble.get_or_insert(error);
                }
            }
            Work::Tell(tell) => {
                let _ = tell.send(());
            }
        }
    }
}
