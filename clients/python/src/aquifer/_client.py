"""The synchronous and the asynchronous client of the job API."""

import threading
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Generator, Iterable, Iterator
from contextlib import aclosing, asynccontextmanager, closing, contextmanager
from typing import Self, Unpack

import anyio
import httpx2

from ._api import (
    API,
    Headers,
    checked_id,
    decode_appended,
    decode_appended_batch,
    decode_batch,
    decode_group,
    decode_group_cancellation,
    decode_job,
    decode_receipt,
    decode_user_deletion,
)
from ._errors import APIError
from ._events import Event
from ._follow import afollow, follow
from ._map import DEFAULT_MAX_UNFINISHED, Map, MapProgress, Next, advance
from ._map_input import AsyncInput, Input
from ._pages import apaginate, paginate
from ._response import AsyncJobResponse, JobResponse
from ._retry import DEFAULT_PATIENCE
from ._schema import (
    Appended,
    Durability,
    GroupCancellation,
    GroupCounts,
    Job,
    JobFilter,
    Receipt,
    SessionMessage,
    SessionName,
    Submission,
    UserDeletion,
)
from ._steps import AsyncSender, Sender
from ._submit import AsyncSubmitter, Submitter
from ._wait import Park, Waits

_TIMEOUT = httpx2.Timeout(60.0, connect=5.0)
# Each open stream holds a connection, so a limit would block other calls. Sender limits the short requests.
_LIMITS = httpx2.Limits(max_connections=None, max_keepalive_connections=100)


class Client:
    """A client of one node, or of a gateway in front of several. Threads may share it.

    base_url defaults to AQUIFER_SERVER or http://localhost:8080, and token to AQUIFER_TOKEN. Pass http_client for other
    timeouts, TLS or proxy settings; close closes it too.

    Methods raise APIError for an error response, and httpx2.TransportError if the connection fails. wait, events and
    response first reconnect for patience seconds without progress. list_jobs, cancel_jobs, delete_jobs and redrive_jobs
    wait out temporary rejections for as long, and end with SkippedNodesError if they missed a node of the cluster. The
    other methods do not retry.
    """

    def __init__(
        self,
        base_url: str | None = None,
        *,
        token: str | None = None,
        http_client: httpx2.Client | None = None,
        patience: float = DEFAULT_PATIENCE,
    ) -> None:
        self._http = http_client or httpx2.Client(timeout=_TIMEOUT, limits=_LIMITS)
        self._api = API(self._http, base_url, token, patience)
        self._sender = Sender(self._http)
        self._submitter = Submitter(self._api, self._sender)
        self._waits = Waits(self._api)

    def submit(self, *, durability: Durability | None = None, **job: Unpack[Submission]) -> Receipt:
        """Submit a job. It is safe to repeat after any error, because the key prevents a second job.

        Many concurrent calls share their requests.
        """
        return self._submitter.submit(job, durability)

    def submit_batch(
        self, jobs: Iterable[Submission], *, durability: Durability | None = None
    ) -> list[Receipt | APIError]:
        """Submit up to 1,000 jobs, and return a receipt or an error for each, in the same order.

        After a 429 or a 5xx, the later jobs with that job's order_key, or after its group, get 503. Resend them before
        the next batch. After an invalid member, the later jobs after its group get 400.
        """
        return decode_batch(self._sender.send(self._api.batch(jobs, durability)))

    def get(self, job_id: str) -> Job:
        """Return a job with its attempts and, once it has finished, its stored result."""
        return decode_job(self._sender.send(self._api.job("GET", job_id)))

    def cancel(self, job_id: str) -> Job:
        """End an unfinished job and return it. A job that has finished in another way gives status 409."""
        return decode_job(self._sender.send(self._api.job("POST", job_id, "/cancel")))

    def group(self, name: str | int, *, user_id: str | int | None = None) -> GroupCounts:
        """Count the members of a user's group. It gives status 503 while a node that may have members is absent."""
        return decode_group(self._sender.send(self._api.group("GET", name, user_id)))

    def cancel_group(self, name: str | int, *, user_id: str | int | None = None) -> GroupCancellation:
        """Cancel the jobs after a user's group, through all later stages, and then its members.

        For an hour, each new job that names the group is cancelled too. It is safe to repeat.
        """
        return decode_group_cancellation(self._sender.send(self._api.group("POST", name, user_id, "/cancel")))

    def redrive(
        self, job_id: str, *, headers: Headers = None, webhook_headers: Headers = None, again: bool = False
    ) -> Receipt:
        """Run a finished job again as a new job. The given headers replace those of the same names."""
        return decode_receipt(self._sender.send(self._api.redrive(job_id, headers, webhook_headers, again)))

    def delete(self, job_id: str) -> None:
        """Delete a finished job with its result, and free its idempotency key. One with work left gives status 409."""
        decode_receipt(self._sender.send(self._api.job("DELETE", job_id)))

    def list_jobs(self, **where: Unpack[JobFilter]) -> Generator[Job]:
        """Yield the jobs that match a filter, from newest to oldest."""
        return paginate(self._sender, self._api.list_jobs(where))

    def cancel_jobs(self, *, all: bool = False, **where: Unpack[JobFilter]) -> list[str]:
        """Cancel the unfinished jobs that match a filter, and return their IDs. An empty filter needs all=True."""
        return list(paginate(self._sender, self._api.cancel_jobs(where, all)))

    def delete_jobs(self, *, all: bool = False, **where: Unpack[JobFilter]) -> list[str]:
        """Delete the finished jobs that match a filter, and return their IDs. An empty filter needs all=True."""
        return list(paginate(self._sender, self._api.delete_jobs(where, all)))

    def delete_user(self, user_id: str, *, host: str | None = None) -> UserDeletion:
        """Cancel a user's work, and delete the user's jobs, files, batches and sessions in the whole fleet.

        It is safe to repeat. SkippedNodesError means that the user's jobs may still run on some nodes.
        """
        return decode_user_deletion(self._sender.send(self._api.delete_user(user_id, host)))

    def redrive_jobs(
        self,
        *,
        headers: Headers = None,
        webhook_headers: Headers = None,
        again: bool = False,
        **where: Unpack[JobFilter],
    ) -> list[Receipt]:
        """Redrive each matching job once. A filter without status and response_status selects failed jobs.

        headers needs target. A filter with webhook runs completed jobs only if again is true.
        """
        return list(paginate(self._sender, self._api.redrive_jobs(where, headers, webhook_headers, again)))

    def wait(self, job_id: str, *, timeout: float | None = None) -> Job:
        """Return a job once it has completed or failed. After timeout seconds, raise TimeoutError; the job goes on.

        Concurrent calls share their requests.
        """
        woken = threading.Event()
        outcome = None
        with closing(self._waits.wait(checked_id(job_id), timeout, woken.set)) as steps:
            while not isinstance(step := steps.send(outcome), dict):
                if isinstance(step, Park):
                    woken.wait(step.seconds)
                    woken.clear()
                    outcome = None
                else:
                    outcome = self._sender.perform(step)
        return step

    def map(
        self,
        jobs: Iterable[Submission],
        *,
        ordered: bool = True,
        max_unfinished: int = DEFAULT_MAX_UNFINISHED,
        progress: Callable[[MapProgress], object] | None = None,
        durability: Durability | None = None,
    ) -> Generator[Job]:
        """Run jobs, and yield them as they have finished: in their order, or else as soon as possible.

        It reads jobs lazily, waits out a 429 and a restart, and yields a failed job like any other. For an invalid job
        it raises MapError, after the results before it. Leaving the loop cancels nothing, and a second run with the
        same idempotency keys repeats no call.
        """
        run = Map(self._api, ordered, max_unfinished, progress, durability)
        outcome: object = None
        with closing(run.run()) as steps, closing(Input(iter(jobs), run, self._sender)) as source:
            while (step := advance(steps, outcome)) is not None:
                if isinstance(step, Next):
                    outcome = source.read()
                    continue
                source.end_batch()
                if isinstance(step, dict):
                    outcome = None
                    yield step
                else:
                    outcome = self._sender.perform(step)

    def events(self, job_id: str, *, last_event_id: str | None = None, observe: bool = False) -> Generator[Event]:
        """Yield a job's events up to the final one.

        The node skips the webhook of a job whose result it streams, unless observe is set. wait never affects it.
        """
        return follow(self._http, self._api.events(job_id, last_event_id, observe))

    @contextmanager
    def response(self, job_id: str, *, offset: int = 0, attempt: int | None = None) -> Iterator[JobResponse]:
        """Wait for the target's response to a job with stream_response, and read its body as it arrives.

        To continue an earlier read, pass the number of bytes read as offset, and that response's attempt.
        """
        source = self._api.response(job_id, offset, attempt)
        with closing(follow(self._http, source)) as chunks:
            next(chunks)
            yield JobResponse(source.status, source.content_type, source.attempt or 0, chunks)

    def append(self, session_id: str, message_id: str, payload: object, **name: Unpack[SessionName]) -> Appended:
        """Write bytes or a JSON value into a WebSocket session. It is safe to repeat with the same message_id."""
        return decode_appended(self._sender.send(self._api.append(session_id, message_id, payload, name)))

    def append_batch(self, messages: Iterable[SessionMessage]) -> list[Appended | APIError]:
        """Write up to 1,000 messages into any sessions, and return a receipt or an error for each, in order.

        After a 429 or a 503, the later messages of that session get 503. Resend them before the next batch.
        """
        return decode_appended_batch(self._sender.send(self._api.append_batch(messages)))

    def close(self) -> None:
        """Close the connections."""
        self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient:
    """The asynchronous form of Client."""

    def __init__(
        self,
        base_url: str | None = None,
        *,
        token: str | None = None,
        http_client: httpx2.AsyncClient | None = None,
        patience: float = DEFAULT_PATIENCE,
    ) -> None:
        self._http = http_client or httpx2.AsyncClient(timeout=_TIMEOUT, limits=_LIMITS)
        self._api = API(self._http, base_url, token, patience)
        self._sender = AsyncSender(self._http)
        self._submitter = AsyncSubmitter(self._api, self._sender)
        self._waits = Waits(self._api)

    async def submit(self, *, durability: Durability | None = None, **job: Unpack[Submission]) -> Receipt:
        """See Client.submit."""
        return await self._submitter.submit(job, durability)

    async def submit_batch(
        self, jobs: Iterable[Submission], *, durability: Durability | None = None
    ) -> list[Receipt | APIError]:
        """See Client.submit_batch."""
        return decode_batch(await self._sender.send(self._api.batch(jobs, durability)))

    async def get(self, job_id: str) -> Job:
        """See Client.get."""
        return decode_job(await self._sender.send(self._api.job("GET", job_id)))

    async def cancel(self, job_id: str) -> Job:
        """See Client.cancel."""
        return decode_job(await self._sender.send(self._api.job("POST", job_id, "/cancel")))

    async def group(self, name: str | int, *, user_id: str | int | None = None) -> GroupCounts:
        """See Client.group."""
        return decode_group(await self._sender.send(self._api.group("GET", name, user_id)))

    async def cancel_group(self, name: str | int, *, user_id: str | int | None = None) -> GroupCancellation:
        """See Client.cancel_group."""
        return decode_group_cancellation(await self._sender.send(self._api.group("POST", name, user_id, "/cancel")))

    async def redrive(
        self, job_id: str, *, headers: Headers = None, webhook_headers: Headers = None, again: bool = False
    ) -> Receipt:
        """See Client.redrive."""
        return decode_receipt(await self._sender.send(self._api.redrive(job_id, headers, webhook_headers, again)))

    async def delete(self, job_id: str) -> None:
        """See Client.delete."""
        decode_receipt(await self._sender.send(self._api.job("DELETE", job_id)))

    def list_jobs(self, **where: Unpack[JobFilter]) -> AsyncGenerator[Job]:
        """See Client.list_jobs."""
        return apaginate(self._sender, self._api.list_jobs(where))

    async def cancel_jobs(self, *, all: bool = False, **where: Unpack[JobFilter]) -> list[str]:
        """See Client.cancel_jobs."""
        return [job_id async for job_id in apaginate(self._sender, self._api.cancel_jobs(where, all))]

    async def delete_jobs(self, *, all: bool = False, **where: Unpack[JobFilter]) -> list[str]:
        """See Client.delete_jobs."""
        return [job_id async for job_id in apaginate(self._sender, self._api.delete_jobs(where, all))]

    async def delete_user(self, user_id: str, *, host: str | None = None) -> UserDeletion:
        """See Client.delete_user."""
        return decode_user_deletion(await self._sender.send(self._api.delete_user(user_id, host)))

    async def redrive_jobs(
        self,
        *,
        headers: Headers = None,
        webhook_headers: Headers = None,
        again: bool = False,
        **where: Unpack[JobFilter],
    ) -> list[Receipt]:
        """See Client.redrive_jobs."""
        pages = self._api.redrive_jobs(where, headers, webhook_headers, again)
        return [r async for r in apaginate(self._sender, pages)]

    async def wait(self, job_id: str, *, timeout: float | None = None) -> Job:
        """See Client.wait."""
        woken = anyio.Event()
        outcome = None
        with closing(self._waits.wait(checked_id(job_id), timeout, lambda: woken.set())) as steps:
            while not isinstance(step := steps.send(outcome), dict):
                if isinstance(step, Park):
                    with anyio.move_on_after(step.seconds):
                        await woken.wait()
                    woken = anyio.Event()
                    outcome = None
                else:
                    outcome = await self._sender.perform(step)
        return step

    async def map(
        self,
        jobs: Iterable[Submission] | AsyncIterable[Submission],
        *,
        ordered: bool = True,
        max_unfinished: int = DEFAULT_MAX_UNFINISHED,
        progress: Callable[[MapProgress], object] | None = None,
        durability: Durability | None = None,
    ) -> AsyncGenerator[Job]:
        """See Client.map."""
        run = Map(self._api, ordered, max_unfinished, progress, durability)
        outcome: object = None
        with closing(run.run()) as steps, closing(AsyncInput(jobs, run, self._sender)) as source:
            while (step := advance(steps, outcome)) is not None:
                if isinstance(step, Next):
                    outcome = await source.read()
                    continue
                source.end_batch()
                if isinstance(step, dict):
                    outcome = None
                    yield step
                else:
                    outcome = await self._sender.perform(step)

    def events(self, job_id: str, *, last_event_id: str | None = None, observe: bool = False) -> AsyncGenerator[Event]:
        """See Client.events."""
        return afollow(self._http, self._api.events(job_id, last_event_id, observe))

    @asynccontextmanager
    async def response(
        self, job_id: str, *, offset: int = 0, attempt: int | None = None
    ) -> AsyncIterator[AsyncJobResponse]:
        """See Client.response."""
        source = self._api.response(job_id, offset, attempt)
        async with aclosing(afollow(self._http, source)) as chunks:
            await anext(chunks)
            yield AsyncJobResponse(source.status, source.content_type, source.attempt or 0, chunks)

    async def append(self, session_id: str, message_id: str, payload: object, **name: Unpack[SessionName]) -> Appended:
        """See Client.append."""
        return decode_appended(await self._sender.send(self._api.append(session_id, message_id, payload, name)))

    async def append_batch(self, messages: Iterable[SessionMessage]) -> list[Appended | APIError]:
        """See Client.append_batch."""
        return decode_appended_batch(await self._sender.send(self._api.append_batch(messages)))

    async def aclose(self) -> None:
        """Close the connections."""
        await self._http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
