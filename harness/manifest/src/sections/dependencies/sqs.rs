//! Reads the queues of an SQS dependency.

use std::collections::BTreeMap;

use indexmap::IndexMap;

use super::{DependencyKeys, check_dead_letter};
use crate::error::problem::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::DeadLetter;
use crate::protocol::sqs::{FIFO_QUEUE, QUEUE_ATTRIBUTES, Queue, SqsConfig};
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::reader::value::{child_path, mapping, named_entries, read_each, template};
use crate::suggestion::nearest;
use crate::values::noun::Noun;
use crate::values::template::Template;
use crate::yaml::node::{Node, Value};

/// The integer attributes, each with the minimum and maximum that SQS accepts.
const INTEGER_ATTRIBUTES: &[(&str, u64, u64)] = &[
    ("DelaySeconds", 0, 900),
    ("KmsDataKeyReusePeriodSeconds", 60, 86_400),
    ("MaximumMessageSize", 1_024, 1_048_576),
    ("MessageRetentionPeriod", 60, 1_209_600),
    ("ReceiveMessageWaitTimeSeconds", 0, 20),
    ("VisibilityTimeout", 0, 43_200),
];

/// The attributes that only apply to FIFO queues.
const FIFO_ATTRIBUTES: &[&str] = &[
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "FifoThroughputLimit",
];

pub(super) fn read_sqs<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<SqsConfig> {
    let node = table.require(cx, DependencyKeys::QUEUES)?;
    let queues = read_queues(cx, node, &table.key_path(DependencyKeys::QUEUES))?;
    Some(SqsConfig { queues })
}

fn read_queues<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    title: &str,
) -> Option<IndexMap<String, Queue>> {
    let entries = named_entries(cx, node, title, Noun::Queue, &[])?;
    let names: Vec<_> = entries.iter().map(|&(name, _)| name).collect();
    let queues: IndexMap<String, Queue> = read_each(&entries, |&(name, node)| {
        Some((
            name.to_owned(),
            read_queue(cx, name, &child_path(title, name), node, &names)?,
        ))
    })?;
    for (name, node) in entries {
        let queue = &queues[name];
        let Some(dead_letter) = &queue.dead_letter else {
            continue;
        };
        let target = &dead_letter.queue;
        if queues[target].is_fifo(target) != queue.is_fifo(name) {
            let queue = name.to_owned();
            let target = target.clone();
            cx.report(
                node.anchor(),
                ManifestErrorKind::DeadLetterType { queue, target },
            );
        }
    }
    Some(queues)
}

keys! {
    QueueKeys: "SQS queue", "Queues in SQS";

    /// SQS queue attributes, with their AWS names and units. Values can refer to settings. For a
    /// FIFO queue, set `FifoQueue: true` or end the name with `.fifo`. Either way, the queue's name
    /// on the server ends with `.fifo`.
    ATTRIBUTES("attributes") {
        shape: Map(&Scalar),
        default: Described("the AWS defaults"),
        example: "{ VisibilityTimeout: 30 }",
    }
    /// The redrive policy for messages that are received too many times. See `dead_letter`.
    DEAD_LETTER("dead_letter") { shape: Table(DeadLetterKeys::ALL), default: Described("none") }
    /// Set this to `false` if no process receives from the queue. Without it, messages in that
    /// queue keep the system from becoming idle, and the verdict is `error`.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    title: &str,
    node: &'n Node,
    queues: &[&str],
) -> Option<Queue> {
    if matches!(node.value, Value::Null) {
        return Some(Queue::default());
    }
    let table = Table::read(cx, node, QueueKeys::ALL, title)?;
    let placeholders = Placeholders::settings_only(&cx.names);
    let attributes = table.or_default(cx, QueueKeys::ATTRIBUTES, |cx, node, path| {
        read_attributes(cx, name, node, path, &placeholders)
    });
    let dead_letter = table.if_set(cx, QueueKeys::DEAD_LETTER, |cx, node, path| {
        read_dead_letter(cx, name, path, node, queues, &placeholders)
    });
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
    let mut is_valid = true;
    let mut attributes = BTreeMap::new();
    for (name, key, value) in mapping(cx, node, title)? {
        if !QUEUE_ATTRIBUTES.contains(&name) {
            let nearest = nearest(name, QUEUE_ATTRIBUTES.iter().copied());
            cx.report(
                key,
                ManifestErrorKind::QueueAttribute {
                    name: name.to_owned(),
                    nearest,
                },
            );
            is_valid = false;
        }
        let key_path = child_path(title, name);
        let number = INTEGER_ATTRIBUTES
            .iter()
            .find(|(number, ..)| *number == name);
        if let Some((_, min, max)) = number
            && !check_integer(cx, value, &key_path, (*min, *max))
        {
            is_valid = false;
            continue;
        }
        match template(cx, value, &key_path, placeholders) {
            Some(value) => _ = attributes.insert(name.to_owned(), value),
            None => is_valid = false,
        }
    }
    let fifo = Queue {
        attributes: attributes.clone(),
        ..Queue::default()
    }
    .is_fifo(queue);
    for (name, key, value) in mapping(cx, node, title)? {
        if FIFO_ATTRIBUTES.contains(&name) && !fifo {
            let name = name.to_owned();
            let queue = queue.to_owned();
            cx.report(key, ManifestErrorKind::FifoAttribute { name, queue });
            is_valid = false;
        }
        let is_true = attributes.get(name) == Some(&Template::literal("true"));
        if name == FIFO_QUEUE && !is_true {
            cx.report(value.span, ManifestErrorKind::QueueType);
            is_valid = false;
        }
    }
    is_valid.then_some(attributes)
}

/// Checks that a value, quoted or not, is an integer in the given range.
///
/// A value that contains a placeholder is always accepted, because the placeholder is not
/// substituted until a scenario runs.
fn check_integer(
    cx: &mut Context<'_>,
    node: &Node,
    key_path: &str,
    (min, max): (u64, u64),
) -> bool {
    let written = match &node.value {
        Value::Number(written) => written,
        Value::Text(written) if !written.contains("${") => written,
        // Accept anything else here. An invalid type is reported later, when the value is read as a
        // template.
        _ => return true,
    };
    let is_in_range = written
        .parse()
        .is_ok_and(|number| (min..=max).contains(&number));
    if !is_in_range {
        let key_path = key_path.to_owned();
        let written = written.clone();
        let kind = ManifestErrorKind::OutOfRange {
            key_path,
            written,
            min,
            max,
        };
        cx.report(node.span, kind);
    }
    is_in_range
}

keys! {
    DeadLetterKeys: "dead_letter", "Redrive policies";

    /// The dead-letter queue. It must belong to the same dependency.
    QUEUE("queue") { shape: Text, default: Required, example: "orders-dead" }
    /// The number of receives after which SQS moves a message to the dead-letter queue, from 1 to
    /// 1000. It can refer to a setting.
    MAX_RECEIVES("max_receives") {
        shape: Scalar,
        default: Required,
        example: r#""${setting.max receives}""#,
    }
    /// The number of failed attempts after which your system gives up on a message. Your system
    /// needs one receive per attempt, plus one more to give up. You get a warning if `max_receives`
    /// is lower than that.
    ATTEMPTS("attempts") {
        shape: Scalar,
        default: Described("not checked"),
        example: r#""${setting.attempt limit}""#,
    }
    /// The number of extra receives to expect on top of `attempts`. Receives caused by a scenario's
    /// faults are added automatically.
    EXTRA_RECEIVES("extra_receives") {
        shape: Scalar,
        default: Literal("0"),
        example: "2",
    }
}

fn read_dead_letter<'n>(
    cx: &mut Context<'n>,
    name: &str,
    title: &str,
    node: &'n Node,
    queues: &[&str],
    placeholders: &Placeholders,
) -> Option<DeadLetter> {
    let table = Table::read(cx, node, DeadLetterKeys::ALL, title)?;
    let queue = table
        .require_text(cx, DeadLetterKeys::QUEUE)
        .and_then(|target| check_dead_letter(cx, name, target, queues));
    let key_path = table.key_path(DeadLetterKeys::MAX_RECEIVES);
    let max_receives = table
        .require(cx, DeadLetterKeys::MAX_RECEIVES)
        .and_then(|node| {
            if !check_integer(cx, node, &key_path, (1, 1000)) {
                return None;
            }
            template(cx, node, &key_path, placeholders)
        });
    let mut optional = |key: &'static str| {
        table.if_set(cx, key, |cx, node, path| {
            template(cx, node, path, placeholders)
        })
    };
    let attempts = optional(DeadLetterKeys::ATTEMPTS);
    let extra_receives = optional(DeadLetterKeys::EXTRA_RECEIVES);
    Some(DeadLetter {
        queue: queue?,
        max_receives: max_receives?,
        attempts: attempts?,
        extra_receives: extra_receives?,
    })
}
