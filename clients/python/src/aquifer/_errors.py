"""The package's exceptions. Connection errors are those of httpx2."""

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


class SkippedNodesError(Exception):
    """A filter was applied to the jobs of only some nodes. nodes maps the ID of each other node to the reason."""

    def __init__(self, nodes: dict[str, str]) -> None:
        super().__init__(nodes)
        self.nodes = nodes

    def __str__(self) -> str:
        return "; ".join(f"the jobs of node {node} were skipped: {why}" for node, why in self.nodes.items())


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
    return APIError(
        response.status_code, str(body.get("error") or fallback), body, int(wait) if wait.isdecimal() else None
    )
