"""The package's exceptions. Connection errors are those of httpx2, and OSError in a WebSocket session."""

from typing import Any

import httpx2


class APIError(Exception):
    """An error response from the node, or from a gateway in front of it.

    body is the JSON object of the response, with fields such as limit_reason. retry_after is in seconds.
    """

    def __init__(self, status: int, message: str, body: dict[str, Any], retry_after: int | None = None) -> None:
        super().__init__(status, message, body, retry_after)
        self.status = status
        self.message = message
        self.body = body
        self.retry_after = retry_after

    def __str__(self) -> str:
        return f"status {self.status}: {self.message}"


class MapError(Exception):
    """A job of a map is invalid, has the key of another request, or is unknown to the node. position counts from 0."""

    def __init__(self, position: int, message: str) -> None:
        super().__init__(position, message)
        self.position = position
        self.message = message

    def __str__(self) -> str:
        return f"the job at position {self.position}: {self.message}"


class SkippedNodesError(Exception):
    """A filter was applied to the jobs of only some nodes. nodes maps each other ID or "region NAME" to the reason.

    operation_id is set if a cancellation or a deletion is stored for them. Their jobs may still run until they get it.
    """

    def __init__(self, nodes: dict[str, str], operation_id: str | None = None) -> None:
        super().__init__(nodes, operation_id)
        self.nodes = nodes
        self.operation_id = operation_id

    def __str__(self) -> str:
        names = {node: node if " " in node else f"node {node}" for node in self.nodes}
        parts = [f"the jobs of {names[node]} were skipped: {why}" for node, why in self.nodes.items()]
        if self.operation_id:
            parts.append(f"the change is stored as operation {self.operation_id}, but those jobs may still run")
        return "; ".join(parts)


class SessionError(Exception):
    """A WebSocket session has ended abnormally.

    reason is the node's, such as backend_closed, backend_refused or grace_expired. code is the backend's close code or
    HTTP status, if there is one.
    """

    def __init__(self, reason: str, message: str = "", code: int | None = None) -> None:
        super().__init__(reason, message, code)
        self.reason = reason
        self.message = message
        self.code = code

    def __str__(self) -> str:
        return self.reason + (f" ({self.code})" if self.code else "") + (f": {self.message}" if self.message else "")


class GapError(SessionError):
    """The transcript no longer holds everything after the cursor. Rebuild your state, and open a new session."""


class InvalidSignatureError(Exception):
    """A webhook is unsigned, changed, too old or signed with another secret."""


def json_object(response: httpx2.Response) -> dict[str, Any]:
    """Return the body of a response that has been read, or {} if it is not a JSON object."""
    try:
        body = response.json()
    except ValueError:
        return {}
    return body if isinstance(body, dict) else {}


def response_error(response: httpx2.Response) -> APIError:
    """Convert an unexpected response that has been read."""
    body = json_object(response)
    fallback = "the response is not from an Aquifer node" if response.is_success else response.reason_phrase
    wait = response.headers.get("Retry-After", "")
    error = body.get("error")
    message = error.get("message") if isinstance(error, dict) else error  # a route's errors have the form of an SDK's
    return APIError(response.status_code, str(message or fallback), body, int(wait) if wait.isdecimal() else None)
