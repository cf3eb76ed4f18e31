//! Reading `stages`.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::ids::{RoleName, StageName};

use super::BindPlace;
use super::Place;
use super::context::Context;
use super::keys;
use super::node::{Node, Value};
use super::noun::Noun;
use super::pattern::read_calls;
use super::place::{Holder, read_capture};
use super::problem::Defect;
use super::table::Table;
use super::value::{named, named_things, scalar, text};
use super::{OPERATOR, Pattern, RowChange};

/// A named point in a process's handling of a message.
#[derive(Clone, Debug)]
pub struct Stage {
    /// The roles that pass it.
    pub roles: Vec<RoleName>,
    /// What it is bound to.
    pub binding: Binding,
    /// Whether it concerns no message: what stands in its calls names none.
    pub fleet: bool,
    /// Values picked from the call, by name: a quarantine's label, say.
    pub capture: BTreeMap<String, CapturePlace>,
    /// What captured values must read for it to be passed.
    pub when: BTreeMap<String, String>,
    /// The captured value that is the job of a message which the system makes here.
    pub makes: Option<String>,
    /// What it means, for `rehearse steps`.
    pub doc: Option<String>,
}

/// What a stage is bound to.
#[derive(Clone, Debug)]
pub enum Binding {
    /// A boundary of the calls that match.
    Boundary {
        /// Which side of the call.
        side: Side,
        /// The wire.
        dependency: DependencyName,
        /// Which calls.
        pattern: Pattern,
    },
    /// The process announces it at `$REHEARSE_CHECKPOINT_URL` under this name.
    Checkpoint(String),
}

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

pub(crate) fn read_stages<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<StageName, Stage>> {
    let entries = named_things(cx, node, "`stages`", Noun::Stage, &[])?;
    let stages: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| Some((name.into(), read_stage(cx, name, node)?)))
        .collect();
    stages.into_iter().collect()
}

fn read_stage<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Stage> {
    let table = Table::read(cx, node, keys::STAGE, format!("stage `{name}`"))?;
    let roles = table
        .need(cx, "process")
        .and_then(|node| read_roles(cx, node, &table.what("process")));
    let bound = table
        .exactly_one(cx, &["before", "after", "checkpoint"])
        .map(|(key, node)| (key, read_binding(cx, &table, key, node)));
    let capture = match (&bound, table.get("capture")) {
        (Some(("checkpoint", _)), Some(_)) => {
            table.refuse(cx, &["capture"], "a stage with `before` or `after`");
            None
        }
        (Some((_, Some((binding, holder)))), Some(node)) => {
            read_captures(cx, node, &table.what("capture"), *holder, has_rows(binding))
        }
        // Without a sound binding nobody knows what can be captured.
        (_, Some(_)) => None,
        (_, None) => Some(BTreeMap::new()),
    };
    let makes = match (table.get("makes"), &capture) {
        (Some(node), Some(capture)) => {
            let names: Vec<&str> = capture.keys().map(String::as_str).collect();
            text(cx, node, &table.what("makes")).and_then(|name| {
                cx.one_of(node.span, Noun::Capture, name, &names)?;
                Some(Some(name.to_owned()))
            })
        }
        (Some(_), None) => None,
        (None, _) => Some(None),
    };
    let when = match (table.get("when"), &capture) {
        (Some(node), Some(capture)) => read_when(cx, node, &table.what("when"), capture),
        _ => Some(BTreeMap::new()),
    };
    let fleet = table.flag(cx, "fleet", false);
    let doc = table.text(cx, "doc");
    let (binding, _) = bound?.1?;
    let doc = doc?.map(|(doc, _)| doc.to_owned());
    Some(Stage {
        roles: roles?,
        binding,
        fleet: fleet?,
        capture: capture?,
        when: when?,
        makes: makes?,
        doc,
    })
}

/// Whether rows are known where a stage is bound.
fn has_rows(binding: &Binding) -> bool {
    match binding {
        Binding::Boundary {
            side: Side::After,
            pattern: Pattern::Transaction(_),
            ..
        } => true,
        Binding::Boundary {
            pattern: Pattern::Row { change, .. },
            ..
        } => *change != RowChange::Released,
        _ => false,
    }
}

fn read_when<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    capture: &BTreeMap<String, CapturePlace>,
) -> Option<BTreeMap<String, String>> {
    let known: Vec<&str> = capture.keys().map(String::as_str).collect();
    let wanted: Vec<_> = named(cx, node, title)?
        .into_iter()
        .map(|(name, span, value)| {
            cx.one_of(span, Noun::Capture, name, &known)?;
            let value = scalar(cx, value, &format!("`{name}` in {title}"))?;
            Some((name.to_owned(), value.to_owned()))
        })
        .collect();
    wanted.into_iter().collect()
}

impl Stage {
    /// The columns that it captures, each under its name.
    pub fn columns(&self) -> impl Iterator<Item = (&String, &String)> {
        self.capture.iter().filter_map(|(name, place)| match place {
            CapturePlace::Column(column) => Some((name, column)),
            CapturePlace::Bind(_) | CapturePlace::Place(_) => None,
        })
    }

    /// Whether it is passed with no message: one of the whole fleet, or before a receive,
    /// when nobody knows what will be received.
    pub fn is_nobodys(&self) -> bool {
        self.fleet || self.is_at_receive(Side::Before)
    }

    /// Whether its calls take messages from a queue.
    pub fn is_bound_to_receive(&self) -> bool {
        matches!(&self.binding, Binding::Boundary { pattern, .. } if pattern.is_receive())
    }

    /// Whether it stands on this side of a receive.
    pub fn is_at_receive(&self, wanted: Side) -> bool {
        matches!(&self.binding, Binding::Boundary { side, pattern, .. }
            if *side == wanted && pattern.is_receive())
    }
}

/// One process, or a list of them.
fn read_roles<'n>(cx: &mut Context<'n>, node: &'n Node, what: &str) -> Option<Vec<RoleName>> {
    let nodes = match &node.value {
        Value::List(items) if !items.is_empty() => items.as_slice(),
        _ => std::slice::from_ref(node),
    };
    let roles: Vec<_> = nodes
        .iter()
        .map(|node| {
            let role = text(cx, node, what)?;
            if role != OPERATOR || cx.names.operator.is_empty() {
                cx.process(node.span, role)?;
            }
            Some(RoleName::new(role))
        })
        .collect();
    roles.into_iter().collect()
}

/// The binding, and where its calls can hold values (nowhere: bind values instead).
fn read_binding<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
    node: &'n Node,
) -> Option<(Binding, Option<Holder>)> {
    let side = match key {
        "before" => Side::Before,
        "after" => Side::After,
        _ => {
            let name = text(cx, node, &table.what(key))?;
            return Some((Binding::Checkpoint(name.to_owned()), None));
        }
    };
    let calls = Table::read(cx, node, keys::CALL, table.what(key))?;
    let calls = read_calls(cx, &calls)?;
    let holder = calls.protocol.grammar().holder;
    let (dependency, pattern) = (calls.dependency, calls.pattern);
    if side == Side::Before && matches!(pattern, Pattern::Row { .. }) {
        cx.report(node.anchor(), Defect::RowBefore);
        return None;
    }
    Some((
        Binding::Boundary {
            side,
            dependency,
            pattern,
        },
        holder,
    ))
}

fn read_captures<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    holder: Option<Holder>,
    has_rows: bool,
) -> Option<BTreeMap<String, CapturePlace>> {
    let entries = named_things(cx, node, title, Noun::Capture, &[])?;
    let captures: Vec<_> = entries
        .into_iter()
        .map(|(name, node)| {
            let place = read_capture(cx, node, format!("`{name}` in {title}"), holder, has_rows)?;
            Some((name.to_owned(), place))
        })
        .collect();
    captures.into_iter().collect()
}
