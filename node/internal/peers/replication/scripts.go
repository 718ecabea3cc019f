package replication

import (
	"crypto/sha1" //nolint:gosec // Valkey names a script by its SHA-1
	"encoding/hex"
)

// script is a Lua script. It derives its keys from its data, so the call declares valkeyscript.Keys. ARGV starts with the prefix
// of all keys and the caller's node ID.
type script struct {
	source, sha string
	keyspace    *keyspace // nil for the node's own
}

func newScript(body string) script {
	sum := sha1.Sum([]byte(common + body)) //nolint:gosec // see the import
	return script{source: common + body, sha: hex.EncodeToString(sum[:])}
}

// common names the keys and defines the functions that the scripts share.
//
//	nodes         sorted set  node ID, scored by the time of its last renewal
//	lease:NODE    hash        the token, cluster, address, encryption key ID and checkpoints of the node's process; the counter
//	                          of each writer; when a successor last asked for the lease, and when a peer last vouched for the node
//	held:NODE     sorted set  job ID, scored by its expiry, or by 0 while the job has work left
//	inbox:NODE    sorted set  the same, for copies that the node has yet to adopt
//	taken:NODE    hash        job ID to the version under which another node has the job
//	job:ID        hash        the copy; finished is 1, or else write.keep; large says that it has a payload, and
//	                          repeated that a submission was found to be its duplicate
//	key:HASH      string      the ID of the job that has an idempotency key
//	order:HASH    sorted set  the IDs of an order key's copies that have not ended, scored by job.Job.OrderSeq
//	owner:HASH    hash        the owners.Record of a provider's object, and its time
//	owners        string      a random text that is lost together with those records
//	usage:DAY     hash        the version of each writer of usage; usage:DAY:WRITER holds its rows
//	failover      hash        node ID to its process's token and its policy for other regions
//	users:NODE    string      the node's revocation.List
//	operations    sorted set  the record of a stored operation or of its withdrawal, scored by its expiry
//
// history_scripts.go has the keys of what outlasts a job's minimum retention.
//
// A Valkey that is out of memory rejects only the first write of a script. isFull uses that write as a probe, and then makes one
// that is always allowed. Leases, outcomes and takeovers therefore work on a full Valkey, and only new copies are refused.
const common = `
local prefix, me = ARGV[1], ARGV[2]
local call, nodes = redis.call, prefix .. 'nodes'
local function lease(node) return prefix .. 'lease:' .. node end
local function held(node) return prefix .. 'held:' .. node end
local function inbox(node) return prefix .. 'inbox:' .. node end
local function taken(node) return prefix .. 'taken:' .. node end
local function copy(id) return prefix .. 'job:' .. id end
local function index(key) return prefix .. 'key:' .. key end
local function ordered(key) return prefix .. 'order:' .. string.sub(key, 1, 32) end
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local function isFull()
  local probe = redis.pcall('SET', prefix .. 'probe', '')
  call('DEL', prefix .. 'probe')
  return probe.err ~= nil
end
local function isOutbox(holder) return holder and string.sub(holder, 1, 1) == '` + outboxPrefix + `' end
local function renewedAt(node) return tonumber(call('ZSCORE', nodes, node)) end
local function hasLease(node) return call('HEXISTS', lease(node), 'token') == 1 end
local function moveToInbox(node)
  if call('EXISTS', held(node)) == 0 then return end
  if call('EXISTS', inbox(node)) == 0 then return call('RENAME', held(node), inbox(node)) end
  call('ZUNIONSTORE', inbox(node), 2, inbox(node), held(node), 'AGGREGATE', 'MAX')
  call('UNLINK', held(node))
end
local function unlist(node, id)
  call('ZREM', held(node), id)
  call('ZREM', inbox(node), id)
end
local function markTaken(node, id, moves)
  call('HSET', taken(node), id, moves)
  call('EXPIRE', taken(node), 7 * 24 * 3600)
end
local function ownsKey(id, key) return key and key ~= '' and call('GET', index(key)) == id end
local function delete(id, holder)
  local key, order = unpack(call('HMGET', copy(id), 'key', 'order'))
  if order then call('ZREM', ordered(order), id) end
  if ownsKey(id, key) then call('DEL', index(key)) end
  call('UNLINK', copy(id))
  unlist(holder, id)
end
` + historyFunctions

// renewScript renews the caller's lease, and returns the fields of a renewal. Its arguments are the process's token, the time of its
// last renewal or 0, the age in ms from which a lease is stale, the token of a process that is known to be dead, and the caller's
// cluster, checkpoints or "", address and key IDs.
//
// Only a process that has renewed after the caller supersedes it. An earlier one is its predecessor in an older snapshot.
const renewScript = `
local token, last, stale, dead, cluster, keys = ARGV[3], tonumber(ARGV[4]), tonumber(ARGV[5]), ARGV[6], ARGV[7], ARGV[10]
local full, old = isFull(), call('HMGET', lease(me), 'token', 'successor', 'cluster', 'checkpoints', 'cipher')
local fresh, at = old[1] ~= token, renewedAt(me) or 0
if fresh and old[1] and old[1] ~= dead and at > last and now - at < stale then
  if old[3] and old[3] ~= cluster then return redis.error_reply('FOREIGN this is ' .. cluster .. ', and the other is ' .. old[3]) end
  if last > 0 then return redis.error_reply('SUPERSEDED another process has the node ID ' .. me) end
  if old[5] and not string.find(keys, old[5], 1, true) then
    return redis.error_reply('FOREIGN AQUIFER_REPLICATION_KEYS lacks the key of the other, with the ID ' .. old[5])
  end
  call('HSET', lease(me), 'successor', now)
  return redis.error_reply('WAITING another process has the node ID ' .. me .. ', and is asked to stop')
end
local wanted = not fresh and now - (tonumber(old[2]) or 0) < stale / 3
if fresh then
  moveToInbox(me)
  call('HSET', lease(me), 'token', token, 'insert', 0, 'update', 0, 'cluster', cluster, 'address', ARGV[9])
  call('HSET', lease(me), 'cipher', string.match(keys, '[^,]*'))
  call('HDEL', lease(me), 'successor')
elseif ARGV[8] ~= '' and ARGV[8] ~= old[4] then
  call('HSET', lease(me), 'checkpoints', ARGV[8])
end
call('ZADD', nodes, now, me)
call('ZREMRANGEBYSCORE', held(me), 1, now)
call('ZREMRANGEBYSCORE', inbox(me), 1, now)
call('ZADD', keepers, now, me)
local hasRecords = call('EXISTS', records) == 1
if hasRecords then call('ZREMRANGEBYLEX', records, '-', string.format('(%012x', now - day)) end
if fresh or math.floor(now / 60000) ~= math.floor(at / 60000) then
  call('ZREMRANGEBYSCORE', keepers, 0, now - day)
  call('ZREMRANGEBYSCORE', history, 0, now - 15 * day)
end
local counters = call('HMGET', lease(me), 'insert', 'update')
return {
  {
    now, fresh and 1 or 0, full and 1 or 0, wanted and 1 or 0, call('ZCARD', inbox(me)), call('HLEN', taken(me)),
    tonumber(counters[1]), tonumber(counters[2]), hasRecords and 1 or 0,
  },
  call('ZRANGE', nodes, 0, -1, 'WITHSCORES'),
  fresh and old[4] or '',
  hasRecords and call('ZRANGE', keepers, 0, -1) or {},
}
`

// releaseScript gives up the caller's lease. Its arguments are the process's token, and its checkpoints or "".
const releaseScript = `
if call('HGET', lease(me), 'token') ~= ARGV[3] then return 0 end
call('HDEL', lease(me), 'token')
if ARGV[4] ~= '' then call('HSET', lease(me), 'checkpoints', ARGV[4]) end
return 1
`

// vouchScript notes that a node still runs its jobs, and returns 1. Its arguments are the node, and the tokens of the processes
// whose jobs it has. It returns 0 if the lease belongs to none of them.
const vouchScript = `
local node = ARGV[3]
local token, checkpoints = unpack(call('HMGET', lease(node), 'token', 'checkpoints'))
for i = 4, #ARGV do
  if ARGV[i] == token or not token and checkpoints and string.find(checkpoints, ARGV[i], 1, true) then
    isFull()
    call('HSET', lease(node), 'vouched', now)
    return 1
  end
end
return 0
`

// writeScript applies a batch of writes. Its arguments are the process's token, the writer's name, its last confirmed counter, its
// next counter, the ID of the encryption key, whether memory is short, whether the caller's store lacks its own
// records, the age in ms from which a lease is stale, and the fields of each write. For each write it returns an
// outcome, or the ID of the job that has the key. The writer "bequest" needs no lease, and its copies go to the inbox.
const writeScript = `
local OK, MISSING, FULL, FOREIGN = 'ok', 'missing', 'full', 'foreign'
local bequest = ARGV[4] == 'bequest'
if not bequest then
  local own = call('HMGET', lease(me), 'token', ARGV[4])
  if own[1] ~= ARGV[3] or tonumber(own[2]) < tonumber(ARGV[5]) then return redis.error_reply('NOLEASE the lease must be renewed first') end
  if tonumber(own[2]) >= tonumber(ARGV[6]) then return redis.error_reply('LATE a later batch has been applied') end
end
local full, cipher, lacksRecords, stale = isFull(), ARGV[7], ARGV[9] == 'true', tonumber(ARGV[10])
local short, first, fields = full or ARGV[8] == 'true', 11, 12
if not bequest then call('HSET', lease(me), ARGV[4], ARGV[6]) end
local anyInbox, anyTaken = call('EXISTS', inbox(me)) == 1, call('EXISTS', taken(me)) == 1
local function inInbox(id) return anyInbox and call('ZSCORE', inbox(me), id) end

-- The arguments of two ZADDs and one MSET for the whole batch, in which no job occurs twice.
local toHold, toIndex, toRecord = {}, {}, {}
local function push(list, a, b) list[#list + 1], list[#list + 2] = a, b end

-- One MGET reads the jobs and the records of the batch's new keys, and another those that have the keys of its finished jobs.
local newKeys, jobWith, endedKeys, endedJobs = {}, {}, {}, {}
local function getAll(names) return #names > 0 and call('MGET', unpack(names)) or {} end
for i = first, #ARGV, fields do
  if ARGV[i] == 'claim' and ARGV[i + 4] ~= '' then push(newKeys, index(ARGV[i + 4]), record(ARGV[i + 4])) end
end
for i, id in ipairs(getAll(newKeys)) do jobWith[newKeys[i]] = id end

local function setOrder(id, order, keep)
  if order == '' then return end
  if keep ~= '0' then return call('ZREM', ordered(order), id) end
  call('HSET', copy(id), 'order', order)
  call('ZADD', ordered(order), string.sub(order, 33), id)
end

-- Writes an earlycopy.Claim, which a new job has in place of a payload.
local function claimKey(name, value, ttl, marker)
  local got = marker == '' or redis.pcall('GET', marker)
  if got and type(got) ~= 'table' then got = redis.pcall('SET', name, value, 'NX', 'PX', ttl) end
  if not got then return 'unclaimed' end
  return got.err and 'apart' or OK
end

-- Returns the job of a key's record if no running node has that job. A running node responds for its own keys.
local function recorded(key)
  local id, keeper = parseRecord(jobWith[record(key)])
  if not id then return end
  if keeper == me then return lacksRecords and id end
  return now - (renewedAt(keeper) or 0) > stale and call('ZSCORE', keepers, keeper) and id
end

-- The record of an old job replaces none of a later job, and is not added while memory is short.
local function writeRecord(id, isOld, keep, value)
  local key = string.sub(value, 1, 32)
  local other = (isOld or full) and parseRecord(call('GET', record(key)))
  if other and other > id then return end
  if other ~= id and (full or (isOld and short)) then return end
  call('SET', record(key), id .. me .. ' ' .. string.sub(value, 33), 'PX', keep)
  push(toRecord, '0', id .. key)
end

local function insert(op, id, moves, keep, key, job, state, claim, order)
  local indexName = index(key)
  local other = jobWith[indexName] -- false if the key is free, and nil if it was not read
  if other and other ~= id then
    local holder = call('HGET', copy(other), 'holder')
    if holder and (holder ~= me or inInbox(other)) then return other end
  end
  local earlier = recorded(key)
  if earlier and earlier ~= id then return earlier end
  if full then return FULL end
  local claimed = claim == '' and OK or claimKey(unpack(cjson.decode(claim)))
  if claimed ~= OK then return claimed end
  if other ~= false and call('EXISTS', copy(id)) == 1 then return OK end
  call('HSET', copy(id), 'holder', me, 'moves', moves, 'finished', '0', 'key', key, 'cipher', cipher, 'job', job, 'state', state)
  setOrder(id, order, keep)
  push(toHold, '0', id)
  if key ~= '' then push(toIndex, indexName, id) end
  return OK
end

local function update(op, id, moves, keep, key, job, state, payload, order, lasts)
  local version, finished = tonumber(moves), tonumber(keep) > 0
  local name = copy(id)
  local old = call('HMGET', name, 'holder', 'moves', 'finished', 'cipher', 'key', 'large')
  local holder, oldVersion, wasFinished = old[1], tonumber(old[2]) or 0, old[3] == '1'
  -- A finished job wins over one that has not ended, whatever their versions. Another region may already have a copy in an outbox.
  local wins, loses = finished and old[3] == '0' and not isOutbox(holder), keep == '0' and wasFinished
  if not wins and anyTaken and (tonumber(call('HGET', taken(me), id)) or 0) > version then return FOREIGN end
  if bequest and holder then return OK end
  local foreign = holder and holder ~= me
  if foreign and loses then
    markTaken(me, id, math.max(version, oldVersion) + 2)
    return FOREIGN
  end
  if foreign and version < oldVersion and not wins then
    if not finished then markTaken(me, id, old[2]) end
    return FOREIGN
  end
  -- The job has ended, but the caller's store is older, as after a restore. The caller drops the job, and adopts its own copy.
  if keep == '0' and holder and old[3] ~= '0' and version <= oldVersion and (foreign or inInbox(id)) then
    if not foreign then call('HSET', name, 'moves', oldVersion + 2) end
    markTaken(me, id, oldVersion + 2)
    return FOREIGN
  end
  -- A handoff leaves a finished job on two nodes, and either may be asked to deliver its webhook again.
  if foreign and version == oldVersion and not wins and not (wasFinished and keep == '-1') then return FOREIGN end
  if keep == '1' and not holder and (lasts == '0' or short) then return OK end -- beyond its minimum retention
  if op == 'set' and (old[4] ~= cipher or payload ~= '' and not old[6]) then return MISSING end
  if full and not holder then return FULL end

  if foreign or holder and anyInbox then unlist(holder, id) end
  if foreign and not wasFinished then markTaken(holder, id, wins and math.max(version, oldVersion + 2) or moves) end
  -- A job that finishes keeps its own version, which a redelivery from any node that has it must match.
  if version < oldVersion and (wasFinished or not finished) then moves = old[2] end
  if holder ~= me or moves ~= old[2] then call('HSET', name, 'holder', me, 'moves', moves) end
  call('HSET', name, 'finished', finished and '1' or keep, 'state', state)
  setOrder(id, order, keep)
  local holdsKey = key ~= ''
  key = old[5] or key
  if op == 'put' then
    call('HSET', name, 'key', key, 'cipher', cipher, 'job', job)
    if payload ~= '' then call('HSET', name, 'payload', payload, 'large', '1') end
    if holdsKey and key ~= '' then call('SET', index(key), id, 'NX') end
  end
  if payload == '' and old[6] then call('HDEL', name, 'payload', 'large') end
  push(toHold, finished and expireCopy(id, keep, lasts) or '0', id) -- also repairs a list that Valkey has evicted
  if finished then
    if key ~= '' then
      endedKeys[#endedKeys + 1] = index(key)
      push(endedJobs, id, keep)
    end
  elseif wasFinished then
    call('PERSIST', name)
    if ownsKey(id, key) then call('PERSIST', index(key)) end
  end
  return OK
end

local function remove(op, id, _, _, _, _, state)
  local holder = call('HGET', copy(id), 'holder')
  if holder and (holder ~= me or op == 'delete' and inInbox(id)) then return FOREIGN end
  if state ~= '' and call('HEXISTS', copy(id), 'repeated') == 1 then
    call('HSET', copy(id), 'state', state)
    call('ZREM', held(me), id)
    call('ZADD', inbox(me), 0, id)
  else
    delete(id, me)
  end
  return OK
end

local function check(_, id) return call('EXISTS', copy(id)) == 1 and OK or MISSING end

local ops, outcomes = {add = insert, claim = insert, set = update, put = update, delete = remove, discard = remove, check = check}, {}
for i = first, #ARGV, fields do
  local op, id, value = ARGV[i], ARGV[i + 1], ARGV[i + 11]
  outcomes[#outcomes + 1] = ops[op](unpack(ARGV, i, i + 9))
  if value ~= '' then
    writeRecord(id, ARGV[i + 3] == '1' or op == 'delete', ARGV[i + 10], value)
  elseif ops[op] == remove then
    passRecord(id, me)
  end
end
if #toRecord > 0 then
  call('ZADD', records, unpack(toRecord))
  call('PEXPIRE', records, day)
end
if #toHold > 0 then call('ZADD', bequest and inbox(me) or held(me), unpack(toHold)) end
if #toIndex > 0 then call('MSET', unpack(toIndex)) end
for i, id in ipairs(getAll(endedKeys)) do
  if id == endedJobs[2 * i - 1] then call('PEXPIRE', endedKeys[i], endedJobs[2 * i]) end
end
return outcomes
`

// scripts holds the compiled scripts.
type scripts struct {
	renew, release, vouch, write, page, countListed, read, original, revoke, move, clearTaken, ordered, due, pick, cleared script

	owners, usageVersions, readUsage, writeUsage, staleUsage, replaceUsage, readUsers, writeUsers script

	readOperations, writeOperation script

	trim, records, record script

	policy, members, export, importCopies, exported, left, unadopted script
}

func newScripts() scripts {
	return scripts{
		renew: newScript(renewScript), write: newScript(writeScript), page: newScript(pageScript), read: newScript(readScript),
		revoke: newScript(revokeScript), move: newScript(moveScript), clearTaken: newScript(clearTakenScript),
		countListed: newScript(countListedScript), release: newScript(releaseScript), vouch: newScript(vouchScript),
		owners: newScript(ownersScript), usageVersions: newScript(usageVersionsScript),
		readUsage: newScript(readUsageScript), writeUsage: newScript(writeUsageScript),
		staleUsage: newScript(staleUsageScript), replaceUsage: newScript(replaceUsageScript),
		readUsers: newScript(readUsersScript), writeUsers: newScript(writeUsersScript), ordered: newScript(orderedScript),
		readOperations: newScript(readOperationsScript), writeOperation: newScript(writeOperationScript),
		due: newScript(dueScript), pick: newScript(pickScript), policy: newScript(policyScript), members: newScript(membersScript),
		export: newScript(exportScript), importCopies: newScript(importScript), exported: newScript(exportedScript), left: newScript(leftScript),
		trim: newScript(trimScript), records: newScript(recordsScript), record: newScript(recordScript),
		cleared: newScript(clearedScript), original: newScript(originalScript), unadopted: newScript(unadoptedScript),
	}
}
