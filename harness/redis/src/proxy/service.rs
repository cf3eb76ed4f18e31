//! The harness's own access to the Redis database of one rehearsal.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use indexmap::IndexMap;
use rehearsal_core::url::encode;
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};
use rehearsal_proxy::dependency::Expiry;

use super::client::{ClientError, RedisAccess, RedisClient};
use super::value::RespValue;
use super::view::{Orphan, View};

/// The Redis key that reserves a database on an external server for one rehearsal.
const CLAIM: &[u8] = b"rehearsal:claimed-by";
/// The default number of databases on a server.
const DATABASES: u32 = 16;

/// The Redis database of one rehearsal.
pub(crate) struct RedisService {
    address: SocketAddr,
    access: RedisAccess,
    pub(crate) queues: IndexMap<String, RedisQueue>,
    /// The tracked state of the queues' elements.
    pub(crate) view: Arc<View>,
    /// The local ports of the harness's own connections.
    own: Mutex<BTreeSet<u16>>,
    client: tokio::sync::Mutex<Option<RedisClient>>,
    /// Whether the database was claimed on an external server and must be emptied afterward.
    claimed: bool,
}

/// A failure to claim a database on an external server.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Every database contains data.
    #[error(
        "none of the server's {DATABASES} databases is empty; empty one so that rehearse can use it"
    )]
    NoneEmpty,
}

impl RedisService {
    pub(crate) fn new(
        address: SocketAddr,
        access: RedisAccess,
        queues: IndexMap<String, RedisQueue>,
    ) -> Self {
        Self {
            address,
            access,
            view: Arc::new(View::new(queues.clone())),
            queues,
            own: Mutex::default(),
            client: tokio::sync::Mutex::default(),
            claimed: false,
        }
    }

    /// Claims an empty database on an external server.
    pub(crate) async fn claim(
        address: SocketAddr,
        access: &RedisAccess,
        queues: IndexMap<String, RedisQueue>,
        run: &str,
    ) -> Result<Self, ClaimError> {
        for database in 0..DATABASES {
            let access = RedisAccess {
                database,
                ..access.clone()
            };
            let mut client = match RedisClient::open(address, &access).await {
                Ok(client) => client,
                Err(ClientError::Refused(_)) if database > 0 => break,
                Err(error) => return Err(error.into()),
            };
            if !matches!(client.ask(&[b"DBSIZE"]).await?, RespValue::Integer(0)) {
                continue;
            }
            let claim = client.ask(&[b"SET", CLAIM, run.as_bytes(), b"NX"]).await?;
            if claim.is_nothing() {
                continue;
            }
            // Another client may have written between `DBSIZE` and `SET`.
            if !matches!(client.ask(&[b"DBSIZE"]).await?, RespValue::Integer(1)) {
                client.ask(&[b"DEL", CLAIM]).await?;
                continue;
            }
            let mut service = Self::new(address, access, queues);
            service.claimed = true;
            return Ok(service);
        }
        Err(ClaimError::NoneEmpty)
    }

    /// Empties the database if it was claimed.
    pub(crate) async fn release(&self) -> Result<(), ClientError> {
        if self.claimed {
            self.ask(&[b"FLUSHDB"]).await?;
        }
        Ok(())
    }

    /// Returns the password of a server that the harness started. The proxy logs in with it, so
    /// that processes need only a host and a port.
    pub(crate) fn generated_password(&self) -> Option<Arc<str>> {
        let password = self.access.password.as_deref();
        password.filter(|_| !self.claimed).map(Arc::from)
    }

    /// Returns the URL for a client that connects to `at`.
    pub(crate) fn url(&self, at: SocketAddr) -> String {
        let RedisAccess {
            user,
            password,
            database,
        } = &self.access;
        let login = match password.as_ref().filter(|_| self.claimed) {
            Some(password) => format!(
                "{}:{}@",
                encode(user.as_deref().unwrap_or_default()),
                encode(password)
            ),
            None => String::new(),
        };
        format!("redis://{login}{at}/{database}")
    }

    /// Returns the local ports of the harness's own connections.
    pub(crate) fn own_ports(&self) -> BTreeSet<u16> {
        self.own
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Sends a command over a cached connection, and reconnects if that connection is broken.
    pub(crate) async fn ask(&self, words: &[&[u8]]) -> Result<RespValue, ClientError> {
        let mut kept = self.client.lock().await;
        if let Some(client) = kept.as_mut() {
            match client.ask(words).await {
                Err(ClientError::Io(_)) => *kept = None,
                answered => return answered,
            }
        }
        let mut client = RedisClient::open(self.address, &self.access).await?;
        self.note_own(&client);
        let answer = client.ask(words).await;
        *kept = Some(client);
        answer
    }

    fn note_own(&self, client: &RedisClient) {
        let mut own = self.own.lock().unwrap_or_else(PoisonError::into_inner);
        own.extend(client.port());
    }

    /// Handles a delivery whose consumer is gone. The element becomes visible again, is lost with
    /// the call that popped it, or stays for the system to recover.
    pub(crate) async fn expire(&self, receipt: &str) -> Result<Expiry, ClientError> {
        match self.view.orphaned(receipt) {
            Orphan::Stays => Ok(Expiry::Stays),
            Orphan::Lost(call) => Ok(Expiry::Lost(call)),
            Orphan::Ask(words) => {
                let words: Vec<&[u8]> = words.iter().map(std::convert::AsRef::as_ref).collect();
                self.ask(&words).await.map(|_| Expiry::Visible)
            }
        }
    }

    /// Adds an element to a queue and returns its queue message ID.
    pub(crate) async fn put(&self, queue: &str, body: &str) -> Result<String, ClientError> {
        let queue = &self.queues[queue];
        let key = queue.key().as_bytes();
        let text = Bytes::copy_from_slice(body.as_bytes());
        match &queue.kind {
            KeyKind::Stream { .. } => {
                let added = self.ask(&[b"XADD", key, b"*", b"body", &text]).await?;
                let entry = added.text().cloned().unwrap_or_default();
                Ok(self.view.put_entry(queue, &entry))
            }
            KeyKind::List { .. } => {
                let copy = self.view.put(queue, &text);
                self.ask(&[b"RPUSH", key, &text]).await.map(|_| copy)
            }
            KeyKind::Sorted { .. } => {
                let copy = self.view.put(queue, &text);
                self.ask(&[b"ZADD", key, b"0", &text]).await.map(|_| copy)
            }
        }
    }

    /// Returns the numbers of waiting, in-flight and delayed elements in a queue.
    pub(crate) async fn counts(&self, queue: &str) -> Result<(i64, i64, i64), ClientError> {
        let Some(queue) = self.queues.get(queue) else {
            return Ok((0, 0, 0));
        };
        let key = queue.key().as_bytes();
        let in_work = self.in_work(queue).await?;
        match &queue.kind {
            KeyKind::List { .. } => Ok((self.count(&[b"LLEN", key]).await?, in_work, 0)),
            KeyKind::Stream { group, .. } => {
                let (waiting, pending) = self.of_group(key, group.as_bytes()).await?;
                Ok((waiting, pending, 0))
            }
            KeyKind::Sorted { .. } => Ok((self.count(&[b"ZCARD", key]).await?, in_work, 0)),
        }
    }

    async fn in_work(&self, queue: &RedisQueue) -> Result<i64, ClientError> {
        let mut all = 0;
        for pattern in &queue.processing {
            let keys = self.ask(&[b"KEYS", pattern.glob().as_bytes()]).await?;
            for key in keys.items().iter().filter_map(RespValue::text) {
                let kind = self.ask(&[b"TYPE", key]).await?;
                let count: &[u8] = match kind.text().map(std::convert::AsRef::as_ref) {
                    Some(b"list") => b"LLEN",
                    Some(b"zset") => b"ZCARD",
                    Some(b"hash") => b"HLEN",
                    Some(b"set") => b"SCARD",
                    _ => continue,
                };
                all += self.count(&[count, key]).await?;
            }
        }
        Ok(all)
    }

    async fn count(&self, words: &[&[u8]]) -> Result<i64, ClientError> {
        match self.ask(words).await? {
            RespValue::Integer(count) => Ok(count),
            _ => Ok(0),
        }
    }

    /// Returns the numbers of unread and of pending entries for a consumer group.
    async fn of_group(&self, stream: &[u8], group: &[u8]) -> Result<(i64, i64), ClientError> {
        let length = self.count(&[b"XLEN", stream]).await?;
        let groups = match self.ask(&[b"XINFO", b"GROUPS", stream]).await {
            Ok(groups) => groups,
            // The stream does not exist yet.
            Err(ClientError::Refused(_)) => return Ok((0, 0)),
            Err(error) => return Err(error),
        };
        for one in groups.items() {
            let pairs = one.pairs();
            let of = |name: &[u8]| {
                let named = |(key, _): &&(&RespValue, &RespValue)| {
                    key.text().is_some_and(|key| key.as_ref() == name)
                };
                pairs.iter().find(named).map(|(_, value)| *value)
            };
            if of(b"name")
                .and_then(RespValue::text)
                .is_none_or(|name| name.as_ref() != group)
            {
                continue;
            }
            let Some(RespValue::Integer(pending)) = of(b"pending") else {
                return Ok((0, 0));
            };
            let waiting = if let Some(RespValue::Integer(lag)) = of(b"lag") {
                *lag
            } else {
                // Redis does not report the lag once entries have been deleted, so count them.
                let last = of(b"last-delivered-id").and_then(RespValue::text).cloned();
                let from = last.map(|last| [&b"("[..], &last].concat());
                let from = from.unwrap_or_else(|| b"-".to_vec());
                let rest = self.ask(&[b"XRANGE", stream, &from, b"+"]).await?;
                i64::try_from(rest.items().len()).unwrap_or(i64::MAX)
            };
            return Ok((waiting, *pending));
        }
        Ok((length, 0))
    }
}
