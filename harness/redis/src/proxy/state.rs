//! Converts the keys of a server to records.

use std::collections::HashSet;
use std::time::Duration;

use rehearsal_core::state::{Record, number, text};
use serde_json::Value;

use super::value::RespValue;

/// Reads all keys atomically, so that an element that moves between two keys appears exactly once.
///
/// `ARGV[1]` is `all` to read every database instead of the selected one. The other arguments are
/// pairs of a stream and a consumer group. Each result has the form
/// `{key, type, lifetime, value, groups}`, and each group `{last delivered ID, pending entries}`.
pub(super) const SCRIPT: &str = r"
local commands = {
  string = {'GET'}, list = {'LRANGE', 0, -1}, set = {'SMEMBERS'}, hash = {'HGETALL'},
  zset = {'ZRANGE', 0, -1, 'WITHSCORES'}, stream = {'XRANGE', '-', '+'},
}
local function progress(key, name)
  for _, list in ipairs(redis.call('XINFO', 'GROUPS', key)) do
    local group = {}
    for i = 1, #list, 2 do group[list[i]] = list[i + 1] end
    if group.name == name then
      return {group['last-delivered-id'], redis.call('XPENDING', key, name, '-', '+', group.pending + 1)}
    end
  end
  return {'0-0', {}}
end
local result = {}
local function read(prefix)
  for _, key in ipairs(redis.call('KEYS', '*')) do
    local kind, groups = redis.call('TYPE', key).ok, {}
    local command = commands[kind] or {'DUMP'}
    for i = 2, #ARGV, 2 do
      if kind == 'stream' and ARGV[i] == prefix .. key then
        groups[#groups + 1] = progress(key, ARGV[i + 1])
      end
    end
    local value = redis.call(command[1], key, unpack(command, 2))
    result[#result + 1] = {prefix .. key, kind, redis.call('PTTL', key), value, groups}
  end
end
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
                .map(|(field, it)| (string(field), string(it)))
                .collect()
        }
        b"zset" => (value.pairs().into_iter())
            .map(|(member, score)| (string(member), number(&text(bytes(score)))))
            .collect(),
        b"stream" => unacknowledged_entries(value, groups),
        _ => vec![(Value::Null, string(value))],
    }
}

/// Returns the entries of a stream, except those that all of its declared groups have acknowledged.
fn unacknowledged_entries(entries: &RespValue, groups: &RespValue) -> Vec<(Value, Value)> {
    let groups = groups.items().iter().flat_map(RespValue::pairs);
    let groups: Vec<(_, HashSet<_>)> = groups
        .map(|(last, pending)| {
            let ids = pending.items().iter().filter_map(|it| it.items().first());
            (entry_id(last), ids.map(entry_id).collect())
        })
        .collect();
    let is_open = |id| {
        let mut open = groups.iter();
        groups.is_empty() || open.any(|(last, pending)| id > *last || pending.contains(&id))
    };
    let entries = entries.items().iter().flat_map(RespValue::pairs);
    entries
        .filter(|(id, _)| is_open(entry_id(id)))
        .map(|(id, fields)| {
            let fields = fields.pairs().into_iter();
            let fields = fields.map(|(name, value)| (text(bytes(name)), string(value)));
            (string(id), fields.collect())
        })
        .collect()
}

fn entry_id(id: &RespValue) -> Option<(u64, u64)> {
    let (time, sequence) = str::from_utf8(bytes(id)).ok()?.split_once('-')?;
    Some((time.parse().ok()?, sequence.parse().ok()?))
}

fn bytes(value: &RespValue) -> &[u8] {
    value.text().map_or(&[], |bytes| bytes)
}

fn string(value: &RespValue) -> Value {
    // Reading a HyperLogLog updates the count that its header caches.
    match bytes(value) {
        [b'H', b'Y', b'L', b'L', _, 0, 0, 0, rest @ ..] if rest.len() > 8 => {
            text(&rest[8..]).into()
        }
        bytes => text(bytes).into(),
    }
}
