"""What a scenario measures, and the goals that it must meet."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field

from traffic import served

COLUMNS = ["Served", "p50", "p90", "Useful work", "Most at once"]
FIXED_LIMIT = 4


@dataclass(frozen=True)
class Outcome:
    times: list[float] = field(default_factory=list)  # of the light users' requests
    useful_work: float | None = None  # the share of the capacity whose responses arrived in time
    at_once: int | None = None  # the most requests that the server ran under FIXED_LIMIT
    other_failures: int = 0  # of requests that are not timed, but must succeed

    def quantile(self, q: float) -> float:
        return sorted(self.times)[math.ceil(q * len(self.times)) - 1]

    def cells(self) -> list[str]:
        return [
            f"{served(self.times)} of {len(self.times)}" if self.times else "",
            *(seconds(self.quantile(q)) if self.times else "" for q in (0.5, 0.9)),
            "" if self.useful_work is None else f"{self.useful_work:.2f}",
            "" if self.at_once is None else str(self.at_once),
        ]


def seconds(took: float) -> str:
    return f"{took:.2f} s" if math.isfinite(took) else "fails"


def misses(got: Outcome, direct: Outcome | None, has_room: bool) -> Iterator[str]:
    """Yields each goal that a node has missed. Times are judged only beside a direct run."""
    if served(got.times) < (1 if has_room else 0.9) * len(got.times):
        yield f"only {served(got.times)} of {len(got.times)} were served"
    if got.other_failures:
        yield f"{got.other_failures} requests of the load failed"
    if has_room and direct:
        bound = 1.5 * direct.quantile(0.9) + 0.2
        if math.isinf(bound):
            yield "the direct requests failed, so there is no time to compare with"
        elif got.quantile(0.9) > bound:
            yield f"p90 is above {seconds(bound)}"
    if got.useful_work is not None and got.useful_work < 0.7:
        yield "useful work is below 0.7"
    if got.at_once is not None and got.at_once > FIXED_LIMIT:
        yield f"{got.at_once} ran at once under a limit of {FIXED_LIMIT}"
