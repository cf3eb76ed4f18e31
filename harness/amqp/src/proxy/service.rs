//! The virtual host of one rehearsal, as the harness itself uses it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use indexmap::IndexMap;
use rehearsal_core::url::encode;
use rehearsal_manifest::protocol::amqp::AmqpQueue;
use tokio::net::TcpStream;

use super::client::{AmqpAccess, AmqpClient, BrokerError};
use super::management::Management;
use super::message::AmqpMessage;
use super::routing::{Change, DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY};
use super::view::BrokerView;

/// A broker counts no message that is on its way between queues or to a consumer. One that
/// stays away for so long while nothing else happens is gone.
const ON_ITS_WAY: Duration = Duration::from_secs(3);
/// Between two counts.
const TICK: Duration = Duration::from_millis(10);
const LOGIN: Duration = Duration::from_secs(30);

/// The broker of one rehearsal.
pub(crate) struct Broker {
    address: SocketAddr,
    pub(crate) view: Arc<BrokerView>,
    pub(crate) queues: IndexMap<String, AmqpQueue>,
    access: AmqpAccess,
    vhost: String,
    /// Set if the virtual host was made for this rehearsal.
    management: Option<Management>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// A connection that is not in use. One that fails or is interrupted is not put back.
    client: Option<AmqpClient>,
    /// The ports of the harness's own connections.
    ports: BTreeSet<u16>,
    /// How many messages are gone although nobody took them.
    vanished: usize,
    /// How many messages were under way or in delay queues at the last count.
    coming: usize,
}

impl Broker {
    /// Makes a virtual host on a shared broker, or else uses the default one.
    pub(crate) async fn open(
        dependency: &str,
        (address, access): (SocketAddr, AmqpAccess),
        shared: Option<(Management, String)>,
        queues: IndexMap<String, AmqpQueue>,
    ) -> Result<Self, BrokerError> {
        let (management, vhost) = shared.unzip();
        let vhost = vhost.unwrap_or_else(|| "/".to_owned());
        let broker = Self {
            address,
            view: Arc::new(BrokerView::new(dependency, &vhost, queues.clone())),
            queues,
            access,
            vhost,
            management,
            known: Mutex::default(),
        };
        if let Err(error) = broker.prepare().await {
            let _ = broker.close().await;
            return Err(error);
        }
        Ok(broker)
    }

    async fn prepare(&self) -> Result<(), BrokerError> {
        if let Some(management) = &self.management {
            management.create(&self.vhost).await?;
        }
        let mut client = self.client().await?;
        for queue in self.queues.values().filter(|queue| queue.declare) {
            let dead = queue
                .dead_letter
                .iter()
                .map(|dead| self.queues[dead].name.as_str());
            let arguments: Vec<_> = dead
                .flat_map(|dead| [(DEAD_LETTER_EXCHANGE, ""), (DEAD_LETTER_KEY, dead)])
                .collect();
            client.declare(&queue.name, &arguments).await?;
            let owned =
                |(name, value): (&'static str, &str)| (name.into(), value.to_owned().into());
            self.view.queues().topology.apply(Change::Queue {
                name: queue.name.clone(),
                passive: false,
                temporary: false,
                arguments: arguments.into_iter().map(owned).collect(),
            });
        }
        self.known().client = Some(client);
        Ok(())
    }

    /// Removes the virtual host, if one was made.
    pub(crate) async fn close(&self) -> Result<(), BrokerError> {
        self.known().client = None;
        match &self.management {
            Some(management) => management.remove(&self.vhost).await,
            None => Ok(()),
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn client(&self) -> Result<AmqpClient, BrokerError> {
        if let Some(client) = self.known().client.take().filter(AmqpClient::is_usable) {
            return Ok(client);
        }
        let login = async {
            let stream = TcpStream::connect(self.address).await?;
            self.known().ports.insert(stream.local_addr()?.port());
            AmqpClient::log_in(stream, &self.access, &self.vhost).await
        };
        let client = tokio::time::timeout(LOGIN, login).await;
        let client = client.unwrap_or_else(|late| Err(io::Error::from(late).into()));
        client.map_err(|error| BrokerError::Login(self.address, error.to_string()))
    }

    /// The values of its placeholders for one who reaches it at `at`, but for host and port.
    pub(crate) fn values(&self, at: SocketAddr) -> Vec<(String, String)> {
        let AmqpAccess { user, password } = &self.access;
        let url = format!(
            "amqp://{}:{}@{at}/{}",
            encode(user),
            encode(password),
            encode(&self.vhost)
        );
        let own = [
            ("url", &url),
            ("user", user),
            ("password", password),
            ("vhost", &self.vhost),
        ];
        own.map(|(part, value)| (part.to_owned(), value.clone()))
            .into()
    }

    pub(crate) fn vhost(&self) -> &str {
        &self.vhost
    }

    /// The ports of the harness's own connections.
    pub(crate) fn own_ports(&self) -> BTreeSet<u16> {
        self.known().ports.clone()
    }

    /// Lasting queues that got messages and that the manifest lacks, and whether messages go
    /// on from there.
    pub(crate) fn unlisted(&self) -> BTreeMap<String, bool> {
        self.view.queues().unlisted.clone()
    }

    /// Gets a delivery back as a broker does from a silent consumer: its connection ends.
    pub(crate) async fn expire(&self, receipt: &str) {
        let link = self.view.queues().link(receipt);
        if let Some(link) = link {
            link.revoked.cancel();
            link.over.cancelled().await;
        }
    }

    /// Publishes a message to a queue and names the copy. A body that was seen before gets the
    /// headers and properties that it had.
    pub(crate) async fn put(&self, queue: &str, body: &str) -> Result<String, BrokerError> {
        let mut client = self.client().await?;
        let seen = self.view.queues().with_body(body);
        let message = seen.unwrap_or_else(|| Arc::new(AmqpMessage::json(body)));
        let copy = self.view.queues().add(queue.to_owned(), &message);
        let published = client.publish(&self.queues[queue].name, &message).await;
        published.inspect_err(|_| self.view.queues().withdraw(copy))?;
        self.known().client = Some(client);
        Ok(self.view.queues().item(copy).copy)
    }

    /// How many messages of a queue are ready, and how many are not acknowledged.
    pub(crate) async fn counts(&self, queue: &str) -> Result<(usize, usize), BrokerError> {
        let mut client = self.client().await?;
        let (begun, first) = (Instant::now(), self.view.queues().version);
        loop {
            let (is_late, version) = (begun.elapsed() >= ON_ITS_WAY, self.view.queues().version);
            let mut ready = BTreeMap::new();
            for (name, listed) in &self.queues {
                ready.insert(name.as_str(), client.ready(&listed.name).await?);
            }
            {
                let (seen, mut known) = (self.view.queues(), self.known());
                let missing = seen.ready().saturating_sub(ready.values().sum());
                let is_exact = (seen.version == version && missing <= known.vanished)
                    || (seen.version == first && is_late);
                if is_exact {
                    known.vanished = missing;
                }
                if is_exact || is_late {
                    let delayed = ready
                        .iter()
                        .filter(|(name, _)| self.is_live(name) && seen.delays(name));
                    known.coming =
                        delayed.map(|(_, count)| count).sum::<usize>() + usize::from(!is_exact);
                    known.client = Some(client);
                    return Ok((ready[queue], seen.unacknowledged(queue)));
                }
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Whether a queue is no dead-letter queue.
    fn is_live(&self, queue: &str) -> bool {
        self.queues
            .values()
            .all(|other| other.dead_letter.as_deref() != Some(queue))
    }

    /// How many messages will move without anybody's doing, as of the last count.
    pub(crate) fn coming(&self) -> usize {
        self.known().coming + Arc::strong_count(&self.view.moving) - 1
    }
}
