"""Runs a batch through a node on llama.cpp's server with OpenAI's SDK, while a user chats. See e2e/README.md."""

import argparse
import asyncio
import json
import statistics
import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Final

import openai

import overload
import servers
from cli import absolute, exit_with, positive
from report import goal, print_table, progress

ENDPOINT: Final = "/v1/chat/completions"
LINE_TOKENS = 16
SINGLE_CALLS = 30  # enough for a median
CHAT_PAUSE = 2  # seconds between the end of a chat and the next one
TIMEOUT = 600
MAX_WAIT_RATIO = 2

Body = dict[str, Any]
# A sender runs the lines, and returns whether each has got its response.
Sender = Callable[[openai.AsyncOpenAI, list[Body]], Coroutine[Any, Any, bool]]


def line(number: int) -> Body:
    messages = [{"role": "user", "content": f"Describe product {number}."}]
    return {"model": "model", "messages": messages, "max_tokens": LINE_TOKENS, "ignore_eos": True}


def is_whole(response: Any) -> bool:  # noqa: ANN401 - decoded JSON
    return bool(response["usage"]["completion_tokens"] == LINE_TOKENS)


async def call(client: openai.AsyncOpenAI, body: Body) -> bool:
    return is_whole(await client.post("/chat/completions", body=body, cast_to=object))


async def one_at_a_time(client: openai.AsyncOpenAI, lines: list[Body]) -> bool:
    return all([await call(client, body) for body in lines[:SINGLE_CALLS]])


async def all_at_once(client: openai.AsyncOpenAI, lines: list[Body]) -> bool:
    return all(await asyncio.gather(*(call(client, body) for body in lines)))


async def as_batch(client: openai.AsyncOpenAI, lines: list[Body]) -> bool:
    requests = [{"custom_id": str(n), "method": "POST", "url": ENDPOINT, "body": body} for n, body in enumerate(lines)]
    content = "\n".join(map(json.dumps, requests)).encode()
    file = await client.files.create(file=("prompts.jsonl", content), purpose="batch")
    batch = await client.batches.create(input_file_id=file.id, endpoint=ENDPOINT, completion_window="24h")
    while batch.status == "in_progress":
        await asyncio.sleep(0.5)
        batch = await client.batches.retrieve(batch.id)
    if batch.status != "completed" or not batch.output_file_id:
        progress(f"  {batch}")
        return False
    results = [json.loads(text) for text in (await client.files.content(batch.output_file_id)).text.splitlines()]
    in_order = [result["custom_id"] for result in results] == [request["custom_id"] for request in requests]
    return in_order and all(is_whole(result["response"]["body"]) for result in results)


@dataclass(frozen=True)
class Arm:
    name: str
    send: Sender
    route: dict[str, object] | None  # None calls the server directly


ARMS = {
    "single": Arm("Behind a single call", one_at_a_time, {"max_concurrent": 1}),
    "batch": Arm("A batch, `max_concurrent: auto`", as_batch, {"batches": "local", "max_concurrent": "auto"}),
    "unlimited": Arm("A batch, no `max_concurrent`", as_batch, {"batches": "local"}),
    "direct": Arm("Direct, all lines at once", all_at_once, None),
}


@dataclass(frozen=True)
class Result:
    seconds: float
    waits: list[float]  # of each chat, until its first token
    succeeded: bool  # all lines and chats

    @property
    def median(self) -> float:
        return statistics.median(self.waits)


async def measure(url: str, send: Sender, lines: int) -> Result:
    """Chats for as long as the lines run. Both use one API key, so only their priority sets them apart."""
    load, start = overload.Load(url, overload.Workload(workers=0, timeout=TIMEOUT, warm_up=0)), time.monotonic()
    async with asyncio.timeout(TIMEOUT), load.batch, load.person, asyncio.TaskGroup() as tasks:
        sending = tasks.create_task(send(load.person, [line(n) for n in range(lines)]))
        chats: list[tuple[float, bool]] = []
        while not (await asyncio.wait([sending], timeout=CHAT_PAUSE))[0] or not chats:
            chats.append(await load.chat(0, topic=len(chats)))
        seconds = time.monotonic() - start
    waits, succeeded = zip(*chats, strict=True)
    progress(f"  first tokens after {', '.join(f'{wait:.1f}' for wait in waits)} s")
    return Result(seconds, list(waits), sending.result() and all(succeeded))


async def run_arm(programs: servers.Programs, arm: Arm, lines: int) -> Result:
    progress(arm.name)
    async with servers.llama(programs) as server:
        if arm.route is None:
            return await measure(server.url, arm.send, lines)
        async with servers.aquifer(programs, {"url": server.url, **arm.route}) as node:
            return await measure(node.route_url, arm.send, lines)


async def run(args: argparse.Namespace) -> bool:
    programs = servers.Programs(args.llama_server, args.model, args.aquifer, args.slots)
    results = {name: await run_arm(programs, ARMS[name], args.lines) for name in args.arms}
    print(f"{args.lines} lines of {LINE_TOKENS} tokens, {args.slots} slots, and one chat at a time.\n")
    print_table(
        ["", "Seconds", "Chat's first token, median", "Worst"],
        ([ARMS[n].name, f"{r.seconds:.0f}", f"{r.median:.1f} s", f"{max(r.waits):.1f} s"] for n, r in results.items()),
    )
    met = goal(all(r.succeeded for r in results.values()), "every line and every chat gets its response")
    for name, result in results.items():
        if ARMS[name].send is as_batch and "single" in results:
            ratio = result.median / results["single"].median
            text = f"a chat waits at most {MAX_WAIT_RATIO} times as long as behind a single call (median {ratio:.2f})"
            met &= goal(ratio <= MAX_WAIT_RATIO, f"{ARMS[name].name}: {text}")
    return met


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--arms", nargs="+", choices=ARMS, default=list(ARMS), help="what to run")
    add("--lines", type=positive, default=100, help="lines of the batch")
    add("--slots", type=positive, default=4, help="calls that the server runs at once")
    for program in "--aquifer", "--llama-server", "--model":
        add(program, type=absolute, required=True, help="a path, which .ci/e2e-batch supplies")
    return parser.parse_args()


if __name__ == "__main__":
    exit_with(run(parse_arguments()))
