//! How the client behaves: it gives up, tries again, asks several times at once, or
//! means something else under the same key.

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

/// How long a client waits before it tries again.
const BETWEEN_TRIES: Duration = Duration::from_millis(50);

pub(super) fn faults(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase("loses its request")
            .doc("The submission never arrives; the client loses the connection.")
            .example("Given the client loses its request when it submits M1 once")
            .read_and_run(manifest, at_submission(|()| Effect::LoseRequest), arm),
        phrase("loses the reply")
            .doc(
                "The submission takes effect; the client loses the connection and is told nothing.",
            )
            .example("Given the client loses the reply when it submits M1 once")
            .read_and_run(manifest, at_submission(|()| Effect::LoseReply), arm),
        phrase("sends a duplicate request")
            .doc("The network repeats the submission.")
            .example("Given the client sends a duplicate request when it submits M1 once")
            .read_and_run(manifest, at_submission(|()| Effect::Duplicate), arm),
        phrase("gets error {word}")
            .doc("Something between client and system answers in its place.")
            .example("Given the client gets error 503 when it submits M1 once")
            .read_and_run(manifest, at_submission(Effect::Answer), arm),
    ]
}

#[track_caller]
fn phrase(effect: &str) -> Phrase {
    fault_step("the client", effect, "when it submits {target}").a_fault()
}

/// Reads a [`phrase`] whose effect is made of its `Own` value.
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
            .doc("How long the client waits for an answer to a submission.")
            .example("Given the client gives up after 500 ms")
            .run(async |world: &mut ScenarioWorld, patience: Duration| {
                world.plan("the client's patience")?.wait_at_most(patience);
                Ok(())
            }),
        Phrase::when("the client submits {messages} and gets no response")
            .submission()
            .doc("The client submits; the step fails if it is answered.")
            .example("When the client submits M1 and gets no response")
            .run(async |world: &mut ScenarioWorld, messages: Messages| {
                for message in &messages {
                    let answer = submit(world, message).await?;
                    demand(answer.status.is_none(), || format!("the client was answered: {}", answer.said))?;
                }
                Ok(())
            }),
        Phrase::when("the client submits {messages} again")
            .submission()
            .alias("the client resubmits {messages}")
            .doc("The client submits once more under the same key, and must be told a job.")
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
            .doc("The client tries again under the same key for as long as it takes.")
            .example("When the client submits M1 until it gets a job ID")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                // The limit of the step ends it at the latest.
                while submit(world, &message).await?.job.is_none() {
                    tokio::time::sleep(BETWEEN_TRIES).await;
                }
                Ok(())
            }),
        Phrase::when("the client submits {message} {int} times at once")
            .submission()
            .alias("the client submits {message} {int} times concurrently")
            .doc("So many submissions under one key, at the same moment.")
            .example("When the client submits M1 20 times at once")
            .run(async |world: &mut ScenarioWorld, message: MessageName, times: usize| {
                world.check_declared([&message])?;
                let answers = world.running().await?.submit_at_once(&message, times).await;
                world.keep_answers(answers.map_err(StepError::broken)?);
                Ok(())
            }),
        Phrase::when("the client submits {message} with its JSON fields reordered")
            .submission()
            .doc("The same JSON under the same key, its members in the opposite order and with other white space.")
            .example("When the client submits M1 with its JSON fields reordered")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                post(world, Posting { reversed: true, ..Posting::of(&message) }).await
            }),
        Phrase::when("the client submits {message} with the idempotency key of {message}")
            .submission()
            .doc("The content of one message under the key of another.")
            .example("When the client submits M2 with the idempotency key of M1")
            .run(async |world: &mut ScenarioWorld, message: MessageName, key: MessageName| {
                post(world, Posting { key, ..Posting::of(&message) }).await
            }),
    ]
}

pub(super) fn answers() -> Vec<Step> {
    vec![
        Phrase::then("every response has the same job ID")
            .doc("The client's last question was answered, and every answer that named a job named the same one: also the job that it was told before.")
            .example("Then every response has the same job ID")
            .run(async |world: &mut ScenarioWorld| {
                let answers = world.client_answers()?.iter();
                let mut jobs: Vec<&String> = answers.filter_map(|answer| answer.job.as_ref()).collect();
                jobs.dedup();
                demand(!jobs.is_empty(), || "no answer named a job".to_owned())?;
                demand(jobs.len() == 1, || format!("the answers named several jobs: {jobs:?}"))
            }),
        Phrase::then("the response has the job ID of {message}")
            .doc("The client's last answer named the job that this message already was.")
            .example("Then the response has the job ID of M1")
            .run(async |world: &mut ScenarioWorld, message: MessageName| {
                let told = world.client_answers()?.last().and_then(|answer| answer.job.clone());
                let known = world.running().await?.job_of(&message);
                demand(told.is_some() && told == known, || format!("the client was told {told:?}; {message} is {known:?}"))
            }),
        Phrase::then("the response status is {int}")
            .doc("Every answer to the client's last question had this status code.")
            .example("Then the response status is 422")
            .run(async |world: &mut ScenarioWorld, expected: i64| {
                world.client_answers()?.iter().try_for_each(|answer| {
                    let fits = answer.status.map(i64::from) == Some(expected);
                    demand(fits, || format!("expected {expected}; the answer was {}", answer.said))
                })
            }),
        Phrase::then("no response was a server error")
            .doc("The system answered no request of the client with a status code of 500 or above, be it a submission or a question, in the whole scenario so far; and each submission of the client's last step was answered. If the client asked nothing, the scenario is unproven.")
            .example("Then no response was a server error")
            .run(async |world: &mut ScenarioWorld| {
                for answer in world.client_answers().unwrap_or_default() {
                    let fits = answer.status.is_some_and(|status| status < 500);
                    demand(fits, || format!("an answer was {}", answer.said))?;
                }
                let Some(errors) = world.running().await?.history().read(server_errors) else {
                    return Err(StepError::unproven("the client asked nothing, so no answer was a server error"));
                };
                demand(errors.is_empty(), || format!("the response status is {}", errors.join(", ")))
            }),
    ]
}

/// The client's requests that the system answered with a server error; none: there was no
/// request.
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
