//! Reads and checks the call patterns that a step can have in place of a stage.
//!
//! Such a pattern is stored as a `StageName` that keeps its quotes, such as `"update parcels"`.

use rehearsal_core::ids::StageName;
use rehearsal_engine::fault::Effect;
use rehearsal_gherkin::{Arguments, ScenarioIssue, StepError, StepIssue, Table, Value};
use rehearsal_manifest::protocol::CallPattern;
use rehearsal_manifest::{Manifest, nearest};

use super::StepResult;
use super::fault::check_code;

/// Parses a call pattern, and checks that some dependency can receive such a call.
pub(super) fn parse_pattern(manifest: &Manifest, text: &str) -> Result<CallPattern, StepError> {
    let pattern =
        CallPattern::parse(text).map_err(|error| StepError::invalid(error.to_string()))?;
    check_supported(manifest, &pattern)?;
    Ok(pattern)
}

/// Returns the call patterns that a step uses in place of a stage, and whose hits must be recorded.
pub(super) fn watched_stages(
    expression: &str,
    arguments: &Arguments,
    table: Option<&Table>,
) -> Vec<StageName> {
    // A step with `{side}` injects a fault in a process. That fault matches calls itself, so it
    // needs no recorded hits.
    if expression.contains("{side}") {
        return Vec::new();
    }
    let names = arguments.values().iter().filter_map(|value| match value {
        Value::Name(name) => Some(StageName::new(name.as_str())),
        _ => None,
    });
    // In the table of an outage, the rows `from` and `until` can start with a pattern too.
    let rows = table.and_then(Table::pairs).unwrap_or_default().into_iter();
    let triggers = rows.filter(|(key, _)| matches!(*key, "from" | "until"));
    let names = names.chain(triggers.filter_map(|(_, trigger)| leading_pattern(trigger)));
    names
        .filter(|name| quoted_pattern(name).is_some())
        .collect()
}

/// Returns the call pattern if a scenario wrote one, in quotes, in place of `stage`.
pub(super) fn quoted_pattern(stage: &StageName) -> Option<&str> {
    let quoted = |quote| stage.as_str().strip_prefix(quote)?.strip_suffix(quote);
    quoted('"').or_else(|| quoted('\''))
}

/// Returns the quoted call pattern with which the trigger of an outage starts, if it does.
pub(super) fn leading_pattern(trigger: &str) -> Option<StageName> {
    let end = trigger.strip_prefix('"')?.find('"')?;
    Some(StageName::new(&trigger[..end + 2]))
}

/// Checks the call patterns that the steps of a scenario use in place of a stage.
pub(super) fn check_patterns(
    manifest: &Manifest,
    steps: &[(&str, &Arguments)],
) -> Vec<ScenarioIssue> {
    let mut issues = Vec::new();
    for (step, (expression, arguments)) in steps.iter().enumerate() {
        for stage in watched_stages(expression, arguments, None) {
            if let Err(error) = parse_pattern(manifest, quoted_pattern(&stage).unwrap_or_default())
            {
                let StepIssue { row, message, help } = error.into();
                issues.push(ScenarioIssue {
                    step: Some(step),
                    row,
                    line: None,
                    message,
                    help,
                });
            }
        }
    }
    issues
}

/// Checks that the manifest has a dependency that can receive a matching call.
fn check_supported(manifest: &Manifest, pattern: &CallPattern) -> StepResult {
    let protocol = pattern.protocol();
    let is_supported = manifest
        .dependencies
        .keys()
        .any(|dependency| pattern.applies_to(manifest.protocol_of(dependency)));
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
    // For an object store, `queue` is a bucket. It is not checked, because any bucket can be
    // created at run time.
    match queue.filter(|queue| !protocol.has_objects() && !known.iter().any(|name| name == queue)) {
        Some(queue) => Err(StepError::invalid(format!(
            "unknown queue `{queue}`; the manifest defines: {}",
            known.join(", ")
        ))),
        None => Ok(()),
    }
}

/// Checks that a call can match `pattern`, and that `effect` can be applied to such a call.
pub(super) fn check(manifest: &Manifest, pattern: &CallPattern, effect: &Effect) -> StepResult {
    check_supported(manifest, pattern)?;
    match effect {
        Effect::ErrorReply(code) => {
            // PostgreSQL and MySQL have the same patterns, but different codes.
            let used = manifest
                .dependencies
                .values()
                .map(|dependency| dependency.protocol);
            let checks = used
                .filter(|protocol| pattern.applies_to(*protocol))
                .map(|protocol| check_code(protocol, code));
            checks.reduce(Result::or).unwrap_or(Ok(()))
        }
        Effect::Duplicate => pattern
            .check_duplication()
            .map_err(super::fault::to_step_error),
        Effect::Delay(delay) | Effect::Pause(delay) if delay.is_zero() => {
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
