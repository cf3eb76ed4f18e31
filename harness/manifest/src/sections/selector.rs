//! Reads selectors. A selector says where to find a value, such as a job ID, in a call.

use rehearsal_core::sql::Sql;

use super::pattern::read_sql;
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, item_path, number, read_each, text, wrong_type};
use crate::values::key_pattern::KeyPattern;
use crate::values::pipeline::{Pipeline, PipelineError, split_pipeline};
use crate::values::selector::{Selector, SelectorTarget};
use crate::yaml::node::{Node, Value};
use crate::yaml::source::Span;

/// The part of a call from which a stage captures a value.
#[derive(Clone, Debug)]
pub enum CaptureSource {
    /// A bind parameter of the first statement that matches the selector.
    Bind(BindSelector),
    /// A column of a result row, or of a changed row in a queue table.
    Column(String),
    /// A part of an HTTP request or a queue message.
    Selector(Selector),
}

/// Selects one bind value of an SQL statement.
#[derive(Clone, Debug)]
pub struct BindSelector {
    /// Text that the statement must contain.
    pub statement: Sql,
    /// The one-based position of the bind value.
    pub position: usize,
}

/// The manifest keys that determine the kind of selector. A selector has exactly one of them.
const SELECTOR_KEYS: &[&str] = &[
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
    /// A message attribute name, optionally followed by decoders. In SQS, you can also use
    /// `MessageGroupId`. In AMQP, you can use a header or a property such as `message_id`.
    ATTRIBUTE("attribute") { shape: Text, default: Unset, example: "order" }
    /// Either `message` or `job`. It selects the path segment that the route marks as `{message}`
    /// or `{job}`.
    PATH("path") { shape: Text, default: Unset, example: "message" }
    /// A Redis key pattern with `{job}` or `{message}` at the position of the ID.
    KEY("key") { shape: Text, default: Unset, example: "rq:job:{job}" }
}

/// Reads a selector such as `{ body: $.id }` or `{ header: X-Id }`.
pub(crate) fn read_selector<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    target: SelectorTarget,
) -> Option<Selector> {
    let table = Table::read(cx, node, SelectorKeys::ALL, title)?;
    read_selector_keys(cx, &table, target)
}

/// Reads a selector that must match a single value.
pub(crate) fn read_single_selector<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    target: SelectorTarget,
) -> Option<Selector> {
    let selector = read_selector(cx, node, title, target)?;
    let (Selector::Body(pipeline)
    | Selector::Header(_, pipeline)
    | Selector::Attribute(_, pipeline)) = &selector
    else {
        return Some(selector);
    };
    if pipeline.has_wildcard() {
        let key_path = title.to_owned();
        let written = pipeline.to_string();
        let kind = ManifestErrorKind::MultipleValues { key_path, written };
        return cx.fail(node.anchor(), kind);
    }
    Some(selector)
}

fn read_selector_keys<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    target: SelectorTarget,
) -> Option<Selector> {
    let (key, node) = table.exactly_one(cx, SELECTOR_KEYS)?;
    if !supports_selector(target, key) {
        let key_path = table.title.clone();
        let target = target.name();
        let kind = ManifestErrorKind::UnsupportedSelector {
            key_path,
            key,
            holder: target,
        };
        return cx.fail(node.anchor(), kind);
    }
    let key_path = table.key_path(key);
    if key == SelectorKeys::KEY {
        let pattern = read_key(cx, node, &key_path)?;
        if !pattern.has_id() {
            let written = pattern.to_string();
            return cx.fail(node.span, ManifestErrorKind::KeyWithoutId { written });
        }
        return Some(Selector::Key(pattern));
    }
    let written = text(cx, node, &key_path)?;
    match key {
        SelectorKeys::BODY => read_body(cx, node.span, written).map(Selector::Body),
        SelectorKeys::HEADER => {
            let (name, pipeline) = read_named(cx, node.span, written)?;
            check_header(cx, node.span, name)?;
            Some(Selector::Header(name.to_ascii_lowercase(), pipeline))
        }
        SelectorKeys::ATTRIBUTE => {
            let (name, pipeline) = read_named(cx, node.span, written)?;
            Some(Selector::Attribute(name.to_owned(), pipeline))
        }
        _ => choice(cx, node.span, key_path, written, &["message", "job"])
            .map(|segment| Selector::Path(segment.to_owned())),
    }
}

/// Parses a JSON path with optional decoders, such as `$.Message | json | $.id`.
fn read_body(cx: &mut Context<'_>, span: Span, written: &str) -> Option<Pipeline> {
    let parts = match split_pipeline(written) {
        Ok(parts) => parts,
        Err(error) => return report_pipeline_error(cx, span, written, error),
    };
    match (Pipeline::parse(&parts), parts.as_slice()) {
        (Ok(pipeline), _) => Some(pipeline),
        (Err(PipelineError::JsonPath { error, .. }), [_]) => {
            let written = written.to_owned();
            cx.fail(span, ManifestErrorKind::JsonPath { written, error })
        }
        (Err(error), _) => report_pipeline_error(cx, span, written, error),
    }
}

/// Parses a header or attribute name with optional decoders, such as `job | json | $.id`.
fn read_named<'t>(
    cx: &mut Context<'_>,
    span: Span,
    written: &'t str,
) -> Option<(&'t str, Pipeline)> {
    let read = split_pipeline(written)
        .and_then(|parts| Ok((parts[0], Pipeline::parse_tail(&parts[1..])?)));
    match read {
        Ok(read) => Some(read),
        Err(error) => report_pipeline_error(cx, span, written, error),
    }
}

fn report_pipeline_error<T>(
    cx: &mut Context<'_>,
    span: Span,
    written: &str,
    error: PipelineError,
) -> Option<T> {
    let written = written.to_owned();
    cx.fail(span, ManifestErrorKind::Pipeline { written, error })
}

/// Checks that `name` is a valid HTTP header name.
pub(crate) fn check_header(cx: &mut Context<'_>, span: Span, name: &str) -> Option<()> {
    let token = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
    if !name.is_empty() && name.chars().all(token) {
        return Some(());
    }
    let kind = ManifestErrorKind::HeaderName {
        name: name.to_owned(),
    };
    cx.fail(span, kind)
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
) -> Option<BindSelector> {
    let table = Table::read(cx, node, BindKeys::ALL, title)?;
    read_bind_keys(cx, &table)
}

fn read_bind_keys<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<BindSelector> {
    let statement = table
        .require(cx, BindKeys::STATEMENT)
        .and_then(|node| read_sql(cx, node, &table.key_path(BindKeys::STATEMENT)));
    let key_path = table.key_path(BindKeys::BIND);
    // PostgreSQL stores the parameter count in 16 bits.
    let position = table
        .require(cx, BindKeys::BIND)
        .and_then(|node| number(cx, node, key_path, (1, 65_535)));
    Some(BindSelector {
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
    /// The column to capture. After a `transaction`, the value comes from the rows that the
    /// statement returns. The stage is reached once per row, so the statement should also return
    /// the job ID. After a `row` change other than `released`, the value comes from the changed
    /// row.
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

/// Reads one entry of a stage's `capture` key. For PostgreSQL, the entry names a column or a bind
/// parameter. For other protocols, the entry is a selector.
///
/// `target` is the kind of call that a selector reads, or `None` for a database call. `has_rows` is
/// whether the stage provides rows from which a column can be captured.
pub(crate) fn read_capture<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: String,
    target: Option<SelectorTarget>,
    has_rows: bool,
) -> Option<CaptureSource> {
    let table = Table::read(cx, node, CaptureKeys::ALL, title)?;
    if let Some((column, _)) = table.text(cx, CaptureKeys::COLUMN)? {
        if !has_rows {
            table.reject(
                cx,
                &[CaptureKeys::COLUMN],
                "an `after` stage with `transaction` or `row`",
            );
        }
        table.reject(
            cx,
            &[CaptureKeys::STATEMENT, CaptureKeys::BIND],
            "a capture without `column`",
        );
        table.reject(cx, SELECTOR_KEYS, "a capture without `column`");
        return Some(CaptureSource::Column(column.to_owned()));
    }
    let binds = table
        .get(CaptureKeys::STATEMENT)
        .or(table.get(CaptureKeys::BIND));
    let selectors = SELECTOR_KEYS
        .iter()
        .find_map(|selector| table.get(selector));
    // A database call (no `target`) takes only `statement` and `bind`. Any other call takes only a
    // selector. The remaining arms report the keys that are misplaced or missing.
    match (binds, selectors, target) {
        (Some(_), Some(_), _) => {
            table.reject(
                cx,
                if target.is_none() {
                    SELECTOR_KEYS
                } else {
                    &[CaptureKeys::STATEMENT, CaptureKeys::BIND]
                },
                if target.is_none() {
                    "an HTTP or queue call"
                } else {
                    "a database call"
                },
            );
            None
        }
        (_, Some(_), Some(target)) => {
            read_selector_keys(cx, &table, target).map(CaptureSource::Selector)
        }
        (_, None, None) => read_bind_keys(cx, &table).map(CaptureSource::Bind),
        (_, Some(_), None) => {
            table.reject(cx, SELECTOR_KEYS, "an HTTP or queue call");
            None
        }
        (Some(_), None, Some(_)) => {
            table.reject(
                cx,
                &[CaptureKeys::STATEMENT, CaptureKeys::BIND],
                "a database call",
            );
            None
        }
        (None, None, Some(_)) => {
            let keys = SELECTOR_KEYS.to_vec();
            let table_title = table.title.clone();
            let kind = ManifestErrorKind::MissingOneOf {
                keys,
                table: table_title,
            };
            cx.fail(table.anchor, kind)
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
        return cx.fail_empty(node.span, title);
    }
    read_each(items.iter().enumerate(), |(index, item)| {
        read(cx, item, &item_path(title, index))
    })
}

/// Returns whether `target` supports this kind of selector, such as `header`.
fn supports_selector(target: SelectorTarget, key: &str) -> bool {
    match target {
        SelectorTarget::Request => !matches!(key, SelectorKeys::ATTRIBUTE | SelectorKeys::KEY),
        SelectorTarget::Response => matches!(key, SelectorKeys::BODY | SelectorKeys::HEADER),
        SelectorTarget::QueueMessage => matches!(key, SelectorKeys::BODY | SelectorKeys::ATTRIBUTE),
        SelectorTarget::Command => matches!(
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
            cx.fail(node.span, ManifestErrorKind::KeyPattern { written, part })
        }
    }
}
