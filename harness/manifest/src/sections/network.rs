//! Reads `network`: what happens to connections that go to no dependency.

use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::{Protocol, can_share_address};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{one_or_many, read_each, scalar};
use crate::yaml::node::Node;
use rehearsal_core::endpoint::Endpoint;

/// The addresses that belong to no dependency.
#[derive(Clone, Debug)]
pub struct Network {
    /// Connections to these reach the real server.
    pub allow: Vec<Endpoint>,
    /// Connections to these are refused, which is not an error.
    pub refuse: Vec<Endpoint>,
    /// Whether connections are redirected and refused at all.
    pub redirects: bool,
    /// Whether a connection to any other address is accepted, to learn its protocol. No key sets
    /// this, only `rehearse init`.
    pub is_observing: bool,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            allow: Vec::new(),
            refuse: Vec::new(),
            redirects: true,
            is_observing: false,
        }
    }
}

keys! {
    NetworkKeys: "network", "Other addresses";

    /// Addresses at which your processes reach the real server. The harness does not see those
    /// calls. Each is written like the `address` of a dependency.
    ALLOW("allow") { shape: List(&Scalar), default: Described("none"), example: r#"["search:9200"]"# }
    /// Addresses whose connections are refused without an error, such as that of a telemetry
    /// service.
    REFUSE("refuse") { shape: List(&Scalar), default: Described("none"), example: "[sentry.io]" }
    /// Set this to `false` to leave all connections alone. Your processes then need placeholders,
    /// and nothing keeps them from reaching a real server.
    REDIRECT("redirect") { shape: Flag, default: Literal("true"), example: "false" }
}

pub(crate) fn read_network<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Network> {
    let table = Table::read(cx, node, NetworkKeys::ALL, "`network`")?;
    let [allow, refuse] = [NetworkKeys::ALLOW, NetworkKeys::REFUSE].map(|key| {
        table.or_default(cx, key, |cx, node, path| {
            read_endpoints(cx, node, path, None)
        })
    });
    Some(Network {
        redirects: table.flag(cx, NetworkKeys::REDIRECT)?,
        allow: allow?,
        refuse: refuse?,
        is_observing: false,
    })
}

/// Reads one address or a list. No two keys of a manifest may have the same address, unless they are
/// dependencies that [can share it](can_share_address).
pub(crate) fn read_endpoints<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
    protocol: Option<&'static dyn Protocol>,
) -> Option<Vec<Endpoint>> {
    let default_port = protocol.and_then(|protocol| protocol.syntax().port);
    let protocol = protocol.map_or("", Protocol::key);
    read_each(one_or_many(node), |item| {
        let written = scalar(cx, item, key_path)?;
        let mut endpoint = Endpoint::parse(written);
        // Every port of this machine would include those of the other dependencies.
        if let Some(local) = endpoint.as_mut().filter(|endpoint| endpoint.is_local()) {
            local.port = local.port.or(default_port);
        }
        let Some(endpoint) =
            endpoint.filter(|endpoint| endpoint.port.is_some() || !endpoint.is_local())
        else {
            let written = written.to_owned();
            return cx.fail(item.span, ManifestErrorKind::Address { written });
        };
        let others = cx.protocols_at.entry(endpoint.clone()).or_default();
        let is_shared = !others.is_empty()
            && others
                .iter()
                .all(|other| can_share_address(other, protocol));
        others.push(protocol);
        if let Some(earlier) = cx.addresses.insert(endpoint.clone(), item.span)
            && !is_shared
        {
            let address = endpoint.to_string();
            cx.report_conflict(
                item.span,
                earlier,
                ManifestErrorKind::DuplicateAddress { address },
            );
            return None;
        }
        Some(endpoint)
    })
}
