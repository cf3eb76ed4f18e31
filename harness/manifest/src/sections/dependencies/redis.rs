//! Reads the queues of a Redis dependency.

use super::{check_dead_letter, read_queues};
use crate::keys::keys;
use crate::protocol::redis::{KeyKind, RedisConfig, RedisQueue};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::{one_or_many, read_each, text};
use crate::sections::selector::read_key;
use crate::values::key_pattern::KeyPattern;
use crate::yaml::node::{Node, Value};

pub(super) fn read_redis<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<RedisConfig> {
    let queues = read_queues(cx, table, read_queue)?;
    Some(RedisConfig { queues })
}

/// The manifest keys that select the queue's Redis data type.
const KINDS: &[&str] = &[
    RedisQueueKeys::LIST,
    RedisQueueKeys::STREAM,
    RedisQueueKeys::SORTED_SET,
];

keys! {
    RedisQueueKeys: "Redis queue", "Queues in Redis";

    /// With a preset: the library's name of the queue, if it has characters that a key in the manifest cannot.
    NAME("name") { shape: Text, default: Described("the queue's key in the manifest"), example: "mail.urgent" }
    /// With a preset: the start of this queue's keys, if it differs from that of the dependency's other queues.
    PREFIX("prefix") { shape: Text, default: Described("the dependency's `prefix`"), example: "events" }
    /// The Redis key of a list, or one key for each priority. An element counts as received when it is popped
    /// or moved.
    LIST("list") { shape: AnyOf(&[Text, List(&Text)]), default: Unset, example: "jobs" }
    /// The Redis key of a stream. An entry counts as received when the consumer group reads or
    /// claims it, and as finished after `XACK`.
    STREAM("stream") { shape: Text, default: Unset, example: "events" }
    /// The Redis key of a sorted set.
    SORTED_SET("sorted_set") { shape: Text, default: Unset, example: "arq:queue" }
    /// With `stream`: the name of the consumer group.
    GROUP("group") { shape: Text, default: Described("required for `stream`"), example: "workers" }
    /// One or more Redis keys that hold elements while they are being processed. Each key can be a
    /// list, set, sorted set or hash, and `*` matches any text. An element counts as finished when
    /// it is removed from these keys.
    PROCESSING("processing") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("none; an element is finished when it is popped"),
        example: "jobs:processing:*",
    }
    /// With `sorted_set`: the Redis key that a worker sets to claim a member. The member is
    /// finished when it is removed from the set.
    CLAIM("claim") {
        shape: Text,
        default: Described("none; a member is received when it is popped"),
        example: "arq:in-progress:{job}",
    }
    /// With `sorted_set`: the text with which the next run of a recurring job starts. Such a member is not
    /// unfinished work.
    RECURRING("recurring") { shape: Text, default: Described("none"), example: "repeat" }
    /// With `processing`: a Lua script that takes an element from a worker that is still running, and
    /// returns it to the queue, as the library does after a lease has expired. `job` is the element, `key`
    /// the key that holds it, and `member` its name there. The script returns 0, and changes nothing, if the
    /// library would not run this job again.
    EXPIRE("expire") {
        shape: Text,
        default: Described("none; a second delivery is not tested"),
        example: "redis.call('LREM', key, 1, job); redis.call('RPUSH', 'jobs', job)",
    }
    /// With `expire`: also runs that script as soon as a worker has exited. Use it for a library whose
    /// own recovery depends on chance. That recovery is then not tested.
    EXPIRE_ON_EXIT("expire_on_exit") { shape: Flag, default: Literal("false"), example: "true" }
    /// The name of this queue's dead-letter queue, as written in the manifest.
    DEAD_LETTER("dead_letter") { shape: Text, default: Described("none"), example: "failed" }
    /// Set this to `false` if no process receives from the queue. Without it, messages in that
    /// queue keep the system from becoming idle, and the verdict is `error`. Dead-letter queues do
    /// not need this setting.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    title: &str,
    node: &'n Node,
    names: &[&str],
) -> Option<RedisQueue> {
    let table = Table::read(cx, node, RedisQueueKeys::ALL, title)?;
    // `presets::expand` has removed these keys wherever they apply.
    table.reject(
        cx,
        &[RedisQueueKeys::NAME, RedisQueueKeys::PREFIX],
        "a queue of the dependency's preset",
    );
    let (kind, node) = table.exactly_one(cx, KINDS)?;
    let (key, other_lists) = read_queue_keys(cx, node, &table.key_path(kind), kind)?;
    if kind != RedisQueueKeys::STREAM {
        table.reject(cx, &[RedisQueueKeys::GROUP], "a `stream`");
    }
    if kind != RedisQueueKeys::SORTED_SET {
        table.reject(
            cx,
            &[RedisQueueKeys::CLAIM, RedisQueueKeys::RECURRING],
            "a `sorted_set`",
        );
    }
    let kind = match kind {
        RedisQueueKeys::LIST => KeyKind::List { key },
        RedisQueueKeys::STREAM => {
            table.reject(
                cx,
                &[RedisQueueKeys::PROCESSING],
                "a `list` or a `sorted_set`",
            );
            let (group, _) = table.require_text(cx, RedisQueueKeys::GROUP)?;
            let group = group.to_owned();
            KeyKind::Stream { key, group }
        }
        _ => {
            let claim = table.if_set(cx, RedisQueueKeys::CLAIM, read_key)?;
            KeyKind::Sorted { key, claim }
        }
    };
    let processing = table.or_default(cx, RedisQueueKeys::PROCESSING, read_keys)?;
    let dead_letter = match table.text(cx, RedisQueueKeys::DEAD_LETTER)? {
        None => None,
        Some(target) => Some(check_dead_letter(cx, name, target, names)?),
    };
    let expire = table
        .text(cx, RedisQueueKeys::EXPIRE)?
        .map(|(script, _)| script.to_owned());
    if expire.is_none() {
        table.reject(
            cx,
            &[RedisQueueKeys::EXPIRE_ON_EXIT],
            "a queue with `expire`",
        );
    }
    Some(RedisQueue {
        kind,
        other_lists,
        processing,
        recurring: table
            .text(cx, RedisQueueKeys::RECURRING)?
            .map(|(start, _)| start.to_owned()),
        expire,
        expires_on_exit: table.flag(cx, RedisQueueKeys::EXPIRE_ON_EXIT)?,
        dead_letter,
        unconsumed: !table.flag(cx, RedisQueueKeys::CONSUMED)?,
    })
}

/// Reads the key of a queue, and the further keys that only a list can have.
fn read_queue_keys<'n>(
    cx: &mut Context<'n>,
    node: &'n Node,
    key_path: &str,
    kind: &str,
) -> Option<(String, Vec<String>)> {
    let (first, others) = match &node.value {
        Value::List(items) if kind == RedisQueueKeys::LIST => items.split_first(),
        _ => None,
    }
    .unwrap_or((node, &[]));
    let mut read = |node| text(cx, node, key_path).map(str::to_owned);
    Some((
        read(first)?,
        others.iter().map(read).collect::<Option<_>>()?,
    ))
}

/// Reads one Redis key pattern or a list of them.
fn read_keys<'n>(cx: &mut Context<'n>, node: &'n Node, key_path: &str) -> Option<Vec<KeyPattern>> {
    read_each(one_or_many(node), |node| read_key(cx, node, key_path))
}
