//! The *footprint* of a call: the state that it reads and writes in its dependency. Two calls can
//! race only if their footprints overlap.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The state that a call may use. It is derived from the request, so a write that has changed
/// nothing still counts. The default uses nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Footprint {
    /// Each name is a table without its schema, a Redis key, a bucket or an HTTP path. IDs are
    /// masked as in the normalized call. A write can include a read.
    Known {
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        reads: BTreeSet<String>,
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        writes: BTreeSet<String>,
    },
    /// The call may read and write anything in its dependency.
    Unknown,
}

impl Default for Footprint {
    fn default() -> Self {
        Self::reading([])
    }
}

impl Footprint {
    pub fn reading(names: impl IntoIterator<Item = String>) -> Self {
        Self::Known {
            reads: names.into_iter().collect(),
            writes: BTreeSet::new(),
        }
    }

    pub fn writing(names: impl IntoIterator<Item = String>) -> Self {
        Self::Known {
            reads: BTreeSet::new(),
            writes: names.into_iter().collect(),
        }
    }

    /// Returns whether the call is known to use nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether the call is known to read or write `name`.
    pub fn contains(&self, name: &str) -> bool {
        matches!(self, Self::Known { reads, writes } if reads.contains(name) || writes.contains(name))
    }

    /// Returns whether the result can depend on the order of two calls to the same dependency.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unknown, rest) | (rest, Self::Unknown) => !rest.is_empty(),
            (Self::Known { writes: ours, .. }, Self::Known { writes: theirs, .. }) => {
                ours.iter().any(|name| other.contains(name))
                    || theirs.iter().any(|name| self.contains(name))
            }
        }
    }

    pub(crate) fn rename(&mut self, rename: &impl Fn(&str) -> String) {
        if let Self::Known { reads, writes } = self {
            for names in [reads, writes] {
                *names = names.iter().map(|name| rename(name)).collect();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_calls_overlap_if_one_may_write_what_the_other_uses() {
        let read = |name: &str| Footprint::reading([name.to_owned()]);
        let write = |name: &str| Footprint::writing([name.to_owned()]);
        for (one, other, expected) in [
            (read("a"), read("a"), false),
            (read("a"), write("a"), true),
            (write("a"), write("a"), true),
            (write("a"), write("b"), false),
            (Footprint::Unknown, read("a"), true),
            (Footprint::Unknown, Footprint::Unknown, true),
            (Footprint::Unknown, Footprint::default(), false),
        ] {
            assert_eq!(one.overlaps(&other), expected, "{one:?}, {other:?}");
            assert_eq!(other.overlaps(&one), expected, "{other:?}, {one:?}");
        }
    }
}
