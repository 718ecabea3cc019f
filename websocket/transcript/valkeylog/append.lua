-- KEYS[6] holds the number and the reply of the writer's last append, so that a retry records nothing twice.
-- They are followed by Valkey's maxmemory and the time at which INFO found half of it free, or 0. routine.lua leaves only the number.
-- ARGV: the twenty-three values below, the reported IDs, and seven fields for each entry.
-- Returns {bounds, {number, kind} for each entry, the claimed commands, connections, state, the size limit, 1 if memory is short,
-- the permit for routine.lua or 0, maxmemory, the result of unindexed}, or {} if routine.lua has recorded the batch.
-- State is 0, 1 if earlier commands are still queued, 2 after a conflict, or 3 if there is no room for the entries.
-- Kind is 0 for a recorded entry, 1 for a duplicate, and 2 for a duplicate of a claimed and unsettled command.
local number, now, ttl, receipt_ttl = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3], tonumber(ARGV[4])
local max_entries, max_bytes = tonumber(ARGV[5]), tonumber(ARGV[6])
local seen_epoch, seen_seq, flags, channel, key_ids = tonumber(ARGV[7]), tonumber(ARGV[8]), ARGV[9], ARGV[10], ARGV[11]
local swap_salt, swap_old, swap_new, sent_at = ARGV[12], ARGV[13], ARGV[14], tonumber(ARGV[15])
local session, keep_ms, chat_ms, tenant, known_max = ARGV[17], tonumber(ARGV[18]), tonumber(ARGV[19]), ARGV[20], tonumber(ARGV[21])
local live, ended = ARGV[22], ARGV[23]
local first_reported, first_entry = 24, 24 + tonumber(ARGV[16])
-- The flags: c claim, u unique, m mark a loss, w swap, s signal, r leave a receipt, h half of known_max has just been free,
-- t chat, n chats keep any number of entries, z chats keep any size, p a permit is wanted.
local function flag(letter)
  return string.find(flags, letter, 1, true) ~= nil
end
local claim, unique, swap = flag('c'), flag('u'), flag('w')
-- pin_ms is how long a writer has to read the commands that it has claimed.
local pin_ms = 30000
-- An entry stays for fresh_ms even if Valkey is short of memory, so that a client that keeps up receives it.
local fresh_ms = 1000
-- In recheck_ms, a Valkey can record a few megabytes in batches of at most small_batch bytes.
local recheck_ms, small_batch = 100, 1024

local previous = redis.call('GET', KEYS[6])
local max, half_free_at = known_max, flag('h') and now or 0
if tonumber(previous) then
  if tonumber(previous) >= number then
    return {}
  end
elseif previous then
  local previous_number, reply
  previous_number, reply, max, half_free_at = cmsgpack.unpack(previous)
  if previous_number >= number then -- if it is higher, this is a delayed copy whose reply nobody reads
    return reply
  end
end

-- late_margin_ms is how long a receipt outlives the attempts of its batch: half of receiptMargin, unless the TTL is shorter.
local late_margin_ms = math.min(30000, receipt_ttl / 2)

-- An attempt is void before the receipt of its batch can have expired, both by the server's clock. The reply is that clock, with
-- which a caller that still waits sends the batch again.
local time = redis.pcall('TIME')
local server_now = time.err and sent_at or time[1] * 1000 + math.floor(time[2] / 1000)
if not previous and server_now > sent_at + receipt_ttl - late_margin_ms then
  return {server_now}
end
local clock_lead = math.max(0, sent_at - server_now)

local missing_key = check_keys(key_ids)
if missing_key then
  return missing_key
end

local head, last_epoch = load()
if not head and not flag('h') then
  local used, most = memory()
  if used > most * 7 / 8 then -- the last eighth is left for jobs
    return {{0, 0, 0, 0, ''}, {}, {}, '', 3, 1, 1, 0, most, 0}
  end
end
local lost = head and (seen_epoch > head.epoch or seen_epoch == head.epoch and seen_seq > head.newest)
if lost then
  head, last_epoch = nil, head.epoch
end
head = head or start(math.max(now, last_epoch + 1, seen_epoch + 1), ttl)
encrypt(head, key_ids)
if head.newest == 0 then
  save_id(session)
end
weigh(head)
-- A writer reads the commands that it has claimed before it appends again.
if head.pin and (head.pin_writer == KEYS[6] or now >= head.pin_until) then
  head.pin = nil
  redis.call('HDEL', meta, 'pin')
end

local function add(direction, kind, id, caused_by, payload, generation, recorded_at)
  head.newest, head.bytes = head.newest + 1, head.bytes + entry_size(id, caused_by, payload)
  redis.call('XADD', stream, cursor(head.epoch, head.newest), 'direction', direction, 'type', kind, 'message_id', id,
    'caused_by', caused_by, 'payload', payload, 'generation', generation, 'recorded_at', recorded_at)
end

if lost and flag('m') then
  add('backend', 'loss', '', '', '{"reason":"transcript_lost"}', 0, ARGV[2])
  head.claimed = 1
  save(head)
  extend(head, ttl)
end
local chat = head.chat or flag('t')
local sized = not (chat and flag('z'))
if chat and flag('n') then
  max_entries = 2^50
end

local incoming, queues = 0, false
for i = first_entry, #ARGV, 7 do
  if ARGV[i + 1] ~= 'loss' then
    incoming, queues = incoming + entry_size(ARGV[i + 2], ARGV[i + 3], ARGV[i + 4]), queues or ARGV[i] == 'client' and not claim
  end
end

-- INFO would be a sixth of an append's work, so small batches skip it for a moment after it has found half of maxmemory free.
local used = 0
if math.abs(now - half_free_at) >= recheck_ms or incoming > small_batch then
  used, max = memory()
  half_free_at = used <= max / 2 and now or 0
end

-- One transcript gets an eighth of maxmemory. In the last quarter it gets a small share of what is left before the last eighth.
-- A chat of any size is not trimmed here, so in the last quarter that share limits only its batch.
local tight = used > max * 3 / 4
local limit = max > 0 and math.min(max_bytes, max / 8) or max_bytes
limit = math.max(1, math.floor(tight and math.min(limit, (max * 7 / 8 - used) / 256) or limit))

-- finish leaves a receipt even if nothing was applied, so that a delayed copy has the same result.
local function finish(state, outcomes, claimed, permit)
  local reply = {bounds(head), outcomes, claimed, head.connections, state, limit, used > max / 2 and 1 or 0, permit or 0, max,
    unindexed(head, now)}
  if flag('r') then -- a full Valkey rejects this only if the script has written nothing
    redis.pcall('SET', KEYS[6], cmsgpack.pack(number, reply, max, half_free_at), 'PX', receipt_ttl + clock_lead)
  end
  if state >= 2 then -- a delayed routine.lua must not record what the writer will send again
    redis.call('HDEL', meta, 'permit')
  end
  if flag('s') or #claimed > 0 then -- the writer expects this, whatever becomes of the batch
    redis.call('PUBLISH', channel, '')
  end
  return reply
end

-- Encrypted connections end with the digest of their plain form, because the same value encrypts differently each time.
local function digest(connections)
  return string.byte(connections) == 1 and string.sub(connections, -40) or redis.sha1hex(swap_salt .. connections)
end
if swap and swap_old ~= digest(head.connections) then
  return finish(2, {}, {})
end
local swapped = swap and digest(swap_new) ~= swap_old

-- make_room drops the entries beyond max_entries. To get down to a size, it drops none from the number keep on, and none that
-- was recorded after before.
local function make_room(wanted, keep, before)
  keep = math.min(keep, first_needed(head, now))
  drop_while(head, max_entries, 2^20 + 2 * incoming, function(seq, bytes, _, at)
    return head.newest + 1 - seq > max_entries or sized and bytes > wanted and seq < keep and at <= before
  end)
end

local waiting = not claim and head.claimed < head.newest and redis.call('ZCOUNT', commands, -head.newest, -head.claimed - 1) > 0
if tight and incoming > limit then
  return finish(3, {}, {})
elseif sized and incoming > 0 and (tight or waiting and queues) then
  if incoming <= limit then
    make_room(limit - incoming, math.huge, tight and now - fresh_ms or math.huge)
  end
  if head.bytes + incoming > limit then
    return finish(3, {}, {})
  end
end

local function settle(id)
  local score = id ~= '' and tonumber(redis.call('ZSCORE', commands, id))
  if score and score < 0 then
    redis.call('ZADD', commands, -score, id)
  end
end

local claimed = claim and unsettled(head.claimed, head.newest) or {}
local outcomes, newest_before = {}, head.newest
for i = first_entry, #ARGV, 7 do
  local direction, kind, id, caused_by = ARGV[i], ARGV[i + 1], ARGV[i + 2], ARGV[i + 3]
  local member = direction == 'client' and id or unique and kind ~= 'loss' and '\255' .. kind .. id
  local known = member and tonumber(redis.call('ZSCORE', commands, member))
  if known then
    outcomes[#outcomes + 1] = {math.abs(known), (known < 0 and -known <= head.claimed) and 2 or 1}
  else
    add(unpack(ARGV, i, i + 6))
    outcomes[#outcomes + 1] = {head.newest, 0}
    if direction == 'client' then
      redis.call('ZADD', commands, -head.newest, id)
    else
      if member then
        redis.call('ZADD', commands, head.newest, member)
      end
      settle(caused_by)
      settle(kind == 'ack' and id or '')
    end
  end
end
for i = first_reported, first_entry - 1 do
  settle(ARGV[i])
end
if live ~= '' or ended ~= '' then
  update_live(live, ended)
end

if head.newest == newest_before and #claimed == 0 and not swapped then
  return finish(waiting and 1 or 0, outcomes, claimed)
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
if not head.tenant and tenant ~= '0' then
  redis.call('HSET', meta, 'tenant', tenant)
end
if head.newest == newest_before then
  return finish(waiting and 1 or 0, outcomes, claimed)
end

-- predates_server reports whether the previous entry is older than the server's process. Earlier releases store no history.
local function predates_server()
  local info, id = redis.pcall('INFO', 'server'), cursor(head.epoch, newest_before)
  local uptime = type(info) == 'string' and string.match(info, 'uptime_in_seconds:(%d+)')
  local entry, written = redis.call('XRANGE', stream, id, id)[1], head.epoch
  for i = 1, entry and #entry[2] or 0, 2 do
    if entry[2][i] == 'recorded_at' then
      written = math.max(written, tonumber(entry[2][i + 1]) or 0)
    end
  end
  return uptime and written < now - 1000 * (uptime + 1)
end

-- After a restart or a failover, the data may be an older copy. See Bounds.Jumps.
local current_history = history()
if current_history ~= head.history then
  if head.history ~= '' or predates_server() then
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
if sized and head.bytes > limit or head.newest + 1 - oldest > most_entries then
  make_room(limit - math.min(limit / 8, 2^16), newest_before + 1, math.huge)
  oldest = bounds(head)[2]
end
if chat and head.chat ~= chat_ms then
  redis.call('HSET', meta, 'chat', chat_ms)
end
if head.chat and head.chat > chat_ms then -- the operator has set a TTL since
  head.kept = nil
  redis.call('HDEL', meta, 'kept')
end
keep_ms = math.max(keep_ms, chat and chat_ms or 0)
if keep_ms > tonumber(ttl) and not head.kept then
  head.kept = ''
  redis.call('HSET', meta, 'kept', '')
end
extend(head, math.max(keep_ms, tonumber(ttl)))
if not flag('p') or waiting or #claimed > 0 or used > max / 2 then
  return finish(waiting and 1 or 0, outcomes, claimed)
end

local permit_ms = math.min(ttl / 100, (max == 0 or max >= 2^28) and 10 * recheck_ms or recheck_ms)
-- Another node's entries may be lost in a failover that this node does not notice, so it then checks the history each time.
local shared = (redis.pcall('PUBSUB', 'NUMSUB', channel)[2] or 2) > 1
redis.call('HSET', meta, 'permit', '')
return finish(0, outcomes, claimed, {
  permit_ms, oldest - 1 + most_entries, shared and current_history or '', clock_lead, head.bytes, sized and limit or 2^50,
})
