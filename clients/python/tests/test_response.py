import random
import threading

import pytest

import aquifer
from servers import Proxy, Reply, Target


@pytest.mark.parametrize("gzip", [False, True])
def test_response_arrives_live_and_continues_after_cuts(
    client: aquifer.Client, job: aquifer.Submission, target: Target, proxy: Proxy, gate: threading.Event, gzip: bool
) -> None:
    rest = random.randbytes(300_000)
    target.replies.append(Reply([b"a", gate, rest], 201, {"Content-Type": "text/x-test"}, gzip))
    job["stream_response"] = True
    job_id = client.submit(**job)["job_id"]
    proxy.budgets.append(0)
    with client.response(job_id) as response:
        assert (response.status, response.content_type) == (201, "text/x-test")
        assert next(iter(response)) == b"a"
        proxy.budgets.extend([100_000, 100_000])
        gate.set()
        assert response.read() == rest
    assert not proxy.budgets
    with client.response(job_id, offset=1001, attempt=response.attempt) as again:
        assert again.read() == rest[1000:]
    with pytest.raises(aquifer.APIError, match="status 409"), client.response(job_id, attempt=response.attempt + 1):
        pass
    assert len(target.calls) == 1


def test_broken_response_is_an_error(
    client: aquifer.Client, job: aquifer.Submission, target: Target, gate: threading.Event
) -> None:
    target.replies.append(Reply([b"a", gate, None]))
    job["stream_response"] = True
    job["max_retries"] = 0
    with client.response(client.submit(**job)["job_id"]) as response:
        assert next(iter(response)) == b"a"
        gate.set()
        with pytest.raises(aquifer.APIError, match="status 502"):
            response.read()


def test_response_waits_for_an_unreachable_peer(target: Target) -> None:
    unreachable = Reply([b'{"error": "a node could not be reached"}'], 502, {"Retry-After": "1"})
    found = Reply([b"a"], headers={"X-Aqueduct-Upstream-Status": "200", "X-Aqueduct-Attempt": "1"})
    target.replies.extend([unreachable, found])  # the target stands in for a node
    with aquifer.Client(target.url) as client, client.response("7") as response:
        assert response.read() == b"a"
