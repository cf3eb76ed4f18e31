//! Reading `attempts`: how they are counted, and what is on record once they are used up.

use crate::error::problem::Defect;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::template;
use crate::values::noun::Noun;
use crate::values::template::Template;
use crate::yaml::node::Node;

/// How attempts are counted, and what a record holds that ends a job at their limit.
#[derive(Clone, Debug)]
pub struct Attempts {
    /// The total, with a witness, that counts attempts started.
    pub started: Option<String>,
    /// The end of a job whose attempts are exhausted.
    pub exhausted: Option<Exhausted>,
}

/// The end of a job whose attempts are exhausted, and what is then on record.
#[derive(Clone, Debug)]
pub struct Exhausted {
    pub end: String,
    /// Where an end has several labels: the captured value, and what it then reads.
    pub label: Option<(String, String)>,
    /// How many attempts must have counted.
    pub limit: Template,
    /// The observation that gives the attempts that counted.
    pub counted: Option<String>,
    /// The observation that gives the content that was kept.
    pub content: Option<String>,
    /// The observation that gives the last stage that was kept.
    pub last_stage: Option<String>,
}

keys! {
    AttemptsKeys: "attempts", "What is known of attempts";

    /// The total that counts attempts started; it has a witness. No message may have more of them
    /// than receives.
    STARTED("started") {
        shape: Text,
        default: Described("not judged"),
        example: "attempts started",
    }
    /// The end of a job whose attempts are used up. See `exhausted`.
    EXHAUSTED("exhausted") { shape: Table(ExhaustedKeys::ALL), default: Described("not judged") }
}

pub(crate) fn read_attempts<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Attempts> {
    let table = Table::read(cx, node, AttemptsKeys::ALL, "`attempts`")?;
    let started = read_started(cx, &table);
    let exhausted = match table.get(AttemptsKeys::EXHAUSTED) {
        None => Some(None),
        Some(node) => read_exhausted(cx, node, table.what(AttemptsKeys::EXHAUSTED)).map(Some),
    };
    Some(Attempts {
        started: started?,
        exhausted: exhausted?,
    })
}

#[expect(
    clippy::option_option,
    reason = "like every reader: none after a mistake, and then none if the key is missing"
)]
fn read_started<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Option<String>> {
    let Some((total, span)) = table.text(cx, AttemptsKeys::STARTED)? else {
        return Some(None);
    };
    let known: Vec<&str> = cx.names.totals.keys().copied().collect();
    cx.one_of(span, Noun::Total, total, &known)?;
    if !cx.names.totals[total] {
        let total = total.to_owned();
        cx.report(span, Defect::NotWitnessed { total });
        return None;
    }
    Some(Some(total.to_owned()))
}

keys! {
    ExhaustedKeys: "exhausted", "An end at the attempt limit";

    /// The end, as `terminal` names it.
    TERMINAL("terminal") { shape: Text, default: Required, example: "put aside" }
    /// Where that end has several labels: the value that its stage captures.
    BY("by") { shape: Text, default: Described("every such end"), example: "label" }
    /// What that value then reads.
    LABEL("label") {
        shape: Text,
        default: Described("required with `by`"),
        example: "attempt limit",
    }
    /// The limit. A template. At least as many attempts must have been seen to start.
    LIMIT("limit") { shape: Scalar, default: Required, example: "${setting.attempt limit}" }
    /// The observation that gives the attempts that counted: as many as the limit.
    COUNTED("counted") { shape: Text, default: Described("not judged"), example: "tries on record" }
    /// The observation that gives the content that was kept: the message's own, byte for byte.
    CONTENT("content") {
        shape: Text,
        default: Described("not judged"),
        example: "content on record",
    }
    /// The observation that gives the last stage that was kept: not empty.
    LAST_STAGE("last_stage") {
        shape: Text,
        default: Described("not judged"),
        example: "stage on record",
    }
}

fn read_exhausted<'n>(cx: &mut Context<'n>, node: &'n Node, title: String) -> Option<Exhausted> {
    let table = Table::read(cx, node, ExhaustedKeys::ALL, title)?;
    let end = table
        .need_text(cx, ExhaustedKeys::TERMINAL)
        .and_then(|(end, span)| {
            let known: Vec<&str> = cx.names.ends.keys().copied().collect();
            cx.one_of(span, Noun::End, end, &known)?;
            Some(end)
        });
    let label = read_label(cx, &table, end);
    let what = table.what(ExhaustedKeys::LIMIT);
    let placeholders = Placeholders::of_settings(&cx.names);
    let limit = table
        .need(cx, ExhaustedKeys::LIMIT)
        .and_then(|node| template(cx, node, &what, &placeholders));
    let counted = observation(cx, &table, ExhaustedKeys::COUNTED);
    let content = observation(cx, &table, ExhaustedKeys::CONTENT);
    let last_stage = observation(cx, &table, ExhaustedKeys::LAST_STAGE);
    Some(Exhausted {
        end: end?.to_owned(),
        label: label?,
        limit: limit?,
        counted: counted?,
        content: content?,
        last_stage: last_stage?,
    })
}

/// The keys `by` and `label`, which belong together.
#[expect(
    clippy::option_option,
    reason = "like every reader: none after a mistake, and then none if the keys are missing"
)]
fn read_label<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    end: Option<&'n str>,
) -> Option<Option<(String, String)>> {
    if table
        .get(ExhaustedKeys::BY)
        .or(table.get(ExhaustedKeys::LABEL))
        .is_none()
    {
        return Some(None);
    }
    let by = table.need_text(cx, ExhaustedKeys::BY);
    let label = table.need_text(cx, ExhaustedKeys::LABEL);
    let (by, span) = by?;
    let stage = end.and_then(|end| cx.names.ends.get(end).copied().flatten());
    if let Some(stage) = stage
        && let Some(captured) = cx.names.stages.get(stage)
        && !captured.contains(&by)
    {
        let defect = Defect::NotCaptured {
            stage: stage.to_owned(),
            name: by.to_owned(),
            captured: captured.iter().map(|&name| name.to_owned()).collect(),
        };
        cx.report(span, defect);
        return None;
    }
    Some(Some((by.to_owned(), label?.0.to_owned())))
}

#[expect(
    clippy::option_option,
    reason = "like every reader: none after a mistake, and then none if the key is missing"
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
    cx.one_of(span, Noun::Observation, name, &known)?;
    Some(Some(name.to_owned()))
}
