"""Remembers the node that owns each user, so that a load balancer can send the user's jobs straight there."""

import re
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic

import httpx2

from ._schema import Submission

_HINT_HEADERS = ("X-Aquifer-Prefer-Node", "Fly-Prefer-Instance-Id")
_NODE_ID = re.compile(r"[!-~]{1,128}")
# The seconds for which a hint can keep a user in a distant region.
_TTL = 60.0
# The number of users at which the cache is emptied.
_MAX_USERS = 10_000


def user_of(job: Submission) -> str | None:
    """Return the user whose owner gets the job: "" if the token supplies it, and None for a shared idempotency key."""
    return None if job.get("idempotency_scope") == "shared" else str(job.get("user_id", ""))


class OwnerCache:
    """Threads may share it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._by_user: dict[str, tuple[str, float]] = {}  # the owner's ID, and when it expires

    @contextmanager
    def hint(self, user: str | None, request: httpx2.Request) -> Iterator[Callable[[httpx2.Response], httpx2.Response]]:
        """Ask for the user's owner. The block passes a response of POST /jobs through the yielded function."""
        if user is None or any(name in request.headers for name in _HINT_HEADERS):
            yield lambda response: response
            return
        if hint := self._lookup(user):
            request.headers.update(dict.fromkeys(_HINT_HEADERS, hint))

        def learn(response: httpx2.Response) -> httpx2.Response:
            self._update(user, hint, response.headers.get("X-Aquifer-Cluster-Owner", "") if response.is_success else "")
            return response

        try:
            yield learn
        except BaseException:  # a cancellation may be the caller's timeout
            self._update(user, hint, "")
            raise

    def _lookup(self, user: str) -> str:
        owner, expires = self._by_user.get(user, ("", 0.0))
        return owner if owner and monotonic() < expires else ""

    def _update(self, user: str, hint: str, owner: str) -> None:
        with self._lock:
            if not _NODE_ID.fullmatch(owner) or hint not in ("", owner):
                self._by_user.pop(user, None)
            # A hinted submission adds no entry. It may end after its entry has expired, and would renew it.
            elif not hint and not self._lookup(user):
                if len(self._by_user) >= _MAX_USERS:
                    self._by_user.clear()
                self._by_user[user] = (owner, monotonic() + _TTL)
