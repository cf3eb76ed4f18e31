//! The HTTP endpoint for checkpoints. A checkpoint is a stage that no proxy can see, so the process
//! must announce it.
//!
//! A process announces a stage with `POST $REHEARSE_CHECKPOINT_URL/STAGE`. It can say which job or
//! queue message it is working on, either in query parameters or in a JSON body:
//! `{"job": "...", "message_id": "..."}`. The response has status 204.
//! The [`Interceptor`] can delay that response,
//! which pauses the process at the stage.
//!
//! The interceptor sees an announcement as a call to a dependency named `checkpoint`. This module
//! invokes [`Interceptor::before`] when the announcement arrives, and reports [`ProxyEvent::Forwarded`]
//! once the stage counts as reached. No server replies, so [`Interceptor::after`] is never invoked.
//!
//! The URL contains a token, so that other programs on the machine cannot announce stages. The
//! token is left out of the recorded path. A request with a wrong token gets a 403 response.
//!
//! Invalid announcements are reported to the interceptor, so the user learns why a fault was not
//! triggered.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

use crate::http::client::{Client, Incoming};
use crate::http::connection::ConnectionEnd;
use crate::http::message::{RequestMessage, ResponseMessage};
use crate::http::{HttpReply, HttpRequest};
use crate::intercept::{
    CloseMode, ConnectionContext, Gate, Interceptor, Proxy, ProxyContext, ProxyEvent, Reply,
    Request, RequestAction,
};
use crate::tls::{Stream, Tls};
pub use rehearsal_core::call::CHECKPOINT as DEPENDENCY;
use rehearsal_core::call::{Extent, Side};
use rehearsal_core::ids::{Caller, DependencyName};
use rehearsal_core::url::decode;

/// The environment variable that holds the checkpoint URL.
pub const URL_VARIABLE: &str = "REHEARSE_CHECKPOINT_URL";

/// The checkpoint endpoint of one incarnation.
pub struct Checkpoint {
    proxy: Proxy,
    token: Arc<str>,
}

impl Checkpoint {
    /// Listens on a free loopback port.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn open(
        caller: Caller,
        interceptor: Arc<dyn Interceptor>,
        gate: Arc<Gate>,
    ) -> io::Result<Self> {
        Self::open_at(Ipv4Addr::LOCALHOST.into(), caller, interceptor, gate).await
    }

    /// Listens on a free port at `listen_ip`, the address at which the process reaches this
    /// machine.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn open_at(
        listen_ip: IpAddr,
        caller: Caller,
        interceptor: Arc<dyn Interceptor>,
        gate: Arc<Gate>,
    ) -> io::Result<Self> {
        let token: Arc<str> = uuid::Uuid::new_v4().simple().to_string().into();
        let context = ProxyContext {
            caller,
            dependency: DependencyName::from(DEPENDENCY),
            // Unused, because announcements are never forwarded.
            upstream: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            listen_ip,
            interceptor,
            gate,
            tls: Tls::default(),
        };
        let expected = Arc::clone(&token);
        let proxy = Proxy::open(context, move |stream, connection| {
            serve(stream, connection, Arc::clone(&expected))
        })
        .await?;
        Ok(Self { proxy, token })
    }

    pub fn address(&self) -> std::net::SocketAddr {
        self.proxy.address()
    }

    /// Returns the value for [`URL_VARIABLE`].
    pub fn url(&self) -> String {
        format!("http://{}/{}", self.proxy.address(), self.token)
    }

    /// Stops accepting connections and waits until the existing ones have ended. Call this after
    /// the process has exited.
    pub async fn drain(&self) {
        self.proxy.drain().await;
    }

    /// Stops accepting connections and closes the existing ones.
    pub async fn close(&self) {
        self.proxy.close().await;
    }
}

/// Returns the reply for a stage that the manifest does not declare.
pub fn unknown_stage(reason: &str) -> Reply {
    Reply::new(HttpReply {
        status: 404,
        headers: vec![("content-type".to_owned(), "text/plain".to_owned())].into(),
        body: format!("{reason}\n").into(),
    })
}

async fn serve(stream: Stream, context: ConnectionContext, token: Arc<str>) -> String {
    let mut client = Client::new(stream, context.closing.clone());
    let end = serve_announcements(&mut client, &context, &token).await;
    client.close(end.close).await;
    end.reason
}

async fn serve_announcements(
    client: &mut Client,
    context: &ConnectionContext,
    token: &str,
) -> ConnectionEnd {
    loop {
        let request = match client.next_complete_request().await {
            Incoming::Request(request, _) => request,
            Incoming::Disconnected => return ConnectionEnd::client_closed(),
            Incoming::Malformed(malformed) => {
                client.reject(&malformed).await;
                return ConnectionEnd::with_close(format!(
                    "invalid checkpoint request: {malformed}"
                ));
            }
        };
        if context.proxy.gate.is_closed() {
            return ConnectionEnd::gate_closed();
        }
        let announcement = match parse_announcement(&request, token) {
            Ok(announcement) => announcement,
            Err((status, reason)) => {
                let interceptor = &context.proxy.interceptor;
                interceptor.on_event(ProxyEvent::InvalidAnnouncement(
                    &context.proxy.caller,
                    &reason,
                ));
                let refusal = ResponseMessage::error(status, &reason);
                client.send(&refusal, &request, false).await;
                return ConnectionEnd::with_close(reason);
            }
        };
        if let Break(end) = handle_announcement(client, context, &request, announcement).await {
            return end;
        }
    }
}

/// Validates an announcement and strips the token from its path. On failure, returns the status and
/// body of the error response.
fn parse_announcement(request: &RequestMessage, token: &str) -> Result<HttpRequest, (u16, String)> {
    let recorded = request.to_recorded();
    let after_token = recorded
        .path
        .strip_prefix('/')
        .and_then(|path| path.strip_prefix(token));
    let Some(path) = after_token.filter(|path| path.is_empty() || path.starts_with('/')) else {
        let stage = recorded.path.rsplit('/').next().map(decode);
        let stage = stage.filter(|stage| !stage.is_empty());
        let label = stage.map_or_else(|| "a stage".to_owned(), |stage| format!("stage `{stage}`"));
        return Err((
            403,
            format!("{label} was reported with the wrong checkpoint token"),
        ));
    };
    if path.trim_start_matches('/').is_empty() {
        return Err((
            404,
            format!("the stage name is missing; use POST ${URL_VARIABLE}/STAGE"),
        ));
    }
    if recorded.method != "POST" {
        return Err((
            405,
            format!("method {} is not allowed; use POST", recorded.method),
        ));
    }
    if !recorded.body.is_empty() {
        serde_json::from_slice::<serde::de::IgnoredAny>(&recorded.body)
            .map_err(|error| (400, format!("the request body is not valid JSON: {error}")))?;
    }
    Ok(HttpRequest {
        path: path.to_owned(),
        ..recorded
    })
}

/// Submits one announcement to the interceptor and sends the response.
async fn handle_announcement(
    client: &mut Client,
    context: &ConnectionContext,
    request: &RequestMessage,
    announcement: HttpRequest,
) -> ControlFlow<ConnectionEnd> {
    let interceptor = &context.proxy.interceptor;
    let call = context.new_call(Request::new(announcement), 0);
    let response = match client
        .unless_closed(interceptor.before(Arc::clone(&call)))
        .await
    {
        None => {
            interceptor.on_event(ProxyEvent::Abandoned(&call, Side::Before));
            return Break(ConnectionEnd::client_closed());
        }
        Some(RequestAction::Disconnect(mode)) => return Break(ConnectionEnd::discarded(mode)),
        Some(RequestAction::Respond(ref reply)) if let Some(reply) = reply.get() => {
            ResponseMessage::from_recorded(reply)
        }
        Some(RequestAction::Respond(_)) => {
            return Break(ConnectionEnd::discarded(CloseMode::Close));
        }
        Some(
            RequestAction::Forward
            | RequestAction::ForwardTwice
            | RequestAction::ForwardWithBody(_),
        ) => {
            // There is nothing to send. Passing through the gate still ensures that a process that
            // is about to be killed does not reach the stage.
            let forwarded = context.proxy.gate.forward(async { Ok(()) }).await;
            let extent = forwarded.unwrap_or(Extent::Nothing);
            interceptor.on_event(ProxyEvent::Forwarded(&call, extent));
            if extent != Extent::Full {
                return Break(ConnectionEnd::gate_closed());
            }
            let no_content = HttpReply {
                status: 204,
                headers: Vec::new().into(),
                body: bytes::Bytes::new(),
            };
            ResponseMessage::from_recorded(&no_content)
        }
    };
    let keep_alive = request.keep_alive();
    if !client.send(&response, request, keep_alive).await {
        return Break(ConnectionEnd::client_closed());
    }
    if keep_alive {
        Continue(())
    } else {
        Break(ConnectionEnd::with_close(
            "the client sent `Connection: close`",
        ))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::call::ProtocolRequest as _;

    fn request(path: &str, query: Option<&str>, body: &'static str) -> HttpRequest {
        HttpRequest {
            method: "POST".to_owned(),
            path: path.to_owned(),
            query: query.map(str::to_owned),
            headers: Vec::new().into(),
            body: Bytes::from_static(body.as_bytes()),
            is_truncated: false,
        }
    }

    #[test]
    fn reads_ids_from_body_or_query() {
        let body = r#"{"job": 7, "message_id": "m"}"#;
        let parsed = request("/about%20to%20parse", None, body)
            .announcement()
            .unwrap();
        assert_eq!(parsed.stage, "about to parse");
        assert_eq!(
            (parsed.job.as_deref(), parsed.message_id.as_deref()),
            (Some("7"), Some("m"))
        );

        let parsed = request("/parse", Some("x=1&job=a%2Bb+c"), "")
            .announcement()
            .unwrap();
        assert_eq!(
            (parsed.job.as_deref(), parsed.message_id),
            (Some("a+b c"), None)
        );
    }
}
