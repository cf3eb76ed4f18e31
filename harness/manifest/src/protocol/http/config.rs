//! The routes of a service, as a manifest describes them.

use crate::context::Context;
use crate::node::{Node, Value};
use crate::pattern::read_request_pattern;
use crate::place::{check_header, read_place};
use crate::placeholders::Placeholders;
use crate::protocol::Config;
use crate::table::Table;
use crate::value::{choice, list, scalar, text};
use crate::{Defect, Holder, Place, Section, Span, Template, keys};

/// What a manifest says of a service.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    /// What is asked of it, and what the harness answers when it plays it.
    pub routes: Vec<Route>,
}

impl Config for HttpConfig {}

/// One route of an outside service.
#[derive(Clone, Debug)]
pub struct Route {
    pub method: String,
    /// The path; a segment `{message}` takes the message's name, `{job}` its job id,
    /// `*` anything.
    pub path: String,
    /// Whether a request here is a write that counts toward the outside requests, where
    /// the manifest says so; else its method tells ([`Route::writes`]).
    pub write: Option<bool>,
    /// Whether what is put, posted and deleted here is kept by key.
    pub store: bool,
    /// Where the request says which job it is for, or which jobs.
    pub job: Option<Place>,
    /// Where the request says for which group of jobs it is: a group has one write.
    pub group: Option<Place>,
    /// The header whose value is honoured as an idempotency key: a write that was
    /// performed under a key is not performed under it again. Empty is none.
    pub key_header: Option<Template>,
    /// What it answers, one after the other; the last repeats. Never empty.
    pub replies: Vec<RouteReply>,
}

impl Route {
    /// Whether a request with this method is an outside write. What a stub keeps by key is
    /// state of its own, and no write unless the manifest says so.
    pub fn writes(&self, method: &str) -> bool {
        self.write
            .unwrap_or_else(|| writes_by_method(method, self.store))
    }

    /// Whether it may take a write at all.
    pub fn may_write(&self) -> bool {
        self.writes(&self.method)
    }

    /// How the manifest writes it: `POST /parcels`.
    pub fn on(&self) -> String {
        format!("{} {}", self.method, self.path)
    }
}

/// Whether a route is an outside write where the manifest does not say.
fn writes_by_method(method: &str, store: bool) -> bool {
    !store && !super::reads(method)
}

/// One answer of a route.
#[derive(Clone, Debug)]
pub struct RouteReply {
    /// The status code.
    pub status: u16,
    /// What it holds.
    pub body: ReplyBody,
}

/// What a stub answers with.
#[derive(Clone, Debug)]
pub enum ReplyBody {
    /// Nothing.
    Empty,
    /// This text.
    Text(String),
    /// The content of the message that the request is about, with its media type.
    Message,
}

pub(super) fn read(section: &mut Section<'_, '_>) -> Option<HttpConfig> {
    let Section { cx, table, provide } = section;
    let stub = provide.is_none_or(|provide| provide == "stub" || provide == "embedded");
    let routes = match table.get("routes") {
        None if stub => table.need(cx, "routes").map(|_| Vec::new())?,
        None => Vec::new(),
        Some(node) => read_routes(cx, node, &table.what("routes"), stub)?,
    };
    Some(HttpConfig { routes })
}

fn read_routes<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    stub: bool,
) -> Option<Vec<Route>> {
    let items = list(cx, node, title)?;
    let routes: Vec<_> = items
        .iter()
        .enumerate()
        .map(|(index, node)| {
            let title = format!("route {} of {title}", index + 1);
            read_route(cx, node, title, stub)
        })
        .collect();
    routes.into_iter().collect()
}

fn read_route<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: String,
    stub: bool,
) -> Option<Route> {
    let table = Table::read(cx, node, keys::ROUTE, title)?;
    let what = table.what("on");
    let on = table.need(cx, "on").and_then(|node| {
        let written = text(cx, node, &what)?;
        read_request_pattern(cx, node, written)
    });
    let write = match table.get("write") {
        None => Some(None),
        Some(_) => table.flag(cx, "write", false).map(Some),
    };
    let store = table.flag(cx, "store", false);
    let path = on.as_ref().map(|(_, path)| path.as_str());
    let job = read_place_of_route(cx, &table, "job", path);
    let group = read_place_of_route(cx, &table, "group", path);
    let key_header = match table.get("idempotency") {
        Some(node) => {
            let by_method = on
                .as_ref()
                .is_none_or(|(method, _)| writes_by_method(method, store == Some(true)));
            if write.is_some_and(|write| !write.unwrap_or(by_method)) {
                table.refuse(cx, &["idempotency"], "a route that writes");
            }
            read_idempotency(cx, node, &table.what("idempotency")).map(Some)
        }
        None => Some(None),
    };
    if !stub {
        let own = "a dependency with `provide: stub`";
        let own_keys = ["store", "reply", "replies"];
        table.refuse(cx, &own_keys, own);
    }
    let replies = read_replies(cx, &table, node.span, stub);
    let (method, path) = on?;
    let (job, group, key_header, replies) = (job?, group?, key_header?, replies?);
    let named = path
        .split('/')
        .any(|part| matches!(part, "{message}" | "{job}"));
    let with_message = replies
        .iter()
        .find(|(reply, _)| matches!(reply.body, ReplyBody::Message));
    if let (Some((_, span)), false, true) = (with_message, named, job.is_none()) {
        cx.report(*span, Defect::ReplyWithoutMessage);
        return None;
    }
    Some(Route {
        method,
        path,
        write: write?,
        store: store?,
        job,
        group,
        key_header,
        replies: replies.into_iter().map(|(reply, _)| reply).collect(),
    })
}

/// Where a request says for whom it is.
#[expect(clippy::option_option, reason = "absent, or there and unsound")]
fn read_place_of_route<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
    path: Option<&str>,
) -> Option<Option<Place>> {
    let Some(node) = table.get(key) else {
        return Some(None);
    };
    let what = table.what(key);
    let place = read_place(cx, node, &what, Holder::Request)?;
    if let (Place::Path(segment), Some(path)) = (&place, path)
        && !path.split('/').any(|part| part == format!("{{{segment}}}"))
    {
        let defect = Defect::PlaceDoesNotFit {
            what,
            key: "path",
            holder: "this route",
        };
        cx.report(node.span, defect);
        return None;
    }
    Some(Some(place))
}

/// `reply`, or `replies` one after the other; without either an empty answer.
fn read_replies<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    span: Span,
    stub: bool,
) -> Option<Vec<(RouteReply, Span)>> {
    let plain = RouteReply {
        status: 200,
        body: ReplyBody::Empty,
    };
    if !stub {
        return Some(vec![(plain, span)]);
    }
    match (table.get("reply"), table.get("replies")) {
        (None, None) => Some(vec![(plain, span)]),
        (Some(node), None) => read_reply(cx, node, &table.what("reply")).map(|one| vec![one]),
        (None, Some(node)) => {
            let title = table.what("replies");
            let items = list(cx, node, &title)?;
            if items.is_empty() {
                cx.report(node.span, Defect::Empty { what: title });
                return None;
            }
            let replies: Vec<_> = items
                .iter()
                .enumerate()
                .map(|(index, node)| {
                    read_reply(cx, node, &format!("reply {} of {title}", index + 1))
                })
                .collect();
            replies.into_iter().collect()
        }
        (Some(_), Some(_)) => {
            table.exactly_one(cx, &["reply", "replies"]);
            None
        }
    }
}

/// `{ header: Idempotency-Key }`.
fn read_idempotency<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<Template> {
    let table = Table::read(cx, node, keys::IDEMPOTENCY, title)?;
    let what = table.what("header");
    let node = table.need(cx, "header")?;
    let written = text(cx, node, &what)?;
    let header = cx.template(node.span, written, &Placeholders::of_settings(&cx.names))?;
    if header.placeholders().next().is_none() {
        check_header(cx, node.span, written)?;
    }
    Some(header)
}

fn read_reply<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<(RouteReply, Span)> {
    let table = Table::read(cx, node, keys::REPLY, title)?;
    let status = table.number(cx, "status", 200, (200, 599));
    let body = match table.get("body") {
        None => Some((ReplyBody::Empty, node.span)),
        Some(node) => read_reply_body(cx, node, &table.what("body")).map(|body| (body, node.span)),
    };
    let (body, span) = body?;
    let status = u16::try_from(status?).ok()?;
    Some((RouteReply { status, body }, span))
}

/// `empty`, `message`, or `{ text: … }`.
fn read_reply_body<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<ReplyBody> {
    if matches!(node.value, Value::Table(_)) {
        let table = Table::read(cx, node, keys::REPLY_BODY, title)?;
        let what = table.what("text");
        let node = table.need(cx, "text")?;
        return scalar(cx, node, &what).map(|text| ReplyBody::Text(text.to_owned()));
    }
    let written = text(cx, node, title)?;
    match choice(
        cx,
        node.span,
        title.to_owned(),
        written,
        &["empty", "message"],
    )? {
        "message" => Some(ReplyBody::Message),
        _ => Some(ReplyBody::Empty),
    }
}
