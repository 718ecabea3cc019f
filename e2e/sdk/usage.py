"""Compares aquifer usage with a provider's totals, after SDK calls, retries, batches and a rolling restart.

Usage: usage.py AQUIFER [CALLS]
"""

import json
import os
import random
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import Any

from anthropic import Anthropic
from openai import OpenAI

import mock_http
from processes import Program, cluster

USERS = ["ada", "bob", "cy", "nightly"]
FIELDS = ["calls", "failures", "input_tokens", "cached_tokens", "output_tokens", "estimated_calls"]
BATCH_LINES = 500
RETRIES = 6

Event = dict[str, Any]
Totals = Counter[tuple[str, str, str]]  # by user, model and field

billed: Totals = Counter()
statuses: Counter[int] = Counter()
lock = threading.Lock()


def openai_response(fresh: int, cached: int, output: int) -> tuple[Event, list[Event]]:
    """Returns a response, and its events as a stream."""
    usage = {
        "prompt_tokens": fresh + cached,
        "completion_tokens": output,
        "prompt_tokens_details": {"cached_tokens": cached},
    }
    events: list[Event] = [
        {"choices": [{"delta": {"content": "ok"}, "finish_reason": "stop"}]},
        {"choices": [], "usage": usage},
    ]
    return {"choices": [{"message": {"content": "ok"}}], "usage": usage}, events


def anthropic_response(fresh: int, cached: int, output: int) -> tuple[Event, list[Event]]:
    usage = {
        "input_tokens": fresh - 5,
        "cache_creation_input_tokens": 5,
        "cache_read_input_tokens": cached,
        "output_tokens": output,
    }
    events: list[Event] = [
        {"type": "message_start", "message": {"usage": usage | {"output_tokens": 1}}},
        {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "ok"}},
        {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": output}},
        {"type": "message_stop"},
    ]
    return {"content": [{"type": "text", "text": "ok"}], "usage": usage}, events


class Provider(mock_http.Handler):
    """Bills the user whom the prompt names. The node retries its 429s, and the SDK its 409s."""

    def do_POST(self) -> None:
        call = json.loads(self.read_body())
        user, model = call["messages"][0]["content"], call["model"]
        status = random.choices([200, 429, 409], [985, 5, 0 if user == "nightly" else 10])[0]
        fresh, cached, output = random.randint(10, 900), random.randint(0, 500), random.randint(2, 200)
        charge = {200: [1, 0, fresh + cached, cached, output], 409: [1, 1], 429: []}[status]
        with lock:
            statuses[status] += 1
            billed.update({(user, model, field): n for field, n in zip(FIELDS, charge, strict=False)})
        whole, events = (openai_response if model == "gpt" else anthropic_response)(fresh, cached, output)
        streams = status == 200 and call.get("stream")
        time.sleep(0.05)
        retry = {} if status == 200 else {"Retry-After-Ms": "50"}
        self.send_head(status, {"Content-Type": "text/event-stream" if streams else "application/json", **retry})
        if not streams:
            self.wfile.write(json.dumps(whole if status == 200 else {"error": {"message": "try again"}}).encode())
            return
        for event in events:
            name = f"event: {event['type']}\n" if "type" in event else ""
            self.wfile.write(f"{name}data: {json.dumps(event)}\n\n".encode())
        if model == "gpt":
            self.wfile.write(b"data: [DONE]\n\n")
        time.sleep(0.01)  # so that an SDK may hang up before the body ends

    def do_GET(self) -> None:
        self.send_error(404)


def token(user: str) -> str:
    return f"token-of-{user}-0123456789abcdef"


def usage_at(node: Program, user: str) -> Totals:
    command = [node.command[0], "usage", "--json", "--by", "user,model", "--server", f"http://{node.address}"]
    rows = json.loads(subprocess.check_output(command, env={"AQUIFER_TOKEN": token(user)}))["usage"]
    return Counter({(row["user_id"], row["model"], field): row[field] for row in rows for field in FIELDS})


@cache
def openai(address: str, user: str) -> OpenAI:
    return OpenAI(base_url=f"http://{address}/via/openai/v1", api_key=token(user), max_retries=RETRIES)


@cache
def anthropic(address: str, user: str) -> Anthropic:
    return Anthropic(base_url=f"http://{address}/via/anthropic", api_key=token(user), max_retries=RETRIES)


def call(ready: list[str], i: int) -> None:
    address, user = random.choice(ready.copy()), USERS[i % 3]
    messages: Any = [{"role": "user", "content": user}]
    chat, claude = openai(address, user).chat.completions, anthropic(address, user).messages
    match i % 4:
        case 0:
            chat.create(model="gpt", messages=messages)
        case 1:
            list(chat.create(model="gpt", messages=messages, stream=True, stream_options={"include_usage": True}))
        case 2:
            claude.create(model="claude", messages=messages, max_tokens=200)
        case 3:
            list(claude.create(model="claude", messages=messages, max_tokens=200, stream=True))


def start_batch(client: OpenAI) -> str:
    body = {"model": "gpt", "messages": [{"role": "user", "content": "nightly"}]}
    lines = [
        json.dumps({"custom_id": str(i), "method": "POST", "url": "/v1/chat/completions", "body": body})
        for i in range(BATCH_LINES)
    ]
    file = client.files.create(file=("batch.jsonl", "\n".join(lines).encode()), purpose="batch")
    return client.batches.create(input_file_id=file.id, endpoint="/v1/chat/completions", completion_window="24h").id


def play(nodes: list[Program], calls: int) -> None:
    ready = [node.address for node in nodes]  # those that a load balancer would use
    nightly, batches = openai(ready[0], "nightly"), []
    with ThreadPoolExecutor(32) as pool:
        results = [pool.submit(call, ready, i) for i in range(calls)]
        for i, node in enumerate(nodes):
            results[(i + 1) * calls // 5].result()
            batches.append(start_batch(nightly))
            ready.remove(node.address)
            node.stop(timeout=None)
            if i == 1:
                node.replace_disk()
            node.start()
            ready.append(node.address)
        for result in results:
            result.result()
    while any(
        nightly.batches.retrieve(batch).status in ("validating", "in_progress", "finalizing") for batch in batches
    ):
        time.sleep(0.5)
    time.sleep(1)  # the last streams end just after their clients have read them


def check(nodes: list[Program]) -> None:
    for node in nodes:
        counted = usage_at(node, "admin")
        if counted != billed:
            sys.exit(f"{node.address} lacks {billed - counted}, and has too much of {counted - billed}")
    if {user for user, _, _ in usage_at(nodes[0], "bob")} != {"bob"}:
        sys.exit("a user token sees other users' usage")
    sums = {field: sum(n for key, n in billed.items() if key[2] == field) for field in FIELDS}
    print(f"each node's usage equals the provider's totals: {sums}; the provider's statuses: {dict(statuses)}")


def main() -> None:
    backend = {"url": mock_http.Server(Provider).url, "api_key_env": "PROVIDER_KEY", "max_concurrent": 12}
    route = {"backends": [backend], "isolate_users": True}
    env = {
        "PROVIDER_KEY": "sk-of-the-team",
        "AQUIFER_ADMIN_TOKENS": token("admin"),
        "AQUIFER_USER_TOKENS": ",".join(f"{user}={token(user)}" for user in USERS),
    }
    members = [(os.path.abspath(sys.argv[1]), env)] * 3
    with cluster({"openai": route | {"batches": "local"}, "anthropic": route}, members) as nodes:
        play(nodes, int(sys.argv[2]) if len(sys.argv) > 2 else 10_000)
        check(nodes)


if __name__ == "__main__":
    main()
