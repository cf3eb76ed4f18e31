//! Implements a toy protocol. Each request and each reply is one line.
//!
//! | Request | Effect |
//! |---|---|
//! | `PING` | None. |
//! | `STORE <id>` | Stores an ID. |
//! | `PUT <body>...` | Appends messages to the only queue. |
//! | `TAKE` | Delivers every waiting message. |
//! | `ACK <receipt>...` | Deletes the messages of these deliveries. |
//!
//! A reply is `ERR <code>`, or `OK` followed by `<receipt>=<body>` for each affected message. A receipt
//! is the number of a message, a dot, and the number of its delivery.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use rehearsal_core::call::Extent;
use rehearsal_core::call::Payload;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::Signature;
use rehearsal_manifest::protocol::{
    Config, ManifestSyntax, Protocol, ProtocolTerms, QueueOperation, ReceiveMode,
};
use rehearsal_manifest::{Manifest, Pattern, Stage};
use rehearsal_proxy::call::{
    CallContext, Correlate, IdCandidate, Item, ProtocolRequest, ProtocolResponse, QueueEffect,
    Subject,
};
use rehearsal_proxy::dependency::{ProtocolRuntime, Provider};
use rehearsal_proxy::intercept::{
    Call, ConnectionContext, Proxy, ProxyContext, ProxyEvent, Reply, ReplyAction, Request,
    RequestAction,
};
use rehearsal_proxy::tls::Stream;

use crate::broker::BrokerProvider;

const QUEUE: &str = "lines";

pub(crate) struct Line;

/// Every dependency has the same queue.
#[derive(Debug)]
struct OneQueue(String);

impl Config for OneQueue {
    fn queues(&self) -> Vec<&String> {
        vec![&self.0]
    }

    fn has_visibility(&self, _: &str) -> bool {
        true
    }
}

impl Protocol for Line {
    fn key(&self) -> &'static str {
        "line"
    }

    fn images(&self) -> &'static [&'static str] {
        &["lined"]
    }

    fn terms(&self) -> ProtocolTerms {
        ProtocolTerms {
            title: "Line",
            call: "a line",
            aliases: &[],
            transient_error: "BUSY",
            outage_error: "BUSY",
            acknowledgment: None,
        }
    }

    fn syntax(&self) -> ManifestSyntax {
        ManifestSyntax {
            provide_values: &["embedded", "external"],
            ..ManifestSyntax::new(&["line"], "line://127.0.0.1:7000")
        }
    }

    fn fixed_config(&self) -> Arc<dyn Config> {
        Arc::new(OneQueue(QUEUE.to_owned()))
    }

    fn receive_mode(&self) -> Option<ReceiveMode> {
        Some(ReceiveMode::Polled)
    }

    fn queue_operation(&self, action: &str) -> Option<QueueOperation> {
        match action {
            "PUT" => Some(QueueOperation::Send),
            "TAKE" => Some(QueueOperation::Receive),
            "ACK" => Some(QueueOperation::Delete),
            _ => None,
        }
    }

    fn actions(&self) -> Vec<&'static str> {
        vec!["STORE", "PING", "PUT", "TAKE", "ACK"]
    }

    fn check_error(&self, code: &str) -> Result<(), &'static str> {
        (code == "BUSY")
            .then_some(())
            .ok_or("the Line protocol has no such error; use BUSY")
    }
}

impl ProtocolRuntime for Line {
    fn protocol(&self) -> &'static dyn Protocol {
        &Line
    }

    fn provider(&self, _: &dyn Config) -> Box<dyn Provider> {
        Box::new(BrokerProvider)
    }

    fn open(&self, context: ProxyContext) -> BoxFuture<'static, io::Result<Proxy>> {
        Box::pin(Proxy::open(context, |client, connection| async move {
            let served = connection
                .closing
                .run_until_cancelled(serve(&client, &connection));
            match served.await {
                Some(Err(error)) => error.to_string(),
                Some(Ok(())) | None => "the connection was closed".to_owned(),
            }
        }))
    }
}

#[derive(Debug)]
struct LineRequest {
    verb: String,
    arguments: Vec<String>,
}

#[derive(Debug)]
struct LineReply {
    line: String,
    effects: Vec<QueueEffect>,
}

impl LineReply {
    fn parse(verb: &str, line: String) -> Self {
        let effect = |word: &str| {
            let (receipt, body) = word.split_once('=')?;
            let (number, _) = receipt.split_once('.')?;
            let item = Item {
                queue: QUEUE.to_owned(),
                message_id: number.to_owned(),
                body: body.to_owned().into(),
                fields: Vec::new(),
                entry_id: None,
            };
            Some(match Line.queue_operation(verb)? {
                QueueOperation::Send => QueueEffect::Sent(item),
                QueueOperation::Receive => QueueEffect::Delivered(item, receipt.to_owned()),
                QueueOperation::Delete => QueueEffect::Deleted(item, receipt.to_owned()),
            })
        };
        let effects = line.split(' ').filter_map(effect).collect();
        Self { line, effects }
    }
}

impl ProtocolRequest for LineRequest {
    fn describe(&self) -> String {
        self.verb.clone()
    }

    fn actions(&self) -> Vec<String> {
        vec![self.verb.clone()]
    }

    fn payload(&self) -> Payload {
        Payload {
            statements: None,
            content: self.searchable_texts().concat(),
        }
    }

    fn searchable_texts(&self) -> Vec<Bytes> {
        self.arguments.iter().cloned().map(Bytes::from).collect()
    }

    fn matches_filter(&self, only: &str) -> bool {
        self.verb == only
    }

    fn error_reply(&self, code: &str) -> Result<Reply, String> {
        Ok(Reply::new(LineReply::parse(
            &self.verb,
            format!("ERR {code}"),
        )))
    }
}

impl Correlate for LineRequest {
    fn ids(&self, _: &Manifest, _: &DependencyName) -> Vec<IdCandidate> {
        IdCandidate::from_values(self.arguments.clone())
    }

    fn ids_in_item(&self, _: &Manifest, _: &DependencyName, item: &Item) -> Vec<IdCandidate> {
        vec![IdCandidate::text(&item.body)]
    }

    fn polled_queues(&self, _: &Manifest, _: &DependencyName) -> Vec<(String, u32)> {
        Vec::from_iter((self.verb == "TAKE").then(|| (QUEUE.to_owned(), u32::MAX)))
    }

    fn normalize(&self, _: CallContext<'_>) -> Signature {
        Signature::Action {
            action: self.verb.clone(),
            queue: None,
        }
    }

    fn matches(&self, _: CallContext<'_>, pattern: &Pattern) -> bool {
        matches!(pattern, Pattern::Action { action, .. } if *action == self.verb)
    }

    fn stage_subjects(&self, context: CallContext<'_>, _: &Stage) -> Vec<Subject> {
        self.subjects_before(context.manifest, context.dependency)
    }
}

impl ProtocolResponse for LineReply {
    fn describe(&self) -> String {
        self.line.clone()
    }

    fn is_success(&self) -> bool {
        self.line.starts_with("OK")
    }

    fn is_empty(&self) -> bool {
        self.effects.is_empty()
    }

    fn effects(&self) -> &[QueueEffect] {
        &self.effects
    }

    fn wrote(&self, request: &Request) -> bool {
        let request = request.get::<LineRequest>();
        self.is_success() && request.is_some_and(|request| request.verb == "STORE")
    }
}

/// Proxies one request at a time. Calls the interceptor before forwarding each request and before
/// delivering each reply.
async fn serve(client: &Stream, connection: &ConnectionContext) -> io::Result<()> {
    let ProxyContext {
        interceptor, gate, ..
    } = &connection.proxy;
    let server = connection.proxy.connect().await?;
    let mut request_buffer = BytesMut::new();
    let mut reply_buffer = BytesMut::new();
    while let Some(line) = read_line(client, &mut request_buffer).await? {
        let mut words = line.split(' ').map(str::to_owned);
        let verb = words.next().unwrap_or_default();
        let call = Arc::new(Call {
            id: interceptor.next_call_id(),
            caller: connection.proxy.caller.clone(),
            dependency: connection.proxy.dependency.clone(),
            connection: connection.id,
            request: Request::new(LineRequest {
                verb: verb.clone(),
                arguments: words.collect(),
            }),
        });
        let reply = match interceptor.before(Arc::clone(&call)).await {
            RequestAction::Respond(reply) => reply,
            RequestAction::Forward => {
                let extent = gate.forward(write_line(&server, &line)).await?;
                interceptor.on_event(ProxyEvent::Forwarded(&call, extent));
                if extent != Extent::Full {
                    break;
                }
                let reply = match read_line(&server, &mut reply_buffer).await? {
                    Some(line) => Reply::new(LineReply::parse(&verb, line)),
                    None => Reply::Broken {
                        reason: "the server closed the connection".to_owned(),
                    },
                };
                match interceptor
                    .after(call, Arc::new(reply.clone()), !gate.is_closed())
                    .await
                {
                    ReplyAction::Deliver => reply,
                    ReplyAction::Replace(reply) => reply,
                    ReplyAction::Disconnect(_) => break,
                }
            }
            _ => break,
        };
        let Some(LineReply { line, .. }) = reply.get() else {
            break;
        };
        write_line(client, line).await?;
    }
    Ok(())
}

async fn read_line(from: &Stream, buffer: &mut BytesMut) -> io::Result<Option<String>> {
    loop {
        if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let line = buffer.split_to(end + 1);
            return Ok(Some(String::from_utf8_lossy(&line[..end]).into_owned()));
        }
        if from.read(buffer).await? == 0 {
            return Ok(None);
        }
    }
}

async fn write_line(to: &Stream, line: &str) -> io::Result<()> {
    to.write(format!("{line}\n").as_bytes()).await
}
