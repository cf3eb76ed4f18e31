//! Serves one proxied HTTP connection, one request at a time.
//!
//! ```text
//! client ──request──▶ buffer ──before──▶ gate ──bytes──▶ dependency
//!                                         │ on_forwarded
//! client ◀──bytes── after ◀── buffer ◀────┴──reply────── dependency
//! ```

use std::net::SocketAddr;
use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use rehearsal_core::boundary::{Extent, Side};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::body::{Passed, Rest};
use super::client::{AHEAD_OF_STREAM, Client, Incoming, Parting};
use super::dialect::Dialect;
use super::message::{Delimited, RequestMessage, ResponseMessage, Version};
use super::reader::{BODY_LIMIT, End, MalformedHttp, NoMessage};
use super::upstream::{Broken, Forwarded, Hold, Instead, Upstream};
use super::{HttpRequest, chunked};
use crate::tap::{After, Before, Call, ConnectionContext, Director, Discard, Gate, Reply, Request};
use crate::tls::Stream;

/// Serves a connection until both sides have closed. Returns the reason that it ended.
pub async fn serve<D: Dialect>(stream: Stream, context: ConnectionContext, dialect: D) -> String {
    let stream_address = stream.local_addr().ok();
    let mut client = Client::new(stream, context.closing.clone());
    let mut upstream = Upstream::new(context.tap.clone());
    let (closing, cut) = (context.closing.clone(), context.cut.clone());
    let gate = Arc::clone(&context.tap.gate);
    let mut ending = Exchanges {
        context,
        dialect,
        near: stream_address,
    }
    .run(&mut client, &mut upstream)
    .await;
    // A process that is about to be killed must not notice that its call was dropped.
    if gate.is_closed() && matches!(ending.parting, Parting::Discard(_)) {
        ending.parting = Parting::AwaitDeath;
    }
    if cut.is_cancelled() {
        ending = HttpEnding::new(Parting::Discard(Discard::Reset), "a fault reset the connection");
    }
    tokio::join!(upstream.part(), client.part(ending.parting));
    if cut.is_cancelled() {
        return ending.reason;
    }
    if closing.is_cancelled() {
        return "the proxy was closed".to_owned();
    }
    ending.reason
}

pub(super) struct Exchanges<D> {
    pub(super) context: ConnectionContext,
    dialect: D,
    /// The address that the proxy listens on.
    near: Option<SocketAddr>,
}

/// The number of body bytes to buffer when the interceptor does not need the body.
const HELD: usize = 1024 * 1024;

impl<D: Dialect> Exchanges<D> {
    pub(super) fn director(&self) -> &dyn Director {
        self.context.tap.director.as_ref()
    }

    pub(super) fn gate(&self) -> &Gate {
        &self.context.tap.gate
    }

    /// Returns how many bytes of a request body to buffer before forwarding it.
    fn held(&self) -> usize {
        let tap = &self.context.tap;
        if self.dialect.may_stream() && !tap.director.reads_bodies(&tap.dependency) {
            HELD
        } else {
            BODY_LIMIT
        }
    }

    /// Returns how much of a reply to buffer before delivering it.
    fn hold(&self) -> Hold {
        let tap = &self.context.tap;
        if self.dialect.may_stream() && !tap.director.reads_replies(&tap.dependency) {
            Hold {
                most: HELD,
                may_stream: true,
            }
        } else {
            Hold {
                most: BODY_LIMIT,
                may_stream: false,
            }
        }
    }

    async fn run(&self, client: &mut Client, upstream: &mut Upstream) -> HttpEnding {
        let held = self.held();
        loop {
            let incoming = {
                // Pinned here because `select!` would copy the future twice.
                let next = pin!(client.next(held));
                tokio::select! {
                    biased;
                    incoming = next => incoming,
                    reason = upstream.idle_end() => return HttpEnding::close(reason),
                }
            };
            let (mut request, mut rest) = match incoming {
                Incoming::Request(request, rest) if rest.is_none() || self.dialect.may_stream() => {
                    (request, rest)
                }
                Incoming::Request(..) => {
                    let malformed = MalformedHttp::BodyTooLong;
                    client.refuse(&malformed).await;
                    return HttpEnding::close(format!(
                        "the proxy rejected the request: {malformed}"
                    ));
                }
                Incoming::Left => return HttpEnding::left(),
                Incoming::Refused(malformed) => {
                    client.refuse(&malformed).await;
                    return HttpEnding::close(format!(
                        "the proxy rejected the request: {malformed}"
                    ));
                }
            };
            // Data that a dead process left in its socket does not count as a call.
            if self.gate().is_closed() {
                return HttpEnding::gate_closed();
            }
            let meaning = match self.dialect.request(&mut request) {
                Ok(meaning) => meaning,
                Err(refusal) => {
                    client.send(&refusal.response, &request, false).await;
                    return HttpEnding::close(refusal.reason);
                }
            };
            let meaning = match meaning.get::<HttpRequest>() {
                Some(request) if rest.is_some() => Request::new(HttpRequest {
                    is_cut: true,
                    ..request.clone()
                }),
                _ => meaning,
            };
            let call = Arc::new(Call {
                id: self.director().next_call(),
                author: self.context.tap.author.clone(),
                dependency: self.context.tap.dependency.clone(),
                connection: self.context.id,
                request: meaning,
            });
            let exchanged = self.exchange(call, &request, &mut rest, client, upstream);
            if let Break(ending) = exchanged.await {
                return ending;
            }
            if rest.is_some() {
                return HttpEnding::close("the reply arrived before the request was complete");
            }
        }
    }

    /// Returns the request for a TLS dependency, with `Host` set to the name on its certificate.
    /// Returns `None` without TLS.
    fn addressed(&self, request: &RequestMessage) -> Option<RequestMessage> {
        let remote = self.context.tap.tls.remote.as_ref()?;
        let mut request = request.clone();
        request.headers.remove("host");
        request.headers.push("host", remote.host.as_str());
        self.dialect.sign(&mut request);
        Some(request)
    }

    async fn exchange(
        &self,
        call: Arc<Call>,
        request: &RequestMessage,
        rest: &mut Option<Rest>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<HttpEnding> {
        let altered;
        let mut call = call;
        let mut request = request;
        let mut twice = false;
        match self.decided(&call, client).await {
            None => {
                self.director().abandoned(&call, Side::Before);
                return Break(HttpEnding::left());
            }
            Some(Before::Forward) => {}
            // A streamed body cannot be sent twice.
            Some(Before::ForwardTwice) => twice = rest.is_none(),
            Some(Before::ForwardAgain(later)) => self.make_again(&call, request, later),
            Some(Before::TakeBack | Before::AnswerFirst(_) | Before::Spoil) => {
                let reason = "this fault only applies to database calls";
                self.director().misbehaved(&call, Err(reason));
            }
            Some(Before::ForwardInstead(body)) => {
                // Effects are reported for the altered call, which is the one that the dependency
                // gets.
                let request_instead = self.dialect.with_body(&call.request, &body);
                call = Arc::new(Call {
                    request: request_instead,
                    ..Call::clone(&call)
                });
                altered = RequestMessage {
                    body,
                    ..request.clone()
                };
                request = &altered;
            }
            Some(Before::Discard(how)) => return Break(HttpEnding::discarded(how)),
            Some(Before::Answer(reply)) => {
                return match self.dialect.answer(&reply) {
                    Some(response) => self.send(&call, request, &response, client).await,
                    None => Break(HttpEnding::discarded(Discard::Close)),
                };
            }
        }

        let addressed = self.addressed(request);
        let request = addressed.as_ref().unwrap_or(request);
        if twice {
            self.first_of_two(&call, request, client, upstream).await;
        }
        self.pass_on(call, request, rest, client, upstream).await
    }

    /// Forwards the first of two identical requests and discards its reply.
    async fn first_of_two(
        &self,
        call: &Arc<Call>,
        request: &RequestMessage,
        client: &mut Client,
        upstream: &mut Upstream,
    ) {
        let first = upstream
            .forward(self.gate(), client, request.head(), request.body.clone())
            .await;
        if first.extent == Extent::Whole {
            let to_head = request.method == "HEAD";
            let reply = upstream
                .reply(Some(client), to_head, self.hold(), || {})
                .await;
            self.undelivered(call, reply).await;
        }
    }

    /// Forwards a request and delivers its reply.
    async fn pass_on(
        &self,
        call: Arc<Call>,
        request: &RequestMessage,
        rest: &mut Option<Rest>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<HttpEnding> {
        let forwarded = match rest {
            Some(_) => {
                self.forward_stream(&call, request, rest, client, upstream)
                    .await
            }
            None => {
                upstream
                    .forward(self.gate(), client, request.head(), request.body.clone())
                    .await
            }
        };
        let Forwarded {
            extent,
            left,
            unreachable,
        } = forwarded;
        self.director().forwarded(&call, extent);
        let left = left || client.is_outlived();
        if left {
            let side = if extent == Extent::Nothing {
                Side::Before
            } else {
                Side::After
            };
            self.director().abandoned(&call, side);
        }
        let to_head = request.method == "HEAD";
        if left || (self.gate().is_closed() && extent != Extent::Whole) {
            if extent != Extent::Nothing {
                let reply = upstream.reply(None, to_head, self.hold(), || {}).await;
                self.undelivered(&call, reply).await;
            }
            return Break(if left {
                HttpEnding::left()
            } else {
                HttpEnding::gate_closed()
            });
        }

        let mut left = false;
        let reply = if let Some(reason) = unreachable {
            Err(Upstream::unreachable(reason))
        } else {
            let gone = || {
                left = true;
                self.director().abandoned(&call, Side::After);
            };
            upstream
                .reply(Some(client), to_head, self.hold(), gone)
                .await
        };
        if left {
            self.undelivered(&call, reply).await;
            return Break(HttpEnding::left());
        }
        self.deliver(call, request, reply, client, upstream).await
    }

    /// Waits for the interceptor's decision on a call. Returns `None` if the client disconnects
    /// first, unless the call is only delayed.
    async fn decided(&self, call: &Arc<Call>, client: &mut Client) -> Option<Before> {
        let mut decision = self.director().before(Arc::clone(call));
        let decided = client.hold(&mut decision).await;
        if decided.is_some() || !self.director().is_late(call) {
            return decided;
        }
        client.outlive();
        client.hold(&mut decision).await
    }

    /// Replays a call on a new connection to this proxy, as if the process had sent it. The reply
    /// is discarded.
    fn make_again(&self, call: &Arc<Call>, request: &RequestMessage, later: Option<Duration>) {
        let (context, near) = (self.context.clone(), self.near);
        let (call, mut request) = (Arc::clone(call), request.clone());
        // A new invocation ID stops the decision on the original call from applying to the replay.
        request.headers.remove(INVOCATION);
        let invocation = format!("{AGAIN}{}", call.id);
        request.headers.push(INVOCATION, invocation.into_bytes());
        tokio::spawn(async move {
            let director = &context.tap.director;
            let moment = async {
                match later {
                    Some(later) => {
                        tokio::time::sleep(later).await;
                        true
                    }
                    None => director.moment(&call).await,
                }
            };
            let its_time = tokio::select! {
                its_time = moment => its_time,
                () = context.closing.cancelled() => false,
            };
            if !its_time || context.tap.gate.is_closed() {
                return director.misbehaved(&call, Err("the process exited before the call could be replayed"));
            }
            let made = async {
                let near = near.ok_or(std::io::ErrorKind::NotConnected)?;
                let mut stream = TcpStream::connect(near).await?;
                stream.write_all(&request.head()).await?;
                stream.write_all(&request.body).await?;
                director.misbehaved(&call, Ok("was replayed"));
                let mut answer = Vec::new();
                tokio::select! {
                    read = stream.read_buf(&mut answer) => read.map(|_| ()),
                    () = context.closing.cancelled() => Ok(()),
                }
            };
            let made: std::io::Result<()> = made.await;
            if let Err(error) = made {
                let reason = format!("cannot replay the call: {error}");
                director.misbehaved(&call, Err(&reason));
            }
        });
    }

    /// Reports a reply that the client will not receive.
    async fn undelivered(&self, call: &Arc<Call>, reply: Result<Answer, Broken>) {
        let (reply, _) = self.read_reply(call, reply);
        self.director().after(Arc::clone(call), reply, false).await;
    }

    fn read_reply(
        &self,
        call: &Call,
        reply: Result<Answer, Broken>,
    ) -> (Arc<Reply>, Result<Answer, Broken>) {
        match reply {
            Ok((mut response, rest)) => (
                Arc::new(self.dialect.reply(call, &mut response)),
                Ok((response, rest)),
            ),
            Err(broken) => (
                Arc::new(Reply::Broken {
                    reason: broken.reason.clone(),
                }),
                Err(broken),
            ),
        }
    }

    async fn deliver(
        &self,
        call: Arc<Call>,
        request: &RequestMessage,
        reply: Result<Answer, Broken>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<HttpEnding> {
        let (recorded, reply) = self.read_reply(&call, reply);
        let deliverable = !self.gate().is_closed();
        // Keep a reference to the recorded reply, so that freeing it does not delay the client.
        let after = self
            .director()
            .after(Arc::clone(&call), Arc::clone(&recorded), deliverable);
        match client.hold(after).await {
            None => {
                self.director().abandoned(&call, Side::After);
                Break(HttpEnding::left())
            }
            Some(After::Deliver) => match reply {
                Ok((response, None)) => self.send(&call, request, &response, client).await,
                Ok((response, Some(rest))) => {
                    self.send_stream(&call, request, &response, rest, client, upstream)
                        .await
                }
                Err(Broken {
                    reason,
                    instead: Instead::Discard(how),
                }) => Break(HttpEnding::new(Parting::Discard(how), reason)),
                Err(Broken {
                    reason,
                    instead: Instead::Answer(response),
                }) => self
                    .send(&call, request, &response, client)
                    .await
                    .map_break(|ending| HttpEnding { reason, ..ending }),
            },
            Some(After::Discard(how)) => {
                Self::leave_stream(&reply, upstream);
                Break(HttpEnding::discarded(how))
            }
            Some(After::Replace(instead)) => {
                let is_left = Self::leave_stream(&reply, upstream);
                match self.dialect.answer(&instead) {
                    Some(response) if is_left => {
                        let closing = ResponseMessage {
                            keeps_alive: false,
                            ..response
                        };
                        self.send(&call, request, &closing, client).await
                    }
                    Some(response) => self.send(&call, request, &response, client).await,
                    None => Break(HttpEnding::discarded(Discard::Close)),
                }
            }
        }
    }

    /// Drops the upstream connection if the reply is incomplete, and returns whether it did.
    fn leave_stream(reply: &Result<Answer, Broken>, upstream: &mut Upstream) -> bool {
        let is_left = matches!(reply, Ok((_, Some(_))));
        if is_left {
            upstream.abandon();
        }
        is_left
    }

    /// Sends a response to the client, unless its gate is closed.
    pub(in crate::http) async fn send(
        &self,
        call: &Call,
        request: &RequestMessage,
        response: &ResponseMessage,
        client: &mut Client,
    ) -> ControlFlow<HttpEnding> {
        if self.gate().is_closed() {
            self.director().abandoned(call, Side::After);
            return Break(HttpEnding::gate_closed());
        }
        let is_wanted = request.keeps_alive();
        let keeps_alive = is_wanted && response.keeps_alive;
        if !client.send(response, request, keeps_alive).await {
            self.director().abandoned(call, Side::After);
            return Break(HttpEnding::left());
        }
        match (is_wanted, response.keeps_alive) {
            (true, true) => Continue(()),
            (false, _) => Break(HttpEnding::close(
                "the client sent `Connection: close`",
            )),
            (true, false) => Break(HttpEnding::close("the dependency closed the connection after its reply")),
        }
    }

    /// Forwards a request with a streamed body. Sets `rest` to `None` once the body is complete.
    async fn forward_stream(
        &self,
        call: &Call,
        request: &RequestMessage,
        rest: &mut Option<Rest>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> Forwarded {
        let Some(coming) = rest.as_mut() else {
            return Forwarded::nothing();
        };
        let chunks = coming.length().is_none();
        let begun = request.body.clone();
        let mut passed = Passed::from(&begun);
        let first = if chunks && !begun.is_empty() {
            chunked::chunk(&begun)
        } else {
            begun
        };
        let head = request.head_with(coming.length());
        let mut forwarded = upstream.forward(self.gate(), client, head, first).await;
        let mut is_whole = false;
        while forwarded.extent == Extent::Whole && !is_whole {
            let piece = tokio::select! {
                biased;
                () = self.gate().closed() => {
                    forwarded.extent = Extent::Partly;
                    break;
                }
                piece = client.piece(coming) => piece,
            };
            let Ok(piece) = piece else {
                forwarded.left = true;
                forwarded.extent = Extent::Partly;
                break;
            };
            if let Some(piece) = &piece {
                passed.add(piece);
            }
            is_whole = piece.is_none();
            let next = upstream.forward_piece(self.gate(), client, piece.as_ref(), chunks);
            forwarded = next.await;
            if forwarded.extent != Extent::Whole {
                forwarded.extent = Extent::Partly;
            }
        }
        is_whole &= forwarded.extent == Extent::Whole;
        if is_whole {
            *rest = None;
        }
        if forwarded.extent != Extent::Nothing {
            self.tell_streamed(call, Side::Before, passed, is_whole);
        }
        forwarded
    }

    /// Sends a response with a streamed body to the client.
    async fn send_stream(
        &self,
        call: &Call,
        request: &RequestMessage,
        response: &ResponseMessage,
        mut rest: Rest,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<HttpEnding> {
        if self.gate().is_closed() {
            self.director().abandoned(call, Side::After);
            return Break(HttpEnding::gate_closed());
        }
        let delimited = match (rest.length(), request.version) {
            (Some(length), _) => Delimited::Length(length),
            (None, Version::Eleven) => Delimited::Chunks,
            (None, Version::Ten) => Delimited::End,
        };
        let chunks = delimited == Delimited::Chunks;
        let keeps_alive =
            request.keeps_alive() && response.keeps_alive && delimited != Delimited::End;
        let head = response.begun(request, keeps_alive, delimited);
        let mut passed = Passed::from(&response.body);
        let mut ending = None;
        if !client.send_begun(head, response.body.clone(), chunks).await {
            ending = Some(HttpEnding::left());
        }
        while ending.is_none() {
            let piece = tokio::select! {
                biased;
                () = self.gate().closed() => { ending = Some(HttpEnding::gate_closed()); break; }
                piece = upstream.piece(&mut rest) => piece,
                () = client.gone_within(AHEAD_OF_STREAM) => { ending = Some(HttpEnding::left()); break; }
            };
            match piece {
                Ok(piece) => {
                    if let Some(piece) = &piece {
                        passed.add(piece);
                    }
                    if !client.send_piece(piece.as_ref(), chunks).await {
                        ending = Some(HttpEnding::left());
                    } else if piece.is_none() {
                        break;
                    }
                }
                Err(broken) => ending = Some(broken_off(&broken)),
            }
        }
        self.tell_streamed(call, Side::After, passed, ending.is_none());
        if let Some(ending) = ending {
            if ending.parting != Parting::Discard(Discard::Reset) {
                self.director().abandoned(call, Side::After);
            }
            upstream.abandon();
            return Break(ending);
        }
        match (request.keeps_alive(), keeps_alive) {
            (_, true) => Continue(()),
            (false, _) => Break(HttpEnding::close(
                "the client sent `Connection: close`",
            )),
            (true, false) => Break(HttpEnding::close("the dependency closed the connection after its reply")),
        }
    }

    fn tell_streamed(&self, call: &Call, side: Side, passed: Passed, whole: bool) {
        let (len, sha256) = passed.told();
        self.director().streamed(call, side, len, &sha256, whole);
    }
}

/// The header that all retries of one AWS SDK call share.
const INVOCATION: &str = "amz-sdk-invocation-id";

/// The prefix of the invocation ID of a call that the proxy replays.
pub const AGAIN: &str = "rehearsal-again-";

/// A response, with a decoder for the rest of its body if it is incomplete.
type Answer = (ResponseMessage, Option<Rest>);

/// Resets the client's connection, so that a truncated body does not look complete.
fn broken_off(no: &NoMessage) -> HttpEnding {
    let reason = match no {
        NoMessage::Ended(End::Closed) => {
            "the dependency closed the connection in the middle of its reply".to_owned()
        }
        NoMessage::Ended(End::Lost(error)) => {
            format!("the connection to the dependency was lost in the middle of its reply: {error}")
        }
        NoMessage::Malformed(malformed) => {
            format!("cannot forward the rest of the dependency's reply: {malformed}")
        }
    };
    HttpEnding::new(Parting::Discard(Discard::Reset), reason)
}

/// The reason that a connection ends, and the way to close it.
pub(crate) struct HttpEnding {
    pub(crate) parting: Parting,
    pub(crate) reason: String,
}

impl HttpEnding {
    pub(crate) fn new(parting: Parting, reason: impl Into<String>) -> Self {
        Self {
            parting,
            reason: reason.into(),
        }
    }

    pub(crate) fn left() -> Self {
        Self::new(Parting::Left, "the client closed the connection")
    }

    pub(crate) fn gate_closed() -> Self {
        Self::new(Parting::AwaitDeath, "the gate was closed")
    }

    pub(crate) fn close(reason: impl Into<String>) -> Self {
        Self::new(Parting::Discard(Discard::Close), reason)
    }

    pub(crate) fn discarded(how: Discard) -> Self {
        Self::new(Parting::Discard(how), "the call was discarded")
    }
}
