"""Reads the input of a map, and submits the jobs that it has given while it pauses.

The input stays in the caller's thread or task, which a database cursor or a cancel scope requires.
"""

import asyncio
import contextvars
import threading
from collections.abc import AsyncIterable, Iterable, Iterator
from contextlib import suppress

import httpx2

from ._map import END, READ_SECONDS, Map, advance
from ._schema import Submission
from ._steps import AsyncSender, Sender


class Input:
    """A thread submits the jobs. The lock guards the map, and the caller releases it only to wait for the input."""

    def __init__(self, jobs: Iterator[Submission], run: Map, sender: Sender) -> None:
        self._jobs, self._map, self._sender = jobs, run, sender
        self._lock, self._resumed = threading.Lock(), threading.Event()
        self._lock.acquire()
        self._timer: threading.Timer | None = None
        self._error: Exception | None = None

    def read(self) -> object:
        """Return the outcome of Next."""
        if not self._timer:
            self._resumed = threading.Event()
            self._timer = threading.Timer(READ_SECONDS, contextvars.copy_context().run, (self._flush, self._resumed))
            self._timer.daemon = True
            with suppress(RuntimeError):  # the program exits
                self._timer.start()
        self._lock.release()
        try:
            outcome: object = next(self._jobs, END)
        except Exception as error:  # noqa: BLE001 - it is raised after the results before it
            outcome = error
        if not self._lock.acquire(blocking=False):
            self.end_batch()
            self._lock.acquire()
        if self._error:
            raise self._error
        return outcome

    def end_batch(self) -> None:
        """Stop the thread. Call it before any other step."""
        if self._timer:
            self._resumed.set()
            self._timer.cancel()
            self._timer = None

    close = end_batch

    def _flush(self, resumed: threading.Event) -> None:
        while not self._lock.acquire(timeout=READ_SECONDS):
            if resumed.is_set():
                return
        try:
            steps, outcome = self._map.flush(), None
            while (step := advance(steps, outcome)) is not None and not resumed.is_set():
                if isinstance(step, httpx2.Request):
                    outcome = self._sender.perform(step)
                else:
                    outcome = None
                    resumed.wait(step)
        except Exception as error:  # noqa: BLE001 - read raises it
            self._error = error
        finally:
            self._lock.release()


class AsyncInput:
    """An asyncio task submits the jobs. A task group would enclose the cancel scopes of the input."""

    def __init__(self, jobs: Iterable[Submission] | AsyncIterable[Submission], run: Map, sender: AsyncSender) -> None:
        self._jobs = aiter(jobs) if isinstance(jobs, AsyncIterable) else iter(jobs)
        self._map, self._sender = run, sender
        self._task: asyncio.Task[None] | None = None
        self._paused = self._sending = False

    async def read(self) -> object:
        """Return the outcome of Next."""
        if not self._task:
            with suppress(RuntimeError):  # Trio
                self._task = asyncio.get_running_loop().create_task(self._flush())
        self._paused = True
        try:
            outcome: object = (
                next(self._jobs, END) if isinstance(self._jobs, Iterator) else await anext(self._jobs, END)
            )
        except Exception as error:  # noqa: BLE001 - it is raised after the results before it
            outcome = error
        self._paused = False
        if self._task and (self._sending or self._task.done()):
            await self._task
        return outcome

    def end_batch(self) -> None:
        """Stop the task. Call it before any other step."""
        if self._task:
            self._task.cancel()
            self._task = None

    close = end_batch

    async def _flush(self) -> None:
        await asyncio.sleep(READ_SECONDS)
        steps, outcome = self._map.flush(), None
        while (step := advance(steps, outcome)) is not None and self._paused:
            self._sending = isinstance(step, httpx2.Request)
            outcome = await self._sender.perform(step)
            self._sending = False
