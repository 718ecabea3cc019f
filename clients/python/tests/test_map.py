import asyncio
import json
import threading
import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count, islice
from pathlib import Path
from typing import cast

import httpx2
import pytest

import aquifer
from aquifer import _steps
from conftest import TOKEN, Connect, run_node
from servers import PATIENCE, Proxy, Reply, Target


def rows(job: aquifer.Submission, n: int) -> list[aquifer.Submission]:
    return [job | {"idempotent_key": str(i)} for i in range(n)]


def keys(jobs: Iterator[aquifer.Job]) -> list[int]:
    return [int(job["idempotent_key"]) for job in jobs]


def test_slow_first_job_stalls_no_others(
    client: aquifer.Client, job: aquifer.Submission, target: Target, gate: threading.Event
) -> None:
    body = b"x" * 500_000  # 30 of these exceed the memory for early results
    target.replies.extend([Reply(start=gate), Reply(status=400), *[Reply([body])] * 29])
    jobs = rows(job, 31)
    client.submit(**jobs[0])
    assert target.called.wait(PATIENCE)
    reports: list[aquifer.MapProgress] = []

    def report(progress: aquifer.MapProgress) -> None:
        reports.append(progress)
        if progress.finished == 30:
            gate.set()

    results = list(client.map(jobs, max_unfinished=5, progress=report))
    assert keys(iter(results)) == list(range(31))
    assert sum(result["result"]["body"] == body.decode() for result in results) == 29
    assert reports[-1] == aquifer.MapProgress(submitted=31, finished=31, failed=1, retrying=None)
    assert max(p.submitted - p.finished for p in reports) == 5 and gate.is_set()
    assert keys(client.map([*jobs, jobs[3]])) == [*range(31), 3]
    assert len(target.calls) == 31


def test_unordered_map_reads_lazily_and_cancels_nothing(client: aquifer.Client, job: aquifer.Submission) -> None:
    numbers = count()
    jobs = (job | {"idempotent_key": i, "delay_ms": 0 if i else 3_600_000} for i in numbers)
    assert 0 not in keys(islice(client.map(jobs, ordered=False, max_unfinished=3), 4))
    assert next(numbers) <= 8
    assert [j["status"] for j in client.list_jobs(user_id=job["user_id"], key_prefix="0")] == ["queued"]


@pytest.mark.parametrize(
    ("change", "message"),
    [({"method": ""}, "method"), ({"body": {1, 2}}, "JSON"), ({"body": "x" * (2 << 20)}, "1048576"), ({}, "mismatch")],
)
def test_error_names_its_position_after_the_earlier_results(
    client: aquifer.Client, job: aquifer.Submission, change: aquifer.Submission, message: str
) -> None:
    jobs = rows(job, 4)
    if not change:
        client.submit(**jobs[2] | {"body": "another"})
    jobs[2] |= change
    results = client.map(jobs)
    assert keys(islice(results, 2)) == [0, 1]
    with pytest.raises(aquifer.MapError, match=f"position 2: .*{message}"):
        next(results)


def test_error_of_the_input_follows_the_earlier_results(client: aquifer.Client, job: aquifer.Submission) -> None:
    results = client.map(job | {"idempotent_key": 6 // (2 - i)} for i in range(3))
    assert keys(islice(results, 2)) == [3, 6]
    with pytest.raises(ZeroDivisionError):
        next(results)


def test_forgotten_job_is_an_error(client: aquifer.Client, job: aquifer.Submission, node_port: int) -> None:
    def forget(progress: aquifer.MapProgress) -> None:
        with aquifer.Client(f"127.0.0.1:{node_port}") as other:
            other.cancel_jobs(user_id=job["user_id"])
            other.delete_jobs(user_id=job["user_id"])

    with pytest.raises(aquifer.MapError, match=r"position 0: .*not found"):
        list(client.map([job | {"delay_ms": 60_000}], progress=forget))


def test_map_survives_cuts_and_reads_large_results(
    client: aquifer.Client, job: aquifer.Submission, target: Target, proxy: Proxy
) -> None:
    target.replies.append(Reply([b"x" * (2 << 20)]))
    proxy.budgets.extend([10, 900, 300, 5000])
    results = list(client.map(rows(job, 5)))
    assert keys(iter(results)) == list(range(5)) and len(target.calls) == 5 and not proxy.budgets
    assert max(len(result["result"]["body"]) for result in results) == 2 << 20


def test_map_waits_out_a_full_backlog(
    connect: Connect, job: aquifer.Submission, target: Target, tmp_path: Path, gate: threading.Event
) -> None:
    target.replies.extend([Reply(start=gate)] * 8)

    def report(progress: aquifer.MapProgress) -> None:
        if isinstance(progress.retrying, aquifer.APIError) and progress.retrying.status == 429:
            gate.set()

    with run_node(tmp_path, target, AQUIFER_MAX_PENDING_PER_UPSTREAM="6", AQUIFER_RETRY_AFTER_SECONDS="1") as port:
        client = connect(f"127.0.0.1:{port}", token="", patience=0)
        assert keys(client.map(rows(job, 9), progress=report)) == list(range(9)) and gate.is_set()


def test_threads_share_their_waits(
    client: aquifer.Client, job: aquifer.Submission, proxy: Proxy, target: Target, gate: threading.Event
) -> None:
    target.replies.append(Reply(start=gate))
    slow = client.submit(**job)["job_id"]
    assert target.called.wait(PATIENCE)
    ids = [cast(aquifer.Receipt, receipt)["job_id"] for receipt in client.submit_batch(rows(job, 20))]
    with ThreadPoolExecutor(40) as threads:
        blocked = [threads.submit(client.wait, slow) for _ in range(20)]
        assert [j["job_id"] for j in threads.map(client.wait, ids)] == ids
        assert client.wait(ids[0], timeout=0)["status"] == "completed"
        gate.set()
        assert {future.result()["job_id"] for future in blocked} == {slow}
    assert b"GET /jobs" not in proxy.sent


def test_gather_uses_few_connections_and_requests(job: aquifer.Submission, proxy: Proxy) -> None:
    async def main() -> list[aquifer.Job]:
        async with aquifer.AsyncClient(proxy.url) as client:
            receipts = await asyncio.gather(*(client.submit(**r | {"delay_ms": 3_600_000}) for r in rows(job, 200)))
            first, *others = [asyncio.create_task(client.wait(receipt["job_id"])) for receipt in receipts]
            while b"/jobs/wait" not in proxy.sent:
                await asyncio.sleep(0.01)
            assert len(proxy.clients) <= _steps.MAX_SHORT and proxy.sent.count(b"/jobs/wait") == 1
            first.cancel()  # it has sent the request for all
            await client.cancel_jobs(user_id=job["user_id"])
            return await asyncio.gather(*others)

    proxy.socket.listen(128)
    assert [j["status"] for j in asyncio.run(main())] == ["failed"] * 199


def test_async_map_takes_an_async_generator_and_warns_of_a_typo(job: aquifer.Submission, proxy: Proxy) -> None:
    async def jobs() -> AsyncIterator[aquifer.Submission]:
        for row in rows(job, 3):
            yield cast(aquifer.Submission, row | {"bodyy": "x"})

    async def main() -> list[aquifer.Job]:
        async with aquifer.AsyncClient(proxy.url) as client:
            return [result async for result in client.map(jobs())]

    with pytest.warns(UserWarning, match="bodyy"):
        assert keys(iter(asyncio.run(main()))) == [0, 1, 2]


def test_timeout_and_bad_id_do_not_fail_finished_jobs(job: aquifer.Submission, target: Target, proxy: Proxy) -> None:
    target.replies.extend([Reply([b"x" * 900_000])] * 16)  # these need several pages
    proxy.on_request = lambda: time.sleep(0.3 if proxy.sent.endswith(b"}") and b"/wait" in proxy.sent[-900:] else 0)

    async def main() -> list[aquifer.Job | BaseException]:
        async with aquifer.AsyncClient(proxy.url) as client:
            ids = [result["job_id"] async for result in client.map(rows(job, 16))]
            waits = (client.wait(job_id, timeout=0.25) for job_id in ["x" * 70_000, *ids])
            return await asyncio.gather(*waits, return_exceptions=True)

    proxy.socket.listen(128)
    bad, *others = asyncio.run(main())
    assert isinstance(bad, aquifer.APIError) and bad.status == 404
    assert [isinstance(result, dict) for result in others] == [True] * 16


def test_wait_gets_shorter_behind_an_impatient_gateway(job: aquifer.Submission, node_port: int) -> None:
    asked = []

    class Gateway(httpx2.HTTPTransport):
        def handle_request(self, request: httpx2.Request) -> httpx2.Response:
            if request.url.path == "/jobs/wait":
                asked.append(json.loads(request.content)["timeout_ms"])
                if len(asked) == 1:
                    time.sleep(1.1)
                    return httpx2.Response(504)
            return super().handle_request(request)

    http = httpx2.Client(transport=Gateway(), timeout=None)
    with aquifer.Client(f"127.0.0.1:{node_port}", http_client=http) as client:
        assert client.wait(client.submit(**job)["job_id"])["status"] == "completed"
    assert asked[0] > asked[1]


def test_map_goes_on_after_a_job_that_is_gone(proxy: Proxy, job: aquifer.Submission) -> None:
    gone = {"job_id": "01" * 16, "status": "completed", "duplicate": True, "job_gone": True}

    class Evicting(httpx2.HTTPTransport):
        def handle_request(self, request: httpx2.Request) -> httpx2.Response:
            response = super().handle_request(request)
            if request.url.path != "/jobs/batch":
                return response
            body = json.loads(response.read())
            body["results"][1] = {"http_status": 200, "response": gone}
            return httpx2.Response(200, json=body)

    with aquifer.Client(proxy.url, token=TOKEN, http_client=httpx2.Client(transport=Evicting())) as evicting:
        results = list(evicting.map(rows(job, 3)))
    assert keys(iter(results)) == [0, 1, 2]
    assert [result.get("job_gone", False) for result in results] == [False, True, False]


@pytest.mark.parametrize("portal", ["sync"], indirect=True)  # a blocking input would stop the event loop
def test_rows_are_sent_while_the_input_pauses(client: aquifer.Client, job: aquifer.Submission, target: Target) -> None:
    caller = threading.current_thread()

    def paused() -> Iterator[aquifer.Submission]:
        for i, row in enumerate(rows(job, 6)):
            yield row
            assert threading.current_thread() is caller
            deadline = time.monotonic() + PATIENCE
            while i % 3 == 2 and len(target.calls) <= i:
                assert time.monotonic() < deadline, f"{len(target.calls)} calls during the pause"
                time.sleep(0.01)

    assert keys(client.map(paused())) == list(range(6))
    assert len(target.calls) == 6


def test_rows_are_sent_while_an_async_input_pauses(job: aquifer.Submission, target: Target, node_port: int) -> None:
    async def paused() -> AsyncIterator[aquifer.Submission]:
        for i, row in enumerate(rows(job, 6)):
            yield row
            async with asyncio.timeout(PATIENCE):
                while i % 3 == 2 and len(target.calls) <= i:
                    await asyncio.sleep(0.01)

    async def run() -> list[aquifer.Job]:
        async with aquifer.AsyncClient(f"http://127.0.0.1:{node_port}") as client:
            return [result async for result in client.map(paused())]

    assert keys(iter(asyncio.run(run()))) == list(range(6))
    assert len(target.calls) == 6
