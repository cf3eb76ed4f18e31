//! Serves one proxied HTTP connection, one request at a time.
//!
//! ```text
//! client ──request──▶ buffer ──before──▶ gate ──bytes──▶ dependency
//!                                         │ on_forwarded
//! client ◀──bytes── after ◀── buffer ◀────┴──reply────── dependency
//! ```
//!
//! At `before` and `after`, the interceptor can pause the call or inject a fault. The *gate* is
//! closed just before a process is killed, and then blocks all traffic from that process.

use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::pin;
use std::sync::Arc;

use rehearsal_core::call::{Extent, Side};

use super::body::{BodyDecoder, BodyDigest};
use super::client::{Client, ClientClose, Incoming, MAX_STREAM_READ_AHEAD};
use super::dialect::Dialect;
use super::message::{RequestMessage, ResponseMessage, StreamFraming, Version};
use super::reader::{MAX_BODY_LEN, MalformedHttp, ReadError, StreamEnd};
use super::upstream::{Buffering, Fallback, Forwarded, ReplyError, Upstream};
use super::{HttpRequest, chunked};
use crate::intercept::{
    Call, CloseMode, ConnectionContext, Gate, Interceptor, ProxyEvent, Reply, ReplyAction, Request,
    RequestAction,
};
use crate::tls::Stream;

/// Serves a connection until both the client and the dependency have closed it. Returns the reason
/// why the connection ended.
pub async fn serve<D: Dialect>(stream: Stream, context: ConnectionContext, dialect: D) -> String {
    let mut client = Client::new(stream, context.closing.clone());
    let mut upstream = Upstream::new(context.proxy.clone());
    let closing = context.closing.clone();
    let reset = context.reset.clone();
    let gate = Arc::clone(&context.proxy.gate);
    let mut end = Connection { context, dialect }
        .run(&mut client, &mut upstream)
        .await;
    // If the process is about to be killed, keep its connection open. Otherwise it could react to
    // the disconnect before it dies.
    if gate.is_closed() && matches!(end.close, ClientClose::Disconnect(_)) {
        end.close = ClientClose::AwaitExit;
    }
    if reset.is_cancelled() {
        end = ConnectionEnd::new(
            ClientClose::Disconnect(CloseMode::Reset),
            "a fault reset the connection",
        );
    }
    tokio::join!(upstream.close(), client.close(end.close));
    // A reset can also arrive during the close, and then explains it better than `closing` does.
    if reset.is_cancelled() {
        return end.reason;
    }
    if closing.is_cancelled() {
        return "the proxy was closed".to_owned();
    }
    end.reason
}

pub(super) struct Connection<D> {
    pub(super) context: ConnectionContext,
    dialect: D,
}

/// The number of body bytes to buffer when the interceptor does not need the body.
const DEFAULT_MAX_BUFFERED: usize = 1024 * 1024;

impl<D: Dialect> Connection<D> {
    pub(super) fn interceptor(&self) -> &dyn Interceptor {
        self.context.proxy.interceptor.as_ref()
    }

    pub(super) fn gate(&self) -> &Gate {
        &self.context.proxy.gate
    }

    /// Returns how many bytes of a request body to buffer before forwarding it.
    fn request_buffer_limit(&self) -> usize {
        let proxy = &self.context.proxy;
        if self.dialect.may_stream() && !proxy.interceptor.needs_request_bodies(&proxy.dependency) {
            DEFAULT_MAX_BUFFERED
        } else {
            MAX_BODY_LEN
        }
    }

    /// Returns how much of a reply to buffer before delivering it.
    fn reply_buffering(&self) -> Buffering {
        let proxy = &self.context.proxy;
        if self.dialect.may_stream() && !proxy.interceptor.needs_reply_bodies(&proxy.dependency) {
            Buffering {
                max_bytes: DEFAULT_MAX_BUFFERED,
                may_stream: true,
            }
        } else {
            Buffering {
                max_bytes: MAX_BODY_LEN,
                may_stream: false,
            }
        }
    }

    async fn run(&self, client: &mut Client, upstream: &mut Upstream) -> ConnectionEnd {
        let max_buffered = self.request_buffer_limit();
        loop {
            let incoming = {
                // Pin the future here, because passing it to `select!` by value would copy it
                // twice.
                let next = pin!(client.next_request(max_buffered));
                tokio::select! {
                    biased;
                    incoming = next => incoming,
                    reason = upstream.wait_idle_close() => return ConnectionEnd::with_close(reason),
                }
            };
            let (mut request, mut rest) = match incoming {
                Incoming::Request(request, rest) if rest.is_none() || self.dialect.may_stream() => {
                    (request, rest)
                }
                Incoming::Request(..) => {
                    return self.reject(client, &MalformedHttp::BodyTooLong).await;
                }
                Incoming::Disconnected => return ConnectionEnd::client_closed(),
                Incoming::Malformed(malformed) => return self.reject(client, &malformed).await,
            };
            // A killed process can leave a request in its socket buffer. Such a request does not
            // count as a call.
            if self.gate().is_closed() {
                return ConnectionEnd::gate_closed();
            }
            let parsed = match self.dialect.parse_request(&mut request) {
                Ok(parsed) => parsed,
                Err(rejection) => {
                    client.send(&rejection.response, &request, false).await;
                    return ConnectionEnd::with_close(rejection.reason);
                }
            };
            let parsed = match parsed.get::<HttpRequest>() {
                Some(request) if rest.is_some() => Request::new(HttpRequest {
                    is_truncated: true,
                    ..request.clone()
                }),
                _ => parsed,
            };
            if self.context.is_shared {
                request.headers.push("connection", "close");
            }
            let call = self.context.new_call(parsed, client.unread());
            let exchanged = self.exchange(call, &request, &mut rest, client, upstream);
            if let Break(end) = exchanged.await {
                return end;
            }
            // The unread part of the body would be parsed as the next request.
            if rest.is_some() {
                return ConnectionEnd::with_close(
                    "the reply arrived before the request was complete",
                );
            }
        }
    }

    async fn reject(&self, client: &mut Client, malformed: &MalformedHttp) -> ConnectionEnd {
        if malformed.is_limit_of_proxy() {
            self.context.proxy.report_refusal(malformed);
        }
        client.reject(malformed).await;
        ConnectionEnd::with_close(format!("the proxy rejected the request: {malformed}"))
    }

    /// Prepares a request for a dependency that uses TLS. Sets `Host` to the name on the
    /// dependency's certificate and signs the request. Returns `None` if the dependency does not
    /// use TLS.
    fn prepare_for_tls(&self, request: &RequestMessage) -> Option<RequestMessage> {
        let remote = self.context.proxy.tls.remote.as_ref()?;
        let mut request = request.clone();
        request.headers.remove("host");
        request.headers.push("host", remote.host.as_str());
        self.dialect.sign(&mut request);
        Some(request)
    }

    /// Handles one call: asks the interceptor, applies its decision, and answers the client. `rest`
    /// decodes the unread part of a streamed request body. `Break` ends the connection.
    async fn exchange(
        &self,
        call: Arc<Call>,
        request: &RequestMessage,
        rest: &mut Option<BodyDecoder>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<ConnectionEnd> {
        let altered;
        let mut call = call;
        let mut request = request;
        let mut forward_twice = false;
        match self.await_decision(&call, client).await {
            None => {
                self.interceptor()
                    .on_event(ProxyEvent::Abandoned(&call, Side::Before));
                return Break(ConnectionEnd::client_closed());
            }
            Some(RequestAction::Forward) => {}
            // A streamed body cannot be sent twice.
            Some(RequestAction::ForwardTwice) => forward_twice = rest.is_none(),
            Some(RequestAction::ForwardWithBody(body)) => {
                // From here on, report the body that the dependency actually receives.
                let altered_request = self.dialect.with_body(&call.request, &body);
                call = Arc::new(Call {
                    request: altered_request,
                    ..Call::clone(&call)
                });
                altered = RequestMessage {
                    body,
                    ..request.clone()
                };
                request = &altered;
            }
            Some(RequestAction::Disconnect(mode)) => return Break(ConnectionEnd::discarded(mode)),
            Some(RequestAction::Respond(reply)) => {
                return match self.dialect.encode_reply(&reply) {
                    Some(response) => self.send(&call, request, &response, client).await,
                    None => Break(ConnectionEnd::discarded(CloseMode::Close)),
                };
            }
        }

        // This comes after the decision, because a fault can change the body that is signed.
        let tls_request = self.prepare_for_tls(request);
        let request = tls_request.as_ref().unwrap_or(request);
        if forward_twice {
            self.forward_duplicate(&call, request, client, upstream)
                .await;
        }
        self.forward_and_deliver(call, request, rest, client, upstream)
            .await
    }

    /// Forwards the first copy of a duplicated request and discards its reply.
    async fn forward_duplicate(
        &self,
        call: &Arc<Call>,
        request: &RequestMessage,
        client: &mut Client,
        upstream: &mut Upstream,
    ) {
        let first = upstream
            .forward(
                self.gate(),
                client,
                request.encode_head(),
                request.body.clone(),
            )
            .await;
        if first.extent == Extent::Full {
            let is_head = request.method == "HEAD";
            let reply = upstream
                .read_reply(Some(client), is_head, self.reply_buffering(), || {})
                .await;
            self.report_undelivered(call, reply).await;
        }
    }

    /// Forwards a request and delivers its reply.
    async fn forward_and_deliver(
        &self,
        call: Arc<Call>,
        request: &RequestMessage,
        rest: &mut Option<BodyDecoder>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<ConnectionEnd> {
        let forwarded = match rest {
            Some(_) => {
                self.forward_stream(&call, request, rest, client, upstream)
                    .await
            }
            None => {
                upstream
                    .forward(
                        self.gate(),
                        client,
                        request.encode_head(),
                        request.body.clone(),
                    )
                    .await
            }
        };
        let Forwarded {
            extent,
            client_closed,
            connect_error,
        } = forwarded;
        self.interceptor()
            .on_event(ProxyEvent::Forwarded(&call, extent));
        let client_closed = client_closed || client.is_detached();
        if client_closed {
            let side = if extent == Extent::Nothing {
                Side::Before
            } else {
                Side::After
            };
            self.interceptor()
                .on_event(ProxyEvent::Abandoned(&call, side));
        }
        let is_head = request.method == "HEAD";
        // Stop here if the client has gone, or if the gate has cut the request short.
        if client_closed || (self.gate().is_closed() && extent != Extent::Full) {
            // The dependency may have acted on the call, so the history needs its reply even though
            // the client will not get it.
            if extent != Extent::Nothing {
                let reply = upstream
                    .read_reply(None, is_head, self.reply_buffering(), || {})
                    .await;
                self.report_undelivered(&call, reply).await;
            }
            return Break(if client_closed {
                ConnectionEnd::client_closed()
            } else {
                ConnectionEnd::gate_closed()
            });
        }

        let mut client_closed = false;
        let reply = if let Some(reason) = connect_error {
            Err(Upstream::unreachable(reason))
        } else {
            let on_client_closed = || {
                client_closed = true;
                self.interceptor()
                    .on_event(ProxyEvent::Abandoned(&call, Side::After));
            };
            upstream
                .read_reply(
                    Some(client),
                    is_head,
                    self.reply_buffering(),
                    on_client_closed,
                )
                .await
        };
        if client_closed {
            self.report_undelivered(&call, reply).await;
            return Break(ConnectionEnd::client_closed());
        }
        self.deliver(call, request, reply, client, upstream).await
    }

    /// Waits for the interceptor's decision on a call. Returns `None` if the client disconnects
    /// first. A call delayed by a slow-network fault counts as sent, so it keeps waiting.
    async fn await_decision(&self, call: &Arc<Call>, client: &mut Client) -> Option<RequestAction> {
        let mut decision = self.interceptor().before(Arc::clone(call));
        let decided = client.unless_closed(&mut decision).await;
        if decided.is_some() || !self.interceptor().is_delayed(call) {
            return decided;
        }
        client.detach();
        client.unless_closed(&mut decision).await
    }

    /// Reports a reply that the client will not receive.
    async fn report_undelivered(
        &self,
        call: &Arc<Call>,
        reply: Result<StreamedResponse, ReplyError>,
    ) {
        let (reply, _) = self.parse_reply(call, reply);
        self.interceptor()
            .after(Arc::clone(call), reply, false)
            .await;
    }

    fn parse_reply(
        &self,
        call: &Call,
        reply: Result<StreamedResponse, ReplyError>,
    ) -> (Arc<Reply>, Result<StreamedResponse, ReplyError>) {
        match reply {
            Ok((mut response, rest)) => (
                Arc::new(self.dialect.parse_reply(call, &mut response)),
                Ok((response, rest)),
            ),
            Err(error) => (
                Arc::new(Reply::Broken {
                    reason: error.reason.clone(),
                }),
                Err(error),
            ),
        }
    }

    /// Reports the dependency's reply to the interceptor, and then sends, replaces or drops it.
    async fn deliver(
        &self,
        call: Arc<Call>,
        request: &RequestMessage,
        reply: Result<StreamedResponse, ReplyError>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<ConnectionEnd> {
        let (recorded, reply) = self.parse_reply(&call, reply);
        let deliverable = !self.gate().is_closed();
        // Pass a clone of `recorded`, so that the reply is freed only after it has been delivered.
        // Freeing it earlier would delay the client.
        let after = self
            .interceptor()
            .after(Arc::clone(&call), Arc::clone(&recorded), deliverable);
        match client.unless_closed(after).await {
            None => {
                self.interceptor()
                    .on_event(ProxyEvent::Abandoned(&call, Side::After));
                Break(ConnectionEnd::client_closed())
            }
            Some(ReplyAction::Deliver) => match reply {
                Ok((response, None)) => self.send(&call, request, &response, client).await,
                Ok((response, Some(rest))) => {
                    self.send_stream(&call, request, &response, rest, client, upstream)
                        .await
                }
                Err(ReplyError {
                    reason,
                    fallback: Fallback::Disconnect(mode),
                }) => Break(ConnectionEnd::new(ClientClose::Disconnect(mode), reason)),
                Err(ReplyError {
                    reason,
                    fallback: Fallback::Respond(response),
                }) => self
                    .send(&call, request, &response, client)
                    .await
                    .map_break(|end| ConnectionEnd { reason, ..end }),
            },
            Some(ReplyAction::Disconnect(mode)) => {
                Self::abandon_stream(&reply, upstream);
                Break(ConnectionEnd::discarded(mode))
            }
            Some(ReplyAction::Replace(replacement)) => {
                let is_incomplete = Self::abandon_stream(&reply, upstream);
                match self.dialect.encode_reply(&replacement) {
                    Some(response) if is_incomplete => {
                        let closing = ResponseMessage {
                            keep_alive: false,
                            ..response
                        };
                        self.send(&call, request, &closing, client).await
                    }
                    Some(response) => self.send(&call, request, &response, client).await,
                    None => Break(ConnectionEnd::discarded(CloseMode::Close)),
                }
            }
        }
    }

    /// Drops the upstream connection if the reply is incomplete. Returns whether the connection was
    /// dropped.
    fn abandon_stream(
        reply: &Result<StreamedResponse, ReplyError>,
        upstream: &mut Upstream,
    ) -> bool {
        let is_incomplete = matches!(reply, Ok((_, Some(_))));
        if is_incomplete {
            // The unread part of the reply would be parsed as the next reply.
            upstream.abandon();
        }
        is_incomplete
    }

    /// Sends a response to the client, unless the client is being killed.
    pub(in crate::http) async fn send(
        &self,
        call: &Call,
        request: &RequestMessage,
        response: &ResponseMessage,
        client: &mut Client,
    ) -> ControlFlow<ConnectionEnd> {
        if self.gate().is_closed() {
            self.interceptor()
                .on_event(ProxyEvent::Abandoned(call, Side::After));
            return Break(ConnectionEnd::gate_closed());
        }
        let wants_keep_alive = request.keep_alive();
        let keep_alive = wants_keep_alive && response.keep_alive;
        if !client.send(response, request, keep_alive).await {
            self.interceptor()
                .on_event(ProxyEvent::Abandoned(call, Side::After));
            return Break(ConnectionEnd::client_closed());
        }
        match (wants_keep_alive, response.keep_alive) {
            (true, true) => Continue(()),
            (false, _) => Break(ConnectionEnd::with_close(
                "the client sent `Connection: close`",
            )),
            (true, false) => Break(ConnectionEnd::with_close(
                "the dependency closed the connection after its reply",
            )),
        }
    }

    /// Forwards a request with a streamed body. Sets `rest` to `None` once the body is complete.
    async fn forward_stream(
        &self,
        call: &Call,
        request: &RequestMessage,
        rest: &mut Option<BodyDecoder>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> Forwarded {
        let Some(decoder) = rest.as_mut() else {
            return Forwarded::nothing();
        };
        let is_chunked = decoder.length().is_none();
        let prefix = request.body.clone();
        let mut digest = BodyDigest::new(&prefix);
        // An empty chunk would end the body.
        let first = if is_chunked && !prefix.is_empty() {
            chunked::encode_chunk(&prefix)
        } else {
            prefix
        };
        let head = request.encode_head_with_length(decoder.length());
        let mut forwarded = upstream.forward(self.gate(), client, head, first).await;
        let mut is_complete = false;
        while forwarded.extent == Extent::Full && !is_complete {
            let piece = tokio::select! {
                biased;
                () = self.gate().closed() => {
                    forwarded.extent = Extent::Partial;
                    break;
                }
                piece = client.read_body_piece(decoder) => piece,
            };
            let Ok(piece) = piece else {
                forwarded.client_closed = true;
                forwarded.extent = Extent::Partial;
                break;
            };
            if let Some(piece) = &piece {
                digest.update(piece);
            }
            is_complete = piece.is_none();
            let next = upstream.forward_piece(self.gate(), client, piece.as_ref(), is_chunked);
            forwarded = next.await;
            // The extent is that of one piece, but the dependency already has the head.
            if forwarded.extent != Extent::Full {
                forwarded.extent = Extent::Partial;
            }
        }
        is_complete &= forwarded.extent == Extent::Full;
        if is_complete {
            *rest = None;
        }
        if forwarded.extent != Extent::Nothing {
            self.report_streamed(call, Side::Before, digest, is_complete);
        }
        forwarded
    }

    /// Sends a response with a streamed body to the client.
    async fn send_stream(
        &self,
        call: &Call,
        request: &RequestMessage,
        response: &ResponseMessage,
        mut rest: BodyDecoder,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<ConnectionEnd> {
        if self.gate().is_closed() {
            self.interceptor()
                .on_event(ProxyEvent::Abandoned(call, Side::After));
            return Break(ConnectionEnd::gate_closed());
        }
        let framing = match (rest.length(), request.version) {
            (Some(length), _) => StreamFraming::Length(length),
            (None, Version::Http11) => StreamFraming::Chunked,
            // HTTP/1.0 has no chunked encoding.
            (None, Version::Http10) => StreamFraming::UntilClose,
        };
        let is_chunked = framing == StreamFraming::Chunked;
        let keep_alive =
            request.keep_alive() && response.keep_alive && framing != StreamFraming::UntilClose;
        let head = response.encode_stream_head(request, keep_alive, framing);
        let mut digest = BodyDigest::new(&response.body);
        let mut end = None;
        if !client
            .send_prefix(head, response.body.clone(), is_chunked)
            .await
        {
            end = Some(ConnectionEnd::client_closed());
        }
        while end.is_none() {
            let piece = tokio::select! {
                biased;
                () = self.gate().closed() => { end = Some(ConnectionEnd::gate_closed()); break; }
                piece = upstream.read_body_piece(&mut rest) => piece,
                () = client.wait_closed_with_limit(MAX_STREAM_READ_AHEAD) => { end = Some(ConnectionEnd::client_closed()); break; }
            };
            match piece {
                Ok(piece) => {
                    if let Some(piece) = &piece {
                        digest.update(piece);
                    }
                    if !client.send_piece(piece.as_ref(), is_chunked).await {
                        end = Some(ConnectionEnd::client_closed());
                    } else if piece.is_none() {
                        break;
                    }
                }
                Err(error) => end = Some(truncated_reply(&error)),
            }
        }
        self.report_streamed(call, Side::After, digest, end.is_none());
        if let Some(end) = end {
            if end.close != ClientClose::Disconnect(CloseMode::Reset) {
                self.interceptor()
                    .on_event(ProxyEvent::Abandoned(call, Side::After));
            }
            upstream.abandon();
            return Break(end);
        }
        match (request.keep_alive(), keep_alive) {
            (_, true) => Continue(()),
            (false, _) => Break(ConnectionEnd::with_close(
                "the client sent `Connection: close`",
            )),
            (true, false) => Break(ConnectionEnd::with_close(
                "the dependency closed the connection after its reply",
            )),
        }
    }

    fn report_streamed(&self, call: &Call, side: Side, digest: BodyDigest, is_complete: bool) {
        let (len, sha256) = digest.finish();
        self.interceptor().on_event(ProxyEvent::BodyStreamed {
            call,
            side,
            len,
            sha256: &sha256,
            is_complete,
        });
    }
}

/// A response. If its body is incomplete, the [`BodyDecoder`] is present and reads the rest.
type StreamedResponse = (ResponseMessage, Option<BodyDecoder>);

/// Returns a [`ConnectionEnd`] that resets the client's connection. After a normal close, the
/// client could mistake the truncated body for a complete one.
fn truncated_reply(failure: &ReadError) -> ConnectionEnd {
    let reason = match failure {
        ReadError::Ended(StreamEnd::Closed) => {
            "the dependency closed the connection in the middle of its reply".to_owned()
        }
        ReadError::Ended(StreamEnd::Lost(error)) => {
            format!("the connection to the dependency was lost in the middle of its reply: {error}")
        }
        ReadError::Malformed(malformed) => {
            format!("cannot forward the rest of the dependency's reply: {malformed}")
        }
    };
    ConnectionEnd::new(ClientClose::Disconnect(CloseMode::Reset), reason)
}

/// Why a connection ends, and how to close it.
pub(crate) struct ConnectionEnd {
    pub(crate) close: ClientClose,
    pub(crate) reason: String,
}

impl ConnectionEnd {
    pub(crate) fn new(close: ClientClose, reason: impl Into<String>) -> Self {
        Self {
            close,
            reason: reason.into(),
        }
    }

    pub(crate) fn client_closed() -> Self {
        Self::new(
            ClientClose::Disconnected,
            "the client closed the connection",
        )
    }

    pub(crate) fn gate_closed() -> Self {
        Self::new(ClientClose::AwaitExit, "the proxy was blocking traffic")
    }

    pub(crate) fn with_close(reason: impl Into<String>) -> Self {
        Self::new(ClientClose::Disconnect(CloseMode::Close), reason)
    }

    pub(crate) fn discarded(mode: CloseMode) -> Self {
        Self::new(
            ClientClose::Disconnect(mode),
            "a fault closed the connection",
        )
    }
}
