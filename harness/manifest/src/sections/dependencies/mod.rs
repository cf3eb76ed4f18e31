//! Reading `dependencies`.

pub(crate) mod amqp;
pub(crate) mod http;
pub(crate) mod postgres;
pub(crate) mod redis;
pub(crate) mod sqs;
pub(crate) mod tls;

use std::collections::BTreeMap;
use std::sync::Arc;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName};

use self::amqp::{AmqpQueueKeys, EXTERNAL_BROKER, read_amqp};
use self::http::{RouteKeys, read_http};
use self::postgres::{TableQueueKeys, read_postgres};
use self::redis::{RedisQueueKeys, read_redis};
use self::sqs::{QueueKeys, read_sqs};
use self::tls::{TlsOptions, read_tls};
use super::container::read_plain_environment;
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::protocol::amqp::AMQP;
use crate::protocol::http::{HTTP, HttpConfig, Route};
use crate::protocol::postgres::POSTGRES;
use crate::protocol::redis::REDIS;
use crate::protocol::sqs::SQS;
use crate::protocol::{self, Config, Protocol};
use crate::reader::context::Context;
use crate::reader::placeholders::RESERVED;
use crate::reader::table::Table;
use crate::reader::value::{choice, named_things, number, text};
use crate::values::noun::Noun;
use crate::yaml::node::Node;
use crate::yaml::source::Span;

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

/// `provide: container` of a dependency.
pub(crate) fn read_provided<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    protocol: &'static dyn Protocol,
) -> Option<Provide> {
    let image = match table.get(DependencyKeys::IMAGE) {
        // There is none of ours for a service that we do not know.
        None if !protocol.grammar().has_image => {
            table.need(cx, DependencyKeys::IMAGE).map(|_| None)
        }
        None => Some(None),
        Some(node) => {
            text(cx, node, &table.what(DependencyKeys::IMAGE)).map(|image| Some(image.to_owned()))
        }
    };
    let usual = protocol.grammar().port;
    let port = match (table.get(DependencyKeys::PORT), usual) {
        (None, Some(usual)) => Some(usual),
        (None, None) => table.need(cx, DependencyKeys::PORT).and(None),
        (Some(node), _) => number(cx, node, table.what(DependencyKeys::PORT), (1, 65_535))
            .and_then(|port| u16::try_from(port).ok()),
    };
    let environment = match table.get(DependencyKeys::ENVIRONMENT) {
        None => Some(BTreeMap::new()),
        Some(node) => read_plain_environment(cx, node, &table.what(DependencyKeys::ENVIRONMENT)),
    };
    Some(Provide::Container {
        image: image?,
        port: port?,
        environment: environment?,
    })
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

keys! {
    DependencyKeys: "dependency", "What processes talk to";

    /// `postgres`, `sqs`, `http`, `redis` (Valkey too) or `amqp` (RabbitMQ).
    PROTOCOL("protocol") { shape: Protocol, default: Required, example: "postgres" }
    /// `embedded`: the harness starts it (postgres, sqs, redis, amqp). `container`: the harness
    /// starts it in a container. `stub`: the harness plays it (http). `process`: a process of the
    /// manifest is it (http). `external`: it is somebody else's, at `url`.
    PROVIDE("provide") {
        shape: Words(&["embedded", "container", "stub", "process", "external"]),
        default: Required,
        example: "embedded",
    }
    /// The process that is the service; it listens. Others reach it by taps, at
    /// `${<dependency>.url}`, through all its deaths; while it is down they are turned away.
    PROCESS("process") {
        shape: Text,
        default: Described("required for `process`"),
        example: "bank",
    }
    /// Where an external one answers. A password in it is masked in every report. With `https://`,
    /// `rediss://` or an `sslmode` from `require` up it is reached over TLS and verified
    /// (docs/tls.md).
    URL("url") {
        shape: Text,
        default: Described("required for `external`"),
        example: "http://127.0.0.1:9324",
    }
    /// The image of one in a container. For postgres and sqs the harness builds one if none is
    /// named.
    IMAGE("image") {
        shape: Text,
        default: Described("ours; required for http, redis and amqp"),
        example: "postgres:18",
    }
    /// The port that the container listens on.
    PORT("port") {
        shape: Integer,
        default: Described("`5432`, `9324`, `6379`, `5672`; required for http"),
        example: "4566",
    }
    /// The port of an external RabbitMQ's management API, on the host of `url`. With `amqps://` it
    /// speaks HTTPS.
    MANAGEMENT_PORT("management_port") {
        shape: Integer,
        default: Described("`15672`; `15671` with `amqps://`"),
        example: "443",
    }
    /// The container's environment. A database also gets `POSTGRES_PASSWORD`.
    ENVIRONMENT("environment") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: "{ SERVICES: sqs }",
    }
    /// Whether an external one may be elsewhere than on this machine. The harness kills processes
    /// and purges queues.
    ALLOW_EXTERNAL("allow_external") { shape: Flag, default: Literal("false"), example: "true" }
    /// Whether its taps offer TLS to the system, with a certificate authority of the run that
    /// processes are told to trust. Its URLs then begin with `https://` or `rediss://`; to that of
    /// a database add the `sslmode` you want.
    TLS("tls") { shape: Flag, default: Described("whether `url` asks for TLS"), example: "true" }
    /// A PEM file, relative to the manifest, with the authority of an external one's certificate,
    /// or with that certificate itself.
    CA("ca") {
        shape: Text,
        default: Described("the roots of this machine"),
        example: "certs/rds.pem",
    }
    /// sqs over `https://`: requests are signed anew for this region, with the AWS credentials in
    /// the harness's environment.
    REGION("region") {
        shape: Text,
        default: Described("that in a `url` of AWS; else nothing is signed anew"),
        example: "eu-central-1",
    }
    /// sqs: the queues that each rehearsal gets afresh, by name. See `queue`. redis: what serves as
    /// a queue, by name. See `queue of Redis`. amqp: the queues that are judged, by name. See
    /// `queue of RabbitMQ`. postgres: tables that serve as queues, by name. See `queue of
    /// PostgreSQL`.
    QUEUES("queues") {
        shape: Map(&AnyOf(&[
            Table(QueueKeys::ALL),
            Table(RedisQueueKeys::ALL),
            Table(AmqpQueueKeys::ALL),
            Table(TableQueueKeys::ALL),
            Null,
        ])),
        default: Described("required for sqs"),
        example: "{ orders: {} }",
    }
    /// http: what is answered, and which requests are writes: a list. A request to a stub that fits
    /// none is answered with 404 and makes the verdict an error; so does one to a service that the
    /// harness does not play, if it may have written (anything but GET, HEAD, OPTIONS) and was
    /// answered without an error. A process of the system without any route is not asked for them.
    /// See `route`.
    ROUTES("routes") {
        shape: List(&Table(RouteKeys::ALL)),
        default: Described("required for `stub`"),
    }
}

fn read_dependency<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Dependency> {
    let table = Table::read(
        cx,
        node,
        DependencyKeys::ALL,
        format!("dependency `{name}`"),
    )?;
    let protocol = table
        .need_text(cx, DependencyKeys::PROTOCOL)
        .and_then(|(written, span)| {
            let what = table.what(DependencyKeys::PROTOCOL);
            let known: Vec<_> = protocol::all().map(Protocol::key).collect();
            choice(cx, span, what, written, &known)?;
            cx.names.dependencies.get(name)?.protocol
        });
    let allow_external = table.flag(cx, DependencyKeys::ALLOW_EXTERNAL);
    let provide = table
        .need_text(cx, DependencyKeys::PROVIDE)
        .and_then(|(written, span)| {
            let what = table.what(DependencyKeys::PROVIDE);
            let written = choice(
                cx,
                span,
                what,
                written,
                &table.words(DependencyKeys::PROVIDE),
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
        .and_then(|provide| read_tls(cx, &table, protocol, provide));
    refuse_keys_of_others(cx, &table, protocol);
    let config = read_config(cx, &table, protocol, written);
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
            &[DependencyKeys::QUEUES],
            "a dependency with `protocol: sqs`, `redis`, `amqp` or `postgres`",
        );
    }
    if own != HTTP {
        table.refuse(
            cx,
            &[DependencyKeys::ROUTES],
            "a dependency with `protocol: http`",
        );
    }
    if own != AMQP {
        table.refuse(cx, &[DependencyKeys::MANAGEMENT_PORT], EXTERNAL_BROKER);
    }
}

/// Reads the keys whose meaning depends on the protocol.
fn read_config<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    protocol: &'static dyn Protocol,
    provide: Option<&str>,
) -> Option<Arc<dyn Config>> {
    Some(match protocol {
        _ if protocol == AMQP => Arc::new(read_amqp(cx, table, provide)?),
        _ if protocol == HTTP => Arc::new(read_http(cx, table, provide)?),
        _ if protocol == POSTGRES => Arc::new(read_postgres(cx, table)?),
        _ if protocol == REDIS => Arc::new(read_redis(cx, table)?),
        _ if protocol == SQS => Arc::new(read_sqs(cx, table)?),
        _ => protocol.fixed_config(),
    })
}

/// Reads a table of queues. `read_queue` gets a queue's name, its node and the names of all queues.
fn read_queues<'n, T>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    read_queue: impl Fn(&mut Context<'n>, &str, &'n Node, &[&str]) -> Option<T>,
) -> Option<IndexMap<String, T>> {
    let entries = named_things(cx, node, title, Noun::Queue, &[])?;
    let names: Vec<_> = entries.iter().map(|&(name, _)| name).collect();
    let queues: Vec<_> = entries
        .iter()
        .map(|&(name, node)| Some((name.to_owned(), read_queue(cx, name, node, &names)?)))
        .collect();
    queues.into_iter().collect()
}

/// Returns the dead-letter queue of `queue` if it is another queue of the same dependency.
fn check_dead_letter(
    cx: &mut Context<'_>,
    queue: &str,
    (target, span): (&str, Span),
    queues: &[&str],
) -> Option<String> {
    cx.one_of(span, Noun::Queue, target, queues)?;
    if target == queue {
        let queue = queue.to_owned();
        cx.report(span, Defect::OwnDeadLetter { queue });
        return None;
    }
    Some(target.to_owned())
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
        table.refuse(
            cx,
            &[DependencyKeys::URL],
            "a dependency with `provide: external`",
        );
    }
    if provide != "process" {
        table.refuse(
            cx,
            &[DependencyKeys::PROCESS],
            "a dependency with `provide: process`",
        );
    }
    if provide != "container" {
        let own = "a dependency with `provide: container`";
        table.refuse(
            cx,
            &[
                DependencyKeys::IMAGE,
                DependencyKeys::PORT,
                DependencyKeys::ENVIRONMENT,
            ],
            own,
        );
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
    let (written, span) = table.need_text(cx, DependencyKeys::PROCESS)?;
    cx.listening(span, written, &table.what(DependencyKeys::PROCESS))?;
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
    let (written, span) = table.need_text(cx, DependencyKeys::URL)?;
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
                what: table.what(DependencyKeys::URL),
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
