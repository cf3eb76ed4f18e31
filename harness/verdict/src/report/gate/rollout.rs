//! The entries that `rehearse rollout` has in an accepted file.

use rehearsal_run::accepted::scalar;
use serde::Deserialize;

use crate::compare::with_current_masks;
use crate::model::direction::Direction;

/// One way in which a kind of message fails during a deploy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AcceptedProblem {
    /// The kind of message.
    pub(crate) job: String,
    pub(crate) run: Direction,
    /// The symptom, followed by the place or the error.
    pub(crate) problem: String,
}

impl AcceptedProblem {
    pub(super) fn matches(&self, found: &Self) -> bool {
        (&self.job, self.run) == (&found.job, found.run)
            && with_current_masks(&self.problem) == with_current_masks(&found.problem)
    }

    pub(super) fn to_yaml(&self) -> String {
        format!(
            "  - {{ job: {}, run: {}, problem: {} }}",
            scalar(&self.job),
            self.run.to_string().replace(' ', "-"),
            scalar(&self.problem)
        )
    }
}
