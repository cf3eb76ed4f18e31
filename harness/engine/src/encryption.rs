//! Manages TLS for a run: the certificate authority for the proxies, and the connections to
//! dependencies that require TLS.
//!
//! The harness's own clients do not use TLS. To reach a dependency that requires TLS, they connect
//! to a *relay*. In this module, a relay is a proxy on the loopback interface that records nothing.
//! The relay checks certificates, authenticates and signs requests, so that the clients do not have
//! to.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use rehearsal_core::ids::{Caller, DependencyName};
use rehearsal_manifest::Verification;
use rehearsal_manifest::{Dependency, Manifest, Provide};
use rehearsal_process::{Registry, Variables};
use rehearsal_proxy::dependency::ProvideError;
use rehearsal_proxy::dependency::Relays;
use rehearsal_proxy::dependency::external::resolve_address;
use rehearsal_proxy::intercept::{Passthrough, Proxy, ProxyContext};
use rehearsal_proxy::tls::{Authority, Remote, Tls};

use crate::protocols::runtime;

/// The port for mail submission over TLS (RFC 8314).
const IMPLICIT_TLS_PORT: u16 = 465;

#[derive(Default)]
pub(crate) struct Encryption {
    authority: OnceLock<Arc<Authority>>,
    /// The dependencies whose proxies accept TLS from the system under test.
    accepted: BTreeSet<DependencyName>,
    /// The dependencies in `accepted` whose URL placeholders get a TLS scheme, such as `https`.
    offered: BTreeSet<DependencyName>,
    /// The mail servers whose clients start with the handshake.
    implicit: BTreeSet<DependencyName>,
    /// The host names for which the proxies stand in.
    hosts: Vec<String>,
    /// Whether the HTTP proxies answer `CONNECT`.
    has_tunnels: bool,
    tls_dependencies: BTreeMap<DependencyName, TlsDependency>,
}

/// A dependency that requires TLS.
struct TlsDependency {
    remote: Arc<Remote>,
    relay: Proxy,
    /// The relay to the management API of the dependency.
    management: Option<Proxy>,
}

impl Encryption {
    /// Verifies the certificate of each TLS dependency and opens a relay to that dependency.
    pub(crate) async fn open(
        manifest: &Manifest,
        registry: &Registry,
    ) -> Result<Self, ProvideError> {
        let mut encryption = Self {
            has_tunnels: manifest.sets_proxy_variables(),
            ..Self::default()
        };
        for (name, dependency) in &manifest.dependencies {
            let addresses = &dependency.addresses;
            if dependency.tls.accepted {
                encryption.accepted.insert(name.clone());
                let hosts = addresses.iter().filter(|address| !address.is_socket());
                encryption
                    .hosts
                    .extend(hosts.map(|address| address.host.clone()));
            }
            if addresses
                .iter()
                .any(|address| address.port == Some(IMPLICIT_TLS_PORT))
            {
                encryption.implicit.insert(name.clone());
            }
            if dependency.tls.offered {
                encryption.offered.insert(name.clone());
            }
            if let Some(tls) = TlsDependency::open(name, dependency, registry).await? {
                encryption.tls_dependencies.insert(name.clone(), tls);
            }
        }
        Ok(encryption)
    }

    /// Creates the run's certificate authority if any proxy offers TLS.
    pub(crate) fn create_authority(
        &self,
        listen_ip: IpAddr,
        registry: &Registry,
    ) -> io::Result<()> {
        if !self.accepted.is_empty() || self.has_tunnels {
            let authority =
                Authority::new(listen_ip, &self.hosts, &registry.create_certificates()?)?;
            self.authority.get_or_init(|| Arc::new(authority));
        }
        Ok(())
    }

    /// Returns the TLS configuration for the proxies of a dependency.
    pub(crate) fn config_for(&self, name: &DependencyName) -> Tls {
        Tls {
            authority: self
                .authority
                .get()
                .cloned()
                .filter(|_| self.accepted.contains(name)),
            is_implicit: self.implicit.contains(name),
            tunnels: self.authority.get().cloned().filter(|_| self.has_tunnels),
            remote: self
                .tls_dependencies
                .get(name)
                .map(|dependency| Arc::clone(&dependency.remote)),
        }
    }

    /// Returns the address that the harness uses to reach an external dependency.
    pub(crate) fn address(
        &self,
        name: &DependencyName,
        url: &str,
    ) -> Result<SocketAddr, ProvideError> {
        match self.tls_dependencies.get(name) {
            Some(tls) => Ok(tls.relay.address()),
            None => resolve_address(name, url),
        }
    }

    /// Returns the addresses of all relays.
    pub(crate) fn relays(&self) -> Relays {
        let mut relays = Relays::default();
        for (name, tls) in &self.tls_dependencies {
            relays
                .servers
                .insert(tls.relay.address(), tls.remote.address);
            if let Some(management) = &tls.management {
                relays.management.insert(name.clone(), management.address());
            }
        }
        relays
    }

    /// Returns the configuration of a relay between the `prepare` commands and a server.
    pub(crate) fn prepare_relay(&self, name: &DependencyName, server: SocketAddr) -> ProxyContext {
        let upstream = self.relays().server_address(server);
        relay_context(name, upstream, self.config_for(name))
    }

    /// Adjusts the values of a dependency's placeholders if its proxies offer TLS. Changes URL
    /// schemes, such as `http` to `https`, and adds the placeholder `NAME.ca` with the path of the
    /// CA certificate.
    pub(crate) fn adjust_placeholders(
        &self,
        name: &DependencyName,
        mut values: Vec<(String, String)>,
    ) -> Vec<(String, String)> {
        let Some(authority) = self.config_for(name).authority else {
            return values;
        };
        for (placeholder, value) in &mut values {
            if placeholder.rsplit('.').next() == Some("url")
                && self.offered.contains(name)
                && let Some((scheme @ ("http" | "redis" | "amqp"), rest)) = value.split_once("://")
            {
                *value = format!("{scheme}s://{rest}");
            }
        }
        values.push((format!("{name}.ca"), authority.file().display().to_string()));
        values
    }

    /// Returns the list of authorities that includes the run's own.
    pub(crate) fn bundle(&self) -> Option<std::path::PathBuf> {
        self.authority.get().map(|authority| authority.bundle())
    }

    /// Returns the environment variables that make a process trust the proxies' certificates.
    pub(crate) fn variables(&self) -> Variables {
        let variables = self
            .authority
            .get()
            .into_iter()
            .flat_map(|authority| authority.variables());
        variables.map(|(name, file)| (name.into(), file)).collect()
    }
}

impl TlsDependency {
    async fn open(
        name: &DependencyName,
        dependency: &Dependency,
        registry: &Registry,
    ) -> Result<Option<Self>, ProvideError> {
        let (Provide::External { url }, Some(verification)) =
            (&dependency.provide, &dependency.tls.verification)
        else {
            return Ok(None);
        };
        let runtime = runtime(dependency.protocol);
        runtime
            .check_credentials(dependency, registry)
            .map_err(|variable| ProvideError::Credentials {
                dependency: name.clone(),
                variable,
            })?;
        let address = resolve_address(name, url)?;
        let (remote, context) = verify_remote(name, url, address, verification).await?;
        let relay = runtime.open_relay(context, dependency, registry).await;
        let relay = relay.map_err(ProvideError::TlsSetup)?;
        let mut management = None;
        if let Some(port) = runtime.tls_management_port(&*dependency.config) {
            let address = SocketAddr::new(address.ip(), port);
            management = Some(https_relay(name, url, address, verification).await?);
        }
        Ok(Some(Self {
            remote,
            relay,
            management,
        }))
    }
}

/// Opens a relay to the HTTPS service at `address`. The service runs on the same host as `url`, but
/// on a different port.
async fn https_relay(
    name: &DependencyName,
    url: &str,
    address: SocketAddr,
    verification: &Verification,
) -> Result<Proxy, ProvideError> {
    let (_, context) = verify_remote(name, url, address, verification).await?;
    let relay = rehearsal_proxy::http::open(context).await;
    relay.map_err(ProvideError::TlsSetup)
}

/// Verifies the certificate of a remote server with one TLS handshake. Returns the server, and a
/// `ProxyContext` for opening a relay to that server.
async fn verify_remote(
    name: &DependencyName,
    url: &str,
    address: SocketAddr,
    verification: &Verification,
) -> Result<(Arc<Remote>, ProxyContext), ProvideError> {
    let failed = |cause| ProvideError::Tls {
        dependency: name.clone(),
        address,
        cause,
    };
    let remote = Arc::new(Remote::new(url, address, verification).map_err(failed)?);
    remote.probe().await.map_err(failed)?;
    let tls = Tls {
        remote: Some(Arc::clone(&remote)),
        ..Tls::default()
    };
    Ok((remote, relay_context(name, address, tls)))
}

fn relay_context(name: &DependencyName, upstream: SocketAddr, tls: Tls) -> ProxyContext {
    ProxyContext {
        caller: Caller::Client,
        dependency: name.clone(),
        upstream,
        listen_ip: Ipv4Addr::LOCALHOST.into(),
        interceptor: Arc::new(Passthrough::default()),
        gate: Arc::default(),
        tls,
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use rehearsal_sqs::proxy::{QueueNames, Signer};
    use tokio::process::Command;

    use super::*;

    /// Sends a request to `proxy` as the user `uid`. The request comes from a process that is not a
    /// descendant of the test process.
    async fn status_line(proxy: SocketAddr, uid: u32) -> String {
        let script = format!(
            "(read; exec 3<>/dev/tcp/127.0.0.1/{}; \
             printf 'GET /?Action=A HTTP/1.1\\r\\nHost: h\\r\\n\\r\\n' >&3; head -c 8 <&3) <&0 &",
            proxy.port()
        );
        let mut command = Command::new("bash");
        command.args(["-c", &script]).uid(uid);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut parent = command.spawn().unwrap();
        let start = parent.stdin.take();
        parent.wait().await.unwrap();
        drop(start);
        String::from_utf8(parent.wait_with_output().await.unwrap().stdout).unwrap()
    }

    #[tokio::test]
    async fn signing_proxy_serves_only_current_user() {
        let credentials = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
            .map(|name| (name.into(), "signing-proxy-test".into()));
        let signer = Signer::new("eu-north-1", &credentials.into_iter().collect()).unwrap();
        let upstream = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let name = DependencyName::new("queue");
        let context = relay_context(&name, upstream.local_addr().unwrap(), Tls::default());
        let names = Arc::new(QueueNames::with_prefix("run"));
        let proxy = rehearsal_sqs::proxy::open_with_signer(context, names, Some(Arc::new(signer)));
        let proxy = proxy.await.unwrap();
        let user = nix::unistd::Uid::effective();
        assert_eq!(
            status_line(proxy.address(), user.as_raw()).await,
            "HTTP/1.1"
        );
        if user.is_root() {
            assert_eq!(status_line(proxy.address(), 65534).await, "");
        }
    }
}
