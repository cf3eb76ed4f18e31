//! Recognizes jobs that are waiting in keys that the manifest does not declare.
//!
//! Libraries also keep results and failed jobs in Redis, and those are not work. A member of an
//! undeclared key counts as work if it is a copy of a delivered element, and one of these is true:
//!
//! - The key is a sorted set, and the member was stored with a future time as its score. A bare job
//!   ID does not count, because such a score is usually the time at which a result expires.
//! - The key is a list from which the system takes elements, or into which it moves them from a
//!   queue.

use std::collections::{BTreeSet, VecDeque};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use rehearsal_clock::Time;

use super::copies::is_copy;
use super::move_endpoints;
use crate::proxy::command::Command;

/// The maximum number of deliveries, and of keys of each type, to remember.
const MAX_REMEMBERED: usize = 1_024;

/// What the traffic has shown about undeclared keys.
#[derive(Debug, Default)]
pub(crate) struct UndeclaredKeys {
    delivered: VecDeque<Bytes>,
    lists: BTreeSet<Bytes>,
    /// The sorted sets that have had a member with a future time as its score.
    schedules: BTreeSet<Bytes>,
    /// The time that the scores refer to.
    pub(crate) time: Time,
}

impl UndeclaredKeys {
    pub(super) fn record_delivery(&mut self, element: Bytes) {
        if self.delivered.len() >= MAX_REMEMBERED {
            self.delivered.pop_front();
        }
        self.delivered.push_back(element);
    }

    /// Records the keys in which `command` shows that work is stored.
    pub(super) fn record_command(&mut self, command: &Command, is_queue: impl Fn(&[u8]) -> bool) {
        let (known, mut keys) = match command.name.as_str() {
            "ZADD" => {
                let is_future =
                    |(_, score): &(Bytes, f64)| seconds_until(*score, &self.time) > Some(0);
                if !command.zadd_members().iter().any(is_future) {
                    return;
                }
                (&mut self.schedules, command.keys())
            }
            "LPOP" | "RPOP" | "BLPOP" | "BRPOP" | "LMPOP" | "BLMPOP" | "LREM" | "LMOVE"
            | "BLMOVE" | "RPOPLPUSH" | "BRPOPLPUSH" => (&mut self.lists, command.keys()),
            _ => return,
        };
        // The destination of a move counts only if the source is a declared queue.
        if move_endpoints(command).is_some_and(|(from, _)| !is_queue(&from)) {
            keys.truncate(1);
        }
        for key in keys {
            if known.len() < MAX_REMEMBERED && !is_queue(key) {
                known.insert(key.clone());
            }
        }
    }

    pub(crate) fn may_have_work(&self) -> bool {
        !self.delivered.is_empty() || !self.schedules.is_empty()
    }

    /// Returns the lists that may hold work.
    pub(crate) fn lists(&self) -> Vec<Bytes> {
        self.lists.iter().cloned().collect()
    }

    pub(crate) fn is_job(&self, member: &[u8]) -> bool {
        self.delivered.iter().any(|job| is_copy(job, member))
    }

    /// If a member of the sorted set `key` is a scheduled job, returns the number of seconds until
    /// the job is due. The number is negative if the job is overdue.
    pub(crate) fn due_in(&mut self, key: &Bytes, member: &[u8], score: f64) -> Option<i64> {
        let seconds = seconds_until(score, &self.time)?;
        let is_bare_id = member
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_:.".contains(byte));
        // A score that is not in the future counts only if the key is a known schedule.
        if is_bare_id || seconds <= 0 && !self.schedules.contains(key) || !self.is_job(member) {
            return None;
        }
        // Remember the key here too, because `record_command` does not see a `ZADD` in a script.
        self.schedules.insert(key.clone());
        Some(seconds)
    }

    /// Like [`Self::due_in`], for any other member of a schedule that looks like a job. That is a JSON object, or
    /// an ID if the name of the key says that it is scheduled.
    pub(crate) fn presumed_due_in(&self, key: &Bytes, member: &[u8], score: f64) -> Option<i64> {
        let looks_like_job = if member.starts_with(b"{") {
            !self.is_job(member)
        } else {
            String::from_utf8_lossy(key).contains("scheduled")
        };
        let is_new = self.schedules.contains(key) && looks_like_job;
        seconds_until(score, &self.time).filter(|_| is_new)
    }

    /// Returns whether `score` is a time for which a rehearsal should not simply wait. A job that is
    /// due sooner is usually a retry, and counts as pending work.
    pub(crate) fn is_far_ahead(&self, score: f64) -> bool {
        const SOON_SECONDS: i64 = 30;
        seconds_until(score, &self.time) > Some(SOON_SECONDS)
    }
}

/// Reads a score as a Unix time in seconds, milliseconds, microseconds or nanoseconds. Returns the
/// rounded number of seconds until that time, or `None` if the score is not within a year of now.
fn seconds_until(score: f64, time: &Time) -> Option<i64> {
    const YEAR: f64 = 365.0 * 86_400.0;
    let now = time.wall_time().duration_since(UNIX_EPOCH).ok()?;
    // Bull and BullMQ add twelve bits to the milliseconds, which order the jobs of one moment.
    let offsets = [1.0, 1e3, 1e6, 4096e3, 1e9].map(|unit| score / unit - now.as_secs_f64());
    let offset = offsets.into_iter().find(|offset| offset.abs() < YEAR)?;
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the offset is less than a year"
    )]
    Some(offset.round() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: &[u8] = br#"{"jid":"5fa3be71c09d"}"#;
    const RETRY: &[u8] = br#"{"jid":"5fa3be71c09d","error":"EOF"}"#;

    fn now() -> f64 {
        let since_epoch = std::time::SystemTime::now().duration_since(UNIX_EPOCH);
        since_epoch.unwrap().as_secs_f64()
    }

    #[test]
    fn only_scheduled_copies_are_work() {
        let mut keys = UndeclaredKeys::default();
        keys.record_delivery(JOB.into());
        keys.record_delivery("job-id".into());
        let retry = Bytes::from("retry");
        let dead = Bytes::from("dead");
        assert_eq!(keys.due_in(&dead, RETRY, now()), None);
        assert_eq!(keys.due_in(&dead, b"job-id", now() + 500.0), None);
        assert_eq!(keys.due_in(&dead, b"{\"other\":1}", now() + 500.0), None);
        assert!(keys.due_in(&retry, RETRY, (now() + 60.0) * 1e3) > Some(0));
        let overdue = keys.due_in(&retry, RETRY, now() - 5.0);
        assert!(overdue.is_some_and(|seconds| seconds < 0));
    }

    #[test]
    fn an_undelivered_object_in_a_schedule_is_presumed_to_be_a_job() {
        let mut keys = UndeclaredKeys::default();
        let schedule = Bytes::from("schedule");
        let later = now() + 3600.0;
        assert_eq!(keys.presumed_due_in(&schedule, JOB, later), None);
        keys.schedules.insert(schedule.clone());
        assert!(keys.presumed_due_in(&schedule, JOB, later) > Some(0));
        assert_eq!(keys.presumed_due_in(&schedule, b"job-id", later), None);
        let ids = Bytes::from("rq:scheduled:default");
        keys.schedules.insert(ids.clone());
        assert!(keys.presumed_due_in(&ids, b"job-id", later) > Some(0));
        keys.record_delivery(JOB.into());
        assert_eq!(keys.presumed_due_in(&schedule, JOB, later), None);
    }

    #[test]
    fn only_consumed_lists_hold_work() {
        let mut keys = UndeclaredKeys::default();
        for line in [
            "RPOPLPUSH jobs doing",
            "LMOVE doing done LEFT LEFT",
            "RPUSH failed a",
            "LTRIM failed 0 9",
            "LPOP retry",
        ] {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            keys.record_command(&Command::new(&words), |key| key == b"jobs");
        }
        assert_eq!(keys.lists(), ["doing", "retry"]);
    }

    #[test]
    fn a_job_is_far_ahead_in_any_unit() {
        let keys = UndeclaredKeys::default();
        for unit in [1.0, 1e3, 4096e3] {
            assert!(keys.is_far_ahead((now() + 3600.0) * unit));
            assert!(!keys.is_far_ahead((now() + 5.0) * unit));
        }
        assert!(!keys.is_far_ahead(7.0));
    }
}
