"""Runs one scenario in one arm, and prints its outcome as JSON. Usage: trial.py SCENARIO [BINARY]"""

import asyncio
import json
import sys
import tempfile
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass
from functools import partial

import overloads
import servers
import with_room
from outcome import FIXED_LIMIT, Outcome
from overloads import AB_WORKERS, CRAWLED_WORKERS
from processes import Program, require_loopback
from stacks import BACKEND, apache, gunicorn, node_js, puma, spring_boot, uvicorn, uwsgi

PROXY = "http://127.0.0.1:8088"
NODE = "http://127.0.0.1:8080"
LIMITED = (f"--max-concurrent={FIXED_LIMIT}",)


@dataclass(frozen=True)
class Scenario:
    server: Callable[[], Program]
    load: Callable[[str, Program], Awaitable[Outcome]]
    flags: tuple[str, ...] = ()


WITH_ROOM = {
    "one-502": Scenario(partial(gunicorn, 1, threads=32), with_room.one_502),
    "restart": Scenario(partial(uvicorn, "django_site:asgi"), with_room.restart),
    "uwsgi-posts": Scenario(partial(uwsgi, 8), with_room.posts),
    "event-loop": Scenario(partial(node_js, "event_loop"), with_room.event_loop),
    "mcp": Scenario(partial(uvicorn, "mcp_tools:app"), with_room.mcp_tools),
    "film-slow": Scenario(partial(apache, 64), with_room.slow_readers),
    "film-paused": Scenario(partial(apache, 64), with_room.paused_readers),
    "git-page": Scenario(partial(apache, 64), with_room.page_beside_clones, LIMITED),
    "git-fetch": Scenario(partial(apache, 64), with_room.fetch_beside_clones),
}
OVERLOADED = {
    "apache-ab": Scenario(partial(apache, AB_WORKERS), overloads.apache_bench),
    "apache-crawler": Scenario(partial(apache, CRAWLED_WORKERS), overloads.crawler),
    "puma-crawler": Scenario(partial(puma, CRAWLED_WORKERS), overloads.crawler),
    "gunicorn-crawler": Scenario(partial(gunicorn, CRAWLED_WORKERS), overloads.crawler),
    "spring-crawler": Scenario(spring_boot, overloads.spring_crawler),
    "named-bot": Scenario(partial(gunicorn, FIXED_LIMIT), overloads.named_bot, LIMITED),
    "graphql": Scenario(partial(node_js, "graphql_api"), overloads.graphql),
    "fastify": Scenario(partial(node_js, "fastify_site"), overloads.exports),
    "fastify-limit": Scenario(partial(node_js, "fastify_site"), overloads.counted_exports, LIMITED),
    "django": Scenario(partial(uvicorn, "django_site:asgi"), overloads.reports),
}
SCENARIOS = WITH_ROOM | OVERLOADED


async def run(name: str, binary: str = "") -> Outcome:
    scenario = SCENARIOS[name]
    server = scenario.server()
    async with servers.started(server):
        await servers.get(BACKEND)  # httpx imports much at its first request, which must not be timed
        if not binary:
            return await scenario.load(BACKEND, server)
        command = [binary, "proxy", *scenario.flags, BACKEND]
        async with servers.running(command, f"{NODE}/ready", TMPDIR=tempfile.gettempdir()):
            return await scenario.load(PROXY, server)


if __name__ == "__main__":
    require_loopback(".ci/e2e-servers")
    print(json.dumps(asdict(asyncio.run(run(*sys.argv[1:])))))
