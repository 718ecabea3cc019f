"""Loads beyond the server's capacity. Each takes the URL that clients use, and the running server."""

import asyncio
import dataclasses
import math
import re
import time

import report
import servers
from outcome import FIXED_LIMIT, Outcome
from processes import Program
from stacks import BACKEND, execute
from traffic import BROWSER, WARM_UP, Request, arrivals, loops, send, served, timed, visit

MEASURED = 20  # seconds
PATIENCE = 3  # seconds, of a light user
CRAWLER_PATIENCE = 8
OVERLOAD = 3
MEMBERS = 8
FIRST_STRANGER = 1000
PAGE_SECONDS, SEARCH_SECONDS, GRAPHQL_SECONDS = 0.05, 0.5, 0.25  # as in apps/
AB_WORKERS, CRAWLED_WORKERS, POOL = 10, 5, 4
BOT = {"User-Agent": "Mozilla/5.0 (compatible; ExampleBot/1.0; +https://bot.example/about)"}


async def measured(rate: int, request: Request, span: int = MEASURED) -> list[float]:
    """Returns the times of the requests that begin after the warm-up."""
    times = await arrivals(rate, WARM_UP + span, request)
    return times[rate * WARM_UP :]


async def flood(capacity: float, request: Request, span: int = MEASURED) -> float:
    """Sends a multiple of the capacity, and returns the share of it that was served in the measured time.

    Responses count by their end, because those that arrive after the load has stopped would overstate the share.
    """
    start = time.monotonic() + WARM_UP

    async def in_window(i: int) -> float:
        took = await request(i)
        return took if start <= time.monotonic() < start + span else math.inf

    times = await arrivals(round(OVERLOAD * capacity), WARM_UP + span, in_window)
    return served(times) / (capacity * span)


async def sign_in(page: str) -> Request:
    """Lets each member load a page of the idle site, and returns their later visits to it."""

    async def member(i: int) -> float:
        return await visit(page, i % MEMBERS, PATIENCE, BROWSER | {"Cookie": f"session=member-{i % MEMBERS}"})

    await arrivals(MEMBERS, 2, member)
    return member


async def apache_bench(url: str, _: Program) -> Outcome:
    """Sends a fixed number of requests, because under a time limit ab ignores those that are stuck."""
    output = await execute("ab", "-c", "50", "-n", "1000", "-s", "120", f"{url}/page")
    figures = dict(re.findall(r"^([\w -]+): +([\d.]+)", output, re.MULTILINE))
    return Outcome(
        useful_work=float(figures["Requests per second"]) * PAGE_SECONDS / AB_WORKERS,
        other_failures=max(int(figures["Failed requests"]), int(figures.get("Non-2xx responses", 0))),
    )


async def crawler(
    url: str, _: Program, workers: int = CRAWLED_WORKERS, seconds: float = SEARCH_SECONDS, span: int = MEASURED
) -> Outcome:
    """Times members' pages beside a crawler with a browser's headers and ever new addresses."""

    async def crawl(i: int) -> float:
        return await visit(f"{url}/search?q={i}", FIRST_STRANGER + i, CRAWLER_PATIENCE)

    member = await sign_in(f"{url}/page")
    pages, crawled = await asyncio.gather(measured(2, member, span), flood(workers / seconds, crawl, span))
    return Outcome(pages, crawled + served(pages) * PAGE_SECONDS / (workers * span))


async def spring_crawler(url: str, server: Program) -> Outcome:
    """The home page stays quick while the pool is exhausted, so a limit may open again late in a crawl."""
    return await crawler(url, server, workers=10, seconds=2, span=70)  # the pool and the search of apps/spring


async def named_bot(url: str, _: Program) -> Outcome:
    """Times first visits beside a bot that takes turns among 100 addresses."""

    async def crawl(i: int) -> float:
        return await visit(f"{url}/search?q={i}", FIRST_STRANGER + i % 100, CRAWLER_PATIENCE, BOT)

    capacity = FIXED_LIMIT / SEARCH_SECONDS
    first_visits = measured(1, lambda i: visit(f"{url}/search?q={i}", i, PATIENCE))
    pages, crawled = await asyncio.gather(first_visits, flood(capacity, crawl))
    return Outcome(pages, crawled + served(pages) / (capacity * MEASURED))


async def graphql(url: str, _: Program) -> Outcome:
    async def query() -> None:
        operation = {"operationName": "Products", "query": "query Products { products }"}
        response = await send(f"{url}/graphql", 0, {}, operation)
        report.expect("the result", response.json(), {"data": {"products": "rows"}})

    return Outcome(useful_work=await flood(POOL / GRAPHQL_SECONDS, lambda _: timed(query(), PATIENCE)))


async def beside_impatient_script(url: str, path: str, count: int) -> Outcome:
    """Times members' pages beside loops that give up after 2 s. No request of the loops fits that timeout."""
    member = await sign_in(f"{url}/account")
    async with loops(count, lambda _: visit(url + path, FIRST_STRANGER, 2, {})):
        return Outcome(await measured(5, member))


async def exports(url: str, _: Program) -> Outcome:
    return await beside_impatient_script(url, "/export", 8)


async def counted_exports(url: str, server: Program) -> Outcome:
    outcome = await exports(url, server)
    peak = await servers.get(f"{BACKEND}/peak")
    return dataclasses.replace(outcome, at_once=peak.json())


async def reports(url: str, _: Program) -> Outcome:
    """Three loops leave one connection of the pool free, but only if their hang-ups reach the server."""
    return await beside_impatient_script(url, "/report", POOL - 1)
