"""A target's response, read from GET /jobs/{id}/response as it arrives."""

import math
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass

import httpx2

from ._errors import APIError
from ._retry import CONNECTION_ERRORS, Backoff

ATTEMPT = "X-Aqueduct-Attempt"
_UPSTREAM_STATUS = "X-Aqueduct-Upstream-Status"


class BodySource:
    """The Source of a response body. It yields b"" whenever the headers of a response arrive.

    Once a body has begun, it reconnects only if it knows the attempt, so that it never joins the bytes of two.
    """

    def __init__(self, request: httpx2.Request, patience: float, offset: int = 0, attempt: int | None = None) -> None:
        self._request = request
        self._backoff = Backoff(patience)
        self._offset = offset
        self.attempt = attempt
        self.status = 0
        self.content_type = ""
        self.complete = False
        self._stop_at = math.inf

    def stop(self, linger: float) -> None:
        """Do not reconnect any more, and fail on bytes that arrive more than linger seconds from now."""
        self._stop_at = time.monotonic() + linger

    def request(self) -> httpx2.Request:
        params = {"offset": self._offset} | ({} if self.attempt is None else {"attempt": self.attempt})
        url = self._request.url.copy_merge_params(params)
        return httpx2.Request("GET", url, headers=self._request.headers, extensions=self._request.extensions)

    def probe(self) -> httpx2.Request | None:
        return self.request() if self._resumable() else None

    def _resumable(self) -> bool:
        return self._stop_at == math.inf and (self.attempt is not None or not self.status)

    def opened(self, response: httpx2.Response) -> list[bytes]:
        status, attempt = (response.headers.get(name, "") for name in (_UPSTREAM_STATUS, ATTEMPT))
        if not (status.isdecimal() and attempt.isdecimal()):
            raise APIError(response.status_code, "the response is not from an Aquifer node", {})
        if self.status not in (0, int(status)):
            raise APIError(409, f"the job's response has status {status}, but began with {self.status}", {})
        self.status, self.attempt = int(status), int(attempt)
        self.content_type = response.headers.get("Content-Type", "")
        return [b""]

    def feed(self, chunk: bytes) -> list[bytes]:
        if time.monotonic() > self._stop_at:
            raise httpx2.ReadError("the response is closed")
        self._offset += len(chunk)
        self._backoff.reset()
        return [chunk]

    def ended(self, error: Exception | None) -> float | None:
        if error is None:
            self.complete = True
            return None
        if not (self._resumable() and (isinstance(error, CONNECTION_ERRORS) or is_unavailable(error))):
            raise error
        return self._backoff.delay(error)


def is_unavailable(error: Exception) -> bool:
    """Report whether an error response leaves open that the body can be read later."""
    if not isinstance(error, APIError):
        return False
    # A 502 is final, unless a gateway cannot reach the node (no JSON) or the node cannot reach its peer (Retry-After).
    unreachable = "error" not in error.body or error.retry_after is not None
    return error.status in (429, 503, 504) or (error.status == 502 and unreachable)


@dataclass(frozen=True)
class JobResponse:
    """A target's response. Iterate over it for the decoded body."""

    status: int
    content_type: str
    attempt: int
    _chunks: Iterator[bytes]

    def __iter__(self) -> Iterator[bytes]:
        return (chunk for chunk in self._chunks if chunk)

    def read(self) -> bytes:
        """Return the rest of the body."""
        return b"".join(self._chunks)


@dataclass(frozen=True)
class AsyncJobResponse:
    """The asynchronous form of JobResponse."""

    status: int
    content_type: str
    attempt: int
    _chunks: AsyncIterator[bytes]

    def __aiter__(self) -> AsyncIterator[bytes]:
        return (chunk async for chunk in self._chunks if chunk)

    async def read(self) -> bytes:
        """Return the rest of the body."""
        return b"".join([chunk async for chunk in self._chunks])
