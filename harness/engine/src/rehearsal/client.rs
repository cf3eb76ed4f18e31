//! The harness as the client of the system. Its requests pass through a proxy like all others.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::{StreamExt as _, future};
use rehearsal_checker::history::Event;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_manifest::lookup as place;
use rehearsal_manifest::{
    Manifest, PathStep, Place, Submit, SubmitPut, UnknownPlaceholder, render_json,
};
use rehearsal_proxy::http::job_in_reply;
use reqwest::Method;
use reqwest::redirect::Policy;
use serde_json::Value;

use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::messages::{Contents, key_of, uuid_of};
use super::observer::{Observer, Refusal};
use super::plan::Plan;
use super::process_error::ProcessError;
use super::processes::Processes;
use super::resources::Resources;

/// How long the client waits for an answer that the scenario may be keeping from it.
const PATIENCE: Duration = Duration::from_secs(10);

/// How a submission ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Submission {
    /// The client knows the job's id.
    Accepted { job: String },
    /// The system refused, or did not answer.
    Refused {
        /// What it said.
        reason: String,
        /// The status code, if it answered.
        status: Option<u16>,
    },
}

/// What the client sends.
#[derive(Clone, Debug)]
pub struct Posting {
    /// The message whose content it carries.
    pub content: MessageName,
    /// The message whose key it carries.
    pub key: MessageName,
    /// The members of its JSON stand in the opposite order.
    pub reversed: bool,
}

impl Posting {
    /// A message, as it is submitted every time.
    pub fn of(message: &MessageName) -> Self {
        Self {
            content: message.clone(),
            key: message.clone(),
            reversed: false,
        }
    }
}

/// What the client was answered.
#[derive(Clone, Debug)]
pub struct ClientAnswer {
    /// The status code, if there was an answer at all.
    pub status: Option<u16>,
    /// The job's id, if it was told.
    pub job: Option<String>,
    /// The answer, or why there was none.
    pub said: String,
}

impl ClientAnswer {
    fn none(said: String) -> Self {
        Self {
            status: None,
            job: None,
            said,
        }
    }
}

/// Submits messages and reads their state.
pub(super) struct Client {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    contents: Arc<Contents>,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    observer: Arc<Observer>,
    /// How long the client waits for a reply.
    patience: Option<Duration>,
}

impl Client {
    pub(super) fn new(resources: &Resources, plan: &Plan, observer: Arc<Observer>) -> Self {
        Self {
            manifest: Arc::clone(&resources.manifest),
            coordinator: resources.coordinator.clone(),
            contents: Arc::clone(&resources.contents),
            dependencies: Arc::clone(&resources.dependencies),
            processes: resources.processes.clone(),
            observer,
            patience: plan.patience(),
        }
    }

    pub(super) async fn submit(&self, message: &MessageName) -> Result<Submission, RehearsalError> {
        self.coordinator.messages().submitting(message);
        let submission = self.try_submit(message).await;
        match &submission {
            Ok(Submission::Accepted { job }) => {
                self.contents.accepted(message, job);
                self.coordinator.messages().accepted(message, job);
            }
            Ok(Submission::Refused { reason, .. }) => {
                self.coordinator.messages().refused(message, reason);
            }
            Err(error) => self
                .coordinator
                .messages()
                .refused(message, &error.to_string()),
        }
        submission
    }

    pub(super) async fn submit_all(
        &self,
        messages: &[MessageName],
        at_a_time: usize,
    ) -> Result<Option<(MessageName, Submission)>, RehearsalError> {
        let goes_on = AtomicBool::new(true);
        let begins =
            || goes_on.load(Ordering::Relaxed) && self.observer.unexpected_stop().is_none();
        // Those that were begun are waited for: their answers tell what their ids mean.
        let outcomes = futures::stream::iter(messages)
            .take_while(|_| future::ready(begins()))
            .map(|message| async move { (message, self.submit(message).await) })
            .buffer_unordered(at_a_time.max(1));
        let mut first = Ok(None);
        let mut outcomes = std::pin::pin!(outcomes);
        while let Some((message, outcome)) = outcomes.next().await {
            let refused = match outcome {
                Ok(Submission::Accepted { .. }) => continue,
                Ok(refused) => Ok(Some((message.clone(), refused))),
                Err(error) => Err(error),
            };
            goes_on.store(false, Ordering::Relaxed);
            if matches!(first, Ok(None)) {
                first = refused;
            }
        }
        first
    }

    pub(super) fn submits_in_order(&self) -> bool {
        let mut dependencies = self.manifest.dependencies.values();
        let has_fifo = dependencies.any(|dependency| dependency.config.keeps_order());
        has_fifo || self.coordinator.log().waits_for_submissions()
    }

    async fn try_submit(&self, message: &MessageName) -> Result<Submission, RehearsalError> {
        let answer = self.send(&Posting::of(message)).await?;
        Ok(match answer.job {
            Some(job) => Submission::Accepted { job },
            None => Submission::Refused {
                reason: answer.said,
                status: answer.status,
            },
        })
    }

    pub(super) async fn post(&self, posting: &Posting) -> Result<ClientAnswer, RehearsalError> {
        self.coordinator.history().append(Event::Submitting {
            message: posting.content.clone(),
            probe: true,
        });
        self.send(posting).await
    }

    async fn send(&self, posting: &Posting) -> Result<ClientAnswer, RehearsalError> {
        let submit = match &self.manifest.messages.submit {
            Submit::Request(request) => request,
            Submit::Put(put) => return self.send_to_queue(put, posting).await,
        };
        let front = self.processes.front(&submit.role).await?;
        let lookup = |name: &str| self.value(posting, name);
        let path = match submit.path.render(&lookup) {
            Ok(path) => path,
            Err(source) => return Err(placeholder(&submit.role, source)),
        };
        let body = match render_json(&submit.body, &lookup) {
            Ok(body) => body,
            Err(error) => return Ok(ClientAnswer::none(error.to_string())),
        };
        let body = if posting.reversed {
            reversed(&body)
        } else {
            body.to_string()
        };
        let method = Method::from_bytes(submit.method.as_bytes()).unwrap_or(Method::POST);
        let mut request = http_client()
            .request(method, format!("http://{front}{path}"))
            .timeout(self.patience.unwrap_or_else(|| self.longest_wait()))
            .header("content-type", "application/json");
        for (name, value) in &submit.headers {
            match value.render(&lookup) {
                Ok(value) => request = request.header(name, value),
                Err(source) => return Err(placeholder(&submit.role, source)),
            }
        }
        let sent = tokio::select! {
            sent = request.body(body).send() => sent.map_err(|error| innermost(&error)),
            () = self.kept_waiting(&posting.content), if self.patience.is_none() => {
                Err("operation timed out".to_owned())
            }
        };
        Ok(match sent {
            Ok(answer) => understood(&submit.job, path, answer).await,
            Err(reason) => ClientAnswer::none(reason),
        })
    }

    /// A slow answer breaks no promise, and a busy machine makes every answer slow: an
    /// undisturbed system gets most of the time that a step may take.
    fn longest_wait(&self) -> Duration {
        self.manifest.limits.step.mul_f64(0.75).max(PATIENCE)
    }

    /// Resolves after [`PATIENCE`] if the scenario may be the reason that no answer came.
    async fn kept_waiting(&self, message: &MessageName) {
        tokio::time::sleep(PATIENCE).await;
        if self.observer.refusal(message, None) == Refusal::System
            && self.observer.own_doings().is_empty()
        {
            future::pending::<()>().await;
        }
    }

    /// The value of a placeholder in what a client sends.
    fn value(&self, posting: &Posting, name: &str) -> Option<String> {
        match name {
            "message.name" => Some(posting.content.as_str().to_owned()),
            "message.key" => Some(key_of(&posting.key)),
            "message.uuid" => Some(uuid_of(&posting.key)),
            "message.kind" => self.contents.kind(&posting.content),
            _ => self.dependencies.settings().get(name).cloned(),
        }
    }

    /// Puts a message on its queue: its job is its key, or its UUID where the body has only that.
    async fn send_to_queue(
        &self,
        put: &SubmitPut,
        posting: &Posting,
    ) -> Result<ClientAnswer, RehearsalError> {
        let body = match render_json(&put.body, &|name: &str| self.value(posting, name)) {
            Ok(body) if posting.reversed => reversed(&body),
            Ok(body) => body.to_string(),
            Err(error) => return Ok(ClientAnswer::none(error.to_string())),
        };
        let sent = self
            .dependencies
            .put(&put.dependency, &put.queue, &body, None);
        let message_id = sent.await?;
        let copies = self
            .dependencies
            .copies_put(&put.dependency, &put.queue, &message_id);
        self.coordinator.messages().put(&posting.content, &copies);
        let (key, uuid) = (key_of(&posting.key), uuid_of(&posting.key));
        let is_uuid = body.contains(&uuid) && !body.contains(&key);
        Ok(ClientAnswer {
            status: None,
            job: Some(if is_uuid { uuid } else { key }),
            said: format!("{message_id} is on {}", put.queue),
        })
    }

    pub(super) async fn submit_at_once(
        &self,
        message: &MessageName,
        times: usize,
    ) -> Result<Vec<ClientAnswer>, RehearsalError> {
        self.coordinator.messages().submitting(message);
        let posting = Posting::of(message);
        let posts = (0..times).map(|_| self.send(&posting));
        let answers: Vec<ClientAnswer> = futures::future::try_join_all(posts).await?;
        for answer in &answers {
            match &answer.job {
                Some(job) => {
                    self.contents.accepted(message, job);
                    self.coordinator.messages().accepted(message, job);
                }
                None => self.coordinator.messages().refused(message, &answer.said),
            }
        }
        Ok(answers)
    }

    /// Reads a member of the JSON that a process answers to a GET.
    pub(super) async fn ask(
        &self,
        role: &RoleName,
        path: &str,
        json: &[PathStep],
    ) -> Result<Result<Option<String>, String>, RehearsalError> {
        let front = self.processes.front(role).await?;
        let answer = match http_client()
            .get(format!("http://{front}{path}"))
            .timeout(self.longest_wait())
            .send()
            .await
        {
            Ok(answer) => answer,
            Err(error) => return Ok(Err(innermost(&error))),
        };
        let status = answer.status();
        match answer.json::<Value>().await {
            Ok(body) if status.is_success() => Ok(Ok(place::lookup_body(&body, json))),
            Ok(body) => Ok(Err(format!("GET {path}: {status}: {body}"))),
            Err(error) => Ok(Err(format!("GET {path}: {status}: {}", innermost(&error)))),
        }
    }
}

/// JSON whose members stand in the opposite order, at every depth.
fn reversed(value: &Value) -> String {
    match value {
        Value::Object(members) => {
            let members: Vec<String> = members
                .iter()
                .rev()
                .map(|(name, member)| {
                    format!("{} : {}", Value::String(name.clone()), reversed(member))
                })
                .collect();
            format!("{{ {} }}", members.join(" , "))
        }
        Value::Array(elements) => {
            let elements: Vec<String> = elements.iter().map(reversed).collect();
            format!("[ {} ]", elements.join(" , "))
        }
        scalar => scalar.to_string(),
    }
}

fn placeholder(role: &RoleName, source: UnknownPlaceholder) -> RehearsalError {
    let role = role.clone();
    ProcessError::Placeholder { role, source }.into()
}

/// One connection a request: what happens to one call concerns no other.
pub(super) fn http_client() -> &'static reqwest::Client {
    static CLIENT: LazyLock<reqwest::Client> = LazyLock::new(|| {
        reqwest::Client::builder()
            .no_proxy()
            .redirect(Policy::none())
            .pool_max_idle_per_host(0)
            .timeout(PATIENCE)
            .build()
            .expect("a client without TLS always builds")
    });
    &CLIENT
}

pub(super) fn innermost(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

async fn understood(job: &Place, path: String, answer: reqwest::Response) -> ClientAnswer {
    let status = answer.status();
    let headers: Vec<(String, String)> = answer
        .headers()
        .iter()
        .filter_map(|(name, value)| {
            Some((name.as_str().to_owned(), value.to_str().ok()?.to_owned()))
        })
        .collect();
    let body = match answer.bytes().await {
        Ok(body) => body,
        Err(error) => return ClientAnswer::none(innermost(&error)),
    };
    let said = String::from_utf8_lossy(&body).into_owned();
    let job = status
        .is_success()
        .then(|| job_in_reply(job, path, headers.into(), body))
        .flatten();
    let said = match &job {
        None if status.is_success() => {
            format!("{status} without a job id where `messages.submit.job` says: {said}")
        }
        _ => format!("{status}: {said}"),
    };
    ClientAnswer {
        status: Some(status.as_u16()),
        job,
        said,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_opposite_order_means_the_same() {
        let value = serde_json::json!({"a": {"b": 1, "c": [true, null]}, "d": "e"});
        let text = reversed(&value);
        assert_eq!(
            text,
            r#"{ "d" : "e" , "a" : { "c" : [ true , null ] , "b" : 1 } }"#
        );
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }
}
