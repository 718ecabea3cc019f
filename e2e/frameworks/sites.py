"""Runs each framework's site, and a node in front of it."""

import asyncio
import shutil
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import servers
from processes import Program, free_address
from relay import Relay, relay_to

APPS = Path(__file__).parent / "apps"
BUILD = Path(__file__).parents[1] / "build/frameworks"

RAILS = "puma --environment production --bind tcp://127.0.0.1:{port} {apps}/config.ru"
COMMANDS = {
    "rails": RAILS,
    "rails-6": RAILS,
    "socketio": "node {apps}/socketio_site.ts {port}",
    "trpc": "node {apps}/trpc_site.ts {port}",
    "channels": "daphne --port {port} channels_site:application",
    "chainlit": "chainlit run --headless --port {port} {apps}/chainlit_site.py",
    "nicegui": "python {apps}/nicegui_site.py {port}",
    "streamlit": "streamlit run --server.headless true --server.port {port} {apps}/streamlit_site.py",
}
# These bring their own page, so the browser injects the script that acts as its user.
OWN_PAGE = {"chainlit", "nicegui", "streamlit"}


@dataclass(frozen=True)
class Site:
    name: str
    addresses: dict[str, str]  # by arm
    backend: Relay
    folder: Path

    def received(self, host: str) -> list[int]:
        """Returns the numbers of the messages that the application got from a page."""
        messages = (line.partition("/") for line in (self.folder / "received").read_text().split())
        return [int(number) for sender, _, number in messages if sender == host]


def application(name: str) -> Program:
    address = free_address()
    command = [word.format(port=address.split(":")[1], apps=APPS) for word in COMMANDS[name].split()]
    program = Program(command, f"http://{address}/", {"PYTHONPATH": str(APPS), "PYTHONDONTWRITEBYTECODE": "1"})
    program.env["HOME"] = program.folder
    files = {
        "public/index.html": APPS / "index.html",
        "public/page.js": BUILD / f"{name}.js",
        ".chainlit/config.toml": APPS / "chainlit.toml",
    }
    for path, source in files.items():
        Path(program.folder, path).parent.mkdir(exist_ok=True)
        shutil.copy(source, Path(program.folder, path))
    Path(program.folder, "received").touch()
    return program


@asynccontextmanager
async def nginx(upstream: str) -> AsyncIterator[str]:
    address = free_address()
    config = (APPS / "nginx.conf").read_text().replace("LISTEN", address).replace("UPSTREAM", upstream)
    async with servers.running(["nginx", "-p", ".", "-e", "stderr", "-c", "config"], f"http://{address}/", config):
        yield address


@asynccontextmanager
async def running_site(name: str, aquifer: Path) -> AsyncIterator[Site]:
    app = application(name)
    async with servers.started(app), relay_to(app.address) as backend, AsyncExitStack() as stack:
        plain, replay = f"127.0.0.1:{backend.port}", free_address()
        command = [str(aquifer), "proxy", "--replay", "--listen", replay, plain]
        await stack.enter_async_context(servers.running(command, f"http://{replay}/", TMPDIR=app.folder))
        if name == "streamlit":  # it has no setting for a script
            plain = await stack.enter_async_context(nginx(plain))
            replay = await stack.enter_async_context(nginx(replay))
        yield Site(name, {"plain": plain, "replay": replay}, backend, Path(app.folder))


async def eventually(condition: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        await asyncio.sleep(0.25)
    return bool(condition())
