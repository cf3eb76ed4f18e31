//! A job writes back a copy that it got in its arguments.

use super::proof::{Cause, Proof};
use super::race::Race;
use super::subject::Subject;
use crate::compare::Difference;
use crate::model::conflict::copied_read;
use crate::model::flow::FlowCall;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::RaceDamage(prove)],
    supersedes: &[],
    explain,
    fix,
};

/// A job writes a record that only the actor which enqueued it has read.
pub(super) fn prove<'a>(race: &Race<'a, '_>, damage: &Difference) -> Option<&'a FlowCall> {
    let read = copied_read(race.flow, race.outcome.test.site.crash_point()?)?;
    race.is_contended(race.overwrite(damage)?).then_some(read)
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    let held = subject.held();
    format!(
        "stale copy in a job's arguments: {held} writes without a read, and the record has changed since {call}"
    )
}

fn fix(_: &Subject<'_>) -> String {
    "pass the record's ID to the job, and write only the columns that it changes".to_owned()
}
