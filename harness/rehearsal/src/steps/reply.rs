//! Outages that give a service's replies a status, headers, a body or a delay.

use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::ids::DependencyName;
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, ScriptedReply};
use rehearsal_gherkin::{Argument, DocString, Inputs, StepError, StepIssue, Table};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::http::HTTP;

use super::outage::{ScopedOutage, definition, outage, start_outage};
use super::parameters::Extent;
use super::phrase::{self, unquoted};
use super::{Parsed, Step, StepResult};

pub(super) fn definitions(manifest: &Arc<Manifest>) -> Vec<Step> {
    const ANSWERS: &str = "the {dependency} responds/replies/answers/fails/rejects";
    vec![
        definition(
            &["responds/replies/fails with {reply}", "responds/replies with"],
            "Responds with this HTTP status. Only a request that gets a status below 300 reaches \
             the service. The rows `status`, `header NAME`, `body` and `delay` describe the reply, \
             and a doc string is its body.",
        )
        .alias(format!("{ANSWERS} {{extent}} with {{reply}}"))
        .alias(format!("{ANSWERS} {{extent}} for {{target}} with {{reply}}"))
        .alias(format!("{ANSWERS} {{target}} with {{reply}}"))
        .with_synonyms("return responding error errors status throttles header body declines")
        .example(
            "Given the partner responds with 429 for M1 once\n  \
             | header Retry-After | 3                       |\n  \
             | body               | {\"error\": \"slow down\"}  |",
        )
        .read_and_run(manifest, parser(false), start_outage),
        definition(
            &["applies requests but responds with {reply}"],
            "Forwards each call, but replaces its reply. It takes the same rows as the previous step.",
        )
        .example("When the partner applies requests but responds with 502")
        .read_and_run(manifest, parser(true), start_outage),
        definition(
            &["takes {duration} to respond/reply/answer", "responds/replies/answers after {duration}"],
            "Forwards each call, and delays its reply. The call takes effect even if the caller \
             gives up.",
        )
        .with_synonyms("slow slowly delay delayed latency late needs")
        .example("Given the partner takes 3s to respond for M1 once")
        .read_and_run(
            manifest,
            |manifest: &Manifest, dependency: DependencyName, delay: Duration, target: MessageFilter, extent: Extent, table: Option<Table>| {
                check_delay(manifest, delay)?;
                let effect = Effect::Reply(ScriptedReply::delayed(delay).into());
                let fault = outage(manifest, dependency, effect, false, table.as_ref(), |_| false)?;
                Ok::<_, Vec<StepIssue>>(ScopedOutage::new(fault, target, extent)?)
            },
            start_outage,
        ),
    ]
}

/// The `{reply}` parameter, as rows of a table.
struct ReplyRows(Vec<(String, String)>);

impl Argument for ReplyRows {
    const KINDS: &[&str] = &["reply"];

    fn take(inputs: &mut Inputs<'_>) -> Option<Self> {
        phrase::reply_rows(inputs.text()?).map(Self)
    }
}

/// Returns the argument parser for a step with a `{reply}`. `is_applied` is whether the service gets
/// the request even if the status is an error.
fn parser(
    is_applied: bool,
) -> impl Fn(
    &Manifest,
    DependencyName,
    ReplyRows,
    MessageFilter,
    Extent,
    Option<Table>,
    Option<DocString>,
) -> Parsed<ScopedOutage>
+ Clone {
    move |manifest, dependency, ReplyRows(inline), target, extent, table, body| {
        let mut reply = ScriptedReply::default();
        for (key, value) in &inline {
            read_row(manifest, &mut reply, key, value)?;
        }
        let rows = table.as_ref().and_then(Table::pairs).unwrap_or_default();
        for (row, (key, value)) in rows
            .into_iter()
            .enumerate()
            .filter(|(_, (key, _))| is_reply_row(key))
        {
            let result = read_row(manifest, &mut reply, key, value);
            result.map_err(|error| vec![StepIssue::from(error).at_row(row)])?;
        }
        if let Some(body) = body {
            set_once(&mut reply.body, "body", body.content)?;
        }
        let is_http = manifest.protocol_of(&dependency).key() == HTTP.key();
        let effect = effect(reply, is_applied, is_http)?;
        let fault = outage(
            manifest,
            dependency,
            effect,
            true,
            table.as_ref(),
            is_reply_row,
        )?;
        Ok(ScopedOutage::new(fault, target, extent)?)
    }
}

fn is_reply_row(key: &str) -> bool {
    matches!(key, "status" | "body" | "delay") || key.starts_with("header ")
}

fn read_row(manifest: &Manifest, reply: &mut ScriptedReply, key: &str, value: &str) -> StepResult {
    match key {
        "status" => {
            let Ok(status @ 200..600) = value.parse() else {
                return Err(StepError::invalid(
                    "invalid HTTP status: expected a number from 200 to 599",
                ));
            };
            set_once(&mut reply.status, key, status)
        }
        "body" => set_once(&mut reply.body, key, unquoted(value).to_owned()),
        "delay" => {
            reply.delay = rehearsal_core::duration::parse(value)
                .map_err(|error| StepError::invalid(format!("invalid delay `{value}`: {error}")))?;
            check_delay(manifest, reply.delay)
        }
        _ => {
            let name = unquoted(key.trim_start_matches("header ")).to_ascii_lowercase();
            let is_token = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
            if name.is_empty() || !name.chars().all(is_token) || value.contains(char::is_control) {
                return Err(StepError::invalid(format!("invalid header `{name}`"))
                    .with_help("write a row such as `| header Retry-After | 3 |`"));
            }
            reply.headers.push((name, unquoted(value).to_owned()));
            Ok(())
        }
    }
}

fn set_once<T>(slot: &mut Option<T>, name: &str, value: T) -> StepResult {
    match slot.replace(value) {
        Some(_) => Err(StepError::invalid(format!(
            "this step sets the {name} twice"
        ))),
        None => Ok(()),
    }
}

fn check_delay(manifest: &Manifest, delay: Duration) -> StepResult {
    let step = manifest.limits.step;
    if delay.is_zero() {
        return Err(StepError::invalid("the delay must be greater than zero"));
    }
    if delay >= step {
        let error =
            format!("a delay of {delay:?} exceeds the step timeout of {step:?} (`limits.step`)");
        return Err(StepError::invalid(error)
            .with_help("for a reply that never arrives, write `times out`"));
    }
    Ok(())
}

/// Returns the effect that sends `reply`. A bare status takes the form of the protocol's own errors.
fn effect(mut reply: ScriptedReply, is_applied: bool, is_http: bool) -> Result<Effect, StepError> {
    let Some(status) = reply.status else {
        let error = StepError::invalid("this step requires a status");
        return Err(error.with_help("write `responds with 503`, or add the row `| status | 503 |`"));
    };
    let is_bare = reply.headers.is_empty() && reply.body.is_none() && reply.delay.is_zero();
    // A success says that the service has done the work, so the service must see the request.
    let is_success = is_http && status < 300;
    if is_bare && !is_success {
        let code = status.to_string();
        return Ok(if is_applied {
            Effect::ReplaceReply(code)
        } else {
            Effect::ErrorReply(code)
        });
    }
    if !is_http {
        return Err(StepError::invalid(
            "only an HTTP service can reply with headers, a body or a delay",
        ));
    }
    reply.is_forwarded = is_applied || is_success;
    Ok(Effect::Reply(reply.into()))
}

#[cfg(test)]
mod tests {
    use rehearsal_core::call::Side;

    use super::*;

    #[test]
    fn service_sees_the_request_unless_the_reply_refuses_it() {
        let is_forwarded = |status, body: Option<&str>, is_applied| {
            let reply = ScriptedReply {
                status: Some(status),
                body: body.map(str::to_owned),
                ..ScriptedReply::default()
            };
            effect(reply, is_applied, true).unwrap().side() == Some(Side::After)
        };
        for body in [None, Some("text")] {
            assert!(is_forwarded(200, body, false));
            assert!(!is_forwarded(402, body, false));
            assert!(is_forwarded(502, body, true));
        }
    }
}
