#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.5.0. It needs the ports 8090, 9000 and 9001.
set -euo pipefail
"$(dirname "$0")/../v0.4.0/write.sh" "$1"
mv v0.4.0.responses v0.5.0.responses

aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"

python3 -c '
import json
from http.server import BaseHTTPRequestHandler, HTTPServer
class Model(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        usage = {"input_tokens": 7, "output_tokens": 3, "input_tokens_details": {"cached_tokens": 4}}
        body = json.dumps({"id": "resp_ada", "object": "response", "status": "completed", "output": [], "usage": usage}).encode()
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
HTTPServer(("127.0.0.1", 9001), Model).serve_forever()' &

cat >aquifer.yaml <<YAML
routes:
  api:
    isolate_users: true
    backends:
      - {name: a, url: "http://127.0.0.1:9000", api_key_env: API_KEY}
      - {name: b, url: "http://127.0.0.1:9001", api_key_env: API_KEY}
YAML
export API_KEY=sk-secret AQUIFER_SERVER=http://127.0.0.1:8090 AQUIFER_TOKEN=token-of-the-admin
for backend in sqlite pebble; do
	mkdir $backend
	AQUIFER_LISTEN=127.0.0.1:8090 AQUIFER_NODE_ID=one DB_PATH=$backend/aquifer.db AQUIFER_STORE_BACKEND=$backend \
		AQUIFER_ADMIN_TOKENS=$AQUIFER_TOKEN AQUIFER_USER_TOKENS=ada=token-of-ada "$aquifer" --config aquifer.yaml &
	node=$!
	until "$aquifer" health --ready; do sleep 0.2; done
	"$aquifer" targets pause a
	curl -fsS $AQUIFER_SERVER/via/api/v1/responses -H 'Authorization: Bearer token-of-ada' --json '{"model":"small","input":"a"}'
	sleep 5 # for the store's next sync
	kill -9 $node
	wait $node || true
	find $backend \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	(cd $backend && python3 -m zipfile -c "$out/team-$backend.zip" $(ls -A))
done
