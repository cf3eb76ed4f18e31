//! The versions of the files that users keep.
//!
//! A file names its format in a top-level `version`, and a file without one has the first. The version is
//! read before anything else, because a later format may have any other keys.

use std::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// The version of a file that names none.
pub const FIRST: u32 = 1;

/// A file whose format is later than any that this release knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a newer release of rehearse wrote this file (format version {found}, and this release reads \
     version {known}); upgrade rehearse to read it"
)]
pub struct NewerFormat {
    found: u64,
    known: u32,
}

/// Checks that the version `found` is not later than the `known` one.
pub fn check(found: u64, known: u32) -> Result<(), NewerFormat> {
    if found > u64::from(known) {
        return Err(NewerFormat { found, known });
    }
    Ok(())
}

/// Like [`check`], for the text of a JSON file. Any other mistake is left for the file's parser to report.
pub fn check_json(text: &str, known: u32) -> Result<(), NewerFormat> {
    serde_json::from_str(text).map_or(Ok(()), |head: Head| head.check(known))
}

/// The part of a file that is the same in every format.
#[derive(Deserialize)]
pub struct Head {
    #[serde(default)]
    version: Value,
}

impl Head {
    /// See [`check`].
    pub fn check(&self, known: u32) -> Result<(), NewerFormat> {
        let quoted = || self.version.as_str()?.parse().ok();
        let found = self.version.as_u64().or_else(quoted);
        found.map_or(Ok(()), |found| check(found, known))
    }
}

/// The `version` field of a file. It is written as `CURRENT`, and any version up to that can be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Version<const CURRENT: u32>;

impl<const CURRENT: u32> fmt::Display for Version<CURRENT> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        CURRENT.fmt(f)
    }
}

impl<const CURRENT: u32> Serialize for Version<CURRENT> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(CURRENT)
    }
}

impl<'de, const CURRENT: u32> Deserialize<'de> for Version<CURRENT> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let found = u64::deserialize(deserializer)?;
        if found < u64::from(FIRST) {
            return Err(D::Error::custom(format!("`version` starts at {FIRST}")));
        }
        check(found, CURRENT).map_err(D::Error::custom)?;
        Ok(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_version_is_newer() {
        for text in [r#"{"a": [], "version": 3}"#, r#"{"version": "3"}"#] {
            assert_eq!(check_json(text, 2), Err(NewerFormat { found: 3, known: 2 }));
        }
        for text in [r#"{"version": 2}"#, r#"{"a": {"version": 3}}"#, "<html>"] {
            assert_eq!(check_json(text, 2), Ok(()));
        }
    }

    #[test]
    fn a_version_is_read_up_to_the_current_one() {
        let is_read = |text| serde_json::from_str::<Version<2>>(text).is_ok();
        assert_eq!(
            ["0", "1", "2", "3"].map(is_read),
            [false, true, true, false]
        );
    }
}
