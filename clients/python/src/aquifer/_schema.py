"""The JSON objects of the job API, as in the node's /openapi.json. Times are in Unix milliseconds."""

from collections.abc import Mapping, Sequence
from typing import Literal, NotRequired, Required, TypedDict

Status = Literal["queued", "completed", "failed"]
Durability = Literal["flush", "sync", "replicated"]


class Submission(TypedDict, total=False):
    """A job to submit. It needs either url or pool_id."""

    user_id: str | int  # required unless the client has a user token
    idempotent_key: Required[str | int]
    method: Required[str]
    url: str
    pool_id: str
    headers: Mapping[str, str]
    body: str | bytes | Mapping[str, object] | Sequence[object]
    webhook_url: str
    webhook_headers: Mapping[str, str]
    webhook_max_retries: int
    max_retries: int
    timeout_ms: int
    cost: float
    priority: Literal["high", "normal", "low"]
    order_key: str | int  # the user's jobs with the same order key run one at a time, in order
    group: str | int  # makes the job a member of the user's group of that name
    after: str | int  # the job waits for that group's members; a POST without a body gets their results
    execute_before: int
    execute_after: int
    delay_ms: int
    idempotency_scope: Literal["user", "shared"]
    stream_response: bool


class JobFilter(TypedDict, total=False):
    """Selects the jobs to list, cancel or redrive."""

    user_id: str | int
    status: Status
    target: str
    response_status: int | str  # such as 401 or "4xx"
    reason: str  # a prefix
    key_prefix: str
    order_key: str | int
    group: str | int  # its members and the jobs after it; needs user_id or a user token
    webhook: str  # with "pending", a cancellation drops webhooks instead
    receiver: str  # the host of the webhook URL
    since: int
    until: int
    scope: Literal["node", "region", "fleet", "cluster"]  # by default fleet for one user, else region (cluster)
    limit: int  # the size of a page


class Result(TypedDict):
    """The target's response, as the node stored it."""

    response_status: int
    content_type: str
    body: str
    body_encoding: NotRequired[Literal["base64"]]
    body_truncated: bool
    decoded_body: NotRequired[str]
    decoded_truncated: NotRequired[bool]
    headers: NotRequired[dict[str, str]]


class Receipt(TypedDict):
    """The node's response to a submission."""

    job_id: str
    status: Status
    duplicate: NotRequired[bool]
    payload_mismatch: NotRequired[bool]
    job_gone: NotRequired[bool]
    result_key: NotRequired[str]
    redrive_of: NotRequired[str]
    result: NotRequired[Result]
    warnings: NotRequired[list[str]]


class Attempt(TypedDict):
    """One request to the target that has ended."""

    number: int
    started_at: int
    duration_ms: int
    response_status: int
    error: NotRequired[str]
    late: NotRequired[bool]
    maybe_executed: NotRequired[bool]
    retry_after: NotRequired[str]
    retry_wait_ms: NotRequired[int]
    member_id: NotRequired[str]
    input_tokens: NotRequired[int]
    output_tokens: NotRequired[int]


class WebhookStatus(TypedDict):
    """The delivery of a job's webhook."""

    state: str
    attempts: int
    last_status: int
    last_error: NotRequired[str]
    last_location: NotRequired[str]
    delivered_at: NotRequired[int]


Waiting = TypedDict(
    "Waiting",
    {"for": str, "since": int, "position": NotRequired[int], "eta_ms": NotRequired[int], "waits_for": NotRequired[str]},
)


class Progress(TypedDict):
    """The time since a job was accepted, divided into waiting and running."""

    phase: Literal["waiting", "running", "finished"]
    elapsed_ms: int
    wait_ms: int
    run_ms: int
    wait_reason: NotRequired[str]
    backend: NotRequired[str]


class Job(TypedDict):
    """A job. It has a result once it has finished. A listed job has no headers, attempts or result.

    Only map sets job_gone, for a duplicate whose job the node has deleted. It has only its ID, status, user and key.
    """

    job_gone: NotRequired[bool]
    job_id: str
    status: Status
    user_id: str
    idempotent_key: NotRequired[str]
    order_key: NotRequired[str]
    group: NotRequired[str]
    after: NotRequired[str]
    method: str
    url: str
    pool_id: NotRequired[str]
    headers: dict[str, str]
    created_at: int
    execute_before: int
    execute_after: NotRequired[int]
    max_retries: int
    timeout_ms: NotRequired[int]
    cost: NotRequired[float]
    priority: NotRequired[Literal["high", "low"]]
    webhook_url: str
    webhook_headers: NotRequired[dict[str, str]]
    webhook_max_retries: NotRequired[int]
    webhook: WebhookStatus
    reason: NotRequired[str]
    redrive_of: NotRequired[str]
    redriven_as: NotRequired[str]
    batch_id: NotRequired[str]
    retries_from_target: NotRequired[bool]
    final_url: NotRequired[str]
    route: NotRequired[str]
    model: NotRequired[str]
    request_withheld: NotRequired[bool]
    response_status: NotRequired[int]
    duration_ms: NotRequired[int]
    progress: NotRequired[Progress]
    waiting: NotRequired[Waiting]
    attempts: list[Attempt]
    result: NotRequired[Result]


class GroupCounts(TypedDict):
    """The members of a group by their status. failed includes the cancelled ones."""

    group: str
    total: int
    queued: int
    completed: int
    failed: int
    skipped: NotRequired[list[str]]  # nodes and regions that do not respond, and are not known to have members


class GroupCancellation(TypedDict):
    """The number of members and later jobs that a cancellation has ended, on the nodes that have responded."""

    group: str
    cancelled: int
    skipped: NotRequired[list[str]]  # nodes and regions that may still run its jobs, until they get the cancellation


class SessionName(TypedDict, total=False):
    """Completes the ID of a WebSocket session."""

    user_id: str | int
    """Selects the session of a user. A user token implies its own."""
    route: str
    """Selects the session of a site."""
    host: str
    """The site's host, if its route serves several."""


class SessionMessage(SessionName):
    """A message of append_batch, with the arguments of append."""

    session_id: str
    message_id: str
    payload: object


class Appended(TypedDict):
    """The receipt of an append. stream_id is the message's cursor."""

    stream_id: str
    duplicate: NotRequired[bool]


class UserDeletion(TypedDict):
    """What the deletion of a user has removed, by kind. operation_id is set if it is stored for stopped nodes."""

    user_id: str
    removed: dict[str, int]
    operation_id: NotRequired[str]
