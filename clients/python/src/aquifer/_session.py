"""WebSocket sessions that reconnect and resume. The blocking form runs the asynchronous one in a thread."""

import asyncio
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from importlib.util import find_spec
from types import TracebackType
from typing import Any, Self, Unpack

import anyio
import httpx2
from anyio.from_thread import start_blocking_portal
lazy from websockets import ConnectionClosed, InvalidHandshake, InvalidStatus, Subprotocol  # an optional dependency
lazy from websockets.asyncio.client import ClientConnection, connect

from ._errors import APIError, GapError, SessionError, response_error
from ._retry import DEFAULT_PATIENCE, Backoff
from ._session_state import NEEDS_REPLAY, SUBPROTOCOL, Message, SessionOptions, State

_HEARTBEAT = '{"type":"heartbeat"}'
_MAX_SILENCE = 20.0  # the node sends a heartbeat every 5 s
_HANDSHAKE_TIMEOUT = 15.0
_QUEUE_TIMEOUT = 600.0  # a site's first handshake may wait in the route's queue
_READ_AHEAD = 64  # messages


class AsyncSession:
    """The asynchronous form of Session, for asyncio."""

    def __init__(self, url: str, **options: Unpack[SessionOptions]) -> None:
        if not find_spec("websockets"):
            raise ImportError("sessions need the extra [websockets] of this package, or: pip install websockets")
        self._state = State(url, options)
        self._options = options
        self._patience = options.get("patience", 600.0)
        self._backoff = Backoff(min(self._patience, DEFAULT_PATIENCE))
        self._cursor = options.get("from_", self._state.cursor)
        self._accepted = False  # the node has accepted a handshake
        self._started, self._drained = asyncio.Event(), asyncio.Event()
        self._outbox: asyncio.Queue[str] | None = None  # set while the connection takes commands
        self._socket: ClientConnection | None = None
        self._task: asyncio.Task[None] | None = None
        self._error: Exception | None = None

    @property
    def cursor(self) -> str:
        """The position of the last message returned. Pass it as after to resume later."""
        return self._cursor

    @property
    def subprotocol(self) -> str | None:
        """The choice of a plain backend, once it is connected."""
        return self._state.subprotocol

    async def __aenter__(self) -> Self:
        if self._task:
            raise RuntimeError("a session can be entered only once")
        self._inbox, self._messages = anyio.create_memory_object_stream[tuple[Message, str]](_READ_AHEAD)
        self._task = asyncio.create_task(self._run())
        try:
            await self._started.wait()
            if self._error and not self._accepted:
                raise self._error
        except BaseException:
            await self._stop(None, "")
            raise
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await (self._stop(None, "") if kind else self.aclose())

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        if (message := await self.receive()) is None:
            raise StopAsyncIteration
        return message

    async def send(self, data: object, message_id: str | None = None) -> str:
        """Queue a command, and return its ID. The node records and forwards each ID once."""
        if not self._task or self._task.done():
            raise self._error or SessionError("closed", "send needs an open session")
        message_id = uuid.uuid4().hex if message_id is None else message_id
        text = self._state.command(data, message_id)
        self._drained.clear()
        if self._outbox:
            self._outbox.put_nowait(text)
        await asyncio.sleep(0)  # lets the connection work between the sends of a loop
        return message_id

    async def cancel(self, job_id: str) -> None:
        """Cancel a live job and the groups that it waits for. Its final event confirms that."""
        if not self._task or self._task.done():
            raise self._error or SessionError("closed", "cancel needs an open session")
        self._state.cancel(job_id)
        self._send_cancellations()
        await asyncio.sleep(0)

    def _send_cancellations(self) -> None:
        if self._outbox:
            for text in self._state.due_cancellations():
                self._outbox.put_nowait(text)

    async def receive(self, timeout: float | None = None) -> Message | None:
        """Return the next message, or None after a normal end. After timeout seconds, raise TimeoutError."""
        if not self._task:
            raise SessionError("closed", "receive needs an open session")
        try:
            with anyio.fail_after(timeout):
                message, self._cursor = await self._messages.receive()
        except anyio.EndOfStream, anyio.ClosedResourceError:
            if self._error:
                self._state.pending.clear()  # the caller learns of the failure here, and not again on closing
                raise self._error from self._error.__cause__
            return None
        return message

    async def aclose(self, code: int | None = None, reason: str = "") -> None:
        """Wait until the node has recorded all commands, and disconnect. Raise if it has not.

        The codes 1000 and 4000 to 4999 end the backend's connection. By default only a site's unnamed session does so.
        """
        if not self._task:
            return
        self._messages.close()  # unread messages must not hold up the confirmations
        try:
            with anyio.move_on_after(self._patience):
                while self._state.pending and not self._task.done():
                    await self._drained.wait()
        finally:
            unrecorded = await self._stop(code, reason)
        if unrecorded:
            raise self._error or SessionError("closed", f"the node has not recorded the last {unrecorded} commands")

    async def _stop(self, code: int | None, reason: str) -> int:
        """Disconnect at once, and return the number of unrecorded commands."""
        assert self._task
        self._task.cancel()
        self._inbox.close()
        self._messages.close()
        unrecorded = len(self._state.pending)
        self._state.pending.clear()
        socket, self._socket = self._socket, None
        if socket:
            unnamed = self._state.site and "name" not in self._options
            discarding = asyncio.create_task(_discard(socket, self._task))
            try:
                await socket.close(code or (1000 if unnamed else 1001), reason)
            finally:
                socket.transport.abort()
            await discarding
        await asyncio.wait([self._task])
        return unrecorded

    async def _run(self) -> None:
        try:
            while True:
                try:
                    await self._follow(await self._connect())
                except (OSError, APIError, SessionError) as error:
                    if not self._is_temporary(error):
                        raise
                    retry_after = error.retry_after if isinstance(error, APIError) else None
                    await asyncio.sleep(self._backoff.delay(error) + (retry_after or 0))
        except Exception as error:  # noqa: BLE001 - receive raises it
            normal = isinstance(error, SessionError) and error.reason == "backend_closed"
            self._error = None if normal and getattr(error, "code", None) in (1000, 1001, 1005) else error
        finally:
            self._inbox.close()
            self._started.set()
            self._drained.set()

    def _is_temporary(self, error: Exception) -> bool:
        if isinstance(error, OSError):
            return self._accepted  # a wrong address fails at once
        if isinstance(error, APIError):
            status, refused = error.status, error.body.get("reason") == "backend_refused"
        elif isinstance(error, SessionError) and error.reason == "backend_refused":
            status, refused = error.code or 0, True
        else:
            return False
        return (status in (408, 429) or status >= 500) and not (refused and self._state.opening)

    async def _connect(self) -> ClientConnection:
        opening = connect(
            self._state.url(),
            subprotocols=[Subprotocol(name) for name in (SUBPROTOCOL, *self._options.get("subprotocols", ()))],
            additional_headers=self._state.headers,
            open_timeout=None,
            ping_interval=None,
            max_size=None,
        )
        # A redirect would take the token to another server.
        opening.process_redirect = lambda exc: exc  # type: ignore[method-assign]
        try:
            with anyio.fail_after(_QUEUE_TIMEOUT if self._state.opening else _HANDSHAKE_TIMEOUT):
                return await opening
        except InvalidStatus as rejected:
            r = rejected.response
            headers = {"Retry-After": "".join(r.headers.get_all("Retry-After")[:1])}
            error = response_error(httpx2.Response(r.status_code, headers=headers, content=bytes(r.body)))
            if error.body.get("reason") == "replay_gap":
                raise GapError("replay_gap", error.message) from None
            raise error from None
        except (InvalidHandshake, EOFError) as error:
            raise ConnectionError(f"the handshake failed: {error}") from error

    async def _follow(self, socket: ClientConnection) -> None:
        """Carry the messages of one connection, and raise the cause of its end."""
        self._socket = socket
        outbox: asyncio.Queue[str] = asyncio.Queue()
        writing = asyncio.create_task(_write(socket, outbox))
        try:
            text = await _read(socket, _MAX_SILENCE) if socket.subprotocol == SUBPROTOCOL else ""
            heartbeats = text == _HEARTBEAT
            if not text or (self._state.site and not heartbeats):
                raise SessionError("no_replay", NEEDS_REPLAY)
            if not self._accepted:
                self._accepted, self._backoff = True, Backoff(self._patience)
                self._started.set()
            parts: list[str] = []
            while True:
                if text[0] in "+=":
                    parts.append(text[1:])
                if text[0] == "=":
                    text, parts = "".join(parts), []
                if text[0] != "+":
                    await self._handle(self._state.parse(text), outbox)
                text = await _read(socket, _MAX_SILENCE if heartbeats else None)
                heartbeats = heartbeats or text == _HEARTBEAT  # a front door's statuses may precede the first
        except Exception:
            socket.transport.abort()  # a close frame would wait for a dead peer
            raise
        finally:
            self._outbox = None
            self._state.shown.clear()
            writing.cancel()

    async def _handle(self, m: dict[str, Any], outbox: asyncio.Queue[str]) -> None:
        message = self._state.receive(m)
        connected = m.get("state") == "connected"
        if connected or message or m["type"] == "command_recorded":
            self._backoff.reset()
        # A node starts with a heartbeat. Earlier messages come from a front door, which may discard commands.
        from_node = m["type"] == "heartbeat"
        # A site's commands must not pass a loss marker, which precedes the status connected.
        if not self._outbox and (connected or (from_node and not self._state.site)):
            self._outbox = outbox
            for text in self._state.pending.values():
                outbox.put_nowait(text)
        self._send_cancellations()
        if not self._state.pending:
            self._drained.set()
        if message:
            with suppress(anyio.BrokenResourceError):  # the session is closing
                await self._inbox.send((message, self._state.cursor))


async def _read(socket: ClientConnection, silence: float | None) -> str:
    """Return the next message. Raise SessionError after a final close code, and otherwise OSError."""
    try:
        for _ in range(3):
            with anyio.move_on_after(silence):
                return str(await socket.recv())
            if not socket.transport.get_write_buffer_size():  # an upload on a slow link delays the heartbeats
                break
    except ConnectionClosed as closed:
        code, reason = (closed.rcvd.code, closed.rcvd.reason) if closed.rcvd else (1006, "")
        if code in (1000, 1009) or code >= 4000:
            raise SessionError("message_too_big" if code == 1009 else "backend_closed", reason, code) from None
        raise ConnectionError(f"the connection closed with code {code} {reason}".strip()) from None
    raise TimeoutError(f"no message from the node for {silence} s")


async def _write(socket: ClientConnection, outbox: asyncio.Queue[str]) -> None:
    with suppress(ConnectionClosed):
        while True:
            await socket.send(await outbox.get())


async def _discard(socket: ClientConnection, reader: asyncio.Task[None]) -> None:
    """Take over from the cancelled reader, because unread messages would hold up the node's close frame."""
    await asyncio.wait([reader])
    with suppress(OSError, SessionError):
        while True:
            await _read(socket, None)


class Session:
    """A WebSocket session through a node's /websocket, or with site=True through a site's port. Threads may share it.

    The with statement connects. The session then reconnects, resumes from its cursor, resends unrecorded commands and
    drops duplicates. Iteration ends when the backend closes normally. It raises SessionError or GapError for another
    end, APIError for a rejected handshake, and OSError if the node stays unreachable.
    """

    def __init__(self, url: str, **options: Unpack[SessionOptions]) -> None:
        self._session = AsyncSession(url, **options)

    @property
    def cursor(self) -> str:
        """The position of the last message returned. Pass it as after to resume later."""
        return self._session.cursor

    @property
    def subprotocol(self) -> str | None:
        """The choice of a plain backend, once it is connected."""
        return self._session.subprotocol

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self._portal = stack.enter_context(start_blocking_portal())
            stack.enter_context(self._portal.wrap_async_context_manager(self._session))
            self._stack = stack.pop_all()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        self._stack.__exit__(kind, error, tb)

    def __iter__(self) -> Iterator[Message]:
        return iter(self.receive, None)

    def send(self, data: object, message_id: str | None = None) -> str:
        """Queue a command, and return its ID. A plain backend gets str and bytes as they are, and the rest as JSON."""
        return self._portal.call(self._session.send, data, message_id)

    def cancel(self, job_id: str) -> None:
        """Cancel a live job and the groups that it waits for. Its final event confirms that.

        The request is sent on each connection that shows the job. After the message cancel_failed, call it again.
        """
        self._portal.call(self._session.cancel, job_id)

    def receive(self, timeout: float | None = None) -> Message | None:
        """Return the next message, or None after a normal end. After timeout seconds, raise TimeoutError."""
        receiving = self._portal.start_task_soon(self._session.receive, timeout)
        try:
            return receiving.result()
        finally:
            receiving.cancel()  # after Ctrl-C, it would take the next message

    def close(self, code: int | None = None, reason: str = "") -> None:
        """Wait until the node has recorded all commands, and disconnect. Raise if it has not.

        The codes 1000 and 4000 to 4999 end the backend's connection. By default only a site's unnamed session does so.
        """
        self._portal.call(self._session.aclose, code, reason)
