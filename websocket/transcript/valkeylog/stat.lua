-- Returns {bounds, the session ID, its encrypted form, the milliseconds until the transcript expires, those of renewals, the time of
-- the last entry if the TTL does not show it or else 0}, or {} if there is none.
local head = load()
if not head then
  return {}
end
local session = redis.call('HMGET', meta, 'session', 'encrypted_session')
local last = redis.call('HEXISTS', meta, 'kept') == 1 and redis.call('XREVRANGE', stream, '+', '-', 'COUNT', 1)[1]
local updated = last and tonumber(last[2][14]) or 0
return {bounds(head), session[1] or '', session[2] or '', math.max(0, redis.call('PTTL', meta)), renewed(head), updated}
