"""The protocol of a WebSocket session, without I/O. Session and AsyncSession carry its messages."""

import base64
import json
import os
import re
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal, TypedDict
from urllib.parse import urlencode, urlsplit

from ._errors import GapError, SessionError

SUBPROTOCOL = "aqueduct.v1"
NEEDS_REPLAY = "the server does not record sessions: a site's route needs replay: true, or aquifer proxy --replay"

_START = "0-0"
_WRAPPER = re.compile(r'\s*\{\s*"\$(text|binary)"')
_GENERATION = re.compile(r',"generation":\d+\}$')


class SessionOptions(TypedDict, total=False):
    """The keyword arguments of Session and AsyncSession."""

    session_id: str
    """Required at /websocket. Anyone who knows it can replay the session."""
    upstream: str
    """The backend's URL at /websocket, unless the node has a default."""
    raw: bool
    """The backend at /websocket is a plain WebSocket server."""
    site: bool
    """The URL is a site's own, at the port of a route with replay."""
    name: str
    """Names a site's session, so that later sockets of the same login get its history."""
    sent: bool
    """Also yields the commands that other sockets of a site's session have sent."""
    after: str
    """The cursor to resume from."""
    from_: str
    """Like after, but if the transcript no longer has that cursor, it replays what it holds."""
    last: int
    """Replays only this many of the newest messages."""
    inbox: bool
    """The session at /websocket has no backend. It only receives what servers and jobs append."""
    live: bool
    """Also yields the messages of the type job, which show the session's live jobs, and allows cancel."""
    headers: Mapping[str, str]
    subprotocols: Sequence[str]
    token: str
    """The node's token. At /websocket, it defaults to AQUIFER_TOKEN."""
    patience: float
    """The seconds to reconnect without progress. The default is ten minutes."""


@dataclass(frozen=True)
class Message:
    """An entry of the transcript, or the report that a command may have run without a response.

    data is the str or bytes of a plain backend, and otherwise the decoded JSON. A loss marker has a reason, and means
    that messages may be missing at its position. An appended event is from a server or a job, and not from the backend.
    A message of the type job or cancel_failed has the node's fields as data, such as job_id, progress, offset and text.
    """

    type: Literal["event", "ack", "command", "loss", "maybe_executed", "job", "cancel_failed"]
    data: Any = None
    message_id: str = ""
    caused_by: str = ""
    reason: str = ""
    appended: bool = False


class State:
    """What a session remembers across connections."""

    def __init__(self, url: str, options: SessionOptions) -> None:
        self.site = options.get("site", False)
        foreign = {"session_id", "upstream", "raw", "inbox"} if self.site else {"name", "sent"}
        if wrong := sorted(options.keys() - (SessionOptions.__annotations__.keys() - foreign)):
            raise TypeError(f"a session with site={self.site} has no option {wrong[0]!r}")
        session_id = options.get("name", str(uuid.uuid4())) if self.site else options.get("session_id", "")
        _check_id("name" if self.site else "session_id", session_id)
        self.cursor = options.get("after", _START)  # of the last entry received
        self._start = _start_parameter(options)
        parts = urlsplit(url)
        if parts.scheme not in ("ws", "wss", "http", "https") or not parts.hostname or "#" in url:
            raise ValueError(f"url must be a ws, wss, http or https URL without a fragment, got {url!r}")
        path = parts.path if self.site or parts.path.strip("/") else "/websocket"
        self._url = parts._replace(scheme=parts.scheme.replace("http", "ws"), path=path).geturl()
        self._query = {"session_id": session_id, "heartbeat": "true", "parts": "true"}
        if self.site:
            flags = {"named": "name" in options, "commands": options.get("sent")}
            self._query |= {"on_loss": "close"} | {name: "true" for name, on in flags.items() if on}
        if options.get("inbox"):
            self._query["backend"] = "none"
        if options.get("live"):
            self._query["live"] = "true"
        ours = {
            "X-Aqueduct-Token": options.get("token", "" if self.site else os.environ.get("AQUIFER_TOKEN", "").strip()),
            "X-Aqueduct-Upstream-URL": options.get("upstream"),
            "X-Aqueduct-Upstream-Protocol": "raw" if options.get("raw") else None,
        }
        self.headers = {**options.get("headers", {}), **{name: value for name, value in ours.items() if value}}
        self._raw = self.site or options.get("raw", False)
        # A site's session stands for one backend connection. Until it has that, it may dial, and markers are history.
        self.opening = self.site and self.cursor == _START
        self.subprotocol: str | None = None
        self.pending: dict[str, str] = {}  # unrecorded commands by ID, oldest first
        self._own: set[str] = set()  # commands that the node has yet to send back
        self._reported: set[str] = set()
        self.shown: set[str] = set()  # the live jobs of this connection
        self._cancelled: dict[str, bool] = {}  # the jobs to cancel, and whether this connection has carried that

    def url(self) -> str:
        """Return the next handshake's URL. A site's own query stays as it is."""
        # The node does not dial a site's backend for a socket with after.
        query = self._query | (
            self._start if self.cursor == _START else {"from" if self.opening else "after": self.cursor}
        )
        ours = urlencode({("aqueduct_" if self.site else "") + name: value for name, value in query.items()})
        return self._url + ("&" if "?" in self._url else "?") + ours

    def command(self, data: object, message_id: str) -> str:
        """Encode a command, and keep it until the node has recorded it."""
        _check_id("message_id", message_id)
        if self._raw and isinstance(data, str):
            data = {"$text": data}
        elif self._raw and isinstance(data, bytes | bytearray | memoryview):
            data = {"$binary": base64.b64encode(data).decode()}
        envelope = {"type": "command", "message_id": message_id, "payload": data}
        text = json.dumps(envelope, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        text.encode()  # a lone surrogate must fail in the caller
        if "commands" in self._query:
            self._own.add(message_id)
        return self.pending.setdefault(message_id, text)

    def cancel(self, job_id: str) -> None:
        """Keep a job's cancellation until the job ends."""
        _check_id("job_id", job_id)
        if "live" not in self._query:
            raise TypeError("cancel needs a session with live=True")
        self._cancelled[job_id] = False

    def due_cancellations(self) -> list[str]:
        """Encode the cancellations of the jobs that this connection shows, and count them as sent."""
        due = [job_id for job_id, sent in self._cancelled.items() if not sent and job_id in self.shown]
        self._cancelled |= dict.fromkeys(due, True)
        return [json.dumps({"type": "cancel", "job_id": job_id}) for job_id in due]

    def _track_jobs(self, m: dict[str, Any]) -> None:
        if m.get("gone") or m.get("message_id", "").startswith("job:"):
            job_id = m.get("job_id") or m["message_id"].removeprefix("job:")
            self.shown.discard(job_id)
            self._cancelled.pop(job_id, None)
        elif m["type"] == "job" and m["job_id"] not in self.shown:
            self.shown.add(m["job_id"])
            if m["job_id"] in self._cancelled:
                self._cancelled[m["job_id"]] = False

    def parse(self, text: str) -> dict[str, Any]:
        """Decode a message of the node. A plain backend's text is cut out of it, so that it stays byte for byte."""
        head, found, rest = text.partition(',"payload":')
        if not (found and self._raw):
            return dict(json.loads(text))
        tail = match[0] if (match := _GENERATION.search(rest[-40:])) else "}"
        data: str | bytes = rest[: -len(tail)]
        if wrapper := _WRAPPER.match(rest):
            value = json.loads(data)["$" + wrapper[1]]
            data = value if wrapper[1] == "text" else base64.b64decode(value)
        return dict(json.loads(head + tail), payload=data)

    def receive(self, m: dict[str, Any]) -> Message | None:
        """Apply a message of the node, and return what the application gets. Raise if the session is over."""
        kind, message_id, reason = m["type"], m.get("message_id", ""), m.get("reason", "")
        self._track_jobs(m)
        if kind in ("event", "ack", "command", "loss") and _position(m["stream_id"]) > _position(self.cursor):
            if kind == "loss" and self.site and not self.opening:
                raise _error(m)
            self.cursor = m["stream_id"]
            if kind != "command" or message_id not in self._own:
                appended = kind == "event" and "generation" not in m
                return Message(kind, m.get("payload"), message_id, m.get("caused_by", ""), reason, appended)
            self._own.remove(message_id)
        elif kind == "command_recorded":
            self.pending.pop(message_id, None)
        elif m.get("state") == "connected":
            self.opening, self.subprotocol = False, m.get("subprotocol")
        elif m.get("state") == "replaying" and self.cursor == _START:
            self.cursor = m.get("stream_id", _START)  # where last or from_ begins
        elif m.get("state") == "replay_complete" and "epoch" in m:
            # With the epoch in the cursor, a later loss shows as a gap even if no event has arrived yet.
            self.cursor = max(self.cursor, m["epoch"] + "-0", key=_position)
        elif reason == "maybe_executed":
            if m["stream_id"] not in self._reported:
                self._reported.add(m["stream_id"])
                return Message("maybe_executed", message_id=message_id)
        elif kind == "job" or reason == "cancel_failed":
            return Message("job" if kind == "job" else "cancel_failed", m)
        # After server_draining, the command stays pending. After not_live, the job has just ended.
        elif kind == "error" and reason not in ("server_draining", "not_live"):
            raise _error(m)
        return None


def _start_parameter(options: SessionOptions) -> dict[str, str]:
    """Check the options that say where the replay begins, and return the handshake's parameter."""
    given = {name: value for name, value in options.items() if name in ("after", "from_", "last")}
    if len(given) > 1:
        raise ValueError(f"only one of after, from_ and last may be set, got {' and '.join(given)}")
    for name, value in given.items():
        if name == "last" and (type(value) is not int or value < 1):
            raise ValueError(f"last must be a positive integer, got {value!r}")
        if name != "last" and not re.fullmatch(r"\d+-\d+", str(value)):
            raise ValueError(f"{name} must be <integer>-<integer>, got {value!r}")
        if options.get("site") and "name" not in options:
            raise ValueError(f"at a site, {name} needs name")
    return {name.rstrip("_"): str(value) for name, value in given.items() if value != _START}


def _error(m: dict[str, Any]) -> SessionError:
    reason = m.get("reason", "")
    code = m.get("code", 1005 if reason == "backend_closed" else None)
    return (GapError if reason == "replay_gap" else SessionError)(reason, m.get("error", ""), code)


def _position(cursor: str) -> list[int]:
    return [int(number) for number in cursor.split("-")]


def _check_id(name: str, value: object) -> None:
    if not isinstance(value, str) or not 0 < len(value.encode()) <= 256:
        raise ValueError(f"{name} must be a string of 1 to 256 bytes, got {value!r}")
