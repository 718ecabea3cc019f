-- Applies a transcript.Cut, and returns its transcript.Usage afterwards, or {} if there is no transcript.
-- ARGV: the time in milliseconds, Retention.MaxEntries, and the cut's Leave, First, Before, UnreadBefore and Whole,
-- and whether the newest entry must stay.
-- Returns {Tenant, Bytes, Overhead, Updated}, followed by the four fields of Oldest.
local now, max_entries, leave, first = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local before, unread_before, whole = tonumber(ARGV[5]), tonumber(ARGV[6]), ARGV[7] == 'true'
-- Approximately the bytes of a transcript's keys, and of one member of its index. Valkey allocates block_bytes for a stream's
-- first entry, and frees them with the last.
local key_bytes, index_bytes, block_bytes = 1280, 96, 4096
local head = load()
if not head then
  return {}
end
weigh(head)
local stored = redis.call('HMGET', meta, 'read', 'updated')
local read = tonumber(string.match(stored[1] or '', string.format('^%d%%-(%%d+)', head.epoch))) or 0
local updated, needed = tonumber(stored[2]) or head.epoch, first_needed(head, now)
if ARGV[8] == 'true' then
  needed = math.min(needed, head.newest)
end

-- is_unread is transcript.Entry.IsResult, for an entry after the position of MarkRead.
local function is_unread(seq, fields)
  return seq > read and fields[4] == 'event' and fields[12] == '0' and string.sub(fields[6], 1, 4) == 'job:'
end

if whole and bounds(head)[2] > head.newest and updated < before then
  redis.call('UNLINK', unpack(KEYS))
  return {}
elseif not whole and first > 0 then
  drop_while(head, max_entries, 2^20, function(seq, bytes, size, at, fields) -- transcript.Cut.Drops
    return seq < needed and at < (is_unread(seq, fields) and unread_before or before) and (seq == first or bytes - size >= leave)
  end)
  updated = tonumber(redis.call('HGET', meta, 'updated')) or updated
end

local tenant, overhead, oldest = head.tenant or 0, key_bytes + index_bytes * redis.call('ZCARD', commands), bounds(head)[2]
local bytes = head.bytes > 0 and math.max(head.bytes, block_bytes) or 0
if oldest >= needed then
  return {tenant, bytes, overhead, updated, 0, 0, 0, 0}
end
local size, at, fields = entry_at(head, oldest)
return {tenant, bytes, overhead, updated, oldest, bytes == block_bytes and bytes or size, at, is_unread(oldest, fields) and 1 or 0}
