//! Where each deployment notes the files that it uses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rehearsal_inputs::FileLog;
use rehearsal_verdict::model::point::Load;
use rehearsal_verdict::model::reuse::Kind;
use serde::{Deserialize, Serialize};

/// The kinds of message that a deployment gets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Subject {
    pub(crate) kind: Kind,
    /// The second kind in a race of two different ones.
    pub(crate) against: Option<String>,
}

impl Subject {
    pub(crate) fn of(load: &Load) -> Self {
        Self {
            kind: load.kind.clone(),
            against: load.against.clone(),
        }
    }

    pub(crate) fn is_among(&self, kinds: &BTreeSet<Kind>) -> bool {
        kinds.contains(&self.kind) && (self.against.is_none() || kinds.contains(&self.against))
    }
}

/// One log for the systems without work, and one for each [`Subject`]. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct FileLogs {
    startup: FileLog,
    /// The key `None` shows that a system without work has started.
    begun: Arc<Mutex<BTreeMap<Option<Subject>, FileLog>>>,
}

impl FileLogs {
    /// Returns the log for a deployment that gets `load`.
    pub(crate) fn of(&self, load: &Load) -> FileLog {
        self.begin((load.messages > 0).then(|| Subject::of(load)))
    }

    pub(crate) fn of_subject(&self, subject: &Subject) -> FileLog {
        self.begin(Some(subject.clone()))
    }

    fn begin(&self, subject: Option<Subject>) -> FileLog {
        let mut begun = self.begun();
        let log = begun
            .entry(subject)
            .or_insert_with_key(|subject| match subject {
                Some(_) => self.startup.branch(),
                None => self.startup.clone(),
            });
        log.clone()
    }

    pub(crate) fn startup(&self) -> &FileLog {
        &self.startup
    }

    /// Returns whether [`Self::startup`] has the notes of a whole start.
    pub(crate) fn has_started(&self) -> bool {
        self.begun().contains_key(&None)
    }

    pub(crate) fn subjects(&self) -> Vec<Subject> {
        self.begun().keys().flatten().cloned().collect()
    }

    fn begun(&self) -> MutexGuard<'_, BTreeMap<Option<Subject>, FileLog>> {
        self.begun.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
