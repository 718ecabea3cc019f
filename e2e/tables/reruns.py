"""Runs aquifer batch on the files that pandas writes, and reruns it as an ordinary day does. See e2e/README.md."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pandas as pd

from provider import Provider

ROWS = 300
TEXTS = ["plain", 'a "quote", a comma; and more', "two\n\nlines", "café 日本語 🙂", "007", "a/b\\c {id}"]


@dataclass(frozen=True)
class Format:
    name: str
    write: Callable[[pd.DataFrame, Path], object]
    read: Callable[[Path], pd.DataFrame]


FORMATS = [
    Format("table.csv", partial(pd.DataFrame.to_csv, index=False), pd.read_csv),
    Format("indexed.csv", pd.DataFrame.to_csv, partial(pd.read_csv, index_col=0)),
    Format(
        "table.jsonl", partial(pd.DataFrame.to_json, orient="records", lines=True), partial(pd.read_json, lines=True)
    ),
    Format("records.json", partial(pd.DataFrame.to_json, orient="records", indent=2), pd.read_json),
    Format("columns.json", pd.DataFrame.to_json, pd.read_json),
    Format("table.xlsx", partial(pd.DataFrame.to_excel, index=False), pd.read_excel),
    Format("indexed.xlsx", pd.DataFrame.to_excel, partial(pd.read_excel, index_col=0)),
]


def check(condition: bool, message: str) -> None:
    if not condition:
        sys.exit(f"FAIL: {message}")


@dataclass(frozen=True)
class Run:
    aquifer: Path
    provider: Provider
    format: Format
    folder: Path

    @property
    def output(self) -> Path:
        return self.folder / f"out-{self.format.name}"

    def batch(self, table: pd.DataFrame, paid: int, *flags: str, prompt: str = "a: {text}") -> pd.DataFrame:
        """Runs the table, checks how many calls that has paid for, and returns the output."""
        source = self.folder / self.format.name
        self.format.write(table, source)
        self.provider.prompts.clear()
        command: list[str | Path] = [self.aquifer, "batch", source, "-o", self.output, "--prompt", prompt, *flags]
        command += ["--model", "m", "--base-url", self.provider.url, "--max-concurrent", "16"]
        env = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "XDG_RUNTIME_DIR": str(self.folder)}
        result = subprocess.run(command, env=env, capture_output=True, text=True, timeout=120, check=False)
        step = f"{source.name} with {len(table)} rows, {prompt!r} and {flags}"
        check(result.returncode == 0, f"{step}: {result.stderr}")
        check(len(self.provider.prompts) == paid, f"{step} paid for {len(self.provider.prompts)} calls, not {paid}")
        return self.format.read(self.output)


def round_trip(run: Run) -> None:
    """Every format gives the same answers, and keeps the other columns."""
    table = pd.DataFrame({"id": range(len(TEXTS)), "text": TEXTS, "price": 1.25, "done": True, "none": float("nan")})
    result = run.batch(table, len(table))
    check(list(result["answer"]) == [f"A: {text.upper()}" for text in TEXTS], f"{run.output.name} has\n{result}")
    pd.testing.assert_frame_equal(result[table.columns], table)
    run.output.unlink()


def reruns(run: Run) -> None:
    """Only the first run of each request pays, and the user's edits stay."""
    table = pd.DataFrame({"id": range(ROWS), "text": [f"row {n}" for n in range(ROWS)]})
    run.batch(table, 5, "--limit", "5")
    edited = run.batch(table, ROWS - 5)
    edited["mine"] = [f"note {n}" for n in range(ROWS)]
    edited.loc[7, "answer"] = "corrected"
    run.format.write(edited.sort_values("text"), run.output)
    check(len(run.batch(table.head(5), 0)) == 5, "a trial has more than its rows")
    other = run.batch(table, ROWS, "--max-output-tokens", "9", prompt="b: {text}")
    check(other["error"].count() == ROWS - 100, "the answers that were cut off are not marked")
    other = run.batch(table, ROWS - 100, "--max-output-tokens", "20", prompt="b: {text}")
    check(list(other["mine"]) == list(edited["mine"]), f"another prompt has changed the user's column:\n{other}")
    pd.testing.assert_frame_equal(run.batch(table, 0), edited)
    run.output.unlink()
    run.batch(table.head(5), 5)


def main() -> None:
    provider = Provider()
    for file_format in FORMATS:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:  # the temporary node exits later
            run = Run(Path(sys.argv[1]).resolve(), provider, file_format, Path(folder))
            round_trip(run)
            reruns(run)
        print(f"{file_format.name}: the same answers, no call paid twice, and the edits kept", flush=True)


if __name__ == "__main__":
    main()
