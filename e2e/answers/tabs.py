"""Opens a tab in Chromium or in Firefox."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from playwright.async_api import BrowserContext
from websockets.asyncio.client import ClientConnection

from chromium import set_offline
from firefox import call


@dataclass(frozen=True)
class Tab:
    goto: Callable[[str], Awaitable[object]]
    evaluate: Callable[[str], Awaitable[object]]
    close: Callable[[], Awaitable[object]]


async def chromium_tab(context: BrowserContext) -> Tab:
    page = await context.new_page()
    await set_offline(await context.new_cdp_session(page), False)
    return Tab(page.goto, page.evaluate, page.close)


async def firefox_tab(firefox: ClientConnection) -> Tab:
    tab = (await call(firefox, "browsingContext.create", type="tab"))["context"]

    async def evaluate(script: str) -> object:
        reply = await call(firefox, "script.evaluate", expression=script, target={"context": tab}, awaitPromise=False)
        return reply["result"].get("value")

    async def goto(url: str) -> None:
        await call(firefox, "browsingContext.navigate", context=tab, url=url, wait="complete")

    async def close() -> None:
        with suppress(RuntimeError):  # a check may have closed it
            await call(firefox, "browsingContext.close", context=tab, promptUnload=True)

    return Tab(goto, evaluate, close)
