//! The connections that the harness has refused in the control runs.
//!
//! A refusal shows that the system tries to reach a real server. That stays true if the run in which it
//! happened is repeated or has no verdict of its own.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

/// The refusals of one attempt at the control runs. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Refusals(Arc<Mutex<BTreeSet<Refusal>>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Refusal {
    text: String,
    /// A sample with a refusal is skipped and listed, so it does not end the exploration.
    is_of_sample: bool,
}

impl Refusals {
    pub(crate) fn add(&self, texts: &[String], is_of_sample: bool) {
        let mut refusals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        refusals.extend(
            texts
                .iter()
                .cloned()
                .map(|text| Refusal { text, is_of_sample }),
        );
    }

    /// Returns the refusals that must end the exploration. These are all refusals of this attempt and
    /// of the `discarded` one before it, except for those that this attempt lists with a sample.
    pub(crate) fn fatal(&self, discarded: &Self) -> Vec<String> {
        let own = self.list();
        let mut all = &own | &discarded.list();
        all.retain(|refusal| !(refusal.is_of_sample && own.contains(refusal)));
        let texts: BTreeSet<String> = all.into_iter().map(|refusal| refusal.text).collect();
        texts.into_iter().collect()
    }

    fn list(&self) -> BTreeSet<Refusal> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(refusals: &[(&str, bool)]) -> Refusals {
        let attempt = Refusals::default();
        for (text, is_of_sample) in refusals {
            attempt.add(&[(*text).to_owned()], *is_of_sample);
        }
        attempt
    }

    #[test]
    fn a_refusal_outlives_the_attempt_that_is_discarded() {
        let discarded = attempt(&[("action", false), ("sample", true)]);
        assert_eq!(attempt(&[]).fatal(&discarded), ["action", "sample"]);
    }

    #[test]
    fn a_refusal_that_is_listed_with_its_sample_ends_nothing() {
        let discarded = attempt(&[("sample", true)]);
        let last = attempt(&[("idle", false), ("sample", true)]);
        assert_eq!(last.fatal(&discarded), ["idle"]);
    }
}
