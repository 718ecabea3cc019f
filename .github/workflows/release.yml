# Attaches the release files and the image of a tag to a draft release. It publishes nothing.
# This workflow is checked with actionlint, and has not run on GitHub.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # .ci/install-check clones the checkout
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - name: Check that the tag matches internal/version/VERSION
        run: test "$GITHUB_REF_NAME" = "v$(.ci/version)"
      - name: Build the release files, and install them
        run: |
          make dist
          .ci/install-check
      - name: Build the image
        run: |
          make image
          docker run --rm aquifer --version | grep -F "aquifer v$(.ci/version) "
          docker tag aquifer "aquifer:$GITHUB_REF_NAME"
          cd dist
          image=image-aquifer-$GITHUB_REF_NAME-linux-amd64.tar.gz
          docker save "aquifer:$GITHUB_REF_NAME" | gzip >"$image"
          sha256sum "$image" >>SHA256SUMS
      - name: Create a draft release
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." dist/*
        env:
          GH_TOKEN: ${{ github.token }}

defaults:
  run:
    shell: bash # with pipefail
