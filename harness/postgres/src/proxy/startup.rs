//! Handles the start of a connection: encryption requests, cancel requests and the startup packet.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, Bytes};
use rehearsal_core::boundary::Extent;
use rehearsal_core::sql::of_search_path;
use rehearsal_proxy::tap::wire::{BufferedSocket, ended};
use rehearsal_proxy::tap::{ConnectionContext, TapContext};
use rehearsal_proxy::tls::Stream;

use super::connection::{PgConnection, PgEnding, refuse};
use super::frame::{Body, MalformedPg, lossy};
use super::round_trip::RowHandling;
use super::shared::Shared;

const SSL_REQUEST: u32 = 80_877_103;

const GSS_REQUEST: u32 = 80_877_104;

const CANCEL_REQUEST: u32 = 80_877_102;

/// The server's own limit on the length of a startup packet.
const LONGEST: usize = 10_000;

/// The cancel keys that the server issued for one proxy's connections.
#[derive(Clone, Debug, Default)]
pub(super) struct CancelKeys(Arc<Mutex<HashSet<Bytes>>>);

impl CancelKeys {
    pub(super) fn add(&self, key: Bytes) -> Key {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(key.clone());
        Key {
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

/// Keeps a cancel key registered until it is dropped.
pub(super) struct Key {
    keys: CancelKeys,
    key: Bytes,
}

impl Drop for Key {
    fn drop(&mut self) {
        self.keys
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&self.key);
    }
}

/// The purpose of a new connection.
enum Opening {
    /// A session, with the complete startup packet.
    Session(Bytes),
    /// A request to cancel the current statement of the connection with this key.
    Cancel { packet: Bytes, key: Bytes },
}

/// Serves a client connection until both sides have closed. Returns the reason that it ended.
pub(super) async fn serve(
    client: Stream,
    context: ConnectionContext,
    keys: CancelKeys,
    shared: Shared,
) -> String {
    let mut client = BufferedSocket::new(client);
    let opening = tokio::select! {
        opening = open(&mut client, &context.tap) => opening,
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let startup = match opening {
        Ok(Opening::Session(startup)) => startup,
        Ok(Opening::Cancel { packet, key }) => {
            return cancel(&context, &keys, &packet, &key).await;
        }
        Err(PgEnding::Client(reason)) => return format!("the client {reason}"),
        Err(PgEnding::Malformed(malformed)) => {
            refuse(&mut client, &malformed).await;
            drain(&mut client, &context).await;
            return format!("the proxy rejected the client: {malformed}");
        }
        Err(_) => return "the client disconnected".to_owned(),
    };
    if context.tap.gate.is_closed() {
        drain(&mut client, &context).await;
        return "the gate was closed".to_owned();
    }
    let upstream = tokio::select! {
        connected = context.tap.connect() => connected,
        reason = client.gone(usize::MAX) => return format!("the client {reason}"),
        () = context.closing.cancelled() => return "the proxy was closed".to_owned(),
    };
    let upstream = match upstream {
        Ok(upstream) => upstream,
        Err(error) => {
            // A reset is the closest equivalent to a refused connection.
            let _ = client.stream.set_zero_linger();
            return format!("cannot connect to the dependency: {error}");
        }
    };
    let mut connection = PgConnection::new(
        context,
        client,
        BufferedSocket::new(upstream),
        shared.watch.clone(),
    );
    let tap = &connection.context.tap;
    if tap.director.reads_replies(&tap.dependency) {
        connection.session.rows = RowHandling::Kept;
    } else if shared.watch.is_needed() {
        connection.session.rows = RowHandling::Read;
    }
    connection.session.elsewhere = shared.elsewhere(database(&startup[8..]));
    connection
        .session
        .transaction
        .begin_session(schema(&startup[8..]));
    connection.session.prepared = shared.prepared;
    let mut key = None;
    let ending = match connection.authenticate(&startup, &keys, &mut key).await {
        Ok(()) => connection.run().await,
        Err(ending) => Err(ending),
    };
    drop(key);
    match ending {
        Ok(()) => "the client disconnected".to_owned(),
        Err(ending) => connection.end(ending).await,
    }
}

/// Discards client data until the client disconnects or the proxy closes.
async fn drain(client: &mut BufferedSocket, context: &ConnectionContext) {
    tokio::select! {
        () = client.drained() => {}
        () = context.closing.cancelled() => {}
    }
}

/// Handles encryption requests until the client sends a startup or cancel packet.
async fn open(client: &mut BufferedSocket, tap: &TapContext) -> Result<Opening, PgEnding> {
    loop {
        let packet = loop {
            if let Some(packet) = startup_packet(&client.buffer)? {
                break client.buffer.split_to(packet).freeze();
            }
            if let Some(reason) = ended(client.fill().await) {
                return Err(PgEnding::Client(reason));
            }
        };
        match (&packet[4..]).get_u32() {
            request @ (SSL_REQUEST | GSS_REQUEST) => negotiate(request, client, tap)
                .await
                .map_err(|error| PgEnding::Client(format!("lost its connection: {error}")))?,
            CANCEL_REQUEST => {
                return Ok(Opening::Cancel {
                    key: packet.slice(8..),
                    packet,
                });
            }
            version => {
                check(version, &packet[8..])?;
                return Ok(Opening::Session(packet));
            }
        }
    }
}

/// Responds to an encryption request.
async fn negotiate(
    request: u32,
    client: &mut BufferedSocket,
    tap: &TapContext,
) -> std::io::Result<()> {
    match &tap.tls.authority {
        Some(authority) if request == SSL_REQUEST && !client.stream.is_encrypted() => {
            client.stream.write(b"S").await?;
            tap.accept(authority, &mut client.stream).await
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
    if !(8..=LONGEST).contains(&length) {
        return Err(MalformedPg::Startup(length));
    }
    Ok((bytes.len() >= length).then_some(length))
}

/// Rejects unsupported protocol versions and replication connections.
fn check(version: u32, parameters: &[u8]) -> Result<(), MalformedPg> {
    let [a, b, c, d] = version.to_be_bytes();
    let (major, minor) = (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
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

/// Returns the database in a startup packet, which defaults to the user name.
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

/// Returns the first schema of the search path in a startup packet.
fn schema(parameters: &[u8]) -> Option<String> {
    let mut parameters = Body::new(b'0', parameters);
    let mut path = None;
    while let (Ok(name), Ok(value)) = (
        parameters.text("a parameter name"),
        parameters.text("a parameter value"),
    ) {
        match name {
            b"search_path" => path = Some(lossy(value)),
            b"options" => path = path.or_else(|| search_path_of(&lossy(value))),
            _ => {}
        }
    }
    of_search_path(&path?)
}

/// Extracts the search path from server options such as `-c search_path=shop,public`.
fn search_path_of(options: &str) -> Option<String> {
    let (_, setting) = options.rsplit_once("search_path=")?;
    let mut path = String::new();
    let mut signs = setting.chars();
    while let Some(sign) = signs.next() {
        match sign {
            '\\' => path.extend(signs.next()),
            ' ' => break,
            sign => path.push(sign),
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
    if context.tap.gate.is_closed() {
        return "dropped a cancel request because the gate was closed".to_owned();
    }
    let upstream = match context.tap.connect().await {
        Ok(upstream) => upstream,
        Err(error) => return format!("cannot connect to the dependency: {error}"),
    };
    let forwarded = context.tap.gate.forward(upstream.write(packet)).await;
    let mut upstream = BufferedSocket::new(upstream);
    upstream.finish().await;
    // The server closes the connection once it has signaled the other session.
    upstream.drained().await;
    match forwarded {
        Ok(Extent::Whole) => "forwarded a cancel request".to_owned(),
        Ok(_) => "dropped a cancel request because the gate was closed".to_owned(),
        Err(error) => format!("cannot forward a cancel request: {error}"),
    }
}
