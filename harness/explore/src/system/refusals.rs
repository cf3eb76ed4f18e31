//! The connections that the harness has refused in the control runs.
//!
//! A refusal shows that the system tries to reach a real server. That stays true if the run in which it
//! happened is repeated or has no verdict of its own.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

/// The refusals of the control runs. Clones share them.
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

    /// Returns the refusals that must end the exploration.
    pub(crate) fn fatal(&self) -> Vec<String> {
        let refusals = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fatal = refusals.iter().filter(|refusal| !refusal.is_of_sample);
        fatal.map(|refusal| refusal.text.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_that_is_listed_with_its_sample_ends_nothing() {
        let refusals = Refusals::default();
        refusals.add(&["idle".to_owned()], false);
        refusals.add(&["sample".to_owned()], true);
        assert_eq!(refusals.fatal(), ["idle"]);
    }
}
