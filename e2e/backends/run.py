"""Runs routes over unequal backends through the real binary. See e2e/README.md."""

import argparse
from collections.abc import Awaitable, Callable

import accounts
import bursts
import conversations
import from_zero
import keys
import scenario
import spill
from cli import absolute, exit_with

SLOTS = 4  # calls that a llama.cpp server runs at once

# A scenario prints its table and its goals, and returns whether they are met.
SCENARIOS: dict[str, Callable[[scenario.Programs], Awaitable[bool]]] = {
    "bursts": bursts.run,
    "keys": keys.run,
    "spill": spill.run,
    "conversations": conversations.run,
    "accounts": accounts.run,
    "from-zero": from_zero.run,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--scenarios", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), help="what to run; by default, all")
    add("--baseline", type=absolute, help="another build of Aquifer, for the scenarios conversations and accounts")
    for program in "--aquifer", "--llama-server", "--model", "--provider", "--litellm":
        add(program, type=absolute, required=True, help="a path, which .ci/e2e-backends supplies")
    return parser.parse_args()


async def run(args: argparse.Namespace) -> bool:
    programs = scenario.Programs(
        args.llama_server, args.model, args.aquifer, SLOTS, args.provider, args.litellm, args.baseline
    )
    met = True
    for name in args.scenarios:
        print(f"\n## {name}\n")
        met &= await SCENARIOS[name](programs)
    return met


if __name__ == "__main__":
    exit_with(run(parse_arguments()))
