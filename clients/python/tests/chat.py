"""A plain WebSocket backend on loopback. It echoes each message that is not one of its commands."""

import queue
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from websockets import ConnectionClosed, Request, Response, Subprotocol
from websockets.sync.server import ServerConnection, serve


class Chat:
    def __init__(self) -> None:
        self.address = ""
        # For each path with its query: the messages received, and then the close code.
        self.received: defaultdict[str, queue.Queue[object]] = defaultdict(queue.Queue)

    def handle(self, socket: ServerConnection) -> None:
        assert socket.request
        received = self.received[socket.request.path]
        with suppress(ConnectionClosed):
            for message in socket:
                received.put(message)
                match message.split():
                    case ["count", n]:
                        for i in range(int(n)):
                            socket.send(str(i))
                    case ["close", code]:
                        socket.close(int(code), "as asked")
                    case _:
                        socket.send(message)
        received.put(socket.protocol.close_rcvd and socket.protocol.close_rcvd.code)


def _check_login(socket: ServerConnection, request: Request) -> Response | None:
    return socket.respond(403, "log in\n") if request.headers.get("Cookie") == "sid=revoked" else None


@contextmanager
def run_chat() -> Iterator[Chat]:
    chat = Chat()
    with serve(
        chat.handle,
        "127.0.0.1",
        0,
        process_request=_check_login,
        select_subprotocol=lambda _, offered: Subprotocol("chat") if "chat" in offered else None,
        max_size=None,
    ) as server:
        chat.address = f"127.0.0.1:{server.socket.getsockname()[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield chat
