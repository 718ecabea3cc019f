"""Follows links and reloads in Firefox, which closes a page's sockets before pagehide.

Playwright needs its own build of Firefox, so this module uses WebDriver BiDi.
"""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from websockets.asyncio.client import ClientConnection, connect

import servers
from processes import Program, free_address
from sites import Site, eventually
from visit import loading

HOST = "firefox.test"
FOLLOW_LINK = "Object.assign(document.createElement('a'), {href: `/?page=${Date.now()}`}).click()"

calling = asyncio.Lock()


@asynccontextmanager
async def running_firefox() -> AsyncIterator[ClientConnection]:
    address = free_address()
    command = ["firefox-esr", "--headless", "--profile", ".", "--remote-debugging-port", address.split(":")[1]]
    program = Program(command, f"http://{address}/", {})
    program.env["HOME"] = program.folder
    Path(program.folder, "user.js").write_text(f'user_pref("network.dns.localDomains", "{HOST}");\n')
    async with servers.started(program) as process, connect(f"ws://{address}/session", ping_interval=None) as firefox:
        await call(firefox, "session.new", capabilities={"alwaysMatch": {"acceptInsecureCerts": True}})
        yield firefox
        await call(firefox, "browser.close")
        await asyncio.to_thread(process.wait)


async def call(firefox: ClientConnection, method: str, **params: object) -> dict[str, Any]:
    async with calling:
        await firefox.send(json.dumps({"id": 1, "method": method, "params": params}))
        response = json.loads(await firefox.recv())
    if response["type"] != "success":
        raise RuntimeError(f"{method}: {response}")
    return dict(response["result"])


async def browse(firefox: ClientConnection, site: Site) -> tuple[int, int]:
    """Returns the backend's connections after four links and four reloads, and after the tab has closed."""
    tab = (await call(firefox, "browsingContext.create", type="tab"))["context"]

    async def navigate(script: str) -> None:
        before = len(site.backend.websockets(HOST))
        async with loading:
            await call(firefox, "script.evaluate", expression=script, target={"context": tab}, awaitPromise=False)
            if not await eventually(lambda: len(site.backend.websockets(HOST)) > before, 60):
                raise RuntimeError(f"{site.name} opened no WebSocket in Firefox")
        await asyncio.sleep(0.5)

    await navigate(f"location = 'http://{HOST}:{site.addresses['replay'].split(':')[1]}/'")
    for script in [FOLLOW_LINK, "location.reload()"] * 4:
        await navigate(script)
    await eventually(lambda: site.backend.open_websockets(HOST) == 1, 10)
    after_links = site.backend.open_websockets(HOST)
    await call(firefox, "browsingContext.close", context=tab, promptUnload=True)
    await eventually(lambda: site.backend.open_websockets(HOST) == 0, 10)
    return after_links, site.backend.open_websockets(HOST)
