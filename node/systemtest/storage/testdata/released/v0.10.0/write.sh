#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.10.0. It needs the ports 3000, 8090 and 9000 to 9002.
set -euo pipefail
"$(dirname "$0")/../v0.8.0/write.sh" "$1"
mv v0.8.0.responses v0.10.0.responses

aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

serve() {
	exec python3 -c '
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
class Host(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.send_response(200 if self.path in ("/", "/job") else 404)
        self.send_header("Content-Length", 0)
        self.end_headers()
    do_POST = do_GET
HTTPServer(("127.0.0.1", int(sys.argv[1])), Host).serve_forever()' "$1"
}
# submit KEY PORT [FIELDS]
submit() {
	curl -fsS http://127.0.0.1:8090/jobs -d '{
		"user_id": "ada", "idempotent_key": "'"$1"'", "method": "POST", "url": "http://127.0.0.1:'"$2"'/job", "body": "'"$1"'"'"${3-}"'}'
}
hook=', "webhook_url": "http://127.0.0.1:9001/"'
echo 'routes: {site: {url: "http://localhost:9002", listen: "127.0.0.1:3000", anonymous: true}}' >site.yaml

serve 9002 &
for backend in sqlite pebble; do
	serve 9000 &
	target=$!
	serve 9001 &
	receiver=$!
	mkdir $backend
	AQUIFER_LISTEN=127.0.0.1:8090 AQUIFER_NODE_ID=one DB_PATH=$backend/aquifer.db AQUIFER_STORE_BACKEND=$backend "$aquifer" --config site.yaml &
	node=$!
	for port in 8090/ready 9000 9001 9002; do until curl -fs http://127.0.0.1:$port; do sleep 0.2; done; done
	for visitor in 203.0.113.7 203.0.113.7 2001:db8::1; do curl -fsS http://127.0.0.1:3000/ -H "X-Forwarded-For: $visitor"; done
	submit first 9000 "$hook"
	sleep 3
	kill $target $receiver
	submit held 9000
	submit undelivered 9002 "$hook"
	sleep 25 # longer than the default retries last
	kill -9 $node
	wait $node || true
	find $backend \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	(cd $backend && python3 -m zipfile -c "$out/outage-$backend.zip" $(ls -A))
done
