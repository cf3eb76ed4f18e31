//! Reading `messages`: how one is submitted, recognised, and what it may carry.

use std::collections::BTreeMap;
use std::path::PathBuf;

use indexmap::IndexMap;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};

use super::place::{
    BindKeys, BindPlace, PlaceKeys, check_header, read_bind, read_list, read_place,
    read_single_place,
};
use super::processes::read_queue;
use super::totals::read_stage_name;
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::protocol::Receiving;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{choice, named, named_things, template, text, wrong_type};
use crate::values::noun::Noun;
use crate::values::place::{Holder, Place};
use crate::values::route::{RouteFault, split_request};
use crate::values::template::Template;
use crate::yaml::node::{Node, Value};

/// How a message comes in.
#[derive(Clone, Debug)]
pub enum Submit {
    /// A process of the system takes it.
    Request(SubmitRequest),
    /// It is put on a queue.
    Put(SubmitPut),
}

impl Submit {
    /// The process that takes it, if one does.
    pub fn role(&self) -> Option<&RoleName> {
        match self {
            Self::Request(request) => Some(&request.role),
            Self::Put(_) => None,
        }
    }

    /// The stage at which the job is durable, if the manifest names one.
    pub fn durable(&self) -> Option<&StageName> {
        match self {
            Self::Request(request) => request.durable.as_ref(),
            Self::Put(_) => None,
        }
    }
}

/// A message that is put on a queue. Its id is its key, `${message.key}`, or its UUID.
#[derive(Clone, Debug)]
pub struct SubmitPut {
    /// Whose queue.
    pub dependency: DependencyName,
    /// The queue, as the manifest names it.
    pub queue: String,
    /// JSON; strings in it are templates.
    pub body: serde_json::Value,
}

/// The request that submits a message.
#[derive(Clone, Debug)]
pub struct SubmitRequest {
    /// The process that takes it.
    pub role: RoleName,
    pub method: String,
    pub path: Template,
    pub headers: BTreeMap<String, Template>,
    /// A JSON body; strings in it are templates.
    pub body: serde_json::Value,
    /// Where the answer (2xx) says which job it became.
    pub job: Place,
    /// The stage at which the job is durable: before it nobody may be told.
    pub durable: Option<StageName>,
}

/// Where one wire says which job a call is about.
#[derive(Clone, Debug)]
pub enum Recognise {
    /// HTTP calls and queue message bodies: any of these places.
    Places(Vec<Place>),
    /// PostgreSQL: bind values.
    Binds(Vec<BindPlace>),
    /// PostgreSQL: any bind value that equals a known id. For systems whose ids are
    /// unique by themselves (UUIDs).
    AnyBind,
    /// Redis: any key, field or value in which a known id stands.
    AnyValue,
}

/// How a message is submitted and recognised.
#[derive(Clone, Debug)]
pub struct Messages {
    /// How the harness's client submits one.
    pub submit: Submit,
    /// Per wire, where the job's id or the message's name stands. The queue's entry
    /// applies to message bodies; for PostgreSQL see [`Recognise`].
    pub recognise: IndexMap<DependencyName, Recognise>,
    /// What a message may carry, by name. The first is the default.
    pub kinds: IndexMap<String, MessageKind>,
}

/// What a message may carry.
#[derive(Clone, Debug)]
pub struct MessageKind {
    /// The file with the content, relative to the manifest; none: the message's name.
    pub content: Option<PathBuf>,
    pub media_type: String,
    /// The role whose process dies of it: an announced death.
    pub kills: Option<RoleName>,
}

keys! {
    MessagesKeys: "messages", "How messages come in";

    /// How one is submitted. See `submit`.
    SUBMIT("submit") { shape: Table(SubmitKeys::ALL), default: Required }
    /// Per dependency, where a call says which job it is about. sqs: a list of places in the
    /// message, or `any-value` (a search of its body and attributes, through base64, gzip and zlib;
    /// within a pickled body it finds ids of 16 characters or more). http: a list of places. redis:
    /// `any-value` (any key, element or field in which a known id stands, also within JSON, base64
    /// or a pickled object) or a list of places. amqp: `any-value` or a list of places; `attribute`
    /// names a header or a property (`message_id`). postgres: `any-bind` (any bind value that
    /// equals a known id; for ids that are unique by themselves) or a list of binds. Of a
    /// PostgreSQL database of which nothing is said, each bind value that is a known id counts,
    /// unless it is a number of less than six digits; a warning says so. See `place` and `bind`.
    CORRELATE("correlate") {
        shape: Map(&AnyOf(&[
            Word("any-bind"),
            Word("any-value"),
            List(&AnyOf(&[Table(PlaceKeys::ALL), Table(BindKeys::ALL)])),
            Table(PlaceKeys::ALL),
        ])),
        default: Described("none"),
        example: "{ queue: [{ body: $.id }], database: any-bind }",
    }
    /// What a message may carry, by name; the first is the default. See `kind`.
    KINDS("kinds") {
        shape: Map(&Table(KindKeys::ALL)),
        default: Described("`plain`, which carries the message's name"),
    }
}

pub(crate) fn read_messages<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Messages> {
    let table = Table::read(cx, node, MessagesKeys::ALL, "`messages`")?;
    let submit = table
        .need(cx, MessagesKeys::SUBMIT)
        .and_then(|node| read_submit(cx, node));
    let recognise = match table.get(MessagesKeys::CORRELATE) {
        None => Some(IndexMap::new()),
        Some(node) => read_recognise(cx, node),
    };
    let kinds = match table.get(MessagesKeys::KINDS) {
        None => Some(IndexMap::from([(PLAIN.to_owned(), plain())])),
        Some(node) => read_kinds(cx, node),
    };
    Some(Messages {
        submit: submit?,
        recognise: recognise?,
        kinds: kinds?,
    })
}

/// The one kind where the manifest names none.
const PLAIN: &str = "plain";

fn plain() -> MessageKind {
    MessageKind {
        content: None,
        media_type: "text/plain".to_owned(),
        kills: None,
    }
}

keys! {
    SubmitKeys: "submit", "How a message is submitted";

    /// The process that takes it; it listens.
    PROCESS("process") { shape: Text, default: Described("this or `queue`"), example: "api" }
    /// The queue that it is put on, with its dependency.
    QUEUE("queue") { shape: Text, default: Described("this or `process`"), example: "queue/orders" }
    /// Method and path; the path is a template.
    REQUEST("request") {
        shape: Text,
        default: Described("required with `process`"),
        example: "POST /orders",
    }
    /// Headers; values are templates.
    HEADERS("headers") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: r#"{ Idempotency-Key: "${message.key}" }"#,
    }
    /// JSON; the texts in it are templates.
    BODY("body") {
        shape: Any,
        default: Described("none; required with `queue`"),
        example: r#"{ item: "${message.name}" }"#,
    }
    /// Where the answer says which job it became. See `place`.
    JOB("job") {
        shape: Table(PlaceKeys::ALL),
        default: Described("required with `process`"),
        example: "{ body: $.id }",
    }
    /// The stage at which the job is durable. A client that is told of a job before it, in any
    /// scenario, is a broken promise.
    DURABLE("durable") { shape: Text, default: Described("not judged"), example: "submitted" }
}

fn read_submit<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Submit> {
    let table = Table::read(cx, node, SubmitKeys::ALL, "`submit`")?;
    if table.get(SubmitKeys::QUEUE).is_some() {
        let (key, node) = table.exactly_one(cx, &[SubmitKeys::PROCESS, SubmitKeys::QUEUE])?;
        let others = [
            SubmitKeys::REQUEST,
            SubmitKeys::HEADERS,
            SubmitKeys::JOB,
            SubmitKeys::DURABLE,
        ];
        table.refuse(cx, &others, "a submission that a process takes");
        return read_put(cx, &table, node, &table.what(key)).map(Submit::Put);
    }
    read_request(cx, &table).map(Submit::Request)
}

/// `dependency/queue`, or a queue whose name is the only one.
fn read_put<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    node: &'n Node,
    what: &str,
) -> Option<SubmitPut> {
    let (dependency, queue) = read_queue(cx, node, what)?;
    let is_table = cx.names.dependencies.get(dependency.as_str());
    let is_table =
        is_table.and_then(|names| names.protocol?.receiving()) == Some(Receiving::Claimed);
    if is_table && cx.without_put.contains(&queue) {
        cx.report(node.span, Defect::NoPut { queue });
        return None;
    }
    let placeholders = Placeholders::of_submit(&cx.names);
    let body = table
        .need(cx, SubmitKeys::BODY)
        .and_then(|node| read_json(cx, node, &table.what(SubmitKeys::BODY), &placeholders));
    Some(SubmitPut {
        dependency,
        queue,
        body: body?,
    })
}

fn read_request<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<SubmitRequest> {
    let placeholders = Placeholders::of_submit(&cx.names);
    let role = table
        .need_text(cx, SubmitKeys::PROCESS)
        .and_then(|(name, span)| {
            cx.listening(span, name, "`submit`")?;
            Some(RoleName::new(name))
        });
    let request = table
        .need_text(cx, SubmitKeys::REQUEST)
        .and_then(|(written, span)| {
            let (method, path) = match split_request(written) {
                Ok(("*", _)) => Err(RouteFault::Method("*".to_owned())),
                other => other,
            }
            .map_err(|fault| {
                let written = written.to_owned();
                cx.report(span, Defect::Route { written, fault });
            })
            .ok()?;
            Some((method.to_owned(), cx.template(span, path, &placeholders)?))
        });
    let headers = match table.get(SubmitKeys::HEADERS) {
        None => Some(BTreeMap::new()),
        Some(node) => read_headers(cx, node, &table.what(SubmitKeys::HEADERS), &placeholders),
    };
    let body = match table.get(SubmitKeys::BODY) {
        None => Some(serde_json::Value::Null),
        Some(node) => read_json(cx, node, &table.what(SubmitKeys::BODY), &placeholders),
    };
    let what = table.what(SubmitKeys::JOB);
    let job = table
        .need(cx, SubmitKeys::JOB)
        .and_then(|node| read_single_place(cx, node, &what, Holder::Answer));
    let durable = match table.get(SubmitKeys::DURABLE) {
        None => Some(None),
        Some(node) => read_stage_name(cx, node, &table.what(SubmitKeys::DURABLE)).map(Some),
    };
    let (method, path) = request?;
    Some(SubmitRequest {
        role: role?,
        method,
        path,
        headers: headers?,
        body: body?,
        job: job?,
        durable: durable?,
    })
}

fn read_headers<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    placeholders: &Placeholders,
) -> Option<BTreeMap<String, Template>> {
    let mut whole = true;
    let mut headers = BTreeMap::new();
    for (name, key, value) in named(cx, node, title)? {
        whole &= check_header(cx, key, name).is_some();
        match template(cx, value, &format!("`{name}` in {title}"), placeholders) {
            Some(value) => _ = headers.insert(name.to_owned(), value),
            None => whole = false,
        }
    }
    whole.then_some(headers)
}

/// A JSON value whose strings are templates.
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
            let items: Vec<_> = items
                .iter()
                .map(|item| read_json(cx, item, title, placeholders))
                .collect();
            items.into_iter().collect::<Option<_>>().map(Json::Array)
        }
        Value::Table(_) => {
            let members: Vec<_> = named(cx, node, title)?
                .into_iter()
                .map(|(name, _, value)| {
                    Some((name.to_owned(), read_json(cx, value, title, placeholders)?))
                })
                .collect();
            members.into_iter().collect::<Option<_>>().map(Json::Object)
        }
    }
}

fn read_recognise<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<DependencyName, Recognise>> {
    let mut whole = true;
    let mut recognise = IndexMap::new();
    for (name, key, node) in named(cx, node, "`recognise`")? {
        let Some(names) = cx.dependency(key, name) else {
            whole = false;
            continue;
        };
        let title = format!("`recognise` for `{name}`");
        // An unknown protocol is reported where the dependency stands.
        let read = names
            .protocol
            .and_then(|protocol| match protocol.grammar().holder {
                None => read_binds(cx, node, &title),
                Some(Holder::Request) => read_places(cx, node, &title, Holder::Request)
                    .and_then(|places| check_segments(cx, node, name, &names.routes, places)),
                Some(holder) => read_values(cx, node, &title, holder),
            });
        match read {
            Some(read) => _ = recognise.insert(name.into(), read),
            None => whole = false,
        }
    }
    whole.then_some(recognise)
}

fn read_binds<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<Recognise> {
    if let Value::Text(written) = &node.value {
        choice(cx, node.span, title.to_owned(), written, &["any-bind"])?;
        return Some(Recognise::AnyBind);
    }
    let expected = "`any-bind` or a list like `[{ statement: …, bind: 1 }]`";
    read_list(cx, node, title, expected, read_bind).map(Recognise::Binds)
}

fn read_values<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    holder: Holder,
) -> Option<Recognise> {
    if let Value::Text(written) = &node.value {
        choice(cx, node.span, title.to_owned(), written, &["any-value"])?;
        return Some(Recognise::AnyValue);
    }
    let expected = "`any-value` or a list of places like `[{ body: $.id }]`";
    read_list(cx, node, title, expected, |cx, node, title| {
        read_place(cx, node, title, holder)
    })
    .map(Recognise::Places)
}

fn read_places<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    holder: Holder,
) -> Option<Recognise> {
    let expected = "a list of places like `[{ body: $.id }]`";
    read_list(cx, node, title, expected, |cx, node, title| {
        read_place(cx, node, title, holder)
    })
    .map(Recognise::Places)
}

/// A segment that is to be recognised must be named by a route.
fn check_segments(
    cx: &mut Context<'_>,
    node: &Node,
    dependency: &str,
    routes: &[&str],
    recognise: Recognise,
) -> Option<Recognise> {
    let Recognise::Places(places) = &recognise else {
        return Some(recognise);
    };
    for place in places {
        if let Place::Path(segment) = place
            && !routes
                .iter()
                .any(|route| route.contains(&format!("{{{segment}}}")))
        {
            let span = cx.source.narrow(node.span, segment);
            let (dependency, segment) = (dependency.to_owned(), segment.clone());
            cx.report(
                span,
                Defect::SegmentNowhere {
                    dependency,
                    segment,
                },
            );
            return None;
        }
    }
    Some(recognise)
}

fn read_kinds<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<IndexMap<String, MessageKind>> {
    let entries = named_things(cx, node, "`kinds`", Noun::Kind, &[])?;
    if entries.is_empty() {
        cx.report(
            node.anchor(),
            Defect::Empty {
                what: "`kinds`".to_owned(),
            },
        );
        return None;
    }
    let kinds: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| Some((name.to_owned(), read_kind(cx, name, node)?)))
        .collect();
    kinds.into_iter().collect()
}

keys! {
    KindKeys: "kind", "What a message may carry";

    /// The file with the content. It must exist.
    CONTENT("content") { shape: Text, default: Required, example: "orders/plain.txt" }
    /// Its media type.
    TYPE("type") { shape: Text, default: Required, example: "text/plain" }
    /// The process that dies of it: a death that is announced, and must be real.
    KILLS("kills") { shape: Text, default: Described("none"), example: "worker" }
}

fn read_kind<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<MessageKind> {
    let table = Table::read(cx, node, KindKeys::ALL, format!("kind `{name}`"))?;
    let what = table.what(KindKeys::CONTENT);
    let content = table.need(cx, KindKeys::CONTENT).and_then(|node| {
        let written = text(cx, node, &what)?;
        let path = cx.root.join(written);
        if !path.is_file() {
            cx.report(node.span, Defect::NoFile { path });
            return None;
        }
        Some(PathBuf::from(written))
    });
    let media_type = table
        .need_text(cx, KindKeys::TYPE)
        .and_then(|(written, span)| {
            let shaped = written.split_once('/').is_some_and(|(kind, rest)| {
                !kind.is_empty()
                    && !rest.is_empty()
                    && written.is_ascii()
                    && !written.contains('\n')
            });
            if !shaped {
                cx.report(
                    span,
                    Defect::MediaType {
                        written: written.to_owned(),
                    },
                );
                return None;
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
    })
}
