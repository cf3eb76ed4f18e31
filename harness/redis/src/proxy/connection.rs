//! One proxied Redis connection. The proxy forwards one command at a time and waits for its reply.
//!
//! All writes to the server go through a *gate*. The harness closes the gate just before it kills
//! the client, so that nothing more from that client reaches the server.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use rehearsal_core::call::{Extent, Side};
use rehearsal_process::admission;
use rehearsal_proxy::intercept::socket::{self, BufferedSocket, Interrupted, close_reason};
use rehearsal_proxy::intercept::{
    Call, CloseMode, ConnectionContext, Interceptor, ProxyEvent, Reply, ReplyAction, Request,
    RequestAction,
};
use rehearsal_proxy::tls::Stream;

use super::call::{RedisReply, RedisRequest};
use super::client::{ConnectionSettings, encode_command};
use super::command::{Command, CommandParser};
use super::confinement::Confinement;
use super::script::Script;
use super::session::{Handling, Session};
use super::value::{MalformedResp, RespValue, Scanner};
use super::view::{CallOrigin, QueueView};

/// The maximum number of bytes to buffer from a client. At this limit the proxy stops reading, and
/// cannot notice a disconnect until it resumes reading.
const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// The first bytes of a TLS connection, with which no command starts.
const TLS_HANDSHAKE: [u8; 2] = [0x16, 0x03];

/// The reason why a connection closed.
#[derive(Debug)]
pub(super) enum CloseReason {
    /// The client disconnected.
    Client(String),
    /// The proxy is shutting down.
    Closing,
    /// The dependency closed the connection.
    Upstream(String),
    /// The `Interceptor` decided to drop the connection.
    Discarded(CloseMode),
    /// The gate is closed because the client is about to be killed. The client must not see a
    /// disconnect before it dies.
    GateClosed,
    /// The client sent invalid RESP.
    Malformed(MalformedResp),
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

/// A proxied connection.
pub(super) struct RedisConnection {
    pub(super) context: ConnectionContext,
    pub(super) client: BufferedSocket,
    pub(super) upstream: BufferedSocket,
    pub(super) session: Session,
    pub(super) scanner: Scanner,
    /// The forwarded call that is waiting for its reply.
    pub(super) outstanding: Option<Arc<Call>>,
    /// Set if the call in `outstanding` runs a Lua script. The proxy takes a snapshot of the queues
    /// before and after the script.
    pub(super) script: Option<Script>,
    pub(super) view: Arc<QueueView>,
    commands: CommandParser,
    /// The password that the proxy uses to log in on this client's behalf.
    password: Option<Arc<str>>,
    confinement: Option<Confinement>,
}

/// Serves a connection until both the client and the server have closed it. Returns the reason why
/// the connection ended.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    view: Arc<QueueView>,
    password: Option<Arc<str>>,
    confinement: Option<Confinement>,
) -> String {
    let password = match (password, client.local_addr()) {
        (Some(password), Ok(local)) => {
            let trusted = admission::is_trusted_peer(client.peer_addr(), local);
            trusted.await.then_some(password)
        }
        _ => None,
    };
    let mut client = BufferedSocket::new(client);
    if context.proxy.gate.is_closed() {
        tokio::select! {
            () = client.drain() => {}
            () = context.closing.cancelled() => {}
        }
        return "the proxy was blocking traffic".to_owned();
    }
    let upstream = tokio::select! {
        connected = context.proxy.connect() => connected,
        reason = client.wait_closed(MAX_BUFFERED_BYTES) => return format!("the client {reason}"),
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let upstream = match upstream {
        Ok(upstream) => upstream,
        Err(error) => {
            // The proxy has already accepted the client's connection, so it is too late to refuse
            // it. Reset the connection instead.
            let _ = client.stream.reset_on_close();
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
        commands: CommandParser::default(),
        password,
        confinement,
    };
    match connection.run().await {
        Ok(never) => match never {},
        Err(cause) => connection.close(cause).await,
    }
}

impl RedisConnection {
    fn interceptor(&self) -> &dyn Interceptor {
        self.context.proxy.interceptor.as_ref()
    }

    /// Serves the connection until it ends. Each round handles the client's buffered commands as
    /// `Session::classify` decides, delivers the server's pushes, and then waits for more data.
    async fn run(&mut self) -> Result<std::convert::Infallible, CloseReason> {
        self.log_in().await?;
        loop {
            if self.client.buffer.starts_with(&TLS_HANDSHAKE) {
                let reason = "it uses TLS; add `tls: true` to the dependency";
                self.context.proxy.report_refusal(&reason);
            }
            loop {
                let next = self.commands.next(&mut self.client.buffer);
                let Some((request_bytes, command)) = next.map_err(CloseReason::Malformed)? else {
                    break;
                };
                // Commands that a killed process left in its socket do not count as calls.
                if self.context.proxy.gate.is_closed() {
                    return Err(CloseReason::GateClosed);
                }
                if let (Some(confinement), Some(command)) = (&self.confinement, &command)
                    && let Some((reason, hint)) = confinement.refusal(command)
                {
                    self.deny(&reason, hint).await?;
                    continue;
                }
                match command.map(|command| self.session.classify(command)) {
                    Some(Handling::Call(request)) => {
                        let transaction = request.transaction;
                        self.session.is_watching |= request.commands[0].name == "WATCH";
                        let result = self.call(&request_bytes, request).await;
                        if transaction {
                            self.session.close_transaction();
                        }
                        result?;
                    }
                    Some(Handling::PassThrough(command)) => {
                        self.wait_while_hanging().await?;
                        let replaced = self.with_password(&command);
                        self.forward(replaced.as_deref().unwrap_or(&request_bytes))
                            .await?;
                        let (frame, value) = self.read_reply().await?;
                        self.session.on_reply(&command, &request_bytes, &value);
                        if command.name == "RESET" {
                            self.log_in().await?;
                        }
                        self.deliver(&frame).await?;
                    }
                    Some(Handling::Subscription(command)) => {
                        self.wait_while_hanging().await?;
                        self.session.on_subscription(&command);
                        if !command.name.contains("UNSUBSCRIBE") {
                            let proxy = &self.context.proxy;
                            self.interceptor()
                                .on_event(ProxyEvent::Subscribed(&proxy.caller, &proxy.dependency));
                        }
                        self.forward(&request_bytes).await?;
                    }
                    Some(Handling::Rejected(reason)) => {
                        self.context.proxy.report_refusal(&reason);
                        self.send_reply(&RedisReply::failed(format!("ERR {reason}")))
                            .await?;
                    }
                    None => self.forward(&request_bytes).await?,
                }
            }
            if !self.upstream.buffer.is_empty() && self.wait_while_hanging().await? {
                // The client may have sent more in the meantime.
                continue;
            }
            // Deliver frames that the server sent on its own initiative, such as pub/sub messages.
            while let Some((frame, value)) = self.next_frame()? {
                self.session.consume_push(&value);
                self.deliver(&frame).await?;
            }
            tokio::select! {
                biased;
                read = self.client.fill() => if let Some(reason) = close_reason(read) {
                    return Err(CloseReason::Client(reason));
                },
                read = self.upstream.fill() => if let Some(reason) = close_reason(read) {
                    return Err(CloseReason::Upstream(reason));
                },
                () = self.context.closing.cancelled() => return Err(CloseReason::Closing),
            }
        }
    }

    async fn deny(&mut self, reason: &str, hint: &str) -> Result<(), CloseReason> {
        self.context.proxy.report_denied(reason, hint);
        let error = format!("NOPERM the proxy rejected the client: {reason}");
        self.send_reply(&RedisReply::failed(error)).await
    }

    async fn wait_while_hanging(&mut self) -> Result<bool, CloseReason> {
        Ok(socket::wait_while_hanging(&self.context, &mut self.client, MAX_BUFFERED_BYTES).await?)
    }

    /// Logs in to an external server, and selects the rehearsal's database. After a failure the
    /// client would be the default user in database 0, so the connection then ends.
    async fn confine(&mut self, login: &ConnectionSettings) -> Result<(), CloseReason> {
        if login.password.is_some() && self.password.is_none() {
            return Err(CloseReason::Client("is not part of the run".to_owned()));
        }
        let database = login.database.to_string();
        let select = (login.database != 0).then(|| vec![&b"SELECT"[..], database.as_bytes()]);
        for args in [login.auth_command(), select].into_iter().flatten() {
            self.forward(&encode_command(&args)).await?;
            if let Some(error) = self.read_reply().await?.1.error() {
                self.context.proxy.report_refusal(&error);
                return Err(CloseReason::Upstream(format!("refused the login: {error}")));
            }
        }
        self.session.database = login.database;
        Ok(())
    }

    async fn log_in(&mut self) -> Result<(), CloseReason> {
        if let Some(confinement) = self.confinement.clone() {
            return self.confine(&confinement.login).await;
        }
        if let Some(password) = self.password.clone() {
            self.forward(&encode_command(&[b"AUTH", password.as_bytes()]))
                .await?;
            self.read_reply().await?;
        }
        Ok(())
    }

    /// If `command` logs in, re-encodes it with the server's real password. The client can therefore
    /// log in with any password, and as any user if the dependency has an address.
    fn with_password(&self, command: &Command) -> Option<Vec<u8>> {
        let password = self.password.as_ref()?;
        let mut args = vec![command.name.as_bytes()];
        args.extend(command.arguments.iter().map(|arg| &arg[..]));
        let confined = self
            .confinement
            .as_ref()
            .map(|confinement| &confinement.login);
        // `user` is the index of the user name in `args`. The password follows it.
        let user = match args[..] {
            [b"AUTH", ..] if let Some(login) = confined => {
                return Some(encode_command(&login.auth_command()?));
            }
            [b"AUTH", _] => return Some(encode_command(&[b"AUTH", password.as_bytes()])),
            [b"AUTH", _, _] => 1,
            [b"HELLO", ..] => {
                args.windows(3)
                    .position(|window| window[0].eq_ignore_ascii_case(b"AUTH"))?
                    + 1
            }
            _ => return None,
        };
        let is_open = self
            .interceptor()
            .accepts_any_login(&self.context.proxy.dependency);
        if args[user] != b"default" && !is_open && confined.is_none() {
            return None;
        }
        let own = confined
            .and_then(|login| login.user.as_deref())
            .unwrap_or("default");
        args[user..user + 2].copy_from_slice(&[own.as_bytes(), password.as_bytes()]);
        Some(encode_command(&args))
    }

    /// Handles a command, or the `EXEC` of a transaction, as a call. The interceptor decides before
    /// the request is forwarded, and again before the reply is delivered.
    async fn call(
        &mut self,
        request_bytes: &Bytes,
        request: RedisRequest,
    ) -> Result<(), CloseReason> {
        let transaction = request.transaction;
        let call = self
            .context
            .new_call(Request::new(request), self.client.buffer.len());
        match socket::await_decision(&call, &self.context, &mut self.client, MAX_BUFFERED_BYTES)
            .await?
        {
            RequestAction::Forward | RequestAction::ForwardWithBody(_) => {}
            RequestAction::ForwardTwice => {
                self.send_first_of_duplicate(&call, request_bytes, transaction)
                    .await?;
            }
            RequestAction::Disconnect(mode) => return Err(CloseReason::Discarded(mode)),
            RequestAction::Respond(ref reply) if let Some(reply) = reply.get::<RedisReply>() => {
                if transaction {
                    self.discard_transaction().await?;
                }
                self.load_scripts(&call).await?;
                return self.send_reply(reply).await;
            }
            // The injected reply belongs to another protocol, so it cannot be sent to this client.
            RequestAction::Respond(_) => return Err(CloseReason::Discarded(CloseMode::Close)),
        }
        self.send(&call, request_bytes).await?;
        if let Some(reason) = self.client.close_reason.take() {
            return Err(CloseReason::Client(reason));
        }
        let (frame, value) = self.await_outstanding().await?;
        let reply = build_reply(&call, value, &self.view, self.script.as_ref()).await;
        match self.hold_after(&call, reply).await? {
            ReplyAction::Deliver => self.deliver(&frame).await,
            ReplyAction::Disconnect(mode) => Err(CloseReason::Discarded(mode)),
            ReplyAction::Replace(ref reply) if let Some(reply) = reply.get::<RedisReply>() => {
                self.send_reply(reply).await
            }
            ReplyAction::Replace(_) => Err(CloseReason::Discarded(CloseMode::Close)),
        }
    }

    /// Forwards the first copy of a duplicated request. The client never sees the reply to this
    /// copy.
    async fn send_first_of_duplicate(
        &mut self,
        call: &Arc<Call>,
        request_bytes: &Bytes,
        transaction: bool,
    ) -> Result<(), CloseReason> {
        self.send(call, request_bytes).await?;
        let (_, value) = self.await_outstanding().await?;
        let reply = build_reply(call, value, &self.view, self.script.as_ref()).await;
        let decision = self
            .interceptor()
            .after(Arc::clone(call), Arc::new(reply), false);
        self.script = None;
        decision.await;
        if transaction {
            // The first `EXEC` has ended the transaction, so queue it again for the second.
            let (commands, reply_count) = self.session.replay_transaction();
            self.forward(&commands).await?;
            for _ in 0..reply_count {
                self.read_reply().await?;
            }
        }
        Ok(())
    }

    /// Loads the scripts of a rejected call without running them. A server in production has them
    /// from earlier calls, and ioredis sends a transaction's script only once for each connection.
    async fn load_scripts(&mut self, call: &Call) -> Result<(), CloseReason> {
        let Some(request) = call.request.get::<RedisRequest>() else {
            return Ok(());
        };
        for command in &request.commands {
            if command.name == "EVAL"
                && let Some(source) = command.arguments.first()
            {
                self.forward(&encode_command(&[b"SCRIPT", b"LOAD", source]))
                    .await?;
                self.read_reply().await?;
            }
        }
        Ok(())
    }

    /// Discards the open transaction on the server.
    async fn discard_transaction(&mut self) -> Result<(), CloseReason> {
        self.forward(b"*1\r\n$7\r\nDISCARD\r\n").await?;
        self.read_reply().await.map(|_| ())
    }

    /// Reports a reply to the interceptor and waits for its decision. Fails if the client
    /// disconnects or the proxy closes first.
    async fn hold_after(
        &mut self,
        call: &Arc<Call>,
        reply: Reply,
    ) -> Result<ReplyAction, CloseReason> {
        let interceptor = &self.context.proxy.interceptor;
        let decision = interceptor.after(Arc::clone(call), Arc::new(reply), true);
        self.script = None;
        let cause = tokio::select! {
            biased;
            decision = decision => return Ok(decision),
            reason = self.client.wait_closed(MAX_BUFFERED_BYTES) => CloseReason::Client(reason),
            () = self.context.closing.cancelled() => CloseReason::Closing,
        };
        interceptor.on_event(ProxyEvent::Abandoned(call, Side::After));
        Err(cause)
    }

    /// Forwards a call and stores it in `self.outstanding`.
    async fn send(&mut self, call: &Arc<Call>, request_bytes: &[u8]) -> Result<(), CloseReason> {
        let wrapped = self.wrap(call, request_bytes).await;
        let request_bytes = wrapped.as_deref().unwrap_or(request_bytes);
        self.outstanding = Some(Arc::clone(call));
        if let Some(request) = call.request.get::<RedisRequest>() {
            self.view.locate_queues(request, self.session.database);
            // The snapshots show the other commands of a script's transaction too.
            if self.script.is_none() {
                self.view.on_send(&call.caller, call.id, request);
            }
        }
        let (extent, interrupted) = self.write_upstream(request_bytes).await;
        self.interceptor()
            .on_event(ProxyEvent::Forwarded(call, extent));
        if extent == Extent::Nothing {
            self.view.on_unsent(call.id);
            self.outstanding = None;
            self.script = None;
        }
        interrupted.map_or(Ok(()), |interrupted| Err(interrupted.into()))
    }

    /// Returns an encoded transaction that runs a Lua script between two queue snapshots. Returns
    /// `None` if the call is not a script or cannot be wrapped.
    async fn wrap(&mut self, call: &Call, request_bytes: &[u8]) -> Option<Vec<u8>> {
        let request = call.request.get::<RedisRequest>()?;
        if self.session.is_watching || !request.commands.iter().any(Command::is_script) {
            return None;
        }
        let globs = Some(self.view.globs()).filter(|globs| !globs.is_empty())?;
        let guard = self.view.lock_scripts().await;
        let (bytes, script) = if request.transaction {
            Script::wrap_transaction(&request.commands, &globs, guard)
        } else {
            Script::wrap(request_bytes, &globs, guard)
        };
        self.script = Some(script);
        Some(bytes)
    }

    async fn forward(&mut self, bytes: &[u8]) -> Result<(), CloseReason> {
        let (_, interrupted) = self.write_upstream(bytes).await;
        interrupted.map_or(Ok(()), |interrupted| Err(interrupted.into()))
    }

    /// Writes to the dependency through the gate.
    fn write_upstream(
        &mut self,
        bytes: &[u8],
    ) -> impl Future<Output = (Extent, Option<Interrupted>)> {
        let context = &self.context;
        let upstream = &mut self.upstream;
        socket::forward(
            bytes,
            context,
            upstream,
            &mut self.client,
            MAX_BUFFERED_BYTES,
        )
    }

    /// Waits for the reply to the outstanding call.
    async fn await_outstanding(&mut self) -> Result<(Bytes, RespValue), CloseReason> {
        match self.read_reply().await {
            Ok(response) => {
                self.outstanding = None;
                Ok(response)
            }
            Err(CloseReason::Upstream(reason)) => Err(self.on_upstream_closed(reason).await),
            Err(cause) => Err(cause),
        }
    }

    /// Reads one complete reply. Any pub/sub messages or other pushes that arrive first are
    /// delivered to the client.
    async fn read_reply(&mut self) -> Result<(Bytes, RespValue), CloseReason> {
        loop {
            while let Some((frame, value)) = self.next_frame()? {
                if self.session.consume_push(&value) {
                    self.wait_while_hanging().await?;
                    self.deliver(&frame).await?;
                } else if let Some(response) = client_reply(self.script.as_mut(), (frame, value)) {
                    return Ok(response);
                }
            }
            tokio::select! {
                biased;
                read = self.upstream.fill() => if let Some(reason) = close_reason(read) {
                    return Err(CloseReason::Upstream(reason));
                },
                reason = self.client.wait_closed(MAX_BUFFERED_BYTES) => return Err(CloseReason::Client(reason)),
                () = self.context.closing.cancelled() => return Err(CloseReason::Closing),
            }
        }
    }

    /// Handles a disconnect by the dependency during a call.
    async fn on_upstream_closed(&mut self, reason: String) -> CloseReason {
        let Some(call) = self.outstanding.take() else {
            return CloseReason::Upstream(reason);
        };
        let broken = Reply::Broken {
            reason: reason.clone(),
        };
        match self.hold_after(&call, broken).await {
            Ok(ReplyAction::Deliver) => {}
            Ok(ReplyAction::Disconnect(mode)) => return CloseReason::Discarded(mode),
            Ok(ReplyAction::Replace(reply)) => {
                if let Some(reply) = reply.get::<RedisReply>()
                    && let Err(cause) = self.send_reply(reply).await
                {
                    return cause;
                }
            }
            Err(cause) => return cause,
        }
        CloseReason::Upstream(reason)
    }

    fn next_frame(&mut self) -> Result<Option<(Bytes, RespValue)>, CloseReason> {
        next_frame(&mut self.upstream.buffer, &mut self.scanner)
    }

    /// Sends the client a reply that the harness generated.
    async fn send_reply(&mut self, reply: &RedisReply) -> Result<(), CloseReason> {
        match reply.encode() {
            Some(bytes) => self.deliver(&bytes).await,
            None => Err(CloseReason::Discarded(CloseMode::Close)),
        }
    }

    async fn deliver(&mut self, frame: &[u8]) -> Result<(), CloseReason> {
        tokio::select! {
            biased;
            written = self.client.stream.write(frame) => {
                written.map_err(|error| CloseReason::Client(format!("lost its connection: {error}")))
            }
            () = self.context.closing.cancelled() => Err(CloseReason::Closing),
        }
    }

    /// Closes the connections to the client and the server. Returns a description of `cause`.
    async fn close(mut self, cause: CloseReason) -> String {
        match &cause {
            CloseReason::Malformed(malformed) => {
                let response = format!("-ERR Protocol error: {malformed}\r\n");
                // Ignore errors, because the connection closes either way.
                let _ = self.client.stream.write(response.as_bytes()).now_or_never();
                self.client.shutdown().await;
            }
            CloseReason::Upstream(_) | CloseReason::Discarded(CloseMode::Close) => {
                self.client.shutdown().await;
            }
            // A client that is about to be killed must not see its connection close first.
            CloseReason::GateClosed => tokio::select! {
                () = self.client.drain() => {}
                () = self.context.closing.cancelled() => {}
            },
            CloseReason::Closing if !self.context.reset.is_cancelled() => {}
            CloseReason::Closing | CloseReason::Discarded(CloseMode::Reset) => {
                // With `SO_LINGER` set to zero, closing the socket sends a reset.
                let _ = self.client.stream.reset_on_close();
            }
            CloseReason::Client(_) => {}
        }
        let needs_drain = matches!(
            cause,
            CloseReason::Malformed(_)
                | CloseReason::Upstream(_)
                | CloseReason::Discarded(CloseMode::Close)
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
        // Keep the client's socket only if it needs draining. Closing it with unread data would
        // send a reset.
        let mut client = needs_drain.then_some(client);
        let interceptor = &context.proxy.interceptor;
        if let Some(call) = &late {
            interceptor.on_event(ProxyEvent::Abandoned(call, Side::After));
        }
        upstream.shutdown().await;
        // Read until the server closes its side. The abandoned call in `late` can still take
        // effect, so report its reply to the interceptor as undeliverable.
        let mut decision = futures::future::pending().boxed();
        let mut is_deciding = true;
        loop {
            while late.is_some() {
                match next_frame(&mut upstream.buffer, &mut scanner) {
                    Ok(Some((_, value))) if session.consume_push(&value) => {}
                    Ok(Some(response)) => {
                        if let Some((_, value)) = client_reply(script.as_mut(), response)
                            && let Some(call) = late.take()
                        {
                            let reply = build_reply(&call, value, &view, script.as_ref()).await;
                            decision = interceptor.after(call, Arc::new(reply), false);
                            is_deciding = true;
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
                // The client has disconnected, so ignore the interceptor's decision on this reply.
                _ = &mut decision, if is_deciding => is_deciding = false,
                read = upstream.fill() => if matches!(read, Ok(0) | Err(_)) { break },
                () = drain_client(&mut client) => client = None,
            }
        }
        reason(&cause)
    }
}

/// Removes the next complete frame from `buffer` and returns it. `buffer` holds data from the
/// server.
fn next_frame(
    buffer: &mut BytesMut,
    scanner: &mut Scanner,
) -> Result<Option<(Bytes, RespValue)>, CloseReason> {
    if buffer.is_empty() {
        return Ok(None);
    }
    let malformed = |error| CloseReason::Upstream(format!("sent invalid RESP: {error}"));
    let Some(length) = scanner.frame(buffer).map_err(malformed)? else {
        return Ok(None);
    };
    let frame = buffer.split_to(length).freeze();
    let value = RespValue::parse(&frame).map_err(malformed)?;
    Ok(Some((frame, value)))
}

/// Returns the reply to send to the client. A wrapped script gets several replies, and only the
/// last one yields `Some`.
fn client_reply(
    script: Option<&mut Script>,
    response: (Bytes, RespValue),
) -> Option<(Bytes, RespValue)> {
    match script {
        Some(script) => script.push_reply(response),
        None => Some(response),
    }
}

async fn build_reply(
    call: &Call,
    value: RespValue,
    view: &QueueView,
    script: Option<&Script>,
) -> Reply {
    let Some(request) = call.request.get::<RedisRequest>() else {
        unreachable!("a Redis proxy should only create Redis calls");
    };
    let origin = CallOrigin {
        caller: &call.caller,
        call: call.id,
        connection: call.connection,
    };
    if let Some(script) = script {
        let first = request.commands.iter().find(|command| command.is_script());
        let command = first.unwrap_or(&request.commands[0]);
        let effects = view.on_script_reply(origin, command, &value, script.snapshots.as_ref());
        return Reply::new(RedisReply {
            effects,
            ..RedisReply::from_value(request, value)
        });
    }
    let _guard = view.lock_scripts_for_reply().await;
    let mut reply = RedisReply::from_value(request, value);
    reply.effects = view.on_reply(origin, request, &reply);
    Reply::new(reply)
}

/// Discards incoming data until the client disconnects. Closing a socket that has unread data would
/// send a reset.
async fn drain_client(client: &mut Option<BufferedSocket>) {
    match client {
        Some(client) => client.drain().await,
        None => std::future::pending().await,
    }
}

fn reason(cause: &CloseReason) -> String {
    match cause {
        CloseReason::Client(reason) => format!("the client {reason}"),
        CloseReason::Closing => "the proxy was closed".to_owned(),
        CloseReason::Upstream(reason) => format!("the dependency {reason}"),
        CloseReason::Discarded(CloseMode::Close) => "a fault closed the connection".to_owned(),
        CloseReason::Discarded(CloseMode::Reset) => "a fault reset the connection".to_owned(),
        CloseReason::GateClosed => "the proxy was blocking traffic".to_owned(),
        CloseReason::Malformed(malformed) => format!("the client sent invalid data: {malformed}"),
    }
}
