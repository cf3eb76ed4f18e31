//! Reading what concerns an AMQP broker: its queues and its management port.

use indexmap::IndexMap;

use crate::context::Context;
use crate::node::{Node, Value};
use crate::protocol::Config;
use crate::table::Table;
use crate::value::{named_things, number};
use crate::{Defect, Noun, Section, keys};

pub(super) const MANAGEMENT_PORT: (&str, &str) = ("management_port", "an external AMQP broker");

/// What a manifest says of a broker.
#[derive(Clone, Debug)]
pub struct AmqpConfig {
    /// The queues that are judged.
    pub queues: IndexMap<String, AmqpQueue>,
    /// Where an external broker has its management API, if not at the usual port.
    pub management_port: Option<u16>,
}

impl Config for AmqpConfig {
    fn queues(&self) -> Vec<&String> {
        self.queues.keys().collect()
    }

    fn is_dead_letter(&self, queue: &str) -> bool {
        let mut others = self.queues.values();
        others.any(|other| other.dead_letter.as_deref() == Some(queue))
    }

    fn is_unconsumed(&self, queue: &str) -> bool {
        self.queues.get(queue).is_some_and(|own| own.unconsumed)
    }

    fn has_visibility(&self, _: &str) -> bool {
        true
    }
}

/// A queue of the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpQueue {
    /// Its name at the broker.
    pub name: String,
    /// The queue of the manifest that takes its dead letters.
    pub dead_letter: Option<String>,
    /// Whether the manifest says that no process takes messages from it.
    pub unconsumed: bool,
    /// Whether the harness declares it, and not the system.
    pub declare: bool,
}

pub(super) fn read(section: &mut Section<'_, '_>) -> Option<AmqpConfig> {
    let Section { cx, table, provide } = section;
    if provide.is_some_and(|provide| provide != "external") {
        let (key, owner) = MANAGEMENT_PORT;
        table.refuse(cx, &[key], owner);
    }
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
    Some(AmqpConfig {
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
