//! Steps that inject a fault at a call. They select the call with a pattern instead of a stage.

use std::sync::Arc;

use rehearsal_core::call::Side;
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Fault, Point};
use rehearsal_gherkin::{ProcessRef, StepDefinition, StepError};
use rehearsal_manifest::protocol::{CallPattern, Capability};
use rehearsal_manifest::{Manifest, nearest};

use super::fault::{CHILD, KILL, PROCESS, arm, check_code, fault_step};
use super::parameters::Frequency;
use super::{Step, StepResult};

/// Returns the steps that affect a process, for example by killing it, just before or after a call.
pub(super) fn process_faults(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        definition(PROCESS, "is killed before")
            .doc("Sends SIGKILL just before the process makes a matching call for the message. The \
             pattern is part of a SQL statement, an SQS action, or an HTTP method and route.")
            .example("Given the worker is killed before \"update parcels\" of M3 once")
            .read_and_run(manifest, at_call(Some(Side::Before), |()| KILL), arm),
        definition(PROCESS, "is killed after")
            .doc("Sends SIGKILL after the call has taken effect but before the process sees the reply.")
            .example("Given the worker is killed after \"DeleteMessage\" of M3 once")
            .read_and_run(manifest, at_call(Some(Side::After), |()| KILL), arm),
        definition(PROCESS, "gets/receives {signal} before")
            .doc("Sends the signal just before the process makes a matching call for the message.")
            .example("Given the worker gets SIGTERM before \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::Before), Effect::Signal), arm),
        definition(PROCESS, "gets/receives {signal} after")
            .doc("Sends the signal after the call has taken effect but before the process sees the reply.")
            .example("Given the worker gets SIGTERM after \"commit of update parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::After), Effect::Signal), arm),
        definition(PROCESS, "is paused for {duration} before")
            .doc("Suspends the process (SIGSTOP) just before the call and resumes it (SIGCONT) after \
             the duration.")
            .example("Given the worker is paused for 2s before \"update parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::Before), Effect::Pause), arm),
        definition(PROCESS, "exceeds the visibility timeout before")
            .doc("Makes the queue redeliver the message while the process is still working on it. \
             The call proceeds.")
            .example("Given the worker exceeds the visibility timeout before \"update parcels\" of M1 once")
            .read_and_run(manifest, at_call(Some(Side::Before), |()| Effect::Redeliver), arm),
    ]
}

/// Returns the steps that affect the call itself, for example by dropping it. The type of fault
/// determines whether it is injected before or after the call.
pub(super) fn network_faults(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        definition(PROCESS, "loses its request at")
            .doc("Drops the request before it reaches the dependency, then closes the connection.")
            .example("Given the worker loses its request at \"DeleteMessage\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::LoseRequest), arm),
        definition(PROCESS, "loses the reply at")
            .doc("Lets the call take effect, then closes the connection without a reply.")
            .example("Given the worker loses the reply at \"commit of update parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::LoseReply), arm),
        definition(PROCESS, "gets error {word} at")
            .doc("Replies with an error instead of forwarding the call. The error is an HTTP status, \
             an SQS error name or an SQLSTATE.")
            .example("Given the worker gets error 503 at \"POST /parcels\" of M1 the first 2 times")
            .read_and_run(manifest, at_call(None, Effect::ErrorReply), arm),
        definition(PROCESS, "is delayed by {duration} at")
            .doc("Delays the request by the duration.")
            .example("Given the worker is delayed by 2s at \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, Effect::Delay), arm),
        definition(PROCESS, "sends a duplicate request at")
            .doc("Delivers the request to the dependency twice. Not supported for databases.")
            .example("Given the worker sends a duplicate request at \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::Duplicate), arm),
        definition(PROCESS, "gets a fake success reply to")
            .doc("Discards the call and reports success, as if the system had skipped the call. SQL \
             statements are run and then rolled back. `COMMIT` is replaced with `ROLLBACK`. \
             Other calls are not forwarded.")
            .example("Given the worker gets a fake success reply to \"DeleteMessage\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::FakeSuccess), arm),
        definition(PROCESS, "sends a corrupted request at")
            .doc("Changes one character in the request's longest string, ignoring IDs. Supported for \
             HTTP and databases.")
            .example("Given the worker sends a corrupted request at \"insert into parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::Corrupt), arm),
        definition(PROCESS, "keeps polling at")
            .doc("Simulates a worker that keeps polling after it should have stopped or paused. The \
             harness repeats the worker's receive call every 250 ms. The received messages are \
             not processed.")
            .example("Given the worker keeps polling at \"ReceiveMessage\" of any message every time")
            .read_and_run(manifest, at_call(None, |()| Effect::KeepPolling), arm),
        definition(PROCESS, "sets an excessive visibility timeout at")
            .doc("Changes the visibility timeout in the request to twelve hours. Applies to \
             `ReceiveMessage` and `ChangeMessageVisibility`.")
            .example("Given the worker sets an excessive visibility timeout at \"ChangeMessageVisibility\" of M1 once")
            .read_and_run(manifest, at_call(None, |()| Effect::ExtendVisibility), arm),
        definition(PROCESS, "replays its request {duration} after")
            .doc("Sends the request to the dependency again after the duration, which simulates a \
             background retry. Supported for HTTP and SQS.")
            .example("Given the worker replays its request 2s after \"POST /parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, Effect::Replay), arm),
        definition(PROCESS, "gets a success reply {duration} before")
            .doc("Acknowledges a commit immediately but applies it only after the duration. This \
             simulates a system that does not wait for its commit.")
            .example("Given the worker gets a success reply 1s before \"commit of update parcels\" of M1 once")
            .read_and_run(manifest, at_call(None, Effect::EarlyReply), arm),
    ]
}

pub(super) fn child_faults(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        definition(CHILD, "is killed before")
            .doc(
                "Sends SIGKILL only to the child process that is about to make a matching call for \
             the message.",
            )
            .example("Given a child of the worker is killed before \"POST /parcels\" of M3 once")
            .read_and_run(
                manifest,
                at_call(Some(Side::Before), |()| Effect::KillChild),
                arm,
            ),
        definition(CHILD, "is killed after")
            .doc(
                "Sends SIGKILL only to the child process that made the call, after the call has \
             taken effect but before the child sees the reply.",
            )
            .example("Given a child of the worker is killed after \"POST /parcels\" of M3 once")
            .read_and_run(
                manifest,
                at_call(Some(Side::After), |()| Effect::KillChild),
                arm,
            ),
    ]
}

#[track_caller]
fn definition(subject: &str, effect: &str) -> StepDefinition {
    let (effect, preposition) = effect
        .rsplit_once(' ')
        .expect("the effect has several words");
    fault_step(
        subject,
        effect,
        &format!("{preposition} {{string}} of {{target}}"),
    )
}

/// Returns the argument parser for a step created by [`definition`]. `effect` builds the effect
/// from the step's extra parameter, such as a signal or a duration.
fn at_call<Param>(
    side: Option<Side>,
    effect: fn(Param) -> Effect,
) -> impl Fn(&Manifest, ProcessRef, Param, String, MessageFilter, Frequency) -> Result<Fault, StepError>
+ Clone {
    move |manifest, ProcessRef { role, instance }, param, call, target, frequency| {
        let effect = effect(param);
        let pattern =
            CallPattern::parse(&call).map_err(|error| StepError::invalid(error.to_string()))?;
        check(manifest, &pattern, &effect)?;
        let side = side.or(effect.side()).unwrap_or(Side::Before);
        let point = Point::Call {
            role,
            instance,
            side,
            pattern,
        };
        Ok(frequency.fault(effect, point, target))
    }
}

/// Checks that the manifest has a dependency that can receive a matching call.
pub(super) fn check_supported(manifest: &Manifest, pattern: &CallPattern) -> StepResult {
    let protocol = pattern.protocol();
    let is_supported = manifest
        .dependencies
        .keys()
        .any(|dependency| manifest.protocol_of(dependency) == protocol);
    if !is_supported {
        let call_kind = protocol.terms().call;
        return Err(StepError::invalid(format!(
            "\"{pattern}\" is {call_kind}, but no dependency in the manifest uses that protocol"
        ))
        .with_help(
            "use part of a SQL statement (`update parcels`), an SQS action (`DeleteMessage`), \
             an HTTP request (`POST /parcels`) or a Redis command (`LPUSH jobs`)",
        ));
    }
    let Some((action, queue)) = pattern.action() else {
        return Ok(());
    };
    let actions = protocol.actions();
    if !actions.contains(&action) {
        let call = protocol.terms().call;
        let call_kind = call.split_once(' ').map_or(call, |(_article, noun)| noun);
        let error = StepError::invalid(format!("unknown {call_kind} `{action}`"));
        return Err(match nearest(action, actions) {
            Some(suggestion) => error.with_help(format!("did you mean `{suggestion}`?")),
            None => error,
        });
    }
    let known: Vec<String> = manifest.queues().map(|(_, name)| name.clone()).collect();
    match queue.filter(|queue| !known.iter().any(|name| name == queue)) {
        Some(queue) => Err(StepError::invalid(format!(
            "unknown queue `{queue}`; the manifest defines: {}",
            known.join(", ")
        ))),
        None => Ok(()),
    }
}

/// Checks that a call can match `pattern`, and that `effect` can be applied to such a call.
fn check(manifest: &Manifest, pattern: &CallPattern, effect: &Effect) -> StepResult {
    check_supported(manifest, pattern)?;
    let protocol = pattern.protocol();
    match effect {
        Effect::ErrorReply(code) => check_code(protocol, code),
        Effect::Duplicate => pattern
            .check_duplication()
            .map_err(super::fault::to_step_error),
        Effect::EarlyReply(_) if !pattern.is_commit() => Err(StepError::invalid(
            "an early success reply is only supported for commits",
        )
        .with_help("use `commit of` followed by part of a statement in the transaction")),
        Effect::Corrupt if !protocol.supports(Capability::Corrupt) => Err(StepError::invalid(
            "only SQL statements and HTTP requests can be corrupted",
        )),
        Effect::ExtendVisibility
            if !pattern.action().is_some_and(|(action, _)| {
                action == "ReceiveMessage" || action.starts_with("ChangeMessageVisibility")
            }) =>
        {
            Err(
                StepError::invalid("this call does not set a visibility timeout")
                    .with_help("use `ReceiveMessage` or `ChangeMessageVisibility`"),
            )
        }
        Effect::Replay(_) if !protocol.supports(Capability::Replay) => Err(StepError::invalid(
            "only HTTP requests and SQS actions can be replayed",
        )),
        Effect::KeepPolling
            if pattern
                .action()
                .is_none_or(|(action, _)| action != "ReceiveMessage") =>
        {
            Err(
                StepError::invalid("`keeps polling` requires a receive call").with_help(
                    "use `ReceiveMessage`, followed by the queue name if there are several queues",
                ),
            )
        }
        Effect::Delay(delay) | Effect::Pause(delay) | Effect::EarlyReply(delay)
            if delay.is_zero() =>
        {
            Err(StepError::invalid("the delay must be greater than zero"))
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
        Manifest::load(path).unwrap_or_else(|error| panic!("{}", error.to_plain_text()))
    }

    fn rejection(pattern: &str, effect: &Effect) -> Option<String> {
        let pattern = CallPattern::parse(pattern).unwrap();
        let result = check(&manifest(), &pattern, effect);
        result.err().map(|error| error.to_string())
    }

    #[test]
    fn rejects_unsupported_effects() {
        assert_eq!(rejection("insert into orders", &Effect::LoseReply), None);
        let message = rejection("insert into orders", &Effect::Duplicate);
        insta::assert_snapshot!(message.unwrap());
        let message = rejection("DeleteMessage", &Effect::ErrorReply("40001".to_owned()));
        insta::assert_snapshot!(message.unwrap());
        let message = rejection("RecieveMessage", &Effect::LoseReply);
        insta::assert_snapshot!(message.unwrap());
        let message = rejection("SendMessage elsewhere", &Effect::LoseReply);
        insta::assert_snapshot!(message.unwrap());
    }
}
