package replication

// These scripts read the copies of other nodes, and move them to inboxes. scripts.go describes their keys.

// pageScript reads copies from an inbox. Its arguments are the node, the offset, and the limits on the number of copies and on
// their bytes. It returns the fields of each copy, and removes the entries whose copy is gone.
const pageScript = `
local node, page, bytes = ARGV[3], {}, 0
call('ZREMRANGEBYSCORE', inbox(node), 1, now)
repeat
  local ids = call('ZRANGE', inbox(node), ARGV[4], ARGV[4] + ARGV[5] - 1)
  for _, id in ipairs(ids) do
    local c = call('HMGET', copy(id), 'holder', 'moves', 'job', 'state', 'payload')
    if c[1] == node then
      page[#page + 1] = {id, c[2] or '', c[3] or '', c[4] or '', c[5] or ''}
      bytes = bytes + #(c[3] or '') + #(c[4] or '') + #(c[5] or '')
      if bytes > tonumber(ARGV[6]) then break end
    else
      call('ZREM', inbox(node), id)
    end
  end
until #page > 0 or #ids == 0
return page
`

// countListedScript returns how many jobs are in an inbox. Its arguments are the node and the IDs.
const countListedScript = `
local n = 0
for i = 4, #ARGV do
  if call('ZSCORE', inbox(ARGV[3]), ARGV[i]) then n = n + 1 end
end
return n
`

// unadoptedScript returns how many copies are in the inboxes of the nodes that have renewed within the given ms.
const unadoptedScript = `
local n = 0
for _, node in ipairs(call('ZRANGE', nodes, 0, -1)) do
  if now - renewedAt(node) < tonumber(ARGV[3]) then n = n + call('ZCARD', inbox(node)) end
end
return n
`

// readScript returns the fields of one copy, as pageScript does. With a second argument it returns the copy only if the holder
// has yet to adopt it, or has not renewed its lease for that many ms.
const readScript = `
local id = ARGV[3]
local c = call('HMGET', copy(id), 'holder', 'moves', 'job', 'state')
if not c[1] or ARGV[4] and now - (renewedAt(c[1]) or 0) < tonumber(ARGV[4]) and not call('ZSCORE', inbox(c[1]), id) then return {} end
return {{id, c[2] or '', c[3] or '', c[4] or '', ''}}
`

// originalScript is readScript for a job whose ID a repeat is about to get. It marks the copy for Replicator.withdrawal.
const originalScript = `
if call('HGET', copy(ARGV[3]), 'finished') == '0' then
  isFull()
  call('HSET', copy(ARGV[3]), 'repeated', '1')
end
` + readScript

// revokeScript ends the lease of a node, unless it was renewed after the given time, or a peer has vouched for it within the given
// number of ms. It returns the number of copies that are left to take over, or -1 if the node runs. It forgets a node that has none.
const revokeScript = `
local node = ARGV[3]
if (renewedAt(node) or 0) > tonumber(ARGV[4]) then return -1 end
if now - (tonumber(call('HGET', lease(node), 'vouched')) or 0) < tonumber(ARGV[5]) then return -1 end
call('DEL', lease(node))
moveToInbox(node)
call('ZREMRANGEBYSCORE', inbox(node), 1, now)
local left = call('ZCARD', inbox(node))
if left == 0 then
  call('ZREM', nodes, node)
  call('HDEL', prefix .. 'failover', node)
end
return left
`

// moveScript moves copies from one node to the inboxes of others, and returns how many of them have work left. Its arguments are
// the old holder, and each copy's ID, new holder or "" to delete it, and version. If the old holder is the caller, this is a handoff.
// Otherwise it is a takeover, which returns -1 if the old holder has a lease again.
//
// A node without a lease gets no copy, because it may never read this inbox again: it does not replicate, has stopped, or has restarted
// in another group. A handoff then deletes the copy, as that node has the job, and a takeover gives it to the caller.
const moveScript = `
local from, moved = ARGV[3], 0
local handoff = from == me
if not handoff and call('EXISTS', lease(from)) == 1 then return -1 end
if not handoff and not hasLease(me) then return redis.error_reply('NOLEASE the lease must be renewed first') end
isFull()
for i = 4, #ARGV, 3 do
  local id, to, version = ARGV[i], ARGV[i + 1], tonumber(ARGV[i + 2])
  local c = call('HMGET', copy(id), 'holder', 'moves', 'finished')
  if handoff then call('HDEL', taken(from), id) end
  if handoff and c[3] ~= '0' then passRecord(id, from, to) end
  if to ~= '' and not hasLease(to) then to = handoff and '' or me end
  if c[1] == from and to ~= '' then
    local expiry = 0
    if c[3] == '1' then
      expiry = now + call('PTTL', copy(id))
    else
      local moves = tonumber(c[2]) or 0
      moves, moved = version > moves and version or moves + 2, moved + 1
      call('HSET', copy(id), 'moves', moves)
      if not handoff then markTaken(from, id, moves) end
    end
    call('HSET', copy(id), 'holder', to)
    unlist(from, id)
    call('ZADD', inbox(to), string.format('%d', expiry), id)
  elseif c[1] == from then
    if not handoff then markTaken(from, id, (tonumber(c[2]) or 0) + 2) end
    delete(id, from)
  end
end
return moved
`

// clearTakenScript removes entries from the caller's taken list. Its arguments are each job's ID and version.
const clearTakenScript = `
for i = 3, #ARGV, 2 do
  if call('HGET', taken(me), ARGV[i]) == ARGV[i + 1] then call('HDEL', taken(me), ARGV[i]) end
end
return 0
`
