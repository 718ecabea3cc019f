"""Loads real servers directly, through the last release and through this build. See e2e/README.md."""

import argparse
import asyncio
import contextlib
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import report
import trial
from cli import absolute, exit_with, positive
from outcome import COLUMNS, Outcome, misses

ARMS = ["direct", "old", "new"]
START_INTERVAL = 2  # seconds; a start takes much CPU time, which the running trials would feel

# As root, Apache would switch to a user that the namespace lacks. The PID namespace ends the servers' children.
ISOLATED = [
    *("unshare", "--map-user=1", "--map-group=1", "--keep-caps", "--net", "--pid", "--mount-proc", "--kill-child"),
    *("bash", "-ec", 'ip link set lo up; "$@" || exit', "trial"),
]


async def run_trial(name: str, binary: Path | None) -> Outcome | None:
    """Returns None if the trial broke off, in which case it has printed why."""
    with tempfile.TemporaryDirectory(prefix="aquifer-servers-") as home:
        command = [*ISOLATED, sys.executable, trial.__file__, name, str(binary or "")]
        env = os.environ | {"HOME": home, "TMPDIR": home}
        process = await asyncio.create_subprocess_exec(*command, env=env, stdout=subprocess.PIPE)
        try:
            output, _ = await process.communicate()
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    return None if process.returncode else Outcome(**json.loads(output))


def row(name: str, arm: str, outcome: Outcome | None) -> list[str]:
    return [name, arm, *(outcome.cells() if outcome else ["broke off"] * len(COLUMNS))]


def judge(name: str, outcomes: dict[str, Outcome | None]) -> bool:
    missed = [f"the arm {arm} broke off" for arm, outcome in outcomes.items() if not outcome]
    if new := outcomes.get("new"):
        missed += misses(new, outcomes.get("direct"), has_room=name in trial.WITH_ROOM)
    elif not missed:
        return True
    return report.goal(not missed, "; ".join([name, *missed]))


async def compare(args: argparse.Namespace) -> bool:
    binaries = {"direct": None, "old": args.old, "new": args.aquifer}
    outcomes: dict[str, dict[str, Outcome | None]] = {name: {} for name in args.only}
    runs = [(name, arm) for name in args.only for arm in args.arms]
    slots = asyncio.Semaphore(args.parallel)

    async def measure(name: str, arm: str) -> None:
        outcomes[name][arm] = await run_trial(name, binaries[arm])
        slots.release()
        report.progress(", ".join(filter(None, row(name, arm, outcomes[name][arm]))))

    async with asyncio.TaskGroup() as tasks:
        for name, arm in runs:
            await slots.acquire()
            tasks.create_task(measure(name, arm))
            await asyncio.sleep(START_INTERVAL)
    report.print_table(["Scenario", "Arm", *COLUMNS], (row(name, arm, outcomes[name][arm]) for name, arm in runs))
    verdicts = [judge(name, arms) for name, arms in outcomes.items()]
    return all(verdicts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--aquifer", type=absolute, required=True, help="the binary to judge, in the arm new")
    add("--old", type=absolute, help="the binary of the arm old")
    add("--only", nargs="+", choices=list(trial.SCENARIOS), default=list(trial.SCENARIOS), help="by default, all")
    add("--arms", nargs="+", choices=ARMS, help="by default, all; old needs --old")
    add("--parallel", type=positive, default=6, help="the number of trials that run at once")
    args = parser.parse_args()
    args.arms = args.arms or [arm for arm in ARMS if args.old or arm != "old"]
    for arm, flag, binary in ("old", "--old", args.old), ("new", "--aquifer", args.aquifer):
        if arm in args.arms and not (binary and binary.is_file()):
            parser.error(f"the arm {arm} needs a binary in {flag}, got {binary}")
    exit_with(compare(args))


if __name__ == "__main__":
    main()
