//! Reading `consumption`: what consumers may do at a time.

use rehearsal_core::ids::{RoleName, StageName};

use super::totals::{Claim, ClaimKeys, read_claim, read_stage_name};
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{list, scalar, template, text, wrong_type};
use crate::values::template::Template;
use crate::yaml::node::Node;

/// What consumers may do at a time, by the system's own word and by what is seen of it.
#[derive(Clone, Debug)]
pub struct Consumption {
    /// Whose consumption it is.
    pub role: RoleName,
    /// The mode of this moment: one row of one text.
    pub mode: Claim,
    /// How many attempts are open whose owner is dead: one number. Nought once everything
    /// is quiet in normal mode.
    pub ownerless: Option<Claim>,
    /// How many messages one instance of a consumer has in hand in normal mode.
    pub in_hand: Template,
    /// The mode in which consumers take as many as that.
    pub normal: String,
    /// Modes that only a person ends: messages may stay in their queues then.
    pub rests: Vec<String>,
    /// The stage that begins a pause.
    pub paused: Option<StageName>,
    /// The stages that end it.
    pub resumed: Vec<StageName>,
    /// The stage that stops consumption. A rehearsal that does not expect it fails.
    pub stopped: Option<StageName>,
    /// How many receives each consumer may begin in a pause.
    pub probes: u32,
}

keys! {
    ConsumptionKeys: "consumption", "What consumers may do at a time";

    /// The consumer whose modes these are.
    PROCESS("process") { shape: Text, default: Required, example: "packer" }
    /// The mode of this moment, a `claim` of one text.
    MODE("mode") {
        shape: Table(ClaimKeys::ALL),
        default: Required,
        example: "{ dependency: database, query: select mode from gate }",
    }
    /// How many attempts are open whose owner is dead, a `claim` of one number: nought once
    /// everything is quiet in normal mode.
    ORPHANED_ATTEMPTS("orphaned_attempts") {
        shape: Table(ClaimKeys::ALL),
        default: Described("not checked"),
        example: "{ dependency: database, query: select count(*) from tries where … }",
    }
    /// How many messages one instance of a consumer has in hand in normal mode. A template.
    IN_FLIGHT("in_flight") { shape: Scalar, default: Required, example: "${setting.concurrency}" }
    /// The mode in which it takes as many.
    NORMAL("normal") { shape: Text, default: Required, example: "open" }
    /// Modes that only a person ends. Messages may stay in their queues then.
    PAUSED_MODES("paused_modes") { shape: List(&Text), default: Described("none"), example: "[stopped]" }
    /// The stage that begins a pause.
    PAUSED("paused") { shape: Text, default: Described("none"), example: "gate-closed" }
    /// The stages that end it.
    RESUMED("resumed") { shape: List(&Text), default: Described("none"), example: "[gate-opened]" }
    /// The stage that stops consumption. A scenario that does not expect it fails at once.
    STOPPED("stopped") { shape: Text, default: Described("none"), example: "gate-locked" }
    /// How many receives each consumer may begin in a pause, beyond one that it was about to begin.
    PROBES("probes") { shape: Integer, default: Literal("0"), example: "1" }
}

pub(crate) fn read_consumption<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Consumption> {
    let table = Table::read(cx, node, ConsumptionKeys::ALL, "`consumption`")?;
    let role = table
        .need_text(cx, ConsumptionKeys::PROCESS)
        .and_then(|(role, span)| {
            cx.process(span, role)?;
            Some(RoleName::new(role))
        });
    let mode = table.need(cx, ConsumptionKeys::MODE).and_then(|node| {
        let table = Table::read(cx, node, ClaimKeys::ALL, table.what(ConsumptionKeys::MODE))?;
        read_claim(cx, &table, (0, 1))
    });
    let ownerless = match table.get(ConsumptionKeys::ORPHANED_ATTEMPTS) {
        None => Some(None),
        Some(node) => Table::read(
            cx,
            node,
            ClaimKeys::ALL,
            table.what(ConsumptionKeys::ORPHANED_ATTEMPTS),
        )
        .and_then(|table| read_claim(cx, &table, (0, 2)))
        .map(Some),
    };
    let what = table.what(ConsumptionKeys::IN_FLIGHT);
    let placeholders = Placeholders::of_settings(&cx.names);
    let in_hand = table
        .need(cx, ConsumptionKeys::IN_FLIGHT)
        .and_then(|node| template(cx, node, &what, &placeholders));
    let normal = table
        .need_text(cx, ConsumptionKeys::NORMAL)
        .map(|(normal, _)| normal.to_owned());
    let what = table.what(ConsumptionKeys::PAUSED_MODES);
    let rests = match table.get(ConsumptionKeys::PAUSED_MODES) {
        None => Some(Vec::new()),
        Some(node) => list(cx, node, &what).and_then(|items| {
            let modes: Vec<_> = items
                .iter()
                .map(|item| text(cx, item, &what).map(str::to_owned))
                .collect();
            modes.into_iter().collect()
        }),
    };
    let paused = stage(cx, &table, ConsumptionKeys::PAUSED);
    let stopped = stage(cx, &table, ConsumptionKeys::STOPPED);
    let what = table.what(ConsumptionKeys::RESUMED);
    let resumed = match table.get(ConsumptionKeys::RESUMED) {
        None => Some(Vec::new()),
        Some(node) => list(cx, node, &what).and_then(|items| {
            let stages: Vec<_> = items
                .iter()
                .map(|item| read_stage_name(cx, item, &what))
                .collect();
            stages.into_iter().collect()
        }),
    };
    let what = table.what(ConsumptionKeys::PROBES);
    let probes = match table.get(ConsumptionKeys::PROBES) {
        None => Some(0),
        Some(node) => scalar(cx, node, &what).and_then(|probes| match probes.parse() {
            Ok(probes) => Some(probes),
            Err(_) => wrong_type(cx, node, what, "a whole number"),
        }),
    };
    Some(Consumption {
        role: role?,
        mode: mode?,
        ownerless: ownerless?,
        in_hand: in_hand?,
        normal: normal?,
        rests: rests?,
        paused: paused?,
        resumed: resumed?,
        stopped: stopped?,
        probes: probes?,
    })
}

#[expect(
    clippy::option_option,
    reason = "like every reader: none after a mistake, and then none if the key is missing"
)]
fn stage<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
) -> Option<Option<StageName>> {
    match table.get(key) {
        None => Some(None),
        Some(node) => {
            let what = table.what(key);
            read_stage_name(cx, node, &what).map(Some)
        }
    }
}
