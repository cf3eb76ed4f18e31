//! Reading what concerns an AMQP broker: its queues and its management port.

use indexmap::IndexMap;

use super::context::Context;
use super::node::{Node, Value};
use super::noun::Noun;
use super::problem::Defect;
use super::table::Table;
use super::value::{named_things, number};
use super::{Protocol, keys};
use crate::protocol::amqp::AmqpQueue;

pub(super) fn read<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<Protocol> {
    let queues = match table.get("queues") {
        None => Some(IndexMap::new()),
        Some(node) => read_queues(cx, node, &table.what("queues")),
    };
    let management_port = match table.get("management_port") {
        None => None,
        Some(node) => {
            let port = number(cx, node, table.what("management_port"), (1, 65_535))?;
            u16::try_from(port).ok()
        }
    };
    Some(Protocol::Amqp {
        queues: queues?,
        management_port,
    })
}

fn read_queues<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<IndexMap<String, AmqpQueue>> {
    let entries = named_things(cx, node, title, Noun::Queue, &[])?;
    let names: Vec<_> = entries.iter().map(|&(name, _)| name).collect();
    let queues: Vec<_> = entries
        .iter()
        .map(|&(name, node)| Some((name.to_owned(), read_queue(cx, name, node, &names)?)))
        .collect();
    queues.into_iter().collect()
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
    let table = Table::read(cx, node, keys::AMQP_QUEUE, format!("queue `{name}`"))?;
    queue.unconsumed = !table.flag(cx, "consumed", true)?;
    queue.declare = table.flag(cx, "declare", false)?;
    if let Some((at_broker, _)) = table.text(cx, "name")? {
        at_broker.clone_into(&mut queue.name);
    }
    if let Some((dead, span)) = table.text(cx, "dead_letter")? {
        cx.one_of(span, Noun::Queue, dead, names)?;
        if dead == name {
            cx.report(
                span,
                Defect::OwnDeadLetter {
                    queue: dead.to_owned(),
                },
            );
            return None;
        }
        queue.dead_letter = Some(dead.to_owned());
    }
    Some(queue)
}
