"""Two llama.cpp servers have a model each. A simulated paid provider has both, and takes what would wait too long."""

import asyncio
import statistics
import time
from dataclasses import dataclass

import openai

import scenario
import servers
from report import goal, print_table, progress

MODELS = ["small", "large"]  # two names for the same weights
SPILL_AFTER = 5
MAX_WAIT = 1.5 * SPILL_AFTER  # until the first token, so it includes the prompt's processing
TOKENS = 48
LIGHT_CALLS = 12
OVERLOAD_RATE, OVERLOAD_SECONDS = 10, 20  # calls a second, and for how long
PAID_KEY = "sk-paid"


@dataclass
class Call:
    model: str
    served_model: str = ""  # llama.cpp accepts any name, and responds with its own
    spilled: bool = False
    wait: float = 0  # until the first token
    failed: bool = False


async def stream(client: openai.AsyncOpenAI, number: int, delay: float = 0) -> Call:
    await asyncio.sleep(delay)
    call, start = Call(MODELS[number % len(MODELS)]), time.monotonic()
    try:
        async for chunk in await client.chat.completions.create(
            model=call.model,
            messages=[{"role": "user", "content": f"Describe product {number}."}],
            max_tokens=TOKENS,
            stream=True,
            extra_body={"ignore_eos": True},
        ):
            if not call.wait and chunk.choices and chunk.choices[0].delta.content:
                call.wait = time.monotonic() - start
            call.served_model, call.spilled = chunk.model, "simulated" in chunk.id
    except Exception as error:  # noqa: BLE001 - inside a stream, the SDK passes on its HTTP library's errors
        progress(f"  call {number} failed: {error}")
        call.failed = True
    return call


def wrong_model(calls: list[Call]) -> int:
    return sum(not call.failed and call.served_model != call.model for call in calls)


def row(name: str, calls: list[Call]) -> list[object]:
    waits = [call.wait for call in calls]
    counts = [len(calls), sum(c.failed for c in calls), wrong_model(calls), sum(c.spilled for c in calls)]
    return [name, *counts, f"{statistics.median(waits):.1f} s", f"{max(waits):.1f} s"]


def new_client(url: str) -> openai.AsyncOpenAI:
    """Returns a client without the SDK's retries, which would hide failed calls."""
    return openai.AsyncOpenAI(base_url=f"{url}/v1", api_key="unused", timeout=120, max_retries=0)


async def measure(url: str) -> tuple[list[Call], list[Call]]:
    """Returns the calls under light load, which are made one at a time, and those under overload."""
    async with new_client(url) as client:
        progress("light load")
        light = [await stream(client, number) for number in range(LIGHT_CALLS)]
        progress("overload")
        numbers = range(OVERLOAD_RATE * OVERLOAD_SECONDS)
        return light, await asyncio.gather(*(stream(client, n, n / OVERLOAD_RATE) for n in numbers))


async def run(programs: scenario.Programs) -> bool:
    async with (
        servers.llama(programs, MODELS[0]) as a,
        servers.llama(programs, MODELS[1]) as b,
        scenario.provider(programs, {PAID_KEY: scenario.AMPLE}, models=",".join(MODELS)) as paid,
    ):
        async with new_client(b.url) as client:
            if not wrong_model([await stream(client, 0)]):
                raise RuntimeError("llama.cpp does not respond with its own model, so a wrong one would go unnoticed")
        backends: list[object] = [{"url": server.url, "max_concurrent": programs.slots} for server in (a, b)]
        backends.append({"url": paid.url, "api_key_env": "PAID_KEY", "spill_after": f"{SPILL_AFTER}s"})
        async with servers.node(programs.aquifer, {"llm": {"backends": backends}}, PAID_KEY=PAID_KEY) as node:
            light, overload = await measure(node.route_url)
    print(f"Two llama.cpp servers with {programs.slots} slots, and a provider with `spill_after: {SPILL_AFTER}s`.\n")
    columns = ["", "Calls", "Failed", "Wrong model", "Spilled", "First token, median", "Worst"]
    print_table(columns, [row("One call at a time", light), row(f"{OVERLOAD_RATE} calls a second", overload)])
    calls = light + overload
    local = [call for call in overload if not call.spilled]
    met = [
        goal(not any(c.failed for c in calls) and not wrong_model(calls), "every call gets its model's response"),
        goal(not any(c.spilled for c in light), "nothing spills under light load"),
        goal(len(MODELS) * programs.slots < len(local) < len(overload), "under overload, both kinds of backend serve"),
        goal(max(c.wait for c in overload) <= MAX_WAIT, f"no call waits more than {MAX_WAIT:g} s for its first token"),
    ]
    return all(met)
