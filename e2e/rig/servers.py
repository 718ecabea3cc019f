"""Starts llama-server, HAProxy and Aquifer on loopback."""

import asyncio
import contextlib
import subprocess
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

import processes
from processes import Program, free_address

START_TIMEOUT = 600
CONTEXT_PER_SLOT = 1024

Process = subprocess.Popen[bytes]
Running = contextlib.AbstractAsyncContextManager[Process]


@dataclass(frozen=True)
class Programs:
    llama_server: Path
    model: Path
    aquifer: Path
    slots: int


async def get(url: str) -> httpx.Response:
    async with httpx.AsyncClient(timeout=START_TIMEOUT, verify=False) as client:  # plain HTTP needs no CA bundle
        return (await client.get(url)).raise_for_status()


@contextlib.asynccontextmanager
async def started(program: Program) -> AsyncIterator[Process]:
    """Runs a program, and yields once it is ready. Its output is shown only if it fails to start."""
    with tempfile.TemporaryFile() as log, program.cleanup:
        program.launch(log)
        try:
            await asyncio.to_thread(program.await_ready, START_TIMEOUT)
        except RuntimeError as error:
            log.seek(0)
            error.add_note(log.read().decode(errors="replace")[-2000:])
            raise
        yield program.process


def running(command: Sequence[str | Path], ready_url: str, config: str = "", **env: str) -> Running:
    return started(Program(command, ready_url, env, config))


def haproxy_at(address: str, options: Sequence[str], servers: Sequence[str]) -> Running:
    """Runs HAProxy with further lines of configuration. Each server is an address and its options."""
    lines = ["listen front", f"bind {address}", "mode http", "monitor-uri /balancer"]
    lines += ["timeout connect 10s", "timeout client 10m", "timeout server 10m", *options]
    lines += [f"server s{i} {server}" for i, server in enumerate(servers)]
    config = "\n".join(lines) + "\n"
    return running(["haproxy", "-db", "-n", "1000", "-f", "config"], f"http://{address}/balancer", config)


@dataclass(frozen=True)
class Llama:
    address: str
    process: Process

    @property
    def url(self) -> str:
        return f"http://{self.address}"

    async def metrics(self) -> dict[str, float]:
        lines = (await get(f"{self.url}/metrics")).text.splitlines()
        pairs = (line.removeprefix("llamacpp:").split() for line in lines if not line.startswith("#"))
        return {name: float(value) for name, value in pairs}

    async def held_calls(self) -> int:
        """Returns the number of calls that are running or in the server's own queue."""
        metrics = await self.metrics()
        return round(metrics["requests_processing"] + metrics["requests_deferred"])

    async def generated_tokens(self) -> int:
        """Returns the output tokens of all calls that have completed or were aborted.

        The counter tokens_predicted_total omits aborted calls. Each decode step yields a token for each busy slot.
        """
        metrics, response = await asyncio.gather(self.metrics(), get(f"{self.url}/slots"))
        slots: list[dict[str, Any]] = response.json()
        unfinished: int = sum(slot["next_token"][0]["n_decoded"] for slot in slots if slot["is_processing"])
        return round(metrics["n_decode_total"] * metrics["n_busy_slots_per_decode"]) - unfinished


@contextlib.asynccontextmanager
async def llama(
    programs: Programs, model_name: str = "model", context_per_slot: int = CONTEXT_PER_SLOT
) -> AsyncIterator[Llama]:
    """Runs a server on one thread, so that a machine with two cores has one left for the clients and the proxy."""
    address = free_address()
    host, port = address.split(":")
    options = f"--host {host} --port {port} --parallel {programs.slots} --ctx-size {programs.slots * context_per_slot}"
    options += f" --threads 1 --metrics --offline --alias {model_name}"
    command: list[str | Path] = [programs.llama_server, "--model", programs.model, *options.split()]
    async with running(command, f"http://{address}/health", OMP_NUM_THREADS="1") as process:
        yield Llama(address, process)


@contextlib.asynccontextmanager
async def haproxy(servers: Sequence[Llama], maxconn: int, queue_timeout: float) -> AsyncIterator[str]:
    """Runs HAProxy, and yields its URL. It drops a queued call whose client has left, and avoids a dead server."""
    address = free_address()
    options = ["balance leastconn", "option abortonclose", "option redispatch 1"]
    options += ["timeout connect 5s", f"timeout queue {round(queue_timeout * 1000)}ms"]
    async with haproxy_at(address, options, [f"{server.address} maxconn {maxconn} check" for server in servers]):
        yield f"http://{address}"


@dataclass(frozen=True)
class Node:
    url: str
    process: Process

    @property
    def route_url(self) -> str:
        return f"{self.url}/via/llm"

    async def concurrency_limit(self) -> int | None:
        """Returns the limit of the only target, or None before the node lists it."""
        targets = (await get(f"{self.url}/targets")).json()["targets"]
        return int(targets[0]["max_concurrent"]["effective"]) if targets else None


@contextlib.asynccontextmanager
async def node(binary: Path, routes: Mapping[str, object], **env: str) -> AsyncIterator[Node]:
    """Runs a node whose configuration file has only routes."""
    address = free_address()
    async with started(processes.node(binary, address, routes, env)) as process:
        yield Node(f"http://{address}", process)


def aquifer(programs: Programs, route: dict[str, object]) -> contextlib.AbstractAsyncContextManager[Node]:
    """Runs a node whose whole configuration is one route."""
    return node(programs.aquifer, {"llm": route})
