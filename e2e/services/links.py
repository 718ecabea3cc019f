"""A repository with many pages, the links that a crawler finds in them, and a visitor who loads a whole page."""

import asyncio
import html
import random
import re
import time
from pathlib import Path

import httpx

from arms import BACKEND, execute

COMMITS = 40
MODULES = 8
LINES = 100
VISITOR_TIMEOUT = 30
BROWSER = {
    "User-Agent": "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
    "Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
}
LINK = re.compile(r'<a\s[^>]*?href="([^"#]+)')
ASSETS = {  # by the Accept header of their requests
    "text/css,*/*;q=0.1": re.compile(r'<link rel="stylesheet" href="([^"]+)'),
    "*/*": re.compile(r'<script\s[^>]*?src="([^"]+)'),
    "image/avif,image/webp,image/*,*/*;q=0.8": re.compile(r'<img\s[^>]*?src="([^"]+)'),
}


async def commit_history(folder: Path) -> None:
    """Gives each file a page, a blame and a history in each commit, so that a crawler never runs out of links."""
    rng = random.Random(0)
    modules = [[f"value_{i} = compute({i}, 'text')\n" for i in range(LINES)] for _ in range(MODULES)]
    (folder / "README.md").write_text("# Storm\n\nComputes values.\n")
    for commit in range(COMMITS):
        for number, lines in enumerate(modules):
            if rng.random() < 0.5:
                lines[rng.randrange(LINES)] = f"changed_{commit} = compute({commit}, 'other')\n"
            (folder / f"module_{number}.py").write_text("".join(lines))
        await execute("git", "add", ".", cwd=folder)
        await execute("git", "commit", "--allow-empty", f"--message=Change {commit}", cwd=folder)


def local_paths(pattern: re.Pattern[str], page: str) -> list[str]:
    targets = (html.unescape(target).removeprefix(BACKEND) for target in pattern.findall(page))
    return list(dict.fromkeys(path for path in targets if path.startswith("/") and not path.startswith("//")))


class Frontier:
    """The paths that a crawler has found. It takes them in random order, and starts again when none is left."""

    def __init__(self, start: str) -> None:
        self.known = {start}
        self.waiting = [start]
        self.rng = random.Random(0)

    def take(self) -> str:
        self.waiting = self.waiting or sorted(self.known)
        return self.waiting.pop(self.rng.randrange(len(self.waiting)))

    def follow(self, response: httpx.Response) -> None:
        if response.headers.get("Content-Type", "").startswith("text/html"):
            found = [path for path in local_paths(LINK, response.text) if path not in self.known]
            self.known.update(found)
            self.waiting += found


async def first_visit(url: str, path: str, address: str) -> float:
    """Returns the time of a page and its assets for a browser without a cache or cookies. A failure takes for ever."""
    start = time.monotonic()
    transport = httpx.AsyncHTTPTransport(local_address=address, verify=False, limits=httpx.Limits(max_connections=6))
    client = httpx.AsyncClient(transport=transport, base_url=url, headers=BROWSER, timeout=None)
    try:
        async with asyncio.timeout(VISITOR_TIMEOUT), client:
            page = (await client.get(path)).raise_for_status()
            requests = [
                client.get(asset, headers={"Accept": accept, "Referer": url + path}, follow_redirects=True)
                for accept, pattern in ASSETS.items()
                for asset in local_paths(pattern, page.text)
            ]
            if not requests:
                raise RuntimeError(f"{path} has no assets")
            assets = await asyncio.gather(*requests, return_exceptions=True)
    except TimeoutError, httpx.HTTPError:
        return float("inf")
    whole = all(isinstance(asset, httpx.Response) and asset.is_success for asset in assets)
    return time.monotonic() - start if whole else float("inf")
