//! Tells work apart from *routine* calls, such as heartbeats, which an idle process makes forever.
//!
//! Without terminal states, the harness cannot see that a message has finished. It waits until the
//! processes make only routine calls instead. A call that contains no known ID is routine in these
//! cases:
//!
//! - The process's role made the same call before the first message was submitted.
//! - The process has repeated the call more often than its messages can explain.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher as _;
use std::time::Instant;

use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_core::normalized::NormalizedCall;

/// The maximum number of different calls to remember in each table.
const MAX_CALLS: usize = 4_096;

/// The latest work of each process.
#[derive(Default)]
pub(crate) struct WorkTracker {
    /// The number of messages that have been submitted.
    submissions: u64,
    /// The hashes of each role and call from before the first submission.
    idle_calls: HashSet<u64>,
    processes: HashMap<Incarnation, ProcessWork>,
}

#[derive(Default)]
struct ProcessWork {
    /// How often the process has made each call since it last received a message, by hash.
    repetitions: HashMap<u64, u64>,
    has_received: bool,
    /// The calls that are work and have no reply yet.
    open: HashSet<CallId>,
    latest: Option<Work>,
}

/// The latest call or reply of a process that was not routine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Work {
    /// The number of the history entry.
    pub(crate) seq: u64,
    pub(crate) at: Instant,
}

impl Work {
    fn now(seq: u64) -> Self {
        let at = Instant::now();
        Self { seq, at }
    }
}

impl WorkTracker {
    pub(crate) fn record_submission(&mut self) {
        self.submissions += 1;
    }

    /// Records a call whose history entry has the number `seq`. `has_id` says whether the call
    /// contains the ID of a message.
    pub(crate) fn record_call(
        &mut self,
        process: &Incarnation,
        id: CallId,
        call: &NormalizedCall,
        has_id: bool,
        seq: u64,
    ) {
        let hash = self.idle_calls.hasher().hash_one((&process.role, call));
        if self.submissions == 0 && self.idle_calls.len() < MAX_CALLS {
            self.idle_calls.insert(hash);
        }
        let tracked = self.processes.entry(process.clone()).or_default();
        if tracked.repetitions.len() >= MAX_CALLS {
            tracked.repetitions.clear();
        }
        let count = tracked.repetitions.entry(hash).or_default();
        *count += 1;
        // If the harness sees no deliveries to a process, each message can explain one call.
        // Otherwise each delivery resets the counts, so only the latest message explains one.
        let explained = if tracked.has_received {
            1
        } else {
            self.submissions
        };
        if has_id || *count <= explained && !self.idle_calls.contains(&hash) {
            tracked.open.insert(id);
            tracked.latest = Some(Work::now(seq));
        }
    }

    pub(crate) fn record_reply(&mut self, process: &Incarnation, id: CallId, seq: u64) {
        if let Some(tracked) = self.processes.get_mut(process)
            && tracked.open.remove(&id)
        {
            tracked.latest = Some(Work::now(seq));
        }
    }

    pub(crate) fn record_delivery(&mut self, process: &Incarnation, seq: u64) {
        let tracked = self.processes.entry(process.clone()).or_default();
        tracked.has_received = true;
        tracked.repetitions.clear();
        tracked.latest = Some(Work::now(seq));
    }

    pub(crate) fn latest_work(&self, process: &Incarnation) -> Option<Work> {
        self.processes.get(process)?.latest
    }
}

#[cfg(test)]
mod tests {
    use rehearsal_checker::check::story::packer;
    use rehearsal_core::normalized::Signature;

    use super::*;

    /// Records a call and returns whether it counts as work.
    fn is_work(tracker: &mut WorkTracker, sql: &str, has_id: bool) -> bool {
        let call = NormalizedCall::new("database".into(), Signature::Statements(sql.to_owned()));
        let latest =
            |tracker: &WorkTracker| tracker.latest_work(&packer(1)).map_or(0, |work| work.seq);
        let seq = latest(tracker) + 1;
        tracker.record_call(&packer(1), CallId(seq), &call, has_id, seq);
        latest(tracker) == seq
    }

    #[test]
    fn call_from_before_first_submission_is_routine() {
        let mut tracker = WorkTracker::default();
        is_work(&mut tracker, "heartbeat", false);
        tracker.record_submission();
        tracker.record_delivery(&packer(1), 1);
        assert!(!is_work(&mut tracker, "heartbeat", false));
        assert!(is_work(&mut tracker, "heartbeat", true));
    }

    #[test]
    fn each_message_explains_one_repetition() {
        let mut tracker = WorkTracker::default();
        tracker.record_submission();
        tracker.record_submission();
        let seen = [(); 3].map(|()| is_work(&mut tracker, "insert", false));
        assert_eq!(seen, [true, true, false]);
        tracker.record_delivery(&packer(1), 9);
        let seen = [(); 2].map(|()| is_work(&mut tracker, "insert", false));
        assert_eq!(seen, [true, false]);
    }
}
