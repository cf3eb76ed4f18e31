//! Handles the start of a connection: encryption requests, cancel requests and the startup packet.
//!
//! Each client process has a *gate*, which the harness closes just before it kills the process.
//! While the gate is closed, the proxy forwards nothing from that process.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rehearsal_core::call::Extent;
use rehearsal_core::sql::search_path_schema;
use rehearsal_proxy::intercept::socket::{BufferedSocket, close_reason};
use rehearsal_proxy::intercept::{ConnectionContext, ProxyContext};
use rehearsal_proxy::tls::Stream;

use super::connection::{CloseReason, PgConnection, reject};
use super::frame::{Body, MalformedPg, lossy, put_error};
use super::round_trip::RowHandling;
use super::shared::DatabaseState;
use super::{SqlError, confinement};

const SSL_REQUEST: u32 = 80_877_103;

const GSS_REQUEST: u32 = 80_877_104;

const CANCEL_REQUEST: u32 = 80_877_102;

/// The server's own limit on the length of a startup packet.
const MAX_STARTUP_LEN: usize = 10_000;

/// The cancel keys of the connections that go through one proxy. The server gives each connection a
/// secret key, which the client must present to cancel a running statement.
#[derive(Clone, Debug, Default)]
pub(super) struct CancelKeys(Arc<Mutex<HashSet<Bytes>>>);

impl CancelKeys {
    pub(super) fn add(&self, key: Bytes) -> CancelKeyGuard {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(key.clone());
        CancelKeyGuard {
            keys: self.clone(),
            key,
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(key)
    }
}

/// Removes a key from `CancelKeys` when this guard is dropped.
pub(super) struct CancelKeyGuard {
    keys: CancelKeys,
    key: Bytes,
}

impl Drop for CancelKeyGuard {
    fn drop(&mut self) {
        self.keys
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&self.key);
    }
}

/// The purpose of a new connection.
enum StartupRequest {
    /// A request to start a session. Holds the complete startup packet.
    Session(Bytes),
    /// A request to cancel a running statement. `key` identifies the connection that runs it.
    Cancel { packet: Bytes, key: Bytes },
}

/// Serves a connection until both the client and the server have closed it. Returns a description
/// of why the connection ended.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    keys: CancelKeys,
    shared: DatabaseState,
) -> String {
    let mut client = BufferedSocket::new(client);
    let request = tokio::select! {
        request = read_startup(&mut client, &context.proxy) => request,
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let startup = match request {
        Ok(StartupRequest::Session(startup)) => startup,
        Ok(StartupRequest::Cancel { packet, key }) => {
            let outcome = cancel(&context, &keys, &packet, &key).await;
            // The client waits for the end of the connection, and over TLS takes an abrupt one for an error.
            client.shutdown().await;
            return outcome;
        }
        Err(CloseReason::Client(reason)) => return format!("the client {reason}"),
        Err(CloseReason::Malformed(malformed)) => {
            if matches!(
                malformed,
                MalformedPg::Version { .. } | MalformedPg::Replication
            ) {
                context.proxy.report_refusal(&malformed);
            }
            reject(&mut client, &malformed).await;
            drain(&mut client, &context).await;
            return format!("the proxy rejected the client: {malformed}");
        }
        Err(_) => return "the client disconnected".to_owned(),
    };
    if context.proxy.gate.is_closed() {
        drain(&mut client, &context).await;
        return "the proxy was blocking traffic".to_owned();
    }
    let upstream = tokio::select! {
        connected = context.proxy.connect() => connected,
        reason = client.wait_closed(usize::MAX) => return format!("the client {reason}"),
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let upstream = match upstream {
        Ok(upstream) => upstream,
        Err(error) => {
            // The proxy has already accepted the client's connection, so it is too late to refuse
            // it. Reset the connection instead.
            let _ = client.stream.reset_on_close();
            return format!("cannot connect to the dependency: {error}");
        }
    };
    // If the client may use any login, the proxy replaces its user and database with the
    // rehearsal's own.
    let is_open = context.accepts_any_login(&client.stream).await;
    let login = shared.login.as_ref().filter(|_| is_open);
    let startup = match (login, &shared.database) {
        (Some(login), Some(database)) => with_login(&startup, &login.user, database),
        _ => startup,
    };
    // On an external server, refuse a login that is not the rehearsal's own. The parameters start
    // at byte 8, after the packet's length and protocol version.
    let confined = shared.login.as_ref().filter(|login| login.is_confined);
    if let (Some(own), Some(database)) = (confined, &shared.database)
        && let Some(reason) = confinement::foreign_login(&startup[8..], &own.user, database)
    {
        return deny(&mut client, &context, &reason).await;
    }
    let mut connection = PgConnection::new(
        context,
        client,
        BufferedSocket::new(upstream),
        shared.watcher.clone(),
    );
    connection.is_confined = confined.is_some();
    begin_session(&mut connection, &shared, &startup[8..]);
    connection.session.prepared = shared.prepared;
    let mut key = None;
    let end = match connection
        .authenticate(&startup, login, &keys, &mut key)
        .await
    {
        Ok(()) => connection.run().await,
        Err(end) => Err(end),
    };
    drop(key);
    match end {
        Ok(()) => "the client disconnected".to_owned(),
        Err(end) => connection.close(end).await,
    }
}

/// Sets up the session for the `parameters` of its startup packet.
fn begin_session(connection: &mut PgConnection, shared: &DatabaseState, parameters: &[u8]) {
    let proxy = &connection.context.proxy;
    if proxy.interceptor.needs_reply_bodies(&proxy.dependency) {
        connection.session.rows = RowHandling::Kept;
    } else if shared.watcher.has_queues() {
        connection.session.rows = RowHandling::Parsed;
    }
    connection.session.other_database = shared.other_database(database(parameters));
    connection
        .session
        .transaction
        .begin_session(schema(parameters));
}

/// Refuses a login to an external server. Returns why the connection has ended.
async fn deny(client: &mut BufferedSocket, context: &ConnectionContext, reason: &str) -> String {
    context.proxy.report_denied(reason, confinement::LOGIN_HINT);
    let error = SqlError {
        code: confinement::INSUFFICIENT_PRIVILEGE.to_owned(),
        message: format!("the proxy rejected the client: {reason}"),
    };
    let mut response = BytesMut::new();
    put_error(&mut response, "FATAL", &error);
    // The connection ends either way.
    let _ = client.stream.write(&response).await;
    error.message
}

/// Discards client data until the client disconnects or the proxy closes.
async fn drain(client: &mut BufferedSocket, context: &ConnectionContext) {
    tokio::select! {
        () = client.drain() => {}
        () = context.closing.cancelled() => {}
    }
}

/// Handles encryption requests until the client sends a startup or cancel packet.
async fn read_startup(
    client: &mut BufferedSocket,
    proxy: &ProxyContext,
) -> Result<StartupRequest, CloseReason> {
    loop {
        let packet = loop {
            if let Some(packet) = startup_packet(&client.buffer)? {
                break client.buffer.split_to(packet).freeze();
            }
            if let Some(reason) = close_reason(client.fill().await) {
                return Err(CloseReason::Client(reason));
            }
        };
        match (&packet[4..]).get_u32() {
            request @ (SSL_REQUEST | GSS_REQUEST) => negotiate(request, client, proxy)
                .await
                .map_err(|error| CloseReason::Client(format!("lost its connection: {error}")))?,
            CANCEL_REQUEST => {
                return Ok(StartupRequest::Cancel {
                    key: packet.slice(8..),
                    packet,
                });
            }
            version => {
                check(version, &packet[8..])?;
                return Ok(StartupRequest::Session(packet));
            }
        }
    }
}

/// Responds to an encryption request.
async fn negotiate(
    request: u32,
    client: &mut BufferedSocket,
    proxy: &ProxyContext,
) -> std::io::Result<()> {
    match &proxy.tls.authority {
        Some(authority) if request == SSL_REQUEST && !client.stream.is_encrypted() => {
            client.stream.write(b"S").await?;
            proxy.accept(authority, &mut client.stream).await
        }
        _ => client.stream.write(b"N").await,
    }
}

/// Returns the length of the startup packet at the start of `bytes`, if it is complete.
fn startup_packet(bytes: &[u8]) -> Result<Option<usize>, MalformedPg> {
    let Some(length) = bytes.first_chunk::<4>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if !(8..=MAX_STARTUP_LEN).contains(&length) {
        return Err(MalformedPg::Startup(length));
    }
    Ok((bytes.len() >= length).then_some(length))
}

/// Rejects unsupported protocol versions and replication connections.
fn check(version: u32, parameters: &[u8]) -> Result<(), MalformedPg> {
    let [a, b, c, d] = version.to_be_bytes();
    let major = u16::from_be_bytes([a, b]);
    let minor = u16::from_be_bytes([c, d]);
    if major != 3 {
        return Err(MalformedPg::Version { major, minor });
    }
    let mut parameters = Body::new(b'0', parameters);
    while let (Ok(name), Ok(value)) = (
        parameters.text("a parameter name"),
        parameters.text("a parameter value"),
    ) {
        let off = [&b"false"[..], b"off", b"no", b"0"];
        if name == b"replication" && !off.iter().any(|off| value.eq_ignore_ascii_case(off)) {
            return Err(MalformedPg::Replication);
        }
    }
    Ok(())
}

/// Returns a copy of a startup packet with another user and database.
fn with_login(startup: &[u8], user: &str, database: &str) -> Bytes {
    let mut pairs = vec![
        [&b"user"[..], user.as_bytes()],
        [&b"database"[..], database.as_bytes()],
    ];
    let mut parameters = Body::new(b'0', &startup[8..]);
    while let (Ok(name), Ok(value)) = (
        parameters.text("a parameter name"),
        parameters.text("a parameter value"),
    ) {
        if name != b"user" && name != b"database" {
            pairs.push([name, value]);
        }
    }
    let mut packet = startup[..8].to_vec();
    for text in pairs.into_iter().flatten() {
        packet.put_slice(text);
        packet.put_u8(0);
    }
    packet.put_u8(0);
    let length = u32::try_from(packet.len()).expect("a startup packet is short");
    packet[..4].copy_from_slice(&length.to_be_bytes());
    packet.into()
}

/// Returns the database name in a startup packet. If the packet has none, returns the user name, as
/// the server does.
fn database(parameters: &[u8]) -> Option<String> {
    let mut parameters = Body::new(b'0', parameters);
    let mut user = None;
    while let (Ok(name), Ok(value)) = (
        parameters.text("a parameter name"),
        parameters.text("a parameter value"),
    ) {
        match name {
            b"database" if !value.is_empty() => return Some(lossy(value)),
            b"user" => user = Some(lossy(value)),
            _ => {}
        }
    }
    user
}

/// Reads the search path from a startup packet and returns its first schema.
fn schema(parameters: &[u8]) -> Option<String> {
    let mut parameters = Body::new(b'0', parameters);
    let mut path = None;
    while let (Ok(name), Ok(value)) = (
        parameters.text("a parameter name"),
        parameters.text("a parameter value"),
    ) {
        match name {
            b"search_path" => path = Some(lossy(value)),
            b"options" => path = path.or_else(|| parse_search_path(&lossy(value))),
            _ => {}
        }
    }
    search_path_schema(&path?)
}

/// Extracts the search path from server options such as `-c search_path=shop,public`.
fn parse_search_path(options: &str) -> Option<String> {
    let (_, setting) = options.rsplit_once("search_path=")?;
    let mut path = String::new();
    let mut chars = setting.chars();
    while let Some(ch) = chars.next() {
        match ch {
            '\\' => path.extend(chars.next()),
            ' ' => break,
            ch => path.push(ch),
        }
    }
    Some(path)
}

/// Forwards a cancel request if it targets one of this proxy's connections.
async fn cancel(
    context: &ConnectionContext,
    keys: &CancelKeys,
    packet: &[u8],
    key: &[u8],
) -> String {
    if !keys.contains(key) {
        return "ignored a cancel request for an unknown connection".to_owned();
    }
    if context.proxy.gate.is_closed() {
        return "dropped a cancel request because the proxy was blocking traffic".to_owned();
    }
    let upstream = match context.proxy.connect().await {
        Ok(upstream) => upstream,
        Err(error) => return format!("cannot connect to the dependency: {error}"),
    };
    let forwarded = context.proxy.gate.forward(upstream.write(packet)).await;
    let mut upstream = BufferedSocket::new(upstream);
    upstream.shutdown().await;
    // Wait for the server to close this connection. It does so after it has told the target session
    // to cancel its statement.
    upstream.drain().await;
    match forwarded {
        Ok(Extent::Full) => "forwarded a cancel request".to_owned(),
        Ok(_) => "dropped a cancel request because the proxy was blocking traffic".to_owned(),
        Err(error) => format!("cannot forward a cancel request: {error}"),
    }
}
