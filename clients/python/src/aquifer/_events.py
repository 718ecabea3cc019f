"""A job's server-sent events."""

import json
from dataclasses import dataclass
from typing import Any

import httpx2

from ._errors import APIError
from ._retry import Backoff, is_transient


@dataclass(frozen=True)
class Event:
    """One event of a job. Pass its id as last_event_id to continue after it."""

    id: str
    name: str
    data: dict[str, Any]

    @property
    def final(self) -> bool:
        """Whether the event is the job's last."""
        return self.name in ("completed", "failed")


class EventSource:
    """The Source of GET /jobs/{id}/stream."""

    def __init__(self, request: httpx2.Request, last_id: str | None, patience: float) -> None:
        self._request = request
        self._last_id = last_id
        self._backoff = Backoff(patience)
        self._done = False
        self._line = bytearray()
        self._fields: dict[str, str] = {}

    def request(self) -> httpx2.Request:
        if self._last_id:
            self._request.headers["Last-Event-ID"] = self._last_id
        return self._request

    def probe(self) -> None:
        """The node sends heartbeats, so the read timeout detects a dead connection."""

    def opened(self, response: httpx2.Response) -> list[Event]:
        self._done = response.status_code == 204  # the caller already has the final event
        if not self._done and not response.headers.get("Content-Type", "").startswith("text/event-stream"):
            raise APIError(response.status_code, "the response is not an event stream", {})
        self._line.clear()
        self._fields.clear()
        return []

    def feed(self, chunk: bytes) -> list[Event]:
        events = []
        *lines, rest = chunk.split(b"\n")
        for line in lines:
            self._line += line
            if event := self._parse(self._line.decode()):
                events.append(event)
            self._line.clear()
        self._line += rest
        return events

    def _parse(self, line: str) -> Event | None:
        if line:
            name, _, value = line.partition(":")
            self._fields[name] = value.removeprefix(" ")  # the node sends an event's data on one line
            return None
        fields, self._fields = self._fields, {}
        if "retry" in fields or fields.get("event") == "closing":
            return None  # not progress: a stream that fails at once sends these too
        self._backoff.reset()
        if "data" not in fields:
            return None
        self._last_id = fields.get("id", self._last_id)
        event = Event(self._last_id or "", fields.get("event", "message"), json.loads(fields["data"]))
        self._done = event.final
        return event

    def ended(self, error: Exception | None) -> float | None:
        if self._done:
            return None
        if error and not is_transient(error):
            raise error
        return self._backoff.delay(error or httpx2.ReadError("the stream ended before the job", request=self._request))
