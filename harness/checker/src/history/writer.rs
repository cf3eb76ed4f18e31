//! Appends entries to the history file, and keeps the ones that the running rehearsal needs in
//! memory.

use std::borrow::Cow;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use rehearsal_core::boundary::Said;
use rehearsal_core::private_dir::create_output_dir;
use rehearsal_core::redact::redactor;
use rehearsal_core::text::hex;
use rustc_hash::FxHashSet;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use super::kinds::Kinds;
use super::shelf::Shelf;
use super::thin::Thinning;
use super::{Blob, Content, Entry, Event, Tally, Text, Words, naming};

/// The number of entries in memory that triggers the first compaction.
const LOOK: usize = 100_000;
/// The number of new entries between later compactions.
const LOOK_AGAIN: usize = 10_000;
/// Compaction keeps calls that completed within this many entries, because later entries may still
/// refer to them.
const RECENT: u64 = 5_000;

/// The initial size of a line buffer in bytes. Most lines fit.
const LINE: usize = 512;

/// The fields of an entry that the checker compares. They are never replaced with digests, so that
/// a history file gets the same verdict as its run.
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
    began: Instant,
    path: PathBuf,
    shelf: Shelf,
    inner: Mutex<Inner>,
    last: watch::Sender<u64>,
}

type Observer = Box<dyn Fn(&Entry) + Send>;

struct Inner {
    file: File,
    count: u64,
    /// The hash of all lines so far.
    digest: Sha256,
    entries: Vec<Entry>,
    /// The number of entries in memory that triggers the next compaction.
    look: usize,
    thinning: Thinning,
    kinds: Kinds,
    texts: FxHashSet<Text>,
    tally: Tally,
    observers: Vec<Observer>,
    /// The hashes of the payloads in the blob store.
    shelved: HashSet<String>,
    trouble: Option<io::Error>,
}

impl Inner {
    /// Compacts the entries and reserves room for those that arrive before the next compaction.
    fn thin(&mut self) {
        let until = self.count.saturating_sub(RECENT);
        self.thinning.thin(&mut self.entries, until);
        let kept = self.entries.len();
        self.look = LOOK.max(kept + LOOK_AGAIN);
        // Reallocating briefly doubles the memory use, whereas untouched capacity costs nothing, so
        // grow in large steps. If the reservation fails, the vector doubles as usual.
        if self.entries.capacity() < self.look {
            let _ = self.entries.try_reserve(7 * kept);
        }
    }
}

impl History {
    /// Creates `directory` and starts `history.jsonl` in it.
    ///
    /// # Errors
    /// Fails if the directory or the file cannot be created.
    pub fn begin(directory: &Path) -> Result<Self, HistoryError> {
        let path = directory.join("history.jsonl");
        let begun = create_output_dir(directory)
            .and_then(|()| Ok((File::create(&path)?, Shelf::new(&directory.join("blobs"))?)));
        let (file, shelf) = begun.map_err(|source| HistoryError {
            path: path.clone(),
            source,
        })?;
        Ok(Self {
            began: Instant::now(),
            path,
            shelf,
            inner: Mutex::new(Inner {
                file,
                count: 0,
                digest: Sha256::new(),
                entries: Vec::new(),
                look: LOOK,
                thinning: Thinning::default(),
                kinds: Kinds::default(),
                texts: FxHashSet::default(),
                tally: Tally::default(),
                observers: Vec::new(),
                shelved: HashSet::new(),
                trouble: None,
            }),
            last: watch::Sender::new(0),
        })
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends an event and returns its sequence number.
    pub fn append(&self, event: Event) -> u64 {
        let mut inner = self.inner();
        let seq = self.write(&mut inner, event, Hidden::default());
        drop(inner);
        self.last.send_replace(seq);
        seq
    }

    /// Appends the last line. It holds a digest of all earlier lines, so that readers can detect
    /// changes.
    pub fn end(&self) {
        let mut inner = self.inner();
        let digest = hex(&inner.digest.clone().finalize());
        let seq = self.write(&mut inner, Event::Ended { digest }, Hidden::default());
        drop(inner);
        self.last.send_replace(seq);
    }

    /// Appends a call with its payload and returns its sequence number.
    pub fn append_call(&self, mut call: Event, said: Said) -> u64 {
        let mut inner = self.inner();
        let common = inner.kinds.share(&mut call, said.statements.as_deref());
        let (mut hidden, mut statements) = (Hidden::default(), false);
        if let Some(common) = common {
            if let Some(kind) = common.new {
                self.write(&mut inner, kind, Hidden::default());
            }
            statements = common.statements;
            hidden = Hidden {
                kind: true,
                summary: common.summary,
            };
        }
        let content = if statements {
            said.content
        } else {
            said.whole()
        };
        let content = redactor().content(&content);
        if let Event::Called { content: own, .. } = &mut call {
            *own = self.shelve(&mut inner, Blob::of_call(&content), &content);
        }
        let seq = self.write(&mut inner, call, hidden);
        drop(inner);
        self.last.send_replace(seq);
        seq
    }

    /// Writes an entry to the file and keeps it in memory.
    fn write(&self, inner: &mut Inner, event: Event, hidden: Hidden) -> u64 {
        inner.count += 1;
        let at_us = u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX);
        let mut entry = Entry {
            seq: inner.count,
            at_us,
            event,
        };
        let taken = hidden.take(&mut entry.event);
        let mut line = Vec::with_capacity(LINE);
        serde_json::to_writer(&mut line, &entry).expect("an event can always be serialized");
        let line = String::from_utf8(line).expect("JSON is valid UTF-8");
        let mut line = match redactor().json_except(&line, IDENTIFIERS) {
            Cow::Owned(redacted) => redacted,
            Cow::Borrowed(_) => line,
        };
        line.push('\n');
        inner.digest.update(line.as_bytes());
        if let Err(error) = inner.file.write_all(line.as_bytes()) {
            inner.trouble.get_or_insert(error);
        }
        taken.give_back(&mut entry.event);
        entry.event.forget_content();
        entry.event.share_texts(&mut inner.texts);
        for observer in &inner.observers {
            observer(&entry);
        }
        let Inner { tally, entries, .. } = inner;
        match naming::heed(entries, &entry, &mut tally.kills) {
            naming::Heeded::Nothing => {}
            naming::Heeded::Named(seq) => tally.feed(&entries[naming::place(entries, seq)]),
            naming::Heeded::Renamed(seq, before) => tally.rename(entries, seq, &before),
        }
        tally.feed(&entry);
        // In memory, each call already has the fields of its kind.
        if !matches!(entry.event, Event::Kind { .. }) {
            entries.push(entry);
        }
        if inner.entries.len() >= inner.look {
            inner.thin();
        }
        inner.count
    }

    /// Creates a blob for an entry. A payload that is too long to inline goes to the blob store.
    pub fn blob(&self, content: &[u8]) -> Blob {
        let redacted = redactor().content(content);
        let mut blob = Blob::of(&redacted);
        // The checker compares length and hash, so they must describe the real content. A plain
        // hash would let a reader guess a short secret inside it.
        blob.len = content.len() as u64;
        if redactor().has_digests() {
            blob.sha256 = redactor().keyed_hash(content);
        } else if matches!(redacted, Cow::Owned(_)) {
            blob.sha256 = hex(&Sha256::digest(content));
        }
        if !blob.is_inline() {
            self.shelve(&mut self.inner(), Some(Box::new(blob.clone())), &redacted);
        }
        blob
    }

    /// Like [`History::blob`], but for the payload of a call or reply.
    pub fn content(&self, content: &[u8]) -> Content {
        let content = &*redactor().content(content);
        let blob = Blob::of_call(content)?;
        if blob.is_inline() {
            return Some(blob);
        }
        self.shelve(&mut self.inner(), Some(blob), content)
    }

    fn shelve(&self, inner: &mut Inner, blob: Content, content: &[u8]) -> Content {
        let long = blob.as_ref().filter(|blob| !blob.is_inline());
        if let Some(long) = long
            && inner.shelved.insert(long.sha256.clone())
        {
            self.shelf.put(long.sha256.clone(), content.to_vec());
        }
        blob
    }

    /// Calls `observer` with every future entry, in order and before the next entry can be
    /// appended.
    pub(crate) fn observe(&self, observer: impl Fn(&Entry) + Send + 'static) {
        self.inner().observers.push(Box::new(observer));
    }

    /// Subscribes to the latest sequence number.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.last.subscribe()
    }

    /// Wakes all subscribers without appending anything. Call it when state that is derived from
    /// the history has caught up.
    pub fn nudge(&self) {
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

    /// Calls the closure with the entries in memory. They have no call payloads, and a long history
    /// lacks the entries that compaction dropped. Appending from the closure deadlocks.
    pub fn read<T>(&self, look: impl FnOnce(&[Entry]) -> T) -> T {
        look(&self.inner().entries)
    }

    /// Calls the closure with the running counts. Appending from the closure deadlocks.
    pub fn tally<T>(&self, look: impl FnOnce(&Tally) -> T) -> T {
        look(&self.inner().tally)
    }

    /// Returns the first write error, if any. After a write error, the history cannot be trusted.
    pub fn trouble(&self) -> Option<String> {
        let of_shelf = self.shelf.trouble();
        let of_file = self.inner().trouble.as_ref().map(ToString::to_string);
        of_file
            .or(of_shelf)
            .map(|error| format!("{}: {error}", self.path.display()))
            .or_else(|| self.disk_is_full())
    }

    /// Tests for a full disk, which also makes the processes under test fail. A history line may
    /// still fit when their output does not, so this writes a larger file.
    fn disk_is_full(&self) -> Option<String> {
        let probe = self.path.with_extension("probe");
        let written = fs::write(&probe, vec![0; 64 * 1024]);
        let _ = fs::remove_file(&probe);
        let error = written.err()?;
        Some(format!(
            "{}: the disk, which also holds the process logs, is not writable: {error}",
            self.path.display()
        ))
    }
}

/// The fields of a call that are omitted from its line because its kind has them.
#[derive(Clone, Copy, Default)]
struct Hidden {
    kind: bool,
    summary: bool,
}

/// The fields that are removed from a call while it is serialized.
#[derive(Default)]
struct Taken {
    kind: Option<(super::Shared<rehearsal_core::shape::Shape>, Words)>,
    summary: Option<Text>,
}

impl Hidden {
    fn take(self, event: &mut Event) -> Taken {
        let mut taken = Taken::default();
        if let Event::Called {
            shape,
            actions,
            summary,
            ..
        } = event
            && self.kind
        {
            let words = std::mem::take(actions);
            taken.kind = shape.take().map(|shape| (shape, words));
            taken.summary = self.summary.then(|| std::mem::take(summary));
        }
        taken
    }
}

impl Taken {
    fn give_back(self, event: &mut Event) {
        if let Event::Called {
            shape,
            actions,
            summary,
            ..
        } = event
            && let Some((own, words)) = self.kind
        {
            (*shape, *actions) = (Some(own), words);
            if let Some(own) = self.summary {
                *summary = own;
            }
        }
    }
}

#[cfg(test)]
mod tests;
