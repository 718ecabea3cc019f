"""Checks isolate_users with the SDKs of OpenAI, Anthropic and Google: Bob reaches nothing of Ada's, and she keeps it.

The cluster has a node with each store. They are restarted, and then one loses its disk and the other leaves.

Usage: isolation.py AQUIFER
"""

import io
import json
import os
import sys
import time
from collections.abc import Callable
from functools import partial

import anthropic
import openai
from google import genai
from google.genai.errors import ClientError

import mock_http
from isolation_provider import Provider, gate, seen
from processes import PATIENCE, QUICK_STOP, Program, cluster
from report import expect

TOKENS = {name: f"token-of-{name}-0123456789abcdef0123456789" for name in ("ada", "bob", "admin")}


class User:
    def __init__(self, name: str, node: Program, route: str = "llm") -> None:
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
        expect("OpenAI's files", [file.id for file in owner.openai.files.list()], self.files)
        expect("Anthropic's files", [file.id for file in owner.anthropic.beta.files.list()], self.files)
        expect("vector stores", [store.id for store in owner.openai.vector_stores.list()], [self.store])
        expect("Google's files", [file.name for file in owner.google.files.list()], [self.gemini.name])

    def batch(self) -> bytes:
        body = {"model": "m", "previous_response_id": self.response}
        return json.dumps({"custom_id": "file-1", "method": "POST", "url": "/v1/responses", "body": body}).encode()


def refused(status: int, call: Callable[[], object]) -> None:
    """Expects an error of the node. The provider refuses nothing."""
    try:
        call()
    except (openai.APIStatusError, anthropic.APIStatusError) as error:
        expect("status", error.status_code, status)
    except ClientError as error:
        expect("status", error.code, status)
    else:
        raise AssertionError(f"{call} was allowed")


def check_stream(first: User, second: User) -> None:
    gate.clear()
    for event in first.openai.responses.create(model="m", input="Hi", stream=True):
        if event.type == "response.created":
            second.openai.responses.retrieve(event.response.id)
            gate.set()


def check_local_batch(node: Program) -> None:
    lines = Belongings(User("ada", node, "local")).batch()
    for name, completed in ("ada", 1), ("bob", 0):
        client = User(name, node, "local").openai
        file = client.files.create(file=lines, purpose="batch")
        batch = client.batches.create(input_file_id=file.id, endpoint="/v1/responses", completion_window="24h")
        deadline = time.monotonic() + PATIENCE
        while batch.status != "completed" and time.monotonic() < deadline:
            time.sleep(0.05)
            batch = client.batches.retrieve(batch.id)
        counts = batch.request_counts
        expect(f"{name}'s batch", (batch.status, counts and counts.completed), ("completed", completed))


def check_admin(admin: User, ada: User) -> None:
    admin.openai.delete("/organization/projects/p/api_keys/k", cast_to=object)
    file = admin.openai.files.create(file=b"text", purpose="user_data").id
    refused(404, lambda: ada.openai.files.retrieve(file))
    admin.openai.files.retrieve(file, extra_headers={"X-Aqueduct-User-ID": "ada"})
    ada.openai.files.delete(file)


def check_cluster(first: Program, second: Program) -> None:
    users = {node: (User("ada", node), User("bob", node)) for node in (first, second)}
    of_ada, of_bob = Belongings(users[first][0]), Belongings(users[second][1])

    def check(when: str, node: Program) -> None:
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
    second.stop()
    first.kill()
    first.start()
    check("after a crash", first)
    second.replace_disk()
    second.start()
    check("on a node with an empty disk", second)
    first.stop()
    second.stop()
    second.start()
    check("after the other node has left", second)
    expect("requests with the mark", [request for request in seen if "x-aqueduct-isolation" in request.lower()], [])


def main(binary: str) -> None:
    route = {"backends": [{"url": mock_http.Server(Provider).url, "api_key_env": "TEAM_KEY"}], "isolate_users": True}
    env = QUICK_STOP | {
        "TEAM_KEY": "sk-of-the-provider",
        "AQUIFER_USER_TOKENS": f"ada={TOKENS['ada']},bob={TOKENS['bob']}",
        "AQUIFER_ADMIN_TOKENS": TOKENS["admin"],
    }
    members = [(binary, env | {"AQUIFER_STORE_BACKEND": store}) for store in ("pebble", "sqlite")]
    with cluster({"llm": route | {"rps": 1000}, "local": route | {"batches": "local"}}, members) as nodes:
        check_cluster(*nodes)


if __name__ == "__main__":
    main(os.path.abspath(sys.argv[1]))
