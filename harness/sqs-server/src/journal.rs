//! The on-disk journal. Before the server responds to a call that changed the state, it appends the
//! call to the journal. Replaying the journal therefore restores the state.
//!
//! The first line is a snapshot, and each further line is a call. Once the calls take much more
//! space than the snapshot, the file is replaced with a new snapshot.
//!
//! The file is never synced, so it survives a process crash but not a machine crash. That is enough
//! for rehearsals.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::receipt::Receipt;
use super::state::{Outgoing, QueueStore, ReceiveRequest, ServerConfig};
use super::time::Timestamp;

const FILE: &str = "queue-journal.jsonl";
const LOCK: &str = "queue-journal.lock";
const VERSION: u32 = 1;
/// The size in bytes below which a journal is not compacted.
const MIN_COMPACTION_LEN: u64 = 16 << 20;

/// A call that changed the state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    Create {
        queue: String,
        attributes: BTreeMap<String, String>,
        tags: BTreeMap<String, String>,
    },
    DeleteQueue {
        queue: String,
    },
    SetAttributes {
        queue: String,
        attributes: BTreeMap<String, String>,
    },
    Tag {
        queue: String,
        tags: BTreeMap<String, String>,
    },
    Untag {
        queue: String,
        keys: Vec<String>,
    },
    Purge {
        queue: String,
    },
    Send {
        queue: String,
        messages: Vec<Outgoing>,
    },
    Receive {
        queue: String,
        max: usize,
        visibility: Option<u32>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        attempt: Option<String>,
    },
    Delete {
        queue: String,
        receipts: Vec<Receipt>,
    },
    ChangeVisibility {
        queue: String,
        receipts: Vec<(Receipt, u32)>,
    },
    MakeDue {
        message: Uuid,
    },
    ForgetSent {
        message: Uuid,
    },
    StartTransfer {
        id: Uuid,
        source: String,
        destination: Option<String>,
        rate: Option<u32>,
    },
    CancelTransfer {
        id: Uuid,
    },
}

impl Record {
    /// Applies the call again. Errors are ignored, because the replay is deterministic: anything
    /// that fails now also failed in the original call.
    fn replay(self, state: &mut QueueStore, now: Timestamp) {
        match self {
            Self::Create {
                queue,
                attributes,
                tags,
            } => {
                let _ = state.create(&queue, &attributes, &tags, now);
            }
            Self::DeleteQueue { queue } => {
                let _ = state.delete_queue(&queue, now);
            }
            Self::SetAttributes { queue, attributes } => {
                let _ = state.set_attributes(&queue, &attributes, now);
            }
            Self::Tag { queue, tags } => {
                let _ = state.tag(&queue, &tags);
            }
            Self::Untag { queue, keys } => {
                let _ = state.untag(&queue, &keys);
            }
            Self::Purge { queue } => {
                let _ = state.purge(&queue, now);
            }
            Self::Send { queue, messages } => {
                let _ = state.send(&queue, &messages, now);
            }
            Self::Receive {
                queue,
                max,
                visibility,
                attempt,
            } => {
                let request = ReceiveRequest {
                    max,
                    visibility,
                    is_long_poll: true,
                    attempt: attempt.as_deref(),
                };
                let _ = state.receive(&queue, request, now);
            }
            Self::Delete { queue, receipts } => {
                for receipt in receipts {
                    let _ = state.delete(&queue, receipt, now);
                }
            }
            Self::ChangeVisibility { queue, receipts } => {
                for (receipt, seconds) in receipts {
                    let _ = state.change_visibility(&queue, receipt, seconds, now);
                }
            }
            Self::MakeDue { message } => {
                state.make_due(message, now);
            }
            Self::ForgetSent { message } => {
                state.forget_sent(message);
            }
            Self::StartTransfer {
                id,
                source,
                destination,
                rate,
            } => {
                let _ = state.start_move_task(id, &source, destination.as_deref(), rate, now);
            }
            Self::CancelTransfer { id } => {
                let _ = state.cancel_move_task(id, now);
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Snapshot<S> {
    version: u32,
    at: Timestamp,
    state: S,
}

/// An open journal.
#[derive(Debug)]
pub(crate) struct Journal {
    directory: PathBuf,
    file: File,
    /// The lock file that keeps other servers from opening this journal.
    lock: File,
    line: Vec<u8>,
    /// The number of bytes appended since the snapshot.
    appended_len: u64,
    /// The size of the snapshot in bytes.
    snapshot_len: u64,
    /// Whether a write has failed. After that, the file no longer matches the state in memory.
    has_failed: bool,
}

/// A failure to open a journal.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JournalError {
    #[error("another queue server is using the journal")]
    InUse,
    #[error("invalid line {line} in {FILE}: {reason}")]
    Damaged { line: usize, reason: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Drop for Journal {
    fn drop(&mut self) {
        // Closing the file is not enough, because a process that was just forked shares the lock.
        let _ = self.lock.unlock();
    }
}

impl Journal {
    /// Opens the journal in a directory. Returns the journal, the restored state and the time of
    /// the last record.
    ///
    /// `config` replaces the configuration that was saved with the state.
    pub(crate) fn open(
        directory: &Path,
        config: ServerConfig,
    ) -> Result<(Self, QueueStore, Timestamp), JournalError> {
        fs::create_dir_all(directory)?;
        let lock = File::create(directory.join(LOCK))?;
        lock.try_lock().map_err(|error| match error {
            fs::TryLockError::WouldBlock => JournalError::InUse,
            fs::TryLockError::Error(error) => error.into(),
        })?;
        let path = directory.join(FILE);
        let (mut state, last) = if path.exists() {
            read(&path)?
        } else {
            (QueueStore::new(config.clone()), Timestamp::default())
        };
        state.set_config(config);
        let (file, snapshot_len) = write_snapshot(directory, &state, last)?;
        let journal = Self {
            directory: directory.to_owned(),
            file,
            lock,
            line: Vec::new(),
            appended_len: 0,
            snapshot_len,
            has_failed: false,
        };
        Ok((journal, state, last))
    }

    /// Appends a call. `state` must already include the call's changes.
    pub(crate) fn append(
        &mut self,
        record: &Record,
        state: &QueueStore,
        now: Timestamp,
    ) -> io::Result<()> {
        if self.has_failed {
            return Err(io::Error::other("an earlier write to the journal failed"));
        }
        let result = self.try_append(record, state, now);
        self.has_failed = result.is_err();
        result
    }

    fn try_append(
        &mut self,
        record: &Record,
        state: &QueueStore,
        now: Timestamp,
    ) -> io::Result<()> {
        self.line.clear();
        serde_json::to_writer(&mut self.line, &(now, record))?;
        self.line.push(b'\n');
        self.file.write_all(&self.line)?;
        self.appended_len += self.line.len() as u64;
        if self.appended_len > MIN_COMPACTION_LEN.max(4 * self.snapshot_len) {
            (self.file, self.snapshot_len) = write_snapshot(&self.directory, state, now)?;
            self.appended_len = 0;
        }
        Ok(())
    }
}

fn write_snapshot(directory: &Path, state: &QueueStore, at: Timestamp) -> io::Result<(File, u64)> {
    let path = directory.join(FILE);
    let new = path.with_extension("new");
    let mut line = serde_json::to_vec(&Snapshot {
        version: VERSION,
        at,
        state,
    })?;
    line.push(b'\n');
    let mut file = OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(true)
        .open(&new)?;
    file.write_all(&line)?;
    fs::rename(new, path)?;
    Ok((file, line.len() as u64))
}

fn read(path: &Path) -> Result<(QueueStore, Timestamp), JournalError> {
    let damaged = |line: usize, reason: String| JournalError::Damaged { line, reason };
    let mut reader = BufReader::new(File::open(path)?);
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line)?;
    let Snapshot {
        version,
        at: mut last,
        mut state,
    } = serde_json::from_slice::<Snapshot<QueueStore>>(&line)
        .map_err(|error| damaged(1, error.to_string()))?;
    if version != VERSION {
        return Err(damaged(
            1,
            format!("found version {version}, but this server only reads version {VERSION}"),
        ));
    }
    state.restore();
    for number in 2.. {
        line.clear();
        reader.read_until(b'\n', &mut line)?;
        // Ignore an incomplete last line. It means that the server was killed while writing the
        // line, before it responded to the request.
        if line.pop() != Some(b'\n') {
            break;
        }
        let (now, record): (Timestamp, Record) =
            serde_json::from_slice(&line).map_err(|error| damaged(number, error.to_string()))?;
        record.replay(&mut state, now);
        last = now;
    }
    Ok((state, last))
}
