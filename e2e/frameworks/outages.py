"""Cuts the network of real frameworks' pages, with replay and with plain sockets."""

import argparse
import asyncio
from contextlib import AsyncExitStack

from chromium import running_chromium
from cli import absolute, exit_with, positive
from firefox import browse, running_firefox
from processes import require_loopback
from report import goal, print_table, progress
from sites import BUILD, COMMANDS, OWN_PAGE, Site, running_site
from visit import Cut, Visit

ALL_CUTS = [*(Cut(kind, seconds) for kind in ("reset", "silent") for seconds in (3, 20, 90)), Cut("offline", 20)]
CUTS = {str(cut): cut for cut in ALL_CUTS}
ARMS = ["replay", "plain"]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--aquifer", type=absolute, required=True)
    parser.add_argument("--only", nargs="+", choices=COMMANDS, default=list(COMMANDS))
    parser.add_argument("--long", action="store_true", help="default to all cuts and arms, and all sites in Firefox")
    parser.add_argument("--cuts", nargs="*", choices=CUTS, default=["silent-90", "offline-20"])
    parser.add_argument("--arms", nargs="+", choices=ARMS, default=["replay"])
    parser.add_argument("--firefox", nargs="*", choices=COMMANDS, default=COMMANDS.keys() - OWN_PAGE)
    parser.add_argument("--parallel", type=positive, default=32, help="the most pages at once")
    if parser.parse_args().long:
        parser.set_defaults(cuts=CUTS, arms=ARMS, firefox=COMMANDS)
    return parser.parse_args()


async def in_chromium(visits: list[Visit], parallel: int) -> None:
    slots = asyncio.Semaphore(parallel)

    async def run(visit: Visit) -> None:
        async with slots:
            await visit.run(context)
        (BUILD / f"{visit.host}.log").write_text("".join(visit.trace))
        progress(f"{visit.site.name} {visit.arm} {visit.cut}: {', '.join([visit.losses, *visit.faults])}")

    async with running_chromium() as context:
        await asyncio.gather(*map(run, sorted(visits, key=lambda visit: -visit.cut.seconds)))


async def in_firefox(sites: list[Site]) -> dict[str, tuple[int, int]]:
    if not sites:
        return {}
    async with running_firefox() as firefox:
        return {site.name: await browse(firefox, site) for site in sites}


async def main(args: argparse.Namespace) -> bool:
    async with AsyncExitStack() as stack:
        sites = [await stack.enter_async_context(running_site(name, args.aquifer)) for name in args.only]
        rows = [[Visit(site, arm, CUTS[cut]) for cut in args.cuts] for site in sites for arm in args.arms]
        visits = [visit for row in rows for visit in row]
        _, connections = await asyncio.gather(
            in_chromium(visits, args.parallel), in_firefox([site for site in sites if site.name in args.firefox])
        )

    print("Messages lost on the way to the page / to the backend, at one a second:\n")
    losses = ([row[0].site.name, row[0].arm, *(visit.losses for visit in row)] for row in rows if row)
    print_table(["site", "arm", *args.cuts], losses)
    failed = [visit for visit in visits if visit.arm == "replay" and visit.faults]
    met = [goal(False, f"{visit.site.name}, {visit.cut}: {', '.join(visit.faults)}") for visit in failed]
    for name, counts in connections.items():
        text = f"{name} in Firefox: {counts[0]} connected after 8 navigations, and {counts[1]} after closing the tab"
        met.append(goal(counts == (1, 0), text))
    progress(f"each page's frames are in {BUILD}")
    return all(met)


if __name__ == "__main__":
    require_loopback(".ci/e2e-frameworks")
    exit_with(main(arguments()))
