"""One page in Chromium, which exchanges a message a second with its site while its network is cut."""

import asyncio
import time
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field

from playwright.async_api import BrowserContext, CDPSession, Error, Page, WebSocket

from chromium import set_offline
from relay import Relay, relay_to
from sites import BUILD, OWN_PAGE, Site, eventually

AFTER_CUT = 10  # seconds in which messages still count
CATCH_UP = 45  # further seconds until a missing message is lost
LISTENERS = "for (const type of ['offline', 'online']) addEventListener(type, () => console.log('event', type))"

# Loading takes most of the CPU time. Several pages at once would make the others miss their heartbeats.
loading = asyncio.Lock()


@dataclass(frozen=True)
class Cut:
    kind: str
    seconds: int

    def __str__(self) -> str:
        return f"{self.kind}-{self.seconds}"


@dataclass
class Visit:
    site: Site
    arm: str
    cut: Cut
    losses: str = "-"
    faults: list[str] = field(default_factory=list)
    trace: list[str] = field(default_factory=list)
    received: list[int] = field(default_factory=list)
    events: list[str] = field(default_factory=list)

    @property
    def host(self) -> str:
        """Each page has its own domain, and so its own process and navigator.onLine."""
        return f"{self.site.name}-{self.arm}-{self.cut}.test"

    async def run(self, context: BrowserContext) -> None:
        async with relay_to(self.site.addresses[self.arm]) as network, AsyncExitStack() as stack:
            async with loading:
                page = await stack.enter_async_context(await context.new_page())
                devtools = await context.new_cdp_session(page)
                await set_offline(devtools, False)
                if not await self.load(page, network):
                    self.faults.append("never connected")
                    return
            await eventually(lambda: len(self.received) >= 3, CATCH_UP)  # Socket.IO completes its upgrade meanwhile
            await page.evaluate(LISTENERS)
            first = int(time.time()) + 1
            seconds = range(first, first + 2 + self.cut.seconds + AFTER_CUT)
            await asyncio.gather(self.send(page, seconds), self.interrupt(devtools, network))
            await eventually(lambda: self.lost(seconds) == (0, 0), CATCH_UP)
            await asyncio.sleep(3)  # for late repeats
            self.judge(seconds)
            self.log("the page leaves")
            with suppress(Error):  # NiceGUI may be reloading
                await page.goto("about:blank")
            if self.arm == "replay" and not await eventually(lambda: not self.connected(), 10):
                self.faults.append("still connected after leaving")

    async def load(self, page: Page, network: Relay) -> bool:
        page.on("console", lambda message: self.read_console(message.text))
        page.on("pageerror", lambda error: self.log(f"error {error}"))
        page.on("websocket", lambda socket: self.log_frames(socket))
        if self.site.name in OWN_PAGE:
            await page.add_init_script(path=BUILD / f"{self.site.name}.js")
        await page.goto(f"http://{self.host}:{network.port}/", wait_until="commit")
        return await eventually(self.connected, 60)

    def connected(self) -> bool:
        return self.site.backend.open_websockets(self.host) > 0

    async def send(self, page: Page, seconds: range) -> None:
        for second in seconds:
            await asyncio.sleep(second - time.time())
            with suppress(Error):  # the message counts as lost
                await page.evaluate(f"void send('{self.host}/{second}')")

    async def interrupt(self, devtools: CDPSession, network: Relay) -> None:
        await asyncio.sleep(2)
        self.log("the cut begins")
        await set_offline(devtools, self.cut.kind == "offline")
        await (network.silence_for if self.cut.kind == "silent" else network.reset_for)(self.cut.seconds)
        await set_offline(devtools, False)
        self.log("the cut ends")

    def lost(self, seconds: range) -> tuple[int, int]:
        return len({*seconds} - {*self.received}), len({*seconds} - {*self.site.received(self.host)})

    def judge(self, seconds: range) -> None:
        to_page, to_backend = self.lost(seconds)
        self.losses = f"{to_page} / {to_backend}"
        if to_page or to_backend:
            self.faults.append("lost messages")
        # Rails runs a connection's messages on several threads, so only the page checks their order.
        if self.received != sorted(set(self.received)):
            self.faults.append("repeated or reordered at the page")
        if len(recorded := self.site.received(self.host)) > len(set(recorded)):
            self.faults.append("repeated at the backend")
        if (connections := len(self.site.backend.websockets(self.host))) != 1:
            self.faults.append(f"{connections} connections to the backend")
        if self.cut.kind == "offline" and self.events != ["offline", "online"]:
            self.faults.append(f"the application got the events {self.events}")

    def read_console(self, text: str) -> None:
        self.log(f"console {text}")
        match text.split():
            case ["received", second]:
                self.received.append(int(second))
            case ["event", name]:
                self.events.append(name)

    def log_frames(self, socket: WebSocket) -> None:
        self.log(f"socket {socket.url}")
        socket.on("framesent", lambda frame: self.log(f"> {frame}"))
        socket.on("framereceived", lambda frame: self.log(f"< {frame}"))
        socket.on("close", lambda _: self.log("socket closed"))

    def log(self, text: str) -> None:
        self.trace.append(f"{time.time():.2f} {text:.400}\n")
