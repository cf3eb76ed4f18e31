//! The certificate authority of one run. It signs one certificate for the proxies, and one for each
//! host that a client asks for with `CONNECT`. No private key is ever written to a file.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::BufMut as _;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::{ServerConfig, ServerConnection};
use time::{Duration, OffsetDateTime};

use super::{Stream, provider};

/// The file with only the authority's certificate.
const CA_FILE: &str = "ca.pem";
/// The file with the authority's certificate and the operating system's root certificates.
/// Variables such as `SSL_CERT_FILE` replace the default trust store, so their file must include
/// those root certificates too.
const BUNDLE_FILE: &str = "bundle.pem";

/// The same certificates for Java, which reads no PEM file.
const JAVA_FILE: &str = "bundle.jks";

/// The environment variables from which clients read trusted certificates.
const TRUST_VARIABLES: [(&str, &str); 6] = [
    ("SSL_CERT_FILE", BUNDLE_FILE),
    ("REQUESTS_CA_BUNDLE", BUNDLE_FILE),
    ("CURL_CA_BUNDLE", BUNDLE_FILE),
    ("AWS_CA_BUNDLE", BUNDLE_FILE),
    ("NODE_EXTRA_CA_CERTS", CA_FILE),
    ("PGSSLROOTCERT", CA_FILE),
];

/// A certificate authority and the server configuration for the proxies.
pub struct Authority {
    trusting_roles: Mutex<BTreeSet<String>>,
    issuer: Issuer<'static, KeyPair>,
    config: Arc<ServerConfig>,
    directory: PathBuf,
}

impl Authority {
    /// Creates an authority and writes its certificate to `directory`. The proxies' certificate is
    /// valid for localhost, `listen_ip` and `hosts`.
    pub fn new(listen_ip: IpAddr, hosts: &[String], directory: &Path) -> io::Result<Self> {
        let (root, issuer) = create_root().map_err(io::Error::other)?;
        let listen_ip = listen_ip.to_string();
        let mut names = ["localhost", "127.0.0.1", &listen_ip]
            .map(str::to_owned)
            .to_vec();
        names.extend_from_slice(hosts);
        names.sort();
        names.dedup();
        let config = server_config(&issuer, &listen_ip, names).map_err(io::Error::other)?;

        let roots = rustls_native_certs::load_native_certs().certs;
        let bundle: String = std::iter::once(&root).chain(&roots).map(pem).collect();
        fs::create_dir_all(directory)?;
        for (name, content) in [
            (CA_FILE, pem(&root).into_bytes()),
            (BUNDLE_FILE, bundle.into_bytes()),
            (
                JAVA_FILE,
                java_key_store(std::iter::once(&root).chain(&roots)),
            ),
        ] {
            fs::write(directory.join(name), content)?;
            fs::set_permissions(directory.join(name), Permissions::from_mode(0o644))?;
        }
        // Make the certificates readable by everyone, because the processes under test may run as
        // any user. This comes last, because the umask may have let others write to the files.
        fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        Ok(Self {
            trusting_roles: Mutex::default(),
            issuer,
            config,
            directory: directory.to_owned(),
        })
    }

    /// Returns the path of the authority's PEM certificate.
    pub fn file(&self) -> PathBuf {
        self.directory.join(CA_FILE)
    }

    /// Returns the path of the PEM file that also has the operating system's root certificates.
    pub fn bundle(&self) -> PathBuf {
        self.directory.join(BUNDLE_FILE)
    }

    /// Returns the environment variables that make common clients trust the authority.
    pub fn variables(&self) -> impl Iterator<Item = (&'static str, OsString)> {
        let in_directory = |(name, file)| (name, self.directory.join(file).into());
        let java = format!(
            "-Djavax.net.ssl.trustStore={}",
            self.directory.join(JAVA_FILE).display()
        );
        (TRUST_VARIABLES.into_iter().map(in_directory)).chain([("JAVA_TOOL_OPTIONS", java.into())])
    }

    /// Returns whether this handshake of `role` or an earlier one has succeeded.
    pub(crate) fn record_handshake(&self, role: &str, has_succeeded: bool) -> bool {
        let mut roles = self
            .trusting_roles
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        roles.extend(has_succeeded.then(|| role.to_owned()));
        roles.contains(role)
    }

    /// Accepts a client's TLS handshake.
    pub(crate) async fn accept(&self, client: &mut Stream) -> io::Result<()> {
        let server = ServerConnection::new(Arc::clone(&self.config)).map_err(io::Error::other)?;
        client.encrypt(server.into()).await
    }

    /// Accepts a client's TLS handshake with a new certificate for `host`.
    pub(crate) async fn accept_as(&self, host: &str, client: &mut Stream) -> io::Result<()> {
        let config = server_config(&self.issuer, host, vec![host.to_owned()]);
        let server = ServerConnection::new(config.map_err(io::Error::other)?);
        client
            .encrypt(server.map_err(io::Error::other)?.into())
            .await
    }
}

/// Returns the authority's certificate and its signing key.
fn create_root() -> Result<(CertificateDer<'static>, Issuer<'static, KeyPair>), rcgen::Error> {
    let mut root = certificate_params("rehearsal temporary CA", Vec::new())?;
    // The path length 0 rules out intermediate authorities.
    root.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    root.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let key = KeyPair::generate()?;
    let certificate = root.self_signed(&key)?;
    Ok((certificate.into(), Issuer::new(root, key)))
}

/// Returns the configuration of a server with a new certificate for `names`.
fn server_config(
    issuer: &Issuer<'_, KeyPair>,
    subject: &str,
    names: Vec<String>,
) -> Result<Arc<ServerConfig>, Box<dyn std::error::Error + Send + Sync>> {
    let mut leaf = certificate_params(subject, names)?;
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Python 3.13 and later verify certificates strictly by default, and then require this
    // extension.
    leaf.use_authority_key_identifier_extension = true;
    let key = KeyPair::generate()?;
    let certificate = leaf.signed_by(&key, issuer)?;
    let key = PrivatePkcs8KeyDer::from(key.serialize_der());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![certificate.into()], key.into())?;
    config.alpn_protocols = vec![b"http/1.1".to_vec(), b"postgresql".to_vec()];
    // Send no session tickets. If a client closed its socket before it had read a ticket, the
    // kernel would reset the connection.
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn certificate_params(
    subject: &str,
    names: Vec<String>,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, subject);
    let now = OffsetDateTime::now_utc();
    params.not_before = now - Duration::days(1);
    // Processes check this against skipped time, and a yearly task has a horizon of two years.
    // Some clients reject a certificate that lasts over 825 days.
    params.not_after = now + Duration::days(820);
    Ok(params)
}

/// Returns a JKS file of trusted certificates. Java checks its final digest only with a password.
fn java_key_store<'a>(certificates: impl Iterator<Item = &'a CertificateDer<'a>>) -> Vec<u8> {
    const MAGIC_AND_VERSION: [u8; 8] = [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2];
    const TRUSTED_ENTRY: u64 = 2;
    let mut entries = Vec::new();
    let mut count = 0;
    for certificate in certificates {
        count += 1;
        entries.put_uint(TRUSTED_ENTRY, 4);
        // The alias, the time of creation and the type.
        entries.put_slice(format!("\0\x04{count:04}\0\0\0\0\0\0\0\0\0\x05X.509").as_bytes());
        entries.put_uint(certificate.len() as u64, 4);
        entries.put_slice(certificate);
    }
    [
        &MAGIC_AND_VERSION[..],
        &u32::to_be_bytes(count),
        &entries,
        // The place of the SHA-1 digest.
        &[0; 20],
    ]
    .concat()
}

fn pem(certificate: &CertificateDer<'_>) -> String {
    let mut text = "-----BEGIN CERTIFICATE-----\n".to_owned();
    // 48 bytes make the 64 characters of a PEM line (RFC 7468).
    for line in certificate.chunks(48) {
        STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text + "-----END CERTIFICATE-----\n"
}
