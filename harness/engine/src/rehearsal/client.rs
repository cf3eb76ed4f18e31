//! The client that submits messages to the system. Its requests also go through a proxy.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::{StreamExt as _, future};
use rehearsal_checker::history::Event;
use rehearsal_core::ids::{MessageName, RoleName};
use rehearsal_manifest::lookup::lookup_body;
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

/// How long the client waits for a reply that a fault may be blocking.
const PATIENCE: Duration = Duration::from_secs(10);

/// The outcome of a submission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Submission {
    /// The system returned a job ID.
    Accepted { job: String },
    /// The system rejected the submission or did not reply.
    Refused {
        /// The reply, or the transport error.
        reason: String,
        /// The HTTP status, if there was a reply.
        status: Option<u16>,
    },
}

/// The parts of one submission request.
#[derive(Clone, Debug)]
pub struct Posting {
    /// The message that provides the content.
    pub content: MessageName,
    /// The message that provides the idempotency key.
    pub key: MessageName,
    /// Whether to reverse the order of the JSON keys.
    pub reversed: bool,
}

impl Posting {
    /// Returns the normal request for a message.
    pub fn of(message: &MessageName) -> Self {
        Self {
            content: message.clone(),
            key: message.clone(),
            reversed: false,
        }
    }
}

/// The response to a submission request.
#[derive(Clone, Debug)]
pub struct ClientAnswer {
    /// The HTTP status, if there was a reply.
    pub status: Option<u16>,
    /// The job ID, if the reply contained one.
    pub job: Option<String>,
    /// The status and body, or the reason why there was no reply.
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
    /// The scenario's override for the reply timeout.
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
        // Wait for submissions that have started, because their replies contain the job IDs.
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

    /// Returns the default reply timeout, which is most of the step timeout. A slow reply is not a
    /// violation, and every reply is slow on a busy machine.
    fn longest_wait(&self) -> Duration {
        self.manifest.limits.step.mul_f64(0.75).max(PATIENCE)
    }

    /// Completes after [`PATIENCE`] if a fault may be blocking the reply. Otherwise never
    /// completes.
    async fn kept_waiting(&self, message: &MessageName) {
        tokio::time::sleep(PATIENCE).await;
        if self.observer.refusal(message, None) == Refusal::System
            && self.observer.own_doings().is_empty()
        {
            future::pending::<()>().await;
        }
    }

    /// Returns the value of a placeholder in a submission.
    fn value(&self, posting: &Posting, name: &str) -> Option<String> {
        match name {
            "message.name" => Some(posting.content.as_str().to_owned()),
            "message.key" => Some(key_of(&posting.key)),
            "message.uuid" => Some(uuid_of(&posting.key)),
            "message.kind" => self.contents.kind(&posting.content),
            _ => self.dependencies.settings().get(name).cloned(),
        }
    }

    /// Submits a message by sending it straight to a queue. The job ID is the message's key, or its
    /// UUID if the body contains only the UUID.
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
            said: format!("sent {message_id} to {}", put.queue),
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

    /// Sends a GET request to a process and returns one value from the JSON reply.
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
            Ok(body) if status.is_success() => Ok(Ok(lookup_body(&body, json))),
            Ok(body) => Ok(Err(format!("GET {path}: {status}: {body}"))),
            Err(error) => Ok(Err(format!("GET {path}: {status}: {}", innermost(&error)))),
        }
    }
}

/// Serializes JSON with the keys of every object in reverse order.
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

/// Returns the shared HTTP client. It opens one connection per request, so that a fault on one call
/// cannot affect another.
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
            format!("{status}, but the reply has no job ID at the selector in `messages.submit.job`: {said}")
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
