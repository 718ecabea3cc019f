"""Runs Debian's Chromium under Playwright."""

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from playwright.async_api import BrowserContext, CDPSession, async_playwright

HOSTS = "MAP *.test 127.0.0.1, MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND"


@asynccontextmanager
async def running_chromium(back_forward_cache: bool = False) -> AsyncIterator[BrowserContext]:
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=[f"--host-resolver-rules={HOSTS}", "--ignore-certificate-errors", "--disable-gpu"],
            ignore_default_args=["--disable-back-forward-cache"] if back_forward_cache else [],
        )
        yield await browser.new_context(viewport={"width": 400, "height": 300})


async def set_offline(devtools: CDPSession, offline: bool) -> None:
    """Sets navigator.onLine. Without a latency, Chromium reports the real state, and loopback counts as offline."""
    state = {"offline": offline, "latency": 1, "downloadThroughput": -1, "uploadThroughput": -1}
    await devtools.send("Network.overrideNetworkState", state)
