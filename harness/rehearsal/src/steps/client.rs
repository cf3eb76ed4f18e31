//! Client behavior: timeouts, retries, concurrent submissions and reused idempotency keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{Author, CallId, MessageName};
use rehearsal_core::whose::Whose;
use rehearsal_engine::fault::{Effect, Fault, Point};
use rehearsal_engine::rehearsal::{ClientAnswer, Posting, Submission};
use rehearsal_gherkin::{Phrase, StepError};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::http::HTTP;

use super::fault::{arm, check_code, fault_step};
use super::parameters::HowOften;
use super::{Messages, ScenarioWorld, Step, StepResult, demand};

/// The delay between a client's retries.
const BETWEEN_TRIES: Duration = Duration::from_millis(50);

pub(super) fn faults(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase("loses its request")
            .doc("Drops the submission before it reaches the system and closes the connection.")
            .example("Given the client loses its request when it submits M1 once")
            .read_and_run(manifest, at_submission(|()| Effect::LoseRequest), arm),
        phrase("loses the reply")
            .doc(
                "Lets the submission take effect, then closes the connection without a response.",
            )
            .example("Given the client loses the reply when it submits M1 once")
            .read_and_run(manifest, at_submission(|()| Effect::LoseReply), arm),
        phrase("sends a duplicate request")
            .doc("Delivers the submission to the system twice.")
            .example("Given the client sends a duplicate request when it submits M1 once")
            .read_and_run(manifest, at_submission(|()| Effect::Duplicate), arm),
        phrase("gets error {word}")
            .doc("Responds with this HTTP status instead of forwarding the submission, as a gateway might.")
            .example("Given the client gets error 503 when it submits M1 once")
            .read_and_run(manifest, at_submission(Effect::Answer), arm),
    ]
}

#[track_caller]
fn phrase(effect: &str) -> Phrase {
    fault_step("the client", effect, "when it submits {target}").a_fault()
}

/// Returns the parser for a [`phrase`]. `effect` builds the effect from the step's own parameter.
fn at_submission<Own>(
    effect: fn(Own) -> Effect,
) -> impl Fn(&Manifest, Own, Whose, HowOften) -> Result<Fault, StepError> + Clone {
    move |_, own, whose, often| {
        let effect = effect(own);
        if let Effect::Answer(code) = &effect {
            check_code(HTTP, code)?;
        }
        Ok(often.fault(effect, Point::Submission, whose))
    }
}

pub(super) fn submissions() -> Vec<Step> {
    vec![
        Phrase::given("the client gives up after {duration}")
            .alias("the client times out after {duration}")
            .doc("Sets how long the client waits for the response to a submission.")
            .example("Given the client gives up after 500 ms")
            .run(async |world: &mut ScenarioWorld, patience: Duration| {
                world.plan("the client timeout")?.wait_at_most(patience);
                Ok(())
            }),
        Phrase::when("the client submits {messages} and gets no response")
            .submission()
            .doc("Submits the messages and fails if the client gets a response.")
            .example("When the client submits M1 and gets no response")
            .run(async |world: &mut ScenarioWorld, messages: Messages| {
                for message in &messages {
                    let answer = submit(world, message).await?;
                    demand(answer.status.is_none(), || format!("expected no response, got {}", answer.said))?;
                }
                Ok(())
            }),
        Phrase::when("the client submits {messages} again")
            .submission()
            .alias("the client resubmits {messages}")
            .doc("Submits the messages again with the same idempotency keys. Each response must \
             contain a job ID.")
            .example("When the client submits M1 again")
            .run(async |world: &mut ScenarioWorld, messages: Messages| {
                for message in &messages {
                    let answer = submit(world, message).await?;
                    demand(answer.job.is_some(), || format!("{message} was not accepted: {}", answer.said))?;
                }
                Ok(())
            }),
        Phrase::when("the client submits {message} until it gets a job ID")
            .submission()
            .doc("Retries the submission with the same idempotency key until a response contains a job ID.")
            .example("When the client submits M1 until it gets a job ID")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                // The step timeout bounds this loop.
                while submit(world, &message).await?.job.is_none() {
                    tokio::time::sleep(BETWEEN_TRIES).await;
                }
                Ok(())
            }),
        Phrase::when("the client submits {message} {int} times at once")
            .submission()
            .alias("the client submits {message} {int} times concurrently")
            .doc("Sends N concurrent submissions with the same idempotency key.")
            .example("When the client submits M1 20 times at once")
            .run(async |world: &mut ScenarioWorld, message: MessageName, times: usize| {
                world.check_declared([&message])?;
                let answers = world.running().await?.submit_at_once(&message, times).await;
                world.keep_answers(answers.map_err(StepError::broken)?);
                Ok(())
            }),
        Phrase::when("the client submits {message} with its JSON fields reordered")
            .submission()
            .doc("Submits the same JSON with the same idempotency key, but with reversed field order \
             and different whitespace.")
            .example("When the client submits M1 with its JSON fields reordered")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                post(world, Posting { reversed: true, ..Posting::of(&message) }).await
            }),
        Phrase::when("the client submits {message} with the idempotency key of {message}")
            .submission()
            .doc("Submits the content of the first message with the idempotency key of the second.")
            .example("When the client submits M2 with the idempotency key of M1")
            .run(async |world: &mut ScenarioWorld, message: MessageName, key: MessageName| {
                post(world, Posting { key, ..Posting::of(&message) }).await
            }),
    ]
}

pub(super) fn answers() -> Vec<Step> {
    vec![
        Phrase::then("every response has the same job ID")
            .doc("Checks that the responses to the last client step contain at least one job ID, and \
             that all of their job IDs are equal.")
            .example("Then every response has the same job ID")
            .run(async |world: &mut ScenarioWorld| {
                let answers = world.client_answers()?.iter();
                let mut jobs: Vec<&String> = answers.filter_map(|answer| answer.job.as_ref()).collect();
                jobs.dedup();
                demand(!jobs.is_empty(), || "no response contained a job ID".to_owned())?;
                demand(jobs.len() == 1, || format!("the responses contained different job IDs: {jobs:?}"))
            }),
        Phrase::then("the response has the job ID of {message}")
            .doc("Checks that the client's last response contains the job ID that this message \
             already had.")
            .example("Then the response has the job ID of M1")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                let told = world.client_answers()?.last().and_then(|answer| answer.job.clone());
                let known = world.running().await?.job_of(&message);
                demand(told.is_some() && told == known, || format!("the response has job ID {told:?}, but {message} has {known:?}"))
            }),
        Phrase::then("the response status is {int}")
            .doc("Checks the HTTP status of every response to the last client step.")
            .example("Then the response status is 422")
            .run(async |world: &mut ScenarioWorld, expected: i64| {
                world.client_answers()?.iter().try_for_each(|answer| {
                    let fits = answer.status.map(i64::from) == Some(expected);
                    demand(fits, || format!("expected status {expected}, got {}", answer.said))
                })
            }),
        Phrase::then("no response was a server error")
            .doc("Checks that no client request in the scenario so far got a status of 500 or above, \
             and that every submission in the last client step got a response. If the client \
             sent no requests, the scenario is inconclusive.")
            .example("Then no response was a server error")
            .run(async |world: &mut ScenarioWorld| {
                for answer in world.client_answers().unwrap_or_default() {
                    let fits = answer.status.is_some_and(|status| status < 500);
                    demand(fits, || format!("expected a status below 500, got {}", answer.said))?;
                }
                let Some(errors) = world.running().await?.history().read(server_errors) else {
                    return Err(StepError::unproven("the client sent no requests, so there are no responses to check"));
                };
                demand(errors.is_empty(), || format!("the client got server errors: {}", errors.join(", ")))
            }),
    ]
}

/// Returns the server errors that the client received, or `None` if it sent no requests.
fn server_errors(entries: &[Entry]) -> Option<Vec<String>> {
    let mut asked: BTreeMap<CallId, u64> = BTreeMap::new();
    let mut errors = Vec::new();
    for entry in entries {
        match &entry.event {
            Event::Called {
                call,
                author: Author::Client,
                ..
            } => {
                asked.insert(*call, entry.seq);
            }
            Event::Replied {
                call,
                status: Some(status @ 500..),
                ..
            } => {
                if let Some(request) = asked.get(call) {
                    errors.push(format!("{status} (history: {request}, {})", entry.seq));
                }
            }
            _ => {}
        }
    }
    (!asked.is_empty()).then_some(errors)
}

async fn submit(
    world: &mut ScenarioWorld,
    message: &MessageName,
) -> Result<ClientAnswer, StepError> {
    world.check_declared([message])?;
    let rehearsal = world.running().await?;
    let submission = rehearsal.submit(message).await.map_err(StepError::broken)?;
    let answer = match submission {
        Submission::Accepted { job } => ClientAnswer {
            status: Some(202),
            job: Some(job),
            said: String::new(),
        },
        Submission::Refused { reason, status } => ClientAnswer {
            status,
            job: None,
            said: reason,
        },
    };
    world.keep_answers(vec![answer.clone()]);
    Ok(answer)
}

async fn post(world: &mut ScenarioWorld, posting: Posting) -> StepResult {
    world.check_declared([&posting.content, &posting.key])?;
    let rehearsal = world.running().await?;
    let answer = rehearsal.post(&posting).await.map_err(StepError::broken)?;
    world.keep_answers(vec![answer]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::history::{Attribution, Text};
    use rehearsal_checker::judge::story::{Story, packer};
    use rehearsal_core::ids::ConnectionId;

    fn asked(story: Story, call: u64, author: Author, request: &str, answer: &str) -> Story {
        story
            .then(Event::Called {
                kind: None,
                shape: None,
                call: CallId(call),
                connection: ConnectionId(1),
                author,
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
                status: answer.parse().ok(),
                wrote: false,
                deliverable: true,
                ok: false,
                content: None,
            })
    }

    #[test]
    fn every_answer_to_the_client_is_looked_at_and_no_other() {
        let story = Story::new();
        assert_eq!(server_errors(&story.entries()), None);
        let story = asked(story, 1, Author::Process(packer(1)), "POST", "503");
        assert_eq!(server_errors(&story.entries()), None);
        let story = asked(story, 2, Author::Client, "POST", "422");
        assert_eq!(server_errors(&story.entries()), Some(Vec::new()));
        let story = asked(story, 3, Author::Client, "GET", "500");
        let story = asked(story, 4, Author::Client, "POST", "202");
        let errors = server_errors(&story.entries()).unwrap();
        assert_eq!(errors, ["500 (history: 6, 7)"]);
    }
}
