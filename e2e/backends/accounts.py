"""Reasoning items and uploads must stay with their account, also while its quota is spent and after a restart."""

import asyncio
import io
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

import openai
from google import genai
from google.genai import errors, types

import scenario
import servers
from report import goal, print_table, progress

QUOTAS = {"key-a": 120, "key-b": 120}  # requests a minute
CONVERSATIONS, TURNS = 12, 12  # turns before the restart, and again after it
USERS, FILES = 10, 6  # likewise


def token_of(user: int) -> str:
    return f"example-token-of-user-{user}"


class Work(Protocol):
    error: str  # which ends the work

    async def advance(self, url: str) -> None: ...


@dataclass
class Conversation:
    """Sends its whole history with each turn. With store, a reasoning item has only its ID."""

    store: bool
    history: list[Any] = field(default_factory=list)
    turns: int = 0
    error: str = ""

    async def advance(self, url: str) -> None:
        # The SDK's retries would hide failed calls.
        async with openai.AsyncOpenAI(base_url=f"{url}/v1", api_key=token_of(0), max_retries=0) as client:
            try:
                for _ in range(TURNS):
                    self.history.append({"role": "user", "content": f"Write part {self.turns + 1}."})
                    response = await client.responses.create(model="small", input=self.history, store=self.store)
                    if int(response.output_text) != self.turns:
                        self.error = "lost reasoning"
                    self.history += response.output
                    self.turns += 1
            except openai.APIStatusError as error:
                self.error = str(error.status_code)


@dataclass
class Uploader:
    """Uploads files, and after each asks a question about all of them."""

    token: str
    parts: list[types.Part] = field(default_factory=list)
    error: str = ""

    async def advance(self, url: str) -> None:
        async with genai.Client(api_key=self.token, http_options=types.HttpOptions(base_url=url)).aio as client:
            try:
                for _ in range(FILES):
                    file = await client.files.upload(file=io.BytesIO(b"text"), config={"mime_type": "text/plain"})
                    self.parts.append(types.Part.from_uri(file_uri=file.uri or "", mime_type="text/plain"))
                    question = types.Content(role="user", parts=self.parts)
                    response = await client.models.generate_content(model="small", contents=question)
                    if response.text != str(len(self.parts)):
                        self.error = "lost files"
            except errors.APIError as error:
                self.error = str(error.code)


async def measure(programs: scenario.Programs, binary: Path, work: list[Work]) -> list[object]:
    """Does the work on two accounts, and returns its columns. The node is killed halfway."""
    tokens = ",".join(f"user-{number}={token_of(number)}" for number in range(USERS))
    started = time.monotonic()
    async with scenario.provider(programs, QUOTAS, accounts="true", latency="100ms") as provider:
        backends = [{"url": provider.url, "api_key_env": name} for name in ("A", "B")]
        with tempfile.TemporaryDirectory(prefix="aquifer-backends-") as data:
            env = {"DB_PATH": f"{data}/db", "A": "key-a", "B": "key-b", "AQUIFER_USER_TOKENS": tokens}
            for _ in range(2):
                async with servers.node(binary, {"llm": {"backends": backends}}, **env) as node:
                    await asyncio.gather(*(each.advance(node.route_url) for each in work if not each.error))
    failed = [each.error for each in work if each.error]
    return [len(work), len(failed), ", ".join(sorted(set(failed))) or "-", f"{time.monotonic() - started:.0f} s"]


async def rows(programs: scenario.Programs, binary: Path, label: str) -> list[list[object]]:
    progress(f"{binary.name}, accounts")
    workloads: dict[str, list[Work]] = {
        "`encrypted_content`": [Conversation(store=False) for _ in range(CONVERSATIONS)],
        "`rs_` IDs": [Conversation(store=True) for _ in range(CONVERSATIONS)],
        "uploads": [Uploader(token_of(number)) for number in range(USERS)],
    }
    results = await asyncio.gather(*(measure(programs, binary, work) for work in workloads.values()))
    return [[name + label, *columns] for name, columns in zip(workloads, results, strict=True)]


async def run(programs: scenario.Programs) -> bool:
    ours = await rows(programs, programs.aquifer, "")
    theirs = await rows(programs, programs.baseline, ", baseline") if programs.baseline else []
    print("Two accounts with 120 requests a minute each, and a restart halfway.\n")
    print_table(["", "Conversations or users", "Failed", "Errors", "Time"], ours + theirs)
    return goal(all(row[2] == 0 for row in ours), "no conversation and no upload fails")
