-- entry_overhead approximates the bytes of an entry beside its IDs and payload.
local entry_overhead = 64
-- The IDs among the last known_ids entries outlive those entries, so that a command that is resent is not forwarded twice.
local known_ids = 256

local function entry_size(id, caused_by, payload)
  return entry_overhead + #id + #caused_by + #payload
end

-- weigh sets head.bytes if an earlier release wrote the last entry.
local function weigh(head)
  if not head.bytes then
    local length = redis.call('XLEN', stream)
    head.bytes = length > 0 and tonumber(redis.pcall('MEMORY', 'USAGE', stream, 'SAMPLES', 0)) or length * entry_overhead
  end
end

-- first_needed returns the number of the first command that is yet to be read for forwarding, or that after the newest entry.
local function first_needed(head, now)
  local queued = redis.call('ZREVRANGEBYSCORE', commands, -head.claimed - 1, -head.newest, 'WITHSCORES', 'LIMIT', 0, 1)[2]
  return math.min(queued and -tonumber(queued) or head.newest + 1, head.pin and now < head.pin_until and head.pin or math.huge)
end

local function is_command(seq)
  local id = redis.call('ZRANGEBYSCORE', commands, seq, seq)[1] or redis.call('ZRANGEBYSCORE', commands, -seq, -seq)[1]
  return id and string.byte(id) ~= 255
end

-- extend_run finds the commands directly before the oldest entry, while the index still has them.
local function extend_run(head, oldest)
  local first = oldest
  while first > head.run_end and is_command(first - 1) do
    first = first - 1
  end
  head.run_first, head.run_end = first == head.run_end and head.run_first or first, oldest
  redis.call('HSET', meta, 'run_epoch', head.epoch, 'run_first', head.run_first, 'run_end', oldest)
end

-- forget drops the IDs of trimmed entries. A queued command stays known, so that it is reported and not forgotten.
local function forget(head, oldest, max_entries)
  local upto = math.min(oldest - 1, head.newest - math.min(known_ids, max_entries))
  if upto > 0 then
    redis.call('ZREMRANGEBYSCORE', commands, 0 - math.min(upto, head.claimed), upto)
  end
end

-- entry_at returns the size, the time and the fields of an entry.
local function entry_at(head, seq)
  local fields = redis.call('XRANGE', stream, cursor(head.epoch, seq), '+', 'COUNT', 1)[1][2]
  return entry_size(fields[6], fields[8], fields[10]), tonumber(fields[14]), fields
end

-- drop_while drops the oldest entry while drops(its number, the transcript's size, the results of entry_at) is true, and until it
-- has dropped work bytes.
local function drop_while(head, max_entries, work, drops)
  local first = bounds(head)[2]
  local oldest, dropped, last_at = first, 0, 0
  while oldest <= head.newest and dropped < work do
    local size, at, fields = entry_at(head, oldest)
    if not drops(oldest, head.bytes - dropped, size, at, fields) then
      break
    end
    oldest, dropped, last_at = oldest + 1, dropped + size, at
  end
  if oldest == first then
    return
  end
  local left = head.newest + 1 - oldest
  redis.call('XTRIM', stream, 'MAXLEN', left) -- the first write, because a full Valkey allows it and all that follow
  head.bytes = left > 0 and math.max(head.bytes - dropped, left * entry_overhead) or 0
  save(head)
  if left == 0 then
    redis.call('HSET', meta, 'updated', last_at)
  end
  extend_run(head, oldest)
  forget(head, oldest, max_entries)
end
