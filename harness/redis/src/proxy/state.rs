//! Converts the keys of a server to records.

use std::collections::HashSet;
use std::time::Duration;

use rehearsal_core::state::{Record, number, text};
use serde_json::{Value, json};

use super::value::RespValue;

/// Reads all keys atomically, so that an element that moves between two keys appears exactly once.
///
/// `ARGV[1]` is `all` to read every database instead of the selected one. `ARGV[2]` is the prefix
/// of the queues' database. The other arguments are pairs of a stream and a consumer group.
///
/// Each result has the form
/// `{key, type, lifetime, value, groups}`, where `groups` has the form
/// `{{name, is declared, last delivered ID, pending entries}, ...}`.
pub(super) const SCRIPT: &str = r"
local commands = {
  string = {'GET'}, list = {'LRANGE', 0, -1}, set = {'SMEMBERS'}, hash = {'HGETALL'},
  zset = {'ZRANGE', 0, -1, 'WITHSCORES'}, stream = {'XRANGE', '-', '+'},
}
local function progress(prefix, key)
  local declared, groups = {}, {}
  for i = 3, #ARGV, 2 do
    if ARGV[2] .. ARGV[i] == prefix .. key then declared[ARGV[i + 1]] = 1 end
  end
  for _, list in ipairs(redis.call('XINFO', 'GROUPS', key)) do
    local group = {}
    for i = 1, #list, 2 do group[list[i]] = list[i + 1] end
    local pending = redis.call('XPENDING', key, group.name, '-', '+', group.pending + 1)
    groups[#groups + 1] = {group.name, declared[group.name] or 0, group['last-delivered-id'], pending}
    declared[group.name] = nil
  end
  for name in pairs(declared) do groups[#groups + 1] = {name, 1, '0-0', {}} end
  return groups
end
local result = {}
local function read(prefix)
  for _, key in ipairs(redis.call('KEYS', '*')) do
    local kind = redis.call('TYPE', key).ok
    local command = commands[kind] or {'DUMP'}
    local groups = kind == 'stream' and progress(prefix, key) or {}
    local value = redis.call(command[1], key, unpack(command, 2))
    result[#result + 1] = {prefix .. key, kind, redis.call('PTTL', key), value, groups}
  end
end
if ARGV[1] == 'all' then redis.call('SELECT', 0) end
read('')
if ARGV[1] == 'all' then
  for database in string.gmatch(redis.call('INFO', 'keyspace'), 'db([1-9]%d*):') do
    redis.call('SELECT', database)
    read('db' .. database .. ':')
  end
end
return result";

/// Converts the reply to [`SCRIPT`]. The key `excluded` is left out.
pub(super) fn records(reply: &RespValue, excluded: &[u8]) -> Vec<Record> {
    let mut keys: Vec<_> = reply.items().iter().map(RespValue::items).collect();
    keys.sort_by_key(|parts| parts.first().map(bytes));
    let mut records = Vec::new();
    for parts in keys {
        let [key, kind, RespValue::Integer(lifetime), value, groups] = parts else {
            continue;
        };
        if bytes(key) == excluded {
            continue;
        }
        let elements = elements(bytes(kind), value, groups).into_iter();
        records.extend(elements.map(|(field, value)| Record {
            expires_in: u64::try_from(*lifetime).ok().map(Duration::from_millis),
            ..Record::new([
                ("key", string(key)),
                ("type", string(kind)),
                ("field", field),
                ("value", value),
            ])
        }));
    }
    records
}

/// Returns the `field` and the `value` of each element of a key.
fn elements(kind: &[u8], value: &RespValue, groups: &RespValue) -> Vec<(Value, Value)> {
    match kind {
        b"list" | b"set" => {
            let mut items: Vec<_> = value.items().iter().collect();
            if kind == b"set" {
                items.sort_by_key(|item| bytes(item));
            }
            let items = items.into_iter();
            items.map(|item| (Value::Null, string(item))).collect()
        }
        b"hash" => {
            let mut pairs = value.pairs();
            pairs.sort_by_key(|(field, _)| bytes(field));
            let pairs = pairs.into_iter();
            pairs
                .map(|(field, value)| (string(field), string(value)))
                .collect()
        }
        b"zset" => (value.pairs().into_iter())
            .map(|(member, score)| (string(member), number(&text(bytes(score)))))
            .collect(),
        b"stream" => stream_elements(value, groups),
        _ => vec![(Value::Null, string(value))],
    }
}

/// A consumer group of a stream.
struct Group<'a> {
    name: &'a [u8],
    is_declared: bool,
    last_delivered: Option<(u64, u64)>,
    pending: HashSet<Option<(u64, u64)>>,
}

impl<'a> Group<'a> {
    fn parse(reply: &'a RespValue) -> Option<Self> {
        let [name, RespValue::Integer(declared), last, pending] = reply.items() else {
            return None;
        };
        let ids = pending
            .items()
            .iter()
            .filter_map(|entry| entry.items().first());
        Some(Self {
            name: bytes(name),
            is_declared: *declared == 1,
            last_delivered: entry_id(last),
            pending: ids.map(entry_id).collect(),
        })
    }

    fn has_acknowledged(&self, id: &RespValue) -> bool {
        entry_id(id) <= self.last_delivered && !self.pending.contains(&entry_id(id))
    }
}

/// Returns the entries of a stream, except those that all of its declared groups have acknowledged.
/// Each other group is an element that counts its unacknowledged entries.
fn stream_elements(entries: &RespValue, groups: &RespValue) -> Vec<(Value, Value)> {
    let groups = groups.items().iter().filter_map(Group::parse);
    let (declared, others): (Vec<_>, Vec<_>) = groups.partition(|group| group.is_declared);
    let entries = || entries.items().iter().flat_map(RespValue::pairs);
    let is_open =
        |id| declared.is_empty() || !declared.iter().all(|group| group.has_acknowledged(id));
    let open = entries().filter(|(id, _)| is_open(id)).map(|(id, fields)| {
        let fields = fields.pairs().into_iter();
        let fields = fields.map(|(name, value)| (text(bytes(name)), string(value)));
        (string(id), fields.collect())
    });
    let others = others.iter().map(|group| {
        let open = entries().filter(|(id, _)| !group.has_acknowledged(id));
        let name = format!("group:{}", text(group.name));
        (name.into(), json!({ "unacknowledged": open.count() }))
    });
    open.chain(others).collect()
}

fn entry_id(id: &RespValue) -> Option<(u64, u64)> {
    let (time, sequence) = str::from_utf8(bytes(id)).ok()?.split_once('-')?;
    Some((time.parse().ok()?, sequence.parse().ok()?))
}

fn bytes(value: &RespValue) -> &[u8] {
    value.text().map_or(&[], |bytes| bytes)
}

fn string(value: &RespValue) -> Value {
    // A HyperLogLog's 16-byte header caches its count, and even a read updates that count. Leave
    // the header out, so that a read does not look like a change.
    match bytes(value) {
        [b'H', b'Y', b'L', b'L', _, 0, 0, 0, rest @ ..] if rest.len() > 8 => {
            text(&rest[8..]).into()
        }
        bytes => text(bytes).into(),
    }
}
