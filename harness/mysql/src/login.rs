//! Logs in to a server.

use std::io;

use bytes::BufMut as _;
use mysql_common::auth::plugins::caching_sha2_password::scramble_sha256;
use mysql_common::auth::plugins::mysql_native_password::scramble_native;
use mysql_common::constants::CapabilityFlags as Flags;
use mysql_common::io::{BufMutExt as _, ParseBuf};
use mysql_common::packets::HandshakePacket;
use rehearsal_proxy::intercept::ProxyContext;
use rehearsal_proxy::intercept::socket::BufferedSocket;

use crate::packet::{self, EOF, ERROR, Malformed, OK};

pub(crate) const SHA2_PLUGIN: &[u8] = b"caching_sha2_password";
const NATIVE_PLUGIN: &[u8] = b"mysql_native_password";
/// The packets with which `caching_sha2_password` accepts a scramble, or asks for the password.
pub(crate) const SCRAMBLE_ACCEPTED: &[u8] = &[1, 3];
const PASSWORD_NEEDED: &[u8] = &[1, 4];
const REQUEST_PUBLIC_KEY: &[u8] = &[2];

/// The capabilities that change what statements do, but not the format of packets.
pub(crate) const SESSION_FLAGS: Flags = Flags::CLIENT_FOUND_ROWS
    .union(Flags::CLIENT_LONG_FLAG)
    .union(Flags::CLIENT_NO_SCHEMA)
    .union(Flags::CLIENT_ODBC)
    .union(Flags::CLIENT_IGNORE_SPACE)
    .union(Flags::CLIENT_INTERACTIVE)
    .union(Flags::CLIENT_TRANSACTIONS)
    .union(Flags::CLIENT_MULTI_STATEMENTS)
    .union(Flags::CLIENT_MULTI_RESULTS)
    .union(Flags::CLIENT_PS_MULTI_RESULTS)
    .union(Flags::CLIENT_SESSION_TRACK);
/// The capabilities of every login. The first one also turns off MariaDB's own extensions.
pub(crate) const LOGIN_FLAGS: Flags = Flags::CLIENT_LONG_PASSWORD
    .union(Flags::CLIENT_PROTOCOL_41)
    .union(Flags::CLIENT_SECURE_CONNECTION)
    .union(Flags::CLIENT_PLUGIN_AUTH);

#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) database: Option<String>,
}

impl From<rehearsal_proxy::dependency::Login> for Login {
    fn from(login: rehearsal_proxy::dependency::Login) -> Self {
        Self {
            user: login.user.unwrap_or_else(|| "root".to_owned()),
            password: login.password.unwrap_or_default(),
            database: None,
        }
    }
}

/// A way to prove knowledge of a password.
#[derive(Clone)]
pub(crate) struct Challenge {
    pub(crate) plugin: Vec<u8>,
    pub(crate) nonce: Vec<u8>,
}

impl Challenge {
    pub(crate) fn of(greeting: &[u8]) -> io::Result<Self> {
        if greeting.first() == Some(&ERROR) {
            return Err(io::Error::other(packet::read_error(greeting).message));
        }
        let greeting = ParseBuf(greeting).parse::<HandshakePacket<'_>>(());
        let greeting = greeting.map_err(|_| Malformed("the server's greeting is not MySQL's"))?;
        // The server asks again if the user needs another plugin.
        let plugin = greeting
            .auth_plugin_name_ref()
            .filter(|name| *name == SHA2_PLUGIN);
        Ok(Self {
            plugin: plugin.unwrap_or(NATIVE_PLUGIN).to_vec(),
            nonce: greeting.nonce(),
        })
    }

    pub(crate) fn answer(&self, password: &str) -> io::Result<Vec<u8>> {
        let nonce = self
            .nonce
            .first_chunk()
            .ok_or(Malformed("the nonce is too short"))?;
        let scramble = match &*self.plugin {
            SHA2_PLUGIN => scramble_sha256(nonce, password.as_bytes()).map(Vec::from),
            NATIVE_PLUGIN => scramble_native(nonce, password.as_bytes()).map(Vec::from),
            other => {
                let name = String::from_utf8_lossy(other);
                return Err(io::Error::other(format!(
                    "the authentication plugin `{name}` is not supported"
                )));
            }
        };
        Ok(scramble.unwrap_or_default())
    }
}

/// Answers the server's greeting, and returns its last packet, which is OK or an error. With `proxy`,
/// the connection uses TLS if the dependency requires that.
pub(crate) async fn log_in(
    server: &mut BufferedSocket,
    mut challenge: Challenge,
    login: &Login,
    session_flags: Flags,
    collation: u8,
    proxy: Option<&ProxyContext>,
) -> io::Result<Vec<u8>> {
    let secure = proxy.filter(|proxy| proxy.tls.remote.is_some());
    let mut flags = session_flags & SESSION_FLAGS | LOGIN_FLAGS;
    flags.set(Flags::CLIENT_CONNECT_WITH_DB, login.database.is_some());
    flags.set(Flags::CLIENT_SSL, secure.is_some());
    // The login starts with 32 fixed bytes: the capabilities, the maximum packet size, the
    // collation and a filler. Sent alone, these bytes ask the server to start TLS.
    let mut answer = Vec::new();
    let mut sequence = 1;
    answer.put_u32_le(flags.bits());
    answer.put_u32_le(1 << 30);
    answer.push(collation);
    answer.extend([0; 23]);
    if let Some(proxy) = secure {
        server
            .stream
            .write(&packet::encode(sequence, &answer))
            .await?;
        proxy.start_tls(&mut server.stream).await?;
        sequence += 1;
    }
    answer.extend(login.user.bytes().chain([0]));
    answer.put_u8_str(&challenge.answer(&login.password)?);
    answer.extend(
        login
            .database
            .iter()
            .flat_map(|database| database.bytes().chain([0])),
    );
    answer.extend(challenge.plugin.iter().chain(&[0]));
    // Send the login, and then answer each request of the server until it accepts or refuses.
    let password = || login.password.bytes().chain([0]);
    loop {
        server
            .stream
            .write(&packet::encode(sequence, &answer))
            .await?;
        let mut reply;
        (reply, sequence) = packet::read(server).await?;
        if reply == SCRAMBLE_ACCEPTED {
            (reply, sequence) = packet::read(server).await?;
        }
        answer = match &*reply {
            [OK | ERROR, ..] => return Ok(reply),
            // The server switches to another plugin, and sends its name and a new nonce.
            [EOF, switch @ ..] => {
                let mut parts = switch.splitn(2, |byte| *byte == 0).map(Vec::from);
                (challenge.plugin, challenge.nonce) =
                    parts.next().zip(parts.next()).unwrap_or_default();
                challenge.nonce.truncate(20);
                challenge.answer(&login.password)?
            }
            // MySQL needs the password itself at the first login after each start.
            PASSWORD_NEEDED if secure.is_some() => password().collect(),
            PASSWORD_NEEDED => REQUEST_PUBLIC_KEY.to_vec(),
            // The server has sent the public key that was requested. It expects the password XORed
            // with the nonce, and encrypted with that key.
            [1, key @ ..] => {
                let mixed: Vec<u8> = password()
                    .zip(challenge.nonce.iter().cycle())
                    .map(|(a, b)| a ^ b)
                    .collect();
                mysql_common::crypto::encrypt(&mixed, key).map_err(io::Error::other)?
            }
            _ => return Err(Malformed("the server's reply to the login is unknown").into()),
        };
    }
}
