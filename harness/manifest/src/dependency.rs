//! What processes talk to, as the manifest describes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_core::ids::RoleName;

use super::TlsOptions;
use crate::protocol::http::{HttpConfig, Route};
use crate::protocol::{Config, Protocol};

/// What processes talk to.
#[derive(Clone, Debug)]
pub struct Dependency {
    pub protocol: &'static dyn Protocol,
    /// What its protocol read from its own keys.
    pub config: Arc<dyn Config>,
    /// Where it comes from.
    pub provide: Provide,
    /// Whether an address beyond loopback is accepted.
    pub allow_external: bool,
    /// What is encrypted on the way to it.
    pub tls: TlsOptions,
}

impl Dependency {
    /// The routes of a service that the harness plays.
    pub fn routes(&self) -> &[Route] {
        let service = self.config.get::<HttpConfig>();
        service.map_or(&[], |service| &service.routes)
    }
}

/// Where a dependency comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Provide {
    /// Started by the harness.
    Embedded,
    /// Played by the harness.
    Stub,
    /// Started by the harness in a container.
    Container {
        /// The image; if none, one that the harness builds.
        image: Option<String>,
        /// The port that it listens on.
        port: u16,
        environment: BTreeMap<String, String>,
    },
    /// A process of the system, which listens.
    Process { process: RoleName },
    /// Somebody else's, at this URL.
    External {
        /// Where it answers.
        url: String,
    },
}
