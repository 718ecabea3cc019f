#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.9.0. It needs the ports 3000, 8090, 8091, 9000 and 9001.
set -euo pipefail
"$(dirname "$0")/../v0.8.0/write.sh" "$1"
mv v0.8.0.responses v0.9.0.responses

aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

python3 -c '
import base64, hashlib
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
class Chat(BaseHTTPRequestHandler):
    def do_GET(self):
        key = self.headers["Sec-WebSocket-Key"]
        if not key:
            return self.send_error(404)
        accept = base64.b64encode(hashlib.sha1(key.encode() + b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11").digest())
        self.wfile.write(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: %s\r\n\r\n" % accept)
        self.wfile.write(b"\x81\x05first\x81\x06second")
        self.rfile.read()
ThreadingHTTPServer(("127.0.0.1", 9000), Chat).serve_forever()' &
echo 'routes: {chat: {url: "http://127.0.0.1:9000", listen: "127.0.0.1:3000", anonymous: true, replay: true, login_cookie: login}}' >site.yaml

export AQUIFER_SERVER=http://127.0.0.1:8090 AQUIFER_PEER_SECRET='a secret of all the nodes'
nodes=()
# start FOLDER ID PORT [VARIABLE=VALUE...]
start() {
	mkdir -p "$1"
	env DB_PATH="$1/aquifer.db" AQUIFER_NODE_ID="$2" AQUIFER_LISTEN="127.0.0.1:$3" AQUIFER_STORE_BACKEND="$backend" "${@:4}" "$aquifer" &
	nodes+=($!)
	until curl -fs "http://127.0.0.1:$3/ready"; do sleep 0.2; done
}
# crash NAME kills all nodes, and archives the folder "store".
crash() {
	sleep 5 # for the store's next sync
	kill -9 "${nodes[@]}"
	wait "${nodes[@]}" || true
	nodes=()
	find store \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	(cd store && python3 -m zipfile -c "$out/$1-$backend.zip" $(ls -A))
}

for backend in sqlite pebble; do
	cluster=(AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_MEMBERS=one=http://127.0.0.1:8090,two=http://127.0.0.1:8091)
	start store one 8090 "${cluster[@]}" AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:8090
	curl -fsS --retry 10 "$AQUIFER_SERVER/jobs" -d '{
		"user_id": "ada", "idempotent_key": "delayed", "method": "POST", "url": "http://127.0.0.1:9000/delayed", "body": "request", "delay_ms": 3600000}'
	start peer two 8091 "${cluster[@]}" AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:8091
	sleep 10 # for the members to find each other
	crash member
	start store clone 8090
	crash held
	rm -r store peer

	regions=AQUIFER_REGIONS=ams=http://127.0.0.1:8090,iad=http://127.0.0.1:8091
	start peer two 8091 $regions AQUIFER_REGION=iad
	start store one 8090 $regions AQUIFER_REGION=ams
	until "$aquifer" regions drain ams --wait; do sleep 1; done
	crash drain
	rm -r store peer

	start store one 8090 CONFIG_PATH=site.yaml
	curl -sN --max-time 3 -o messages 'http://127.0.0.1:3000/chat?room=1&aqueduct_session_id=notes' \
		-H 'Host: chat.test' -H 'Origin: https://chat.test' -H 'Cookie: login=ada' -H 'Connection: Upgrade' -H 'Upgrade: websocket' \
		-H 'Sec-WebSocket-Version: 13' -H 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' -H 'Sec-WebSocket-Protocol: aqueduct.v1' || true
	grep -a second messages
	crash site
	rm -r store
done
