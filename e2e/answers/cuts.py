"""Cuts the network during an answer, and compares the result with that of an uncut direct run."""

import asyncio
import time
from collections.abc import Awaitable

from playwright.async_api import Error

from chats import Answer, Browser, Chat
from report import goal, print_table, progress
from visit import Cut

CLIENTS = ["use-chat", "event-source", "gradio", "mcp", "gzip", "late-headers"]
# After reset-0, Chromium itself repeats a request that has no headers yet.
CUTS = [Cut("reset", 0), *(Cut(kind, seconds) for kind in ("reset", "silent") for seconds in (3, 60))]


async def uncut(browser: Browser, client: str) -> Answer:
    async with browser.open(client, "direct") as chat:
        await chat.ask()
        answer = await chat.answer()
    if answer.end != "done" or not answer.text.endswith("END"):
        raise RuntimeError(f"{client} fails without a cut: {answer}")
    return answer


async def interrupted(chat: Chat, cut: Cut) -> Answer:
    await chat.ask()
    await (chat.network.silence_for if cut.kind == "silent" else chat.network.reset_for)(cut.seconds)
    online = time.monotonic()
    try:
        shown = await chat.tab.evaluate("chat.answer.text.length")
        if not await chat.wait_for(f"chat.answer.end || chat.answer.text.length > {shown}"):
            return Answer("", [], "")
        progress(f"{chat.host} continues or fails {time.monotonic() - online:.0f} s after {cut}")
        return await chat.answer()
    except Error:  # Gradio reloads its page after an error
        return Answer("", [], "the page is gone")


async def cell(browser: Browser, client: str, arm: str, cut: Cut, expected: Awaitable[Answer]) -> str:
    async with browser.open(client, arm) as chat:
        answer = await interrupted(chat, cut)
    if arm == "replay" and answer != await expected:
        progress(f"{chat.host}, {cut}:\n  got  {answer}\n  want {await expected}")
    if chat.runs() != 1:
        return f"{chat.runs()} runs"
    if answer.end != "done":
        return "error" if answer.end else "hangs"
    return "whole" if answer == await expected else "differs"


async def check_cuts(clients: list[tuple[Browser, str]], arms: list[str]) -> bool:
    rows = {}
    async with asyncio.TaskGroup() as group:
        for browser, client in clients:
            expected = group.create_task(uncut(browser, client))
            for arm in arms:
                tasks = [group.create_task(cell(browser, client, arm, cut, expected)) for cut in CUTS]
                rows[client, browser.name, arm] = tasks
    table = [[*names, *(task.result() for task in tasks)] for names, tasks in rows.items()]
    print()
    print_table(["client", "browser", "arm", *map(str, CUTS)], table)
    results = [result for _, _, arm, *cells in table if arm == "replay" for result in cells]
    return goal(set(results) == {"whole"}, f"{results.count('whole')} of {len(results)} answers are whole with replay")
