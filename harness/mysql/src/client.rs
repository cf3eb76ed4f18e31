//! The harness's own connections.
//!
//! They reuse the proxy's login and parser. `sqlx` can log in to MySQL 8 only over TLS or with the
//! `rsa` crate, which has an open advisory (RUSTSEC-2023-0071).

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use futures::FutureExt as _;
use mysql_common::constants::{CapabilityFlags, ColumnType};
use mysql_common::packets::Column;
use rehearsal_core::state::number;
use rehearsal_core::text::hex;
use rehearsal_proxy::intercept::socket::BufferedSocket;
use rehearsal_sql::SqlError;
use serde_json::{Map, Value};
use tokio::net::TcpStream;

use crate::login::{Challenge, Login, log_in};
use crate::packet::{self, ERROR, command};
use crate::response::{Outcome, Response, text_row};

/// A server that is not MySQL may never send a greeting.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a query waits for a server that a fault has restarted.
const MAX_RESTART_WAIT: Duration = Duration::from_secs(30);
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The IDs of `utf8mb4_general_ci` and of the character set of bytes.
const UTF8: u8 = 45;
const BINARY: u16 = 63;

#[derive(Debug, thiserror::Error)]
pub(crate) enum QueryError {
    #[error("no database is responding ({0})")]
    Io(#[from] io::Error),
    #[error("{} (error {})", .0.message, .0.code)]
    Server(SqlError),
}

pub(crate) struct Client(BufferedSocket);

impl Client {
    pub(crate) async fn connect(address: SocketAddr, login: &Login) -> Result<Self, QueryError> {
        let connecting = async {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let mut socket = BufferedSocket::new(stream);
            let challenge = Challenge::of(&packet::read(&mut socket).await?.0)?;
            let flags = CapabilityFlags::CLIENT_MULTI_STATEMENTS
                | CapabilityFlags::CLIENT_MULTI_RESULTS
                | CapabilityFlags::CLIENT_TRANSACTIONS;
            match &*log_in(&mut socket, challenge, login, flags, UTF8, None).await? {
                error @ [ERROR, ..] => Err(QueryError::Server(packet::read_error(error))),
                _ => Ok(Self(socket)),
            }
        };
        let connected = tokio::time::timeout(LOGIN_TIMEOUT, connecting).await;
        connected.map_err(io::Error::from)?
    }

    /// Like [`Self::connect`], but waits up to `limit` for a server that is starting.
    pub(crate) async fn connect_within(
        address: SocketAddr,
        login: &Login,
        limit: Duration,
    ) -> Result<Self, QueryError> {
        let started = Instant::now();
        loop {
            match Self::connect(address, login).await {
                Err(QueryError::Io(_)) if started.elapsed() < limit => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                connected => return connected,
            }
        }
    }

    /// Runs statements that are separated by `;`, and returns the outcome of each.
    pub(crate) async fn query(&mut self, sql: &str) -> Result<Vec<Outcome>, QueryError> {
        self.0
            .stream
            .write(&packet::encode(0, &packet::query(sql)))
            .await?;
        let mut response = Response::to(command::QUERY, usize::MAX);
        while !response.is_complete() {
            response
                .push(&packet::read(&mut self.0).await?.0)
                .map_err(io::Error::from)?;
        }
        response.error.map_or(Ok(response.outcomes), |error| {
            Err(QueryError::Server(error))
        })
    }
}

/// Keeps connections to one database between queries.
pub(crate) struct Pool {
    address: SocketAddr,
    login: Login,
    /// The statements that set up each session.
    setup: String,
    idle: Mutex<Vec<Client>>,
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl Pool {
    /// `settings` are assignments for `SET`.
    pub(crate) fn new(address: SocketAddr, login: Login, settings: &str) -> Self {
        // `MySqlDialect::bind` relies on backslash escapes.
        let setup = format!(
            "set autocommit = 1, sql_mode = replace(@@sql_mode, 'NO_BACKSLASH_ESCAPES', ''), {settings}"
        );
        Self {
            address,
            login,
            setup,
            idle: Mutex::default(),
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Client>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a connection. Unless it is given back, it closes, and so releases its locks.
    pub(crate) async fn take(&self) -> Result<Client, QueryError> {
        loop {
            let Some(mut client) = self.idle().pop() else {
                break;
            };
            // An idle connection has something to read only if the server has closed it.
            if client.0.fill().now_or_never().is_none() {
                return Ok(client);
            }
        }
        let mut client =
            Client::connect_within(self.address, &self.login, MAX_RESTART_WAIT).await?;
        client.query(&self.setup).await?;
        Ok(client)
    }

    pub(crate) fn give_back(&self, client: Client) {
        self.idle().push(client);
    }

    /// Runs statements that leave no transaction open, and returns the outcome of the last one.
    pub(crate) async fn query(&self, sql: &str) -> Result<Outcome, QueryError> {
        let mut client = self.take().await?;
        let outcomes = client.query(sql).await;
        if !matches!(outcomes, Err(QueryError::Io(_))) {
            self.give_back(client);
        }
        Ok(outcomes?
            .pop()
            .expect("a response without an error has an outcome"))
    }
}

pub(crate) fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Returns the values of each row as text. A null is empty.
pub(crate) fn texts(outcome: &Outcome) -> impl Iterator<Item = Vec<String>> {
    let text =
        |value: Option<&[u8]>| String::from_utf8_lossy(value.unwrap_or_default()).into_owned();
    outcome
        .rows
        .iter()
        .map(move |row| text_row(row).map(text).collect())
}

/// Converts a row as PostgreSQL's `row_to_json` does, which is the form that the comparison knows.
pub(crate) fn to_json<'a>(
    columns: &[Column],
    values: impl Iterator<Item = Option<&'a [u8]>>,
) -> Map<String, Value> {
    let convert = |column: &Column, bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes);
        match column.column_type() {
            ColumnType::MYSQL_TYPE_DATETIME | ColumnType::MYSQL_TYPE_TIMESTAMP => {
                text.replace(' ', "T").into()
            }
            // JSON's `null` must differ from SQL's.
            ColumnType::MYSQL_TYPE_JSON if text != "null" => {
                serde_json::from_str(&text).unwrap_or_else(|_| text.into())
            }
            kind if kind.is_numeric_type() => number(&text),
            _ if column.character_set() == BINARY && !is_readable(bytes) => {
                format!("\\x{}", hex(bytes)).into()
            }
            _ => text.into(),
        }
    };
    let fields = columns.iter().zip(values);
    fields
        .map(|(column, value)| {
            (
                column.name_str().into_owned(),
                value.map_or(Value::Null, |bytes| convert(column, bytes)),
            )
        })
        .collect()
}

/// Frameworks keep text in binary columns too, and its IDs have to stay visible.
fn is_readable(bytes: &[u8]) -> bool {
    str::from_utf8(bytes)
        .is_ok_and(|text| text.chars().all(|c| !c.is_control() || c.is_whitespace()))
}
