//! The evidence of one batch of a [journal](crate::journal), which is all that its verdicts depend on.
//!
//! A recording has facts and no results. It does not have the plan, the expected states or the
//! outcomes, so a change to any rule shows when it is judged again.

pub mod control;
pub mod shortfall;
pub mod test;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use rehearsal_core::evidence::{FileAccess, is_default};
use rehearsal_core::format::{NewerFormat, Version};
use rehearsal_manifest::{Manifest, SavedManifest};
use serde::{Deserialize, Serialize};

use self::control::{FirstControls, FurtherControls};
use self::test::{RecordedTest, TestRun};
use crate::model::flow::SourcedCall;
use crate::model::point::{Load, TestCase};
use crate::model::request::Request;
use crate::model::reuse::{Kind, Reuse};

/// Everything that one run of the harness has seen, with the runs that it has reused.
#[derive(Serialize, Deserialize)]
pub struct Recording {
    /// Only a file in the first format has this.
    #[serde(default, skip_serializing)]
    version: Version<1>,
    pub manifest: SavedManifest,
    pub request: Request,
    pub first: FirstControls,
    /// The first controls of the [reused](Self::reuse) kinds, with the newest exploration first. Runs are
    /// compared only with the idle system of their own exploration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<FirstControls>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reuse: Reuse,
    pub further: FurtherControls,
    /// The fault-free runs in which several messages were submitted at once. Each load has two.
    pub concurrent: Vec<(Load, Arc<TestRun>)>,
    /// A journal has a line for each test.
    #[serde(default, skip_serializing)]
    pub tests: Vec<RecordedTest>,
    /// The code that makes each call, for the kinds of message that have a finding.
    pub sources: Vec<(Option<String>, Vec<SourcedCall>)>,
    /// The writes of all runs that were refused, or that have changed real files.
    pub file_access: FileAccess,
    /// Whether every planned test is here or in an earlier batch. A run may have been interrupted or limited.
    pub is_complete: bool,
}

/// A text that this version of the harness cannot read as a [`Recording`].
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    #[error("it is damaged: {0}")]
    Json(#[from] serde_json::Error),
}

impl Recording {
    /// Begins the recording of an exploration whose first control runs are over.
    pub fn new(manifest: &Manifest, request: &Request, first: FirstControls) -> Self {
        Self {
            version: Version,
            manifest: manifest.saved().clone(),
            request: request.clone(),
            first,
            earlier: Vec::new(),
            reuse: Reuse::default(),
            further: FurtherControls::default(),
            concurrent: Vec::new(),
            tests: Vec::new(),
            sources: Vec::new(),
            file_access: FileAccess::default(),
            is_complete: false,
        }
    }

    /// Takes from the `saved` recording all runs of the kinds that `reuse` lists.
    pub(crate) fn adopt(&mut self, saved: &mut Self, reuse: Reuse) {
        let kinds = &reuse.kinds;
        let is_kept = |load: &Load| reuse.covers(load);
        self.earlier = saved.all_first().cloned().collect();
        self.earlier.retain_mut(|controls| controls.retain(kinds));
        self.further.adopt(&saved.further, is_kept);
        // Tests that stay in `saved` need its concurrent runs, because its plan does.
        let concurrent = saved.concurrent.iter().filter(|(load, _)| is_kept(load));
        self.concurrent.extend(concurrent.cloned());
        let is_moved = |recorded: &mut RecordedTest| is_kept(&recorded.test.load());
        for mut recorded in saved.tests.extract_if(.., is_moved) {
            recorded.is_reused = true;
            self.tests.push(recorded);
        }
        let sources = saved.sources.iter();
        self.sources
            .extend(sources.filter(|(kind, _)| kinds.contains(kind)).cloned());
        if reuse.reruns.is_empty() {
            self.file_access.extend(saved.file_access.clone());
        } else {
            // A kind that runs again may no longer make its refused write.
            let controls = self.earlier.iter().flat_map(|one| one.fault_free.values());
            let tests = self.tests.iter().flat_map(|recorded| &recorded.first.run);
            let controls = controls.flatten().map(|run| &run.file_access);
            for access in controls.chain(tests.map(|run| &run.file_access)) {
                self.file_access.extend(access.clone());
            }
        }
        self.reuse = reuse;
    }

    /// Returns a recording that has only the control runs of `kinds`.
    #[must_use]
    pub fn controls_of(&self, kinds: &BTreeSet<Kind>) -> Self {
        let mut earlier: Vec<_> = self.all_first().cloned().collect();
        earlier.retain_mut(|controls| controls.retain(kinds));
        Self {
            version: self.version,
            manifest: SavedManifest::default(),
            request: self.request.clone(),
            first: self.first.without_loads(),
            earlier,
            reuse: Reuse::default(),
            further: self.further.clone(),
            concurrent: Vec::new(),
            tests: Vec::new(),
            sources: Vec::new(),
            file_access: FileAccess::default(),
            is_complete: false,
        }
    }

    /// Returns the first controls of this exploration, and then those of each earlier one.
    pub(crate) fn all_first(&self) -> impl Iterator<Item = &FirstControls> + Clone {
        std::iter::once(&self.first).chain(&self.earlier)
    }

    /// Records that the deployments of `test` can give no more time. Returns whether that is new.
    pub fn set_out_of_time(&mut self, test: &TestCase) -> bool {
        let key = test.key();
        let recorded = self
            .tests
            .iter_mut()
            .filter(|recorded| recorded.test.key() == key);
        let attempts = recorded.flat_map(|recorded| {
            recorded
                .confirmation
                .iter_mut()
                .chain([&mut recorded.first])
        });
        let mut is_new = false;
        for run in attempts.flat_map(|attempt| &mut attempt.run) {
            is_new |= !std::mem::replace(&mut run.is_out_of_time, true);
        }
        is_new
    }

    /// Returns the paths of the histories of all tests, from the run's directory.
    pub fn histories(&self) -> impl Iterator<Item = &Path> {
        let tests = self.tests.iter();
        let last = tests.flat_map(|test| test.confirmation.iter().chain([&test.first]));
        let attempts = last.flat_map(|last| last.damaged.as_deref().into_iter().chain([last]));
        let runs = attempts.flat_map(|attempt| &attempt.run);
        runs.map(|run| run.history.as_path())
    }
}
