"""A batch overloads one server while a second user chats: directly, through HAProxy and through Aquifer."""

import asyncio
import itertools
import random
import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass, field

import openai

import servers
from report import goal, print_table, progress

CHAT_INTERVAL = 4
CHAT_TOKENS = 8
MIN_TOKENS, MAX_TOKENS = 2, 64

# HAProxy rejects a call that has waited for this part of the client's timeout, which leaves time to serve the others.
QUEUE_TIMEOUT_SHARE = 2 / 3

MIN_THROUGHPUT_RATIO = 0.9
MAX_WAIT_RATIO = 0.25


@dataclass(frozen=True)
class Workload:
    workers: int
    timeout: float  # of one attempt
    warm_up: float


@dataclass
class Counts:
    completed: int = 0  # calls of the batch
    failed: int = 0
    delivered: int = 0  # output tokens that either client received in a complete response


@dataclass
class Result:
    name: str
    seconds: float
    counts: Counts
    generated: int
    waits: list[float] = field(default_factory=list)  # of each chat, until its first token or its last error
    failed_chats: int = 0

    @property
    def throughput(self) -> float:
        return self.counts.delivered / self.seconds

    def row(self) -> list[object]:
        # The server's counters and the client's are read moments apart, so they can differ by a call.
        wasted = max(self.generated - self.counts.delivered, 0)
        return [
            self.name,
            self.counts.completed,
            self.counts.failed,
            f"{self.throughput:.1f}",
            f"{wasted} ({wasted / max(self.generated, 1):.0%})",
            f"{statistics.median(self.waits):.1f} s",
            f"{max(self.waits):.1f} s",
            f"{self.failed_chats} of {len(self.waits)}",
        ]


def output_tokens(call: int) -> int:
    """Returns a log-normal length with a median of 12, which is the same for a call in every arm."""
    return min(max(round(random.Random(call).lognormvariate(2.5, 0.9)), MIN_TOKENS), MAX_TOKENS)


class Load:
    """The two users. Both keep the SDK's default retries."""

    def __init__(self, url: str, workload: Workload) -> None:
        self.batch = openai.AsyncOpenAI(base_url=f"{url}/v1", api_key="batch", timeout=workload.timeout)
        self.person = openai.AsyncOpenAI(base_url=f"{url}/v1", api_key="person", timeout=workload.timeout)
        self.calls = itertools.count()
        self.counts = Counts()

    async def work(self) -> None:
        for call in self.calls:
            try:
                response = await self.batch.chat.completions.create(
                    model="model",
                    messages=[{"role": "user", "content": f"Describe product {call}."}],
                    max_tokens=output_tokens(call),
                    extra_body={"ignore_eos": True},
                )
            except openai.APIError:
                self.counts.failed += 1
            else:
                self.counts.completed += 1
                self.counts.delivered += response.usage.completion_tokens if response.usage else 0

    async def chat(self, delay: float, topic: int) -> tuple[float, bool]:
        """Streams one chat after a delay. Returns the time until its first token or its failure, and its success."""
        await asyncio.sleep(delay)
        start = time.monotonic()
        first_token: float | None = None
        succeeded = False
        try:
            async for chunk in await self.person.chat.completions.create(
                model="model",
                messages=[{"role": "user", "content": f"Tell me about the number {topic}."}],
                max_tokens=CHAT_TOKENS,
                stream=True,
                stream_options={"include_usage": True},
            ):
                if first_token is None and chunk.choices and chunk.choices[0].delta.content:
                    first_token = time.monotonic()
                if chunk.usage:
                    self.counts.delivered += chunk.usage.completion_tokens
                    succeeded = True
        except Exception as error:  # noqa: BLE001 - inside a stream, the SDK passes on its HTTP library's errors
            progress(f"  a chat failed: {type(error).__name__}")
        return (first_token or time.monotonic()) - start, succeeded


@dataclass(frozen=True)
class Comparison:
    """Each arm gets a new server, the same calls in the same order, and the same warm-up under full load."""

    programs: servers.Programs
    workload: Workload

    async def measure(self, name: str, server: servers.Llama, url: str, seconds: float, trial: bool = False) -> Result:
        """Counts for the given time. The batch then continues until the last chat has ended, except in a trial."""
        progress(f"{name}: {self.workload.warm_up:g} s of warm-up, then {seconds:g} s")
        load = Load(url, self.workload)
        async with load.batch, load.person, asyncio.TaskGroup() as tasks:
            workers = [tasks.create_task(load.work()) for _ in range(self.workload.workers)]
            await asyncio.sleep(self.workload.warm_up)
            before = await server.generated_tokens()
            load.counts, start = Counts(), time.monotonic()
            chats = [tasks.create_task(load.chat(at, topic=at)) for at in range(0, max(int(seconds), 1), CHAT_INTERVAL)]
            await asyncio.sleep(seconds)
            generated = await server.generated_tokens() - before
            result = Result(name, time.monotonic() - start, load.counts, generated)
            load.counts = Counts()
            if not trial:
                for wait, succeeded in await asyncio.gather(*chats):
                    result.waits.append(wait)
                    result.failed_chats += not succeeded
            for task in [*workers, *chats]:
                task.cancel()
        progress(f"  {result.throughput:.1f} tokens a second, {result.counts.delivered} of {generated} delivered")
        return result

    async def direct(self, seconds: float) -> Result:
        async with servers.llama(self.programs) as server:
            return await self.measure("Direct", server, server.url, seconds)

    async def haproxy(self, maxconn: int, seconds: float, trial: bool = False) -> Result:
        queue_timeout = QUEUE_TIMEOUT_SHARE * self.workload.timeout
        async with servers.llama(self.programs) as server, servers.haproxy([server], maxconn, queue_timeout) as url:
            return await self.measure(f"HAProxy, `maxconn {maxconn}`", server, url, seconds, trial)

    async def best_maxconn(self, candidates: Sequence[int], seconds: float) -> int:
        if len(candidates) == 1:
            return candidates[0]
        rates = {maxconn: (await self.haproxy(maxconn, seconds, trial=True)).throughput for maxconn in candidates}
        trials = ", ".join(f"{rate:.1f} with {maxconn}" for maxconn, rate in rates.items())
        print(f"Tokens a second by HAProxy's `maxconn`, in trials of {seconds:g} s: {trials}.\n")
        return max(rates, key=rates.__getitem__)

    async def aquifer(self, max_concurrent: str, seconds: float) -> Result:
        limit = int(max_concurrent) if max_concurrent.isdecimal() else max_concurrent
        async with (
            servers.llama(self.programs) as server,
            servers.aquifer(self.programs, {"url": server.url, "max_concurrent": limit}) as node,
        ):
            name = f"Aquifer, `max_concurrent: {limit}`"
            measuring = asyncio.create_task(self.measure(name, server, node.route_url, seconds))
            start, last, changes = time.monotonic(), None, []
            while not (await asyncio.wait([measuring], timeout=0.5))[0]:
                if (current := await node.concurrency_limit()) != last:
                    changes.append(f"{current} at {time.monotonic() - start:.0f} s")
                    last = current
            print(f"The node's limit, from the start of the warm-up: {', '.join(changes)}.\n")
            return measuring.result()


def report(results: dict[str, Result]) -> bool:
    """Prints the table, and returns whether the goals are met. A goal is judged only if its arms have run."""
    columns = ["", "Completed calls", "Failed calls", "Delivered tokens a second", "Tokens for nobody"]
    columns += ["Chat's first token, median", "Worst", "Failed chats"]
    print_table(columns, (result.row() for result in results.values()))
    if (ours := results.get("aquifer")) is None:
        return True
    met = [goal(ours.failed_chats == 0, "no chat fails through Aquifer")]
    if tuned := results.get("haproxy"):
        enough = ours.throughput > 0 and ours.throughput >= MIN_THROUGHPUT_RATIO * tuned.throughput
        rates = f"{ours.throughput:.1f} against {tuned.throughput:.1f}"
        met.append(goal(enough, f"at least {MIN_THROUGHPUT_RATIO} of HAProxy's tokens a second ({rates})"))
    for other in (result for result in results.values() if result is not ours):
        median, worst = (
            statistics.median(ours.waits) / statistics.median(other.waits),
            max(ours.waits) / max(other.waits),
        )
        text = (
            f"a chat waits at most {MAX_WAIT_RATIO} as long as in {other.name} (median {median:.2f}, worst {worst:.2f})"
        )
        met.append(goal(max(median, worst) <= MAX_WAIT_RATIO, text))
    print()
    return all(met)
