"""The arguments and the exit status of a harness."""

import argparse
import asyncio
import signal
import sys
from collections.abc import Coroutine
from pathlib import Path


def positive(text: str) -> int:
    if (value := int(text)) < 1:
        raise argparse.ArgumentTypeError(f"must be at least 1, got {value}")
    return value


def absolute(text: str) -> Path:
    return Path(text).absolute()


def exit_with(goals_met: Coroutine[None, None, bool]) -> None:
    """Runs a harness. SIGINT and SIGTERM cancel it, so that it stops its servers."""
    with asyncio.Runner() as runner:
        loop = runner.get_loop()
        task = loop.create_task(goals_met)
        for stop in signal.SIGINT, signal.SIGTERM:
            loop.add_signal_handler(stop, task.cancel)
        try:
            sys.exit(0 if loop.run_until_complete(task) else 1)
        except asyncio.CancelledError:
            sys.exit("interrupted")
