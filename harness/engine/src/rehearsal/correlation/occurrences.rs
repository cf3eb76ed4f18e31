//! Finds the known IDs in a piece of content. The search stays fast even with many IDs.

use std::collections::BTreeMap;
use std::ops::Bound;

use rehearsal_core::ids::MessageName;

use super::search::KnownIds;

/// The approximate cost of one `prefixes` call. A substring search costs 1 per byte per known ID.
const LOOKUP_COST: usize = 1_000;

/// Returns the known IDs that occur anywhere in `content`.
pub(crate) fn occurrences<'k>(
    known: &'k KnownIds,
    content: &[u8],
) -> BTreeMap<&'k String, &'k MessageName> {
    let mut found = BTreeMap::new();
    for chunk in content.utf8_chunks() {
        let text = chunk.valid();
        if known.len() <= text.len().min(LOOKUP_COST) {
            found.extend(known.iter().filter(|(id, _)| text.contains(id.as_str())));
        } else {
            let starts = text.char_indices().map(|(at, _)| &text[at..]);
            found.extend(starts.flat_map(|rest| prefixes(known, rest)));
        }
    }
    found
}

/// Returns the known IDs that are prefixes of `text`.
///
/// The search finds the last ID in `known` that sorts at or before `text`. Any other known prefix
/// of `text` must also be a prefix of that ID. The search therefore shortens `text` to the prefix
/// that it shares with that ID, and repeats.
fn prefixes<'k>(known: &'k KnownIds, mut text: &str) -> Vec<(&'k String, &'k MessageName)> {
    let mut found = Vec::new();
    while !text.is_empty() {
        let up_to = (Bound::Unbounded, Bound::Included(text));
        let Some((id, message)) = known.range::<str, _>(up_to).next_back() else {
            break;
        };
        let pairs = id.bytes().zip(text.bytes());
        let mut common = pairs.take_while(|(one, other)| one == other).count();
        if common == id.len() {
            found.push((id, message));
            common = common.saturating_sub(1);
        }
        text = &text[..text.floor_char_boundary(common)];
    }
    found
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Generates words from a small alphabet, so that IDs overlap. In UTF-8, `ä` and `ö` start with
    /// the same byte, which tests the handling of character boundaries.
    fn words(max_len: usize) -> impl Strategy<Value = String> {
        let letter = prop::sample::select(vec!['a', 'b', 'ä', 'ö']);
        prop::collection::vec(letter, 1..max_len).prop_map(String::from_iter)
    }

    proptest! {
        #[test]
        fn matches_naive_search(
            ids in prop::collection::vec(words(5), 0..60),
            text in words(12),
            invalid_at in 0..12_usize,
        ) {
            let known: KnownIds = ids.into_iter().map(|id| (id, "M1".into())).collect();
            let mut content = text.into_bytes();
            content.insert(invalid_at.min(content.len()), 0xff);
            let occurs = |id: &&String| content.windows(id.len()).any(|part| part == id.as_bytes());
            let expected: Vec<&String> = known.keys().filter(occurs).collect();
            let found: Vec<&String> = occurrences(&known, &content).into_keys().collect();
            prop_assert_eq!(found, expected);
        }
    }
}
