//! Reads the queues and the management port of an AMQP dependency.

use super::{DependencyKeys, check_dead_letter, read_queues};
use crate::keys::keys;
use crate::protocol::amqp::{AmqpConfig, AmqpQueue};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::number;
use crate::yaml::node::{Node, Value};

/// Error messages use this phrase to say which dependencies accept `management_port`.
pub(super) const EXTERNAL_BROKER: &str = "an external AMQP broker";

pub(super) fn read_amqp<'n>(
    cx: &mut Context<'n>,
    table: &Table<'n>,
    provide: Option<&str>,
) -> Option<AmqpConfig> {
    if provide.is_some_and(|provide| provide != "external") {
        table.reject(cx, &[DependencyKeys::MANAGEMENT_PORT], EXTERNAL_BROKER);
    }
    let queues = read_queues(cx, table, read_queue);
    let management_port = match table.get(DependencyKeys::MANAGEMENT_PORT) {
        None => None,
        Some(node) => {
            let port = number(
                cx,
                node,
                table.key_path(DependencyKeys::MANAGEMENT_PORT),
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
    AmqpQueueKeys: "RabbitMQ queue", "Queues in RabbitMQ";

    /// The queue's name on the broker.
    NAME("name") {
        shape: Text,
        default: Described("its name in the manifest"),
        example: "default.DQ",
    }
    /// The name of this queue's dead-letter queue, as written in the manifest.
    DEAD_LETTER("dead_letter") { shape: Text, default: Described("none"), example: "failed" }
    /// Set this to `false` if no process receives from the queue. Without it, messages in that
    /// queue keep the system from becoming idle, and the verdict is `error`. Dead-letter queues do
    /// not need this setting.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
    /// Makes rehearse declare the queue before your system starts. The queue is durable and routes
    /// dead letters to `dead_letter`.
    DECLARE("declare") {
        shape: Flag,
        default: Described("`false`"),
        example: "true",
    }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    title: &str,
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
    let table = Table::read(cx, node, AmqpQueueKeys::ALL, title)?;
    queue.unconsumed = !table.flag(cx, AmqpQueueKeys::CONSUMED)?;
    queue.declare = table.flag_or(cx, AmqpQueueKeys::DECLARE, false)?;
    if let Some((broker_name, _)) = table.text(cx, AmqpQueueKeys::NAME)? {
        broker_name.clone_into(&mut queue.name);
    }
    if let Some(target) = table.text(cx, AmqpQueueKeys::DEAD_LETTER)? {
        queue.dead_letter = Some(check_dead_letter(cx, name, target, names)?);
    }
    Some(queue)
}
