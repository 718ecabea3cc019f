"""Does for this process what aquifer run does for a command.

aquifer run starts a placeholder command, which prints its environment and then waits on a pipe from this process. This
process adopts that environment. However it ends, the pipe closes, and aquifer run sees an ordinary exit.
"""

import atexit
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import IO, Literal, Self, TypedDict, Unpack, cast

from ._command import find_command
from ._program import source_file
from ._sdk_clients import route_clients

_PLACEHOLDER = "import json, os; print(json.dumps(dict(os.environ)), flush=True); os.read(0, 1)"
_EXIT_USAGE = 2
_BYPASS_WARNING = (
    "aquifer: warning: an existing {} client bypasses this run; "
    "create it again, and pass intercept=True if it has its own base_url"
)


class RunOptions(TypedDict, total=False):
    """The flags of aquifer run. None selects a flag's default."""

    resume: str | None
    rps: float | str | None  # such as 5 or "300/min"
    rpm: float | None
    tpm: int | str | None
    max_tokens: int | None
    max_concurrent: int | Literal["auto"] | None
    max_wait: float | str | None  # seconds, or such as "10m"
    config: str | os.PathLike[str] | None
    intercept: bool
    quiet: bool
    console: bool


class Run:
    """A running aquifer run whose variables are in os.environ. Use run or start to get one."""

    def __init__(self, options: RunOptions) -> None:
        self._resume = options.get("resume")
        if self._resume and any(other._resume == self._resume for other in _active):
            raise ValueError(f"resume must differ from that of an enclosing run, got {self._resume!r}")
        before = dict(os.environ)
        self._routed_clients = ExitStack()
        with source_file() as source:
            placeholder = [sys.executable, "-I", "-S", "-c", _PLACEHOLDER, source]
            self._process = subprocess.Popen(
                [find_command(), "run", *_flags(options), "--", *placeholder],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env=before,
                start_new_session=True,  # Ctrl-C and a notebook's interrupt signal the whole process group
            )
            self._input = cast(IO[bytes], self._process.stdin)
            self._output = cast(IO[bytes], self._process.stdout)
            try:
                after = self._read_environment()
                for name in route_clients(before, after, self._routed_clients):
                    print(_BYPASS_WARNING.format(name), file=sys.stderr)
            except BaseException:
                with self._process, self._routed_clients:
                    self._process.kill()
                raise
        names = before.keys() | after.keys()
        self._changes = {n: (before.get(n), after.get(n)) for n in names if before.get(n) != after.get(n)}
        _active.append(self)
        for name, (_, value) in self._changes.items():
            _set_variable(name, value)

    def _read_environment(self) -> dict[str, str]:
        messages = ""
        for line in self._output:
            if line.startswith(b"{"):
                return cast(dict[str, str], json.loads(line))
            messages += _relay(line)
        code = self._process.wait()
        error = ValueError if code == _EXIT_USAGE else RuntimeError
        raise error(messages.strip() or f"aquifer run exited with code {code}")

    def stop(self) -> None:
        """Restore the environment, cancel the remaining calls and print the summary. Later runs stop first."""
        with _lock:
            while self in _active:
                _active.pop()._close()

    def _close(self) -> None:
        self._routed_clients.close()
        for name, (earlier, ours) in self._changes.items():
            if os.environ.get(name) == ours:  # otherwise the program has set it since
                _set_variable(name, earlier)
        with self._process:
            with suppress(BrokenPipeError):
                self._input.write(b"\n")  # closing is not enough if C code has forked with the pipe
            for line in self._output:
                _relay(line)

    def _disown(self) -> None:
        self._input.close()
        self._output.close()
        self._process.poll()  # marks it as not our child, which avoids a ResourceWarning

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


_lock = threading.RLock()
_active: list[Run] = []  # outermost first
_started: Run | None = None  # by the latest call of start


@contextmanager
def run(**options: Unpack[RunOptions]) -> Iterator[Run]:
    """Send the calls of SDK clients through a temporary node.

    That covers the clients that are created in the block, and the existing ones of OpenAI's and Anthropic's SDKs.

    The options are the flags of aquifer run, and an invalid value raises ValueError. The run changes os.environ, so it
    applies to all threads and to new child processes.
    """
    with _lock:
        current = Run(options)
    with current:
        yield current


def start(**options: Unpack[RunOptions]) -> Run:
    """Like run, but lasts until Run.stop or the end of the process.

    It replaces the run of the previous call, so a notebook's cell can run again.
    """
    global _started
    with _lock:
        if _started and _active[-1:] == [_started]:
            _started.stop()
        _started = Run(options)
        return _started


def _flags(options: RunOptions) -> list[str]:
    flags = []
    for name, value in options.items():
        if name not in RunOptions.__annotations__:
            raise TypeError(f"an option must be one of {', '.join(RunOptions.__annotations__)}, got {name!r}")
        flag = "--" + name.replace("_", "-")
        if value is True:
            flags.append(flag)
        elif value is not None and value is not False:
            flags.append(f"{flag}={os.fspath(value) if isinstance(value, os.PathLike) else value}")
    return flags


def _set_variable(name: str, value: str | None) -> None:
    if value is None:
        os.environ.pop(name, None)
    else:
        os.environ[name] = value


def _relay(line: bytes) -> str:
    """Print a message of aquifer run. A notebook shows sys.stderr under the running cell."""
    text = line.decode(errors="replace")
    print(text, end="", file=sys.stderr, flush=True)
    return text


@atexit.register
def _stop_all() -> None:
    for outermost in _active[:1]:
        outermost.stop()


def _disown_all() -> None:
    """Let a forked child use the runs, but neither stop them nor keep them alive."""
    global _lock
    _lock = threading.RLock()
    while _active:
        _active.pop()._disown()


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_disown_all)
