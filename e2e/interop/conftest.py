"""Starts the nodes under test and the only server that they can reach."""

import contextlib
import http.server
import json
import os
import queue
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from email.message import Message
from pathlib import Path
from typing import Any

import httpx
import pytest

TOKEN = "the-token-of-the-interop-tests"
AQUIFER = os.environ["AQUIFER"]


def pytest_sessionstart() -> None:
    """The suites make up URLs for jobs, webhooks and pools, so they must not run where those could lead anywhere."""
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        pytest.exit("the network must have only a loopback interface; run .ci/e2e-interop", returncode=2)


@dataclass
class Mock:
    """A target and a receiver. /bytes/N responds with N quotation marks, and every other path with "pong"."""

    url: str
    pushes: queue.Queue[tuple[Message, Any]]


@pytest.fixture(scope="session")
def mock() -> Iterator[Mock]:
    pushes: queue.Queue[tuple[Message, Any]] = queue.Queue()

    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self) -> None:
            request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if self.path == "/push":
                pushes.put((self.headers, json.loads(request)))
            size = self.path.removeprefix("/bytes/")
            body = b'"' * int(size) if size.isdecimal() else b"pong"
            self.send_response(200)
            self.send_header("Content-Type", "text/plain")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

        do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_OPTIONS = do_TRACE = do_QUERY = respond

        def log_message(self, format: str, *args: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield Mock(f"http://localhost:{server.server_port}", pushes)
        server.shutdown()


def node_environment(folder: Path) -> dict[str, str]:
    return {
        "DB_PATH": str(folder / "db"),
        "AQUIFER_ALLOWED_URL_DOMAINS": "localhost",
        "AQUIFER_ALLOWED_WEBHOOK_DOMAINS": "localhost",
    }


@contextlib.contextmanager
def running_node(folder: Path, **settings: str) -> Iterator[str]:
    """Runs a node with MCP and A2A, and yields its URL."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    url = f"http://localhost:{port}"
    settings |= {"PORT": str(port), "AQUIFER_ADAPTER": "a2a", "AQUIFER_MCP_HTTP": "true"}
    with subprocess.Popen([AQUIFER, "serve"], cwd=folder, env=node_environment(folder) | settings) as process:
        try:
            while not is_ready(url):
                assert process.poll() is None, "the node has exited"
                time.sleep(0.05)
            yield url
            assert process.poll() is None, "the node has exited"
        finally:
            process.kill()


def is_ready(url: str) -> bool:
    try:
        return httpx.get(url + "/ready").is_success
    except httpx.TransportError:
        return False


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
