"""A chat backend on FastAPI that streams numbered tokens. Usage: chat.py PORT."""

import asyncio
import sys

import uvicorn
from fastapi import FastAPI, WebSocket

app = FastAPI()


@app.websocket("/chat")
async def chat(socket: WebSocket) -> None:
    await socket.accept()
    async for question in socket.iter_json():
        for token in range(1, question["tokens"] + 1):
            await socket.send_json({"token": token, "text": question["text"]})
            await asyncio.sleep(question["pause"])


uvicorn.run(app, host="127.0.0.1", port=int(sys.argv[1]))
