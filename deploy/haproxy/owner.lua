-- The sample fetch lua.owner names the server for a job. Any node accepts any job, so a wrong choice costs one hop.

-- Bounds the work for a body of many short strings.
local MAX_STRINGS = 500
local ESCAPES = { b = "\b", f = "\f", n = "\n", r = "\r", t = "\t", ["/"] = "/" }
local QUOTING = { ['\\"'] = "\\u0022", ["\\\\"] = "\\u005c" }

local function unescape(text)
  text = text:gsub("\\([bfnrt/])", ESCAPES)
  text = text:gsub("\\u([dD][89abAB]%x%x)\\u([dD][c-fC-F]%x%x)", function(high, low)
    return utf8.char(0x10000 + (tonumber(high, 16) - 0xD800) * 0x400 + tonumber(low, 16) - 0xDC00)
  end)
  return (text:gsub("\\u(%x%x%x%x)", function(code) return utf8.char(tonumber(code, 16)) end))
end

-- Returns a top-level string or integer of a JSON object, which may be cut off. Its strings must contain no quotes.
-- HAProxy's json_query cannot decode most \u escapes.
local function field(json, name)
  if not json:find('"' .. name .. '"', 1, true) then return nil end
  local depth, at = 0, 1
  for _ = 1, MAX_STRINGS do
    local before, text, after = json:match('^([^"]*)"([^"]*)"()', at)
    if not text then return nil end
    depth = depth + select(2, before:gsub("{", "")) - select(2, before:gsub("}", ""))
    if depth == 1 and text == name then
      local value = json:match('^%s*:%s*"([^"]*)"', after) or json:match("^%s*:%s*(%-?%d+)", after)
      if value then return unescape(value) end
    end
    at = after
  end
end

-- Returns the key by which the nodes choose a job's owner, or nil.
local function routing_key(body)
  local json = body:gsub('\\[\\"]', QUOTING)
  if field(json, "idempotency_scope") ~= "shared" then return field(json, "user_id") end
  return "shared\0" .. (field(json, "idempotent_key") or "")
end

-- Follows the client's hint. Otherwise it ranks the ready nodes as cluster.Rank does with equal weights.
core.register_fetches("owner", function(txn)
  local backend, hint = txn.f:be_name(), txn.f:req_fhdr("X-Aquifer-Prefer-Node")
  local servers = core.backends[backend].servers
  local function is_up(name)
    local up = txn.f:srv_is_up(backend .. "/" .. name)
    return up == true or up == 1 -- the type depends on HAProxy's version
  end
  -- Returns a node's server, or else its backup from the machine's resolver, if that is ready.
  local function ready(node)
    for _, name in ipairs({ node, node .. ".static" }) do
      if servers[name] and is_up(name) then return name end
    end
  end
  local hinted = hint and ready(hint)
  if hinted then return hinted end

  local key, owner, best = routing_key(txn.f:req_body() or ""), "", ""
  if not key then return "" end
  for name in pairs(servers) do
    local score = name:sub(-7) == ".static" and "" or txn.c:hex(txn.c:sha2(name .. ":" .. key, 256))
    local server = score > best and ready(name)
    if server then owner, best = server, score end
  end
  return owner
end)
