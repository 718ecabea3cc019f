import pickle
import threading
from importlib.resources import files

import httpx2
import pytest

import aquifer
from conftest import Connect
from servers import PATIENCE, Proxy, Reply, Target


@pytest.mark.parametrize(
    ("body", "sent"), [("héllo", "héllo".encode()), (b"\xff\0", b"\xff\0"), ({"a": 1}, b'{"a":1}')]
)
def test_submitted_job_runs_once(
    client: aquifer.Client, job: aquifer.Submission, target: Target, body: str | bytes | dict[str, int], sent: bytes
) -> None:
    job["body"] = body
    receipt = client.submit(**job, durability="sync")
    done = client.wait(receipt["job_id"], timeout=PATIENCE)
    assert (done["status"], done["result"]["body"]) == ("completed", '{"ok": true}')
    assert client.get(receipt["job_id"]) == done
    assert client.submit(**job) == {"job_id": receipt["job_id"], "status": "completed", "duplicate": True}
    assert [call.body for call in target.calls] == [sent]


def test_batch_reports_each_job(client: aquifer.Client, job: aquifer.Submission, proxy: Proxy) -> None:
    good, bad = client.submit_batch([job, {"user_id": 1, "idempotent_key": 2, "method": "GET"}], durability="sync")
    assert not isinstance(good, aquifer.APIError)
    assert client.wait(good["job_id"])["status"] == "completed"
    assert isinstance(bad, aquifer.APIError)
    assert (bad.status, bad.message) == (400, "url or pool_id is required")
    assert b"X-Aqueduct-Durability: sync" in proxy.sent


def test_job_outlives_a_wait_and_is_cancelled(client: aquifer.Client, job: aquifer.Submission) -> None:
    job["delay_ms"] = 3_600_000
    job_id = client.submit(**job)["job_id"]
    with pytest.raises(TimeoutError, match=job_id):
        client.wait(job_id, timeout=0.05)
    assert client.get(job_id)["waiting"]["for"] == "delay"
    assert client.cancel(job_id)["reason"] == "cancelled"
    assert client.wait(job_id)["status"] == "failed"


def test_wait_survives_cuts(client: aquifer.Client, job: aquifer.Submission, proxy: Proxy) -> None:
    job_id = client.submit(**job)["job_id"]
    proxy.budgets.extend([0, 200])
    assert client.wait(job_id)["status"] == "completed"
    assert not proxy.budgets


def test_error_has_the_nodes_status_and_message(client: aquifer.Client, job: aquifer.Submission) -> None:
    job_id = client.wait(client.submit(**job)["job_id"])["job_id"]
    with pytest.raises(aquifer.APIError, match=r"^status 409: .+") as caught:
        client.cancel(job_id)
    error = pickle.loads(pickle.dumps(caught.value))
    assert (error.status, error.message, error.body["status"]) == (409, error.body["error"], "completed")


def test_unknown_job_is_not_retried(client: aquifer.Client, proxy: Proxy) -> None:
    with pytest.raises(aquifer.APIError, match="status 404"):
        client.wait("0" * 32)
    with pytest.raises(aquifer.APIError, match="status 404"):
        list(client.events("0" * 32))
    assert proxy.sent.count(b" /jobs/") == 2
    with pytest.raises(ValueError, match="job_id"):
        client.get("")


def test_address_and_token(connect: Connect, proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AQUIFER_SERVER", proxy.url.removeprefix("http://"))
    with pytest.raises(aquifer.APIError, match="status 401"):
        connect(None, token="wrong").get("0" * 32)
    assert b"X-Aqueduct-Token: wrong" in proxy.sent
    with pytest.raises(ValueError, match="base_url"):
        connect("ftp://127.0.0.1")


def test_responses_of_other_servers(connect: Connect, target: Target) -> None:
    client = connect(target.url)
    target.replies.append(Reply([b"<html>"], 503, {"Retry-After": "7"}))
    with pytest.raises(aquifer.APIError, match="status 503: Service Unavailable") as caught:
        client.get("1")
    assert caught.value.retry_after == 7
    with pytest.raises(aquifer.APIError, match="not from an Aquifer node"):
        client.get("1")
    with pytest.raises(aquifer.APIError, match="not an event stream"):
        list(client.events("1"))


def test_events_continue_after_cuts(
    client: aquifer.Client, job: aquifer.Submission, target: Target, proxy: Proxy, gate: threading.Event
) -> None:
    text = "é\u2028" * 10_000
    target.replies.append(Reply([text.encode()], start=gate))
    job_id = client.submit(**job)["job_id"]
    events = []
    for event in client.events(job_id):
        events.append(event)
        if event.name == "dispatching":
            proxy.budgets.append(20_000)  # inside the final event
            proxy.cut()
            gate.set()
    assert [e.name for e in events if e.name != "position"] == ["queued", "dispatching", "completed"]
    assert events[-1].final and events[-1].data["body"] == text
    assert not proxy.budgets
    assert [e.name for e in client.events(job_id, last_event_id="2")] == ["completed"]
    assert list(client.events(job_id, last_event_id=events[-1].id)) == []


def test_reads_give_up_without_progress(connect: Connect, proxy: Proxy) -> None:
    client = connect(proxy.url, patience=0.01)
    proxy.down = True
    with pytest.raises(httpx2.TransportError):
        list(client.events("1"))
    with pytest.raises(httpx2.TransportError):
        client.wait("1" * 32)


def test_package_is_marked_as_typed() -> None:
    assert files("aquifer").joinpath("py.typed").is_file()
