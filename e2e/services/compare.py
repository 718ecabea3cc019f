"""Runs real clients and servers directly, through one node and through three. See e2e/README.md."""

import argparse
import os
import re
import tempfile
from collections.abc import Awaitable, Callable

import aws
import full_disk
import gitea
import mcp_checks
import mcp_restart
import package_index
import refusals
import report
import stripe_retries
from arms import Arm, Results
from cli import absolute, exit_with
from processes import require_loopback

ARMS = {0: "Directly", 1: "One node", 3: "Three nodes"}

SCENARIOS: dict[str, Callable[[Arm], Awaitable[None]]] = {
    "mcp": mcp_checks.run,
    "mcp-restart": mcp_restart.run,
    "gitea": gitea.run,
    "disk": full_disk.run,
    "pip": package_index.run,
    "stripe": stripe_retries.run,
    "refusals": refusals.run,
    "aws": aws.run,
    "memory": gitea.run_memory,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--aquifer", type=absolute, required=True, help="the binary")
    add("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), help="the scenarios; by default, all")
    add("--checks", type=re.compile, default="", help="a regular expression for the names of their checks")
    add("--nodes", nargs="+", type=int, choices=ARMS, default=list(ARMS), help="the arms; 0 is the direct one")
    return parser.parse_args()


async def run(args: argparse.Namespace) -> bool:
    results: Results = {}
    for name in args.only:
        for nodes in args.nodes:
            report.progress(f"{name}: {ARMS[nodes].lower()}")
            with tempfile.TemporaryDirectory(prefix="aquifer-services-") as home:
                os.environ["HOME"] = home  # keeps the developer's settings and credentials from the clients
                await SCENARIOS[name](Arm(args.aquifer, nodes, args.checks, results))
    if not results:
        return report.goal(False, f"a check's name matches {args.checks.pattern!r}")

    report.print_table(
        ["Check", *(ARMS[nodes] for nodes in args.nodes)],
        ([name, *outcomes] for name, outcomes in results.items()),
    )
    passed = all(outcome.passed for outcomes in results.values() for outcome in outcomes)
    return report.goal(passed, f"each of {len(results)} checks has its expected result in every arm")


if __name__ == "__main__":
    require_loopback(".ci/e2e-services")
    exit_with(run(parse_arguments()))
