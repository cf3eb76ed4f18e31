//! Reading `stages`.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use rehearsal_core::boundary::Side;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};
use rehearsal_core::shape::Shape;

use super::operator::OPERATOR;
use super::pattern::{CallKeys, Pattern, RowChange, read_calls};
use super::place::{CaptureKeys, CapturePlace, read_capture};
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::protocol::Wanted;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{named, named_things, scalar, text};
use crate::values::noun::Noun;
use crate::values::place::Holder;
use crate::yaml::node::{Node, Value};

/// So many of the nearest calls are told.
const SHOWN: usize = 3;

/// The calls of these that are nearest to the one that a stage is bound to: what somebody
/// meant who wrote it otherwise. None where it is announced, or nothing was called there.
pub fn instead<'s>(stage: &Stage, shapes: impl Iterator<Item = &'s Shape>) -> Option<String> {
    let Binding::Boundary {
        dependency,
        pattern,
        ..
    } = &stage.binding
    else {
        return None;
    };
    let wanted = Wanted::parse(&pattern.written()).ok()?;
    let there = shapes.filter(|shape| shape.dependency == *dependency);
    let nearest: Vec<String> = wanted
        .nearest(there, SHOWN)
        .into_iter()
        .map(|shape| format!("\"{shape}\""))
        .collect();
    (!nearest.is_empty()).then(|| {
        format!(
            "the nearest calls to the {dependency} that were seen: {}",
            nearest.join(", ")
        )
    })
}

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

keys! {
    StageKeys: "stage", "A named point in the handling of a message";

    /// Who passes it.
    PROCESS("process") { shape: AnyOf(&[Text, List(&Text)]), default: Required, example: "worker" }
    /// Just before such a call reaches the dependency. See `call`.
    BEFORE("before") {
        shape: Table(CallKeys::ALL),
        default: Unset,
        example: "{ dependency: queue, action: DeleteMessage }",
    }
    /// Just after its effect took place, before the process learns of it. See `call`.
    AFTER("after") {
        shape: Table(CallKeys::ALL),
        default: Unset,
        example: "{ dependency: database, transaction: insert into parcels }",
    }
    /// The process announces it under this name at `${checkpoint.url}`.
    CHECKPOINT("checkpoint") { shape: Text, default: Unset, example: "packing" }
    /// Values taken from the call, by name. See `capture`.
    CAPTURE("capture") {
        shape: Map(&Table(CaptureKeys::ALL)),
        default: Described("none"),
        example: "{ label: { statement: insert into refused, bind: 2 } }",
    }
    /// What captured values must read for the stage to be passed. Each row or entry of a batch is
    /// taken by itself.
    WHEN("when") {
        shape: Map(&Scalar),
        default: Described("always"),
        example: "{ status: failed }",
    }
    /// The captured value that is the job of a message which the system makes here, for the message
    /// that passes the stage (a fan-out). It is judged like a submitted one: `M1.1`, `M1.2` are
    /// made for `M1`.
    CREATES("creates") { shape: Any, default: Described("none"), example: "part" }
    /// Whether it concerns no single message: a pause of all consumers, say. Nothing in its calls
    /// is taken for a message's id, and a receive passes it once, whatever it brought. A stage
    /// before a receive is always such a stage.
    GLOBAL("global") { shape: Flag, default: Literal("false"), example: "true" }
    /// What it means, for `rehearse steps`.
    DOC("doc") { shape: Text, default: Described("none"), example: "The parcel's row is durable." }
}

fn read_stage<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Stage> {
    let table = Table::read(cx, node, StageKeys::ALL, format!("stage `{name}`"))?;
    let roles = table
        .need(cx, StageKeys::PROCESS)
        .and_then(|node| read_roles(cx, node, &table.what(StageKeys::PROCESS)));
    let bound = table
        .exactly_one(
            cx,
            &[StageKeys::BEFORE, StageKeys::AFTER, StageKeys::CHECKPOINT],
        )
        .map(|(key, node)| (key, read_binding(cx, &table, key, node)));
    let capture = match (&bound, table.get(StageKeys::CAPTURE)) {
        (Some((StageKeys::CHECKPOINT, _)), Some(_)) => {
            table.refuse(
                cx,
                &[StageKeys::CAPTURE],
                "a stage with `before` or `after`",
            );
            None
        }
        (Some((_, Some((binding, holder)))), Some(node)) => read_captures(
            cx,
            node,
            &table.what(StageKeys::CAPTURE),
            *holder,
            has_rows(binding),
        ),
        // Without a sound binding nobody knows what can be captured.
        (_, Some(_)) => None,
        (_, None) => Some(BTreeMap::new()),
    };
    let makes = match (table.get(StageKeys::CREATES), &capture) {
        (Some(node), Some(capture)) => {
            let names: Vec<&str> = capture.keys().map(String::as_str).collect();
            text(cx, node, &table.what(StageKeys::CREATES)).and_then(|name| {
                cx.one_of(node.span, Noun::Capture, name, &names)?;
                Some(Some(name.to_owned()))
            })
        }
        (Some(_), None) => None,
        (None, _) => Some(None),
    };
    let when = match (table.get(StageKeys::WHEN), &capture) {
        (Some(node), Some(capture)) => read_when(cx, node, &table.what(StageKeys::WHEN), capture),
        _ => Some(BTreeMap::new()),
    };
    let fleet = table.flag(cx, StageKeys::GLOBAL);
    let doc = table.text(cx, StageKeys::DOC);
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
        StageKeys::BEFORE => Side::Before,
        StageKeys::AFTER => Side::After,
        _ => {
            let name = text(cx, node, &table.what(key))?;
            return Some((Binding::Checkpoint(name.to_owned()), None));
        }
    };
    let calls = Table::read(cx, node, CallKeys::ALL, table.what(key))?;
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
