//! Servers that are already running at a known address: external servers, and processes of the
//! system under test.

use std::net::{SocketAddr, ToSocketAddrs};

use rehearsal_core::ids::DependencyName;
use rehearsal_core::redact::redactor;
use rehearsal_core::text::hex;
use rehearsal_core::url::decode;
use rehearsal_manifest::protocol;
use sha2::{Digest as _, Sha256};

use super::error::ProvideError;
use super::server::{Login, Server};

/// The login that the system gets on an external server, instead of the one in the manifest. It has
/// rights only to what the run creates.
#[derive(Clone)]
pub struct Account {
    pub user: String,
    pub password: String,
}

impl Account {
    /// Chooses a name and a password.
    pub fn generate(run: &str, dependency: &DependencyName) -> Self {
        // The suffix satisfies servers that require several kinds of characters.
        let password = format!("{}-Rh1", uuid::Uuid::new_v4().simple());
        redactor().add_password(&password);
        // MySQL allows only 32 characters, so the name has a hash and not the ID of the run.
        let hash = hex(&Sha256::digest(format!("{run}/{dependency}")));
        let user = format!("rehearse_{}", &hash[..16]);
        Self { user, password }
    }
}

/// The names by which a provider finds what one run has created on an external server.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct RunNames {
    /// The start of the tag of each lease, and of the name of each template.
    pub prefix: String,
    /// The name of the [`Account`].
    pub user: String,
}

pub struct ExternalServer {
    address: SocketAddr,
    login: Login,
    account: Option<Account>,
}

impl ExternalServer {
    pub fn new(address: SocketAddr) -> Self {
        let login = Login::default();
        Self {
            address,
            login,
            account: None,
        }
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
        Self {
            address,
            login,
            account: None,
        }
    }

    #[must_use]
    pub fn with_account(self, account: Account) -> Self {
        Self {
            account: Some(account),
            ..self
        }
    }
}

impl Server for ExternalServer {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn login(&self) -> Login {
        self.login.clone()
    }

    fn account(&self) -> Option<&Account> {
        self.account.as_ref()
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
