//! How a connection ends on both sides.
//!
//! The dependency frees a client's locks when *it* has seen the end of the connection, so
//! a connection counts as ended only once the dependency's own end was read.

use std::sync::Arc;

use bytes::BytesMut;
use futures::FutureExt;
use rehearsal_core::boundary::Side as Boundary;
use rehearsal_proxy::tap::wire::{BufferedSocket, Stopped};
use rehearsal_proxy::tap::{After, Call, Discard, Reply};

use super::connection::{Outstanding, PgConnection, tell};
use super::frame::{self, HEADER, MalformedPg};
use super::round_trip::{Progress, RoundTrip};
use super::{PgError, PgReply};

/// Why a connection ends.
#[derive(Debug)]
pub(super) enum PgEnding {
    /// The client left.
    Client(String),
    /// The client said that it would leave.
    Terminated,
    /// The tap is being closed.
    Closing,
    /// The dependency ended the connection.
    Upstream(String),
    /// The director wants it so.
    Discarded(Discard),
    /// The gate is closed, and the client may not notice.
    GateClosed,
    /// The client does not speak the protocol.
    Malformed(MalformedPg),
}

impl From<Stopped> for PgEnding {
    fn from(stopped: Stopped) -> Self {
        match stopped {
            Stopped::GateClosed => Self::GateClosed,
            Stopped::Client(reason) => Self::Client(reason),
            Stopped::Closing => Self::Closing,
        }
    }
}

impl From<MalformedPg> for PgEnding {
    fn from(malformed: MalformedPg) -> Self {
        Self::Malformed(malformed)
    }
}

impl PgConnection {
    /// Ends both sides, and says why.
    pub(super) async fn end(mut self, ending: PgEnding) -> String {
        let ending = match ending {
            PgEnding::Upstream(_) | PgEnding::Discarded(_) if self.context.tap.gate.is_closed() => {
                PgEnding::GateClosed
            }
            ending => ending,
        };
        match &ending {
            PgEnding::Malformed(malformed) => refuse(&mut self.client, malformed).await,
            PgEnding::Upstream(_) | PgEnding::Discarded(Discard::Close) => {
                self.client.finish().await;
            }
            // A client that is about to be killed must not see its connection end before.
            PgEnding::GateClosed => tokio::select! {
                () = self.client.drained() => {}
                () = self.context.closing.cancelled() => {}
            },
            PgEnding::Closing if self.context.cut.is_cancelled() => {
                let _ = self.client.stream.set_zero_linger();
            }
            PgEnding::Client(_)
            | PgEnding::Terminated
            | PgEnding::Closing
            | PgEnding::Discarded(Discard::Reset) => {}
        }
        let client = match ending {
            PgEnding::Discarded(Discard::Reset) => {
                // Closing sends a reset when nothing may linger.
                let _ = self.client.stream.set_zero_linger();
                None
            }
            PgEnding::Client(_) | PgEnding::Closing | PgEnding::GateClosed => None,
            _ => Some(()),
        };
        self.forget_scanned();
        let Self {
            context,
            client: side,
            mut upstream,
            mut session,
            outstanding,
            watch,
            ..
        } = self;
        let mut client = client.map(|()| side);
        let director = &context.tap.director;
        if let Some(call) = outstanding.as_ref().and_then(|it| it.call.as_ref()) {
            director.abandoned(call, Boundary::After);
        }
        upstream.finish().await;
        let mut late = outstanding.filter(|it| it.call.is_some());
        let last = late.as_ref().and_then(|it| it.call.clone());
        let mut told = futures::future::pending().boxed();
        let mut telling = true;
        loop {
            if let Some(whole) = late_reply(&mut late, &mut upstream.buffer, &mut session) {
                let (call, mut round_trip) = whole;
                let mut reply = round_trip.reply();
                reply.effects = tell(&watch, &context, &call, &mut round_trip).await;
                told = director.after(call, Arc::new(Reply::new(reply)), false);
                telling = true;
            }
            if late.is_none() {
                upstream.buffer.clear();
            }
            tokio::select! {
                biased;
                // Nobody gets this reply, so nothing waits for what is decided on it.
                _ = &mut told, if telling => telling = false,
                read = upstream.fill() => if matches!(read, Ok(0) | Err(_)) { break },
                () = drained(&mut client) => client = None,
            }
        }
        for (call, effects) in watch.closed(context.id, last.as_ref()).await {
            director.queue_effects(&call, &effects);
        }
        reason(&ending)
    }

    /// The dependency ended the connection in the middle of a round trip.
    pub(super) async fn broken(&mut self, reason: String) -> PgEnding {
        let Some(Outstanding {
            call, round_trip, ..
        }) = self.outstanding.take()
        else {
            return self.upstream_ended(reason).await;
        };
        let reason = match round_trip.error() {
            Some(error) => format!("{reason} ({} {})", error.code, error.message),
            None => reason,
        };
        if let Some(call) = call {
            match self
                .held_after(
                    &call,
                    Reply::Broken {
                        reason: reason.clone(),
                    },
                )
                .await
            {
                Ok(After::Deliver) => {}
                Ok(After::Discard(discard)) => return PgEnding::Discarded(discard),
                Ok(After::Replace(reply)) => {
                    self.upstream.buffer.clear();
                    if let Some(PgReply {
                        error: Some(error), ..
                    }) = reply.get()
                    {
                        frame::put_error(&mut self.upstream.buffer, "FATAL", error);
                    }
                }
                Err(ending) => return ending,
            }
        }
        self.upstream_ended(reason).await
    }
}

/// The rest of an answer whose client has gone, once it is whole.
fn late_reply(
    late: &mut Option<Outstanding>,
    buffer: &mut BytesMut,
    session: &mut super::round_trip::PgSession,
) -> Option<(Arc<Call>, RoundTrip)> {
    let outstanding = late.as_mut()?;
    loop {
        let (tag, length) = match frame::first(buffer, frame::from_server) {
            Ok(Some(found)) => found,
            Ok(None) => return None,
            Err(_) => {
                *late = None;
                return None;
            }
        };
        let bytes = buffer.split_to(length);
        match outstanding.round_trip.frame(tag, &bytes[HEADER..], session) {
            Ok(Progress::Whole) => {
                let Outstanding {
                    call, round_trip, ..
                } = late.take()?;
                return Some((call?, round_trip));
            }
            Ok(_) => {}
            Err(_) => {
                *late = None;
                return None;
            }
        }
    }
}

/// Waits for the client's own end, so that closing in order does not become a reset.
async fn drained(client: &mut Option<BufferedSocket>) {
    match client {
        Some(client) => client.drained().await,
        None => std::future::pending().await,
    }
}

/// Tells a client why it is not served.
pub(super) async fn refuse(client: &mut BufferedSocket, malformed: &MalformedPg) {
    let mut answer = BytesMut::new();
    let error = PgError {
        code: malformed.code().to_owned(),
        message: malformed.to_string(),
    };
    frame::put_error(&mut answer, "FATAL", &error);
    // It may be gone, or not listening; its connection ends either way.
    let _ = client.stream.write(&answer).now_or_never();
    client.finish().await;
}

fn reason(ending: &PgEnding) -> String {
    match ending {
        PgEnding::Client(reason) => format!("the client {reason}"),
        PgEnding::Terminated => "the client said goodbye".to_owned(),
        PgEnding::Closing => "the tap was closed".to_owned(),
        PgEnding::Upstream(reason) => format!("the dependency {reason}"),
        PgEnding::Discarded(Discard::Close) => "closed by a fault".to_owned(),
        PgEnding::Discarded(Discard::Reset) => "reset by a fault".to_owned(),
        PgEnding::GateClosed => "the gate was closed".to_owned(),
        PgEnding::Malformed(malformed) => format!("the client was refused: {malformed}"),
    }
}
