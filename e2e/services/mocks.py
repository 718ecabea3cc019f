"""Serves a function as the backend. It sees each request's target as it was on the wire."""

import asyncio
import json
import socket
import struct
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from email.message import Message

import mock_http
from arms import BACKEND, BACKEND_PORT, Arm


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    headers: Message
    body: bytes


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)


def json_response(status: int, body: object, headers: Mapping[str, str] | None = None) -> Response:
    return Response(status, json.dumps(body).encode(), {"Content-Type": "application/json", **(headers or {})})


Mock = Callable[[Request], Response | None]  # None resets the connection


class Server(mock_http.Server):
    def __init__(self, mock: Mock) -> None:
        self.mock = mock
        self.lock = threading.Lock()  # serializes the calls of mock
        super().__init__(Handler, BACKEND_PORT)


class Handler(mock_http.Handler):
    protocol_version = "HTTP/1.1"
    server: Server

    def respond(self) -> None:
        body = self.read_body()
        if (self.command, self.path) == ("HEAD", "/"):  # the node's probe, which a mock must not count as a call
            self.send(404, {}, b"")
            return
        with self.server.lock:
            response = self.server.mock(Request(self.command, self.path, self.headers, body))
        if response is None:
            self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self.connection.close()
            self.close_connection = True
            return
        self.send(response.status, response.headers, response.body)

    do_GET = do_HEAD = do_POST = do_PUT = respond


async def play(arm: Arm, mock: Mock, client: Callable[[str], str], route: Mapping[str, object] | None = None) -> str:
    """Serves mock behind the arm, and returns the result of a blocking client, which gets the arm's URL."""
    with Server(mock):
        async with arm.front(route or {"url": BACKEND}):
            return await asyncio.to_thread(client, arm.url)
