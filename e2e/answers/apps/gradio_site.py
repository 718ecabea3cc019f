import sys
from collections.abc import AsyncIterator

import gradio

from mock_model import generate


async def chat(prompt: str, history: object) -> AsyncIterator[str]:
    text = ""
    async for word in generate(prompt):
        text += word
        yield text


# By default, Gradio serves one chat at a time.
interface = gradio.ChatInterface(chat, concurrency_limit=None)
interface.launch(server_port=int(sys.argv[1]), head='<script src="/.aquifer/replay.js"></script>')
