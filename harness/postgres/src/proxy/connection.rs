//! One tapped connection after its start: round trip after round trip.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use rehearsal_core::boundary::{Extent, Side as Boundary};
use rehearsal_proxy::call::QueueEffect;
use rehearsal_proxy::tap::wire;
use rehearsal_proxy::tap::wire::{BufferedSocket, ended};
use rehearsal_proxy::tap::{After, Before, Call, ConnectionContext, Discard, Reply, Request};

use super::copy::{CopyIn, Within};
use super::ending::PgEnding;
use super::frame::{self, HEADER, MalformedPg};
use super::round_trip::{PgSession, Progress, RoundTrip};
use super::segment::{Cutter, Segment, SegmentEnd};
use crate::proxy::PgReply;
use crate::table::Watch;

/// An answer larger than this is passed on while it still comes in. Its last part, with
/// the last command tag and `ReadyForQuery`, is held all the same.
const LARGEST_HELD: usize = 8 << 20;

/// How much a client may send ahead. Beyond, its bytes wait in its socket, and the tap
/// learns that it left only when it reads again.
const LARGEST_AHEAD: usize = 16 << 20;

/// A round trip that was forwarded and whose answer is not whole, or not yet told of.
#[derive(Debug)]
pub(super) struct Outstanding {
    /// Nothing when nothing is executed.
    pub(super) call: Option<Arc<Call>>,
    pub(super) round_trip: RoundTrip,
}

/// A tapped connection.
pub(super) struct PgConnection {
    pub(super) context: ConnectionContext,
    pub(super) client: BufferedSocket,
    pub(super) upstream: BufferedSocket,
    pub(super) session: PgSession,
    pub(super) outstanding: Option<Outstanding>,
    pub(super) watch: Arc<Watch>,
    /// How much of the upstream's buffer belongs to frames that were looked at.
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

    /// Passes round trips on until the connection ends.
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

    /// Passes on what the dependency sends while no round trip is under way.
    async fn relay_asynchronous(&mut self) -> Result<(), PgEnding> {
        while let Some((tag, body)) = self.next_frame()? {
            if tag == b'S' {
                self.session.parameter(&self.upstream.buffer[body]);
            }
        }
        self.deliver().await
    }

    /// Steps over the next whole frame of the dependency: its tag and where its body is.
    pub(super) fn next_frame(&mut self) -> Result<Option<(u8, std::ops::Range<usize>)>, PgEnding> {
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

    /// Tells of the message of a NOTIFY: the sender's process id, the channel, the payload.
    fn notified(&self, body: &[u8]) {
        let texts = body.get(4..).unwrap_or_default();
        let mut texts = texts.split(|&byte| byte == 0).map(frame::lossy);
        if let (Some(channel), Some(payload)) = (texts.next(), texts.next()) {
            let tap = &self.context.tap;
            tap.director
                .notified(&tap.author, &tap.dependency, &channel, &payload);
        }
    }

    /// One round trip from its request to its answer.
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
                    let reason = "a database connection repeats no call";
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
                // Another protocol's reply says nothing that this client would understand.
                Before::Answer(_) => return Err(PgEnding::Discarded(Discard::Close)),
            }
        }
        self.pass_on(segment, segment.bytes.clone(), round_trip, call)
            .await
    }

    /// Forwards a round trip and delivers what is answered.
    pub(super) async fn pass_on(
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

    pub(super) async fn held_after(
        &mut self,
        call: &Arc<Call>,
        reply: Reply,
    ) -> Result<After, PgEnding> {
        let director = &self.context.tap.director;
        let decision = director.after(Arc::clone(call), Arc::new(reply), true);
        let ending = tokio::select! {
            biased;
            decision = decision => return Ok(decision),
            reason = self.client.gone(LARGEST_AHEAD) => PgEnding::Client(reason),
            () = self.context.closing.cancelled() => PgEnding::Closing,
        };
        director.abandoned(call, Boundary::After);
        Err(ending)
    }

    /// Forwards a round trip, which is outstanding from then on.
    pub(super) async fn send(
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

    /// Writes to the dependency through the gate.
    pub(super) async fn forward(&mut self, bytes: &[u8]) -> (Extent, Option<PgEnding>) {
        let (context, upstream) = (&self.context, &mut self.upstream);
        let passing = wire::pass(bytes, context, upstream, &mut self.client, LARGEST_AHEAD);
        let (extent, stopped) = passing.await;
        (extent, stopped.map(PgEnding::from))
    }

    /// Reads until the outstanding answer is whole; it is then the scanned part of the
    /// upstream's buffer.
    pub(super) async fn receive(&mut self) -> Result<(), PgEnding> {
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

    /// Looks at the frames that came in. True once the outstanding answer is whole.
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
                    // The client sends its rows only when it has seen this.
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

    /// Passes the rows of a COPY on. False while no more of them are to come.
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
            // More may come in meanwhile, which nothing but this loop would look at.
            if let (_, Some(ending)) = self.forward(&piece.bytes).await {
                return Err(ending);
            }
            if piece.terminated {
                return Err(PgEnding::Terminated);
            }
        }
    }

    /// Delivers the dependency's last bytes.
    pub(super) async fn upstream_ended(&mut self, reason: String) -> PgEnding {
        self.scanned = self.upstream.buffer.len();
        match self.deliver().await {
            Ok(()) => PgEnding::Upstream(reason),
            Err(ending) => ending,
        }
    }

    /// Delivers the scanned part of the upstream's buffer.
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

    /// Gives up what was looked at and not delivered.
    pub(super) fn forget_scanned(&mut self) {
        self.upstream.buffer.advance(self.scanned);
        self.scanned = 0;
    }

    /// The part that was looked at, which is delivered no more.
    pub(super) fn take_scanned(&mut self) -> BytesMut {
        self.upstream
            .buffer
            .split_to(std::mem::take(&mut self.scanned))
    }

    /// Delivers `answer` in place of the scanned part, of which only what belongs to no
    /// round trip is kept.
    pub(super) async fn deliver_instead(&mut self, answer: &[u8]) -> Result<(), PgEnding> {
        let mut bytes = frame::asynchronous(&self.upstream.buffer[..self.scanned]);
        bytes.extend_from_slice(answer);
        let rest = self.upstream.buffer.split_off(self.scanned);
        self.upstream.buffer = BytesMut::from(bytes.as_slice());
        self.scanned = self.upstream.buffer.len();
        self.upstream.buffer.unsplit(rest);
        self.deliver().await
    }
}

/// What a call that was answered did to tables that are queues; what others did is told for
/// them.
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

/// Waits until the client has left, or, with `copying`, until it has sent something.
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
