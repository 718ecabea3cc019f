-- Restarts the TTL of a transcript, if there is one. ARGV: the TTL in milliseconds.
local head = load()
if head then
  local added = renewed(head) + math.max(0, tonumber(ARGV[1]) - redis.call('PTTL', meta))
  extend(ARGV[1])
  redis.call('HSET', meta, 'renewed', added, 'renewed_at', cursor(head.epoch, head.newest))
end
return {}
