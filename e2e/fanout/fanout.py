"""Times a script that fans out calls and collects their bodies, through a node and through arq.

Both sides call the same HAProxy, 100 calls at a time, and start each round with an empty store. Redis and the node have
their default durability, so only the node syncs each job. Each script is a process of its own: see scripts.py.
"""

import argparse
import json
import shutil
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from processes import PATIENCE, QUICK_STOP, Program, free_address
from report import goal, print_table, progress
from scripts import CONCURRENCY

SCRIPTS = str(Path(__file__).with_name("scripts.py"))
TARGET = """defaults
    mode http
    timeout client 1m
frontend target
    bind {address}
    http-request return status 200 content-type application/json string '{{"ok": true}}'
"""


@contextmanager
def running(program: Program) -> Iterator[str]:
    with program.cleanup:
        program.start()
        yield program.address


def run_script(*arguments: object) -> dict[str, float]:
    command = [sys.executable, SCRIPTS, *map(str, arguments)]
    figures: dict[str, float] = json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)
    return figures


def through_node(binary: str, script: str, target: str, calls: int) -> dict[str, float]:
    address = free_address()
    config = json.dumps({"defaults": {"rps": 1_000_000, "max_concurrent": CONCURRENCY}})
    env = QUICK_STOP | {"AQUIFER_LISTEN": address, "AQUIFER_LOG_LEVEL": "error"}
    with running(Program([binary, "--config", "config"], f"http://{address}/ready", env, config)):
        return run_script(script, address, target, calls)


def through_arq(target: str, calls: int) -> dict[str, float]:
    address = free_address()
    host, port = address.split(":")
    server = shutil.which("valkey-server") or "redis-server"
    redis = Program([server, "--bind", host, "--port", port, "--logfile", "log"], f"http://{address}", {})
    with redis.cleanup:
        redis.launch()
        await_port(host, int(port))
        with subprocess.Popen([sys.executable, SCRIPTS, "worker", address], stdout=subprocess.PIPE) as worker:
            try:
                assert worker.stdout and worker.stdout.readline(), "the worker did not start"
                return run_script("arq", address, target, calls)
            finally:
                worker.kill()


def await_port(host: str, port: int) -> None:
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return socket.create_connection((host, port)).close()
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def compare(binary: str, target: str, sizes: list[int], rounds: int) -> bool:
    rows, ratios = [], {}
    for calls in sizes:
        seconds: dict[str, list[float]] = {"arq": [], "map": [], "gather": []}
        for _ in range(rounds):
            for script, times in seconds.items():
                got = through_arq(target, calls) if script == "arq" else through_node(binary, script, target, calls)
                times.append(got["seconds"])
                progress(f"{script}, {calls} calls: {got}")
        for script, times in seconds.items():
            each = [ours / theirs for ours, theirs in zip(times, seconds["arq"], strict=True)]
            ratio = ratios[script, calls] = statistics.median(each)
            rows.append(
                [calls, script, f"{statistics.median(times):.2f}", f"{ratio:.2f} ({min(each):.2f} to {max(each):.2f})"]
            )
    print_table(["Calls", "Script", "Seconds", "To arq's"], rows)
    return all(
        [goal(ratios["map", calls] <= 1 / 3, f"map takes a third of arq's time for {calls} calls") for calls in sizes]
        + [goal(ratios["gather", calls] <= 0.5, f"gather takes half of arq's for {calls} calls") for calls in sizes]
    )


def memory(binary: str, target: str, sizes: list[int]) -> bool:
    peaks = [through_node(binary, "map", target, calls)["peak_mb"] for calls in sizes]
    print_table(["Jobs of a map", "The script's peak RSS in MB"], zip(sizes, peaks, strict=True))
    return goal(peaks[-1] <= 1.2 * peaks[0], "the script's memory is flat")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("aquifer")
    parser.add_argument("--calls", type=int, nargs="+", default=[2000, 20_000])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--memory", type=int, nargs="+", default=[10_000, 1_000_000])
    flags = parser.parse_args()
    binary, address = str(Path(flags.aquifer).resolve()), free_address()
    with running(Program(["haproxy", "-f", "config"], f"http://{address}/", {}, TARGET.format(address=address))):
        met = [compare(binary, address, flags.calls, flags.rounds), memory(binary, address, flags.memory)]
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()
