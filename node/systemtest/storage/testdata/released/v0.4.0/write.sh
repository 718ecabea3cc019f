#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.4.0. It needs the ports 8090 and 9000.
set -euo pipefail
aquifer=$(realpath "$1") out=$PWD work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
export HOME=$work XDG_STATE_HOME=$work/state OPENAI_API_KEY=sk-secret OPENAI_BASE_URL=http://127.0.0.1:9000/v1

# The model answers in upper case. It rejects "bad", and throttles "later" for a minute.
python3 -c '
import json
from http.server import BaseHTTPRequestHandler, HTTPServer
class Model(BaseHTTPRequestHandler):
    def do_POST(self):
        prompt = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"][0]["content"]
        status = {"bad": 400, "later": 429}.get(prompt, 200)
        answer = {"choices": [{"message": {"content": prompt.upper()}}], "usage": {"prompt_tokens": 2, "completion_tokens": 1}}
        body = json.dumps(answer if status == 200 else {"error": {"message": prompt}}).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", len(body))
        if status == 429:
            self.send_header("Retry-After", 60)
        self.end_headers()
        self.wfile.write(body)
HTTPServer(("127.0.0.1", 9000), Model).serve_forever()' &

lines() {
	printf '{"custom_id":"%s","method":"POST","url":"/v1/chat/completions","body":{"model":"m","messages":[{"role":"user","content":"%s"}]}}\n' \
		$(for prompt; do echo "$prompt $prompt"; done)
}
api() { curl -fsS "http://127.0.0.1:8090/via/api/v1/$1" -H "Authorization: Bearer $OPENAI_API_KEY" "${@:2}"; }
id() { python3 -c 'import json, sys; print(json.load(sys.stdin)["id"])'; }
create() {
	file=$(lines "$@" | api files -F purpose=batch -F 'file=@-;filename=in.jsonl' | id)
	api batches -d '{"input_file_id":"'"$file"'","endpoint":"/v1/chat/completions","completion_window":"24h","metadata":{"a":"b"}}' | id
}
await() { until "${@:2}" 2>/dev/null | grep -q "$1"; do sleep 0.2; done; }
pack() { (cd "$1" && python3 -m zipfile -c "$out/$1.zip" $(ls -A)); }

echo 'routes: {api: {url: "http://127.0.0.1:9000", batches: local}}' >aquifer.yaml
for backend in sqlite pebble; do
	mkdir $backend
	AQUIFER_LISTEN=127.0.0.1:8090 AQUIFER_NODE_ID=one DB_PATH=$backend/aquifer.db AQUIFER_STORE_BACKEND=$backend \
		"$aquifer" --config aquifer.yaml &
	node=$!
	await . curl -fs http://127.0.0.1:8090/ready
	await '"status":"completed"' api "batches/$(create one bad two)"
	await '"completed":1' api "batches/$(create three later)"
	sleep 5 # for the store's next sync
	kill -9 $node
	wait $node || true
	find $backend \( -iname '*ballast*' -o -name '*-shm' -o -name '*l8-*' \) -delete # what a node creates anew
	pack $backend
done

mkdir command && cd command
printf '%s\n' text a bad >finished.csv
lines a bad >finished.jsonl
printf '%s\n' text a later >stopped.csv
"$aquifer" batch finished.csv -o finished-out.csv --model m --prompt '{text}' || [[ $? == 3 ]]
"$aquifer" batch finished.jsonl -o finished-out.jsonl || [[ $? == 3 ]]
"$aquifer" batch stopped.csv -o stopped-out.csv --model m --prompt '{text}' &
await '"A"' cat .stopped-out.csv.aquifer/results.jsonl
kill -TERM $!
wait $! || true
cd .. && pack command

"$aquifer" run --resume released -- sh -c 'curl -fsS "$OPENAI_BASE_URL/chat/completions" -H "Content-Type: application/json" \
	-d "{\"model\":\"m\",\"user\":\"ada\",\"messages\":[{\"content\":\"a\"}]}"'
cp state/aquifer/runs/released.responses "$out/v0.4.0.responses"
