//! Tells a system that is getting on with its work from one that only repeats itself.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use rehearsal_core::evidence::{AnsweredCall, Moment};

use crate::model::routine::{Call, Routine};

/// A call that a job makes this often is in a long loop. Fewer calls take too little time to matter.
const MIN_ROUNDS: usize = 100;

/// The calls that the fault-free runs make in long loops, each with its rounds for one message.
#[derive(Default)]
pub struct Loops(HashMap<Call, usize>);

impl Loops {
    /// Each of the `runs` has the calls for one message.
    pub fn new<'a>(runs: impl Iterator<Item = &'a [AnsweredCall]>) -> Self {
        let mut loops = HashMap::new();
        for calls in runs {
            let mut counts: HashMap<&Call, usize> = HashMap::new();
            for answered in calls {
                *counts.entry(&answered.call.normalized).or_default() += 1;
            }
            for (call, count) in counts.into_iter().filter(|(_, count)| *count >= MIN_ROUNDS) {
                let rounds = loops.entry(Arc::clone(call)).or_default();
                *rounds = count.max(*rounds);
            }
        }
        Self(loops)
    }
}

/// What a deployment has made of one call.
#[derive(Default)]
struct Tally {
    work: usize,
    rounds: usize,
    /// The different values that the call has had since the last delivery.
    values: HashSet<u64>,
}

/// Counts the progress of one deployment. It looks at each call once, however often it is asked.
pub struct Progress {
    messages: usize,
    /// `None` in a control run, whose loops are not known yet.
    loops: Option<Arc<Loops>>,
    seen: usize,
    tallies: HashMap<Call, Tally>,
    count: usize,
    last_round: Option<Moment>,
}

impl Progress {
    pub fn new(messages: usize, loops: Option<Arc<Loops>>) -> Self {
        Self {
            messages,
            loops,
            seen: 0,
            tallies: HashMap::new(),
            count: 0,
            last_round: None,
        }
    }

    /// Adds the new ones among all `calls` of the deployment.
    ///
    /// Work counts only once for each message, because a retry loop would otherwise look like progress. The
    /// rounds of a long loop count too, even if they only read. In a control run, each must have new values. After
    /// a fault, a retry can have new values too, so only the rounds count that twice the work would have.
    pub fn update(&mut self, calls: &[AnsweredCall], routine: &Routine) {
        for answered in &calls[self.seen..] {
            if answered.received > 0 {
                self.tallies
                    .values_mut()
                    .for_each(|tally| tally.values.clear());
            }
            let call = &answered.call;
            let tally = self.tallies.entry(Arc::clone(&call.normalized));
            let tally = tally.or_default();
            if routine.is_work(answered) && tally.work < self.messages {
                tally.work += 1;
                self.count += 1;
            }
            tally.rounds += 1;
            let is_round = match &self.loops {
                None => tally.values.insert(call.values[0]) && tally.values.len() >= MIN_ROUNDS,
                Some(loops) => (loops.0.get(&call.normalized))
                    .is_some_and(|usual| tally.rounds <= 2 * usual * self.messages),
            };
            if is_round && !routine.is_idle_call(call) {
                self.count += 1;
                self.last_round = Some(answered.answered);
            }
        }
        self.seen = calls.len();
    }

    /// Returns a number that grows as long as the system makes progress.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns when a job was last in a long loop. It is not silent then, although it may only read.
    pub fn last_round(&self) -> Option<Moment> {
        self.last_round
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::call;

    /// Returns `rounds` reads, each with the value that `value` gives for its number.
    fn reads(rounds: u64, value: fn(u64) -> u64) -> Vec<AnsweredCall> {
        let read = |round| {
            let mut read = call("select", round);
            read.call.values = [value(round); 2];
            read
        };
        (0..rounds).map(read).collect()
    }

    fn count(calls: &[AnsweredCall], messages: usize, loops: Option<&Arc<Loops>>) -> usize {
        let mut progress = Progress::new(messages, loops.cloned());
        progress.update(&calls[..calls.len() / 2], &Routine::default());
        progress.update(calls, &Routine::default());
        progress.count()
    }

    #[test]
    fn retry_loop_is_not_progress() {
        let retries = [200, 300, 400].map(|millis| call("INSERT", millis));
        assert_eq!([count(&retries, 1, None), count(&retries, 2, None)], [1, 2]);
    }

    #[test]
    fn a_loop_in_a_control_run_is_progress_while_its_values_are_new() {
        let count = |rounds, value| count(&reads(rounds, value), 1, None);
        assert_eq!(count(1000, |round| round), count(999, |round| round) + 1);
        assert_eq!(count(1000, |_| 0), 0);
    }

    #[test]
    fn a_loop_in_a_test_is_progress_until_it_has_run_twice() {
        let usual = reads(200, |round| round);
        let loops = Arc::new(Loops::new([&usual[..]].into_iter()));
        let endless = reads(1000, |round| round);
        assert_eq!(count(&endless, 1, Some(&loops)), 400);
        assert_eq!(count(&endless, 1, Some(&Arc::default())), 0);
    }
}
