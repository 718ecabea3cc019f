"""Runs programs, nodes and clusters on loopback. servers.py does the same for harnesses that use asyncio."""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import IO
from urllib.parse import urlsplit

PATIENCE = 60  # seconds
QUICK_STOP = {"AQUIFER_SHUTDOWN_QUIESCE_MS": "0"}


def require_loopback(script: str) -> None:
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        sys.exit(f"the network must have only a loopback interface; run {script}")


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


def responds(url: str) -> bool:
    """Reports whether a GET gets a 2xx. It uses no proxy and follows no redirect."""
    parts = urlsplit(url)
    with suppress(OSError, HTTPException), closing(HTTPConnection(parts.netloc, timeout=PATIENCE)) as connection:
        connection.request("GET", parts.path)
        return connection.getresponse().status // 100 == 2
    return False


class Program:
    """A program in a temporary folder, whose file "config" holds config. Of the environment it inherits only PATH."""

    def __init__(self, command: Sequence[str | Path], ready_url: str, env: Mapping[str, str], config: str = "") -> None:
        self.command, self.ready_url, self.config = command, ready_url, config
        self.address = urlsplit(ready_url).netloc
        self.env = {"PATH": os.environ["PATH"], **env}
        self.cleanup = ExitStack()
        self.replace_disk()

    def replace_disk(self) -> None:
        self.folder = self.cleanup.enter_context(tempfile.TemporaryDirectory(prefix="aquifer-e2e-"))
        Path(self.folder, "config").write_text(self.config)

    def launch(self, log: IO[bytes] | None = None) -> None:
        self.process = subprocess.Popen(
            self.command, cwd=self.folder, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
        )
        self.cleanup.callback(self.kill)

    def await_ready(self, timeout: float = PATIENCE) -> None:
        deadline = time.monotonic() + timeout
        while not responds(self.ready_url):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"{self.command[0]} did not start")
            time.sleep(0.05)

    def start(self) -> None:
        self.launch()
        self.await_ready()

    def stop(self, timeout: float | None = PATIENCE) -> None:
        self.process.terminate()
        self.process.wait(timeout)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def node(binary: str | Path, address: str, routes: Mapping[str, object], env: Mapping[str, str]) -> Program:
    """Prepares a node whose configuration file has only routes."""
    config = json.dumps({"routes": routes})  # JSON is valid YAML
    settings = {"AQUIFER_LISTEN": address, **env}
    return Program([binary, "--config", "config"], f"http://{address}/ready", settings, config)


def membership(addresses: Sequence[str], i: int) -> dict[str, str]:
    """Returns the cluster settings of one of several nodes. A single node has none."""
    if len(addresses) == 1:
        return {}
    return {
        "AQUIFER_PEER_SECRET": "the-secret-of-the-test-cluster",
        "AQUIFER_CLUSTER_ENABLED": "true",
        "AQUIFER_CLUSTER_SELF_ID": f"node-{i}",
        "AQUIFER_CLUSTER_SELF_ADDR": f"http://{addresses[i]}",
        "AQUIFER_CLUSTER_MEMBERS": ",".join(f"node-{n}=http://{address}" for n, address in enumerate(addresses)),
    }


@contextmanager
def cluster(routes: Mapping[str, object], members: Sequence[tuple[str, dict[str, str]]]) -> Iterator[list[Program]]:
    """Runs a node for each binary and its settings."""
    addresses = [free_address() for _ in members]
    with ExitStack() as stack:
        nodes = []
        for i, (binary, env) in enumerate(members):
            settings = {"AQUIFER_LOG_LEVEL": "error"} | env | membership(addresses, i)
            nodes.append(node(binary, addresses[i], routes, settings))
            stack.enter_context(nodes[i].cleanup)
            nodes[i].launch()
        for member in nodes:
            member.await_ready()
        yield nodes


def aquifer_run(binary: str, script: str, *flags: str, **env: str) -> None:
    """Runs a Python script under aquifer run, with a home folder of its own."""
    with tempfile.TemporaryDirectory() as home:
        env |= {"PATH": os.environ["PATH"], "PYTHONPATH": str(Path(__file__).parent), "HOME": home, "TMPDIR": home}
        subprocess.run([binary, "run", *flags, "--", sys.executable, script], env=QUICK_STOP | env, check=True)
