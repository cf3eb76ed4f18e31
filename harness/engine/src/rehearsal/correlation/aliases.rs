//! The IDs that are known to identify a message.

use std::collections::{BTreeMap, BTreeSet};

use rehearsal_core::ids::MessageName;
use rehearsal_proxy::call::{IdCandidate, Subject, is_distinctive};

use super::occurrences::occurrences;
use super::search::{self, MIN_UNIQUE_LEN};

/// Maps IDs to messages. Once learned, an ID always identifies the same message.
#[derive(Debug, Default)]
pub(crate) struct Aliases {
    known: BTreeMap<String, MessageName>,
}

impl Aliases {
    /// Records that `id` identifies `message`. Returns false if the ID is empty or already known.
    pub(crate) fn learn(&mut self, id: &str, message: &MessageName) -> bool {
        if id.is_empty() || self.known.contains_key(id) {
            return false;
        }
        self.known.insert(id.to_owned(), message.clone());
        true
    }

    /// Returns every known ID together with the message that it identifies.
    pub(crate) fn known(&self) -> &BTreeMap<String, MessageName> {
        &self.known
    }

    pub(crate) fn get(&self, id: &str) -> Option<&MessageName> {
        self.known.get(id)
    }

    /// Returns the messages that any of these IDs identify.
    pub(crate) fn messages<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a IdCandidate>,
    ) -> BTreeSet<MessageName> {
        ids.into_iter()
            .flat_map(|id| identified_messages(&self.known, id))
            .cloned()
            .collect()
    }

    /// Returns the messages that have an ID equal to one of `values`.
    pub(super) fn messages_of_values<'a>(
        &self,
        values: impl IntoIterator<Item = &'a String>,
    ) -> BTreeSet<MessageName> {
        values
            .into_iter()
            .filter_map(|value| self.get(value))
            .cloned()
            .collect()
    }

    /// Returns whether `candidate` is exactly a known ID.
    pub(super) fn knows(&self, candidate: &IdCandidate) -> bool {
        candidate
            .as_exact()
            .is_some_and(|id| self.known.contains_key(id))
    }

    /// Returns the messages that one row or batch entry identifies. Falls back to other IDs in the
    /// same transaction.
    pub(super) fn messages_of_subject(&self, subject: &Subject) -> BTreeSet<MessageName> {
        let own = self.messages(&subject.ids);
        if own.is_empty() {
            self.messages(&*subject.inherited)
        } else {
            own
        }
    }
}

/// Returns the messages that `candidate` identifies. The candidate can be an ID, or a text that
/// contains IDs.
pub(crate) fn identified_messages<'k>(
    known: &'k BTreeMap<String, MessageName>,
    candidate: &IdCandidate,
) -> Vec<&'k MessageName> {
    let (text, allow_small_numbers) = match candidate {
        IdCandidate::Exact(id) => return known.get(id).into_iter().collect(),
        IdCandidate::Text(text) => (text.as_str(), true),
        IdCandidate::TextWithoutSmallNumbers(text) => (text.as_str(), false),
    };
    let is_usable = |id: &str| allow_small_numbers || is_distinctive(id);
    if let Some(whole) = known.get(text) {
        return vec![whole];
    }
    // Base64 text can contain a short ID by chance, such as `M1` in `gAJ+M1+A`. Accept only long
    // IDs in such text.
    let is_encoded = || search::decode_likely_base64(text).is_some();
    let embedded = occurrences(known, text.as_bytes())
        .into_iter()
        .filter(|(id, _)| is_usable(id))
        .filter(|(id, _)| {
            contains_as_word(text, id) && (id.len() >= MIN_UNIQUE_LEN || !is_encoded())
        });
    let found: Vec<&MessageName> = embedded.map(|(_, message)| message).collect();
    if !found.is_empty() {
        return found;
    }
    // The ID may be inside an encoded value.
    let matches = search::find(known, &search::Root::Body, text.as_bytes());
    let reliable = matches.iter().filter(|found_id| is_usable(&found_id.id));
    reliable
        .filter_map(|found_id| known.get(&found_id.id))
        .collect()
}

/// Returns whether `text` contains `id`, either directly or inside an encoding such as base64.
pub(crate) fn contains_id(text: &IdCandidate, id: &str) -> bool {
    let known = BTreeMap::from([(id.to_owned(), MessageName::new(""))]);
    !identified_messages(&known, text).is_empty()
}

/// Returns whether `text` contains `id`. A short ID must not touch a letter or a digit, so that
/// `M1` is not found in `M12`.
fn contains_as_word(text: &str, id: &str) -> bool {
    if id.len() >= MIN_UNIQUE_LEN {
        return text.contains(id);
    }
    let is_word_char = |c: Option<char>| c.is_some_and(char::is_alphanumeric);
    text.match_indices(id).any(|(at, _)| {
        !is_word_char(text[..at].chars().next_back())
            && !is_word_char(text[at + id.len()..].chars().next())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_id_inside_text() {
        let mut aliases = Aliases::default();
        aliases.learn("M1", &"M1".into());
        aliases.learn("0190b2c4-7d1e-7c3f", &"M2".into());
        let find = |text: &[u8]| aliases.messages(&[IdCandidate::text(text)]);
        assert_eq!(
            find(b"\x80\x04\x8c\x02M1\x94."),
            BTreeSet::from(["M1".into()])
        );
        assert!(find(b"M10").is_empty());
        assert_eq!(find(b"X0190b2c4-7d1e-7c3fq"), BTreeSet::from(["M2".into()]));
        // This is a Python pickle that was compressed with zlib and then encoded as base64.
        let encoded_pickle = b"eJxrYKotZIhgZmBgyMpPKmSMEAKyDAwtDZKMkk10zVMMU3XNk43TCpmK9QDFOgmq";
        assert_eq!(find(encoded_pickle), BTreeSet::from(["M2".into()]));
        assert!(
            find(b"gAJ+M1+A").is_empty(),
            "a short ID inside base64 is not a match"
        );
        let encoded = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, "{\"a\":\"M1\"}");
        assert_eq!(find(encoded.as_bytes()), BTreeSet::from(["M1".into()]));
    }

    #[test]
    fn searches_only_text_and_can_skip_small_numbers() {
        let mut aliases = Aliases::default();
        aliases.learn("7", &"M1".into());
        let matches = |candidate| !aliases.messages(&[candidate]).is_empty();
        assert!(matches(IdCandidate::Text("worker-7".to_owned())));
        assert!(!matches(IdCandidate::TextWithoutSmallNumbers(
            "worker-7".to_owned()
        )));
        assert!(!matches(IdCandidate::Exact("worker-7".to_owned())));
        assert!(!matches(IdCandidate::Exact("\0worker-7".to_owned())));
    }

    #[test]
    fn prefers_own_ids_to_inherited() {
        let mut aliases = Aliases::default();
        assert!(aliases.learn("a", &"M1".into()));
        assert!(aliases.learn("b", &"M2".into()));
        assert!(!aliases.learn("a", &"M2".into()));
        let mut subject = Subject {
            ids: IdCandidate::from_values(["b".to_owned()]),
            inherited: IdCandidate::from_values(["a".to_owned()]).into(),
            ..Subject::default()
        };
        assert_eq!(
            aliases.messages_of_subject(&subject),
            BTreeSet::from(["M2".into()])
        );
        subject.ids = IdCandidate::from_values(["unknown".to_owned()]);
        assert_eq!(
            aliases.messages_of_subject(&subject),
            BTreeSet::from(["M1".into()])
        );
    }
}
