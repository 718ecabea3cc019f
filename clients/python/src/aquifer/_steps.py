"""Sends a client's requests, and runs the procedures without I/O that Client and AsyncClient share."""

import threading
import time
from collections.abc import Generator
from typing import Any

import anyio
import httpx2

# How many short requests are open at a time. The others queue here, because the work of httpx2's own pool for each
# request grows with the number of all requests.
MAX_SHORT = 32
# The extension that marks a request which waits at the node, and so does not count.
WAITS = "aquifer_waits"

# A procedure yields a request, and gets its response or its httpx2.TransportError. It yields seconds to sleep.
type Step = httpx2.Request | float
type Steps[T] = Generator[Step, Any, T]


def send(request: httpx2.Request) -> Steps[httpx2.Response]:
    """Return the response to a request, or raise the connection's error."""
    outcome: httpx2.Response | httpx2.TransportError = yield request
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


class Sender:
    """Threads may share it."""

    def __init__(self, http: httpx2.Client) -> None:
        self._http = http
        self._slots = threading.Semaphore(MAX_SHORT)

    def send(self, request: httpx2.Request) -> httpx2.Response:
        if WAITS in request.extensions:
            return self._http.send(request)
        with self._slots:
            return self._http.send(request)

    def perform(self, step: Step) -> httpx2.Response | httpx2.TransportError | None:
        if not isinstance(step, httpx2.Request):
            time.sleep(step)
            return None
        try:
            return self.send(step)
        except httpx2.TransportError as error:
            return error


class AsyncSender:
    """The asynchronous form of Sender."""

    def __init__(self, http: httpx2.AsyncClient) -> None:
        self._http = http
        self._slots = anyio.Semaphore(MAX_SHORT, fast_acquire=True)

    async def send(self, request: httpx2.Request) -> httpx2.Response:
        if WAITS in request.extensions:
            return await self._http.send(request)
        async with self._slots:
            return await self._http.send(request)

    async def perform(self, step: Step) -> httpx2.Response | httpx2.TransportError | None:
        if not isinstance(step, httpx2.Request):
            await anyio.sleep(step)
            return None
        try:
            return await self.send(step)
        except httpx2.TransportError as error:
            return error
