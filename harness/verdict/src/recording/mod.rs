//! The evidence of one exploration, which is all that a verdict depends on.
//!
//! A recording has facts and no results. It does not have the plan, the expected states or the
//! outcomes, so a change to any rule shows when it is judged again.

pub mod control;
pub mod shortfall;
pub mod test;

use std::collections::BTreeSet;

use rehearsal_core::evidence::{FileAccess, interned, is_default};
use rehearsal_core::format::{self, NewerFormat, Version};
use rehearsal_manifest::{Manifest, SavedManifest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::control::{FirstControls, FurtherControls};
use self::test::{RecordedTest, TestRun};
use crate::model::flow::SourcedCall;
use crate::model::point::{Load, TestCase};
use crate::model::request::Request;
use crate::model::reuse::{Kind, Reuse};

/// The name of the file in a run's directory. It has the JSON of a [`Recording`], compressed with gzip.
pub const FILE: &str = "recording.json.gz";
/// The version of the format. Increase it if an older recording would be read wrongly.
const VERSION: u32 = 1;

/// Everything that the runs of one exploration have shown.
#[derive(Serialize, Deserialize)]
pub struct Recording {
    #[serde(default)]
    version: Version<VERSION>,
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
    pub concurrent: Vec<(Load, TestRun)>,
    pub tests: Vec<RecordedTest>,
    /// The code that makes each call, for the kinds of message that have a finding.
    pub sources: Vec<(Option<String>, Vec<SourcedCall>)>,
    /// The writes of all runs that were refused, or that have changed real files.
    pub file_access: FileAccess,
    /// Whether every planned test is here. A run may have been interrupted, limited or resumed.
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
    pub fn adopt(&mut self, saved: Self, reuse: Reuse) {
        let kinds = &reuse.kinds;
        let is_kept = |load: &Load| reuse.covers(load);
        self.earlier = std::iter::once(saved.first).chain(saved.earlier).collect();
        self.earlier.retain_mut(|controls| controls.retain(kinds));
        self.further.adopt(&saved.further, is_kept);
        let concurrent = saved.concurrent.into_iter();
        self.concurrent
            .extend(concurrent.filter(|(load, _)| is_kept(load)));
        for mut recorded in saved.tests {
            if is_kept(&recorded.test.load()) {
                recorded.is_reused = true;
                self.tests.push(recorded);
            }
        }
        let sources = saved.sources.into_iter();
        self.sources
            .extend(sources.filter(|(kind, _)| kinds.contains(kind)));
        if reuse.reruns.is_empty() {
            self.file_access.extend(saved.file_access);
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

    /// Returns the JSON. Its secrets are not masked yet.
    pub fn to_json(&self) -> String {
        interned::scope(|| serde_json::to_string(self)).expect("a recording is always serializable")
    }

    /// Reads the result of [`Self::to_json`].
    ///
    /// # Errors
    /// If `json` is damaged, or is from a newer release.
    pub fn from_json(json: &str) -> Result<Self, FormatError> {
        parse(json, VERSION)
    }
}

/// Reads a recording whose format has at most this `version`.
pub(crate) fn parse<T: DeserializeOwned>(json: &str, version: u32) -> Result<T, FormatError> {
    format::check_json(json, version)?;
    Ok(interned::scope(|| serde_json::from_str(json))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_version_is_told_apart_from_damage() {
        let error = |json| Recording::from_json(json).err().unwrap();
        assert!(matches!(error(r#"{"version":2}"#), FormatError::Newer(_)));
        assert!(matches!(error(r#"{"version":1}"#), FormatError::Json(_)));
        assert!(matches!(error("<html>"), FormatError::Json(_)));
    }
}
