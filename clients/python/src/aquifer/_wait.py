"""The concurrent calls of wait on one client, which share their requests.

There is no background task. A call whose job is in no open request sends one, for its job and for the other jobs that
are in none. The other calls sleep until their job has an outcome, or until it is their turn to send.
"""

import math
import re
import threading
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass
from itertools import islice
from typing import Any

from ._api import API
from ._retry import Outage, is_transient
from ._schema import Job
from ._steps import Step
from ._wait_page import LONG_WAIT, MAX_IDS, SHORT_WAIT, WaitPage, not_found, read_page

# How many open requests may have fewer than MAX_IDS jobs. The last of them is short, so that a new job soon joins one.
_MAX_PARTIAL = 4
_JOB_ID = re.compile("[0-9a-f]{32}")


@dataclass(frozen=True)
class Park:
    """The step of sleeping until the call is woken, for at most some seconds."""

    seconds: float


@dataclass(eq=False)
class _Call:
    job_id: str
    wake: Callable[[], None]
    backoff: Outage
    outcome: Job | Exception | None = None
    error: Exception | None = None  # the transient error of its last request
    left: bool = False


class Waits:
    """Threads may share it."""

    def __init__(self, api: API) -> None:
        self._api = api
        self._lock = threading.Lock()
        self._idle: dict[_Call, None] = {}  # the calls that are in no open request, oldest first
        self._partial = 0
        self._resume_at = 0.0

    def wait(self, job_id: str, timeout: float | None, wake: Callable[[], None]) -> Generator[Step | Park | Job, Any]:
        """Yield steps, and then the finished job. wake must end the current Park, or else the next one."""
        if not _JOB_ID.fullmatch(job_id):
            raise not_found(job_id)  # it could spoil the request of the other calls
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        call = _Call(job_id, wake, Outage(self._api.patience))
        with self._lock:
            self._idle[call] = None
        try:
            yield 0.0  # lets the other tasks of a gather join
            while True:
                left = max(deadline - time.monotonic(), 0)
                if calls := self._take(call):
                    yield from self._request(calls, left)
                elif left > 0:
                    yield Park(min(left, 3600))
                if left == 0 and not (call.outcome or call.error):  # no page may have had room for the job
                    call.outcome = (yield from read_page(self._api, [job_id], 0)).jobs.get(job_id, call.outcome)
                if isinstance(call.outcome, Exception):
                    raise call.outcome.with_traceback(None)  # other calls raise it too
                if call.outcome:
                    yield call.outcome
                    return
                if left == 0:
                    raise TimeoutError(f"job {job_id} has not finished within {timeout} s") from call.error
        finally:
            with self._lock:
                call.left = True
                self._idle.pop(call, None)
                self._wake_sender()

    def _may_send(self) -> bool:
        return self._partial < _MAX_PARTIAL or len(self._idle) >= MAX_IDS

    def _wake_sender(self) -> None:
        if self._idle and self._may_send():
            next(iter(self._idle)).wake()

    def _take(self, call: _Call) -> list[_Call]:
        """Return the calls of a new request, if call is to send one."""
        with self._lock:
            if call not in self._idle or not self._may_send():
                return []
            del self._idle[call]
            others = list(islice(self._idle, MAX_IDS - 1))
            for other in others:
                del self._idle[other]
            self._partial += len(others) < MAX_IDS - 1
            self._wake_sender()
            return [call, *others]

    def _request(self, calls: list[_Call], left: float) -> Generator[Step, Any]:
        partial = len(calls) < MAX_IDS
        timeout = SHORT_WAIT if partial and self._partial >= _MAX_PARTIAL else LONG_WAIT
        try:
            if (pause := min(self._resume_at - time.monotonic(), left)) > 0:
                left -= pause
                yield pause
            page = yield from read_page(self._api, list({call.job_id: None for call in calls}), min(timeout, left))
            self._resume_at = time.monotonic() + max(page.pause, *(_update(call, page) for call in calls))
        finally:
            with self._lock:
                self._partial -= partial
                for call in calls:
                    if call.outcome is not None:
                        call.wake()
                    elif not call.left:
                        self._idle[call] = None


def _update(call: _Call, page: WaitPage) -> float:
    """Give a call its outcome, and return the seconds until its job should be requested again."""
    call.error = page.errors.get(call.job_id)
    if call.error is None:
        call.outcome = page.jobs.get(call.job_id)
        call.backoff.reset()
        return 0.0
    try:
        if is_transient(call.error):
            delay = call.backoff.delay(call.error)
            return delay if page.failed else 0.0  # the node delays a response that names an unavailable job
    except type(call.error):
        pass
    call.outcome = call.error
    return 0.0
