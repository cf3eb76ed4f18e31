//! One proxied Redis connection. Commands are forwarded one at a time, each after the previous
//! reply.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use rehearsal_core::boundary::{Extent, Side as Boundary};
use rehearsal_process::sockets;
use rehearsal_proxy::tap::wire::{self, BufferedSocket, Stopped, ended};
use rehearsal_proxy::tap::{
    After, Before, Call, ConnectionContext, Director, Discard, Reply, Request,
};
use rehearsal_proxy::tls::Stream;

use super::call::{RedisReply, RedisRequest};
use super::client::written;
use super::command::{Command, Commands};
use super::script::Script;
use super::session::{Class, Session};
use super::value::{MalformedResp, RespValue, Scanner};
use super::view::View;

/// The maximum number of client bytes to buffer. Further bytes stay in the socket, so the proxy
/// only notices a disconnect once it resumes reading.
const LARGEST_AHEAD: usize = 16 << 20;

/// The reason why a connection closed.
#[derive(Debug)]
pub(super) enum RedisEnding {
    /// The client disconnected.
    Client(String),
    /// The proxy is shutting down.
    Closing,
    /// The dependency closed the connection.
    Upstream(String),
    /// The `Director` decided to drop the connection.
    Discarded(Discard),
    /// The gate is closed. The client must not notice.
    GateClosed,
    /// The client sent invalid RESP.
    Malformed(MalformedResp),
}

impl From<Stopped> for RedisEnding {
    fn from(stopped: Stopped) -> Self {
        match stopped {
            Stopped::GateClosed => Self::GateClosed,
            Stopped::Client(reason) => Self::Client(reason),
            Stopped::Closing => Self::Closing,
        }
    }
}

/// A proxied connection.
pub(super) struct RedisConnection {
    pub(super) context: ConnectionContext,
    pub(super) client: BufferedSocket,
    pub(super) upstream: BufferedSocket,
    pub(super) session: Session,
    pub(super) scanner: Scanner,
    /// The forwarded call that is waiting for its reply.
    pub(super) outstanding: Option<Arc<Call>>,
    /// Set if the outstanding call is a script that is wrapped in two snapshots.
    pub(super) script: Option<Script>,
    pub(super) view: Arc<View>,
    commands: Commands,
    /// The password with which the proxy logs in for this client.
    password: Option<Arc<str>>,
}

/// Serves a connection until both sides are closed, and returns the reason.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    view: Arc<View>,
    password: Option<Arc<str>>,
) -> String {
    let password = match (password, client.local_addr()) {
        (Some(password), Ok(local)) => {
            let trusted = sockets::is_trusted_peer(client.peer_addr(), local);
            trusted.await.then_some(password)
        }
        _ => None,
    };
    let mut client = BufferedSocket::new(client);
    if context.tap.gate.is_closed() {
        tokio::select! {
            () = client.drained() => {}
            () = context.closing.cancelled() => {}
        }
        return "the gate was closed".to_owned();
    }
    let upstream = tokio::select! {
        connected = context.tap.connect() => connected,
        reason = client.gone(LARGEST_AHEAD) => return format!("the client {reason}"),
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let upstream = match upstream {
        Ok(upstream) => upstream,
        Err(error) => {
            // A reset is the closest thing to "connection refused" once a connection is accepted.
            let _ = client.stream.set_zero_linger();
            return format!("the dependency could not be reached: {error}");
        }
    };
    let mut connection = RedisConnection {
        context,
        client,
        upstream: BufferedSocket::new(upstream),
        session: Session::default(),
        scanner: Scanner::default(),
        outstanding: None,
        script: None,
        view,
        commands: Commands::default(),
        password,
    };
    match connection.run().await {
        Ok(never) => match never {},
        Err(ending) => connection.end(ending).await,
    }
}

impl RedisConnection {
    fn director(&self) -> &dyn Director {
        self.context.tap.director.as_ref()
    }

    async fn run(&mut self) -> Result<std::convert::Infallible, RedisEnding> {
        self.log_in().await?;
        loop {
            loop {
                let next = self.commands.next(&mut self.client.buffer);
                let Some((sent, command)) = next.map_err(RedisEnding::Malformed)? else {
                    break;
                };
                // Commands that a killed process left in its socket do not count as calls.
                if self.context.tap.gate.is_closed() {
                    return Err(RedisEnding::GateClosed);
                }
                match command.map(|command| self.session.class(command)) {
                    Some(Class::Call(request)) => {
                        let transaction = request.transaction;
                        self.session.watches |= request.commands[0].name == "WATCH";
                        let done = self.call(&sent, request).await;
                        if transaction {
                            self.session.close_transaction();
                        }
                        done?;
                    }
                    Some(Class::Aside(command)) => {
                        let replaced = self.with_password(&command);
                        self.forward(replaced.as_deref().unwrap_or(&sent)).await?;
                        let (frame, value) = self.answer().await?;
                        self.session.answered(&command, &sent, &value);
                        if command.name == "RESET" {
                            self.log_in().await?;
                        }
                        self.deliver(&frame).await?;
                    }
                    Some(Class::Subscription(command)) => {
                        self.session.subscribing(&command);
                        self.forward(&sent).await?;
                    }
                    Some(Class::Refused(reason)) => {
                        self.tell(&RedisReply::failed(format!("ERR {reason}")))
                            .await?;
                    }
                    None => self.forward(&sent).await?,
                }
            }
            // Forward pushed frames, such as pub/sub messages.
            while let Some((frame, value)) = self.next_frame()? {
                self.session.takes_push(&value);
                self.deliver(&frame).await?;
            }
            tokio::select! {
                biased;
                read = self.client.fill() => if let Some(reason) = ended(read) {
                    return Err(RedisEnding::Client(reason));
                },
                read = self.upstream.fill() => if let Some(reason) = ended(read) {
                    return Err(RedisEnding::Upstream(reason));
                },
                () = self.context.closing.cancelled() => return Err(RedisEnding::Closing),
            }
        }
    }

    async fn log_in(&mut self) -> Result<(), RedisEnding> {
        if let Some(password) = self.password.clone() {
            self.forward(&written(&[b"AUTH", password.as_bytes()]))
                .await?;
            self.answer().await?;
        }
        Ok(())
    }

    /// Replaces the password in a login as the default user. To clients, the server then looks like
    /// one without a password, which accepts any login.
    fn with_password(&self, command: &Command) -> Option<Vec<u8>> {
        let password = self.password.as_ref()?;
        let mut words = vec![command.name.as_bytes()];
        words.extend(command.arguments.iter().map(|word| &word[..]));
        let position = match words[..] {
            [b"AUTH", b"default", _] => 2,
            [b"AUTH", _] => 1,
            [b"HELLO", ..] => {
                let is_login =
                    |it: &[&[u8]]| it[0].eq_ignore_ascii_case(b"AUTH") && it[1] == b"default";
                words.windows(3).position(is_login)? + 2
            }
            _ => return None,
        };
        words[position] = password.as_bytes();
        Some(written(&words))
    }

    async fn call(&mut self, sent: &Bytes, request: RedisRequest) -> Result<(), RedisEnding> {
        let transaction = request.transaction;
        let call = Arc::new(Call {
            id: self.director().next_call(),
            author: self.context.tap.author.clone(),
            dependency: self.context.tap.dependency.clone(),
            connection: self.context.id,
            request: Request::new(request),
        });
        match wire::decided(&call, &self.context, &mut self.client, LARGEST_AHEAD).await? {
            Before::Forward | Before::ForwardInstead(_) => {}
            Before::ForwardAgain(_) | Before::TakeBack | Before::AnswerFirst(_) | Before::Spoil => {
                let reason = "this protocol mutation is not supported for Redis";
                self.director().misbehaved(&call, Err(reason));
            }
            Before::ForwardTwice => self.first_of_two(&call, sent, transaction).await?,
            Before::Discard(how) => return Err(RedisEnding::Discarded(how)),
            Before::Answer(ref reply) if let Some(reply) = reply.get::<RedisReply>() => {
                if transaction {
                    self.drop_transaction().await?;
                }
                return self.tell(reply).await;
            }
            // The client could not understand a reply from another protocol.
            Before::Answer(_) => return Err(RedisEnding::Discarded(Discard::Close)),
        }
        self.send(&call, sent).await?;
        if let Some(reason) = self.client.left.take() {
            return Err(RedisEnding::Client(reason));
        }
        let (frame, value) = self.outcome().await?;
        let reply = reply_to(&call, value, &self.view, self.script.as_ref()).await;
        match self.held_after(&call, reply).await? {
            After::Deliver => self.deliver(&frame).await,
            After::Discard(how) => Err(RedisEnding::Discarded(how)),
            After::Replace(ref reply) if let Some(reply) = reply.get::<RedisReply>() => {
                self.tell(reply).await
            }
            After::Replace(_) => Err(RedisEnding::Discarded(Discard::Close)),
        }
    }

    /// Sends a duplicated request for the first time. Its reply is hidden from the client.
    async fn first_of_two(
        &mut self,
        call: &Arc<Call>,
        sent: &Bytes,
        transaction: bool,
    ) -> Result<(), RedisEnding> {
        self.send(call, sent).await?;
        let (_, value) = self.outcome().await?;
        let reply = reply_to(call, value, &self.view, self.script.as_ref()).await;
        let told = self
            .director()
            .after(Arc::clone(call), Arc::new(reply), false);
        self.script = None;
        told.await;
        if transaction {
            let (again, answers) = self.session.once_more();
            self.forward(&again).await?;
            for _ in 0..answers {
                self.answer().await?;
            }
        }
        Ok(())
    }

    /// Discards the open transaction on the server.
    async fn drop_transaction(&mut self) -> Result<(), RedisEnding> {
        self.forward(b"*1\r\n$7\r\nDISCARD\r\n").await?;
        self.answer().await.map(|_| ())
    }

    async fn held_after(&mut self, call: &Arc<Call>, reply: Reply) -> Result<After, RedisEnding> {
        let director = &self.context.tap.director;
        let decision = director.after(Arc::clone(call), Arc::new(reply), true);
        self.script = None;
        let ending = tokio::select! {
            biased;
            decision = decision => return Ok(decision),
            reason = self.client.gone(LARGEST_AHEAD) => RedisEnding::Client(reason),
            () = self.context.closing.cancelled() => RedisEnding::Closing,
        };
        director.abandoned(call, Boundary::After);
        Err(ending)
    }

    /// Forwards a call and marks it as outstanding.
    async fn send(&mut self, call: &Arc<Call>, sent: &[u8]) -> Result<(), RedisEnding> {
        let wrapped = self.wrap(call, sent).await;
        let sent = wrapped.as_deref().unwrap_or(sent);
        self.outstanding = Some(Arc::clone(call));
        if let Some(request) = call.request.get::<RedisRequest>() {
            self.view.sending(&call.author, call.id, request);
        }
        let (extent, stopped) = self.pass(sent).await;
        self.director().forwarded(call, extent);
        if extent == Extent::Nothing {
            self.view.unsent(call.id);
            self.outstanding = None;
            self.script = None;
        }
        stopped.map_or(Ok(()), |stopped| Err(stopped.into()))
    }

    /// Wraps a script in two snapshots of the queues, if that is necessary and possible.
    async fn wrap(&mut self, call: &Call, sent: &[u8]) -> Option<Vec<u8>> {
        let request = call.request.get::<RedisRequest>()?;
        if request.transaction || self.session.watches || !request.commands[0].is_script() {
            return None;
        }
        let globs = Some(self.view.globs()).filter(|globs| !globs.is_empty())?;
        let (bytes, script) = Script::around(sent, &globs, self.view.turn().await);
        self.script = Some(script);
        Some(bytes)
    }

    async fn forward(&mut self, bytes: &[u8]) -> Result<(), RedisEnding> {
        let (_, stopped) = self.pass(bytes).await;
        stopped.map_or(Ok(()), |stopped| Err(stopped.into()))
    }

    /// Writes to the dependency through the gate.
    fn pass(&mut self, bytes: &[u8]) -> impl Future<Output = (Extent, Option<Stopped>)> {
        let (context, upstream) = (&self.context, &mut self.upstream);
        wire::pass(bytes, context, upstream, &mut self.client, LARGEST_AHEAD)
    }

    /// Waits for the reply to the outstanding call.
    async fn outcome(&mut self) -> Result<(Bytes, RespValue), RedisEnding> {
        match self.answer().await {
            Ok(answer) => {
                self.outstanding = None;
                Ok(answer)
            }
            Err(RedisEnding::Upstream(reason)) => Err(self.broken(reason).await),
            Err(ending) => Err(ending),
        }
    }

    /// Reads one complete reply, and forwards any frames that are pushed in the meantime.
    async fn answer(&mut self) -> Result<(Bytes, RespValue), RedisEnding> {
        loop {
            while let Some((frame, value)) = self.next_frame()? {
                if self.session.takes_push(&value) {
                    self.deliver(&frame).await?;
                } else if let Some(answer) = for_client(self.script.as_mut(), (frame, value)) {
                    return Ok(answer);
                }
            }
            tokio::select! {
                biased;
                read = self.upstream.fill() => if let Some(reason) = ended(read) {
                    return Err(RedisEnding::Upstream(reason));
                },
                reason = self.client.gone(LARGEST_AHEAD) => return Err(RedisEnding::Client(reason)),
                () = self.context.closing.cancelled() => return Err(RedisEnding::Closing),
            }
        }
    }

    /// Handles the dependency closing the connection while a call is outstanding.
    async fn broken(&mut self, reason: String) -> RedisEnding {
        let Some(call) = self.outstanding.take() else {
            return RedisEnding::Upstream(reason);
        };
        let broken = Reply::Broken {
            reason: reason.clone(),
        };
        match self.held_after(&call, broken).await {
            Ok(After::Deliver) => {}
            Ok(After::Discard(how)) => return RedisEnding::Discarded(how),
            Ok(After::Replace(reply)) => {
                if let Some(reply) = reply.get::<RedisReply>()
                    && let Err(ending) = self.tell(reply).await
                {
                    return ending;
                }
            }
            Err(ending) => return ending,
        }
        RedisEnding::Upstream(reason)
    }

    fn next_frame(&mut self) -> Result<Option<(Bytes, RespValue)>, RedisEnding> {
        next_frame(&mut self.upstream.buffer, &mut self.scanner)
    }

    /// Sends the client a reply that the harness generated.
    async fn tell(&mut self, reply: &RedisReply) -> Result<(), RedisEnding> {
        match reply.written() {
            Some(bytes) => self.deliver(&bytes).await,
            None => Err(RedisEnding::Discarded(Discard::Close)),
        }
    }

    async fn deliver(&mut self, frame: &[u8]) -> Result<(), RedisEnding> {
        tokio::select! {
            biased;
            written = self.client.stream.write(frame) => {
                written.map_err(|error| RedisEnding::Client(format!("lost its connection: {error}")))
            }
            () = self.context.closing.cancelled() => Err(RedisEnding::Closing),
        }
    }

    /// Closes both sides and returns the reason.
    async fn end(mut self, ending: RedisEnding) -> String {
        match &ending {
            RedisEnding::Malformed(malformed) => {
                let answer = format!("-ERR Protocol error: {malformed}\r\n");
                // Ignore errors, because the connection closes either way.
                let _ = self.client.stream.write(answer.as_bytes()).now_or_never();
                self.client.finish().await;
            }
            RedisEnding::Upstream(_) | RedisEnding::Discarded(Discard::Close) => {
                self.client.finish().await;
            }
            // A client that is about to be killed must not see its connection close first.
            RedisEnding::GateClosed => tokio::select! {
                () = self.client.drained() => {}
                () = self.context.closing.cancelled() => {}
            },
            RedisEnding::Closing if !self.context.cut.is_cancelled() => {}
            RedisEnding::Closing | RedisEnding::Discarded(Discard::Reset) => {
                // With `SO_LINGER` set to zero, closing the socket sends a reset.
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
        // Drop the client socket now, unless it must be drained for a graceful close.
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
                // This reply is never delivered, so the decision on it is ignored.
                _ = &mut told, if telling => telling = false,
                read = upstream.fill() => if matches!(read, Ok(0) | Err(_)) { break },
                () = drained(&mut client) => client = None,
            }
        }
        reason(&ending)
    }
}

/// Removes the next complete frame from the dependency's buffer and returns it.
fn next_frame(
    buffer: &mut BytesMut,
    scanner: &mut Scanner,
) -> Result<Option<(Bytes, RespValue)>, RedisEnding> {
    if buffer.is_empty() {
        return Ok(None);
    }
    let strange = |fault| RedisEnding::Upstream(format!("sent invalid RESP: {fault}"));
    let Some(length) = scanner.frame(buffer).map_err(strange)? else {
        return Ok(None);
    };
    let frame = buffer.split_to(length).freeze();
    let value = RespValue::read(&frame).map_err(strange)?;
    Ok(Some((frame, value)))
}

/// Returns the reply for the client, if this frame completes one.
fn for_client(
    script: Option<&mut Script>,
    answer: (Bytes, RespValue),
) -> Option<(Bytes, RespValue)> {
    match script {
        Some(script) => script.take(answer),
        None => Some(answer),
    }
}

async fn reply_to(call: &Call, value: RespValue, view: &View, script: Option<&Script>) -> Reply {
    let Some(request) = call.request.get::<RedisRequest>() else {
        unreachable!("a Redis proxy should only create Redis calls");
    };
    let at = (call.id, call.connection);
    if let Some(script) = script {
        let ran = (&request.commands[0], &value);
        let effects = view.scripted(&call.author, at, ran, script.readings.as_ref());
        return Reply::new(RedisReply {
            effects,
            ..RedisReply::of(request, value)
        });
    }
    let _turn = view.turn_of_answer().await;
    let mut reply = RedisReply::of(request, value);
    reply.effects = view.answered(&call.author, at, request, &reply);
    Reply::new(reply)
}

/// Waits for the client to close its side, so that unread bytes do not turn the close into a reset.
async fn drained(client: &mut Option<BufferedSocket>) {
    match client {
        Some(client) => client.drained().await,
        None => std::future::pending().await,
    }
}

fn reason(ending: &RedisEnding) -> String {
    match ending {
        RedisEnding::Client(reason) => format!("the client {reason}"),
        RedisEnding::Closing => "the proxy was closed".to_owned(),
        RedisEnding::Upstream(reason) => format!("the dependency {reason}"),
        RedisEnding::Discarded(Discard::Close) => "closed by a fault".to_owned(),
        RedisEnding::Discarded(Discard::Reset) => "reset by a fault".to_owned(),
        RedisEnding::GateClosed => "the gate was closed".to_owned(),
        RedisEnding::Malformed(malformed) => format!("the client sent invalid data: {malformed}"),
    }
}
