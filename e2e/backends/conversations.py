"""Conversations with previous_response_id must stay with the backend that has their state, also after a restart."""

import asyncio
import contextlib
import tempfile
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import openai

import scenario
import servers
from report import goal, print_table, progress

CONVERSATIONS = 100
TURNS = 3  # before the restart, and again after it
APIS = ["openai", "openai", "vllm"]  # of the backends; they reject an unknown ID with 400 and with 404


@dataclass
class Conversation:
    number: int
    turns: int = 0
    response_id: str | None = None
    error: str = ""  # which ends the conversation

    async def advance(self, client: openai.AsyncOpenAI) -> None:
        for _ in range(TURNS):
            if self.error:
                return
            try:
                response = await client.responses.create(
                    model="small",
                    input=f"Write part {self.turns + 1} of story {self.number}.",
                    previous_response_id=self.response_id or openai.omit,
                )
            except openai.APIError as error:
                self.error = str(error.status_code) if isinstance(error, openai.APIStatusError) else error.message
            else:
                self.turns, self.response_id = int(response.output_text), response.id


async def measure(programs: scenario.Programs, binary: Path, key: str) -> list[Conversation]:
    """Holds the conversations over a route whose backends are listed under key. The node is killed halfway."""
    progress(f"{binary.name}, {key}")
    conversations = [Conversation(number) for number in range(CONVERSATIONS)]
    async with contextlib.AsyncExitStack() as stack:
        providers = [scenario.provider(programs, {}, api=api, latency="200ms") for api in APIS]
        urls = [(await stack.enter_async_context(provider)).url for provider in providers]
        route = {key: urls if key == "urls" else [{"url": url} for url in urls]}
        data = stack.enter_context(tempfile.TemporaryDirectory(prefix="aquifer-backends-"))
        for _ in range(2):
            async with (
                servers.node(binary, {"llm": route}, DB_PATH=f"{data}/db") as node,
                # The SDK's retries would hide failed calls.
                openai.AsyncOpenAI(base_url=f"{node.route_url}/v1", api_key="person", max_retries=0) as client,
            ):
                await asyncio.gather(*(conversation.advance(client) for conversation in conversations))
    return conversations


def complete(conversations: list[Conversation]) -> int:
    return sum(conversation.turns == 2 * TURNS for conversation in conversations)


def row(name: str, conversations: list[Conversation]) -> list[object]:
    errors = Counter(conversation.error for conversation in conversations if conversation.error)
    summary = ", ".join(f"{count} with {error}" for error, count in sorted(errors.items())) or 0
    return [name, complete(conversations), sum(conversation.turns for conversation in conversations), summary]


async def run(programs: scenario.Programs) -> bool:
    ours = {f"`{key}`": await measure(programs, programs.aquifer, key) for key in ("backends", "urls")}
    theirs = {"`urls`, baseline": await measure(programs, programs.baseline, "urls")} if programs.baseline else {}
    print(f"{CONVERSATIONS} conversations of {2 * TURNS} turns over {len(APIS)} backends, with a restart halfway.\n")
    print_table(["", "Complete conversations", "Turns", "Failed"], (row(*item) for item in (ours | theirs).items()))
    return goal(all(complete(result) == CONVERSATIONS for result in ours.values()), "every conversation completes")
