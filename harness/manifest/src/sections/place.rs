//! Reading where an id stands in a call.

use rehearsal_core::sql::Sql;

use super::pattern::read_sql;
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, number, text, wrong_type};
use crate::values::key_pattern::KeyPattern;
use crate::values::pipeline::{Pipeline, PipelineFault, split_pipeline};
use crate::values::place::{Holder, Place};
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// Where a captured value stands.
#[derive(Clone, Debug)]
pub enum CapturePlace {
    /// A bind value of the first statement that contains this text.
    Bind(BindPlace),
    /// A column of the rows that a statement returns, or of a row of a queue.
    Column(String),
    /// A place in an HTTP request or a queue message.
    Place(Place),
}

/// A bind value that names a job.
#[derive(Clone, Debug)]
pub struct BindPlace {
    /// The statement, see [`Pattern::Statement`].
    pub statement: Sql,
    /// The position, from 1.
    pub position: usize,
}

/// The keys of a place.
const PLACES: &[&str] = &[
    PlaceKeys::BODY,
    PlaceKeys::HEADER,
    PlaceKeys::ATTRIBUTE,
    PlaceKeys::PATH,
    PlaceKeys::KEY,
];

keys! {
    PlaceKeys: "place", "Where an id stands in a call";

    /// A JSON path in the body, and decoders.
    BODY("body") { shape: Text, default: Unset, example: "$.Message | json | $.id" }
    /// A header, in any case, and decoders.
    HEADER("header") { shape: Text, default: Unset, example: "X-Order" }
    /// An attribute of a queue message (also its `MessageGroupId`), and decoders.
    ATTRIBUTE("attribute") { shape: Text, default: Unset, example: "order" }
    /// `message` or `job`: the segment that a route names `{message}` or `{job}`.
    PATH("path") { shape: Text, default: Unset, example: "message" }
    /// redis: a key with `{job}` or `{message}` where the id stands.
    KEY("key") { shape: Text, default: Unset, example: "rq:job:{job}" }
}

/// `{ body: $.id }`, `{ header: X-Id }`, `{ attribute: id }` or `{ path: message }`.
pub(crate) fn read_place<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    holder: Holder,
) -> Option<Place> {
    let table = Table::read(cx, node, PlaceKeys::ALL, title)?;
    read_place_of(cx, &table, holder)
}

/// A place that holds one value.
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
        let (what, written) = (title.to_owned(), pipeline.to_string());
        cx.report(node.anchor(), Defect::SeveralValues { what, written });
        return None;
    }
    Some(place)
}

fn read_place_of<'n>(cx: &mut Context<'n>, table: &Table<'n>, holder: Holder) -> Option<Place> {
    let (key, node) = table.exactly_one(cx, PLACES)?;
    if !has_place(holder, key) {
        let (what, holder) = (table.title.clone(), holder.name());
        cx.report(node.anchor(), Defect::PlaceDoesNotFit { what, key, holder });
        return None;
    }
    let what = table.what(key);
    if key == PlaceKeys::KEY {
        let pattern = read_key(cx, node, &what)?;
        if !pattern.has_id() {
            let (written, part) = (pattern.to_string(), "no id".to_owned());
            cx.report(node.span, Defect::KeyPattern { written, part });
            return None;
        }
        return Some(Place::Key(pattern));
    }
    let written = text(cx, node, &what)?;
    match key {
        PlaceKeys::BODY => read_body(cx, node.span, written).map(Place::Body),
        PlaceKeys::HEADER => {
            let (name, pipeline) = read_named(cx, node.span, written)?;
            check_header(cx, node.span, name)?;
            Some(Place::Header(name.to_ascii_lowercase(), pipeline))
        }
        PlaceKeys::ATTRIBUTE => {
            let (name, pipeline) = read_named(cx, node.span, written)?;
            Some(Place::Attribute(name.to_owned(), pipeline))
        }
        _ => choice(cx, node.span, what, written, &["message", "job"])
            .map(|segment| Place::Path(segment.to_owned())),
    }
}

/// `$.id`, or with decoders `$.Message | json | $.id`.
fn read_body(cx: &mut Context<'_>, span: Span, written: &str) -> Option<Pipeline> {
    let parts = match split_pipeline(written) {
        Ok(parts) => parts,
        Err(fault) => return refuse_pipeline(cx, span, written, fault),
    };
    match (Pipeline::parse(&parts), parts.as_slice()) {
        (Ok(pipeline), _) => Some(pipeline),
        (Err(PipelineFault::JsonPath { fault, .. }), [_]) => {
            let written = written.to_owned();
            cx.report(span, Defect::JsonPath { written, fault });
            None
        }
        (Err(fault), _) => refuse_pipeline(cx, span, written, fault),
    }
}

/// A name, and perhaps decoders: `job | base64 | json | $.id`.
fn read_named<'t>(
    cx: &mut Context<'_>,
    span: Span,
    written: &'t str,
) -> Option<(&'t str, Pipeline)> {
    let read = split_pipeline(written)
        .and_then(|parts| Ok((parts[0], Pipeline::parse_tail(&parts[1..])?)));
    match read {
        Ok(read) => Some(read),
        Err(fault) => refuse_pipeline(cx, span, written, fault),
    }
}

fn refuse_pipeline<T>(
    cx: &mut Context<'_>,
    span: Span,
    written: &str,
    fault: PipelineFault,
) -> Option<T> {
    let written = written.to_owned();
    cx.report(span, Defect::Pipeline { written, fault });
    None
}

/// Reports a header's name that HTTP does not allow.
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
    BindKeys: "bind", "A bind value";

    /// A text of the statement, as under `call`.
    STATEMENT("statement") { shape: Text, default: Required, example: "insert into parcels" }
    /// The position of the value, from 1: `2` is `$2`.
    BIND("bind") { shape: Integer, default: Required, example: "2" }
}

/// `{ statement: …, bind: 2 }`.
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
        .and_then(|node| read_sql(cx, node, table));
    let what = table.what(BindKeys::BIND);
    // PostgreSQL counts parameters in sixteen bits.
    let position = table
        .need(cx, BindKeys::BIND)
        .and_then(|node| number(cx, node, what, (1, 65_535)));
    Some(BindPlace {
        statement: statement?,
        position: usize::try_from(position?).ok()?,
    })
}

keys! {
    CaptureKeys: "capture", "A value taken from a call";

    /// See `bind`: the first statement with this text.
    STATEMENT(BindKeys::STATEMENT) { shape: Text, default: Unset, example: "insert into refused" }
    /// See `bind`.
    BIND(BindKeys::BIND) { shape: Integer, default: Unset, example: "2" }
    /// `after` a `transaction`: a column of what its statement returns; each row is a passage, so
    /// let it return the id too. After a `row` (but not `released`): a column of that row.
    COLUMN("column") { shape: Text, default: Unset, example: "status" }
    /// See `place`.
    BODY(PlaceKeys::BODY) { shape: Text, default: Unset, example: "$.label" }
    /// See `place`.
    HEADER(PlaceKeys::HEADER) { shape: Text, default: Unset, example: "X-Label" }
    /// See `place`.
    ATTRIBUTE(PlaceKeys::ATTRIBUTE) { shape: Text, default: Unset, example: "label" }
    /// See `place`.
    PATH(PlaceKeys::PATH) { shape: Text, default: Unset, example: "job" }
    /// See `place`.
    KEY(PlaceKeys::KEY) { shape: Text, default: Unset, example: "job:{job}" }
}

/// A captured value: a bind value for PostgreSQL, a place elsewhere.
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
                "a stage `after` a `transaction` or a `row`",
            );
        }
        table.refuse(
            cx,
            &[CaptureKeys::STATEMENT, CaptureKeys::BIND],
            "a value without `column`",
        );
        table.refuse(cx, PLACES, "a value without `column`");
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
                    "a call over HTTP or a queue"
                } else {
                    "a database call"
                },
            );
            None
        }
        (_, Some(_), Some(holder)) => read_place_of(cx, &table, holder).map(CapturePlace::Place),
        (_, None, None) => read_bind_of(cx, &table).map(CapturePlace::Bind),
        (_, Some(_), None) => {
            table.refuse(cx, PLACES, "a call over HTTP or a queue");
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

/// A list of places.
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
                what: title.to_owned(),
            },
        );
        return None;
    }
    let items: Vec<_> = items
        .iter()
        .enumerate()
        .map(|(index, item)| read(cx, item, &format!("place {} of {title}", index + 1)))
        .collect();
    items.into_iter().collect()
}

/// Returns whether a holder has the place that a key names.
fn has_place(holder: Holder, key: &str) -> bool {
    match holder {
        Holder::Request => !matches!(key, PlaceKeys::ATTRIBUTE | PlaceKeys::KEY),
        Holder::Answer => matches!(key, PlaceKeys::BODY | PlaceKeys::HEADER),
        Holder::QueueMessage => matches!(key, PlaceKeys::BODY | PlaceKeys::ATTRIBUTE),
        Holder::Command => matches!(key, PlaceKeys::BODY | PlaceKeys::ATTRIBUTE | PlaceKeys::KEY),
    }
}

/// `jobs`, `rq:job:{job}`, `result:*`.
pub(crate) fn read_key<'n>(cx: &mut Context<'n>, node: &'n Node, what: &str) -> Option<KeyPattern> {
    let written = text(cx, node, what)?;
    match KeyPattern::parse(written) {
        Ok(pattern) => Some(pattern),
        Err(part) => {
            let written = written.to_owned();
            cx.report(node.span, Defect::KeyPattern { written, part });
            None
        }
    }
}
