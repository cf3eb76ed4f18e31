local rows, seen = {}, {}
for _, glob in ipairs(ARGV) do
  local keys = string.find(glob, '[*\\]') and redis.call('KEYS', glob) or { glob }
  for _, key in ipairs(keys) do
    local kind = seen[key] or redis.call('TYPE', key).ok
    seen[key] = 'none'
    local items, step = {}, 1
    if kind == 'list' then items = redis.call('LRANGE', key, 0, -1)
    elseif kind == 'set' then items = redis.call('SMEMBERS', key)
    elseif kind == 'zset' then items, step = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES'), 2
    elseif kind == 'hash' then items, step = redis.call('HGETALL', key), 2
    elseif kind == 'string' then items = { '' }
    end
    for at = 1, #items, step do
      rows[#rows + 1] = { key, kind, items[at], step == 2 and items[at + 1] or '' }
    end
  end
end
return rows
