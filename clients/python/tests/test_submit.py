"""Concurrent calls of submit share their requests, and each gets what it would get alone."""

import asyncio
import json
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anyio.to_thread
import httpx2
import pytest
from anyio.from_thread import BlockingPortal

import aquifer
from aquifer._submit import MAX_OPEN
from conftest import Connect, run_node
from servers import PATIENCE, Target

type Fields = dict[str, Any]


class Gateway:
    """Forwards requests to a node, unless on_batch responds. It holds them until opened is set."""

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self.opened = threading.Event()
        self.requests: list[httpx2.Request] = []
        self.on_batch: Callable[[], httpx2.Response | None] = lambda: None

    def respond(self, request: httpx2.Request) -> httpx2.Response:
        self.requests.append(request)
        assert self.opened.wait(PATIENCE)
        if request.url.path == "/jobs/batch":
            return self.on_batch() or self._forward(request)
        response = self._forward(request)
        response.headers["X-Aquifer-Cluster-Owner"] = "node-1"
        return response

    def _forward(self, request: httpx2.Request) -> httpx2.Response:
        with httpx2.HTTPTransport(verify=False) as node:  # loading the certificates is slow
            response = node.handle_request(request)
            return httpx2.Response(response.status_code, headers=response.headers, content=response.read())

    def http(self, asynchronous: bool) -> Any:  # noqa: ANN401
        if not asynchronous:
            return httpx2.Client(transport=httpx2.MockTransport(self.respond))

        async def respond(request: httpx2.Request) -> httpx2.Response:
            return await anyio.to_thread.run_sync(self.respond, request, abandon_on_cancel=True)

        return httpx2.AsyncClient(transport=httpx2.MockTransport(respond))

    def batches(self) -> list[httpx2.Request]:
        return [request for request in self.requests if request.url.path == "/jobs/batch"]

    def shared(self) -> list[list[object]]:
        """Return the idempotency keys of each batch."""
        return [[job.get("idempotent_key") for job in json.loads(batch.content)["jobs"]] for batch in self.batches()]


class Burst(Gateway):
    """Makes concurrent calls on one client."""

    def __init__(self, port: int, job: aquifer.Submission, connect: Connect, portal: BlockingPortal | None) -> None:
        super().__init__(port)
        self.job: Fields = {**job, "delay_ms": 3_600_000}
        self.http_client = self.http(portal is not None)
        self.client: Any = connect(self.url, http_client=self.http_client)
        self._queues = getattr(self.client, "_client", self.client)._submitter._queues

    def run(self, *jobs: Fields, first: Fields | None = None) -> list[Any]:
        """Submit the jobs in order while MAX_OPEN others are open, and return the receipt or the error of each."""
        self.opened.clear()
        self.requests.clear()
        others = [{"idempotent_key": f"first-{i}"} | (first or {}) for i in range(MAX_OPEN)]
        calls: list[Future[aquifer.Receipt]] = []
        with ThreadPoolExecutor(MAX_OPEN + len(jobs)) as pool:
            for fields in [*others, *jobs]:
                calls.append(pool.submit(self.client.submit, **self.job | fields))
                deadline = time.monotonic() + PATIENCE
                while len(self.requests) + sum(len(q.waiting) for q in list(self._queues.values())) < len(calls):
                    assert time.monotonic() < deadline
                    time.sleep(0.001)
            self.opened.set()
        return [call.exception() or call.result() for call in calls[MAX_OPEN:]]

    def alone(self, fields: Fields) -> Any:  # noqa: ANN401
        try:
            return self.client.submit(**self.job | fields)
        except aquifer.APIError as error:
            return error


@pytest.fixture
def burst(node_port: int, job: aquifer.Submission, connect: Connect, portal: BlockingPortal | None) -> Burst:
    return Burst(node_port, job, connect, portal)


@pytest.fixture
def small(
    tmp_path: Path, target: Target, job: aquifer.Submission, connect: Connect, portal: BlockingPortal | None
) -> Iterator[Burst]:
    with run_node(tmp_path, target, AQUIFER_MAX_BODY_BYTES="4096", AQUIFER_IDEMPOTENCY_STRICT="true") as port:
        yield Burst(port, job, connect, portal)


def rows(count: int, **fields: object) -> list[Fields]:
    return [{"idempotent_key": i, **fields} for i in range(count)]


def are_new(receipts: list[Any]) -> bool:
    return all(isinstance(r, dict) and r.keys() == {"job_id", "status"} for r in receipts)


def test_waiting_calls_share_a_request(burst: Burst) -> None:
    for _ in range(MAX_OPEN + 1):  # no round leaves a request counted as open
        receipts = burst.run(*rows(5))
        assert burst.shared() == [[0, 1, 2, 3, 4]] and len(burst.requests) == MAX_OPEN + 1
    assert [burst.client.get(r["job_id"])["idempotent_key"] for r in receipts] == list("01234")


def test_single_waiting_call_is_sent_alone(burst: Burst) -> None:
    assert are_new(burst.run(*rows(1))) and burst.shared() == []


def test_repeats_and_errors_stay_with_their_job(burst: Burst) -> None:
    invalid = {"idempotent_key": "invalid", "url": ""}
    first, repeat, other, error, last = burst.run({}, {}, {"body": "other"}, invalid, {"idempotent_key": "last"})
    assert len(burst.shared()) == 1 and are_new([first, last])
    assert repeat == first | {"duplicate": True} == burst.alone({})
    assert other == repeat | {"payload_mismatch": True} == burst.alone({"body": "other"})
    assert vars(error) == vars(burst.alone(invalid))


def test_rejection_has_the_fields_of_a_lone_call(small: Burst) -> None:
    _, error = small.run({}, {"body": "other"})
    assert len(small.requests) == MAX_OPEN + 1
    assert error.status == 422 and vars(error) == vars(small.alone({"body": "other"}))


def test_overload_keeps_its_reason_and_a_503_is_tried_alone(burst: Burst) -> None:
    full = {"error": "full", "limit_reason": "upstream_backlog"}
    results = [
        {"http_status": 429, "retry_after_seconds": 7, "response": full},
        {"http_status": 503, "response": {"error": "not submitted"}},
    ]
    burst.on_batch = lambda: httpx2.Response(200, json={"results": results})
    error, held = burst.run(*rows(2, order_key="o"))
    assert (error.status, error.retry_after, error.body) == (429, 7, full)
    assert are_new([held])


def test_invalid_member_does_not_reject_the_job_after_its_group(burst: Burst) -> None:
    member, after = burst.run({"idempotent_key": 0, "group": "g", "url": ""}, {"after": "g"})
    assert burst.shared() == [[0, "k"]] and member.status == 400 and are_new([after])


def test_batch_that_is_too_large_fails_only_a_job_that_is(small: Burst) -> None:
    *receipts, error = small.run(*rows(3, body="x" * 2000), {"body": "x" * 5000})
    assert len(small.shared()) == 1 and are_new(receipts)
    assert error.status == 413 and vars(error) == vars(small.alone({"body": "x" * 5000}))


@pytest.mark.parametrize("status", [403, 404, 429, 503])
def test_jobs_of_a_rejected_batch_are_sent_alone(burst: Burst, status: int) -> None:
    burst.on_batch = lambda: httpx2.Response(status)
    assert are_new(burst.run(*rows(3))) and len(burst.shared()) == 1


def test_failed_request_fails_each_call_and_is_not_repeated(burst: Burst) -> None:
    def reset() -> None:
        raise httpx2.ReadError("reset") from ConnectionResetError()

    burst.on_batch = reset
    one, other = burst.run(*rows(2))
    assert one is not other and type(one) is type(other) is httpx2.ReadError
    assert isinstance(one.__cause__, ConnectionResetError) and one.request.method == "POST"
    burst.on_batch = lambda: httpx2.Response(502, headers={"Retry-After": "3"})
    assert [(error.status, error.retry_after) for error in burst.run(*rows(2))] == [(502, 3)] * 2
    assert len(burst.requests) == MAX_OPEN + 1


def test_batches_are_small_and_large_jobs_go_alone(burst: Burst) -> None:
    assert are_new(burst.run({"body": "x" * 31_000}, *rows(5, body="x" * 30_000)))
    assert sorted(burst.shared()) == [[0, 1], [2, 3]]


def test_calls_share_only_with_the_same_durability(burst: Burst) -> None:
    assert are_new(burst.run(*rows(2, durability="flush"), {}, first={"durability": "flush"}))
    assert burst.shared() == [[0, 1]] and burst.batches()[0].headers["X-Aqueduct-Durability"] == "flush"


def test_batch_of_one_user_asks_for_the_owner(burst: Burst) -> None:
    hints = []
    for other in {}, {"user_id": "other"}, {"idempotency_scope": "shared"}:
        burst.run(*rows(1), other)
        hints.append(burst.batches()[0].headers.get("X-Aquifer-Prefer-Node"))
    assert hints == ["node-1", None, None]


def test_calls_do_not_share_the_credentials_of_an_auth_hook(burst: Burst) -> None:
    burst.http_client.auth = lambda request: request
    assert are_new(burst.run(*rows(3))) and burst.shared() == []


def test_cancelled_tasks_do_not_affect_the_others(node_port: int, job: aquifer.Submission) -> None:
    gateway = Gateway(node_port)

    async def main() -> list[Any]:
        loop = asyncio.get_running_loop()
        async with aquifer.AsyncClient(gateway.url, http_client=gateway.http(True)) as client:
            keys = range(-MAX_OPEN, 4)
            tasks = {i: asyncio.create_task(client.submit(**job | {"idempotent_key": i})) for i in keys}
            await asyncio.sleep(0)

            def cancel_first_of_batch() -> None:
                async def cancel() -> None:
                    tasks[1].cancel()
                    await asyncio.wait([tasks[1]])

                asyncio.run_coroutine_threadsafe(cancel(), loop).result(PATIENCE)

            gateway.on_batch = cancel_first_of_batch
            for i in range(-MAX_OPEN, 1):  # those that are open, and one that waits
                tasks[i].cancel()
            gateway.opened.set()
            return await asyncio.gather(*tasks.values(), return_exceptions=True)

    *cancelled, one, other = asyncio.run(main())
    assert all(isinstance(error, asyncio.CancelledError) for error in cancelled)
    assert gateway.shared() == [[1, 2, 3]] and are_new([one, other])


def test_request_ends_when_all_its_callers_are_cancelled(job: aquifer.Submission) -> None:
    async def main() -> None:
        sent, ended = asyncio.Event(), asyncio.Event()

        async def respond(request: httpx2.Request) -> httpx2.Response:
            await asyncio.sleep(0)
            if request.url.path == "/jobs/batch":
                sent.set()
                try:
                    await asyncio.Future()
                finally:
                    ended.set()
            return httpx2.Response(201, json={"job_id": "7"})

        http = httpx2.AsyncClient(transport=httpx2.MockTransport(respond))
        async with asyncio.timeout(PATIENCE), aquifer.AsyncClient("http://node", http_client=http) as client:
            calls = asyncio.gather(*(client.submit(**job) for _ in range(MAX_OPEN + 2)), return_exceptions=True)
            await sent.wait()
            calls.cancel()
            await asyncio.gather(calls, ended.wait(), return_exceptions=True)

    asyncio.run(main())
