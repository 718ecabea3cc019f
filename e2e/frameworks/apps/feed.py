"""Every site sends each connection the Unix time once a second, and appends the pages' messages to a file."""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable


async def send_seconds(send: Callable[[int], Awaitable[None]]) -> None:
    """Skips no second, even on a busy machine."""
    for second in itertools.count(int(time.time()) + 1):
        await asyncio.sleep(second - time.time())
        await send(second)


def record(text: str) -> None:
    with open("received", "a") as file:
        file.write(f"{text}\n")
