//! Reading `dependencies`.

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName};

use super::container::read_provided;
use super::context::Context;
use super::node::Node;
use super::noun::Noun;
use super::placeholders::RESERVED;
use super::problem::Defect;
use super::source::Span;
use super::table::Table;
use super::value::{choice, named_things};
use super::{Dependency, Provide, keys, tls};
use crate::protocol;
use crate::protocol::Protocol;

/// The table of one dependency, from which its protocol reads its own keys.
pub struct Section<'s, 'n> {
    pub(crate) cx: &'s mut Context<'n>,
    pub(crate) table: &'s Table<'n>,
    /// The value of `provide`, if it is one.
    pub(crate) provide: Option<&'s str>,
}

pub(crate) fn read_dependencies<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<DependencyName, Dependency>> {
    let entries = named_things(cx, node, "`dependencies`", Noun::Dependency, RESERVED)?;
    let dependencies: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| Some((name.into(), read_dependency(cx, name, node)?)))
        .collect();
    dependencies.into_iter().collect()
}

fn read_dependency<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Dependency> {
    let table = Table::read(cx, node, keys::DEPENDENCY, format!("dependency `{name}`"))?;
    let protocol = table.need_text(cx, "protocol").and_then(|(written, span)| {
        let what = table.what("protocol");
        let known: Vec<_> = protocol::all().map(Protocol::key).collect();
        choice(cx, span, what, written, &known)?;
        cx.names.dependencies.get(name)?.protocol
    });
    let allow_external = table.flag(cx, "allow_external", false);
    let provide = table.need_text(cx, "provide").and_then(|(written, span)| {
        let what = table.what("provide");
        let written = choice(
            cx,
            span,
            what,
            written,
            &["embedded", "container", "stub", "process", "external"],
        )?;
        Some((written, span))
    });
    let protocol = protocol?;
    let written = provide.map(|(written, _)| written);
    let provide = provide.and_then(|provide| {
        read_provide(
            cx,
            &table,
            name,
            protocol,
            provide,
            allow_external.unwrap_or(true),
        )
    });
    let tls = provide
        .as_ref()
        .and_then(|provide| tls::read(cx, &table, protocol, provide));
    refuse_keys_of_others(cx, &table, protocol);
    let config = protocol.read(&mut Section {
        cx,
        table: &table,
        provide: written,
    });
    Some(Dependency {
        protocol,
        config: config?,
        provide: provide?,
        allow_external: allow_external?,
        tls: tls?,
    })
}

fn refuse_keys_of_others<'n>(cx: &mut Context<'n>, table: &Table<'n>, own: &'static dyn Protocol) {
    if !own.has_queues() {
        table.refuse(
            cx,
            &["queues"],
            "a dependency with `protocol: sqs`, `redis`, `amqp` or `postgres`",
        );
    }
    let own = own.grammar().keys;
    for &(key, owner) in protocol::all().flat_map(|other| other.grammar().keys) {
        if own.iter().all(|(own, _)| *own != key) {
            table.refuse(cx, &[key], owner);
        }
    }
}

fn read_provide<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    name: &str,
    protocol: &'static dyn Protocol,
    (provide, span): (&'static str, Span),
    allow_external: bool,
) -> Option<Provide> {
    if !protocol.grammar().provisions.contains(&provide) {
        cx.report(span, Defect::ProvideDoesNotFit { provide, protocol });
        return None;
    }
    if provide != "external" {
        table.refuse(cx, &["url"], "a dependency with `provide: external`");
    }
    if provide != "process" {
        table.refuse(cx, &["process"], "a dependency with `provide: process`");
    }
    if provide != "container" {
        let own = "a dependency with `provide: container`";
        table.refuse(cx, &["image", "port", "environment"], own);
    }
    match provide {
        "embedded" => Some(Provide::Embedded),
        "stub" => Some(Provide::Stub),
        "process" => read_process(cx, table),
        "container" => read_provided(cx, table, protocol),
        _ => {
            read_url(cx, table, name, protocol, allow_external).map(|url| Provide::External { url })
        }
    }
}

/// The process that is the service.
fn read_process<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Provide> {
    let (written, span) = table.need_text(cx, "process")?;
    cx.listening(span, written, &table.what("process"))?;
    Some(Provide::Process {
        process: RoleName::new(written),
    })
}

fn read_url<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    name: &str,
    protocol: &'static dyn Protocol,
    allow_external: bool,
) -> Option<String> {
    let (written, span) = table.need_text(cx, "url")?;
    let schemes = protocol.grammar().schemes;
    let url = reqwest::Url::parse(written)
        .ok()
        .filter(|url| schemes.contains(&url.scheme()));
    let host = url
        .as_ref()
        .and_then(|url| url.host_str())
        .filter(|host| !host.is_empty());
    let Some(host) = host else {
        cx.report(
            span,
            Defect::Url {
                what: table.what("url"),
                protocol,
            },
        );
        return None;
    };
    if !allow_external && !is_loopback(host) {
        let span = cx.source.narrow(span, host);
        let (dependency, host) = (name.to_owned(), host.to_owned());
        cx.report(span, Defect::NotLoopback { dependency, host });
        return None;
    }
    Some(written.to_owned())
}

/// Whether a URL's host is this machine, by its spelling alone.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost")
        || address
            .parse::<std::net::IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}
