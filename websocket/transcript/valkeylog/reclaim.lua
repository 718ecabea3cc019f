-- Shrinks a transcript to a size, as far as no command that waits for its backend and no fresh entry is lost.
-- ARGV: the time in milliseconds, the size, the most entries, and the remaining TTL below which the whole transcript may be deleted.
-- Returns {the transcript's size afterwards, the milliseconds until it expires}.
local now, target, max_entries, idle_ttl = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
-- Approximately the bytes of a transcript's keys, and of one member of its index.
local key_bytes, index_bytes = 1024, 96
local head = load()
if not head then
  return {0, 0}
end
weigh(head)
local function size()
  return head.bytes + key_bytes + index_bytes * redis.call('ZCARD', commands)
end
local ttl, excess = redis.call('PTTL', meta), size() - target
if excess > 0 then
  local keep = first_needed(head, now)
  if excess > head.bytes and keep > head.newest and ttl < idle_ttl then
    redis.call('UNLINK', unpack(KEYS))
    return {0, 0}
  end
  trim(head, {entries = max_entries, bytes = head.bytes - excess, keep = keep, before = now - fresh_ms, work = 4 * 2^20})
end
return {size(), ttl}
