"""Client.map, without I/O: it submits jobs in batches, waits for them in pages, and yields them."""

import json
import math
import time
import warnings
from collections.abc import Callable, Generator, Mapping
from contextlib import closing
from dataclasses import dataclass
from itertools import islice
from typing import Any, NamedTuple

import httpx2

from ._api import API, decode_batch, encode_job
from ._errors import APIError, MapError
from ._retry import Outage, is_transient
from ._schema import Durability, Job, Receipt, Submission
from ._spool import Spool
from ._steps import Step, Steps, send
from ._wait_page import LONG_WAIT, MAX_IDS, SHORT_WAIT, read_page

DEFAULT_MAX_UNFINISHED = 1000
_BATCH_BYTES = 512 << 10  # half of a node's default limit on a body
# How long a slow input is read before its jobs are submitted.
READ_SECONDS = 0.05
# A node that has responded once gets this many times the client's patience, because a restart can take minutes.
_RESTART_FACTOR = 10


@dataclass(frozen=True)
class MapProgress:
    """The state of a map. finished includes failed, and the jobs that wait for their turn to be yielded."""

    submitted: int
    finished: int
    failed: int
    retrying: Exception | None
    """The rejection or the failure that map is waiting out."""


class Next:
    """The step of reading the input. It gets a job, END, or the input's exception."""


END = EOFError()


def advance[T](steps: Generator[T, Any], outcome: object) -> T | None:
    """Return the next step, or None after the last."""
    try:
        return steps.send(outcome)
    except StopIteration:
        return None


class _Unsent(NamedTuple):
    position: int
    text: bytes


class Map:
    """One call of map. After an error it submits no later job, and raises once the results before it are yielded."""

    def __init__(
        self,
        api: API,
        ordered: bool,
        max_unfinished: int,
        progress: Callable[[MapProgress], object] | None,
        durability: Durability | None,
    ) -> None:
        if not isinstance(max_unfinished, int) or max_unfinished < 1:
            raise ValueError(f"max_unfinished must be an integer of at least 1, got {max_unfinished!r}")
        self._api = api
        self._ordered = ordered
        self._max_unfinished = max_unfinished
        self._progress = progress
        self._durability = durability

        self._read = 0  # the number of jobs read from the input
        self._end = math.inf  # the position at which the input has ended, or that of the first error
        self._error: Exception | None = None
        self._unsent: list[_Unsent] = []
        self._batch_jobs = MAX_IDS
        self._send_at = 0.0
        self._unfinished: dict[str, list[int]] = {}  # the positions of each job; a key may be repeated
        self._gone: dict[str, Any] = {}  # those that the node has deleted, as map yields them
        self._submitted = self._finished = self._failed = 0
        self._rejection: Exception | None = None  # of the last submission
        self._failure: Exception | None = None  # of the last wait
        self._submitting = Outage(api.patience)
        self._waiting = Outage(_RESTART_FACTOR * api.patience)

    def run(self) -> Generator[Step | Next | Job, Any]:
        turn = 0
        with closing(Spool()) as spool:
            while self._unfinished or self._unsent or self._read < self._end:
                if not self._unsent:
                    yield from self._read_input()
                if self._unsent and (not self._unfinished or time.monotonic() >= self._send_at):
                    yield from self._submit()
                    self._report()
                for position, job in (yield from self._collect()):
                    if not self._ordered:
                        yield job
                        continue
                    spool.put(position, job)
                    while turn < self._end and (due := spool.pop(turn)):
                        turn += 1
                        yield due
        if self._error:
            raise self._error

    def flush(self) -> Steps[None]:
        """Submit the jobs that were read. Its steps may run only while run waits for the outcome of Next."""
        while self._unsent:
            yield from self._submit()

    def _room(self) -> int:
        return self._max_unfinished - (self._submitted - self._finished) - len(self._unsent)

    def _read_input(self) -> Generator[Next, Submission | Exception]:
        deadline, size, step = time.monotonic() + READ_SECONDS, 0, Next()
        for _ in range(min(self._room(), MAX_IDS)):
            if self._read >= self._end or size >= _BATCH_BYTES or (size and time.monotonic() >= deadline):
                return
            job = yield step
            if self._read >= self._end:  # a job was rejected during a pause
                return
            if isinstance(job, Exception):
                self._stop(self._read, None if job is END else job)
                return
            try:
                if not isinstance(job, Mapping):
                    raise TypeError(f"a job must be a dict, got {job!r:.64}")
                text = encode_job(job)
            except (TypeError, ValueError) as error:
                self._fail(self._read, f"it cannot be sent as JSON: {error}", error)
                return
            self._unsent.append(_Unsent(self._read, text))
            self._read += 1
            size += len(text)

    def _stop(self, position: int, error: Exception | None) -> None:
        if position >= self._end:
            return
        self._end, self._error = position, error
        self._unsent = [job for job in self._unsent if job.position < position]
        if self._ordered:
            self._unfinished = {i: at for i, at in self._unfinished.items() if at[0] < position}

    def _fail(self, position: int, message: str, cause: Exception | None) -> None:
        error = MapError(position, message)
        error.__cause__ = cause
        self._stop(position, error)

    def _submit(self) -> Steps[None]:
        if (delay := self._send_at - time.monotonic()) > 0:
            yield delay
        batch = self._unsent[: self._batch_jobs]
        try:
            request = self._api.encoded_batch([job.text for job in batch], self._durability)
            results = decode_batch((yield from send(request)))
        except (httpx2.TransportError, APIError) as error:
            if not isinstance(error, APIError) or error.status != 413:
                self._postpone([error])
                return
            if len(batch) > 1:
                self._batch_jobs = len(batch) // 2
                return
            results = [error]
        rejected = [(j, r) for j, r in zip(batch, results, strict=True) if isinstance(r, APIError) and is_transient(r)]
        self._unsent[: len(batch)] = [job for job, _ in rejected]
        if not self._unsent:
            self._batch_jobs = MAX_IDS
        if len(rejected) < len(batch):
            self._submitting = Outage(_RESTART_FACTOR * self._api.patience)
        for job, result in zip(batch, results, strict=True):
            if not isinstance(result, APIError) and result.get("job_gone"):
                sent = {k: v for k, v in json.loads(job.text).items() if k in ("user_id", "idempotent_key")}
                known = {"job_id": result["job_id"], "status": result["status"], "job_gone": True}
                self._gone[result["job_id"]] = sent | known
            self._record(job.position, result)
        self._postpone([error for _, error in rejected])

    def _record(self, position: int, result: Receipt | APIError) -> None:
        if isinstance(result, APIError):
            if not is_transient(result):
                self._fail(position, result.message, result)
        elif result.get("payload_mismatch"):
            other = result["job_id"]
            self._fail(position, f"payload_mismatch: its idempotency key belongs to job {other}, another request", None)
        elif position < self._end or not self._ordered:
            self._unfinished.setdefault(result["job_id"], []).append(position)
            self._submitted += 1
            for warning in result.get("warnings", ()):  # Python shows each text once
                warnings.warn(warning, stacklevel=1)

    def _postpone(self, errors: list[Exception]) -> None:
        """Schedule the next submission, or raise. A 429 is waited out for as long as it lasts."""
        self._rejection = None
        if not errors:
            return
        full = [error for error in errors if isinstance(error, APIError) and error.status == 429]
        self._rejection = error = full[0] if full else errors[0]
        if not is_transient(error):
            raise error
        if full:
            self._submitting = Outage(_RESTART_FACTOR * self._api.patience)
        asked = error.retry_after if isinstance(error, APIError) else None
        self._send_at = time.monotonic() + max(1.0 if full else self._submitting.delay(error), asked or 0)

    def _collect(self) -> Steps[list[tuple[int, Job]]]:
        """Return the jobs that finish next, with their positions."""
        if not self._unfinished:
            return []
        timeout = SHORT_WAIT if len(self._unfinished) > MAX_IDS else LONG_WAIT
        if self._unsent:
            timeout = min(timeout, max(self._send_at - time.monotonic(), 0))
        elif self._read < self._end and self._room():
            timeout = 0
        ids = list(islice(self._unfinished, MAX_IDS))
        page = yield from read_page(self._api, ids, timeout)
        for job_id in self._gone.keys() & ids:
            page.jobs[job_id] = self._gone.pop(job_id)
        finished = [(position, job) for i, job in page.jobs.items() for position in self._unfinished.pop(i)]
        self._finished += len(finished)
        self._failed += sum(job["status"] == "failed" for _, job in finished)
        self._failure = None
        for job_id, error in page.errors.items():
            if is_transient(error):
                self._failure = error
            elif page.failed:
                raise error
            elif positions := self._unfinished.pop(job_id, None):
                self._fail(positions[0], str(error), error)
        if len(self._unfinished) > MAX_IDS:  # the others are next
            self._unfinished |= {i: self._unfinished.pop(i) for i in ids if i in self._unfinished}
        if finished or not self._failure:
            self._waiting.reset()
        self._report()
        delay = self._waiting.delay(self._failure) if self._failure else 0
        pause = delay if page.failed else min(page.pause, timeout)
        if pause > 0:
            yield pause
        return finished

    def _report(self) -> None:
        if self._progress:
            self._progress(MapProgress(self._submitted, self._finished, self._failed, self._failure or self._rejection))
