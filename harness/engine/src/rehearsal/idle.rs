//! Waits until the system is idle.
//!
//! The system is idle when all of these conditions are met:
//!
//! - No fault is in progress, the harness is not holding any call, and no live process has a
//!   message in flight.
//! - Each consumer has started to poll again since its last effect, and its queues are empty.
//! - No delivered job is waiting in an undeclared place, such as a retry set.
//! - Each timer has ticked since the last effect.
//!
//! An *effect* is an event that changes the state of a message: a queue operation, a write or a
//! stage hit. A *timer* is a periodic task that the manifest lists under `background`. A *tick* is
//! one run of that task. A timer's *backlog* is the number of items that it still has to process.
//!
//! The wait outlasts a timed outage, and skips a visibility timeout that is all that the system waits
//! for. During an outage that only a step ends, a system whose consumers have paused is idle too.
//!
//! An accepted message can be unfinished and yet in no queue. The wait continues while it could
//! still finish, up to the time limit. Without terminal states, no message ever finishes. The wait
//! then ends when the processes make only routine calls, such as heartbeats.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::check::{Ledger, ORPHANED_ATTEMPTS};
use rehearsal_checker::history::{CountSource, Event};
use rehearsal_checker::model::Delivery;
use rehearsal_clock::Time;
use rehearsal_core::ids::{DependencyName, Incarnation, MessageName};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_manifest::{Backlog, Manifest};
use tokio::time::Instant;

use super::backlog::BacklogProbe;
use super::consumption::ConsumptionMode;
use super::coordinator::{CONSUMER_IDLE_AFTER, Coordinator, TIMER_IDLE_AFTER};
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::idle_deadline::IdleDeadline;
use super::idle_report::IdleReport;
use super::not_idle::{IdleError, NotIdle, ProgressStatus};
use super::observer::Observer;
use super::process_error::ProcessError;
use super::processes::Processes;
use super::progress::Progress;
use super::queue_admin::{QueueAdmin, QueueTotals};
use super::resources::Resources;
use super::settling::SettleTimer;
use super::timekeeper::Timekeeper;
use rehearsal_core::evidence::Reason;

/// How often to check the queues while no new history entries arrive.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The minimum pause between two checks. A busy system causes thousands of history entries per
/// second, which is too many to check after each one.
const MIN_PAUSE: Duration = Duration::from_millis(4);

/// The pause between two checks grows as the wait goes on. It is the time waited so far divided by
/// this number, but at most [`POLL_INTERVAL`].
const PAUSE_DIVISOR: u32 = 100;

/// The time to skip between two checks during a timed outage.
const OUTAGE_SLICE: Duration = Duration::from_secs(2);

/// Waits until the system has no work left to do on its own.
pub(super) struct IdleWaiter {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    observer: Arc<Observer>,
    queues: Arc<QueueAdmin>,
    backlog: BacklogProbe,
    consumption: Arc<ConsumptionMode>,
    report: IdleReport,
}

impl IdleWaiter {
    pub(super) fn new(
        resources: &Resources,
        observer: Arc<Observer>,
        queues: Arc<QueueAdmin>,
        consumption: Arc<ConsumptionMode>,
    ) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
            observer,
            queues,
            backlog: BacklogProbe::new(resources),
            consumption,
            report: IdleReport::new(resources),
        }
    }

    /// Returns why waiting any longer is pointless.
    fn hopeless(&self) -> Option<IdleError> {
        let stop = self.observer.unexpected_stop().map(IdleError::Stopped);
        stop.or_else(|| {
            self.coordinator
                .processes()
                .crash_loop()
                .map(IdleError::CrashLoop)
        })
    }

    /// Checks the system repeatedly until it is idle or the deadline passes.
    ///
    /// The inner error means that the system did not become idle. The outer error means that the
    /// harness could not check it, for example because a process could not be started.
    pub(super) async fn wait(
        &self,
        keeper: &Timekeeper,
    ) -> Result<Result<(), IdleError>, RehearsalError> {
        let timeout = self.manifest.limits.idle;
        let started = Instant::now();
        let mut deadline = IdleDeadline::new(timeout, self.manifest.limits.step, started);
        let last_effect = || self.coordinator.pending_work().last_effect();
        let mut effect = last_effect();
        let mut watch = self.coordinator.history().watch();
        let mut progress = Progress::new();
        let mut released = BTreeSet::new();
        let mut returned = BTreeSet::new();
        let mut settling = SettleTimer::new(self.manifest.settle, effect, started);
        loop {
            // Mark the history as seen before the checks. An entry that arrives during them then
            // ends the wait at the bottom of the loop.
            watch.mark_unchanged();
            let latest_effect = last_effect();
            if latest_effect > effect {
                effect = latest_effect;
                deadline.record_effect(Instant::now());
            }
            if let Some(error) = self.processes.failure() {
                return Err(ProcessError::Failed(error).into());
            }
            if let Some(error) = self.hopeless() {
                return Ok(Err(error));
            }
            let before = self.coordinator.history().last();
            let quiet = deadline.quiet(Instant::now());
            let mut reasons = match self.reasons(&mut progress, quiet).await {
                Ok(reasons) => reasons,
                // An outage may kill a server while the harness is querying it.
                Err(error) => match self.coordinator.outages().temporary_outages().pop() {
                    Some(outage) => vec![Reason::Outage { outage }],
                    None => return Err(error),
                },
            };
            reasons.extend(settling.check(last_effect(), Instant::now()));
            self.coordinator
                .history()
                .read(|entries| progress.read(entries));
            let start = self.pending_start(&progress, &reasons);
            if start.is_some() || self.coordinator.outages().is_restarting() {
                deadline.postpone(Instant::now());
            }
            self.pass_timed_outage(keeper, &mut deadline).await;
            // One reading decides both, so that the wait cannot time out just after a skip was not due.
            let now = Instant::now();
            if deadline.may_skip(now)
                && self
                    .skip_timeouts(keeper, &deadline, &reasons, &mut returned)
                    .await
            {
                deadline.record_skip(Instant::now());
                continue;
            }
            // If a queue table is ahead of the history, a commit is about to be recorded.
            let ahead = reasons.is_empty() && self.is_table_ahead_of_history().await;
            let timed_out = now >= deadline.at();
            // The system counts as idle only if the history did not change during the check. A
            // consumer that polls in a tight loop would prevent that forever. Once the deadline has
            // passed, ignore the calls that had no effect.
            let is_unchanged = self.coordinator.history().last() == before
                || (timed_out
                    && last_effect() == latest_effect
                    && self.observer.unchanged_since(before));
            if reasons.is_empty() && is_unchanged {
                // Keep waiting if an unfinished message is in no queue but may still finish. For
                // example, an API may reply to the client before it enqueues the job.
                if timed_out || !(ahead || self.has_message_in_transit()) {
                    tracing::debug!(waited = ?started.elapsed(), "the system is idle");
                    self.record_idle().await?;
                    return Ok(Ok(()));
                }
                let until = deadline.at().min(Instant::now() + 5 * POLL_INTERVAL);
                let _ = tokio::time::timeout_at(until, watch.changed()).await;
                continue;
            }
            tracing::trace!(reasons = reasons.len(), "not idle yet");
            // Without a reason, the history has only changed during the check, so the check is
            // repeated.
            if timed_out && !reasons.is_empty() {
                let starting = start.map(|seq| ProgressStatus::Progressing { seq });
                let progress = starting.unwrap_or_else(|| progress.status(timeout));
                return Ok(Err(self.not_idle(reasons, progress)));
            }
            self.release_stale_polls(&reasons, &mut released).await?;
            tokio::time::sleep((started.elapsed() / PAUSE_DIVISOR).clamp(MIN_PAUSE, POLL_INTERVAL))
                .await;
            tokio::select! {
                _ = watch.changed() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                // A deadline in the past would end this wait at once in every round.
                () = tokio::time::sleep_until(deadline.at()), if !timed_out => {}
            }
        }
    }

    fn not_idle(&self, reasons: Vec<Reason>, progress: ProgressStatus) -> IdleError {
        log_timeout(&reasons);
        let not_idle = NotIdle {
            timeout: self.manifest.limits.idle,
            progress,
            active_faults: self.observer.active_faults(),
            reasons: self.report.explain(reasons),
        };
        Box::new(not_idle).into()
    }

    /// Keeps a timed outage from using up the time limit, and skips a part of it if there is a clock.
    async fn pass_timed_outage(&self, keeper: &Timekeeper, deadline: &mut IdleDeadline) {
        if self.coordinator.outages().has_timed_outage() {
            if keeper.time().clock().is_some() {
                keeper.pass(OUTAGE_SLICE).await;
            }
            deadline.postpone(Instant::now());
        }
    }

    /// Skips to the end of the visibility timeouts that are all that the system waits for. Returns
    /// whether there were any. Without a clock, the harness ends them early instead.
    ///
    /// A finished message comes back only once, and is then added to `returned`. A worker that never
    /// deletes it would otherwise go on until the step times out.
    async fn skip_timeouts(
        &self,
        keeper: &Timekeeper,
        deadline: &IdleDeadline,
        reasons: &[Reason],
        returned: &mut BTreeSet<MessageName>,
    ) -> bool {
        let (deliveries, remaining): (Vec<Delivery>, Vec<Duration>) =
            self.report.awaited_timeouts(reasons).into_iter().unzip();
        let Some(first) = remaining.into_iter().min() else {
            return false;
        };
        let finished = deliveries.iter().filter(|one| self.is_finished(one));
        let finished: BTreeSet<_> = finished.filter_map(|one| one.message.clone()).collect();
        if !finished.is_disjoint(returned) {
            return false;
        }
        returned.extend(finished);
        match keeper.time() {
            Time::Real => (self.coordinator.redelivery().expire_now(deliveries).await).is_ok(),
            // A scenario that asks for a clock may measure the timeout, so it must not be shortened.
            Time::Blocked(_) | Time::Skipping(_) => {
                let passed = tokio::time::timeout_at(deadline.max(), keeper.pass(first));
                passed.await.is_ok()
            }
        }
    }

    /// Returns whether the message of `delivery` has reached a terminal state.
    fn is_finished(&self, delivery: &Delivery) -> bool {
        self.observer.ledger(|ledger| {
            let message = delivery.message.as_ref();
            let account = message.and_then(|message| ledger.accounts.get(message));
            account.is_some_and(|account| !account.terminals.is_empty())
        })
    }

    /// Returns whether the consumers of a quiet system take no messages. Without `consumption` in the
    /// manifest, that shows in a consumer that no longer polls, or in a message that waits for one.
    pub(super) async fn is_paused(&self) -> Result<bool, RehearsalError> {
        if self.manifest.consumption.is_some() {
            return self.consumption.is_paused_indefinitely().await;
        }
        let mut reasons = self.coordinator.pending_work().reasons(&[]);
        reasons.extend(self.unsettled_queues().await?);
        Ok(reasons.iter().any(|reason| {
            matches!(
                reason,
                Reason::NotPolled {
                    observed_before: true,
                    ..
                } | Reason::Queue { visible: 1.., .. }
            )
        }))
    }

    /// Returns whether the consumers will stay paused until a scenario step acts. `others` has the pending
    /// work other than polls and queues, and `quiet` is the time since the last effect.
    async fn stays_paused(
        &self,
        others: &[Reason],
        quiet: Duration,
    ) -> Result<bool, RehearsalError> {
        let is_possible = if self.manifest.consumption.is_some() {
            others.is_empty()
        } else {
            // A worker may keep the messages that it has, and wait for the dependency.
            let is_kept = |reason: &Reason| matches!(reason, Reason::InFlight { .. });
            others.iter().all(is_kept)
                && quiet >= CONSUMER_IDLE_AFTER.min(self.manifest.limits.idle / 2)
                && self.coordinator.outages().has_indefinite_outage_for_all()
        };
        Ok(is_possible && self.is_paused().await?)
    }

    /// Returns the number of the `Started` history entry of a process that is still starting.
    fn pending_start(&self, progress: &Progress, reasons: &[Reason]) -> Option<u64> {
        let pending = self.coordinator.pending_work();
        let starting = reasons
            .iter()
            .filter_map(|reason| pending.starting_process(reason));
        progress.pending_start(&self.manifest, &starting.collect::<Vec<_>>())
    }

    /// Ends open long polls early if only a new poll is missing. `released` prevents ending the
    /// same poll twice.
    async fn release_stale_polls(
        &self,
        reasons: &[Reason],
        released: &mut BTreeSet<(DependencyName, String, u64)>,
    ) -> Result<(), RehearsalError> {
        let is_poll = |reason: &Reason| {
            matches!(
                reason,
                Reason::NotPolled {
                    observed_before: true,
                    ..
                }
            )
        };
        if !reasons.is_empty() && reasons.iter().all(is_poll) {
            for poll in self.coordinator.pending_work().stale_polls() {
                if released.insert(poll.clone()) {
                    self.queues.release_polls(&poll.0, &poll.1).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the reasons why the system is not idle now, `quiet` after its last effect.
    ///
    /// The list can be incomplete. Queues, stored jobs and backlogs are checked in that order, and
    /// each only if no reason has been found before it.
    async fn reasons(
        &self,
        progress: &mut Progress,
        quiet: Duration,
    ) -> Result<Vec<Reason>, RehearsalError> {
        let starting = self.processes.starting();
        let mut reasons = self.coordinator.pending_work().reasons(&starting);
        self.end_dead_lettered_deliveries(&reasons).await?;
        let (idle, waiting) = self.idle_timers(&reasons).await?;
        reasons.retain(|reason| !idle.contains(reason));
        reasons.extend(waiting);
        if reasons.is_empty() {
            reasons = self.unsettled_queues().await?;
        }
        if reasons.is_empty() {
            reasons = self.stored_work().await?;
            reasons.retain(|reason| !is_presumed(reason));
        }
        // Paused consumers do not poll, so messages may stay in their queues.
        if !reasons.is_empty() {
            let mut while_paused = self
                .coordinator
                .pending_work()
                .reasons_while_paused(&starting);
            while_paused.retain(|reason| !idle.contains(reason));
            if self.stays_paused(&while_paused, quiet).await? {
                reasons.clear();
            }
        }
        if reasons.is_empty() {
            reasons = self.backlogs(progress).await?;
        }
        Ok(reasons)
    }

    /// Ends the deliveries whose messages a queue has moved to its dead-letter queue. No call shows
    /// that move, so a live consumer would otherwise seem to have them in flight forever.
    async fn end_dead_lettered_deliveries(&self, reasons: &[Reason]) -> Result<(), RehearsalError> {
        let pending = self.coordinator.pending_work();
        let is_abandoned = |delivery: &Delivery| {
            // A slow job can outlast its last visibility timeout, and must still be waited for.
            let quiet = if self.is_finished(delivery) {
                TIMER_IDLE_AFTER
            } else {
                CONSUMER_IDLE_AFTER
            };
            pending.is_routine_for(&delivery.owner, quiet) && !pending.is_held(&delivery.owner.role)
        };
        // `abandoned` is `None` if any delivery is still in use, because the system is then busy.
        let in_flight = reasons
            .iter()
            .filter(|reason| matches!(reason, Reason::InFlight { .. }));
        let deliveries = in_flight.flat_map(|reason| pending.invisible_deliveries(reason));
        let abandoned: Option<Vec<Delivery>> = deliveries
            .map(|delivery| is_abandoned(&delivery).then_some(delivery))
            .collect();
        // Assume a move if every in-flight delivery is abandoned, the consumed queues are empty,
        // and a dead-letter queue has messages.
        if let Some(abandoned) = abandoned.filter(|abandoned| !abandoned.is_empty())
            && self.unsettled_queues().await?.is_empty()
            && self.queues.count_messages().await?.dead > 0
        {
            self.coordinator.redelivery().record_orphans(&abandoned);
        }
        Ok(())
    }

    /// Returns all pending work, except for consumers that have not polled again.
    pub(super) async fn pending_work(&self) -> Result<Vec<Reason>, RehearsalError> {
        if let Some(error) = self.processes.failure() {
            return Err(ProcessError::Failed(error).into());
        }
        let starting = self.processes.starting();
        let tracker = self.coordinator.pending_work();
        let mut reasons = tracker.reasons_while_paused(&starting);
        let (idle, _) = self.idle_timers(&reasons).await?;
        reasons.retain(|reason| !idle.contains(reason));
        reasons.extend(self.unsettled_queues().await?);
        // Only a rollout must run every job, however far ahead it is.
        let is_rollout = self.manifest.old_checkout().is_some();
        let stored = self.stored_work().await?.into_iter();
        reasons.extend(stored.filter(|reason| is_rollout || !is_presumed(reason)));
        reasons.extend(self.backlogs(&mut Progress::new()).await?);
        Ok(reasons)
    }

    /// Returns whether an unfinished message is in no queue but may still finish. Either the
    /// message has not been enqueued yet, or a process has deleted it and is still working.
    fn has_message_in_transit(&self) -> bool {
        let pending = self.coordinator.pending_work();
        let has_terminal = !self.manifest.terminal.is_empty();
        if !has_terminal && self.manifest.queues().next().is_none() {
            // No message is ever enqueued. Timers show by their ticks that they have caught up.
            let has_timers = self
                .manifest
                .background
                .iter()
                .any(|activity| activity.call.is_some());
            let idle_after = if has_timers {
                TIMER_IDLE_AFTER
            } else {
                CONSUMER_IDLE_AFTER
            };
            let is_unsettled = self
                .observer
                .ledger(|ledger| !ledger.unsettled(None).is_empty());
            return is_unsettled && pending.has_working_process(idle_after);
        }
        let is_working = |process: &Incarnation| {
            let is_idle = if has_terminal {
                pending.is_idle_for(process, CONSUMER_IDLE_AFTER)
            } else {
                pending.is_routine_for(process, CONSUMER_IDLE_AFTER)
            };
            self.coordinator.processes().is_registered(process)
                && !self.coordinator.processes().is_left_suspended(process)
                && !is_idle
        };
        self.observer.ledger(|ledger| {
            ledger.subscriber_accounts().any(|subscriber| {
                let account = subscriber.account;
                let deleted = || {
                    let process = account
                        .deletions
                        .iter()
                        .filter_map(|deletion| deletion.deleter.as_ref());
                    account.undeleted().is_empty() && process.into_iter().any(is_working)
                };
                subscriber.is_unsettled() && (!account.is_sent() || deleted())
            })
        })
    }

    /// Returns whether the queue tables hold fewer rows than the history predicts. A delete can
    /// briefly be visible before the proxy records its commit.
    async fn is_table_ahead_of_history(&self) -> bool {
        let has_tables = self.manifest.dependencies.values().any(|dependency| {
            dependency.protocol.receive_mode() == Some(ReceiveMode::Claimed)
                && !dependency.config.queues().is_empty()
        });
        if !has_tables {
            return false;
        }
        let (observed, _) = self.observer.ledger(Ledger::remaining_queue_messages);
        let has_fewer = |totals: QueueTotals| totals.all() < observed;
        observed > 0 && self.queues.count_messages().await.is_ok_and(has_fewer)
    }

    /// Returns a reason for each running timer that has a backlog. Skips timers blocked by an
    /// indefinite outage.
    async fn backlogs(&self, progress: &mut Progress) -> Result<Vec<Reason>, RehearsalError> {
        let mut reasons = Vec::new();
        for background in &self.manifest.background {
            let Some(backlog) = &background.backlog else {
                continue;
            };
            let role = &background.role;
            if self.processes.running(role, None).is_empty()
                || self.coordinator.pending_work().is_blocked_by_outage(role)
                || self.coordinator.processes().are_all_left_suspended(role)
            {
                continue;
            }
            let role = role.clone();
            match self.backlog.measure(backlog).await? {
                None => reasons.push(Reason::BacklogUnavailable { role }),
                Some(waiting) => {
                    progress.record_backlog(&role, waiting);
                    if waiting > 0 {
                        reasons.push(Reason::Backlog { role, waiting });
                    }
                }
            }
        }
        Ok(reasons)
    }

    /// Checks each `Reason::NotTicked`. Returns the reasons to ignore because their timer is idle,
    /// and a `Reason::Backlog` for each busy timer.
    ///
    /// A timer is idle if its backlog is empty and its process has no unfinished call or
    /// transaction. In addition, the timer must have ticked since the last effect, or its process
    /// must have made no call for [`TIMER_IDLE_AFTER`].
    async fn idle_timers(
        &self,
        reasons: &[Reason],
    ) -> Result<(Vec<Reason>, Vec<Reason>), RehearsalError> {
        let mut idle = Vec::new();
        let mut backlogs = Vec::new();
        for reason in reasons {
            let Reason::NotTicked {
                timer, incarnation, ..
            } = reason
            else {
                continue;
            };
            let backlog = self.manifest.background[*timer].backlog.as_ref();
            // Measuring a backlog with a SQL query is cheap. A command or an HTTP request costs
            // more, so use those only after the timer has stopped making calls.
            let should_measure = |backlog: &Backlog| {
                matches!(backlog, Backlog::Query(_))
                    && self
                        .coordinator
                        .pending_work()
                        .has_ticked(*timer, incarnation)
                    || self
                        .coordinator
                        .pending_work()
                        .is_idle_for(incarnation, TIMER_IDLE_AFTER)
            };
            let Some(backlog) = backlog.filter(|backlog| should_measure(backlog)) else {
                continue;
            };
            match self.backlog.measure(backlog).await? {
                Some(0) => idle.push(reason.clone()),
                Some(waiting) => backlogs.push(Reason::Backlog {
                    role: incarnation.role.clone(),
                    waiting,
                }),
                None => {}
            }
        }
        Ok((idle, backlogs))
    }

    /// Records in the history that the system is idle, and the consumption mode if there is one.
    pub(super) async fn record_idle(&self) -> Result<(), RehearsalError> {
        if let Some(mode) = self.consumption.mode().await? {
            self.record_orphaned_attempts(&mode).await?;
            let (configured, overridden) = self.consumption.max_in_flight();
            self.coordinator.history().append(Event::Consumption {
                mode,
                configured,
                overridden,
            });
        }
        self.coordinator.history().append(Event::Idle);
        Ok(())
    }

    /// Records the number of abandoned attempts. Skips paused or stopped consumers, which are not
    /// expected to resume them.
    async fn record_orphaned_attempts(&self, mode: &str) -> Result<(), RehearsalError> {
        let consumption = self.manifest.consumption.as_ref();
        let normal = consumption.filter(|consumption| consumption.normal == mode);
        let Some(query) = normal.and_then(|consumption| consumption.orphaned_attempts.as_ref())
        else {
            return Ok(());
        };
        let counts = self
            .dependencies
            .query_counts(&query.dependency, &query.query, None)
            .await?;
        self.coordinator.history().append(Event::Counted {
            total: ORPHANED_ATTEMPTS.to_owned(),
            label: None,
            source: CountSource::Reported,
            value: counts.values().sum(),
        });
        Ok(())
    }

    /// Returns a reason for each undeclared place that holds jobs. Skips dependencies that have no
    /// live consumer.
    async fn stored_work(&self) -> Result<Vec<Reason>, RehearsalError> {
        let pending = self.coordinator.pending_work();
        let mut reasons = Vec::new();
        for (name, dependency) in &self.manifest.dependencies {
            let mut queues = dependency.config.queues().into_iter();
            let Some(queue) = queues.find(|queue| pending.has_consumer(name, queue)) else {
                continue;
            };
            for work in self.dependencies.stored_work(name, queue).await? {
                let dependency = name.clone();
                reasons.push(Reason::Stored { dependency, work });
            }
        }
        Ok(reasons)
    }

    /// Returns a reason for each non-empty queue that has a live consumer. Also includes non-empty
    /// queues that need a consumer and have none.
    async fn unsettled_queues(&self) -> Result<Vec<Reason>, RehearsalError> {
        let mut reasons = Vec::new();
        for (dependency, queue) in self.coordinator.pending_work().queues_without_consumer() {
            let count = self.dependencies.counts(&dependency, &queue).await?.total();
            if count > 0 {
                reasons.push(Reason::Unconsumed {
                    dependency,
                    queue,
                    count,
                });
            }
        }
        for (name, dependency) in &self.manifest.dependencies {
            for queue in dependency.config.queues() {
                if !self.coordinator.pending_work().has_consumer(name, queue) {
                    continue;
                }
                let mut counts = self.dependencies.counts(name, queue).await?;
                let waiting = self.dependencies.observed_waiting(name, queue);
                // The server's counts can miss a message that is on its way to a consumer. The
                // proxy still counts that message as waiting.
                counts.visible = counts.visible.max(waiting - counts.delayed);
                if counts.total() > 0 {
                    reasons.push(Reason::Queue {
                        dependency: name.clone(),
                        queue: queue.clone(),
                        visible: counts.visible,
                        in_flight: counts.in_flight,
                        delayed: counts.delayed,
                        slow_recovery: (self.manifest.slow_recovery(name))
                            .filter(|_| counts.in_flight > 0),
                    });
                }
            }
        }
        Ok(reasons)
    }
}

/// Logs the variant name of each reason. The details are left out because they can quote the
/// system's requests, which may contain sensitive data.
fn log_timeout(reasons: &[Reason]) {
    for reason in reasons {
        let described = format!("{reason:?}");
        let kind = described.split(' ').next().unwrap_or_default();
        tracing::debug!(kind, "not idle at the time limit");
    }
}

fn is_presumed(reason: &Reason) -> bool {
    matches!(reason, Reason::Stored { work, .. } if work.is_presumed)
}
