"""Calls that arrive while no backend exists must wait for the backends that a script starts by the node's metric."""

import asyncio
import contextlib
import json
import math
import re
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

import openai

import scenario
import servers
from processes import free_address
from report import goal, print_table, progress

CALLS = 200
START_UP = 20  # seconds, from the decision to start a backend until it listens
LATENCY = 2  # seconds
MOST_BACKENDS = 8
NAME, PORT = "gpu.internal", 8000
URL = f"http://{NAME}:{PORT}"
GAUGE = re.compile(r'^aquifer_backends_needed\{target="pool:llm"\} (\S+)$', re.MULTILINE)


@dataclass
class Autoscaler:
    programs: scenario.Programs
    hosts: Path  # the node's /etc/hosts
    backends: list[asyncio.Task[None]] = field(default_factory=list)

    async def run(self, node_url: str) -> None:
        """Starts backends until it is cancelled. A node without the gauge gets one at once."""
        async with asyncio.TaskGroup() as group:
            while True:
                gauge = GAUGE.search((await servers.get(f"{node_url}/metrics")).text)
                needed = math.ceil(float(gauge[1])) if gauge else 1
                while len(self.backends) < min(needed, MOST_BACKENDS):
                    self.backends.append(group.create_task(self.backend(f"127.0.1.{len(self.backends) + 1}")))
                await asyncio.sleep(1)

    async def backend(self, ip: str) -> None:
        await asyncio.sleep(START_UP)
        flags = [f"-listen={ip}:{PORT}", f"-latency={LATENCY}s", f"person={scenario.AMPLE}"]
        async with servers.running([self.programs.provider, *flags], f"http://{ip}:{PORT}/counts"):
            with self.hosts.open("a") as hosts:
                hosts.write(f"{ip} {NAME}\n")
            await asyncio.Event().wait()


@dataclass(frozen=True)
class Result:
    outcomes: Counter[str]
    seconds: float
    backends: int

    def row(self, name: str) -> list[object]:
        errors = ", ".join(f"{count} with {error}" for error, count in sorted(self.outcomes.items()) if error != "ok")
        return [name, self.outcomes["ok"], errors or 0, f"{self.seconds:.0f} s", self.backends]


async def call(client: openai.AsyncOpenAI, number: int) -> str:
    try:
        await client.chat.completions.create(
            model="small", max_tokens=8, messages=[{"role": "user", "content": f"Question {number}"}]
        )
    except openai.APIError as error:
        return str(error.status_code) if isinstance(error, openai.APIStatusError) else type(error.__cause__).__name__
    return "ok"


async def measure(programs: scenario.Programs, binary: Path, route: dict[str, object]) -> Result:
    progress(f"{binary.name}, from zero")
    address = free_address()
    base_url = f"http://{address}/via/llm/v1"
    config = json.dumps({"routes": {"llm": route | {"max_concurrent": 4}}})
    with tempfile.NamedTemporaryFile(prefix="aquifer-hosts-") as hosts:
        own_hosts = 'mount --bind "$0" /etc/hosts && exec "$1" --config config'
        command: list[str | Path] = ["unshare", "--mount", "sh", "-c", own_hosts, hosts.name, binary]
        async with (
            servers.running(command, f"http://{address}/ready", config, AQUIFER_LISTEN=address),
            # The SDK allows only 5 s for connecting, which a busy machine can miss with 200 calls at once.
            openai.AsyncOpenAI(base_url=base_url, api_key="person", max_retries=0, timeout=600) as client,
        ):
            autoscaler, start = Autoscaler(programs, Path(hosts.name)), time.monotonic()
            scaling = asyncio.create_task(autoscaler.run(f"http://{address}"))
            outcomes = Counter(await asyncio.gather(*(call(client, number) for number in range(CALLS))))
            seconds = time.monotonic() - start
            scaling.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await scaling
    return Result(outcomes, seconds, len(autoscaler.backends))


async def run(programs: scenario.Programs) -> bool:
    ours = await measure(programs, programs.aquifer, {"urls": [f"dns+{URL}"], "hold_while_down": "5m"})
    rows = [ours.row("`dns+`, `hold_while_down`")]
    if programs.baseline:
        rows.append((await measure(programs, programs.baseline, {"url": URL})).row("`url`, baseline"))
    print(f"{CALLS} calls of {LATENCY} s arrive at once. A backend runs 4 at a time and takes {START_UP} s to start.\n")
    print_table(["", "Succeeded", "Failed", "Time", "Backends requested"], rows)
    return goal(ours.outcomes["ok"] == CALLS, "every call succeeds")
