import random
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import httpx2
import pytest
from anyio.from_thread import BlockingPortal

import aquifer
from blocking import BlockingTransport
from conftest import TOKEN
from servers import PATIENCE, Proxy, Reply, Target

CALL = "/via/mock/call"
NewHTTP = Callable[..., httpx2.Client]


@pytest.fixture
def new_http(portal: BlockingPortal | None, proxy: Proxy) -> Iterator[NewHTTP]:
    with ExitStack() as stack:

        def new(patience: float = PATIENCE) -> httpx2.Client:
            transport = (
                BlockingTransport(portal, aquifer.AsyncResumingTransport(patience=patience))
                if portal
                else aquifer.ResumingTransport(patience=patience)
            )
            headers = {"X-Aqueduct-Token": TOKEN, "Authorization": f"Bearer {random.random()}"}
            http = httpx2.Client(transport=transport, base_url=proxy.url, headers=headers, timeout=PATIENCE)
            return stack.enter_context(http)

        yield new


@pytest.fixture
def http(new_http: NewHTTP) -> httpx2.Client:
    return new_http()


@pytest.fixture
def jobs(node_port: int) -> Iterator[aquifer.Client]:
    with aquifer.Client(f"http://127.0.0.1:{node_port}") as client:
        yield client


def retry(count: int) -> dict[str, str]:
    return {"X-Stainless-Retry-Count": str(count)}


@pytest.mark.parametrize("gzip", [False, True])
def test_body_is_unbroken_after_cuts(http: httpx2.Client, target: Target, proxy: Proxy, gzip: bool) -> None:
    body = random.randbytes(200_000).hex().encode()
    target.replies.append(Reply([body], gzip=gzip))
    proxy.budgets.extend([0, 70_000, 0, 70_001])
    response = http.post(CALL, content=b"request")
    assert response.content == body
    assert "Content-Encoding" not in response.headers
    assert not proxy.budgets
    assert [call.body for call in target.calls] == [b"request"]
    assert b"/cancel" not in proxy.sent


def test_resuming_presents_every_credential(http: httpx2.Client, target: Target, proxy: Proxy) -> None:
    body = random.randbytes(100_000)
    target.replies.append(Reply([body]))
    proxy.budgets.append(70_000)
    assert http.post(CALL + "?key=a%2Fb", headers={"Cookie": "id=ada"}).content == body
    assert b"/response" in proxy.sent


def test_upload_is_sent_again(http: httpx2.Client, target: Target, proxy: Proxy) -> None:
    proxy.budgets.append(0)
    assert http.post(CALL, files={"file": b"contents"}).json() == {"ok": True}
    assert proxy.sent.count(b"contents") == 2
    assert len(target.calls) == 1


def test_other_urls_pass_through(http: httpx2.Client, target: Target) -> None:
    target.replies.append(Reply(gzip=True))
    response = http.get(target.url + "/call?next=/via/mock")
    assert (response.json(), response.headers["Content-Encoding"]) == ({"ok": True}, "gzip")
    assert "Idempotency-Key" not in target.calls[0].headers


def test_proxy_of_the_environment_is_used(new_http: NewHTTP, target: Target, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HTTP_PROXY", target.url)
    http = new_http()
    http.get(CALL)
    assert [call.path for call in target.calls] == [f"{http.base_url}{CALL}"]


def test_unknown_encoding_is_passed_on_and_not_resumed(http: httpx2.Client, target: Target, proxy: Proxy) -> None:
    target.replies.extend([Reply([bytes(100_000)], headers={"Content-Encoding": "x-own"})] * 2)
    response = http.post(CALL)
    assert (response.content, response.headers["Content-Encoding"]) == (bytes(100_000), "x-own")
    proxy.budgets.append(50_000)
    with pytest.raises(httpx2.TransportError):
        http.post(CALL)


def test_retry_after_a_timeout_joins_the_call(http: httpx2.Client, target: Target, gate: threading.Event) -> None:
    target.replies.append(Reply([b"first"], start=gate))
    with pytest.raises(httpx2.ReadTimeout):
        http.post(CALL, content=b"a", headers=retry(0), timeout=httpx2.Timeout(PATIENCE, read=0.1))
    assert target.called.wait(PATIENCE)
    gate.set()
    assert http.post(CALL, content=b"a", headers=retry(0)).text != "first"
    assert http.post(CALL, content=b"b", headers=retry(1)).text != "first"
    assert http.post(CALL, content=b"a", headers=retry(1)).text == "first"
    assert http.post(CALL, content=b"a", headers=retry(1)).text != "first"


@pytest.mark.parametrize(("status", "keys"), [(429, 1), (504, 1), (409, 2)])
def test_retry_after_an_error_without_a_job_keeps_the_key(status: int, keys: int) -> None:
    seen = set()

    def gateway(request: httpx2.Request) -> httpx2.Response:
        seen.add(request.headers["Idempotency-Key"])
        return httpx2.Response(status)

    transport = aquifer.ResumingTransport(httpx2.Client(transport=httpx2.MockTransport(gateway)))
    with httpx2.Client(transport=transport, base_url="http://127.0.0.1") as client:
        assert [client.post(CALL, headers=retry(n)).status_code for n in range(2)] == [status, status]
    assert len(seen) == keys


def test_retry_after_a_response_is_a_new_call(http: httpx2.Client, target: Target) -> None:
    target.replies.append(Reply(status=500))
    assert [http.post(CALL, headers=retry(n)).status_code for n in range(2)] == [500, 200]


def test_response_that_the_target_broke_is_a_read_error(
    http: httpx2.Client, target: Target, gate: threading.Event
) -> None:
    target.replies.append(Reply([b"a", gate, None]))
    with http.stream("POST", CALL) as response:
        chunks = response.iter_bytes()
        assert next(chunks) == b"a"
        gate.set()
        with pytest.raises(httpx2.ReadError, match="status 502"):
            next(chunks)
    assert http.post(CALL, headers=retry(1)).json() == {"ok": True}


def test_retry_after_giving_up_joins_the_call(
    new_http: NewHTTP, target: Target, proxy: Proxy, gate: threading.Event
) -> None:
    http = new_http(patience=0.01)
    target.replies.append(Reply([b"a", gate, b"b"]))
    with http.stream("POST", CALL) as response:
        chunks = response.iter_bytes()
        assert next(chunks) == b"a"
        proxy.down = True
        proxy.cut()
        with pytest.raises(httpx2.TransportError):
            next(chunks)
    with pytest.raises(httpx2.TransportError):
        http.post(CALL, headers=retry(1))
    proxy.down = False
    gate.set()
    assert http.post(CALL, headers=retry(2)).text == "ab"


@pytest.mark.parametrize("read", [False, True])
def test_early_close_cancels_the_job(
    http: httpx2.Client, jobs: aquifer.Client, target: Target, gate: threading.Event, read: bool
) -> None:
    target.replies.append(Reply([b"a", gate, b"b"]))
    with http.stream("POST", CALL) as response:
        if read:
            assert next(response.iter_bytes()) == b"a"
    assert jobs.wait(response.headers["X-Aqueduct-Job-Id"])["reason"] == "cancelled"


def test_early_close_keeps_the_job_of_the_callers_key(
    http: httpx2.Client, target: Target, gate: threading.Event
) -> None:
    target.replies.append(Reply([b"a", gate, b"b"]))
    with http.stream("POST", CALL, headers={"Idempotency-Key": "mine"}) as response:
        assert next(response.iter_bytes()) == b"a"
    gate.set()
    assert http.post(CALL, headers={"Idempotency-Key": "mine"}).text == "ab"


def test_close_just_before_the_end_cancels_nothing(
    http: httpx2.Client, target: Target, proxy: Proxy, gate: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aquifer._transport._LINGER", PATIENCE)
    target.replies.append(Reply([b"a", gate]))
    with http.stream("POST", CALL) as response:
        chunks = response.iter_bytes()
        assert next(chunks) == b"a"
        gate.set()
    http.post(CALL)
    assert b"/cancel" not in proxy.sent
    assert len(proxy.clients) == 1


def test_web_request_runs_once(http: httpx2.Client, target: Target, proxy: Proxy) -> None:
    proxy.budgets.append(0)
    with pytest.raises(httpx2.TransportError):
        http.post("/via/web/orders")
    assert len(target.calls) == 1


@pytest.fixture
def early_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("_MIN_PROBE_DELAY", "_PROBE_TIMEOUT", "_GRACE"):
        monkeypatch.setattr(f"aquifer._watchdog.{name}", 0.05)


@pytest.mark.usefixtures("early_probes")
def test_silent_cuts_are_resumed(http: httpx2.Client, target: Target, proxy: Proxy) -> None:
    proxy.silent = True
    for budget in (0, 70_000):
        body = random.randbytes(100_000)
        target.replies.append(Reply([body]))
        proxy.budgets.append(budget)
        assert http.post(CALL).content == body
    assert len(target.calls) == 2
    proxy.cut()


@pytest.mark.usefixtures("early_probes")
def test_quiet_model_keeps_its_connection(
    http: httpx2.Client, target: Target, proxy: Proxy, gate: threading.Event, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aquifer._watchdog._GRACE", 2 * PATIENCE)  # a false alarm would end the probes
    target.replies.append(Reply([b"a", gate, b"b"]))
    proxy.on_request = lambda: gate.set() if proxy.sent.count(b"/response") > 1 else None
    assert http.post(CALL).text == "ab"
    assert gate.is_set()
