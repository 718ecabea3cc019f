"""Cuts, stops and reloads streamed answers in real browsers."""

import argparse
import asyncio
from collections.abc import Awaitable
from contextlib import AsyncExitStack
from functools import partial

from actions import STOPS, check_back, check_ordinary, check_reload, check_rollback, check_stop
from chats import Browser
from chromium import running_chromium
from cli import absolute, exit_with
from cuts import CLIENTS, check_cuts
from deployment import COMMANDS, deployed
from firefox import running_firefox
from processes import require_loopback
from report import progress
from tabs import chromium_tab, firefox_tab

CHECKS = [*CLIENTS, "stop", "reload", "back", "ordinary", "rollback"]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--aquifer", type=absolute, required=True)
    parser.add_argument("--old", type=absolute, help="the last release, for the rollback")
    parser.add_argument("--only", nargs="+", choices=CHECKS, default=CHECKS)
    parser.add_argument("--long", action="store_true", help="add the direct arm, and more checks in Firefox")
    return parser.parse_args()


async def check(args: argparse.Namespace, chromium: Browser, firefox: Browser) -> bool:
    browsers = [chromium, firefox] if args.long else [chromium]
    met = []
    if "stop" in args.only:  # it is timed, so nothing else runs
        for browser in browsers:
            for resumed in [False, True] if args.long else [False]:
                met += [await check_stop(browser, page, action, resumed) for page, action in STOPS]

    checks: list[Awaitable[bool]] = []
    if "reload" in args.only:
        checks += map(check_reload, browsers)
    if "back" in args.only:
        checks += [check_back(chromium, page) for page in ("fetch", "use-chat")]
    if "ordinary" in args.only:
        checks += map(check_ordinary, browsers)
    if "rollback" in args.only and args.old:
        checks.append(check_rollback(chromium, args.aquifer, args.old))
    elif "rollback" in args.only:
        progress("skipped the rollback, which needs --old")
    met += await asyncio.gather(*checks)

    in_firefox = ["use-chat", "event-source"] if args.long else ["use-chat"]
    clients = [(firefox, client) for client in in_firefox if client in args.only]
    clients += [(chromium, client) for client in CLIENTS if client in args.only]
    if clients:
        met.append(await check_cuts(clients, ["direct", "replay"] if args.long else ["replay"]))
    return all(met)


async def main(args: argparse.Namespace) -> bool:
    async with AsyncExitStack() as stack:
        apps = [name for name in COMMANDS if name != "gradio" or name in args.only]
        deployments = {name: await stack.enter_async_context(deployed(name, args.aquifer)) for name in apps}
        trusted_keys = [deployment.key_hash() for deployment in deployments.values()]
        async with running_chromium(trusted_keys) as chromium, running_firefox() as firefox:
            return await check(
                args,
                Browser("Chromium", partial(chromium_tab, chromium), deployments),
                Browser("Firefox", partial(firefox_tab, firefox), deployments),
            )


if __name__ == "__main__":
    require_loopback(".ci/e2e-answers")
    exit_with(main(arguments()))
