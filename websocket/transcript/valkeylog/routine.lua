-- Records a batch whose result the writer has computed, or returns 0 and changes nothing. See routine.go.
-- KEYS: the stream, the head and the index of common.lua, and the receipt of append.lua.
-- ARGV: the values below, a score and a member for each new ID, the IDs to settle, and a cursor and seven fields for each entry.
local call, ARGV = redis.call, ARGV
local stream, meta, commands, receipt = unpack(KEYS)
local seen, length, connections, history, newest, bytes, number, receipt_ttl, index_ttl, channel = unpack(ARGV, 1, 10)
local first_new = 13
local first_settled = first_new + ARGV[11]
local first_entry = first_settled + ARGV[12]

local head = call('HMGET', meta, 'weighed', 'connections', 'permit')
if head[1] ~= seen or (head[2] or '') ~= connections or not head[3] or call('XLEN', stream) ~= length + 0
  or history ~= '' and not string.find(call('INFO', 'replication'), 'master_replid:' .. history, 1, true) then
  return 0
end
for i = first_new + 1, first_settled - 1, 2 do
  if call('ZSCORE', commands, ARGV[i]) then
    return 0
  end
end

for i = first_entry, #ARGV, 8 do
  call('XADD', stream, ARGV[i], 'direction', ARGV[i + 1], 'type', ARGV[i + 2], 'message_id', ARGV[i + 3],
    'caused_by', ARGV[i + 4], 'payload', ARGV[i + 5], 'generation', ARGV[i + 6], 'recorded_at', ARGV[i + 7])
end
if first_settled > first_new then
  call('ZADD', commands, unpack(ARGV, first_new, first_settled - 1))
end
if index_ttl ~= '' then
  call('PEXPIRE', commands, math.max(index_ttl + 0, call('PTTL', meta)))
end
for i = first_settled, first_entry - 1 do
  local score = call('ZSCORE', commands, ARGV[i])
  if score and score + 0 < 0 then
    call('ZADD', commands, string.sub(score, 2), ARGV[i])
  end
end
call('HSET', meta, 'newest', newest, 'claimed', newest, 'bytes', bytes, 'weighed', ARGV[#ARGV - 7])
if receipt_ttl ~= '' then
  call('SET', receipt, number, 'PX', receipt_ttl)
end
if channel ~= '' then
  call('PUBLISH', channel, '')
end
return 1
