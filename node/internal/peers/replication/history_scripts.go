package replication

// historyFunctions is part of every script. valkey_history.go has the design.
//
//	history       sorted set  the ID of each copy that outlasts its minimum retention, scored by the end of that
//	record:HASH   string      for an idempotency key: its job's ID, its keeper, a space, and the sealed record
//	records       sorted set  the job's ID and HASH of each record, all scored 0 and so the oldest first
//	keepers       sorted set  the nodes that write records, scored by the time of their last renewal
//
// No record lasts a day beyond its job's acceptance, and no copy 15 days beyond its minimum retention.
const historyFunctions = `
local history, records, keepers, day = prefix .. 'history', prefix .. 'records', prefix .. 'keepers', 24 * 3600 * 1000
local function record(key) return prefix .. 'record:' .. key end
local function parseRecord(value)
  if value then return string.match(value, '^(' .. string.rep('.', 32) .. ')(%S+) (.*)$') end
end
-- Returns the key, the keeper and the sealed part of a job's record, or nothing.
local function findRecord(id)
  local entry = call('ZRANGEBYLEX', records, '[' .. id, '(' .. id .. 'g')[1]
  if not entry then return end
  local key = string.sub(entry, 33)
  local owner, keeper, sealed = parseRecord(call('GET', record(key)))
  if owner == id then return key, keeper, sealed end
end
-- Gives a keeper's record to another node, or deletes it if that writes none.
local function passRecord(id, from, to)
  local key, keeper, sealed = findRecord(id)
  if keeper ~= from then return end
  if to and call('ZSCORE', keepers, to) then return call('SET', record(key), id .. to .. ' ' .. sealed, 'KEEPTTL') end
  call('DEL', record(key))
  call('ZREM', records, id .. key)
end
-- Sets the expiry of a finished copy, and returns it.
local function expireCopy(id, keep, lasts)
  local outlasts = tonumber(lasts) > tonumber(keep)
  local expiry = string.format('%d', now + (outlasts and lasts or keep))
  call('PEXPIRE', copy(id), outlasts and lasts or keep)
  if outlasts then
    call('HSET', copy(id), 'history', expiry)
    if keep ~= '1' or not call('ZSCORE', history, id) then call('ZADD', history, string.format('%d', now + keep), id) end
    call('PEXPIRE', history, 15 * day)
  end
  return expiry
end
`

// trimScript deletes the oldest of the failed copies or of the records, whichever take more memory, and returns their
// number. It takes a share of them, so that the groups on one server shrink alike.
const trimScript = `
local copyOverhead, recordBytes = 1300, 450
local failed, kept = call('ZCOUNT', history, 0, now), call('ZCARD', records)
local function share(n) return math.min(math.max(math.floor(n / 100), 32), 512) end
local oldest, copyBytes = call('ZRANGE', history, 0, 0)[1], copyOverhead
for _, field in ipairs(oldest and {'job', 'state', 'payload'} or {}) do
  copyBytes = copyBytes + call('HSTRLEN', copy(oldest), field)
end
if failed * copyBytes > kept * recordBytes then
  local ids = call('ZRANGEBYSCORE', history, 0, now, 'LIMIT', 0, share(failed))
  for _, id in ipairs(ids) do
    call('ZREM', history, id)
    -- A copy with another expiry has been written since, as for a redelivery.
    local holder, expiry = unpack(call('HMGET', copy(id), 'holder', 'history'))
    if expiry and math.abs(now + call('PTTL', copy(id)) - expiry) < 5000 then delete(id, holder) end
  end
  return #ids
end
local entries = call('ZRANGE', records, 0, share(kept) - 1)
for _, entry in ipairs(entries) do
  local name = record(string.sub(entry, 33))
  call('ZREM', records, entry)
  if parseRecord(call('GET', name)) == string.sub(entry, 1, 32) then call('DEL', name) end
end
return #entries
`

// recordsScript reads a page of a keeper's records. Its arguments are the keeper, the start of the page for
// ZRANGEBYLEX, and its size. It returns the start of the next page or "", and then each job's ID and sealed record.
// It leaves out a job that has a copy, whose next holder writes the record again.
//
// Another node's records go to one caller at a time, and the keeper is forgotten after the last page.
const recordsScript = `
local keeper, importer = ARGV[3], prefix .. 'importer:' .. ARGV[3]
if keeper ~= me then
  local other = call('GET', importer)
  if hasLease(keeper) or not call('ZSCORE', keepers, keeper) or (other and other ~= me) then return {''} end
  isFull()
  call('SET', importer, me, 'PX', 10000)
end
local entries = call('ZRANGEBYLEX', records, ARGV[4], '+', 'LIMIT', 0, ARGV[5])
local page = {#entries > 0 and '(' .. entries[#entries] or ''}
for _, entry in ipairs(entries) do
  local id, owner, sealed = parseRecord(call('GET', record(string.sub(entry, 33))))
  if owner == keeper and id == string.sub(entry, 1, 32) and call('EXISTS', copy(id)) == 0 then
    page[#page + 1], page[#page + 2] = id, sealed
  end
end
if #entries == 0 and keeper ~= me then
  call('ZREM', keepers, keeper)
  call('DEL', importer)
end
return page
`

// recordScript returns the sealed record of a job, or an empty list.
const recordScript = `
local _, _, sealed = findRecord(ARGV[3])
return {sealed}
`
