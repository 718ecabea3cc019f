-- Returns {bounds, the session ID, its encrypted form, the milliseconds until the transcript expires, those of renewals}, or {} if there is none.
local head = load()
if not head then
  return {}
end
local session = redis.call('HMGET', meta, 'session', 'encrypted_session')
return {bounds(head), session[1] or '', session[2] or '', math.max(0, redis.call('PTTL', meta)), renewed(head)}
