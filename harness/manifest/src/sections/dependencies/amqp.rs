//! Reading what concerns an AMQP broker: its queues and its management port.

use indexmap::IndexMap;

use super::{DependencyKeys, check_dead_letter, read_queues};
use crate::keys::keys;
use crate::protocol::amqp::{AmqpConfig, AmqpQueue};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::number;
use crate::yaml::node::{Node, Value};

/// The kind of dependency that can have a `management_port`, as error messages name it.
pub(super) const EXTERNAL_BROKER: &str = "an external AMQP broker";

pub(super) fn read_amqp<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    provide: Option<&str>,
) -> Option<AmqpConfig> {
    if provide.is_some_and(|provide| provide != "external") {
        table.refuse(cx, &[DependencyKeys::MANAGEMENT_PORT], EXTERNAL_BROKER);
    }
    let queues = match table.get(DependencyKeys::QUEUES) {
        None => Some(IndexMap::new()),
        Some(node) => read_queues(cx, node, &table.what(DependencyKeys::QUEUES), read_queue),
    };
    let management_port = match table.get(DependencyKeys::MANAGEMENT_PORT) {
        None => None,
        Some(node) => {
            let port = number(
                cx,
                node,
                table.what(DependencyKeys::MANAGEMENT_PORT),
                (1, 65_535),
            )?;
            u16::try_from(port).ok()
        }
    };
    Some(AmqpConfig {
        queues: queues?,
        management_port,
    })
}

keys! {
    AmqpQueueKeys: "queue of RabbitMQ", "One queue in RabbitMQ";

    /// Its name at the broker.
    NAME("name") {
        shape: Text,
        default: Described("its name in the manifest"),
        example: "default.DQ",
    }
    /// The queue of the manifest that takes what was given up.
    DEAD_LETTER("dead_letter") { shape: Text, default: Described("none"), example: "failed" }
    /// Whether some process takes messages from it. While it holds any and no `consumes` names it,
    /// it is not quiet, and in the end an `error`; dead letters aside.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
    /// Whether the harness declares it before the system starts: durable, and with its dead letters
    /// routed to `dead_letter`.
    DECLARE("declare") {
        shape: Flag,
        default: Described("`false`: the system does"),
        example: "true",
    }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    node: &'n Node,
    names: &[&str],
) -> Option<AmqpQueue> {
    let mut queue = AmqpQueue {
        name: name.to_owned(),
        dead_letter: None,
        unconsumed: false,
        declare: false,
    };
    if matches!(node.value, Value::Null) {
        return Some(queue);
    }
    let table = Table::read(cx, node, AmqpQueueKeys::ALL, format!("queue `{name}`"))?;
    queue.unconsumed = !table.flag(cx, AmqpQueueKeys::CONSUMED)?;
    queue.declare = table.flag_or(cx, AmqpQueueKeys::DECLARE, false)?;
    if let Some((at_broker, _)) = table.text(cx, AmqpQueueKeys::NAME)? {
        at_broker.clone_into(&mut queue.name);
    }
    if let Some(target) = table.text(cx, AmqpQueueKeys::DEAD_LETTER)? {
        queue.dead_letter = Some(check_dead_letter(cx, name, target, names)?);
    }
    Some(queue)
}
