//! Checkpoints: stages that a process announces itself because they cause no network traffic.
//!
//! A process announces a stage with `POST $REHEARSE_CHECKPOINT_URL/STAGE`. It can identify its
//! current work in query parameters or in a JSON body: `{"job": "...", "message_id": "..."}`. The
//! 204 response is delayed while the interceptor holds the call, so the process waits at the stage
//! until it is released or killed.
//!
//! The interceptor sees a call to a dependency named `checkpoint`. It gets `before`, and then
//! `on_forwarded` once the stage counts as reached. It gets no `after`, because an announcement has
//! no further effect.
//!
//! The token in the URL stops other programs on the machine from announcing stages. It is left out
//! of the recorded path, and a wrong token gets a 403. Every invalid announcement is reported to
//! the interceptor, because a fault at that stage would otherwise silently never trigger.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

use crate::http::client::{Client, Incoming};
use crate::http::connection::HttpEnding;
use crate::http::message::{RequestMessage, ResponseMessage};
use crate::http::{HttpReply, HttpRequest};
use crate::tap::{
    Before, Call, ConnectionContext, Director, Discard, Gate, Reply, Request, Tap, TapContext,
};
use crate::tls::{Stream, Tls};
pub use rehearsal_core::boundary::CHECKPOINT as DEPENDENCY;
use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::ids::{Author, DependencyName};
use rehearsal_core::url::decode;

/// The environment variable that holds the checkpoint URL.
pub const VARIABLE: &str = "REHEARSE_CHECKPOINT_URL";

/// The checkpoint endpoint of one incarnation.
pub struct Checkpoint {
    tap: Tap,
    token: Arc<str>,
}

impl Checkpoint {
    /// Listens on a free loopback port.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn open(
        author: Author,
        director: Arc<dyn Director>,
        gate: Arc<Gate>,
    ) -> io::Result<Self> {
        Self::open_at(Ipv4Addr::LOCALHOST.into(), author, director, gate).await
    }

    /// Listens on a free port at `listen_ip`, the address at which the process reaches this
    /// machine.
    ///
    /// # Errors
    /// Fails if no port is available.
    pub async fn open_at(
        near_side: IpAddr,
        author: Author,
        director: Arc<dyn Director>,
        gate: Arc<Gate>,
    ) -> io::Result<Self> {
        let token: Arc<str> = uuid::Uuid::new_v4().simple().to_string().into();
        let context = TapContext {
            author,
            dependency: DependencyName::from(DEPENDENCY),
            // Unused, because announcements are never forwarded.
            upstream: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            near_side,
            director,
            gate,
            tls: Tls::default(),
        };
        let expected = Arc::clone(&token);
        let tap = Tap::open(context, move |stream, connection| {
            serve(stream, connection, Arc::clone(&expected))
        })
        .await?;
        Ok(Self { tap, token })
    }

    /// Returns the value for [`URL_VARIABLE`].
    pub fn url(&self) -> String {
        format!("http://{}/{}", self.tap.address(), self.token)
    }

    /// Stops accepting and waits until every connection has ended. Call this after the process has
    /// exited.
    pub async fn drain(&self) {
        self.tap.drain().await;
    }

    /// Stops accepting and closes every connection.
    pub async fn close(&self) {
        self.tap.close().await;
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
    let ending = announcements(&mut client, &context, &token).await;
    client.part(ending.parting).await;
    ending.reason
}

async fn announcements(
    client: &mut Client,
    context: &ConnectionContext,
    token: &str,
) -> HttpEnding {
    loop {
        let request = match client.request().await {
            Incoming::Request(request, _) => request,
            Incoming::Left => return HttpEnding::left(),
            Incoming::Refused(malformed) => {
                client.refuse(&malformed).await;
                return HttpEnding::close(format!("invalid checkpoint request: {malformed}"));
            }
        };
        if context.tap.gate.is_closed() {
            return HttpEnding::gate_closed();
        }
        let announcement = match announcement(&request, token) {
            Ok(announcement) => announcement,
            Err((status, reason)) => {
                let director = &context.tap.director;
                director.misannounced(&context.tap.author, &reason);
                let refusal = ResponseMessage::refusal(status, &reason);
                client.send(&refusal, &request, false).await;
                return HttpEnding::close(reason);
            }
        };
        if let Break(ending) = pass(client, context, &request, announcement).await {
            return ending;
        }
    }
}

/// Validates an announcement and strips the token from its path. The error is the status and body
/// of the response.
fn announcement(request: &RequestMessage, token: &str) -> Result<HttpRequest, (u16, String)> {
    let recorded = request.recorded();
    let below = recorded
        .path
        .strip_prefix('/')
        .and_then(|path| path.strip_prefix(token));
    let Some(path) = below.filter(|path| path.is_empty() || path.starts_with('/')) else {
        let stage = recorded.path.rsplit('/').next().map(decode);
        let stage = stage.filter(|stage| !stage.is_empty());
        let what = stage.map_or_else(|| "a stage".to_owned(), |stage| format!("stage `{stage}`"));
        return Err((403, format!("{what} was announced with the wrong token")));
    };
    if path.trim_start_matches('/').is_empty() {
        return Err((404, format!("the stage name is missing; use POST ${VARIABLE}/STAGE")));
    }
    if recorded.method != "POST" {
        return Err((
            405,
            format!("method {} is not allowed; use POST", recorded.method),
        ));
    }
    if !recorded.body.is_empty() {
        serde_json::from_slice::<serde::de::IgnoredAny>(&recorded.body).map_err(|fault| {
            (
                400,
                format!("the request body is not valid JSON: {fault}"),
            )
        })?;
    }
    Ok(HttpRequest {
        path: path.to_owned(),
        ..recorded
    })
}

/// Submits one announcement to the interceptor and sends the response.
async fn pass(
    client: &mut Client,
    context: &ConnectionContext,
    request: &RequestMessage,
    announcement: HttpRequest,
) -> ControlFlow<HttpEnding> {
    let director = &context.tap.director;
    let call = Arc::new(Call {
        id: director.next_call(),
        author: context.tap.author.clone(),
        dependency: context.tap.dependency.clone(),
        connection: context.id,
        request: Request::new(announcement),
    });
    let answer = match client.hold(director.before(Arc::clone(&call))).await {
        None => {
            director.abandoned(&call, Side::Before);
            return Break(HttpEnding::left());
        }
        Some(Before::Discard(how)) => return Break(HttpEnding::discarded(how)),
        Some(Before::Answer(ref reply)) if let Some(reply) = reply.get() => {
            ResponseMessage::from_recorded(reply)
        }
        Some(Before::Answer(_)) => return Break(HttpEnding::discarded(Discard::Close)),
        Some(
            Before::Forward
            | Before::ForwardTwice
            | Before::ForwardInstead(_)
            | Before::ForwardAgain(_)
            | Before::TakeBack
            | Before::AnswerFirst(_)
            | Before::Spoil,
        ) => {
            let passed = context.tap.gate.forward(async { Ok(()) }).await;
            let extent = passed.unwrap_or(Extent::Nothing);
            director.forwarded(&call, extent);
            if extent != Extent::Whole {
                return Break(HttpEnding::gate_closed());
            }
            let nothing = HttpReply {
                status: 204,
                headers: Vec::new().into(),
                body: bytes::Bytes::new(),
            };
            ResponseMessage::from_recorded(&nothing)
        }
    };
    let keeps_alive = request.keeps_alive();
    if !client.send(&answer, request, keeps_alive).await {
        return Break(HttpEnding::left());
    }
    if keeps_alive {
        Continue(())
    } else {
        Break(HttpEnding::close(
            "the client sent `Connection: close`",
        ))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::call::Asks as _;

    fn request(path: &str, query: Option<&str>, body: &'static str) -> HttpRequest {
        HttpRequest {
            method: "POST".to_owned(),
            path: path.to_owned(),
            query: query.map(str::to_owned),
            headers: Vec::new().into(),
            body: Bytes::from_static(body.as_bytes()),
            is_cut: false,
        }
    }

    #[test]
    fn ids_are_read_from_the_body_or_the_query() {
        let body = r#"{"job": 7, "message_id": "m"}"#;
        let read = request("/about%20to%20parse", None, body)
            .announcement()
            .unwrap();
        assert_eq!(read.stage, "about to parse");
        assert_eq!(
            (read.job.as_deref(), read.message_id.as_deref()),
            (Some("7"), Some("m"))
        );

        let read = request("/parse", Some("x=1&job=a%2Bb+c"), "")
            .announcement()
            .unwrap();
        assert_eq!(
            (read.job.as_deref(), read.message_id),
            (Some("a+b c"), None)
        );
    }
}
