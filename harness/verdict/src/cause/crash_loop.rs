//! A message kills its worker at every attempt, and nothing limits the attempts.

use rehearsal_manifest::presets::Shape;

use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use crate::judge::damage::Window;
use crate::model::fate::Fate;
use crate::model::flow::Flow;
use crate::model::mark::Mark;
use crate::model::outcome::ReasonId;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove)],
    // The other messages may only be waiting behind the loop.
    supersedes: &[Shape::SharedFate],
    explain,
    fix,
};

pub(super) fn prove<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let example = window.example();
    let test = &example.test;
    let is_still_crashing =
        test.every && test.fault.kills() && example.mark == Mark::Stuck && example.hits > 1;
    let is_proven = example.has_reason(ReasonId::CrashLoop) || is_still_crashing;
    is_proven.then(|| Blame(flow.delivery_before(test)))
}

fn explain(subject: &Subject<'_>) -> String {
    let repeat = match subject.blamed {
        Some(_) => format!("{} delivers the message again", subject.call()),
        None => "the message is taken again".to_owned(),
    };
    let end = match subject.window.example().fate_of_target() {
        Some(Fate::SetAside) => "more often than its limit allows",
        _ => "without a limit",
    };
    format!("crash loop: {repeat} after each crash, {end}")
}

fn fix(_: &Subject<'_>) -> String {
    "give the queue a limit on deliveries and a dead-letter queue, or commit a count of starts before the work and set the message aside above a limit".to_owned()
}
