//! A reply on its way back: recorded, decided on, and given to the client.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

use rehearsal_core::boundary::Side;

use super::{Exchanges, HttpEnding};
use crate::http::body::Rest;
use crate::http::client::{Client, Parting};
use crate::http::dialect::Dialect;
use crate::http::message::{RequestMessage, ResponseMessage};
use crate::http::upstream::{Broken, Instead, Upstream};
use crate::tap::{After, Call, Discard, Reply};

/// A reply, and what of its body is still to come.
type Answer = (ResponseMessage, Option<Rest>);

impl<D: Dialect> Exchanges<D> {
    /// Reports a reply that nobody will get.
    pub(super) async fn undelivered(&self, call: &Arc<Call>, reply: Result<Answer, Broken>) {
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

    pub(super) async fn deliver(
        &self,
        call: Arc<Call>,
        request: &RequestMessage,
        reply: Result<Answer, Broken>,
        client: &mut Client,
        upstream: &mut Upstream,
    ) -> ControlFlow<HttpEnding> {
        let (recorded, reply) = self.read_reply(&call, reply);
        let deliverable = !self.gate().is_closed();
        // What was recorded is kept, so that the client does not wait while it is freed.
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

    /// Whether a reply was not read whole: nobody reads the rest of it.
    fn leave_stream(reply: &Result<Answer, Broken>, upstream: &mut Upstream) -> bool {
        let is_left = matches!(reply, Ok((_, Some(_))));
        if is_left {
            upstream.abandon();
        }
        is_left
    }

    /// Gives the client a response, unless it is as good as dead.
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
                "the client asked to close after its request",
            )),
            (true, false) => Break(HttpEnding::close("the dependency closes after its reply")),
        }
    }
}
