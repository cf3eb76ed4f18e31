//! Finds the cause of the damage in a window, explains it, and says whose problem it is.
//!
//! Each [`Shape`] has a file with its proofs, its explanation and its fix, and a row in [`of`]. Advice follows
//! from the cause, so a window gets none if no cause or several of them prove themselves.

// The causes.
mod acknowledged_too_early;
mod blocked_queue;
mod check_then_act;
mod claim_not_released;
mod commit_without_enqueue;
mod counted_too_late;
mod crash_loop;
mod deadlock;
mod enqueue_before_commit;
mod error_not_retried;
mod failure_dropped;
mod key_changes;
mod lost_at_shutdown;
mod lost_update;
mod marked_too_early;
mod no_timeout;
mod not_idempotent;
mod not_resumed;
mod shared_fate;
mod skipped_commit;
mod stale_argument;
mod stale_overwrite;
mod stays_pending;
mod two_writes;
mod write_skew;

// What they share.
mod kafka;
mod owner;
mod proof;
pub(crate) mod race;
mod subject;
mod suspects;
mod symptoms;
#[cfg(test)]
mod tests;
mod unknown_outcome;

use rehearsal_core::state::StoreKind;
use rehearsal_manifest::presets::Shape;

pub(crate) use self::failure_dropped::breaks_guarantee;
use self::kafka::Client;
pub use self::owner::Owner;
pub(crate) use self::proof::Proven;
use self::proof::{Cause, Evidence};
use self::race::Race;
use self::subject::Subject;
use self::suspects::Suspects;
use self::symptoms::Symptoms;
use crate::compare::Difference;
use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::Flow;
use crate::model::mark::Mark;

/// The table of causes.
fn of(shape: Shape) -> &'static Cause {
    match shape {
        Shape::AcknowledgedTooEarly => &acknowledged_too_early::CAUSE,
        Shape::MarkedTooEarly => &marked_too_early::CAUSE,
        Shape::TwoWrites => &two_writes::CAUSE,
        Shape::CommitWithoutEnqueue => &commit_without_enqueue::CAUSE,
        Shape::NotIdempotent => &not_idempotent::CAUSE,
        Shape::ClaimNotReleased => &claim_not_released::CAUSE,
        Shape::ErrorNotRetried => &error_not_retried::CAUSE,
        Shape::NoTimeout => &no_timeout::CAUSE,
        Shape::BlockedQueue => &blocked_queue::CAUSE,
        Shape::NotResumed => &not_resumed::CAUSE,
        Shape::CrashLoop => &crash_loop::CAUSE,
        Shape::CountedTooLate => &counted_too_late::CAUSE,
        Shape::SharedFate => &shared_fate::CAUSE,
        Shape::FailureDropped => &failure_dropped::CAUSE,
        Shape::StaysPending => &stays_pending::CAUSE,
        Shape::KeyChanges => &key_changes::CAUSE,
        Shape::LostAtShutdown => &lost_at_shutdown::CAUSE,
        Shape::LostUpdate => &lost_update::CAUSE,
        Shape::CheckThenAct => &check_then_act::CAUSE,
        Shape::WriteSkew => &write_skew::CAUSE,
        Shape::EnqueueBeforeCommit => &enqueue_before_commit::CAUSE,
        Shape::StaleOverwrite => &stale_overwrite::CAUSE,
        Shape::StaleArgument => &stale_argument::CAUSE,
        Shape::Deadlock => &deadlock::CAUSE,
        Shape::SkippedCommit => &skipped_commit::CAUSE,
    }
}

/// The cause of one window, and its owner.
#[derive(Clone, Debug)]
pub(crate) struct Diagnosis<'a> {
    pub(crate) cause: Option<Proven<'a>>,
    pub(crate) owner: Owner,
}

impl<'a> Diagnosis<'a> {
    pub(crate) fn new(flow: &'a Flow, window: &Window<'_>) -> Self {
        let cause = find(flow, window);
        Self {
            cause,
            owner: owner::find(flow, window, cause),
        }
    }

    pub(crate) fn shape(&self) -> Option<Shape> {
        self.cause.map(|cause| cause.shape)
    }
}

/// Returns the cause of `window`. What the judge has seen in the test itself counts for more than what its
/// calls suggest.
fn find<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Proven<'a>> {
    if window.key.kind == Mark::Inconclusive {
        return None;
    }
    let example = window.example();
    choose(Evidence::Test(flow, window)).or_else(|| {
        let suspects = Suspects::new(flow, window)?;
        if example.test.fault != FaultKind::Race {
            return choose(Evidence::Window(&suspects, &Symptoms::new(&suspects)));
        }
        let race = Race::new(flow, example)?;
        let mut differences: Vec<&Difference> = example.differences.iter().collect();
        // A request shows only the result of a race. Its cause is in the state that both actors share.
        differences.sort_by_key(|difference| difference.store_kind == StoreKind::Requests);
        let damage = differences
            .into_iter()
            .map(|damage| Evidence::RaceDamage(&race, damage));
        std::iter::once(Evidence::Race(&race))
            .chain(damage)
            .find_map(choose)
    })
}

fn choose<'a>(evidence: Evidence<'_, 'a>) -> Option<Proven<'a>> {
    proof::choose(Shape::ALL.map(|shape| (shape, of(shape))), evidence)
}

/// The sentences about a cause.
pub(crate) struct Advice {
    pub(crate) cause: Option<String>,
    pub(crate) fix: Option<String>,
    /// The Kafka topic, partition and group.
    pub(crate) partition: Option<String>,
}

/// Explains the `cause` of `window`. A mistake with a Kafka client says more than a shape, if one is proven.
pub(crate) fn advise(flow: &Flow, window: &Window<'_>, cause: Option<Proven<'_>>) -> Advice {
    let client = Client::new(flow, window.example(), cause);
    let mistake = kafka::find(&client);
    let say = |explain: fn(&Subject<'_>) -> String, fix: fn(&Subject<'_>) -> String, blamed| {
        let subject = Subject {
            flow,
            window,
            blamed,
        };
        (explain(&subject), fix(&subject))
    };
    let specific = mistake.map(|mistake| {
        let row = kafka::of(mistake.shape);
        say(row.explain, row.fix, mistake.blamed)
    });
    let general = || {
        let Proven { shape, blamed } = cause?;
        Some(say(of(shape).explain, of(shape).fix, blamed))
    };
    let (cause, fix) = specific.or_else(general).unzip();
    Advice {
        cause,
        fix: unknown_outcome::offer_setting_aside(flow, window, fix),
        partition: client.partition(mistake.and_then(|mistake| mistake.blamed)),
    }
}
