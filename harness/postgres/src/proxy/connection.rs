//! Serves one proxied PostgreSQL connection, one round trip at a time.
//!
//! # Authentication
//!
//! Over TLS, a server offers SCRAM with channel binding. A client that accepts would bind to the
//! proxy's certificate, and hiding the offer is detected as a downgrade. The server rejects both.
//! The proxy therefore asks the client for its password and runs the exchange itself (RFC 5802,
//! without binding). The server still decides whether the password is correct.
//!
//! # Injected errors
//!
//! If only the client saw an error, its transaction would stay intact on the server. A later
//! `COMMIT` would then commit work that the client believes failed. The proxy therefore makes the
//! transaction fail on the server too.
//!
//! # Protocol mutations
//!
//! To simulate a buggy system, the proxy can secretly roll back a round trip, acknowledge a commit
//! before performing it, or corrupt a value.
//!
//! ```text
//! roll back          BEGIN or SAVEPOINT ─▶ round trip ─▶ ROLLBACK (TO) ─▶ original reply
//! roll back a COMMIT ROLLBACK, BEGIN ─▶ COMMIT of the empty transaction ─▶ its reply
//! acknowledge early  fake reply ─▶ wait ─▶ COMMIT
//! ```
//!
//! # Closing
//!
//! The server releases a client's locks only after it sees the connection close. A connection
//! therefore counts as ended only once the server has closed its side.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use rehearsal_core::boundary::{Extent, Side};
use rehearsal_core::sql::StatementKind;
use rehearsal_proxy::call::QueueEffect;
use rehearsal_proxy::tap::wire::{self, BufferedSocket, Stopped, ended};
use rehearsal_proxy::tap::{After, Before, Call, ConnectionContext, Discard, Reply, Request};

use super::copy::{CopyIn, Within};
use super::frame::{self, HEADER, MalformedPg, lossy};
use super::round_trip::{PgSession, Progress, RoundTrip};
use super::segment::{Cutter, Segment, SegmentEnd};
use super::startup::{CancelKeys, Key};
use super::{PgError, PgReply, TransactionStatus};
use crate::proxy::table::Watch;

/// Larger replies are streamed. The final part, with the last command tag and `ReadyForQuery`, is
/// still held.
const LARGEST_HELD: usize = 8 << 20;

/// The maximum number of bytes to read ahead from a client. Beyond this, a disconnect is only
/// noticed when reading resumes.
const LARGEST_AHEAD: usize = 16 << 20;

/// A forwarded round trip whose reply is incomplete or has not been reported yet.
#[derive(Debug)]
pub(super) struct Outstanding {
    /// `None` if the round trip is not reported as a call.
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
    pub(super) watch: Arc<Watch>,
    /// The number of bytes in the upstream buffer that were already parsed into frames.
    scanned: usize,
    cutter: Cutter,
    copy: CopyIn,
}

impl PgConnection {
    pub(super) fn new(
        context: ConnectionContext,
        client: BufferedSocket,
        upstream: BufferedSocket,
        watch: Arc<Watch>,
    ) -> Self {
        Self {
            context,
            client,
            upstream,
            session: PgSession::default(),
            outstanding: None,
            watch,
            scanned: 0,
            cutter: Cutter::default(),
            copy: CopyIn::default(),
        }
    }

    /// Forwards round trips until the connection ends.
    pub(super) async fn run(&mut self) -> Result<(), PgEnding> {
        loop {
            while let Some(segment) = self.next_segment().await? {
                self.exchange(&segment).await?;
                self.copy.end();
            }
            self.relay_asynchronous().await?;
            tokio::select! {
                biased;
                read = self.client.fill() => match read {
                    Ok(0) => return Err(PgEnding::Client("closed its connection".to_owned())),
                    Ok(_) => {}
                    Err(error) => {
                        return Err(PgEnding::Client(format!("lost its connection: {error}")));
                    }
                },
                read = self.upstream.fill() => if let Some(reason) = ended(read) {
                    return Err(self.upstream_ended(reason).await);
                },
                () = self.context.closing.cancelled() => return Err(PgEnding::Closing),
            }
        }
    }

    async fn next_segment(&mut self) -> Result<Option<Segment>, PgEnding> {
        if self.cutter.is_between_segments() && self.pass_rows_on().await? {
            return Ok(None);
        }
        Ok(self.cutter.cut(&mut self.client.buffer)?)
    }

    /// Relays messages that the server sends between round trips.
    async fn relay_asynchronous(&mut self) -> Result<(), PgEnding> {
        while let Some((tag, body)) = self.next_frame()? {
            if tag == b'S' {
                self.session.parameter(&self.upstream.buffer[body]);
            }
        }
        self.deliver().await
    }

    /// Advances past the server's next complete frame. Returns its tag and the range of its body.
    fn next_frame(&mut self) -> Result<Option<(u8, std::ops::Range<usize>)>, PgEnding> {
        let start = self.scanned;
        match frame::first(&self.upstream.buffer[start..], frame::from_server) {
            Ok(Some((tag, length))) => {
                self.scanned += length;
                if tag == b'A' {
                    self.notified(&self.upstream.buffer[start + HEADER..self.scanned]);
                }
                Ok(Some((tag, start + HEADER..self.scanned)))
            }
            Ok(None) => Ok(None),
            Err(malformed) => Err(not_postgres(&malformed)),
        }
    }

    /// Reports a `NOTIFY` message. Its body holds the sender's PID, the channel and the payload.
    fn notified(&self, body: &[u8]) {
        let texts = body.get(4..).unwrap_or_default();
        let mut texts = texts.split(|&byte| byte == 0).map(frame::lossy);
        if let (Some(channel), Some(payload)) = (texts.next(), texts.next()) {
            let tap = &self.context.tap;
            tap.director
                .notified(&tap.author, &tap.dependency, &channel, &payload);
        }
    }

    /// Handles one round trip, from request to reply.
    async fn exchange(&mut self, segment: &Segment) -> Result<(), PgEnding> {
        let round_trip = RoundTrip::begin(segment, &mut self.session)?;
        let call = round_trip.request(&self.session).map(|request| {
            Arc::new(Call {
                id: self.context.tap.director.next_call(),
                author: self.context.tap.author.clone(),
                dependency: self.context.tap.dependency.clone(),
                connection: self.context.id,
                request: Request::new(request),
            })
        });
        if let Some(call) = &call {
            match self.held_before(call).await? {
                Before::Forward | Before::ForwardTwice | Before::ForwardInstead(_) => {}
                Before::ForwardAgain(_) => {
                    let reason = "database calls cannot be replayed";
                    self.context.tap.director.misbehaved(call, Err(reason));
                }
                Before::TakeBack => return self.take_back(segment, round_trip, call).await,
                Before::AnswerFirst(later) => {
                    return self.answer_first(segment, round_trip, call, later).await;
                }
                Before::Spoil => return self.spoil(segment, round_trip, call).await,
                Before::Discard(discard) => return Err(PgEnding::Discarded(discard)),
                Before::Answer(ref reply) if let Some(reply) = reply.get::<PgReply>() => {
                    self.session.names.undo_from(0);
                    return self.answer(round_trip, reply).await;
                }
                // The client could not understand a reply in another protocol.
                Before::Answer(_) => return Err(PgEnding::Discarded(Discard::Close)),
            }
        }
        self.pass_on(segment, segment.bytes.clone(), round_trip, call)
            .await
    }

    /// Forwards a round trip and delivers its reply.
    async fn pass_on(
        &mut self,
        segment: &Segment,
        bytes: Bytes,
        round_trip: RoundTrip,
        call: Option<Arc<Call>>,
    ) -> Result<(), PgEnding> {
        self.send(bytes, round_trip, call).await?;
        if let Some(reason) = self.client.left.take() {
            return Err(PgEnding::Client(reason));
        }
        if segment.end == SegmentEnd::Terminate {
            self.outstanding = None;
            return Err(PgEnding::Terminated);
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
            reply.effects = tell(&self.watch, &self.context, &call, &mut round_trip).await;
            let reply = Reply::new(reply);
            match self.held_after(&call, reply).await? {
                After::Deliver => {}
                After::Discard(discard) => return Err(PgEnding::Discarded(discard)),
                After::Replace(ref reply) if let Some(reply) = reply.get::<PgReply>() => {
                    return self.replace(&round_trip, reply).await;
                }
                After::Replace(_) => return Err(PgEnding::Discarded(Discard::Close)),
            }
        }
        self.deliver().await
    }

    async fn held_before(&mut self, call: &Arc<Call>) -> Result<Before, PgEnding> {
        let decided = wire::decided(call, &self.context, &mut self.client, LARGEST_AHEAD);
        decided.await.map_err(PgEnding::from)
    }

    async fn held_after(&mut self, call: &Arc<Call>, reply: Reply) -> Result<After, PgEnding> {
        let director = &self.context.tap.director;
        let decision = director.after(Arc::clone(call), Arc::new(reply), true);
        let ending = tokio::select! {
            biased;
            decision = decision => return Ok(decision),
            reason = self.client.gone(LARGEST_AHEAD) => PgEnding::Client(reason),
            () = self.context.closing.cancelled() => PgEnding::Closing,
        };
        director.abandoned(call, Side::After);
        Err(ending)
    }

    /// Forwards a round trip and marks it as outstanding.
    async fn send(
        &mut self,
        bytes: Bytes,
        round_trip: RoundTrip,
        call: Option<Arc<Call>>,
    ) -> Result<(), PgEnding> {
        round_trip.forwarded(&mut self.session);
        if let Some(call) = &call {
            self.watch.sending(call);
        }
        self.outstanding = Some(Outstanding {
            call: call.clone(),
            round_trip,
        });
        let (extent, ending) = self.forward(&bytes).await;
        if let Some(call) = call {
            if extent == Extent::Nothing {
                self.watch.forget(call.id);
            }
            self.context.tap.director.forwarded(&call, extent);
        }
        if extent == Extent::Nothing {
            self.outstanding = None;
        }
        ending.map_or(Ok(()), Err)
    }

    /// Writes to the server through the gate.
    pub(super) async fn forward(&mut self, bytes: &[u8]) -> (Extent, Option<PgEnding>) {
        let (context, upstream) = (&self.context, &mut self.upstream);
        let passing = wire::pass(bytes, context, upstream, &mut self.client, LARGEST_AHEAD);
        let (extent, stopped) = passing.await;
        (extent, stopped.map(PgEnding::from))
    }

    /// Reads until the outstanding reply is complete. The reply is then the scanned part of the
    /// upstream buffer.
    async fn receive(&mut self) -> Result<(), PgEnding> {
        loop {
            match self.scan().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(PgEnding::Upstream(reason)) => return Err(self.broken(reason).await),
                Err(ending) => return Err(ending),
            }
            let copying = self.pass_rows_on().await?;
            tokio::select! {
                biased;
                read = self.upstream.fill() => if let Some(reason) = ended(read) {
                    return Err(self.broken(reason).await);
                },
                left = left(&mut self.client, copying) => if let Some(reason) = left {
                    return Err(PgEnding::Client(reason));
                },
                () = self.context.closing.cancelled() => return Err(PgEnding::Closing),
            }
        }
    }

    /// Processes the buffered frames. Returns `true` once the outstanding reply is complete.
    async fn scan(&mut self) -> Result<bool, PgEnding> {
        loop {
            if self
                .outstanding
                .as_ref()
                .is_none_or(|it| it.round_trip.is_whole())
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
                .frame(tag, &self.upstream.buffer[body], &mut self.session)
                .map_err(|malformed| not_postgres(&malformed))?;
            match progress {
                Progress::Whole => return Ok(true),
                Progress::CopyIn => {
                    // The client waits for this message before it sends rows.
                    self.copy.begin();
                    self.deliver().await?;
                }
                Progress::More if matches!(tag, b'D' | b'd') && self.scanned > LARGEST_HELD => {
                    self.deliver().await?;
                }
                Progress::More => {}
            }
        }
    }

    /// Forwards buffered `COPY` data. Returns whether more is expected.
    async fn pass_rows_on(&mut self) -> Result<bool, PgEnding> {
        loop {
            let taken = match &mut self.outstanding {
                Some(Outstanding { round_trip, .. }) => {
                    let within = Within {
                        end: round_trip.end,
                        failed: round_trip.error().is_some(),
                    };
                    let row = |bytes: &[u8]| round_trip.copying(bytes);
                    self.copy.take(&mut self.client.buffer, Some(within), row)
                }
                None => self.copy.take(&mut self.client.buffer, None, |_| {}),
            };
            let Some(piece) = taken? else {
                return Ok(self.copy.is_open());
            };
            if let (true, Some(outstanding)) = (piece.synced, &mut self.outstanding) {
                outstanding.round_trip.synced();
            }
            // Forwarding can buffer more client data, which only this loop would process.
            if let (_, Some(ending)) = self.forward(&piece.bytes).await {
                return Err(ending);
            }
            if piece.terminated {
                return Err(PgEnding::Terminated);
            }
        }
    }

    /// Delivers the server's remaining bytes after it has closed the connection.
    async fn upstream_ended(&mut self, reason: String) -> PgEnding {
        self.scanned = self.upstream.buffer.len();
        match self.deliver().await {
            Ok(()) => PgEnding::Upstream(reason),
            Err(ending) => ending,
        }
    }

    /// Delivers the scanned part of the upstream buffer.
    pub(super) async fn deliver(&mut self) -> Result<(), PgEnding> {
        if self.scanned == 0 {
            return Ok(());
        }
        let delivered = tokio::select! {
            biased;
            written = self.client.stream.write(&self.upstream.buffer[..self.scanned]) => {
                written.map_err(|error| PgEnding::Client(format!("lost its connection: {error}")))
            }
            () = self.context.closing.cancelled() => Err(PgEnding::Closing),
        };
        self.upstream.buffer.advance(self.scanned);
        self.scanned = 0;
        delivered
    }

    /// Discards the scanned part without delivering it.
    fn forget_scanned(&mut self) {
        self.upstream.buffer.advance(self.scanned);
        self.scanned = 0;
    }

    /// Removes and returns the scanned part, so that it is not delivered.
    fn take_scanned(&mut self) -> BytesMut {
        self.upstream
            .buffer
            .split_to(std::mem::take(&mut self.scanned))
    }

    /// Delivers `response` in place of the scanned part, keeping only its asynchronous messages.
    async fn deliver_instead(&mut self, answer: &[u8]) -> Result<(), PgEnding> {
        let mut bytes = frame::asynchronous(&self.upstream.buffer[..self.scanned]);
        bytes.extend_from_slice(answer);
        let rest = self.upstream.buffer.split_off(self.scanned);
        self.upstream.buffer = BytesMut::from(bytes.as_slice());
        self.scanned = self.upstream.buffer.len();
        self.upstream.buffer.unsplit(rest);
        self.deliver().await
    }

    /// Relays the startup exchange until the server is ready for queries. Credentials are forwarded
    /// unread, unless the server offers channel binding.
    pub(super) async fn authenticate(
        &mut self,
        startup: &[u8],
        keys: &CancelKeys,
        key: &mut Option<Key>,
    ) -> Result<(), PgEnding> {
        if let (_, Some(ending)) = self.forward(startup).await {
            return Err(ending);
        }
        loop {
            let mut ready = false;
            while let (false, Some((tag, body))) = (ready, self.next_frame()?) {
                let body = &self.upstream.buffer[body];
                match tag {
                    b'K' => {
                        if let Some(pid) = body.first_chunk::<4>() {
                            let pid = i32::from_be_bytes(*pid);
                            self.watch.serves(self.context.id, pid);
                        }
                        *key = Some(keys.add(Bytes::copy_from_slice(body)));
                    }
                    b'R' if offers_binding(body) => Box::pin(self.log_in(body.len())).await?,
                    b'S' => self.session.parameter(body),
                    b'Z' => ready = true,
                    _ => {}
                }
            }
            self.deliver().await?;
            if ready {
                return Ok(());
            }
            while let Some((b'p', length)) = frame::first(&self.client.buffer, frame::from_client)?
            {
                let password = self.client.buffer.split_to(length);
                if let (_, Some(ending)) = self.forward(&password).await {
                    return Err(ending);
                }
            }
            self.read_either().await?;
        }
    }

    /// Runs the SCRAM exchange for the client. `offer_len` is the body length of the SASL offer
    /// that was just scanned.
    async fn log_in(&mut self, offer: usize) -> Result<(), PgEnding> {
        let mut asking = self.take_scanned();
        asking.truncate(asking.len() - offer - HEADER);
        frame::put(&mut asking, b'R', |body| body.put_u32(CLEARTEXT));
        self.deliver_instead(&asking).await?;
        let password = self.password().await?;

        let mut scram = ScramSha256::new(&password, ChannelBinding::unsupported());
        let mut initial = BytesMut::new();
        frame::put_text(&mut initial, SCRAM_SHA_256);
        initial.put_u32(u32::try_from(scram.message().len()).expect("the SCRAM message is short"));
        initial.put_slice(scram.message());
        let challenge = self.step(&initial, SASL_CONTINUE).await?;
        scram
            .update(challenge.as_bytes())
            .map_err(|_| not_scram())?;
        let signature = self.step(scram.message(), SASL_FINAL).await?;
        scram.finish(signature.as_bytes()).map_err(|_| not_scram())
    }

    async fn password(&mut self) -> Result<Bytes, PgEnding> {
        loop {
            match frame::first(&self.client.buffer, frame::from_client)? {
                Some((b'p', length)) if length > HEADER => {
                    let message = self.client.buffer.split_to(length).freeze();
                    return Ok(message.slice(HEADER..length - 1));
                }
                Some(_) => return Err(PgEnding::Client("did not send a password".to_owned())),
                None => self.read_either().await?,
            }
        }
    }

    /// Sends one SASL message and returns the server's response. Errors are delivered to the
    /// client.
    async fn step(&mut self, message: &[u8], expected: u32) -> Result<String, PgEnding> {
        let mut framed = BytesMut::new();
        frame::put(&mut framed, b'p', |body| body.put_slice(message));
        if let (_, Some(ending)) = self.forward(&framed).await {
            return Err(ending);
        }
        loop {
            match self.next_frame()? {
                Some((b'R', body)) => {
                    let scanned = self.take_scanned();
                    let answer = scanned[body].strip_prefix(&expected.to_be_bytes());
                    return answer.map(lossy).ok_or_else(not_scram);
                }
                Some(_) => self.deliver().await?,
                None => self.read_either().await?,
            }
        }
    }

    /// Waits for more data from either side during startup.
    async fn read_either(&mut self) -> Result<(), PgEnding> {
        tokio::select! {
            read = self.client.fill() => ended(read).map_or(Ok(()), |why| Err(PgEnding::Client(why))),
            read = self.upstream.fill() => match ended(read) {
                Some(reason) => Err(self.upstream_ended(reason).await),
                None => Ok(()),
            },
            () = self.context.closing.cancelled() => Err(PgEnding::Closing),
        }
    }

    /// Replies to a round trip without forwarding it.
    pub(super) async fn answer(
        &mut self,
        round_trip: RoundTrip,
        reply: &PgReply,
    ) -> Result<(), PgEnding> {
        if reply.error.is_none() {
            return self.deliver_instead(&round_trip.success(reply)).await;
        }
        let transaction = &self.session.transaction;
        let open = transaction.status() == TransactionStatus::Open || transaction.awaits_sync();
        if open || round_trip.end == SegmentEnd::Flush {
            // A failed `COMMIT` ends its transaction. Any other error leaves the transaction open
            // and failed.
            let commit = round_trip
                .executed()
                .find(|executed| executed.kind.is_control())
                .is_some_and(|executed| matches!(executed.kind, StatementKind::Commit { .. }));
            self.abort(round_trip.end, commit).await?;
        }
        self.deliver_error(&round_trip, reply).await
    }

    /// Replaces the server's reply to a round trip that has already taken effect.
    pub(super) async fn replace(
        &mut self,
        round_trip: &RoundTrip,
        reply: &PgReply,
    ) -> Result<(), PgEnding> {
        if reply.error.is_none() {
            return self.deliver_instead(&round_trip.success(reply)).await;
        }
        let failed = self.session.skipping;
        let open = self.session.transaction.status() == TransactionStatus::Open;
        if (open || round_trip.end == SegmentEnd::Flush) && !failed {
            self.abort(round_trip.end, false).await?;
        }
        self.deliver_error(round_trip, reply).await
    }

    /// Delivers an error and the resulting transaction status. After a `Flush` no status is sent,
    /// and the server skips all messages up to the next `Sync`, as the client expects.
    async fn deliver_error(
        &mut self,
        round_trip: &RoundTrip,
        reply: &PgReply,
    ) -> Result<(), PgEnding> {
        let mut answer = BytesMut::new();
        if let Some(error) = &reply.error {
            frame::put_error(&mut answer, "ERROR", error);
        }
        if round_trip.end != SegmentEnd::Flush {
            frame::put_ready(&mut answer, self.session.transaction.status());
        }
        self.deliver_instead(&answer).await
    }

    /// Makes the server's transaction fail, and also ends it if `rollback` is set.
    async fn abort(&mut self, end: SegmentEnd, rollback: bool) -> Result<(), PgEnding> {
        let mut bytes = BytesMut::new();
        frame::put(&mut bytes, b'P', |body| {
            frame::put_text(body, INJECTED_ERROR_NAME);
            frame::put_text(body, INJECTED_ERROR_TEXT);
            body.put_u16(0);
        });
        frame::put(
            &mut bytes,
            if end == SegmentEnd::Flush { b'H' } else { b'S' },
            |_| {},
        );
        if rollback && end != SegmentEnd::Flush {
            frame::put(&mut bytes, b'Q', |body| frame::put_text(body, "ROLLBACK"));
        }
        let mut cutter = Cutter::default();
        while let Some(segment) = cutter.cut(&mut bytes)? {
            let round_trip = RoundTrip::begin(&segment, &mut self.session)?;
            self.send(segment.bytes.clone(), round_trip, None).await?;
            self.receive().await?;
            self.outstanding = None;
        }
        Ok(())
    }

    /// Runs a round trip, rolls it back, and replies as if it had taken effect.
    async fn take_back(
        &mut self,
        segment: &Segment,
        round_trip: RoundTrip,
        call: &Arc<Call>,
    ) -> Result<(), PgEnding> {
        let way = match self.way(&round_trip) {
            Ok(way) => way,
            Err(reason) => {
                self.misbehaved(call, Err(reason));
                let (bytes, call) = (segment.bytes.clone(), Arc::clone(call));
                return self.pass_on(segment, bytes, round_trip, Some(call)).await;
            }
        };
        match way {
            Way::Commit => {
                self.command("ROLLBACK").await?;
                self.command("BEGIN").await?;
            }
            Way::Savepoint => self.command(&format!("SAVEPOINT {ROLLBACK_NAME}")).await?,
            Way::Alone => self.command("BEGIN").await?,
        }
        self.send(segment.bytes.clone(), round_trip, Some(Arc::clone(call)))
            .await?;
        if let Some(reason) = self.client.left.take() {
            return Err(PgEnding::Client(reason));
        }
        self.receive().await?;
        let Some(Outstanding { round_trip, .. }) = self.outstanding.take() else {
            return Ok(());
        };
        let mut answer = self.take_scanned();
        let failed = round_trip.error().is_some();
        let status = match way {
            Way::Commit => TransactionStatus::Idle,
            // A real error still fails the client's transaction.
            Way::Savepoint if failed => TransactionStatus::Failed,
            Way::Savepoint => {
                let back = format!("ROLLBACK TO SAVEPOINT {ROLLBACK_NAME}");
                self.command(&back).await?;
                self.command(&format!("RELEASE SAVEPOINT {ROLLBACK_NAME}"))
                    .await?;
                TransactionStatus::Open
            }
            Way::Alone => {
                self.command("ROLLBACK").await?;
                TransactionStatus::Idle
            }
        };
        set_status(&mut answer, status);
        self.misbehaved(
            call,
            if failed {
                Err("the call failed anyway, so there was nothing to roll back")
            } else {
                Ok("was acknowledged but rolled back")
            },
        );
        let reply = PgReply {
            status,
            durable: Vec::new(),
            ..round_trip.reply()
        };
        match self.held_after(call, Reply::new(reply)).await? {
            After::Deliver => {}
            After::Discard(discard) => return Err(PgEnding::Discarded(discard)),
            After::Replace(ref reply) if let Some(reply) = reply.get::<PgReply>() => {
                return self.replace(&round_trip, reply).await;
            }
            After::Replace(_) => return Err(PgEnding::Discarded(Discard::Close)),
        }
        self.deliver_instead(&answer).await
    }

    /// Acknowledges a `COMMIT` immediately and performs it after `delay`. Further client messages
    /// wait until then.
    async fn answer_first(
        &mut self,
        segment: &Segment,
        round_trip: RoundTrip,
        call: &Arc<Call>,
        later: Duration,
    ) -> Result<(), PgEnding> {
        let way = self.way(&round_trip);
        if way != Ok(Way::Commit) {
            let reason = way.err().unwrap_or("only a COMMIT can be acknowledged early");
            self.misbehaved(call, Err(reason));
            let (bytes, call) = (segment.bytes.clone(), Arc::clone(call));
            return self.pass_on(segment, bytes, round_trip, Some(call)).await;
        }
        let done = PgReply {
            tags: vec!["COMMIT".to_owned()],
            error: None,
            status: TransactionStatus::Idle,
            durable: Vec::new(),
            effects: Vec::new(),
        };
        self.misbehaved(call, Ok("was acknowledged before it was committed"));
        self.deliver_instead(&round_trip.success(&done)).await?;
        tokio::select! {
            () = tokio::time::sleep(later) => {}
            () = self.context.closing.cancelled() => return Err(PgEnding::Closing),
        }
        let bytes = segment.bytes.clone();
        self.send(bytes, round_trip, Some(Arc::clone(call))).await?;
        self.receive().await?;
        let Some(Outstanding { round_trip, .. }) = self.outstanding.take() else {
            return Ok(());
        };
        let reply = Arc::new(Reply::new(round_trip.reply()));
        let director = Arc::clone(&self.context.tap.director);
        director.after(Arc::clone(call), reply, false).await;
        self.deliver_instead(&[]).await
    }

    /// Forwards a round trip with one letter of its longest value changed.
    async fn spoil(
        &mut self,
        segment: &Segment,
        round_trip: RoundTrip,
        call: &Arc<Call>,
    ) -> Result<(), PgEnding> {
        let spoilt = segment.spoilt();
        self.misbehaved(
            call,
            match &spoilt {
                Some(_) => Ok("was forwarded with one letter changed"),
                None => Err("the call has no text value that is long enough to corrupt"),
            },
        );
        let bytes = spoilt.unwrap_or_else(|| segment.bytes.clone());
        self.pass_on(segment, bytes, round_trip, Some(Arc::clone(call)))
            .await
    }

    fn misbehaved(&self, call: &Call, outcome: Result<&str, &str>) {
        self.context.tap.director.misbehaved(call, outcome);
    }

    /// Chooses how to roll back a round trip, or returns the reason that it cannot be rolled back.
    fn way(&self, round_trip: &RoundTrip) -> Result<Way, &'static str> {
        if !matches!(round_trip.end, SegmentEnd::Sync | SegmentEnd::Query) {
            return Err("the round trip does not end with a Sync, so more messages may follow");
        }
        if self.watch.is_needed() {
            return Err("this fault is not supported for a database with queue tables");
        }
        let mut kinds = round_trip.executed().map(|executed| &executed.kind);
        let (first, more) = (kinds.next(), kinds.next().is_some());
        let Some(first) = first else {
            return Err("the round trip executes no statement");
        };
        let transaction = &self.session.transaction;
        let is_control = round_trip
            .executed()
            .any(|executed| executed.kind.is_control());
        match (transaction.status(), first) {
            (TransactionStatus::Open, StatementKind::Commit { chain: false }) if !more => {
                Ok(Way::Commit)
            }
            _ if is_control => Err("the round trip begins or ends a transaction"),
            (_, StatementKind::CopyIn(_)) => Err("the statement is a COPY FROM STDIN"),
            (TransactionStatus::Open, _) => Ok(Way::Savepoint),
            (TransactionStatus::Idle, _) if !transaction.awaits_sync() => Ok(Way::Alone),
            _ => Err("the transaction has failed or is still waiting for a Sync"),
        }
    }

    /// Runs a command on the proxy's own behalf, without replacing the unnamed statement.
    async fn command(&mut self, text: &str) -> Result<(), PgEnding> {
        let mut bytes = BytesMut::new();
        frame::put(&mut bytes, b'P', |body| {
            frame::put_text(body, ROLLBACK_NAME);
            frame::put_text(body, text);
            body.put_u16(0);
        });
        frame::put(&mut bytes, b'B', |body| {
            frame::put_text(body, ROLLBACK_NAME);
            frame::put_text(body, ROLLBACK_NAME);
            body.put_u16(0);
            body.put_u16(0);
            body.put_u16(0);
        });
        frame::put(&mut bytes, b'E', |body| {
            frame::put_text(body, ROLLBACK_NAME);
            body.put_u32(0);
        });
        // Close the portal, or its name would stay in use until the transaction ends.
        for of in [b'P', b'S'] {
            frame::put(&mut bytes, b'C', |body| {
                body.put_u8(of);
                frame::put_text(body, ROLLBACK_NAME);
            });
        }
        frame::put(&mut bytes, b'S', |_| {});
        let mut cutter = Cutter::default();
        while let Some(segment) = cutter.cut(&mut bytes)? {
            let round_trip = RoundTrip::begin(&segment, &mut self.session)?;
            self.send(segment.bytes.clone(), round_trip, None).await?;
            self.receive().await?;
            let done = self.outstanding.take();
            let failure = done.as_ref().and_then(|done| done.round_trip.error());
            if let Some(error) = failure {
                let reason = format!("rejected the proxy's `{text}` command: {}", error.message);
                return Err(PgEnding::Upstream(reason));
            }
        }
        // Deliver any asynchronous messages that arrived.
        self.deliver_instead(&[]).await
    }

    /// Closes both sides and returns the reason that the connection ended.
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
            // A client that is about to be killed must not see its connection close first.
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
            director.abandoned(call, Side::After);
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
                // The reply is undeliverable, so the decision is ignored.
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

    /// Handles the server closing the connection in the middle of a round trip.
    async fn broken(&mut self, reason: String) -> PgEnding {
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

/// Returns the effects of a completed call on queue tables. Effects that belong to other calls are
/// reported to the interceptor.
pub(super) async fn tell(
    watch: &Watch,
    context: &ConnectionContext,
    call: &Arc<Call>,
    round_trip: &mut RoundTrip,
) -> Vec<QueueEffect> {
    if !watch.is_needed() {
        return Vec::new();
    }
    let mut own = Vec::new();
    for (by, effects) in watch.answered(call, round_trip.seen()).await {
        if by.id == call.id {
            own.extend(effects);
        } else {
            context.tap.director.queue_effects(&by, &effects);
        }
    }
    watch.tell_nobodys(context.tap.director.as_ref());
    own
}

/// Waits until the client disconnects and returns the reason. If `copying` is set, it also returns
/// `None` as soon as data arrives.
async fn left(client: &mut BufferedSocket, copying: bool) -> Option<String> {
    if copying {
        ended(client.fill().await)
    } else {
        Some(client.gone(LARGEST_AHEAD).await)
    }
}

fn not_postgres(malformed: &MalformedPg) -> PgEnding {
    PgEnding::Upstream(format!("does not speak PostgreSQL: {malformed}"))
}

const CLEARTEXT: u32 = 3;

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

fn not_scram() -> PgEnding {
    PgEnding::Upstream("did not complete the SCRAM exchange".to_owned())
}

/// Names the invalid statement that fails a transaction. Using a name keeps the unnamed statement
/// intact.
const INJECTED_ERROR_NAME: &str = "rehearsal_injected_error";

const INJECTED_ERROR_TEXT: &str = "rehearsal fails this transaction on purpose";

/// Names the proxy's own savepoint, statement and portal. No application should use this name.
const ROLLBACK_NAME: &str = "rehearsal_rollback";

/// The way to roll back a round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// For a `COMMIT`: roll back its transaction first, so that it commits nothing.
    Commit,
    /// Inside the client's transaction: roll back to a savepoint.
    Savepoint,
    /// Outside a transaction: wrap it in one and roll that back.
    Alone,
}

/// Overwrites the status in the `ReadyForQuery` at the end of a reply.
fn set_status(answer: &mut BytesMut, status: TransactionStatus) {
    let end = answer.len();
    if end < 6 || answer[end - 6] != b'Z' {
        return;
    }
    answer[end - 1] = match status {
        TransactionStatus::Idle => b'I',
        TransactionStatus::Open => b'T',
        TransactionStatus::Failed => b'E',
    };
}

/// The reason that a connection ends.
#[derive(Debug)]
pub(super) enum PgEnding {
    /// The client disconnected.
    Client(String),
    /// The client sent `Terminate`.
    Terminated,
    /// The proxy is closing.
    Closing,
    /// The server closed the connection.
    Upstream(String),
    /// The interceptor decided to disconnect the client.
    Discarded(Discard),
    /// The gate is closed, and the client must not notice.
    GateClosed,
    /// The client violated the protocol.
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

/// Parses the rest of a reply whose client has disconnected. Returns it once it is complete.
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

/// Waits for the client to close its side, so that a normal close does not turn into a reset.
async fn drained(client: &mut Option<BufferedSocket>) {
    match client {
        Some(client) => client.drained().await,
        None => std::future::pending().await,
    }
}

/// Sends the client a fatal protocol error.
pub(super) async fn refuse(client: &mut BufferedSocket, malformed: &MalformedPg) {
    let mut answer = BytesMut::new();
    let error = PgError {
        code: malformed.code().to_owned(),
        message: malformed.to_string(),
    };
    frame::put_error(&mut answer, "FATAL", &error);
    // Best effort, because the connection ends either way.
    let _ = client.stream.write(&answer).now_or_never();
    client.finish().await;
}

fn reason(ending: &PgEnding) -> String {
    match ending {
        PgEnding::Client(reason) => format!("the client {reason}"),
        PgEnding::Terminated => "the client sent Terminate".to_owned(),
        PgEnding::Closing => "the proxy was closed".to_owned(),
        PgEnding::Upstream(reason) => format!("the dependency {reason}"),
        PgEnding::Discarded(Discard::Close) => "a fault closed the connection".to_owned(),
        PgEnding::Discarded(Discard::Reset) => "a fault reset the connection".to_owned(),
        PgEnding::GateClosed => "the gate was closed".to_owned(),
        PgEnding::Malformed(malformed) => format!("the proxy rejected the client: {malformed}"),
    }
}
