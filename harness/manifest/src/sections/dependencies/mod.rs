//! Reads `dependencies`. Each protocol's own keys are read in a submodule.

pub(crate) mod amqp;
pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod redis;
pub(crate) mod s3;
pub(crate) mod sql;
pub(crate) mod sqs;
pub(crate) mod tls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName};

use self::amqp::{AmqpQueueKeys, EXTERNAL_BROKER, read_amqp};
use self::http::{RouteKeys, read_http};
use self::kafka::{KafkaQueueKeys, read_kafka};
use self::redis::{RedisQueueKeys, read_redis};
use self::s3::{BucketKeys, read_s3};
use self::sql::{TableQueueKeys, read_sql_config};
use self::sqs::{QueueKeys, read_sqs};
use self::tls::{TlsOptions, read_tls};
use super::container::read_plain_environment;
use super::network::read_endpoints;
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::presets::Library;
use crate::protocol::Capability;
use crate::protocol::amqp::AMQP;
use crate::protocol::http::{HTTP, HttpConfig, Route};
use crate::protocol::kafka::KAFKA;
use crate::protocol::postgres::POSTGRES;
use crate::protocol::redis::REDIS;
use crate::protocol::s3::S3;
use crate::protocol::sqs::SQS;
use crate::protocol::{self, Config, Protocol};
use crate::reader::context::Context;
use crate::reader::placeholders::RESERVED;
use crate::reader::table::Table;
use crate::reader::value::{child_path, choice, named_entries, number, read_each, text};
use crate::sections::explore::read_texts;
use crate::values::noun::Noun;
use crate::yaml::node::Node;
use crate::yaml::source::Span;
use rehearsal_core::endpoint::Endpoint;

/// A database, queue or service that processes connect to.
#[derive(Clone, Debug)]
pub struct Dependency {
    pub protocol: &'static dyn Protocol,
    /// The protocol-specific settings.
    pub config: Arc<dyn Config>,
    pub provide: Provide,
    /// Whether the dependency's `url` may point to a host other than `localhost` or a loopback
    /// address.
    pub allow_external: bool,
    /// The PostgreSQL extensions that the harness creates in the template database.
    pub extensions: Vec<String>,
    pub tls: TlsOptions,
    /// The addresses that the application has for this dependency.
    pub addresses: Vec<Endpoint>,
    pub preset: Option<UsedPreset>,
    /// How long the system takes to run an interrupted or failed job again.
    pub recovery: Option<Duration>,
    /// Whether the service may get a request again that its sender could not record.
    pub is_at_least_once: bool,
}

/// The preset that a dependency names with `uses`.
#[derive(Clone, Debug)]
pub struct UsedPreset {
    pub library: Library,
    /// The line of `uses` in the manifest.
    pub line: usize,
}

impl Dependency {
    /// Returns why the harness cannot restart the server, as the rest of a sentence about it.
    pub fn obstacle_to_restart(&self) -> Option<&'static str> {
        let reason = match self.provide {
            Provide::Stub => "is a stub, which has no server to restart",
            Provide::External { .. } => "is an external server, which the harness never stops",
            Provide::Process { .. } => "is a process of the system, not a server of the harness",
            _ if !self.protocol.supports(Capability::StopServer) => {
                "uses a protocol whose servers the harness cannot restart"
            }
            Provide::Container { image: Some(_), .. } if !self.protocol.images_keep_data() => {
                "runs in a custom image, which may lose data that the hosted service keeps"
            }
            Provide::Embedded | Provide::Container { .. } => return None,
        };
        Some(reason)
    }

    /// Returns the worker library that `uses` names.
    pub fn library(&self) -> Option<&Library> {
        self.preset.as_ref().map(|preset| &preset.library)
    }

    /// Returns the routes of an HTTP dependency. Other protocols have none.
    pub fn routes(&self) -> &[Route] {
        let service = self.config.get::<HttpConfig>();
        service.map_or(&[], |service| &service.routes)
    }
}

/// The way a dependency is provided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Provide {
    /// The harness starts the server.
    Embedded,
    /// The harness simulates the service.
    Stub,
    /// The harness starts the server in a container.
    Container {
        /// The image, or `None` if the harness builds one.
        image: Option<String>,
        /// The port inside the container.
        port: u16,
        environment: BTreeMap<String, String>,
    },
    /// The service is one of the processes in the manifest. That process must listen on a port.
    Process { process: RoleName },
    /// The server is already running.
    External { url: String },
}

/// Reads the keys of a dependency with `provide: container`.
pub(crate) fn read_container_keys<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    protocol: &'static dyn Protocol,
) -> Option<Provide> {
    let image = match table.get(DependencyKeys::IMAGE) {
        // The harness cannot build an image for this protocol, so `image` is required.
        None if !protocol.syntax().has_image => {
            table.require(cx, DependencyKeys::IMAGE).map(|_| None)
        }
        None => Some(None),
        Some(node) => text(cx, node, &table.key_path(DependencyKeys::IMAGE))
            .map(|image| Some(image.to_owned())),
    };
    let default_port = protocol.syntax().port;
    let port = match (table.get(DependencyKeys::PORT), default_port) {
        (None, Some(default_port)) => Some(default_port),
        (None, None) => table.require(cx, DependencyKeys::PORT).and(None),
        (Some(node), _) => number(cx, node, table.key_path(DependencyKeys::PORT), (1, 65_535))
            .and_then(|port| u16::try_from(port).ok()),
    };
    let environment = table.or_default(cx, DependencyKeys::ENVIRONMENT, read_plain_environment);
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
    let entries = named_entries(cx, node, "`dependencies`", Noun::Dependency, RESERVED)?;
    read_each(entries, |(name, node)| {
        Some((name.into(), read_dependency(cx, name, node)?))
    })
}

keys! {
    DependencyKeys: "dependency", "Dependencies";

    /// The protocol: `postgres`, `mysql` (also for MariaDB), `sqs`, `s3`, `http`, `redis` (also for
    /// Valkey), `amqp` (RabbitMQ), `kafka` or `smtp`.
    PROTOCOL("protocol") { shape: Protocol, default: Required, example: "postgres" }
    /// The source of the dependency. `embedded` starts a local server (all protocols except HTTP
    /// and SMTP). `container` starts one in a container. `stub` simulates an HTTP service or a mail
    /// server. `process` uses one of your processes as an HTTP service. `external` connects to an
    /// existing server at `url`.
    PROVIDE("provide") {
        shape: Words(&["embedded", "container", "stub", "process", "external"]),
        default: Required,
        example: "embedded",
    }
    /// With `provide: process`: the listening process that implements the service. Other processes
    /// reach the service at `${<dependency>.url}`, which stays the same across restarts.
    /// Connections are refused while the process is down.
    PROCESS("process") {
        shape: Text,
        default: Described("required for `process`"),
        example: "bank",
    }
    /// With `provide: external`: the server's URL. Any password in it is masked in reports.
    /// `https://`, `rediss://` and an `sslmode` of `require` or stricter enable TLS with
    /// certificate verification (docs/guides/tls.md).
    URL("url") {
        shape: Text,
        default: Described("required for `external`"),
        example: "http://127.0.0.1:9324",
    }
    /// With `provide: container`: the image to run.
    IMAGE("image") {
        shape: Text,
        default: Described("built by rehearse for PostgreSQL and SQS; otherwise required"),
        example: "postgres:18",
    }
    /// With `provide: container`: the port that the server listens on.
    PORT("port") {
        shape: Integer,
        default: Described("`5432` (PostgreSQL), `3306` (MySQL), `9324` (SQS), `6379` (Redis), `5672` (AMQP), `9092` (Kafka); required for HTTP"),
        example: "4566",
    }
    /// The address that your application has for this dependency, or a list of them. Connections to
    /// it go to the dependency, whatever login they use (docs/guides/applications.md). Write
    /// `HOST:PORT`, `HOST` for all of its ports, `PORT` for `localhost`, or the path of a Unix socket.
    ADDRESS("address") {
        shape: AnyOf(&[Scalar, List(&Scalar)]),
        default: Described("none, so processes need the placeholders"),
        example: "db:5432",
    }
    /// For an external PostgreSQL server: the extensions that the user in `url` creates before
    /// `prepare` runs. List those that only a superuser may create.
    EXTENSIONS("extensions") { shape: List(&Text), default: Described("none"), example: "[postgis]" }
    /// The management API port of an external RabbitMQ server. The API must be on the same host as
    /// `url`. It is accessed over HTTPS if `url` starts with `amqps://`.
    MANAGEMENT_PORT("management_port") {
        shape: Integer,
        default: Described("`15672`; `15671` with `amqps://`"),
        example: "443",
    }
    /// With `provide: container`: the container's environment variables. PostgreSQL also gets
    /// `POSTGRES_PASSWORD`, and MySQL gets `MYSQL_ROOT_PASSWORD`.
    ENVIRONMENT("environment") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: "{ SERVICES: sqs }",
    }
    /// Allows `url` to point to another machine. Use this with care, because rehearse injects
    /// faults and purges queues.
    ALLOW_EXTERNAL("allow_external") { shape: Flag, default: Literal("false"), example: "true" }
    /// Makes the proxies accept TLS connections from your processes. Each run creates a certificate
    /// authority and configures the processes to trust it. HTTP and Redis URLs then start with
    /// `https://` or `rediss://`. For PostgreSQL, add an `sslmode` to the URL yourself. SMTP uses
    /// STARTTLS, except at port 465. A dependency with an `address` accepts TLS unless this is
    /// `false`, but its placeholders change only if this is `true`.
    TLS("tls") { shape: Flag, default: Described("`true` if `url` uses TLS"), example: "true" }
    /// A PEM file with the external server's certificate or its certificate authority. The path is
    /// relative to the manifest.
    CA("ca") {
        shape: Text,
        default: Described("the system's root certificates"),
        example: "certs/rds.pem",
    }
    /// For SQS over `https://`: the AWS region. The proxy signs each request again for this region,
    /// using the AWS credentials in rehearse's environment.
    REGION("region") {
        shape: Text,
        default: Described("the region in an AWS `url`; otherwise requests are not signed again"),
        example: "eu-central-1",
    }
    /// The preset of the worker library that uses this dependency, or the path of your own preset.
    /// It declares the library's default queue, or the queues that you name under `queues`
    /// (docs/reference/presets.md).
    USES("uses") { shape: Text, default: Described("none"), example: "celery" }
    /// With the preset `bull`, `bullmq`, `celery` or `laravel` on Redis: the start of the library's keys.
    PREFIX("prefix") { shape: Text, default: Described("the library's default"), example: "shop" }
    /// How long your system takes to run an interrupted or failed job again. Set this if you have
    /// changed the library's timers. Up to two minutes, it increases the default `limits`. If it
    /// exceeds `limits.idle`, a job that stays in flight is `inconclusive` instead of stuck.
    RECOVERY("recovery") { shape: Duration, default: Described("the preset's value"), example: "5s" }
    /// For HTTP and SMTP: set this to `at-least-once` if the service cannot recognize a repeated
    /// request and you accept that. `rehearse explore` then allows one repeat of a request if a
    /// fault falls between that request and the caller's next durable write. Any other repeat is
    /// still a finding, and so is a repeat on a route with `idempotency`.
    DELIVERY("delivery") {
        shape: Words(&["exactly-once", "at-least-once"]),
        default: Literal("exactly-once"),
        example: "at-least-once",
    }
    /// The dependency's queues, by name. SQS queues are created for each rehearsal. See `SQS
    /// queue`, `Redis queue`, `RabbitMQ queue`, `Kafka queue` or `table queue`.
    QUEUES("queues") {
        shape: Map(&AnyOf(&[
            Table(QueueKeys::ALL),
            Table(RedisQueueKeys::ALL),
            Table(AmqpQueueKeys::ALL),
            Table(KafkaQueueKeys::ALL),
            Table(TableQueueKeys::ALL),
            Null,
        ])),
        default: Described("the preset's default queue; otherwise required for SQS"),
        example: "{ orders: {} }",
    }
    /// For S3: the buckets, by name. See `bucket`.
    BUCKETS("buckets") {
        shape: Map(&Table(BucketKeys::ALL)),
        default: Described("any bucket exists, and is empty"),
        example: "{ invoices: {} }",
    }
    /// For HTTP: the expected requests and their replies. If a request matches no route, a stub
    /// returns 404 and the verdict is `error`. A real service is treated more leniently: an
    /// unmatched request causes `error` only if it is a successful write. GET, HEAD and OPTIONS are
    /// not writes. With `provide: process` and no routes, requests are not checked. See `route`.
    ROUTES("routes") {
        shape: List(&Table(RouteKeys::ALL)),
        default: Described("required for an HTTP `stub`"),
    }
}

/// Reads one dependency. A reader that returns `None` has already reported its problem. Most
/// results are unwrapped only at the end, so that all problems are reported at once.
fn read_dependency<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Dependency> {
    let table = Table::read(
        cx,
        node,
        DependencyKeys::ALL,
        child_path("`dependencies`", name),
    )?;
    let protocol = table
        .require_text(cx, DependencyKeys::PROTOCOL)
        .and_then(|(written, span)| {
            let key_path = table.key_path(DependencyKeys::PROTOCOL);
            let known: Vec<_> = protocol::all().map(Protocol::key).collect();
            choice(cx, span, key_path, written, &known)?;
            cx.names.dependencies.get(name)?.protocol
        });
    let allow_external = table.flag(cx, DependencyKeys::ALLOW_EXTERNAL);
    let provide = table
        .require_text(cx, DependencyKeys::PROVIDE)
        .and_then(|(written, span)| {
            let key_path = table.key_path(DependencyKeys::PROVIDE);
            let written = choice(
                cx,
                span,
                key_path,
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
    reject_other_protocol_keys(cx, &table, protocol);
    let config = read_config(cx, &table, protocol, written);
    let uses = table.text(cx, DependencyKeys::USES);
    // `presets::expand` has removed this key wherever it applies.
    table.reject(
        cx,
        &[DependencyKeys::PREFIX],
        "a preset whose keys have a prefix",
    );
    // `presets::expand` has already loaded the preset, so `uses` is only validated here.
    let preset = cx.libraries.remove(name).map(|(library, span)| UsedPreset {
        library,
        line: cx.source.locate(span).line,
    });
    let recovery = match table.get(DependencyKeys::RECOVERY) {
        Some(_) => table.duration(cx, DependencyKeys::RECOVERY).map(Some),
        None => Some(preset.as_ref().and_then(|preset| preset.library.recovery())),
    };
    uses?;
    let addresses = table.or_default(cx, DependencyKeys::ADDRESS, |cx, node, path| {
        read_endpoints(cx, node, path, Some(protocol))
    });
    reject_keys_by_provision(cx, &table, protocol, written == Some("external"));
    let is_at_least_once = table.or_default(cx, DependencyKeys::DELIVERY, |cx, node, key_path| {
        let written = text(cx, node, key_path)?;
        let known = table.words(DependencyKeys::DELIVERY);
        choice(cx, node.span, key_path.to_owned(), written, &known)
            .map(|delivery| delivery == "at-least-once")
    });
    let extensions = read_texts(cx, &table, DependencyKeys::EXTENSIONS, |_, _, _| Some(()));
    Some(Dependency {
        extensions: extensions?,
        is_at_least_once: is_at_least_once?,
        preset,
        recovery: recovery?,
        protocol,
        config: config?,
        provide: provide?,
        allow_external: allow_external?,
        tls: tls?,
        addresses: addresses?,
    })
}

fn reject_keys_by_provision<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    protocol: &'static dyn Protocol,
    is_external: bool,
) {
    // The application would choose the database by its number, and that one may hold real data.
    if protocol == REDIS && is_external {
        let applies_to = "a Redis server that the harness starts";
        table.reject(cx, &[DependencyKeys::ADDRESS], applies_to);
    }
    if protocol != POSTGRES || !is_external {
        let applies_to = "an external PostgreSQL server";
        table.reject(cx, &[DependencyKeys::EXTENSIONS], applies_to);
    }
}

fn reject_other_protocol_keys<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    protocol: &'static dyn Protocol,
) {
    if !protocol.has_queues() {
        table.reject(
            cx,
            &[DependencyKeys::QUEUES, DependencyKeys::RECOVERY],
            "a dependency with `protocol: sqs`, `redis`, `amqp`, `kafka`, `postgres` or `mysql`",
        );
    }
    if protocol != HTTP {
        table.reject(
            cx,
            &[DependencyKeys::ROUTES],
            "a dependency with `protocol: http`",
        );
    }
    if !protocol.is_service() {
        let applies_to = "a dependency with `protocol: http` or `smtp`";
        table.reject(cx, &[DependencyKeys::DELIVERY], applies_to);
    }
    if protocol != S3 {
        table.reject(
            cx,
            &[DependencyKeys::BUCKETS],
            "a dependency with `protocol: s3`",
        );
    }
    if protocol != AMQP {
        table.reject(cx, &[DependencyKeys::MANAGEMENT_PORT], EXTERNAL_BROKER);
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
        _ if protocol == KAFKA => Arc::new(read_kafka(cx, table)?),
        _ if protocol == S3 => Arc::new(read_s3(cx, table)?),
        _ if protocol.is_database() => Arc::new(read_sql_config(cx, table)?),
        _ if protocol == REDIS => Arc::new(read_redis(cx, table)?),
        _ if protocol == SQS => Arc::new(read_sqs(cx, table)?),
        _ => protocol.fixed_config(),
    })
}

/// Reads the optional `queues` key by calling `read_queue` for each entry. The callback receives
/// the queue's name, key path and node, followed by the names of all queues.
fn read_queues<'n, T>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    read_queue: impl Fn(&mut Context<'n>, &str, &str, &'n Node, &[&str]) -> Option<T>,
) -> Option<IndexMap<String, T>> {
    let Some(node) = table.get(DependencyKeys::QUEUES) else {
        return Some(IndexMap::new());
    };
    let title = &table.key_path(DependencyKeys::QUEUES);
    let entries = named_entries(cx, node, title, Noun::Queue, &[])?;
    let names: Vec<_> = entries.iter().map(|&(name, _)| name).collect();
    read_each(&entries, |&(name, node)| {
        Some((
            name.to_owned(),
            read_queue(cx, name, &child_path(title, name), node, &names)?,
        ))
    })
}

/// Checks that `target` is a valid dead-letter queue for `queue`: a different queue of the same
/// dependency.
fn check_dead_letter(
    cx: &mut Context<'_>,
    queue: &str,
    (target, span): (&str, Span),
    queues: &[&str],
) -> Option<String> {
    cx.check_name(span, Noun::Queue, target, queues)?;
    if target == queue {
        let queue = queue.to_owned();
        return cx.fail(span, ManifestErrorKind::SelfDeadLetter { queue });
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
    if !protocol.syntax().provide_values.contains(&provide) {
        let kind = ManifestErrorKind::UnsupportedProvide { provide, protocol };
        return cx.fail(span, kind);
    }
    if provide != "external" {
        table.reject(
            cx,
            &[DependencyKeys::URL],
            "a dependency with `provide: external`",
        );
    }
    if provide != "process" {
        table.reject(
            cx,
            &[DependencyKeys::PROCESS],
            "a dependency with `provide: process`",
        );
    }
    if provide != "container" {
        let applies_to = "a dependency with `provide: container`";
        table.reject(
            cx,
            &[
                DependencyKeys::IMAGE,
                DependencyKeys::PORT,
                DependencyKeys::ENVIRONMENT,
            ],
            applies_to,
        );
    }
    match provide {
        "embedded" => Some(Provide::Embedded),
        "stub" => Some(Provide::Stub),
        "process" => read_process(cx, table),
        "container" => read_container_keys(cx, table, protocol),
        _ => {
            read_url(cx, table, name, protocol, allow_external).map(|url| Provide::External { url })
        }
    }
}

/// Reads the keys of a dependency with `provide: process`.
fn read_process<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Provide> {
    let (written, span) = table.require_text(cx, DependencyKeys::PROCESS)?;
    cx.check_listens(span, written, &table.key_path(DependencyKeys::PROCESS))?;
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
    let (written, span) = table.require_text(cx, DependencyKeys::URL)?;
    let schemes = protocol.syntax().schemes;
    let url = url::Url::parse(written)
        .ok()
        .filter(|url| schemes.contains(&url.scheme()));
    let host = url
        .as_ref()
        .and_then(|url| url.host_str())
        .filter(|host| !host.is_empty());
    let Some(host) = host else {
        let kind = ManifestErrorKind::Url {
            key_path: table.key_path(DependencyKeys::URL),
            protocol,
        };
        return cx.fail(span, kind);
    };
    if !allow_external && !is_loopback(host) {
        let span = cx.source.narrow(span, host);
        let dependency = name.to_owned();
        let host = host.to_owned();
        return cx.fail(span, ManifestErrorKind::NotLoopback { dependency, host });
    }
    Some(written.to_owned())
}

/// Returns whether `host` is `localhost` or a loopback address, without resolving it.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost")
        || address
            .parse::<std::net::IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}
