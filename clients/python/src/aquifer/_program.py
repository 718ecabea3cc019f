"""Inspects the program that calls run or start."""

import json
import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def source_file() -> Iterator[str]:
    """Yield a file with the program's code, in which aquifer run looks for addresses that a variable would hide."""
    main = getattr(sys.modules.get("__main__"), "__dict__", {})
    if os.path.isfile(main.get("__file__") or ""):
        yield main["__file__"]
        return
    notebook = main.get("__vsc_ipynb_file__") or main.get("__session__") or ""  # set by VS Code and by Jupyter
    running_cell = main.get("_ih", [])[-1:]  # IPython's input history
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", errors="replace") as file:
        file.write("\n".join([*_saved_cells(notebook), *running_cell]))
        file.flush()
        yield file.name


def _saved_cells(notebook: str) -> list[str]:
    with suppress(OSError, ValueError, KeyError), open(notebook, encoding="utf-8") as file:
        return ["".join(cell["source"]) for cell in json.load(file)["cells"] if cell["cell_type"] == "code"]
    return []
