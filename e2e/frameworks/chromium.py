"""Runs Debian's Chromium under Playwright."""

import shutil
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from playwright.async_api import BrowserContext, CDPSession, async_playwright

HOSTS = "MAP *.test 127.0.0.1, MAP *.localhost 127.0.0.1, MAP * ~NOTFOUND"


@asynccontextmanager
async def running_chromium(trusted_keys: Sequence[str] = ()) -> AsyncIterator[BrowserContext]:
    """trusted_keys has the hashes of the servers' CAs. It also turns on the back/forward cache.

    An ignored certificate error would evict a page from that cache.
    """
    trust = f"--ignore-certificate-errors-spki-list={','.join(trusted_keys)}"
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=[f"--host-resolver-rules={HOSTS}", "--ignore-certificate-errors", trust, "--disable-gpu"],
            ignore_default_args=["--disable-back-forward-cache"] if trusted_keys else [],
        )
        yield await browser.new_context(viewport={"width": 400, "height": 300})


async def set_offline(devtools: CDPSession, offline: bool) -> None:
    """Sets navigator.onLine. Without a latency, Chromium reports the real state, and loopback counts as offline."""
    state = {"offline": offline, "latency": 1, "downloadThroughput": -1, "uploadThroughput": -1}
    await devtools.send("Network.overrideNetworkState", state)
