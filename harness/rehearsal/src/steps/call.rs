//! Faults at calls that no stage names: a part of the call's shape names it.

use std::sync::Arc;

use rehearsal_core::boundary::Side;
use rehearsal_core::whose::Whose;
use rehearsal_engine::fault::{Effect, Fault, Point};
use rehearsal_gherkin::{Phrase, ProcessRef, StepError};
use rehearsal_manifest::protocol::{Ability, Wanted};
use rehearsal_manifest::{Manifest, nearest};

use super::fault::{CHILD, KILL, PROCESS, arm, check_code, fault_step};
use super::parameters::HowOften;
use super::{Step, StepResult};

/// What happens to a process before or after a call.
pub(super) fn at_a_side(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase(PROCESS, "is killed before")
            .doc("SIGKILL hits the process that is about to make such a call for the message. A part of a statement names a call, an SQS action, or method and route of a request.")
            .example("Given the worker is killed before \"update parcels\" of M3 once")
            .read_and_run(manifest, at_call(Some(Side::Before), |()| KILL), arm),
        phrase(PROCESS, "is killed after")
            .doc("SIGKILL hits the process whose call took effect, before it learns of it.")
            .example("Given the worker is killed after \"DeleteMessage\" of M3 once")
            .read_and_run(manifest, at_call(Some(Side::After), |()| KILL), arm),
        phrase(PROCESS, "gets/receives {signal} before")
            .doc("The process that is about to make such a call for the message gets a signal.")
            .example("Given the worker gets SIGTERM before \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::Before), Effect::Signal), arm),
        phrase(PROCESS, "gets/receives {signal} after")
            .doc("The process whose call took effect gets a signal before it learns of it.")
            .example("Given the worker gets SIGTERM after \"commit of update parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::After), Effect::Signal), arm),
        phrase(PROCESS, "is paused for {duration} before")
            .doc("The process that is about to make such a call stands still for so long (SIGSTOP), and then goes on with it (SIGCONT).")
            .example("Given the worker is paused for 2s before \"update parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::Before), Effect::Pause), arm),
        phrase(PROCESS, "exceeds the visibility timeout before")
            .doc("The queue hands the message out again although the process has it in hand and goes on with such a call.")
            .example("Given the worker exceeds the visibility timeout before \"update parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::Before), |()| Effect::Reappear), arm),
    ]
}

/// What happens to the call itself; the effect says at which side.
pub(super) fn at_the_call(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase(PROCESS, "loses its request at")
            .doc("The call never reaches its dependency; the process loses the connection.")
            .example("Given the worker loses its request at \"DeleteMessage\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::LoseRequest), arm),
        phrase(PROCESS, "loses the reply at")
            .doc("The call takes effect; the process loses the connection and never learns of it.")
            .example("Given the worker loses the reply at \"commit of update parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::LoseReply), arm),
        phrase(PROCESS, "gets error {word} at")
            .doc("The call never reaches its dependency; the process gets an error: a status code, an error of SQS by name, or an SQLSTATE.")
            .example("Given the worker gets error 503 at \"POST /parcels\" of M1 the first 2 times")
            .read_and_run(manifest, at_call(None, Effect::Answer), arm),
        phrase(PROCESS, "is delayed by {duration} at")
            .doc("The call reaches its dependency so much later.")
            .example("Given the worker is delayed by 2s at \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, Effect::Delay), arm),
        phrase(PROCESS, "sends a duplicate request at")
            .doc("The network repeats the call: its dependency gets it twice. Not for databases.")
            .example("Given the worker sends a duplicate request at \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::Duplicate), arm),
        phrase(PROCESS, "gets a fake success reply to")
            .doc("Nothing of the call lasts, and the process is answered as if it did: what a system looks like that never made it. Of a commit: nothing of its transaction. A statement takes place and is taken back; any other call never reaches its dependency.")
            .example("Given the worker gets a fake success reply to \"DeleteMessage\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::Pretend), arm),
        phrase(PROCESS, "sends a corrupted request at")
            .doc("The dependency gets the call with one letter changed, in the longest text of its body or values that is no id. Over HTTP and for databases.")
            .example("Given the worker sends a corrupted request at \"insert into parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::Spoil), arm),
        phrase(PROCESS, "keeps polling at")
            .doc("Once it was told to end, or consumption pauses, the process begins receives though it would not, every 250 ms: what a system looks like that does not stop. What they bring stays with nobody.")
            .example("Given the worker keeps polling at \"ReceiveMessage\" of any message every time")
            .read_and_run(manifest, at_call(None, |()| Effect::AskOn), arm),
        phrase(PROCESS, "sets an excessive visibility timeout at")
            .doc("What the call hides stays hidden for twelve hours: a receive, or a change of visibility.")
            .example("Given the worker sets an excessive visibility timeout at \"ChangeMessageVisibility\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::Lengthen), arm),
        phrase(PROCESS, "replays its request {duration} after")
            .doc("The dependency gets the request once more, so much later: what a system looks like that repeats it in the background. Over HTTP and SQS.")
            .example("Given the worker replays its request 2s after \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, Effect::Again), arm),
        phrase(PROCESS, "gets a success reply {duration} before")
            .doc("The process is told that its transaction is durable, which it becomes so much later: what a system looks like that does not wait for it.")
            .example("Given the worker gets a success reply 1s before \"commit of update parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, Effect::AnswerFirst), arm),
    ]
}

pub(super) fn of_a_child(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase(CHILD, "is killed before")
            .doc("SIGKILL hits only the child process that is about to make such a call for the message.")
            .example("Given a child of the worker is killed before \"POST /parcels\" of M3 once")
            .read_and_run(manifest, at_call(Some(Side::Before), |()| Effect::KillChild), arm),
        phrase(CHILD, "is killed after")
            .doc("SIGKILL hits only the child process whose call took effect, before it learns of it.")
            .example("Given a child of the worker is killed after \"POST /parcels\" of M3 once")
            .read_and_run(manifest, at_call(Some(Side::After), |()| Effect::KillChild), arm),
    ]
}

#[track_caller]
fn phrase(who: &str, effect: &str) -> Phrase {
    let (effect, preposition) = effect.rsplit_once(' ').expect("the effect has several words");
    fault_step(who, effect, &format!("{preposition} {{string}} of {{target}}"))
}

/// Reads a [`phrase`] whose effect is made of its `Own` value.
fn at_call<Own>(
    side: Option<Side>,
    effect: fn(Own) -> Effect,
) -> impl Fn(&Manifest, ProcessRef, Own, String, Whose, HowOften) -> Result<Fault, StepError> + Clone
{
    move |manifest, ProcessRef { role, instance }, own, call, whose, often| {
        let effect = effect(own);
        let wanted = Wanted::parse(&call).map_err(|error| StepError::invalid(error.to_string()))?;
        check(manifest, &wanted, &effect)?;
        let side = side.or(effect.side()).unwrap_or(Side::Before);
        let point = Point::Call {
            role,
            instance,
            side,
            wanted,
        };
        Ok(often.fault(effect, point, whose))
    }
}

/// Whether such a call can be made at all.
pub(super) fn check_spoken(manifest: &Manifest, wanted: &Wanted) -> StepResult {
    let protocol = wanted.protocol();
    let speaks = manifest
        .dependencies
        .keys()
        .any(|dependency| manifest.protocol_of(dependency) == protocol);
    if !speaks {
        let what = protocol.wording().call;
        return Err(StepError::invalid(format!(
            "\"{wanted}\" names {what}, and the manifest has no dependency that takes one"
        ))
        .with_help(
            "write a part of a statement (`update parcels`), an SQS action (`DeleteMessage`), a request (`POST /parcels`) or a command of Redis (`LPUSH jobs`)",
        ));
    }
    let Some((action, queue)) = wanted.action() else {
        return Ok(());
    };
    let actions = protocol.actions();
    if !actions.contains(&action) {
        let call = protocol.wording().call;
        let what = call.split_once(' ').map_or(call, |(_article, noun)| noun);
        let error = StepError::invalid(format!("`{action}` is no {what}"));
        return Err(match nearest(action, actions) {
            Some(near) => error.with_help(format!("did you mean `{near}`?")),
            None => error,
        });
    }
    let known: Vec<String> = manifest.queues().map(|(_, name)| name.clone()).collect();
    match queue.filter(|queue| !known.iter().any(|name| name == queue)) {
        Some(queue) => Err(StepError::invalid(format!(
            "the manifest has no queue `{queue}`; it has {}",
            known.join(", ")
        ))),
        None => Ok(()),
    }
}

/// Whether such a call can be made at all, and the effect suits it.
fn check(manifest: &Manifest, wanted: &Wanted, effect: &Effect) -> StepResult {
    check_spoken(manifest, wanted)?;
    let protocol = wanted.protocol();
    match effect {
        Effect::Answer(code) => check_code(protocol, code),
        Effect::Duplicate => wanted.check_repetition().map_err(super::fault::objected),
        Effect::AnswerFirst(_) if !wanted.is_commit() => Err(StepError::invalid(
            "only a commit is answered before it is made",
        )
        .with_help("write `commit of`, and a part of what it makes durable")),
        Effect::Spoil if !protocol.can(Ability::Spoil) => Err(StepError::invalid(
            "only a statement and a request over HTTP can get a letter wrong",
        )),
        Effect::Lengthen
            if !wanted.action().is_some_and(|(action, _)| {
                action == "ReceiveMessage" || action.starts_with("ChangeMessageVisibility")
            }) =>
        {
            Err(StepError::invalid("such a call hides nothing")
                .with_help("what hides is `ReceiveMessage` and `ChangeMessageVisibility`"))
        }
        Effect::Again(_) if !protocol.can(Ability::RepeatLater) => Err(StepError::invalid(
            "only a request over HTTP and an action of SQS are made again later",
        )),
        Effect::AskOn
            if wanted
                .action()
                .is_none_or(|(action, _)| action != "ReceiveMessage") =>
        {
            Err(StepError::invalid("only who receives can ask for more")
                .with_help("write `ReceiveMessage`, and its queue if there are several"))
        }
        Effect::Delay(delay) | Effect::Pause(delay) | Effect::AnswerFirst(delay)
            if delay.is_zero() =>
        {
            Err(StepError::invalid("a delay of nothing delays nothing"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        let path = std::path::Path::new(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../fixtures/manifests/good.yaml"
        ));
        Manifest::load(path).unwrap_or_else(|error| panic!("{}", error.plain()))
    }

    fn objection(wanted: &str, effect: &Effect) -> Option<String> {
        let wanted = Wanted::parse(wanted).unwrap();
        let checked = check(&manifest(), &wanted, effect);
        checked.err().map(|error| error.to_string())
    }

    #[test]
    fn an_effect_that_cannot_happen_to_such_a_call_is_refused() {
        assert_eq!(objection("insert into orders", &Effect::LoseReply), None);
        let told = objection("insert into orders", &Effect::Duplicate);
        insta::assert_snapshot!(told.unwrap());
        let told = objection("DeleteMessage", &Effect::Answer("40001".to_owned()));
        insta::assert_snapshot!(told.unwrap());
        let told = objection("RecieveMessage", &Effect::LoseReply);
        insta::assert_snapshot!(told.unwrap());
        let told = objection("SendMessage elsewhere", &Effect::LoseReply);
        insta::assert_snapshot!(told.unwrap());
    }
}
