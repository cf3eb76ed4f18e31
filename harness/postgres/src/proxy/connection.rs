//! Serves one proxied PostgreSQL connection, one round trip at a time.
//!
//! A *segment* is the client's messages up to one that ends a request, such as `Sync` or `Flush`. A
//! *round trip* is a segment and the server's reply to it.
//!
//! A *gate* is a switch that can block all writes to the server. The harness closes the gate just
//! before it kills the client, so that nothing more from that client reaches the server.
//!
//! # Authentication
//!
//! Over TLS, the server offers SCRAM authentication with channel binding, which ties the login to
//! the server's certificate. If the proxy forwarded that offer, the client would use the proxy's
//! certificate instead, and the login would fail. If the proxy removed the offer, the server would
//! reject the login as a downgrade attack. The proxy therefore asks the client for the password and
//! runs the SCRAM exchange (RFC 5802) itself, without channel binding. The server still decides
//! whether the password is correct.
//!
//! # `Flush`
//!
//! Outside a transaction, a statement commits at the next `Sync`. Some clients send `Execute`,
//! `Flush` and `Sync` in separate packets without waiting in between. The proxy treats these as one
//! round trip, so that the call ends after its commit. Other clients wait for the reply to the
//! `Flush`. Their `Sync` is a separate call, which counts as the commit.
//!
//! # Injected errors
//!
//! If the proxy sent an injected error only to the client, the transaction would stay intact on the
//! server. A later `COMMIT` would then commit work that the client believes has failed. The proxy
//! therefore makes the transaction fail on the server too.
//!
//! # Closing
//!
//! The server releases a client's locks only after it notices that the connection has closed. When
//! a client disconnects, the proxy therefore waits until the server has closed its side too. Only
//! then does the proxy report the disconnect.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use rehearsal_core::call::{Extent, Side};
use rehearsal_core::sql::StatementKind;
use rehearsal_proxy::intercept::socket::{self, BufferedSocket, Interrupted, close_reason};
use rehearsal_proxy::intercept::{
    Call, CloseMode, ConnectionContext, ProxyEvent, Reply, ReplyAction, Request, RequestAction,
};

use super::copy::{CopyContext, CopyIn};
use super::frame::{self, HEADER_LEN, MalformedPg, lossy};
use super::round_trip::{PgSession, Progress, RoundTrip};
use super::segment::{Segment, SegmentEnd, Segmenter};
use super::startup::{CancelKeyGuard, CancelKeys};
use super::{Login, confinement};
use super::{SqlError, SqlReply, TransactionStatus};
use rehearsal_sql::table::TableWatcher;

/// The maximum number of reply bytes to buffer. The rows of a larger reply are streamed to the
/// client. The proxy still withholds the last command tag and `ReadyForQuery` until the interceptor
/// has decided whether to inject a fault.
const MAX_BUFFERED_REPLY: usize = 8 << 20;

/// The maximum number of bytes to read ahead from a client. At this limit the proxy stops reading,
/// so it cannot detect a disconnect until it reads again.
const MAX_READ_AHEAD: usize = 16 << 20;

/// How long to wait for a `Sync` after `Execute` and `Flush`.
const SYNC_WAIT: Duration = Duration::from_millis(200);

/// A round trip that was forwarded to the server and whose reply has not been fully processed yet.
#[derive(Debug)]
pub(super) struct Outstanding {
    /// The call that was reported to the interceptor. `None` if the round trip is not a call, for
    /// example because it only prepares a statement.
    pub(super) call: Option<Arc<Call>>,
    pub(super) round_trip: RoundTrip,
}

/// A proxied connection.
pub(super) struct PgConnection {
    pub(super) context: ConnectionContext,
    pub(super) client: BufferedSocket,
    pub(super) upstream: BufferedSocket,
    pub(super) session: PgSession,
    pub(super) outstanding: Option<Outstanding>,
    pub(super) watcher: Arc<TableWatcher>,
    /// See [`Login::is_confined`].
    pub(super) is_confined: bool,
    /// The number of parsed but undelivered bytes at the start of `upstream.buffer`.
    scanned: usize,
    segmenter: Segmenter,
    /// Whether the client was last seen waiting for the reply to a `Flush`.
    waits_after_flush: bool,
    /// The call during which the server closed the connection. It may still have committed.
    broken_call: Option<Arc<Call>>,
    copy: CopyIn,
}

impl PgConnection {
    pub(super) fn new(
        context: ConnectionContext,
        client: BufferedSocket,
        upstream: BufferedSocket,
        watcher: Arc<TableWatcher>,
    ) -> Self {
        Self {
            context,
            client,
            upstream,
            session: PgSession::default(),
            outstanding: None,
            watcher,
            is_confined: false,
            scanned: 0,
            segmenter: Segmenter::default(),
            waits_after_flush: false,
            broken_call: None,
            copy: CopyIn::default(),
        }
    }

    /// Forwards round trips until the connection ends.
    pub(super) async fn run(&mut self) -> Result<(), CloseReason> {
        loop {
            while let Some(segment) = self.next_segment().await? {
                self.exchange(&segment).await?;
                self.copy.end();
            }
            if !self.upstream.buffer.is_empty() && self.wait_while_hanging().await? {
                // The client may have sent more in the meantime.
                continue;
            }
            self.forward_asynchronous().await?;
            tokio::select! {
                biased;
                read = self.client.fill() => match read {
                    Ok(0) => return Err(CloseReason::Client("closed its connection".to_owned())),
                    Ok(_) => {}
                    Err(error) => {
                        return Err(CloseReason::Client(format!("lost its connection: {error}")));
                    }
                },
                read = self.upstream.fill() => if let Some(reason) = close_reason(read) {
                    return Err(self.handle_upstream_close(reason).await);
                },
                () = self.context.closing.cancelled() => return Err(CloseReason::Closing),
            }
        }
    }

    async fn wait_while_hanging(&mut self) -> Result<bool, CloseReason> {
        Ok(socket::wait_while_hanging(&self.context, &mut self.client, MAX_READ_AHEAD).await?)
    }

    async fn next_segment(&mut self) -> Result<Option<Segment>, CloseReason> {
        if self.segmenter.is_between_segments() && self.forward_copy_data().await? {
            return Ok(None);
        }
        let mut segment = self.segmenter.next_segment(&mut self.client.buffer)?;
        if let Some(segment) = segment
            .as_mut()
            .filter(|segment| segment.flushes_execution())
        {
            self.wait_for_next_message().await;
            if segment.take_sync(&mut self.client.buffer) {
                self.waits_after_flush = false;
            }
        }
        Ok(segment)
    }

    /// Waits briefly for the message that follows a `Flush`, unless this client is known to wait
    /// for the reply first.
    async fn wait_for_next_message(&mut self) {
        if self.waits_after_flush {
            return;
        }
        let client = &mut self.client;
        let reading = async {
            while client.buffer.len() < HEADER_LEN && matches!(client.fill().await, Ok(1..)) {}
        };
        self.waits_after_flush = tokio::time::timeout(SYNC_WAIT, reading).await.is_err();
    }

    /// Forwards messages that the server sends between round trips.
    async fn forward_asynchronous(&mut self) -> Result<(), CloseReason> {
        while let Some((tag, body)) = self.next_frame()? {
            // `S` is `ParameterStatus`, with which the server announces a changed setting.
            if tag == b'S' {
                self.session
                    .on_parameter_status(&self.upstream.buffer[body]);
            }
        }
        self.deliver().await
    }

    /// Advances past the server's next complete frame. Returns its tag and the range of its body.
    fn next_frame(&mut self) -> Result<Option<(u8, std::ops::Range<usize>)>, CloseReason> {
        let start = self.scanned;
        match frame::first(&self.upstream.buffer[start..], frame::is_server_tag) {
            Ok(Some((tag, length))) => {
                self.scanned += length;
                // `A` carries a `NOTIFY`, and `E` is `ErrorResponse`.
                if tag == b'A' {
                    self.report_notify(&self.upstream.buffer[start + HEADER_LEN..self.scanned]);
                }
                if tag == b'E'
                    && self.is_confined
                    && let Some((reason, hint)) =
                        confinement::denial(&self.upstream.buffer[start + HEADER_LEN..self.scanned])
                {
                    self.context.proxy.report_denied(&reason, hint);
                }
                Ok(Some((tag, start + HEADER_LEN..self.scanned)))
            }
            Ok(None) => Ok(None),
            Err(malformed) => Err(not_postgres(&malformed)),
        }
    }

    /// Reports a `NOTIFY` message to the interceptor. `body` holds the sender's PID, the channel
    /// and the payload.
    fn report_notify(&self, body: &[u8]) {
        let texts = body.get(4..).unwrap_or_default();
        let mut texts = texts.split(|&byte| byte == 0).map(frame::lossy);
        if let (Some(channel), Some(payload)) = (texts.next(), texts.next()) {
            let proxy = &self.context.proxy;
            proxy.interceptor.on_event(ProxyEvent::Pushed {
                caller: &proxy.caller,
                dependency: &proxy.dependency,
                channel: &channel,
                payload: &payload,
            });
        }
    }

    /// Handles one round trip, from request to reply.
    async fn exchange(&mut self, segment: &Segment) -> Result<(), CloseReason> {
        let round_trip = RoundTrip::begin(segment, &mut self.session)?;
        let request = round_trip.request(&self.session).map(Request::new);
        let call = request.map(|request| self.context.new_call(request, self.client.buffer.len()));
        if let Some(call) = &call {
            match self.intercept_request(call).await? {
                RequestAction::Forward
                | RequestAction::ForwardTwice
                | RequestAction::ForwardWithBody(_) => {}
                RequestAction::Disconnect(mode) => return Err(CloseReason::Discarded(mode)),
                RequestAction::Respond(ref reply) if let Some(reply) = reply.get::<SqlReply>() => {
                    // The server never sees this segment, so forget the statements that it prepares
                    // or closes.
                    self.session.names.undo_from(0);
                    return self.respond(round_trip, reply).await;
                }
                // The injected reply is not a PostgreSQL reply, so it cannot be sent to this
                // client.
                RequestAction::Respond(_) => return Err(CloseReason::Discarded(CloseMode::Close)),
            }
        } else if segment.end != SegmentEnd::Terminate {
            self.wait_while_hanging().await?;
        }
        self.forward_and_deliver(segment, segment.bytes.clone(), round_trip, call)
            .await
    }

    /// Forwards a round trip and delivers its reply.
    async fn forward_and_deliver(
        &mut self,
        segment: &Segment,
        bytes: Bytes,
        round_trip: RoundTrip,
        call: Option<Arc<Call>>,
    ) -> Result<(), CloseReason> {
        self.send(bytes, round_trip, call).await?;
        if let Some(reason) = self.client.close_reason.take() {
            return Err(CloseReason::Client(reason));
        }
        if segment.end == SegmentEnd::Terminate {
            // The server does not answer `Terminate`.
            self.outstanding = None;
            return Err(CloseReason::Terminated);
        }
        self.receive().await?;
        let Some(Outstanding {
            call,
            mut round_trip,
        }) = self.outstanding.take()
        else {
            return Ok(());
        };
        if let Some(call) = call {
            let mut reply = round_trip.reply();
            reply.effects = self
                .watcher
                .effects_of(&call, round_trip.take_summary(), &self.context)
                .await;
            let reply = Reply::new(reply);
            match self.intercept_reply(&call, reply).await? {
                ReplyAction::Deliver => {}
                ReplyAction::Disconnect(mode) => return Err(CloseReason::Discarded(mode)),
                ReplyAction::Replace(ref reply) if let Some(reply) = reply.get::<SqlReply>() => {
                    return self.replace(&round_trip, reply).await;
                }
                ReplyAction::Replace(_) => return Err(CloseReason::Discarded(CloseMode::Close)),
            }
        }
        self.deliver().await
    }

    async fn intercept_request(&mut self, call: &Arc<Call>) -> Result<RequestAction, CloseReason> {
        let decision =
            socket::await_decision(call, &self.context, &mut self.client, MAX_READ_AHEAD);
        decision.await.map_err(CloseReason::from)
    }

    async fn intercept_reply(
        &mut self,
        call: &Arc<Call>,
        reply: Reply,
    ) -> Result<ReplyAction, CloseReason> {
        let decision = socket::await_reply_decision(
            call,
            reply,
            &self.context,
            &mut self.client,
            MAX_READ_AHEAD,
        );
        decision.await.map_err(CloseReason::from)
    }

    /// Forwards a round trip and stores it in `self.outstanding`.
    async fn send(
        &mut self,
        bytes: Bytes,
        round_trip: RoundTrip,
        call: Option<Arc<Call>>,
    ) -> Result<(), CloseReason> {
        round_trip.on_forward(&mut self.session);
        if let Some(call) = &call {
            // Do this before the write, because another connection's scan can see the changes at
            // once.
            self.watcher.on_forward(call);
        }
        self.outstanding = Some(Outstanding {
            call: call.clone(),
            round_trip,
        });
        let (extent, end) = self.forward(&bytes).await;
        if let Some(call) = call {
            if extent == Extent::Nothing {
                self.watcher.forget(call.id);
            }
            self.context
                .proxy
                .interceptor
                .on_event(ProxyEvent::Forwarded(&call, extent));
        }
        if extent == Extent::Nothing {
            self.outstanding = None;
        }
        end.map_or(Ok(()), Err)
    }

    /// Writes `bytes` to the server, unless the gate is closed. Returns how much was written, and
    /// the reason if the write was interrupted.
    pub(super) async fn forward(&mut self, bytes: &[u8]) -> (Extent, Option<CloseReason>) {
        let context = &self.context;
        let upstream = &mut self.upstream;
        let forwarding =
            socket::forward(bytes, context, upstream, &mut self.client, MAX_READ_AHEAD);
        let (extent, interrupted) = forwarding.await;
        (extent, interrupted.map(CloseReason::from))
    }

    /// Reads from the server until the reply to the outstanding round trip is complete. The reply
    /// is not delivered yet. It remains in the first `scanned` bytes of `upstream.buffer`.
    async fn receive(&mut self) -> Result<(), CloseReason> {
        loop {
            match self.scan().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(CloseReason::Upstream(reason)) => {
                    return Err(self.handle_broken_round_trip(reason).await);
                }
                Err(end) => return Err(end),
            }
            let copying = self.forward_copy_data().await?;
            tokio::select! {
                biased;
                read = self.upstream.fill() => if let Some(reason) = close_reason(read) {
                    return Err(self.handle_broken_round_trip(reason).await);
                },
                closed = watch_client(&mut self.client, copying) => if let Some(reason) = closed {
                    return Err(CloseReason::Client(reason));
                },
                () = self.context.closing.cancelled() => return Err(CloseReason::Closing),
            }
        }
    }

    /// Parses the frames that have arrived from the server. Returns `true` once the reply to the
    /// outstanding round trip is complete.
    async fn scan(&mut self) -> Result<bool, CloseReason> {
        loop {
            if self
                .outstanding
                .as_ref()
                .is_none_or(|outstanding| outstanding.round_trip.is_complete())
            {
                return Ok(true);
            }
            let Some((tag, body)) = self.next_frame()? else {
                return Ok(false);
            };
            let Some(outstanding) = &mut self.outstanding else {
                return Ok(true);
            };
            let progress = outstanding
                .round_trip
                .on_frame(tag, &self.upstream.buffer[body], &mut self.session)
                .map_err(|malformed| not_postgres(&malformed))?;
            match progress {
                Progress::Complete => return Ok(true),
                Progress::CopyIn => {
                    // Deliver the server's `CopyInResponse` now, because the client waits for it
                    // before sending rows.
                    self.copy.begin();
                    self.deliver().await?;
                }
                // Only rows (`DataRow` and `CopyData`) trigger this, because they do not show the
                // outcome.
                Progress::More
                    if matches!(tag, b'D' | b'd') && self.scanned > MAX_BUFFERED_REPLY =>
                {
                    self.deliver().await?;
                }
                Progress::More => {}
            }
        }
    }

    /// Forwards buffered `COPY` data. Returns whether more is expected.
    async fn forward_copy_data(&mut self) -> Result<bool, CloseReason> {
        loop {
            let taken = match &mut self.outstanding {
                Some(Outstanding { round_trip, .. }) => {
                    let context = CopyContext {
                        end: round_trip.end,
                        failed: round_trip.error().is_some(),
                    };
                    let row = |bytes: &[u8]| round_trip.on_copy_data(bytes);
                    self.copy.take(&mut self.client.buffer, Some(context), row)
                }
                None => self.copy.take(&mut self.client.buffer, None, |_| {}),
            };
            let Some(piece) = taken? else {
                return Ok(self.copy.is_open());
            };
            if piece.synced
                && let Some(outstanding) = &mut self.outstanding
            {
                outstanding.round_trip.extend_to_sync();
            }
            // `forward` can read more client data into the buffer, so the loop must check the
            // buffer again afterwards.
            if let (_, Some(connection_end)) = self.forward(&piece.bytes).await {
                return Err(connection_end);
            }
            if piece.terminated {
                return Err(CloseReason::Terminated);
            }
        }
    }

    /// Handles the server closing the connection. Delivers any bytes that are still buffered.
    async fn handle_upstream_close(&mut self, reason: String) -> CloseReason {
        self.scanned = self.upstream.buffer.len();
        match self.deliver().await {
            Ok(()) => CloseReason::Upstream(reason),
            Err(end) => end,
        }
    }

    /// Sends the frames that were parsed so far to the client.
    pub(super) async fn deliver(&mut self) -> Result<(), CloseReason> {
        if self.scanned == 0 {
            return Ok(());
        }
        let delivered = tokio::select! {
            biased;
            written = self.client.stream.write(&self.upstream.buffer[..self.scanned]) => {
                written.map_err(|error| CloseReason::Client(format!("lost its connection: {error}")))
            }
            () = self.context.closing.cancelled() => Err(CloseReason::Closing),
        };
        self.upstream.buffer.advance(self.scanned);
        self.scanned = 0;
        delivered
    }

    /// Discards the frames that were parsed so far.
    fn discard_scanned(&mut self) {
        self.upstream.buffer.advance(self.scanned);
        self.scanned = 0;
    }

    /// Removes the parsed frames from the upstream buffer and returns them instead of delivering
    /// them.
    fn take_scanned(&mut self) -> BytesMut {
        self.upstream
            .buffer
            .split_to(std::mem::take(&mut self.scanned))
    }

    /// Sends `response` to the client instead of the parsed frames. Asynchronous messages among
    /// those frames, such as notices, are still delivered.
    async fn deliver_instead(&mut self, response: &[u8]) -> Result<(), CloseReason> {
        let mut bytes = frame::asynchronous_frames(&self.upstream.buffer[..self.scanned]);
        bytes.extend_from_slice(response);
        let rest = self.upstream.buffer.split_off(self.scanned);
        self.upstream.buffer = BytesMut::from(bytes.as_slice());
        self.scanned = self.upstream.buffer.len();
        self.upstream.buffer.unsplit(rest);
        self.deliver().await
    }

    /// Forwards the startup exchange until the server is ready for queries. The proxy does not
    /// inspect credentials unless the server offers channel binding.
    pub(super) async fn authenticate(
        &mut self,
        startup: &[u8],
        login: Option<&Login>,
        keys: &CancelKeys,
        key: &mut Option<CancelKeyGuard>,
    ) -> Result<(), CloseReason> {
        self.wait_while_hanging().await?;
        if let (_, Some(end)) = self.forward(startup).await {
            return Err(end);
        }
        loop {
            let mut ready = false;
            while let (false, Some((tag, body))) = (ready, self.next_frame()?) {
                let body = &self.upstream.buffer[body];
                match tag {
                    // `BackendKeyData` has the server's PID and the secret for canceling a query.
                    b'K' => {
                        if let Some(pid) = body.first_chunk::<4>() {
                            let pid = i32::from_be_bytes(*pid);
                            self.watcher.set_backend_pid(self.context.id, pid);
                        }
                        *key = Some(keys.add(Bytes::copy_from_slice(body)));
                    }
                    // An authentication request.
                    b'R' => {
                        let request = body.to_vec();
                        Box::pin(self.answer_login_request(&request, login)).await?;
                    }
                    // `ParameterStatus`.
                    b'S' => self.session.on_parameter_status(body),
                    // `ReadyForQuery` ends the startup.
                    b'Z' => ready = true,
                    _ => {}
                }
            }
            self.deliver().await?;
            if ready {
                return Ok(());
            }
            // Passwords and SASL responses share the tag `p`.
            while let Some((b'p', length)) =
                frame::first(&self.client.buffer, frame::is_client_tag)?
            {
                let password = self.client.buffer.split_to(length);
                if let (_, Some(end)) = self.forward(&password).await {
                    return Err(end);
                }
            }
            self.read_either().await?;
        }
    }

    /// Answers an authentication request on the client's behalf, if the client cannot. `request` is
    /// the body of the last parsed frame. With a `login`, the client is not asked for a password.
    async fn answer_login_request(
        &mut self,
        request: &[u8],
        login: Option<&Login>,
    ) -> Result<(), CloseReason> {
        let Some((method, rest)) = request.split_first_chunk() else {
            return Ok(());
        };
        let method = u32::from_be_bytes(*method);
        let has_password = login.is_some() && [CLEARTEXT, MD5, SASL].contains(&method);
        if !has_password && !offers_binding(request) {
            return Ok(());
        }
        let mut earlier = self.take_scanned();
        // Cut off the request itself, or the client would answer it too.
        earlier.truncate(earlier.len() - request.len() - HEADER_LEN);
        let Some(Login { user, password, .. }) = login else {
            frame::put(&mut earlier, b'R', |body| body.put_u32(CLEARTEXT));
            self.deliver_instead(&earlier).await?;
            let password = self.read_password().await?;
            return self.run_scram(&password).await;
        };
        self.deliver_instead(&earlier).await?;
        let response = match (method, rest.first_chunk()) {
            (SASL, _) => return self.run_scram(password.as_bytes()).await,
            (MD5, Some(salt)) => md5_hash(user.as_bytes(), password.as_bytes(), *salt),
            _ => password.clone(),
        };
        let mut framed = BytesMut::new();
        frame::put(&mut framed, b'p', |body| frame::put_text(body, &response));
        self.forward(&framed).await.1.map_or(Ok(()), Err)
    }

    async fn run_scram(&mut self, password: &[u8]) -> Result<(), CloseReason> {
        let mut scram = ScramSha256::new(password, ChannelBinding::unsupported());
        let mut initial = BytesMut::new();
        frame::put_text(&mut initial, SCRAM_SHA_256);
        initial.put_u32(u32::try_from(scram.message().len()).expect("the SCRAM message is short"));
        initial.put_slice(scram.message());
        let challenge = self.sasl_step(&initial, SASL_CONTINUE).await?;
        scram
            .update(challenge.as_bytes())
            .map_err(|_| not_scram())?;
        let signature = self.sasl_step(scram.message(), SASL_FINAL).await?;
        scram.finish(signature.as_bytes()).map_err(|_| not_scram())
    }

    async fn read_password(&mut self) -> Result<Bytes, CloseReason> {
        loop {
            match frame::first(&self.client.buffer, frame::is_client_tag)? {
                Some((b'p', length)) if length > HEADER_LEN => {
                    let message = self.client.buffer.split_to(length).freeze();
                    // The last byte is the terminating NUL.
                    return Ok(message.slice(HEADER_LEN..length - 1));
                }
                Some(_) => return Err(CloseReason::Client("did not send a password".to_owned())),
                None => self.read_either().await?,
            }
        }
    }

    /// Sends one SASL message and returns the server's response. If the server sends an error
    /// instead, the error is delivered to the client.
    async fn sasl_step(&mut self, message: &[u8], expected: u32) -> Result<String, CloseReason> {
        let mut framed = BytesMut::new();
        frame::put(&mut framed, b'p', |body| body.put_slice(message));
        if let (_, Some(end)) = self.forward(&framed).await {
            return Err(end);
        }
        loop {
            match self.next_frame()? {
                Some((b'R', body)) => {
                    let scanned = self.take_scanned();
                    let response = scanned[body].strip_prefix(&expected.to_be_bytes());
                    return response.map(lossy).ok_or_else(not_scram);
                }
                Some(_) => self.deliver().await?,
                None => self.read_either().await?,
            }
        }
    }

    /// Waits for more data from the client or the server during startup.
    async fn read_either(&mut self) -> Result<(), CloseReason> {
        tokio::select! {
            read = self.client.fill() => close_reason(read).map_or(Ok(()), |client_reason| Err(CloseReason::Client(client_reason))),
            read = self.upstream.fill() => match close_reason(read) {
                Some(reason) => Err(self.handle_upstream_close(reason).await),
                None => Ok(()),
            },
            () = self.context.closing.cancelled() => Err(CloseReason::Closing),
        }
    }

    /// Sends the error `reply` to the client without forwarding the round trip to the server.
    pub(super) async fn respond(
        &mut self,
        round_trip: RoundTrip,
        reply: &SqlReply,
    ) -> Result<(), CloseReason> {
        let transaction = &self.session.transaction;
        let open = transaction.status() == TransactionStatus::Open || transaction.awaits_sync();
        if open || round_trip.end == SegmentEnd::Flush {
            // A failed `COMMIT` ends its transaction. After any other error, the transaction stays
            // open in the failed state.
            let commit = round_trip
                .executions()
                .find(|executed| executed.kind.is_control())
                .is_some_and(|executed| matches!(executed.kind, StatementKind::Commit { .. }));
            self.abort(round_trip.end, commit).await?;
        }
        self.deliver_error(&round_trip, reply).await
    }

    /// Sends the error `reply` to the client instead of the server's real reply. The server has already
    /// executed the round trip.
    pub(super) async fn replace(
        &mut self,
        round_trip: &RoundTrip,
        reply: &SqlReply,
    ) -> Result<(), CloseReason> {
        // A server that is already skipping to the next `Sync` would not answer the invalid
        // statement.
        let failed = self.session.skipping;
        let open = self.session.transaction.status() == TransactionStatus::Open;
        if (open || round_trip.end == SegmentEnd::Flush) && !failed {
            let rollback = false;
            self.abort(round_trip.end, rollback).await?;
        }
        self.deliver_error(round_trip, reply).await
    }

    /// Sends an error to the client, followed by the resulting transaction status.
    ///
    /// If the round trip ended with `Flush`, no status is sent, because the client does not expect
    /// one. In that case, the server skips all messages up to the next `Sync`, as it would after a
    /// real error.
    async fn deliver_error(
        &mut self,
        round_trip: &RoundTrip,
        reply: &SqlReply,
    ) -> Result<(), CloseReason> {
        let mut response = BytesMut::new();
        if let Some(error) = &reply.error {
            frame::put_error(&mut response, "ERROR", error);
        }
        if round_trip.end != SegmentEnd::Flush {
            frame::put_ready(&mut response, self.session.transaction.status());
        }
        self.deliver_instead(&response).await
    }

    /// Makes the transaction fail on the server. If `rollback` is set, also rolls the transaction
    /// back.
    async fn abort(&mut self, end: SegmentEnd, rollback: bool) -> Result<(), CloseReason> {
        let mut bytes = BytesMut::new();
        // A `Parse` of invalid SQL, with no parameter types.
        frame::put(&mut bytes, b'P', |body| {
            frame::put_text(body, INJECTED_ERROR_NAME);
            frame::put_text(body, INJECTED_ERROR_TEXT);
            body.put_u16(0);
        });
        // End as the client did, with `Flush` (`H`) or `Sync` (`S`), so that the server is left in
        // the state that the client expects.
        frame::put(
            &mut bytes,
            if end == SegmentEnd::Flush { b'H' } else { b'S' },
            |_| {},
        );
        if rollback && end != SegmentEnd::Flush {
            frame::put(&mut bytes, b'Q', |body| frame::put_text(body, "ROLLBACK"));
        }
        let mut segmenter = Segmenter::default();
        while let Some(segment) = segmenter.next_segment(&mut bytes)? {
            let round_trip = RoundTrip::begin(&segment, &mut self.session)?;
            self.send(segment.bytes.clone(), round_trip, None).await?;
            self.receive().await?;
            self.outstanding = None;
        }
        Ok(())
    }

    /// Closes the connections to the client and to the server. Returns a description of why they
    /// were closed.
    pub(super) async fn close(mut self, end: CloseReason) -> String {
        // A client that is about to be killed must not see a disconnect, whatever its cause.
        let end = match end {
            CloseReason::Upstream(_) | CloseReason::Discarded(_)
                if self.context.proxy.gate.is_closed() =>
            {
                CloseReason::GateClosed
            }
            end => end,
        };
        match &end {
            CloseReason::Malformed(malformed) => reject(&mut self.client, malformed).await,
            CloseReason::Upstream(_) | CloseReason::Discarded(CloseMode::Close) => {
                self.client.shutdown().await;
            }
            // The client is about to be killed. Keep its connection open, so that it cannot react
            // to a disconnect before it dies.
            CloseReason::GateClosed => tokio::select! {
                () = self.client.drain() => {}
                () = self.context.closing.cancelled() => {}
            },
            CloseReason::Closing if self.context.reset.is_cancelled() => {
                let _ = self.client.stream.reset_on_close();
            }
            CloseReason::Client(_)
            | CloseReason::Terminated
            | CloseReason::Closing
            | CloseReason::Discarded(CloseMode::Reset) => {}
        }
        // `Some` means that the client's socket stays open and is drained below. With `None`, it is
        // closed at once.
        let client = match end {
            CloseReason::Discarded(CloseMode::Reset) => {
                let _ = self.client.stream.reset_on_close();
                None
            }
            CloseReason::Client(_) | CloseReason::Closing | CloseReason::GateClosed => None,
            _ => Some(()),
        };
        self.discard_scanned();
        let Self {
            context,
            client: socket,
            mut upstream,
            mut session,
            outstanding,
            watcher,
            broken_call,
            ..
        } = self;
        let mut client = client.map(|()| socket);
        let interceptor = &context.proxy.interceptor;
        if let Some(call) = outstanding
            .as_ref()
            .and_then(|outstanding| outstanding.call.as_ref())
        {
            interceptor.on_event(ProxyEvent::Abandoned(call, Side::After));
        }
        // Close only the write side. A forwarded call may still commit, so its reply must be
        // recorded.
        upstream.shutdown().await;
        let mut late = outstanding.filter(|outstanding| outstanding.call.is_some());
        let last = late
            .as_ref()
            .and_then(|late| late.call.clone())
            .or(broken_call);
        // Read until the server closes its side. If the reply to the abandoned call arrives first,
        // report it to the interceptor as undeliverable.
        let mut decision = futures::future::pending().boxed();
        let mut is_deciding = true;
        loop {
            if let Some(completed) = parse_late_reply(&mut late, &mut upstream.buffer, &mut session)
            {
                let (call, mut round_trip) = completed;
                let mut reply = round_trip.reply();
                reply.effects = watcher
                    .effects_of(&call, round_trip.take_summary(), &context)
                    .await;
                decision = interceptor.after(call, Arc::new(Reply::new(reply)), false);
                is_deciding = true;
            }
            if late.is_none() {
                upstream.buffer.clear();
            }
            tokio::select! {
                biased;
                // The client has disconnected, so ignore the interceptor's decision on this reply.
                _ = &mut decision, if is_deciding => is_deciding = false,
                read = upstream.fill() => if matches!(read, Ok(0) | Err(_)) { break },
                () = drain_client(&mut client) => client = None,
            }
        }
        watcher.on_close(last.as_ref(), &context).await;
        reason(&end)
    }

    /// Handles the server closing the connection in the middle of a round trip.
    async fn handle_broken_round_trip(&mut self, reason: String) -> CloseReason {
        let Some(Outstanding {
            call, round_trip, ..
        }) = self.outstanding.take()
        else {
            return self.handle_upstream_close(reason).await;
        };
        let reason = match round_trip.error() {
            Some(error) => format!("{reason} ({} {})", error.code, error.message),
            None => reason,
        };
        self.broken_call.clone_from(&call);
        if let Some(call) = call {
            match self
                .intercept_reply(
                    &call,
                    Reply::Broken {
                        reason: reason.clone(),
                    },
                )
                .await
            {
                Ok(ReplyAction::Deliver) => {}
                Ok(ReplyAction::Disconnect(mode)) => return CloseReason::Discarded(mode),
                Ok(ReplyAction::Replace(reply)) => {
                    self.upstream.buffer.clear();
                    if let Some(SqlReply {
                        error: Some(error), ..
                    }) = reply.get()
                    {
                        frame::put_error(&mut self.upstream.buffer, "FATAL", error);
                    }
                }
                Err(end) => return end,
            }
        }
        self.handle_upstream_close(reason).await
    }
}

/// Waits until the client disconnects and returns the reason. If `copying` is set, returns `None`
/// as soon as the client sends data.
async fn watch_client(client: &mut BufferedSocket, copying: bool) -> Option<String> {
    if copying {
        close_reason(client.fill().await)
    } else {
        Some(client.wait_closed(MAX_READ_AHEAD).await)
    }
}

fn not_postgres(malformed: &MalformedPg) -> CloseReason {
    CloseReason::Upstream(format!("does not speak PostgreSQL: {malformed}"))
}

// The codes at the start of an authentication request.
const CLEARTEXT: u32 = 3;

const MD5: u32 = 5;

const SASL: u32 = 10;

const SASL_CONTINUE: u32 = 11;

const SASL_FINAL: u32 = 12;

/// Returns whether an authentication request offers channel binding.
pub(super) fn offers_binding(body: &[u8]) -> bool {
    body.strip_prefix(&SASL.to_be_bytes()).is_some_and(|names| {
        names
            .split(|&byte| byte == 0)
            .any(|name| name == b"SCRAM-SHA-256-PLUS")
    })
}

fn not_scram() -> CloseReason {
    CloseReason::Upstream("did not complete the SCRAM exchange".to_owned())
}

/// The name of the invalid statement that makes a transaction fail. An unnamed statement would
/// replace the client's own.
const INJECTED_ERROR_NAME: &str = "rehearsal_injected_error";

const INJECTED_ERROR_TEXT: &str = "rehearsal fails this transaction on purpose";

/// The reason that a connection ends.
#[derive(Debug)]
pub(super) enum CloseReason {
    /// The client disconnected.
    Client(String),
    /// The client sent `Terminate`.
    Terminated,
    /// The proxy is closing.
    Closing,
    /// The server closed the connection.
    Upstream(String),
    /// The interceptor decided to disconnect the client.
    Discarded(CloseMode),
    /// The gate is closed because the client is about to be killed. The client must not see a
    /// disconnect.
    GateClosed,
    /// The client violated the protocol.
    Malformed(MalformedPg),
}

impl From<Interrupted> for CloseReason {
    fn from(interrupted: Interrupted) -> Self {
        match interrupted {
            Interrupted::GateClosed => Self::GateClosed,
            Interrupted::Client(reason) => Self::Client(reason),
            Interrupted::Closing => Self::Closing,
        }
    }
}

impl From<MalformedPg> for CloseReason {
    fn from(malformed: MalformedPg) -> Self {
        Self::Malformed(malformed)
    }
}

/// Parses the rest of a reply after the client has disconnected. Returns the call and its round
/// trip once the reply is complete.
fn parse_late_reply(
    late: &mut Option<Outstanding>,
    buffer: &mut BytesMut,
    session: &mut super::round_trip::PgSession,
) -> Option<(Arc<Call>, RoundTrip)> {
    let outstanding = late.as_mut()?;
    loop {
        let (tag, length) = match frame::first(buffer, frame::is_server_tag) {
            Ok(Some(found)) => found,
            Ok(None) => return None,
            Err(_) => {
                *late = None;
                return None;
            }
        };
        let bytes = buffer.split_to(length);
        match outstanding
            .round_trip
            .on_frame(tag, &bytes[HEADER_LEN..], session)
        {
            Ok(Progress::Complete) => {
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

/// Discards the client's data until the client disconnects. Closing a socket that has unread data
/// would send a TCP reset.
async fn drain_client(client: &mut Option<BufferedSocket>) {
    match client {
        Some(client) => client.drain().await,
        None => std::future::pending().await,
    }
}

/// Sends the client a fatal protocol error.
pub(super) async fn reject(client: &mut BufferedSocket, malformed: &MalformedPg) {
    let mut response = BytesMut::new();
    let error = SqlError {
        code: malformed.code().to_owned(),
        message: malformed.to_string(),
    };
    frame::put_error(&mut response, "FATAL", &error);
    // Best effort, because the connection ends either way.
    let _ = client.stream.write(&response).now_or_never();
    client.shutdown().await;
}

fn reason(end: &CloseReason) -> String {
    match end {
        CloseReason::Client(reason) => format!("the client {reason}"),
        CloseReason::Terminated => "the client sent Terminate".to_owned(),
        CloseReason::Closing => "the proxy was closed".to_owned(),
        CloseReason::Upstream(reason) => format!("the dependency {reason}"),
        CloseReason::Discarded(CloseMode::Close) => "a fault closed the connection".to_owned(),
        CloseReason::Discarded(CloseMode::Reset) => "a fault reset the connection".to_owned(),
        CloseReason::GateClosed => "the proxy was blocking traffic".to_owned(),
        CloseReason::Malformed(malformed) => format!("the proxy rejected the client: {malformed}"),
    }
}
