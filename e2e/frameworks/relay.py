"""A TCP relay. It is a page's network, which can be cut, or it counts a backend's WebSockets."""

import asyncio
import re
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

TLS_HELLO = b"\x16\x03\x01"
HANDSHAKE = re.compile(rb"(?is)(?=GET .*\nupgrade: websocket).*?\nhost: ([\w.-]+)")


@dataclass
class Connection:
    client: asyncio.StreamWriter
    server: asyncio.StreamWriter
    websocket_host: str = ""
    tls: bool = False
    silent: bool = False

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                self.tls |= data.startswith(TLS_HELLO)
                if handshake := HANDSHAKE.match(data):
                    self.websocket_host = handshake[1].decode()
                if not self.silent:
                    writer.write(data)
                    await writer.drain()
        if not self.silent:
            writer.close()

    def reset(self) -> None:
        reset(self.client)
        reset(self.server)


def reset(writer: asyncio.StreamWriter) -> None:
    if not writer.is_closing():
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        writer.transport.abort()


class Relay:
    port: int

    def __init__(self, target: str) -> None:
        self.target = target
        self.connections: list[Connection] = []
        self.refusing = False
        self.silence = asyncio.Lock()

    async def serve(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        if self.refusing:
            reset(client)
            return
        async with self.silence:
            # A real server never sees an attempt that the client abandoned during the silence.
            if client.is_closing() or not established(client):
                client.close()
                return
            responses, server = await asyncio.open_connection(*self.target.split(":"))
            connection = Connection(client, server)
            self.connections.append(connection)
        await asyncio.gather(connection.copy(reader, server), connection.copy(responses, client))

    async def reset_for(self, seconds: float) -> None:
        """Resets all connections, including new ones."""
        self.refusing = True
        for connection in self.connections:
            connection.reset()
        await asyncio.sleep(seconds)
        self.refusing = False

    async def silence_for(self, seconds: float) -> None:
        """Delays new connections. Open ones never carry another byte, as after a change of networks."""
        async with self.silence:
            for connection in self.connections:
                connection.silent = True
            await asyncio.sleep(seconds)
            for connection in self.connections:
                if not connection.websocket_host and not connection.tls:
                    connection.reset()  # HTTP/1.1 has no pings, so the browser's next request would wait on it for good

    def websockets(self, host: str) -> list[Connection]:
        return [connection for connection in self.connections if connection.websocket_host == host]

    def open_websockets(self, host: str) -> int:
        return sum(not connection.server.is_closing() for connection in self.websockets(host))


def established(writer: asyncio.StreamWriter) -> bool:
    state: bytes = writer.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)
    return state == b"\x01"


@asynccontextmanager
async def relay_to(target: str) -> AsyncIterator[Relay]:
    relay = Relay(target)
    async with await asyncio.start_server(relay.serve, "127.0.0.1", 0) as listener:
        relay.port = listener.sockets[0].getsockname()[1]
        try:
            yield relay
        finally:
            await relay.reset_for(0.1)
