#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.12.0. It needs the ports 3000, 8090, 8091 and 9000 to 9002.
set -euo pipefail
"$(dirname "$0")/../v0.11.0/write.sh" "$1"
mv v0.11.0.responses v0.12.0.responses

aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

python3 -c '
from http.server import BaseHTTPRequestHandler, HTTPServer
class Target(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", 600_000)
        self.end_headers()
        self.wfile.write(b"".join(letter * 200_000 for letter in (b"a", b"b", b"c")))
HTTPServer(("127.0.0.1", 9000), Target).serve_forever()' &
"$aquifer" sink --listen 127.0.0.1:9002 &

export AQUIFER_SERVER=http://127.0.0.1:8090
for backend in sqlite pebble; do
	mkdir $backend
	AQUIFER_LISTEN=127.0.0.1:8090 AQUIFER_NODE_ID=one DB_PATH=$backend/aquifer.db AQUIFER_STORE_BACKEND=$backend "$aquifer" &
	node=$!
	for port in 8090/ready 9000 9002; do until curl -so /dev/null http://127.0.0.1:$port; do sleep 0.2; done; done
	until "$aquifer" health --ready; do sleep 0.2; done
	curl -fsS $AQUIFER_SERVER/jobs -d '{
		"user_id": "ada", "idempotent_key": "large", "method": "GET", "url": "http://127.0.0.1:9000/",
		"webhook_url": "http://127.0.0.1:9001/", "webhook_max_retries": 20}'
	echo hello | "$aquifer" ws connect --upstream ws://127.0.0.1:9002 --session chat
	sleep 5 # for the store's next sync
	kill -9 $node
	wait $node || true
	find $backend \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	(cd $backend && python3 -m zipfile -c "$out/large-$backend.zip" $(ls -A))
done
