"""Runs the binary in AQUIFER_BIN. Clients reach it through a proxy, and its routes lead to a mock target."""

import base64
import os
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, cast

import httpx2
import pytest
from anyio.from_thread import BlockingPortal, start_blocking_portal

import aquifer
from blocking import BlockingClient
from chat import Chat, run_chat
from servers import PATIENCE, Proxy, Target, serve

TOKEN = "token-of-the-python-tests-0123456789"
SECRET = "whsec_" + base64.b64encode(b"the secret of the python tests..").decode()

type Connect = Callable[..., aquifer.Client]


def site_route(chat: Chat, port: int) -> str:
    return f'  site: {{url: "http://{chat.address}", listen: "127.0.0.1:{port}", replay: true, login_cookie: sid}}\n'


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


@contextmanager
def run_node(directory: Path, target: Target, more_routes: str = "", **settings: str) -> Iterator[int]:
    """Start a node, and yield its port."""
    port = free_port()
    config = directory / "aquifer.yaml"
    routes = "".join(f'  {name}: {{url: "{target.url}"}}\n' for name in ("mock", "openai", "anthropic"))
    routes += f'  web: {{url: "{target.url}", api: http}}\n'
    config.write_text("defaults: {rps: 1000, max_concurrent: 100}\nroutes:\n" + routes + more_routes)
    env = {"AQUIFER_LISTEN": f"127.0.0.1:{port}", "AQUIFER_ALLOWED_URL_DOMAINS": "127.0.0.1"} | settings
    log = directory / "log"
    with (
        log.open("w") as output,
        subprocess.Popen(
            [os.environ["AQUIFER_BIN"], "--config", config], cwd=directory, env=env, stderr=output
        ) as node,
        httpx2.Client(trust_env=False) as http,
    ):
        try:
            deadline = time.monotonic() + PATIENCE
            while True:
                assert node.poll() is None and time.monotonic() < deadline, log.read_text()
                with suppress(httpx2.TransportError):
                    if http.get(f"http://127.0.0.1:{port}/ready").is_success:
                        break
                time.sleep(0.02)
            yield port
        finally:
            node.kill()


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(os.environ):
        if name.lower().endswith("_proxy") or name.startswith(("OPENAI_", "ANTHROPIC_", "AQUIFER_SERVER")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("AQUIFER_TOKEN", TOKEN)


@pytest.fixture(scope="session")
def shared_target() -> Iterator[Target]:
    yield from serve(Target())


@pytest.fixture
def target(shared_target: Target) -> Target:
    shared_target.reset()
    return shared_target


@pytest.fixture(scope="session")
def node_port(tmp_path_factory: pytest.TempPathFactory, shared_target: Target) -> Iterator[int]:
    directory = tmp_path_factory.mktemp("node")
    with run_node(directory, shared_target, AQUIFER_API_TOKENS=TOKEN, AQUIFER_WEBHOOK_SECRET=SECRET) as port:
        yield port


@pytest.fixture(scope="session")
def chat() -> Iterator[Chat]:
    with run_chat() as running:
        yield running


@pytest.fixture
def proxy(node_port: int) -> Iterator[Proxy]:
    yield from serve(Proxy(node_port))


@pytest.fixture
def gate() -> Iterator[threading.Event]:
    """Holds back a part of a reply."""
    event = threading.Event()
    yield event
    event.set()


@pytest.fixture(params=["sync", "async"])
def portal(request: pytest.FixtureRequest) -> Iterator[BlockingPortal | None]:
    """The event loop of a test's asynchronous run, or None in its synchronous run."""
    with ExitStack() as stack:
        yield stack.enter_context(start_blocking_portal()) if request.param == "async" else None


@pytest.fixture
def connect(portal: BlockingPortal | None) -> Iterator[Connect]:
    with ExitStack() as stack:

        def new_client(url: str | None, **options: Any) -> aquifer.Client:  # noqa: ANN401
            if portal:
                client = cast(aquifer.Client, BlockingClient(portal, aquifer.AsyncClient(url, **options)))
            else:
                client = aquifer.Client(url, **options)
            stack.callback(client.close)
            return client

        yield new_client


@pytest.fixture
def client(connect: Connect, proxy: Proxy) -> aquifer.Client:
    return connect(proxy.url)


@pytest.fixture
def job(target: Target) -> aquifer.Submission:
    """A job of a new user, so that no test slows down the next one."""
    return {"user_id": os.urandom(8).hex(), "idempotent_key": "k", "method": "POST", "url": target.url + "/work"}
