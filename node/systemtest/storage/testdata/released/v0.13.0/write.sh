#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.13.0. It needs the ports 3000, 8088, 8090, 8091 and 9000 to 9002.
set -euo pipefail
"$(dirname "$0")/../v0.12.0/write.sh" "$1"
mv v0.12.0.responses v0.13.0.responses

aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
"$aquifer" sink --listen 127.0.0.1:9000 &
cat >aquifer.yaml <<'END'
routes:
  chat: {url: "http://127.0.0.1:9000", listen: "127.0.0.1:8088", anonymous: true, replay: true, login_path: /me, login_field: id, session_path: /ws, session_backend: none}
END

export AQUIFER_SERVER=http://127.0.0.1:8090 AQUIFER_PEER_SECRET='a secret of all the nodes'
# start ID PORT
start() {
	mkdir -p "$1"
	DB_PATH=$1/aquifer.db AQUIFER_NODE_ID=$1 AQUIFER_LISTEN=127.0.0.1:$2 AQUIFER_STORE_BACKEND=$backend "$aquifer" &
	nodes+=($!)
	until curl -fs "http://127.0.0.1:$2/ready"; do sleep 0.2; done
}
# save ID NAME kills the nodes, and archives the store of one of them.
save() {
	sleep 5 # for the store's next sync
	kill -9 "${nodes[@]}"
	wait "${nodes[@]}" || true
	nodes=()
	find "$1" \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	(cd "$1" && python3 -m zipfile -c "$out/$2-$backend.zip" $(ls -A))
}
# submit KEY FIELDS prints the job's ID.
submit() {
	curl -fsS $AQUIFER_SERVER/jobs -d '{"user_id": "ada", "idempotent_key": "'"$1"'", "method": "GET", "url": "http://127.0.0.1:9000/"'"${2:-}"'}' |
		python3 -c 'import json, sys; print(json.load(sys.stdin)["job_id"])'
}

for backend in sqlite pebble; do
	nodes=()
	CONFIG_PATH=aquifer.yaml start one 8090
	submit completed ', "webhook_url": "session:chat?route=chat"'
	"$aquifer" job cancel "$(submit failed ', "delay_ms": 60000')"
	deleted=$(submit deleted)
	sleep 1
	"$aquifer" ws append '"hello"' --session chat --user ada --route chat
	save one history

	export AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_MEMBERS=one=http://127.0.0.1:8090,two=http://127.0.0.1:8091
	AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:8090 start one 8090
	AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:8091 start two 8091
	unset AQUIFER_CLUSTER_ENABLED AQUIFER_CLUSTER_MEMBERS
	sleep 10 # for the finished jobs to reach their owner
	"$aquifer" job delete "$deleted"
	save two tombstone
	rm -r one two
done
