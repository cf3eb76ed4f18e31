//! The client that submits messages to the system. Like the system's own calls, the client's
//! requests go through a proxy.
//!
//! The manifest chooses how a message is submitted: as an HTTP request, straight to a queue, with a
//! command, or from a saved sample. The client also runs `messages.setup`, lists the job types, and
//! reads values from a process over HTTP.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::{StreamExt as _, future};
use rehearsal_checker::history::Event;
use rehearsal_core::ids::{DependencyName, MessageName, RoleName};
use rehearsal_core::text::root_cause;
use rehearsal_core::url::encode;
use rehearsal_manifest::lookup::lookup_body;
use rehearsal_manifest::protocol::kafka::KEY_ATTRIBUTE;
use rehearsal_manifest::sample::{self, Sample};
use rehearsal_manifest::{
    Command, JobList, Lookup, Manifest, PathStep, Selector, Submit, SubmitCommand, SubmitToQueue,
    Template, UnknownPlaceholder, Version, render_json,
};
use rehearsal_proxy::call::Attribute;
use rehearsal_proxy::http::job_in_reply;
use reqwest::Method;
use reqwest::redirect::Policy;
use serde_json::Value;

use super::commands::Commands;
use super::coordinator::Coordinator;
use super::dependencies::Dependencies;
use super::error::RehearsalError;
use super::messages::{Contents, key_of, slug_of, uuid_of};
use super::observer::Observer;
use super::plan::Plan;
use super::process_error::ProcessError;
use super::processes::Processes;
use super::registry::JobRegistry;
use super::resources::Resources;
use rehearsal_core::evidence::RejectionCause;

/// How long the client waits for a reply that a fault may be blocking.
const FAULT_REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of lines that the error of a failed login shows.
const MAX_LOGIN_LINES: usize = 10;

/// The outcome of a submission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Submission {
    /// The system returned a job ID.
    Accepted { job: String },
    /// The system rejected the submission or did not reply.
    Rejected {
        /// The reply, or the transport error.
        reason: String,
        /// The HTTP status, if there was a reply.
        status: Option<u16>,
    },
}

/// The parts of one submission request.
#[derive(Clone, Debug)]
pub struct SubmissionRequest {
    /// The message whose content is submitted.
    pub content: MessageName,
    /// The message whose idempotency key is sent. It differs from `content` if a scenario reuses a
    /// key for other content.
    pub key: MessageName,
    /// Whether to reverse the order of the JSON keys.
    pub reversed: bool,
}

impl SubmissionRequest {
    /// Returns the request that submits `message` with its own content and idempotency key.
    pub fn for_message(message: &MessageName) -> Self {
        Self {
            content: message.clone(),
            key: message.clone(),
            reversed: false,
        }
    }
}

/// The response to a submission request.
#[derive(Clone, Debug)]
pub struct ClientResponse {
    /// The HTTP status, if there was a reply.
    pub status: Option<u16>,
    /// The job ID, if the reply contained one.
    pub job: Option<String>,
    /// The status and body, or the reason why there was no reply.
    pub description: String,
}

impl ClientResponse {
    fn no_reply(description: String) -> Self {
        Self {
            status: None,
            job: None,
            description,
        }
    }
}

/// Submits messages and reads their state.
pub struct Client {
    manifest: Arc<Manifest>,
    coordinator: Coordinator,
    contents: Arc<Contents>,
    dependencies: Arc<Dependencies>,
    processes: Processes,
    observer: Arc<Observer>,
    commands: Commands,
    /// The reply timeout that the scenario has set, if any. It replaces the default timeout.
    timeout: Option<Duration>,
    /// The placeholders that `messages.setup` has set, or the headers that a login has printed, once it has run.
    setup: tokio::sync::OnceCell<BTreeMap<String, String>>,
    /// The bodies that replace those of `submit`.
    bodies: BTreeMap<MessageName, Value>,
    has_sample: bool,
    /// The command that logs the sample's user in, for the old and the new version.
    logins: [Option<Command>; 2],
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
            commands: Commands::new(resources),
            timeout: plan.client_timeout(),
            setup: tokio::sync::OnceCell::new(),
            bodies: plan.bodies().clone(),
            has_sample: plan.sample(&resources.manifest).is_some(),
            logins: Version::BOTH.map(|version| {
                let sample = plan.sample(&resources.manifest)?;
                login_command(resources.manifest.of(version), &sample.head)
            }),
        }
    }

    /// Takes over from the client of an `earlier` test on the same processes. If the saved state `is_set_up`,
    /// that includes the result of `messages.setup`.
    pub(super) fn continue_after(&self, earlier: &Self, is_set_up: bool) {
        self.commands.continue_after(&earlier.commands);
        if let Some(values) = earlier.setup.get().filter(|_| is_set_up) {
            // This fails only if the setup has run already.
            let _ = self.setup.set(values.clone());
        }
    }

    pub(super) fn commands(&self) -> &Commands {
        &self.commands
    }

    fn login(&self) -> Option<&Command> {
        self.logins[self.commands.version() as usize].as_ref()
    }

    /// Returns the manifest of the version whose requests and commands the client uses.
    fn own_manifest(&self) -> &Manifest {
        self.manifest.of(self.commands.version())
    }

    /// Returns the command that must run before the first submission.
    pub fn setup_command(&self) -> Option<&Command> {
        // A sample has all the state that it needs.
        let declared = self.own_manifest().messages.setup.as_ref();
        self.login().or(declared.filter(|_| !self.has_sample))
    }

    /// Runs `messages.setup` or a sample's login, unless it has already run or there is none.
    ///
    /// # Errors
    /// Fails if the command does not exit with code 0.
    pub async fn set_up(&self) -> Result<(), RehearsalError> {
        let Some(command) = self.setup_command() else {
            return Ok(());
        };
        let run = || async {
            // Such a command usually loads the whole application before it does anything.
            let processes = self.own_manifest().processes.values();
            let start = processes.map(|process| process.ready_within).max();
            let timeout = self.default_timeout() + start.unwrap_or_default();
            let result = self.commands.run(command, Vec::new(), timeout).await?;
            let ending = if result.is_timed_out {
                let timeout = rehearsal_core::duration::describe(timeout);
                format!("did not finish within {timeout}; increase `limits.step`")
            } else {
                result.outcome.to_string()
            };
            let output = String::from_utf8_lossy(&result.output);
            match (result.outcome.is_success(), self.login().is_some()) {
                (true, true) => return Ok(login_headers(&output)),
                (true, false) => return Ok(setup_values(&output)),
                // Its command line has a whole script.
                (false, true) => {
                    let lines: Vec<_> = result.stderr.trim().lines().collect();
                    let error = lines[lines.len().saturating_sub(MAX_LOGIN_LINES)..].join("\n");
                    return Err(RehearsalError::Login(format!("{ending}\n{error}")));
                }
                (false, false) => {}
            }
            Err(RehearsalError::Setup {
                reason: format!("`{}` {ending}\n{}", result.command, result.stderr.trim()),
            })
        };
        self.setup.get_or_try_init(run).await.map(|_| ())
    }

    /// Submits a message once.
    ///
    /// # Errors
    /// Fails if the process that accepts submissions is not running.
    pub async fn submit(&self, message: &MessageName) -> Result<Submission, RehearsalError> {
        self.set_up().await?;
        // A job can make calls before its ID is returned. The coordinator needs to know by then
        // which submissions are open.
        self.coordinator.messages().record_submitting(message);
        let submission = self.try_submit(message).await;
        match &submission {
            Ok(Submission::Accepted { job }) => {
                self.contents.record_job(message, job);
                self.coordinator.messages().record_accepted(message, job);
            }
            Ok(Submission::Rejected { reason, .. }) => {
                self.coordinator.messages().record_rejected(message, reason);
            }
            Err(error) => self
                .coordinator
                .messages()
                .record_rejected(message, &error.to_string()),
        }
        submission
    }

    /// Submits messages concurrently. Once the system rejects a message, no more submissions are
    /// started. Returns the first rejected message and its outcome, if any.
    ///
    /// # Errors
    /// Fails if the process that accepts submissions is not running.
    pub async fn submit_all(
        &self,
        messages: &[MessageName],
        concurrency: usize,
    ) -> Result<Option<(MessageName, Submission)>, RehearsalError> {
        let keep_going = AtomicBool::new(true);
        let should_start =
            || keep_going.load(Ordering::Relaxed) && self.observer.unexpected_stop().is_none();
        // Let the submissions that have already started finish, because their replies contain the
        // job IDs.
        let outcomes = futures::stream::iter(messages)
            .take_while(|_| future::ready(should_start()))
            .map(|message| async move { (message, self.submit(message).await) })
            .buffer_unordered(concurrency.max(1));
        let mut first_failure = Ok(None);
        let mut outcomes = std::pin::pin!(outcomes);
        while let Some((message, outcome)) = outcomes.next().await {
            let failure = match outcome {
                Ok(Submission::Accepted { .. }) => continue,
                Ok(failure) => Ok(Some((message.clone(), failure))),
                Err(error) => Err(error),
            };
            keep_going.store(false, Ordering::Relaxed);
            if matches!(first_failure, Ok(None)) {
                first_failure = failure;
            }
        }
        first_failure
    }

    /// Returns whether messages must be submitted one at a time, because there is a FIFO queue or a
    /// fault that targets a submission.
    pub fn submits_in_order(&self) -> bool {
        let has_fifo = self
            .manifest
            .queues()
            .into_iter()
            .any(|(dependency, queue)| {
                self.manifest.dependencies[dependency]
                    .config
                    .is_ordered(queue)
            });
        has_fifo || self.coordinator.log().has_submission_fault()
    }

    async fn try_submit(&self, message: &MessageName) -> Result<Submission, RehearsalError> {
        let response = self.send(&SubmissionRequest::for_message(message)).await?;
        Ok(match response.job {
            Some(job) => Submission::Accepted { job },
            None => Submission::Rejected {
                reason: excerpt(&response.description),
                status: response.status,
            },
        })
    }

    /// Sends one submission request without recording it as accepted or rejected.
    ///
    /// # Errors
    /// Fails if the process that accepts submissions is not running.
    pub async fn post(
        &self,
        submission: &SubmissionRequest,
    ) -> Result<ClientResponse, RehearsalError> {
        self.coordinator.history().append(Event::Submitting {
            message: submission.content.clone(),
            probe: true,
        });
        self.send(submission).await
    }

    /// Submits once, in the way that the manifest chooses for this message. A rejection or a
    /// missing reply is not an error, but a response without a job ID.
    async fn send(&self, submission: &SubmissionRequest) -> Result<ClientResponse, RehearsalError> {
        self.set_up().await?;
        let kind = self.contents.kind(&submission.content);
        let submit = match self
            .manifest
            .submit_of(self.commands.version(), kind.as_deref())
        {
            Submit::Request(request) => request,
            Submit::Queue(put) => return self.send_to_queue(put, submission).await,
            Submit::Command(command) => return self.run_command(command, submission).await,
            Submit::Sample(sample) => return self.send_sample(&sample.head, submission).await,
            Submit::None => return Err(RehearsalError::NoSubmit),
        };
        let address = self.processes.client_address(&submit.role).await?;
        let lookup = |name: &str| self.placeholder_value(submission, name);
        let path = match submit.path.render(&lookup) {
            Ok(path) => path,
            Err(source) => return Err(placeholder_error(&submit.role, source)),
        };
        let body = match render_json(&submit.body, &lookup) {
            Ok(body) => body,
            Err(error) => return Ok(ClientResponse::no_reply(error.to_string())),
        };
        let (content_type, body) = match &submit.form {
            Some(fields) => {
                let form = encode_form(fields, &lookup, submission.reversed);
                let form = form.map_err(|source| placeholder_error(&submit.role, source))?;
                ("application/x-www-form-urlencoded", form)
            }
            None if submission.reversed => ("application/json", reversed(&body)),
            None => ("application/json", body.to_string()),
        };
        let method = Method::from_bytes(submit.method.as_bytes()).unwrap_or(Method::POST);
        let mut request = http_client()
            .request(method, format!("http://{address}{path}"))
            .header("content-type", content_type);
        // `default_job` searches this text to see whether the message's key or its UUID was sent.
        let mut sent_text = format!("{path} {body}");
        for (name, value) in &submit.headers {
            match value.render(&lookup) {
                Ok(value) => {
                    sent_text += &value;
                    request = request.header(name, value);
                }
                Err(source) => return Err(placeholder_error(&submit.role, source)),
            }
        }
        let sent = self.send_request(request.body(body), submission).await;
        Ok(match sent {
            Ok(response) => {
                let default_job = default_job(&submission.key, &sent_text);
                parse_response(submit.job.as_ref(), default_job, path, response).await
            }
            Err(reason) => ClientResponse::no_reply(reason),
        })
    }

    async fn send_request(
        &self,
        request: reqwest::RequestBuilder,
        submission: &SubmissionRequest,
    ) -> Result<reqwest::Response, String> {
        let request = request.timeout(self.timeout.unwrap_or_else(|| self.default_timeout()));
        tokio::select! {
            sent = request.send() => sent.map_err(|error| root_cause(&error)),
            () = self.fault_timeout(&submission.content), if self.timeout.is_none() => {
                Err("operation timed out".to_owned())
            }
        }
    }

    async fn send_sample(
        &self,
        sample: &Sample,
        submission: &SubmissionRequest,
    ) -> Result<ClientResponse, RehearsalError> {
        if let Some(message) = &sample.message {
            return self.enqueue_sample(message, submission).await;
        }
        let saved = sample
            .request
            .as_ref()
            .expect("a sample has a message or a request");
        let address = self.address_of(&saved.process.as_str().into()).await?;
        let method = Method::from_bytes(saved.method.as_bytes()).unwrap_or(Method::POST);
        let mut request = http_client().request(method, format!("http://{address}{}", saved.path));
        for (name, value) in with_login(&saved.headers, self.setup.get()) {
            request = request.header(name, value);
        }
        Ok(
            match self
                .send_request(request.body(saved.body.0.clone()), submission)
                .await
            {
                Ok(response) => {
                    parse_response(None, key_of(&submission.key), String::new(), response).await
                }
                Err(reason) => ClientResponse::no_reply(reason),
            },
        )
    }

    /// Stores the hashes that were saved with a sample's message, and then enqueues the message.
    /// The sample's ID placeholder becomes the UUID of this submission.
    async fn enqueue_sample(
        &self,
        message: &sample::Message,
        submission: &SubmissionRequest,
    ) -> Result<ClientResponse, RehearsalError> {
        let (dependency, queue) = message
            .queue
            .split_once('/')
            .expect("the manifest has this queue");
        let dependency = dependency.into();
        let with_id = |text: &str| text.replace(sample::ID, &uuid_of(&submission.key));
        for (key, fields) in &message.hashes {
            for (field, sample::Content(value)) in fields {
                let value = str::from_utf8(value)
                    .map_or_else(|_| value.clone(), |text| with_id(text).into_bytes());
                self.dependencies
                    .set_field(&dependency, queue, &with_id(key), &with_id(field), &value)
                    .await?;
            }
        }
        self.enqueue(
            &dependency,
            queue,
            &with_id(&message.body),
            None,
            submission,
        )
        .await
    }

    /// Returns the address at which a client reaches the process `role`, through a proxy.
    ///
    /// # Errors
    /// Fails if the process is not running.
    pub async fn address_of(
        &self,
        role: &RoleName,
    ) -> Result<std::net::SocketAddr, RehearsalError> {
        Ok(self.processes.client_address(role).await?)
    }

    /// Returns the job types, as far as they are known. Call this after the workers have connected.
    ///
    /// # Errors
    /// Fails if the command in `explore.jobs` does not exit with code 0.
    pub async fn registered_jobs(&self) -> Result<JobRegistry, RehearsalError> {
        let listed = self.dependencies.redirects.listed_jobs();
        let mut registry = JobRegistry::parse(&listed.unwrap_or_default());
        let lines = match &self.own_manifest().explore.jobs {
            None => return Ok(registry),
            Some(JobList::Names(names)) => names.join("\n"),
            Some(JobList::Command(command)) => {
                let result = self
                    .commands
                    .run(command, Vec::new(), self.default_timeout())
                    .await?;
                if !result.outcome.is_success() {
                    return Err(RehearsalError::JobList(format!(
                        "`{}` {}\n{}",
                        result.command,
                        result.outcome,
                        result.stderr.trim()
                    )));
                }
                String::from_utf8_lossy(&result.output).into_owned()
            }
        };
        registry.names = JobRegistry::parse(&lines).names;
        Ok(registry)
    }

    /// Returns the default reply timeout, which is 75% of `limits.step` but at least
    /// [`FAULT_REPLY_TIMEOUT`]. The timeout is long because replies are slow on a busy machine, and
    /// a slow reply does not break any rule.
    fn default_timeout(&self) -> Duration {
        self.manifest
            .limits
            .step
            .mul_f64(0.75)
            .max(FAULT_REPLY_TIMEOUT)
    }

    /// Completes after [`FAULT_REPLY_TIMEOUT`] if a fault may be blocking the reply. Otherwise the
    /// future never completes.
    async fn fault_timeout(&self, message: &MessageName) {
        tokio::time::sleep(FAULT_REPLY_TIMEOUT).await;
        if self.observer.rejection_cause(message, None) == RejectionCause::System
            && self.observer.active_faults().is_empty()
        {
            future::pending::<()>().await;
        }
    }

    /// Returns the value of a placeholder in a submission.
    fn placeholder_value(&self, submission: &SubmissionRequest, name: &str) -> Option<String> {
        match name {
            "message.name" => Some(submission.content.as_str().to_owned()),
            "message.key" => Some(key_of(&submission.key)),
            "message.uuid" => Some(uuid_of(&submission.key)),
            "message.slug" => Some(slug_of(&submission.key)),
            "message.kind" => self.contents.kind(&submission.content),
            _ if name.starts_with("setup.") => self.setup.get()?.get(name).cloned(),
            _ => self.dependencies.settings().get(name).cloned(),
        }
    }

    /// Submits a message by running the manifest's command.
    async fn run_command(
        &self,
        submit: &SubmitCommand,
        submission: &SubmissionRequest,
    ) -> Result<ClientResponse, RehearsalError> {
        let names = submit.command.placeholders();
        let names = names.filter(|name| name.starts_with("message.") || name.starts_with("setup."));
        let values: Vec<(&str, String)> = names
            .filter_map(|name| Some((name, self.placeholder_value(submission, name)?)))
            .collect();
        let submitted: String = values.iter().map(|(_, value)| value.as_str()).collect();
        let timeout = self.timeout.unwrap_or_else(|| self.default_timeout());
        let started = std::time::Instant::now();
        let result = self.commands.run(&submit.command, values, timeout).await?;
        let stdout = String::from_utf8_lossy(&result.output).trim().to_owned();
        let output = format!("{stdout}\n{}", result.stderr);
        let describe = |outcome: &str| {
            let text = format!("`{}` {outcome}\n{}", result.command, output.trim());
            text.trim_end().to_owned()
        };
        if !result.outcome.is_success() {
            let outcome = if started.elapsed() >= timeout {
                format!("timed out after {timeout:?} (see `limits.step`)")
            } else {
                result.outcome.to_string()
            };
            return Ok(ClientResponse::no_reply(describe(&outcome)));
        }
        let job = match &submit.job {
            None => Some(default_job(&submission.key, &submitted)),
            Some(selector) => {
                job_in_reply(selector, String::new(), Vec::new().into(), stdout.into())
            }
        };
        let job = job.filter(|job| !job.is_empty());
        Ok(ClientResponse {
            // Steps and retries treat exit code 0 like a successful response.
            status: Some(200),
            description: describe(match job {
                Some(_) => "succeeded",
                None => "printed no job ID at the selector in `messages.submit.job`",
            }),
            job,
        })
    }

    /// Submits a message by sending it straight to a queue.
    async fn send_to_queue(
        &self,
        put: &SubmitToQueue,
        submission: &SubmissionRequest,
    ) -> Result<ClientResponse, RehearsalError> {
        let body = self.bodies.get(&submission.content).unwrap_or(&put.body);
        let body = match render_json(body, &|name: &str| self.placeholder_value(submission, name)) {
            Ok(body) if submission.reversed => reversed(&body),
            Ok(body) => body.to_string(),
            Err(error) => return Ok(ClientResponse::no_reply(error.to_string())),
        };
        let key = put
            .key
            .as_ref()
            .map(|key| key.render(&|name: &str| self.placeholder_value(submission, name)));
        let key = match key.transpose() {
            Ok(key) => key,
            Err(error) => return Ok(ClientResponse::no_reply(error.to_string())),
        };
        self.enqueue(&put.dependency, &put.queue, &body, key, submission)
            .await
    }

    async fn enqueue(
        &self,
        dependency: &DependencyName,
        queue: &str,
        body: &str,
        key: Option<String>,
        submission: &SubmissionRequest,
    ) -> Result<ClientResponse, RehearsalError> {
        let key = key.map(|key| {
            vec![Attribute {
                name: KEY_ATTRIBUTE.to_owned(),
                value: key.into(),
                data_type: None,
            }]
        });
        let message_id = self
            .dependencies
            .put(dependency, queue, body, key.as_deref())
            .await?;
        let queue_messages =
            self.dependencies
                .created_queue_messages(dependency, queue, &message_id);
        self.coordinator
            .messages()
            .record_put(&submission.content, &queue_messages);
        Ok(ClientResponse {
            status: None,
            job: Some(default_job(&submission.key, body)),
            description: format!("sent {message_id} to {queue}"),
        })
    }

    /// Submits a message several times concurrently, with the same idempotency key.
    ///
    /// # Errors
    /// Fails if the process that accepts submissions is not running.
    pub async fn submit_concurrently(
        &self,
        message: &MessageName,
        times: usize,
    ) -> Result<Vec<ClientResponse>, RehearsalError> {
        self.coordinator.messages().record_submitting(message);
        let submission = SubmissionRequest::for_message(message);
        let posts = (0..times).map(|_| self.send(&submission));
        let responses: Vec<ClientResponse> = futures::future::try_join_all(posts).await?;
        for response in &responses {
            match &response.job {
                Some(job) => {
                    self.contents.record_job(message, job);
                    self.coordinator.messages().record_accepted(message, job);
                }
                None => self
                    .coordinator
                    .messages()
                    .record_rejected(message, &response.description),
            }
        }
        Ok(responses)
    }

    /// Sends a GET request to a process and returns one value from the JSON reply.
    /// The outer error means that the process has no address. The inner one describes a failed
    /// request or an unusable reply.
    pub(super) async fn get_json(
        &self,
        role: &RoleName,
        path: &str,
        json: &[PathStep],
    ) -> Result<Result<Option<String>, String>, RehearsalError> {
        let address = self.processes.client_address(role).await?;
        let response = match http_client()
            .get(format!("http://{address}{path}"))
            .timeout(self.default_timeout())
            .send()
            .await
        {
            Ok(response) => response,
            Err(error) => return Ok(Err(root_cause(&error))),
        };
        let status = response.status();
        match response.json::<Value>().await {
            Ok(body) if status.is_success() => Ok(Ok(lookup_body(&body, json))),
            Ok(body) => Ok(Err(format!("GET {path}: {status}: {body}"))),
            Err(error) => Ok(Err(format!("GET {path}: {status}: {}", root_cause(&error)))),
        }
    }
}

/// Returns the job ID of a message for which the system returns none. This is the message's key, or
/// its UUID if the submitted text contains only the UUID.
fn default_job(message: &MessageName, submitted: &str) -> String {
    let key = key_of(message);
    let uuid = uuid_of(message);
    let is_uuid = submitted.contains(&uuid) && !submitted.contains(&key);
    if is_uuid { uuid } else { key }
}

/// Returns the placeholder and the value of each line `NAME=VALUE` in the output of `setup`.
fn setup_values(output: &str) -> BTreeMap<String, String> {
    let pairs = output.lines().filter_map(|line| line.split_once('='));
    pairs
        .map(|(name, value)| (format!("setup.{}", name.trim()), value.trim().to_owned()))
        .collect()
}

/// Returns the login of `sample` as a command with the variables and the image of its process.
fn login_command(manifest: &Manifest, sample: &Sample) -> Option<Command> {
    let request = sample
        .request
        .as_ref()
        .filter(|request| !request.login.is_empty())?;
    let process = manifest
        .processes
        .get(&RoleName::new(request.process.as_str()))?;
    let mut command = Command {
        words: request.login.iter().map(Template::literal).collect(),
        image: process.container.settings.image.clone(),
        ..process.command.clone()
    };
    // A command does not listen.
    let is_own_port = |name: &str| matches!(name, "port" | "listen");
    let variables = &mut command.environment;
    variables.retain(|_, value| !value.placeholders().any(is_own_port));
    Some(command)
}

/// Returns the lines `NAME: VALUE` of `output`. An application may log to its standard output too, so only
/// those after the last empty line count.
fn login_headers(output: &str) -> BTreeMap<String, String> {
    let lines = output
        .trim_end()
        .lines()
        .rev()
        .take_while(|line| !line.is_empty());
    let pairs = lines.filter_map(|line| line.split_once(": "));
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    pairs
        .filter(|(name, _)| is_name(name))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect()
}

/// Adds the headers of a `login` to the `saved` ones. It replaces them, apart from the cookies.
fn with_login(
    saved: &BTreeMap<String, String>,
    login: Option<&BTreeMap<String, String>>,
) -> BTreeMap<String, String> {
    let saved = saved
        .iter()
        .map(|(name, value)| (name.to_lowercase(), value.clone()));
    let mut headers: BTreeMap<_, _> = saved.collect();
    for (name, value) in login.into_iter().flatten() {
        let value = match headers.get(name).filter(|_| name == "cookie") {
            Some(cookies) => format!("{cookies}; {value}"),
            None => value.clone(),
        };
        headers.insert(name.clone(), value);
    }
    headers
}

fn encode_form(
    fields: &[(String, Template)],
    lookup: &Lookup<'_>,
    is_reversed: bool,
) -> Result<String, UnknownPlaceholder> {
    let mut pairs = Vec::new();
    for (name, value) in fields {
        pairs.push(format!(
            "{}={}",
            encode(name),
            encode(&value.render(lookup)?)
        ));
    }
    if is_reversed {
        pairs.reverse();
    }
    Ok(pairs.join("&"))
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

fn placeholder_error(role: &RoleName, source: UnknownPlaceholder) -> RehearsalError {
    let role = role.clone();
    ProcessError::Placeholder { role, source }.into()
}

/// Returns the shared HTTP client. The client opens a new connection for each request, so that a
/// fault in one request cannot affect another request.
pub(super) fn http_client() -> &'static reqwest::Client {
    static CLIENT: LazyLock<reqwest::Client> = LazyLock::new(|| {
        rehearsal_process::http_client()
            .redirect(Policy::none())
            .pool_max_idle_per_host(0)
            .timeout(FAULT_REPLY_TIMEOUT)
            .build()
            .expect("a client without TLS always builds")
    });
    &CLIENT
}

/// Reads the job ID from a successful reply with `selector`. Without a selector, a success or a
/// redirect accepts the message under the ID `default_job`.
async fn parse_response(
    selector: Option<&Selector>,
    default_job: String,
    path: String,
    response: reqwest::Response,
) -> ClientResponse {
    let status = response.status();
    let headers: Vec<(String, String)> = response
        .headers()
        .iter()
        .filter_map(|(name, value)| {
            Some((name.as_str().to_owned(), value.to_str().ok()?.to_owned()))
        })
        .collect();
    let body = match response.bytes().await {
        Ok(body) => body,
        Err(error) => return ClientResponse::no_reply(root_cause(&error)),
    };
    let text = String::from_utf8_lossy(&body).into_owned();
    if status.is_success() && is_graphql_failure(&text) {
        return ClientResponse {
            // A client would retry this like any other failure of the server.
            status: Some(500),
            job: None,
            description: format!("{status}, but the GraphQL operation failed: {text}"),
        };
    }
    let job = match selector {
        Some(selector) if status.is_success() => job_in_reply(selector, path, headers.into(), body),
        None if status.is_success() || status.is_redirection() => Some(default_job),
        _ => None,
    };
    let text = match &job {
        None if status.is_success() => {
            format!(
                "{status}, but the reply has no job ID at the selector in `messages.submit.job`: {text}"
            )
        }
        _ => format!("{status}: {text}"),
    };
    ClientResponse {
        status: Some(status.as_u16()),
        job,
        description: text,
    }
}

/// Returns whether `body` has errors and no result. A GraphQL server sends those with status 200.
fn is_graphql_failure(body: &str) -> bool {
    let Ok(Value::Object(members)) = serde_json::from_str(body) else {
        return false;
    };
    // The specification allows no other members (section 7.1), which tells it from other APIs.
    let is_graphql = members
        .keys()
        .all(|key| ["data", "errors", "extensions"].contains(&key.as_str()));
    let has_error = members
        .get("errors")
        .is_some_and(|errors| errors[0]["message"].is_string());
    let has_result = match members.get("data") {
        None | Some(Value::Null) => false,
        Some(Value::Object(fields)) => !fields.values().all(Value::is_null),
        Some(_) => true,
    };
    is_graphql && has_error && !has_result
}

/// Shortens an HTML page, because the error page of a web framework can fill a terminal.
fn excerpt(reply: &str) -> String {
    const MAX_CHARS: usize = 400;
    let line = reply.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) if reply.contains("</") => format!("{}…", &line[..end]),
        _ => reply.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_adds_its_cookie_and_replaces_other_headers() {
        let login = login_headers("INFO: booted\n\nCookie: session=1\nAuthorization: Token new\n");
        let saved = [("Cookie", "csrf=0"), ("authorization", "Token old")];
        let saved = saved.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let headers = with_login(&saved.into(), Some(&login));
        assert_eq!(
            headers.values().collect::<Vec<_>>(),
            ["Token new", "csrf=0; session=1"]
        );
    }

    #[test]
    fn default_job_is_the_submitted_id() {
        let message = MessageName::from("M1");
        let key = key_of(&message);
        let uuid = uuid_of(&message);
        assert_eq!(default_job(&message, "/orders {}"), key);
        assert_eq!(default_job(&message, &format!("/orders/{uuid}")), uuid);
        assert_eq!(default_job(&message, &format!("{uuid} {key}")), key);
    }

    #[test]
    fn setup_sets_a_placeholder_for_each_assignment() {
        let values = setup_values("logged in\ntoken=YQ==\norder = 7\n");
        assert_eq!(
            [&values["setup.token"], &values["setup.order"]],
            ["YQ==", "7"]
        );
        assert_eq!(values.len(), 2);
    }

    #[test]
    fn reversed_json_is_equivalent() {
        let value = serde_json::json!({"a": {"b": 1, "c": [true, null]}, "d": "e"});
        let text = reversed(&value);
        assert_eq!(
            text,
            r#"{ "d" : "e" , "a" : { "c" : [ true , null ] , "b" : 1 } }"#
        );
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }

    #[test]
    fn only_a_long_page_is_shortened() {
        let page = "<p>é</p>\n".repeat(100);
        let trace = "line 1\n".repeat(100);
        assert_eq!(excerpt(&page).chars().count(), 401);
        assert_eq!(excerpt(&trace), trace);
    }

    #[test]
    fn graphql_errors_are_a_failure_only_without_a_result() {
        let fails = |rest: &str| {
            is_graphql_failure(&format!(r#"{{"errors": [{{"message": "no"}}]{rest}}}"#))
        };
        assert!(fails(""));
        assert!(fails(r#", "data": null"#));
        assert!(fails(r#", "data": {"order": null}"#));
        assert!(!fails(r#", "data": {"order": {"id": 7}}"#));
        assert!(!fails(r#", "id": 7"#));
        assert!(!is_graphql_failure(r#"{"errors": []}"#));
    }

    #[test]
    fn a_slug_has_only_lowercase_letters_and_digits() {
        assert_eq!(slug_of(&"Order-7".into()), "order7");
    }
}
