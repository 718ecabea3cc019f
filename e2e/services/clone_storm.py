"""Measures page loads at Gitea beside 30 clones, and beside two kinds of crawler. See e2e/README.md."""

import argparse
import asyncio
import contextlib
import ipaddress
import math
import os
import random
import re
import tempfile
import time
from pathlib import Path

import httpx

import gitea
import links
import report
import servers
from arms import BACKEND, BACKEND_PORT, FRONT_PORT, HOST, MB, Arm, execute
from cli import absolute, positive
from processes import require_loopback, responds

CLONES = 30
FILES = 12
REPOSITORY = f"{gitea.USER}/storm"
READER_ADDRESS = "127.0.0.2"
PAUSE = 0.25
NODE = f"http://{HOST}:8080"
CRAWLED_PAGE = f"/{REPOSITORY}/blame/branch/main/code.py"
CRAWLER_NETWORK = ipaddress.ip_network("127.64.0.0/10")
CRAWLER_TIMEOUT = 8
OVERLOAD = 3
SURVEY_SECONDS = 5
VISITOR_NETWORK = ipaddress.ip_network("127.32.0.0/11")
VISITS_A_SECOND = 1
ARMS = {
    "clones": ["direct", *(f"haproxy-{maxconn}" for maxconn in (2, 4, 8, 16)), "haproxy-4-priority", "aquifer"],
    "crawler": ["direct", "haproxy-4", "haproxy-4-priority", "aquifer"],
    "links": ["direct", "aquifer"],
}

Span = tuple[float, float]  # a start and an end


async def commit_data(folder: Path) -> None:
    """Commits so few files that Gitea leaves them unpacked. It then searches them for deltas in every clone."""
    for i in range(FILES):
        (folder / f"data-{i}").write_bytes(random.Random(i).randbytes(MB))
    (folder / "code.py").write_text("".join(f"value_{i} = compute({i}, 'text')\n" for i in range(1000)))
    for command in "add .", "commit --message=Data":
        await execute("git", *command.split(), cwd=folder)


async def create_repository(arm: Arm, load: str) -> None:
    await gitea.api(arm, "POST", "/user/repos", name="storm")
    folder = gitea.new_folder()
    await execute("git", "init", "--initial-branch=main", cwd=folder)
    await (links.commit_history if load == "links" else commit_data)(folder)
    await execute("git", "push", gitea.remote(arm, "storm"), "main", cwd=folder)
    async with asyncio.timeout(60):
        # The page redirects until Gitea has processed the push.
        while not await asyncio.to_thread(responds, f"{BACKEND}/{REPOSITORY}"):
            await asyncio.sleep(0.1)


def front(name: str, binary: Path) -> tuple[str, contextlib.AbstractAsyncContextManager[object]]:
    """Returns the URL of an arm, and the context in which its proxy runs."""
    if name == "direct":
        return BACKEND, contextlib.nullcontext()
    if name == "aquifer":
        command: list[str | Path] = [binary, "proxy", BACKEND]
        return f"http://{HOST}:8088", servers.running(command, f"{NODE}/ready", TMPDIR=str(Path.home()))
    server = f"{HOST}:{BACKEND_PORT} maxconn {name.split('-')[1]}"
    options = ["timeout queue 10m", "option abortonclose"]
    if name.endswith("-priority"):  # an operator who knows the expensive paths
        options.append("http-request set-priority-class int(1) if { path_sub .git/ /blame/ }")
    return f"http://{HOST}:{FRONT_PORT}", servers.haproxy_at(f"{HOST}:{FRONT_PORT}", options, [server])


async def keep_cloning(url: str, window: Span) -> float:
    """Returns the number of clones in the window. They end in waves, so a clone at its edge counts in part."""
    clones = 0.0
    while (start := time.monotonic()) < window[1]:
        with tempfile.TemporaryDirectory(dir=Path.home()) as folder:
            clone = ["git", "clone", "--bare", "--template=", f"{url}/{REPOSITORY}.git", folder]
            await execute("nice", *clone, detach=False)  # Linux may apply a priority only within a session
        end = time.monotonic()
        clones += max(min(end, window[1]) - max(start, window[0]), 0) / (end - start)
    return clones


async def crawl_page(url: str, address: str, window: Span, frontier: links.Frontier | None) -> bool:
    """Reports whether a page arrived within the crawler's timeout and the window. Without a frontier it is a blame."""
    path, headers = (frontier.take(), links.BROWSER) if frontier else (CRAWLED_PAGE, {})
    transport = httpx.AsyncHTTPTransport(local_address=address, verify=False)  # loading certificates is slow
    try:
        async with asyncio.timeout(CRAWLER_TIMEOUT), httpx.AsyncClient(transport=transport, timeout=None) as client:
            response = await client.get(url + path, headers=headers)
    except TimeoutError, httpx.TransportError:
        return False
    if frontier:
        frontier.follow(response)
    rejected = response.is_server_error or response.status_code == httpx.codes.TOO_MANY_REQUESTS
    served = not rejected if frontier else response.is_success  # some links lead to a redirect or a 404
    return served and window[0] < time.monotonic() < window[1]


async def keep_crawling(url: str, rate: int, window: Span, frontier: links.Frontier | None = None) -> float:
    """Sends each request from a new address, and returns the number of pages that arrived in the window."""
    start = time.monotonic()
    pages = []
    async with asyncio.TaskGroup() as tasks:
        for i in range(1, int((window[1] - start) * rate)):
            await asyncio.sleep(start + i / rate - time.monotonic())
            pages.append(tasks.create_task(crawl_page(url, str(CRAWLER_NETWORK[i]), window, frontier)))
    return sum(page.result() for page in pages)


async def survey(frontier: links.Frontier) -> float:
    """Crawls Gitea directly with every core busy, and returns the pages a second after a warm-up."""
    start = time.monotonic() + SURVEY_SECONDS
    window = start, start + SURVEY_SECONDS

    async def crawl() -> int:
        pages = 0
        while time.monotonic() < window[1]:
            pages += await crawl_page(BACKEND, READER_ADDRESS, window, frontier)
        return pages

    return sum(await asyncio.gather(*(crawl() for _ in range(2 * len(os.sched_getaffinity(0)))))) / SURVEY_SECONDS


async def keep_visiting(url: str, window: Span) -> list[float]:
    """Returns the sorted times of the first visits that begin in the window. Each is from a new address."""
    start = time.monotonic()
    visits = []
    async with asyncio.TaskGroup() as tasks:
        for i in range(int((window[1] - start) * VISITS_A_SECOND) + 1):
            await asyncio.sleep(start + i / VISITS_A_SECOND - time.monotonic())
            address = VISITOR_NETWORK[256 * i + 1]
            visit = tasks.create_task(links.first_visit(url, f"/{REPOSITORY}", str(address)))
            if time.monotonic() > window[0]:
                visits.append(visit)
    return sorted(visit.result() for visit in visits)


async def keep_reading(url: str, window: Span) -> list[float]:
    """Returns the sorted times of the page loads that overlap the window."""
    times = []
    transport = httpx.AsyncHTTPTransport(local_address=READER_ADDRESS)
    async with httpx.AsyncClient(transport=transport, timeout=None) as client:
        while (start := time.monotonic()) < window[1]:
            (await client.get(f"{url}/{REPOSITORY}")).raise_for_status()
            if (end := time.monotonic()) > window[0]:
                times.append(end - start)
            await asyncio.sleep(PAUSE)
    return sorted(times)


def tree_memory_mb(pid: int) -> float:
    """Returns the memory of a process and its descendants, without the mapped files, which they share."""
    total = 0.0
    with contextlib.suppress(OSError, KeyError):  # the process has ended
        total = gitea.memory_mb(pid, "RssAnon")
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            total += sum(tree_memory_mb(int(child)) for child in children.read_text().split())
    return total


async def peak_memory_mb(pid: int, until: float) -> float:
    peak = 0.0
    while time.monotonic() < until:
        peak = max(peak, tree_memory_mb(pid))
        await asyncio.sleep(0.25)
    return peak


async def print_limit(until: float) -> None:
    start, last = time.monotonic(), None
    while (now := time.monotonic()) < until:
        [route] = [r for r in (await servers.get(f"{NODE}/routes")).json()["routes"] if r["name"] == "proxy"]
        limit = route["backends"][0]["load"].get("max_concurrent")
        if limit != last:
            report.progress(f"  {now - start:3.0f} s: the limit is {limit}")
        last = limit
        await asyncio.sleep(1)


async def measure(load: str, name: str, args: argparse.Namespace) -> list[object]:
    """Returns an arm's row of the table. Each arm has a new Gitea, and a failed clone or reload ends the run."""
    direct = Arm(args.aquifer, 0, re.compile(""), {})
    url, proxy = front(name, direct.binary)
    async with gitea.server(direct) as pid, proxy, asyncio.TaskGroup() as tasks:
        await create_repository(direct, load)
        frontier = links.Frontier(f"/{REPOSITORY}")
        if load == "links":
            capacity = await survey(frontier)
            args.link_rate = args.link_rate or math.ceil(OVERLOAD * capacity)  # the later arms get the same rate
            report.progress(f"  Gitea serves {capacity:.0f} links a second, and the crawler asks for {args.link_rate}")
        start = time.monotonic() + args.warm_up
        end = start + args.duration
        if load == "clones":
            clients = [tasks.create_task(keep_cloning(url, (start, end))) for _ in range(CLONES)]
        elif load == "links":
            clients = [tasks.create_task(keep_crawling(url, args.link_rate, (start, end), frontier))]
        else:
            clients = [tasks.create_task(keep_crawling(url, args.crawl_rate, (start, end)))]
        memory = tasks.create_task(peak_memory_mb(pid, end))
        if name == "aquifer":
            tasks.create_task(print_limit(end))
        pages = await (keep_visiting if load == "links" else keep_reading)(url, (start, end))
    p50, p90 = (seconds(pages[int(q * len(pages))]) for q in (0.5, 0.9))
    rate = sum(task.result() for task in clients) * 60 / args.duration
    return [load, name, len(pages), p50, p90, round(rate), f"{memory.result():.0f} MB"]


def seconds(took: float) -> str:
    return f"{took:.2f} s" if math.isfinite(took) else "fails"


def arm_name(text: str) -> str:
    if not re.fullmatch(r"direct|aquifer|haproxy-[1-9]\d*(-priority)?", text):
        raise argparse.ArgumentTypeError(f"must be direct, aquifer or haproxy-MAXCONN[-priority], got {text!r}")
    return text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--aquifer", type=absolute, required=True, help="the binary")
    add("--arms", nargs="+", type=arm_name, help=f"of each load; for clones, by default {' '.join(ARMS['clones'])}")
    add("--loads", nargs="+", choices=list(ARMS), default=list(ARMS), help="by default, all")
    add("--crawl-rate", type=positive, default=20, help="the crawler's requests a second")
    add("--link-rate", type=positive, help=f"the same for the load links; by default {OVERLOAD} times Gitea's capacity")
    add("--warm-up", type=int, default=30, help="seconds of load in which only memory is measured")
    add("--duration", type=positive, default=60, help="seconds of measurement in each arm")
    args = parser.parse_args()
    rows = []
    runs = [(load, name) for load in args.loads for name in args.arms or ARMS[load]]
    for load, name in runs:
        with tempfile.TemporaryDirectory(prefix="aquifer-clone-storm-") as home:
            os.environ["HOME"] = home  # keeps the developer's settings from git
            rows.append(asyncio.run(measure(load, name, args)))
        report.progress(", ".join(map(str, rows[-1])))
    columns = ["Load", "Arm", "Pages", "Page p50", "Page p90", "Clones or crawls a minute", "Gitea's peak memory"]
    report.print_table(columns, rows)


if __name__ == "__main__":
    require_loopback(".ci/e2e-services")
    main()
