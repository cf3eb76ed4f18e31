//! Reads the routes of an HTTP dependency.

use super::DependencyKeys;
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::http::{HttpConfig, ReplyBody, Route, RouteReply, is_write_by_default};
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{child_path, choice, item_path, list, mapping, read_each, scalar, text};
use crate::sections::pattern::read_request_pattern;
use crate::sections::selector::{SelectorKeys, check_header, read_selector};
use crate::values::selector::{Selector, SelectorTarget};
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
        None if stub => table
            .require(cx, DependencyKeys::ROUTES)
            .map(|_| Vec::new())?,
        None => Vec::new(),
        Some(node) => read_routes(cx, node, &table.key_path(DependencyKeys::ROUTES), stub)?,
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
    read_each(items.iter().enumerate(), |(index, node)| {
        let title = item_path(title, index);
        read_route(cx, node, title, stub)
    })
}

keys! {
    RouteKeys: "route", "HTTP routes";

    /// The method and path to match. A path segment can be `{message}`, `{job}` or `*`.
    ON("on") { shape: Text, default: Required, example: "POST /parcels" }
    /// Whether a matching request is an external write. Writes are counted, and each job may write
    /// to each route only once.
    WRITE("write") {
        shape: Flag,
        default: Described("`true`, except for GET, HEAD, OPTIONS and routes with `store`"),
        example: "false",
    }
    /// Makes the stub act as a key-value store for all routes with this path. PUT and POST store a
    /// value, GET returns it, and GET after DELETE returns 404. The key is the request path. If the
    /// path has no wildcard, the key also includes the job ID. Initially, the store has one entry
    /// per message, which holds the message's content or the text of `reply`. The store starts
    /// empty instead if the path contains `{job}` and has a PUT or POST route.
    STORE("store") { shape: Flag, default: Literal("false"), example: "true" }
    /// Selects the job ID in the request. If the selector finds several IDs, the request counts as
    /// one write for each job. See `selector`.
    JOB("job") {
        shape: Any,
        default: Described("the `{job}` or `{message}` segment of `on`, if any"),
        example: "{ body: $.order }",
    }
    /// Selects the ID of a group of jobs, for example in a callback for a finished batch. Only one
    /// write is allowed per group. See `selector`.
    GROUP("group") { shape: Any, default: Described("none"), example: "{ body: $.batch }" }
    /// Declares that the service deduplicates writes by an idempotency key. See `idempotency`.
    IDEMPOTENCY("idempotency") {
        shape: Table(IdempotencyKeys::ALL),
        default: Described("no deduplication"),
        example: "{ header: Idempotency-Key }",
    }
    /// The stub's reply. See `reply`.
    REPLY("reply") {
        shape: Table(ReplyKeys::ALL),
        default: Described("status 200 with an empty body"),
        example: "{ status: 202 }",
    }
    /// A sequence of replies to use instead of `reply`. All callers share the sequence, and the
    /// last reply repeats. A request that gets status 400 or above does not count as a write.
    REPLIES("replies") {
        shape: List(&Table(ReplyKeys::ALL)),
        default: Described("the value of `reply`"),
        example: "[{ status: 503 }, { status: 201 }]",
    }
}

/// Reads one entry of `routes`. `stub` is whether the harness itself answers the requests.
fn read_route<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: String,
    stub: bool,
) -> Option<Route> {
    let table = Table::read(cx, node, RouteKeys::ALL, title)?;
    let key_path = table.key_path(RouteKeys::ON);
    let on = table.require(cx, RouteKeys::ON).and_then(|node| {
        let written = text(cx, node, &key_path)?;
        read_request_pattern(cx, node, written)
    });
    let write = match table.get(RouteKeys::WRITE) {
        None => Some(None),
        Some(_) => table.flag_or(cx, RouteKeys::WRITE, false).map(Some),
    };
    let store = table.flag(cx, RouteKeys::STORE);
    let path = on.as_ref().map(|(_, path)| path.as_str());
    let job = read_route_selector(cx, &table, RouteKeys::JOB, path);
    let group = read_route_selector(cx, &table, RouteKeys::GROUP, path);
    let key_header = match table.get(RouteKeys::IDEMPOTENCY) {
        Some(node) => {
            let by_method = on
                .as_ref()
                .is_none_or(|(method, _)| is_write_by_default(method, store == Some(true)));
            // Only a write can be deduplicated. `write` is `Some(None)` if that key is absent, and
            // the default for the method then applies.
            if write.is_some_and(|write| !write.unwrap_or(by_method)) {
                table.reject(
                    cx,
                    &[RouteKeys::IDEMPOTENCY],
                    "a route that counts as an external write",
                );
            }
            read_idempotency(cx, node, &table.key_path(RouteKeys::IDEMPOTENCY)).map(Some)
        }
        None => Some(None),
    };
    if !stub {
        let applies_to = "a dependency with `provide: stub`";
        let stub_keys = [RouteKeys::STORE, RouteKeys::REPLY, RouteKeys::REPLIES];
        table.reject(cx, &stub_keys, applies_to);
    }
    let replies = read_replies(cx, &table, node.span, stub);
    let (method, path) = on?;
    let job = job?;
    let group = group?;
    let key_header = key_header?;
    let replies = replies?;
    // A reply with `body: message` must know which message to return. The route therefore needs an
    // ID in its path, or a `job` selector.
    let has_id_in_path = path
        .split('/')
        .any(|part| matches!(part, "{message}" | "{job}"));
    let with_message = replies
        .iter()
        .find(|(reply, _)| matches!(reply.body, ReplyBody::Message));
    if let (Some((_, span)), false, true) = (with_message, has_id_in_path, job.is_none()) {
        return cx.fail(*span, ManifestErrorKind::ReplyWithoutMessage);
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

/// Reads a route's `job` or `group` selector.
#[expect(
    clippy::option_option,
    reason = "distinguishes an invalid key from an absent one"
)]
fn read_route_selector<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
    path: Option<&str>,
) -> Option<Option<Selector>> {
    let Some(node) = table.get(key) else {
        return Some(None);
    };
    let key_path = table.key_path(key);
    let selector = read_selector(cx, node, &key_path, SelectorTarget::Request)?;
    if let (Selector::Path(segment), Some(path)) = (&selector, path)
        && !path.split('/').any(|part| part == format!("{{{segment}}}"))
    {
        let kind = ManifestErrorKind::UnsupportedSelector {
            key_path,
            key: SelectorKeys::PATH,
            holder: "a route without that path segment",
        };
        return cx.fail(node.span, kind);
    }
    Some(Some(selector))
}

/// Reads `reply` or `replies`. The default is an empty 200 response.
fn read_replies<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    span: Span,
    stub: bool,
) -> Option<Vec<(RouteReply, Span)>> {
    let default_reply = RouteReply {
        status: 200,
        headers: Vec::new(),
        body: ReplyBody::Empty,
    };
    if !stub {
        return Some(vec![(default_reply, span)]);
    }
    match (table.get(RouteKeys::REPLY), table.get(RouteKeys::REPLIES)) {
        (None, None) => Some(vec![(default_reply, span)]),
        (Some(node), None) => {
            read_reply(cx, node, &table.key_path(RouteKeys::REPLY)).map(|one| vec![one])
        }
        (None, Some(node)) => {
            let title = table.key_path(RouteKeys::REPLIES);
            let items = list(cx, node, &title)?;
            if items.is_empty() {
                return cx.fail_empty(node.span, &title);
            }
            read_each(items.iter().enumerate(), |(index, node)| {
                read_reply(cx, node, &item_path(&title, index))
            })
        }
        (Some(_), Some(_)) => {
            table.exactly_one(cx, &[RouteKeys::REPLY, RouteKeys::REPLIES]);
            None
        }
    }
}

keys! {
    IdempotencyKeys: "idempotency", "Idempotency keys";

    /// The header that carries the idempotency key. It can refer to a setting, and an empty value
    /// disables deduplication.
    HEADER("header") { shape: Text, default: Required, example: "Idempotency-Key" }
}

fn read_idempotency<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<Template> {
    let table = Table::read(cx, node, IdempotencyKeys::ALL, title)?;
    let key_path = table.key_path(IdempotencyKeys::HEADER);
    let node = table.require(cx, IdempotencyKeys::HEADER)?;
    let written = text(cx, node, &key_path)?;
    let header = cx.template(node.span, written, &Placeholders::settings_only(&cx.names))?;
    if header.placeholders().next().is_none() {
        check_header(cx, node.span, written)?;
    }
    Some(header)
}

keys! {
    ReplyKeys: "reply", "Stub replies";

    /// The status code, from 200 to 599.
    STATUS("status") { shape: Integer, default: Literal("200"), example: "202" }
    /// The response headers. `Content-Type` is inferred from the body unless you set it.
    HEADERS("headers") {
        shape: Map(&Scalar),
        default: Described("none"),
        example: "{ Retry-After: 3 }",
    }
    /// The response body: `empty`, `message` or `{ text: … }`. `message` returns the content and
    /// media type of the message that the request refers to. See `reply body`.
    BODY("body") {
        shape: AnyOf(&[Word("empty"), Word("message"), Table(ReplyBodyKeys::ALL)]),
        default: Literal("empty"),
        example: "message",
    }
}

fn read_reply<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<(RouteReply, Span)> {
    let table = Table::read(cx, node, ReplyKeys::ALL, title)?;
    let status = table.number(cx, ReplyKeys::STATUS, (200, 599));
    let headers = table.or_default(cx, ReplyKeys::HEADERS, read_headers);
    let body = match table.get(ReplyKeys::BODY) {
        None => Some((ReplyBody::Empty, node.span)),
        Some(node) => read_reply_body(cx, node, &table.key_path(ReplyKeys::BODY))
            .map(|body| (body, node.span)),
    };
    let (body, span) = body?;
    let status = u16::try_from(status?).ok()?;
    let reply = RouteReply {
        status,
        headers: headers?,
        body,
    };
    Some((reply, span))
}

fn read_headers<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<Vec<(String, String)>> {
    let entries = mapping(cx, node, title)?;
    read_each(entries, |(name, span, node)| {
        check_header(cx, span, name)?;
        // A block scalar ends with a line break, which would end the head of the response.
        let lines: Vec<&str> = scalar(cx, node, &child_path(title, name))?
            .lines()
            .collect();
        Some((name.to_owned(), lines.join(" ")))
    })
}

keys! {
    ReplyBodyKeys: "reply body", "Text replies";

    /// The text of the response body.
    TEXT("text") { shape: Text, default: Required, example: "accepted" }
}

/// Reads `empty`, `message` or `{ text: … }`.
fn read_reply_body<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<ReplyBody> {
    if matches!(node.value, Value::Table(_)) {
        let table = Table::read(cx, node, ReplyBodyKeys::ALL, title)?;
        let key_path = table.key_path(ReplyBodyKeys::TEXT);
        let node = table.require(cx, ReplyBodyKeys::TEXT)?;
        return scalar(cx, node, &key_path).map(|text| ReplyBody::Text(text.to_owned()));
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
