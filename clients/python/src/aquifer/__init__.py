"""Client for Aquifer, a load balancer with a durable queue."""

from ._client import AsyncClient, Client
from ._errors import APIError, GapError, InvalidSignatureError, MapError, SessionError, SkippedNodesError
from ._events import Event
from ._map import MapProgress
from ._response import AsyncJobResponse, JobResponse
from ._run import Run, RunOptions, run, start
from ._schema import (
    Appended,
    Attempt,
    GroupCancellation,
    GroupCounts,
    Job,
    JobFilter,
    Progress,
    Receipt,
    Result,
    SessionMessage,
    SessionName,
    Submission,
    UserDeletion,
    Waiting,
    WebhookStatus,
)
from ._session import AsyncSession, Session
from ._session_state import Message, SessionOptions
from ._transport import AsyncResumingTransport, ResumingTransport
from ._webhook import verify_webhook

__all__ = [
    "APIError",
    "Appended",
    "AsyncClient",
    "AsyncJobResponse",
    "AsyncResumingTransport",
    "AsyncSession",
    "Attempt",
    "Client",
    "Event",
    "GapError",
    "GroupCancellation",
    "GroupCounts",
    "InvalidSignatureError",
    "Job",
    "JobFilter",
    "JobResponse",
    "MapError",
    "MapProgress",
    "Message",
    "Progress",
    "Receipt",
    "Result",
    "ResumingTransport",
    "Run",
    "RunOptions",
    "Session",
    "SessionError",
    "SessionMessage",
    "SessionName",
    "SessionOptions",
    "SkippedNodesError",
    "Submission",
    "UserDeletion",
    "Waiting",
    "WebhookStatus",
    "run",
    "start",
    "verify_webhook",
]
