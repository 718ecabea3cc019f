# This workflow is checked with actionlint, and has not run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # .ci/run installs Debian's packages as root. An init process reaps the nodes that tests detach.
    container:
      image: python:3.15-bookworm
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/golangci-lint
            ~/go/pkg/mod
            .tools
            e2e/node_modules
            clients/typescript/node_modules
          # Each commit saves its builds, and the next starts from the latest. New dependencies start afresh, which bounds the size.
          key: checks-${{ hashFiles('go.sum', 'e2e/go.sum') }}-${{ github.sha }}
          restore-keys: checks-${{ hashFiles('go.sum', 'e2e/go.sum') }}-
      - run: .ci/run

  # The Python client with the newest SDKs, which the checks above pin.
  python:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: .ci/binary bin/aquifer
      - run: pip install './clients/python[websockets]' anthropic openai pytest
      - run: AQUIFER_BIN=$GITHUB_WORKSPACE/bin/aquifer python -m pytest
        working-directory: clients/python
