//! `limits`: how long things may take.

use std::time::Duration;

/// How long things may take.
#[derive(Clone, Debug)]
pub struct Limits {
    /// One step.
    pub step: Duration,
    /// One scenario.
    pub scenario: Duration,
    /// Until everything is quiet.
    pub quiet: Duration,
    /// How long the deployment is watched once everything was quiet and counted.
    pub linger: Duration,
    /// How long a message may stay hidden once its owner is gone, where that is longer
    /// than its queue hides it.
    pub hidden: Option<Duration>,
    /// The build commands together.
    pub build: Duration,
}
