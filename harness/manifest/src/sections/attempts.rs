//! Reads `attempts`: how attempts are counted, and what must be stored when a job reaches its
//! attempt limit.

use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::template;
use crate::values::noun::Noun;
use crate::values::template::Template;
use crate::yaml::node::Node;

/// The `attempts` section.
#[derive(Clone, Debug)]
pub struct Attempts {
    /// The name of the total that counts started attempts. That total must have an `observed` key.
    pub started: Option<String>,
    pub exhausted: Option<Exhausted>,
}

/// The expected outcome for a job that runs out of attempts.
#[derive(Clone, Debug)]
pub struct Exhausted {
    pub terminal: String,
    /// A capture name and its expected value, such as `("label", "attempt limit")`. It separates
    /// exhausted jobs from others in the same terminal state.
    pub label: Option<(String, String)>,
    /// The attempt limit.
    pub limit: Template,
    /// The observation that returns the job's stored attempt count.
    pub counted: Option<String>,
    /// The observation that returns the job's stored message content.
    pub content: Option<String>,
    /// The observation that returns the job's last stored stage.
    pub last_stage: Option<String>,
}

keys! {
    AttemptsKeys: "attempts", "Attempts";

    /// The total that counts started attempts. It must have an `observed` key. A message may not
    /// have more attempts than receives.
    STARTED("started") {
        shape: Text,
        default: Described("not checked"),
        example: "attempts started",
    }
    /// The expected outcome for a job that runs out of attempts. See `exhausted`.
    EXHAUSTED("exhausted") { shape: Table(ExhaustedKeys::ALL), default: Described("not checked") }
}

pub(crate) fn read_attempts<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Attempts> {
    let table = Table::read(cx, node, AttemptsKeys::ALL, "`attempts`")?;
    let started = read_started(cx, &table);
    let exhausted = table.if_set(cx, AttemptsKeys::EXHAUSTED, read_exhausted);
    Some(Attempts {
        started: started?,
        exhausted: exhausted?,
    })
}

#[expect(
    clippy::option_option,
    reason = "distinguishes an invalid key from an absent one"
)]
fn read_started<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Option<String>> {
    let Some((total, span)) = table.text(cx, AttemptsKeys::STARTED)? else {
        return Some(None);
    };
    let known: Vec<&str> = cx.names.totals.keys().copied().collect();
    cx.check_name(span, Noun::Total, total, &known)?;
    if !cx.names.totals[total] {
        let total = total.to_owned();
        return cx.fail(span, ManifestErrorKind::NotObserved { total });
    }
    Some(Some(total.to_owned()))
}

keys! {
    ExhaustedKeys: "exhausted", "Jobs that run out of attempts";

    /// The terminal state that the job must reach.
    TERMINAL("terminal") { shape: Text, default: Required, example: "quarantined" }
    /// The name of a value that the terminal stage captures. If jobs reach this state for several
    /// reasons, use `by` and `label` to identify those that ran out of attempts.
    BY("by") { shape: Text, default: Described("any job in this state"), example: "label" }
    /// The captured value that means that the job ran out of attempts.
    LABEL("label") {
        shape: Text,
        default: Described("required with `by`"),
        example: "attempt limit",
    }
    /// The attempt limit. At least this many attempts must have started. It can refer to a setting.
    LIMIT("limit") { shape: Scalar, default: Required, example: "${setting.attempt limit}" }
    /// An observation that returns the stored attempt count, which must equal `limit`.
    COUNTED("counted") { shape: Text, default: Described("not checked"), example: "stored attempts" }
    /// An observation that returns the stored content. The result must be identical to the
    /// message's content.
    CONTENT("content") {
        shape: Text,
        default: Described("not checked"),
        example: "stored content",
    }
    /// An observation that returns the last stage that the system stored for the job. The result
    /// must not be empty.
    LAST_STAGE("last_stage") {
        shape: Text,
        default: Described("not checked"),
        example: "stored stage",
    }
}

fn read_exhausted<'n>(cx: &mut Context<'n>, node: &'n Node, title: &str) -> Option<Exhausted> {
    let table = Table::read(cx, node, ExhaustedKeys::ALL, title)?;
    let terminal = table
        .require_text(cx, ExhaustedKeys::TERMINAL)
        .and_then(|(terminal, span)| {
            let known: Vec<&str> = cx.names.terminals.keys().copied().collect();
            cx.check_name(span, Noun::Terminal, terminal, &known)?;
            Some(terminal)
        });
    let label = read_label(cx, &table, terminal);
    let key_path = table.key_path(ExhaustedKeys::LIMIT);
    let placeholders = Placeholders::settings_only(&cx.names);
    let limit = table
        .require(cx, ExhaustedKeys::LIMIT)
        .and_then(|node| template(cx, node, &key_path, &placeholders));
    let counted = observation(cx, &table, ExhaustedKeys::COUNTED);
    let content = observation(cx, &table, ExhaustedKeys::CONTENT);
    let last_stage = observation(cx, &table, ExhaustedKeys::LAST_STAGE);
    Some(Exhausted {
        terminal: terminal?.to_owned(),
        label: label?,
        limit: limit?,
        counted: counted?,
        content: content?,
        last_stage: last_stage?,
    })
}

/// Reads `by` and `label`, which must be set together.
#[expect(
    clippy::option_option,
    reason = "distinguishes an invalid key from an absent one"
)]
fn read_label<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    terminal: Option<&'n str>,
) -> Option<Option<(String, String)>> {
    if table
        .get(ExhaustedKeys::BY)
        .or(table.get(ExhaustedKeys::LABEL))
        .is_none()
    {
        return Some(None);
    }
    let by = table.require_text(cx, ExhaustedKeys::BY);
    let label = table.require_text(cx, ExhaustedKeys::LABEL);
    let (by, span) = by?;
    let stage = terminal.and_then(|terminal| cx.names.terminals.get(terminal).copied().flatten());
    if let Some(stage) = stage
        && let Some(captured) = cx.names.stages.get(stage)
        && !captured.contains(&by)
    {
        let kind = ManifestErrorKind::NotCaptured {
            stage: stage.to_owned(),
            name: by.to_owned(),
            captured: captured.iter().map(|&name| name.to_owned()).collect(),
        };
        return cx.fail(span, kind);
    }
    Some(Some((by.to_owned(), label?.0.to_owned())))
}

#[expect(
    clippy::option_option,
    reason = "distinguishes an invalid key from an absent one"
)]
fn observation<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
) -> Option<Option<String>> {
    let Some((name, span)) = table.text(cx, key)? else {
        return Some(None);
    };
    let known = cx.names.observations.clone();
    cx.check_name(span, Noun::Observation, name, &known)?;
    Some(Some(name.to_owned()))
}
