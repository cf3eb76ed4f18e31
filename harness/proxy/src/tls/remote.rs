//! A dependency that is reached over TLS.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use rehearsal_manifest::Verification;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, ClientConfig, ClientConnection, Error};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::verifier::Verifier;
use super::{Stream, provider};

/// How long the first handshake may take. A server without TLS may wait for more for ever.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// PostgreSQL's `SSLRequest`.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// See the module.
pub struct Remote {
    pub address: SocketAddr,
    /// Host and port as its URL has them.
    pub host: String,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
    /// PostgreSQL is asked in the clear first.
    is_postgres: bool,
}

impl Remote {
    pub fn new(url: &str, address: SocketAddr, verification: &Verification) -> io::Result<Self> {
        let url = reqwest::Url::parse(url).map_err(io::Error::other)?;
        let name = url.host_str().unwrap_or_default();
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier::new(verification)?))
            .with_no_client_auth();
        Ok(Self {
            address,
            host: url
                .port()
                .map_or_else(|| name.to_owned(), |port| format!("{name}:{port}")),
            name: ServerName::try_from(name.to_owned()).map_err(io::Error::other)?,
            config: Arc::new(config),
            is_postgres: url.scheme().starts_with("postgres"),
        })
    }

    /// Begins TLS on a new connection to it.
    pub(crate) async fn secure(&self, stream: &mut Stream) -> io::Result<()> {
        if self.is_postgres {
            stream.write(&SSL_REQUEST).await?;
            let mut answer = BytesMut::new();
            if stream.read(&mut answer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            if answer != "S" {
                return Err(io::Error::new(ErrorKind::InvalidData, "it declines TLS"));
            }
        }
        let client = ClientConnection::new(Arc::clone(&self.config), self.name.clone());
        stream
            .encrypt(client.map_err(io::Error::other)?.into())
            .await
    }

    /// Connects once, so that a wrong certificate is found before it looks like a failure of
    /// the system.
    pub async fn probe(&self) -> io::Result<()> {
        let connecting = async {
            let mut stream = Stream::from(TcpStream::connect(self.address).await?);
            self.secure(&mut stream).await.map(|()| stream)
        };
        let silent = |_| {
            let reason = format!("no handshake within {HANDSHAKE:?}");
            io::Error::new(ErrorKind::TimedOut, reason)
        };
        let mut stream = timeout(HANDSHAKE, connecting).await.map_err(silent)??;
        // In TLS 1.3 a server that misses a client certificate says so after the handshake.
        let _ = stream.shutdown().await;
        match timeout(HANDSHAKE, stream.read(&mut BytesMut::new())).await {
            Ok(Err(error)) if cause(&error) == Some(&WANTS_CERTIFICATE) => Err(error),
            _ => Ok(()),
        }
    }

    /// How to mend what [`Remote::probe`] found.
    pub(crate) fn mending(error: &io::Error) -> &'static str {
        match cause(error) {
            Some(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => "write a host in `url` that is among the certificate's alternative names",
            Some(Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) => "renew the server's certificate",
            Some(Error::InvalidCertificate(_)) => {
                "name the PEM file of its certificate authority in `ca`"
            }
            Some(error) if *error == WANTS_CERTIFICATE => {
                "taps have no client certificate: let the server accept a password"
            }
            _ => "make sure that the server is up and speaks TLS at this port, or mend `url`",
        }
    }
}

const WANTS_CERTIFICATE: Error = Error::AlertReceived(AlertDescription::CertificateRequired);

fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}
