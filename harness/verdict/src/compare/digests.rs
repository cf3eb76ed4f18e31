//! Links a value to the digests and encodings of it that other records have.
//!
//! The links are found when a state is read, because a recording has only the masks of secret values.

use std::collections::{BTreeMap, HashMap};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use md5::Md5;
use rehearsal_core::text::hex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use sha2::{Digest as _, Sha256};

use super::difference::{Change, Difference, Direction, Expectation};
use super::filter::{Filter, skeleton_address};
use super::item::{Item, State};

/// A shorter word is a serial number or a name, which no system hides behind a digest.
const MIN_LEN: usize = 8;
const MAX_LEN: usize = 256;

/// For the address of each derived value, how many of them follow from another value of the same state.
pub(super) type Links = BTreeMap<String, usize>;

pub(super) fn find_links(items: &[Item]) -> Links {
    let mut places: HashMap<&str, Vec<(&Item, &String)>> = HashMap::new();
    for item in items {
        for (path, value) in &item.leaves {
            let words = value
                .as_str()
                .unwrap_or_default()
                .split(|c: char| !c.is_alphanumeric() && !"-_".contains(c));
            for word in words.filter(|word| (MIN_LEN..=MAX_LEN).contains(&word.len())) {
                places.entry(word).or_default().push((item, path));
            }
        }
    }
    let is_digest = |word: &&str| {
        [32, 40, 64].contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let has_digests = places.keys().any(is_digest);
    let mut links = Links::new();
    for source in places.keys() {
        let digests = has_digests.then(|| {
            let sha1 = digest(&SHA1_FOR_LEGACY_USE_ONLY, source.as_bytes());
            [
                hex(&Sha256::digest(source)),
                hex(sha1.as_ref()),
                hex(&Md5::digest(source)),
            ]
        });
        for derived in digests
            .into_iter()
            .flatten()
            .chain([URL_SAFE_NO_PAD.encode(source)])
        {
            for (item, path) in places.get(derived.as_str()).into_iter().flatten() {
                *links.entry(address_of(item, path)).or_default() += 1;
            }
        }
    }
    links
}

/// Returns the links that all `runs` have.
pub(super) fn agreed_links(filter: &Filter, runs: &[&State]) -> Links {
    let mut links = runs[0].links.clone();
    links.retain(|address, count| {
        !filter.ignores(address) && runs.iter().all(|run| run.links.get(address) == Some(count))
    });
    links
}

/// Describes the values of `actual` that lack their source.
pub(super) fn broken_links(expected: &Links, actual: &State) -> Vec<Difference> {
    let broken = expected
        .iter()
        .filter(|(address, count)| actual.links.get(*address).unwrap_or(&0) < count);
    let describe = |(address, _): (&String, _)| {
        let mut leaves = actual
            .items
            .iter()
            .flat_map(|item| item.leaves.iter().map(move |leaf| (item, leaf)));
        let (item, (path, value)) =
            leaves.rfind(|(item, (path, _))| address_of(item, path) == *address)?;
        let change = Change {
            path: path.clone(),
            expected: Expectation::Linked,
            actual: Some(value.clone()),
            seconds_from_now: None,
            direction: Direction::Unknown,
            amount: 1,
        };
        Some(Difference::changed(item, vec![change]))
    };
    broken.filter_map(describe).collect()
}

fn address_of(item: &Item, path: &str) -> String {
    skeleton_address(&item.leaf_address(path), &item.store)
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use rehearsal_core::state::{Record, Store, StoreKind};

    use super::*;

    fn state(kept: &str, sent: &str) -> State {
        let store = |name: &str, code: &str| {
            Store::new(
                StoreKind::Table,
                name.to_owned(),
                vec![Record::new([("code", code.into())])],
            )
        };
        let stores = vec![
            store("invitations", kept),
            store("mails", &format!("/join?code={sent}")),
        ];
        State::new(stores, UNIX_EPOCH, UNIX_EPOCH)
    }

    #[test]
    fn a_digest_or_an_encoding_must_follow_its_source() {
        let functions: [fn(&str) -> String; 3] = [
            |text| hex(&Sha256::digest(text)),
            |text| hex(&Md5::digest(text)),
            |text| URL_SAFE_NO_PAD.encode(text),
        ];
        for derive in functions {
            let usual = state(&derive("first-token"), "first-token").links;
            assert_eq!(
                broken_links(&usual, &state(&derive("other-token"), "other-token")),
                []
            );
            let broken = broken_links(&usual, &state(&derive("stale-token"), "other-token"));
            assert_eq!(broken[0].address, "invitations");
        }
    }
}
