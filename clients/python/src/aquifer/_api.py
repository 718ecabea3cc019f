"""The requests and responses of the job API, without I/O. Client and AsyncClient send them."""

import base64
import json
import math
import os
from collections.abc import Iterable, Mapping
from typing import Any, cast
from urllib.parse import quote

import httpx2

from ._errors import APIError, SkippedNodesError, json_object, response_error
from ._events import EventSource
from ._pages import Pages
from ._response import BodySource
from ._schema import (
    Appended,
    Durability,
    GroupCancellation,
    GroupCounts,
    Job,
    JobFilter,
    Receipt,
    SessionMessage,
    SessionName,
    Submission,
    UserDeletion,
)
from ._steps import WAITS

# The node writes to an event stream every 15 s.
_MAX_SILENCE = 45.0

_json = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), allow_nan=False).encode

type Headers = Mapping[str, str] | None


class API:
    """Builds the requests to one node."""

    def __init__(
        self, http: httpx2.Client | httpx2.AsyncClient, base_url: str | None, token: str | None, patience: float
    ) -> None:
        base_url = base_url or os.environ.get("AQUIFER_SERVER") or "http://localhost:8080"
        url = httpx2.URL(base_url if "://" in base_url else "http://" + base_url)
        if url.scheme not in ("http", "https") or not url.host or url.query or url.fragment:
            raise ValueError(f"base_url must be http:// or https:// with a host and without a query, got {base_url!r}")
        token = os.environ.get("AQUIFER_TOKEN", "").strip() if token is None else token
        self._http = http
        self._base = str(url).rstrip("/")
        self._headers = {"X-Aqueduct-Token": token} if token else {}
        self.patience = patience
        # The seconds for which a wait may be silent. read_page lowers it for a gateway that ends a wait early.
        self.longest_wait = (http.timeout.read or math.inf) / 2

    def submit(self, job: bytes, durability: Durability | None) -> httpx2.Request:
        return self._post("/jobs", job, durability)

    def has_hooks(self) -> bool:
        """Report whether the caller's code changes each request, which may depend on its thread or task."""
        return bool(self._http.auth or self._http.event_hooks["request"])

    def batch(self, jobs: Iterable[Submission], durability: Durability | None) -> httpx2.Request:
        return self.encoded_batch([encode_job(job) for job in jobs], durability)

    def encoded_batch(self, jobs: list[bytes], durability: Durability | None) -> httpx2.Request:
        return self._post("/jobs/batch", b'{"jobs":[' + b",".join(jobs) + b"]}", durability)

    def wait(self, ids: list[str], timeout: float) -> httpx2.Request:
        body = _json({"job_ids": ids, "timeout_ms": math.ceil(1000 * timeout)})
        request = self._post("/jobs/wait", body.encode(), None)
        if timeout:
            request.extensions[WAITS] = True
        return request

    def _post(self, path: str, body: bytes, durability: Durability | None) -> httpx2.Request:
        headers = self._headers | {"Content-Type": "application/json"}
        if durability:
            headers["X-Aqueduct-Durability"] = durability
        return self._http.build_request("POST", self._base + path, content=body, headers=headers)

    def job(self, method: str, job_id: str, suffix: str = "", body: object = None) -> httpx2.Request:
        url = f"{self._base}/jobs/{quote(checked_id(job_id), safe='')}{suffix}"
        return self._http.build_request(method, url, json=body, headers=self._headers)

    def redrive(self, job_id: str, headers: Headers, webhook_headers: Headers, again: bool) -> httpx2.Request:
        suffix = "/redrive?again=true" if again else "/redrive"
        return self.job("POST", job_id, suffix, _header_changes(headers, webhook_headers))

    def list_jobs(self, where: JobFilter) -> Pages[Job]:
        return Pages(self._filtered("GET", "/jobs", where), "jobs", self.patience)

    def cancel_jobs(self, where: JobFilter, every_job: bool) -> Pages[str]:
        params = {**where, "all": "true"} if every_job else where
        return Pages(self._filtered("POST", "/jobs/cancel", params), "cancelled", self.patience)

    def delete_jobs(self, where: JobFilter, every_job: bool) -> Pages[str]:
        params = {**where, "all": "true"} if every_job else where
        return Pages(self._filtered("DELETE", "/jobs", params), "deleted", self.patience)

    def group(self, method: str, name: str | int, user_id: str | int | None, suffix: str = "") -> httpx2.Request:
        url = f"{self._base}/groups/{_segment('name', str(name))}{suffix}"
        params = {} if user_id is None else {"user_id": user_id}
        return self._http.build_request(method, url, params=params, headers=self._headers)

    def delete_user(self, user_id: str, host: str | None) -> httpx2.Request:
        name = _segment("user_id", user_id)
        params = {} if host is None else {"host": host}
        request = self._http.build_request("DELETE", f"{self._base}/users/{name}", params=params, headers=self._headers)
        request.extensions["timeout"]["read"] = None  # a user may have many jobs
        return request

    def redrive_jobs(self, where: JobFilter, headers: Headers, webhook_headers: Headers, again: bool) -> Pages[Receipt]:
        params = {**where, "again": "true"} if again else where
        request = self._filtered("POST", "/jobs/redrive", params, _header_changes(headers, webhook_headers))
        return Pages(request, "redriven", self.patience)

    def _filtered(self, method: str, path: str, where: Mapping[str, object], body: object = None) -> httpx2.Request:
        # The node rejects an empty value. Dropping a None instead would select more jobs than the caller meant.
        params = {name: "" if value is None else str(value) for name, value in where.items()}
        return self._http.build_request(method, self._base + path, params=params, json=body, headers=self._headers)

    def append(self, session_id: str, message_id: str, payload: object, name: SessionName) -> httpx2.Request:
        params = {"session_id": session_id} | _texts(name)
        url, body = self._base + "/websocket/messages", {"message_id": message_id, "payload": _wrapped(payload)}
        return self._http.build_request("POST", url, params=params, json=body, headers=self._headers)

    def append_batch(self, messages: Iterable[SessionMessage]) -> httpx2.Request:
        listed = [
            _texts({key: value for key, value in m.items() if key != "payload"}) | {"payload": _wrapped(m["payload"])}
            for m in messages
        ]
        return self._post("/websocket/messages", _json({"messages": listed}).encode(), None)

    def events(self, job_id: str, last_id: str | None, observe: bool) -> EventSource:
        request = self.job("GET", job_id, "/stream?observe=true" if observe else "/stream")
        request.extensions["timeout"]["read"] = _MAX_SILENCE
        return EventSource(request, last_id, self.patience)

    def response(self, job_id: str, offset: int, attempt: int | None) -> BodySource:
        request = self.job("GET", job_id, "/response")
        request.extensions["timeout"]["read"] = None  # the job may wait for days
        return BodySource(request, self.patience, offset, attempt)


def encode_job(job: Submission) -> bytes:
    fields = dict(job)
    if isinstance(body := job.get("body"), bytes):
        del fields["body"]
        fields["body_base64"] = base64.b64encode(body).decode()
    return _json(fields).encode()


def _segment(argument: str, value: str) -> str:
    if not value:
        raise ValueError(f"{argument} must not be empty")
    return quote(value, safe="").replace(".", "%2E")  # a dot segment would name another path


def _texts(name: Mapping[str, object]) -> dict[str, str]:
    # The node rejects an empty value. Dropping a None instead would name another session.
    return {key: "" if value is None else str(value) for key, value in name.items()}


def _wrapped(payload: object) -> object:
    return {"$binary": base64.b64encode(payload).decode()} if isinstance(payload, bytes) else payload


def checked_id(job_id: str) -> str:
    if not job_id.strip("."):
        raise ValueError(f"job_id must be the ID of a job, got {job_id!r}")
    return job_id


def _header_changes(headers: Headers, webhook_headers: Headers) -> dict[str, dict[str, str]] | None:
    changes = {"headers": headers, "webhook_headers": webhook_headers}
    return {field: dict(values) for field, values in changes.items() if values} or None


def decode(response: httpx2.Response, required: str) -> dict[str, Any]:
    if response.is_success and required in (body := json_object(response)):
        return body
    raise response_error(response)


def decode_receipt(response: httpx2.Response) -> Receipt:
    return cast(Receipt, decode(response, "job_id"))


def decode_appended(response: httpx2.Response) -> Appended:
    return cast(Appended, decode(response, "stream_id"))


def decode_user_deletion(response: httpx2.Response) -> UserDeletion:
    done = decode(response, "removed")
    if done.get("may_still_run"):
        raise SkippedNodesError({node["node_id"]: node["error"] for node in done["skipped_nodes"]})
    return cast(UserDeletion, done)


def decode_group(response: httpx2.Response) -> GroupCounts:
    return cast(GroupCounts, decode(response, "total"))


def decode_group_cancellation(response: httpx2.Response) -> GroupCancellation:
    return cast(GroupCancellation, decode(response, "cancelled"))


def decode_job(response: httpx2.Response) -> Job:
    return cast(Job, decode(response, "job_id"))


def decode_batch(response: httpx2.Response) -> list[Receipt | APIError]:
    return _results(response)


def decode_appended_batch(response: httpx2.Response) -> list[Appended | APIError]:
    return _results(response)


def _results(response: httpx2.Response) -> list[Any]:
    return [
        r["response"]
        if r["http_status"] in (200, 201)
        else APIError(r["http_status"], r["response"].get("error", ""), r["response"], r.get("retry_after_seconds"))
        for r in decode(response, "results")["results"]
    ]
