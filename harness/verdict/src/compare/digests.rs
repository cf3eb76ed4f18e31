//! Links a generated value to the digests and encodings of it that other records have.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use md5::Md5;
use rehearsal_core::text::hex;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use sha2::{Digest as _, Sha256};

/// A shorter value is a serial number, which the system does not hide behind a digest.
const MIN_LEN: usize = 8;

type Function = fn(&str) -> String;

const FUNCTIONS: [Function; 5] = [
    |text| hex(&Sha256::digest(text)),
    |text| hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, text.as_bytes()).as_ref()),
    |text| hex(&Md5::digest(text)),
    |text| STANDARD_NO_PAD.encode(text),
    |text| URL_SAFE_NO_PAD.encode(text),
];

/// Two variables, of which one is a function of the other in the fault-free runs.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) source: String,
    pub(super) derived: String,
    function: Function,
}

impl Link {
    /// Returns the links among variables, which are named after their values in the first run.
    pub(super) fn among(names: &BTreeSet<&str>) -> Vec<Self> {
        let sources = names.iter().filter(|name| name.len() >= MIN_LEN);
        let links = sources.filter_map(|source| {
            FUNCTIONS.into_iter().find_map(|function| {
                Some(Self {
                    source: (*source).to_owned(),
                    derived: (*names.get(function(source).as_str())?).to_owned(),
                    function,
                })
            })
        });
        links.collect()
    }

    /// Returns whether `values` lack what follows from the `source` of a test. A masked source shows nothing.
    pub(super) fn is_broken<'v>(
        &self,
        source: &str,
        mut values: impl Iterator<Item = &'v String>,
    ) -> bool {
        let derived = (self.function)(source);
        !source.contains("***(") && !values.any(|value| *value == derived)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_or_an_encoding_must_follow_its_source() {
        for function in FUNCTIONS {
            let usual = function("first-token");
            let [link] = &Link::among(&["first-token", &usual, "unrelated"].into())[..] else {
                panic!("{usual} has no link");
            };
            assert!(!link.is_broken("other-token", [function("other-token")].iter()));
            assert!(link.is_broken("other-token", [function("stale-token")].iter()));
        }
    }
}
