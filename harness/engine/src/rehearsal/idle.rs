//! Waits until the system is idle.
//!
//! The system is idle when all of these hold:
//!
//! - No fault is in progress, no call is held, and no live process holds a delivery.
//! - Each consumer has begun a receive since its last effect, and its queues are empty.
//! - Each background timer has ticked since the last effect.
//!
//! If an accepted message cannot be found, the wait continues until the time limit.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{CountSource, Event};
use rehearsal_checker::judge::{Ledger, OWNERLESS};
use rehearsal_core::ids::{DependencyName, Incarnation};
use rehearsal_manifest::protocol::Receiving;
use rehearsal_manifest::{Backlog, Manifest};
use tokio::time::Instant;

use super::backlog::BacklogProbe;
use super::consumption::ConsumptionMode;
use super::coordinator::{Coordinator, LONG_REST, REST};
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::idle_report::IdleReport;
use super::observer::Observer;
use super::plan::Plan;
use super::process_error::ProcessError;
use super::processes::Processes;
use super::progress::Progress;
use super::queue_admin::QueueAdmin;
use super::resources::Resources;
use super::settling::Settling;
use super::unrest::{NotQuiet, Pace, Reason, Unrest};

/// The polling interval for queues that do not report changes.
const TICK: Duration = Duration::from_millis(20);

/// The minimum pause between two checks. A busy system appends thousands of entries per second.
const PAUSE: Duration = Duration::from_millis(4);

/// The pause grows with the elapsed time divided by this number, up to [`TICK`].
const PAUSE_PART: u32 = 100;

/// Waits until nothing more will happen without a step.
pub(super) struct IdleWaiter {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    observer: Arc<Observer>,
    queues: Arc<QueueAdmin>,
    backlog: Arc<BacklogProbe>,
    consumption: Arc<ConsumptionMode>,
    explainer: Arc<IdleReport>,
    /// How long a process that deleted a message early must only poll before it counts as idle.
    rest: Duration,
}

impl IdleWaiter {
    pub(super) fn new(
        resources: &Resources,
        plan: &Plan,
        observer: Arc<Observer>,
        queues: Arc<QueueAdmin>,
        backlog: Arc<BacklogProbe>,
        consumption: Arc<ConsumptionMode>,
        explainer: Arc<IdleReport>,
    ) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
            observer,
            queues,
            backlog,
            consumption,
            explainer,
            rest: plan.rest().unwrap_or(LONG_REST),
        }
    }

    pub(super) async fn quiet(&self) -> Result<Result<(), Unrest>, RehearsalError> {
        let within = self.manifest.limits.quiet;
        let begun = Instant::now();
        // Extend the deadline while the system makes progress, up to the step timeout.
        let step = self.manifest.limits.step.mul_f64(0.9);
        let last = begun + (2 * within).min(step).max(within);
        // A process that is still starting gets more time.
        let last_start = begun + step.max(within);
        let mut deadline = begun + within;
        let mut effect = self.coordinator.quiescence().last_effect();
        let mut watch = self.coordinator.history().watch();
        let mut progress = Progress::new();
        let mut released = BTreeSet::new();
        let mut settling = Settling::new(self.manifest.settle, effect, begun);
        loop {
            watch.mark_unchanged();
            let now = self.coordinator.quiescence().last_effect();
            if now > effect {
                effect = now;
                deadline = (Instant::now() + within).min(last);
            }
            if let Some(error) = self.processes.broken() {
                return Err(ProcessError::Broken(error).into());
            }
            if let Some(stop) = self.observer.unexpected_stop() {
                return Ok(Err(Unrest::Stopped(stop)));
            }
            let before = self.coordinator.history().last();
            let mut reasons = match self.reasons(&mut progress).await {
                Ok(reasons) => reasons,
                // An outage may kill a server while the harness is querying it.
                Err(error) => match self.coordinator.outages().passing_outages().pop() {
                    Some(outage) => vec![Reason::Outage { outage }],
                    None => return Err(error),
                },
            };
            reasons.extend(
                settling.remains(self.coordinator.quiescence().last_effect(), Instant::now()),
            );
            self.coordinator
                .history()
                .read(|entries| progress.read(entries));
            let start = progress.start_under_way(&self.manifest);
            if start.is_some() || self.coordinator.outages().is_restarting() {
                deadline = deadline.max((Instant::now() + within).min(last_start));
            }
            let ahead = reasons.is_empty() && self.is_a_table_ahead().await;
            let late = Instant::now() >= deadline;
            // A consumer that polls in a tight loop never stops adding to the history.
            let still = self.coordinator.history().last() == before
                || (late
                    && self.coordinator.quiescence().last_effect() == now
                    && self.observer.unchanged_since(before));
            if reasons.is_empty() && still {
                // An API that replies before it enqueues may be about to enqueue.
                if late || !(ahead || self.any_on_its_way()) {
                    tracing::debug!(waited = ?begun.elapsed(), "the system is idle");
                    self.note_quiet().await?;
                    return Ok(Ok(()));
                }
                let until = deadline.min(Instant::now() + 5 * TICK);
                let _ = tokio::time::timeout_at(until, watch.changed()).await;
                continue;
            }
            tracing::trace!(reasons = reasons.len(), "not idle yet");
            if late && !reasons.is_empty() {
                log_timeout(&reasons);
                let not_quiet = NotQuiet {
                    within,
                    pace: start.map_or_else(|| progress.pace(within), |seq| Pace::GetsOn { seq }),
                    own: self.observer.own_doings(),
                    reasons: self.explainer.told(reasons),
                };
                return Ok(Err(Box::new(not_quiet).into()));
            }
            self.release_stale_polls(&reasons, &mut released).await?;
            tokio::time::sleep((begun.elapsed() / PAUSE_PART).clamp(PAUSE, TICK)).await;
            tokio::select! {
                _ = watch.changed() => {}
                () = tokio::time::sleep(TICK) => {}
                () = tokio::time::sleep_until(deadline), if !late => {}
            }
        }
    }

    /// Ends each long poll once, if those polls are the only pending work.
    async fn release_stale_polls(
        &self,
        reasons: &[Reason],
        released: &mut BTreeSet<(DependencyName, String, u64)>,
    ) -> Result<(), RehearsalError> {
        let polls = |reason: &Reason| matches!(reason, Reason::NotAsked { ever: true, .. });
        if !reasons.is_empty() && reasons.iter().all(polls) {
            for poll in self.coordinator.quiescence().stale_polls() {
                if released.insert(poll.clone()) {
                    self.queues.release_polls(&poll.0, &poll.1).await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the reasons why the system is not idle now.
    async fn reasons(&self, progress: &mut Progress) -> Result<Vec<Reason>, RehearsalError> {
        let starting = self.processes.starting();
        let mut reasons = self.coordinator.quiescence().busy(&starting);
        let (idle, waiting) = self.idle_timers(&reasons).await?;
        reasons.retain(|reason| !idle.contains(reason));
        reasons.extend(waiting);
        if reasons.is_empty() {
            reasons = self.unsettled_queues().await?;
        }
        // Paused consumers do not poll, so messages may stay in their queues.
        if !reasons.is_empty() {
            let mut at_rest = self.coordinator.quiescence().busy_at_rest(&starting);
            at_rest.retain(|reason| !idle.contains(reason));
            if at_rest.is_empty() && self.consumption.rests().await? {
                reasons.clear();
            }
        }
        if reasons.is_empty() {
            reasons = self.backlogs(progress).await?;
        }
        Ok(reasons)
    }

    /// Returns whether an unfinished message has not been enqueued yet, or was deleted by a process
    /// that may still be working on it.
    fn any_on_its_way(&self) -> bool {
        let works = |by: &Incarnation| {
            self.coordinator.processes().is_registered(by)
                && !self.coordinator.processes().is_left_standing(by)
                && !self.coordinator.quiescence().is_at_rest(by, self.rest)
        };
        self.observer.ledger(|ledger| {
            ledger.shares().any(|share| {
                let account = share.account;
                let deleted = || {
                    let by = account.deletions.iter().filter_map(|one| one.by.as_ref());
                    account.left().is_empty() && by.into_iter().any(works)
                };
                share.is_unsettled() && (!account.is_sent() || deleted())
            })
        })
    }

    /// Returns whether a row has left a table queue that the history still counts. A table shows a
    /// commit before the proxy sees the reply.
    async fn is_a_table_ahead(&self) -> bool {
        let has_tables = self.manifest.dependencies.values().any(|dependency| {
            dependency.protocol.receiving() == Some(Receiving::Claimed)
                && !dependency.config.queues().is_empty()
        });
        if !has_tables {
            return false;
        }
        let (witnessed, _) = self.observer.ledger(Ledger::copies_left);
        let fewer = |(left, dead): (i64, i64)| left + dead < witnessed;
        witnessed > 0 && self.queues.held_by_queues().await.is_ok_and(fewer)
    }

    /// Returns the backlogs of live timers, except those that an indefinite outage blocks.
    async fn backlogs(&self, progress: &mut Progress) -> Result<Vec<Reason>, RehearsalError> {
        let mut reasons = Vec::new();
        for background in &self.manifest.background {
            let Some(backlog) = &background.backlog else {
                continue;
            };
            let role = &background.role;
            if self.processes.running(role, None).is_empty()
                || self.coordinator.quiescence().is_kept_from_work(role)
                || self.coordinator.processes().is_all_left_standing(role)
            {
                continue;
            }
            let role = role.clone();
            match self.backlog.waiting(backlog).await? {
                None => reasons.push(Reason::Unanswered { role }),
                Some(waiting) => {
                    progress.waits(&role, waiting);
                    if waiting > 0 {
                        reasons.push(Reason::Backlog { role, waiting });
                    }
                }
            }
        }
        Ok(reasons)
    }

    /// Splits out the reasons that belong to idle timers, and returns them with the backlogs of
    /// timers that have stopped while work is waiting.
    ///
    /// A timer is idle if its backlog is empty, it has no open work, and it has either ticked since
    /// the last effect or made no call for a while.
    async fn idle_timers(
        &self,
        reasons: &[Reason],
    ) -> Result<(Vec<Reason>, Vec<Reason>), RehearsalError> {
        let (mut idle, mut backlogs) = (Vec::new(), Vec::new());
        for reason in reasons {
            let Reason::NotTicked {
                timer, incarnation, ..
            } = reason
            else {
                continue;
            };
            let backlog = self.manifest.background[*timer].backlog.as_ref();
            // A query is cheap. Measure other backlogs only if the timer has gone silent.
            let rests = |backlog: &Backlog| {
                matches!(backlog, Backlog::Query(_))
                    && self
                        .coordinator
                        .quiescence()
                        .has_looked(*timer, incarnation)
                    || self.coordinator.quiescence().is_at_rest(incarnation, REST)
            };
            let Some(backlog) = backlog.filter(|backlog| rests(backlog)) else {
                continue;
            };
            match self.backlog.waiting(backlog).await? {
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

    async fn note_quiet(&self) -> Result<(), RehearsalError> {
        if let Some(mode) = self.consumption.mode().await? {
            self.note_ownerless(&mode).await?;
            let configured = self.consumption.configured_in_hand();
            self.coordinator
                .history()
                .append(Event::Consumption { mode, configured });
        }
        self.coordinator.history().append(Event::Quiet);
        Ok(())
    }

    /// Records the number of orphaned attempts. Only a consumer in normal mode is expected to
    /// reclaim them.
    async fn note_ownerless(&self, mode: &str) -> Result<(), RehearsalError> {
        let consumption = self.manifest.consumption.as_ref();
        let normal = consumption.filter(|consumption| consumption.normal == mode);
        let Some(claim) = normal.and_then(|consumption| consumption.ownerless.as_ref()) else {
            return Ok(());
        };
        let figure = self
            .dependencies
            .figure(&claim.dependency, &claim.query, None)
            .await?;
        self.coordinator.history().append(Event::Counted {
            total: OWNERLESS.to_owned(),
            label: None,
            source: CountSource::Claim,
            value: figure.values().sum(),
        });
        Ok(())
    }

    /// Returns the non-empty queues that have a live consumer or lack a required one.
    async fn unsettled_queues(&self) -> Result<Vec<Reason>, RehearsalError> {
        let mut reasons = Vec::new();
        for (dependency, queue) in self.coordinator.quiescence().without_consumer() {
            let holds = self.dependencies.counts(&dependency, &queue).await?.all();
            if holds > 0 {
                reasons.push(Reason::Unconsumed {
                    dependency,
                    queue,
                    holds,
                });
            }
        }
        for (name, dependency) in &self.manifest.dependencies {
            for queue in dependency.config.queues() {
                if !self.coordinator.quiescence().has_consumer(name, queue) {
                    continue;
                }
                let mut counts = self.dependencies.counts(name, queue).await?;
                let waiting = self.dependencies.seen_waiting(name, queue);
                counts.visible = counts.visible.max(waiting);
                if counts.all() > 0 {
                    reasons.push(Reason::Queue {
                        dependency: name.clone(),
                        queue: queue.clone(),
                        visible: counts.visible,
                        in_flight: counts.in_flight,
                        delayed: counts.delayed,
                    });
                }
            }
        }
        Ok(reasons)
    }
}

/// Logs the kind of each reason. The details can contain the text of calls, so they are
/// left to the report.
fn log_timeout(reasons: &[Reason]) {
    for reason in reasons {
        let described = format!("{reason:?}");
        let kind = described.split(' ').next().unwrap_or_default();
        tracing::debug!(kind, "not idle at the time limit");
    }
}
