"""A chat on FastAPI that refuses a handshake unless a file is named after its cookie. Usage: PORT."""

import asyncio
import sys
from pathlib import Path

import uvicorn
from fastapi import FastAPI, HTTPException, Request, WebSocket
from fastapi.middleware.gzip import GZipMiddleware

app = FastAPI()
app.add_middleware(GZipMiddleware, minimum_size=1)


@app.get("/me")
def me(request: Request) -> dict[str, dict[str, str]]:
    user = request.cookies.get("login", "")
    if not Path(user).is_file():
        raise HTTPException(401)
    return {"user": {"id": user}}


@app.websocket("/chat")
async def chat(socket: WebSocket, room: str) -> None:
    user = socket.cookies.get("login", "")
    if not Path(user).is_file():
        await socket.close()
        return
    await socket.accept()
    async for question in socket.iter_json():
        for token in range(1, question["tokens"] + 1):
            await socket.send_json({"id": question["id"], "token": token, "to": f"{user} in {room}"})
            await asyncio.sleep(question["pause"])


uvicorn.run(app, host="127.0.0.1", port=int(sys.argv[1]))
