"""python -m aquifer is the aquifer command."""

import os
import sys

from ._command import find_command

if __name__ == "__main__":
    try:
        command = find_command()
    except FileNotFoundError as error:
        sys.exit(f"aquifer: {error}")
    os.execv(command, [command, *sys.argv[1:]])
