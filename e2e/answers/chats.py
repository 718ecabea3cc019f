"""One page with its own host name and network."""

import asyncio
import itertools
import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from deployment import BUILD, DOMAIN, Deployment
from relay import Relay, relay_to
from sites import eventually
from tabs import Tab
from visit import loading

# Each page's application and query.
PAGES = {
    "use-chat": ("node", "page=use_chat"),
    "named-chat": ("node", "page=use_chat&named"),
    "mcp": ("node", "page=mcp"),
    "gradio": ("gradio", ""),
    "event-source": ("starlette", "page=event_source"),
    "fetch": ("starlette", "page=fetch&path=text"),
    "gzip": ("starlette", "page=fetch&path=gzip"),
    "late-headers": ("starlette", "page=fetch&path=late&listed=/late"),
    "shop": ("starlette", "page=shop"),
}
PATIENCE = 90  # seconds until a page hangs
serials = itertools.count()


@dataclass(frozen=True)
class Answer:
    text: str
    details: list[object]
    end: str  # "done", an error, or empty


@dataclass(frozen=True)
class Chat:
    tab: Tab
    network: Relay
    deployment: Deployment
    host: str
    query: str

    async def load(self) -> None:
        await self.tab.goto(f"https://{self.host}:{self.network.port}/?{self.query}")
        if not self.query:
            await self.tab.evaluate((BUILD / "gradio.js").read_text())
        if not await self.wait_for("'chat' in globalThis"):
            raise RuntimeError(f"{self.host} did not load")

    async def wait_for(self, condition: str) -> bool:
        deadline = time.monotonic() + PATIENCE
        while not (met := await self.tab.evaluate(condition)) and time.monotonic() < deadline:
            await asyncio.sleep(1)
        return bool(met)

    async def ask(self) -> None:
        """Returns once the model has run for two seconds."""
        before = self.runs()
        await self.tab.evaluate("void chat.ask()")
        if not await eventually(lambda: self.runs() > before, PATIENCE):
            raise RuntimeError(f"the question of {self.host} did not reach the model")
        await asyncio.sleep(2)

    async def answer(self, until: str = "chat.answer.end") -> Answer:
        await self.wait_for(until)
        await asyncio.sleep(1)  # for the last rendering
        return Answer(**json.loads(self.anonymize(str(await self.tab.evaluate("JSON.stringify(chat.answer)")))))

    def anonymize(self, text: str) -> str:
        return text.replace(f":{self.network.port}", "").replace(self.host, "HOST")

    def times(self, event: str) -> list[float]:
        return [when for when, name in self.deployment.events(self.host) if name == event]

    def runs(self) -> int:
        return len(self.times("started"))


@dataclass(frozen=True)
class Browser:
    name: str
    new_tab: Callable[[], Awaitable[Tab]]
    deployments: dict[str, Deployment]

    @asynccontextmanager
    async def open(self, page: str, arm: str = "replay") -> AsyncIterator[Chat]:
        """Loads a page. The arm "direct" bypasses the nodes, and "untagged" lacks the script."""
        app, query = PAGES[page]
        deployment = self.deployments[app]
        host = f"{arm}-{page}-{self.name.lower()}-{next(serials)}.{DOMAIN}"
        async with relay_to(deployment.address) as network:
            async with loading:
                chat = Chat(await self.new_tab(), network, deployment, host, query)
                await chat.load()
            yield chat
            with suppress(TimeoutError):  # Chromium may ignore it during a navigation
                await asyncio.wait_for(chat.tab.close(), 10)
