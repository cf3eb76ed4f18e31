//! Serves one SMTP connection (RFC 5321).
//!
//! The proxy itself acts as the mail server. A complete mail is a call, which goes to an HTTP
//! stub that records it. The *gate* closes just before the client's process is killed, and the
//! connection then falls silent.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use rehearsal_core::call::{Extent, Side};
use rehearsal_manifest::protocol::smtp::MAIL;

use super::PATH;
use super::mail::{Mail, MailReply};
use crate::intercept::socket::{
    BufferedSocket, Interrupted, await_decision, close_reason, wait_while_hanging,
};
use crate::intercept::{
    Call, CloseMode, ConnectionContext, ProxyEvent, Reply, ReplyAction, Request, RequestAction,
};
use crate::protocol::INJECTED_ERROR_TEXT;
use crate::tls::{Authority, Stream};

/// The largest mail, in bytes as it is sent.
const MAX_MAIL_LEN: usize = 32 << 20;
/// The number of bytes to read from the client while a call is held.
const READ_AHEAD: usize = 64 << 10;
/// The reply code with which a server announces that it closes the connection.
const CLOSING: u16 = 421;

/// The reason why the connection ends.
struct End(String);

impl From<Interrupted> for End {
    fn from(interrupted: Interrupted) -> Self {
        Self(match interrupted {
            Interrupted::GateClosed => "the process is being killed".to_owned(),
            Interrupted::Client(reason) => format!("the client {reason}"),
            Interrupted::Closing => "the proxy was closed".to_owned(),
        })
    }
}

struct Connection {
    client: BufferedSocket,
    context: ConnectionContext,
    authority: Option<Arc<Authority>>,
    /// The recipients of the current mail, or `None` before `MAIL FROM`.
    recipients: Option<Vec<String>>,
}

/// Serves a connection, and returns the reason why it ended.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    authority: Option<Arc<Authority>>,
) -> String {
    let mut connection = Connection {
        client: BufferedSocket::new(client),
        context,
        authority,
        recipients: None,
    };
    let Err(End(reason)) = connection.run().await;
    let Connection {
        mut client,
        context,
        ..
    } = connection;
    // A process that is about to be killed must not be able to react to a disconnect.
    if context.proxy.gate.is_closed() {
        context.closing.run_until_cancelled(client.drain()).await;
    }
    if context.reset.is_cancelled() {
        let _ = client.stream.reset_on_close();
    }
    reason
}

impl Connection {
    async fn run(&mut self) -> Result<std::convert::Infallible, End> {
        let is_implicit = self.context.proxy.tls.is_implicit;
        if let Some(authority) = self.authority.clone()
            && is_implicit
        {
            self.accept_tls(&authority).await?;
        }
        self.respond("220 rehearsal ESMTP").await?;
        loop {
            let line = self.read_line().await?;
            let line = String::from_utf8_lossy(&line);
            let (verb, argument) = line.trim().split_once(' ').unwrap_or((line.trim(), ""));
            self.handle(&verb.to_ascii_uppercase(), argument).await?;
        }
    }

    async fn handle(&mut self, verb: &str, argument: &str) -> Result<(), End> {
        if matches!(verb, "EHLO" | "HELO" | "RSET" | "STARTTLS") {
            self.recipients = None;
        }
        let authority = self.authority.clone();
        let authority = authority.filter(|_| !self.client.stream.is_encrypted());
        let response = match (verb, &mut self.recipients) {
            ("EHLO", _) => {
                let tls = authority.map_or("", |_| "250-STARTTLS\r\n");
                &format!(
                    "250-rehearsal\r\n250-8BITMIME\r\n250-SMTPUTF8\r\n{tls}250 AUTH PLAIN LOGIN"
                )
            }
            ("HELO" | "RSET" | "NOOP", _) => "250 OK",
            ("STARTTLS", _) => match authority {
                Some(authority) => return self.start_tls(&authority).await,
                None => "502 STARTTLS needs `tls: true` on the dependency in the manifest",
            },
            ("AUTH", _) => return self.authenticate(argument).await,
            ("MAIL", recipients) => {
                *recipients = Some(Vec::new());
                "250 OK"
            }
            ("RCPT", Some(_)) => return self.add_recipient(address(argument)).await,
            ("DATA", Some(recipients)) if !recipients.is_empty() => return self.receive().await,
            ("RCPT" | "DATA", _) => "503 send MAIL FROM, RCPT TO and DATA in this order",
            ("QUIT", _) => {
                self.respond("221 Bye").await?;
                return Err(End("the client sent QUIT".to_owned()));
            }
            _ => "502 the SMTP stub does not support this command",
        };
        self.respond(response).await
    }

    async fn start_tls(&mut self, authority: &Authority) -> Result<(), End> {
        self.respond("220 Ready for TLS").await?;
        // Bytes that arrived unencrypted must not pass for commands of the TLS session.
        self.client.buffer.clear();
        self.accept_tls(authority).await
    }

    async fn accept_tls(&mut self, authority: &Authority) -> Result<(), End> {
        let handshake = self
            .context
            .proxy
            .accept(authority, &mut self.client.stream);
        let accepted = self.context.closing.run_until_cancelled(handshake).await;
        let accepted = accepted.ok_or(Interrupted::Closing)?;
        accepted.map_err(|error| End(format!("the TLS handshake failed: {error}")))
    }

    /// Accepts any credentials, and does not record them.
    async fn authenticate(&mut self, argument: &str) -> Result<(), End> {
        let mut words = argument.split_whitespace();
        let is_login = words
            .next()
            .is_some_and(|mechanism| mechanism.eq_ignore_ascii_case("LOGIN"));
        // The prompts are `Username:` and `Password:` in base64.
        let prompts: &[&str] = if is_login {
            &["334 VXNlcm5hbWU6", "334 UGFzc3dvcmQ6"]
        } else {
            &["334 "]
        };
        // A client can send its first answer along with `AUTH`, which saves that prompt.
        for prompt in prompts.iter().skip(words.count()) {
            self.respond(prompt).await?;
            self.read_line().await?;
        }
        self.respond("235 Authenticated").await
    }

    /// Accepts a recipient, unless a fault refuses it.
    async fn add_recipient(&mut self, address: &str) -> Result<(), End> {
        let proxy = &self.context.proxy;
        if proxy.interceptor.awaits_recipient(&proxy.dependency) {
            let mail = Mail::parse(vec![address.to_owned()], b"");
            let call = self
                .context
                .new_call(Request::new(mail), self.client.buffer.len());
            let action = await_decision(&call, &self.context, &mut self.client, READ_AHEAD).await?;
            if let RequestAction::Respond(reply) = action {
                return self.answer(&call, &reply).await;
            }
            let event = ProxyEvent::Abandoned(&call, Side::Before);
            self.context.proxy.interceptor.on_event(event);
        }
        self.recipients
            .get_or_insert_default()
            .push(address.to_owned());
        self.respond("250 OK").await
    }

    /// Reads the content of a mail, and handles the mail as one call.
    async fn receive(&mut self) -> Result<(), End> {
        self.respond("354 End the mail with a line that has only a dot")
            .await?;
        let mut data = Vec::new();
        loop {
            let line = self.read_line().await?;
            if line == b".\r\n"[..] {
                break;
            }
            // An oversized mail is still read to its end. Its lines would otherwise pass for
            // commands.
            if data.len() <= MAX_MAIL_LEN {
                // The client doubles a leading dot, so that no line of the mail looks like its end.
                data.extend_from_slice(line.strip_prefix(b".").unwrap_or(&line));
            }
        }
        let recipients = self.recipients.take().unwrap_or_default();
        if data.len() > MAX_MAIL_LEN {
            let reason = "the mail is larger than the limit of 32 MiB";
            self.context.proxy.report_refusal(&reason);
            return self.respond("552 the mail is larger than 32 MiB").await;
        }
        let proxy = &self.context.proxy;
        // A killed process can leave a mail in its socket buffer, which does not count as a call.
        if proxy.gate.is_closed() {
            return Err(Interrupted::GateClosed.into());
        }
        let mail = Mail::parse(recipients, &data);
        let json = mail.to_json();
        let call = self
            .context
            .new_call(Request::new(mail), self.client.buffer.len());
        let reply = match await_decision(&call, &self.context, &mut self.client, READ_AHEAD).await?
        {
            RequestAction::Respond(reply) => reply,
            RequestAction::Disconnect(mode) => return Err(self.disconnect(mode)),
            // SMTP declares no fault that alters a call.
            _ => self.forward(&call, &json).await?,
        };
        self.answer(&call, &reply).await
    }

    async fn answer(&mut self, call: &Call, reply: &Reply) -> Result<(), End> {
        let Some(&MailReply(code)) = reply.get() else {
            return Err(End(reply.describe()));
        };
        let text = if reply.is_success() {
            "OK"
        } else {
            INJECTED_ERROR_TEXT
        };
        if let Err(end) = self.write(&format!("{code} {text}")).await {
            self.context
                .proxy
                .interceptor
                .on_event(ProxyEvent::Abandoned(call, Side::After));
            return Err(end);
        }
        if code == CLOSING {
            return Err(self.disconnect(CloseMode::Close));
        }
        Ok(())
    }

    /// Passes a mail to the stub, and returns the reply for the client.
    async fn forward(&mut self, call: &Arc<Call>, json: &[u8]) -> Result<Reply, End> {
        let proxy = &self.context.proxy;
        let reply = match self.send_to_stub(call, json).await {
            Ok(true) => Reply::new(MailReply::ACCEPTED),
            Ok(false) => return Err(Interrupted::GateClosed.into()),
            Err(error) => Reply::Broken {
                reason: format!("the stub did not accept the mail: {error}"),
            },
        };
        // A delayed mail is forwarded even if its client has left. `await_reply_decision` would
        // report its reply as deliverable.
        let is_deliverable = !proxy.gate.is_closed() && self.client.close_reason.is_none();
        let recorded = Arc::new(reply.clone());
        let decision = proxy
            .interceptor
            .after(Arc::clone(call), recorded, is_deliverable);
        let decision = tokio::select! {
            biased;
            decision = decision => Ok(decision),
            reason = self.client.wait_closed(READ_AHEAD) => Err(Interrupted::Client(reason)),
            () = self.context.closing.cancelled() => Err(Interrupted::Closing),
        };
        match decision.inspect_err(|_| {
            proxy
                .interceptor
                .on_event(ProxyEvent::Abandoned(call, Side::After));
        })? {
            ReplyAction::Deliver => Ok(reply),
            ReplyAction::Replace(reply) => Ok(reply),
            ReplyAction::Disconnect(mode) => Err(self.disconnect(mode)),
        }
    }

    /// Returns `false` if the gate stopped the mail.
    async fn send_to_stub(&self, call: &Call, json: &[u8]) -> io::Result<bool> {
        let proxy = &self.context.proxy;
        let report = |extent| {
            proxy
                .interceptor
                .on_event(ProxyEvent::Forwarded(call, extent));
        };
        let stub = proxy.connect().await;
        let stub = stub.inspect_err(|_| report(Extent::Nothing))?;
        let head = format!(
            "{MAIL} {PATH} HTTP/1.1\r\nhost: stub\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
            json.len()
        );
        let request = [head.as_bytes(), json].concat();
        let extent = proxy.gate.forward(stub.write(&request)).await;
        let extent = extent.inspect_err(|_| report(Extent::Partial))?;
        report(extent);
        if extent != Extent::Full {
            return Ok(false);
        }
        let mut response = BytesMut::new();
        while stub.read(&mut response).await? > 0 {}
        // The route from `stub_routes` uses SMTP's code for success as its HTTP status.
        if response.starts_with(b"HTTP/1.1 250") {
            return Ok(true);
        }
        Err(io::Error::other(String::from_utf8_lossy(&response)))
    }

    fn disconnect(&self, mode: CloseMode) -> End {
        if mode == CloseMode::Reset {
            let _ = self.client.stream.reset_on_close();
        }
        End("a fault closed the connection".to_owned())
    }

    /// Reads one line, including its line break.
    async fn read_line(&mut self) -> Result<BytesMut, End> {
        let mut searched = 0;
        loop {
            let buffer = &mut self.client.buffer;
            if let Some(end) = buffer[searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(buffer.split_to(searched + end + 1));
            }
            searched = buffer.len();
            if searched > MAX_MAIL_LEN {
                return Err(End("the client sent a line that is too long".to_owned()));
            }
            let read = self.context.closing.run_until_cancelled(self.client.fill());
            if let Some(reason) = close_reason(read.await.ok_or(Interrupted::Closing)?) {
                return Err(Interrupted::Client(reason).into());
            }
        }
    }

    /// Sends a response that is not part of a call. Waits while the dependency hangs.
    async fn respond(&mut self, response: &str) -> Result<(), End> {
        wait_while_hanging(&self.context, &mut self.client, READ_AHEAD).await?;
        self.write(response).await
    }

    async fn write(&self, response: &str) -> Result<(), End> {
        if self.context.proxy.gate.is_closed() {
            return Err(Interrupted::GateClosed.into());
        }
        let line = format!("{response}\r\n");
        let write = self.client.stream.write(line.as_bytes());
        let written = self.context.closing.run_until_cancelled(write).await;
        let written = written.ok_or(Interrupted::Closing)?;
        written.map_err(|error| End(format!("the client lost its connection: {error}")))
    }
}

/// Returns the address in an argument such as `TO:<a@example.com> NOTIFY=NEVER`.
fn address(argument: &str) -> &str {
    let (_, path) = argument.split_once(':').unwrap_or(("", argument));
    let path = path.trim().trim_start_matches('<');
    path.split_once('>').map_or(path, |(address, _)| address)
}
