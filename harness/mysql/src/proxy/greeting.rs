//! The start of a connection.
//!
//! The proxy checks the client's password itself, and then logs in as the harness's user. Relaying the
//! login would fail for a client with a login of its own, and whenever only one side uses TLS.

use std::io;

use mysql_common::constants::{CapabilityFlags as Flags, StatusFlags};
use mysql_common::io::ParseBuf;
use rehearsal_proxy::intercept::ConnectionContext;
use rehearsal_proxy::intercept::socket::BufferedSocket;
use rehearsal_proxy::tls::Authority;

use super::Shared;
use super::confinement::report_denial;
use super::session::Session;
use crate::login::{
    Challenge, LOGIN_FLAGS, Login, SCRAMBLE_ACCEPTED, SESSION_FLAGS, SHA2_PLUGIN, log_in,
};
use crate::packet::{self, EOF, HEADER_LEN, Malformed, command};
use crate::response::Response;

/// The length of the part that a request for TLS has in common with a login.
const FIXED_LEN: usize = 32;
/// A longer packet belongs to another protocol, whose client would wait forever for a reply.
const MAX_LOGIN_LEN: usize = 1 << 17;
const ACCESS_DENIED: u16 = 1045;

/// The client's answer to the greeting.
pub(super) struct Hello {
    flags: Flags,
    collation: u8,
    user: Vec<u8>,
    scramble: Vec<u8>,
    database: Option<String>,
    plugin: Vec<u8>,
}

impl Hello {
    /// `offered` has the capabilities in the greeting. A client may name others, but must not use them.
    pub(super) fn parse(payload: &[u8], offered: Flags) -> Option<Self> {
        let (fixed, rest) = payload.split_first_chunk::<FIXED_LEN>()?;
        let flags = Flags::from_bits_truncate(u32::from_le_bytes(*fixed.first_chunk()?)) & offered;
        if !flags.contains(Flags::CLIENT_PROTOCOL_41) {
            return None;
        }
        let mut fields = ParseBuf(rest);
        let user = fields.eat_null_str().to_vec();
        let scramble = fields.checked_eat_lenenc_str()?.to_vec();
        let mut optional = |flag| {
            flags
                .contains(flag)
                .then(|| fields.eat_null_str())
                .filter(|field| !field.is_empty())
        };
        let database = optional(Flags::CLIENT_CONNECT_WITH_DB)
            .map(|name| String::from_utf8_lossy(name).into_owned());
        let plugin = optional(Flags::CLIENT_PLUGIN_AUTH)
            .unwrap_or_default()
            .to_vec();
        Some(Self {
            flags,
            collation: fixed[8],
            user,
            scramble,
            database,
            plugin,
        })
    }
}

/// Replaces the capabilities in the server's `greeting`, and returns the new ones.
fn offer(greeting: &mut [u8], has_tls: bool) -> Option<Flags> {
    // The version is followed by a connection ID, the start of the nonce and a filler.
    let start = greeting.iter().skip(1).position(|byte| *byte == 0)? + 2 + 4 + 8 + 1;
    // The two halves of the capabilities surround the collation and the status. MariaDB's
    // extensions are among the reserved bytes after the nonce's length.
    let [a, b, _, _, _, c, d, _, extensions @ ..] =
        greeting.get_mut(start..)?.first_chunk_mut::<18>()?;
    let of_server = Flags::from_bits_truncate(u32::from_le_bytes([*a, *b, *c, *d]));
    let mut flags = of_server & SESSION_FLAGS
        | LOGIN_FLAGS
        | Flags::CLIENT_CONNECT_WITH_DB
        | Flags::CLIENT_CONNECT_ATTRS
        | Flags::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA;
    flags.set(Flags::CLIENT_SSL, has_tls);
    [*a, *b, *c, *d] = flags.bits().to_le_bytes();
    extensions.fill(0);
    Some(flags)
}

/// Reads the client's login packet, and starts TLS first if the client asks for it.
async fn read_login(
    client: &mut BufferedSocket,
    context: &ConnectionContext,
    authority: Option<&Authority>,
) -> io::Result<(Vec<u8>, u8)> {
    // Read exactly one packet, because a TLS handshake can follow it at once.
    client
        .stream
        .read_up_to(&mut client.buffer, HEADER_LEN)
        .await?;
    let length =
        u32::from_le_bytes([client.buffer[0], client.buffer[1], client.buffer[2], 0]) as usize;
    if length > MAX_LOGIN_LEN {
        return Err(Malformed("the client's first bytes are not a login").into());
    }
    client
        .stream
        .read_up_to(&mut client.buffer, HEADER_LEN + length)
        .await?;
    let (mut payload, mut sequence) = packet::read(client).await?;
    if payload.len() == FIXED_LEN {
        let Some(authority) = authority else {
            context
                .proxy
                .report_refusal(&"it uses TLS; add `tls: true` to the dependency");
            return Err(Malformed("the client asked for TLS").into());
        };
        context.proxy.accept(authority, &mut client.stream).await?;
        (payload, sequence) = packet::read(client).await?;
    }
    Ok((payload, sequence))
}

/// Returns the session once both logins have succeeded.
pub(super) async fn log_both_in(
    client: &mut BufferedSocket,
    server: &mut BufferedSocket,
    context: &ConnectionContext,
    authority: Option<&Authority>,
    shared: &Shared,
) -> io::Result<Session> {
    // Pass on the server's greeting, with only the capabilities that the proxy supports.
    let (mut greeting, _) = packet::read(server).await?;
    let challenge = Challenge::of(&greeting)?;
    let offered =
        offer(&mut greeting, authority.is_some()).ok_or(Malformed("the greeting is too short"))?;
    client.stream.write(&packet::encode(0, &greeting)).await?;
    // Read the client's login. If it used another plugin, ask it to switch to that of the greeting.
    let (payload, mut sequence) = read_login(client, context, authority).await?;
    let mut hello = Hello::parse(&payload, offered).ok_or(Malformed(
        "the login is incomplete, or older than MySQL 4.1",
    ))?;
    if hello.flags.contains(Flags::CLIENT_PLUGIN_AUTH) && hello.plugin != challenge.plugin {
        // An `AuthSwitchRequest` starts with the same byte as an EOF packet.
        let switch = [&[EOF][..], &challenge.plugin, &[0], &challenge.nonce, &[0]].concat();
        client
            .stream
            .write(&packet::encode(sequence, &switch))
            .await?;
        (hello.scramble, sequence) = packet::read(client).await?;
    }
    // Check the client's user and password. The *scramble* is a hash of the password and the nonce.
    let own = &shared.login;
    let accepts_any_login = context.accepts_any_login(&client.stream).await;
    if !accepts_any_login
        && (hello.user != own.user.as_bytes()
            || hello.scramble != challenge.answer(&own.password)?)
    {
        let reason = "access denied; use the dependency's `user` and `password` placeholders, or give it an `address`";
        client
            .stream
            .write(&packet::encode(
                sequence,
                &packet::error(ACCESS_DENIED, reason),
            ))
            .await?;
        return Err(io::Error::other(reason));
    }
    // An application that keeps its own login names its own database too.
    let forced_database = own.database.clone().filter(|_| accepts_any_login);
    let login = Login {
        database: forced_database.clone().or(hello.database),
        ..own.clone()
    };
    let mut replies = Vec::new();
    // An empty password has no scramble, and the client then expects only the result.
    if challenge.plugin == SHA2_PLUGIN && hello.scramble.len() > 1 {
        replies = packet::encode(sequence, SCRAMBLE_ACCEPTED);
        sequence = sequence.wrapping_add(1);
    }
    // Log in to the server, and give the client the server's OK or error.
    let result = log_in(
        server,
        challenge,
        &login,
        hello.flags,
        hello.collation,
        Some(&context.proxy),
    )
    .await?;
    replies.extend(packet::encode(sequence, &result));
    client.stream.write(&replies).await?;
    // Like a ping, a login ends with a single OK or error packet.
    let mut response = Response::to(command::PING, 0);
    response.push(&result)?;
    if let Some(error) = response.error {
        if shared.is_confined {
            report_denial(&context.proxy, &error);
        }
        return Err(io::Error::other(error.message));
    }
    let status = response
        .outcomes
        .first()
        .map_or(StatusFlags::empty(), |outcome| outcome.status);
    let counts_found_rows = hello.flags.contains(Flags::CLIENT_FOUND_ROWS);
    Ok(Session::new(
        shared,
        status,
        counts_found_rows,
        forced_database,
    ))
}
