//! Infers the message of an ID from the values that appeared with it.
//!
//! Before the API returns a job ID, the ID often appears next to the name or key of its message, for
//! example in the row that stores the job.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::MessageName;

use super::aliases::Aliases;

/// Maps each value to the message that it appeared with. `None` means that it appeared with several
/// messages and identifies none.
#[derive(Debug, Default)]
pub(crate) struct CoOccurrences(BTreeMap<String, Option<MessageName>>);

impl CoOccurrences {
    /// Records values that appeared together, such as in one row or one body.
    pub(crate) fn note(&mut self, together: &[String], aliases: &Aliases) {
        let messages = aliases.of_values(together);
        if messages.is_empty() {
            return;
        }
        let sole = messages.first().filter(|_| messages.len() == 1);
        for value in together {
            if !value.is_empty() && aliases.get(value).is_none() {
                let beside = self.0.entry(value.clone()).or_insert_with(|| sole.cloned());
                beside.take_if(|earlier| Some(&*earlier) != sole);
            }
        }
    }

    /// Returns the one message in `among` that these IDs appeared with.
    pub(super) fn presume<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a String>,
        among: &BTreeSet<MessageName>,
    ) -> Option<MessageName> {
        let kept = ids.into_iter().filter_map(|id| self.0.get(id));
        let sole: BTreeSet<&MessageName> = kept
            .flatten()
            .filter(|message| among.contains(*message))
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
    fn an_id_is_known_by_the_one_message_it_stood_beside() {
        let mut aliases = Aliases::default();
        aliases.learn("M1", &"M1".into());
        aliases.learn("M2", &"M2".into());
        let among = BTreeSet::from(["M1".into(), "M2".into()]);
        let mut company = CoOccurrences::default();
        company.note(&texts(&["7f", "pending", "M1"]), &aliases);
        company.note(&texts(&["8a", "pending", "M2"]), &aliases);
        company.note(&texts(&["pending", "else"]), &aliases);
        let presumed = |ids: &[&str]| company.presume(&texts(ids), &among);
        assert_eq!(presumed(&["7f"]), Some("M1".into()));
        assert_eq!(presumed(&["pending", "8a"]), Some("M2".into()));
        assert_eq!(presumed(&["pending"]), None);
        assert_eq!(presumed(&["7f", "8a"]), None);
        assert_eq!(presumed(&["else"]), None);
        assert_eq!(company.presume(&texts(&["7f"]), &BTreeSet::new()), None);
    }
}
