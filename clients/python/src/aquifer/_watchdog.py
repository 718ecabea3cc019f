"""Drops a connection that has died silently.

Silence proves nothing, because a model may be quiet for minutes. A watchdog therefore probes the node over a second
connection, and drops the first only if the node has something that has not arrived.
"""

import asyncio
import contextvars
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future, InvalidStateError
from contextlib import aclosing, contextmanager, suppress

import anyio
import httpx2

from ._errors import response_error
from ._response import ATTEMPT, is_unavailable

# Returns a new request for what the connection is waiting for, or None if the node cannot be asked.
type Probe = Callable[[], httpx2.Request | None]

_MIN_PROBE_DELAY = 10.0
_MAX_PROBE_DELAY = 60.0
_PROBE_TIMEOUT = 5.0
_GRACE = 1.0


class _Wait:
    """One wait for a connection."""

    def __init__(self, interrupt: Callable[[], object]) -> None:
        self.interrupt = interrupt
        self.delay = _MIN_PROBE_DELAY
        self.due = time.monotonic() + self.delay
        self.behind = self.dropped = False


class _Schedule:
    """Decides when to probe and when to drop. It does no I/O."""

    def __init__(self, probe: Probe) -> None:
        self._probe = probe
        self._wait: _Wait | None = None
        self._grace = _GRACE  # it grows, so that a connection that is only slow gets through

    @contextmanager
    def waiting(self, interrupt: Callable[[], object]) -> Iterator[None]:
        wait = self._wait = _Wait(interrupt)
        try:
            yield
        except Exception:
            if not wait.dropped:
                raise
        finally:
            self._wait = None
        if wait.dropped:
            raise httpx2.ReadError("the connection has stopped delivering the response")

    def delay(self) -> float:
        """Return the seconds until the next step."""
        return wait.due - time.monotonic() if (wait := self._wait) else _MIN_PROBE_DELAY

    def step(self) -> tuple[_Wait, httpx2.Request] | None:
        """Drop the connection if that is due. Return the probe that is due, if any."""
        if not (wait := self._wait) or time.monotonic() < wait.due:
            return None
        wait.due = time.monotonic() + _PROBE_TIMEOUT + wait.delay
        wait.delay = min(1.5 * wait.delay, _MAX_PROBE_DELAY)
        if wait.behind:
            self._grace *= 2
            wait.dropped = True
            wait.interrupt()
        elif request := self._probe():
            request.extensions["timeout"] = httpx2.Timeout(_PROBE_TIMEOUT).as_dict()
            return wait, request
        return None

    def probed(self, wait: _Wait, response: httpx2.Response) -> None:
        """Record a probe's response, once its body has begun or ended. The body of an error must have been read."""
        if response.is_success:
            wait.behind = ATTEMPT in response.headers or "X-Aqueduct-Lookup" in response.headers
        else:
            wait.behind = response.status_code in (409, 502) and not is_unavailable(response_error(response))
        if wait.behind:
            wait.due = time.monotonic() + self._grace


class Watchdog:
    """Watches from a thread, until it is closed."""

    def __init__(self, http: httpx2.Client, probe: Probe) -> None:
        self._http, self._schedule = http, _Schedule(probe)
        self._closed = threading.Event()
        _start_thread(self._run)

    def close(self) -> None:
        self._closed.set()

    def send(self, request: httpx2.Request) -> httpx2.Response:
        """Send from another thread, because the socket of a request is unknown until its response arrives."""
        result: Future[httpx2.Response] = Future()

        def send() -> None:
            try:
                response = self._http.send(request, stream=True, follow_redirects=False)
                result.set_result(response)
            except InvalidStateError:  # the caller has left
                response.close()
            except BaseException as error:  # noqa: BLE001
                with suppress(InvalidStateError):
                    result.set_exception(error)

        if not _start_thread(send):
            send()
        try:
            with self._schedule.waiting(result.cancel):
                return result.result()
        finally:
            result.cancel()

    def read(self, response: httpx2.Response, chunks: Iterator[bytes]) -> bytes | None:
        """Return the next of a response's chunks, or None at their end."""
        with self._schedule.waiting(lambda: _shut_down(response)):
            return next(chunks, None)

    def _run(self) -> None:
        while not self._closed.wait(self._schedule.delay()):
            if due := self._schedule.step():
                with suppress(httpx2.HTTPError, RuntimeError):  # RuntimeError: the client is closed
                    self._probe(*due)

    def _probe(self, wait: _Wait, request: httpx2.Request) -> None:
        response = self._http.send(request, stream=True, follow_redirects=False)
        try:
            if response.is_success:
                next(response.iter_raw(), None)
            else:
                response.read()
        finally:
            response.close()
        self._schedule.probed(wait, response)


def _start_thread(target: Callable[[], None]) -> bool:
    """Report whether the thread has started. None can while the program exits."""
    with suppress(RuntimeError):
        threading.Thread(target=contextvars.copy_context().run, args=(target,), daemon=True).start()
        return True
    return False


def _shut_down(response: httpx2.Response) -> None:
    with suppress(KeyError, AttributeError, OSError):  # a custom transport may have no socket
        response.extensions["network_stream"].get_extra_info("socket").shutdown(socket.SHUT_RDWR)


class AsyncWatchdog:
    """Watches from an asyncio task, until it is closed. A task group cannot span the yields of a body."""

    def __init__(self, http: httpx2.AsyncClient, probe: Probe) -> None:
        self._http, self._schedule = http, _Schedule(probe)
        self._task, self._closed = None, False
        with suppress(RuntimeError):  # Trio
            self._task = asyncio.get_running_loop().create_task(self._run())

    def close(self) -> None:
        if self._task:
            self._task.cancel()
        self._closed = True  # a probe's timeout can swallow the cancellation

    async def send(self, request: httpx2.Request) -> httpx2.Response:
        return await self.watch(self._http.send(request, stream=True, follow_redirects=False))

    async def watch[T](self, pending: Awaitable[T]) -> T:
        scope = anyio.CancelScope()
        with self._schedule.waiting(scope.cancel), scope:
            result = await pending
        return result

    async def _run(self) -> None:
        while not self._closed:
            await asyncio.sleep(self._schedule.delay())
            if due := self._schedule.step():
                with suppress(httpx2.HTTPError, RuntimeError):  # RuntimeError: the client is closed
                    await self._probe(*due)

    async def _probe(self, wait: _Wait, request: httpx2.Request) -> None:
        response = await self._http.send(request, stream=True, follow_redirects=False)
        try:
            if response.is_success:
                async with aclosing(response.aiter_raw()) as chunks:
                    await anext(chunks, None)
            else:
                await response.aread()
        finally:
            await response.aclose()
        self._schedule.probed(wait, response)
