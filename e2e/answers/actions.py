"""Checks what users and operators do: stop, reload, go back, use an ordinary application, and roll back."""

import asyncio
import difflib
import time
from dataclasses import replace
from pathlib import Path

from chats import Browser
from cuts import uncut
from deployment import deployed
from report import goal, progress

# A page that is replaced does not enter the back/forward cache.
STOP, LEAVE, CLOSE = "void chat.stop()", "void location.replace('/elsewhere')", "closing the tab"
STOPS = [
    ("fetch", "void chat.cancel()"),
    ("use-chat", STOP),
    ("named-chat", STOP),
    *((page, action) for page in ("fetch", "event-source") for action in (STOP, LEAVE, CLOSE)),
]


async def check_stop(browser: Browser, page: str, action: str, resumed: bool) -> bool:
    async with browser.open(page) as chat:
        await chat.ask()
        if resumed:
            await (chat.load() if page == "named-chat" else chat.network.reset_for(0))
            await chat.wait_for("chat.answer.end || chat.answer.text.includes('7')")
        start = time.time()
        await (chat.tab.close() if action == CLOSE else chat.tab.evaluate(action))
        await asyncio.sleep(2)
        delay = min(chat.times("stopped"), default=float("inf")) - start
    name = f"{'resumed ' if resumed else ''}{page} in {browser.name}"
    return goal(0 < delay < 1 and chat.runs() == 1, f"{name}: the model stops {delay:.2f} s after {action}")


async def check_reload(browser: Browser) -> bool:
    expected = asyncio.create_task(uncut(browser, "use-chat"))
    async with browser.open("named-chat") as chat:
        await chat.ask()
        for _ in range(2):
            await chat.load()
            await chat.wait_for("chat.answer.end || chat.answer.text")
        answer = await chat.answer(until="chat.answer.end || chat.answer.text.endsWith('END')")
        await chat.load()
        after = await chat.answer(until="true")
    whole, leftover = answer.text == (await expected).text, answer.end + after.text + after.end
    text = f"useChat in {browser.name} after two reloads: whole {whole}, {chat.runs()} runs, then {leftover!r}"
    return goal(whole and chat.runs() == 1 and not leftover, text)


async def check_back(browser: Browser, page: str) -> bool:
    expected = asyncio.create_task(uncut(browser, page))
    async with browser.open(page) as chat:
        await chat.ask()
        await chat.tab.evaluate("void location.assign('/elsewhere')")
        await asyncio.sleep(8)
        await chat.tab.evaluate("void history.back()")
        await asyncio.sleep(3)
        answer = await chat.answer()
    whole = answer == await expected
    if not whole:
        progress(f"{chat.host} after Back:\n  got  {answer}\n  want {await expected}")
    return goal(whole and chat.runs() == 1, f"{page} in {browser.name} after Back: whole {whole}, {chat.runs()} runs")


async def shop(browser: Browser, arm: str) -> list[str]:
    """Returns what the page and the backend got."""
    async with browser.open("shop", arm) as chat:
        await chat.tab.evaluate("void chat.ask()")
        answer = await chat.answer()
    requests = [chat.anonymize(request) for _, request in chat.deployment.events("request") if chat.host in request]
    return [answer.end, *map(str, answer.details), *requests]


async def check_ordinary(browser: Browser) -> bool:
    untagged, tagged = await asyncio.gather(shop(browser, "untagged"), shop(browser, "replay"))
    for line in difflib.unified_diff(untagged, tagged, "untagged", "tagged", n=0, lineterm=""):
        progress(line)
    text = f"{len(untagged) - 1} requests and responses in {browser.name} are the same with the tag"
    return goal(tagged == untagged and tagged[0] == "done", text)


async def check_rollback(browser: Browser, aquifer: Path, old: Path) -> bool:
    async with deployed("starlette", aquifer) as deployment:
        browser = replace(browser, deployments={"starlette": deployment})
        async with (
            browser.open("fetch") as running,
            browser.open("fetch") as later,
            browser.open("fetch") as cut,
            browser.open("late-headers") as cut_early,
        ):
            await running.ask()
            await deployment.replace_nodes(old)
            await asyncio.gather(later.ask(), cut.ask(), cut_early.ask())
            await asyncio.gather(cut.network.reset_for(3), cut_early.network.reset_for(3))
            chats = [later, running, cut, cut_early]
            ends = [(await chat.answer()).end.partition(":")[0] for chat in chats]
            runs = [chat.runs() for chat in chats]
    met = ends == ["done", "TypeError", "done", "done"] and set(runs) == {1}
    return goal(met, f"after a rollback, four POSTs in {browser.name} run {runs} times and end with {ends}")
