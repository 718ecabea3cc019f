"""Three nodes in front of one server: the death of the route's owner should break no answer at the other two."""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass

import openai

import processes
import servers
from processes import Program
from report import goal, print_table, progress

TOKENS = 300
TOKENS_BEFORE_KILL = 20
# A node relays a stream itself only if the route's recent streams were long.
WARM_UP_TOKENS = 24
TIMEOUT = 120
# The seconds that the usage report has to become complete, and then to reveal tokens that are counted twice.
USAGE_PATIENCE, USAGE_LINGER = 30, 10


@dataclass
class Answer:
    events: int = 0  # with text
    finish_reason: str | None = None
    tokens: int = 0  # by the server's own count, which ends the stream
    error: str | None = None

    @property
    def whole(self) -> bool:
        return self.error is None and self.finish_reason == "length" and self.tokens == TOKENS


async def stream(node: Program, user: str, topic: int, tokens: int, answer: Answer) -> None:
    # The SDK's retries would hide failed calls.
    url = f"http://{node.address}/via/llm/v1"
    async with openai.AsyncOpenAI(base_url=url, api_key="person", timeout=TIMEOUT, max_retries=0) as client:
        try:
            async for chunk in await client.chat.completions.create(
                model="model",
                messages=[{"role": "user", "content": f"Tell a long story about the number {topic}."}],
                max_tokens=tokens,
                stream=True,
                stream_options={"include_usage": True},
                extra_headers={"X-Aqueduct-User-Id": user},
                extra_body={"ignore_eos": True},
            ):
                for choice in chunk.choices:
                    answer.events += bool(choice.delta.content)
                    answer.finish_reason = choice.finish_reason or answer.finish_reason
                if chunk.usage:
                    answer.tokens = chunk.usage.completion_tokens
        except Exception as error:  # noqa: BLE001 - inside a stream, the SDK passes on its HTTP library's errors
            answer.error = type(error).__name__


async def warm_up(nodes: Sequence[Program]) -> Program:
    """Streams at each node, and returns the route's owner."""
    for _ in range(2):
        answers = [Answer() for _ in nodes]
        await asyncio.gather(*(stream(nodes[i], "warm-up", i, WARM_UP_TOKENS, a) for i, a in enumerate(answers)))
        if any(answer.tokens != WARM_UP_TOKENS for answer in answers):
            raise RuntimeError(f"the warm-up failed: {answers}")
    [route] = (await servers.get(f"http://{nodes[0].address}/routes")).json()["routes"]
    return next(node for node in nodes if node.env["AQUIFER_CLUSTER_SELF_ID"] == route["owner_id"])


async def kill_in_mid_answer(owner: Program, others: Sequence[Program], count: int) -> list[Answer]:
    answers = [Answer() for _ in range(count)]
    streams = [asyncio.create_task(stream(others[i % 2], "reader", i, TOKENS, a)) for i, a in enumerate(answers)]
    while min(answer.events for answer in answers) < TOKENS_BEFORE_KILL:
        if (await asyncio.wait(streams, timeout=0.02))[0]:
            raise RuntimeError(f"an answer ended before all had begun: {answers}")
    owner.kill()
    progress(f"  killed the owner after {', '.join(str(answer.events) for answer in answers)} events")
    await asyncio.gather(*streams)
    return answers


async def counted_tokens(node: Program) -> int:
    rows = (await servers.get(f"http://{node.address}/usage?user_id=reader")).json()["usage"]
    return sum(row["output_tokens"] for row in rows)


async def settled_usage(nodes: Sequence[Program], expected: int) -> list[int]:
    """Returns the output tokens in the usage report of each node."""
    deadline = time.monotonic() + USAGE_PATIENCE
    while await counted_tokens(nodes[0]) < expected and time.monotonic() < deadline:
        await asyncio.sleep(1)
    await asyncio.sleep(USAGE_LINGER)
    return [await counted_tokens(node) for node in nodes]


async def check(programs: servers.Programs) -> bool:
    """Prints the table, and returns whether the goals are met. The server has its default flags, but for its size."""
    address = processes.free_address()
    options = f"--port {address.split(':')[1]} --parallel {programs.slots}"
    options += f" --ctx-size {programs.slots * servers.CONTEXT_PER_SLOT}"
    server = [str(programs.llama_server), "--model", str(programs.model), *options.split()]
    route = {"urls": [f"http://{address}"], "max_concurrent": programs.slots}
    progress(f"three nodes: {programs.slots} answers of {TOKENS} tokens")
    # Threads that spin while they wait would take CPU time from the nodes and the clients.
    async with servers.running(server, f"http://{address}/health", OMP_WAIT_POLICY="passive"):
        with processes.cluster({"llm": route}, [(str(programs.aquifer), {})] * 3) as nodes:
            owner = await warm_up(nodes)
            others = [node for node in nodes if node is not owner]
            answers = await kill_in_mid_answer(owner, others, programs.slots)
            reported = sum(answer.tokens for answer in answers)
            counted = await settled_usage(others, reported)
    print(
        f"Three nodes; two stream {len(answers)} answers of {TOKENS} tokens. The third owns the route, and is killed.\n"
    )
    print_table(
        ["Events with text", "`finish_reason`", "Tokens by the server's count", "Error"],
        ([a.events, a.finish_reason or "none", a.tokens or "none", a.error or "none"] for a in answers),
    )
    whole = sum(answer.whole for answer in answers)
    figures = f"{counted[0]} and {counted[1]}, against the server's {reported}"
    met = [
        goal(whole == len(answers), f"every answer ends whole ({whole} of {len(answers)})"),
        goal(reported > 0 and counted == [reported] * 2, f"both nodes' usage reports have each token once ({figures})"),
    ]
    return all(met)
