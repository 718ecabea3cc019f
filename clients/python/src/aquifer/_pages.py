"""The pages of a list, a cancellation or a redrive by filter, without I/O."""

import time
from collections.abc import AsyncGenerator, Generator
from typing import Any

import anyio
import httpx2

from ._errors import APIError, SkippedNodesError, json_object, response_error
from ._retry import Backoff, is_transient
from ._steps import AsyncSender, Sender


class Pages[T]:
    """The position in a sequence of pages. field names the items of a page, and request is None after the last."""

    def __init__(self, request: httpx2.Request, field: str, patience: float) -> None:
        self.request: httpx2.Request | None = request
        self._field = field
        self._backoff = Backoff(patience)
        self._skipped: dict[str, str] = {}
        self._operation_id: str | None = None

    def read(self, response: httpx2.Response) -> list[T]:
        """Return the items of the response to request, and move on to the next page."""
        page: dict[str, Any] = json_object(response)
        if not response.is_success or self._field not in page:
            raise response_error(response)
        self._backoff.reset()
        self._skipped |= {node["node_id"]: node["error"] for node in page.get("skipped_nodes", [])}
        self._operation_id = page.get("operation_id")
        if self._operation_id and not page.get("may_still_run"):  # the stopped nodes apply it when they start
            self._skipped.clear()
        if self.request and (cursor := page.get("next_cursor")):
            self.request.url = self.request.url.copy_set_param("cursor", cursor)
        else:
            self.request = None
        return list(page[self._field])

    def delay(self, error: APIError) -> float:
        """Return the seconds until the page is requested again. Raise to give up."""
        if not is_transient(error):
            raise error
        return max(self._backoff.delay(error), error.retry_after or 0)

    def check_complete(self) -> None:
        if self._skipped:
            raise SkippedNodesError(self._skipped, self._operation_id)


def paginate[T](http: Sender, pages: Pages[T]) -> Generator[T]:
    while pages.request:
        try:
            items = pages.read(http.send(pages.request))
        except APIError as error:
            time.sleep(pages.delay(error))
            continue
        yield from items
    pages.check_complete()


async def apaginate[T](http: AsyncSender, pages: Pages[T]) -> AsyncGenerator[T]:
    while pages.request:
        try:
            items = pages.read(await http.send(pages.request))
        except APIError as error:
            await anyio.sleep(pages.delay(error))
            continue
        for item in items:
            yield item
    pages.check_complete()
