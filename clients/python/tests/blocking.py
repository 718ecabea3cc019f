"""Blocking views of the asynchronous classes, so that one test covers both forms."""

from collections.abc import AsyncIterable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from functools import partial
from inspect import isasyncgen, iscoroutinefunction

import httpx2
from anyio.from_thread import BlockingPortal

import aquifer


def iterate[T](portal: BlockingPortal, items: AsyncIterable[T]) -> Iterator[T]:
    iterator = aiter(items)

    async def step() -> list[T]:
        async for item in iterator:
            return [item]
        return []

    while item := portal.call(step):
        yield item[0]


class BlockingClient:
    def __init__(self, portal: BlockingPortal, client: aquifer.AsyncClient) -> None:
        self._portal, self._client = portal, client

    def __getattr__(self, name: str) -> object:
        method = getattr(self._client, "aclose" if name == "close" else name)

        def call(*args: object, **kwargs: object) -> object:
            if iscoroutinefunction(method):
                return self._portal.call(partial(method, *args, **kwargs))
            result = method(*args, **kwargs)
            return iterate(self._portal, result) if isasyncgen(result) else self._response(result)

        return call

    @contextmanager
    def _response(self, opening: AbstractAsyncContextManager[aquifer.AsyncJobResponse]) -> Iterator[object]:
        with self._portal.wrap_async_context_manager(opening) as r:
            yield aquifer.JobResponse(r.status, r.content_type, r.attempt, iterate(self._portal, r))


class BlockingTransport(httpx2.BaseTransport):
    def __init__(self, portal: BlockingPortal, transport: httpx2.AsyncBaseTransport) -> None:
        self._portal, self._transport = portal, transport

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        response = self._portal.call(self._transport.handle_async_request, request)
        assert isinstance(response.stream, httpx2.AsyncByteStream)
        stream = _BlockingStream(self._portal, response.stream)
        return httpx2.Response(response.status_code, headers=response.headers, stream=stream)

    def close(self) -> None:
        self._portal.call(self._transport.aclose)


class _BlockingStream(httpx2.SyncByteStream):
    def __init__(self, portal: BlockingPortal, stream: httpx2.AsyncByteStream) -> None:
        self._portal, self._stream = portal, stream

    def __iter__(self) -> Iterator[bytes]:
        return iterate(self._portal, self._stream)

    def close(self) -> None:
        self._portal.call(self._stream.aclose)
