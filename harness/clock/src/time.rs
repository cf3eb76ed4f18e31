//! The time of a rehearsal, whether or not it has a clock.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rehearsal_preload::Variables;

use crate::clock::{Clock, Hold};
use crate::obstacle::Obstacle;

/// The time that the processes of one rehearsal see.
#[derive(Clone, Debug, Default)]
pub enum Time {
    /// The rehearsal has not asked for a clock.
    #[default]
    Real,
    /// The rehearsal has asked for a clock, but cannot have one.
    Blocked(Obstacle),
    Skipping(Arc<Clock>),
}

impl Time {
    pub fn clock(&self) -> Option<&Arc<Clock>> {
        match self {
            Self::Skipping(clock) => Some(clock),
            _ => None,
        }
    }

    /// Returns the reason why time is not skipped, although that was asked for.
    pub fn obstacle(&self) -> Option<&Obstacle> {
        match self {
            Self::Real => None,
            Self::Blocked(obstacle) => Some(obstacle),
            Self::Skipping(clock) => clock.obstacle(),
        }
    }

    pub fn skipped(&self) -> Duration {
        self.clock().map_or(Duration::ZERO, |clock| clock.skipped())
    }

    /// See [`Clock::stepped`].
    pub fn stepped(&self) -> Duration {
        self.clock().map_or(Duration::ZERO, |clock| clock.stepped())
    }

    pub fn now(&self) -> Instant {
        Instant::now() + self.skipped()
    }

    pub fn wall_time(&self) -> SystemTime {
        SystemTime::now() + self.skipped()
    }

    /// Waits as a process does, so a short wait can end late by one step of the clock.
    pub async fn sleep_until(&self, deadline: Instant) {
        self.wait(deadline, deadline.saturating_duration_since(self.now()))
            .await;
    }

    /// Waits for a deadline at which every step stops. Only a leap can pass it.
    pub async fn sleep_exactly_until(&self, deadline: Instant) {
        self.wait(deadline, Duration::MAX).await;
    }

    async fn wait(&self, deadline: Instant, length: Duration) {
        match self.clock() {
            Some(clock) => clock.wait(deadline, length).await,
            None => tokio::time::sleep_until(deadline.into()).await,
        }
    }

    /// See [`Clock::hold`].
    pub fn hold(&self) -> Option<Hold> {
        self.clock().map(Clock::hold)
    }

    /// Returns `variables` with those that make a process follow the clock.
    pub fn attach(&self, mut variables: Variables) -> Variables {
        if let Some(clock) = self.clock() {
            clock.attach(&mut variables);
        }
        variables
    }
}
