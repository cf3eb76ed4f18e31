//! The sentences that describe a finding.
//!
//! A finding has a title, a cause and a fix. They are built from the *flow* (the calls that one
//! message causes without faults), the *window* (consecutive tests in which one kind of fault
//! causes the same damage) and the *shape* (a common kind of bug, such as a lost update).

use rehearsal_checker::check::Rule;
use rehearsal_core::normalized::Signature;
use rehearsal_core::state::StoreKind;
use rehearsal_manifest::OPERATOR;
use rehearsal_manifest::presets::Shape;

use crate::compare::{Difference, DifferenceKind, Direction, REPLIES};
use crate::judge::damage::Window;
use crate::model::fault_kind::FaultKind;
use crate::model::flow::{Flow, FlowCall, short_name};
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, ReasonId};
use crate::model::point::TestCase;

/// A title quotes a wrong value only up to this length, which is enough for a status or an amount.
const MAX_VALUE_LEN: usize = 24;

/// Says what happens, and under which fault.
pub(crate) fn title(flow: &Flow, window: &Window<'_>) -> String {
    let example = window.example();
    let damage = match window.difference() {
        _ if example.mark == Mark::Inconclusive => "the result is unknown".to_owned(),
        _ if example
            .reasons
            .iter()
            .any(|reason| reason.id == ReasonId::BlockedQueue) =>
        {
            "later jobs are blocked".to_owned()
        }
        Some(difference) if example.mark != Mark::Stuck => {
            describe_damage(flow, window, difference)
        }
        _ => describe_reasons(example.reasons.iter().map(|reason| reason.id)),
    };
    let kind = example
        .test
        .kind
        .iter()
        .map(|kind| format!("in `{kind}`, "));
    let kind = kind.collect::<Vec<_>>().concat();
    let later = match example.follow_up {
        Some(FollowUp::Failed) => "for the next message, ",
        _ => "",
    };
    let mut conditions = vec![describe_window(flow, window)];
    conditions.extend(
        example
            .test
            .then
            .iter()
            .map(|second| describe_fault(flow, second, "")),
    );
    let every = if example.test.every {
        " on every attempt"
    } else {
        ""
    };
    format!(
        "{kind}{later}{damage} if {}{every}",
        conditions.join(", and then ")
    )
}

fn describe_damage(flow: &Flow, window: &Window<'_>, difference: &Difference) -> String {
    use DifferenceKind::{Changed, Duplicate, Missing, MissingExpiry, Unexpected};
    let state = window.key.state.to_string();
    let kind = difference.kind;
    if difference.store == REPLIES {
        return "a request gets the wrong reply".to_owned();
    }
    if difference.store_kind == StoreKind::Requests {
        let call = flow.calls.iter().find(|call| call.writes(difference));
        let request = match call.map(|call| &call.call.signature) {
            // A service speaks HTTP or SMTP, and only SMTP calls are actions.
            Some(Signature::Action { .. }) => "a mail".to_owned(),
            Some(signature) => format!("the request `{signature}`"),
            None => format!("a request to `{}`", difference.address),
        };
        return match kind {
            Missing => format!("{request} is lost"),
            Duplicate => format!("{request} is sent twice"),
            Changed => format!("{request} has the wrong content"),
            Unexpected | MissingExpiry => format!("{request} is sent by mistake"),
        };
    }
    match (kind, difference.store_kind) {
        (Changed, _) => describe_change(window, difference),
        (MissingExpiry, _) => format!("the key `{state}` never expires"),
        (Missing, StoreKind::Table) => format!("a row of `{state}` is lost"),
        (Missing, StoreKind::Queue) => format!("a message to `{state}` is lost"),
        (Missing, StoreKind::Schema) => format!("`{state}` is never created"),
        (Missing, StoreKind::Objects) => format!("the object `{state}` is lost"),
        // The S3 store lists unfinished multipart uploads under this name.
        (Duplicate | Unexpected, StoreKind::Objects) if state.ends_with("/.uploads") => {
            "an unfinished upload is left behind".to_owned()
        }
        (Duplicate, StoreKind::Objects) => format!("an extra object `{state}` is left behind"),
        (Missing, _) => format!("a write to `{state}` is lost"),
        (Duplicate, StoreKind::Table) => format!("a row of `{state}` is written twice"),
        (Duplicate, StoreKind::Queue) => format!("a message to `{state}` is sent twice"),
        (Duplicate, _) => format!("`{state}` is written twice"),
        (Unexpected, StoreKind::Table) => format!("`{state}` gets an unexpected row"),
        (Unexpected, StoreKind::Queue) => format!("a message stays in `{state}`"),
        (Unexpected, _) => format!("`{state}` is left behind"),
    }
}

fn describe_change(window: &Window<'_>, difference: &Difference) -> String {
    let state = window.key.state.to_string();
    let mut changes = difference.changes.iter();
    let change = changes.find(|change| state.ends_with(&change.path));
    let value = change.and_then(|change| Some(change.actual.as_ref()?.to_string()));
    // In a row that lacks an update, a higher number is more likely a status code than a count.
    let lacks_update = difference
        .changes
        .iter()
        .any(|change| change.direction == Direction::TooLittle);
    match (
        window.key.kind,
        value.filter(|value| value.len() <= MAX_VALUE_LEN),
    ) {
        (Mark::Lost, _) => format!("an update of `{state}` is lost"),
        (Mark::Duplicated, _) if !lacks_update => format!("`{state}` is updated twice"),
        (_, Some(value)) => format!("`{state}` ends as {value}"),
        (_, None) => format!("`{state}` ends with the wrong value"),
    }
}

fn describe_reasons(mut reasons: impl Iterator<Item = ReasonId>) -> String {
    let text = reasons.find_map(|id| {
        Some(match id {
            ReasonId::UnfinishedWork => "the job is stuck".to_owned(),
            ReasonId::NoTimeout => "the job is blocked".to_owned(),
            ReasonId::SlowRecovery => "the recovery takes too long".to_owned(),
            ReasonId::CannotStart => "the process cannot start again".to_owned(),
            ReasonId::NotAccepted => "the message is never accepted".to_owned(),
            ReasonId::Rule(Rule::MessageLost) => "the message is lost".to_owned(),
            ReasonId::Rule(rule) => format!("the rule `{}` is violated", rule.id()),
            _ => return None,
        })
    });
    text.unwrap_or_else(|| "the job is stuck".to_owned())
}

fn describe_window(flow: &Flow, window: &Window<'_>) -> String {
    let test = &window.example().test;
    if !test.fault.kills() {
        let more = if window.tests.len() > 1 && test.fault != FaultKind::Race {
            " or a later call"
        } else {
            ""
        };
        return describe_fault(flow, test, more);
    }
    if let Some(held) = flow.target(test)
        && test.awaits_acknowledgment
    {
        return format!(
            "`{}` dies during a slow {}",
            test.site.owner(),
            flow.quote(held)
        );
    }
    let place = match window
        .bounds(flow)
        .map(|bound| bound.map(|call| flow.quote(call)))
    {
        [Some(opening), Some(closing)] => format!("between {opening} and {closing}"),
        [Some(opening), None] => format!("after {opening}"),
        [None, Some(closing)] => format!("before {closing}"),
        [None, None] => return describe_fault(flow, test, ""),
    };
    format!(
        "`{}` {} {place}",
        test.site.owner(),
        describe_stop(test.fault)
    )
}

fn describe_stop(fault: FaultKind) -> &'static str {
    match fault {
        FaultKind::Terminate => "gets SIGTERM",
        FaultKind::KillChild => "loses a child process",
        _ => "dies",
    }
}

/// Describes the fault of one test. `more` follows the name of its call.
fn describe_fault(flow: &Flow, test: &TestCase, more: &str) -> String {
    let process = test.site.owner();
    let dependency = test.site.dependency();
    let location = test.location.replace('"', "`");
    let name = flow.target(test).map(|target| flow.quote(target));
    let name = name.or_else(|| Some(format!("`{}`", short_name(&test.site.crash_point()?.call))));
    let call = name.clone().unwrap_or_default() + more;
    match test.fault {
        FaultKind::Kill | FaultKind::Terminate | FaultKind::KillChild => {
            format!("`{process}` {} {location}", describe_stop(test.fault))
        }
        FaultKind::LostRequest => format!("`{process}` loses its connection before {call}"),
        FaultKind::LostReply => format!("`{process}` loses the reply to {call}"),
        FaultKind::Rejected => format!("`{process}` gets an error from {call}"),
        FaultKind::Unavailable => format!("`{process}` keeps getting errors from {call}"),
        FaultKind::Unanswered => format!("`{process}` keeps losing the reply to {call}"),
        FaultKind::Duplicated => format!("the network repeats {call} of `{process}`"),
        FaultKind::Redelivered => {
            format!("the message is delivered again while `{process}` is at {call}")
        }
        FaultKind::Race if test.races_at_startup() => {
            format!("two instances of `{process}` start together and both reach {call}")
        }
        FaultKind::Race => {
            let other = test.against.as_ref().map(|kind| format!("`{kind}`"));
            let is_job = flow.calls_of(process).any(|call| call.kind.is_delivery());
            let usual = if test.races_its_repeat() {
                "a repeat of the request"
            } else if is_job {
                "another job"
            } else {
                "a job or request"
            };
            let other = other.unwrap_or_else(|| usual.to_owned());
            let held = match process {
                OPERATOR => "the submit command".to_owned(),
                process => format!("`{process}`"),
            };
            format!("{other} runs while {held} is about to send {call}")
        }
        FaultKind::Rebalance => format!("the group rebalances while `{process}` is at {call}"),
        FaultKind::CancelConsumer => format!("`{dependency}` cancels its consumers"),
        FaultKind::Hang => format!("`{process}` never gets a reply to {call}"),
        FaultKind::PermanentError => format!("`{process}` gets a permanent error from {call}"),
        FaultKind::BadMessage => format!("`{process}` gets a message {location}"),
        FaultKind::Paused => format!("another instance runs while `{process}` is paused at {call}"),
        FaultKind::Restart if name.is_none() => format!("`{dependency}` restarts {location}"),
        FaultKind::Restart => format!("`{dependency}` restarts after {call} of `{process}`"),
    }
}

/// Explains a shape with the names of the calls.
pub(crate) fn cause(
    flow: &Flow,
    window: &Window<'_>,
    (shape, blamed): (Shape, &FlowCall),
) -> String {
    let call = flow.quote(blamed);
    let [_, closing] = window.bounds(flow);
    let next = closing.map_or_else(
        || "the rest of the work".to_owned(),
        |closing| flow.quote(closing),
    );
    let held = flow
        .target(&window.example().test)
        .map_or_else(|| next.clone(), |target| flow.quote(target));
    match shape {
        Shape::AcknowledgedTooEarly => {
            format!("acknowledged too early: {call} takes the message off its queue before {next}")
        }
        Shape::MarkedTooEarly => {
            format!("marked as done too early: after {call}, nothing tries {next} again")
        }
        Shape::TwoWrites => {
            format!("two writes without a transaction: {call} is kept even if {next} never follows")
        }
        Shape::CommitWithoutEnqueue => {
            format!("commit without enqueue: after {call}, nothing tries {next} again")
        }
        Shape::NotIdempotent => {
            format!("a write is not idempotent: {call} takes effect again if the work is repeated")
        }
        Shape::ClaimNotReleased => {
            format!("a claim or lock is never released: what {call} took stays taken")
        }
        Shape::NoTimeout => format!("no timeout: {call} waits for its reply without a limit"),
        Shape::BlockedQueue => format!(
            "blocked queue: after {call} is refused for one message, it is never made for the next"
        ),
        Shape::StaleArgument => format!(
            "stale copy in a job's arguments: {held} writes without a read, and the record has changed since {call}"
        ),
        Shape::LostUpdate => {
            format!("lost update: {held} overwrites a change that was made after {call}")
        }
        Shape::CheckThenAct => {
            format!("check-then-act: the result of {call} is out of date at {held}")
        }
        Shape::WriteSkew => {
            format!("write skew: {call} cannot see the other job's write before {held}")
        }
        Shape::EnqueueBeforeCommit => {
            let job = call
                .strip_prefix("the call that enqueues ")
                .map_or_else(|| format!("the job from {call}"), str::to_owned);
            if window.trigger.fault == FaultKind::Race {
                format!("enqueue before commit: {job} can run before {held}")
            } else {
                format!("enqueue before commit: {job} runs even if {next} never happens")
            }
        }
        Shape::StaleOverwrite => {
            format!("stale overwrite: {held} replaces a newer value with one from {call}")
        }
        Shape::Deadlock => format!("deadlock: {call} waits for a job that is waiting for this one"),
        Shape::ErrorNotRetried => {
            format!("an error is not retried: after {call} fails, the work is not tried again")
        }
    }
}

/// Returns the usual fix for a shape. `store` is the kind of state that is damaged.
pub(crate) fn fix(shape: Shape, store: Option<StoreKind>) -> &'static str {
    // An object store has neither transactions nor locks.
    let is_object = store == Some(StoreKind::Objects);
    let is_key = store == Some(StoreKind::Keys);
    match shape {
        Shape::TwoWrites if is_object => "let a retry finish the remaining writes",
        Shape::LostUpdate | Shape::CheckThenAct | Shape::StaleOverwrite if is_object => {
            "write with `If-Match` or `If-None-Match`, and start again if that fails"
        }
        Shape::LostUpdate | Shape::CheckThenAct | Shape::WriteSkew if is_key => {
            "read and write in one command or script, or `WATCH` the key and start again if it changes"
        }
        Shape::NotIdempotent if store == Some(StoreKind::Requests) => {
            "send the same idempotency key on every attempt, and name its header under the route's \
             `idempotency`; if the service has none, record each request at once and let only one \
             attempt run at a time, which makes a repeat rare"
        }
        Shape::AcknowledgedTooEarly => "acknowledge the message only after the work is committed",
        Shape::MarkedTooEarly => "do the work first, and mark it as done afterwards",
        Shape::TwoWrites => "make both writes in one transaction",
        Shape::CommitWithoutEnqueue => {
            "write the job to an outbox in the same transaction, or enqueue it again on a retry"
        }
        Shape::NotIdempotent => {
            "give the write a key that is the same on every attempt, or record that it is done"
        }
        Shape::NoTimeout => {
            "give the call a timeout; if it has a longer one, set `limits.idle` above it"
        }
        Shape::BlockedQueue => {
            "go on with the next job after an error, and give up on a job after a few attempts"
        }
        Shape::StaleArgument => {
            "pass the record's ID to the job, and write only the columns that it changes"
        }
        Shape::LostUpdate => "change the value in one statement, or lock the row with `for update`",
        Shape::CheckThenAct => {
            "take a lock before the check, or let the write itself check the condition"
        }
        Shape::WriteSkew => "lock a row that both jobs share before either of them reads",
        Shape::EnqueueBeforeCommit => "enqueue the job after the commit, or through an outbox",
        Shape::StaleOverwrite => {
            "read and write in the same job under a lock, or let a version reject older writes"
        }
        Shape::Deadlock => {
            "take the locks in the same order everywhere, and retry an aborted transaction"
        }
        Shape::ClaimNotReleased => "let the claim expire, so that another attempt can take over",
        Shape::ErrorNotRetried => {
            "retry the call, or make the job safe to repeat and then let its queue retry it"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::DifferenceKind::{Duplicate, Missing, MissingExpiry};
    use crate::for_tests::{after, failed, flow, nth, status, test};
    use crate::judge::damage::windows;
    use crate::model::fault_kind::FaultKind::{Kill, LostReply, Rejected};
    use crate::model::outcome::{MarkReason, Outcome};

    #[test]
    fn title_names_the_damage_and_the_whole_window() {
        let flow = flow("receive, update a, select, insert b, POST /c, update a, ack");
        let title = |outcomes: &[Outcome]| title(&flow, &windows(&flow, outcomes)[0]);
        let lost = |test| failed(test, &[(Missing, "partner/c")]);
        let mut wrong = lost(nth(after(Kill, "update a"), 2));
        wrong.differences = vec![status("a", "sending")];
        let stuck = Outcome {
            mark: Mark::Stuck,
            reasons: vec![MarkReason::new(ReasonId::UnfinishedWork, "")],
            ..lost(after(Kill, "other"))
        };
        let titles = [
            title(&[lost(after(Kill, "update a")), lost(after(Kill, "insert b"))]),
            title(&[
                lost(test(Rejected, "select")),
                lost(test(Rejected, "insert b")),
            ]),
            title(&[failed(after(LostReply, "insert b"), &[(Duplicate, "b")])]),
            title(&[failed(
                after(Kill, "ack"),
                &[(MissingExpiry, "redis/quota")],
            )]),
            title(&[wrong]),
            title(&[stuck]),
        ];
        insta::assert_snapshot!(titles.join("\n"), @r#"
        the request `POST /c` is lost if `worker` dies between `update a` and `POST /c`
        the request `POST /c` is lost if `worker` gets an error from `select` or a later call
        a row of `b` is written twice if `worker` loses the reply to `insert b`
        the key `redis/quota` never expires if `worker` dies after `ack`
        `a.status` ends as "sending" if `worker` dies between `update a` (call 2) and `ack`
        the job is stuck if `worker` dies after `other`
        "#);
    }
}
