"""The httpx2 transports that let an SDK's call through a route survive broken connections."""

import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import closing, suppress

import anyio
import anyio.lowlevel
import httpx2

from ._call import CANCEL_TIMEOUT, Call, Unfinished, node_url
from ._errors import APIError
from ._follow import afollow, follow
from ._response import BodySource
from ._retry import CONNECTION_ERRORS, DEFAULT_PATIENCE
from ._watchdog import AsyncWatchdog, Watchdog

# The limits of the OpenAI and Anthropic SDKs.
_LIMITS = httpx2.Limits(max_connections=1000, max_keepalive_connections=100)
# An SDK closes a stream right after its last event. A body that ends within this time was not abandoned.
_LINGER = 0.25


class ResumingTransport(httpx2.BaseTransport):
    """Resumes calls to a node's routes (URLs with /via/) when the connection breaks. The target is called once.

    The transport sends with http_client and closes it. Set TLS, proxies and connection limits there. The default has
    the SDKs' limits and the environment's proxies. The transport gives up after patience seconds without progress.
    """

    def __init__(self, http_client: httpx2.Client | None = None, *, patience: float = DEFAULT_PATIENCE) -> None:
        # A client, because httpx2's own transport ignores the environment's proxies.
        self._http = http_client or httpx2.Client(limits=_LIMITS)
        self._patience = patience
        self._unfinished = Unfinished()

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        if (node := node_url(request.url)) is None:
            return self._http.send(request, stream=True, follow_redirects=False)
        request.read()
        call = Call(request, node, self._unfinished, self._patience)
        try:
            response = self._send(call)
            if lost := call.rejection(response):
                response.close()
                raise lost
        except httpx2.TransportError as error:
            call.fail(error)
        headers, source = call.opened(response, self._http.headers.get("Accept-Encoding", ""))
        body = _Body(self._http, call, source, response)
        return httpx2.Response(response.status_code, headers=headers, stream=body, extensions=response.extensions)

    def _send(self, call: Call) -> httpx2.Response:
        with closing(Watchdog(self._http, call.probe)) as watchdog:
            while True:
                try:
                    return watchdog.send(call.request)
                except CONNECTION_ERRORS as error:
                    time.sleep(call.resend_delay(error))

    def close(self) -> None:
        self._http.close()


class _Body(httpx2.SyncByteStream):
    def __init__(self, http: httpx2.Client, call: Call, source: BodySource, response: httpx2.Response) -> None:
        self._http, self._call, self._source, self._response = http, call, source, response
        self._chunks = follow(http, source, response)

    def __iter__(self) -> Iterator[bytes]:
        try:
            yield from filter(None, self._chunks)  # filter also keeps the chunks open for close
        except (httpx2.TransportError, APIError) as error:
            self._call.fail(error)

    def close(self) -> None:
        if sys.is_finalizing():  # neither a thread nor a request can start
            return
        source = self._source
        source.stop(_LINGER)
        cancellation = None if source.complete else self._call.cancellation()
        if cancellation:
            # A blocking read cannot be given a shorter timeout once the body has begun.
            drain = threading.Thread(target=self._drain, daemon=True)
            with suppress(RuntimeError):  # no thread can start
                drain.start()
                drain.join(_LINGER)
        if cancellation and not source.complete:
            with suppress(httpx2.HTTPError, RuntimeError):  # RuntimeError: the client is closed
                self._http.send(cancellation)
        with suppress(ValueError):  # another thread is reading, and closes the connection when its read returns
            self._chunks.close()
            self._response.close()

    def _drain(self) -> None:
        with suppress(httpx2.HTTPError, httpx2.StreamError, APIError, ValueError):
            for _ in self._chunks:
                pass


class AsyncResumingTransport(httpx2.AsyncBaseTransport):
    """The asynchronous form of ResumingTransport."""

    def __init__(self, http_client: httpx2.AsyncClient | None = None, *, patience: float = DEFAULT_PATIENCE) -> None:
        self._http = http_client or httpx2.AsyncClient(limits=_LIMITS)
        self._patience = patience
        self._unfinished = Unfinished()

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if (node := node_url(request.url)) is None:
            return await self._http.send(request, stream=True, follow_redirects=False)
        await request.aread()
        call = Call(request, node, self._unfinished, self._patience)
        try:
            response = await self._send(call)
            if lost := call.rejection(response):
                await response.aclose()
                raise lost
        except httpx2.TransportError as error:
            call.fail(error)
        headers, source = call.opened(response, self._http.headers.get("Accept-Encoding", ""))
        body = _AsyncBody(self._http, call, source, response)
        return httpx2.Response(response.status_code, headers=headers, stream=body, extensions=response.extensions)

    async def _send(self, call: Call) -> httpx2.Response:
        with closing(AsyncWatchdog(self._http, call.probe)) as watchdog:
            while True:
                try:
                    return await watchdog.send(call.request)
                except CONNECTION_ERRORS as error:
                    await anyio.sleep(call.resend_delay(error))

    async def aclose(self) -> None:
        await self._http.aclose()


class _AsyncBody(httpx2.AsyncByteStream):
    def __init__(self, http: httpx2.AsyncClient, call: Call, source: BodySource, response: httpx2.Response) -> None:
        self._http, self._call, self._source, self._response = http, call, source, response
        self._chunks = afollow(http, source, response)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            async for chunk in self._chunks:
                if chunk:
                    yield chunk
        except (httpx2.TransportError, APIError) as error:
            self._call.fail(error)

    async def aclose(self) -> None:
        source = self._source
        source.stop(_LINGER)
        cancellation = None if source.complete else self._call.cancellation()
        # The shield lets a cancelled task stop its job. RuntimeError: another task is reading, or the client is closed.
        with anyio.move_on_after(_LINGER + CANCEL_TIMEOUT, shield=True):
            if cancellation:
                # An event loop that shuts down closes all generators at once, and logs those that are running.
                await anyio.lowlevel.checkpoint()
                with anyio.move_on_after(_LINGER), suppress(httpx2.HTTPError, APIError, RuntimeError):
                    async for _ in self._chunks:
                        pass
            with suppress(RuntimeError):
                await self._chunks.aclose()
            await self._response.aclose()
            if cancellation and not source.complete:
                with suppress(httpx2.HTTPError, RuntimeError):
                    await self._http.send(cancellation)
