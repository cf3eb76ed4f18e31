//! Reads `consumption`: a consumer's concurrency limit and how it pauses.

use rehearsal_core::ids::{RoleName, StageName};

use super::totals::{QueryKeys, QueryLimits, SqlQuery, read_query, read_stage_name};
use crate::error::problem::Expected;
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{list, read_each, scalar, template, text, wrong_type};
use crate::values::template::Template;
use crate::yaml::node::Node;

/// The `consumption` section.
#[derive(Clone, Debug)]
pub struct Consumption {
    /// The consumer process.
    pub role: RoleName,
    /// The query that returns the consumer's current mode, such as `open` or `paused`.
    pub mode: SqlQuery,
    /// The query that counts unfinished attempts whose worker has exited. It must return 0 when the
    /// system is idle in normal mode.
    pub orphaned_attempts: Option<SqlQuery>,
    /// The maximum number of messages that one instance processes at a time in normal mode.
    pub in_flight: Template,
    /// The value that the `mode` query returns during normal operation.
    pub normal: String,
    /// The modes in which the consumer stays paused until an operator intervenes. Messages may stay
    /// in their queues in these modes.
    pub paused_modes: Vec<String>,
    /// The stage that the consumer reaches when it pauses.
    pub paused: Option<StageName>,
    /// The stages that the consumer can reach when it resumes after a pause.
    pub resumed: Vec<StageName>,
    /// The stage that the consumer reaches when it stops consuming messages. The rehearsal fails if
    /// this happens and the scenario does not expect it.
    pub stopped: Option<StageName>,
    /// The number of receive calls that each consumer may start while it is paused.
    pub probes: u32,
}

keys! {
    ConsumptionKeys: "consumption", "Concurrency and pauses";

    /// The consumer process that this section describes.
    PROCESS("process") { shape: Text, default: Required, example: "packer" }
    /// A query that returns the consumer's current mode as a single string. See `query`.
    MODE("mode") {
        shape: Table(QueryKeys::ALL),
        default: Required,
        example: "{ dependency: database, query: select mode from gate }",
    }
    /// A query that counts unfinished attempts whose worker has exited. It must return 0 when the
    /// system is idle in normal mode. See `query`.
    ORPHANED_ATTEMPTS("orphaned_attempts") {
        shape: Table(QueryKeys::ALL),
        default: Described("not checked"),
        example: "{ dependency: database, query: select count(*) from tries where … }",
    }
    /// The number of messages that one instance processes at a time in normal mode. It can refer to
    /// a setting.
    IN_FLIGHT("in_flight") { shape: Scalar, default: Required, example: "${setting.concurrency}" }
    /// The value that `mode` returns during normal operation.
    NORMAL("normal") { shape: Text, default: Required, example: "open" }
    /// The modes in which the consumer stays paused until an operator intervenes. In these modes,
    /// messages may stay in their queues.
    PAUSED_MODES("paused_modes") { shape: List(&Text), default: Described("none"), example: "[stopped]" }
    /// The stage that starts a pause.
    PAUSED("paused") { shape: Text, default: Described("none"), example: "gate-closed" }
    /// The stages that end a pause.
    RESUMED("resumed") { shape: List(&Text), default: Described("none"), example: "[gate-opened]" }
    /// The stage that stops consumption. If a scenario does not expect this stage, reaching it
    /// fails the scenario immediately.
    STOPPED("stopped") { shape: Text, default: Described("none"), example: "gate-locked" }
    /// The number of receives that each consumer may start during a pause. One extra receive is
    /// always allowed, because it may have started before the pause.
    PROBES("probes") { shape: Integer, default: Literal("0"), example: "1" }
}

pub(crate) fn read_consumption<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Consumption> {
    let table = Table::read(cx, node, ConsumptionKeys::ALL, "`consumption`")?;
    let role = table
        .require_text(cx, ConsumptionKeys::PROCESS)
        .and_then(|(role, span)| {
            cx.process(span, role)?;
            Some(RoleName::new(role))
        });
    let mode = table.require(cx, ConsumptionKeys::MODE).and_then(|node| {
        let table = Table::read(
            cx,
            node,
            QueryKeys::ALL,
            table.key_path(ConsumptionKeys::MODE),
        )?;
        read_query(cx, &table, QueryLimits::SINGLE_VALUE)
    });
    let orphaned_attempts =
        table.if_set(cx, ConsumptionKeys::ORPHANED_ATTEMPTS, |cx, node, path| {
            Table::read(cx, node, QueryKeys::ALL, path)
                .and_then(|table| read_query(cx, &table, QueryLimits::GROUPED))
        });
    let key_path = table.key_path(ConsumptionKeys::IN_FLIGHT);
    let placeholders = Placeholders::settings_only(&cx.names);
    let in_flight = table
        .require(cx, ConsumptionKeys::IN_FLIGHT)
        .and_then(|node| template(cx, node, &key_path, &placeholders));
    let normal = table
        .require_text(cx, ConsumptionKeys::NORMAL)
        .map(|(normal, _)| normal.to_owned());
    let key_path = table.key_path(ConsumptionKeys::PAUSED_MODES);
    let paused_modes = table.optional(cx, ConsumptionKeys::PAUSED_MODES, |cx, node| {
        list(cx, node, &key_path)
            .and_then(|items| read_each(items, |item| text(cx, item, &key_path).map(str::to_owned)))
    });
    let paused = stage(cx, &table, ConsumptionKeys::PAUSED);
    let stopped = stage(cx, &table, ConsumptionKeys::STOPPED);
    let key_path = table.key_path(ConsumptionKeys::RESUMED);
    let resumed = table.optional(cx, ConsumptionKeys::RESUMED, |cx, node| {
        list(cx, node, &key_path)
            .and_then(|items| read_each(items, |item| read_stage_name(cx, item, &key_path)))
    });
    let key_path = table.key_path(ConsumptionKeys::PROBES);
    let probes = match table.get(ConsumptionKeys::PROBES) {
        None => Some(0),
        Some(node) => scalar(cx, node, &key_path).and_then(|probes| match probes.parse() {
            Ok(probes) => Some(probes),
            Err(_) => wrong_type(cx, node, key_path, Expected::Integer),
        }),
    };
    Some(Consumption {
        role: role?,
        mode: mode?,
        orphaned_attempts: orphaned_attempts?,
        in_flight: in_flight?,
        normal: normal?,
        paused_modes: paused_modes?,
        paused: paused?,
        resumed: resumed?,
        stopped: stopped?,
        probes: probes?,
    })
}

#[expect(
    clippy::option_option,
    reason = "distinguishes an invalid key from an absent one"
)]
fn stage<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    key: &'static str,
) -> Option<Option<StageName>> {
    table.if_set(cx, key, read_stage_name)
}
