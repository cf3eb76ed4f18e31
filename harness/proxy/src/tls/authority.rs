//! The certificate authority of one run. It signs one certificate, that of the taps, and its
//! key is then dropped. No private key is ever written to a file.

use std::fs::{self, Permissions};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::{ServerConfig, ServerConnection};
use time::{Duration, OffsetDateTime};

use super::{Stream, provider};

/// The authority alone.
const ALONE: &str = "ca.pem";
/// The authority and the roots of this machine, for variables that replace those.
const BUNDLE: &str = "bundle.pem";

/// Where clients look for whom to trust.
const VARIABLES: [(&str, &str); 6] = [
    ("SSL_CERT_FILE", BUNDLE),
    ("REQUESTS_CA_BUNDLE", BUNDLE),
    ("CURL_CA_BUNDLE", BUNDLE),
    ("AWS_CA_BUNDLE", BUNDLE),
    ("NODE_EXTRA_CA_CERTS", ALONE),
    ("PGSSLROOTCERT", ALONE),
];

/// See the module.
pub struct Authority {
    config: Arc<ServerConfig>,
    directory: PathBuf,
}

impl Authority {
    /// Makes an authority for taps on loopback and at `near_side`, and writes its certificate
    /// into `directory`.
    pub fn new(near_side: IpAddr, directory: &Path) -> io::Result<Self> {
        let (root, leaf, key) = issue(near_side).map_err(io::Error::other)?;
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_no_client_auth()
            .with_single_cert(vec![leaf], key.into())
            .map_err(io::Error::other)?;
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"postgresql".to_vec()];
        // A client that closes with a ticket unread resets its connection.
        config.send_tls13_tickets = 0;

        let roots = rustls_native_certs::load_native_certs().certs;
        let bundle: String = std::iter::once(&root).chain(&roots).map(pem).collect();
        fs::create_dir_all(directory)?;
        // A process may run as any user.
        fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        for (name, text) in [(ALONE, pem(&root)), (BUNDLE, bundle)] {
            fs::write(directory.join(name), text)?;
            fs::set_permissions(directory.join(name), Permissions::from_mode(0o644))?;
        }
        Ok(Self {
            config: Arc::new(config),
            directory: directory.to_owned(),
        })
    }

    /// Its certificate, as PEM.
    pub fn file(&self) -> PathBuf {
        self.directory.join(ALONE)
    }

    /// The variables that make common clients trust it.
    pub fn variables(&self) -> impl Iterator<Item = (&'static str, PathBuf)> {
        let in_directory = |(name, file)| (name, self.directory.join(file));
        VARIABLES.into_iter().map(in_directory)
    }

    /// Answers a client's handshake.
    pub(crate) async fn accept(&self, client: &mut Stream) -> io::Result<()> {
        let server = ServerConnection::new(Arc::clone(&self.config)).map_err(io::Error::other)?;
        client.encrypt(server.into()).await
    }
}

/// The authority's certificate, that of the taps, and the key of the taps.
fn issue(
    near_side: IpAddr,
) -> Result<(CertificateDer<'static>, CertificateDer<'static>, KeyPair), rcgen::Error> {
    let mut root = named("rehearsal: authority of one run", Vec::new())?;
    root.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    root.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let root_key = KeyPair::generate()?;
    let root_certificate = root.self_signed(&root_key)?;

    let near_side = near_side.to_string();
    let mut names = ["localhost", "127.0.0.1", &near_side]
        .map(str::to_owned)
        .to_vec();
    names.dedup();
    let mut leaf = named(&near_side, names)?;
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Strict verification, the default since Python 3.13, requires it.
    leaf.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    let certificate = leaf.signed_by(&key, &Issuer::new(root, root_key))?;
    Ok((root_certificate.into(), certificate.into(), key))
}

fn named(subject: &str, names: Vec<String>) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, subject);
    let now = OffsetDateTime::now_utc();
    params.not_before = now - Duration::days(1);
    params.not_after = now + Duration::days(30);
    Ok(params)
}

fn pem(certificate: &CertificateDer<'_>) -> String {
    let mut text = "-----BEGIN CERTIFICATE-----\n".to_owned();
    for line in certificate.chunks(48) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text + "-----END CERTIFICATE-----\n"
}
