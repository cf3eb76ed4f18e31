//! What each process does when it has no work: its startup calls, polls and heartbeats. Any other
//! call is caused by the workload.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::evidence::interned::renumber;
use rehearsal_core::evidence::{AnsweredCall, Moment, SurveyedCall};
use rehearsal_core::ids::{CallId, Incarnation, RoleName};
use rehearsal_core::normalized::NormalizedCall;
use serde::{Deserialize, Serialize, Serializer};

use crate::model::pairs;

/// A call that takes longer than this waits for work, like a long poll. A query on a small
/// table is far faster, and the shortest long poll of SQS takes a second.
const BLOCKING: Duration = Duration::from_millis(200);
/// Allows for a busy machine when a call is expected at a certain time.
const SLACK: Duration = Duration::from_secs(1);
/// The longest interval of an observed call that still counts as a poll. `JobRunr` polls every 15 s.
pub const MAX_POLL_INTERVAL: Duration = Duration::from_secs(17);
/// The interval to assume for a poll that was never seen. apalis polls every 30 s.
pub const SLOWEST_POLL: Duration = Duration::from_mins(1);

/// An idle call with more distinct sets of values than this has values that vary by themselves.
/// More than one set is allowed, because a worker can poll several queues with one statement.
const MAX_CONSTANT_VALUES: usize = 4;

pub(crate) type Call = Arc<NormalizedCall>;

/// The calls that one incarnation has made so far.
#[derive(Clone, Debug)]
pub struct ProcessCalls {
    started: Moment,
    calls: HashMap<Call, Occurrences>,
}

#[derive(Clone, Debug)]
struct Occurrences {
    first: Moment,
    /// When the last two occurrences began.
    latest: [Moment; 2],
    latest_id: CallId,
    is_open: bool,
    takes_permanent_lock: bool,
    count: usize,
    /// The distinct values seen for each of the two digests in `SurveyedCall::values`. Each set
    /// holds at most one more than [`MAX_CONSTANT_VALUES`], which is enough to show that it varies.
    values: [BTreeSet<u64>; 2],
    longest_gap: Duration,
    longest_duration: Duration,
    /// When each kind of reply last arrived.
    replies: BTreeMap<ReplyKind, Moment>,
}

impl ProcessCalls {
    pub fn new(started: Moment) -> Self {
        let calls = HashMap::new();
        Self { started, calls }
    }

    pub(crate) fn record_answered(&mut self, answered: &AnsweredCall) {
        let occurrences = self.record(&answered.call, answered.answered);
        occurrences.replies.insert(answered.kind, answered.answered);
    }

    /// Replaces the set of calls that are waiting for a reply.
    pub(crate) fn set_open<'c>(
        &mut self,
        open: impl Iterator<Item = &'c SurveyedCall>,
        now: Moment,
    ) {
        for occurrences in self.calls.values_mut() {
            occurrences.is_open = false;
        }
        for call in open {
            self.record(call, now).is_open = true;
        }
    }

    fn record(&mut self, call: &SurveyedCall, until: Moment) -> &mut Occurrences {
        let entry = self.calls.entry(Arc::clone(&call.normalized));
        let occurrences = entry.or_insert_with(|| Occurrences {
            first: call.began,
            latest: [call.began; 2],
            latest_id: call.id,
            is_open: false,
            takes_permanent_lock: call.takes_permanent_lock,
            count: 1,
            values: Default::default(),
            longest_gap: Duration::ZERO,
            longest_duration: Duration::ZERO,
            replies: BTreeMap::new(),
        });
        for (seen, digest) in occurrences.values.iter_mut().zip(call.values) {
            if seen.len() <= MAX_CONSTANT_VALUES {
                seen.insert(digest);
            }
        }
        // An open call is recorded again and again until it is answered, but must count once.
        if call.id > occurrences.latest_id {
            occurrences.count += 1;
            let previous = occurrences.latest[1];
            occurrences.longest_gap = occurrences.longest_gap.max(call.began - previous);
            occurrences.latest = [previous, call.began];
            occurrences.latest_id = call.id;
        }
        occurrences.longest_duration = occurrences.longest_duration.max(until - call.began);
        occurrences
    }

    pub(crate) fn distinct(&self) -> impl Iterator<Item = &Call> {
        self.calls.keys()
    }

    pub(crate) fn first_call(&self) -> Option<Moment> {
        self.calls.values().map(|call| call.first).min()
    }

    /// Returns when the process last made a call that it had not made before.
    pub(crate) fn last_new_call(&self) -> Moment {
        let firsts = self.calls.values().map(|call| call.first);
        firsts.max().unwrap_or(self.started)
    }
}

/// The behavior of an idle system.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Routine(BTreeMap<RoleName, RoleRoutine>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct RoleRoutine {
    /// The calls that a new process makes before the workload is submitted.
    startup: BTreeSet<Call>,
    /// All calls that a restarted process makes, including those that come late.
    restart: BTreeSet<Call>,
    /// The replies that the process gets at startup.
    startup_replies: BTreeSet<(Call, ReplyKind)>,
    /// The calls that the process makes after startup, with the replies that they get.
    #[serde(with = "pairs")]
    idle: BTreeMap<Call, BTreeSet<ReplyKind>>,
    /// For each idle call, those of its two digests that do not vary. With another digest, the call
    /// carries work.
    #[serde(serialize_with = "renumbered", deserialize_with = "pairs::deserialize")]
    idle_values: IdleValues,
    #[serde(with = "pairs")]
    periodic: BTreeMap<Call, Periodic>,
    /// The polls that have not returned without work, because they have no timeout or a long one.
    endless: BTreeSet<Call>,
    /// The idle calls that take a lock which a crash does not release.
    locks: BTreeSet<Call>,
    until_first_call: Duration,
    /// The longest time between two calls that the process had not made before.
    longest_pause: Duration,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Periodic {
    interval: Duration,
    blocks: bool,
    /// Whether a process is not back at its routine until it has made the call again.
    is_awaited: bool,
}

type IdleValues = BTreeMap<Call, [Option<BTreeSet<u64>>; 2]>;

fn renumbered<S: Serializer>(values: &IdleValues, serializer: S) -> Result<S::Ok, S::Error> {
    let renumber =
        |digests: &BTreeSet<u64>| digests.iter().copied().map(renumber).collect::<Vec<_>>();
    let values = values.iter();
    serializer.collect_seq(values.map(|(call, sets)| {
        (
            call,
            sets.each_ref()
                .map(|digests| digests.as_ref().map(renumber)),
        )
    }))
}

impl Routine {
    /// Learns the routine of `role` from a process that has had no work. `started_up` is the end of
    /// its startup.
    pub fn learn(
        &mut self,
        role: &RoleName,
        process: &ProcessCalls,
        started_up: Moment,
        now: Moment,
    ) {
        let mut routine = RoleRoutine::default();
        for (call, seen) in &process.calls {
            routine.restart.insert(Arc::clone(call));
            if seen.first < started_up {
                routine.startup.insert(Arc::clone(call));
                let replies = seen.replies.keys().map(|kind| (Arc::clone(call), *kind));
                routine.startup_replies.extend(replies);
            }
            // A call is an idle call if it got a reply after startup, or is still waiting for work.
            let later = seen.replies.iter().filter(|(_, at)| **at >= started_up);
            let mut replies: BTreeSet<ReplyKind> = later.map(|(kind, _)| *kind).collect();
            let blocks = seen.longest_duration > BLOCKING;
            if seen.is_open && blocks {
                // A poll without a timeout never gets a reply while there is no work.
                if replies.insert(ReplyKind::Empty) {
                    routine.endless.insert(Arc::clone(call));
                }
            } else if replies.is_empty() {
                continue;
            }
            routine.idle.insert(Arc::clone(call), replies);
            if seen.takes_permanent_lock {
                routine.locks.insert(Arc::clone(call));
            }
            // Values count as constant only if they were seen twice on average. A counter would
            // otherwise look constant in a short run.
            let limit = MAX_CONSTANT_VALUES.min(seen.count / 2);
            let values = seen.values.clone();
            let constant = values.map(|digests| (digests.len() <= limit).then_some(digests));
            routine.idle_values.insert(Arc::clone(call), constant);
            let interval = seen.longest_gap;
            // A burst of equal calls, such as the setup of a connection pool, is not periodic.
            let recurs = !interval.is_zero() && now - seen.latest[1] < 2 * interval + SLACK;
            if recurs || seen.is_open {
                let periodic = Periodic {
                    interval,
                    blocks,
                    is_awaited: true,
                };
                routine.periodic.insert(Arc::clone(call), periodic);
            }
        }
        let firsts: BTreeSet<Moment> = process.calls.values().map(|call| call.first).collect();
        let pauses = firsts.iter().zip(firsts.iter().skip(1));
        let pauses = pauses.map(|(earlier, later)| *later - *earlier);
        routine.longest_pause = pauses.max().unwrap_or_default();
        let first = firsts.first().copied();
        routine.until_first_call = first.unwrap_or(process.started) - process.started;
        self.0.insert(role.clone(), routine);
    }

    /// Takes the routine of `role` from `other`, which has learned it from another version.
    pub fn adopt(&mut self, role: &RoleName, other: &Self) {
        let routine = other.0.get(role).cloned();
        self.0.insert(role.clone(), routine.unwrap_or_default());
    }

    /// Adds calls that an idle system makes only after minutes. Nothing waits for their repeats.
    pub fn add_rare_calls(&mut self, calls: &[AnsweredCall]) {
        for answered in calls {
            let routine = self
                .0
                .entry(answered.call.incarnation.role.clone())
                .or_default();
            routine
                .idle
                .entry(Arc::clone(&answered.call.normalized))
                .or_default()
                .insert(answered.kind);
        }
    }

    /// Stops expecting the startup calls that another process with the same role did not make.
    pub fn confirm(&mut self, role: &RoleName, other: &ProcessCalls, is_restart: bool) {
        let Some(routine) = self.0.get_mut(role) else {
            return;
        };
        let is_made = |call: &Call| other.calls.contains_key(call);
        for (call, constant) in &mut routine.idle_values {
            let seen = other
                .calls
                .get(call)
                .into_iter()
                .flat_map(|seen| &seen.values);
            for (digests, seen) in constant.iter_mut().zip(seen) {
                // Values that differ in another process without work cannot tell idle calls from
                // work.
                digests.take_if(|digests| !seen.is_subset(digests));
            }
        }
        let startup = &routine.startup;
        if is_restart {
            // The restarted process may not have run long enough to make the late calls.
            let restart = &mut routine.restart;
            restart.retain(|call| is_made(call) || !startup.contains(call));
        } else {
            routine.startup.retain(is_made);
        }
    }

    /// Returns whether a process has yet to make some of its usual startup calls. It may also have
    /// taken another path, so the wait for them is limited.
    pub(crate) fn is_starting(
        &self,
        incarnation: &Incarnation,
        process: &ProcessCalls,
        limit: Duration,
        now: Moment,
    ) -> bool {
        self.0.get(&incarnation.role).is_some_and(|routine| {
            // The factors allow for a machine that is busier than during the control runs. Loading
            // gets the larger one, because it needs the CPU throughout (`outbox-slow-start`).
            let timeout = if process.calls.is_empty() {
                limit.max(3 * routine.until_first_call)
            } else {
                2 * routine.longest_pause + SLACK
            };
            let expected = match incarnation.start {
                // Starts are numbered from 1, so any other number is a restart.
                1 => &routine.startup,
                _ => &routine.restart,
            };
            expected
                .iter()
                .any(|call| !process.calls.contains_key(call))
                && now - process.last_new_call() < timeout
        })
    }

    /// Returns whether a process has repeated each of its periodic calls after `since`. A call that
    /// is long overdue is no longer awaited, because the fault may have ended its thread
    /// (`dead-thread`).
    pub(crate) fn has_polled(
        &self,
        role: &RoleName,
        process: &ProcessCalls,
        since: Moment,
        now: Moment,
    ) -> bool {
        let mut missing = self.missing_polls(role, process, since);
        missing.all(|interval| now - since > 2 * interval + SLACK)
    }

    /// Returns the interval of each periodic call that a process has not repeated after `since`.
    fn missing_polls(
        &self,
        role: &RoleName,
        process: &ProcessCalls,
        since: Moment,
    ) -> impl Iterator<Item = Duration> {
        let routine = self.0.get(role).into_iter();
        let calls =
            routine.flat_map(|routine| routine.periodic.iter().map(move |entry| (routine, entry)));
        calls.filter_map(move |(routine, (call, periodic))| {
            let is_repeated = process.calls.get(call).is_some_and(|seen| {
                let latest = seen.replies.iter().max_by_key(|(_, at)| **at);
                let found_nothing =
                    latest.is_some_and(|(kind, _)| routine.idle[call].contains(kind));
                // A poll that found something may lead to more work, so wait for the next one. The
                // latest occurrence (index 1) therefore counts only if it has returned with an idle
                // reply. Otherwise the one before it (index 0) must be after `since`.
                let counted = usize::from(found_nothing && !seen.is_open);
                (periodic.blocks && seen.is_open) || seen.latest[counted] > since
            });
            (periodic.is_awaited && !is_repeated).then_some(periodic.interval)
        })
    }

    /// Returns how long a due job can wait for a poll, which is zero if it is taken at once. `work` has
    /// the calls for one message, and `is_late` is whether some of them came after a long silence.
    pub fn poll_interval(&self, work: &[AnsweredCall], is_late: bool) -> Duration {
        // The idle run is too short to show a very slow poll, whose jobs then appear as late work.
        let is_unseen_poll = |answered: &AnsweredCall| {
            let routine = self.0.get(&answered.call.incarnation.role);
            answered.received > 0
                && !routine
                    .is_some_and(|routine| routine.periodic.contains_key(&answered.call.normalized))
        };
        if is_late && work.iter().any(is_unseen_poll) {
            return SLOWEST_POLL;
        }
        let polls = self
            .0
            .values()
            .flat_map(|routine| routine.periodic.values())
            .filter(|poll| !poll.blocks);
        polls
            .map(|poll| poll.interval)
            .filter(|interval| *interval < MAX_POLL_INTERVAL)
            .max()
            .unwrap_or_default()
    }

    /// Stops awaiting the calls that `is_upkeep` accepts, if they are further apart than `max_interval`.
    pub fn forget_slow_polls(
        &mut self,
        max_interval: Duration,
        is_upkeep: impl Fn(&NormalizedCall) -> bool,
    ) {
        for routine in self.0.values_mut() {
            for (call, periodic) in &mut routine.periodic {
                periodic.is_awaited =
                    periodic.blocks || periodic.interval <= max_interval || !is_upkeep(call);
            }
        }
    }

    /// Returns whether `call` is a poll that was never seen to return without work.
    pub(crate) fn is_endless_poll(&self, role: &RoleName, call: &NormalizedCall) -> bool {
        self.0
            .get(role)
            .is_some_and(|routine| routine.endless.contains(call))
    }

    /// Returns whether an idle process uses `call` to take a lock that a crash does not release.
    pub(crate) fn is_idle_lock(&self, role: &RoleName, call: &NormalizedCall) -> bool {
        self.0
            .get(role)
            .is_some_and(|routine| routine.locks.contains(call))
    }

    /// Returns whether `role` makes `call` while it has no work.
    pub(crate) fn polls_with(&self, role: &RoleName, call: &NormalizedCall) -> bool {
        self.0
            .get(role)
            .is_some_and(|routine| routine.idle.contains_key(call))
    }

    /// Returns whether any process has an [idle lock](Self::is_idle_lock).
    pub fn has_idle_locks(&self) -> bool {
        self.0.values().any(|routine| !routine.locks.is_empty())
    }

    pub(crate) fn has_periodic_calls(&self, role: &RoleName) -> bool {
        self.0
            .get(role)
            .is_some_and(|routine| !routine.periodic.is_empty())
    }

    /// Returns whether any process looks at its state periodically, and not only at its queue.
    pub fn has_timers(&self) -> bool {
        let mut periodic = self
            .0
            .values()
            .flat_map(|routine| routine.periodic.values());
        periodic.any(|call| !call.blocks)
    }

    fn idle_replies(&self, call: &SurveyedCall) -> Option<&BTreeSet<ReplyKind>> {
        self.0
            .get(&call.incarnation.role)?
            .idle
            .get(&call.normalized)
    }

    /// If an idle process reaches a crash point too, returns the most specific digests by which its
    /// requests can be recognized.
    pub fn idle_values(
        &self,
        role: &RoleName,
        call: &NormalizedCall,
        reply: Option<ReplyKind>,
    ) -> Option<&BTreeSet<u64>> {
        let routine = self.0.get(role)?;
        let is_reached = reply.is_none_or(|kind| {
            routine
                .idle
                .get(call)
                .is_some_and(|replies| replies.contains(&kind))
        });
        let constant = routine.idle_values.get(call).filter(|_| is_reached)?;
        constant.iter().flatten().next()
    }

    /// Returns whether an idle process makes this call too.
    pub fn is_idle_call(&self, call: &SurveyedCall) -> bool {
        self.idle_replies(call).is_some()
    }

    /// Returns whether an idle process makes this call and gets the same kind of reply.
    pub fn is_idle_reply(&self, answered: &AnsweredCall) -> bool {
        let replies = self.idle_replies(&answered.call);
        replies.is_some_and(|replies| replies.contains(&answered.kind))
    }

    /// Returns whether a process gets this reply at every start.
    pub fn is_startup_reply(&self, answered: &AnsweredCall) -> bool {
        let routine = self.0.get(&answered.call.incarnation.role);
        let reply = (Arc::clone(&answered.call.normalized), answered.kind);
        routine.is_some_and(|routine| routine.startup_replies.contains(&reply))
    }

    /// Returns whether a call changed something because of the workload.
    pub fn is_work(&self, answered: &AnsweredCall) -> bool {
        match answered.kind {
            ReplyKind::Empty => false,
            // Once there is data, a periodic call can keep finding it forever.
            ReplyKind::Data => answered.is_durable && !self.is_idle_call(&answered.call),
            ReplyKind::Messages => !self.is_idle_reply(answered),
        }
    }

    /// Returns the startup calls of `role`, and its idle calls with their kinds of reply. A call with
    /// a long period may have been seen only once.
    pub(crate) fn replies(&self, role: &RoleName) -> [Vec<(Call, ReplyKind)>; 2] {
        let Some(routine) = self.0.get(role) else {
            return Default::default();
        };
        let startup = routine.startup_replies.iter();
        let startup = startup
            .filter(|(call, _)| routine.startup.contains(call) && !routine.idle.contains_key(call));
        let idle = routine
            .idle
            .iter()
            .flat_map(|(call, replies)| replies.iter().map(|kind| (Arc::clone(call), *kind)));
        [startup.cloned().collect(), idle.collect()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{at, call, poll, process, receive, routine, routine_of, worker};

    const LIMIT: Duration = Duration::from_secs(10);

    fn has_polled(calls: &[AnsweredCall], since: u64, now: u64) -> bool {
        routine().has_polled(&"worker".into(), &process(calls), at(since), at(now))
    }

    fn with_values(digest: u64, mut call: AnsweredCall) -> AnsweredCall {
        call.call.values = [digest; 2];
        call
    }

    #[test]
    fn work_is_a_change_that_an_idle_process_does_not_make() {
        let routine = routine_of(&[poll(50), call("BEAT", 200), poll(550), call("BEAT", 700)]);
        for (call, is_work) in [
            (poll(2000), false),
            (call("BEAT", 2000), false),
            (call("select", 2000), false),
            (call("INSERT", 2000), true),
            (receive(2000), true),
        ] {
            assert_eq!(routine.is_work(&call), is_work, "{call:?}");
        }
    }

    #[test]
    fn startup_call_is_not_an_idle_call() {
        let routine = routine();
        let setup = call("SETUP", 2000);
        assert!(routine.is_startup_reply(&setup) && !routine.is_idle_call(&setup.call));
        assert!(routine.is_idle_reply(&poll(2000)) && !routine.is_idle_reply(&receive(2000)));
    }

    #[test]
    fn burst_of_calls_is_not_periodic() {
        let burst = [call("set", 200), call("set", 210), call("other", 5000)];
        assert!(!routine_of(&burst).has_periodic_calls(&"worker".into()));
        assert!(routine().has_periodic_calls(&"worker".into()) && routine().has_timers());
    }

    #[test]
    fn long_poll_is_routine_before_its_first_reply() {
        let mut idle = process(&[]);
        let mut routine = Routine::default();
        idle.set_open([&poll(50).call].into_iter(), at(1000));
        routine.learn(&"worker".into(), &idle, at(100), at(1000));
        assert!(routine.is_idle_reply(&poll(2000)) && !routine.has_timers());
        let is_endless =
            |routine: &Routine| routine.is_endless_poll(&"worker".into(), &poll(0).call.normalized);
        assert!(is_endless(&routine) && !is_endless(&routine_of(&[poll(50), poll(550)])));
        assert!(routine.has_polled(&"worker".into(), &idle, at(900), at(1000)));
    }

    #[test]
    fn waits_for_a_poll_that_finds_nothing() {
        assert!(!has_polled(&[poll(50)], 100, 700));
        assert!(!has_polled(&[poll(50), receive(550)], 100, 700));
        assert!(has_polled(&[poll(50), poll(550)], 100, 700));
    }

    #[test]
    fn stops_waiting_for_an_overdue_poll() {
        assert!(!has_polled(&[poll(50)], 100, 2050));
        assert!(has_polled(&[poll(50)], 100, 2150));
    }

    #[test]
    fn process_is_starting_until_its_usual_calls_are_made_or_overdue() {
        let is_starting = |calls: &[_], now| {
            routine().is_starting(&worker(1, 1), &process(calls), LIMIT, at(now))
        };
        assert!(is_starting(&[], 9900) && !is_starting(&[], 10_100));
        let setup = [call("SETUP", 10)];
        assert!(is_starting(&setup, 1000) && !is_starting(&setup, 1200));
        assert!(!is_starting(&[call("SETUP", 10), poll(50)], 60));
    }

    #[test]
    fn restart_need_not_repeat_a_call_that_only_the_first_start_makes() {
        let mut routine = routine();
        let restarted = process(&[poll(50)]);
        assert!(routine.is_starting(&worker(1, 2), &restarted, LIMIT, at(60)));
        routine.confirm(&"worker".into(), &restarted, true);
        assert!(!routine.is_starting(&worker(1, 2), &restarted, LIMIT, at(60)));
        assert!(routine.is_starting(&worker(1, 1), &restarted, LIMIT, at(60)));
    }

    #[test]
    fn values_identify_an_idle_call_only_if_they_are_constant_in_every_run() {
        let polls = |digests: [u64; 4]| -> Vec<_> {
            let polls = [200, 700, 1200, 1700].map(poll).into_iter().zip(digests);
            polls
                .map(|(poll, digest)| with_values(digest, poll))
                .collect()
        };
        let role = "worker".into();
        let call = poll(0).call.normalized;
        assert_eq!(
            routine_of(&polls([1, 2, 3, 4])).idle_values(&role, &call, None),
            None
        );
        let mut routine = routine_of(&polls([1, 2, 1, 2]));
        assert_eq!(
            routine.idle_values(&role, &call, None),
            Some(&[1, 2].into())
        );
        assert_eq!(
            routine.idle_values(&role, &call, Some(ReplyKind::Messages)),
            None
        );
        routine.confirm(&role, &process(&polls([7; 4])), false);
        assert_eq!(routine.idle_values(&role, &call, None), None);
    }

    #[test]
    fn only_slow_upkeep_is_no_longer_awaited() {
        for (max_interval, is_upkeep, is_awaited) in [
            (LIMIT, true, true),
            (Duration::ZERO, false, true),
            (Duration::ZERO, true, false),
        ] {
            let mut routine = routine();
            routine.forget_slow_polls(max_interval, |_| is_upkeep);
            assert_ne!(
                routine.has_polled(&"worker".into(), &process(&[]), at(2000), at(2001)),
                is_awaited
            );
        }
    }

    #[test]
    fn a_heartbeat_does_not_hide_a_slow_poll() {
        let beating = routine_of(&[call("BEAT", 200), call("BEAT", 700)]);
        let work = [receive(30_000)];
        assert_eq!(beating.poll_interval(&work, true), SLOWEST_POLL);
        assert!(beating.poll_interval(&work, false) < LIMIT);
        assert!(
            routine().poll_interval(&work, true) < LIMIT,
            "the job has a delay"
        );
    }
}
