"""Streamed answers, and the endpoints of an ordinary application."""

import asyncio
import hashlib
import json
import zlib
from collections.abc import AsyncIterator

from fastapi import Depends, FastAPI, Request, Response
from fastapi.responses import HTMLResponse, RedirectResponse, StreamingResponse
from fastapi.staticfiles import StaticFiles
from sse_starlette import EventSourceResponse

from mock_model import generate, record


async def without_boundary(request: Request) -> tuple[bytes, str]:
    """Returns a body without the random boundary of its form, and that boundary. Its length varies in Firefox."""
    boundary = request.headers.get("content-type", "").partition("boundary=")[2]
    return (await request.body()).replace(boundary.encode(), b""), boundary


async def record_request(request: Request) -> None:
    body, boundary = await without_boundary(request)
    headers = sorted(item for item in request.headers.items() if not boundary or item[0] != "content-length")
    line = [request.method, str(request.url), headers, hashlib.sha256(body).hexdigest()]
    record("request", json.dumps(line).replace(boundary, ""))


app = FastAPI()
shop = FastAPI(dependencies=[Depends(record_request)])
app.mount("/shop", shop)
app.mount("/pages", StaticFiles(directory="pages"))


@app.get("/")
async def index(request: Request, page: str = "", listed: str = "") -> Response:
    paths = f' data-paths="{listed}"' if listed else ""
    tag = "" if "untagged" in request.url.netloc else f'<script src="/.aquifer/replay.js"{paths}></script>'
    return HTMLResponse(f'<!doctype html><meta charset="utf-8">{tag}<body><script src="/pages/{page}.js"></script>')


@app.get("/events")
async def events(prompt: str) -> Response:
    return EventSourceResponse({"event": "word", "data": word, "id": str(len(word))} async for word in generate(prompt))


@app.post("/text")
async def text(prompt: str) -> Response:
    return StreamingResponse(generate(prompt), media_type="text/plain")


@app.post("/gzip")
async def compressed(prompt: str) -> Response:
    async def chunks() -> AsyncIterator[bytes]:
        gzip = zlib.compressobj(wbits=31)
        async for word in generate(prompt):
            yield gzip.compress(word.encode()) + gzip.flush(zlib.Z_SYNC_FLUSH)
        yield gzip.flush()

    return StreamingResponse(chunks(), media_type="text/plain", headers={"Content-Encoding": "gzip"})


@app.post("/late")
async def late(prompt: str) -> Response:
    answer = "".join([word async for word in generate(prompt)])
    return Response(answer, 201, {"Set-Cookie": "login=rotated", "Cache-Control": "private"}, "text/plain")


@shop.post("/login")
async def login() -> Response:
    return RedirectResponse("/shop/echo", 303, {"Set-Cookie": "login=member; Path=/; HttpOnly; Secure"})


@shop.api_route("/echo", methods=["GET", "POST", "PUT"])
async def echo(request: Request, status: int = 200, delay: int = 0) -> Response:
    await asyncio.sleep(delay)
    received, _ = await without_boundary(request)
    body = "" if status == 204 else f"{request.method} {request.cookies} {len(received)}"
    return Response(body, status, {"Access-Control-Allow-Origin": "*"}, "text/plain")


@shop.post("/redirect")
async def redirect(status: int, to: str) -> Response:
    return RedirectResponse(to, status)


@shop.api_route("/download", methods=["GET", "POST"])
async def download(broken: bool = False) -> Response:
    async def chunks() -> AsyncIterator[bytes]:
        for i in range(20):
            yield bytes([i]) * (1 << 20)
        if broken:
            raise RuntimeError("the export failed")

    return StreamingResponse(chunks(), media_type="application/zip", headers={"Content-Disposition": "attachment"})
