"""Compares Aquifer with HAProxy and with direct calls, in front of llama.cpp's server. See e2e/README.md."""

import argparse

import openai

import backends
import overload
import owner_kill
import servers
import shared_prompts
from cli import absolute, exit_with, positive
from processes import require_loopback

OVERLOAD_ARMS = ["direct", "haproxy", "aquifer"]
DEFAULT_ARMS = [*OVERLOAD_ARMS, "backends", "owner-kill"]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--arms", nargs="+", choices=[*DEFAULT_ARMS, "cache"], default=DEFAULT_ARMS, help="what to run")
    add("--duration", type=positive, default=45, help="measured seconds of an arm; a trial of maxconn takes a third")
    add("--warm-up", type=positive, default=20, help="seconds under full load before each measurement")
    add("--timeout", type=positive, default=20, help="the SDK's timeout in seconds")
    add("--workers", type=positive, default=64, help="concurrent calls of the batch")
    add("--slots", type=positive, default=4, help="calls that a server runs at once")
    add("--maxconn", type=positive, nargs="+", help="values to try, if not 1, and 0.5, 1 and 2 times the slots")
    add("--max-concurrent", default="auto", help="the route's limit")
    add("--conversations", type=positive, default=12, help="conversations with two backends")
    add("--documents", type=positive, default=6, help="shared prompts in the arm cache")
    add("--old", type=absolute, help="an older aquifer binary that the arm cache measures too")
    for program in "--aquifer", "--llama-server", "--model":
        add(program, type=absolute, required=True, help="a path, which .ci/e2e-inference supplies")
    return parser.parse_args()


async def compare_under_overload(programs: servers.Programs, args: argparse.Namespace) -> bool:
    print(
        f"One server with {args.slots} slots. A batch keeps {args.workers} calls of {overload.MIN_TOKENS} to "
        f"{overload.MAX_TOKENS} output tokens open, and a second user streams a chat every {overload.CHAT_INTERVAL} s. "
        f"Both use the SDK's {openai.DEFAULT_MAX_RETRIES} retries and a timeout of {args.timeout} s. "
        f"Each arm is measured for {args.duration} s, after {args.warm_up} s under the same load.\n"
    )
    comparison = overload.Comparison(programs, overload.Workload(args.workers, args.timeout, args.warm_up))
    results: dict[str, overload.Result] = {}
    if "direct" in args.arms:
        results["direct"] = await comparison.direct(args.duration)
    if "haproxy" in args.arms:
        candidates = args.maxconn or sorted({1, max(args.slots // 2, 1), args.slots, 2 * args.slots})
        maxconn = await comparison.best_maxconn(candidates, args.duration / 3)
        results["haproxy"] = await comparison.haproxy(maxconn, args.duration)
    if "aquifer" in args.arms:
        results["aquifer"] = await comparison.aquifer(args.max_concurrent, args.duration)
    return overload.report(results)


async def run(args: argparse.Namespace) -> bool:
    require_loopback(".ci/e2e-inference")
    programs = servers.Programs(args.llama_server, args.model, args.aquifer, args.slots)
    met = True
    if set(args.arms) & set(OVERLOAD_ARMS):
        met &= await compare_under_overload(programs, args)
    if "backends" in args.arms:
        met &= await backends.compare(programs, args.conversations)
    if "owner-kill" in args.arms:
        met &= await owner_kill.check(programs)
    if "cache" in args.arms:
        await shared_prompts.compare(programs, args.old, args.documents)
    return met


if __name__ == "__main__":
    exit_with(run(parse_arguments()))
