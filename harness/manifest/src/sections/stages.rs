//! Reads `stages`: named points in the processing of a message.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use rehearsal_core::call::Side;
use rehearsal_core::ids::{DependencyName, RoleName, StageName};
use rehearsal_core::normalized::NormalizedCall;

use super::operator::OPERATOR;
use super::pattern::{CallKeys, Pattern, RowChange, read_calls};
use super::selector::{CaptureKeys, CaptureSource, read_capture};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::CallPattern;
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{child_path, mapping, named_entries, read_each, scalar, text};
use crate::values::noun::Noun;
use crate::values::selector::SelectorTarget;
use crate::yaml::node::{Node, Value};

/// The maximum number of similar calls to suggest.
const MAX_SUGGESTIONS: usize = 3;

/// Returns a hint for a stage that was never reached. The hint lists the observed calls that are
/// most similar to the stage's pattern.
///
/// Returns `None` if the stage is a checkpoint, or if `calls` has no call to the stage's
/// dependency.
pub fn similar_calls_hint<'s>(
    stage: &Stage,
    calls: impl Iterator<Item = &'s NormalizedCall>,
) -> Option<String> {
    let StageTrigger::Call {
        dependency,
        pattern,
        ..
    } = &stage.trigger
    else {
        return None;
    };
    let call_pattern = CallPattern::parse(&pattern.to_step_syntax()).ok()?;
    let candidates = calls.filter(|call| call.dependency == *dependency);
    let nearest: Vec<String> = call_pattern
        .nearest(candidates, MAX_SUGGESTIONS)
        .into_iter()
        .map(|call| format!("\"{call}\""))
        .collect();
    (!nearest.is_empty()).then(|| {
        format!(
            "the most similar calls to `{dependency}` were {}",
            nearest.join(", ")
        )
    })
}

/// A named point in the processing of a message.
#[derive(Clone, Debug)]
pub struct Stage {
    /// The processes that can reach the stage.
    pub roles: Vec<RoleName>,
    pub trigger: StageTrigger,
    /// Whether the stage is marked `global: true`. A global stage belongs to no message, so its
    /// calls are not searched for IDs.
    pub global: bool,
    /// The values to capture from the call that triggers the stage, by name.
    pub capture: BTreeMap<String, CaptureSource>,
    /// Maps capture names to required values. The stage counts as reached only if each of these
    /// captures has the required value.
    pub when: BTreeMap<String, String>,
    /// The name of the capture that holds a child job's ID, if this stage creates one.
    pub creates: Option<String>,
    /// The description that `rehearse steps` shows.
    pub doc: Option<String>,
}

/// The event that triggers a stage.
#[derive(Clone, Debug)]
pub enum StageTrigger {
    /// The moment before or after a matching call.
    Call {
        side: Side,
        dependency: DependencyName,
        pattern: Pattern,
    },
    /// A checkpoint with this name, which the process sends to `$REHEARSE_CHECKPOINT_URL`.
    Checkpoint(String),
}

pub(crate) fn read_stages<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
) -> Option<IndexMap<StageName, Stage>> {
    let entries = named_entries(cx, node, "`stages`", Noun::Stage, &[])?;
    read_each(entries, |(name, node)| {
        Some((name.into(), read_stage(cx, name, node)?))
    })
}

keys! {
    StageKeys: "stage", "Stages";

    /// The process that reaches this stage, or a list of processes.
    PROCESS("process") { shape: AnyOf(&[Text, List(&Text)]), default: Required, example: "worker" }
    /// Places the stage just before a matching call arrives at the dependency. See `call`.
    BEFORE("before") {
        shape: Table(CallKeys::ALL),
        default: Unset,
        example: "{ dependency: queue, action: DeleteMessage }",
    }
    /// Places the stage just after a matching call takes effect, before the process gets the reply.
    /// See `call`.
    AFTER("after") {
        shape: Table(CallKeys::ALL),
        default: Unset,
        example: "{ dependency: database, transaction: insert into parcels }",
    }
    /// Places the stage at a checkpoint with this name, which the process sends to
    /// `${checkpoint.url}`.
    CHECKPOINT("checkpoint") { shape: Text, default: Unset, example: "packing" }
    /// Values to capture from the call, by name. See `capture`.
    CAPTURE("capture") {
        shape: Map(&Table(CaptureKeys::ALL)),
        default: Described("none"),
        example: "{ label: { statement: insert into refused, bind: 2 } }",
    }
    /// Conditions on captured values. The stage is reached only if all of them hold. Each row or
    /// batch entry is tested separately.
    WHEN("when") {
        shape: Map(&Scalar),
        default: Described("always"),
        example: "{ status: failed }",
    }
    /// For a fan-out, in which your system creates a child job at this stage: the name of the
    /// captured value that holds the child's ID. Child jobs are checked like submitted jobs. The
    /// children of `M1` are named `M1.1`, `M1.2` and so on.
    CREATES("creates") { shape: Any, default: Described("none"), example: "part" }
    /// Set this if the stage does not belong to a single message, such as a pause of all consumers.
    /// Its calls are not searched for IDs. A receive reaches the stage once, however many messages
    /// it returns. A stage before a receive is always global.
    GLOBAL("global") { shape: Flag, default: Literal("false"), example: "true" }
    /// A description to show in `rehearse steps`.
    DOC("doc") { shape: Text, default: Described("none"), example: "The parcel's row is durable." }
}

fn read_stage<'n>(cx: &mut Context<'n>, name: &str, node: &'n Node) -> Option<Stage> {
    let table = Table::read(cx, node, StageKeys::ALL, child_path("`stages`", name))?;
    let roles = table
        .require(cx, StageKeys::PROCESS)
        .and_then(|node| read_roles(cx, node, &table.key_path(StageKeys::PROCESS)));
    let bound = table
        .exactly_one(
            cx,
            &[StageKeys::BEFORE, StageKeys::AFTER, StageKeys::CHECKPOINT],
        )
        .map(|(key, node)| (key, read_trigger(cx, &table, key, node)));
    let capture = match (&bound, table.get(StageKeys::CAPTURE)) {
        (Some((StageKeys::CHECKPOINT, _)), Some(_)) => {
            table.reject(
                cx,
                &[StageKeys::CAPTURE],
                "a stage with `before` or `after`",
            );
            None
        }
        (Some((_, Some((trigger, target)))), Some(node)) => read_captures(
            cx,
            node,
            &table.key_path(StageKeys::CAPTURE),
            *target,
            has_rows(trigger),
        ),
        // The stage's trigger is invalid, so the captures cannot be checked.
        (_, Some(_)) => None,
        (_, None) => Some(BTreeMap::new()),
    };
    let creates = match (table.get(StageKeys::CREATES), &capture) {
        (Some(node), Some(capture)) => {
            let names: Vec<&str> = capture.keys().map(String::as_str).collect();
            text(cx, node, &table.key_path(StageKeys::CREATES)).and_then(|name| {
                cx.check_name(node.span, Noun::Capture, name, &names)?;
                Some(Some(name.to_owned()))
            })
        }
        (Some(_), None) => None,
        (None, _) => Some(None),
    };
    let when = match (table.get(StageKeys::WHEN), &capture) {
        (Some(node), Some(capture)) => {
            read_when(cx, node, &table.key_path(StageKeys::WHEN), capture)
        }
        _ => Some(BTreeMap::new()),
    };
    let global = table.flag(cx, StageKeys::GLOBAL);
    let doc = table.text(cx, StageKeys::DOC);
    let (trigger, _) = bound?.1?;
    let doc = doc?.map(|(doc, _)| doc.to_owned());
    Some(Stage {
        roles: roles?,
        trigger,
        global: global?,
        capture: capture?,
        when: when?,
        creates: creates?,
        doc,
    })
}

/// Returns whether this trigger provides rows from which columns can be captured.
fn has_rows(trigger: &StageTrigger) -> bool {
    match trigger {
        StageTrigger::Call {
            side: Side::After,
            pattern: Pattern::Transaction(_),
            ..
        } => true,
        StageTrigger::Call {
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
    capture: &BTreeMap<String, CaptureSource>,
) -> Option<BTreeMap<String, String>> {
    let known: Vec<&str> = capture.keys().map(String::as_str).collect();
    read_each(mapping(cx, node, title)?, |(name, span, value)| {
        cx.check_name(span, Noun::Capture, name, &known)?;
        let value = scalar(cx, value, &child_path(title, name))?;
        Some((name.to_owned(), value.to_owned()))
    })
}

impl Stage {
    /// Returns a `(capture name, column name)` pair for each value that is captured from a column.
    pub fn columns(&self) -> impl Iterator<Item = (&String, &String)> {
        self.capture
            .iter()
            .filter_map(|(name, source)| match source {
                CaptureSource::Column(column) => Some((name, column)),
                CaptureSource::Bind(_) | CaptureSource::Selector(_) => None,
            })
    }

    /// Returns whether the stage is not tied to a particular message. A stage just before a receive
    /// call is always global, because no message has been received yet.
    pub fn is_global(&self) -> bool {
        self.global || self.is_at_receive(Side::Before)
    }

    /// Returns whether the stage is triggered by a call that receives messages from a queue.
    pub fn is_bound_to_receive(&self) -> bool {
        matches!(&self.trigger, StageTrigger::Call { pattern, .. } if pattern.is_receive())
    }

    /// Returns whether the stage is on the `expected` side (before or after) of a receive call.
    pub fn is_at_receive(&self, expected: Side) -> bool {
        matches!(&self.trigger, StageTrigger::Call { side, pattern, .. }
            if *side == expected && pattern.is_receive())
    }
}

/// Reads one process name or a list of them.
fn read_roles<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<Vec<RoleName>> {
    let nodes = match &node.value {
        Value::List(items) if !items.is_empty() => items.as_slice(),
        _ => std::slice::from_ref(node),
    };
    read_each(nodes, |node| {
        let role = text(cx, node, key_path)?;
        // The operator role needs no entry under `processes` if the manifest has operator commands.
        if role != OPERATOR || cx.names.operator.is_empty() {
            cx.process(node.span, role)?;
        }
        Some(RoleName::new(role))
    })
}

/// Reads `before`, `after` or `checkpoint`. Also returns the target for the stage's selectors. SQL
/// calls and checkpoints have no target.
fn read_trigger<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
    node: &'n Node,
) -> Option<(StageTrigger, Option<SelectorTarget>)> {
    let side = match key {
        StageKeys::BEFORE => Side::Before,
        StageKeys::AFTER => Side::After,
        _ => {
            let name = text(cx, node, &table.key_path(key))?;
            return Some((StageTrigger::Checkpoint(name.to_owned()), None));
        }
    };
    let calls = Table::read(cx, node, CallKeys::ALL, table.key_path(key))?;
    let calls = read_calls(cx, &calls)?;
    let target = calls.protocol.syntax().selector_target;
    let dependency = calls.dependency;
    let pattern = calls.pattern;
    if side == Side::Before && matches!(pattern, Pattern::Row { .. }) {
        return cx.fail(node.anchor(), ManifestErrorKind::RowBefore);
    }
    Some((
        StageTrigger::Call {
            side,
            dependency,
            pattern,
        },
        target,
    ))
}

fn read_captures<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
    target: Option<SelectorTarget>,
    has_rows: bool,
) -> Option<BTreeMap<String, CaptureSource>> {
    let entries = named_entries(cx, node, title, Noun::Capture, &[])?;
    read_each(entries, |(name, node)| {
        let source = read_capture(cx, node, child_path(title, name), target, has_rows)?;
        Some((name.to_owned(), source))
    })
}
