//! Reads the routes of an HTTP dependency.

use super::DependencyKeys;
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::protocol::http::{HttpConfig, ReplyBody, Route, RouteReply, writes_by_method};
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{choice, list, scalar, text};
use crate::sections::pattern::read_request_pattern;
use crate::sections::place::{PlaceKeys, check_header, read_place};
use crate::values::place::{Holder, Place};
use crate::values::template::Template;
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

pub(super) fn read_http<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    provide: Option<&str>,
) -> Option<HttpConfig> {
    let stub = provide.is_none_or(|provide| provide == "stub" || provide == "embedded");
    let routes = match table.get(DependencyKeys::ROUTES) {
        None if stub => table.need(cx, DependencyKeys::ROUTES).map(|_| Vec::new())?,
        None => Vec::new(),
        Some(node) => read_routes(cx, node, &table.what(DependencyKeys::ROUTES), stub)?,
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

keys! {
    RouteKeys: "route", "One route of an outside service";

    /// The request, with `{message}`, `{job}` or `*` as segments.
    ON("on") { shape: Text, default: Required, example: "POST /parcels" }
    /// Whether such a request is an outside write: it is counted, and of each job performed once at
    /// each route.
    WRITE("write") {
        shape: Flag,
        default: Described("by its method: all but GET, HEAD and OPTIONS, where nothing is stored"),
        example: "false",
    }
    /// Whether what is put, posted and deleted here is kept, and given back by GET: 404 once it was
    /// deleted. The key is the path, and behind a path without `{…}` or `*` the job. Declared
    /// messages are there from the beginning, with their content or the text of `reply`; at paths
    /// with `{job}` only where no route of them puts or posts anything. It holds for all routes
    /// with the same paths.
    STORE("store") { shape: Flag, default: Literal("false"), example: "true" }
    /// Where the request says which job it is for. Where a list stands there, one write is for all
    /// of them. See `place`.
    JOB("job") {
        shape: Any,
        default: Described("the segment in `on`, if any"),
        example: "{ body: $.order }",
    }
    /// Where the request says for which group of jobs it is: a callback when a batch is done, say.
    /// A group has one write. See `place`.
    GROUP("group") { shape: Any, default: Described("none"), example: "{ body: $.batch }" }
    /// Of a route that writes: the service honours idempotency keys. See `idempotency`.
    IDEMPOTENCY("idempotency") {
        shape: Table(IdempotencyKeys::ALL),
        default: Described("it performs every write"),
        example: "{ header: Idempotency-Key }",
    }
    /// What the stub answers. See `reply`.
    REPLY("reply") {
        shape: Table(ReplyKeys::ALL),
        default: Described("200 with nothing"),
        example: "{ status: 202 }",
    }
    /// Instead of `reply`: what it answers one after the other, whoever asks; the last repeats. An
    /// error (400 and above) performs nothing, here as in `reply`.
    REPLIES("replies") {
        shape: List(&Table(ReplyKeys::ALL)),
        default: Described("`reply` alone"),
        example: "[{ status: 503 }, { status: 201 }]",
    }
}

fn read_route<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: String,
    stub: bool,
) -> Option<Route> {
    let table = Table::read(cx, node, RouteKeys::ALL, title)?;
    let what = table.what(RouteKeys::ON);
    let on = table.need(cx, RouteKeys::ON).and_then(|node| {
        let written = text(cx, node, &what)?;
        read_request_pattern(cx, node, written)
    });
    let write = match table.get(RouteKeys::WRITE) {
        None => Some(None),
        Some(_) => table.flag_or(cx, RouteKeys::WRITE, false).map(Some),
    };
    let store = table.flag(cx, RouteKeys::STORE);
    let path = on.as_ref().map(|(_, path)| path.as_str());
    let job = read_place_of_route(cx, &table, RouteKeys::JOB, path);
    let group = read_place_of_route(cx, &table, RouteKeys::GROUP, path);
    let key_header = match table.get(RouteKeys::IDEMPOTENCY) {
        Some(node) => {
            let by_method = on
                .as_ref()
                .is_none_or(|(method, _)| writes_by_method(method, store == Some(true)));
            if write.is_some_and(|write| !write.unwrap_or(by_method)) {
                table.refuse(cx, &[RouteKeys::IDEMPOTENCY], "a route that writes");
            }
            read_idempotency(cx, node, &table.what(RouteKeys::IDEMPOTENCY)).map(Some)
        }
        None => Some(None),
    };
    if !stub {
        let own = "a dependency with `provide: stub`";
        let own_keys = [RouteKeys::STORE, RouteKeys::REPLY, RouteKeys::REPLIES];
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
            key: PlaceKeys::PATH,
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
    match (table.get(RouteKeys::REPLY), table.get(RouteKeys::REPLIES)) {
        (None, None) => Some(vec![(plain, span)]),
        (Some(node), None) => {
            read_reply(cx, node, &table.what(RouteKeys::REPLY)).map(|one| vec![one])
        }
        (None, Some(node)) => {
            let title = table.what(RouteKeys::REPLIES);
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
            table.exactly_one(cx, &[RouteKeys::REPLY, RouteKeys::REPLIES]);
            None
        }
    }
}

keys! {
    IdempotencyKeys: "idempotency", "A service that honours keys";

    /// The header that carries the key. Its value may name settings; if it is empty then, no key is
    /// honoured.
    HEADER("header") { shape: Text, default: Required, example: "Idempotency-Key" }
}

/// `{ header: Idempotency-Key }`.
fn read_idempotency<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<Template> {
    let table = Table::read(cx, node, IdempotencyKeys::ALL, title)?;
    let what = table.what(IdempotencyKeys::HEADER);
    let node = table.need(cx, IdempotencyKeys::HEADER)?;
    let written = text(cx, node, &what)?;
    let header = cx.template(node.span, written, &Placeholders::of_settings(&cx.names))?;
    if header.placeholders().next().is_none() {
        check_header(cx, node.span, written)?;
    }
    Some(header)
}

keys! {
    ReplyKeys: "reply", "What a stub answers";

    /// The status code, from 200 to 599.
    STATUS("status") { shape: Integer, default: Literal("200"), example: "202" }
    /// `empty`; `message`: the content of the message that the request is about, with its media
    /// type; or a text. See `reply body`.
    BODY("body") {
        shape: AnyOf(&[Word("empty"), Word("message"), Table(ReplyBodyKeys::ALL)]),
        default: Literal("empty"),
        example: "message",
    }
}

fn read_reply<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<(RouteReply, Span)> {
    let table = Table::read(cx, node, ReplyKeys::ALL, title)?;
    let status = table.number(cx, ReplyKeys::STATUS, (200, 599));
    let body = match table.get(ReplyKeys::BODY) {
        None => Some((ReplyBody::Empty, node.span)),
        Some(node) => {
            read_reply_body(cx, node, &table.what(ReplyKeys::BODY)).map(|body| (body, node.span))
        }
    };
    let (body, span) = body?;
    let status = u16::try_from(status?).ok()?;
    Some((RouteReply { status, body }, span))
}

keys! {
    ReplyBodyKeys: "reply body", "A text as an answer";

    /// The text.
    TEXT("text") { shape: Text, default: Required, example: "accepted" }
}

/// `empty`, `message`, or `{ text: … }`.
fn read_reply_body<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<ReplyBody> {
    if matches!(node.value, Value::Table(_)) {
        let table = Table::read(cx, node, ReplyBodyKeys::ALL, title)?;
        let what = table.what(ReplyBodyKeys::TEXT);
        let node = table.need(cx, ReplyBodyKeys::TEXT)?;
        return scalar(cx, node, &what).map(|text| ReplyBody::Text(text.to_owned()));
    }
    let written = text(cx, node, title)?;
    match choice(
        cx,
        node.span,
        title.to_owned(),
        written,
        &ReplyKeys::ALL.key(ReplyKeys::BODY).shape.words(),
    )? {
        "message" => Some(ReplyBody::Message),
        _ => Some(ReplyBody::Empty),
    }
}
