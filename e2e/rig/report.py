"""Prints Markdown to standard output, and progress to standard error."""

import sys
from collections.abc import Iterable, Sequence


def progress(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def print_table(columns: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    print(f"| {' | '.join(columns)} |\n{'|---' * len(columns)}|")
    for row in rows:
        print(f"| {' | '.join(map(str, row))} |")
    print(flush=True)


def expect(what: str, got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"{what}: got {got!r:.200}, want {want!r:.200}")


def goal(met: bool, text: str) -> bool:
    print(f"- {'Met' if met else 'MISSED'}: {text}", flush=True)
    return met
