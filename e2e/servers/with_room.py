"""Loads for which the server has room. Each takes the URL that clients use, and the running server."""

import asyncio
import itertools
import math
import tempfile
import time
from pathlib import Path

import httpx

import report
import servers
from outcome import Outcome
from processes import Program
from stacks import create_repository, delay_clones, execute
from traffic import BROWSER, WARM_UP, address, arrivals, client, loops, send, timed, visit

PATIENCE = 10  # seconds
FILM_BYTES = 30_000_000  # more than the sockets' buffers hold
MCP_VERSION = "2025-06-18"


async def one_502(url: str, _: Program) -> Outcome:
    page = f"{url}/dashboard"
    for user in range(3):
        await send(page, user, BROWSER)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(send(page, 0, BROWSER))
        await asyncio.sleep(0.2)
        await visit(page, 1, PATIENCE, BROWSER | {"X-Status": "502"})
    return Outcome(await arrivals(4, 20, lambda i: visit(page, i % 20, PATIENCE)))


async def restart(url: str, server: Program) -> Outcome:
    """Times the requests that begin once a killed server is back.

    The kill follows a rise in traffic, which makes it look most like a crash from overload.
    """
    back = False
    times = []

    async def search(i: int) -> float:
        counts = back
        took = await visit(f"{url}/search", i % 40, PATIENCE)
        if counts:
            times.append(took)
        return took

    await arrivals(4, 3, search)
    load = asyncio.create_task(arrivals(16, 20, search))
    await asyncio.sleep(1)
    server.kill()
    async with servers.started(server):
        back = True
        await load
    report.expect("the server was back before the load ended", bool(times), True)
    return Outcome(times)


async def posts(url: str, _: Program) -> Outcome:
    """Each user's next POST closely follows a response, and so may cross the close of that response's connection."""
    async with loops(6, lambda user: timed(send(f"{url}/cart", user, BROWSER, {"item": 1}), PATIENCE)) as times:
        await asyncio.sleep(15)
    return Outcome(times)


async def event_loop(url: str, _: Program) -> Outcome:
    for path in ["/api", "/render"] * 3:  # a quiet start, in which the node measures the idle server
        await send(url + path, 0, BROWSER)
    calls, renders = await asyncio.gather(
        arrivals(30, 20, lambda i: visit(f"{url}/api", i % 50, PATIENCE, BROWSER | {"Accept": "*/*"})),
        arrivals(7, 20, lambda i: visit(f"{url}/render", i % 50, PATIENCE)),
    )
    return Outcome(calls + renders)


async def open_mcp_session(url: str) -> dict[str, str]:
    """Returns the headers of a new session."""
    headers = {"Accept": "application/json, text/event-stream"}
    params = {"protocolVersion": MCP_VERSION, "capabilities": {}, "clientInfo": {"name": "agent", "version": "1"}}
    response = await send(url, 0, headers, {"jsonrpc": "2.0", "id": "first", "method": "initialize", "params": params})
    headers |= {"Mcp-Session-Id": response.headers["Mcp-Session-Id"], "Mcp-Protocol-Version": MCP_VERSION}
    await send(url, 0, headers, {"jsonrpc": "2.0", "method": "notifications/initialized"})
    return headers


async def mcp_tools(url: str, _: Program) -> Outcome:
    """Times an instant tool, while another session at the same address keeps 30 slow ones open."""
    url += "/mcp"
    ids = itertools.count()
    agent = await open_mcp_session(url)
    other = await open_mcp_session(url)

    async def call(session: dict[str, str], tool: str) -> None:
        message = {"jsonrpc": "2.0", "id": next(ids), "method": "tools/call", "params": {"name": tool, "arguments": {}}}
        response = await send(url, 0, session, message)
        report.expect(f"the result is in {response.text!r}", '"done"' in response.text, True)

    await call(other, "lookup")
    async with loops(30, lambda _: timed(call(agent, "research"), 15)) as slow:
        await asyncio.sleep(1)
        times = await arrivals(1, 20, lambda _: timed(call(other, "lookup"), PATIENCE))
    return Outcome(times, other_failures=slow.count(math.inf))


async def publish_film(url: str) -> str:
    """Returns the URL of a new film, after asking for its first bytes as a player does."""
    with Path.home().joinpath("film.mp4").open("wb") as film:
        film.truncate(FILM_BYTES)
    await send(f"{url}/film.mp4", 0, {"Range": "bytes=0-9"})
    return f"{url}/film.mp4"


async def watch(film: str, user: int, pauses: list[float], to_end: bool) -> float:
    """Reads 30 kB before each pause. It returns the time to the first byte, unless the film is cut."""
    start = time.monotonic()
    try:
        async with asyncio.timeout(sum(pauses) + 30), client(user, {}) as http, http.stream("GET", film) as response:
            took = time.monotonic() - start
            chunks = response.raise_for_status().aiter_raw(30_000)
            for pause in pauses:
                await anext(chunks)
                await asyncio.sleep(pause)
            while to_end and response.num_bytes_downloaded < FILM_BYTES:
                await anext(chunks)
    except TimeoutError, httpx.HTTPError:
        return math.inf
    return took


async def slow_readers(url: str, _: Program) -> Outcome:
    film = await publish_film(url)
    return Outcome(await arrivals(4, 5, lambda user: watch(film, user, [0.1] * 150, to_end=False)))


async def paused_readers(url: str, _: Program) -> Outcome:
    film = await publish_film(url)
    return Outcome(await arrivals(1, 12, lambda user: watch(film, user, [14], to_end=True)))


async def git(user: int, patience: float, *args: str) -> float:
    """Git cannot choose its source address, so it names one in the header that a node accepts from loopback."""
    return await timed(execute("git", "-c", f"http.extraHeader=X-Forwarded-For: {address(user)}", *args), patience)


async def clone(url: str, user: int) -> float:
    return await git(user, 60, "clone", "--bare", "--template=", f"{url}/git/project.git", tempfile.mkdtemp())


async def page_beside_clones(url: str, _: Program) -> Outcome:
    await create_repository()
    await delay_clones(3)
    async with loops(20, lambda _: clone(url, 0)) as clones:
        times = await arrivals(2, WARM_UP + 20, lambda _: visit(f"{url}/page", 1, PATIENCE))
    report.expect("a clone has ended", bool(clones), True)
    return Outcome(times[2 * WARM_UP :], other_failures=clones.count(math.inf))


async def fetch_beside_clones(url: str, _: Program) -> Outcome:
    fetches = 10
    await create_repository()
    for i in range(fetches):
        await execute("git", "clone", "--no-local", "--single-branch", "--branch=old", "project.git", f"copy-{i}")
    await delay_clones(25)
    async with loops(2, lambda user: clone(url, user)) as clones:
        await asyncio.sleep(3)
        fetch = "fetch", f"{url}/git/project.git", "main"
        times = await arrivals(1, fetches, lambda i: git(2, 30, "-C", f"copy-{i}", *fetch))
    return Outcome(times, other_failures=clones.count(math.inf))
