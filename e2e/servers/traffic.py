"""Clients and the patterns in which they arrive. The time of a failed request is infinite."""

import asyncio
import contextlib
import math
import random
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping

import httpx

BROWSER = {
    "User-Agent": "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
    "Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
}
WARM_UP = 10  # seconds of an overload that are not measured
UNUSED_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # spares each client the loading of certificates

Request = Callable[[int], Coroutine[None, None, float]]  # from a sequence number to a time


def address(user: int) -> str:
    """Returns a loopback address in a /24 of the user's own."""
    return f"127.{1 + user // 256}.{user % 256}.1"


def client(user: int, headers: Mapping[str, str]) -> httpx.AsyncClient:
    transport = httpx.AsyncHTTPTransport(local_address=address(user), verify=UNUSED_TLS)
    return httpx.AsyncClient(transport=transport, headers=headers, timeout=None)


async def timed(request: Awaitable[object], patience: float) -> float:
    start = time.monotonic()
    try:
        async with asyncio.timeout(patience):
            await request
    except TimeoutError, httpx.HTTPError, ChildProcessError:
        return math.inf
    return time.monotonic() - start


async def send(url: str, user: int, headers: Mapping[str, str], json: object = None) -> httpx.Response:
    """Sends a GET, or a POST if there is a body, on a new connection."""
    async with client(user, headers) as http:
        response = await http.request("POST" if json else "GET", url, json=json)
    return response.raise_for_status()


async def visit(url: str, user: int, patience: float, headers: Mapping[str, str] = BROWSER) -> float:
    return await timed(send(url, user, headers), patience)


async def arrivals(rate: int, seconds: int, request: Request) -> list[float]:
    """Starts requests at random times, which are the same in each arm. It returns their durations in that order."""
    draw = random.Random(rate)
    offsets = sorted(draw.uniform(0, seconds) for _ in range(rate * seconds))
    start = time.monotonic()
    requests = []
    async with asyncio.TaskGroup() as tasks:
        for i, offset in enumerate(offsets):
            await asyncio.sleep(start + offset - time.monotonic())
            requests.append(tasks.create_task(request(i)))
    return [task.result() for task in requests]


@contextlib.asynccontextmanager
async def loops(count: int, request: Request) -> AsyncIterator[list[float]]:
    """Repeats a request in several loops, and yields the growing list of its times."""
    times: list[float] = []

    async def repeat(i: int) -> None:
        while True:
            times.append(await request(i))
            await asyncio.sleep(0.01)

    async with asyncio.TaskGroup() as tasks:
        running = [tasks.create_task(repeat(i)) for i in range(count)]
        yield times
        for task in running:
            task.cancel()


def served(times: list[float]) -> int:
    return sum(map(math.isfinite, times))
