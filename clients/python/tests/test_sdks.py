"""The official SDKs call a simulated provider through a route, and the connection breaks."""

import asyncio
import json
import random
import threading
from collections.abc import Callable
from contextlib import closing
from typing import Any

import anthropic
import anyio
import httpx2
import openai
import pytest

import aquifer
from conftest import TOKEN
from servers import PATIENCE, Proxy, Reply, Target, sse

WORDS = [random.randbytes(100).hex() + "é" for _ in range(300)]
TEXT = "".join(WORDS)
PROMPT: Any = [{"role": "user", "content": "Hello"}]
EVENT_STREAM = {"Content-Type": "text/event-stream"}


def openai_reply(stream: bool) -> list[bytes]:
    if not stream:
        return [json.dumps({"choices": [{"message": {"content": TEXT}}]}).encode()]
    return [*(sse({"choices": [{"delta": {"content": word}}]}) for word in WORDS), b"data: [DONE]\n\n"]


def anthropic_reply(stream: bool) -> list[bytes]:
    message = {"type": "message", "role": "assistant", "content": [], "usage": {"input_tokens": 1, "output_tokens": 1}}
    if not stream:
        return [json.dumps(message | {"content": [{"type": "text", "text": TEXT}]}).encode()]
    return [
        sse({"type": "message_start", "message": message}),
        sse({"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}}),
        *(sse({"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": w}}) for w in WORDS),
        sse({"type": "content_block_stop", "index": 0}),
        sse({"type": "message_stop"}),
    ]


def options(proxy: Proxy, route: str) -> dict[str, Any]:
    """The SDK does not retry, so only the transport can save a call."""
    headers = {"X-Aqueduct-Token": TOKEN}
    key = str(random.random())
    return {"base_url": f"{proxy.url}/via/{route}", "api_key": key, "default_headers": headers, "max_retries": 0}


def new_openai(proxy: Proxy) -> openai.OpenAI:
    http = openai.DefaultHttpxClient(transport=aquifer.ResumingTransport())
    return openai.OpenAI(http_client=http, **options(proxy, "openai/v1"))


def new_async_openai(proxy: Proxy) -> openai.AsyncOpenAI:
    http = openai.DefaultAsyncHttpxClient(transport=aquifer.AsyncResumingTransport())
    return openai.AsyncOpenAI(http_client=http, **options(proxy, "openai/v1"))


def ask_openai(proxy: Proxy, stream: bool) -> str | None:
    with new_openai(proxy) as llm:
        assert llm.timeout == openai.DEFAULT_TIMEOUT
        if not stream:
            return llm.chat.completions.create(model="m", messages=PROMPT).choices[0].message.content
        chunks = llm.chat.completions.create(model="m", messages=PROMPT, stream=True)
        return "".join(chunk.choices[0].delta.content or "" for chunk in chunks)


def ask_async_openai(proxy: Proxy, stream: bool) -> str | None:
    async def ask() -> str | None:
        async with new_async_openai(proxy) as llm:
            if not stream:
                return (await llm.chat.completions.create(model="m", messages=PROMPT)).choices[0].message.content
            chunks = await llm.chat.completions.create(model="m", messages=PROMPT, stream=True)
            return "".join([chunk.choices[0].delta.content or "" async for chunk in chunks])

    return asyncio.run(ask())


def ask_anthropic(proxy: Proxy, stream: bool) -> str:
    http = anthropic.DefaultHttpxClient(transport=aquifer.ResumingTransport(anthropic.DefaultHttpxClient()))
    with anthropic.Anthropic(http_client=http, **options(proxy, "anthropic")) as llm:
        assert llm.timeout == anthropic.DEFAULT_TIMEOUT
        if not stream:
            message = llm.messages.create(model="m", max_tokens=9, messages=PROMPT)
            return "".join(block.text for block in message.content if block.type == "text")
        with llm.messages.stream(model="m", max_tokens=9, messages=PROMPT) as events:
            return events.get_final_text()


def ask_async_anthropic(proxy: Proxy, stream: bool) -> str:
    async def ask() -> str:
        http = anthropic.DefaultAsyncHttpxClient(transport=aquifer.AsyncResumingTransport())
        async with anthropic.AsyncAnthropic(http_client=http, **options(proxy, "anthropic")) as llm:
            if not stream:
                message = await llm.messages.create(model="m", max_tokens=9, messages=PROMPT)
                return "".join(block.text for block in message.content if block.type == "text")
            async with llm.messages.stream(model="m", max_tokens=9, messages=PROMPT) as events:
                return await events.get_final_text()

    return asyncio.run(ask())


@pytest.mark.parametrize("gzip", [False, True], ids=["plain", "gzip"])
@pytest.mark.parametrize("stream", [False, True], ids=["whole", "stream"])
@pytest.mark.parametrize("ask", [ask_openai, ask_async_openai, ask_anthropic, ask_async_anthropic])
def test_call_survives_cuts(
    ask: Callable[[Proxy, bool], str | None], stream: bool, gzip: bool, target: Target, proxy: Proxy
) -> None:
    parts = (openai_reply if "openai" in ask.__name__ else anthropic_reply)(stream)
    target.replies.append(Reply(parts, headers=EVENT_STREAM, gzip=gzip) if stream else Reply(parts, gzip=gzip))
    proxy.budgets.extend([0, 15_000, 15_000])
    assert ask(proxy, stream) == TEXT
    assert not proxy.budgets
    assert len(target.calls) == 1


def test_retry_of_the_sdk_joins_the_call(target: Target, proxy: Proxy, gate: threading.Event) -> None:
    target.replies.append(Reply(openai_reply(stream=False), start=gate))
    proxy.on_request = lambda: gate.set() if b"x-stainless-retry-count: 1" in proxy.sent.lower() else None
    with new_openai(proxy) as llm:
        impatient = llm.with_options(max_retries=10, timeout=httpx2.Timeout(PATIENCE, read=0.5))
        assert impatient.chat.completions.create(model="m", messages=PROMPT).choices[0].message.content == TEXT
    assert gate.is_set()
    assert len(target.calls) == 1


@pytest.mark.parametrize("cancel_with", ["asyncio", "anyio"])
def test_cancelled_task_cancels_its_job(cancel_with: str, target: Target, proxy: Proxy, gate: threading.Event) -> None:
    target.replies.append(Reply([openai_reply(stream=True)[0], gate], headers=EVENT_STREAM))

    async def abandon() -> aquifer.Job:
        async with new_async_openai(proxy) as llm, aquifer.AsyncClient(proxy.url) as jobs:
            chunks = await llm.chat.completions.create(model="m", messages=PROMPT, stream=True)
            await anext(chunks)
            with pytest.raises(TimeoutError):
                if cancel_with == "asyncio":
                    await asyncio.wait_for(anext(chunks), 0.01)
                else:
                    with anyio.fail_after(0.01):
                        await anext(chunks)
            return await jobs.wait(chunks.response.headers["X-Aqueduct-Job-Id"])

    assert asyncio.run(abandon())["reason"] == "cancelled"


@pytest.mark.filterwarnings("ignore:asynchronous generator .* was scheduled after:ResourceWarning")
def test_stream_left_open_at_the_end_of_the_loop_logs_nothing(
    target: Target, proxy: Proxy, gate: threading.Event, caplog: pytest.LogCaptureFixture
) -> None:
    target.replies.append(Reply([openai_reply(stream=True)[0], gate], headers=EVENT_STREAM))
    llm = new_async_openai(proxy)

    async def abandon() -> tuple[openai.AsyncStream[Any], object]:
        chunks = await llm.chat.completions.create(model="m", messages=PROMPT, stream=True)
        body = chunks.response.aiter_bytes()  # the SDK's iterator may log an error, even without the transport
        await anext(body)
        return chunks, body

    with closing(asyncio.new_event_loop()) as loop:
        chunks, _body = loop.run_until_complete(abandon())
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.run_until_complete(llm.close())
    assert chunks.response.is_closed
    assert not caplog.records
