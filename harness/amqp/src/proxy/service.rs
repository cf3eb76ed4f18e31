//! Lets the harness set up the virtual host of a rehearsal, publish messages to it and count the
//! messages in its queues.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use indexmap::IndexMap;
use rehearsal_clock::Time;
use rehearsal_core::state::Store;
use rehearsal_core::url::encode;
use rehearsal_manifest::protocol::amqp::AmqpQueue;
use tokio::net::TcpStream;

use super::client::{AmqpClient, AmqpCredentials, BrokerError};
use super::management::Management;
use super::message::AmqpMessage;
use super::routing::{DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, TopologyChange};
use super::view::BrokerView;

/// How long to wait for a message that is in transit between queues or to a consumer.
///
/// The broker does not count messages in transit, so its counts can be too low. After this long
/// without queue activity, the harness assumes that the missing messages are gone.
const TRANSIT_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before the queues are counted again.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often a snapshot counts the queues again while messages are in transit.
const MAX_RECOUNTS: usize = 5;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The broker of one rehearsal.
pub(crate) struct Broker {
    address: SocketAddr,
    pub(crate) view: Arc<BrokerView>,
    pub(crate) queues: IndexMap<String, AmqpQueue>,
    pub(crate) credentials: AmqpCredentials,
    vhost: String,
    /// The management API, if the virtual host was created for this rehearsal.
    management: Option<Management>,
    state: Mutex<BrokerState>,
}

#[derive(Default)]
struct BrokerState {
    /// An idle connection that can be reused. A connection is stored here only after a successful
    /// operation.
    client: Option<AmqpClient>,
    /// The local ports of the harness's own connections.
    ports: BTreeSet<u16>,
    /// The number of messages that disappeared without being consumed.
    vanished: usize,
    /// The number of messages that were in transit or in delay queues when `Broker::counts` last
    /// ran.
    in_transit: usize,
}

impl Broker {
    /// Prepares the broker for a rehearsal. If the broker is shared between rehearsals, this
    /// creates a new virtual host. Otherwise the default virtual host is used.
    pub(crate) async fn open(
        dependency: &str,
        address: SocketAddr,
        credentials: AmqpCredentials,
        shared: Option<(Management, String)>,
        queues: IndexMap<String, AmqpQueue>,
        time: Time,
    ) -> Result<Self, BrokerError> {
        let (management, vhost) = shared.unzip();
        let vhost = vhost.unwrap_or_else(|| "/".to_owned());
        let broker = Self {
            address,
            view: Arc::new(BrokerView::new(dependency, &vhost, queues.clone(), time)),
            queues,
            credentials,
            vhost,
            management,
            state: Mutex::default(),
        };
        if let Err(error) = broker.prepare().await {
            let _ = broker.close().await;
            return Err(error);
        }
        Ok(broker)
    }

    async fn prepare(&self) -> Result<(), BrokerError> {
        if let Some(management) = &self.management {
            management
                .create(&self.vhost, &self.credentials.user)
                .await?;
        }
        let mut client = self.client().await?;
        for queue in self.queues.values().filter(|queue| queue.declare) {
            let dead_letter = queue
                .dead_letter
                .iter()
                .map(|dead_letter| self.queues[dead_letter].name.as_str());
            let arguments: Vec<_> = dead_letter
                .flat_map(|dead_letter| {
                    [(DEAD_LETTER_EXCHANGE, ""), (DEAD_LETTER_KEY, dead_letter)]
                })
                .collect();
            client.declare(&queue.name, &arguments).await?;
            let owned =
                |(name, value): (&'static str, &str)| (name.into(), value.to_owned().into());
            self.view.queues().topology.apply(TopologyChange::Queue {
                name: queue.name.clone(),
                passive: false,
                temporary: false,
                arguments: arguments.into_iter().map(owned).collect(),
            });
        }
        self.state().client = Some(client);
        Ok(())
    }

    /// Removes the virtual host, if one was created.
    pub(crate) async fn close(&self) -> Result<(), BrokerError> {
        self.state().client = None;
        match &self.management {
            Some(management) => management.remove(&self.vhost).await,
            None => Ok(()),
        }
    }

    fn state(&self) -> MutexGuard<'_, BrokerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn client(&self) -> Result<AmqpClient, BrokerError> {
        if let Some(client) = self.state().client.take().filter(AmqpClient::is_usable) {
            return Ok(client);
        }
        let login = async {
            let stream = TcpStream::connect(self.address).await?;
            self.state().ports.insert(stream.local_addr()?.port());
            AmqpClient::log_in(stream, &self.credentials, &self.vhost).await
        };
        let client = tokio::time::timeout(LOGIN_TIMEOUT, login).await;
        let client = client.unwrap_or_else(|elapsed| Err(io::Error::from(elapsed).into()));
        client.map_err(|error| BrokerError::Login(self.address, error.to_string()))
    }

    /// Declares an unused queue, which writes the earlier declarations to disk. `RabbitMQ` confirms a
    /// declaration while Mnesia still buffers its commit record, so a crash can undo the latest one.
    pub(crate) async fn flush_declarations(&self) {
        let name = format!("rehearse-flush-{}", uuid::Uuid::new_v4().simple());
        let declare = async { self.client().await?.declare(&name, &[]).await };
        // Another outage may have stopped the broker already.
        let _ = tokio::time::timeout(LOGIN_TIMEOUT, declare).await;
    }

    /// Replaces the harness's connection with a new one.
    pub(crate) async fn log_in(&self) -> Result<(), BrokerError> {
        self.state().client = None;
        let client = self.client().await?;
        self.state().client = Some(client);
        Ok(())
    }

    /// Returns the values of manifest placeholders, such as `url`, for a client that connects to
    /// `address`. The result omits the `host` and `port` placeholders.
    pub(crate) fn placeholder_values(&self, address: SocketAddr) -> Vec<(String, String)> {
        let AmqpCredentials { user, password } = &self.credentials;
        let url = format!(
            "amqp://{}:{}@{address}/{}",
            encode(user),
            encode(password),
            encode(&self.vhost)
        );
        let values = [
            ("url", &url),
            ("user", user),
            ("password", password),
            ("vhost", &self.vhost),
        ];
        values
            .map(|(part, value)| (part.to_owned(), value.clone()))
            .into()
    }

    pub(crate) fn vhost(&self) -> &str {
        &self.vhost
    }

    /// Returns the local ports of the harness's own connections.
    pub(crate) fn own_ports(&self) -> BTreeSet<u16> {
        self.state().ports.clone()
    }

    /// Returns the queues that received messages but are not in the manifest. Exclusive and
    /// auto-delete queues are omitted. The value for a queue is `true` if a consumer has received
    /// from the queue or the queue has a dead-letter exchange.
    pub(crate) fn unlisted(&self) -> BTreeMap<String, bool> {
        self.view.queues().unlisted.clone()
    }

    /// Requeues a delivery by closing the consumer's connection, as a broker does with an
    /// unresponsive consumer.
    pub(crate) async fn expire(&self, receipt: &str) {
        let disconnector = self.view.queues().disconnector(receipt);
        if let Some(disconnector) = disconnector {
            disconnector.revoked.cancel();
            disconnector.closed.cancelled().await;
        }
    }

    /// Publishes a message to a queue and returns its harness ID. Reuses the headers and properties
    /// of an earlier message with the same body, if any.
    pub(crate) async fn put(&self, queue: &str, body: &str) -> Result<String, BrokerError> {
        let mut client = self.client().await?;
        let previous = self.view.queues().find_by_body(body);
        let message = previous.unwrap_or_else(|| Arc::new(AmqpMessage::json(body)));
        let index = self.view.queues().add(queue.to_owned(), &message);
        let published = client.publish(&self.queues[queue].name, &message).await;
        published.inspect_err(|_| self.view.queues().withdraw(index))?;
        self.state().client = Some(client);
        Ok(self.view.queues().item(index).message_id)
    }

    /// Returns the numbers of ready and unacknowledged messages in a queue.
    ///
    /// The broker does not count messages in transit. This method therefore counts again until the
    /// numbers agree with the view, which is what the proxy has seen, or until `TRANSIT_TIMEOUT`.
    pub(crate) async fn counts(&self, queue: &str) -> Result<(usize, usize), BrokerError> {
        let mut client = self.client().await?;
        let started = Instant::now();
        let initial_version = self.view.queues().version;
        loop {
            let timed_out = started.elapsed() >= TRANSIT_TIMEOUT;
            let version = self.view.queues().version;
            let mut ready = BTreeMap::new();
            for (name, listed) in &self.queues {
                ready.insert(name.as_str(), client.ready_count(&listed.name).await?);
            }
            let detours = self.view.queues().detours.clone();
            let mut detoured = 0;
            for queue in detours {
                detoured += client.ready_count(&queue).await?;
            }
            {
                let tracked = self.view.queues();
                let mut state = self.state();
                let missing = tracked
                    .ready()
                    .saturating_sub(ready.values().sum::<usize>() + detoured);
                // The counts are exact in two cases. Either the view did not change during this
                // count, and no more messages are missing than had already vanished. Or the view
                // did not change for the whole timeout, so the missing messages are gone.
                let is_exact = (tracked.version == version && missing <= state.vanished)
                    || (tracked.version == initial_version && timed_out);
                if is_exact {
                    state.vanished = missing;
                }
                if is_exact || timed_out {
                    // An inexact count adds one, so that `in_transit` is not zero.
                    let delayed = ready.iter().filter(|(name, _)| {
                        self.is_regular_queue(name) && tracked.is_delay_queue(name)
                    });
                    state.in_transit = delayed.map(|(_, count)| count).sum::<usize>()
                        + detoured
                        + usize::from(!is_exact);
                    state.client = Some(client);
                    return Ok((ready[queue], tracked.unacknowledged(queue)));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the messages and bindings of each queue. Waits only briefly for messages that are in
    /// transit.
    pub(crate) async fn stores(&self) -> Result<Vec<Store>, BrokerError> {
        let mut client = self.client().await?;
        let mut ready = BTreeMap::new();
        for _ in 0..=MAX_RECOUNTS {
            let version = self.view.queues().version;
            let queues = self.view.queues().lasting_queues();
            ready.clear();
            for queue in queues {
                let count = client.ready_count(&queue).await?;
                ready.insert(queue, count);
            }
            let counted = ready.values().sum::<usize>() + self.state().vanished;
            let expected = self.view.queues().ready();
            if expected <= counted && self.view.queues().version == version {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.state().client = Some(client);
        let queues = self.view.queues();
        let mut stores = queues.stores(&ready);
        stores.extend(queues.schema());
        Ok(stores)
    }

    /// Returns `true` unless `queue` is a dead-letter queue.
    fn is_regular_queue(&self, queue: &str) -> bool {
        self.queues
            .values()
            .all(|other| other.dead_letter.as_deref() != Some(queue))
    }

    /// Returns the number of messages in transit. This includes those that the broker will move by
    /// itself, for example out of a delay queue. Call [`Self::counts`] first to update this number.
    pub(crate) fn in_transit(&self) -> usize {
        // Each clone of `view.in_transit` counts as one. The `- 1` leaves out the original.
        self.state().in_transit + Arc::strong_count(&self.view.in_transit) - 1
    }
}
