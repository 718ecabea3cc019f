"""The reconnect loop of event streams and response bodies. A Source holds the protocol, and does no I/O."""

import time
from collections.abc import AsyncGenerator, Generator
from contextlib import closing, suppress
from typing import Protocol

import anyio
import httpx2

from ._errors import APIError, response_error
from ._watchdog import AsyncWatchdog, Watchdog


class Source[T](Protocol):
    """A position in a stream that the node can continue."""

    def request(self) -> httpx2.Request:
        """Return the request that continues the stream."""

    def probe(self) -> httpx2.Request | None:
        """Return the watchdog's probe, or None if the stream needs or allows none."""

    def opened(self, response: httpx2.Response) -> list[T]:
        """Check the headers of a 2xx response to that request."""

    def feed(self, chunk: bytes) -> list[T]:
        """Return the items that a chunk of the body completes."""

    def ended(self, error: Exception | None) -> float | None:
        """Return the seconds until the next request, or None if the stream is complete. Raise to give up."""


def follow[T](http: httpx2.Client, source: Source[T], response: httpx2.Response | None = None) -> Generator[T]:
    """Yield the items of a stream across connections. If response is given, the stream starts with its body."""
    with closing(Watchdog(http, source.probe)) as watchdog:
        while True:
            error = None
            try:
                if response is None:
                    response = watchdog.send(source.request())
                    if not response.is_success:
                        response.read()
                        raise response_error(response)
                    yield from source.opened(response)
                chunks = response.iter_bytes()
                while (chunk := watchdog.read(response, chunks)) is not None:
                    yield from source.feed(chunk)
            except (httpx2.TransportError, APIError) as caught:
                error = caught
            finally:
                if response is not None:
                    response.close()
            if (delay := source.ended(error)) is None:
                return
            response = None
            time.sleep(delay)


async def afollow[T](
    http: httpx2.AsyncClient, source: Source[T], response: httpx2.Response | None = None
) -> AsyncGenerator[T]:
    """The asynchronous form of follow."""
    with closing(AsyncWatchdog(http, source.probe)) as watchdog:
        while True:
            error = chunks = None
            try:
                if response is None:
                    response = await watchdog.send(source.request())
                    if not response.is_success:
                        await response.aread()
                        raise response_error(response)
                    for item in source.opened(response):
                        yield item
                chunks = response.aiter_bytes()
                while (chunk := await watchdog.watch(anext(chunks, None))) is not None:
                    for item in source.feed(chunk):
                        yield item
            except (httpx2.TransportError, APIError) as caught:
                error = caught
            finally:
                if response is not None:
                    await response.aclose()
                if chunks is not None:
                    with suppress(RuntimeError):  # an event loop that shuts down is closing it too
                        await chunks.aclose()
            if (delay := source.ended(error)) is None:
                return
            response = None
            await anyio.sleep(delay)
