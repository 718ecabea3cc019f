-- Stores one part of a transcript that comes from a node's disk. It collects them in KEYS[6] and KEYS[7], which the last
-- part turns into the stream and the index. The parts of a failed attempt expire.
-- ARGV: the values below, the fields of the head if the part is the last, a score and a member for each ID, and a cursor and seven
-- fields for each entry.
-- Returns {0} if it has stored the part, {-1} if the transcript was imported before, and otherwise {the epoch of a transcript that
-- the store has}. To be joined with that one, the import needs an epoch above both.
local is_first, head_fields, id_fields = ARGV[1] == 'true', tonumber(ARGV[2]), tonumber(ARGV[3])
local entries, ttl, key_ids, session = tonumber(ARGV[4]), tonumber(ARGV[5]), ARGV[6], ARGV[7]
local disk_epoch, newest, epoch, channel = tonumber(ARGV[8]), tonumber(ARGV[9]), tonumber(ARGV[10]), ARGV[11]
local first_head = 12
local first_id = first_head + head_fields
local first_entry = first_id + id_fields
local new_stream, new_commands, part_ms = KEYS[6], KEYS[7], 600000

local missing_key = check_keys(key_ids)
if missing_key then
  return missing_key
end
local existing = load()
local imported_epoch, imported_seq = string.match(redis.call('HGET', meta, 'imported') or '', '(%d+)%-(%d+)')
local is_repeat = existing and tonumber(imported_epoch) == disk_epoch and tonumber(imported_seq) >= newest
if is_repeat or existing and (epoch == disk_epoch or epoch <= existing.epoch) then
  redis.call('UNLINK', new_stream, new_commands)
  return {is_repeat and -1 or existing.epoch}
end
local used, max = memory()
if used > max * 3 / 4 then
  return redis.error_reply('OOM the last quarter of maxmemory takes no transcripts from a disk')
end
if is_first then
  redis.call('UNLINK', new_stream, new_commands)
end
for i = first_id, first_entry - 1, 2 do
  redis.call('ZADD', new_commands, ARGV[i], ARGV[i + 1])
end
for i = first_entry, #ARGV, 8 do
  redis.call('XADD', new_stream, ARGV[i], 'direction', ARGV[i + 1], 'type', ARGV[i + 2], 'message_id', ARGV[i + 3],
    'caused_by', ARGV[i + 4], 'payload', ARGV[i + 5], 'generation', ARGV[i + 6], 'recorded_at', ARGV[i + 7])
end
redis.call('PEXPIRE', new_stream, part_ms)
redis.call('PEXPIRE', new_commands, part_ms)
if head_fields == 0 then
  return {0}
end
if redis.call('XLEN', new_stream) ~= entries then
  return redis.error_reply('ERR parts of the transcript are missing')
end

-- join adds the existing transcript's entries, except for repeats and the marker of its start, and returns the fields of the head
-- that change. The commands that were queued on the disk count as claimed, because later ones may have been forwarded.
local function join()
  local bytes, claimed = 0, newest
  for seq = bounds(existing)[2], existing.newest do
    local size, _, fields = entry_at(existing, seq)
    local member = fields[2] == 'client' and fields[6] or '\255' .. fields[4] .. fields[6]
    local score = tonumber(redis.call('ZSCORE', commands, member))
    local is_indexed = score and math.abs(score) == seq
    if not (seq == 1 and fields[4] == 'loss' or is_indexed and redis.call('ZSCORE', new_commands, member)) then
      newest, bytes = newest + 1, bytes + size
      claimed = seq <= existing.claimed and newest or claimed
      redis.call('XADD', new_stream, cursor(epoch, newest), unpack(fields))
      if is_indexed then
        redis.call('ZADD', new_commands, score < 0 and -newest or newest, member)
      end
    end
  end
  local changed = {'newest', newest, 'weighed', cursor(epoch, newest), 'claimed', claimed}
  for field, value in pairs({connections = existing.connections ~= '' and existing.connections, chat = existing.chat}) do
    if value then
      table.insert(changed, field)
      table.insert(changed, value)
    end
  end
  return changed, bytes
end

local changed, more_bytes, more_live
if existing then
  changed, more_bytes = join()
  more_live = redis.call('HGET', meta, 'live') or ''
  ttl = math.max(ttl, redis.call('PTTL', meta))
end
redis.call('UNLINK', unpack(KEYS, 1, 5))
encrypted, stream, meta = false, KEYS[1], KEYS[2]
for from, to in pairs({[new_stream] = stream, [new_commands] = commands}) do
  if redis.call('EXISTS', from) == 1 then
    redis.call('RENAME', from, to)
  end
end
redis.call('HSET', meta, unpack(ARGV, first_head, first_id - 1))
if existing then
  redis.call('HSET', meta, unpack(changed))
  redis.call('HINCRBY', meta, 'bytes', more_bytes)
  update_live(more_live, '')
  redis.call('PUBLISH', channel, '')
end
extend({}, ttl)
encrypt({}, key_ids)
save_id(session)
return {0}
