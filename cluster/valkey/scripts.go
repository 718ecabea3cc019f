package valkey

// The Lua scripts. Each gets one key, declared with valkeyscript.Keys, and the prefix of all other keys. A
// heartbeat record that is not JSON or has the wrong type is treated as absent.

// common defines the functions that the scripts share.
//
// Canalis keeps records and assignments in the same keys, and names each node by its IP address and port. Such a record is not a
// member: read hides it, and resolve maps its ID to the member with that address. Canalis overwrites the record of a node whose
// ID is its own address, so such a node also writes a copy of its record.
const common = `
local prefix = ARGV[1]
local function instance(id) return prefix .. 'instance:' .. id end
local function tenants(id) return instance(id) .. ':assignments' end
local function copy(id) return instance(id) .. ':member' end
local function unbracket(address) return (string.gsub(tostring(address), '[%[%]]', '')) end
local function namedByAddress(id, address) return unbracket(address) == 'http://' .. unbracket(id) end
local function decode(key, id)
  local text = redis.pcall('GET', key)
  if type(text) ~= 'string' then return nil end
  local ok, record = pcall(cjson.decode, text)
  if ok and type(record) == 'table' and record.id == id then return record, text, key end
  return nil
end
local function read(id)
  local record, text, key = decode(instance(id), id)
  if record and not record.version and namedByAddress(id, record.address) then return decode(copy(id), id) end
  return record, text, key
end
local aliases
local function readAliases()
  local advertised, listed = {}, {}
  local function add(index, address, id)
    if index[address] == nil or index[address] == id then index[address] = id else index[address] = false end
  end
  local ids = redis.pcall('SMEMBERS', prefix .. 'instances')
  for _, id in ipairs(ids) do
    local record = read(id)
    if record then
      add(advertised, unbracket(record.address), id)
      for _, alias in ipairs(type(record.aliases) == 'table' and record.aliases or {}) do
        add(listed, 'http://' .. unbracket(alias), id)
      end
    end
  end
  return setmetatable(advertised, {__index = listed})
end
local function resolve(owner)
  if type(owner) ~= 'string' or not string.find(owner, ':%d+$') or read(owner) then return owner end
  aliases = aliases or readAliases()
  return aliases['http://' .. unbracket(owner)] or owner
end
local function extend(key, ttl)
  if redis.call('PTTL', key) < ttl then redis.call('PEXPIRE', key, ttl) end
end
local function now()
  local t = redis.call('TIME')
  return t[1] * 1000 + math.floor(t[2] / 1000)
end
`

// heartbeatScript writes a node's record, unless another live node has its ID, and reads all records.
// KEYS: instances. ARGV: prefix, id, address, record, TTL in ms.
// Returns: the record of the conflicting node or ""; 1 if the node was already registered, else 0; and each node's record and
// remaining TTL in ms. A record without an expiry, which no node writes, reports a full TTL. Otherwise nodes that wait for it to
// expire would poll constantly.
const heartbeatScript = common + `
local id, address = ARGV[2], ARGV[3]
local mine, mineText = read(id)
local taken, new = '', 0
if mine and mine.address ~= address and mine.state ~= 'offline' then
  taken = mineText
else
  new = redis.call('SADD', KEYS[1], id)
  redis.call('SET', instance(id), ARGV[4], 'PX', ARGV[5])
  if namedByAddress(id, address) then redis.call('SET', copy(id), ARGV[4], 'PX', ARGV[5]) end
end
local all = {}
for _, other in ipairs(redis.call('SMEMBERS', KEYS[1])) do
  local record, text, key = read(other)
  if record then
    all[#all + 1] = text
    local left = redis.call('PTTL', key)
    if left < 0 then left = tonumber(ARGV[5]) end
    all[#all + 1] = left
  elseif not decode(instance(other), other) then
    redis.call('SREM', KEYS[1], other)
    redis.call('DEL', tenants(other))
  end
end
return {taken, mine and new == 0 and 1 or 0, all}
`

// leaveScript removes a node, unless its record belongs to a node with another address.
// KEYS: instances. ARGV: prefix, id, address.
const leaveScript = common + `
local id = ARGV[2]
local mine = read(id)
if mine and mine.address ~= ARGV[3] then return 0 end
redis.call('DEL', instance(id), tenants(id), copy(id))
redis.call('SREM', KEYS[1], id)
return 1
`

// assignScript returns a tenant's owner, and assigns one if necessary. It makes no new assignment if a live node is unknown to
// the caller, because that node might rank first.
// KEYS: assignment. ARGV: prefix, hash, TTL in ms, number of candidates, the ID and capacity of each candidate (best first), and
// all IDs that the caller knows (none to skip that check).
// Returns: the owner's record, or "" if none was assigned, followed by the records of the unknown nodes.
const assignScript = common + `
local hash, ttl = ARGV[2], tonumber(ARGV[3])
local candidates = 4 + 2 * tonumber(ARGV[4])
local time = now()
local function takes(record) return record and record.state ~= 'draining' and record.state ~= 'offline' end
local function give(id, text, aliased)
  if aliased then extend(KEYS[1], ttl) else redis.call('SET', KEYS[1], id, 'PX', ttl) end
  redis.call('ZADD', tenants(id), time + ttl, hash)
  return {text}
end
local stored = redis.call('GET', KEYS[1])
local owner = resolve(stored)
if owner then
  local record, text = read(owner)
  if takes(record) then return give(owner, text, owner ~= stored) end
  redis.call('DEL', KEYS[1])
  redis.call('ZREM', tenants(owner), hash)
end
if #ARGV > candidates then
  local known, answer = {}, {''}
  for i = candidates + 1, #ARGV do known[ARGV[i]] = true end
  for _, id in ipairs(redis.call('SMEMBERS', prefix .. 'instances')) do
    local record, text
    if not known[id] then record, text = read(id) end
    if takes(record) then answer[#answer + 1] = text end
  end
  if #answer > 1 then return answer end
end
local best, bestText, least = nil, nil, nil
for i = 5, candidates, 2 do
  local id = ARGV[i]
  local record, text = read(id)
  if takes(record) then
    redis.call('ZREMRANGEBYSCORE', tenants(id), '-inf', time)
    local used = math.max(redis.call('ZCARD', tenants(id)), tonumber(record.active_users) or 0)
    local capacity = tonumber(record.user_capacity) or 0
    if capacity < 1 then capacity = math.max(tonumber(ARGV[i + 1]), 1) end
    if used < capacity then return give(id, text) end
    if not least or used / capacity < least then best, bestText, least = id, text, used / capacity end
  end
end
if best then return give(best, bestText) end
return {''}
`

// assignedScript returns the ID of a tenant's owner, or "". It changes nothing.
// KEYS: assignment. ARGV: prefix.
const assignedScript = common + `
return resolve(redis.call('GET', KEYS[1])) or ''
`

// renewScript extends an owner's assignments. With the flag set, it also reclaims tenants that have no owner.
// KEYS: instances. ARGV: prefix, id, TTL in ms, flag 0 or 1, hashes.
// Returns: 1 for each tenant that the owner keeps, else 0; an empty list if the owner has no heartbeat. An assignment key of the
// wrong type is left unchanged, and the owner keeps that tenant.
const renewScript = common + `
local id, ttl, takeBack = ARGV[2], tonumber(ARGV[3]), ARGV[4] == '1'
if not read(id) then return {} end
local time, kept = now(), {}
for i = 5, #ARGV do
  local key = prefix .. 'assignment:' .. ARGV[i]
  local owner = redis.pcall('GET', key)
  local strange = type(owner) == 'table'
  kept[#kept + 1] = strange and 1 or 0
  local aliased = owner ~= id and resolve(owner) == id
  if owner == id or aliased or (not owner and takeBack) then
    if aliased then extend(key, ttl) else redis.call('SET', key, id, 'PX', ttl) end
    redis.call('ZADD', tenants(id), time + ttl, ARGV[i])
    kept[#kept] = 1
  end
end
return kept
`

// releaseScript deletes an owner's assignments. An assignment key of the wrong type is left unchanged. With the flag set, the
// script also deletes assignments that Canalis made.
// KEYS: instances. ARGV: prefix, owner, flag 0 or 1, hashes.
const releaseScript = common + `
local id = ARGV[2]
for i = 4, #ARGV do
  local key = prefix .. 'assignment:' .. ARGV[i]
  local owner = redis.pcall('GET', key)
  if owner == id or resolve(owner) == id then
    if owner == id or ARGV[3] == '1' then redis.call('DEL', key) end
    redis.call('ZREM', tenants(id), ARGV[i])
  end
end
return 1
`
