//! The SQS proxy: the HTTP proxy with support for the SQS JSON protocol.
//!
//! Each HTTP request is recorded as one call, even if it is a retry. Retries can be recognized
//! because they share the SDK's invocation ID.
//!
//! Queue URLs, names and ARNs are rewritten in both directions. Clients see the proxy's address and
//! the queue names that they chose. The server sees its own address and queue names with a
//! per-scenario prefix (see [`QueueNames`]). All other values are unchanged, so the checksums that
//! SDKs verify stay valid.
//!
//! The embedded server reports the actual outcome of deletions in an extra response header. The
//! proxy reads that header and does not pass it on to the client.
//!
//! Requests in the legacy query protocol are rejected with an explanation. So are requests for other
//! AWS services, whose effects no test could isolate or compare. Other requests that are not SQS
//! actions, such as health checks, are forwarded as plain HTTP calls. An external server gets them
//! only if they read.
//!
//! Requests to real AWS get a new signature before they are forwarded.

mod batch;
mod call;
mod confinement;
mod correlation;
mod effects;
mod error;
mod message;
mod names;
mod rewrite;
mod signer;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

pub use self::call::{Deletion, SqsReply, SqsRequest};
pub use self::names::{QueueNames, Undeclared};
use self::rewrite::{Origin, Recipient, Rewriter, may_name_queues};
pub use self::signer::Signer;
use rehearsal_core::redact::redactor;
pub use rehearsal_manifest::protocol::sqs::{FIFO_QUEUE, FIFO_SUFFIX, Queue, SQS, SqsConfig};
use rehearsal_process::admission;
use rehearsal_proxy::http::connection::serve;
use rehearsal_proxy::http::dialect::{Dialect, Plain, Rejection};
use rehearsal_proxy::http::message::{RequestMessage, ResponseMessage};
use rehearsal_proxy::intercept::{Call, Proxy, ProxyContext, Reply, Request};
use rehearsal_sqs_server::admin::DELETIONS;
use rehearsal_sqs_server::{OtherService, RequestParts};

/// Opens a proxy in front of an SQS server.
///
/// # Errors
/// Fails if no port can be bound.
pub async fn open(context: ProxyContext, names: Arc<QueueNames>) -> io::Result<Proxy> {
    open_with_signer(context, names, None).await
}

/// Works like [`open`], but signs requests if `signer` is set.
pub async fn open_with_signer(
    context: ProxyContext,
    names: Arc<QueueNames>,
    signer: Option<Arc<Signer>>,
) -> io::Result<Proxy> {
    Proxy::open(context, move |stream, connection| {
        let names = Arc::clone(&names);
        let signer = signer.clone();
        async move {
            let proxy = match stream.local_addr() {
                Ok(address) => address,
                Err(error) => return format!("the client disconnected immediately: {error}"),
            };
            if signer.is_some() && !admission::is_trusted_peer(stream.peer_addr(), proxy).await {
                return "the proxy refused to sign requests from another operating system \
                user"
                    .to_owned();
            }
            let dialect = SqsDialect {
                proxy: if stream.is_encrypted() {
                    Origin::https(proxy)
                } else {
                    Origin::http(proxy)
                },
                dependency: match &connection.proxy.tls.remote {
                    Some(remote) => Origin::https(&remote.host),
                    None => Origin::http(connection.proxy.upstream),
                },
                context: ProxyContext::clone(&connection.proxy),
                names,
                signer,
            };
            serve(stream, connection, dialect).await
        }
    })
    .await
}

const TARGET_PREFIX: &str = "AmazonSQS.";
const MEDIA_TYPE: &str = "application/x-amz-json-1.0";

/// The HTTP dialect for the SQS JSON protocol.
struct SqsDialect {
    context: ProxyContext,
    proxy: Origin,
    dependency: Origin,
    names: Arc<QueueNames>,
    signer: Option<Arc<Signer>>,
}

impl SqsDialect {
    fn to_server(&self, action: &str, body: &mut Bytes) -> serde_json::Result<Value> {
        let rewriter = Rewriter {
            recipient: Recipient::Server,
            origin: &self.dependency,
            names: &self.names,
        };
        rewriter.rewrite_request(action, body)
    }

    fn to_system(&self, action: &str, body: &Bytes) -> Option<Bytes> {
        let rewriter = Rewriter {
            recipient: Recipient::System,
            origin: &self.proxy,
            names: &self.names,
        };
        rewriter.rewrite(action, body)
    }

    /// Records that a call used a queue, or needed one that does not exist.
    fn record_usage(&self, request: &SqsRequest, error: Option<&str>, reply: &Value) {
        let Some(queue) = &request.queue else { return };
        // The number of messages received, or `None` if the queue does not exist.
        let received = match (request.action.as_str(), error) {
            ("ReceiveMessage", None) => Some(reply["Messages"].as_array().map_or(0, Vec::len)),
            ("CreateQueue" | "SendMessage" | "SendMessageBatch", None) => Some(0),
            // A cleanup may delete a queue twice.
            (action, Some("QueueDoesNotExist")) if action != "DeleteQueue" => None,
            _ => return,
        };
        self.names.record_usage(queue, received);
    }

    /// Checks that a parsed request changes nothing but the rehearsal's queues.
    fn confine(
        &self,
        request: Request,
        message: &mut RequestMessage,
    ) -> Result<Request, Rejection> {
        let Some(SqsRequest { action, body, .. }) = request.get() else {
            // An emulator has an API of its own at the same address.
            if rehearsal_proxy::http::is_read_only(&message.method) {
                return Ok(request);
            }
            return Err(error::denied(&format!(
                "`{}` is not an SQS action",
                request.inner().describe()
            )));
        };
        if let Some(queue) = confinement::foreign_queue(body, self.names.prefix()) {
            return Err(error::denied(&format!(
                "{action} names the queue `{queue}`"
            )));
        }
        // Some servers take the queue from the path.
        message.target = "/".into();
        Ok(request)
    }

    /// Refuses a request for another AWS service. The refusal is the harness's, so whatever the system
    /// does next is not its failure.
    fn require_sqs(&self, message: &RequestMessage) -> Result<(), Rejection> {
        let request = RequestParts {
            target: &message.target,
            header: &|name| message.headers.get(name),
            body: &message.body,
        };
        let Some(service) = OtherService::of(request) else {
            return Ok(());
        };
        let name = service.name();
        let protocol = if name == "S3" { "s3" } else { "http" };
        self.context.report_refusal(&format_args!(
            "{service}; run `rehearse init`, or add a dependency for {name} with `protocol: {protocol}` \
             and the same `address`"
        ));
        Err(error::other_service(&service))
    }

    fn read_request(&self, message: &mut RequestMessage) -> Result<Request, Rejection> {
        let Some(target) = message.headers.get("x-amz-target") else {
            return if is_query_protocol(message) {
                Err(error::query_protocol())
            } else {
                Plain.parse_request(message)
            };
        };
        let Some(action) = target.strip_prefix(TARGET_PREFIX).map(str::to_owned) else {
            return Err(error::unknown_target(target));
        };
        let body = self
            .to_server(&action, &mut message.body)
            .map_err(|cause| error::invalid_json(&action, &cause))?;
        let header = |name| message.headers.get(name).map(str::to_owned);
        Ok(Request::new(SqsRequest {
            queue: queue_name(&body),
            invocation: header("amz-sdk-invocation-id"),
            attempt: message
                .headers
                .get("amz-sdk-request")
                .and_then(parse_attempt)
                .unwrap_or(1),
            action,
            body,
        }))
    }
}

impl Dialect for SqsDialect {
    fn parse_request(&self, message: &mut RequestMessage) -> Result<Request, Rejection> {
        self.require_sqs(message)?;
        let parsed = self.read_request(message);
        if !self.names.is_confined() {
            return parsed;
        }
        let confined = parsed.and_then(|request| self.confine(request, message));
        if let Err(rejection) = &confined {
            self.context.report_denied(
                &rejection.reason,
                "send only SQS actions with the URLs of its own queues",
            );
        }
        confined
    }

    fn sign(&self, message: &mut RequestMessage) {
        // Sign only SQS actions. The proxy does not rewrite queue names in other requests, so a
        // signature would let those requests access queues that do not belong to this run.
        if let (Some(signer), Some(_)) = (&self.signer, message.headers.get("x-amz-target")) {
            signer.sign(message);
        }
    }

    fn parse_reply(&self, call: &Call, message: &mut ResponseMessage) -> Reply {
        // When AWS rejects a signature, its response echoes the request, including the real
        // credentials. Redact them before the system sees the response.
        if self.signer.is_some() && message.status >= 300 {
            message.body = redactor().content(&message.body).into_owned().into();
        }
        let Some(request) = call.request.get::<SqsRequest>() else {
            return Plain.parse_reply(call, message);
        };
        let body = match std::str::from_utf8(&message.body) {
            Ok("") => Value::Null,
            Ok(text) => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
            Err(_) => String::from_utf8_lossy(&message.body).into(),
        };
        let error = error::name(message, &body);
        self.record_usage(request, error.as_deref(), &body);
        if may_name_queues(&body)
            && let Some(body) = self.to_system(&request.action, &message.body)
        {
            message.body = body;
        }
        let tokens = message.headers.tokens(DELETIONS);
        let deletions = tokens.filter_map(parse_deletion).collect();
        message.headers.remove(DELETIONS);
        Reply::new(SqsReply {
            status: message.status,
            error,
            body,
            deletions,
        })
    }

    fn encode_reply(&self, reply: &Reply) -> Option<ResponseMessage> {
        match reply.get() {
            Some(reply) => Some(self.response(reply)),
            None => Plain.encode_reply(reply),
        }
    }

    fn with_body(&self, request: &Request, body: &Bytes) -> Request {
        match request.get::<SqsRequest>() {
            Some(request) => Request::new(SqsRequest {
                body: serde_json::from_slice(body).unwrap_or_default(),
                ..request.clone()
            }),
            None => Plain.with_body(request, body),
        }
    }
}

impl SqsDialect {
    fn response(&self, reply: &SqsReply) -> ResponseMessage {
        let (body, query_error) = match &reply.error {
            Some(name) => error::body_and_header(name, reply),
            None => (reply.body.to_string(), None),
        };
        let body = Bytes::from(body);
        let body = self.to_system("", &body).unwrap_or(body);
        let mut response = ResponseMessage::new(reply.status, MEDIA_TYPE, body);
        response
            .headers
            .push("x-amzn-requestid", uuid::Uuid::new_v4().to_string());
        if let Some(query_error) = query_error {
            response.headers.push("x-amzn-query-error", query_error);
        }
        response
    }
}

fn parse_deletion(token: &[u8]) -> Option<Deletion> {
    match token {
        b"deleted" => Some(Deletion::Deleted),
        b"kept" => Some(Deletion::Kept),
        b"gone" => Some(Deletion::Gone),
        _ => None,
    }
}

fn is_query_protocol(message: &RequestMessage) -> bool {
    let form = message
        .headers
        .get("content-type")
        .is_some_and(|media_type| media_type.starts_with("application/x-www-form-urlencoded"));
    let query = message
        .target
        .split_once('?')
        .map_or("", |(_, query)| query);
    form || query
        .split('&')
        .any(|parameter| parameter.starts_with("Action="))
}

fn queue_name(body: &Value) -> Option<String> {
    let url = body.get("QueueUrl").and_then(Value::as_str);
    let from_url = url
        .and_then(|url| url.rsplit('/').next())
        .filter(|name| !name.is_empty());
    let name = from_url.or_else(|| body.get("QueueName").and_then(Value::as_str));
    name.map(str::to_owned)
}

/// Parses the attempt number from a header such as `attempt=2; max=3`.
fn parse_attempt(header: &str) -> Option<u32> {
    header
        .split(';')
        .find_map(|part| part.trim().strip_prefix("attempt=")?.parse().ok())
}
