//! Collects the names that a manifest declares, before any section is read.

use super::load::RootKeys;
use crate::keys::Keys;
use crate::protocol::{self, http};
use crate::reader::context::{DeclaredNames, DependencyNames, ProcessNames};
use crate::reader::tls::is_encrypted;
use crate::sections::dependencies::DependencyKeys;
use crate::sections::dependencies::http::RouteKeys;
use crate::sections::processes::ProcessKeys;
use crate::sections::stages::StageKeys;
use crate::sections::totals::{TerminalKeys, TotalKeys};
use crate::yaml::node::{Node, Value};

/// Collects the names that a manifest declares.
pub(super) fn declared_names(file: &Node) -> DeclaredNames<'_> {
    let dependencies = entries(child(file, RootKeys::ALL, RootKeys::DEPENDENCIES))
        .map(|(name, node)| (name, dependency_names(node)))
        .collect();
    let processes = entries(child(file, RootKeys::ALL, RootKeys::PROCESSES))
        .map(|(name, node)| {
            // A non-boolean value is reported elsewhere. Treat it as `true` here, so that the same
            // mistake does not cause further errors.
            let listens = child(node, ProcessKeys::ALL, ProcessKeys::LISTENS)
                .is_some_and(|listens| !matches!(listens.value, Value::Flag(false, _)));
            (name, ProcessNames { listens })
        })
        .collect();
    let stages = entries(child(file, RootKeys::ALL, RootKeys::STAGES))
        .map(|(name, node)| {
            (
                name,
                entries(child(node, StageKeys::ALL, StageKeys::CAPTURE))
                    .map(|(name, _)| name)
                    .collect(),
            )
        })
        .collect();
    let before_stages = entries(child(file, RootKeys::ALL, RootKeys::STAGES))
        .filter(|(_, node)| child(node, StageKeys::ALL, StageKeys::BEFORE).is_some())
        .map(|(name, _)| name)
        .collect();
    let totals = entries(child(file, RootKeys::ALL, RootKeys::TOTALS))
        .map(|(name, node)| {
            (
                name,
                child(node, TotalKeys::ALL, TotalKeys::OBSERVED).is_some(),
            )
        })
        .collect();
    let terminals = entries(child(file, RootKeys::ALL, RootKeys::TERMINAL))
        .map(|(name, node)| {
            let stage = match child(node, TerminalKeys::ALL, TerminalKeys::STAGE)
                .map(|stage| &stage.value)
            {
                Some(Value::Text(stage)) => Some(stage.as_str()),
                _ => None,
            };
            (name, stage)
        })
        .collect();
    let names_in = |key| {
        entries(child(file, RootKeys::ALL, key))
            .map(|(name, _)| name)
            .collect()
    };
    DeclaredNames {
        dependencies,
        processes,
        stages,
        settings: names_in(RootKeys::SETTINGS),
        operator: names_in(RootKeys::OPERATOR),
        observations: names_in(RootKeys::OBSERVATIONS),
        totals,
        before_stages,
        terminals,
        has_setup: false,
    }
}

/// Returns whether the manifest has build commands.
pub(super) fn has_build(file: &Node) -> bool {
    match child(file, RootKeys::ALL, RootKeys::BUILD).map(|build| &build.value) {
        Some(Value::List(commands)) => !commands.is_empty(),
        Some(_) => true,
        None => false,
    }
}

/// Collects the parts of one dependency that other sections can refer to, without validating it.
fn dependency_names(node: &Node) -> DependencyNames<'_> {
    let protocol = match child(node, DependencyKeys::ALL, DependencyKeys::PROTOCOL)
        .map(|protocol| &protocol.value)
    {
        Some(Value::Text(text)) => protocol::find(text),
        _ => None,
    };
    let value = |key| child(node, DependencyKeys::ALL, key).map(|node| &node.value);
    // The proxies accept TLS if the `tls` key says so. Without that key, they accept it if the
    // dependency has an `address`, or if its `url` requests TLS. `read_tls` has the same rule.
    let tls = match (value(DependencyKeys::TLS), value(DependencyKeys::URL)) {
        (Some(tls), _) => !matches!(tls, Value::Flag(false, _)),
        _ if value(DependencyKeys::ADDRESS).is_some() => true,
        (None, Some(Value::Text(url))) => is_encrypted(url),
        (None, _) => false,
    };
    let mut names = DependencyNames {
        protocol,
        tls,
        ..DependencyNames::default()
    };
    names.queues = entries(child(node, DependencyKeys::ALL, DependencyKeys::QUEUES))
        .map(|(name, _)| name)
        .collect();
    if protocol == Some(crate::protocol::smtp::SMTP) {
        names.writes.push(crate::protocol::smtp::MAIL);
    }
    if let Some(Value::List(routes)) =
        child(node, DependencyKeys::ALL, DependencyKeys::ROUTES).map(|routes| &routes.value)
    {
        for route in routes {
            let flag = |key| match child(route, RouteKeys::ALL, key).map(|node| &node.value) {
                Some(Value::Flag(flag, _)) => Some(*flag),
                _ => None,
            };
            let Some(Value::Text(on)) =
                child(route, RouteKeys::ALL, RouteKeys::ON).map(|on| &on.value)
            else {
                continue;
            };
            names.routes.push(on);
            // The `write` key decides whether a route is an external write. Without that key, every
            // route is one unless its method is read-only or it has `store: true`.
            let is_read_only = on.split_whitespace().next().is_some_and(http::is_read_only);
            if flag(RouteKeys::WRITE)
                .unwrap_or(!is_read_only && flag(RouteKeys::STORE) != Some(true))
            {
                names.writes.push(on);
            }
        }
    }
    names
}

/// Returns the value of the key `wanted` in a mapping. Like `Table::read`, this function also
/// accepts a likely misspelling of the key.
fn child<'n>(node: &'n Node, keys: &Keys, wanted: &str) -> Option<&'n Node> {
    let Value::Table(entries) = &node.value else {
        return None;
    };
    let find = |is_match: &dyn Fn(&str) -> bool| {
        entries.iter().find_map(|(key, value)| match &key.value {
            Value::Text(key) if is_match(key) => Some(value),
            _ => None,
        })
    };
    find(&|key| key == wanted).or_else(|| find(&|key| keys.suggest(key) == Some(wanted)))
}

/// Returns the entries of a mapping. Invalid nodes are skipped without an error, because they are
/// reported later, when each section is read.
fn entries(node: Option<&Node>) -> impl Iterator<Item = (&str, &Node)> {
    let entries = match node.map(|node| &node.value) {
        Some(Value::Table(entries)) => entries.as_slice(),
        _ => &[],
    };
    entries.iter().filter_map(|(key, value)| match &key.value {
        Value::Text(key) | Value::Number(key) | Value::Flag(_, key) => Some((key.as_str(), value)),
        _ => None,
    })
}
