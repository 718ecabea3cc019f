#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.6.0. It needs the ports 8090, 9000 and 9001.
set -euo pipefail
"$(dirname "$0")/../v0.5.0/write.sh" "$1"
mv v0.5.0.responses v0.6.0.responses

aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

echo 'routes: {api: {url: "http://127.0.0.1:9000"}}' >aquifer.yaml
export AQUIFER_SERVER=http://127.0.0.1:8090 AQUIFER_TOKEN=token-of-the-admin
start() {
	AQUIFER_LISTEN=127.0.0.1:8090 AQUIFER_NODE_ID=one DB_PATH=$backend/aquifer.db AQUIFER_STORE_BACKEND=$backend \
		AQUIFER_ADMIN_TOKENS=$AQUIFER_TOKEN AQUIFER_USER_TOKENS=$1 "$aquifer" --config aquifer.yaml &
	node=$!
	until "$aquifer" health --ready; do sleep 0.2; done
}
crash() {
	sleep 5 # for the store's next sync
	kill -9 $node
	wait $node || true
}
call() { curl -fsS "$AQUIFER_SERVER/via/api/$2" -H "X-Aqueduct-Token: token-of-$1" -H 'Prefer: respond-async' -d request "${@:3}"; }

for backend in sqlite pebble; do
	mkdir $backend
	start ada=token-of-ada,cy=token-of-cy,dee=token-of-dee
	crash
	start ada=token-of-ada,cy=token-of-cy
	"$aquifer" targets pause 127.0.0.1:9000
	for step in first second third; do call ada $step -H 'X-Aqueduct-Order-Key: steps'; done
	call cy revoked
	crash
	find $backend \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	(cd $backend && python3 -m zipfile -c "$out/order-$backend.zip" $(ls -A))
done
