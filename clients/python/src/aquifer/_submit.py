"""The concurrent calls of submit on one client, which share their requests.

A call sends its own POST /jobs unless MAX_OPEN requests are open. Then it waits, and the next request takes the waiting
calls together as a POST /jobs/batch. A separate thread or task sends that, so that it outlives a cancelled caller.
"""

import asyncio
import concurrent.futures
import contextvars
import copy
import threading
from abc import ABC, abstractmethod
from collections import defaultdict, deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

import httpx2

from ._api import API, decode_batch, decode_receipt, encode_job
from ._errors import APIError
from ._owners import OwnerCache, user_of
from ._schema import Durability, Receipt, Submission
from ._steps import AsyncSender, Sender
from ._wait_page import MAX_IDS

MAX_OPEN = 8
# A node that is short of memory rejects bodies of 64 KiB or more first.
_MAX_BYTES = 60 << 10

# None means that the caller must send its job alone.
type _Outcome = Receipt | Exception | None
type _ThreadFuture = concurrent.futures.Future[_Outcome]
type _TaskFuture = asyncio.Future[_Outcome]
type _Future = _ThreadFuture | _TaskFuture


class _Call[F: _Future](NamedTuple):
    user: str | None
    text: bytes
    future: F

    def settle(self, outcome: _Outcome) -> None:
        with suppress(concurrent.futures.InvalidStateError, asyncio.InvalidStateError):  # the caller has left
            self.future.set_result(outcome)


class _Queue[F: _Future]:
    """The calls with one durability, which is a header of the request."""

    def __init__(self) -> None:
        self.open = 0
        self.waiting: deque[_Call[F]] = deque()

    def take(self) -> list[_Call[F]]:
        """Remove the calls of the next request. Any two fit, so a single call is the last one."""
        calls: list[_Call[F]] = []
        room = _MAX_BYTES
        while self.waiting and len(calls) < MAX_IDS and len(self.waiting[0].text) < room:
            if not (call := self.waiting.popleft()).future.cancelled():
                calls.append(call)
                room -= len(call.text) + 1
        return calls


class _Submitter[F: _Future](ABC):
    def __init__(self, api: API) -> None:
        self._api = api
        self._owners = OwnerCache()
        self._lock = threading.Lock()
        self._queues: defaultdict[Durability | None, _Queue[F]] = defaultdict(_Queue)

    @abstractmethod
    def _new_future(self) -> F | None:
        """Return None if the caller cannot wait for a future."""

    @abstractmethod
    def _start(self, calls: list[_Call[F]], durability: Durability | None) -> None:
        """Send the calls in the background, and then call _end."""

    @contextmanager
    def _enter(self, user: str | None, text: bytes, durability: Durability | None) -> Iterator[F | None]:
        """Yield the future of a call that must wait. Otherwise the block sends the job alone."""
        if len(text) >= _MAX_BYTES // 2 or self._api.has_hooks():
            yield None
            return
        with self._lock:
            queue = self._queues[durability]
            if future := self._new_future() if queue.open >= MAX_OPEN else None:
                queue.waiting.append(_Call(user, text, future))
            else:
                queue.open += 1
        try:
            yield future
        finally:
            if future:
                future.cancel()
            else:
                self._release(durability)

    def _release(self, durability: Durability | None) -> None:
        """Start the next request in place of one that has ended."""
        with self._lock:
            queue = self._queues[durability]
            if len(calls := queue.take()) < 2:
                queue.open -= 1
        if len(calls) == 1:
            calls[0].settle(None)
        elif calls:
            self._start(calls, durability)

    def _end(self, calls: list[_Call[F]], durability: Durability | None) -> None:
        for call in calls:
            if not call.future.done():
                call.settle(None)
        self._release(durability)

    @contextmanager
    def _shared(self, calls: list[_Call[F]], durability: Durability | None) -> Iterator[httpx2.Request]:
        """Yield the request of the calls. The block passes the response to _settle, or raises."""
        request = self._api.encoded_batch([call.text for call in calls], durability)
        users = {call.user for call in calls}
        try:
            with self._owners.hint(users.pop() if len(users) == 1 else None, request):
                yield request
        except Exception as error:  # noqa: BLE001 - each caller raises it
            # The cause of a 4xx may be one job, the size, or a gateway that allows only POST /jobs.
            alone = isinstance(error, APIError) and (400 <= error.status < 500 or error.status == 503)
            for call in calls:
                call.settle(None if alone else _copy(error))


def _settle[F: _Future](calls: list[_Call[F]], response: httpx2.Response) -> None:
    # A job may get 400 or 503 because of another job with its order key, group or owner. A load balancer also sends a
    # lone job to another node after a 503.
    for call, result in zip(calls, decode_batch(response), strict=True):
        call.settle(None if isinstance(result, APIError) and result.status in (400, 503) else result)


def _copy(error: Exception) -> Exception:
    """Return an exception for one caller, because raising it changes its traceback."""
    with suppress(TypeError):  # its constructor needs other arguments
        own = copy.copy(error)
        own.__cause__ = error.__cause__
        return own
    return error


def _receipt(outcome: Receipt | Exception) -> Receipt:
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


class Submitter(_Submitter[_ThreadFuture]):
    """Threads may share it."""

    def __init__(self, api: API, sender: Sender) -> None:
        super().__init__(api)
        self._sender = sender

    def submit(self, job: Submission, durability: Durability | None) -> Receipt:
        user, text = user_of(job), encode_job(job)
        with self._enter(user, text, durability) as future:
            if future and (outcome := future.result()) is not None:
                return _receipt(outcome)
            request = self._api.submit(text, durability)
            with self._owners.hint(user, request) as learn:
                return decode_receipt(learn(self._sender.send(request)))

    def _new_future(self) -> _ThreadFuture:
        return concurrent.futures.Future()

    def _start(self, calls: list[_Call[_ThreadFuture]], durability: Durability | None) -> None:
        def send() -> None:
            try:
                with self._shared(calls, durability) as request:
                    _settle(calls, self._sender.send(request))
            finally:
                self._end(calls, durability)

        try:
            threading.Thread(target=send, name="aquifer-submit", daemon=True, context=contextvars.Context()).start()
        except RuntimeError:  # the process has no thread to spare
            self._end(calls, durability)


class AsyncSubmitter(_Submitter[_TaskFuture]):
    """The asynchronous form of Submitter."""

    def __init__(self, api: API, sender: AsyncSender) -> None:
        super().__init__(api)
        self._sender = sender

    async def submit(self, job: Submission, durability: Durability | None) -> Receipt:
        user, text = user_of(job), encode_job(job)
        with self._enter(user, text, durability) as future:
            if future and (outcome := await future) is not None:
                return _receipt(outcome)
            request = self._api.submit(text, durability)
            with self._owners.hint(user, request) as learn:
                return decode_receipt(learn(await self._sender.send(request)))

    def _new_future(self) -> _TaskFuture | None:
        with suppress(RuntimeError):  # Trio has no tasks outside a nursery
            return asyncio.get_running_loop().create_future()
        return None

    def _start(self, calls: list[_Call[_TaskFuture]], durability: Durability | None) -> None:
        async def send() -> None:
            with self._shared(calls, durability) as request:
                _settle(calls, await self._sender.send(request))

        task = asyncio.create_task(send(), name="aquifer-submit", context=contextvars.Context())
        task.add_done_callback(lambda _: self._end(calls, durability))
        # This also keeps a reference to the task. It ends a request that all its callers have left.
        callers = asyncio.gather(*(call.future for call in calls), return_exceptions=True)
        callers.add_done_callback(lambda _: task.cancel())
