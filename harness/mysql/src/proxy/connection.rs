//! Serves one connection, one command at a time.
//!
//! A command that is a call takes this path: `exchange` asks the interceptor, `perform` sends the
//! command and buffers its response, `forward` asks the interceptor about that response, and
//! `deliver` writes it to the client. Any other command skips the interceptor.

use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use mysql_common::constants::StatusFlags;
use rehearsal_core::call::{Extent, Side};
use rehearsal_core::sql::StatementKind;
use rehearsal_proxy::intercept::socket::{self, BufferedSocket, Interrupted, close_reason};
use rehearsal_proxy::intercept::{
    Call, CloseMode, ConnectionContext, ProxyEvent, Reply, ReplyAction, Request, RequestAction,
};
use rehearsal_proxy::tls::{Authority, Stream};
use rehearsal_sql::SqlReply;
use rehearsal_sql::table::TableWatcher;

use super::Shared;
use super::confinement::report_denial;
use super::greeting::log_both_in;
use super::session::{Exchange, Session};
use crate::packet::{self, Malformed, command};
use crate::response::Response;

/// The start of a longer response is delivered before the interceptor has seen its end.
const MAX_BUFFERED_REPLY: usize = 8 << 20;
/// At this limit the proxy stops reading from a client, and so cannot notice a disconnect.
const MAX_READ_AHEAD: usize = 16 << 20;
const DEADLOCK: u16 = 1213;
const READ_ONLY: u16 = 1290;
const UNKNOWN_COMMAND: u16 = 1047;

/// The reason that a connection ends.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("the client {0}")]
    Client(String),
    #[error("the dependency {0}")]
    Server(String),
    #[error("the proxy was closed")]
    Closing,
    #[error("a fault closed the connection")]
    Fault(CloseMode),
    #[error("the proxy was blocking traffic")]
    GateClosed,
    #[error("the proxy rejected the client: {0}")]
    Malformed(#[from] Malformed),
}

impl From<Interrupted> for End {
    fn from(interrupted: Interrupted) -> Self {
        match interrupted {
            Interrupted::GateClosed => Self::GateClosed,
            Interrupted::Client(reason) => Self::Client(reason),
            Interrupted::Closing => Self::Closing,
        }
    }
}

struct Connection {
    context: ConnectionContext,
    client: BufferedSocket,
    server: BufferedSocket,
    session: Session,
    watcher: Arc<TableWatcher>,
    /// See [`Shared::is_confined`].
    is_confined: bool,
    /// The part of a response that the client has not got yet.
    output: BytesMut,
    /// The sequence number with which the client expects its response to start.
    sequence: u8,
    /// A command that the server has got, at least in part, but has not answered.
    outstanding: Option<Exchange>,
    /// The call of `outstanding`, or the call during which the server has closed the connection.
    last_call: Option<Arc<Call>>,
}

/// Returns why the connection has ended.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    authority: Option<Arc<Authority>>,
    shared: Shared,
) -> String {
    let mut client = BufferedSocket::new(client);
    if let Err(interrupted) =
        socket::wait_while_hanging(&context, &mut client, MAX_READ_AHEAD).await
    {
        return End::from(interrupted).to_string();
    }
    let starting = async {
        // The server's limit for a login would pass in skipped time.
        let _hold = context.proxy.interceptor.hold_clock();
        let connected = context.proxy.connect().await;
        // It is too late to refuse the client, so a server that is down shows as a reset.
        let mut server =
            BufferedSocket::new(connected.inspect_err(|_| drop(client.stream.reset_on_close()))?);
        let session = log_both_in(
            &mut client,
            &mut server,
            &context,
            authority.as_deref(),
            &shared,
        )
        .await?;
        std::io::Result::Ok((server, session))
    };
    let (server, mut session) = match context
        .closing
        .run_until_cancelled(Box::pin(starting))
        .await
    {
        Some(Ok(started)) => started,
        Some(Err(error)) => return format!("the login failed: {error}"),
        None => return End::Closing.to_string(),
    };
    session.reads_rows |= context
        .proxy
        .interceptor
        .needs_reply_bodies(&context.proxy.dependency);
    let watcher = shared.watcher;
    let output = BytesMut::new();
    let mut connection = Box::new(Connection {
        context,
        client,
        server,
        session,
        watcher,
        output,
        is_confined: shared.is_confined,
        sequence: 1,
        outstanding: None,
        last_call: None,
    });
    let Err(end) = connection.run().await;
    connection.close(end).await
}

impl Connection {
    async fn run(&mut self) -> Result<std::convert::Infallible, End> {
        loop {
            while let Some(message) = packet::first(&self.client.buffer)? {
                let length = message.wire_len;
                let payload = message.payload.into_owned();
                self.sequence = message.next_sequence;
                self.client.buffer.advance(length);
                if payload == [command::QUIT] {
                    return Err(End::Client("quit".to_owned()));
                }
                let exchange = self.session.begin(payload)?;
                self.exchange(exchange).await?;
                self.deliver().await?;
            }
            tokio::select! {
                biased;
                read = self.client.fill() => if let Some(reason) = close_reason(read) {
                    return Err(End::Client(reason));
                },
                // An idle server sends only the error with which it closes the connection.
                read = self.server.fill() => if let Some(reason) = close_reason(read) {
                    self.output = self.server.buffer.split();
                    return Err(End::Server(reason));
                },
                () = self.context.closing.cancelled() => return Err(End::Closing),
            }
        }
    }

    /// Handles one command, and leaves its response in `output`.
    async fn exchange(&mut self, exchange: Exchange) -> Result<(), End> {
        let Some(request) = self.session.request(&exchange) else {
            socket::wait_while_hanging(&self.context, &mut self.client, MAX_READ_AHEAD).await?;
            return self.perform(exchange, None).await.map(drop);
        };
        let call = self
            .context
            .new_call(Request::new(request), self.client.buffer.len());
        let is_commit = matches!(
            exchange.kinds().collect::<Vec<_>>()[..],
            [StatementKind::Commit { .. }]
        );
        match socket::await_decision(&call, &self.context, &mut self.client, MAX_READ_AHEAD).await?
        {
            RequestAction::Forward
            | RequestAction::ForwardTwice
            | RequestAction::ForwardWithBody(_) => {}
            RequestAction::Disconnect(mode) => return Err(End::Fault(mode)),
            RequestAction::Respond(reply) => {
                self.session.withhold(&exchange);
                // The server already has the values that the client sent ahead for this execution.
                // Reset the statement, or they would be used in the next one.
                if let Some((id, true)) = exchange.executed {
                    let reset = self
                        .session
                        .begin([&[command::RESET][..], &id.to_le_bytes()].concat())?;
                    self.perform_silently(reset).await?;
                }
                return self.respond(&reply, is_commit).await;
            }
        }
        self.forward(exchange, &call).await
    }

    /// Sends a call to the server, and applies any fault to the reply.
    async fn forward(&mut self, exchange: Exchange, call: &Arc<Call>) -> Result<(), End> {
        let (reply, end) = match self.perform(exchange, Some(call)).await {
            Ok(reply) => (Reply::new(reply), Ok(())),
            Err(End::Server(reason)) => (
                Reply::Broken {
                    reason: reason.clone(),
                },
                Err(End::Server(reason)),
            ),
            Err(end) => return Err(end),
        };
        match socket::await_reply_decision(
            call,
            reply,
            &self.context,
            &mut self.client,
            MAX_READ_AHEAD,
        )
        .await?
        {
            ReplyAction::Deliver => end,
            ReplyAction::Disconnect(mode) => Err(End::Fault(mode)),
            ReplyAction::Replace(reply) => {
                end?;
                let is_commit = false;
                self.respond(&reply, is_commit).await
            }
        }
    }

    /// Puts an injected reply in `output`, and does to the transaction what that error would have done.
    async fn respond(&mut self, reply: &Reply, is_commit: bool) -> Result<(), End> {
        let reply = reply
            .get::<SqlReply>()
            .ok_or(End::Fault(CloseMode::Close))?;
        let payload = match &reply.error {
            None => packet::ok(self.session.status),
            Some(error) => {
                // The engine names a read-only server by its SQLSTATE, which is not an error number.
                let number = error
                    .code
                    .parse()
                    .ok()
                    .filter(|code| *code < 10_000)
                    .unwrap_or(READ_ONLY);
                // Other errors undo only their own statement, and a later commit keeps the rest.
                if number == DEADLOCK || is_commit {
                    self.run_own("rollback").await?;
                }
                packet::error(number, &describe(number, &error.message))
            }
        };
        self.output = packet::encode(self.sequence, &payload)[..].into();
        Ok(())
    }

    async fn run_own(&mut self, sql: &str) -> Result<(), End> {
        let exchange = self.session.own(sql);
        self.perform_silently(exchange).await
    }

    /// Like `perform`, for a command of the proxy. The client does not get the response.
    async fn perform_silently(&mut self, exchange: Exchange) -> Result<(), End> {
        let kept = self.output.split();
        let performed = self.perform(exchange, None).await;
        self.output = kept;
        performed.map(drop)
    }

    /// Forwards a command and reads its response.
    async fn perform(
        &mut self,
        exchange: Exchange,
        call: Option<&Arc<Call>>,
    ) -> Result<SqlReply, End> {
        call.inspect(|call| self.watcher.on_forward(call));
        let bytes = packet::encode(0, &exchange.payload);
        let (extent, interrupted) = socket::forward(
            &bytes,
            &self.context,
            &mut self.server,
            &mut self.client,
            MAX_READ_AHEAD,
        )
        .await;
        call.inspect(|call| {
            self.context
                .proxy
                .interceptor
                .on_event(ProxyEvent::Forwarded(call, extent));
        });
        if extent == Extent::Nothing {
            call.inspect(|call| self.watcher.forget(call.id));
        } else {
            self.outstanding = Some(exchange);
            self.last_call = call.cloned();
        }
        if let Some(interrupted) =
            interrupted.or(self.client.close_reason.take().map(Interrupted::Client))
        {
            return Err(interrupted.into());
        }
        while !self.read_response()? {
            if self.output.len() > MAX_BUFFERED_REPLY {
                self.deliver().await?;
            }
            tokio::select! {
                biased;
                read = self.server.fill() => if let Some(reason) = close_reason(read) {
                    self.outstanding = None;
                    return Err(End::Server(reason));
                },
                reason = self.client.wait_closed(MAX_READ_AHEAD) => return Err(End::Client(reason)),
                () = self.context.closing.cancelled() => return Err(End::Closing),
            }
        }
        Ok(self.finish().await)
    }

    /// Moves the packets that have arrived to `output`. Returns whether the response is complete.
    fn read_response(&mut self) -> Result<bool, End> {
        let Some(Exchange { response, .. }) = &mut self.outstanding else {
            return Ok(false);
        };
        let not_mysql = |malformed| End::Server(format!("sent a {malformed}"));
        while !response.is_complete()
            && let Some(message) = packet::first(&self.server.buffer).map_err(not_mysql)?
        {
            response.push(&message.payload).map_err(not_mysql)?;
            let length = message.wire_len;
            self.output.extend_from_slice(&self.server.buffer[..length]);
            self.server.buffer.advance(length);
        }
        Ok(response.is_complete())
    }

    /// Processes the complete response to the outstanding command.
    async fn finish(&mut self) -> SqlReply {
        let exchange = self
            .outstanding
            .take()
            .expect("a response belongs to a command");
        if self.is_confined
            && let Some(error) = &exchange.response.error
        {
            report_denial(&self.context.proxy, error);
        }
        // An error has no status flags, so a ping must show whether the transaction is still open.
        let mut status = None;
        if exchange.response.error.is_some() && !self.session.commits_by_itself() {
            status = self.ask(command::PING).await;
        }
        let (mut reply, summary) = self.session.finish(exchange, status);
        if let Some(call) = self.last_call.take() {
            reply.effects = self.watcher.effects_of(&call, summary, &self.context).await;
        }
        reply
    }

    /// Sends a command of the proxy past the gate, and returns the flags in its response.
    async fn ask(&mut self, command: u8) -> Option<StatusFlags> {
        self.server
            .stream
            .write(&packet::encode(0, &[command]))
            .await
            .ok()?;
        let mut response = Response::to(command, 0);
        response
            .push(&packet::read(&mut self.server).await.ok()?.0)
            .ok()?;
        Some(response.outcomes.pop()?.status)
    }

    async fn deliver(&mut self) -> Result<(), End> {
        let output = self.output.split();
        let written = self
            .context
            .closing
            .run_until_cancelled(self.client.stream.write(&output))
            .await;
        written
            .ok_or(End::Closing)?
            .map_err(|error| End::Client(format!("lost its connection: {error}")))
    }

    /// Returns once the server has ended the session and released its locks.
    async fn close(&mut self, mut end: End) -> String {
        if matches!(end, End::Server(_) | End::Fault(_)) && self.context.proxy.gate.is_closed() {
            end = End::GateClosed;
        }
        match &end {
            // The client is about to be killed, and must not react to a disconnect first.
            End::GateClosed => drop(
                self.context
                    .closing
                    .run_until_cancelled(self.client.drain())
                    .await,
            ),
            End::Server(_) => drop(self.deliver().await),
            End::Malformed(malformed) => {
                self.context.proxy.report_refusal(malformed);
                self.output = packet::encode(
                    self.sequence,
                    &packet::error(UNKNOWN_COMMAND, &malformed.to_string()),
                )[..]
                    .into();
                drop(self.deliver().await);
            }
            _ => {}
        }
        if matches!(end, End::Fault(CloseMode::Reset)) || self.context.reset.is_cancelled() {
            drop(self.client.stream.reset_on_close());
        } else {
            self.client.shutdown().await;
        }
        let interceptor = Arc::clone(&self.context.proxy.interceptor);
        let last_call = self.last_call.clone();
        if self.outstanding.is_none() {
            // The server closes its socket before it rolls back, so a closed socket does not prove
            // that the locks are free. A reset rolls back before it is answered.
            self.ask(command::RESET_CONNECTION).await;
            drop(
                self.server
                    .stream
                    .write(&packet::encode(0, &[command::QUIT]))
                    .await,
            );
        } else if let Some(call) = &last_call {
            interceptor.on_event(ProxyEvent::Abandoned(call, Side::After));
        }
        self.server.shutdown().await;
        // A statement that waits for a lock outlives its client, and takes effect later.
        loop {
            if self.read_response().unwrap_or_default() {
                let reply = Arc::new(Reply::new(self.finish().await));
                if let Some(call) = &last_call {
                    interceptor.after(Arc::clone(call), reply, false).await;
                }
            }
            self.output.clear();
            if close_reason(self.server.fill().await).is_some() {
                break;
            }
        }
        self.watcher
            .on_close(last_call.as_ref(), &self.context)
            .await;
        end.to_string()
    }
}

/// Adds the server's own words, because frameworks such as Laravel recognize these errors by their text.
fn describe(number: u16, message: &str) -> String {
    match number {
        DEADLOCK => format!(
            "Deadlock found when trying to get lock; try restarting transaction ({message})"
        ),
        1205 => format!("Lock wait timeout exceeded; try restarting transaction ({message})"),
        READ_ONLY => format!(
            "The MySQL server is running with the --read-only option so it cannot execute this statement ({message})"
        ),
        _ => message.to_owned(),
    }
}
