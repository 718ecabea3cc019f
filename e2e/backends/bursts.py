"""A spike, sustained overload and a crash must cost no call, where the SDK's own retries lose many."""

import asyncio
import contextlib
import time
from dataclasses import dataclass
from pathlib import Path

import openai

import scenario
import servers
from processes import free_address
from report import goal, print_table, progress

SLOTS = 10  # each call takes a second, so the backend serves 10 a second
ROUTE = {"max_concurrent": SLOTS, "hold_while_down": "1m"}
CRASH_AT, DOWN_FOR = 5, 10  # seconds


@dataclass(frozen=True)
class Burst:
    name: str
    calls: int
    per_second: float
    crash: bool = False


BURSTS = [
    Burst("100 calls at once", 100, float("inf")),
    Burst("20 calls a second for 30 s", 600, 20),
    Burst(f"8 calls a second for 20 s, and a crash for {DOWN_FOR} s", 160, 8, crash=True),
]


@dataclass(frozen=True)
class Result:
    waits: list[float | None]  # the duration of each call of the burst; None if it failed
    bystander: list[float | None]  # the same for another user's calls
    rejected: int

    def row(self, burst: Burst, way: str) -> list[object]:
        return [burst.name, way, summary(self.waits), summary(self.bystander), self.rejected]


def summary(waits: list[float | None]) -> str:
    succeeded = [wait for wait in waits if wait is not None]
    return f"{len(succeeded)} of {len(waits)}, within {max(succeeded, default=0):.1f} s"


async def call(client: openai.AsyncOpenAI, user: str, delay: float) -> float | None:
    await asyncio.sleep(delay)
    start = time.monotonic()
    try:
        await client.chat.completions.create(
            model="small",
            max_tokens=8,
            messages=[{"role": "user", "content": f"Question at {delay}"}],
            extra_headers={"X-Aqueduct-User-Id": user},
        )
    except openai.APIError:
        return None
    return time.monotonic() - start


async def measure(programs: scenario.Programs, burst: Burst, *, routed: bool) -> Result:
    progress(f"{burst.name}, {'through a route' if routed else 'direct'}")
    address = free_address()
    backend = scenario.Provider(f"http://{address}")
    command: list[str | Path] = [programs.provider, f"-listen={address}", f"-slots={SLOTS}", f"person={scenario.AMPLE}"]
    async with contextlib.AsyncExitStack() as stack:
        process = await stack.enter_async_context(servers.running(command, f"{backend.url}/counts"))
        base_url = f"{backend.url}/v1"
        if routed:
            node = await stack.enter_async_context(servers.aquifer(programs, {"url": backend.url} | ROUTE))
            base_url = f"{node.route_url}/v1"
        client = await stack.enter_async_context(openai.AsyncOpenAI(base_url=base_url, api_key="person", timeout=600))
        heavy = asyncio.gather(*(call(client, "heavy", n / burst.per_second) for n in range(burst.calls)))
        seconds = max(round(burst.calls / burst.per_second), SLOTS)
        light = asyncio.gather(*(call(client, "light", second + 0.5) for second in range(seconds)))
        rejected = 0
        if burst.crash:
            await asyncio.sleep(CRASH_AT)
            rejected = (await backend.counts())["Rejected"]
            process.kill()
            await asyncio.sleep(DOWN_FOR)
            await stack.enter_async_context(servers.running(command, f"{backend.url}/counts"))
        return Result(await heavy, await light, rejected + (await backend.counts())["Rejected"])


async def run(programs: scenario.Programs) -> bool:
    rows, complete = [], True
    for burst in BURSTS:
        direct, routed = [await measure(programs, burst, routed=routed) for routed in (False, True)]
        rows += [direct.row(burst, "direct"), routed.row(burst, "route")]
        complete &= None not in routed.waits + routed.bystander
    print(f"The backend runs {SLOTS} calls of 1 s at a time. Another user makes a call each second.\n")
    print_table(["Burst", "Way", "Its calls that succeed", "The other user's", "Rejections"], rows)
    return goal(complete, "every call succeeds")
