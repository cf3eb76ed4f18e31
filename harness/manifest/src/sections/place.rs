//! Reads selectors, which locate an ID or a captured value in a call.

use rehearsal_core::sql::Sql;

use super::pattern::read_sql;
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, item_path, number, text, wrong_type};
use crate::values::key_pattern::KeyPattern;
use crate::values::pipeline::{Pipeline, PipelineFault, split_pipeline};
use crate::values::place::{Holder, Place};
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// The source of a captured value.
#[derive(Clone, Debug)]
pub enum CapturePlace {
    /// A bind value of the first matching statement.
    Bind(BindPlace),
    /// A column of a returned row or of a table queue's row.
    Column(String),
    /// A part of an HTTP request or a queue message.
    Place(Place),
}

/// Selects one bind value of an SQL statement.
#[derive(Clone, Debug)]
pub struct BindPlace {
    /// Text that the statement must contain.
    pub statement: Sql,
    /// The one-based position of the bind value.
    pub position: usize,
}

/// The keys that choose the kind of selector.
const PLACES: &[&str] = &[
    SelectorKeys::BODY,
    SelectorKeys::HEADER,
    SelectorKeys::ATTRIBUTE,
    SelectorKeys::PATH,
    SelectorKeys::KEY,
];

keys! {
    SelectorKeys: "selector", "ID selectors";

    /// A JSON path in the body, optionally followed by decoders.
    BODY("body") { shape: Text, default: Unset, example: "$.Message | json | $.id" }
    /// An HTTP header name (case-insensitive), optionally followed by decoders.
    HEADER("header") { shape: Text, default: Unset, example: "X-Order" }
    /// A message attribute name, optionally followed by decoders. This also covers `MessageGroupId`
    /// in SQS, and headers and properties such as `message_id` in AMQP.
    ATTRIBUTE("attribute") { shape: Text, default: Unset, example: "order" }
    /// Either `message` or `job`. It selects the path segment that the route marks as `{message}`
    /// or `{job}`.
    PATH("path") { shape: Text, default: Unset, example: "message" }
    /// A Redis key pattern with `{job}` or `{message}` at the position of the ID.
    KEY("key") { shape: Text, default: Unset, example: "rq:job:{job}" }
}

/// Reads a selector such as `{ body: $.id }` or `{ header: X-Id }`.
pub(crate) fn read_place<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    holder: Holder,
) -> Option<Place> {
    let table = Table::read(cx, node, SelectorKeys::ALL, title)?;
    read_place_of(cx, &table, holder)
}

/// Reads a selector that must match a single value.
pub(crate) fn read_single_place<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    holder: Holder,
) -> Option<Place> {
    let place = read_place(cx, node, title, holder)?;
    let (Place::Body(pipeline) | Place::Header(_, pipeline) | Place::Attribute(_, pipeline)) =
        &place
    else {
        return Some(place);
    };
    if pipeline.finds_several() {
        let (key_path, written) = (title.to_owned(), pipeline.to_string());
        cx.report(node.anchor(), Defect::SeveralValues { key_path, written });
        return None;
    }
    Some(place)
}

fn read_place_of<'n>(cx: &mut Context<'n>, table: &Table<'n>, holder: Holder) -> Option<Place> {
    let (key, node) = table.exactly_one(cx, PLACES)?;
    if !has_place(holder, key) {
        let (key_path, holder) = (table.title.clone(), holder.name());
        cx.report(
            node.anchor(),
            Defect::PlaceDoesNotFit {
                key_path,
                key,
                holder,
            },
        );
        return None;
    }
    let key_path = table.key_path(key);
    if key == SelectorKeys::KEY {
        let pattern = read_key(cx, node, &key_path)?;
        if !pattern.has_id() {
            let written = pattern.to_string();
            cx.report(node.span, Defect::KeyWithoutId { written });
            return None;
        }
        return Some(Place::Key(pattern));
    }
    let written = text(cx, node, &key_path)?;
    match key {
        SelectorKeys::BODY => read_body(cx, node.span, written).map(Place::Body),
        SelectorKeys::HEADER => {
            let (name, pipeline) = read_named(cx, node.span, written)?;
            check_header(cx, node.span, name)?;
            Some(Place::Header(name.to_ascii_lowercase(), pipeline))
        }
        SelectorKeys::ATTRIBUTE => {
            let (name, pipeline) = read_named(cx, node.span, written)?;
            Some(Place::Attribute(name.to_owned(), pipeline))
        }
        _ => choice(cx, node.span, key_path, written, &["message", "job"])
            .map(|segment| Place::Path(segment.to_owned())),
    }
}

/// Parses a JSON path with optional decoders, such as `$.Message | json | $.id`.
fn read_body(cx: &mut Context<'_>, span: Span, written: &str) -> Option<Pipeline> {
    let parts = match split_pipeline(written) {
        Ok(parts) => parts,
        Err(error) => return refuse_pipeline(cx, span, written, error),
    };
    match (Pipeline::parse(&parts), parts.as_slice()) {
        (Ok(pipeline), _) => Some(pipeline),
        (Err(PipelineFault::JsonPath { error, .. }), [_]) => {
            let written = written.to_owned();
            cx.report(span, Defect::JsonPath { written, error });
            None
        }
        (Err(error), _) => refuse_pipeline(cx, span, written, error),
    }
}

/// Parses a name with optional decoders, such as `job | base64 | json | $.id`.
fn read_named<'t>(
    cx: &mut Context<'_>,
    span: Span,
    written: &'t str,
) -> Option<(&'t str, Pipeline)> {
    let read = split_pipeline(written)
        .and_then(|parts| Ok((parts[0], Pipeline::parse_tail(&parts[1..])?)));
    match read {
        Ok(read) => Some(read),
        Err(error) => refuse_pipeline(cx, span, written, error),
    }
}

fn refuse_pipeline<T>(
    cx: &mut Context<'_>,
    span: Span,
    written: &str,
    error: PipelineFault,
) -> Option<T> {
    let written = written.to_owned();
    cx.report(span, Defect::Pipeline { written, error });
    None
}

/// Checks that `name` is a valid HTTP header name.
pub(crate) fn check_header(cx: &mut Context<'_>, span: Span, name: &str) -> Option<()> {
    let token = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
    if !name.is_empty() && name.chars().all(token) {
        return Some(());
    }
    cx.report(
        span,
        Defect::HeaderName {
            name: name.to_owned(),
        },
    );
    None
}

keys! {
    BindKeys: "bind", "SQL bind values";

    /// Text that the SQL statement must contain.
    STATEMENT("statement") { shape: Text, default: Required, example: "insert into parcels" }
    /// The position of the bind value. For example, `2` selects `$2`.
    BIND("bind") { shape: Integer, default: Required, example: "2" }
}

/// Reads `{ statement: …, bind: 2 }`.
pub(crate) fn read_bind<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<BindPlace> {
    let table = Table::read(cx, node, BindKeys::ALL, title)?;
    read_bind_of(cx, &table)
}

fn read_bind_of<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<BindPlace> {
    let statement = table
        .need(cx, BindKeys::STATEMENT)
        .and_then(|node| read_sql(cx, node, &table.key_path(BindKeys::STATEMENT)));
    let key_path = table.key_path(BindKeys::BIND);
    // PostgreSQL stores the parameter count in 16 bits.
    let position = table
        .need(cx, BindKeys::BIND)
        .and_then(|node| number(cx, node, key_path, (1, 65_535)));
    Some(BindPlace {
        statement: statement?,
        position: usize::try_from(position?).ok()?,
    })
}

keys! {
    CaptureKeys: "capture", "Captured values";

    /// With `bind`: text that the SQL statement must contain. The first matching statement is used.
    STATEMENT(BindKeys::STATEMENT) { shape: Text, default: Unset, example: "insert into refused" }
    /// With `statement`: the position of the bind value to capture.
    BIND(BindKeys::BIND) { shape: Integer, default: Unset, example: "2" }
    /// The column to capture. After a `transaction`, it comes from the rows that the statement
    /// returns. Each row counts as one stage hit, so return the job ID too. After a `row` change
    /// other than `released`, it comes from the changed row.
    COLUMN("column") { shape: Text, default: Unset, example: "status" }
    /// A JSON path in the body. See `selector`.
    BODY(SelectorKeys::BODY) { shape: Text, default: Unset, example: "$.label" }
    /// An HTTP header name. See `selector`.
    HEADER(SelectorKeys::HEADER) { shape: Text, default: Unset, example: "X-Label" }
    /// A message attribute name. See `selector`.
    ATTRIBUTE(SelectorKeys::ATTRIBUTE) { shape: Text, default: Unset, example: "label" }
    /// A path segment, either `message` or `job`. See `selector`.
    PATH(SelectorKeys::PATH) { shape: Text, default: Unset, example: "job" }
    /// A Redis key pattern. See `selector`.
    KEY(SelectorKeys::KEY) { shape: Text, default: Unset, example: "job:{job}" }
}

/// Reads a capture: a column or bind value for PostgreSQL, or a selector for other protocols.
pub(crate) fn read_capture<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: String,
    holder: Option<Holder>,
    has_rows: bool,
) -> Option<CapturePlace> {
    let table = Table::read(cx, node, CaptureKeys::ALL, title)?;
    if let Some((column, _)) = table.text(cx, CaptureKeys::COLUMN)? {
        if !has_rows {
            table.refuse(
                cx,
                &[CaptureKeys::COLUMN],
                "an `after` stage with `transaction` or `row`",
            );
        }
        table.refuse(
            cx,
            &[CaptureKeys::STATEMENT, CaptureKeys::BIND],
            "a capture without `column`",
        );
        table.refuse(cx, PLACES, "a capture without `column`");
        return Some(CapturePlace::Column(column.to_owned()));
    }
    let binds = table
        .get(CaptureKeys::STATEMENT)
        .or(table.get(CaptureKeys::BIND));
    let places = PLACES.iter().find_map(|place| table.get(place));
    match (binds, places, holder) {
        (Some(_), Some(_), _) => {
            table.refuse(
                cx,
                if holder.is_none() {
                    PLACES
                } else {
                    &[CaptureKeys::STATEMENT, CaptureKeys::BIND]
                },
                if holder.is_none() {
                    "an HTTP or queue call"
                } else {
                    "a database call"
                },
            );
            None
        }
        (_, Some(_), Some(holder)) => read_place_of(cx, &table, holder).map(CapturePlace::Place),
        (_, None, None) => read_bind_of(cx, &table).map(CapturePlace::Bind),
        (_, Some(_), None) => {
            table.refuse(cx, PLACES, "an HTTP or queue call");
            None
        }
        (Some(_), None, Some(_)) => {
            table.refuse(
                cx,
                &[CaptureKeys::STATEMENT, CaptureKeys::BIND],
                "a database call",
            );
            None
        }
        (None, None, Some(_)) => {
            let (keys, table_title) = (PLACES.to_vec(), table.title.clone());
            cx.report(
                table.anchor,
                Defect::MissingOneOf {
                    keys,
                    table: table_title,
                },
            );
            None
        }
    }
}

/// Reads a non-empty list of selectors.
pub(crate) fn read_list<'n, T>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    expected: &'static str,
    mut read: impl FnMut(&mut Context<'n>, &'n Node, &str) -> Option<T>,
) -> Option<Vec<T>> {
    let Value::List(items) = &node.value else {
        return wrong_type(cx, node, title.to_owned(), expected);
    };
    if items.is_empty() {
        cx.report(
            node.span,
            Defect::Empty {
                key_path: title.to_owned(),
            },
        );
        return None;
    }
    let items: Vec<_> = items
        .iter()
        .enumerate()
        .map(|(index, item)| read(cx, item, &item_path(title, index)))
        .collect();
    items.into_iter().collect()
}

/// Returns whether the selector `key` can be used with this kind of content.
fn has_place(holder: Holder, key: &str) -> bool {
    match holder {
        Holder::Request => !matches!(key, SelectorKeys::ATTRIBUTE | SelectorKeys::KEY),
        Holder::Answer => matches!(key, SelectorKeys::BODY | SelectorKeys::HEADER),
        Holder::QueueMessage => matches!(key, SelectorKeys::BODY | SelectorKeys::ATTRIBUTE),
        Holder::Command => matches!(
            key,
            SelectorKeys::BODY | SelectorKeys::ATTRIBUTE | SelectorKeys::KEY
        ),
    }
}

/// Reads a Redis key pattern such as `jobs`, `rq:job:{job}` or `result:*`.
pub(crate) fn read_key<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
) -> Option<KeyPattern> {
    let written = text(cx, node, key_path)?;
    match KeyPattern::parse(written) {
        Ok(pattern) => Some(pattern),
        Err(part) => {
            let written = written.to_owned();
            cx.report(node.span, Defect::KeyPattern { written, part });
            None
        }
    }
}
