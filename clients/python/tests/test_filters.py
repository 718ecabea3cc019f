from typing import Any

import httpx2
import pytest

import aquifer
from servers import Reply, Target


def test_jobs_are_listed_and_cancelled_across_pages(client: aquifer.Client, job: aquifer.Submission) -> None:
    job["delay_ms"] = 3_600_000
    user = job["user_id"]
    ids = [client.submit(**job | {"idempotent_key": key})["job_id"] for key in ("a-1", "a-2", "a-3", "b-1")]
    assert [j["idempotent_key"] for j in client.list_jobs(user_id=user, limit=3)] == ["b-1", "a-3", "a-2", "a-1"]
    assert client.cancel_jobs(user_id=user, key_prefix="a-", limit=2) == ids[2::-1]
    assert [j["job_id"] for j in client.list_jobs(user_id=user, status="queued")] == ids[3:]


def test_finished_jobs_are_deleted(client: aquifer.Client, job: aquifer.Submission) -> None:
    job.pop("webhook_url", None)
    ids = [client.wait(client.submit(**job | {"idempotent_key": key})["job_id"])["job_id"] for key in "abc"]
    client.delete(ids[0])
    with pytest.raises(aquifer.APIError, match="job not found"):
        client.delete(ids[0])
    assert client.delete_jobs(user_id=job["user_id"], limit=1) == ids[:0:-1]


def test_user_is_deleted(client: aquifer.Client, job: aquifer.Submission) -> None:
    user = job["user_id"] = f"{job['user_id']}/a.b"
    client.submit(**job)
    assert client.delete_user(user)["removed"]["jobs"] == 1
    assert list(client.list_jobs(user_id=user)) == []


def test_unset_filter_value_is_rejected(client: aquifer.Client, job: aquifer.Submission) -> None:
    unset: Any = None
    with pytest.raises(aquifer.APIError, match="key_prefix must not be empty"):
        client.cancel_jobs(user_id=job["user_id"], key_prefix=unset)


def test_redrive_replaces_a_header(client: aquifer.Client, job: aquifer.Submission, target: Target) -> None:
    target.replies.append(Reply(status=401))
    job["headers"] = {"X-Version": "1"}
    old = client.wait(client.submit(**job)["job_id"])["job_id"]
    user, host = job["user_id"], job["url"].split("/")[2]
    with pytest.raises(aquifer.APIError, match="again needs webhook"):
        client.redrive_jobs(user_id=user, again=True)
    (new,) = client.redrive_jobs(user_id=user, target=host, response_status=401, headers={"X-Version": "2"})
    assert (new["redrive_of"], client.wait(new["job_id"])["headers"]) == (old, {"X-Version": "2"})
    assert client.redrive(old)["job_id"] == new["job_id"]
    third = client.redrive(old, headers={"X-Version": "3"}, again=True)
    assert client.wait(third["job_id"])["headers"] == {"X-Version": "3"}


def test_job_waits_for_its_order_key(client: aquifer.Client, job: aquifer.Submission) -> None:
    first = client.submit(**job | {"idempotent_key": "a", "order_key": 7, "delay_ms": 3_600_000})["job_id"]
    second = client.get(client.submit(**job | {"idempotent_key": "b", "order_key": 7})["job_id"])
    assert (second["order_key"], second["waiting"]["waits_for"]) == ("7", first)
    client.submit(**job | {"idempotent_key": "c", "order_key": 8, "delay_ms": 3_600_000})
    assert client.cancel_jobs(user_id=job["user_id"], order_key=7) == [second["job_id"], first]


def test_group_is_counted_and_cancelled(client: aquifer.Client, job: aquifer.Submission) -> None:
    user, name = job["user_id"], "a/.."
    client.submit(**job | {"idempotent_key": "a", "group": name, "delay_ms": 3_600_000})
    client.submit(**job | {"idempotent_key": "b", "after": name})
    assert [j.get("after") for j in client.list_jobs(user_id=user, group=name)] == [name, None]
    assert client.group(name, user_id=user) == {"group": name, "total": 1, "queued": 1, "completed": 0, "failed": 0}
    assert client.cancel_group(name, user_id=user)["cancelled"] == 2


def test_docstring_names_each_method_with_a_filter() -> None:
    methods = [name for name in vars(aquifer.Client) if name.endswith("_jobs")]
    assert methods
    assert [name for name in methods if name not in (aquifer.Client.__doc__ or "")] == []


def test_stored_cancellation_is_an_error_only_if_its_jobs_may_still_run() -> None:
    skipped = [{"node_id": "b", "error": "away"}]
    page: dict[str, Any] = {"cancelled": [], "operation_id": "op1", "skipped_nodes": skipped}
    transport = httpx2.MockTransport(lambda _: httpx2.Response(200, json=page))
    with aquifer.Client("127.0.0.1:1", http_client=httpx2.Client(transport=transport)) as client:
        assert client.cancel_jobs(user_id="ada") == []
        page["may_still_run"] = True
        with pytest.raises(aquifer.SkippedNodesError, match="stored as operation op1"):
            client.cancel_jobs(user_id="ada")
