-- The start of the script that records a batch. Most batches end here. The others continue in append_checked.lua.
--
-- KEYS[6] is the writer's receipt: the number of its last append, the reply, and the permit. With it, a retry records nothing twice.
-- ARGV: the sixteen values of appendArgs, the reported IDs, and seven fields for each entry.
-- The flags: c claim, u unique, m mark a loss, w swap, s signal, r routine.
--
-- The reply is flat, because nested arrays are expensive:
--   1 to 5  the bounds
--   6       the connections
--   7       0, 1 if earlier commands are still queued, 2 after a conflict, or 3 if there is no room for the entries
--   8, 9    the size limit, and 1 if memory is short
--   then    each entry's number, and 0 if it is new, 1 for a duplicate, or 2 for a duplicate of a claimed and unsettled command
--   then    each claimed command's number and ID
local call, find, ARGV, KEYS = redis.call, string.find, ARGV, KEYS
local number, now, flags = ARGV[1] + 0, ARGV[2] + 0, ARGV[9]
local first_reported, first_entry = 17, 17 + ARGV[16]
local small_batch = 1024

local function add(stream, head, direction, kind, id, caused_by, payload, generation, recorded_at)
  head.newest, head.bytes = head.newest + 1, head.bytes + entry_size(id, caused_by, payload)
  call('XADD', stream, cursor(head.epoch, head.newest), 'direction', direction, 'type', kind, 'message_id', id,
    'caused_by', caused_by, 'payload', payload, 'generation', generation, 'recorded_at', recorded_at)
end

-- record adds the entries, settles the commands that they answer, and puts the outcomes into reply.
local function record(stream, head, reply)
  local commands, settled = KEYS[3], ''
  local function settle(id)
    if id ~= '' and id ~= settled then
      local score = tonumber(call('ZSCORE', commands, id))
      settled = score and id
      if score and score < 0 then
        call('ZADD', commands, -score, id)
      end
    end
  end
  for i = first_entry, #ARGV, 7 do
    local is_command, kind, id = ARGV[i] == 'client', ARGV[i + 1], ARGV[i + 2]
    local member = is_command and id or kind ~= 'loss' and find(flags, 'u') and '\255' .. kind .. id
    local n = #reply
    local known = member and tonumber(call('ZSCORE', commands, member))
    if known then
      reply[n + 1], reply[n + 2] = math.abs(known), (known < 0 and -known <= head.claimed) and 2 or 1
    else
      add(stream, head, unpack(ARGV, i, i + 6))
      reply[n + 1], reply[n + 2] = head.newest, 0
      if member then
        call('ZADD', commands, is_command and -head.newest or head.newest, member)
      end
      if not is_command then
        settle(ARGV[i + 3])
        settle(kind == 'ack' and id or '')
      end
    end
  end
  for i = first_reported, first_entry - 1 do
    settle(ARGV[i])
  end
end

local incoming = 0
for i = first_entry, #ARGV, 7 do
  incoming = incoming + (ARGV[i + 1] == 'loss' and 0 or entry_size(ARGV[i + 2], ARGV[i + 3], ARGV[i + 4]))
end

local receipt = call('GET', KEYS[6])
if receipt then
  local previous_number, reply, permit = cmsgpack.unpack(receipt)
  if previous_number >= number then -- if it is higher, this is a delayed copy whose reply nobody reads
    return reply
  end
  -- A permit lets small batches skip the checks of memory, size and TTL for a moment, while no other writer changes the transcript.
  if permit and incoming <= small_batch and find(flags, 'r') then
    local bytes, from, to, last_seq, swap_old, stream_key, indexed, shared_history, clock_lead = unpack(permit)
    local stream, meta, epoch, oldest, newest = KEYS[stream_key], KEYS[stream_key + 1], reply[1], reply[2], reply[3]
    local stored = call('HMGET', meta, 'epoch', 'newest', 'connections')
    local permitted = from <= now and now < to and bytes + incoming <= reply[8] and newest + (#ARGV + 1 - first_entry) / 7 <= last_seq
    local current = ARGV[7] + 0 == epoch and ARGV[8] + 0 == newest and ARGV[13] == swap_old
    local unchanged = stored[1] == ARGV[7] and stored[2] == ARGV[8] and (stored[3] or '') == reply[6]
    if permitted and current and unchanged and call('XLEN', stream) == newest + 1 - oldest
      and (not shared_history or shared_history == history()) then
      local head = {epoch = epoch, newest = newest, claimed = newest, bytes = bytes}
      for i = #reply, 10, -1 do
        reply[i] = nil
      end
      record(stream, head, reply)
      if not indexed then -- the batch may have created the index
        permit[7] = call('PEXPIRE', KEYS[3], ARGV[3]) == 1
      end
      reply[3], permit[1] = head.newest, head.bytes
      call('HSET', meta, 'newest', head.newest, 'claimed', head.newest, 'bytes', head.bytes, 'weighed', cursor(epoch, head.newest))
      call('SET', KEYS[6], cmsgpack.pack(number, reply, permit), 'PX', ARGV[4] + clock_lead)
      if find(flags, 's') then
        call('PUBLISH', ARGV[10], '')
      end
      return reply
    end
  end
end
