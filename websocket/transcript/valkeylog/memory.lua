-- memory returns the server's used bytes, its maxmemory, and its used bytes again. The first is 0 unless the server rejects
-- writes at its maxmemory. A server that denies INFO has no maxmemory, and may use any number of bytes.
local function memory()
  local info = redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' then
    return 0, 0, 2^50
  end
  local function field(name)
    local _, last = string.find(info, '\n' .. name .. ':', 1, true)
    return last and string.match(info, '^[%w-]+', last + 1)
  end
  local max = tonumber(field('maxmemory')) or 0
  local used = (tonumber(field('used_memory')) or 0) - (tonumber(field('mem_not_counted_for_evict')) or 0)
  return max > 0 and field('maxmemory_policy') == 'noeviction' and used or 0, max, used
end
