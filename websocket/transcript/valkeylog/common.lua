-- Shared by the scripts of this package, each of which is appended to it. They declare every key that they use, so a Valkey Cluster
-- rejects them with TRYAGAIN while it moves the transcript's slot.
--
-- KEYS[1]  the stream
-- KEYS[2]  the head, a hash:
--            session                      the ID; encrypted_session in an encrypted transcript
--            epoch, newest                the cursor of the last entry
--            claimed                      commands up to this number are not queued
--            connections                  see Batch.Swap
--            live                         the IDs of the live jobs, separated by spaces
--            run_epoch, run_first, run_end  the trimmed entries from run_first to before run_end were commands
--            bytes, weighed               the size of the entries, and the cursor at which it was right. Earlier releases omit both
--            pin, pin_writer, pin_until   the first command that a writer has claimed and is about to read
--            keys                         the IDs of the encryption keys that a writer must have
--            renewed, renewed_at          the milliseconds that renewals have added to the TTL, and the cursor at which they did
--            history, jumps, history_epoch  history() at the last entry, Bounds.Jumps, and their epoch. Earlier releases omit them
--            kept                         exists once Batch.KeepUntil or Batch.Chat has lengthened the TTL, which then never shrinks
--            chat                         exists in a chat, with the ChatRetention.TTL of its last entry in milliseconds
--            tenant, read                 Batch.Tenant, and the cursor of MarkRead
--            updated                      the Unix millisecond of the last entry, if all have been trimmed
--            imported                     the newest cursor of the last transcript that has come from a node's disk
--            indexed                      the Unix millisecond until which the index of users has the transcript
--            permit                       exists while routine.lua may run
-- KEYS[3]  a sorted set of command IDs, scored with the sequence number, which is negative until the command is settled.
--          An entry of a Unique batch is a settled member too, with the byte 255 and its type before its ID.
-- KEYS[4]  the stream of an encrypted transcript
-- KEYS[5]  its head
--
-- An encrypted transcript has a string at KEYS[1]. The scripts of earlier releases fail on it before they change anything.
local stream, meta, commands = KEYS[1], KEYS[2], KEYS[3]
local placeholder = 'encrypted'
local encrypted = redis.call('TYPE', stream).ok == 'string' and redis.call('GET', stream) == placeholder
if encrypted then
  stream, meta = KEYS[4], KEYS[5]
end

local function cursor(epoch, seq)
  return string.format('%d-%d', epoch, seq)
end

-- history returns the server's replication ID, which changes with each restart and failover. It is empty if the server denies INFO.
local function history()
  local info = redis.pcall('INFO', 'replication')
  return type(info) == 'string' and string.match(info, 'master_replid:(%x+)') or ''
end

-- load returns the transcript's head, or nil and the highest epoch in use if there is no intact transcript.
local function load()
  local last = redis.call('XREVRANGE', stream, '+', '-', 'COUNT', 1)[1]
  local fields = redis.call('HMGET', meta, 'epoch', 'newest', 'claimed', 'connections', 'run_epoch', 'run_first', 'run_end',
    'bytes', 'weighed', 'pin', 'pin_writer', 'pin_until', 'keys', 'history_epoch', 'history', 'jumps',
    'kept', 'chat', 'tenant', 'indexed')
  local head = {
    epoch = tonumber(fields[1]), newest = tonumber(fields[2]), claimed = tonumber(fields[3]), connections = fields[4] or '',
    pin = tonumber(fields[10]), pin_writer = fields[11], pin_until = tonumber(fields[12]), keys = fields[13] or '',
    kept = fields[17], chat = tonumber(fields[18]), tenant = tonumber(fields[19]), indexed = tonumber(fields[20]),
  }
  local has_history = tonumber(fields[14]) == head.epoch
  head.history, head.jumps = has_history and fields[15] or '', has_history and fields[16] or ''
  local has_run = tonumber(fields[5]) == head.epoch
  head.run_first, head.run_end = has_run and tonumber(fields[6]) or 1, has_run and tonumber(fields[7]) or 1
  if head.epoch then
    local newest = cursor(head.epoch, head.newest)
    head.bytes = fields[9] == newest and tonumber(fields[8]) or nil
    if last and last[1] == newest or not last and head.bytes == 0 then
      return head
    end
  end
  local last_epoch = last and tonumber(string.match(last[1], '^%d+')) or 0
  if head.newest == 0 and last_epoch < head.epoch then
    return head
  end
  return nil, math.max(last_epoch, head.epoch or 0)
end

local function save(head)
  redis.call('HSET', meta, 'epoch', head.epoch, 'newest', head.newest, 'claimed', head.claimed,
    'bytes', head.bytes, 'weighed', cursor(head.epoch, head.newest))
end

local function save_history(head)
  redis.call('HSET', meta, 'history_epoch', head.epoch, 'history', head.history, 'jumps', head.jumps)
end

-- extend makes all keys of the transcript expire together.
local function extend(head, ttl)
  if head.kept then
    ttl = math.max(tonumber(ttl), redis.call('PTTL', meta))
  end
  for _, key in ipairs({stream, meta, commands, encrypted and KEYS[1] or nil}) do
    redis.call('PEXPIRE', key, ttl)
  end
end

-- unindexed returns the remaining TTL if the transcript would outlive its entry in the index of users, and otherwise 0.
local function unindexed(head, now)
  local ttl = redis.call('PTTL', meta)
  return (head.indexed or 0) < now + ttl and math.max(ttl, 1) or 0
end

-- renewed returns the milliseconds that renewals have added since the last entry.
local function renewed(head)
  local fields = redis.call('HMGET', meta, 'renewed', 'renewed_at')
  return fields[2] == cursor(head.epoch, head.newest) and tonumber(fields[1]) or 0
end

-- start begins a transcript.
local function start(epoch, ttl)
  local fields = redis.call('HMGET', meta, 'connections', 'keys')
  local head = {
    epoch = epoch, newest = 0, claimed = 0, run_first = 1, run_end = 1, bytes = 0, connections = fields[1] or '', keys = fields[2] or '',
    history = history(), jumps = '',
  }
  save(head)
  save_history(head)
  redis.call('HDEL', meta, 'pin', 'kept', 'chat', 'updated')
  redis.call('UNLINK', stream, commands)
  extend(head, ttl)
  return head
end

-- check_keys returns an error if the caller lacks a key that the transcript needs. It would claim commands that it cannot read.
local function check_keys(key_ids)
  if not encrypted then
    return nil
  end
  for id in string.gmatch(redis.call('HGET', meta, 'keys') or '', '%x+') do
    if not string.find(key_ids, id, 1, true) then
      return redis.error_reply('NOKEY the transcript is encrypted, and AQUIFER_REPLICATION_KEYS lacks the key with the ID ' .. id)
    end
  end
  return key_ids == '' and redis.error_reply('NOKEY the transcript is encrypted, and AQUIFER_REPLICATION_KEYS is not set') or nil
end

-- encrypt moves a plain transcript to the keys of an encrypted one, if the caller has a key. Its entries stay as they are.
local function encrypt(head, key_ids)
  if encrypted or key_ids == '' then
    return
  end
  redis.call('UNLINK', KEYS[4])
  if redis.call('EXISTS', stream) == 1 then
    redis.call('RENAME', stream, KEYS[4])
  end
  redis.call('RENAME', meta, KEYS[5])
  encrypted, stream, meta, head.keys = true, KEYS[4], KEYS[5], string.match(key_ids, '%x+')
  redis.call('HSET', meta, 'keys', head.keys)
  redis.call('SET', KEYS[1], placeholder, 'PX', math.max(1, redis.call('PTTL', meta)))
end

-- save_id records the session's ID, which the caller has encrypted if it has a key.
local function save_id(session)
  if encrypted then -- each time, so that the ID follows a change of keys
    redis.call('HDEL', meta, 'session')
    redis.pcall('HSET', meta, 'encrypted_session', session)
  elseif redis.call('HEXISTS', meta, 'session') == 0 then
    redis.pcall('HSET', meta, 'session', session) -- a full Valkey must still replay
  end
end

-- bounds relies on the numbers having no holes.
local function bounds(head)
  local oldest = math.max(1, head.newest + 1 - redis.call('XLEN', stream))
  return {head.epoch, oldest, head.newest, oldest == head.run_end and oldest - head.run_first or 0, head.jumps}
end

-- update_live adds the live jobs in one list of IDs, and removes one. It leaves out a job whose result is recorded.
local function update_live(added, ended)
  local max_live = 64 -- transcript.MaxLive
  local before, live, seen = redis.call('HGET', meta, 'live') or '', {}, {[ended] = true}
  for id in string.gmatch(before .. ' ' .. added, '%S+') do
    if not seen[id] and not redis.call('ZSCORE', commands, '\255eventjob:' .. id) then
      live[#live + 1] = id
    end
    seen[id] = true
  end
  local after = table.concat(live, ' ', math.max(1, #live + 1 - max_live))
  if after ~= before then
    redis.call('HSET', meta, 'live', after)
  end
end

-- unsettled returns {number, ID} of the unsettled commands with a number in (after, upto], in order.
local function unsettled(after, upto)
  local list = {}
  if after < upto then
    local found = redis.call('ZREVRANGEBYSCORE', commands, -after - 1, -upto, 'WITHSCORES')
    for i = 1, #found, 2 do
      list[#list + 1] = {-tonumber(found[i + 1]), found[i]}
    end
  end
  return list
end
