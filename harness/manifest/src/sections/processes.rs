//! Reads `processes`: how to start and restart each process, and how to tell when it is ready.

use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName};

use super::command::{Command, CommandKeys, read_command_in};
use super::container::{Container, ContainerKeys, read_container, read_size};
use super::pattern::{CallKeys, Pattern, read_calls};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::{QueueOperation, ReceiveMode, queue_operation};
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{
    child_path, choice, named_entries, number, read_each, text, wrong_type,
};
use crate::values::noun::Noun;
use crate::values::route::RouteError;
use crate::yaml::node::{Node, Value};
use rehearsal_core::endpoint::Endpoint;

/// One process of the system.
#[derive(Clone, Debug)]
pub struct Process {
    /// The command that starts the process. Its placeholders are substituted again on every
    /// restart, because the restarted process gets new proxy addresses.
    pub command: Command,
    /// The default number of instances.
    pub instances: u32,
    /// Whether the manifest says `instances: 1`, so that no test may start a second instance.
    pub is_singleton: bool,
    /// Whether the process listens on `${port}`. Clients connect to it through a proxy.
    pub listens: bool,
    /// The port that the process asks for, if it does not use `${port}`.
    pub fixed_port: Option<u16>,
    pub ready: Ready,
    pub restart: Restart,
    /// The pause before each run of the command, if it runs on a schedule.
    pub every: Option<Duration>,
    /// The queues that the process consumes, as pairs of dependency name and queue name.
    pub consumes: Vec<(DependencyName, String)>,
    /// How long the process may take to become ready.
    pub ready_within: Duration,
    /// The grace period between SIGTERM and SIGKILL.
    pub stop_within: Duration,
    /// The memory limit in bytes. A container that exceeds the limit is killed. A process that runs
    /// directly on the host is not killed, but its allocations fail.
    pub memory: Option<u64>,
    pub container: Container,
}

impl Process {
    /// Returns whether the manifest declares the process's port, or tells the process one.
    pub fn has_port(&self) -> bool {
        let mut placeholders = self.command.placeholders();
        let is_told = placeholders.any(|placeholder| ["port", "listen"].contains(&placeholder));
        self.fixed_port.is_some() || is_told
    }
}

/// The condition under which a process counts as ready.
#[derive(Clone, Debug)]
pub enum Ready {
    /// A GET request for this path returns 2xx.
    Http(String),
    /// The process has made a call to `dependency` that matches `pattern`.
    Call {
        dependency: DependencyName,
        pattern: Pattern,
    },
    /// A line of the process's output contains this text.
    Output(String),
    /// The process accepts connections on its port.
    Listening,
    /// The process is ready as soon as it starts.
    Started,
}

impl Ready {
    /// Returns whether this condition waits for the process's first receive from
    /// `expected_dependency`.
    pub fn is_first_receive(&self, expected_dependency: &DependencyName) -> bool {
        let Self::Call {
            dependency,
            pattern: Pattern::Action { action, .. },
        } = self
        else {
            return false;
        };
        dependency == expected_dependency
            && queue_operation(action) == Some(QueueOperation::Receive)
    }
}

/// The restart policy of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Starts a new incarnation after this delay.
    After(Duration),
    Never,
}

/// The maximum number of instances of one process. A larger value is probably a typo.
pub const MAX_INSTANCES: u32 = 100;

pub(crate) fn read_processes<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<RoleName, Process>> {
    let entries = named_entries(cx, node, "`processes`", Noun::Process, &["client"])?;
    if entries.is_empty() {
        return cx.fail_empty(node.anchor(), "`processes`");
    }
    read_each(entries, |(name, node)| {
        Some((name.into(), read_process(cx, name, node)?))
    })
}

keys! {
    ProcessKeys: "process", "Processes";

    /// The command that starts the process. See `command`.
    COMMAND(CommandKeys::COMMAND) {
        shape: AnyOf(&[Text, List(&Scalar)]),
        default: Required,
        example: "[bin/shop, worker]",
    }
    /// The process's environment variables. See `command`.
    ENVIRONMENT(CommandKeys::ENVIRONMENT) {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ DATABASE_URL: "${database.url}" }"#,
    }
    /// The number of instances to start, from 0 to 100. A scenario can override it. `explore` starts a
    /// second instance for some faults, unless you write `instances: 1`.
    INSTANCES("instances") { shape: Integer, default: Literal("1"), example: "2" }
    /// The port on which the process serves HTTP. It gets a private port in its place, and other
    /// processes reach it at `NAME:PORT` or `localhost:PORT`. Write `true` to pass `${port}` to the
    /// process instead.
    LISTENS("listens") { shape: AnyOf(&[Flag, Integer]), default: Literal("false"), example: "8000" }
    /// The condition under which the process is ready: `started` (immediately), `listening` (its
    /// port accepts connections) or a mapping. See `ready`.
    READY("ready") {
        shape: AnyOf(&[Word("started"), Word("listening"), Table(ReadyKeys::ALL)]),
        default: Described(
            "the first `ReceiveMessage` on a queue in `consumes`; otherwise `listening` if \
             `listens` is set; otherwise `started`"
        ),
        example: "{ http: /healthz }",
    }
    /// The restart policy after the process exits: `always` (immediately), `never` or a delay. See
    /// `restart`.
    RESTART("restart") {
        shape: AnyOf(&[Word("always"), Word("never"), Table(RestartKeys::ALL)]),
        default: Literal("always"),
        example: "{ after: 500ms }",
    }
    /// Runs the command on a schedule, as cron does, with this pause before each run. The command
    /// may exit with any code. A container's image needs `sh` and `sleep`.
    EVERY("every") { shape: Duration, default: Described("the command keeps running"), example: "5m" }
    /// The queue that the process receives from, as `dependency/queue`, or a list of queues. The
    /// name of a dependency stands for all of its queues, except for dead-letter queues. If the
    /// process only ever polls a different queue, the verdict is `error`.
    CONSUMES("consumes") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("inferred from the process's calls, with a warning"),
        example: "[queue/urgent, queue/orders]",
    }
    /// The timeout for becoming ready. The timeout is extended while the process is busy. A process
    /// is busy if it writes output, or if it is running or runnable at least 10% of the time. The
    /// extended timeout is at most four times this value. In a scenario, it is also at most 90% of
    /// `limits.step`.
    READY_WITHIN("ready_within") { shape: Duration, default: Literal("15s"), example: "30s" }
    /// The time to wait after SIGTERM before the process is killed.
    STOP_WITHIN("stop_within") { shape: Duration, default: Literal("10s"), example: "3s" }
    /// The memory limit, in `KiB`, `MiB` or `GiB`. On the host, the limit applies to each process
    /// and child separately (`RLIMIT_DATA`), and allocations beyond it fail. In a container, the
    /// limit applies to all processes together, and exceeding it kills the container.
    MEMORY("memory") { shape: Scalar, default: Described("no limit"), example: "256MiB" }
    /// Settings that apply when the process runs in a container. See `container`.
    CONTAINER("container") {
        shape: Table(ContainerKeys::ALL),
        default: Described("none"),
        example: "{ cpus: 0.5 }",
    }
}

fn read_process<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Process> {
    let table = Table::read(cx, node, ProcessKeys::ALL, child_path("`processes`", name))?;
    let placeholders = Placeholders::for_process(&cx.names, name);
    let image = table
        .get(ProcessKeys::CONTAINER)
        .and_then(|container| container.child("image"));
    let command = read_command_in(cx, &table, &placeholders, image);
    let instances = table.number(cx, ProcessKeys::INSTANCES, (0, MAX_INSTANCES.into()));
    let (listens, port) = read_listens(cx, &table).unzip();
    let restart = match table.get(ProcessKeys::RESTART) {
        None => Some(Restart::After(Duration::ZERO)),
        Some(node) => read_restart(cx, node, table.key_path(ProcessKeys::RESTART)),
    };
    let consumes = table.or_default(cx, ProcessKeys::CONSUMES, read_consumed);
    let every = table.optional(cx, ProcessKeys::EVERY, |cx, _| {
        table.duration(cx, ProcessKeys::EVERY).map(Some)
    });
    let ready = match table.get(ProcessKeys::READY) {
        Some(node) => read_ready(cx, node, name),
        // Its first call comes only with its first run.
        None if every.flatten().is_some() => Some(Ready::Started),
        None => Some(
            match first_receive(cx, consumes.as_deref().unwrap_or_default()) {
                Ready::Started if listens == Some(true) => Ready::Listening,
                ready => ready,
            },
        ),
    };
    let ready_within = table.duration(cx, ProcessKeys::READY_WITHIN);
    let stop_within = table.duration(cx, ProcessKeys::STOP_WITHIN);
    let memory = table.optional(cx, ProcessKeys::MEMORY, |cx, node| {
        read_size(cx, node, table.key_path(ProcessKeys::MEMORY)).map(Some)
    });
    let container = table.or_default(cx, ProcessKeys::CONTAINER, read_container);
    Some(Process {
        command: command?,
        is_singleton: instances == Some(1) && table.get(ProcessKeys::INSTANCES).is_some(),
        instances: u32::try_from(instances?).ok()?,
        listens: listens?,
        fixed_port: port?,
        ready: ready?,
        restart: restart?,
        every: every?,
        consumes: consumes?,
        ready_within: ready_within?,
        stop_within: stop_within?,
        memory: memory?,
        container: container?,
    })
}

/// Reads `true`, `false` or a port. Returns whether the process listens, and its fixed port.
fn read_listens<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<(bool, Option<u16>)> {
    let node = table.get(ProcessKeys::LISTENS);
    let Some(node) = node.filter(|node| matches!(node.value, Value::Number(_))) else {
        return Some((table.flag(cx, ProcessKeys::LISTENS)?, None));
    };
    let port = number(cx, node, table.key_path(ProcessKeys::LISTENS), (1, 65_535))?;
    let port = u16::try_from(port).ok()?;
    // Processes can share a port, because each gets a private one. A dependency cannot.
    if let Some(&other) = cx.addresses.get(&Endpoint::local(port)) {
        let address = Endpoint::local(port).to_string();
        cx.report_conflict(
            node.span,
            other,
            ManifestErrorKind::DuplicateAddress { address },
        );
        return None;
    }
    Some((true, Some(port)))
}

keys! {
    RestartKeys: "restart", "Restart delays";

    /// The delay before each restart.
    AFTER("after") { shape: Duration, default: Required, example: "500ms" }
}

/// Reads `always`, `never` or `{ after: 500ms }`.
fn read_restart<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: String) -> Option<Restart> {
    match &node.value {
        Value::Text(written) => {
            let known = ProcessKeys::ALL.key(ProcessKeys::RESTART).shape.words();
            let chosen = choice(cx, node.span, key_path, written, &known)?;
            Some(match chosen {
                "never" => Restart::Never,
                _ => Restart::After(Duration::ZERO),
            })
        }
        Value::Table(_) => {
            let table = Table::read(cx, node, RestartKeys::ALL, key_path)?;
            table.require(cx, RestartKeys::AFTER)?;
            let after = table.duration(cx, RestartKeys::AFTER)?;
            Some(Restart::After(after))
        }
        _ => wrong_type(
            cx,
            node,
            key_path,
            "`always`, `never`, or a mapping with `after`",
        ),
    }
}

/// Returns the default `Ready` condition for a consumer. A consumer is ready when it first polls a
/// queue.
fn first_receive(cx: &Context<'_>, consumes: &[(DependencyName, String)]) -> Ready {
    let Some((dependency, queue)) = consumes.first() else {
        return Ready::Started;
    };
    let protocol = cx
        .names
        .dependencies
        .get(dependency.as_str())
        .and_then(|names| names.protocol);
    let poll = protocol
        .filter(|protocol| protocol.receive_mode() == Some(ReceiveMode::Polled))
        .and_then(|protocol| {
            protocol
                .actions()
                .into_iter()
                .find(|action| protocol.queue_operation(action) == Some(QueueOperation::Receive))
        });
    Ready::Call {
        dependency: dependency.clone(),
        pattern: Pattern::Action {
            // A protocol without a call of its own for this matches the name with any receive.
            action: poll.unwrap_or("ReceiveMessage").to_owned(),
            queue: (consumes.len() == 1).then(|| queue.clone()),
        },
    }
}

/// Reads a queue name of the form `dependency/queue`, or a list of such names.
pub(crate) fn read_consumed<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
) -> Option<Vec<(DependencyName, String)>> {
    let Value::List(items) = &node.value else {
        return Some(vec![read_queue(cx, node, key_path)?]);
    };
    if items.is_empty() {
        return cx.fail_empty(node.anchor(), key_path);
    }
    read_each(items, |item| read_queue(cx, item, key_path))
}

keys! {
    ReadyKeys: "ready", "Readiness checks";

    /// The process is ready when a GET request for this path returns 2xx. Requires `listens`.
    HTTP("http") { shape: Text, default: Unset, example: "/healthz" }
    /// The process is ready when it makes a matching call. See `call`.
    CALL("call") {
        shape: Table(CallKeys::ALL),
        default: Unset,
        example: "{ dependency: queue, action: ReceiveMessage }",
    }
    /// The process is ready when a line of its output contains this text.
    OUTPUT("output") { shape: Text, default: Unset, example: "listening on" }
}

/// Reads `started`, `listening`, `{ http: /path }`, `{ call: … }` or `{ output: … }`.
fn read_ready<'n>(cx: &mut Context<'n>, node: &'n Node, process: &str) -> Option<Ready> {
    let title = format!("`processes.{process}.ready`");
    if let Value::Text(written) = &node.value {
        let known = &ProcessKeys::ALL.key(ProcessKeys::READY).shape.words();
        if choice(cx, node.span, title.clone(), written, known)? == "started" {
            return Some(Ready::Started);
        }
        cx.check_listens(node.anchor(), process, &title)?;
        return Some(Ready::Listening);
    }
    if !matches!(node.value, Value::Table(_)) {
        let expected = "`started`, `listening`, or a mapping with `http`, `call` or `output`";
        return wrong_type(cx, node, title, expected);
    }
    let table = Table::read(cx, node, ReadyKeys::ALL, title)?;
    let (key, node) =
        table.exactly_one(cx, &[ReadyKeys::HTTP, ReadyKeys::CALL, ReadyKeys::OUTPUT])?;
    let key_path = table.key_path(key);
    match key {
        ReadyKeys::HTTP => {
            let path = text(cx, node, &key_path)?;
            cx.check_listens(node.anchor(), process, &key_path)?;
            if !path.starts_with('/') {
                let error = RouteError::NoSlash;
                let kind = ManifestErrorKind::Route {
                    written: path.to_owned(),
                    error,
                };
                return cx.fail(node.span, kind);
            }
            Some(Ready::Http(path.to_owned()))
        }
        ReadyKeys::CALL => {
            let table = Table::read(cx, node, CallKeys::ALL, key_path)?;
            {
                let calls = read_calls(cx, &table)?;
                Some(Ready::Call {
                    dependency: calls.dependency,
                    pattern: calls.pattern,
                })
            }
        }
        _ => Some(Ready::Output(text(cx, node, &key_path)?.to_owned())),
    }
}

/// Reads a queue reference of the form `dependency/queue`.
pub(crate) fn read_queue<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
) -> Option<(DependencyName, String)> {
    let written = text(cx, node, key_path)?;
    let Some((dependency, queue)) = written.split_once('/') else {
        let kind = ManifestErrorKind::Consumes {
            written: written.to_owned(),
        };
        return cx.fail(node.span, kind);
    };
    let names = cx.dependency(node.span, dependency)?;
    if let Some(protocol) = names.protocol.filter(|&protocol| !protocol.has_queues()) {
        let key_path = key_path.to_owned();
        let dependency = dependency.to_owned();
        let needed = crate::protocol::sqs::SQS;
        let kind = ManifestErrorKind::WrongProtocol {
            key_path,
            needed,
            dependency,
            protocol,
        };
        return cx.fail(node.span, kind);
    }
    cx.check_name(node.span, Noun::Queue, queue, &names.queues)?;
    Some((dependency.into(), queue.to_owned()))
}
