//! The labels and names that identify a run's containers, networks and volumes.

use std::collections::HashMap;
use std::path::Path;

use rehearsal_core::ids::RunId;

/// The label that holds the ID of the run that created the resource.
pub(super) const RUN: &str = "rehearsal.run";
/// The label that holds the directory of cleanup records. It distinguishes our resources when
/// several users or machines share an engine.
pub(super) const STATE_ROOT: &str = "rehearsal.records";
/// The label that holds the purpose of the resource, such as `process` or `data`.
pub(super) const PURPOSE: &str = "rehearsal.part";

/// The labels of one run.
#[derive(Clone, Debug)]
pub(super) struct Labels {
    run: String,
    state_root: String,
}

impl Labels {
    /// Creates the labels for a run whose cleanup record is in `directory`.
    pub(super) fn new(run: &RunId, directory: &Path) -> Self {
        let state_root = directory.parent().unwrap_or(directory);
        Self {
            run: run.to_string(),
            state_root: state_root.display().to_string(),
        }
    }

    pub(super) fn run(&self) -> &str {
        &self.run
    }

    /// Returns the full name of one of the run's resources.
    pub(super) fn name(&self, resource: &str) -> String {
        format!("{}{resource}", name_prefix(&self.run))
    }

    /// Returns the labels for a resource with the given purpose.
    pub(super) fn for_purpose(&self, purpose: &str) -> HashMap<String, String> {
        [
            (RUN, self.run.as_str()),
            (STATE_ROOT, &self.state_root),
            (PURPOSE, purpose),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
    }
}

fn name_prefix(run: &str) -> String {
    format!("rehearsal-{run}-")
}

/// Returns whether a resource name has the run's prefix.
pub(super) fn has_run_prefix(name: &str, run: &str) -> bool {
    !run.is_empty() && name.starts_with(&name_prefix(run))
}

/// A filter for the Docker API requests that list containers, networks or volumes.
pub(super) type Filter = HashMap<String, Vec<String>>;

/// Returns a filter that matches resources with `label`. If `value` is given, the label must have
/// that value.
pub(super) fn filter(label: &str, value: Option<&str>) -> Filter {
    let condition = match value {
        Some(value) => format!("{label}={value}"),
        None => label.to_owned(),
    };
    HashMap::from([("label".to_owned(), vec![condition])])
}
