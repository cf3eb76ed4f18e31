//! Appends entries to the file, and keeps of them what is needed while things go on.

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

/// So many entries may come before memory looks for those that are over.
const LOOK: usize = 100_000;
/// After that it looks again once it has grown by so many.
const LOOK_AGAIN: usize = 10_000;
/// Of a call that ended within the last so many entries something may still be told.
const RECENT: u64 = 5_000;

/// Room for most lines, in bytes.
const LINE: usize = 512;

/// The members of an entry that the checker compares. They are never stored as digests, so that
/// a history file gets the same verdict as its run.
const IDENTIFIERS: &[&str] = &[
    "author",
    "captured",
    "dependency",
    "end",
    "group",
    "id",
    "ids",
    "in_hand",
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
    "value",
];

/// A history could not be begun.
#[derive(Debug, thiserror::Error)]
#[error("cannot write the history at {path}: {source}; choose another place with `--reports`")]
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
    /// Of all lines so far.
    digest: Sha256,
    entries: Vec<Entry>,
    /// At how many entries memory looks for those that are over.
    look: usize,
    thinning: Thinning,
    kinds: Kinds,
    texts: FxHashSet<Text>,
    tally: Tally,
    observers: Vec<Observer>,
    /// The names of the contents that are on the shelf.
    shelved: HashSet<String>,
    trouble: Option<io::Error>,
}

impl Inner {
    /// Drops what is over, and makes room for what comes until the next look.
    fn thin(&mut self) {
        let until = self.count.saturating_sub(RECENT);
        self.thinning.thin(&mut self.entries, until);
        let kept = self.entries.len();
        self.look = LOOK.max(kept + LOOK_AGAIN);
        // To grow is to hold all twice for a moment, while room that is never written takes no
        // memory: so it grows seldom. Where that much is refused, it doubles as ever.
        if self.entries.capacity() < self.look {
            let _ = self.entries.try_reserve(7 * kept);
        }
    }
}

impl History {
    /// Begins `history.jsonl` in this directory, which is made.
    ///
    /// # Errors
    /// When the directory or the file cannot be made.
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

    /// Where it is written.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Appends one event and returns its place in the order.
    pub fn append(&self, event: Event) -> u64 {
        let mut inner = self.inner();
        let seq = self.write(&mut inner, event, Hidden::default());
        drop(inner);
        self.last.send_replace(seq);
        seq
    }

    /// Appends the last line, with a digest of all before: entries that are taken out later are
    /// missed.
    pub fn end(&self) {
        let mut inner = self.inner();
        let digest = hex(&inner.digest.clone().finalize());
        let seq = self.write(&mut inner, Event::Ended { digest }, Hidden::default());
        drop(inner);
        self.last.send_replace(seq);
    }

    /// Appends a call with what it says and returns its place in the order.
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

    /// Writes an entry and keeps it.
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
        serde_json::to_writer(&mut line, &entry).expect("an event always serialises");
        let line = String::from_utf8(line).expect("JSON is text");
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
        // What all calls of a kind have in common is told by each of them.
        if !matches!(entry.event, Event::Kind { .. }) {
            entries.push(entry);
        }
        if inner.entries.len() >= inner.look {
            inner.thin();
        }
        inner.count
    }

    /// Describes content for an entry; what is not inline is kept in a file by its hash.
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

    /// Like [`History::blob`], for what is said in a call or a reply.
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

    /// Shows every further entry to somebody, in order and before anybody else can append.
    pub(crate) fn observe(&self, observer: impl Fn(&Entry) + Send + 'static) {
        self.inner().observers.push(Box::new(observer));
    }

    /// The last place in the order so far, and its changes.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.last.subscribe()
    }

    /// Wakes everybody who watches, although nothing was appended: something that is
    /// derived from the history has caught up with it.
    pub fn nudge(&self) {
        self.last.send_modify(|_| {});
    }

    /// The last place in the order so far.
    pub fn last(&self) -> u64 {
        *self.last.borrow()
    }

    /// All entries so far that are not over.
    pub fn entries(&self) -> Vec<Entry> {
        self.inner().entries.clone()
    }

    /// Looks at the entries so far without copying them. Of a long history, ordinary calls
    /// that are over are left out; contents of calls are always. Appending inside is a
    /// deadlock.
    pub fn read<T>(&self, look: impl FnOnce(&[Entry]) -> T) -> T {
        look(&self.inner().entries)
    }

    /// Looks at what was counted so far. Appending inside is a deadlock.
    pub fn tally<T>(&self, look: impl FnOnce(&Tally) -> T) -> T {
        look(&self.inner().tally)
    }

    /// Whether something could not be written: the history is then no evidence.
    pub fn trouble(&self) -> Option<String> {
        let of_shelf = self.shelf.trouble();
        let of_file = self.inner().trouble.as_ref().map(ToString::to_string);
        of_file
            .or(of_shelf)
            .map(|error| format!("{}: {error}", self.path.display()))
            .or_else(|| self.disk_is_full())
    }

    /// Whoever writes there fails, also the processes under test. A line may still find
    /// room where their output finds none, so this asks for more.
    fn disk_is_full(&self) -> Option<String> {
        let probe = self.path.with_extension("probe");
        let written = fs::write(&probe, vec![0; 64 * 1024]);
        let _ = fs::remove_file(&probe);
        let error = written.err()?;
        Some(format!(
            "{}, where processes write their output too: {error}",
            self.path.display()
        ))
    }
}

/// What of a call stands with its kind, and is not written again.
#[derive(Clone, Copy, Default)]
struct Hidden {
    kind: bool,
    summary: bool,
}

/// What was taken from a call while it is written.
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
