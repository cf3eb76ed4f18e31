//! The sentences that describe the damage of a finding, and its fault.
//!
//! They are built from the *flow* (the calls that one message causes without faults) and the *window*
//! (consecutive tests in which one kind of fault causes the same damage).

use rehearsal_checker::check::Rule;
use rehearsal_core::duration::describe;
use rehearsal_core::normalized::Signature;
use rehearsal_core::state::StoreKind;
use rehearsal_core::text::plural;

use crate::compare::{Difference, DifferenceKind, Direction, Extra, REPLIES};
use crate::fault::words::Scene;
use crate::judge::damage::Window;
use crate::model::fault_kind::{FaultClass, FaultKind};
use crate::model::flow::Flow;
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
    if difference.is_broadcast() {
        return format!("never sends its broadcast through `{}`", difference.store);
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
            ReasonId::CrashLoop => "crashes in a loop".to_owned(),
            ReasonId::SharedFate => "gives up on good messages".to_owned(),
            ReasonId::SetAside => "sets a healthy message aside".to_owned(),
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
