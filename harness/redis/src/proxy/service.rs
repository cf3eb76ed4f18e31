//! The harness's own access to the Redis database of one rehearsal.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use indexmap::IndexMap;
use rehearsal_clock::Time;
use rehearsal_core::evidence::StoredWork;
use rehearsal_core::state::Record;
use rehearsal_core::url::encode;
use rehearsal_manifest::protocol::redis::{KeyKind, RedisQueue};
use rehearsal_proxy::dependency::{Account, Expiry};

use super::client::{ClientError, ConnectionSettings, RedisClient};
use super::confinement::{Confinement, account_rules, denied_commands};
use super::value::RespValue;
use super::view::{OrphanAction, QueueView, Requeued, number};
use super::{saved_keys, state};

/// The Redis key that reserves a database on an external server for one rehearsal.
const CLAIM_KEY: &[u8] = b"rehearsal:claimed-by";
/// The default number of databases on a server.
const DEFAULT_DATABASE_COUNT: u32 = 16;

/// The Redis database of one rehearsal.
pub(crate) struct RedisService {
    address: SocketAddr,
    settings: ConnectionSettings,
    pub(crate) queues: IndexMap<String, RedisQueue>,
    /// Tracks the state of each queue element.
    pub(crate) view: Arc<QueueView>,
    /// The local ports of the harness's own connections.
    ports: Mutex<BTreeSet<u16>>,
    client: tokio::sync::Mutex<Option<RedisClient>>,
    /// Whether the database was reserved on an external server and must be emptied after the
    /// rehearsal.
    claimed: bool,
    /// The system's own login on an external server.
    account: Option<ConnectionSettings>,
    /// See [`saved_keys::SAVE`].
    saved: OnceLock<Vec<Bytes>>,
}

/// A failure to reserve a database on an external server.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Every database contains data.
    #[error(
        "all {DEFAULT_DATABASE_COUNT} databases on the server contain data, but rehearse needs \
         an empty one"
    )]
    NoneEmpty,
}

impl RedisService {
    pub(crate) fn new(
        address: SocketAddr,
        settings: ConnectionSettings,
        queues: IndexMap<String, RedisQueue>,
    ) -> Self {
        Self {
            address,
            settings,
            view: Arc::new(QueueView::new(queues.clone())),
            queues,
            ports: Mutex::default(),
            client: tokio::sync::Mutex::default(),
            claimed: false,
            account: None,
            saved: OnceLock::new(),
        }
    }

    /// Sets the time that the server and its clients see.
    pub(crate) fn with_time(self, time: Time) -> Self {
        self.view.with_undeclared(|keys| keys.time = time);
        self
    }

    /// Reserves an empty database on an external server by setting [`CLAIM_KEY`] in it.
    pub(crate) async fn claim(
        address: SocketAddr,
        settings: &ConnectionSettings,
        queues: IndexMap<String, RedisQueue>,
        run: &str,
    ) -> Result<Self, ClaimError> {
        for database in 0..DEFAULT_DATABASE_COUNT {
            let settings = ConnectionSettings {
                database,
                ..settings.clone()
            };
            let mut client = match RedisClient::open(address, &settings).await {
                Ok(client) => client,
                Err(ClientError::ErrorReply(_)) if database > 0 => break,
                Err(error) => return Err(error.into()),
            };
            if !matches!(client.query(&[b"DBSIZE"]).await?, RespValue::Integer(0)) {
                continue;
            }
            let claim = client
                .query(&[b"SET", CLAIM_KEY, run.as_bytes(), b"NX"])
                .await?;
            if claim.is_empty() {
                continue;
            }
            // Check again, because another client may have written to the database between `DBSIZE`
            // and `SET`.
            if !matches!(client.query(&[b"DBSIZE"]).await?, RespValue::Integer(1)) {
                client.query(&[b"DEL", CLAIM_KEY]).await?;
                continue;
            }
            let mut service = Self::new(address, settings, queues);
            service.claimed = true;
            return Ok(service);
        }
        Err(ClaimError::NoneEmpty)
    }

    /// Creates a user for the reserved database, if the server allows that. Its name is that of the
    /// run's `account`, followed by `tag`.
    pub(crate) async fn create_account(
        &mut self,
        account: &Account,
        tag: &str,
    ) -> Result<(), ClientError> {
        let user = format!("{}-{tag}", account.user);
        let database = self.settings.database;
        let command = format!(
            "ACL SETUSER {user} >{} {}",
            account.password,
            account_rules(database)
        );
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        match self.query(&args).await {
            Ok(_) => {}
            // Hosted servers often have no `ACL`. The proxy then refuses scripts.
            Err(ClientError::ErrorReply(_)) => return Ok(()),
            Err(error) => return Err(error),
        }
        self.account = Some(ConnectionSettings {
            user: Some(user),
            password: Some(account.password.clone()),
            database,
        });
        Ok(())
    }

    /// Removes every user that [`Self::create_account`] has derived from the account named `user`.
    pub(crate) async fn remove_accounts(&self, user: &str) -> Result<(), ClientError> {
        let listed = match self.query(&[b"ACL", b"USERS"]).await {
            Err(ClientError::ErrorReply(_)) => return Ok(()),
            listed => listed?,
        };
        for item in listed.items() {
            if let Some(name) = item.text()
                && name.starts_with(user.as_bytes())
            {
                self.query(&[b"ACL", b"DELUSER", name]).await?;
            }
        }
        Ok(())
    }

    /// Returns the commands that the server has refused. A script can hide such an error.
    pub(crate) async fn denied_commands(&self) -> Result<Vec<String>, ClientError> {
        let Some(ConnectionSettings {
            user: Some(user), ..
        }) = &self.account
        else {
            return Ok(Vec::new());
        };
        let log = self.query(&[b"ACL", b"LOG", b"1000"]).await?;
        Ok(denied_commands(&log, user))
    }

    /// Empties the database if it was reserved with [`Self::claim`].
    pub(crate) async fn release(&self) -> Result<(), ClientError> {
        if self.claimed {
            self.query(&[b"FLUSHDB"]).await?;
        }
        if let Some(ConnectionSettings {
            user: Some(user), ..
        }) = &self.account
        {
            self.query(&[b"ACL", b"DELUSER", user.as_bytes()]).await?;
        }
        Ok(())
    }

    /// Remembers all keys for [`Self::reset`].
    pub(crate) async fn save_keys(&self) -> Result<(), String> {
        // The scripts use all databases.
        if self.claimed {
            return Err("other programs use its server".to_owned());
        }
        let reply = self
            .query(&[b"EVAL", saved_keys::SAVE.as_bytes(), b"0"])
            .await;
        let reply = reply.map_err(|error| error.to_string())?;
        self.saved.get_or_init(|| saved_keys::arguments(&reply));
        Ok(())
    }

    /// Brings back the saved keys, and removes all others. Does nothing unless keys were saved.
    pub(crate) async fn reset(&self) -> Result<(), ClientError> {
        let Some(saved) = self.saved.get() else {
            return Ok(());
        };
        let mut args: Vec<&[u8]> = vec![b"EVAL", saved_keys::RESTORE.as_bytes(), b"0"];
        args.extend(saved.iter().map(|argument| &argument[..]));
        self.query(&args).await?;
        self.view.forget_elements();
        Ok(())
    }

    fn system_login(&self) -> &ConnectionSettings {
        self.account.as_ref().unwrap_or(&self.settings)
    }

    /// Returns the password with which the proxy logs in, so that processes need only a host and a
    /// port.
    pub(crate) fn proxy_password(&self) -> Option<Arc<str>> {
        self.system_login().password.as_deref().map(Arc::from)
    }

    pub(crate) fn confinement(&self) -> Option<Confinement> {
        self.claimed.then(|| Confinement {
            login: self.system_login().clone(),
            has_account: self.account.is_some(),
        })
    }

    /// Returns the URL for a client that connects to `address`.
    pub(crate) fn url(&self, address: SocketAddr) -> String {
        let ConnectionSettings {
            user,
            password,
            database,
        } = self.system_login();
        let login = match password.as_ref().filter(|_| self.account.is_some()) {
            Some(password) => format!(
                "{}:{}@",
                encode(user.as_deref().unwrap_or_default()),
                encode(password)
            ),
            None => String::new(),
        };
        format!("redis://{login}{address}/{database}")
    }

    /// Returns the local ports of the harness's own connections.
    pub(crate) fn own_ports(&self) -> BTreeSet<u16> {
        self.ports
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Sends a command over a cached connection, and reconnects if that connection is broken.
    pub(crate) async fn query(&self, args: &[&[u8]]) -> Result<RespValue, ClientError> {
        let mut cached = self.client.lock().await;
        // Take the connection, so that it is closed if this future is dropped before the reply.
        if let Some(mut client) = cached.take() {
            let reply = self.query_on(&mut client, args).await;
            if !matches!(reply, Err(ClientError::Io(_))) {
                *cached = Some(client);
                return reply;
            }
        }
        let mut client = RedisClient::connect(self.address).await?;
        self.record_port(&client);
        client.log_in(&self.settings).await?;
        let reply = self.query_on(&mut client, args).await?;
        *cached = Some(client);
        Ok(reply)
    }

    async fn query_on(
        &self,
        client: &mut RedisClient,
        args: &[&[u8]],
    ) -> Result<RespValue, ClientError> {
        client.select(self.queue_database()).await?;
        client.query(args).await
    }

    /// Returns the number of the database that holds the queues. On an external server, the harness
    /// never leaves the database that it reserved.
    fn queue_database(&self) -> u32 {
        let used = self.view.database().filter(|_| !self.claimed);
        used.unwrap_or(self.settings.database)
    }

    /// Reads every key that belongs to the rehearsal.
    pub(crate) async fn records(&self) -> Result<Vec<Record>, ClientError> {
        let databases: &[u8] = if self.claimed { b"selected" } else { b"all" };
        let prefix = match self.queue_database() {
            number @ 1.. if !self.claimed => format!("db{number}:"),
            _ => String::new(),
        };
        let mut args = vec![
            b"EVAL",
            state::SCRIPT.as_bytes(),
            b"0",
            databases,
            prefix.as_bytes(),
        ];
        for queue in self.queues.values() {
            if let KeyKind::Stream { key, group } = &queue.kind {
                args.extend([key.as_bytes(), group.as_bytes()]);
            }
        }
        Ok(state::records(&self.query(&args).await?, CLAIM_KEY))
    }

    /// Returns the URL for a client that connects to the server at `address` without a proxy.
    pub(crate) fn direct_url(&self, address: SocketAddr) -> String {
        let ConnectionSettings {
            user,
            password,
            database,
        } = &self.settings;
        let user = encode(user.as_deref().unwrap_or("default"));
        let login = (password.as_ref()).map(|password| format!("{user}:{}@", encode(password)));
        format!("redis://{}{address}/{database}", login.unwrap_or_default())
    }

    fn record_port(&self, client: &RedisClient) {
        let mut ports = self.ports.lock().unwrap_or_else(PoisonError::into_inner);
        ports.extend(client.port());
    }

    /// Handles a delivery whose consumer has died. If the consumer had popped the element and not
    /// stored it in another key, the element is lost. Otherwise the element is either made
    /// available to other consumers, or left where it is for the system to recover.
    pub(crate) async fn expire(&self, receipt: &str) -> Result<Expiry, ClientError> {
        if let Some(requeued) = self.view.requeue(receipt, true) {
            return self.run_expire_script(requeued).await;
        }
        match self.view.handle_orphan(receipt) {
            OrphanAction::Leave => Ok(Expiry::Unchanged),
            OrphanAction::Lost(call) => Ok(Expiry::Lost(call)),
            OrphanAction::RunCommand(args) => {
                let args: Vec<&[u8]> = args.iter().map(std::convert::AsRef::as_ref).collect();
                self.query(&args).await.map(|_| Expiry::Visible)
            }
        }
    }

    /// Takes a delivery from a live consumer, with its queue's `expire` script if it has one.
    pub(crate) async fn revoke(&self, receipt: &str) -> Result<Expiry, ClientError> {
        match self.view.requeue(receipt, false) {
            Some(requeued) => self.run_expire_script(requeued).await,
            None => self.expire(receipt).await,
        }
    }

    async fn run_expire_script(&self, requeued: Requeued) -> Result<Expiry, ClientError> {
        // This stays on the first line, so that an error has the line number of the manifest's script.
        let script = format!("local job, key, member = unpack(ARGV) {}", requeued.script);
        let [job, key, member] = &requeued.arguments;
        let reply = self
            .query(&[b"EVAL", script.as_bytes(), b"0", job, key, member])
            .await?;
        if matches!(reply, RespValue::Integer(0)) {
            self.view.cancel_requeue(requeued);
            return Ok(Expiry::Unchanged);
        }
        Ok(Expiry::Visible)
    }

    /// Adds an element to a queue and returns its queue message ID.
    pub(crate) async fn put(&self, queue: &str, body: &str) -> Result<String, ClientError> {
        let queue = &self.queues[queue];
        let key = queue.key().as_bytes();
        let text = Bytes::copy_from_slice(body.as_bytes());
        match &queue.kind {
            KeyKind::Stream { .. } => {
                let added = self.query(&[b"XADD", key, b"*", b"body", &text]).await?;
                let entry = added.text().cloned().unwrap_or_default();
                Ok(self.view.put_entry(queue, &entry))
            }
            KeyKind::List { .. } => {
                let message_id = self.view.put(queue, &text);
                self.query(&[b"RPUSH", key, &text])
                    .await
                    .map(|_| message_id)
            }
            KeyKind::Sorted { .. } => {
                let message_id = self.view.put(queue, &text);
                self.query(&[b"ZADD", key, b"0", &text])
                    .await
                    .map(|_| message_id)
            }
        }
    }

    /// Returns the numbers of waiting, in-flight and delayed elements in a queue.
    pub(crate) async fn counts(&self, queue: &str) -> Result<(i64, i64, i64), ClientError> {
        let Some(queue) = self.queues.get(queue) else {
            return Ok((0, 0, 0));
        };
        let key = queue.key().as_bytes();
        let in_flight = self.in_flight(queue).await?;
        match &queue.kind {
            KeyKind::List { .. } => Ok((self.list_length(queue).await?, in_flight, 0)),
            KeyKind::Stream { group, .. } => {
                let (waiting, pending) = self.group_counts(key, group.as_bytes()).await?;
                Ok((waiting, pending, 0))
            }
            KeyKind::Sorted { .. } => {
                let members = self
                    .read_texts(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"])
                    .await?;
                let mut visible = 0;
                let mut delayed = 0;
                for pair in members.as_chunks::<2>().0 {
                    let recurs = queue
                        .recurring
                        .as_ref()
                        .is_some_and(|start| pair[0].starts_with(start.as_bytes()));
                    let is_later = number(&pair[1]).is_some_and(|score| {
                        self.view.with_undeclared(|keys| keys.is_far_ahead(score))
                    });
                    if recurs || is_later {
                        delayed += 1;
                    } else {
                        visible += 1;
                    }
                }
                Ok((visible, in_flight, delayed))
            }
        }
    }

    /// Returns the undeclared lists and sorted sets that hold jobs. Reads only the last 100
    /// members of each key.
    pub(crate) async fn stored_work(&self) -> Result<Vec<StoredWork>, ClientError> {
        let view = &self.view;
        if !view.with_undeclared(|keys| keys.may_have_work()) {
            return Ok(Vec::new());
        }
        let mut found = Vec::new();
        let mut add = |key: &Bytes, count: usize, due_in_seconds: Option<i64>, is_presumed| {
            if count > 0 {
                found.push(StoredWork {
                    location: String::from_utf8_lossy(key).into_owned(),
                    count,
                    due_in_seconds,
                    is_presumed,
                });
            }
        };
        let lists = view.with_undeclared(|keys| keys.lists());
        for key in lists.iter().filter(|key| !view.is_declared(key)) {
            let members = self.read_texts(&[b"LRANGE", key, b"-100", b"-1"]).await?;
            let count = view.with_undeclared(|keys| {
                members.iter().filter(|member| keys.is_job(member)).count()
            });
            add(key, count, None, false);
        }
        for key in self
            .sorted_sets()
            .await?
            .iter()
            .filter(|key| !view.is_declared(key))
        {
            let members = self
                .read_texts(&[b"ZRANGE", key, b"-100", b"-1", b"WITHSCORES"])
                .await?;
            let due: Vec<i64> = view.with_undeclared(|keys| {
                let due_in =
                    |[member, score]: &[Bytes; 2]| keys.due_in(key, member, number(score)?);
                members.as_chunks().0.iter().filter_map(due_in).collect()
            });
            add(key, due.len(), due.iter().copied().min(), false);
            let presumed: Vec<i64> = view.with_undeclared(|keys| {
                let due_in = |[member, score]: &[Bytes; 2]| {
                    keys.presumed_due_in(key, member, number(score)?)
                };
                members.as_chunks().0.iter().filter_map(due_in).collect()
            });
            add(key, presumed.len(), presumed.iter().copied().min(), true);
        }
        Ok(found)
    }

    /// Returns the keys of all sorted sets.
    async fn sorted_sets(&self) -> Result<BTreeSet<Bytes>, ClientError> {
        let mut keys = BTreeSet::new();
        let mut cursor = Bytes::from_static(b"0");
        loop {
            let scan: [&[u8]; 6] = [b"SCAN", &cursor, b"COUNT", b"10000", b"TYPE", b"zset"];
            let mut page = self.read_texts(&scan).await?.into_iter();
            let next = page.next().filter(|next| next != "0");
            keys.extend(page);
            match next {
                Some(next) => cursor = next,
                None => return Ok(keys),
            }
        }
    }

    /// Returns all strings in the reply to a command. The result is empty if the server rejects the
    /// command, for example because the key has another type.
    async fn read_texts(&self, args: &[&[u8]]) -> Result<Vec<Bytes>, ClientError> {
        match self.query(args).await {
            Ok(reply) => Ok(reply.texts().into_iter().cloned().collect()),
            Err(ClientError::ErrorReply(_)) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    async fn in_flight(&self, queue: &RedisQueue) -> Result<i64, ClientError> {
        let mut total = 0;
        for pattern in &queue.processing {
            let keys = self.query(&[b"KEYS", pattern.glob().as_bytes()]).await?;
            for key in keys.items().iter().filter_map(RespValue::text) {
                let kind = self.query(&[b"TYPE", key]).await?;
                let count: &[u8] = match kind.text().map(std::convert::AsRef::as_ref) {
                    Some(b"list") => b"LLEN",
                    Some(b"zset") => b"ZCARD",
                    Some(b"hash") => b"HLEN",
                    Some(b"set") => b"SCARD",
                    _ => continue,
                };
                total += self.count(&[count, key]).await?;
            }
        }
        Ok(total)
    }

    async fn list_length(&self, queue: &RedisQueue) -> Result<i64, ClientError> {
        let mut length = self.count(&[b"LLEN", queue.key().as_bytes()]).await?;
        // Most systems use no priorities, and one command shows that for all of their lists.
        let others: Vec<&[u8]> = queue.other_lists.iter().map(String::as_bytes).collect();
        if !others.is_empty()
            && self
                .count(&[&[&b"EXISTS"[..]], &others[..]].concat())
                .await?
                > 0
        {
            for key in others {
                length += self.count(&[b"LLEN", key]).await?;
            }
        }
        Ok(length)
    }

    async fn count(&self, args: &[&[u8]]) -> Result<i64, ClientError> {
        match self.query(args).await? {
            RespValue::Integer(count) => Ok(count),
            _ => Ok(0),
        }
    }

    /// Returns two counts for a consumer group: unread entries, and entries that were read but not
    /// acknowledged.
    async fn group_counts(&self, stream: &[u8], group: &[u8]) -> Result<(i64, i64), ClientError> {
        let length = self.count(&[b"XLEN", stream]).await?;
        let groups = match self.query(&[b"XINFO", b"GROUPS", stream]).await {
            Ok(groups) => groups,
            // The stream does not exist yet.
            Err(ClientError::ErrorReply(_)) => return Ok((0, 0)),
            Err(error) => return Err(error),
        };
        for info in groups.items() {
            let pairs = info.pairs();
            let field = |name: &[u8]| {
                let named = |(key, _): &&(&RespValue, &RespValue)| {
                    key.text().is_some_and(|key| key.as_ref() == name)
                };
                pairs.iter().find(named).map(|(_, value)| *value)
            };
            if field(b"name")
                .and_then(RespValue::text)
                .is_none_or(|name| name.as_ref() != group)
            {
                continue;
            }
            let Some(RespValue::Integer(pending)) = field(b"pending") else {
                return Ok((0, 0));
            };
            let waiting = if let Some(RespValue::Integer(lag)) = field(b"lag") {
                *lag
            } else {
                // `lag` is the number of unread entries, but Redis omits it once entries have been
                // deleted. Count them directly instead.
                let last = field(b"last-delivered-id")
                    .and_then(RespValue::text)
                    .cloned();
                let from = last.map(|last| [&b"("[..], &last].concat());
                let from = from.unwrap_or_else(|| b"-".to_vec());
                let rest = self.query(&[b"XRANGE", stream, &from, b"+"]).await?;
                i64::try_from(rest.items().len()).unwrap_or(i64::MAX)
            };
            return Ok((waiting, *pending));
        }
        Ok((length, 0))
    }
}
