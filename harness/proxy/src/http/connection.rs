//! One connection: request by request, across both boundaries.
//!
//! ```text
//! client ──request──▶ whole ──before──▶ gate ──bytes──▶ dependency
//!                                        │ forwarded
//! client ◀──bytes── after ◀── whole ◀────┴──reply────── dependency
//! ```

mod again;
mod delivery;
mod ending;

use std::net::SocketAddr;
use std::ops::ControlFlow::{self, Break};
use std::pin::pin;
use std::sync::Arc;

pub use self::again::AGAIN;
pub(crate) use self::ending::HttpEnding;
use super::HttpRequest;
use super::body::Rest;
use super::client::{Client, Incoming, Parting};
use super::dialect::Dialect;
use super::message::RequestMessage;
use super::reader::{BODY_LIMIT, MalformedHttp};
use super::upstream::{Forwarded, Hold, Upstream};
use crate::tap::{Before, Call, ConnectionContext, Director, Discard, Gate, Request};
use crate::tls::Stream;
use rehearsal_core::boundary::{Extent, Side};

/// Serves one connection to its end on both sides; returns the reason of the end.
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
    // Whoever is about to be killed must not learn before that a call of its was dropped.
    if gate.is_closed() && matches!(ending.parting, Parting::Discard(_)) {
        ending.parting = Parting::AwaitDeath;
    }
    if cut.is_cancelled() {
        ending = HttpEnding::new(Parting::Discard(Discard::Reset), "cut by a fault");
    }
    tokio::join!(upstream.part(), client.part(ending.parting));
    if cut.is_cancelled() {
        return ending.reason;
    }
    if closing.is_cancelled() {
        return "the tap was closed".to_owned();
    }
    ending.reason
}

pub(super) struct Exchanges<D> {
    pub(super) context: ConnectionContext,
    dialect: D,
    /// Where the tap listens.
    near: Option<SocketAddr>,
}

/// How much of a body is held where nothing that is looked for stands in it.
const HELD: usize = 1024 * 1024;

impl<D: Dialect> Exchanges<D> {
    pub(super) fn director(&self) -> &dyn Director {
        self.context.tap.director.as_ref()
    }

    pub(super) fn gate(&self) -> &Gate {
        &self.context.tap.gate
    }

    /// How much of a request is held before it is passed on.
    fn held(&self) -> usize {
        let tap = &self.context.tap;
        if self.dialect.may_stream() && !tap.director.reads_bodies(&tap.dependency) {
            HELD
        } else {
            BODY_LIMIT
        }
    }

    /// How much of a reply is.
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
                // `select!` would copy it twice.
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
                        "the request was not passed on: {malformed}"
                    ));
                }
                Incoming::Left => return HttpEnding::left(),
                Incoming::Refused(malformed) => {
                    client.refuse(&malformed).await;
                    return HttpEnding::close(format!(
                        "the request was not passed on: {malformed}"
                    ));
                }
            };
            // What a dead process left in its socket is not a call any more.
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
                return HttpEnding::close("its request was answered before it was whole");
            }
        }
    }

    /// A request as a dependency behind TLS gets it: under the name that its certificate bears.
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
            // What is passed on as it comes cannot be repeated.
            Some(Before::ForwardTwice) => twice = rest.is_none(),
            Some(Before::ForwardAgain(later)) => self.make_again(&call, request, later),
            Some(Before::TakeBack | Before::AnswerFirst(_) | Before::Spoil) => {
                let reason = "only a call of a database misbehaves so";
                self.director().misbehaved(&call, Err(reason));
            }
            Some(Before::ForwardInstead(body)) => {
                // What is told of its effect is told of the call that its dependency gets.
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

    /// Forwards a request whose reply nobody gets.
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

    /// Forwards a request and delivers what is answered.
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

    /// What is decided on a call before its dependency gets it. A client that goes away takes
    /// a call along that is held, but none that is late.
    async fn decided(&self, call: &Arc<Call>, client: &mut Client) -> Option<Before> {
        let mut decision = self.director().before(Arc::clone(call));
        let decided = client.hold(&mut decision).await;
        if decided.is_some() || !self.director().is_late(call) {
            return decided;
        }
        client.outlive();
        client.hold(&mut decision).await
    }
}
