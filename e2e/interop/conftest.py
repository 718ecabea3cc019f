"""Starts the nodes under test and the only server that they can reach."""

import contextlib
import json
import os
import queue
from collections.abc import Iterator
from dataclasses import dataclass
from email.message import Message
from pathlib import Path
from typing import Any

import pytest

import mock_http
from processes import Program, free_address, require_loopback

TOKEN = "the-token-of-the-interop-tests"
AQUIFER = os.environ["AQUIFER"]


def pytest_sessionstart() -> None:
    """The suites make up URLs for jobs, webhooks and pools, so they must not run where those could lead anywhere."""
    require_loopback(".ci/e2e-interop")


@dataclass
class Mock:
    """A target and a receiver. /bytes/N responds with N quotation marks, and every other path with "pong"."""

    url: str
    pushes: queue.Queue[tuple[Message, Any]]


@pytest.fixture(scope="session")
def mock() -> Iterator[Mock]:
    pushes: queue.Queue[tuple[Message, Any]] = queue.Queue()

    class Handler(mock_http.Handler):
        def respond(self) -> None:
            request = self.read_body()
            if self.path == "/push":
                pushes.put((self.headers, json.loads(request)))
            size = self.path.removeprefix("/bytes/")
            body = b'"' * int(size) if size.isdecimal() else b"pong"
            self.send(200, {"Content-Type": "text/plain"}, body)

        do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = do_TRACE = do_QUERY = respond

    with mock_http.Server(Handler) as server:
        yield Mock(f"http://localhost:{server.server_port}", pushes)


def node_environment(folder: Path) -> dict[str, str]:
    return {
        "DB_PATH": str(folder / "db"),
        "AQUIFER_ALLOWED_URL_DOMAINS": "localhost",
        "AQUIFER_ALLOWED_WEBHOOK_DOMAINS": "localhost",
    }


@contextlib.contextmanager
def running_node(folder: Path, **settings: str) -> Iterator[str]:
    """Runs a node with MCP and A2A, and yields its URL."""
    port = free_address().split(":")[1]
    url = f"http://localhost:{port}"
    settings |= {"PORT": port, "AQUIFER_ADAPTER": "a2a", "AQUIFER_MCP_HTTP": "true"}
    program = Program([AQUIFER, "serve"], f"{url}/ready", node_environment(folder) | settings)
    with program.cleanup:
        program.start()
        yield url
        assert program.process.poll() is None, "the node has exited"


@pytest.fixture(scope="session")
def open_node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with running_node(tmp_path_factory.mktemp("open")) as url:
        yield url


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A node that requires TOKEN."""
    with running_node(tmp_path_factory.mktemp("node"), AQUIFER_API_TOKENS=TOKEN) as url:
        yield url


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"
