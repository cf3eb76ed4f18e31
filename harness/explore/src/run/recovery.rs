//! Watches a system recover from its fault. The judge decides how long each wait goes on.

use std::sync::mpsc::Sender;
use std::time::Duration;

use rehearsal_core::evidence::{AnsweredCall, Moment, Reason};
use rehearsal_core::ids::FaultId;
use rehearsal_engine::rehearsal::{Passed, RehearsalError, Stride};
use rehearsal_run::Slot;
use rehearsal_verdict::behavior::workload::Workload;
use rehearsal_verdict::compare::{Difference, State};
use rehearsal_verdict::judge::advice;
use rehearsal_verdict::judge::standing::Standing;
use rehearsal_verdict::judge::test::{Course, Judge};
use rehearsal_verdict::recording::test::{Circumstances, Settled, Wait};
use rehearsal_verdict::timing::finish::{Memory, Next, Unfinished, WaitEnd, is_only_delayed};
use rehearsal_verdict::timing::horizon::Age;

use crate::run::leases::{end_stale_leases, skip_visibility_timeouts};
use crate::run::trial::Suspicion;
use crate::system::deployment::{Context, Deployment};
use crate::system::timings::Part;

/// A test that has been silent for this long is only waiting, so another test may start. A
/// shorter silence is often just the gap between two calls.
const WAITING: Duration = Duration::from_millis(500);

/// What a test knows when its recovery begins.
pub(super) struct Start {
    /// The state before the workload, and the time at which the workload began.
    pub(super) initial: State,
    pub(super) submitted: Moment,
    pub(super) faults: Vec<FaultId>,
    /// See the same field of `Injected`.
    pub(super) state_at_error: Option<State>,
    /// See the same field of `Injected`.
    pub(super) has_expired_twice: bool,
    /// See the same field of [`Circumstances`].
    pub(super) followed_up: Option<Moment>,
}

impl Start {
    fn course<'a>(&'a self, calls: &'a [AnsweredCall]) -> Course<'a> {
        Course {
            submitted: self.submitted,
            calls,
            state_at_error: self.state_at_error.as_ref(),
        }
    }
}

/// A workload whose recovery is being watched.
pub(super) struct Recovery<'a> {
    pub(super) workload: &'a Workload,
    pub(super) settled: Settled,
}

/// The deployment of a test, and the rules by which it is watched.
pub(super) struct Watcher<'a, 'd> {
    pub(super) deployment: &'d Deployment,
    pub(super) context: &'a Context,
    pub(super) judge: Judge<'a>,
    pub(super) suspicions: &'a Sender<Suspicion>,
}

impl<'a> Watcher<'a, '_> {
    /// Asks the judge a question about the latest state of `recovery`.
    pub(super) fn ask<T>(
        &self,
        recovery: &Recovery<'_>,
        start: &Start,
        question: impl FnOnce(&Standing<'_>) -> T,
    ) -> T {
        let calls = self.deployment.calls();
        let course = start.course(&calls.answered);
        question(
            &self
                .judge
                .standing(recovery.workload, &recovery.settled, course),
        )
    }

    async fn circumstances(&self, start: &Start) -> Result<Circumstances, RehearsalError> {
        let deployment = self.deployment;
        let rehearsal = deployment.rehearsal();
        let (dead_letters, dead_letter_count) = deployment.dead_letters().await?;
        let hits: Vec<_> = start
            .faults
            .iter()
            .map(|fault| rehearsal.hits(*fault))
            .collect();
        let mut hit_counts: Vec<usize> = hits.iter().map(Vec::len).collect();
        if let Some(first) = hit_counts.first_mut() {
            *first += usize::from(start.has_expired_twice);
        }
        let last_reply = deployment.calls().answered.last().map(|call| call.answered);
        Ok(Circumstances {
            until: last_reply.unwrap_or(start.submitted),
            followed_up: start.followed_up,
            hit: hits.first().and_then(|hits| hits.first()).cloned(),
            hit_counts,
            terminals: deployment.terminals(),
            dead_letters,
            dead_letter_count,
        })
    }

    /// Watches the deployment until its state is final, or the horizon passes.
    ///
    /// The first phase watches the system and compares its state. It ends when the state is final,
    /// a long silence has passed, or the time limit is reached. If the work is then unfinished and
    /// can still be repaired, the second phase skips time up to the horizon.
    pub(super) async fn settle(
        &self,
        slot: &Slot,
        workload: &'a Workload,
        start: &Start,
        is_forgotten: impl Fn() -> bool,
    ) -> Result<Recovery<'a>, RehearsalError> {
        let recovery = self.watch(slot, workload, start, &is_forgotten).await?;
        let settled = &recovery.settled;
        // A job has certainly given up on its message by now. The manifest's `expire` stands in for a recovery
        // that the deployment does not have.
        if !settled.is_idle()
            && settled.has_wait_end(WaitEnd::Elapsed)
            && end_stale_leases(self.deployment, &start.faults).await
        {
            return self.watch(slot, workload, start, &is_forgotten).await;
        }
        Ok(recovery)
    }

    async fn watch(
        &self,
        slot: &Slot,
        workload: &'a Workload,
        start: &Start,
        is_forgotten: &impl Fn() -> bool,
    ) -> Result<Recovery<'a>, RehearsalError> {
        let deployment = self.deployment;
        let timer = deployment.begin_part(&self.context.timings, Part::Settle);
        let initial = &start.initial;
        let mut final_state = None;
        // After a long silence: the work that is still pending, which is left to the second phase.
        let mut left_to_timers = None;
        // Reading the state is costly, so it is not read again during this part of a silence.
        let mut reads_paused = Duration::ZERO..Duration::ZERO;
        let is_final = async |pending: &[Reason], quiet: Duration| {
            // Skipping time uses the CPU, so such a test keeps its slot.
            if quiet > WAITING && deployment.waits_in_real_time() {
                slot.release();
            }
            let has_work = pending
                .iter()
                .any(|reason| advice::is_work(&self.judge, reason));
            let is_long = deployment.is_skipping() && quiet > workload.pace.long_silence();
            left_to_timers = is_long.then(|| pending.to_vec());
            match workload.pace.next(has_work, quiet) {
                // Its holder is alive and may still be working, so a lease runs out in the second phase.
                Next::ExpireDeliveries
                    if !deployment.waits_in_real_time()
                        && self.judge.workload.runs[0].has_slept =>
                {
                    return Ok(is_long);
                }
                Next::ExpireDeliveries => {
                    return Ok(!skip_visibility_timeouts(deployment).await && is_long);
                }
                Next::Compare if is_long || !reads_paused.contains(&quiet) => {}
                Next::Compare | Next::Wait => return Ok(false),
            }
            let state = deployment.state().await?.since(initial);
            let circumstances = self.circumstances(start).await?;
            let comparison = self.judge.open_differences(
                workload,
                &state,
                &circumstances,
                start.course(&deployment.calls().answered),
            );
            let memory = Memory {
                // No proxy sees a write to a file, so the calls do not show what was repeated.
                is_forgotten: !workload.has_files(&state) && is_forgotten(),
                are_all_restarted: deployment.activity(|activity| activity.are_all_restarted()),
                // With several messages, the order of the times varies even without a fault.
                may_act_on_order: workload.load.messages == 1 && deployment.routine().has_timers(),
                has_delayed_message: pending.iter().any(is_only_delayed),
            };
            let wait = workload.pace.remaining_wait(&comparison, memory);
            final_state = wait.is_some_and(|wait| quiet >= wait).then_some(state);
            reads_paused = quiet..wait.unwrap_or(quiet + workload.pace.observe / 2);
            Ok(final_state.is_some() || is_long)
        };
        let mut unfinished = deployment.watch(is_final).await?;
        if let Some(reasons) = left_to_timers
            && final_state.is_none()
        {
            unfinished.get_or_insert(Unfinished {
                reasons,
                ..Unfinished::default()
            });
        }
        if let Some(unfinished) = &mut unfinished {
            unfinished
                .reasons
                .retain(|reason| advice::is_work(&self.judge, reason));
        }
        // Another read could catch a periodic task in the middle of its writes.
        let state = match final_state {
            Some(state) => state,
            None => deployment.state().await?.since(initial),
        };
        let settled = Settled {
            state,
            unfinished,
            circumstances: self.circumstances(start).await?,
            waits: Vec::new(),
        };
        let mut recovery = Recovery { workload, settled };
        drop(timer);
        let differences = self.ask(&recovery, start, |standing| {
            standing
                .awaits_recovery()
                .then(|| standing.compare().differences.clone())
        });
        if let Some(differences) = differences {
            self.suspect(&recovery.settled, differences);
            self.skip_time(&mut recovery, start, Age::Horizon).await?;
        }
        Ok(recovery)
    }

    /// Reports a wrong state at once, unless work is known to be on its way.
    fn suspect(&self, settled: &Settled, differences: Vec<Difference>) {
        if let Some(test) = self.judge.test
            && settled.is_idle()
            && !self.judge.workload.has_late_work()
        {
            // The receiver is gone only if the run is over.
            let _ = self.suspicions.send(Suspicion {
                test: test.clone(),
                differences,
            });
        }
    }

    /// Lets a test that seems to have passed run on, because a retry may still be due.
    pub(super) async fn watch_for_late_effects(
        &self,
        recovery: &mut Recovery<'a>,
        start: &Start,
    ) -> Result<(), RehearsalError> {
        match advice::late_watch(&self.judge, &recovery.settled) {
            Some(age) => self.skip_time(recovery, start, age).await,
            None => Ok(()),
        }
    }

    /// Skips up to `age`, and updates `recovery` whenever the system has done something new. Stops
    /// early once work was done twice, or unfinished work is finished.
    async fn skip_time(
        &self,
        recovery: &mut Recovery<'a>,
        start: &Start,
        age: Age,
    ) -> Result<(), RehearsalError> {
        let deployment = self.deployment;
        let Some(mut wait) =
            deployment.begin_wait(age, recovery.workload.pace, recovery.settled.is_idle())
        else {
            return Ok(());
        };
        let timings = &self.context.timings;
        let _timer = deployment.begin_part(
            timings,
            match (age, self.context.stride) {
                (Age::Late, _) => Part::Watch,
                (Age::Horizon, Stride::Fast) => Part::Horizon,
                (Age::Horizon, Stride::Careful) => Part::CarefulHorizon,
            },
        );
        let awaits_recovery = age == Age::Horizon
            && self.ask(recovery, start, |standing| {
                if let Some(test) = self.judge.test {
                    timings.explain_horizon(test.to_string(), standing.doubt());
                }
                !standing.is_finished()
            });
        let expects_timer = advice::expects_timer(&self.judge, &recovery.settled);
        recovery.settled.waits.push(Wait {
            age,
            before: recovery.settled.state.clone(),
            was_idle: recovery.settled.is_idle(),
            end: WaitEnd::Activity,
            before_leap: None,
        });
        let may_leap = awaits_recovery && !self.judge.workload.has_late_work();
        let longest_sleep = self.context.longest_sleep.filter(|_| may_leap);
        loop {
            let settled = &mut recovery.settled;
            // A job that a worker keeps in its memory can have timers of its own.
            if let Some(longest_sleep) = longest_sleep.filter(|_| settled.is_idle()) {
                wait.rule_out_sweepers(longest_sleep);
            }
            let end = to_wait_end(&wait.next().await);
            let was_idle = settled.is_idle();
            let previous = std::mem::replace(
                &mut settled.state,
                deployment.state().await?.since(&start.initial),
            );
            settled.circumstances = self.circumstances(start).await?;
            if awaits_recovery && end != WaitEnd::Blocked {
                let mut reasons = deployment.pending().await?;
                // No fault holds a call any more, but a delivery can be waiting for its turn.
                reasons.retain(|reason| {
                    advice::is_work(&self.judge, reason) && !matches!(reason, Reason::Held { .. })
                });
                let unfinished = settled.unfinished.get_or_insert_default();
                unfinished.update(reasons, wait.waited(), end);
                unfinished.is_progressing |= wait.has_interrupted_work();
                wait.set_idle(settled.is_idle());
            }
            let record = settled.waits.last_mut().expect("the wait was added");
            record.end = end;
            // A restarted worker can keep renewing the lease of the dead one (`heartbeat-outlives-crash`).
            // Libraries avoid that with a new name for each start.
            let may_end_live_lease = wait
                .paused_heartbeats()
                .iter()
                .any(|call| !self.judge.flow.uses_library(call));
            if wait.has_leaped() && (!expects_timer || may_end_live_lease) {
                record.before_leap.get_or_insert((previous, was_idle));
            }
            let is_decided = |standing: &Standing<'_>| {
                standing.is_beyond_repair() || awaits_recovery && standing.is_finished()
            };
            if end != WaitEnd::Activity || self.ask(recovery, start, is_decided) {
                return Ok(());
            }
        }
    }
}

fn to_wait_end(passed: &Passed) -> WaitEnd {
    match passed {
        Passed::Activity => WaitEnd::Activity,
        Passed::End => WaitEnd::Elapsed,
        Passed::CutShort => WaitEnd::CutShort,
        Passed::Blocked(_) => WaitEnd::Blocked,
    }
}
