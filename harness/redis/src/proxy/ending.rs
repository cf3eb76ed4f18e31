//! How a connection ends on both sides. It has ended only once the dependency's own end
//! was read: a pop that waits takes nothing any more then.

use std::sync::Arc;

use futures::FutureExt;
use rehearsal_core::boundary::Side as Boundary;
use rehearsal_proxy::tap::Discard;
use rehearsal_proxy::tap::wire::BufferedSocket;

use super::connection::{RedisConnection, RedisEnding, for_client, next_frame, reply_to};

impl RedisConnection {
    /// Ends both sides, and says why.
    pub(super) async fn end(mut self, ending: RedisEnding) -> String {
        match &ending {
            RedisEnding::Malformed(malformed) => {
                let answer = format!("-ERR Protocol error: {malformed}\r\n");
                // It may be gone, or not listening; its connection ends either way.
                let _ = self.client.stream.write(answer.as_bytes()).now_or_never();
                self.client.finish().await;
            }
            RedisEnding::Upstream(_) | RedisEnding::Discarded(Discard::Close) => {
                self.client.finish().await;
            }
            // A client that is about to be killed must not see its connection end before.
            RedisEnding::GateClosed => tokio::select! {
                () = self.client.drained() => {}
                () = self.context.closing.cancelled() => {}
            },
            RedisEnding::Closing if !self.context.cut.is_cancelled() => {}
            RedisEnding::Closing | RedisEnding::Discarded(Discard::Reset) => {
                // Closing sends a reset when nothing may linger.
                let _ = self.client.stream.set_zero_linger();
            }
            RedisEnding::Client(_) => {}
        }
        let stays = matches!(
            ending,
            RedisEnding::Malformed(_)
                | RedisEnding::Upstream(_)
                | RedisEnding::Discarded(Discard::Close)
        );
        let Self {
            context,
            client,
            mut upstream,
            mut session,
            mut scanner,
            outstanding: mut late,
            mut script,
            view,
            ..
        } = self;
        // Whoever need not read to the end is closed at once.
        let mut client = stays.then_some(client);
        let director = &context.tap.director;
        if let Some(call) = &late {
            director.abandoned(call, Boundary::After);
        }
        upstream.finish().await;
        let mut told = futures::future::pending().boxed();
        let mut telling = true;
        loop {
            while late.is_some() {
                match next_frame(&mut upstream.buffer, &mut scanner) {
                    Ok(Some((_, value))) if session.takes_push(&value) => {}
                    Ok(Some(answer)) => {
                        if let Some((_, value)) = for_client(script.as_mut(), answer)
                            && let Some(call) = late.take()
                        {
                            let reply = reply_to(&call, value, &view, script.as_ref()).await;
                            told = director.after(call, Arc::new(reply), false);
                            telling = true;
                        }
                    }
                    Ok(None) => break,
                    Err(_) => late = None,
                }
            }
            if late.is_none() {
                script = None;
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
        reason(&ending)
    }
}

/// Waits for the client's own end, so that closing in order does not become a reset.
async fn drained(client: &mut Option<BufferedSocket>) {
    match client {
        Some(client) => client.drained().await,
        None => std::future::pending().await,
    }
}

fn reason(ending: &RedisEnding) -> String {
    match ending {
        RedisEnding::Client(reason) => format!("the client {reason}"),
        RedisEnding::Closing => "the tap was closed".to_owned(),
        RedisEnding::Upstream(reason) => format!("the dependency {reason}"),
        RedisEnding::Discarded(Discard::Close) => "closed by a fault".to_owned(),
        RedisEnding::Discarded(Discard::Reset) => "reset by a fault".to_owned(),
        RedisEnding::GateClosed => "the gate was closed".to_owned(),
        RedisEnding::Malformed(malformed) => format!("the client was refused: {malformed}"),
    }
}
