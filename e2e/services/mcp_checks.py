"""The official MCP clients against one server or two."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from mcp.server.subscriptions import InMemorySubscriptionBus

import mcp_client
import mcp_server
from arms import BACKEND_PORT, HOST, Arm, execute
from mcp_server import Mode

CLIENTS = 20
TYPESCRIPT_CLIENT = Path(__file__).parent / "mcp_client.ts"


@dataclass(frozen=True)
class Case:
    name: str
    mode: Mode
    servers: int
    settings: Mapping[str, object]
    settled: bool = False  # at a port, the clients start once each node sends the site's other requests itself


CASES = [
    Case("sessions on two `urls`", "sessions", 2, {}),
    Case("sessions with `max_concurrent: 2`", "sessions", 1, {"max_concurrent": 2}),
    Case("sessions with `max_concurrent: auto`", "sessions", 1, {"max_concurrent": "auto"}),
    Case("stateless, with `subscriptions/listen`", "stateless", 2, {"max_concurrent": 2}),
    Case("elicitations in all slots of one server", "elicitation", 1, {"max_concurrent": 2}),
    Case("elicitations in all slots of two servers", "elicitation", 2, {"max_concurrent": 2}),
    Case("OAuth discovery", "oauth", 2, {}),
    Case("the older SSE transport on two `urls`", "sse", 2, {"max_concurrent": 2, "api": "http"}),
    Case("sessions on one server without a limit", "sessions", 1, {"api": "http"}, settled=True),
    Case("elicitations on one server without a limit", "elicitation", 1, {"api": "http"}, settled=True),
    Case("the older SSE transport on one server without a limit", "sse", 1, {"api": "http"}, settled=True),
    Case("sessions on two servers without a limit", "sessions", 2, {"api": "http"}, settled=True),
    Case("the older SSE transport on two servers without a limit", "sse", 2, {"api": "http"}, settled=True),
]
TWO_ROUNDS = [
    Case("a tool that asks the user, without a session", "stateless", 2, {"max_concurrent": 2}),
    Case("a tool that asks the user, without a session or a limit", "stateless", 2, {"api": "http"}, settled=True),
]


async def await_no_owner(arm: Arm) -> None:
    """Returns when all nodes have found that the route's ordinary requests need no owner."""
    while True:
        responses = [await execute("curl", "--silent", "--include", arm.url + "/") for _ in range(arm.nodes)]
        if not any("x-aquifer-cluster-owner" in response.lower() for response in responses):
            return
        await asyncio.sleep(0.5)


async def typescript(url: str, mode: Mode, clients: int) -> int:
    return int(await execute("node", TYPESCRIPT_CLIENT, url, mode, str(clients)))


async def play(arm: Arm, case: Case, clients: Callable[[str, Mode, int], Awaitable[int]]) -> str:
    ports = [BACKEND_PORT + i for i in range(case.servers if arm.nodes else 1)]
    urls = [f"http://{HOST}:{port}" for port in ports]
    backends: Mapping[str, object] = {"urls": urls} if len(urls) > 1 else {"url": urls[0]}
    bus = InMemorySubscriptionBus()
    async with contextlib.AsyncExitStack() as stack:
        echoed = [await stack.enter_async_context(mcp_server.serve(arm, case.mode, port, bus)) for port in ports]
        await stack.enter_async_context(arm.front({**backends, **case.settings}))
        if case.settled and not arm.via:
            await await_no_owner(arm)
        served = await clients(arm.url, case.mode, CLIENTS)
    return f"{served} clients" if all(echoed) else "a server got no calls"


async def run(arm: Arm) -> None:
    for case in CASES:
        for way in arm, arm.under_via():
            for sdk, clients in ("Python", mcp_client.run), ("TypeScript", typescript):
                await way.check(f"MCP in {sdk}: {case.name}", f"{CLIENTS} clients", play(way, case, clients))
    for case in TWO_ROUNDS:
        for way in arm, arm.under_via():
            played = play(way, case, mcp_client.run_two_rounds)
            await way.check(f"MCP in Python: {case.name}", f"{CLIENTS} clients", played)
