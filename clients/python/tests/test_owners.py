from collections.abc import Callable
from contextlib import suppress

import httpx2
import pytest
from anyio.from_thread import BlockingPortal

import aquifer
from conftest import Connect


class Balancer:
    """Responds with a status and an owner after a delay in virtual time. Status 0 is a broken connection."""

    client: aquifer.Client

    def __init__(self) -> None:
        self.status = 201
        self.owner = "node-1"
        self.now = self.delay = 0.0
        self.last = httpx2.Headers()

    def respond(self, request: httpx2.Request) -> httpx2.Response:
        self.last = request.headers
        self.now += self.delay
        if not self.status:
            raise httpx2.ReadError("connection reset")
        headers = [(b"X-Aquifer-Cluster-Owner", self.owner.encode())]
        return httpx2.Response(self.status, headers=headers, json={"job_id": "7"})

    def hint(self, user: str | int | None = "ada", *, shared: bool = False) -> str | None:
        """Submit a job, and return the node that it asks for."""
        job: aquifer.Submission = {"idempotent_key": "k", "method": "GET"}
        if user is not None:
            job["user_id"] = user
        if shared:
            job["idempotency_scope"] = "shared"
        with suppress(aquifer.APIError, httpx2.ReadError):
            self.client.submit(**job)
        hint: str | None = self.last.get("X-Aquifer-Prefer-Node")
        assert self.last.get("Fly-Prefer-Instance-Id") == hint
        return hint


type Start = Callable[[dict[str, str]], Balancer]


@pytest.fixture
def start(connect: Connect, portal: BlockingPortal | None, monkeypatch: pytest.MonkeyPatch) -> Start:
    def new_balancer(headers: dict[str, str]) -> Balancer:
        balancer = Balancer()
        monkeypatch.setattr("aquifer._owners.monotonic", lambda: balancer.now)
        kind = httpx2.AsyncClient if portal else httpx2.Client
        http = kind(transport=httpx2.MockTransport(balancer.respond), headers=headers)
        balancer.client = connect("http://balancer", http_client=http)
        return balancer

    return new_balancer


@pytest.fixture
def balancer(start: Start) -> Balancer:
    return start({})


def test_submit_asks_for_each_users_owner(balancer: Balancer) -> None:
    for returning in False, True:
        for user in "ada", 0, None:
            balancer.owner = f"node-of-{user}"
            assert balancer.hint(user) == (balancer.owner if returning else None)


def test_hint_expires_a_minute_after_it_was_learned(balancer: Balancer) -> None:
    balancer.hint()
    balancer.delay = 59
    assert balancer.hint() == "node-1"
    balancer.delay = 2  # the response arrives after the expiry
    assert [balancer.hint() for _ in range(3)] == ["node-1", None, "node-1"]


@pytest.mark.parametrize(("status", "owner"), [(0, ""), (503, "node-1"), (400, "node-1"), (201, ""), (201, "node-2")])
def test_hint_is_dropped_after_a_failure_or_another_owner(balancer: Balancer, status: int, owner: str) -> None:
    balancer.hint()
    balancer.status, balancer.owner = status, owner
    assert [balancer.hint(), balancer.hint()] == ["node-1", None]


@pytest.mark.parametrize("owner", ["", "a\n", "a, b", "nœud", "n" * 129])
def test_invalid_owner_is_no_hint(balancer: Balancer, owner: str) -> None:
    balancer.owner = owner
    assert [balancer.hint(), balancer.hint()] == [None, None]


def test_shared_key_neither_uses_nor_changes_the_hint(balancer: Balancer) -> None:
    assert [balancer.hint(shared=True), balancer.hint()] == [None, None]
    balancer.owner = "node-2"
    assert [balancer.hint(shared=True), balancer.hint()] == [None, "node-1"]


def test_callers_own_hint_wins(start: Start) -> None:
    balancer = start({"x-aquifer-prefer-node": "mine", "fly-prefer-instance-id": "mine"})
    assert [balancer.hint(), balancer.hint()] == ["mine", "mine"]


def test_cache_is_bounded(balancer: Balancer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aquifer._owners._MAX_USERS", 3)
    assert [balancer.hint(user) for user in (1, 2, 3, 1, 4, 1)] == [None, None, None, "node-1", None, None]
