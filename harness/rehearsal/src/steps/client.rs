//! Steps that control and check the client: timeouts, retries, concurrent submissions and reused
//! idempotency keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{CallId, Caller, MessageName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{Effect, Fault, Point};
use rehearsal_engine::rehearsal::{ClientResponse, Submission, SubmissionRequest};
use rehearsal_gherkin::{StepDefinition, StepError};
use rehearsal_manifest::Manifest;

use super::fault::{arm, fault_step};
use super::parameters::{Frequency, Occurrences};
use super::{Messages, ScenarioWorld, Step, StepResult, ensure};

/// The delay between a client's retries.
const RETRY_DELAY: Duration = Duration::from_millis(50);

pub(super) fn faults(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        definition("loses its request")
            .doc("Drops the submission before it reaches the system, then closes the connection.")
            .example("Given the client loses its request when it submits M1 once")
            .read_and_run(manifest, at_submission(Effect::LoseRequest), arm),
        definition("loses the reply")
            .doc("Lets the submission take effect, then closes the connection without a response.")
            .example("Given the client loses the reply when it submits M1 once")
            .read_and_run(manifest, at_submission(Effect::LoseReply), arm),
        definition("sends a duplicate request")
            .doc("Delivers the submission to the system twice.")
            .example("Given the client sends a duplicate request when it submits M1 once")
            .read_and_run(manifest, at_submission(Effect::Duplicate), arm),
    ]
}

#[track_caller]
fn definition(effect: &str) -> StepDefinition {
    fault_step("the client", effect, "when it submits {target}").fault()
}

/// Returns the argument parser for a step created by [`definition`].
fn at_submission(
    effect: Effect,
) -> impl Fn(&Manifest, MessageFilter, Frequency) -> Result<Fault, StepError> + Clone {
    move |_, target, frequency| Ok(frequency.fault(effect.clone(), Point::Submission, target))
}

pub(super) fn submissions() -> Vec<Step> {
    vec![
        StepDefinition::given("the client gives up after {duration}")
            .doc("Sets how long the client waits for the response to a submission.")
            .example("Given the client gives up after 500 ms")
            .run(async |world: &mut ScenarioWorld, timeout: Duration| {
                world
                    .plan("the client timeout")?
                    .set_client_timeout(timeout);
                Ok(())
            }),
        StepDefinition::when("the client submits {messages} and gets no response")
            .submission()
            .doc("Submits the messages and fails if the client gets a response.")
            .example("When the client submits M1 and gets no response")
            .run(async |world: &mut ScenarioWorld, messages: Messages| {
                for message in &messages {
                    let response = submit(world, message).await?;
                    ensure(response.status.is_none(), || {
                        format!("expected no response, got {}", response.description)
                    })?;
                }
                Ok(())
            }),
    ]
}

/// The steps that use an idempotency key more than once.
pub(super) fn repeats() -> Vec<Step> {
    vec![
        StepDefinition::when("the client submits {messages} again")
            .alias("{messages} is/are submitted again")
            .with_synonyms("retries repeats resubmits request same")
            .submission()
            .doc(
                "Submits the messages again with the same idempotency keys. Each response must \
                 contain a job ID.",
            )
            .example("When the client submits M1 again")
            .run(async |world: &mut ScenarioWorld, messages: Messages| {
                for message in &messages {
                    let response = submit(world, message).await?;
                    ensure(response.job.is_some(), || {
                        format!("{message} was not accepted: {}", response.description)
                    })?;
                }
                Ok(())
            }),
        StepDefinition::when("the client submits {message} until it gets a job ID")
            .submission()
            .doc(
                "Retries the submission with the same idempotency key until a response contains a \
                 job ID.",
            )
            .example("When the client submits M1 until it gets a job ID")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                // The step timeout bounds this loop.
                while submit(world, &message).await?.job.is_none() {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Ok(())
            }),
        StepDefinition::when("the client submits {message} {int} times at once")
            .alias("{message} is submitted {int} times at once")
            .submission()
            .doc("Sends N concurrent submissions with the same idempotency key.")
            .example("When the client submits M1 20 times at once")
            .run(
                async |world: &mut ScenarioWorld,
                       message: MessageName,
                       Occurrences(times): Occurrences| {
                    world.check_declared([&message])?;
                    let responses = world
                        .running()
                        .await?
                        .client()
                        .submit_concurrently(&message, times)
                        .await;
                    world.record_responses(responses.map_err(StepError::harness_error)?);
                    Ok(())
                },
            ),
        StepDefinition::when("the client submits {message} with its JSON fields reordered")
            .submission()
            .doc(
                "Submits the same JSON with the same idempotency key, but with reversed field \
                 order and different whitespace.",
            )
            .example("When the client submits M1 with its JSON fields reordered")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                post(
                    world,
                    SubmissionRequest {
                        reversed: true,
                        ..SubmissionRequest::for_message(&message)
                    },
                )
                .await
            }),
        StepDefinition::when("the client submits {message} with the idempotency key of {message}")
            .submission()
            .doc("Submits the content of the first message with the idempotency key of the second.")
            .example("When the client submits M2 with the idempotency key of M1")
            .run(
                async |world: &mut ScenarioWorld, message: MessageName, key: MessageName| {
                    post(
                        world,
                        SubmissionRequest {
                            key,
                            ..SubmissionRequest::for_message(&message)
                        },
                    )
                    .await
                },
            ),
    ]
}

pub(super) fn responses() -> Vec<Step> {
    vec![
        StepDefinition::then("every response has the same job ID")
            .doc(
                "Checks that the responses to the last client step contain at least one job ID, \
                 and that all of their job IDs are equal.",
            )
            .example("Then every response has the same job ID")
            .run(async |world: &mut ScenarioWorld| {
                let responses = world.client_responses()?.iter();
                let mut jobs: Vec<&String> = responses
                    .filter_map(|response| response.job.as_ref())
                    .collect();
                jobs.dedup();
                ensure(!jobs.is_empty(), || {
                    "no response contained a job ID".to_owned()
                })?;
                ensure(jobs.len() == 1, || {
                    format!("the responses contained different job IDs: {jobs:?}")
                })
            }),
        StepDefinition::then("the response has the job ID of {message}")
            .doc(
                "Checks that the client's last response contains the existing job ID of this \
                 message.",
            )
            .example("Then the response has the job ID of M1")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                let returned = world
                    .client_responses()?
                    .last()
                    .and_then(|response| response.job.clone());
                let known = world.running().await?.observer().job_of(&message);
                ensure(returned.is_some() && returned == known, || {
                    format!("the response has job ID {returned:?}, but {message} has {known:?}")
                })
            }),
        StepDefinition::then("the response status is {int}")
            .doc("Checks the HTTP status of every response to the last client step.")
            .example("Then the response status is 422")
            .run(async |world: &mut ScenarioWorld, expected: i64| {
                world.client_responses()?.iter().try_for_each(|response| {
                    let matches = response.status.map(i64::from) == Some(expected);
                    ensure(matches, || {
                        format!("expected status {expected}, got {}", response.description)
                    })
                })
            }),
        StepDefinition::then("no response was a server error")
            .doc(
                "Checks that the client has never received a status of 500 or above. Also checks \
                 that every submission in the last client step got a response. If the client sent \
                 no requests, the scenario is inconclusive.",
            )
            .example("Then no response was a server error")
            .run(async |world: &mut ScenarioWorld| {
                for response in world.client_responses().unwrap_or_default() {
                    let matches = response.status.is_some_and(|status| status < 500);
                    ensure(matches, || {
                        format!("expected a status below 500, got {}", response.description)
                    })?;
                }
                let Some(errors) = world.running().await?.history().read(server_errors) else {
                    return Err(StepError::inconclusive(
                        "the client sent no requests, so there are no responses to check",
                    ));
                };
                ensure(errors.is_empty(), || {
                    format!("the client got server errors: {}", errors.join(", "))
                })
            }),
    ]
}

/// Returns the server errors that the client received, or `None` if it sent no requests.
fn server_errors(entries: &[Entry]) -> Option<Vec<String>> {
    let mut requests: BTreeMap<CallId, u64> = BTreeMap::new();
    let mut errors = Vec::new();
    for entry in entries {
        match &entry.event {
            Event::Called {
                call,
                caller: Caller::Client,
                ..
            } => {
                requests.insert(*call, entry.seq);
            }
            Event::Replied {
                call,
                status: Some(status @ 500..),
                ..
            } => {
                if let Some(request) = requests.get(call) {
                    errors.push(format!("{status} (history: {request}, {})", entry.seq));
                }
            }
            _ => {}
        }
    }
    (!requests.is_empty()).then_some(errors)
}

async fn submit(
    world: &mut ScenarioWorld,
    message: &MessageName,
) -> Result<ClientResponse, StepError> {
    world.check_declared([message])?;
    let rehearsal = world.running().await?;
    let submission = rehearsal
        .client()
        .submit(message)
        .await
        .map_err(StepError::harness_error)?;
    let response = match submission {
        Submission::Accepted { job } => ClientResponse {
            status: Some(202),
            job: Some(job),
            description: String::new(),
        },
        Submission::Rejected { reason, status } => ClientResponse {
            status,
            job: None,
            description: reason,
        },
    };
    world.record_responses(vec![response.clone()]);
    Ok(response)
}

async fn post(world: &mut ScenarioWorld, request: SubmissionRequest) -> StepResult {
    world.check_declared([&request.content, &request.key])?;
    let rehearsal = world.running().await?;
    let response = rehearsal
        .client()
        .post(&request)
        .await
        .map_err(StepError::harness_error)?;
    world.record_responses(vec![response]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::{HistoryBuilder, packer};
    use rehearsal_checker::history::{Attribution, Text};
    use rehearsal_core::ids::ConnectionId;

    fn with_call(
        story: HistoryBuilder,
        call: u64,
        caller: Caller,
        request: &str,
        response: &str,
    ) -> HistoryBuilder {
        story
            .then(Event::Called {
                kind: None,
                normalized: None,
                call: CallId(call),
                connection: ConnectionId(1),
                caller,
                dependency: "shop".into(),
                summary: Text::default(),
                actions: vec![request.to_owned()].into(),
                messages: Vec::new().into(),
                attribution: Attribution::None,
                receipts: Vec::new().into(),
                content: None,
            })
            .then(Event::Replied {
                transaction: None,
                call: CallId(call),
                summary: Text::default(),
                status: response.parse().ok(),
                wrote: false,
                deliverable: true,
                ok: false,
                content: None,
            })
    }

    #[test]
    fn reports_only_client_server_errors() {
        let story = HistoryBuilder::new();
        assert_eq!(server_errors(&story.entries()), None);
        let story = with_call(story, 1, Caller::Process(packer(1)), "POST", "503");
        assert_eq!(server_errors(&story.entries()), None);
        let story = with_call(story, 2, Caller::Client, "POST", "422");
        assert_eq!(server_errors(&story.entries()), Some(Vec::new()));
        let story = with_call(story, 3, Caller::Client, "GET", "500");
        let story = with_call(story, 4, Caller::Client, "POST", "202");
        let errors = server_errors(&story.entries()).unwrap();
        assert_eq!(errors, ["500 (history: 6, 7)"]);
    }
}
