//! How a connection ends on both sides, and what becomes of its deliveries.

use std::time::Duration;

use futures::FutureExt;
use rehearsal_core::boundary::Side as Boundary;
use rehearsal_proxy::tap::Discard;
use rehearsal_proxy::tap::wire::{Stopped, ended};

use super::connection::{AmqpConnection, decided};
use super::downward::Down;
use super::frame::MalformedAmqp;

/// How long a client has to read the rest and close its side. An idle one may never look.
const FAREWELL: Duration = Duration::from_secs(1);

/// Stands in for the heartbeat timeout, which is often a minute.
const MISSED_HEARTBEATS: Duration = Duration::from_secs(2);

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(super) enum AmqpEnding {
    #[error("the client {0}")]
    Client(String),
    #[error("the dependency {0}")]
    Broker(String),
    #[error("the tap was closed")]
    Closing,
    #[error("{} by a fault", if *.0 == Discard::Reset { "reset" } else { "closed" })]
    Discarded(Discard),
    #[error("closed to get its deliveries back")]
    Revoked,
    #[error("it fell silent when a call was swallowed")]
    Swallowed,
    #[error("the gate was closed")]
    GateClosed,
    #[error("the client was refused: {0}")]
    Malformed(MalformedAmqp),
}

impl From<Stopped> for AmqpEnding {
    fn from(stopped: Stopped) -> Self {
        match stopped {
            Stopped::GateClosed => Self::GateClosed,
            Stopped::Client(reason) => Self::Client(reason),
            Stopped::Closing => Self::Closing,
        }
    }
}

impl AmqpConnection {
    pub(super) async fn end(&mut self, ending: &AmqpEnding) {
        let _over = self.link.over.clone().drop_guard();
        if let AmqpEnding::Revoked = ending {
            // The fault that asked for it may be at a call of this very connection.
            self.end_broker(false).await;
            self.finish_decisions().await;
            return self.end_client(ending).await;
        }
        if let AmqpEnding::Swallowed = ending {
            // Without heartbeats neither side ever learns that nothing passes any more.
            tokio::select! {
                () = tokio::time::sleep(MISSED_HEARTBEATS), if self.beats => {}
                () = self.client.side.drained() => {}
                () = self.link.revoked.cancelled() => {}
                () = self.context.closing.cancelled() => {}
            }
        }
        let is_gated = self.context.tap.gate.is_closed();
        if is_gated {
            self.finish_decisions().await;
        }
        self.abandon();
        if let AmqpEnding::GateClosed = ending {
            // A client that is about to be killed must not see its connection end before.
            tokio::select! {
                () = self.client.side.drained() => {}
                () = self.context.closing.cancelled() => {}
            }
        }
        self.end_broker(is_gated || matches!(ending, AmqpEnding::Client(_)))
            .await;
        self.end_client(ending).await;
    }

    /// Lets the director finish what it does at held calls, for as long as the client stays.
    async fn finish_decisions(&mut self) {
        while self.held_call.is_some() || self.held_delivery.is_some() {
            tokio::select! {
                biased;
                _ = decided(&mut self.held_call) => {}
                _ = decided(&mut self.held_delivery) => {}
                () = self.client.side.drained() => self.abandon(),
                () = self.context.closing.cancelled() => self.abandon(),
            }
        }
    }

    fn abandon(&mut self) {
        for held in [self.held_call.take(), self.held_delivery.take()]
            .into_iter()
            .flatten()
        {
            // The stages of a reply are passed when its decision is first polled.
            if held.side == Boundary::Before || held.decision.now_or_never().is_none() {
                self.director().abandoned(&held.call, held.side);
            }
        }
    }

    async fn end_broker(&mut self, may_be_dead: bool) {
        self.client.side.left.get_or_insert_default();
        self.last_answer().await;
        let mut unacknowledged = self
            .channels
            .values()
            .flat_map(|it| it.unacknowledged.values());
        let has_in_hand = unacknowledged.any(Option::is_some);
        // The history tells what a process died with, so the broker learns of it only then.
        if has_in_hand && may_be_dead && self.director().died(&self.context.tap.author).await {
            self.forget(0);
        }
        self.release(0);
        for down in self.down.drain(..) {
            if let Down::Delivery(delivery) = down {
                delivery
                    .receipt
                    .and_then(|receipt| self.view.queues().release(&receipt));
            }
        }
        self.broker.side.finish().await;
        self.broker.side.drained().await;
        self.link.over.cancel();
    }

    /// Records the outcome of a call that the broker has got.
    async fn last_answer(&mut self) {
        let Some(current) = self.current.as_ref().filter(|_| self.awaits_broker()) else {
            return;
        };
        self.director().abandoned(&current.call, Boundary::After);
        while self.read_broker().await.is_ok() && self.awaits_broker() {
            self.broker.side.left = ended(self.broker.side.fill().await);
        }
        if let Some(held) = self.held_call.take() {
            held.decision.await;
        }
    }

    async fn end_client(&mut self, ending: &AmqpEnding) {
        self.current = None;
        if self.context.cut.is_cancelled()
            || matches!(ending, AmqpEnding::Discarded(Discard::Reset))
        {
            // Closing sends a reset when nothing may linger.
            let _ = self.client.side.stream.set_zero_linger();
            return;
        }
        let in_order = async {
            let stream = &self.client.side.stream;
            let _ = stream.write_buffered(&mut self.out, &mut self.unsent).await;
            self.client.side.finish().await;
            // Bytes that are left unread would make a reset of it.
            self.client.side.drained().await;
        };
        let _ = tokio::time::timeout(FAREWELL, self.context.closing.run_until_cancelled(in_order))
            .await;
    }
}
