//! Decides which differences in keys that expire are damage.
//!
//! A missing key is harmless, because it could have expired. A wrong value, or a key that should be gone, is damage
//! if it outlives the horizon.

use std::time::Duration;

use crate::compare::{Comparison, Difference, DifferenceKind};
use crate::judge::doomed::Writes;
use crate::model::flow::Flow;

const DELETIONS: [&str; 4] = ["DEL", "UNLINK", "GETDEL", "HDEL"];

pub(crate) struct ExpiringKeys<'a> {
    pub(super) flow: &'a Flow,
    pub(super) horizon: Duration,
}

impl ExpiringKeys<'_> {
    /// Moves the damage from the notes of `comparison` to its differences.
    pub(super) fn find_damage(&self, comparison: &mut Comparison) {
        let damage = comparison.notes.extract_if(.., |key| self.is_damaged(key));
        comparison.differences.extend(damage);
    }

    fn is_damaged(&self, key: &Difference) -> bool {
        let is_deleted = || {
            self.flow.calls.iter().any(|call| {
                let writes = Writes::of(&call.call);
                writes
                    .commands_on(key)
                    .iter()
                    .any(|name| DELETIONS.contains(name))
            })
        };
        key.content.lifetime > Some(self.horizon)
            && !self.flow.is_library_key(key)
            && (key.kind == DifferenceKind::Changed
                || key.kind == DifferenceKind::Unexpected && is_deleted())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Changed, Missing, Unexpected};
    use crate::for_tests::{damaged, flow};

    #[test]
    fn a_wrong_or_undeleted_key_is_damage_if_it_outlives_the_horizon() {
        let is_damaged = |kind, calls, hours| {
            let mut key = damaged(kind, "redis/price");
            key.content.lifetime = Some(Duration::from_hours(hours));
            let horizon = Duration::from_hours(2);
            ExpiringKeys {
                flow: &flow(calls),
                horizon,
            }
            .is_damaged(&key)
        };
        assert!(is_damaged(Changed, "SET price", 24));
        assert!(is_damaged(Unexpected, "DEL price", 24));
        assert!(!is_damaged(Changed, "SET price", 1));
        assert!(!is_damaged(Unexpected, "SET price", 24));
        assert!(!is_damaged(Missing, "SET price", 24));
    }
}
