//! Reads the queues of a Kafka dependency.

use super::{DependencyKeys, check_dead_letter, read_queues};
use crate::ManifestErrorKind;
use crate::keys::keys;
use crate::protocol::kafka::{KafkaConfig, KafkaQueue, MAX_TOPIC_LEN, is_topic_name};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{choice, number};
use crate::yaml::node::{Node, Value};

/// Each test creates every partition, and two are enough to show a race.
const MAX_PARTITIONS: u64 = 64;

pub(super) fn read_kafka<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<KafkaConfig> {
    let config = KafkaConfig {
        queues: read_queues(cx, table, read_queue)?,
    };
    // No two queues may have the same topic and group. If two do, the lookup finds the same queue
    // for both.
    for (second, queue) in &config.queues {
        let first = config.queue_for(&queue.topic, queue.group.as_deref())?;
        if first != second {
            let kind = ManifestErrorKind::SameTopicAndGroup {
                first: first.clone(),
                second: second.clone(),
            };
            return cx.fail(table.get(DependencyKeys::QUEUES)?.span, kind);
        }
    }
    Some(config)
}

keys! {
    KafkaQueueKeys: "Kafka queue", "Queues in Kafka";

    /// The topic. Several queues can have the same one, each with another `group`.
    TOPIC("topic") { shape: Text, default: Described("the queue's name"), example: "payments.DLT" }
    /// The `group.id` of the consumers. A record is finished when this group commits it.
    GROUP("group") {
        shape: Text,
        default: Described("none; a record is finished when it is fetched"),
        example: "billing",
    }
    /// The number of the topic's partitions, from 1 to 64. With 1, two of its jobs never race.
    PARTITIONS("partitions") { shape: Integer, default: Described("1, and 2 in a race"), example: "3" }
    /// The name of this queue's dead-letter queue, as written in the manifest.
    DEAD_LETTER("dead_letter") { shape: Text, default: Described("none"), example: "failed" }
    /// Set this to `false` if no process reads the topic. Its records are then compared.
    /// Dead-letter queues do not need this setting.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
    /// With `group`: starts the group without a committed offset, as on its first deployment.
    NEW_GROUP("new_group") { shape: Flag, default: Literal("false"), example: "true" }
    /// The `isolation.level` of the topic's readers. With `read_uncommitted`, the records of aborted
    /// transactions count too.
    ISOLATION("isolation") {
        shape: Words(&["read_committed", "read_uncommitted"]),
        default: Literal("read_committed"),
        example: "read_uncommitted",
    }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    title: &str,
    node: &'n Node,
    names: &[&str],
) -> Option<KafkaQueue> {
    let mut queue = KafkaQueue {
        topic: name.to_owned(),
        ..KafkaQueue::default()
    };
    if matches!(node.value, Value::Null) {
        return Some(queue);
    }
    let table = Table::read(cx, node, KafkaQueueKeys::ALL, title)?;
    if let Some((topic, span)) = table.text(cx, KafkaQueueKeys::TOPIC)? {
        topic.clone_into(&mut queue.topic);
        if !is_topic_name(topic) {
            return cx.fail(
                span,
                ManifestErrorKind::TopicName {
                    topic: queue.topic,
                    max_len: MAX_TOPIC_LEN,
                },
            );
        }
    }
    queue.group = table
        .text(cx, KafkaQueueKeys::GROUP)?
        .map(|(group, _)| group.to_owned());
    if queue.group.is_none() {
        table.reject(cx, &[KafkaQueueKeys::NEW_GROUP], "a queue with a `group`");
    }
    if let Some(node) = table.get(KafkaQueueKeys::PARTITIONS) {
        let count = number(
            cx,
            node,
            table.key_path(KafkaQueueKeys::PARTITIONS),
            (1, MAX_PARTITIONS),
        )?;
        queue.partitions = count.try_into().ok();
    }
    if let Some(target) = table.text(cx, KafkaQueueKeys::DEAD_LETTER)? {
        queue.dead_letter = Some(check_dead_letter(cx, name, target, names)?);
    }
    if let Some((level, span)) = table.text(cx, KafkaQueueKeys::ISOLATION)? {
        let levels = table.words(KafkaQueueKeys::ISOLATION);
        queue.reads_uncommitted = choice(
            cx,
            span,
            table.key_path(KafkaQueueKeys::ISOLATION),
            level,
            &levels,
        )? == "read_uncommitted";
    }
    queue.unconsumed = !table.flag(cx, KafkaQueueKeys::CONSUMED)?;
    queue.is_new_group = table.flag(cx, KafkaQueueKeys::NEW_GROUP)?;
    Some(queue)
}
