//! Saves all keys of a server, and restores them while its clients stay connected.

use bytes::Bytes;

use super::value::RespValue;

/// Returns the database, the name, the lifetime and the value of each key, all in one list.
pub(super) const SAVE: &str = r"
local saved = {}
for database in string.gmatch(redis.call('INFO', 'keyspace'), 'db(%d+):') do
  redis.call('SELECT', database)
  for _, key in ipairs(redis.call('KEYS', '*')) do
    local lifetime = string.format('%d', math.max(0, redis.call('PTTL', key)))
    for _, part in ipairs({database, key, lifetime, redis.call('DUMP', key)}) do
      saved[#saved + 1] = part
    end
  end
end
return saved";

/// Takes that list as its arguments. Unlike `FLUSHALL`, this does not end the blocking read of a stream.
pub(super) const RESTORE: &str = r"
local is_saved = {}
for i = 1, #ARGV, 4 do
  local database, key, lifetime, value = unpack(ARGV, i, i + 3)
  is_saved[database .. ':' .. key] = true
  redis.call('SELECT', database)
  if lifetime ~= '0' or redis.call('PTTL', key) ~= -1 or redis.call('DUMP', key) ~= value then
    redis.call('RESTORE', key, lifetime, value, 'REPLACE')
  end
end
for database in string.gmatch(redis.call('INFO', 'keyspace'), 'db(%d+):') do
  redis.call('SELECT', database)
  for _, key in ipairs(redis.call('KEYS', '*')) do
    if not is_saved[database .. ':' .. key] then redis.call('DEL', key) end
  end
end";

/// Converts the reply to [`SAVE`] to the arguments of [`RESTORE`].
pub(super) fn arguments(reply: &RespValue) -> Vec<Bytes> {
    let texts = reply.items().iter().filter_map(|item| match item {
        RespValue::Text(text) => Some(text.clone()),
        _ => None,
    });
    texts.collect()
}
