//! The harness's own AMQP client. It declares queues, publishes messages and counts the messages in
//! a queue.

use std::io;
use std::net::SocketAddr;

use bytes::BytesMut;
use futures::FutureExt;
use rehearsal_process::RegistryError;
use rehearsal_proxy::dependency::LaunchError;
use rehearsal_proxy::intercept::socket::BufferedSocket;
use tokio::net::TcpStream;

use super::errors::{NOT_FOUND, RESOURCE_LOCKED};
use super::field::Writer;
use super::frame::{self, AmqpCommand, CommandParser, PROTOCOL_HEADER};
use super::message::AmqpMessage;
use super::method::{self, Id, Method, id};

const CHANNEL: u16 = 1;

/// The credentials for a broker.
#[derive(Clone)]
pub(crate) struct AmqpCredentials {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl AmqpCredentials {
    /// Returns the credentials for a broker that the harness starts.
    pub(crate) fn generated(password: &str) -> Self {
        Self {
            user: "rehearsal".to_owned(),
            password: password.to_owned(),
        }
    }

    /// Returns the environment variables that make `RabbitMQ` create this user in the default
    /// virtual host.
    pub(crate) fn variables(&self) -> [(String, String); 3] {
        [
            ("RABBITMQ_DEFAULT_USER".to_owned(), self.user.clone()),
            ("RABBITMQ_DEFAULT_PASS".to_owned(), self.password.clone()),
            ("RABBITMQ_DEFAULT_VHOST".to_owned(), "/".to_owned()),
        ]
    }
}

/// A failure to start or use a broker.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    #[error(
        "cannot find `{0}`; run `{install}`, or set `provide: container` or `provide: external`",
        install = rehearsal_process::Package::RabbitMq.install_command()
    )]
    ProgramNotFound(&'static str),
    /// The server's directory could not be created.
    #[error(transparent)]
    Directory(#[from] RegistryError),
    #[error(transparent)]
    Launch(#[from] LaunchError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(
        "cannot log in to {0}: {1}; check that the broker is running and that the user name and \
         password are correct"
    )]
    Login(SocketAddr, String),
    /// The broker closed the channel or the connection with this reply code and text.
    #[error("{0} {1}")]
    Closed(u16, String),
    /// No queue accepted a published message.
    #[error(
        "queue `{0}` does not exist or is full; if no process has declared it yet, set \
         `declare: true` on the queue"
    )]
    NotAccepted(String),
    /// A request to the management API failed.
    #[error(
        "the management API at {0} {1}; the harness needs this API to create a virtual host for \
         each scenario. Enable the `rabbitmq_management` plugin and give the `administrator` \
         tag to the user in `url`. Set `management_port` if the port is not 15672 (15671 with \
         TLS)"
    )]
    Management(SocketAddr, String),
}

pub(super) struct AmqpClient {
    socket: BufferedSocket,
    commands: CommandParser,
    /// Whether the channel is open. The broker closes it after an error.
    is_channel_open: bool,
}

impl AmqpClient {
    pub(super) async fn log_in(
        stream: TcpStream,
        credentials: &AmqpCredentials,
        vhost: &str,
    ) -> Result<Self, BrokerError> {
        stream.set_nodelay(true)?;
        let mut client = Self {
            socket: BufferedSocket::new(stream),
            commands: CommandParser::default(),
            is_channel_open: false,
        };
        client.write(PROTOCOL_HEADER).await?;
        client.read(|id| id == id::START).await?;
        let plain = format!("\0{}\0{}", credentials.user, credentials.password);
        let login = |fields: Writer| {
            fields
                .table(&[])
                .name("PLAIN")
                .long_string(plain.as_bytes())
                .name("en_US")
        };
        let Method::Tune { frame_max, .. } = client.request(0, id::START_OK, login).await? else {
            return Err(io::Error::from(io::ErrorKind::InvalidData).into());
        };
        let tuned = frame::method(0, id::TUNE_OK, |fields| {
            fields.u16(CHANNEL).u32(frame_max).u16(0)
        });
        client.write(&[tuned, frame::open(vhost)].concat()).await?;
        client
            .read(|id| method::is_reply_to(id::CONNECTION_OPEN, id))
            .await?;
        Ok(client)
    }

    /// Returns `true` if the connection is open and the broker has sent no unexpected data.
    pub(super) fn is_usable(&self) -> bool {
        self.socket
            .stream
            .read(&mut BytesMut::new())
            .now_or_never()
            .is_none()
    }

    async fn write(&self, bytes: &[u8]) -> io::Result<()> {
        self.socket.stream.write(bytes).await
    }

    async fn read(&mut self, is_expected: impl Fn(Id) -> bool) -> Result<AmqpCommand, BrokerError> {
        loop {
            match self
                .commands
                .next(&mut self.socket.buffer)
                .map_err(io::Error::other)?
            {
                Some(AmqpCommand {
                    method: Method::Close { code, reason },
                    channel,
                    id,
                    ..
                }) => {
                    self.is_channel_open = false;
                    self.write(&frame::method(channel, (id.0, id.1 + 1), |fields| fields))
                        .await?;
                    return Err(BrokerError::Closed(code, reason));
                }
                Some(command) if is_expected(command.id) => return Ok(command),
                None if self.socket.fill().await? == 0 => {
                    return Err(io::Error::other("the broker closed the connection").into());
                }
                _ => {}
            }
        }
    }

    async fn request(
        &mut self,
        channel: u16,
        id: Id,
        fields: impl FnOnce(Writer) -> Writer,
    ) -> Result<Method, BrokerError> {
        self.write(&frame::method(channel, id, fields)).await?;
        Ok(self
            .read(|reply| method::is_reply_to(id, reply))
            .await?
            .method)
    }

    async fn channel(&mut self) -> Result<u16, BrokerError> {
        if !self.is_channel_open {
            self.request(CHANNEL, id::CHANNEL_OPEN, |fields| fields.u8(0))
                .await?;
            self.request(CHANNEL, id::CONFIRM_SELECT, |fields| fields.u8(0))
                .await?;
            self.is_channel_open = true;
        }
        Ok(CHANNEL)
    }

    pub(super) async fn declare(
        &mut self,
        queue: &str,
        arguments: &[(&str, &str)],
    ) -> Result<(), BrokerError> {
        let channel = self.channel().await?;
        let durable = |fields: Writer| fields.u16(0).name(queue).u8(0b10).table(arguments);
        self.request(channel, id::QUEUE_DECLARE, durable)
            .await
            .map(drop)
    }

    /// Returns the number of messages that are waiting for delivery in `queue`. Returns 0 if the
    /// queue does not exist or is exclusive to another connection.
    pub(super) async fn ready_count(&mut self, queue: &str) -> Result<usize, BrokerError> {
        let channel = self.channel().await?;
        let passive = |fields: Writer| fields.u16(0).name(queue).u8(0b1).table(&[]);
        match self.request(channel, id::QUEUE_DECLARE, passive).await {
            Ok(Method::Declared {
                ready: ready_count, ..
            }) => Ok(ready_count as usize),
            Ok(_) => Err(io::Error::from(io::ErrorKind::InvalidData).into()),
            Err(BrokerError::Closed(NOT_FOUND | RESOURCE_LOCKED, _)) => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Publishes a message to `queue` and waits for the broker to confirm it.
    pub(super) async fn publish(
        &mut self,
        queue: &str,
        message: &AmqpMessage,
    ) -> Result<(), BrokerError> {
        let channel = self.channel().await?;
        let mandatory = frame::method(channel, id::PUBLISH, |fields| {
            fields.u16(0).name("").name(queue).u8(1)
        });
        self.write(&[mandatory, frame::content(channel, message)].concat())
            .await?;
        let outcome = self.read(|id| [id::ACK, id::NACK, id::RETURN].contains(&id));
        match outcome.await?.id {
            id::ACK => Ok(()),
            _ => Err(BrokerError::NotAccepted(queue.to_owned())),
        }
    }
}
