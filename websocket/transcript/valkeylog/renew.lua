-- Restarts the TTL of a transcript, if there is one. ARGV: the TTL and the time, in milliseconds.
-- Returns {the result of unindexed}.
local head = load()
if not head then
  return {0}
end
local added = renewed(head) + math.max(0, tonumber(ARGV[1]) - redis.call('PTTL', meta))
extend(head, ARGV[1])
redis.call('HSET', meta, 'renewed', added, 'renewed_at', cursor(head.epoch, head.newest))
return {unindexed(head, tonumber(ARGV[2]))}
