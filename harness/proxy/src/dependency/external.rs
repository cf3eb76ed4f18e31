//! Servers that are already running at a known address: external servers, and processes of the
//! system under test.

use std::net::{SocketAddr, ToSocketAddrs};

use rehearsal_core::ids::DependencyName;
use rehearsal_core::url::decode;
use rehearsal_manifest::protocol;

use super::error::ProvideError;
use super::server::{Login, Server};

pub struct ExternalServer {
    address: SocketAddr,
    login: Login,
}

impl ExternalServer {
    pub fn new(address: SocketAddr) -> Self {
        let login = Login::default();
        Self { address, login }
    }

    /// Describes the server at `address`, taking the credentials from `url`.
    pub fn from_url(address: SocketAddr, url: &str) -> Self {
        let is_present = |part: &&str| !part.is_empty();
        let login = reqwest::Url::parse(url).map(|url| Login {
            user: Some(url.username()).filter(is_present).map(decode),
            password: url.password().filter(is_present).map(decode),
            path: Some(url.path().trim_start_matches('/'))
                .filter(is_present)
                .map(str::to_owned),
        });
        let login = login.unwrap_or_default();
        Self { address, login }
    }
}

impl Server for ExternalServer {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn login(&self) -> Login {
        self.login.clone()
    }
}

pub fn resolve_address(dependency: &DependencyName, url: &str) -> Result<SocketAddr, ProvideError> {
    let to_error = |reason: String| {
        let mut masked_url = url.to_owned();
        if let Ok(mut parsed) = reqwest::Url::parse(url) {
            let _ = parsed.set_password(None);
            masked_url = parsed.to_string();
        }
        ProvideError::Address {
            dependency: dependency.clone(),
            url: masked_url,
            reason,
        }
    };
    let parsed = reqwest::Url::parse(url).map_err(|error| to_error(error.to_string()))?;
    let host = parsed.host_str().unwrap_or_default();
    let default = protocol::all()
        .flat_map(|protocol| protocol.syntax().default_ports)
        .find(|(scheme, _)| *scheme == parsed.scheme())
        .map_or(80, |(_, port)| *port);
    let port = parsed.port_or_known_default().unwrap_or(default);
    (host, port)
        .to_socket_addrs()
        .map_err(|error| to_error(error.to_string()))?
        .find(SocketAddr::is_ipv4)
        .ok_or_else(|| to_error("the host has no IPv4 address".to_owned()))
}
