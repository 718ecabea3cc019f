-- ARGV: the cursor's epoch and number, the most entries, the payload bytes at which to stop.
-- Returns {bounds, entries, connections, the live jobs}.
local epoch, after, limit, room = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local head = load()
if not head then
  return {{0, 0, 0, 0, ''}, {}, '', ''}
end
local entries, retained = {}, bounds(head)
after = math.max(after, retained[2] - 1) -- all entries may be trimmed
-- Small steps keep large payloads from being copied in vain.
while epoch == head.epoch and after < head.newest and #entries < limit and room > 0 do
  local step = redis.call('XRANGE', stream, cursor(epoch, after + 1), '+', 'COUNT', math.min(8, limit - #entries))
  for _, entry in ipairs(step) do
    if room > 0 then
      entries[#entries + 1] = entry
      after = tonumber(string.match(entry[1], '%d+$'))
      room = room - #entry[2][10]
    end
  end
end
return {retained, entries, head.connections, redis.call('HGET', meta, 'live') or ''}
