//! Reads the queues of an SQS dependency.

use std::collections::BTreeMap;

use indexmap::IndexMap;

use super::{DependencyKeys, check_dead_letter};
use crate::error::problem::Defect;
use crate::keys::keys;
use crate::protocol::DeadLetter;
use crate::protocol::sqs::{FIFO_QUEUE, QUEUE_ATTRIBUTES, Queue, SqsConfig};
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{named, named_things, template};
use crate::suggestion::nearest;
use crate::values::noun::Noun;
use crate::values::template::Template;
use crate::yaml::node::{Node, Value};

/// Those that are whole numbers, with what SQS takes.
const NUMBERS: &[(&str, u64, u64)] = &[
    ("DelaySeconds", 0, 900),
    ("KmsDataKeyReusePeriodSeconds", 60, 86_400),
    ("MaximumMessageSize", 1_024, 1_048_576),
    ("MessageRetentionPeriod", 60, 1_209_600),
    ("ReceiveMessageWaitTimeSeconds", 0, 20),
    ("VisibilityTimeout", 0, 43_200),
];

/// Those that only a FIFO queue has.
const FIFO_ATTRIBUTES: &[&str] = &[
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "FifoThroughputLimit",
];

pub(super) fn read_sqs<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<SqsConfig> {
    let node = table.need(cx, DependencyKeys::QUEUES)?;
    let queues = read_queues(cx, node, &table.what(DependencyKeys::QUEUES))?;
    Some(SqsConfig { queues })
}

fn read_queues<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<IndexMap<String, Queue>> {
    let entries = named_things(cx, node, title, Noun::Queue, &[])?;
    if entries.is_empty() {
        cx.report(
            node.anchor(),
            Defect::Empty {
                what: title.to_owned(),
            },
        );
        return None;
    }
    let names: Vec<_> = entries.iter().map(|&(name, _)| name).collect();
    let queues: Vec<_> = entries
        .iter()
        .map(|&(name, node)| Some((name.to_owned(), read_queue(cx, name, node, &names)?)))
        .collect();
    let queues: IndexMap<String, Queue> = queues.into_iter().collect::<Option<_>>()?;
    for (name, node) in entries {
        let queue = &queues[name];
        let Some(dead_letter) = &queue.dead_letter else {
            continue;
        };
        let target = &dead_letter.queue;
        if queues[target].is_fifo(target) != queue.is_fifo(name) {
            let (queue, target) = (name.to_owned(), target.clone());
            cx.report(node.anchor(), Defect::DeadLetterType { queue, target });
        }
    }
    Some(queues)
}

keys! {
    QueueKeys: "queue", "One queue";

    /// SQS attributes by their AWS names, with AWS' units. Values may name settings. A queue with
    /// `FifoQueue: true`, or a name that ends in `.fifo`, is a FIFO queue; its name at the service
    /// ends in `.fifo`.
    ATTRIBUTES("attributes") {
        shape: Map(&Scalar),
        default: Described("AWS' defaults"),
        example: "{ VisibilityTimeout: 30 }",
    }
    /// The queue that takes what was received too often. See `dead_letter`.
    DEAD_LETTER("dead_letter") { shape: Table(DeadLetterKeys::ALL), default: Described("none") }
    /// Whether some process takes messages from it. Where messages lie in a queue of which nobody
    /// is said or seen to take any, it never counts as quiet, and the verdict is `error`.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    node: &'n Node,
    queues: &[&str],
) -> Option<Queue> {
    if matches!(node.value, Value::Null) {
        return Some(Queue::default());
    }
    let table = Table::read(cx, node, QueueKeys::ALL, format!("queue `{name}`"))?;
    let placeholders = Placeholders::of_settings(&cx.names);
    let attributes = match table.get(QueueKeys::ATTRIBUTES) {
        None => Some(BTreeMap::new()),
        Some(node) => read_attributes(
            cx,
            name,
            node,
            &table.what(QueueKeys::ATTRIBUTES),
            &placeholders,
        ),
    };
    let dead_letter = match table.get(QueueKeys::DEAD_LETTER) {
        None => Some(None),
        Some(node) => read_dead_letter(cx, name, node, queues, &placeholders).map(Some),
    };
    let consumed = table.flag(cx, QueueKeys::CONSUMED);
    Some(Queue {
        attributes: attributes?,
        dead_letter: dead_letter?,
        unconsumed: !consumed?,
    })
}

fn read_attributes<'n>(
    cx: &mut Context<'n>,
    queue: &str,
    node: &'n Node,
    title: &str,
    placeholders: &Placeholders,
) -> Option<BTreeMap<String, Template>> {
    let mut whole = true;
    let mut attributes = BTreeMap::new();
    for (name, key, value) in named(cx, node, title)? {
        if !QUEUE_ATTRIBUTES.contains(&name) {
            let nearest = nearest(name, QUEUE_ATTRIBUTES.iter().copied());
            cx.report(
                key,
                Defect::QueueAttribute {
                    name: name.to_owned(),
                    nearest,
                },
            );
            whole = false;
        }
        let what = format!("`{name}` in {title}");
        let number = NUMBERS.iter().find(|(number, ..)| *number == name);
        if let Some((_, least, most)) = number
            && !is_number(cx, value, &what, (*least, *most))
        {
            whole = false;
            continue;
        }
        match template(cx, value, &what, placeholders) {
            Some(value) => _ = attributes.insert(name.to_owned(), value),
            None => whole = false,
        }
    }
    let fifo = Queue {
        attributes: attributes.clone(),
        ..Queue::default()
    }
    .is_fifo(queue);
    for (name, key, value) in named(cx, node, title)? {
        if FIFO_ATTRIBUTES.contains(&name) && !fifo {
            let (name, queue) = (name.to_owned(), queue.to_owned());
            cx.report(key, Defect::FifoAttribute { name, queue });
            whole = false;
        }
        let is_true = attributes.get(name) == Some(&Template::literal("true"));
        if name == FIFO_QUEUE && !is_true {
            cx.report(value.span, Defect::QueueType);
            whole = false;
        }
    }
    whole.then_some(attributes)
}

/// Whether a value is a whole number in a range, in quotes or not, or has placeholders:
/// what these come to is known in a scenario.
fn is_number(cx: &mut Context<'_>, node: &Node, what: &str, (least, most): (u64, u64)) -> bool {
    let written = match &node.value {
        Value::Number(written) => written,
        Value::Text(written) if !written.contains("${") => written,
        // Told where the template is read.
        _ => return true,
    };
    let fits = written
        .parse()
        .is_ok_and(|number| (least..=most).contains(&number));
    if !fits {
        let (what, written) = (what.to_owned(), written.clone());
        let defect = Defect::OutOfRange {
            what,
            written,
            least,
            most,
        };
        cx.report(node.span, defect);
    }
    fits
}

keys! {
    DeadLetterKeys: "dead_letter", "A redrive policy";

    /// Another queue of the same dependency.
    QUEUE("queue") { shape: Text, default: Required, example: "orders-dead" }
    /// How many receives are allowed: a number from 1 to 1000, or a setting.
    MAX_RECEIVES("max_receives") {
        shape: Scalar,
        default: Required,
        example: r#""${setting.max receives}""#,
    }
    /// How many failed attempts the system allows before it gives a message up itself. If
    /// `max_receives` leaves no room for them and the hand-over, the harness warns.
    ATTEMPTS("attempts") {
        shape: Scalar,
        default: Described("no warning"),
        example: r#""${setting.attempt limit}""#,
    }
    /// How many receives beyond those are to be expected. What a scenario's faults add is added by
    /// itself.
    EXTRA_RECEIVES("extra_receives") {
        shape: Scalar,
        default: Literal("0"),
        example: r#""${setting.expected setbacks}""#,
    }
}

fn read_dead_letter<'n>(
    cx: &mut Context<'n>,
    name: &str,
    node: &'n Node,
    queues: &[&str],
    placeholders: &Placeholders,
) -> Option<DeadLetter> {
    let title = format!("`dead_letter` of queue `{name}`");
    let table = Table::read(cx, node, DeadLetterKeys::ALL, title)?;
    let queue = table
        .need_text(cx, DeadLetterKeys::QUEUE)
        .and_then(|target| check_dead_letter(cx, name, target, queues));
    let what = table.what(DeadLetterKeys::MAX_RECEIVES);
    let max_receives = table
        .need(cx, DeadLetterKeys::MAX_RECEIVES)
        .and_then(|node| {
            if !is_number(cx, node, &what, (1, 1000)) {
                return None;
            }
            template(cx, node, &what, placeholders)
        });
    let mut optional = |key: &'static str| match table.get(key) {
        None => Some(None),
        Some(node) => template(cx, node, &table.what(key), placeholders).map(Some),
    };
    let (attempts, setbacks) = (
        optional(DeadLetterKeys::ATTEMPTS),
        optional(DeadLetterKeys::EXTRA_RECEIVES),
    );
    Some(DeadLetter {
        queue: queue?,
        max_receives: max_receives?,
        attempts: attempts?,
        setbacks: setbacks?,
    })
}
