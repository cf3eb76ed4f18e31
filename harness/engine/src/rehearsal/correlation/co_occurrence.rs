//! Guesses an unknown ID's message from the known IDs in the same row or body.
//!
//! The system often uses a job ID before it has returned that ID to the client. For example, it may
//! insert a row that contains both the new job ID and the idempotency key of M1. The harness knows
//! the key, so it guesses that the job ID belongs to M1.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::MessageName;
use rehearsal_core::iter::sole;

use super::aliases::Aliases;

/// Maps each unknown value to the message whose ID appeared in the same row or body. A value maps
/// to `None` if it appeared together with the IDs of several messages.
#[derive(Debug, Default)]
pub(crate) struct CoOccurrences(BTreeMap<String, Option<MessageName>>);

impl CoOccurrences {
    /// Records values that appeared together, such as in one row or one body.
    pub(crate) fn record(&mut self, values: &[String], aliases: &Aliases) {
        let messages = aliases.messages_of_values(values);
        if messages.is_empty() {
            return;
        }
        let sole = sole(&messages);
        for value in values {
            if !value.is_empty() && aliases.get(value).is_none() {
                let neighbor = self.0.entry(value.clone()).or_insert_with(|| sole.cloned());
                neighbor.take_if(|earlier| Some(&*earlier) != sole);
            }
        }
    }

    /// Returns the only candidate that was seen together with one of `ids`. Returns `None` if there
    /// are several.
    pub(super) fn presume<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a String>,
        candidates: &BTreeSet<MessageName>,
    ) -> Option<MessageName> {
        let neighbors = ids.into_iter().filter_map(|id| self.0.get(id));
        let sole: BTreeSet<&MessageName> = neighbors
            .flatten()
            .filter(|message| candidates.contains(*message))
            .collect();
        match sole.len() {
            1 => sole.first().map(|message| (*message).clone()),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(texts: &[&str]) -> Vec<String> {
        texts.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn presumes_message_from_sole_neighbor() {
        let mut aliases = Aliases::default();
        aliases.learn("M1", &"M1".into());
        aliases.learn("M2", &"M2".into());
        let among = BTreeSet::from(["M1".into(), "M2".into()]);
        let mut co_occurrences = CoOccurrences::default();
        co_occurrences.record(&texts(&["7f", "pending", "M1"]), &aliases);
        co_occurrences.record(&texts(&["8a", "pending", "M2"]), &aliases);
        co_occurrences.record(&texts(&["pending", "else"]), &aliases);
        let presumed = |ids: &[&str]| co_occurrences.presume(&texts(ids), &among);
        assert_eq!(presumed(&["7f"]), Some("M1".into()));
        assert_eq!(presumed(&["pending", "8a"]), Some("M2".into()));
        assert_eq!(presumed(&["pending"]), None);
        assert_eq!(presumed(&["7f", "8a"]), None);
        assert_eq!(presumed(&["else"]), None);
        assert_eq!(
            co_occurrences.presume(&texts(&["7f"]), &BTreeSet::new()),
            None
        );
    }
}
