"""A mock model. It writes two words a second, and records each run in the file "events" under its prompt."""

import asyncio
import time
from collections.abc import AsyncIterator

WORDS = 60


def record(prompt: str, event: str) -> None:
    with open("events", "a") as file:
        file.write(f"{prompt} {time.time()} {event}\n")


async def generate(prompt: str) -> AsyncIterator[str]:
    record(prompt, "started")
    outcome = "stopped"
    try:
        for i in range(WORDS):
            yield f"wörd{i} "
            await asyncio.sleep(0.5)
        outcome = "finished"
    finally:
        record(prompt, outcome)
    yield "END"
