-- Shared by the scripts of this package, each of which is appended to it.
--
-- KEYS[1]  the stream
-- KEYS[2]  a hash: session (the ID), epoch, newest (sequence number) and claimed (commands up to this number are not queued);
--          connections; run_epoch, run_first and run_end (the trimmed entries from run_first to before run_end were commands)
-- KEYS[3]  a sorted set of command IDs, scored with the sequence number, which is negative until the command is settled.
--          An entry of a Unique batch is a settled member too, with the byte 255 and its type before its ID.
local stream, meta, commands = KEYS[1], KEYS[2], KEYS[3]

local function cursor(epoch, seq)
  return string.format('%d-%d', epoch, seq)
end

-- load returns the transcript's head, or nil and the highest epoch in use if there is no intact transcript.
local function load()
  local last = redis.call('XREVRANGE', stream, '+', '-', 'COUNT', 1)[1]
  local fields = redis.call('HMGET', meta, 'epoch', 'newest', 'claimed', 'connections', 'run_epoch', 'run_first', 'run_end')
  local head = {epoch = tonumber(fields[1]), newest = tonumber(fields[2]), claimed = tonumber(fields[3]), connections = fields[4] or ''}
  local has_run = tonumber(fields[5]) == head.epoch
  head.run_first, head.run_end = has_run and tonumber(fields[6]) or 1, has_run and tonumber(fields[7]) or 1
  if head.epoch and last and last[1] == cursor(head.epoch, head.newest) then
    return head
  end
  local last_epoch = last and tonumber(string.match(last[1], '^%d+')) or 0
  if head.newest == 0 and last_epoch < head.epoch then
    return head
  end
  return nil, math.max(last_epoch, head.epoch or 0)
end

local function save(head)
  redis.call('HSET', meta, 'epoch', head.epoch, 'newest', head.newest, 'claimed', head.claimed)
end

-- start begins a transcript. Entries of earlier epochs stay in the stream until they are trimmed, and are never read.
local function start(epoch, ttl)
  local head = {epoch = epoch, newest = 0, claimed = 0, run_first = 1, run_end = 1}
  head.connections = redis.call('HGET', meta, 'connections') or ''
  save(head)
  redis.call('PEXPIRE', meta, ttl)
  redis.call('DEL', commands)
  return head
end

-- bounds relies on the numbers having no holes.
local function bounds(head)
  local oldest = math.max(1, head.newest + 1 - redis.call('XLEN', stream))
  return {head.epoch, oldest, head.newest, oldest == head.run_end and oldest - head.run_first or 0}
end

-- unsettled returns {number, ID} of the unsettled commands with a number in (after, upto], in order.
local function unsettled(after, upto)
  local list = {}
  if after < upto then
    local found = redis.call('ZREVRANGEBYSCORE', commands, -after - 1, -upto, 'WITHSCORES')
    for i = 1, #found, 2 do
      list[#list + 1] = {-tonumber(found[i + 1]), found[i]}
    end
  end
  return list
end
-- ARGV: the time in milliseconds, the TTL in milliseconds, the session ID.
-- Returns {bounds, the number of queued commands, the claimed and unsettled commands, connections}.
local head, used = load()
head = head or start(math.max(tonumber(ARGV[1]), used + 1), ARGV[2])
if redis.call('HEXISTS', meta, 'session') == 0 then
  redis.pcall('HSET', meta, 'session', ARGV[3]) -- a full Valkey must still replay
end
return {bounds(head), #unsettled(head.claimed, head.newest), unsettled(0, head.claimed), head.connections}
