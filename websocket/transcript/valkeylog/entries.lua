-- entry_overhead approximates the bytes of an entry beside its IDs and payload.
local entry_overhead = 64

local function entry_size(id, caused_by, payload)
  return entry_overhead + #id + #caused_by + #payload
end

local function cursor(epoch, seq)
  return string.format('%d-%d', epoch, seq)
end

-- history returns the server's replication ID, which changes with each restart and failover. It is empty if the server denies INFO.
local function history()
  local info = redis.pcall('INFO', 'replication')
  return type(info) == 'string' and string.match(info, 'master_replid:(%x+)') or ''
end
