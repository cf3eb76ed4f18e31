//! Reads the queues of a Redis dependency.

use indexmap::IndexMap;

use super::{DependencyKeys, check_dead_letter, read_queues};
use crate::keys::keys;
use crate::protocol::redis::{KeyKind, RedisConfig, RedisQueue};
use crate::reader::context::Context;
use crate::reader::table::Table;
use crate::reader::value::text;
use crate::sections::place::read_key;
use crate::values::key_pattern::KeyPattern;
use crate::yaml::node::{Node, Value};

pub(super) fn read_redis<'n>(cx: &mut Context<'n>, table: &Table<'n>) -> Option<RedisConfig> {
    let queues = match table.get(DependencyKeys::QUEUES) {
        None => IndexMap::new(),
        Some(node) => read_queues(cx, node, &table.what(DependencyKeys::QUEUES), read_queue)?,
    };
    Some(RedisConfig { queues })
}

/// The keys that say what kind of queue it is.
const KINDS: &[&str] = &[
    RedisQueueKeys::LIST,
    RedisQueueKeys::STREAM,
    RedisQueueKeys::SORTED_SET,
];

keys! {
    RedisQueueKeys: "queue of Redis", "One queue in Redis";

    /// The key of a list. An element is received when it is popped or moved.
    LIST("list") { shape: Text, default: Unset, example: "jobs" }
    /// The key of a stream that a group reads. An entry is received when the group reads or claims
    /// it, and done with XACK.
    STREAM("stream") { shape: Text, default: Unset, example: "events" }
    /// The key of a sorted set.
    SORTED_SET("sorted_set") { shape: Text, default: Unset, example: "arq:queue" }
    /// The group's name.
    GROUP("group") { shape: Text, default: Described("required for `stream`"), example: "workers" }
    /// Where an element is while somebody works on it: the key of a list, a sorted set, a set or a
    /// hash, or several. `*` stands for any text. It is done when it leaves there.
    PROCESSING("processing") {
        shape: AnyOf(&[Text, List(&Text)]),
        default: Described("none: what is popped is done"),
        example: "jobs:processing:*",
    }
    /// With `sorted_set`: the key that a worker sets for a member that it works on; the member is
    /// done when it leaves the set.
    CLAIM("claim") {
        shape: Text,
        default: Described("none: a member that is popped is received"),
        example: "arq:in-progress:{job}",
    }
    /// The queue of the manifest that takes what was given up.
    DEAD_LETTER("dead_letter") { shape: Text, default: Described("none"), example: "failed" }
    /// Whether some process takes messages from it. While it holds any and no `consumes` names it,
    /// it is not quiet, and in the end an `error`; dead letters aside.
    CONSUMED("consumed") { shape: Flag, default: Literal("true"), example: "false" }
}

fn read_queue<'n>(
    cx: &mut Context<'n>,
    name: &str,
    node: &'n Node,
    names: &[&str],
) -> Option<RedisQueue> {
    let table = Table::read(cx, node, RedisQueueKeys::ALL, format!("queue `{name}`"))?;
    let (kind, node) = table.exactly_one(cx, KINDS)?;
    let key = text(cx, node, &table.what(kind))?.to_owned();
    if kind != RedisQueueKeys::STREAM {
        table.refuse(cx, &[RedisQueueKeys::GROUP], "a `stream`");
    }
    if kind != RedisQueueKeys::SORTED_SET {
        table.refuse(cx, &[RedisQueueKeys::CLAIM], "a `sorted_set`");
    }
    let kind = match kind {
        RedisQueueKeys::LIST => KeyKind::List { key },
        RedisQueueKeys::STREAM => {
            table.refuse(
                cx,
                &[RedisQueueKeys::PROCESSING],
                "a `list` or a `sorted_set`",
            );
            let (group, _) = table.need_text(cx, RedisQueueKeys::GROUP)?;
            let group = group.to_owned();
            KeyKind::Stream { key, group }
        }
        _ => {
            let claim = match table.get(RedisQueueKeys::CLAIM) {
                None => None,
                Some(node) => Some(read_key(cx, node, &table.what(RedisQueueKeys::CLAIM))?),
            };
            KeyKind::Sorted { key, claim }
        }
    };
    let processing = match table.get(RedisQueueKeys::PROCESSING) {
        None => Vec::new(),
        Some(node) => read_keys(cx, node, &table.what(RedisQueueKeys::PROCESSING))?,
    };
    let dead_letter = match table.text(cx, RedisQueueKeys::DEAD_LETTER)? {
        None => None,
        Some(target) => Some(check_dead_letter(cx, name, target, names)?),
    };
    Some(RedisQueue {
        kind,
        processing,
        dead_letter,
        unconsumed: !table.flag(cx, RedisQueueKeys::CONSUMED)?,
    })
}

/// One key, or a list of them.
fn read_keys<'n>(cx: &mut Context<'n>, node: &'n Node, what: &str) -> Option<Vec<KeyPattern>> {
    let nodes = match &node.value {
        Value::List(items) => items.as_slice(),
        _ => std::slice::from_ref(node),
    };
    let keys: Vec<_> = nodes.iter().map(|node| read_key(cx, node, what)).collect();
    keys.into_iter().collect()
}
