-- memory returns the server's used bytes and its maxmemory. The first is 0 if the server evicts keys, and so makes room itself.
-- Both are 0 if it has no maxmemory or denies INFO.
local function memory()
  local info = redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' then
    return 0, 0
  end
  local function field(name)
    local _, last = string.find(info, '\n' .. name .. ':', 1, true)
    return last and string.match(info, '^[%w-]+', last + 1)
  end
  local max = tonumber(field('maxmemory')) or 0
  if max == 0 or field('maxmemory_policy') ~= 'noeviction' then
    return 0, max
  end
  return (tonumber(field('used_memory')) or 0) - (tonumber(field('mem_not_counted_for_evict')) or 0), max
end
