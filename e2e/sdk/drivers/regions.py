"""Streams calls with OpenAI's SDK for `aquifer-scenario route-regions`.

It reads a plan as one line of JSON, prints an empty line when the plan's clock starts, and then prints the results.
All times are in seconds.
"""

import asyncio
import dataclasses
import json
import sys
import time
from typing import TypedDict

import openai


class Call(TypedDict):
    url: str
    user: str
    prompt: str
    start: float


@dataclasses.dataclass
class Result:
    served_by: str = ""
    first_token: float = 0  # since the call was due; 0 if there was none
    text: str = ""
    error: str = ""
    finished: bool = False  # false if the plan has ended first


async def stream(client: openai.AsyncOpenAI, call: Call, due: float, result: Result) -> None:
    await asyncio.sleep(due - time.monotonic())
    try:
        async with await client.chat.completions.create(
            model="simulated",
            messages=[{"role": "user", "content": call["prompt"]}],
            stream=True,
            extra_headers={"X-Aqueduct-User-ID": call["user"]},
        ) as chunks:
            result.served_by = chunks.response.headers.get("X-Aquifer-Served-By-Region", "")
            async for chunk in chunks:
                if chunk.choices and (text := chunk.choices[0].delta.content):
                    result.first_token = result.first_token or time.monotonic() - due
                    result.text += text
    except Exception as error:  # noqa: BLE001 - inside a stream, the SDK passes on its HTTP library's errors
        result.error = f"{type(error).__name__}: {error}"
    result.finished = True


async def run(calls: list[Call], seconds: float) -> list[Result]:
    # The SDK's retries would hide failed calls. Its default of 5 s to connect is too short on a busy machine.
    urls = {call["url"] for call in calls}
    clients = {url: openai.AsyncOpenAI(base_url=url, api_key="simulated", max_retries=0, timeout=600) for url in urls}
    for client in clients.values():
        _ = client.chat.completions  # the SDK imports its resources on first use
    results = [Result() for _ in calls]
    print(flush=True)
    start = time.monotonic()
    tasks = [
        asyncio.create_task(stream(clients[call["url"]], call, start + call["start"], result))
        for call, result in zip(calls, results, strict=True)
    ]
    _, unfinished = await asyncio.wait(tasks, timeout=seconds)
    for task in unfinished:
        task.cancel()
    await asyncio.gather(*unfinished, return_exceptions=True)
    return results


if __name__ == "__main__":
    plan = json.loads(sys.stdin.readline())
    print(json.dumps([dataclasses.asdict(r) for r in asyncio.run(run(plan["calls"], plan["seconds"]))]))
