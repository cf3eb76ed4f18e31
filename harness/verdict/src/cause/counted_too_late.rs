//! Only an attempt that ends in an error is counted, so a crash never is.

use rehearsal_manifest::presets::Shape;

use super::proof::{Blame, Cause, Proof};
use super::subject::Subject;
use crate::judge::damage::Window;
use crate::model::fate::Fate;
use crate::model::flow::Flow;

pub(super) const CAUSE: Cause = Cause {
    proofs: &[Proof::Test(prove)],
    supersedes: &[Shape::CrashLoop, Shape::SharedFate],
    explain,
    fix,
};

fn prove<'a>(flow: &'a Flow, window: &Window<'_>) -> Option<Blame<'a>> {
    let limits_errors = window.peers().any(|other| {
        let has_given_up = matches!(other.fate_of_target(), Some(Fate::SetAside | Fate::Failed));
        other.test.fault.fails_call() && other.hits > 1 && has_given_up
    });
    // A known window says more, because it names the library's setting.
    let is_own = |blame: &Blame<'_>| {
        blame
            .0
            .is_none_or(|call| flow.known_window(Shape::CrashLoop, call).is_none())
    };
    super::crash_loop::prove(flow, window).filter(|blame| limits_errors && is_own(blame))
}

fn explain(subject: &Subject<'_>) -> String {
    let call = subject.call();
    format!(
        "crash loop, because an attempt is counted too late: errors are limited, but after a crash {call} delivers the message for ever"
    )
}

fn fix(_: &Subject<'_>) -> String {
    "count the attempt before the work begins, in a write that is committed at once, and set the message aside above the limit".to_owned()
}
