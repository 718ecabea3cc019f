-- The rest of append.lua, for a batch without a permit. It checks everything, trims, restarts the TTL and issues the next permit.
local ttl, receipt_ttl, max_entries, max_bytes = ARGV[3], tonumber(ARGV[4]), tonumber(ARGV[5]), tonumber(ARGV[6])
local seen_epoch, seen_seq, channel, key_ids = tonumber(ARGV[7]), tonumber(ARGV[8]), ARGV[10], ARGV[11]
local swap_salt, swap_old, swap_new, sent_at = ARGV[12], ARGV[13], ARGV[14], tonumber(ARGV[15])
local claim, swap = find(flags, 'c'), find(flags, 'w')
-- pin_ms is how long a writer has to read the commands that it has claimed.
local pin_ms = 30000
-- late_margin_ms is how long a receipt outlives the attempts of its batch: half of receiptMargin, unless the TTL is shorter.
local late_margin_ms = math.min(30000, receipt_ttl / 2)

-- An attempt is void before the receipt of its batch can have expired, both by the server's clock. The reply is that clock, with
-- which a caller that still waits sends the batch again.
local time = redis.call('TIME')
local server_now = time[1] * 1000 + math.floor(time[2] / 1000)
if not receipt and server_now > sent_at + receipt_ttl - late_margin_ms then
  return {server_now}
end
local clock_lead = math.max(0, sent_at - server_now)

local missing_key = check_keys(key_ids)
if missing_key then
  return missing_key
end

local head, last_epoch = load()
local lost = head and (seen_epoch > head.epoch or seen_epoch == head.epoch and seen_seq > head.newest)
if lost then
  head, last_epoch = nil, head.epoch
end
head = head or start(math.max(now, last_epoch + 1, seen_epoch + 1), ttl)
encrypt(head, key_ids)
weigh(head)
-- A writer reads the commands that it has claimed before it appends again.
if head.pin and (head.pin_writer == KEYS[6] or now >= head.pin_until) then
  head.pin = nil
  redis.call('HDEL', meta, 'pin')
end

if lost and find(flags, 'm') then
  add(stream, head, 'backend', 'loss', '', '', '{"reason":"transcript_lost"}', 0, ARGV[2])
  head.claimed = 1
  save(head)
  extend(ttl)
end

local queues = false
for i = first_entry, #ARGV, 7 do
  queues = queues or ARGV[i] == 'client' and not claim
end

-- One transcript gets an eighth of maxmemory. In the last quarter it gets a small share of what is left before the last eighth.
local used, max = memory()
local tight = used > max * 3 / 4
local limit = max > 0 and math.min(max_bytes, max / 8) or max_bytes
limit = math.max(1, math.floor(tight and math.min(limit, (max * 7 / 8 - used) / 256) or limit))

local reply, claimed = {0, 0, 0, 0, '', '', 0, limit, used > max / 2 and 1 or 0}, {}

-- finish leaves a receipt even if nothing was applied, so that a delayed copy has the same result.
local function finish(state, permit)
  reply[1], reply[2], reply[3], reply[4], reply[5] = unpack(bounds(head))
  reply[6], reply[7] = head.connections, state
  for _, command in ipairs(claimed) do
    reply[#reply + 1], reply[#reply + 2] = unpack(command)
  end
  -- A full Valkey rejects this only if the script has written nothing.
  redis.pcall('SET', KEYS[6], cmsgpack.pack(number, reply, permit), 'PX', receipt_ttl + clock_lead)
  if find(flags, 's') or #claimed > 0 then -- the writer expects this, whatever becomes of the batch
    redis.call('PUBLISH', channel, '')
  end
  return reply
end

-- Encrypted connections end with the digest of their plain form, because the same value encrypts differently each time.
local function digest(connections)
  return string.byte(connections) == 1 and string.sub(connections, -40) or redis.sha1hex(swap_salt .. connections)
end
if swap and swap_old ~= digest(head.connections) then
  return finish(2)
end
local swapped = swap and digest(swap_new) ~= swap_old

local function make_room(bytes, keep, before)
  trim(head, {
    entries = max_entries, bytes = bytes, keep = math.min(keep, first_needed(head, now)), before = before, work = 2^20 + 2 * incoming,
  })
end

local waiting = not claim and redis.call('ZCOUNT', commands, -head.newest, -head.claimed - 1) > 0
if incoming > 0 and (tight or waiting and queues) then
  if incoming <= limit then
    make_room(limit - incoming, math.huge, tight and now - fresh_ms or math.huge)
  end
  if head.bytes + incoming > limit then
    return finish(3)
  end
end

local newest_before = head.newest
claimed = claim and unsettled(head.claimed, head.newest) or claimed
record(stream, head, reply)
if head.newest == newest_before and #claimed == 0 and not swapped then
  return finish(waiting and 1 or 0)
end
if #claimed > 0 then
  head.pin, head.pin_until = head.pin or claimed[1][1], now + pin_ms
  redis.call('HSET', meta, 'pin', head.pin, 'pin_writer', KEYS[6], 'pin_until', head.pin_until)
end
if swap and swap_new ~= head.connections then
  head.connections = swap_new
  redis.call('HSET', meta, 'connections', swap_new)
end
local key_id = string.match(key_ids, '%x+')
if encrypted and head.keys ~= key_id and not (waiting and string.find(head.keys, key_id, 1, true)) then
  redis.call('HSET', meta, 'keys', waiting and head.keys .. ' ' .. key_id or key_id) -- queued commands need their keys
end
if claim then
  head.claimed = head.newest
end
save(head)
if head.newest == newest_before then
  return finish(waiting and 1 or 0)
end

-- After a restart or a failover, the data may be an older copy. See Bounds.Jumps.
local current_history = history()
if current_history ~= head.history then
  if head.history ~= '' then
    local previous, offset = tonumber(string.match(head.jumps, '%+(%d+)')) or 0, 1000 * (now - head.epoch)
    if offset <= previous then -- the clock is behind, so any distant number is the best choice
      offset = previous + 1000 * (1 + now % 1e6)
    end
    head.jumps = string.format('%d+%d ', newest_before + 1, offset) .. head.jumps
  end
  head.history = current_history
  save_history(head)
end

local oldest = bounds(head)[2]
if oldest > head.run_end then -- an earlier release has trimmed
  extend_run(head, oldest)
end
-- Trimming in steps spares most appends the work.
local most_entries = max_entries + math.min(max_entries / 8, 100)
if head.bytes > limit or head.newest + 1 - oldest > most_entries then
  make_room(limit - math.min(limit / 8, 2^16), newest_before + 1, math.huge)
  oldest = bounds(head)[2]
end
extend(ttl)
if not claim or #claimed > 0 or swapped or used > max / 2 then
  return finish(waiting and 1 or 0)
end

-- In 100 ms, a Valkey can record a few megabytes in small batches.
local permit_ms = math.min(ttl / 100, (max == 0 or max >= 2^28) and 1000 or 100)
-- Another node's entries may be lost in a failover that this node does not notice, so it then checks the history each time.
local shared = (redis.pcall('PUBSUB', 'NUMSUB', channel)[2] or 2) > 1
return finish(0, {
  head.bytes, now, now + permit_ms, oldest - 1 + most_entries, swap_old, encrypted and 4 or 1, false, shared and current_history, clock_lead,
})
