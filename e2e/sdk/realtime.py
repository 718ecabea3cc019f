"""Runs WebSocket clients against a simulated realtime server: directly, through routes and under aquifer run.

Usage: realtime.py AQUIFER [OLDER_AQUIFER]. With the second binary, one more cluster has a node of that release.
"""

import asyncio
import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from openai import AsyncOpenAI, OpenAI
from websockets.exceptions import ConnectionClosedError, InvalidStatus
from websockets.http11 import Request, Response
from websockets.sync.client import connect
from websockets.sync.server import ServerConnection, serve
from websockets.typing import Subprotocol

from processes import PATIENCE, aquifer_run, cluster
from report import expect

KEY = "sk-simulated"
WORDS = [f"word{i} " for i in range(200)]


class Provider:
    """Serves /v1/realtime and /v1/echo. It rejects a wrong key, and the first handshake of a "busy" model."""

    def __init__(self) -> None:
        self.throttled: set[str] = set()
        server = serve(
            self.handle,
            "127.0.0.1",
            0,
            process_request=self.admit,
            select_subprotocol=lambda _, offered: Subprotocol("chat") if "chat" in offered else None,
            max_size=None,
        )
        self.url = f"http://127.0.0.1:{server.socket.getsockname()[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def admit(self, conn: ServerConnection, request: Request) -> Response | None:
        if request.headers.get("Authorization") != f"Bearer {KEY}":
            return conn.respond(401, "wrong key")
        if "busy" in request.path and request.path not in self.throttled:
            self.throttled.add(request.path)
            response = conn.respond(429, "slow down")
            response.headers["Retry-After"] = "1"
            return response
        return None

    def handle(self, conn: ServerConnection) -> None:
        if conn.request is not None and conn.request.path.startswith("/v1/realtime?model=gpt-realtime"):
            conn.send(json.dumps({"type": "session.created", "event_id": "e", "session": {"type": "realtime"}}))
            for message in conn:
                if json.loads(message)["type"] == "response.create":
                    for word in WORDS:
                        conn.send(json.dumps({"type": "response.output_text.delta", "delta": word}))
                    conn.send(json.dumps({"type": "response.done", "response": {"status": "completed"}}))
            return
        for message in conn:
            if message == "bye":
                conn.close(4001, "asked to")
                return
            conn.send(message)


def converse(client: OpenAI, model: str = "gpt-realtime") -> str:
    text = ""
    with client.realtime.connect(model=model) as conn:
        conn.input_audio_buffer.append(audio="AAAA" * 500_000)
        conn.response.create()
        for event in conn:
            if event.type == "response.output_text.delta":
                text += event.delta
            elif event.type == "response.done":
                break
    return text


async def converse_async(client: AsyncOpenAI) -> str:
    text = ""
    async with client.realtime.connect(model="gpt-realtime") as conn:
        await conn.response.create()
        async for event in conn:
            if event.type == "response.output_text.delta":
                text += event.delta
            elif event.type == "response.done":
                break
    return text


def check_sdk(base: str, routed: bool) -> None:
    client = OpenAI(base_url=base, api_key=KEY)
    expect("text", converse(client), "".join(WORDS))
    expect("async text", asyncio.run(converse_async(AsyncOpenAI(base_url=base, api_key=KEY))), "".join(WORDS))
    try:
        outcome: str | int = converse(client, f"gpt-realtime-busy-{time.time_ns()}")
    except InvalidStatus as e:
        outcome = e.response.status_code
    expect("after a 429", outcome, "".join(WORDS) if routed else 429)


def check_websockets(base: str, user: str = "ada") -> None:
    url = base.replace("http", "ws", 1) + "/echo"
    headers = {"Authorization": f"Bearer {KEY}", "X-Aqueduct-User-ID": user}
    offered = [Subprotocol("other"), Subprotocol("chat")]
    with connect(url, additional_headers=headers, subprotocols=offered, max_size=None) as conn:
        expect("subprotocol", conn.subprotocol, "chat")
        expect("extensions", [e.name for e in conn.protocol.extensions], ["permessage-deflate"])
        messages: list[str | bytes] = ["", "grüße", b"\x00\xff", os.urandom(4 << 20)]
        for message in messages:
            conn.send(message)
            expect("echo", conn.recv(PATIENCE), message)
        expect("pong", conn.ping().wait(PATIENCE), True)
        conn.send("bye")
        with suppress(ConnectionClosedError):
            conn.recv(PATIENCE)
        expect("the server's close", (conn.close_code, conn.close_reason), (4001, "asked to"))
    with connect(url, additional_headers=headers) as conn:
        conn.close(1001, "leaving")
        expect("the echo of the client's close", (conn.close_code, conn.close_reason), (1001, "leaving"))
    try:
        with connect(url, additional_headers={"Authorization": "Bearer wrong"}):
            refusal = None
    except InvalidStatus as e:
        refusal = (e.response.status_code, bytes(e.response.body))
    expect("refusal", refusal, (401, b"wrong key"))


@contextmanager
def nodes(target: str, *binaries: str) -> Iterator[list[str]]:
    """Runs a node of each binary, as a cluster if there are several, and yields their base URLs."""
    with cluster({"openai": {"url": target}}, [(binary, {}) for binary in binaries]) as members:
        yield [f"http://{node.address}/via/openai/v1" for node in members]


def check(name: str, base: str, routed: bool = True) -> None:
    check_sdk(base, routed)
    check_websockets(base)
    print(f"ok  {name}", flush=True)


def main(binary: str, older: str = "") -> None:
    provider = Provider()
    check("direct; the SDK fails on a 429", provider.url + "/v1", routed=False)
    with nodes(provider.url, binary) as bases:
        check("through a route", bases[0])
    with nodes(provider.url, binary, binary) as bases:
        for i, base in enumerate(bases):  # one of them is not the owner
            check(f"through node {i + 1} of a cluster", base)
    if older:
        with nodes(provider.url, binary, older) as bases:
            for i in range(8):  # some of the users belong to the older node
                check_websockets(bases[0], f"user-{i}")
            check("beside an older node", bases[0])
    aquifer_run(binary, __file__, "--resume", "r", OPENAI_BASE_URL=provider.url + "/v1")


if __name__ == "__main__":
    if len(sys.argv) > 1:
        main(*(os.path.abspath(path) for path in sys.argv[1:]))
    else:
        check("under aquifer run", os.environ["OPENAI_BASE_URL"])
