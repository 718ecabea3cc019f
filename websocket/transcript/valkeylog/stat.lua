-- ARGV: the time in milliseconds.
-- Returns {bounds, the session ID, its encrypted form, the milliseconds until the transcript expires, those of renewals, the time of
-- the last entry if the TTL does not show it or else 0, the result of unindexed}, or {} if there is none.
local head = load()
if not head then
  return {}
end
local fields = redis.call('HMGET', meta, 'session', 'encrypted_session', 'updated')
local last = head.kept and redis.call('XREVRANGE', stream, '+', '-', 'COUNT', 1)[1]
local updated = tonumber(last and last[2][14] or head.kept and fields[3]) or 0
local ttl = math.max(0, redis.call('PTTL', meta))
return {bounds(head), fields[1] or '', fields[2] or '', ttl, renewed(head), updated, unindexed(head, tonumber(ARGV[1]))}
