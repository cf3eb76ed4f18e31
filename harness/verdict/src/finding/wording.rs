//! The sentences that describe a finding.
//!
//! They are built from the *flow* (the calls that one message causes without faults), the *window*
//! (consecutive tests in which one kind of fault causes the same damage) and the *shape* (a common kind
//! of bug, such as a lost update).

use rehearsal_checker::check::Rule;
use rehearsal_core::duration::describe;
use rehearsal_core::normalized::Signature;
use rehearsal_core::state::StoreKind;
use rehearsal_core::text::plural;
use rehearsal_manifest::presets::Shape;

use crate::compare::{Difference, DifferenceKind, Direction, Extra, REPLIES};
use crate::fault::words::Scene;
use crate::judge::damage::Window;
use crate::model::conflict::{is_write, uses};
use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::flow::{CallKind, Flow, FlowCall};
use crate::model::mark::Mark;
use crate::model::outcome::{FollowUp, Outcome, ReasonId, SecondChance};
use crate::model::point::TestCase;

/// A title quotes a wrong value only up to this length, which is enough for a status or an amount.
const MAX_VALUE_LEN: usize = 24;
/// A title fits on one line of a wide terminal, or of a pull request.
const MAX_TITLE_LEN: usize = 120;

/// Says which of `jobs` does what damage, and under which kind of fault.
pub(crate) fn title(flow: &Flow, window: &Window<'_>, jobs: &[String]) -> String {
    let example = window.example();
    let damage = match window.difference() {
        _ if example.mark == Mark::Inconclusive => "has an unknown result".to_owned(),
        _ if example.has_reason(ReasonId::BlockedQueue) => "blocks later jobs".to_owned(),
        _ if example.has_reason(ReasonId::NotResumed) => "never works again".to_owned(),
        Some(difference) if example.mark != Mark::Stuck => describe_damage(
            flow,
            &window.key.state.to_string(),
            window.key.kind,
            difference,
        ),
        _ => describe_reasons(example.reasons.iter().map(|reason| reason.id)),
    };
    let later = if example.follow_up == Some(FollowUp::Failed) {
        " for the next message"
    } else {
        ""
    };
    let others = match jobs.len() {
        0 | 1 => String::new(),
        count => format!(" (and {})", plural(count - 1, "other job")),
    };
    let job = short_job(&jobs[0]);
    let with = |trigger: &str| format!("`{job}` {damage}{later} {trigger}{others}");
    let title = with(&describe_trigger(flow, &example.test));
    match example.test.fault.class() {
        // The names of the job and of the state say more than that of the server.
        FaultClass::Error if title.chars().count() > MAX_TITLE_LEN => fit(&with("after an error")),
        _ => fit(&title),
    }
}

/// Drops the modules from a name such as `shop.tasks.ship`.
fn short_job(name: &str) -> &str {
    let is_path = name.matches('.').count() > 1 && !name.contains(' ');
    name.rsplit('.').next().filter(|_| is_path).unwrap_or(name)
}

/// Shortens the longest names in backticks until `title` has at most [`MAX_TITLE_LEN`] characters.
fn fit(title: &str) -> String {
    let mut parts: Vec<Vec<char>> = title
        .split('`')
        .map(|part| part.chars().collect())
        .collect();
    while parts.iter().map(|part| part.len() + 1).sum::<usize>() > MAX_TITLE_LEN + 1 {
        let names = parts.iter_mut().skip(1).step_by(2);
        let longest = names.max_by_key(|name| name.len());
        let Some(longest) = longest.filter(|name| name.len() > 2) else {
            break;
        };
        // The first words of a name are often shared by the whole application.
        let inner = &longest[1..longest.len() - 1];
        let word = inner.iter().position(|letter| "_./".contains(*letter));
        longest.splice(..word.unwrap_or_default() + 2, ['…']);
    }
    let parts: Vec<String> = parts.into_iter().map(String::from_iter).collect();
    parts.join("`").chars().take(MAX_TITLE_LEN).collect()
}

/// Names the faults of `test` without their calls.
fn describe_trigger(flow: &Flow, test: &TestCase) -> String {
    let fault = Scene::new(flow, test).words().trigger;
    match test.then {
        Some(_) => fault + " and a second fault",
        None if test.every => fault + " on every attempt",
        None => fault,
    }
}

/// Describes the faults of the example with the calls of its window.
pub(crate) fn when(flow: &Flow, window: &Window<'_>) -> String {
    let test = &window.example().test;
    let second = test
        .then
        .iter()
        .map(|second| format!(", and then {}", describe_fault(flow, second, "")));
    let every = if test.every { " on every attempt" } else { "" };
    describe_window(flow, window) + &second.collect::<Vec<_>>().concat() + every
}

/// Says what a second run has done in these tests, if any has had one.
pub(crate) fn retry(tests: &[(&Flow, &Outcome)]) -> Option<String> {
    let chances = tests
        .iter()
        .filter_map(|(flow, outcome)| Some((*flow, outcome.second_chance.as_ref()?)));
    let worst = chances.min_by_key(|(_, chance)| match chance {
        SecondChance::RetryRepeats(repeat) => usize::from(repeat.store_kind != StoreKind::Requests),
        SecondChance::OutlastsNextRun(_) | SecondChance::RetryFails => 2,
        SecondChance::RetryIsSafe | SecondChance::RepairedByNextRun(_) => 3,
    });
    Some(match worst? {
        (flow, SecondChance::RetryRepeats(repeat)) => {
            let damage = describe_damage(flow, &repeat.address, Mark::Duplicated, repeat);
            format!("a retry is not safe: in a test, a second delivery {damage}")
        }
        (_, SecondChance::OutlastsNextRun(period)) => {
            format!(
                "the job runs every {}, but its next run does not repair this",
                describe(*period)
            )
        }
        (_, SecondChance::RetryFails) => {
            "a retry is not enough: a second delivery does not repair this".to_owned()
        }
        (_, SecondChance::RetryIsSafe) => {
            "a retry is safe: a second delivery repairs this".to_owned()
        }
        (_, SecondChance::RepairedByNextRun(_)) => return None,
    })
}

/// Returns the rest of a sentence about a job that does damage of this `kind` to `state`.
fn describe_damage(flow: &Flow, state: &str, kind: Mark, difference: &Difference) -> String {
    use DifferenceKind::{Changed, Duplicate, Missing, MissingExpiry, Unexpected};
    if difference.store == REPLIES {
        return match difference.kind {
            Missing => "accepts a request that should be refused".to_owned(),
            _ => "makes a request fail".to_owned(),
        };
    }
    if difference.store_kind == StoreKind::Requests {
        let call = flow.calls.iter().find(|call| call.writes(difference));
        let request = match call.map(|call| &call.call.signature) {
            // A service speaks HTTP or SMTP, and only SMTP calls are actions.
            Some(Signature::Action { .. }) => "a mail".to_owned(),
            Some(signature) => format!("`{signature}`"),
            None => format!("a request to `{}`", difference.address),
        };
        return match difference.kind {
            Missing => format!("never sends {request}"),
            Duplicate => format!("sends {request} twice"),
            Changed => format!("sends {request} with the wrong content"),
            Unexpected | MissingExpiry => format!("sends {request} by mistake"),
        };
    }
    match (difference.kind, difference.store_kind) {
        (Changed, _) => describe_change(state, kind, difference),
        (MissingExpiry, _) => format!("leaves the key `{state}` without an expiry"),
        (_, StoreKind::Table) if difference.extra == Some(Extra::Undeleted) => {
            format!("never deletes a row of `{state}`")
        }
        _ if difference.extra == Some(Extra::Undeleted) => format!("never deletes `{state}`"),
        // The S3 store lists unfinished multipart uploads under this name.
        (Duplicate | Unexpected, StoreKind::Objects) if state.ends_with("/.uploads") => {
            "leaves an unfinished upload".to_owned()
        }
        _ if difference.extra == Some(Extra::Orphan) => format!("leaves an extra `{state}`"),
        (Missing, StoreKind::Table) => format!("never writes a row of `{state}`"),
        (Missing, StoreKind::Queue) => format!("never sends a message to `{state}`"),
        (Missing, StoreKind::Schema) => format!("never creates `{state}`"),
        (Missing, _) => format!("never writes `{state}`"),
        (Duplicate, StoreKind::Table) => format!("writes a row of `{state}` twice"),
        (Duplicate, StoreKind::Queue) => format!("sends a message to `{state}` twice"),
        (Duplicate, _) => format!("writes `{state}` twice"),
        (Unexpected, StoreKind::Table) => format!("leaves an extra row in `{state}`"),
        (Unexpected, StoreKind::Queue) => format!("leaves a message in `{state}`"),
        (Unexpected, _) => format!("leaves `{state}` behind"),
    }
}

fn describe_change(state: &str, kind: Mark, difference: &Difference) -> String {
    let mut changes = difference.changes.iter();
    let change = changes.find(|change| state.ends_with(&change.path));
    let value = change.and_then(|change| Some(change.actual.as_ref()?.to_string()));
    // In a row that lacks an update, a higher number is more likely a status code than a count.
    let mut changes = difference.changes.iter();
    let lacks_update = changes.any(|change| change.direction == Direction::TooLittle);
    match (kind, value.filter(|value| value.len() <= MAX_VALUE_LEN)) {
        (Mark::Lost, _) => format!("loses an update of `{state}`"),
        (Mark::Duplicated, _) if !lacks_update => format!("updates `{state}` twice"),
        (_, Some(value)) => format!("leaves `{state}` at {value}"),
        (_, None) => format!("leaves a wrong value in `{state}`"),
    }
}

fn describe_reasons(mut reasons: impl Iterator<Item = ReasonId>) -> String {
    let text = reasons.find_map(|id| {
        Some(match id {
            ReasonId::UnfinishedWork => "gets stuck".to_owned(),
            ReasonId::NoTimeout => "waits forever".to_owned(),
            ReasonId::SlowRecovery => "recovers too slowly".to_owned(),
            ReasonId::CannotStart => "cannot start again".to_owned(),
            ReasonId::NotAccepted => "never accepts the message".to_owned(),
            ReasonId::Rule(Rule::MessageLost) => "loses the message".to_owned(),
            ReasonId::Rule(rule) => format!("violates the rule `{}`", rule.id()),
            _ => return None,
        })
    });
    text.unwrap_or_else(|| "gets stuck".to_owned())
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
    let mut scene = Scene::new(flow, test);
    scene.place = place;
    scene.words().event
}

/// Describes the fault of one test. `more` follows the name of its call.
fn describe_fault(flow: &Flow, test: &TestCase, more: &str) -> String {
    let mut scene = Scene::new(flow, test);
    scene.call += more;
    scene.words().event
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
    let held = if shape == Shape::LostUpdate || shape == Shape::StaleOverwrite {
        overwrite_after(flow, blamed, window).map_or(held, |write| flow.quote(write))
    } else if shape == Shape::CheckThenAct {
        next_write(flow, window).map_or(held, |write| flow.quote(write))
    } else {
        held
    };
    match shape {
        Shape::SkippedCommit => {
            format!("a cursor skips a late commit: {call} has moved past the row before {held}")
        }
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
        Shape::NotResumed => format!(
            "a worker does not resume: after the outage, {call} is never made for a new message"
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
        Shape::ErrorNotRetried if window.trigger.fault == FaultKind::Outage => {
            format!(
                "retries do not outlast an outage: {call} is not tried again once `{}` is back",
                blamed.call.dependency
            )
        }
        Shape::ErrorNotRetried => {
            format!("an error is not retried: after {call} fails, the work is not tried again")
        }
    }
}

/// Returns the first write that follows `read` in its process, and that changes a damaged record.
fn overwrite_after<'f>(
    flow: &'f Flow,
    read: &FlowCall,
    window: &Window<'_>,
) -> Option<&'f FlowCall> {
    let mut later = flow
        .calls_of(read.process.as_str())
        .skip_while(|call| !std::ptr::eq(*call, read));
    later.find(|call| {
        let mut changed = window
            .example()
            .differences
            .iter()
            .filter(|row| row.kind == DifferenceKind::Changed);
        is_write(call) && changed.any(|row| uses(call, row))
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

/// The kind of server whose features a fix can use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Medium {
    Database,
    Keys,
    Objects,
    Http,
    Mail,
    Queue,
}

impl Medium {
    pub(crate) fn of(flow: &Flow, call: &FlowCall) -> Self {
        match &call.call.signature {
            _ if call.kind == CallKind::Enqueue
                && !flow.databases.contains(&call.call.dependency) =>
            {
                Self::Queue
            }
            Signature::Statements(_) | Signature::Commit(_) => Self::Database,
            Signature::Commands(_) => Self::Keys,
            Signature::Request { .. } => Self::Http,
            Signature::Action { .. } if call.kind.is_request() => Self::Mail,
            Signature::Action { .. } => Self::Objects,
        }
    }
}

/// The fix for a job that survives one error, but not an outage.
pub(crate) const RETRY_LONGER: &str = "retry with growing delays for at least several minutes, and then keep the job in a dead-letter queue";

/// Returns the usual fix for a shape whose blamed call goes to `medium`, and what it trades away.
pub(crate) fn fix(shape: Shape, medium: Medium) -> &'static str {
    use Shape::{CheckThenAct, LostUpdate, NotIdempotent, StaleOverwrite, TwoWrites, WriteSkew};
    match (shape, medium) {
        // These have neither transactions nor locks.
        (TwoWrites, Medium::Objects | Medium::Http) => {
            "let a retry finish the remaining writes; each must then be safe to repeat"
        }
        (LostUpdate | CheckThenAct | StaleOverwrite, Medium::Objects | Medium::Http) => {
            "write with `If-Match` or `If-None-Match`, and start again if that fails"
        }
        (TwoWrites, Medium::Keys) => "make both writes in one `MULTI` or one script",
        (LostUpdate | CheckThenAct | WriteSkew, Medium::Keys) => {
            "read and write in one command or script, or `WATCH` the key and start again if it changes"
        }
        (NotIdempotent, Medium::Http) => {
            "send the same idempotency key on every attempt, and name its header under the route's `idempotency`"
        }
        (NotIdempotent, Medium::Mail) => {
            "give each mail its own job, or record each one as sent and skip it on a retry; a crash can still repeat one"
        }
        (NotIdempotent, Medium::Queue) => {
            "make the job that it enqueues safe to run twice, or give that job a fixed ID"
        }
        (NotIdempotent, _) => {
            "give the write a key that is the same on every attempt, or record in the same step that it is done"
        }
        (Shape::AcknowledgedTooEarly, _) => {
            "acknowledge the message only after the work is committed; the job can then run twice"
        }
        (Shape::MarkedTooEarly, _) => {
            "do the work first, and mark it as done afterwards; a crash in between then repeats it"
        }
        (TwoWrites, _) => "make both writes in one transaction",
        (Shape::CommitWithoutEnqueue, _) => {
            "write the job to an outbox in the same transaction, or enqueue it again on a retry; it can then run twice"
        }
        (Shape::NoTimeout, _) => {
            "give the call a timeout, after which it may still take effect; if it has a longer one, set `limits.idle` above it"
        }
        (Shape::BlockedQueue, _) => {
            "go on with the next job after an error, and give up on a job after a few attempts; jobs can then overtake it"
        }
        (Shape::NotResumed, _) => {
            "reconnect without a limit on the attempts and subscribe again, or exit so that the process is restarted"
        }
        (Shape::StaleArgument, _) => {
            "pass the record's ID to the job, and write only the columns that it changes"
        }
        (LostUpdate, _) => {
            "change the value in one statement, or read it with `for update`; other jobs then wait for that row"
        }
        (CheckThenAct, _) => {
            "add a unique constraint, or lock a row that both share before the check; they then take turns"
        }
        (WriteSkew, _) => {
            "lock a row that both jobs share before either of them reads; they then take turns"
        }
        (Shape::EnqueueBeforeCommit, _) => {
            "enqueue the job after the commit, which a crash can then prevent, or through an outbox"
        }
        (StaleOverwrite, _) => {
            "read and write in the same job under a lock, or let a version reject older writes"
        }
        (Shape::SkippedCommit, _) => {
            "mark each row as processed instead of remembering a position; that costs a write for each row"
        }
        (Shape::Deadlock, _) => {
            "take the locks in the same order everywhere, and retry an aborted transaction"
        }
        (Shape::ClaimNotReleased, _) => {
            "let the claim expire, so that another attempt can take over; a slow job can then run twice"
        }
        (Shape::ErrorNotRetried, _) => {
            "retry the call, or let the queue retry the job, which must then be safe to repeat"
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
    use crate::model::outcome::MarkReason;

    #[test]
    fn title_names_the_damage_and_the_whole_window() {
        let flow = flow("receive, update a, select, insert b, POST /c, update a, ack");
        let title = |outcomes: &[Outcome]| {
            let window = &windows(&flow, outcomes)[0];
            format!(
                "{}: {}",
                title(&flow, window, &["shop.tasks.ship".to_owned()]),
                when(&flow, window)
            )
        };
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
        `ship` never sends `POST /c` after a crash: `worker` dies between `update a` and `POST /c`
        `ship` never sends `POST /c` after an error from `database`: `worker` gets an error from `select` or a later call
        `ship` writes a row of `b` twice after a lost reply from `database`: `worker` loses the reply to `insert b`
        `ship` leaves the key `redis/quota` without an expiry after a crash: `worker` dies after `ack`
        `ship` leaves `a.status` at "sending" after a crash: `worker` dies between `update a` (call 2) and `ack`
        `ship` gets stuck after a crash: `worker` dies after `other`
        "#);
    }

    #[test]
    fn a_long_title_loses_the_start_of_its_longest_names() {
        let title = |table: &str| fit(&format!("`ship` never writes a row of `{table}`"));
        assert_eq!(
            title(&format!("{}_open_orders", "x".repeat(200))),
            "`ship` never writes a row of `…open_orders`"
        );
        assert_eq!(title(&"x".repeat(200)).chars().count(), MAX_TITLE_LEN);
    }
}
