//! Follows a message through the IDs that the system generates for it.
//!
//! An API may insert an order that contains the key of M1, get the order's number back, and put
//! only that number on a queue. The number is then *linked* to M1.
//!
//! A link is weaker than an alias, because the value may turn out to be shared, such as the ID of a
//! customer. A value that appears with a second message, or before the first, is no longer linked.

use std::collections::{BTreeSet, HashSet};

use rehearsal_core::ids::MessageName;
use rehearsal_core::iter::sole;
use rehearsal_core::timestamps::mask_timestamps;
use rehearsal_proxy::call::{IdCandidate, is_distinctive};

use super::aliases::identified_messages;
use super::search::{KnownIds, MIN_UNIQUE_LEN};

/// Longer texts are content, such as a file, and are not searched for generated IDs.
const MAX_TEXT_LEN: usize = 64 << 10;
const UUID_LEN: usize = 36;

/// How a value came to be linked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The database returned it for a row that it inserted.
    Returned,
    /// A process sent it in a call.
    Sent,
}

#[derive(Debug, Default)]
pub(super) struct Links {
    returned: KnownIds,
    sent: KnownIds,
    shared: HashSet<String>,
}

impl Links {
    /// Links `value` to `message`. Returns whether the link is new.
    ///
    /// If `message` is `None`, or the value is linked to another message, the value becomes
    /// *shared* instead. It loses its link and never gets another.
    pub(super) fn add(
        &mut self,
        value: String,
        message: Option<&MessageName>,
        origin: Origin,
    ) -> bool {
        let earlier = self.returned.get(&value).or_else(|| self.sent.get(&value));
        if self.shared.contains(&value) || earlier.is_some() && earlier == message {
            return false;
        }
        let Some(message) = message.filter(|_| earlier.is_none()) else {
            self.returned.remove(&value);
            self.sent.remove(&value);
            self.shared.insert(value);
            return false;
        };
        match origin {
            Origin::Returned => self.returned.insert(value, message.clone()),
            Origin::Sent => self.sent.insert(value, message.clone()),
        };
        true
    }

    /// Returns the only message that `ids` are linked to. A key that the database returned is less
    /// likely to be shared than any other value, so it takes precedence.
    pub(super) fn message(&self, ids: &[IdCandidate]) -> Option<MessageName> {
        let found = |links: &'_ KnownIds| -> BTreeSet<MessageName> {
            if links.is_empty() {
                return BTreeSet::new();
            }
            let messages = ids.iter().flat_map(|id| identified_messages(links, id));
            messages.cloned().collect()
        };
        let mut messages = found(&self.returned);
        if messages.is_empty() {
            messages = found(&self.sent);
        }
        sole(messages)
    }
}

/// Returns the words of `text` that may be generated IDs: UUIDs, large numbers and long tokens.
pub(super) fn generated_ids(text: &[u8]) -> Vec<String> {
    if text.len() > MAX_TEXT_LEN {
        return Vec::new();
    }
    let text = String::from_utf8_lossy(text);
    let text = mask_timestamps(&text);
    let is_uuid =
        |word: &str| word.len() == UUID_LEN && word.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let is_id = |word: &&str| {
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        digits == word.len() && is_distinctive(word) || digits > 0 && word.len() >= MIN_UNIQUE_LEN
    };
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    let words = words.flat_map(|word| {
        // Hyphens separate words, except inside a UUID at the end, as in `job-<UUID>`.
        let tail = &word[word.len().saturating_sub(UUID_LEN)..];
        if is_uuid(tail) {
            vec![tail]
        } else {
            word.split('-').collect()
        }
    });
    words.filter(is_id).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_generated_ids() {
        let uuid = "0190b2c4-7d1e-7c3f-8a11-5f2e9d3c4b6a";
        let text = format!(
            r#"{{"task": "meta-{uuid}", "order": 701001, "try": 1, "at": "2026-01-05 10:00:00.123456"}}"#
        );
        assert_eq!(generated_ids(text.as_bytes()), [uuid, "701001"]);
    }

    #[test]
    fn shared_values_identify_no_message() {
        let first = "M1".into();
        let second = "M2".into();
        let mut links = Links::default();
        let message =
            |links: &Links, text: &str| links.message(&[IdCandidate::text(text.as_bytes())]);
        links.add("900001".into(), None, Origin::Sent);
        for value in ["900001", "800001", "600001"] {
            links.add(value.into(), Some(&first), Origin::Sent);
        }
        assert_eq!(message(&links, "[900001]"), None);
        assert_eq!(message(&links, "[800001]"), Some(first));
        links.add("701002".into(), Some(&second), Origin::Returned);
        assert_eq!(message(&links, "[800001, 701002]"), Some(second.clone()));
        links.add("600002".into(), Some(&second), Origin::Sent);
        assert_eq!(message(&links, "[600001, 600002]"), None);
        links.add("800001".into(), Some(&second), Origin::Sent);
        assert_eq!(message(&links, "[800001]"), None);
    }
}
