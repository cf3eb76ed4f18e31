//! Decides how many messages the worker may take.
//!
//! The worker checks before and after each receive, because the fleet's mode can change during a
//! long poll.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::Notify;

use super::Worker;
use crate::store::StoreError;
use crate::store::dependencies::Dependency;
use crate::store::fleet::{Fleet, OPERATOR, SEVERAL_DEATHS};

/// The number of messages in flight, and whether the fleet was on trial when last checked.
#[derive(Default)]
pub(super) struct Hands {
    full: AtomicUsize,
    freed: Notify,
    on_trial: AtomicBool,
}

/// Counts one message as in flight until it is dropped.
pub(super) struct InHand(std::sync::Arc<Worker>);

impl Drop for InHand {
    fn drop(&mut self) {
        self.0.hands.full.fetch_sub(1, Ordering::Relaxed);
        self.0.hands.freed.notify_one();
    }
}

impl Worker {
    pub(super) fn take(self: &std::sync::Arc<Self>) -> InHand {
        self.hands.full.fetch_add(1, Ordering::Relaxed);
        InHand(self.clone())
    }

    /// Returns how many more messages the worker may take now.
    pub(super) async fn room(&self) -> Result<usize, StoreError> {
        Ok(self.room_in(&self.ask_fleet().await?))
    }

    /// Waits until the worker may take messages, and returns how many.
    ///
    /// While the fleet is paused, this also probes dependencies and ends the pause when they
    /// recover.
    pub(super) async fn admitted(&self) -> Result<usize, StoreError> {
        // If the worker is at its concurrency limit, the fleet's mode is irrelevant until a slot is
        // free.
        if self.hands.full.load(Ordering::Relaxed) >= self.settings.concurrency as usize {
            self.until_freed_or_due().await;
        }
        loop {
            let fleet = self.ask_fleet().await?;
            let room = self.room_in(&fleet);
            if room > 0 {
                return Ok(room);
            }
            if let (None, Some(reason)) = (&fleet.stopped_reason, &fleet.paused_reason)
                && self.ended_pause(reason).await?
            {
                continue;
            }
            self.until_freed_or_due().await;
        }
    }

    async fn until_freed_or_due(&self) {
        tokio::select! {
            () = self.hands.freed.notified() => {}
            () = tokio::time::sleep(self.settings.probe_interval) => {}
        }
    }

    /// Counts a message that finished without a crash toward the current trial, if there is one.
    pub(super) async fn ended_without_crash(&self) -> Result<(), StoreError> {
        if !self.hands.on_trial.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.store.insist(|| self.store.advance_trial()).await
    }

    async fn ask_fleet(&self) -> Result<Fleet, StoreError> {
        let judge = self.keeper.incarnation;
        let rules = self.rules();
        let fleet = self.store.insist(|| self.store.fleet(judge, rules)).await?;
        self.hands
            .on_trial
            .store(fleet.trial_left.is_some(), Ordering::Relaxed);
        Ok(fleet)
    }

    fn room_in(&self, fleet: &Fleet) -> usize {
        let full = self.hands.full.load(Ordering::Relaxed);
        fleet
            .in_hand(self.settings.concurrency as usize)
            .saturating_sub(full)
    }

    async fn ended_pause(&self, reason: &str) -> Result<bool, StoreError> {
        if reason == OPERATOR {
            return Ok(false);
        }
        if reason == SEVERAL_DEATHS {
            for dependency in Dependency::ALL {
                if !self.probes.is_well(dependency).await {
                    tracing::warn!("several deaths while the {} is ill", dependency.name());
                    self.store
                        .insist(|| self.store.blame_deaths_on(dependency.name()))
                        .await?;
                    return Ok(false);
                }
            }
            return self
                .store
                .insist(|| self.store.end_pause(reason, 0.0))
                .await;
        }
        let Some(dependency) = Dependency::named(reason) else {
            return Ok(false);
        };
        if !self.probes.is_well(dependency).await {
            return Ok(false);
        }
        let at_least = self.settings.outage_pause.as_secs_f64();
        let ended = self
            .store
            .insist(|| self.store.end_pause(reason, at_least))
            .await?;
        if ended {
            tracing::info!("the {reason} is well again; going on");
        }
        Ok(ended)
    }
}
