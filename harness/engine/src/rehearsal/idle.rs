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
//! An accepted message can be unfinished and yet in no queue. The wait continues while it could
//! still finish, up to the time limit. Without terminal states, no message ever finishes. The wait
//! then ends when the processes make only routine calls, such as heartbeats.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::check::{Ledger, ORPHANED_ATTEMPTS};
use rehearsal_checker::history::{CountSource, Event};
use rehearsal_checker::model::Delivery;
use rehearsal_core::ids::{DependencyName, Incarnation};
use rehearsal_manifest::protocol::ReceiveMode;
use rehearsal_manifest::{Backlog, Manifest};
use tokio::time::Instant;

use super::backlog::BacklogProbe;
use super::consumption::ConsumptionMode;
use super::coordinator::{CONSUMER_IDLE_AFTER, Coordinator, TIMER_IDLE_AFTER};
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::idle_report::IdleReport;
use super::not_idle::{IdleError, NotIdle, ProgressStatus};
use super::observer::Observer;
use super::process_error::ProcessError;
use super::processes::Processes;
use super::progress::Progress;
use super::queue_admin::{QueueAdmin, QueueTotals};
use super::resources::Resources;
use super::settling::SettleTimer;
use rehearsal_core::evidence::Reason;

/// How often to check the queues while no new history entries arrive.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The minimum pause between two checks. A busy system causes thousands of history entries per
/// second, which is too many to check after each one.
const MIN_PAUSE: Duration = Duration::from_millis(4);

/// The pause between two checks grows as the wait goes on. It is the time waited so far divided by
/// this number, but at most [`POLL_INTERVAL`].
const PAUSE_DIVISOR: u32 = 100;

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
    pub(super) async fn wait(&self) -> Result<Result<(), IdleError>, RehearsalError> {
        let timeout = self.manifest.limits.idle;
        let started = Instant::now();
        // The deadline is extended while the system makes progress. `max_deadline` limits the
        // extension, so that the wait ends before the scenario step times out.
        let step = self.manifest.limits.step.mul_f64(0.9);
        let max_deadline = started + (2 * timeout).min(step).max(timeout);
        // While a process is still starting, the deadline can be extended further.
        let max_start_deadline = started + step.max(timeout);
        let mut deadline = started + timeout;
        let last_effect = || self.coordinator.pending_work().last_effect();
        let mut effect = last_effect();
        let mut watch = self.coordinator.history().watch();
        let mut progress = Progress::new();
        let mut released = BTreeSet::new();
        let mut settling = SettleTimer::new(self.manifest.settle, effect, started);
        loop {
            // Mark the history as seen before the checks. An entry that arrives during them then
            // ends the wait at the bottom of the loop.
            watch.mark_unchanged();
            let latest_effect = last_effect();
            if latest_effect > effect {
                effect = latest_effect;
                deadline = (Instant::now() + timeout).min(max_deadline);
            }
            if let Some(error) = self.processes.failure() {
                return Err(ProcessError::Failed(error).into());
            }
            if let Some(error) = self.hopeless() {
                return Ok(Err(error));
            }
            let before = self.coordinator.history().last();
            let mut reasons = match self.reasons(&mut progress).await {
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
                deadline = deadline.max((Instant::now() + timeout).min(max_start_deadline));
            }
            // If a queue table is ahead of the history, a commit is about to be recorded.
            let ahead = reasons.is_empty() && self.is_table_ahead_of_history().await;
            let timed_out = Instant::now() >= deadline;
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
                let until = deadline.min(Instant::now() + 5 * POLL_INTERVAL);
                let _ = tokio::time::timeout_at(until, watch.changed()).await;
                continue;
            }
            tracing::trace!(reasons = reasons.len(), "not idle yet");
            // Without a reason, the history has only changed during the check, so the check is
            // repeated.
            if timed_out && !reasons.is_empty() {
                log_timeout(&reasons);
                let starting = start.map(|seq| ProgressStatus::Progressing { seq });
                let not_idle = NotIdle {
                    timeout,
                    progress: starting.unwrap_or_else(|| progress.status(timeout)),
                    active_faults: self.observer.active_faults(),
                    reasons: self.report.explain(reasons),
                };
                return Ok(Err(Box::new(not_idle).into()));
            }
            self.release_stale_polls(&reasons, &mut released).await?;
            tokio::time::sleep((started.elapsed() / PAUSE_DIVISOR).clamp(MIN_PAUSE, POLL_INTERVAL))
                .await;
            tokio::select! {
                _ = watch.changed() => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                // A deadline in the past would end this wait at once in every round.
                () = tokio::time::sleep_until(deadline), if !timed_out => {}
            }
        }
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

    /// Returns the reasons why the system is not idle now.
    ///
    /// The list can be incomplete. Queues, stored jobs and backlogs are checked in that order, and
    /// each only if no reason has been found before it.
    async fn reasons(&self, progress: &mut Progress) -> Result<Vec<Reason>, RehearsalError> {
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
            if while_paused.is_empty() && self.consumption.is_paused_indefinitely().await? {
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
            let is_finished = self.observer.ledger(|ledger| {
                let account = delivery
                    .message
                    .as_ref()
                    .and_then(|message| ledger.accounts.get(message));
                account.is_some_and(|account| !account.terminals.is_empty())
            });
            // A slow job can outlast its last visibility timeout, and must still be waited for.
            let quiet = if is_finished {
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
