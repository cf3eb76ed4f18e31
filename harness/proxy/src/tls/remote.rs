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

/// The handshake timeout for [`Remote::probe`]. A server that does not use TLS may never respond to
/// a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// PostgreSQL's `SSLRequest`.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// MySQL's `SSLRequest` without its padding: a header, capabilities, a size limit and a collation.
const MYSQL_SSL_REQUEST: [u8; 13] = [32, 0, 0, 1, 0, 0x8a, 0, 0, 0, 0, 0, 1, 45];

/// The address and TLS client configuration of a dependency.
pub struct Remote {
    pub address: SocketAddr,
    /// The host and port from the dependency's URL.
    pub host: String,
    name: ServerName<'static>,
    config: Arc<ClientConfig>,
    /// Whether the dependency is PostgreSQL, which needs a plaintext `SSLRequest` before the
    /// handshake.
    is_postgres: bool,
    /// Whether the dependency is MySQL, which starts TLS in the middle of its login.
    pub(crate) is_mysql: bool,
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
            is_mysql: ["mysql", "mariadb"].contains(&url.scheme()),
        })
    }

    /// Starts TLS on a new connection to the dependency.
    pub(crate) async fn start_tls(&self, stream: &mut Stream) -> io::Result<()> {
        if self.is_postgres {
            stream.write(&SSL_REQUEST).await?;
            let mut answer = BytesMut::new();
            if stream.read(&mut answer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            if answer != "S" {
                return Err(io::Error::new(
                    ErrorKind::InvalidData,
                    "the server does not support TLS",
                ));
            }
        }
        let client = ClientConnection::new(Arc::clone(&self.config), self.name.clone());
        stream
            .encrypt(client.map_err(io::Error::other)?.into())
            .await
    }

    /// Makes a test connection, so that a bad certificate is reported early. Otherwise the
    /// certificate error would look like a failure of the system under test.
    pub async fn probe(&self) -> io::Result<()> {
        let connecting = async {
            let mut stream = Stream::from(TcpStream::connect(self.address).await?);
            if self.is_mysql {
                // The content of the greeting does not matter here.
                stream.read(&mut BytesMut::new()).await?;
                stream
                    .write(&[&MYSQL_SSL_REQUEST[..], &[0; 23]].concat())
                    .await?;
            }
            self.start_tls(&mut stream).await.map(|()| stream)
        };
        let timed_out = |_| {
            let reason = format!("the handshake timed out after {HANDSHAKE_TIMEOUT:?}");
            io::Error::new(ErrorKind::TimedOut, reason)
        };
        let mut stream = timeout(HANDSHAKE_TIMEOUT, connecting)
            .await
            .map_err(timed_out)??;
        // In TLS 1.3, a server reports a missing client certificate only after the handshake.
        let _ = stream.shutdown().await;
        match timeout(HANDSHAKE_TIMEOUT, stream.read(&mut BytesMut::new())).await {
            Ok(Err(error)) if cause(&error) == Some(&CERTIFICATE_REQUIRED) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns advice on how to fix an error from [`Remote::probe`].
    pub(crate) fn hint(error: &io::Error) -> &'static str {
        match cause(error) {
            Some(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => "set the host in `url` to one of the certificate's subject alternative names",
            Some(Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) => "renew the server's certificate",
            Some(Error::InvalidCertificate(_)) => {
                "set `ca` to the PEM file of the server's certificate authority"
            }
            Some(error) if *error == CERTIFICATE_REQUIRED => {
                "the server requires a client certificate, which rehearse does not support; \
                 configure the server to accept a password"
            }
            _ => "check that the server is running and accepts TLS on this port, or fix `url`",
        }
    }
}

const CERTIFICATE_REQUIRED: Error = Error::AlertReceived(AlertDescription::CertificateRequired);

fn cause(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}
