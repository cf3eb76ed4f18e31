//! Appends entries to the history file. The entries are also kept in memory, where the running
//! rehearsal can read them. In a long run, *compaction* frees memory by dropping the entries that
//! are no longer needed.

use std::borrow::Cow;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use rehearsal_core::call::Payload;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::redactor;
use rehearsal_core::text::hex;
use rustc_hash::FxHashSet;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use super::blob_store::BlobStore;
use super::compaction::Compactor;
use super::kinds::KindWriter;
use super::{Blob, Content, Entry, Event, StringList, Tally, Text, late_attribution};

/// The number of entries in memory that triggers the first compaction.
const FIRST_COMPACTION: usize = 100_000;
/// The number of entries to append after one compaction before the next one starts.
const COMPACTION_INTERVAL: usize = 10_000;
/// The number of recent entries whose calls survive compaction. A future entry may still refer to
/// those calls.
const RECENT_ENTRIES: u64 = 5_000;

/// The initial size of a line buffer in bytes. Most lines fit.
const LINE_CAPACITY: usize = 512;

/// The fields of an entry that the checker compares. Redaction can replace sensitive values with
/// hashes, but it never does so in these fields. Checking the saved file therefore gives the same
/// verdict as the original run.
const IDENTIFIERS: &[&str] = &[
    "caller",
    "captured",
    "dependency",
    "group",
    "id",
    "ids",
    "in_flight",
    "incarnation",
    "job",
    "label",
    "message",
    "message_id",
    "messages",
    "others",
    "parent",
    "queue",
    "receipt",
    "receipts",
    "request",
    "route",
    "sequence",
    "stage",
    "terminal",
    "value",
];

/// The history file could not be created.
#[derive(Debug, thiserror::Error)]
#[error("cannot write the history to {path}: {source}; choose another directory with `--reports`")]
pub struct HistoryError {
    path: PathBuf,
    source: io::Error,
}

/// The history of one rehearsal.
pub struct History {
    /// Returns the time that the rehearsal has skipped.
    skipped: OnceLock<Box<dyn Fn() -> Duration + Send + Sync>>,
    inner: Mutex<Inner>,
    last: watch::Sender<u64>,
}

type Observer = Box<dyn Fn(&Entry) + Send>;

struct Inner {
    path: PathBuf,
    /// `None` once the history is finished.
    file: Option<File>,
    blob_store: BlobStore,
    started_at: Instant,
    /// The time that had been skipped at `started_at`.
    skipped_before: Duration,
    count: u64,
    /// The hash of all lines so far.
    digest: Sha256,
    entries: Vec<Entry>,
    /// The number of entries in memory that triggers the next compaction.
    compact_at: usize,
    compactor: Compactor,
    kinds: KindWriter,
    texts: FxHashSet<Text>,
    tally: Tally,
    observers: Vec<Observer>,
    /// The hashes of the payloads in the blob store.
    stored_blobs: HashSet<String>,
    write_error: Option<io::Error>,
}

impl Inner {
    fn create(directory: &Path, skipped_before: Duration) -> Result<Self, HistoryError> {
        let path = directory.join("history.jsonl");
        let created = create_output_dir(directory).and_then(|()| {
            Ok((
                File::create(&path)?,
                BlobStore::new(&directory.join("blobs"))?,
            ))
        });
        let (file, blob_store) = created.map_err(|source| HistoryError {
            path: path.clone(),
            source,
        })?;
        Ok(Self {
            path,
            file: Some(file),
            blob_store,
            started_at: Instant::now(),
            skipped_before,
            count: 0,
            digest: Sha256::new(),
            entries: Vec::new(),
            compact_at: FIRST_COMPACTION,
            compactor: Compactor::default(),
            kinds: KindWriter::default(),
            texts: FxHashSet::default(),
            tally: Tally::default(),
            observers: Vec::new(),
            stored_blobs: HashSet::new(),
            write_error: None,
        })
    }

    fn store_blob(&mut self, blob: Content, content: &[u8]) -> Content {
        let long = blob.as_ref().filter(|blob| !blob.is_inline());
        if let Some(long) = long
            && self.file.is_some()
            && self.stored_blobs.insert(long.sha256.clone())
        {
            self.blob_store.put(long.sha256.clone(), content.to_vec());
        }
        blob
    }

    /// Compacts the entries, and reserves room for the entries that will arrive before the next
    /// compaction.
    fn compact(&mut self) {
        let until = self.count.saturating_sub(RECENT_ENTRIES);
        self.compactor.compact(&mut self.entries, until);
        let kept = self.entries.len();
        self.compact_at = FIRST_COMPACTION.max(kept + COMPACTION_INTERVAL);
        // Grow in large steps. Each reallocation briefly doubles the memory use, but unused
        // capacity takes no physical memory. If the reservation fails, the vector grows as usual.
        if self.entries.capacity() < self.compact_at {
            let _ = self.entries.try_reserve(7 * kept);
        }
    }
}

impl History {
    /// Creates `directory` and starts `history.jsonl` in it.
    ///
    /// # Errors
    /// Fails if the directory or the file cannot be created.
    pub fn create(directory: &Path) -> Result<Self, HistoryError> {
        Ok(Self {
            skipped: OnceLock::new(),
            inner: Mutex::new(Inner::create(directory, Duration::ZERO)?),
            last: watch::Sender::new(0),
        })
    }

    /// Starts an empty history in `directory`, for another test on the same processes. Returns the
    /// entries of the old one. Each [`LiveModel`](crate::model::LiveModel) stays with the old history.
    ///
    /// # Errors
    /// Fails if the directory or the file cannot be created.
    pub fn start_over(&self, directory: &Path) -> Result<Vec<Entry>, HistoryError> {
        let new = Inner::create(directory, self.skipped())?;
        let old = std::mem::replace(&mut *self.inner(), new);
        self.last.send_replace(0);
        Ok(old.entries)
    }

    fn skipped(&self) -> Duration {
        self.skipped
            .get()
            .map_or(Duration::ZERO, |skipped| skipped())
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn path(&self) -> PathBuf {
        self.inner().path.clone()
    }

    /// Appends an event and returns its sequence number.
    pub fn append(&self, event: Event) -> u64 {
        let mut inner = self.inner();
        let seq = self.write(&mut inner, event, OmittedFields::default());
        drop(inner);
        self.last.send_replace(seq);
        seq
    }

    /// Appends the last line of the file. That line contains a hash of all earlier lines, so that
    /// readers can detect whether the file was modified. Later entries are kept only in memory.
    pub fn finish(&self) {
        let mut inner = self.inner();
        let digest = hex(&inner.digest.clone().finalize());
        let seq = self.write(
            &mut inner,
            Event::Ended { digest },
            OmittedFields::default(),
        );
        inner.file = None;
        drop(inner);
        self.last.send_replace(seq);
    }

    /// Appends a call with its payload and returns its sequence number.
    ///
    /// To save space, the fields that repeated calls share are written once, in an `Event::Kind`
    /// entry. The line of the call omits the fields that its kind already has.
    pub fn append_call(&self, mut call: Event, payload: Payload) -> u64 {
        redactor().observe_body(&payload.content);
        let mut inner = self.inner();
        let kind_match = inner.kinds.intern(&mut call, payload.statements.as_deref());
        let mut omitted = OmittedFields::default();
        let mut kind_has_statements = false;
        if let Some(kind_match) = kind_match {
            if let Some(kind) = kind_match.definition {
                self.write(&mut inner, kind, OmittedFields::default());
            }
            kind_has_statements = kind_match.same_statements;
            omitted = OmittedFields {
                kind: true,
                summary: kind_match.same_summary,
            };
        }
        let content = if kind_has_statements {
            payload.content
        } else {
            payload.into_bytes()
        };
        let content = redactor().content(&content);
        if let Event::Called { content: value, .. } = &mut call {
            *value = inner.store_blob(Blob::for_call(&content), &content);
        }
        let seq = self.write(&mut inner, call, omitted);
        drop(inner);
        self.last.send_replace(seq);
        seq
    }

    /// Makes the timestamps of later entries include the skipped time, which `skipped` returns.
    /// Calling this method again has no effect.
    pub fn follow_clock(&self, skipped: impl Fn() -> Duration + Send + Sync + 'static) {
        self.skipped.get_or_init(|| Box::new(skipped));
    }

    /// Writes an entry to the file and keeps it in memory.
    fn write(&self, inner: &mut Inner, event: Event, omitted: OmittedFields) -> u64 {
        inner.count += 1;
        let elapsed =
            inner.started_at.elapsed() + self.skipped().saturating_sub(inner.skipped_before);
        let at_us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let mut entry = Entry {
            seq: inner.count,
            at_us,
            event,
        };
        // Write the line, without the omitted fields and with secrets masked.
        let taken = omitted.take(&mut entry.event);
        let mut line = Vec::with_capacity(LINE_CAPACITY);
        serde_json::to_writer(&mut line, &entry).expect("an event can always be serialized");
        let line = String::from_utf8(line).expect("JSON is valid UTF-8");
        let mut line = match redactor().json_except(&line, IDENTIFIERS) {
            Cow::Owned(redacted) => redacted,
            Cow::Borrowed(_) => line,
        };
        line.push('\n');
        inner.digest.update(line.as_bytes());
        if let Some(file) = &mut inner.file
            && let Err(error) = file.write_all(line.as_bytes())
        {
            inner.write_error.get_or_insert(error);
        }
        // The entry in memory has the omitted fields, but not the payload.
        taken.restore(&mut entry.event);
        entry.event.drop_content();
        entry.event.intern_strings(&mut inner.texts);
        for observer in &inner.observers {
            observer(&entry);
        }
        // This entry may name the message of an earlier entry. Update that entry and the counts.
        let Inner { tally, entries, .. } = inner;
        match late_attribution::apply(entries, &entry, &mut tally.crashed_roles) {
            late_attribution::Change::Nothing => {}
            late_attribution::Change::Attributed(seq) => {
                tally.apply(&entries[late_attribution::index_of(entries, seq)]);
            }
            late_attribution::Change::Reattributed(seq, old_message) => {
                tally.reattribute(entries, seq, &old_message);
            }
        }
        tally.apply(&entry);
        // `Kind` entries save space in the file by storing the fields that repeated calls share.
        // They are not needed in memory, where each call keeps all its fields.
        if !matches!(entry.event, Event::Kind { .. }) {
            entries.push(entry);
        }
        if inner.entries.len() >= inner.compact_at {
            inner.compact();
        }
        inner.count
    }

    /// Creates a `Blob` for `content`. If the content is too long to store in the entry itself, it
    /// is written to the blob store.
    pub fn blob(&self, content: &[u8]) -> Blob {
        redactor().observe_body(content);
        let redacted = redactor().content(content);
        let mut blob = Blob::new(&redacted);
        // The checker compares blobs by length and hash, so these two fields must describe the
        // unredacted content. If the content may include sensitive values, use a keyed hash. With a
        // plain hash, anyone who reads the file could find a short secret by brute force.
        blob.len = content.len() as u64;
        if redactor().has_digests() {
            blob.sha256 = redactor().keyed_hash(content);
        } else if matches!(redacted, Cow::Owned(_)) {
            blob.sha256 = hex(&Sha256::digest(content));
        }
        if !blob.is_inline() {
            self.inner()
                .store_blob(Some(Box::new(blob.clone())), &redacted);
        }
        blob
    }

    /// Like [`History::blob`], but for the payload of a call or reply.
    pub fn content(&self, content: &[u8]) -> Content {
        redactor().observe_body(content);
        let content = &*redactor().content(content);
        let blob = Blob::for_call(content)?;
        if blob.is_inline() {
            return Some(blob);
        }
        self.inner().store_blob(Some(blob), content)
    }

    /// Calls `observer` with every future entry, in order. The next entry cannot be appended until
    /// `observer` returns.
    pub(crate) fn observe(&self, observer: impl Fn(&Entry) + Send + 'static) {
        self.inner().observers.push(Box::new(observer));
    }

    /// Returns a receiver that is updated with the sequence number of each new entry.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.last.subscribe()
    }

    /// Wakes the receivers from [`History::watch`] without appending anything. Call this after you
    /// update state that those receivers are waiting for.
    pub fn wake_watchers(&self) {
        self.last.send_modify(|_| {});
    }

    /// Returns the latest sequence number.
    pub fn last(&self) -> u64 {
        *self.last.borrow()
    }

    /// Returns a copy of the entries in memory.
    pub fn entries(&self) -> Vec<Entry> {
        self.inner().entries.clone()
    }

    /// Calls `f` with the entries that are in memory. These entries do not include the payloads of
    /// calls, and compaction may have dropped some entries. `f` must not append to the history,
    /// because that would deadlock.
    pub fn read<T>(&self, f: impl FnOnce(&[Entry]) -> T) -> T {
        f(&self.inner().entries)
    }

    /// Calls `f` with the running counts. `f` must not append to the history, because that would
    /// deadlock.
    pub fn tally<T>(&self, f: impl FnOnce(&Tally) -> T) -> T {
        f(&self.inner().tally)
    }

    /// Returns the first write error, if any. After a write error, the history cannot be trusted.
    pub fn write_error(&self) -> Option<String> {
        let blob_error = self.inner().blob_store.first_error();
        let file_error = self.inner().write_error.as_ref().map(ToString::to_string);
        file_error
            .or(blob_error)
            .map(|error| format!("{}: {error}", self.path().display()))
            .or_else(|| self.probe_disk())
    }

    /// Checks whether the disk is full, because a full disk can make the processes under test fail.
    /// A nearly full disk may have room for a short history line but not for the process logs, so
    /// this function writes a larger test file.
    fn probe_disk(&self) -> Option<String> {
        let probe = self.path().with_extension("probe");
        let written = fs::write(&probe, vec![0; 64 * 1024]);
        let _ = fs::remove_file(&probe);
        let error = written.err()?;
        Some(format!(
            "{}: cannot write to the disk that holds this file and the process logs: {error}",
            self.path().display()
        ))
    }
}

/// The fields to omit when a call is written, because an [`Event::Kind`] entry already has them.
#[derive(Clone, Copy, Default)]
struct OmittedFields {
    kind: bool,
    summary: bool,
}

/// The fields that are temporarily removed from a call, so that they are not serialized.
#[derive(Default)]
struct TakenFields {
    kind: Option<(
        super::Shared<rehearsal_core::normalized::NormalizedCall>,
        StringList,
    )>,
    summary: Option<Text>,
}

impl OmittedFields {
    fn take(self, event: &mut Event) -> TakenFields {
        let mut taken = TakenFields::default();
        if let Event::Called {
            normalized,
            actions,
            summary,
            ..
        } = event
            && self.kind
        {
            let taken_actions = std::mem::take(actions);
            taken.kind = normalized
                .take()
                .map(|normalized| (normalized, taken_actions));
            taken.summary = self.summary.then(|| std::mem::take(summary));
        }
        taken
    }
}

impl TakenFields {
    fn restore(self, event: &mut Event) {
        if let Event::Called {
            normalized,
            actions,
            summary,
            ..
        } = event
            && let Some((value, taken_actions)) = self.kind
        {
            *normalized = Some(value);
            *actions = taken_actions;
            if let Some(value) = self.summary {
                *summary = value;
            }
        }
    }
}

#[cfg(test)]
mod tests;
