"""One request to POST /jobs/wait, with the reads that complete it."""

import time
from dataclasses import dataclass, field
from typing import Any

import httpx2

from ._api import API, decode, decode_job
from ._errors import APIError
from ._retry import is_transient
from ._schema import Job
from ._steps import Steps, send

MAX_IDS = 1000
LONG_WAIT = 20.0
# The timeout of a request that other jobs must soon join or follow.
SHORT_WAIT = 0.1
# After this much of the results that are read singly, the others wait for the next page.
_LARGE_BYTES = 8 << 20


@dataclass
class WaitPage:
    jobs: dict[str, Job] = field(default_factory=dict)
    errors: dict[str, Exception] = field(default_factory=dict)  # those that are transient do not end a wait
    failed: bool = False  # the request itself has failed
    pause: float = 0.0  # the seconds until the next request


def read_page(api: API, ids: list[str], timeout: float) -> Steps[WaitPage]:
    """Wait for some of the jobs. A failure of the request is the error of each."""
    page = WaitPage()
    body: dict[str, Any]
    began = time.monotonic()
    try:
        response = yield from send(api.wait(ids, min(timeout, api.longest_wait)))
        body = decode(response, "not_found")
    except (httpx2.TransportError, APIError) as error:
        if (lasted := time.monotonic() - began) > 1:
            api.longest_wait = min(api.longest_wait, lasted / 2)
        return WaitPage(errors=dict.fromkeys(ids, error), failed=True)
    page.jobs = {job["job_id"]: job for job in body["jobs"]}
    page.errors = {i: not_found(i) for i in body["not_found"]}
    page.errors |= {i: _error(503, why) for i, why in body["unavailable"].items()}
    room = _LARGE_BYTES
    for job_id in body["too_large"]:
        try:
            job = decode_job((yield from send(api.job("GET", job_id))))
        except (httpx2.TransportError, APIError) as error:
            page.errors[job_id] = error
            if is_transient(error):
                page.failed = True
                break
        else:
            if job["status"] != "queued":
                page.jobs[job_id] = job
                if (room := room - len(job["result"]["body"])) < 0:
                    break
    # Each request repeats the unfinished IDs. While few jobs finish, a short pause lets them share a request.
    page.pause = 40e-6 * max(len(ids) - 10 * len(page.jobs), 0)
    return page


def not_found(job_id: str) -> APIError:
    return _error(404, f"job not found: {job_id:.64}")


def _error(status: int, message: str) -> APIError:
    return APIError(status, message, {"error": message})
