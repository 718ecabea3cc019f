"""A limit on one Slack channel, or a 503 from one page, must not delay the others."""

import json
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import product

import httpx
from slack_sdk import WebClient
from slack_sdk.http_retry.builtin_handlers import RateLimitErrorRetryHandler

import mocks
from arms import BACKEND, Arm
from mocks import Request, Response

BUSY = "busy"
BUSY_CALLS, OTHER_CALLS = 3, 10
LIMIT_SECONDS = 6


class Service:
    """Rejects the channel or page BUSY for LIMIT_SECONDS from its first request."""

    def __init__(self) -> None:
        self.limit_ends = math.inf
        self.rejected = threading.Event()
        self.served = self.delayed = 0

    def respond(self, request: Request) -> Response:
        if request.target == "/api/chat.postMessage":
            name, rejection = json.loads(request.body)["channel"], 429
        else:
            name, rejection = request.target.removeprefix("/"), 503
        now = time.monotonic()
        if name == BUSY and now < self.limit_ends:
            self.limit_ends = min(self.limit_ends, now + LIMIT_SECONDS)
            self.rejected.set()
            wait = {"Retry-After": str(math.ceil(self.limit_ends - now))}
            return mocks.json_response(rejection, {"ok": False, "error": "ratelimited"}, wait)
        self.served += 1
        if name != BUSY and now >= self.limit_ends:
            self.delayed += 1
        return mocks.json_response(200, {"ok": True})

    def use(self, call: Callable[[str, str], None], url: str) -> str:
        with ThreadPoolExecutor(BUSY_CALLS) as pool:
            limited = [pool.submit(call, url, BUSY) for _ in range(BUSY_CALLS)]
            if not self.rejected.wait(30):
                return "no request arrived"
            time.sleep(1)  # lets the node get all rejections first: a success between them could prevent a pause
            for i in range(OTHER_CALLS):
                call(url, f"quiet-{i}")
            for future in limited:
                future.result()
        return f"{self.served} served, {self.delayed} others delayed"


def post_message(url: str, channel: str) -> None:
    client = WebClient("xoxb-mock", base_url=f"{url}/api/", retry_handlers=[RateLimitErrorRetryHandler()])
    client.chat_postMessage(channel=channel, text=f"It is {time.time()}.")


def get_page(url: str, page: str) -> None:
    with httpx.Client(base_url=url, timeout=60, verify=False) as client:  # plain HTTP needs no CA bundle
        response = client.get(page)
        if response.status_code == 503:
            time.sleep(int(response.headers["Retry-After"]))
            response = client.get(page)
        response.raise_for_status()


async def run(arm: Arm) -> None:
    want = f"{BUSY_CALLS + OTHER_CALLS} served, 0 others delayed"
    for name, call in ("Slack: one channel's limit", post_message), ("One page's 503 with `Retry-After`", get_page):
        for way, (setting, value) in product([arm, arm.under_via()], [("url", BACKEND), ("urls", [BACKEND])]):
            service = Service()
            work = mocks.play(way, service.respond, partial(service.use, call), {setting: value})
            await way.check(f"{name}, with `{setting}`", want, work)
