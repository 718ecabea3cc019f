-- Stores one part of a transcript that comes from a node's disk. It collects them in KEYS[6] and KEYS[7], which the last
-- part turns into the stream and the index. The parts of a failed attempt expire.
-- ARGV: the values below, the fields of the head if the part is the last, a score and a member for each ID, and a cursor and seven
-- fields for each entry.
-- Returns {the epoch of the transcript that the store had before, or 0}. It then stores nothing.
local is_first, head_fields, id_fields = ARGV[1] == 'true', tonumber(ARGV[2]), tonumber(ARGV[3])
local entries, ttl, key_ids, session = tonumber(ARGV[4]), ARGV[5], ARGV[6], ARGV[7]
local first_head = 8
local first_id = first_head + head_fields
local first_entry = first_id + id_fields
local new_stream, new_commands, part_ms = KEYS[6], KEYS[7], 600000

local existing = load()
if existing then
  redis.call('UNLINK', new_stream, new_commands)
  return {existing.epoch}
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
redis.call('UNLINK', unpack(KEYS, 1, 5))
encrypted, stream, meta = false, KEYS[1], KEYS[2]
for from, to in pairs({[new_stream] = stream, [new_commands] = commands}) do
  if redis.call('EXISTS', from) == 1 then
    redis.call('RENAME', from, to)
  end
end
redis.call('HSET', meta, unpack(ARGV, first_head, first_id - 1))
extend({}, ttl)
encrypt({}, key_ids)
save_id(session)
return {0}
