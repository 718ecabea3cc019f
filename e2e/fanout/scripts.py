"""The scripts that fanout.py times, and arq's worker. Usage: scripts.py map|gather|arq|worker SERVER [TARGET CALLS]"""

import asyncio
import json
import resource
import sys
import time
from typing import Any

import aiohttp
import aquifer
import arq

CONCURRENCY = 100
BODY = '{"ok": true}'
# arq polls, by default twice a second, which would dominate its time.
POLL_SECONDS = 0.01
# A node accepts 10,000 unfinished jobs for a target, so gather runs this many at a time.
GATHERED = 5000


def row(target: str, i: int) -> aquifer.Submission:
    return {"user_id": "ada", "idempotent_key": i, "method": "POST", "url": f"http://{target}/", "body": {"row": i}}


def with_map(node: str, target: str, calls: int) -> int:
    with aquifer.Client(node) as client:
        return sum(job["result"]["body"] == BODY for job in client.map(row(target, i) for i in range(calls)))


async def with_gather(node: str, target: str, calls: int) -> int:
    room = asyncio.Semaphore(GATHERED)

    async def call(i: int) -> bool:
        async with room:
            receipt = await client.submit(**row(target, i))
            return (await client.wait(receipt["job_id"]))["result"]["body"] == BODY

    async with aquifer.AsyncClient(node) as client:
        return sum(await asyncio.gather(*map(call, range(calls))))


def redis_at(address: str) -> Any:  # noqa: ANN401 - the linter lacks arq's types
    return arq.connections.RedisSettings.from_dsn(f"redis://{address}")


async def with_arq(redis: str, target: str, calls: int) -> int:
    pool = await arq.create_pool(redis_at(redis))
    # One at a time is arq's fastest: with gather, the script spends its time on connections and polls.
    jobs = [await pool.enqueue_job("post", f"http://{target}/", {"row": i}, _job_id=str(i)) for i in range(calls)]
    return sum([await job.result(poll_delay=POLL_SECONDS) == BODY for job in jobs])


async def work(redis: str) -> None:
    async with aiohttp.ClientSession() as http:

        async def post(_: object, url: str, body: object) -> str:
            async with http.post(url, json=body) as response:
                return str(await response.text())

        function = arq.func(post, name="post")
        worker = arq.Worker([function], redis_settings=redis_at(redis), max_jobs=CONCURRENCY, poll_delay=POLL_SECONDS)
        print("ready", flush=True)
        await worker.async_run()


def main(script: str, server: str, target: str = "", count: str = "0") -> None:
    if script == "worker":
        return asyncio.run(work(server))
    calls, began = int(count), time.perf_counter()
    if script == "map":
        right = with_map(server, target, calls)
    else:
        right = asyncio.run({"gather": with_gather, "arq": with_arq}[script](server, target, calls))
    seconds, usage = time.perf_counter() - began, resource.getrusage(resource.RUSAGE_SELF)
    assert right == calls, f"{right} of {calls} results are right"
    figures = {"seconds": seconds, "cpu": usage.ru_utime + usage.ru_stime, "peak_mb": usage.ru_maxrss / 1024}
    print(json.dumps({name: round(value, 2) for name, value in figures.items()}))


if __name__ == "__main__":
    main(*sys.argv[1:])
