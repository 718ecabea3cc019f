#!/usr/bin/env bash
# Writes the archives of this folder into the current folder. Its argument is the binary of v0.8.0. It needs the ports 8090, 9000 and 9001.
set -euo pipefail
"$(dirname "$0")/../v0.7.0/write.sh" "$1"
mv v0.7.0.responses v0.8.0.responses
