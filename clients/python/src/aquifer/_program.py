"""Inspects the program that calls run or start."""

import gc
import json
import os
import sys
import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Any

_SDK_CLIENTS = {"openai": ("OpenAI", "AsyncOpenAI"), "anthropic": ("Anthropic", "AsyncAnthropic")}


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


def earlier_clients(base_urls: Collection[str]) -> list[str]:
    """Return the class names of the OpenAI and Anthropic clients that have none of these base URLs."""
    classes = tuple(
        getattr(sys.modules[module], name)
        for module, names in _SDK_CLIENTS.items()
        for name in names
        if hasattr(sys.modules.get(module), name)
    )
    if not classes:
        return []
    gc.collect()  # an unused client has reference cycles
    # isinstance would evaluate lazy proxies.
    clients: list[Any] = [value for value in gc.get_objects() if issubclass(type(value), classes)]
    routed = tuple(url.rstrip("/") for url in base_urls)
    return sorted({type(c).__name__ for c in clients if not str(getattr(c, "base_url", "")).startswith(routed)})
