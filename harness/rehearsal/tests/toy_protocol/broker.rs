//! The embedded server of the toy protocol, and the harness's access to its queue.

use std::any::Any;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::state::Store;
use rehearsal_manifest::Provide;
use rehearsal_process::Pid;
use rehearsal_proxy::dependency::{
    ClockScope, Expiry, Lease, LeaseRequest, ManagedServer, ProvideError, Provider, QueueCounts,
    QueueFailure, Queues, Server, ServerContext,
};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    InFlight,
    Deleted,
}

struct Message {
    id: String,
    body: String,
    deliveries: u32,
    state: State,
}

impl Message {
    fn receipt(&self) -> String {
        format!("{}.{}", self.id, self.deliveries)
    }

    fn to_word(&self) -> String {
        format!("{}={}", self.receipt(), self.body)
    }
}

#[derive(Clone, Default)]
struct Queue(Arc<Mutex<Vec<Message>>>);

impl Queue {
    /// Returns the ID of the new message.
    fn append(&self, body: &str) -> String {
        let mut messages = self.0.lock().unwrap();
        let id = format!("line-{}", messages.len());
        messages.push(Message {
            id: id.clone(),
            body: body.to_owned(),
            deliveries: 0,
            state: State::Waiting,
        });
        id
    }

    /// Returns the message as a word of a reply, or `None` if that delivery is over.
    fn end_delivery(&self, receipt: &str, state: State) -> Option<String> {
        let mut messages = self.0.lock().unwrap();
        let message = messages
            .iter_mut()
            .find(|message| message.state == State::InFlight && message.receipt() == receipt)?;
        message.state = state;
        Some(message.to_word())
    }

    fn answer(&self, request: &str) -> String {
        let mut words = request.split(' ');
        let mut reply = vec!["OK".to_owned()];
        match words.next() {
            Some("PUT") => {
                for body in words {
                    reply.push(format!("{}.0={body}", self.append(body)));
                }
            }
            Some("ACK") => {
                for receipt in words {
                    reply.extend(self.end_delivery(receipt, State::Deleted));
                }
            }
            Some("TAKE") => {
                for message in &mut *self.0.lock().unwrap() {
                    if message.state == State::Waiting {
                        message.state = State::InFlight;
                        message.deliveries += 1;
                        reply.push(message.to_word());
                    }
                }
            }
            _ => {}
        }
        reply.join(" ") + "\n"
    }

    async fn serve(self, mut client: TcpStream) -> std::io::Result<()> {
        let (reader, mut writer) = client.split();
        let mut lines = BufReader::new(reader).lines();
        while let Some(line) = lines.next_line().await? {
            writer.write_all(self.answer(&line).as_bytes()).await?;
        }
        Ok(())
    }

    fn count(&self, state: State) -> i64 {
        let messages = self.0.lock().unwrap();
        messages
            .iter()
            .map(|message| i64::from(message.state == state))
            .sum()
    }
}

impl Lease for Queue {
    fn placeholders(&self, address: SocketAddr) -> Vec<(String, String)> {
        vec![("url".to_owned(), format!("line://{address}"))]
    }

    fn state<'a>(
        &'a self,
        dependency: &'a DependencyName,
    ) -> BoxFuture<'a, Result<Vec<Store>, String>> {
        let messages = self.0.lock().unwrap();
        let left = messages
            .iter()
            .filter(|message| message.state != State::Deleted);
        let store = Store::queue(
            format!("{dependency}/lines"),
            left.map(|message| rehearsal_core::state::Record::message(Some(message.body.clone()))),
        );
        Box::pin(async { Ok(vec![store]) })
    }

    fn queues(&self) -> Option<&dyn Queues> {
        Some(self)
    }
}

impl Queues for Queue {
    fn counts<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<QueueCounts, QueueFailure>> {
        Box::pin(async {
            Ok(QueueCounts {
                visible: self.count(State::Waiting),
                in_flight: self.count(State::InFlight),
                delayed: 0,
            })
        })
    }

    fn put<'a>(&'a self, _: &'a str, body: &'a str) -> BoxFuture<'a, Result<String, QueueFailure>> {
        Box::pin(async { Ok(self.append(body)) })
    }

    fn expire<'a>(
        &'a self,
        _: &'a str,
        receipt: &'a str,
    ) -> BoxFuture<'a, Result<Expiry, QueueFailure>> {
        Box::pin(async {
            Ok(self
                .end_delivery(receipt, State::Waiting)
                .map_or(Expiry::Unchanged, |_| Expiry::Visible))
        })
    }
}

/// Runs as a task of its rehearsal, and ends with that.
struct Broker {
    address: SocketAddr,
    queue: Queue,
}

impl Server for Broker {
    fn address(&self) -> SocketAddr {
        self.address
    }
}

impl ManagedServer for Broker {
    fn display_name(&self) -> &'static str {
        "the Line server"
    }

    fn processes(&self) -> Vec<Pid> {
        Vec::new()
    }

    fn kill(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Err("the Line server cannot be killed".to_owned()) })
    }

    fn restart(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.kill().await.map(drop) })
    }
}

pub(crate) struct BrokerProvider;

impl Provider for BrokerProvider {
    fn is_shared(&self, _: &Provide) -> bool {
        false
    }

    /// The server has no timers, and answers each call at once.
    fn clock_scope(&self) -> Option<ClockScope> {
        Some(ClockScope::Proxy)
    }

    fn start_embedded<'a>(
        &'a self,
        _: &'a ServerContext<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn ManagedServer>, ProvideError>> {
        Box::pin(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let queue = Queue::default();
            let broker = Broker {
                address: listener.local_addr().unwrap(),
                queue: queue.clone(),
            };
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    tokio::spawn(queue.clone().serve(client));
                }
            });
            Ok(Arc::new(broker) as _)
        })
    }

    fn lease<'a>(
        &'a self,
        _: &'a ServerContext<'a>,
        request: LeaseRequest<'a>,
    ) -> BoxFuture<'a, Result<Box<dyn Lease>, ProvideError>> {
        // The external server of the other tests only stores IDs, so its queue stays empty.
        let broker = (request.server as &dyn Any).downcast_ref::<Broker>();
        let queue = broker.map_or_default(|broker| broker.queue.clone());
        Box::pin(async { Ok(Box::new(queue) as _) })
    }
}
