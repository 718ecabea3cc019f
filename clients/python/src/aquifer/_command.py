"""Finds the aquifer command."""

import shutil
from contextlib import suppress
from importlib import metadata
from pathlib import Path


def find_command() -> str:
    """Return the binary of this environment's aquifer-cli, or else the one on PATH.

    A notebook's kernel often runs without its environment on PATH.
    """
    with suppress(metadata.PackageNotFoundError):
        for file in metadata.files("aquifer-cli") or ():
            if file.name == "aquifer" and Path(file.locate()).is_file():
                return str(Path(file.locate()).resolve())
    if found := shutil.which("aquifer"):
        return found
    raise FileNotFoundError(
        "the aquifer command is neither in this Python environment nor on PATH; "
        "install it with: pip install git+https://github.com/aquifer-fleet/aquifer"
    )
