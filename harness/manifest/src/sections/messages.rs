//! Reads `messages`: how messages are submitted, what they contain, and how to tell which message a
//! call belongs to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};

use super::command::{Command, CommandKeys, read_command};
use super::processes::read_queue;
use super::selector::{
    BindKeys, BindSelector, SelectorKeys, check_header, read_bind, read_list, read_selector,
    read_single_selector,
};
use super::totals::read_stage_name;
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::ReceiveMode;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{
    child_path, choice, mapping, named_entries, read_each, template, text, wrong_type,
};
use crate::values::noun::Noun;
use crate::values::route::{RouteError, split_request};
use crate::values::selector::{Selector, SelectorTarget};
use crate::values::template::Template;
use crate::yaml::node::{Node, Value};

/// The way the harness submits a message.
#[derive(Clone, Debug)]
pub enum Submit {
    /// An HTTP request to one of the system's processes.
    Request(SubmitRequest),
    /// A message that the harness sends directly to a queue.
    Queue(SubmitToQueue),
    /// A command that the harness runs once for each submission.
    Command(SubmitCommand),
    /// The message or the request of a sample.
    Sample(Box<SubmitSample>),
    /// The manifest has no submission of its own, and relies on samples.
    None,
}

/// A sample as a kind of message.
#[derive(Clone, Debug)]
pub struct SubmitSample {
    pub path: PathBuf,
    /// The sample without its rows and files. They can be large, so each rehearsal reads them again.
    pub head: crate::sample::Sample,
    /// The process that receives the request, if the sample is one.
    pub role: Option<RoleName>,
    /// It is the same for a whole run, so that all rehearsals start with equal rows.
    pub shift: rehearsal_core::rows::Shift,
}

impl Submit {
    /// Returns the process that receives submissions, if there is one.
    pub fn role(&self) -> Option<&RoleName> {
        match self {
            Self::Request(request) => Some(&request.role),
            Self::Command(command) => command.role.as_ref(),
            Self::Sample(sample) => sample.role.as_ref(),
            Self::Queue(_) | Self::None => None,
        }
    }

    /// Returns the stage at which the job is stored durably, if the manifest names such a stage.
    pub fn durable(&self) -> Option<&StageName> {
        match self {
            Self::Request(request) => request.durable.as_ref(),
            _ => None,
        }
    }

    /// Returns whether submitting a message twice must have the effect of submitting it once.
    pub fn is_idempotent(&self) -> bool {
        match self {
            Self::Request(request) => request.is_idempotent,
            Self::Command(command) => command.is_idempotent,
            _ => self.is_direct(),
        }
    }

    /// Returns whether the harness puts the message on a queue itself.
    pub fn is_direct(&self) -> bool {
        matches!(self, Self::Queue(_)) || self.sample().is_some_and(|sample| sample.role.is_none())
    }

    pub fn sample(&self) -> Option<&SubmitSample> {
        match self {
            Self::Sample(sample) => Some(sample),
            _ => None,
        }
    }

    /// Returns the command that submits a message, if there is one.
    pub fn command(&self) -> Option<&Command> {
        match self {
            Self::Command(submit) => Some(&submit.command),
            _ => None,
        }
    }
}

/// A command that submits a message. Exit code 0 means that the system accepted the message.
#[derive(Clone, Debug)]
pub struct SubmitCommand {
    pub command: Command,
    /// The selector for the job ID in the command's standard output. If it is `None`,
    /// `${message.key}` or `${message.uuid}` serves as the job ID.
    pub job: Option<Selector>,
    /// The first process whose address the command uses.
    pub role: Option<RoleName>,
    pub is_idempotent: bool,
}

/// A submission that is sent directly to a queue. The system does not return a job ID in this case,
/// so the value of `${message.key}` or `${message.uuid}` serves as the job ID.
#[derive(Clone, Debug)]
pub struct SubmitToQueue {
    pub dependency: DependencyName,
    /// The queue's name in the manifest.
    pub queue: String,
    /// The JSON body. Its string values may contain placeholders.
    pub body: serde_json::Value,
    /// The key of a Kafka record.
    pub key: Option<Template>,
}

/// The request that submits a message.
#[derive(Clone, Debug)]
pub struct SubmitRequest {
    /// The process that receives the request.
    pub role: RoleName,
    pub method: String,
    pub path: Template,
    pub headers: BTreeMap<String, Template>,
    /// The JSON body. Its string values may contain placeholders.
    pub body: serde_json::Value,
    /// The fields of a URL-encoded form, which is sent instead of `body`.
    pub form: Option<Vec<(String, Template)>>,
    /// The selector for the job ID in a 2xx response. If it is `None`, any 2xx or 3xx response
    /// accepts the message, and `${message.key}` or `${message.uuid}` serves as the job ID.
    pub job: Option<Selector>,
    /// The stage at which the job is stored durably. The process must not return the job ID before
    /// it reaches this stage.
    pub durable: Option<StageName>,
    pub is_idempotent: bool,
}

/// The rule for finding job IDs in the calls to one dependency.
#[derive(Clone, Debug)]
pub enum CorrelationRule {
    /// Tries each of these selectors on a request or queue message.
    Selectors(Vec<Selector>),
    /// Reads the ID from these bind parameters of SQL statements.
    Binds(Vec<BindSelector>),
    /// Searches all bind parameters of SQL statements for a value that equals a known ID. This only
    /// works if IDs are globally unique, as UUIDs are.
    AnyBind,
    /// Searches every key, field and value of a queue message or Redis command for a known ID.
    AnyValue,
}

/// The `messages` section.
#[derive(Clone, Debug)]
pub struct Messages {
    /// The submission of a message whose kind has none of its own.
    pub submit: Submit,
    /// The command that runs before the first message is submitted.
    pub setup: Option<Command>,
    /// The rule for finding the job ID or message name in each dependency's calls.
    pub correlate: IndexMap<DependencyName, CorrelationRule>,
    /// The kinds of content that a message can have, by name. The first kind is the default.
    pub kinds: IndexMap<String, MessageKind>,
}

impl Messages {
    /// Returns the way to submit a message of this kind. `None` is the first kind.
    pub fn submit_of(&self, kind: Option<&str>) -> &Submit {
        let kind = kind.map_or_else(|| self.kinds.values().next(), |name| self.kinds.get(name));
        kind.and_then(|kind| kind.submit.as_ref())
            .unwrap_or(&self.submit)
    }

    /// Adds a sample as a kind of message.
    pub(crate) fn add_sample(&mut self, sample: SubmitSample) {
        if matches!(self.submit, Submit::None) {
            self.kinds.retain(|_, kind| kind.submit.is_some());
        }
        let name = crate::sample::name_of(&sample.path);
        let submit = Some(Submit::Sample(Box::new(sample)));
        self.kinds.insert(name, MessageKind { submit, ..plain() });
    }

    /// Adds the kinds that only the `old` version in the directory `root` has. That includes a sample whose
    /// name a later harvest has given to another message.
    pub(crate) fn add_old_kinds(&mut self, old: &Self, root: &Path) {
        let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        for (name, kind) in &old.kinds {
            let submit = old.submit_of(Some(name));
            let content = |submit: &Submit| std::fs::read(&submit.sample()?.path).ok();
            let name = match self.kinds.get(name) {
                _ if matches!(submit, Submit::None) => continue,
                None => name.clone(),
                Some(_) if content(submit) == content(self.submit_of(Some(name))) => continue,
                Some(_) => format!("{name}-old"),
            };
            let kind = MessageKind {
                content: kind.content.as_ref().map(|file| root.join(file)),
                submit: Some(submit.clone()),
                ..kind.clone()
            };
            self.kinds.insert(name, kind);
        }
    }

    pub(crate) fn commands_mut(&mut self) -> impl Iterator<Item = &mut Command> {
        let own = self.kinds.values_mut().flat_map(|kind| &mut kind.submit);
        let commands = own
            .chain([&mut self.submit])
            .filter_map(|submit| match submit {
                Submit::Command(submit) => Some(&mut submit.command),
                _ => None,
            });
        commands.chain(&mut self.setup)
    }

    /// Returns whether there is any way to submit a message.
    pub fn can_be_submitted(&self) -> bool {
        self.submits().any(|submit| !matches!(submit, Submit::None))
    }

    /// Returns every way to submit a message.
    pub fn submits(&self) -> impl Iterator<Item = &Submit> {
        let own = self.kinds.values().filter_map(|kind| kind.submit.as_ref());
        std::iter::once(&self.submit).chain(own)
    }

    /// Returns the commands that the client runs.
    pub fn commands(&self) -> impl Iterator<Item = &Command> {
        self.submits()
            .filter_map(Submit::command)
            .chain(&self.setup)
    }

    /// Returns whether the client submits any message to `role`.
    pub fn are_submitted_to(&self, role: &str) -> bool {
        self.submits()
            .filter_map(Submit::role)
            .any(|receiver| receiver.as_str() == role)
    }
}

/// A kind of message.
#[derive(Clone, Debug)]
pub struct MessageKind {
    /// The path of the file that holds the content, relative to the manifest's directory. If unset,
    /// the content is the message's name.
    pub content: Option<PathBuf>,
    pub media_type: String,
    /// The process that is expected to crash when it handles this content.
    pub kills: Option<RoleName>,
    /// The submission of this kind, if it differs from `messages.submit`.
    pub submit: Option<Submit>,
}

keys! {
    MessagesKeys: "messages", "Messages";

    /// Defines how rehearse submits a message. With `none`, `explore` uses only the samples from
    /// `rehearse harvest`. See `submit`.
    SUBMIT("submit") {
        shape: AnyOf(&[Word("none"), Table(SubmitKeys::ALL)]),
        default: Described("required unless every kind has a `submit`"),
    }
    /// A command that runs before the first message of each rehearsal, for example to log in or to
    /// create the order that two kinds share. Each line `NAME=VALUE` of its output becomes the
    /// placeholder `${setup.NAME}` for `submit`. `explore` injects no faults into it. See `command`.
    SETUP("setup") {
        shape: Table(CommandKeys::ALL),
        default: Described("none"),
        example: r#"{ command: [python3, login.py, "${process.api.address}"] }"#,
    }
    /// Overrides where rehearse looks for the job ID in the calls to a dependency. Most manifests do
    /// not need it (docs/concepts/correlation.md). For PostgreSQL, list the bind values that hold
    /// the ID, or use `any-bind` to accept any bind value that equals a known ID. For other
    /// protocols, list selectors. For SQS, Redis and AMQP, `any-value` searches the whole message
    /// or command. See `selector` and `bind`.
    CORRELATE("correlate") {
        shape: Map(&AnyOf(&[
            Word("any-bind"),
            Word("any-value"),
            List(&AnyOf(&[Table(SelectorKeys::ALL), Table(BindKeys::ALL)])),
            Table(SelectorKeys::ALL),
        ])),
        default: Described("automatic"),
        example: "{ queue: [{ body: $.id }], database: any-bind }",
    }
    /// The kinds of message, by name. The first is the default. `explore` tests each kind, and lets
    /// each pair of kinds race. See `kind`.
    KINDS("kinds") {
        shape: Map(&Table(KindKeys::ALL)),
        default: Described("`plain`, whose content is the message's name"),
    }
}

pub(crate) fn read_messages<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Messages> {
    let table = Table::read(cx, node, MessagesKeys::ALL, "`messages`")?;
    let setup = table.if_set(cx, MessagesKeys::SETUP, |cx, node, path| {
        let table = Table::read(cx, node, CommandKeys::ALL, path.to_owned())?;
        table.reject(cx, &[CommandKeys::INPUTS], "a command under `prepare`");
        read_command(cx, &table, &Placeholders::for_setup(&cx.names))
    });
    cx.names.has_setup = table.get(MessagesKeys::SETUP).is_some();
    let submit = table.if_set(cx, MessagesKeys::SUBMIT, |cx, node, title| {
        match &node.value {
            Value::Text(word) if word == "none" => Some(Submit::None),
            _ => read_submit(cx, node, title),
        }
    });
    let correlate = table.optional(cx, MessagesKeys::CORRELATE, read_correlate);
    let kinds = match table.get(MessagesKeys::KINDS) {
        None => Some(IndexMap::from([(PLAIN.to_owned(), plain())])),
        Some(node) => read_kinds(cx, node),
    };
    // `messages.submit` may be left out only if every kind has its own `submit`. That of the first
    // kind then takes its place.
    let submit = match (submit?, &kinds) {
        (Some(submit), _) => submit,
        (None, Some(kinds)) if kinds.values().any(|kind| kind.submit.is_none()) => {
            return table.require(cx, MessagesKeys::SUBMIT).and(None);
        }
        (None, kinds) => kinds.as_ref()?[0].submit.clone()?,
    };
    Some(Messages {
        submit,
        setup: setup?,
        correlate: correlate?,
        kinds: kinds?,
    })
}

/// The name of the default message kind, which is used if the manifest has no `messages.kinds`.
const PLAIN: &str = "plain";

fn plain() -> MessageKind {
    MessageKind {
        content: None,
        media_type: "text/plain".to_owned(),
        kills: None,
        submit: None,
    }
}

keys! {
    SubmitKeys: "submit", "Message submission";

    /// The listening process to send the submit request to.
    PROCESS("process") { shape: Text, default: Unset, example: "api" }
    /// The queue to send the message to directly, as `dependency/queue`.
    QUEUE("queue") { shape: Text, default: Unset, example: "queue/orders" }
    /// A command that submits one message, as a string or a list. Exit code 0 means that the system
    /// accepted the message.
    COMMAND(CommandKeys::COMMAND) {
        shape: AnyOf(&[Text, List(&Scalar)]),
        default: Unset,
        example: r#"[python3, order.py, "${message.key}"]"#,
    }
    /// With `command`: environment variables to set. Values can contain placeholders.
    ENVIRONMENT(CommandKeys::ENVIRONMENT) {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ SHOP: "${process.api.address}" }"#,
    }
    /// With `command` and the container driver: the image that contains the program.
    IMAGE(CommandKeys::IMAGE) { shape: Text, default: Described("a minimal image"), example: "shop:7" }
    /// With `process`: the HTTP method and path. The path can contain placeholders.
    REQUEST("request") {
        shape: Text,
        default: Described("required with `process`"),
        example: "POST /orders",
    }
    /// With `process`: the request headers. Values can contain placeholders.
    HEADERS("headers") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ Idempotency-Key: "${message.key}" }"#,
    }
    /// The JSON body. Its strings can contain placeholders.
    BODY("body") {
        shape: Any,
        default: Described("none; required with `queue`"),
        example: r#"{ item: "${message.name}" }"#,
    }
    /// With a Kafka `queue`: the record's key. It can contain placeholders. Messages with equal keys
    /// share a partition, so they never race.
    KEY("key") { shape: Text, default: Described("none"), example: "customer-7" }
    /// With `process`: the fields of a URL-encoded form to send instead of `body`. Values can
    /// contain placeholders.
    FORM("form") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ item: "${message.name}" }"#,
    }
    /// Selects the job ID in the response, or with `body` in the standard output of `command`.
    /// Without it, any 2xx or 3xx response accepts the message. See `selector`.
    /// A GraphQL response with errors and no result counts as status 500.
    JOB("job") {
        shape: Table(SelectorKeys::ALL),
        default: Described("the message's key is its job ID"),
        example: "{ body: $.id }",
    }
    /// With `process`: the stage at which the job becomes durable. A scenario fails if the client
    /// receives the job ID before this stage.
    DURABLE("durable") { shape: Text, default: Described("not checked"), example: "submitted" }
    /// With `process` or `command`: whether a repeated submission must have no further effect. If
    /// not, `explore` accepts the result of two whole submissions after the client had to retry.
    IDEMPOTENT("idempotent") {
        shape: Flag,
        default: Described("`true` if a header's name contains `Idempotency`"),
        example: "true",
    }
}

const KAFKA_SUBMIT: &str = "a `submit` with a Kafka `queue`";

/// Reads a `submit`. Exactly one of `process`, `queue` and `command` selects the way to submit, and
/// the keys that belong only to the other ways are rejected.
fn read_submit<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<Submit> {
    let table = Table::read(cx, node, SubmitKeys::ALL, title.to_owned())?;
    let ways = [SubmitKeys::PROCESS, SubmitKeys::QUEUE, SubmitKeys::COMMAND];
    let (key, node) = table.exactly_one(cx, &ways)?;
    if key != SubmitKeys::COMMAND {
        table.reject(
            cx,
            &[SubmitKeys::ENVIRONMENT, SubmitKeys::IMAGE],
            "a `submit` with `command`",
        );
    }
    if key != SubmitKeys::QUEUE {
        table.reject(cx, &[SubmitKeys::KEY], KAFKA_SUBMIT);
    }
    if key == SubmitKeys::PROCESS {
        return read_request(cx, &table).map(Submit::Request);
    }
    let request_keys = [
        SubmitKeys::REQUEST,
        SubmitKeys::HEADERS,
        SubmitKeys::FORM,
        SubmitKeys::DURABLE,
    ];
    table.reject(cx, &request_keys, "a `submit` with `process`");
    if key == SubmitKeys::QUEUE {
        table.reject(
            cx,
            &[SubmitKeys::JOB, SubmitKeys::IDEMPOTENT],
            "a `submit` with `process` or `command`",
        );
        return read_queue_submit(cx, &table, node, &table.key_path(key)).map(Submit::Queue);
    }
    table.reject(
        cx,
        &[SubmitKeys::BODY],
        "a `submit` with `process` or `queue`",
    );
    read_command_submit(cx, &table).map(Submit::Command)
}

fn read_command_submit<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<SubmitCommand> {
    let placeholders = Placeholders::for_submit_command(&cx.names);
    let command = read_command(cx, table, &placeholders);
    let job = table.if_set(cx, SubmitKeys::JOB, |cx, node, path| {
        read_single_selector(cx, node, path, SelectorTarget::Response)
    });
    let command = command?;
    let role = command
        .placeholders()
        .find_map(|name| name.strip_prefix("process.")?.split('.').next())
        .map(RoleName::new);
    Some(SubmitCommand {
        command,
        job: job?,
        role,
        is_idempotent: table.flag_or(cx, SubmitKeys::IDEMPOTENT, false)?,
    })
}

/// Reads a `submit` that sends directly to a queue.
fn read_queue_submit<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    node: &'n Node,
    key_path: &str,
) -> Option<SubmitToQueue> {
    let (dependency, queue) = read_queue(cx, node, key_path)?;
    let names = cx.names.dependencies.get(dependency.as_str());
    let mode = names.and_then(|names| names.protocol?.receive_mode());
    if mode != Some(ReceiveMode::Assigned) {
        table.reject(cx, &[SubmitKeys::KEY], KAFKA_SUBMIT);
    }
    if mode == Some(ReceiveMode::Claimed) && cx.queues_without_insert.contains(&queue) {
        return cx.fail(node.span, ManifestErrorKind::MissingInsert { queue });
    }
    let placeholders = Placeholders::for_submit(&cx.names);
    let body = table
        .require(cx, SubmitKeys::BODY)
        .and_then(|node| read_json(cx, node, &table.key_path(SubmitKeys::BODY), &placeholders));
    let key = match table.text(cx, SubmitKeys::KEY)? {
        Some((key, span)) => Some(cx.template(span, key, &placeholders)?),
        None => None,
    };
    Some(SubmitToQueue {
        dependency,
        queue,
        body: body?,
        key,
    })
}

fn read_request<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<SubmitRequest> {
    let placeholders = Placeholders::for_submit(&cx.names);
    let role = table
        .require_text(cx, SubmitKeys::PROCESS)
        .and_then(|(name, span)| {
            cx.check_listens(span, name, "`messages.submit`")?;
            Some(RoleName::new(name))
        });
    let request = table
        .require_text(cx, SubmitKeys::REQUEST)
        .and_then(|(written, span)| {
            let (method, path) = match split_request(written) {
                Ok(("*", _)) => Err(RouteError::Method("*".to_owned())),
                other => other,
            }
            .map_err(|error| {
                let written = written.to_owned();
                cx.report(span, ManifestErrorKind::Route { written, error });
            })
            .ok()?;
            Some((method.to_owned(), cx.template(span, path, &placeholders)?))
        });
    let headers = table.or_default(cx, SubmitKeys::HEADERS, |cx, node, path| {
        read_headers(cx, node, path, &placeholders)
    });
    let body = table.or_default(cx, SubmitKeys::BODY, |cx, node, path| {
        read_json(cx, node, path, &placeholders)
    });
    let key_path = table.key_path(SubmitKeys::JOB);
    let job = table.optional(cx, SubmitKeys::JOB, |cx, node| {
        read_single_selector(cx, node, &key_path, SelectorTarget::Response).map(Some)
    });
    let durable = table.if_set(cx, SubmitKeys::DURABLE, read_stage_name);
    let form = table.if_set(cx, SubmitKeys::FORM, |cx, node, path| {
        table.exactly_one(cx, &[SubmitKeys::BODY, SubmitKeys::FORM])?;
        read_form(cx, node, path, &placeholders)
    });
    let mut names = headers.iter().flat_map(BTreeMap::keys);
    let has_key = names.any(|name| name.to_lowercase().contains("idempotency"));
    let is_idempotent = table.flag_or(cx, SubmitKeys::IDEMPOTENT, has_key);
    let (method, path) = request?;
    Some(SubmitRequest {
        role: role?,
        method,
        path,
        headers: headers?,
        body: body?,
        form: form?,
        job: job?,
        durable: durable?,
        is_idempotent: is_idempotent?,
    })
}

fn read_form<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    placeholders: &Placeholders,
) -> Option<Vec<(String, Template)>> {
    read_each(mapping(cx, node, title)?, |(name, _, value)| {
        let value = template(cx, value, &child_path(title, name), placeholders)?;
        Some((name.to_owned(), value))
    })
}

fn read_headers<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    placeholders: &Placeholders,
) -> Option<BTreeMap<String, Template>> {
    read_each(mapping(cx, node, title)?, |(name, key, value)| {
        let checked = check_header(cx, key, name);
        let value = template(cx, value, &child_path(title, name), placeholders);
        checked.and(Some((name.to_owned(), value?)))
    })
}

/// Reads a JSON value, and checks the placeholders in its strings.
fn read_json<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    placeholders: &Placeholders,
) -> Option<serde_json::Value> {
    use serde_json::Value as Json;
    match &node.value {
        Value::Null => Some(Json::Null),
        Value::Flag(flag, _) => Some(Json::Bool(*flag)),
        Value::Number(written) => match written.parse::<serde_json::Number>() {
            Ok(number) => Some(Json::Number(number)),
            Err(_) => wrong_type(cx, node, title.to_owned(), "a JSON value"),
        },
        Value::Text(text) => {
            cx.template(node.span, text, placeholders)?;
            Some(Json::String(text.clone()))
        }
        Value::List(items) => {
            read_each(items, |item| read_json(cx, item, title, placeholders)).map(Json::Array)
        }
        Value::Table(_) => read_each(mapping(cx, node, title)?, |(name, _, value)| {
            Some((name.to_owned(), read_json(cx, value, title, placeholders)?))
        })
        .map(Json::Object),
    }
}

fn read_correlate<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<DependencyName, CorrelationRule>> {
    let entries = mapping(cx, node, "`messages.correlate`")?;
    read_each(entries, |(name, key, node)| {
        let names = cx.dependency(key, name)?;
        let title = child_path("`messages.correlate`", name);
        // An unknown protocol is reported when the dependency is read.
        let read = names
            .protocol
            .and_then(|protocol| match protocol.syntax().selector_target {
                None => read_binds(cx, node, &title),
                Some(SelectorTarget::Request) => {
                    read_selectors(cx, node, &title, SelectorTarget::Request).and_then(
                        |selectors| check_segments(cx, node, name, &names.routes, selectors),
                    )
                }
                Some(target) => read_values(cx, node, &title, target),
            });
        Some((name.into(), read?))
    })
}

fn read_binds<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<CorrelationRule> {
    if let Value::Text(written) = &node.value {
        choice(cx, node.span, title.to_owned(), written, &["any-bind"])?;
        return Some(CorrelationRule::AnyBind);
    }
    let expected = "`any-bind` or a list such as `[{ statement: …, bind: 1 }]`";
    read_list(cx, node, title, expected, read_bind).map(CorrelationRule::Binds)
}

fn read_values<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    target: SelectorTarget,
) -> Option<CorrelationRule> {
    if let Value::Text(written) = &node.value {
        choice(cx, node.span, title.to_owned(), written, &["any-value"])?;
        return Some(CorrelationRule::AnyValue);
    }
    let expected = "`any-value` or a list of selectors such as `[{ body: $.id }]`";
    read_list(cx, node, title, expected, |cx, node, title| {
        read_selector(cx, node, title, target)
    })
    .map(CorrelationRule::Selectors)
}

fn read_selectors<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    target: SelectorTarget,
) -> Option<CorrelationRule> {
    let expected = "a list of selectors such as `[{ body: $.id }]`";
    read_list(cx, node, title, expected, |cx, node, title| {
        read_selector(cx, node, title, target)
    })
    .map(CorrelationRule::Selectors)
}

/// Checks that each `path` selector refers to a segment that exists. For example, `path: job` needs
/// a route whose path contains `{job}`.
fn check_segments(
    cx: &mut Context<'_>,
    node: &Node,
    dependency: &str,
    routes: &[&str],
    correlate: CorrelationRule,
) -> Option<CorrelationRule> {
    let CorrelationRule::Selectors(selectors) = &correlate else {
        return Some(correlate);
    };
    for selector in selectors {
        if let Selector::Path(segment) = selector
            && !routes
                .iter()
                .any(|route| route.contains(&format!("{{{segment}}}")))
        {
            let span = cx.source.narrow(node.span, segment);
            let dependency = dependency.to_owned();
            let segment = segment.clone();
            let kind = ManifestErrorKind::UnknownSegment {
                dependency,
                segment,
            };
            return cx.fail(span, kind);
        }
    }
    Some(correlate)
}

fn read_kinds<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<IndexMap<String, MessageKind>> {
    let entries = named_entries(cx, node, "`messages.kinds`", Noun::Kind, &[])?;
    if entries.is_empty() {
        return cx.fail_empty(node.anchor(), "`messages.kinds`");
    }
    read_each(entries, |(name, node)| {
        Some((name.to_owned(), read_kind(cx, name, node)?))
    })
}

keys! {
    KindKeys: "kind", "Message kinds";

    /// The file that holds the content, relative to the manifest.
    CONTENT("content") { shape: Text, default: Described("the message's name"), example: "orders/plain.txt" }
    /// The media type of the content.
    TYPE("type") { shape: Text, default: Described("required with `content`"), example: "text/plain" }
    /// A process that is expected to crash when it handles this content. The crash must actually
    /// happen.
    KILLS("kills") { shape: Text, default: Described("none"), example: "worker" }
    /// Defines how rehearse submits this kind: as a queue message, an API request, or a command such
    /// as a sweeper. See `submit`.
    SUBMIT("submit") { shape: Table(SubmitKeys::ALL), default: Described("`messages.submit`") }
}

fn read_kind<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<MessageKind> {
    let table = Table::read(
        cx,
        node,
        KindKeys::ALL,
        child_path("`messages.kinds`", name),
    )?;
    let submit = table.if_set(cx, KindKeys::SUBMIT, read_submit);
    if [KindKeys::CONTENT, KindKeys::TYPE, KindKeys::KILLS]
        .iter()
        .all(|key| table.get(key).is_none())
    {
        return Some(MessageKind {
            submit: submit?,
            ..plain()
        });
    }
    let key_path = table.key_path(KindKeys::CONTENT);
    let content = table.require(cx, KindKeys::CONTENT).and_then(|node| {
        let written = text(cx, node, &key_path)?;
        let path = cx.root.join(written);
        if cx.has_project && !path.is_file() {
            return cx.fail(node.span, ManifestErrorKind::FileNotFound { path });
        }
        Some(PathBuf::from(written))
    });
    let media_type = table
        .require_text(cx, KindKeys::TYPE)
        .and_then(|(written, span)| {
            let is_well_formed = written.split_once('/').is_some_and(|(kind, rest)| {
                !kind.is_empty()
                    && !rest.is_empty()
                    && written.is_ascii()
                    && !written.contains('\n')
            });
            if !is_well_formed {
                let kind = ManifestErrorKind::MediaType {
                    written: written.to_owned(),
                };
                return cx.fail(span, kind);
            }
            Some(written.to_owned())
        });
    let kills = match table.text(cx, KindKeys::KILLS) {
        None => None,
        Some(None) => Some(None),
        Some(Some((role, span))) => cx.process(span, role).map(|_| Some(RoleName::new(role))),
    };
    Some(MessageKind {
        content: Some(content?),
        media_type: media_type?,
        kills: kills?,
        submit: submit?,
    })
}
