//! An actor acts on a condition that another one has changed.

use super::proof::{Cause, Proof};
use super::race::Race;
use super::subject::{Medium, Subject};
use crate::compare::{Difference, DifferenceKind, Direction, Extra};
use crate::judge::damage::Window;
use crate::model::conflict::{conflict, is_write, uses};
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Race(prove_by_constraint), Proof::RaceDamage(prove)],
    supersedes: &[],
    explain,
    fix,
};

/// A unique constraint has refused the act.
fn prove_by_constraint<'a>(race: &Race<'a, '_>) -> Option<&'a FlowCall> {
    race.outcome
        .has_reason(ReasonId::UniqueViolation)
        .then(|| open_check(race))?
}

/// The actor has decided on a read, and then does what a current read would have ruled out.
fn prove<'a>(race: &Race<'a, '_>, damage: &Difference) -> Option<&'a FlowCall> {
    let is_act = match damage.kind {
        DifferenceKind::Duplicate => true,
        DifferenceKind::Unexpected => damage.extra != Some(Extra::Undeleted),
        DifferenceKind::Changed => {
            race.overwrite(damage).is_none()
                && (damage.direction() == Direction::TooMuch
                    || race.rest.iter().any(|call| uses(call, damage)))
        }
        // Only a transaction hides a write from the other actor.
        DifferenceKind::Missing => race.is_replaced(damage) || !race.is_in_database(),
        DifferenceKind::MissingExpiry => false,
    };
    let acts = race
        .rest
        .iter()
        .any(|call| call.kind != CallKind::Read || is_write(call));
    let own = race.reads().rfind(|read| {
        uses(read, damage)
            && race
                .rest
                .iter()
                .any(|write| conflict(read, write) && race.is_contended(write))
    });
    let check = own
        .or_else(|| open_check(race))
        .or_else(|| race.outdated_read())?;
    (is_act && acts).then_some(check)
}

/// Returns the first read whose state the actor has yet to write, and another actor has used. The
/// calls do not show which of several reads is the check, but a lock before the first covers all.
fn open_check<'a>(race: &Race<'a, '_>) -> Option<&'a FlowCall> {
    race.reads().find(|read| {
        race.rest.iter().any(|write| {
            conflict(read, write) && (race.is_contended(read) || race.is_contended(write))
        })
    })
}

/// Returns the held call, or else the first one after it that is not a read.
fn next_write<'f>(flow: &'f Flow, window: &Window<'_>) -> Option<&'f FlowCall> {
    let held = flow.target(&window.example().test)?;
    let mut rest = flow
        .calls_of(held.process.as_str())
        .skip_while(|call| !std::ptr::eq(*call, held));
    rest.find(|call| call.kind != CallKind::Read || is_write(call))
}

fn explain(subject: &Subject<'_>) -> String {
    let act = next_write(subject.flow, subject.window)
        .map_or_else(|| subject.held(), |write| subject.flow.quote(write));
    format!(
        "check-then-act: the result of {} is out of date at {act}",
        subject.call()
    )
}

fn fix(subject: &Subject<'_>) -> String {
    let fix = match subject.medium() {
        Some(Medium::Objects | Medium::Http) => Medium::CONDITIONAL_WRITE,
        Some(Medium::Keys) => Medium::WATCH,
        _ if subject.window.example().test.races_its_twin => {
            "take the row with `for update skip locked`, and keep that transaction open until it is marked"
        }
        _ => {
            "add a unique constraint, or lock a row that both share before the check; they then take turns"
        }
    };
    fix.to_owned()
}
