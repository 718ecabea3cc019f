"""Runs a notebook's cells in a real Jupyter kernel, which it interrupts and then kills. They make 41 paid calls."""

import os
import signal
import time
from pathlib import Path
from typing import Any

from jupyter_client.manager import start_new_kernel

PATIENCE = 300

SETUP = """
import asyncio, os, time, aquifer, openai

async def ask(count):
    async with openai.AsyncOpenAI(max_retries=0) as llm:
        replies = await asyncio.gather(*(
            llm.chat.completions.create(model="small", messages=[{"role": "user", "content": str(n)}])
            for n in range(count)
        ))
    assert [reply.choices[0].message.content for reply in replies] == ["Hello"] * count
"""

BURST = """
before = dict(os.environ)
with aquifer.run(resume="notebook"):
    await ask(40)
assert dict(os.environ) == before
"""


class Kernel:
    def __init__(self) -> None:
        self.manager, self.client = start_new_kernel(startup_timeout=PATIENCE)

    def execute(self, code: str, error: str | None = None) -> str:
        """Run a cell, and return its output. Interrupt it when it prints "sleeping"."""
        output = []

        def on_output(message: dict[str, Any]) -> None:
            output.append(message["content"].get("text", ""))
            if "sleeping" in output[-1]:
                self.manager.interrupt_kernel()

        reply = self.client.execute_interactive(code, timeout=PATIENCE, output_hook=on_output, stop_on_error=False)
        assert reply["content"].get("ename") == error, "\n".join(reply["content"].get("traceback", [code]))
        print(*output, sep="", end="", flush=True)
        return "".join(output)


def nodes() -> list[Path]:
    """Return the sockets of the running nodes. A node removes its own when it exits."""
    return list(Path(os.environ["TMPDIR"]).glob("aquifer-*/*/socket"))


def main() -> None:
    kernel = Kernel()
    try:
        kernel.execute(SETUP)
        assert "aquifer: 40 calls, waited" in kernel.execute(BURST)
        kernel.execute("session = aquifer.start(resume='notebook')")
        kernel.execute("print('sleeping', flush=True); time.sleep(600)", error="KeyboardInterrupt")
        kernel.execute("await ask(41)")
        assert "aquifer: 41 calls, 40 replayed" in kernel.execute("session = aquifer.start()")
        assert nodes()
        os.kill(int(kernel.execute("print(os.getpid())")), signal.SIGKILL)
        deadline = time.monotonic() + PATIENCE
        while nodes():
            assert time.monotonic() < deadline, "the node has outlived the kernel"
            time.sleep(0.1)
    finally:
        kernel.client.stop_channels()
        kernel.manager.shutdown_kernel(now=True)


if __name__ == "__main__":
    main()
