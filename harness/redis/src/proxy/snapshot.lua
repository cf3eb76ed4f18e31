local rows, seen = {}, {}

-- view/streams.rs describes these rows.
local function add_stream(key)
  for _, entry in ipairs(redis.call('XRANGE', key, '-', '+')) do
    local fields = { '*' .. #entry[2] }
    for _, text in ipairs(entry[2]) do fields[#fields + 1] = '$' .. #text .. '\r\n' .. text end
    rows[#rows + 1] = { key, 'stream', entry[1], table.concat(fields, '\r\n') .. '\r\n' }
  end
  for _, list in ipairs(redis.call('XINFO', 'GROUPS', key)) do
    local group = {}
    for at = 1, #list, 2 do group[list[at]] = list[at + 1] end
    rows[#rows + 1] = { key, 'stream-cursor', group.name, group['last-delivered-id'] }
    for _, it in ipairs(redis.call('XPENDING', key, group.name, '-', '+', group.pending + 1)) do
      rows[#rows + 1] = { key, 'stream-pending', it[1] .. ' ' .. group.name, it[4] .. ' ' .. it[2] }
    end
  end
end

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
    elseif kind == 'stream' then add_stream(key)
    elseif kind == 'string' then items = { '' }
    end
    for at = 1, #items, step do
      rows[#rows + 1] = { key, kind, items[at], step == 2 and items[at + 1] or '' }
    end
  end
end
return rows
