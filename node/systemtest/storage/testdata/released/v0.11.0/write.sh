#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.11.0. It needs the ports 3000, 8090, 8091 and 9000 to 9002.
set -euo pipefail
"$(dirname "$0")/../v0.10.0/write.sh" "$1"
mv v0.10.0.responses v0.11.0.responses

aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"

export AQUIFER_SERVER=http://127.0.0.1:8090 AQUIFER_PEER_SECRET='a secret of all the nodes'
export AQUIFER_REGIONS=ams=http://127.0.0.1:8090,iad=http://127.0.0.1:8091
# start FOLDER ID REGION PORT
start() {
	mkdir "$1"
	DB_PATH=$1/aquifer.db AQUIFER_NODE_ID=$2 AQUIFER_REGION=$3 AQUIFER_LISTEN=127.0.0.1:$4 AQUIFER_STORE_BACKEND=$backend "$aquifer" &
	nodes+=($!)
	until curl -fs "http://127.0.0.1:$4/ready"; do sleep 0.2; done
}
limit() { until "$aquifer" targets limit "$@"; do sleep 1; done; }

for backend in sqlite pebble; do
	nodes=()
	start peer two iad 8091
	start store one ams 8090
	limit fleet.test --fleet --rps 0.5
	limit region.test --region --max-concurrent 3 --for 1h
	limit node.test --node --rps 0.25
	limit cleared.test --fleet --rps 0.5
	limit cleared.test --region --clear
	sleep 5 # for the store's next sync
	kill -9 "${nodes[@]}"
	wait "${nodes[@]}" || true
	find store \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	(cd store && python3 -m zipfile -c "$out/limits-$backend.zip" $(ls -A))
	rm -r store peer
done
