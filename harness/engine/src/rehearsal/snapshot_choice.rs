//! Chooses the snapshot from which each process of one rehearsal is copied.
//!
//! A process may share no snapshot with its peers or its predecessor, because they would share the values
//! that were drawn at its startup (`name-drawn-at-startup`). Each snapshot costs a whole start, though.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use rehearsal_core::ids::{Incarnation, RoleName};
use rehearsal_process::snapshot::Snapshots;

/// The sets of snapshots that a rehearsal can use. Only tests have another `S`.
pub(super) struct SnapshotChoice<S = Arc<Snapshots>> {
    own: S,
    /// The set of other rehearsals, which already has a snapshot of each role's first process.
    spare: Option<S>,
    /// The roles that have used their spare snapshot.
    borrowers: Mutex<BTreeSet<RoleName>>,
}

impl<S> SnapshotChoice<S> {
    pub(super) fn new(own: S, spare: Option<S>) -> Self {
        Self {
            own,
            spare,
            borrowers: Mutex::default(),
        }
    }

    /// Returns the set to use for `process`, and the name of the snapshot in that set.
    pub(super) fn choose(&self, process: &Incarnation) -> (&S, String) {
        let first = Incarnation {
            instance: 1,
            start: 1,
            ..process.clone()
        };
        let mut borrowers = self
            .borrowers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        match &self.spare {
            Some(spare) if *process != first && !borrowers.contains(&process.role) => {
                borrowers.insert(process.role.clone());
                (spare, first.to_string())
            }
            // A deployment that runs many tests would otherwise take a snapshot for each kill.
            _ if process.start > 3 => {
                let earlier = Incarnation {
                    start: 2 + process.start % 2,
                    ..process.clone()
                };
                (&self.own, earlier.to_string())
            }
            _ => (&self.own, process.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_role_borrows_one_snapshot() {
        let choice = SnapshotChoice::new("own", Some("spare"));
        let choose = |role: &str, instance, start| {
            let (set, name) = choice.choose(&Incarnation {
                role: role.into(),
                instance,
                start,
            });
            format!("{set} {name}")
        };
        assert_eq!(choose("worker", 1, 1), "own worker-1#1");
        assert_eq!(choose("worker", 2, 1), "spare worker-1#1");
        assert_eq!(choose("worker", 1, 2), "own worker-1#2");
        assert_eq!(choose("worker", 1, 5), "own worker-1#3");
        assert_eq!(choose("worker", 1, 6), "own worker-1#2");
        assert_eq!(choose("web", 1, 2), "spare web-1#1");
    }
}
