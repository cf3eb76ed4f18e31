//! Finds out what the deployments of a run depend on, while the run goes on.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::time::SystemTime;

use rehearsal_inputs::{Checkout, FileLog, FileNotes, Inputs};

use crate::system::file_logs::{FileLogs, Subject};

/// The inputs that a run is known to have.
pub(super) struct Watch {
    run: String,
    started: SystemTime,
    logs: FileLogs,
    /// It keeps its digests, which is safe because a file that changes during the run is an error.
    pub(super) checkout: Checkout,
    startup: Inputs,
    known: BTreeMap<Subject, Vec<Inputs>>,
    /// A hash of each note that the inputs cover. The notes themselves would take far more memory.
    seen: HashSet<u64>,
    hasher: RandomState,
}

impl Watch {
    pub(super) fn new(
        run: String,
        started: SystemTime,
        logs: FileLogs,
        checkout: Checkout,
    ) -> Self {
        Self {
            run,
            started,
            logs,
            checkout,
            startup: Inputs::default(),
            known: BTreeMap::new(),
            seen: HashSet::new(),
            hasher: RandomState::new(),
        }
    }

    /// Forgets all inputs, and returns those of a system without work.
    pub(super) fn restart(&mut self) -> io::Result<Inputs> {
        self.known.clear();
        self.seen.clear();
        let notes = self.take_new(None, &self.logs.startup().clone())?;
        self.startup = Inputs::new(&notes, &self.run, &mut self.checkout)?;
        self.startup.check_unchanged_since(self.started)?;
        Ok(self.startup.clone())
    }

    /// Returns whether a system without work has used further files since [`Self::restart`].
    pub(super) fn has_new_startup(&mut self) -> bool {
        let notes = self.take_new(None, &self.logs.startup().clone());
        notes.map_or(true, |notes| !notes.is_empty())
    }

    /// Returns the inputs that `subject` has gained since the last call.
    ///
    /// # Errors
    /// If not all of its inputs are known, or one of them has changed during the run.
    pub(super) fn take_additions(&mut self, subject: &Subject) -> io::Result<Inputs> {
        let notes = self.take_new(Some(subject), &self.logs.of_subject(subject))?;
        let added = self
            .startup
            .additions(&notes, &self.run, &mut self.checkout)?;
        let known = self.known.entry(subject.clone()).or_default();
        known.push(added.clone());
        for inputs in known {
            inputs.check_unchanged_since(self.started)?;
        }
        Ok(added)
    }

    /// Fails if a file has changed that all deployments use.
    pub(super) fn check_startup(&self) -> io::Result<()> {
        self.startup.check_unchanged_since(self.started)
    }

    fn take_new(&mut self, subject: Option<&Subject>, log: &FileLog) -> io::Result<FileNotes> {
        let unseen = || io::Error::other("the harness cannot see which files the processes read");
        let mut notes = log.notes().ok_or_else(unseen)?;
        notes.retain(|path, note| {
            let usage = (note.usage as u8, &note.lines, note.is_explained());
            let hash = self.hasher.hash_one((subject, path.as_os_str(), usage));
            self.seen.insert(hash)
        });
        Ok(notes)
    }
}
