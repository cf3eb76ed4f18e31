//! Recognizes *late work*: what a message causes only after the system has fallen silent, such as a
//! delayed job, or the next run of a periodic sender.
//!
//! A fault-free run and an idle system skip the same time. Late work is what only the first does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::evidence::{AnsweredCall, Moment};
use rehearsal_core::ids::RoleName;
use rehearsal_core::normalized::{Signature, Verb};
use rehearsal_manifest::Manifest;
use serde::{Deserialize, Serialize};

use crate::model::routine::Call;

/// Equal calls that are further apart than this belong to different runs of a task.
const BETWEEN_RUNS: Duration = Duration::from_secs(5);
/// A call with this many runs belongs to a recurring job, which has no end to wait for. A long wait
/// keeps only four occurrences of most calls, so this cannot be higher.
const RECURRING: usize = 4;

/// The starts of the Redis commands that only remove data.
const REMOVALS: [&str; 9] = [
    "DEL", "UNLINK", "HDEL", "SREM", "ZREM", "LREM", "LTRIM", "XDEL", "XTRIM",
];

/// A call of any instance of a role, with its kind of reply.
type Key = (RoleName, Call, ReplyKind);

fn key(answered: &AnsweredCall) -> Key {
    (
        answered.call.incarnation.role.clone(),
        answered.call.normalized.clone(),
        answered.kind,
    )
}

/// The end of the late work of one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateWork {
    /// How long it took once. A task that runs at full minutes can take longer the next time.
    pub delay: Duration,
    last: Key,
}

impl LateWork {
    /// Finds late work in the `calls` of a system that fell silent at `since`. `idle` has the calls
    /// of a system without work.
    pub fn find(
        manifest: &Manifest,
        calls: &[AnsweredCall],
        idle: &[AnsweredCall],
        since: Moment,
    ) -> Option<Self> {
        let usual: BTreeSet<Key> = idle.iter().map(key).collect();
        let mut times: BTreeMap<Key, Vec<Moment>> = BTreeMap::new();
        for call in calls {
            if call.answered > since && is_effect(manifest, call) && !usual.contains(&key(call)) {
                times.entry(key(call)).or_default().push(call.answered);
            }
        }
        times.retain(|_, times| {
            times
                .chunk_by(|earlier, later| *later - *earlier < BETWEEN_RUNS)
                .count()
                < RECURRING
        });
        let ends = times
            .into_iter()
            .filter_map(|(key, times)| Some((*times.last()?, key)));
        let (end, last) = ends.max()?;
        Some(Self {
            delay: end - since,
            last,
        })
    }

    pub fn is_among(&self, calls: &[AnsweredCall]) -> bool {
        calls.iter().any(|call| key(call) == self.last)
    }
}

/// Returns whether a late call is worth waiting for. A cleanup is not, because it would remove the
/// very records that are compared.
fn is_effect(manifest: &Manifest, answered: &AnsweredCall) -> bool {
    let call = &answered.call.normalized;
    let adds_data = match &call.signature {
        Signature::Statements(_) | Signature::Commit(_) => {
            let mut statements = call.facts.statements().iter();
            statements.any(|statement| statement.may_write && statement.verb != Verb::Delete)
        }
        // A worker library maintains its own keys.
        Signature::Commands(commands) => {
            manifest.dependencies[&call.dependency].preset.is_none()
                && !commands
                    .iter()
                    .all(|command| REMOVALS.iter().any(|name| command.starts_with(name)))
        }
        Signature::Request { .. } | Signature::Action { .. } => true,
    };
    answered.received > 0 || answered.wrote && adds_data
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{at, call, manifest, receive};

    fn write(name: &str, seconds: u64) -> AnsweredCall {
        AnsweredCall {
            wrote: true,
            ..call(name, 1000 * seconds)
        }
    }

    fn delay(calls: &[AnsweredCall], idle: &[AnsweredCall]) -> Option<u64> {
        LateWork::find(&manifest(""), calls, idle, at(2000)).map(|late| late.delay.as_secs())
    }

    #[test]
    fn late_work_ends_with_its_last_effect() {
        assert_eq!(delay(&[write("update a", 1)], &[]), None);
        assert_eq!(
            delay(
                &[
                    receive(62_000),
                    write("POST /a", 602),
                    call("select", 700_000)
                ],
                &[]
            ),
            Some(600)
        );
    }

    #[test]
    fn a_periodic_statement_is_work_once_it_finds_something() {
        let found = [write("update a", 62)];
        let empty = AnsweredCall {
            kind: ReplyKind::Empty,
            ..call("update a", 62_000)
        };
        assert_eq!(delay(&found, &[empty]), Some(60));
        assert_eq!(delay(&found, &found), None);
    }

    #[test]
    fn neither_a_cleanup_nor_a_recurring_job_is_awaited() {
        assert_eq!(delay(&[write("delete from a", 62)], &[]), None);
        let requests = |seconds: [u64; 4]| seconds.map(|second| write("POST /a", second));
        assert_eq!(delay(&requests([60, 120, 180, 240]), &[]), None);
        assert_eq!(delay(&requests([60, 61, 62, 63]), &[]), Some(61));
    }
}
