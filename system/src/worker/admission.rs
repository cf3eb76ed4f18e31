//! Decides how many messages the worker may take.
//!
//! The limit depends on the mode of the *fleet* (all workers). For example, in *trial* mode each
//! worker takes one message at a time, to find out which message causes a crash. The worker checks
//! the mode before and after each receive, because the mode can change during a long poll.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::Notify;

use super::Worker;
use crate::store::StoreError;
use crate::store::dependencies::Dependency;
use crate::store::fleet::{Fleet, OPERATOR, SEVERAL_CRASHES};

/// The number of messages in flight, and whether the last known fleet mode was trial.
#[derive(Default)]
pub(super) struct InFlight {
    count: AtomicUsize,
    freed: Notify,
    on_trial: AtomicBool,
}

/// A guard that counts one message as in flight until the guard is dropped.
pub(super) struct InFlightGuard(std::sync::Arc<Worker>);

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.in_flight.count.fetch_sub(1, Ordering::Relaxed);
        self.0.in_flight.freed.notify_one();
    }
}

impl Worker {
    pub(super) fn track_message(self: &std::sync::Arc<Self>) -> InFlightGuard {
        self.in_flight.count.fetch_add(1, Ordering::Relaxed);
        InFlightGuard(self.clone())
    }

    /// Returns how many more messages the worker may take now.
    pub(super) async fn free_slots(&self) -> Result<usize, StoreError> {
        Ok(self.free_slots_in(&self.refresh_fleet().await?))
    }

    /// Waits until the worker may take messages, and returns how many.
    ///
    /// While the fleet is paused, this also probes dependencies and ends the pause when they
    /// recover.
    pub(super) async fn wait_for_slots(&self) -> Result<usize, StoreError> {
        // If the worker is already at its concurrency limit, the fleet's mode does not matter yet.
        // Wait before querying it.
        if self.in_flight.count.load(Ordering::Relaxed) >= self.settings.concurrency as usize {
            self.wait_for_slot_or_poll().await;
        }
        loop {
            let fleet = self.refresh_fleet().await?;
            let free_slots = self.free_slots_in(&fleet);
            if free_slots > 0 {
                return Ok(free_slots);
            }
            if let (None, Some(reason)) = (&fleet.stopped_reason, &fleet.paused_reason)
                && self.try_end_pause(reason).await?
            {
                continue;
            }
            self.wait_for_slot_or_poll().await;
        }
    }

    async fn wait_for_slot_or_poll(&self) {
        tokio::select! {
            () = self.in_flight.freed.notified() => {}
            () = tokio::time::sleep(self.settings.probe_interval) => {}
        }
    }

    /// Records that a message finished without a crash, if a trial is running.
    pub(super) async fn advance_trial(&self) -> Result<(), StoreError> {
        if !self.in_flight.on_trial.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.store.retry(|| self.store.advance_trial()).await
    }

    async fn refresh_fleet(&self) -> Result<Fleet, StoreError> {
        let observer = self.heartbeat.incarnation;
        let thresholds = self.thresholds();
        let fleet = self
            .store
            .retry(|| self.store.fleet(observer, thresholds))
            .await?;
        self.in_flight
            .on_trial
            .store(fleet.trial_left.is_some(), Ordering::Relaxed);
        Ok(fleet)
    }

    fn free_slots_in(&self, fleet: &Fleet) -> usize {
        let count = self.in_flight.count.load(Ordering::Relaxed);
        fleet
            .max_in_flight(self.settings.concurrency as usize)
            .saturating_sub(count)
    }

    async fn try_end_pause(&self, reason: &str) -> Result<bool, StoreError> {
        if reason == OPERATOR {
            return Ok(false);
        }
        if reason == SEVERAL_CRASHES {
            for dependency in Dependency::ALL {
                if !self.probes.is_healthy(dependency).await {
                    tracing::warn!(
                        "attributing recent crashes to an outage of the {}",
                        dependency.name()
                    );
                    self.store
                        .retry(|| self.store.attribute_crashes_to(dependency.name()))
                        .await?;
                    return Ok(false);
                }
            }
            return self.store.retry(|| self.store.end_pause(reason, 0.0)).await;
        }
        let Some(dependency) = Dependency::from_name(reason) else {
            return Ok(false);
        };
        if !self.probes.is_healthy(dependency).await {
            return Ok(false);
        }
        let min_seconds = self.settings.outage_pause.as_secs_f64();
        let ended = self
            .store
            .retry(|| self.store.end_pause(reason, min_seconds))
            .await?;
        if ended {
            tracing::info!("the {reason} has recovered; resuming");
        }
        Ok(ended)
    }
}
