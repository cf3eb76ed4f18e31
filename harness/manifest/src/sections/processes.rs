//! Reading `processes`.

use std::time::Duration;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName};

use super::command::{Command, CommandKeys, read_command};
use super::container::{Container, ContainerKeys, read_container, read_size};
use super::pattern::{CallKeys, Pattern, read_calls};
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{choice, named_things, text, wrong_type};
use crate::values::noun::Noun;
use crate::values::route::RouteFault;
use crate::yaml::node::{Node, Value};

/// One process of the system.
#[derive(Clone, Debug)]
pub struct Process {
    /// How it is started, once per incarnation, with that incarnation's taps filled in.
    pub command: Command,
    /// How many instances run unless a scenario says otherwise.
    pub instances: u32,
    /// Whether it listens (and gets `${port}` and a tap in front of it).
    pub listens: bool,
    /// When it counts as ready.
    pub ready: Ready,
    /// What happens after a death.
    pub restart: Restart,
    /// The queues it consumes, as `dependency/queue`.
    pub consumes: Vec<(DependencyName, String)>,
    /// How long it may take to become ready.
    pub ready_within: Duration,
    /// How long a requested stop (SIGTERM) may take before SIGKILL.
    pub stop_within: Duration,
    /// The most memory it may use, in bytes. In a container more kills it; as a host
    /// process an allocation that needs more fails, of which most programs die.
    pub memory: Option<u64>,
    /// What holds where it runs in a container.
    pub container: Container,
}

/// When a process counts as ready.
#[derive(Clone, Debug)]
pub enum Ready {
    /// A GET of this path on its port answers 2xx.
    Http(String),
    /// It made its first call of this kind.
    Call {
        /// The wire.
        dependency: DependencyName,
        /// Which calls.
        pattern: Pattern,
    },
    /// A line of its output contains this text.
    Output(String),
    /// Its port takes connections.
    Listening,
    /// At once.
    Started,
}

impl Ready {
    /// Whether it is the first time that messages are asked for at this dependency.
    pub fn is_first_receive(&self, at: &DependencyName) -> bool {
        let Self::Call {
            dependency,
            pattern: Pattern::Action { action, .. },
        } = self
        else {
            return false;
        };
        dependency == at && action == "ReceiveMessage"
    }
}

/// What happens after a death.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// A new incarnation starts once this has passed.
    After(Duration),
    /// It stays down.
    Never,
}

/// More instances of one process than this are a slip of the pen.
pub const MOST_INSTANCES: u32 = 100;

pub(crate) fn read_processes<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<RoleName, Process>> {
    let entries = named_things(cx, node, "`processes`", Noun::Process, &["client"])?;
    if entries.is_empty() {
        cx.report(
            node.anchor(),
            Defect::Empty {
                what: "`processes`".to_owned(),
            },
        );
        return None;
    }
    let processes: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| Some((name.into(), read_process(cx, name, node)?)))
        .collect();
    processes.into_iter().collect()
}

keys! {
    ProcessKeys: "process", "One program of the system";

    /// How it is started. See `command`.
    COMMAND(CommandKeys::COMMAND) {
        shape: AnyOf(&[Text, List(&Scalar)]),
        default: Required,
        example: "[bin/shop, worker]",
    }
    /// See `command`.
    ENVIRONMENT(CommandKeys::ENVIRONMENT) {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ DATABASE_URL: "${database.url}" }"#,
    }
    /// How many run unless a scenario says otherwise, from 0 to 100.
    INSTANCES("instances") { shape: Integer, default: Literal("1"), example: "2" }
    /// Whether it listens on `${port}` and can be asked over HTTP.
    LISTENS("listens") { shape: Flag, default: Literal("false"), example: "true" }
    /// When it counts as ready: `started` (at once), `listening` (its port takes connections), or
    /// see `ready`.
    READY("ready") {
        shape: AnyOf(&[Word("started"), Word("listening"), Table(ReadyKeys::ALL)]),
        default: Described(
            "of a consumer its first `ReceiveMessage` on its queue, of several queues on any; \
             else `listening` where it `listens`, else `started`"
        ),
        example: "{ http: /healthz }",
    }
    /// After a death: `always` (a new incarnation starts at once), `never`, or after a pause. See
    /// `restart`.
    RESTART("restart") {
        shape: AnyOf(&[Word("always"), Word("never"), Table(RestartKeys::ALL)]),
        default: Literal("always"),
        example: "{ after: 500ms }",
    }
    /// The queue it receives from, as dependency and queue, or a list of them. Where it is not
    /// said, who asks a queue for messages is taken for its consumer, and a warning says so;
    /// whoever never asks the queue that is said, and another one, makes the verdict `error`.
    CONSUMES("consumes") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("what is seen"),
        example: "[queue/urgent, queue/orders]",
    }
    /// How long it may take to become ready. While it is busy after that (it computes or waits for
    /// a processor for a tenth of the time, or writes output) up to four times as long, and no
    /// longer than nine tenths of `limits.step`.
    READY_WITHIN("ready_within") { shape: Duration, default: Literal("15s"), example: "30s" }
    /// How long a requested stop may take before it is killed.
    STOP_WITHIN("stop_within") { shape: Duration, default: Literal("10s"), example: "3s" }
    /// The most memory that it may use, in KiB, MiB or GiB. As a host process an allocation that
    /// needs more fails, of which most programs die by themselves; what counts is writable memory
    /// (`RLIMIT_DATA`), of each process that it starts for itself. In a container what counts is
    /// memory in use by all its processes, and the kernel kills it.
    MEMORY("memory") { shape: Scalar, default: Described("no limit"), example: "256MiB" }
    /// What it gets where it runs in a container. See `container`.
    CONTAINER("container") {
        shape: Table(ContainerKeys::ALL),
        default: Described("none"),
        example: "{ cpus: 0.5 }",
    }
}

fn read_process<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Process> {
    let table = Table::read(cx, node, ProcessKeys::ALL, format!("process `{name}`"))?;
    let placeholders = Placeholders::of_process(&cx.names, name);
    let command = read_command(cx, &table, &placeholders);
    let instances = table.number(cx, ProcessKeys::INSTANCES, (0, MOST_INSTANCES.into()));
    let listens = table.flag(cx, ProcessKeys::LISTENS);
    let restart = match table.get(ProcessKeys::RESTART) {
        None => Some(Restart::After(Duration::ZERO)),
        Some(node) => read_restart(cx, node, table.what(ProcessKeys::RESTART)),
    };
    let consumes = match table.get(ProcessKeys::CONSUMES) {
        None => Some(Vec::new()),
        Some(node) => read_consumed(cx, node, &table.what(ProcessKeys::CONSUMES)),
    };
    let ready = match table.get(ProcessKeys::READY) {
        Some(node) => read_ready(cx, node, name),
        None => Some(
            match first_receive(consumes.as_deref().unwrap_or_default()) {
                Ready::Started if listens == Some(true) => Ready::Listening,
                ready => ready,
            },
        ),
    };
    let ready_within = table.duration(cx, ProcessKeys::READY_WITHIN);
    let stop_within = table.duration(cx, ProcessKeys::STOP_WITHIN);
    let memory = match table.get(ProcessKeys::MEMORY) {
        None => Some(None),
        Some(node) => read_size(cx, node, table.what(ProcessKeys::MEMORY)).map(Some),
    };
    let container = match table.get(ProcessKeys::CONTAINER) {
        None => Some(Container::default()),
        Some(node) => read_container(cx, node, table.what(ProcessKeys::CONTAINER)),
    };
    Some(Process {
        command: command?,
        instances: u32::try_from(instances?).ok()?,
        listens: listens?,
        ready: ready?,
        restart: restart?,
        consumes: consumes?,
        ready_within: ready_within?,
        stop_within: stop_within?,
        memory: memory?,
        container: container?,
    })
}

keys! {
    RestartKeys: "restart", "A pause before the next start";

    /// How long it stays down after each death.
    AFTER("after") { shape: Duration, default: Required, example: "500ms" }
}

/// `always`, `never` or `{ after: 500ms }`.
fn read_restart<'n>(cx: &mut Context<'n>, node: &'n Node, what: String) -> Option<Restart> {
    match &node.value {
        Value::Text(written) => {
            let known = ProcessKeys::ALL.key(ProcessKeys::RESTART).shape.words();
            let chosen = choice(cx, node.span, what, written, &known)?;
            Some(match chosen {
                "never" => Restart::Never,
                _ => Restart::After(Duration::ZERO),
            })
        }
        Value::Table(_) => {
            let table = Table::read(cx, node, RestartKeys::ALL, what)?;
            table.need(cx, RestartKeys::AFTER)?;
            let after = table.duration(cx, RestartKeys::AFTER)?;
            Some(Restart::After(after))
        }
        _ => wrong_type(cx, node, what, "`always`, `never`, or a table with `after`"),
    }
}

/// A consumer is ready once it asked for a message, of several queues at any of them.
fn first_receive(consumes: &[(DependencyName, String)]) -> Ready {
    let Some((dependency, queue)) = consumes.first() else {
        return Ready::Started;
    };
    Ready::Call {
        dependency: dependency.clone(),
        pattern: Pattern::Action {
            action: "ReceiveMessage".to_owned(),
            queue: (consumes.len() == 1).then(|| queue.clone()),
        },
    }
}

/// One queue, or a list of them.
pub(crate) fn read_consumed<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    what: &str,
) -> Option<Vec<(DependencyName, String)>> {
    let Value::List(items) = &node.value else {
        return Some(vec![read_queue(cx, node, what)?]);
    };
    if items.is_empty() {
        let what = what.to_owned();
        cx.report(node.anchor(), Defect::Empty { what });
        return None;
    }
    let queues: Vec<_> = items
        .iter()
        .map(|item| read_queue(cx, item, what))
        .collect();
    queues.into_iter().collect()
}

keys! {
    ReadyKeys: "ready", "When a process is ready";

    /// A GET of this path on its port answers 2xx. Needs `listens: true`.
    HTTP("http") { shape: Text, default: Unset, example: "/healthz" }
    /// It made its first such call. See `call`.
    CALL("call") {
        shape: Table(CallKeys::ALL),
        default: Unset,
        example: "{ dependency: queue, action: ReceiveMessage }",
    }
    /// A line of its output contains this text.
    OUTPUT("output") { shape: Text, default: Unset, example: "listening on" }
}

/// `started`, `listening`, `{ http: /path }`, `{ call: … }` or `{ output: … }`.
fn read_ready<'n>(cx: &mut Context<'n>, node: &'n Node, process: &str) -> Option<Ready> {
    let title = format!("`ready` of process `{process}`");
    if let Value::Text(written) = &node.value {
        let known = &ProcessKeys::ALL.key(ProcessKeys::READY).shape.words();
        if choice(cx, node.span, title.clone(), written, known)? == "started" {
            return Some(Ready::Started);
        }
        cx.listening(node.anchor(), process, &title)?;
        return Some(Ready::Listening);
    }
    if !matches!(node.value, Value::Table(_)) {
        let expected = "`started`, `listening`, or a table with `http`, `call` or `output`";
        return wrong_type(cx, node, title, expected);
    }
    let table = Table::read(cx, node, ReadyKeys::ALL, title)?;
    let (key, node) =
        table.exactly_one(cx, &[ReadyKeys::HTTP, ReadyKeys::CALL, ReadyKeys::OUTPUT])?;
    let what = table.what(key);
    match key {
        ReadyKeys::HTTP => {
            let path = text(cx, node, &what)?;
            cx.listening(node.anchor(), process, &what)?;
            if !path.starts_with('/') {
                let fault = RouteFault::NoSlash;
                cx.report(
                    node.span,
                    Defect::Route {
                        written: path.to_owned(),
                        fault,
                    },
                );
                return None;
            }
            Some(Ready::Http(path.to_owned()))
        }
        ReadyKeys::CALL => {
            let table = Table::read(cx, node, CallKeys::ALL, what)?;
            {
                let calls = read_calls(cx, &table)?;
                Some(Ready::Call {
                    dependency: calls.dependency,
                    pattern: calls.pattern,
                })
            }
        }
        _ => Some(Ready::Output(text(cx, node, &what)?.to_owned())),
    }
}

/// `dependency/queue`.
pub(crate) fn read_queue<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    what: &str,
) -> Option<(DependencyName, String)> {
    let written = text(cx, node, what)?;
    let Some((dependency, queue)) = written.split_once('/') else {
        cx.report(
            node.span,
            Defect::Consumes {
                written: written.to_owned(),
            },
        );
        return None;
    };
    let names = cx.dependency(node.span, dependency)?;
    if let Some(protocol) = names.protocol.filter(|&protocol| !protocol.has_queues()) {
        let (what, dependency) = (what.to_owned(), dependency.to_owned());
        let needed = crate::protocol::sqs::SQS;
        cx.report(
            node.span,
            Defect::WrongProtocol {
                what,
                needed,
                dependency,
                protocol,
            },
        );
        return None;
    }
    cx.one_of(node.span, Noun::Queue, queue, &names.queues)?;
    Some((dependency.into(), queue.to_owned()))
}
