-- ARGV: the time in milliseconds, the TTL in milliseconds, the IDs of the caller's encryption keys, the session ID.
-- Returns {bounds, the number of queued commands, the claimed and unsettled commands, connections, the result of unindexed}.
local key_ids, session = ARGV[3], ARGV[4]
local missing_key = check_keys(key_ids)
if missing_key then
  return missing_key
end
local head, last_epoch = load()
if not head then
  local used, max = memory()
  if used > max * 7 / 8 then
    return redis.error_reply('OOM the last eighth of maxmemory is left for jobs')
  end
  head = start(math.max(tonumber(ARGV[1]), last_epoch + 1), ARGV[2])
end
encrypt(head, key_ids)
save_id(session)
return {bounds(head), #unsettled(head.claimed, head.newest), unsettled(0, head.claimed), head.connections,
  unindexed(head, tonumber(ARGV[1]))}
