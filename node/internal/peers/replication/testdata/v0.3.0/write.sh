#!/usr/bin/env bash
# Writes the files of this folder, and the --resume file, into the current folder. It needs the ports 6390, 8090, 9000 and 9001.
# An argument names the commit or the binary of a later release. ORDERED lists further jobs, which share an order key.
# VISITORS lists the addresses of visitors to a site at the port 3000, which CONFIG_PATH must declare.
set -euo pipefail
old=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$old"' EXIT

# The release, with retention limits that let its jobs outlast any test run.
if [[ -f ${1-} ]]; then
	LC_ALL=C sed 's/max:"31536000"/off:"31536000"/g' "$1" >"$old/aquifer"
	chmod +x "$old/aquifer"
else
	git -C "$(git -C "$(dirname "$0")" rev-parse --show-toplevel)" archive "${1:-6f613e6}" | tar -x -C "$old"
	sed -i '/_TTL_SECONDS/s/max:"31536000"/max:"3153600000"/' "$old/node/config.go"
	go build -C "$old" -o aquifer ./cmd/aquifer
fi
PATH=$old:$PATH

python3 -c '
from http.server import BaseHTTPRequestHandler, HTTPServer
class Target(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Length", "32")
        self.end_headers()
        self.wfile.write(b"the whole response of the target")
HTTPServer(("127.0.0.1", 9000), Target).serve_forever()' &
valkey-server --port 6390 --bind 127.0.0.1 --save '' >/dev/null &

export AQUIFER_SERVER=http://127.0.0.1:8090 AQUIFER_TOKEN=tttttttttttttttttttttttttttttttt
submit() {
	curl -fsS "$AQUIFER_SERVER/jobs" -H "Authorization: Bearer $AQUIFER_TOKEN" -d '{
		"user_id": "ada", "idempotent_key": "'"$1"'", "method": "POST", "url": "http://127.0.0.1:9000/'"$1"'", "body": "request",
		"headers": {"Authorization": "Bearer sk-very-secret"}'"${2-}"'}'
}
for backend in sqlite pebble; do
	sleep 1
	valkey-cli -p 6390 FLUSHALL
	AQUIFER_LISTEN=127.0.0.1:8090 AQUIFER_NODE_ID=a DB_PATH=$old/$backend/db AQUIFER_STORE_BACKEND=$backend AQUIFER_ADMIN_TOKENS=$AQUIFER_TOKEN \
		AQUIFER_REPLICATION=valkey AQUIFER_VALKEY_URL=redis://127.0.0.1:6390 AQUIFER_REPLICATION_KEYS=kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk \
		AQUIFER_QUEUED_TTL_SECONDS=3153600000 AQUIFER_COMPLETED_TTL_SECONDS=3153600000 AQUIFER_RESULT_MAX_BYTES=9 aquifer &
	node=$!
	until curl -fs "$AQUIFER_SERVER/ready"; do sleep 0.1; done
	hook=', "webhook_url": "http://127.0.0.1:9001/", "webhook_max_retries": 20'
	submit completed
	submit undelivered "$hook"
	for visitor in ${VISITORS-}; do curl -fsS http://127.0.0.1:3000/ -H "X-Forwarded-For: $visitor" -d request; done
	sleep 2
	aquifer targets pause 127.0.0.1:9000
	submit queued "$hook"
	for key in ${ORDERED-}; do submit "$key" ', "order_key": "steps"'; done
	aquifer backup - | gzip -n >$backend.tar.gz
	kill -9 $node
done

# Each key as the command that writes it, with its arguments in hex.
valkey-cli -p 6390 --raw EVAL '
local function hex(s) return (s:gsub(".", function(c) return string.format("%02x", c:byte()) end)) end
local lines = {}
for _, key in ipairs(redis.call("KEYS", "*")) do
  local kind, args = redis.call("TYPE", key).ok, {}
  if kind == "hash" then args = {"HSET", key, unpack(redis.call("HGETALL", key))} end
  if kind == "string" then args = {"SET", key, redis.call("GET", key)} end
  if kind == "zset" then
    local all = redis.call("ZRANGE", key, 0, -1, "WITHSCORES")
    args = {"ZADD", key}
    for i = 1, #all, 2 do args[i + 2], args[i + 3] = all[i + 1], all[i] end
  end
  for i = 3, #args do args[i] = hex(args[i]) end
  lines[#lines + 1] = table.concat(args, " ")
end
return lines' 0 | sort >copies.txt

XDG_STATE_HOME=$old/state OPENAI_BASE_URL=http://127.0.0.1:9000/v1 aquifer run --resume released -- \
	sh -c 'curl -fsS "$OPENAI_BASE_URL/chat/completions?key=secret&version=1" -H "Content-Type: application/json" -d "{\"model\":\"large\"}"'
cp "$old/state/aquifer/runs/released.responses" v0.3.0.responses
