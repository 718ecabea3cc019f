"""MCP tasks and questions through a restart of aquifer proxy, in front of two servers that share nothing."""

import asyncio
import contextlib
import os
import random
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from pathlib import Path

from fastmcp import Client
from fastmcp_tasks import call_tool_task

import servers
from arms import BACKEND_PORT, FRONT_PORT, HOST, Arm
from processes import QUICK_STOP, Program

CLIENTS = 12
SERVER = Path(__file__).with_name("mcp_task_server.py")

Pause = Callable[[], Awaitable[None]]  # returns after the restart
Visit = Callable[[str, str, Pause], Coroutine[None, None, object]]


async def task(url: str, text: str, pause: Pause) -> object:
    async with Client(url) as client:
        started = await call_tool_task(client, "export", {"text": text})
        await pause()
        return (await started.result()).content[0].text


async def question(url: str, text: str, pause: Pause) -> object:
    async def answer(message: str, *_: object) -> dict[str, str]:
        await pause()
        return {"text": message}

    async with Client(url, elicitation_handler=answer) as client:
        return (await client.call_tool("confirm", {"text": text})).content[0].text


@contextlib.asynccontextmanager
async def fronts(arm: Arm, backends: list[str]) -> AsyncIterator[Pause]:
    """Serves the backends at the arm's URL, and yields a function that restarts every node."""
    address = f"{HOST}:{FRONT_PORT}"
    if arm.nodes != 1:
        async with contextlib.AsyncExitStack() as stack:

            async def replace() -> None:
                await stack.aclose()
                await stack.enter_async_context(arm.front({"urls": [f"http://{backend}" for backend in backends]}))

            await replace()
            yield replace
        return
    env = {"HOME": os.environ["HOME"], **QUICK_STOP}
    proxy = Program([arm.binary, "proxy", "--listen", address, *backends], f"http://{address}/ready", env)
    async with servers.started(proxy):

        async def restart() -> None:
            await asyncio.to_thread(proxy.stop)
            await asyncio.to_thread(proxy.start)

        yield restart


async def play(arm: Arm, backends: list[str], client: Visit) -> str:
    barrier = asyncio.Barrier(CLIENTS + 1)

    async def pause() -> None:
        await barrier.wait()
        await barrier.wait()
        await asyncio.sleep(random.random())  # in their first order, the clients might each meet their server

    texts = [f"client {i}" for i in range(CLIENTS)]
    async with fronts(arm, backends) as restart, asyncio.TaskGroup() as group:
        results = [group.create_task(client(f"{arm.url}/mcp", text, pause)) for text in texts]
        await barrier.wait()
        await restart()
        await barrier.wait()
    return f"{sum(result.result() == text for result, text in zip(results, texts, strict=True))} clients"


async def run(arm: Arm) -> None:
    backends = [f"{HOST}:{BACKEND_PORT + i}" for i in range(2 if arm.nodes else 1)]
    for name, kind in ("the SDK", "sdk"), ("FastMCP", "fastmcp"):
        async with contextlib.AsyncExitStack() as stack:
            for backend in backends:
                command = [sys.executable, str(SERVER), kind, backend.split(":")[1]]
                ready = f"http://{backend}/ready"
                await stack.enter_async_context(servers.running(command, ready, PYTHONPATH=os.environ["PYTHONPATH"]))
            for client in task, question:
                title = f"MCP on {name}: a {client.__name__} through a restart"
                await arm.check(title, f"{CLIENTS} clients", play(arm, backends, client))
