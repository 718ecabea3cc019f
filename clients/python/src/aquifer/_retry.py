"""Which failures are retried, and for how long."""

import math
import random
import time

import httpx2

from ._errors import APIError

DEFAULT_PATIENCE = 30.0

# The connection failed or broke. A read timeout is not among these, because the caller chose it.
CONNECTION_ERRORS = (httpx2.NetworkError, httpx2.RemoteProtocolError, httpx2.ConnectTimeout, httpx2.ProxyError)


def is_transient(error: Exception) -> bool:
    """Report whether a request that only reads may succeed if it is sent again."""
    if isinstance(error, APIError):
        return error.status in (429, 502, 503, 504)
    return isinstance(error, (*CONNECTION_ERRORS, httpx2.ReadTimeout))


class Backoff:
    """The delays between failures, for at most patience seconds without progress."""

    # One try costs at most this, so that a slow call survives a proxy that cuts idle connections repeatedly.
    _MAX_COST = 5.0

    def __init__(self, patience: float) -> None:
        self._patience = patience
        self.reset()

    def reset(self) -> None:
        """Record progress."""
        self._left = self._patience
        self._delay = 0.05
        self._failed_at: float | None = None

    def delay(self, error: Exception) -> float:
        """Return the seconds to wait before the next try, or raise error if the time is up."""
        now = time.monotonic()
        if self._failed_at is not None:
            self._left -= min(now - self._failed_at, self._MAX_COST)
        if self._left <= 0:
            raise error
        self._failed_at = now
        self._delay = min(2 * self._delay, 2.0)
        return self._delay * random.uniform(0.5, 1.0)


class Outage(Backoff):
    """A Backoff for requests to which the node responds in time. A try that hangs counts in full."""

    _MAX_COST = math.inf
