"""Puts no node, one or three in front of a service.

The harness has a network of its own, so its ports are fixed, and a server knows its public URL before it starts.
"""

import asyncio
import contextlib
import re
import subprocess
from collections.abc import AsyncIterator, Coroutine, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import processes
import report
import servers

HOST = "127.0.0.1"
FRONT_PORT = 3000
BACKEND_PORT = 4000
BACKEND = f"http://{HOST}:{BACKEND_PORT}"
ROUTE = "service"
MB = 1 << 20


@dataclass(frozen=True)
class Outcome:
    passed: bool
    text: str

    def __str__(self) -> str:
        return self.text if self.passed else f"FAILED: {self.text}"


Results = dict[str, list[Outcome]]  # each check's outcomes, in the order of the arms


@dataclass(frozen=True)
class Arm:
    binary: Path
    nodes: int
    selected: re.Pattern[str]  # the names of the checks to run
    results: Results
    via: bool = False  # clients use /via/ on the API's port, instead of the route's own port

    def under_via(self) -> Arm:
        return replace(self, via=True)

    @property
    def prefix(self) -> str:
        return f"/via/{ROUTE}" if self.via and self.nodes else ""

    @property
    def url(self) -> str:
        """The service's URL for its clients."""
        return f"http://{HOST}:{FRONT_PORT}{self.prefix}" if self.nodes else BACKEND

    async def check(self, name: str, want: str, work: Coroutine[None, None, str], timeout: float = 90) -> None:
        """Records the result of work. All arms want the same one, so equal failures do not pass."""
        name += ", under `/via/`" if self.via else ""
        if not self.selected.search(name):
            work.close()
            return
        try:
            got = await asyncio.wait_for(work, timeout)
        except Exception as error:  # noqa: BLE001 - any client's error is a result
            got = describe(error)
        outcome = Outcome(got == want, got)
        report.progress(f"  {name}: {outcome}")
        self.results.setdefault(name, []).append(outcome)

    @contextlib.asynccontextmanager
    async def front(self, route: Mapping[str, object], **env: str) -> AsyncIterator[list[int]]:
        """Serves a route at the arm's URL, and yields the nodes' process IDs."""
        is_cluster = self.nodes > 1
        first_port = FRONT_PORT + 1 if is_cluster else FRONT_PORT
        entries = [f"{HOST}:{first_port + i}" for i in range(self.nodes)]
        apis = entries if self.via else [f"{HOST}:{8080 + i}" for i in range(self.nodes)]
        async with contextlib.AsyncExitStack() as stack:
            pids = []
            for i, api in enumerate(apis):
                listen = {} if self.via else {"listen": entries[i]}
                settings = env | processes.membership(apis, i)
                node = servers.started(processes.node(self.binary, api, {ROUTE: {**route, **listen}}, settings))
                pids.append((await stack.enter_async_context(node)).pid)
            if is_cluster:
                await stack.enter_async_context(round_robin(entries))
            yield pids


def round_robin(addresses: list[str]) -> servers.Running:
    """Runs HAProxy, which sends each request to the next node, even within one connection, and retries none."""
    return servers.haproxy_at(f"{HOST}:{FRONT_PORT}", ["balance roundrobin", "retries 0"], addresses)


def describe(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {' '.join(str(error).split())[:400]}"


async def execute(*command: str | Path, cwd: Path | None = None, detach: bool = True) -> str:
    """Returns a program's output, or raises RuntimeError. A detached program has no terminal on which to prompt."""
    pipe = subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *command, cwd=cwd, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, start_new_session=detach
    )
    try:
        output, errors = await process.communicate()
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
    if process.returncode:
        raise RuntimeError((errors or output).decode(errors="replace"))
    return output.decode().strip()
