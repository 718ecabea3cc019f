"""A mock target, and a TCP proxy that cuts connections. Both listen on loopback."""

import json
import queue
import socket
import socketserver
import struct
import threading
import zlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

# How long a test waits for something that must happen. No test depends on how long it takes.
PATIENCE = 60


@dataclass
class Received:
    path: str
    headers: dict[str, str]
    body: bytes


@dataclass
class Reply:
    """A response. The target waits at each Event among the parts, and breaks the connection at None."""

    parts: Iterable[bytes | threading.Event | None] = (b'{"ok": true}',)
    status: int = 200
    headers: dict[str, str] = field(default_factory=lambda: {"Content-Type": "application/json"})
    gzip: bool = False
    start: threading.Event | None = None


class Target(ThreadingHTTPServer):
    """Sends the queued replies in order, and then Reply(). Deliveries to /hook go to webhooks."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _TargetHandler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.reset()

    def reset(self) -> None:
        self.replies: deque[Reply] = deque()
        self.calls: list[Received] = []
        self.called = threading.Event()
        self.webhooks: queue.Queue[Received] = queue.Queue()


class _TargetHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Target

    def do_POST(self) -> None:
        request = Received(self.path, dict(self.headers), self.rfile.read(int(self.headers.get("Content-Length", 0))))
        reply = Reply()
        if self.path == "/.well-known/l8":
            reply = Reply(status=404)
        elif self.path == "/hook":
            self.server.webhooks.put(request)
        else:
            if self.server.replies:
                reply = self.server.replies.popleft()
            self.server.calls.append(request)
            self.server.called.set()
        with suppress(ConnectionError):
            self._send(reply)

    do_GET = do_POST

    def _send(self, reply: Reply) -> None:
        if reply.start:
            reply.start.wait(PATIENCE)
        self.send_response(reply.status)
        for name, value in (reply.headers | {"Transfer-Encoding": "chunked", "Connection": "close"}).items():
            self.send_header(name, value)
        if reply.gzip:
            self.send_header("Content-Encoding", "gzip")
        self.end_headers()
        encoder = zlib.compressobj(wbits=31)
        for part in reply.parts:
            if part is None:
                return
            if isinstance(part, threading.Event):
                part.wait(PATIENCE)
            else:
                self._chunk(encoder.compress(part) + encoder.flush(zlib.Z_SYNC_FLUSH) if reply.gzip else part)
        if reply.gzip:
            self._chunk(encoder.flush())
        self._chunk(b"")

    def _chunk(self, data: bytes) -> None:
        self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))

    def log_message(self, *_: object, **__: object) -> None:
        pass


class Proxy(socketserver.ThreadingTCPServer):
    """Forwards connections to a port. Each number in budgets is the count of response bytes before the next cut."""

    daemon_threads = True

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), _ProxyHandler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.port = port
        self.budgets: deque[int] = deque()
        self.down = False
        self.silent = False  # a cut by a budget leaves the connection open
        self.sent = b""
        self.on_request: Callable[[], None] = lambda: None
        self.clients: set[socket.socket] = set()

    def cut(self) -> None:
        """Break the open connections."""
        for client in self.clients.copy():
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


class _ProxyHandler(socketserver.BaseRequestHandler):
    server: Proxy
    request: socket.socket

    def handle(self) -> None:
        if self.server.down:
            self.request.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            return
        self.server.clients.add(self.request)
        with socket.create_connection(("127.0.0.1", self.server.port)) as node, suppress(OSError):
            threading.Thread(target=self._forward_requests, args=(node,), daemon=True).start()
            budgets = self.server.budgets
            while data := node.recv(65536):
                if budgets and budgets[0] < len(data):
                    self.request.sendall(data[: budgets.popleft()])
                    while self.server.silent and node.recv(65536):
                        pass
                    break
                if budgets:
                    budgets[0] -= len(data)
                self.request.sendall(data)
        with suppress(OSError):
            self.request.shutdown(socket.SHUT_RDWR)

    def _forward_requests(self, node: socket.socket) -> None:
        with suppress(OSError):
            while data := self.request.recv(65536):
                self.server.sent += data
                self.server.on_request()
                node.sendall(data)
        with suppress(OSError):
            node.shutdown(socket.SHUT_RDWR)


def serve[S: socketserver.BaseServer](server: S) -> Iterator[S]:
    with server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def sse(data: dict[str, object]) -> bytes:
    """Encode an event of a provider. Anthropic names its events for their type."""
    name = f"event: {data['type']}\n" if "type" in data else ""
    return f"{name}data: {json.dumps(data)}\n\n".encode()
