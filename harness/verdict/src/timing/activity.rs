//! What the processes of a deployment are doing at one moment, judged from their calls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rehearsal_core::evidence::{AnsweredCall, Hit, Moment, SurveyedCall};
use rehearsal_core::ids::{CallId, Incarnation, RoleName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_manifest::Manifest;

use crate::model::routine::{ProcessCalls, Routine};

/// Startup is over once no process has made a new kind of call for this long. It can be short,
/// because the control runs have all made the same calls by then, which suggests that none is left.
const STARTUP_PAUSE: Duration = Duration::from_millis(250);
/// The same, if the control runs have not all made the same calls, or there is only one. A run may
/// then be behind the others, and nothing but the time shows whether it has caught up.
const UNEVEN_STARTUP_PAUSE: Duration = Duration::from_secs(2);
/// A client that retries more often than this is assumed to retry forever. Libraries give up after
/// far fewer attempts by default.
const MAX_RETRIES: usize = 50;
/// A call that has had no reply for this long is waiting for a lock. The calls of a small workload
/// otherwise take milliseconds, even on a busy machine.
pub const BLOCKED: Duration = Duration::from_secs(1);
/// An actor that makes the very same call this many times in a row is polling a lock. A job that
/// gets anywhere sends other values.
const POLLS_OF_A_LOCK: usize = 5;

/// The calls of a deployment so far.
#[derive(Default)]
pub struct Calls {
    pub answered: Vec<AnsweredCall>,
    pub running: BTreeMap<Incarnation, ProcessCalls>,
    open: Vec<SurveyedCall>,
    most_starts: u32,
    /// How often each instance had been restarted in earlier tests on the same deployment.
    earlier_restarts: BTreeMap<(RoleName, u32), u32>,
}

impl Calls {
    /// Returns the record for another test on the same deployment, which begins with the `running` processes.
    /// Those that have run before keep their startup calls, and so do not count as starting.
    #[must_use]
    pub fn for_next_test(self, running: &[Incarnation]) -> Self {
        let restarts =
            |process: &Incarnation| ((process.role.clone(), process.instance), process.start - 1);
        Self {
            running: self.running,
            earlier_restarts: running.iter().map(restarts).collect(),
            ..Self::default()
        }
    }

    /// Returns which start of its instance `process` is in this test.
    fn start_of(&self, process: &Incarnation) -> u32 {
        let earlier = self
            .earlier_restarts
            .get(&(process.role.clone(), process.instance));
        process.start - earlier.unwrap_or(&0)
    }

    /// Records which processes run at `now`, in a deployment that began at `started`.
    pub fn set_running(&mut self, running: &[Incarnation], started: Moment, now: Moment) {
        self.running.retain(|process, _| running.contains(process));
        for process in running {
            self.most_starts = self.most_starts.max(self.start_of(process));
            self.running.entry(process.clone()).or_insert_with(|| {
                let mut own = ProcessCalls::new(if process.start == 1 { started } else { now });
                // A process can make calls before its driver reports that it runs.
                let earlier = self.answered.iter();
                let earlier = earlier.filter(|answered| answered.call.incarnation == *process);
                earlier.for_each(|call| own.record_answered(call));
                own
            });
        }
    }

    pub fn record_answered(&mut self, answered: AnsweredCall) {
        if let Some(process) = self.running.get_mut(&answered.call.incarnation) {
            process.record_answered(&answered);
        }
        self.answered.push(answered);
    }

    /// Replaces the calls that are waiting for a reply.
    pub fn set_open(&mut self, open: Vec<SurveyedCall>, now: Moment) {
        for (process, own) in &mut self.running {
            own.set_open(open.iter().filter(|call| call.incarnation == *process), now);
        }
        self.open = open;
    }

    /// Returns the highest number of starts of any instance.
    pub fn most_starts(&self) -> u32 {
        self.most_starts
    }

    fn by<'a>(&'a self, process: &'a Incarnation) -> impl Iterator<Item = &'a AnsweredCall> {
        let calls = self.answered.iter();
        calls.filter(move |answered| answered.call.incarnation == *process)
    }

    /// Returns the calls that were answered after `since`, starting with the latest.
    fn after(&self, since: Moment) -> impl Iterator<Item = &AnsweredCall> {
        let calls = self.answered.iter().rev();
        calls.take_while(move |call| call.answered > since)
    }

    /// Returns whether `process` has a message that it has not deleted or released.
    fn holds_message(&self, process: &Incarnation) -> bool {
        let received: usize = self.by(process).map(|call| call.received).sum();
        received > self.by(process).map(|call| call.settled).sum()
    }
}

/// A deployment at the moment `now`.
pub struct Activity<'a> {
    pub manifest: &'a Manifest,
    pub routine: &'a Routine,
    pub calls: &'a Calls,
    /// When the harness last submitted a message or injected a fault.
    pub disturbed: Moment,
    pub now: Moment,
}

impl Activity<'_> {
    /// Returns when the system last did any work, was disturbed or finished starting a process.
    pub fn latest(&self) -> Moment {
        let mut answered = self.calls.answered.iter();
        let work = answered.rfind(|call| self.routine.is_work(call));
        let starts = self.calls.running.values();
        let starts = starts.filter_map(ProcessCalls::first_call);
        let times = starts.chain(work.map(|work| work.answered));
        times.fold(self.disturbed, Moment::max)
    }

    /// Returns the processes that have not finished starting.
    pub fn starting(&self) -> Vec<Incarnation> {
        let limit = self.manifest.limits.idle;
        let running = self.calls.running.iter();
        let starting = running
            .filter(|(process, own)| self.routine.is_starting(process, own, limit, self.now));
        starting.map(|(process, _)| process.clone()).collect()
    }

    /// Returns whether each process has gone back to its routine since the last work.
    pub fn is_steady(&self) -> bool {
        let since = self.latest();
        let routine = self.routine;
        let now = self.now;
        let observe = self.manifest.limits.observe;
        let mut open = self.calls.open.iter();
        let mut running = self.calls.running.iter();
        // A call that waits for a lock which is never released would otherwise hide the state.
        open.all(|call| routine.is_idle_call(call) || now - call.began > observe)
            && running.all(|(process, own)| routine.has_polled(&process.role, own, since, now))
            && now - since >= self.manifest.settle.unwrap_or_default()
    }

    /// Returns whether the open transaction with this first write is a periodic one. On a busy machine,
    /// a worker with several heartbeats may never be seen without one (`heartbeat-is-not-a-timer`).
    pub fn is_periodic_transaction(&self, first_write: CallId) -> bool {
        let observe = self.manifest.limits.observe;
        let mut calls = self.calls.answered.iter();
        let Some(write) = calls.rfind(|answered| answered.call.id == first_write) else {
            return false;
        };
        // A transaction that follows some work may belong to it, and one that stays open is stuck.
        write.answered > self.latest() + observe && self.now - write.answered < observe
    }

    /// Returns whether the same messages keep coming back, as after a `basic.nack` without a delay.
    pub fn is_redelivering(&self, messages: usize) -> bool {
        is_redelivery_loop(&self.calls.answered, messages)
    }

    /// Returns whether a process may have a timer that has not fired yet. Such a process gets no
    /// work from a queue or a client, and has neither done any work nor repeated a call.
    pub fn has_silent_process(&self) -> bool {
        self.unused_processes()
            .any(|process| !self.routine.has_periodic_calls(&process.role))
    }

    /// Returns whether a job may be waiting for a slow poll of a queue that the manifest lacks. Its
    /// worker need not be silent, because it can have a heartbeat, as with Quartz.
    pub fn may_have_unseen_job(&self) -> bool {
        let mut processes = self.manifest.processes.values();
        processes.all(|process| process.consumes.is_empty())
            && self.unused_processes().next().is_some()
    }

    /// Returns the processes that get no work from a queue or a client, and have not done any.
    fn unused_processes(&self) -> impl Iterator<Item = &Incarnation> {
        self.calls.running.keys().filter(|process| {
            self.manifest.processes[&process.role].consumes.is_empty()
                && makes_calls_unasked(self.manifest, &process.role)
                && !self.calls.by(process).any(|call| self.is_effect(call))
        })
    }

    /// Returns whether a call did work, and is not one that every start repeats.
    fn is_effect(&self, call: &AnsweredCall) -> bool {
        self.routine.is_work(call) && !self.routine.is_startup_reply(call)
    }

    /// Returns whether a process of `role` that was stopped at `stopped` cannot have left a late
    /// effect in another one's memory, such as a scheduled retry. That holds if the role worked on
    /// only one side of the stop, so that no work was repeated. Receiving a message is not work.
    pub fn is_forgotten(&self, role: &RoleName, stopped: Moment) -> bool {
        let calls = self.calls.answered.iter();
        let effects = calls
            .filter(|answered| answered.call.incarnation.role == *role && self.is_effect(answered));
        let (before, after): (Vec<_>, Vec<_>) = effects.partition(|call| call.answered < stopped);
        after.is_empty() || before.iter().all(|call| call.received > 0)
    }

    /// Returns whether none of the first processes is left, so that none can remember a message.
    pub fn are_all_restarted(&self) -> bool {
        let mut running = self.calls.running.keys();
        running.all(|process| self.calls.start_of(process) > 1)
    }

    /// Returns whether `caller` has stopped retrying the call `failing`: it has exited, has settled
    /// or received a message, or has fallen silent. The call failed at each of `attempts`.
    pub fn has_given_up(
        &self,
        caller: &Incarnation,
        failing: Option<&NormalizedCall>,
        attempts: &[Moment],
    ) -> bool {
        let (Some(first), Some(last)) = (attempts.first(), attempts.last()) else {
            return false;
        };
        // Extending a lease does not count: it is part of the retry loop (`extend-then-drop`).
        let moves_on = |answered: &AnsweredCall| {
            // Spring Kafka fetches a record again for each of its attempts.
            let has_next = answered.received > 0 && answered.partition.is_none();
            let is_retry = failing.is_some_and(|call| call.covers(&answered.call.normalized));
            answered.call.incarnation == *caller && !is_retry && (has_next || answered.settled > 0)
        };
        attempts.len() > MAX_RETRIES
            || self.now - *last > self.manifest.limits.observe
            || !self.calls.running.contains_key(caller)
            || self.calls.after(*first).any(moves_on)
    }

    /// Returns whether the job whose call `held` has no reply since `hit` has gone on without it, although its
    /// connection is still open. It has then tried again, or has given its only message back.
    pub fn has_left(&self, hit: &Hit, held: &NormalizedCall) -> bool {
        let own = || self.calls.by(&hit.incarnation);
        let earlier = own().filter(|call| call.answered <= hit.at);
        let (received, settled) = earlier.fold((0, 0), |(received, settled), call| {
            (received + call.received, settled + call.settled)
        });
        // After another delivery, a call may belong to another thread. So may one that follows at once.
        let later = own().filter(|call| call.answered > hit.at);
        let mut later = later.take_while(|call| call.received == 0);
        received <= settled + 1
            && later.any(|answered| {
                let is_retry = held.covers(&answered.call.normalized)
                    && answered.call.values[0] == hit.values[0];
                answered.call.began > hit.at + BLOCKED && (is_retry || answered.settled > 0)
            })
    }

    /// Returns whether the process of `hit` has asked for another message since then. Only the queue of its
    /// latest job counts, because each other queue can have a consumer of its own.
    pub fn has_asked_for_more(&self, hit: &Hit) -> bool {
        let own = || self.calls.by(&hit.incarnation);
        let deliveries = own().filter(|call| call.received > 0 && call.answered <= hit.at);
        let Some(delivery) = deliveries.last() else {
            return false;
        };
        let later = own().filter(|call| call.answered > hit.at);
        let mut calls = later.map(|answered| &answered.call).chain(&self.calls.open);
        calls.any(|call| {
            call.incarnation == hit.incarnation && call.normalized == delivery.call.normalized
        })
    }

    /// Returns whether `process` has settled a message since it received the one that it had at `held`.
    pub fn has_acknowledged(&self, process: &Incarnation, held: Moment) -> bool {
        let own = self
            .calls
            .answered
            .iter()
            .rev()
            .filter(|answered| answered.call.incarnation == *process);
        own.take_while(|answered| answered.received == 0 || answered.answered > held)
            .any(|answered| answered.settled > 0)
    }

    /// Returns whether `process` has received any message by `time`.
    pub fn has_received(&self, process: &Incarnation, time: Moment) -> bool {
        self.calls
            .by(process)
            .any(|answered| answered.received > 0 && answered.answered <= time)
    }

    /// Returns whether `process` has an unsettled message, or gets work in a way that the harness
    /// does not track.
    pub fn may_hold_lease(&self, process: &Incarnation) -> bool {
        self.manifest.processes[&process.role].consumes.is_empty()
            || self.calls.holds_message(process)
    }

    /// Returns the calls for the workload that were answered after `since`, starting with the latest.
    fn work_after(&self, since: Moment) -> impl Iterator<Item = &AnsweredCall> {
        // Once there is data, a periodic read can keep finding it.
        let is_routine = |answered: &AnsweredCall| {
            self.routine.is_idle_call(&answered.call) && !self.routine.is_work(answered)
        };
        self.calls
            .after(since)
            .filter(move |call| !is_routine(call))
    }

    /// Returns the calls for which other actors wait while the call `held` is held.
    fn open_beside(&self, held: CallId) -> impl Iterator<Item = &SurveyedCall> {
        let open = &self.calls.open;
        let holder = open
            .iter()
            .find(|call| call.id == held)
            .map(|call| &call.incarnation);
        // The harness itself delays the holder's polls. taskiq makes one of them only after a
        // delivery, so it is not an idle call, and would look like a wait for a lock.
        let is_delayed_poll = move |call: &SurveyedCall| {
            let dependency = &call.normalized.dependency;
            // A submit command is not among the processes.
            let process = self.manifest.processes.get(&call.incarnation.role);
            let mut queues = process.into_iter().flat_map(|process| &process.consumes);
            let is_claim = || {
                let mut earlier = self.calls.by(&call.incarnation);
                earlier.any(|one| one.received > 0 && one.call.normalized == call.normalized)
            };
            holder == Some(&call.incarnation)
                && queues.any(|(broker, _)| broker == dependency)
                && (!self.manifest.protocol_of(dependency).is_database() || is_claim())
        };
        open.iter().filter(move |call| {
            call.id != held && !self.routine.is_idle_call(call) && !is_delayed_poll(call)
        })
    }

    /// Returns whether a call to a database, other than `held`, is waiting for its reply.
    pub fn has_open_statement(&self, held: CallId) -> bool {
        self.calls.open.iter().any(|call| {
            call.id != held
                && self
                    .manifest
                    .protocol_of(&call.normalized.dependency)
                    .is_database()
        })
    }

    /// Returns whether the process `held` was running a job at `since`, and no other job has been
    /// delivered to its role.
    pub fn has_only_job(&self, held: &Incarnation, since: Moment) -> bool {
        let has_rival = self.calls.answered.iter().any(|answered| {
            let caller = &answered.call.incarnation;
            answered.received > 0
                && caller.role == held.role
                && (caller != held || answered.answered > since)
        });
        self.has_received(held, since) && !has_rival
    }

    /// Returns whether the process `held` has taken a job after `since`, and its role has done nothing else.
    /// That job then waits in the memory of the process.
    pub fn has_only_prefetched(&self, held: &Incarnation, since: Moment) -> bool {
        let calls = self.calls.after(since).filter(|one| one.received > 0);
        let work = calls.chain(self.work_after(since));
        let mut own = work
            .filter(|one| one.call.incarnation.role == held.role)
            .peekable();
        own.peek().is_some()
            && own.all(|one| one.call.incarnation == *held && one.received > 0 && !one.wrote)
    }

    /// Returns whether an actor has done more than receive a message since `since`, or is trying to.
    pub fn has_other_actor_run(&self, held: CallId, since: Moment) -> bool {
        self.work_after(since)
            .any(|call| call.received == 0 && call.sent == 0 && call.settled == 0)
            || self.open_beside(held).next().is_some()
    }

    /// Returns what the other actors do while the call `held` of the process `holder` is held. They
    /// count as finished once they have made no call since `since` for `pause`. `has_lock_wait` is
    /// whether a database reports a statement that waits for a lock.
    pub fn others(
        &self,
        holder: &Incarnation,
        held: CallId,
        since: Moment,
        pause: Duration,
        has_lock_wait: bool,
    ) -> Others {
        if let Some(latest) = self.open_beside(held).max_by_key(|call| call.began) {
            // A database says whether a statement waits for a lock. Other servers cannot.
            let dependency = self
                .manifest
                .dependencies
                .get(&latest.normalized.dependency);
            let can_tell = dependency.is_some_and(|dependency| dependency.protocol.is_database());
            let is_blocked = has_lock_wait || !can_tell && self.now - latest.began > BLOCKED;
            return if is_blocked {
                Others::Blocked
            } else {
                Others::Working
            };
        }
        let last = self.work_after(since).next();
        let repeats = self.work_after(since).take_while(|answered| {
            last.is_some_and(|last| {
                last.call.values == answered.call.values
                    && last.call.normalized == answered.call.normalized
            })
        });
        if repeats.count() >= POLLS_OF_A_LOCK {
            return Others::Blocked;
        }
        let since = last.map_or(since, |call| call.answered);
        let mut running = self
            .calls
            .running
            .iter()
            .filter(|(process, _)| *process != holder);
        // A heartbeat that waits for the holder's lock stops no other job, so it does not end the
        // hold at once. A poll that waits for the lock can never finish, so it counts as done.
        let is_waiting = |process: &Incarnation| {
            has_lock_wait
                && self
                    .calls
                    .open
                    .iter()
                    .any(|call| call.incarnation == *process)
        };
        let is_silent = self.now - since > pause
            && running.all(|(process, own)| {
                is_waiting(process) || self.routine.has_polled(&process.role, own, since, self.now)
            });
        match (is_silent, has_lock_wait) {
            (false, _) => Others::Working,
            (true, false) => Others::Silent,
            (true, true) => Others::Blocked,
        }
    }

    /// Returns whether `call` is still waiting for its reply.
    pub fn is_open(&self, call: CallId) -> bool {
        self.calls.open.iter().any(|open| open.id == call)
    }

    /// Returns the latest call that another instance of `held`'s role made for the workload. A process that
    /// runs several jobs at once is its own rival once it has received a message.
    fn last_other_call(&self, held: &Incarnation, since: Moment) -> Option<&AnsweredCall> {
        let is_own_rival =
            self.manifest.is_concurrent(&held.role) && self.has_received_since(held, since);
        self.calls.after(since).find(|answered| {
            let caller = &answered.call.incarnation;
            caller.role == held.role
                && (caller != held || is_own_rival)
                && !self.routine.is_idle_reply(answered)
        })
    }

    /// Returns whether another instance of `held`'s role has worked after `since`.
    pub fn has_taken_over(&self, held: &Incarnation, since: Moment) -> bool {
        self.last_other_call(held, since).is_some()
    }

    pub fn has_received_since(&self, process: &Incarnation, since: Moment) -> bool {
        self.calls
            .after(since)
            .any(|answered| answered.call.incarnation == *process && answered.received > 0)
    }

    /// Returns whether another instance of `held`'s role has received a message after `since`.
    pub fn has_other_received(&self, held: &Incarnation, since: Moment) -> bool {
        self.calls.after(since).any(|answered| {
            let caller = &answered.call.incarnation;
            caller.role == held.role && caller != held && answered.received > 0
        })
    }

    /// Returns whether the instance that took over waits for a lock, or has been back at its
    /// routine for `pause`.
    pub fn are_others_done(&self, held: &Incarnation, since: Moment, pause: Duration) -> bool {
        let Some(last) = self.last_other_call(held, since) else {
            return true;
        };
        let other = &last.call.incarnation;
        let mut open = self.calls.open.iter();
        if let Some(call) = open.find(|call| {
            call.incarnation == *other
                && (other != held || call.began > since)
                && !self.routine.is_idle_call(call)
        }) {
            return self.now - call.began > BLOCKED;
        }
        let quiet = self.now - last.answered;
        let Some(own) = self.calls.running.get(other) else {
            return true;
        };
        // The held process always has the message of its held job.
        let has_settled = !self.calls.holds_message(other) || (other == held && last.settled > 0);
        // A worker may drop a duplicate without settling it, so this wait is limited.
        let has_dropped = quiet > self.manifest.limits.observe;
        let has_polled = self
            .routine
            .has_polled(&other.role, own, last.answered, self.now);
        quiet > pause && has_polled && (has_settled || has_dropped)
    }
}

/// What the other actors do while one is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    Working,
    /// They have finished, or have not begun.
    Silent,
    /// One of them waits for a lock, or polls one.
    Blocked,
}

/// Returns whether the processes of all control `runs` have made their startup calls.
pub fn is_started_up(manifest: &Manifest, runs: &[&Calls], now: Moment) -> bool {
    let distinct = runs.iter().map(|run| {
        let running = run.running.iter();
        let calls =
            running.flat_map(|(process, own)| own.distinct().map(|call| (&process.role, call)));
        calls.collect::<BTreeSet<_>>()
    });
    let pause = match distinct.collect::<BTreeSet<_>>().len() {
        1 if runs.len() > 1 => STARTUP_PAUSE,
        _ => UNEVEN_STARTUP_PAUSE,
    };
    let mut running = runs.iter().flat_map(|run| &run.running);
    running.all(|(process, own)| {
        // A process can load for seconds before its first call (`outbox-slow-start`).
        let is_loading = own.first_call().is_none() && makes_calls_unasked(manifest, &process.role);
        !is_loading && now - own.last_new_call() >= pause
    })
}

/// Returns whether a process has the address of a dependency, and is not a server.
fn makes_calls_unasked(manifest: &Manifest, role: &RoleName) -> bool {
    let process = &manifest.processes[role];
    let is_given = manifest.given_to(&process.command).next().is_some();
    !process.listens && (is_given || manifest.has_addresses())
}

/// Returns the longest time between two calls that did work, among those below `limit`.
pub fn longest_pause(calls: &[AnsweredCall], routine: &Routine, limit: Duration) -> Duration {
    // The wait for a Kafka client's periodic commit is no part of the job.
    let is_commit = |call: &AnsweredCall| call.partition.is_some() && call.settled > call.received;
    let work = || {
        calls
            .iter()
            .filter(|call| routine.is_work(call) && !is_commit(call))
    };
    let pauses = work().zip(work().skip(1));
    let pauses = pauses.map(|(earlier, later)| later.answered - earlier.answered);
    pauses
        .filter(|pause| *pause < limit)
        .max()
        .unwrap_or_default()
}

/// Returns whether `calls` have received far more messages than exist. `submitted` of them may have
/// been sent by the harness.
fn is_redelivery_loop(calls: &[AnsweredCall], submitted: usize) -> bool {
    /// More attempts than the limit of any common library, which is 25 in Sidekiq and River.
    const MAX_DELIVERIES: usize = 30;
    let sent: usize = calls.iter().map(|call| call.sent).sum();
    let received: usize = calls.iter().map(|call| call.received).sum();
    received > MAX_DELIVERIES * (sent + submitted).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::{
        at, by, call, delete, manifest, normalized, poll, receive, routine, worker,
    };

    const RELAY: &str = r#"relay: { command: [relay, "${database.url}"] }"#;

    fn relay() -> Incarnation {
        Incarnation {
            role: "relay".into(),
            ..worker(1, 1)
        }
    }

    fn calls(running: &[Incarnation], answered: &[AnsweredCall]) -> Calls {
        let mut calls = Calls::default();
        calls.set_running(running, at(0), at(0));
        for call in answered {
            calls.record_answered(call.clone());
        }
        calls
    }

    #[test]
    fn restarts_in_earlier_tests_do_not_count() {
        let earlier = calls(&[worker(1, 3)], &[by(worker(1, 3), call("SETUP", 10))]);
        let mut calls = earlier.for_next_test(&[worker(1, 3)]);
        calls.set_running(&[worker(1, 3)], at(0), at(100));
        assert_eq!(calls.most_starts(), 1);
        assert!(!ask(&calls, 100, |activity| activity.are_all_restarted()));
        calls.set_running(&[worker(1, 4)], at(0), at(200));
        assert_eq!(calls.most_starts(), 2);
    }

    /// Returns the calls of one worker that has started up and then made the calls in `later`.
    fn started(later: &[AnsweredCall]) -> Calls {
        calls(
            &[worker(1, 1)],
            &[&[call("SETUP", 10), poll(50)], later].concat(),
        )
    }

    fn ask<T>(calls: &Calls, now: u64, question: impl FnOnce(&Activity<'_>) -> T) -> T {
        question(&Activity {
            manifest: &manifest(RELAY),
            routine: &routine(),
            calls,
            disturbed: at(0),
            now: at(now),
        })
    }

    #[test]
    fn polls_are_not_activity() {
        let calls = started(&[call("INSERT", 200), poll(550)]);
        assert_eq!(ask(&calls, 600, |activity| activity.latest()), at(201));
    }

    #[test]
    fn is_steady_after_the_next_poll() {
        let is_steady =
            |later: &[_], now| ask(&started(later), now, |activity| activity.is_steady());
        assert!(!is_steady(&[call("INSERT", 200)], 600));
        assert!(is_steady(&[call("INSERT", 200), poll(550)], 600));
    }

    #[test]
    fn open_call_counts_as_work_until_it_is_stuck() {
        let mut calls = started(&[poll(550)]);
        calls.set_open(vec![call("UPDATE", 600).call], at(700));
        assert!(!ask(&calls, 2500, |activity| activity.is_steady()));
        assert!(ask(&calls, 2700, |activity| activity.is_steady()));
    }

    #[test]
    fn keeps_calls_from_before_a_process_is_reported() {
        let mut calls = calls(&[], &[by(worker(1, 2), call("SETUP", 10))]);
        calls.set_running(&[worker(1, 2)], at(0), at(20));
        assert_eq!(calls.running[&worker(1, 2)].first_call(), Some(at(10)));
        assert_eq!(calls.most_starts(), 2);
    }

    #[test]
    fn a_sweep_by_another_instance_is_not_a_delivery() {
        let has_received = |caller, made| {
            let calls = calls(&[], &[by(worker(caller, 1), made)]);
            ask(&calls, 500, |activity| {
                activity.has_other_received(&worker(1, 1), at(100))
            })
        };
        assert!(has_received(2, receive(200)));
        assert!(!has_received(2, call("UPDATE", 200)));
        assert!(!has_received(2, receive(50)));
        assert!(!has_received(1, receive(200)));
    }

    #[test]
    fn only_a_poll_of_its_own_queue_shows_that_a_job_is_over() {
        let from_other_queue = |received, millis| AnsweredCall {
            received,
            ..call("poll other", millis)
        };
        let request = call("POST /a", 300).call;
        let hit = Hit {
            fault: rehearsal_core::ids::FaultId(1),
            incarnation: request.incarnation,
            call: request.id,
            values: request.values,
            at: request.began,
        };
        let is_over = |later| {
            let calls = started(&[from_other_queue(1, 100), receive(200), later]);
            ask(&calls, 9000, |activity| activity.has_asked_for_more(&hit))
        };
        assert!(is_over(poll(8000)));
        assert!(!is_over(from_other_queue(0, 8000)));
    }

    #[test]
    fn process_is_silent_until_it_works() {
        let is_silent = |made: &[_]| {
            ask(&calls(&[relay()], made), 500, |activity| {
                activity.has_silent_process()
            })
        };
        assert!(is_silent(&[by(relay(), call("select", 10))]));
        assert!(!is_silent(&[by(relay(), call("PUBLISH", 10))]));
        assert!(!ask(&started(&[]), 500, |activity| activity.has_silent_process()));
    }

    #[test]
    fn kill_is_forgotten_unless_work_was_repeated() {
        let is_forgotten = |before: &[AnsweredCall], after: &[AnsweredCall]| {
            let calls = started(&[before, &[call("SETUP", 1010)], after].concat());
            ask(&calls, 2000, |activity| {
                activity.is_forgotten(&"worker".into(), at(1000))
            })
        };
        let first = [receive(200), call("INSERT", 300)];
        let again = [receive(1100), call("INSERT", 1200)];
        assert!(is_forgotten(&first, &[]));
        assert!(is_forgotten(&first[..1], &again));
        assert!(!is_forgotten(&first, &again));
    }

    #[test]
    fn caller_gives_up_by_settling_exiting_or_falling_silent() {
        let has_given_up = |calls: &Calls, failing, attempts: usize, now| {
            let failing = normalized(failing);
            let attempts = vec![at(300); attempts];
            ask(calls, now, |activity| {
                activity.has_given_up(&worker(1, 1), Some(&failing), &attempts)
            })
        };
        let retrying = started(&[receive(200), call("EXTEND", 400)]);
        assert!(!has_given_up(&retrying, "INSERT", 3, 2000));
        assert!(has_given_up(&retrying, "INSERT", 3, 2400));
        assert!(has_given_up(&retrying, "INSERT", MAX_RETRIES + 1, 500));
        assert!(has_given_up(&Calls::default(), "INSERT", 3, 500));
        let deleted = started(&[receive(200), delete(400)]);
        assert!(has_given_up(&deleted, "INSERT", 3, 500));
        assert!(
            !has_given_up(&deleted, "DELETE", 3, 500),
            "the delete is the retry"
        );
    }

    #[test]
    fn other_instance_is_done_when_it_is_idle_or_blocked() {
        let other = |made: &[AnsweredCall]| {
            let made: Vec<_> = made
                .iter()
                .map(|call| by(worker(2, 1), call.clone()))
                .collect();
            calls(&[worker(1, 1), worker(2, 1)], &made)
        };
        let pause = Duration::from_millis(300);
        let is_done = |calls: &Calls, now| {
            ask(calls, now, |activity| {
                activity.are_others_done(&worker(1, 1), at(100), pause)
            })
        };
        assert!(!ask(&other(&[poll(200)]), 300, |activity| activity
            .has_taken_over(&worker(1, 1), at(100))));

        let finished = other(&[receive(200), delete(300), poll(400)]);
        assert!(!is_done(&finished, 500) && is_done(&finished, 700));
        let unsettled = other(&[receive(200), poll(400)]);
        assert!(!is_done(&unsettled, 2000) && is_done(&unsettled, 2300));
        let mut blocked = other(&[receive(200)]);
        blocked.set_open(vec![by(worker(2, 1), call("UPDATE", 300)).call], at(300));
        assert!(!is_done(&blocked, 1200) && is_done(&blocked, 1400));
    }

    #[test]
    fn held_call_waits_until_the_others_are_silent_or_blocked() {
        let held = call("UPDATE", 100).call;
        let with_lock = |made: &[AnsweredCall], open: &[AnsweredCall], now, has_lock_wait| {
            let other = |call: &AnsweredCall| by(worker(2, 1), call.clone());
            let made: Vec<_> = made.iter().map(other).collect();
            let mut calls = calls(&[worker(1, 1), worker(2, 1)], &made);
            let open = open
                .iter()
                .map(|call| other(call).call)
                .chain([held.clone()]);
            calls.set_open(open.collect(), at(now));
            let pause = Duration::from_millis(300);
            ask(&calls, now, |activity| {
                activity.others(&worker(1, 1), held.id, at(100), pause, has_lock_wait)
            })
        };
        let others = |made: &[_], open: &[_], now| with_lock(made, open, now, false);
        let blocked = |call, now| with_lock(&[], &[call], now, true);
        assert_eq!(blocked(call("lock", 200), 250), Others::Blocked);
        assert_eq!(blocked(poll(200), 250), Others::Working);
        assert_eq!(blocked(poll(200), 500), Others::Blocked);
        let finished = [receive(200), call("select", 300), poll(400)];
        assert_eq!(others(&finished, &[], 500), Others::Working);
        assert_eq!(others(&finished, &[], 700), Others::Silent);
        let waiting = [call("lock", 300)];
        assert_eq!(others(&[], &waiting, 1200), Others::Working);
        assert_eq!(others(&[], &waiting, 1400), Others::Blocked);
        let polling = [200, 300, 400, 500, 600].map(|millis| call("try", millis));
        assert_eq!(others(&polling, &[], 650), Others::Blocked);
    }

    #[test]
    fn startup_ends_sooner_if_the_runs_agree() {
        let is_over = |runs: &[&Calls], now| is_started_up(&manifest(RELAY), runs, at(now));
        let full = started(&[]);
        let behind = calls(&[worker(1, 1)], &[call("SETUP", 10)]);
        assert!(!is_over(&[&full, &full], 200) && is_over(&[&full, &full], 300));
        assert!(!is_over(&[&full, &behind], 2000) && is_over(&[&full, &behind], 2100));
        assert!(!is_over(&[&full], 2000) && is_over(&[&full], 2100));
        assert!(
            !is_over(&[&calls(&[relay()], &[])], 9000),
            "the relay is still loading"
        );
    }

    #[test]
    fn longest_pause_ignores_polls() {
        let calls = [receive(200), poll(700), call("INSERT", 1100), delete(1200)];
        assert_eq!(
            longest_pause(&calls, &routine(), Duration::MAX),
            Duration::from_millis(900)
        );
    }

    #[test]
    fn acknowledgment_of_an_earlier_job_does_not_count() {
        for (answered, expected) in [
            (vec![receive(10), delete(20), receive(30)], false),
            (vec![receive(30), receive(60), delete(70)], true),
        ] {
            let is_acknowledged = ask(&started(&answered), 100, |activity| {
                activity.has_acknowledged(&worker(1, 1), at(50))
            });
            assert_eq!(is_acknowledged, expected);
        }
    }

    #[test]
    fn delayed_poll_of_the_holder_is_not_a_rival() {
        let held = call("UPDATE", 100).call;
        let mut calls = started(&[]);
        calls.set_open(vec![call("take", 90).call, held.clone()], at(2000));
        ask(&calls, 2000, |activity| {
            let others = activity.others(&worker(1, 1), held.id, at(100), BLOCKED, false);
            assert_eq!(others, Others::Silent);
            assert!(!activity.has_other_actor_run(held.id, at(100)));
        });
    }

    #[test]
    fn a_request_is_not_a_rival_of_a_held_job() {
        let is_alone = |later: &[_]| {
            ask(&started(later), 900, |activity| {
                activity.has_only_job(&worker(1, 1), at(300))
            })
        };
        assert!(is_alone(&[receive(200), by(relay(), call("INSERT", 400))]));
        assert!(!is_alone(&[receive(200), by(worker(2, 1), receive(400))]));
        assert!(!is_alone(&[receive(200), receive(400)]));
        assert!(!is_alone(&[]), "the held call is not part of a job");
    }

    #[test]
    fn a_job_that_waits_in_the_held_process_is_not_a_rival() {
        let is_prefetched = |later: &[_]| {
            ask(&started(later), 900, |activity| {
                activity.has_only_prefetched(&worker(1, 1), at(300))
            })
        };
        assert!(is_prefetched(&[receive(200), receive(400)]));
        assert!(!is_prefetched(&[
            receive(200),
            receive(400),
            call("UPDATE", 500)
        ]));
        assert!(!is_prefetched(&[
            receive(200),
            by(worker(2, 1), receive(400))
        ]));
        assert!(!is_prefetched(&[receive(200)]));
    }

    #[test]
    fn only_a_young_transaction_long_after_the_work_is_periodic() {
        let is_periodic = |began, now| {
            let write = AnsweredCall {
                is_durable: false,
                ..call("UPDATE", began)
            };
            let calls = started(&[receive(200), write.clone()]);
            ask(&calls, now, |activity| {
                activity.is_periodic_transaction(write.call.id)
            })
        };
        assert!(is_periodic(5000, 5100));
        assert!(!is_periodic(300, 400));
        assert!(!is_periodic(5000, 9000));
    }

    #[test]
    fn submit_command_can_be_the_other_actor() {
        let command = Incarnation {
            role: rehearsal_manifest::OPERATOR.into(),
            ..worker(1, 1)
        };
        let held = call("UPDATE", 100).call;
        let mut calls = started(&[]);
        calls.set_open(
            vec![held.clone(), by(command, call("INSERT", 200)).call],
            at(200),
        );
        assert_eq!(
            ask(&calls, 250, |activity| activity
                .open_beside(held.id)
                .count()),
            1
        );
    }

    #[test]
    fn many_jobs_are_not_a_redelivery_loop() {
        let calls = |sent, received| {
            [AnsweredCall {
                sent,
                received,
                ..crate::for_tests::call("insert into jobs", 0)
            }]
        };
        assert!(is_redelivery_loop(&calls(0, 100), 1));
        assert!(!is_redelivery_loop(&calls(99, 100), 1));
        assert!(!is_redelivery_loop(&calls(0, 25), 1));
    }
}
