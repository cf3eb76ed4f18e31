//! Finds the servers that do nothing until they get a request. A deployment that sends them none need not
//! start them, as with a web process beside a job that comes from a queue.

use std::collections::BTreeSet;

use rehearsal_core::evidence::AnsweredCall;
use rehearsal_core::ids::RoleName;
use rehearsal_manifest::{Manifest, Process};

use crate::model::kinds::kinds;
use crate::model::routine::Routine;

/// Watching a server costs about as much as the starts that this many kinds of message save.
const MIN_KINDS_WITHOUT_SERVER: usize = 3;

/// Returns the servers for which it pays to find out whether they are [`silent`].
pub fn candidates(manifest: &Manifest) -> BTreeSet<RoleName> {
    let is_candidate = |(role, process): &(&RoleName, &Process)| {
        let others = kinds(manifest).into_iter();
        let others =
            others.filter(|kind| manifest.messages.submit_of(kind.as_deref()).role() != Some(role));
        process.listens
            && process.consumes.is_empty()
            && process.every.is_none()
            && others.count() >= MIN_KINDS_WITHOUT_SERVER
    };
    let servers = manifest.processes.iter().filter(is_candidate);
    servers.map(|(role, _)| role.clone()).collect()
}

/// Returns whether `role` changes nothing at its `startup`, and has made no call in the minutes `later`.
pub fn silent(
    role: &RoleName,
    routine: &Routine,
    startup: &[AnsweredCall],
    later: &[AnsweredCall],
) -> bool {
    let [_, idle] = routine.replies(role);
    let mut calls = startup
        .iter()
        .filter(|answered| answered.wrote)
        .chain(later);
    idle.is_empty() && calls.all(|answered| answered.call.incarnation.role != *role)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{call, routine, routine_of};

    #[test]
    fn a_poll_a_timer_or_a_migration_keeps_a_server_running() {
        let role = "worker".into();
        let read = [call("select from a", 10)];
        let write = [AnsweredCall {
            wrote: true,
            ..call("update a", 10)
        }];
        let quiet = routine_of(&read);
        assert!(silent(&role, &quiet, &read, &[]));
        assert!(!silent(&role, &routine(), &read, &[]));
        assert!(!silent(&role, &quiet, &read, &read));
        assert!(!silent(&role, &quiet, &write, &[]));
    }
}
