"""One call through a route: its idempotency key, and the requests that resume or cancel it. No I/O happens here."""

import hashlib
import threading
import time
import uuid
from collections import deque
from typing import NoReturn
from urllib.parse import quote

import httpx2

from ._errors import APIError
from ._response import ATTEMPT, BodySource, is_unavailable
from ._retry import Backoff

_KEY = "Idempotency-Key"
# Marks a call that may have arrived before. The node rejects it, with the same header, if it could run twice.
_RESENT = "X-Aqueduct-Resent"
# These headers decide whose call it is.
_IDENTITY = ("Authorization", "X-Api-Key", "Api-Key", "X-Goog-Api-Key", "X-Aqueduct-User-ID", "X-Aquifer-User-ID")
# Headers with these prefixes describe the call itself. The others may be credentials for the node or a gateway.
_CALL_ONLY = ("accept", "content-", "expect", "idempotency-key", "if-", "prefer", "range", "transfer-encoding")
CANCEL_TIMEOUT = 5.0


def node_url(url: httpx2.URL) -> httpx2.URL | None:
    """Return the base URL of the node, or None if url is not that of a route."""
    prefix, via, _ = url.raw_path.partition(b"?")[0].partition(b"/via/")
    return url.copy_with(raw_path=prefix + b"/", fragment=None) if via else None


class Unfinished:
    """The keys of recent calls that ended without a complete response, for the SDK's next retry."""

    _TTL = 120.0  # an SDK may wait for a draining node's Retry-After, up to 60 s

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._calls: deque[tuple[tuple[bytes, int], str, float]] = deque(maxlen=1024)

    def add(self, request: httpx2.Request, key: str) -> None:
        retry = (_fingerprint(request), _retry_count(request) + 1)
        with self._lock:
            self._calls.append((retry, key, time.monotonic() + self._TTL))

    def take(self, request: httpx2.Request) -> str | None:
        """Return the key of the call that request retries. Each key is returned once."""
        if not (count := _retry_count(request)):
            return None
        wanted, now = (_fingerprint(request), count), time.monotonic()
        with self._lock:
            for i, (retry, key, expiry) in enumerate(self._calls):
                if retry == wanted and now < expiry:
                    del self._calls[i]
                    return key
        return None


def _retry_count(request: httpx2.Request) -> int:
    count = request.headers.get("X-Stainless-Retry-Count", "")
    return int(count) if count.isdecimal() else 0


def _fingerprint(request: httpx2.Request) -> bytes:
    headers = [request.headers.get(name) for name in (*_IDENTITY, "X-Aqueduct-Order-Key")]
    head = (request.method, str(request.url), headers)
    digest = hashlib.sha256(repr(head).encode())
    digest.update(request.content)
    return digest.digest()


class Call:
    """A request to a route. Its body must have been read, so that it can be sent again."""

    def __init__(self, request: httpx2.Request, node: httpx2.URL, unfinished: Unfinished, patience: float) -> None:
        self._node = node
        self._unfinished = unfinished
        self._patience = patience
        self._job_id = ""
        self._owns_key = not request.headers.get(_KEY)
        self._cancellable = self._owns_key
        self._backoff = Backoff(patience)
        self._lost: Exception | None = None  # of the first connection that may have delivered the call
        # A copy, because a redirect or a second send of the caller's request must not inherit the key.
        self.request = httpx2.Request(
            request.method, request.url, headers=request.headers, stream=request.stream, extensions=request.extensions
        )
        self._original = request
        if self._owns_key:
            self.request.headers[_KEY] = unfinished.take(request) or str(uuid.uuid4())

    def resend_delay(self, error: Exception) -> float:
        """Return the seconds until the request is sent again, or raise error if the time is up."""
        if not (self._lost or isinstance(error, (httpx2.ConnectError, httpx2.ConnectTimeout))):
            self._lost = error
            self.request.headers[_RESENT] = "true"
        return self._backoff.delay(error)

    def rejection(self, response: httpx2.Response) -> Exception | None:
        """Return the error of the lost connection if the node has rejected the repeat."""
        return self._lost if _RESENT in response.headers else None

    def probe(self) -> httpx2.Request:
        """Return the request for the call's result."""
        request = self._node_request("GET", "results/call")
        request.headers[_KEY] = self.request.headers[_KEY]
        return request

    def fail(self, error: Exception) -> NoReturn:
        """Record that the call ended without a complete response, and raise the error for the SDK."""
        if self._owns_key and (isinstance(error, httpx2.TransportError) or is_unavailable(error)):
            self._unfinished.add(self._original, self.request.headers[_KEY])
            self._cancellable = False  # a retry may join the job
        if isinstance(error, APIError):
            raise httpx2.ReadError(f"cannot resume the response of job {self._job_id}: {error}") from error
        raise error

    def opened(self, response: httpx2.Response, decodable: str) -> tuple[httpx2.Headers, BodySource]:
        """Return the headers for the SDK and the source of the body. decodable is the library's Accept-Encoding."""
        headers = response.headers.copy()
        # After a rejection or a gateway's error, the call may still be running, from this request or an earlier one.
        retried = response.status_code == 429 or response.is_server_error
        if self._owns_key and retried and "X-Aqueduct-Job-Id" not in headers:
            self._unfinished.add(self._original, self.request.headers[_KEY])
        # With respond-async, the body is the node's receipt, and the job is meant to outlive the call.
        if "respond-async" not in self.request.headers.get("Prefer", "").lower():
            self._job_id = headers.get("X-Aqueduct-Job-Id", "")
        attempt = headers.get(ATTEMPT, "") if self._job_id else ""
        codings = {c.lower() for c in headers.get_list("Content-Encoding", split_commas=True)} - {"identity", ""}
        if not codings <= set(decodable.replace(",", " ").split()):
            # The node counts decoded bytes, so this body is passed on as it is and cannot be resumed.
            del response.headers["Content-Encoding"]
            attempt = ""
        elif codings and self.request.method != "HEAD":
            del headers["Content-Encoding"]
            headers.pop("Content-Length", None)
        source = BodySource(self._job_request("GET", "response"), self._patience)
        source.status, source.attempt = response.status_code, int(attempt) if attempt.isdecimal() else None
        return headers, source

    def cancellation(self) -> httpx2.Request | None:
        """Return the request that stops the job, or None if the job must go on."""
        if not (self._cancellable and self._job_id):
            return None
        request = self._job_request("POST", "cancel")
        request.extensions["timeout"] = httpx2.Timeout(CANCEL_TIMEOUT).as_dict()
        return request

    def _job_request(self, method: str, action: str) -> httpx2.Request:
        return self._node_request(method, f"jobs/{quote(self._job_id, safe='')}/{action}")

    def _node_request(self, method: str, path: str) -> httpx2.Request:
        return httpx2.Request(
            method,
            self._node.join(path),
            headers=[h for h in self.request.headers.raw if not h[0].decode().lower().startswith(_CALL_ONLY)],
            extensions=self.request.extensions,
        )
