"""Checks isolate_users with the SDKs of OpenAI, Anthropic and Google: Bob reaches nothing of Ada's, and she keeps it.

The cluster has a node with each store. They are restarted, and then one loses its disk and the other leaves.

Usage: isolation.py AQUIFER
"""

import io
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from functools import partial
from http.server import ThreadingHTTPServer
from pathlib import Path

import anthropic
import openai
from google import genai
from google.genai.errors import ClientError

from batch_results import ENV, KEY, PATIENCE, await_ready, free_address
from isolation_provider import Provider, gate, seen

TOKENS = {name: f"token-of-{name}-0123456789abcdef0123456789" for name in ("ada", "bob", "admin")}
CONFIG = """routes:
  llm: {backends: [{url: "PROVIDER", api_key_env: TEAM_KEY}], isolate_users: true, rps: 1000}
  local: {backends: [{url: "PROVIDER", api_key_env: TEAM_KEY}], isolate_users: true, batches: local}
"""


class Node:
    def __init__(self, command: list[str], home: str, env: dict[str, str]) -> None:
        self.command, self.home, self.env = command, home, env
        self.address = env["AQUIFER_LISTEN"]
        self.replace_disk()
        self.start()

    def replace_disk(self) -> None:
        self.folder = tempfile.mkdtemp(dir=self.home)

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, cwd=self.folder, env=self.env)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE)


class User:
    def __init__(self, name: str, node: Node, route: str = "llm") -> None:
        await_ready(node.address)
        base, token = f"http://{node.address}/via/{route}", TOKENS[name]
        self.openai = openai.OpenAI(base_url=f"{base}/v1", api_key=token, max_retries=0, timeout=PATIENCE)
        self.anthropic = anthropic.Anthropic(base_url=base, api_key=token, max_retries=0, timeout=PATIENCE)
        self.google = genai.Client(api_key=token, http_options={"base_url": base, "api_version": "v1beta"})


class Belongings:
    def __init__(self, user: User) -> None:
        self.files = [user.openai.files.create(file=b"text", purpose="user_data").id for _ in range(3)]
        self.files.append(user.anthropic.beta.files.upload(file=b"text").id)
        self.response = user.openai.responses.create(model="m", input="Hi").id
        self.conversation = user.openai.conversations.create().id
        self.store = user.openai.vector_stores.create(file_ids=self.files).id
        self.gemini = user.google.files.upload(file=io.BytesIO(b"text"), config={"mime_type": "text/plain"})

    def uses(self, user: User) -> list[Callable[[], object]]:
        client, create, file = user.openai, user.openai.responses.create, self.files[-1]
        return [
            lambda: client.files.retrieve(self.files[0]),
            lambda: client.files.content(file),
            lambda: client.responses.retrieve(self.response),
            lambda: client.conversations.items.list(self.conversation),
            lambda: create(model="m", previous_response_id=self.response),
            lambda: create(model="m", conversation={"id": self.conversation}),
            lambda: create(model="m", input=[{"type": "item_reference", "id": f"msg_{self.response}"}]),
            lambda: create(model="m", input=[{"role": "user", "content": [{"type": "input_file", "file_id": file}]}]),
            lambda: create(model="m", tools=[{"type": "file_search", "vector_store_ids": [self.store]}]),
            lambda: user.anthropic.beta.files.download(file),
            lambda: user.google.files.get(name=str(self.gemini.name)),
            lambda: user.google.models.count_tokens(model="m", contents=self.gemini),
        ]

    def check(self, owner: User, other: User) -> None:
        for use in self.uses(owner):
            use()
        for use in self.uses(other):
            refused(404, use)
        refused(404, lambda: other.openai.responses.delete(self.response))
        refused(404, lambda: other.anthropic.beta.files.delete(self.files[-1]))
        refused(404, lambda: other.openai.files.create(file=self.batch(), purpose="batch"))
        for forged in {"X-Aqueduct-Isolation": "admin"}, {"Prefer": "respond-async"}:
            refused(404, partial(other.openai.files.delete, self.files[0], extra_headers=forged))
        refused(403, lambda: owner.openai.delete("/organization/projects/p/api_keys/k", cast_to=object))
        expect([file.id for file in owner.openai.files.list()], self.files)
        expect([file.id for file in owner.anthropic.beta.files.list()], self.files)
        expect([store.id for store in owner.openai.vector_stores.list()], [self.store])
        expect([file.name for file in owner.google.files.list()], [self.gemini.name])

    def batch(self) -> bytes:
        body = {"model": "m", "previous_response_id": self.response}
        return json.dumps({"custom_id": "file-1", "method": "POST", "url": "/v1/responses", "body": body}).encode()


def expect(got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"got {got}, want {want}")


def refused(status: int, call: Callable[[], object]) -> None:
    """Expects an error of the node. The provider refuses nothing."""
    try:
        call()
    except (openai.APIStatusError, anthropic.APIStatusError) as error:
        expect(error.status_code, status)
    except ClientError as error:
        expect(error.code, status)
    else:
        raise AssertionError(f"{call} was allowed")


def check_stream(first: User, second: User) -> None:
    gate.clear()
    for event in first.openai.responses.create(model="m", input="Hi", stream=True):
        if event.type == "response.created":
            second.openai.responses.retrieve(event.response.id)
            gate.set()


def check_local_batch(node: Node) -> None:
    lines = Belongings(User("ada", node, "local")).batch()
    for name, completed in ("ada", 1), ("bob", 0):
        client = User(name, node, "local").openai
        file = client.files.create(file=lines, purpose="batch")
        batch = client.batches.create(input_file_id=file.id, endpoint="/v1/responses", completion_window="24h")
        deadline = time.monotonic() + PATIENCE
        while batch.status != "completed" and time.monotonic() < deadline:
            time.sleep(0.05)
            batch = client.batches.retrieve(batch.id)
        expect((batch.status, batch.request_counts and batch.request_counts.completed), ("completed", completed))


def check_admin(admin: User, ada: User) -> None:
    admin.openai.delete("/organization/projects/p/api_keys/k", cast_to=object)
    file = admin.openai.files.create(file=b"text", purpose="user_data").id
    refused(404, lambda: ada.openai.files.retrieve(file))
    admin.openai.files.retrieve(file, extra_headers={"X-Aqueduct-User-ID": "ada"})
    ada.openai.files.delete(file)


def check_cluster(first: Node, second: Node) -> None:
    users = {node: (User("ada", node), User("bob", node)) for node in (first, second)}
    of_ada, of_bob = Belongings(users[first][0]), Belongings(users[second][1])

    def check(when: str, node: Node) -> None:
        await_ready(node.address)
        ada, bob = users[node]
        of_ada.check(ada, bob)
        of_bob.check(bob, ada)
        print(f"ok  users are isolated {when}", flush=True)

    check("on the first node", first)
    check("on the second node", second)
    check_stream(users[first][0], users[second][0])
    check_local_batch(first)
    check_admin(User("admin", second), users[first][0])
    for node in second, first:  # each sends its records to the other when it stops
        node.stop()
        node.start()
        await_ready(node.address)
    second.stop()
    first.process.kill()
    first.process.wait()
    first.start()
    check("after a crash", first)
    second.replace_disk()
    second.start()
    check("on a node with an empty disk", second)
    first.stop()
    second.stop()
    second.start()
    check("after the other node has left", second)
    expect([request for request in seen if "x-aqueduct-isolation" in request.lower()], [])


def main(binary: str, home: str) -> None:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Provider)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    config = Path(home, "aquifer.yaml")
    config.write_text(CONFIG.replace("PROVIDER", f"http://127.0.0.1:{server.server_port}"))
    addresses = {"pebble": free_address(), "sqlite": free_address()}
    shared = ENV | {
        "TEAM_KEY": KEY,
        "AQUIFER_USER_TOKENS": f"ada={TOKENS['ada']},bob={TOKENS['bob']}",
        "AQUIFER_ADMIN_TOKENS": TOKENS["admin"],
        "AQUIFER_CLUSTER_ENABLED": "true",
        "AQUIFER_PEER_SECRET": "known-to-both-nodes",
        "AQUIFER_CLUSTER_MEMBERS": ",".join(f"{store}=http://{address}" for store, address in addresses.items()),
    }
    nodes: list[Node] = []
    try:
        for store, address in addresses.items():
            own = {
                "AQUIFER_LISTEN": address,
                "AQUIFER_STORE_BACKEND": store,
                "AQUIFER_CLUSTER_SELF_ID": store,
                "AQUIFER_CLUSTER_SELF_ADDR": f"http://{address}",
            }
            nodes.append(Node([binary, "--config", str(config)], home, shared | own))
        check_cluster(*nodes)
    finally:
        for node in nodes:
            node.process.kill()
            node.process.wait()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        main(os.path.abspath(sys.argv[1]), folder)
