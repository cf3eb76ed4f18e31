//! Serves a deployment to a person or an end-to-end suite, and saves each request that leads to a job.
//!
//! Requests that can write take turns, so that the state before each is known and its jobs are its own.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use rehearsal_core::ids::RoleName;
use rehearsal_engine::rehearsal::{Environment, Plan, Rehearsal, RehearsalInfo};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::sample::{Content, Request, Sample};
use rehearsal_run::Interrupt;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use crate::error::HarvestError;
use crate::store::Store;

/// The headers that describe one connection, and not the message.
const FRAMING: [&str; 5] = [
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "transfer-encoding",
];
/// The silence after which the work of a request counts as done. Each request that writes waits this long
/// for the one before it.
const QUIET: Duration = Duration::from_millis(200);
/// A system that never falls silent delays a request by this many times [`QUIET`].
const MAX_WAITS: usize = 10;

/// A step of a recording.
pub enum Recorded<'a> {
    /// The process can now be reached at this address.
    Listening(&'a RoleName, SocketAddr),
    /// The sample with this name was saved.
    Saved(&'a str),
}

/// A request that waits for its turn.
type Turn = (Parts, Bytes, oneshot::Sender<Response>);

/// Returns the process that gets an application's requests.
pub(crate) fn entry_point(manifest: &Manifest) -> Option<&RoleName> {
    let servers = manifest
        .processes
        .iter()
        .filter(|(_, process)| process.listens);
    // A worker may listen only for health checks.
    let likeliest = servers.min_by_key(|(_, process)| process.consumes.len());
    manifest
        .messages
        .submit
        .role()
        .or(likeliest.map(|(role, _)| role))
}

/// Where to record requests.
pub struct RecordingOptions<'a> {
    pub info: &'a RehearsalInfo,
    /// The directory for the logs of the deployment.
    pub directory: PathBuf,
    /// The port to listen on. With 0, any free one is used.
    pub port: u16,
}

/// Starts a deployment, and records until the `interrupt`.
///
/// # Errors
/// If the deployment does not start, or its state cannot be read.
pub async fn record_requests(
    environment: &Arc<Environment>,
    options: RecordingOptions<'_>,
    store: &mut Store,
    interrupt: &Interrupt,
    report: &mut dyn FnMut(Recorded<'_>),
) -> Result<(), HarvestError> {
    let RecordingOptions {
        info,
        directory,
        port,
    } = options;
    let role = entry_point(environment.manifest()).ok_or(HarvestError::NoServer)?;
    let cannot_listen = |reason| HarvestError::Listen { port, reason };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .await
        .map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    let mut plan = Plan::default();
    plan.enable_survey(0);
    let mut rehearsal = Rehearsal::start(environment, &plan, info, directory).await?;
    let result = async {
        let upstream = Upstream::new(rehearsal.client().address_of(role).await?);
        let (sender, mut turns) = mpsc::unbounded_channel();
        let mut server = tokio::task::JoinSet::new();
        server.spawn(serve(listener, upstream.clone(), sender));
        report(Recorded::Listening(role, address));
        let mut recorder = Recorder {
            rehearsal: &rehearsal,
            role,
            upstream,
            seen: 0,
            times: HashMap::new(),
        };
        loop {
            let turn = tokio::select! {
                Some(turn) = turns.recv() => turn,
                () = interrupt.raised() => return Ok(()),
            };
            // The first interrupt often follows the last reply at once, and must not lose its sample.
            let sample = tokio::select! {
                sample = recorder.record(turn) => sample?,
                () = interrupt.urgent() => return Ok(()),
            };
            match sample {
                Work::Job(sample) => {
                    if let Some(name) = store.add(&sample)? {
                        report(Recorded::Saved(&name));
                    }
                }
                Work::Possible(sample) => store.add_tentative(&sample)?,
                Work::None => {}
            }
        }
    }
    .await;
    rehearsal.end().await;
    result
}

async fn serve(
    listener: TcpListener,
    upstream: Upstream,
    turns: mpsc::UnboundedSender<Turn>,
) -> std::io::Result<()> {
    let handle = move |mut head: Parts, body: Bytes| async move {
        remove_framing(&mut head.headers);
        if head.method.is_safe() {
            return upstream.forward(&head, body).await;
        }
        let (sender, response) = oneshot::channel();
        // If the recording is over, the sender is dropped.
        let _ = turns.send((head, body, sender));
        response
            .await
            .unwrap_or_else(|_| StatusCode::SERVICE_UNAVAILABLE.into_response())
    };
    axum::serve(
        listener,
        axum::Router::new()
            .fallback(handle)
            .layer(DefaultBodyLimit::disable()),
    )
    .await
}

fn remove_framing(headers: &mut HeaderMap) {
    for name in FRAMING {
        headers.remove(name);
    }
}

fn path_of(head: &Parts) -> &str {
    head.uri.path_and_query().map_or("/", |path| path.as_str())
}

#[derive(Clone)]
struct Upstream {
    client: reqwest::Client,
    address: SocketAddr,
}

impl Upstream {
    fn new(address: SocketAddr) -> Self {
        let builder = rehearsal_process::http_client()
            .pool_max_idle_per_host(0)
            .redirect(reqwest::redirect::Policy::none());
        Self {
            client: builder.build().expect("a client without TLS always builds"),
            address,
        }
    }

    async fn forward(&self, head: &Parts, body: Bytes) -> Response {
        let exchange = async {
            let request = self.client.request(
                head.method.clone(),
                format!("http://{}{}", self.address, path_of(head)),
            );
            let response = request
                .headers(head.headers.clone())
                .body(body)
                .send()
                .await?;
            let mut headers = response.headers().clone();
            remove_framing(&mut headers);
            Ok((
                response.status(),
                headers,
                axum::body::Body::from(response.bytes().await?),
            ))
        };
        exchange
            .await
            .map_err(|error: reqwest::Error| (StatusCode::BAD_GATEWAY, error.to_string()))
            .into_response()
    }
}

/// What a request has led to.
enum Work {
    Job(Sample),
    /// A thread may still be busy, or a relay may find a write in an outbox minutes later. Only a replay, which
    /// skips time, can tell.
    Possible(Sample),
    None,
}

struct Recorder<'a> {
    rehearsal: &'a Rehearsal,
    role: &'a RoleName,
    upstream: Upstream,
    /// The number of answered calls that have been looked at.
    seen: usize,
    /// The time of the latest sample of each resource.
    times: HashMap<String, i64>,
}

impl Recorder<'_> {
    /// Answers a request, and returns what it has led to.
    async fn record(&mut self, (head, body, client): Turn) -> Result<Work, HarvestError> {
        let mut sample = self.rehearsal.dump().await?;
        // Skip the calls so far, which do not belong to this request.
        self.seen += self.rehearsal.answered_calls(self.seen).len();
        let response = self.upstream.forward(&head, body.clone()).await;
        let is_accepted = response.status().is_success();
        // The client may have given up, but the request has had its effect.
        let _ = client.send(response);
        let headers = head
            .headers
            .iter()
            .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())));
        sample.origin = format!("{} {}", head.method, head.uri.path());
        sample.request = Some(Request {
            process: self.role.to_string(),
            method: head.method.to_string(),
            path: path_of(&head).to_owned(),
            headers: headers.collect(),
            body: Content(body.to_vec()),
            login: Vec::new(),
        });
        // All these requests share one history, so an ID means the same record in each. Those of tests do not.
        sample.resource = sample.request.as_ref().and_then(Request::resource);
        // A race needs to know which of two samples is older, and a script makes several in one second.
        if let Some((resource, time)) = sample.resource.clone().zip(sample.time) {
            let latest = self.times.entry(resource).or_default();
            *latest = time.max(*latest + 1);
            sample.time = Some(*latest);
        }
        // Watch the request's work until one period of `QUIET` passes without a write.
        let mut has_enqueued = false;
        let mut has_written = false;
        for _ in 0..MAX_WAITS {
            tokio::time::sleep(QUIET).await;
            let calls = self.rehearsal.answered_calls(self.seen);
            self.seen += calls.len();
            has_enqueued |= calls.iter().any(|call| call.sent > 0);
            // All requests of a GraphQL API have one route, so the job is the better name.
            sample.job = sample
                .job
                .or_else(|| calls.iter().find_map(|call| call.job.clone()));
            if !calls.iter().any(|call| call.wrote) {
                break;
            }
            has_written = true;
        }
        Ok(match (has_enqueued, has_written || is_accepted) {
            (true, _) => Work::Job(sample),
            (false, true) => Work::Possible(sample),
            (false, false) => Work::None,
        })
    }
}
