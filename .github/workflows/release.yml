# Pushing a tag such as v0.4.0 builds the wheels and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  wheels:
    strategy:
      matrix:
        include:
          - {arch: x86_64, runner: ubuntu-24.04}
          - {arch: aarch64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: make dist
      - name: Check that the tag is the package's version
        if: github.ref_type == 'tag'
        run: ls "dist/grampus-${GITHUB_REF_NAME#v}-py3-none-any.whl"
      - name: Start a server from the wheels
        run: |
          python -m venv "$RUNNER_TEMP/venv"
          export PATH="$RUNNER_TEMP/venv/bin:$PATH"
          pip install dist/*.whl
          grampus server start --init --data "$RUNNER_TEMP/data" --listen 127.0.0.1:8470 &
          trap 'kill $!' EXIT
          curl --fail --retry 60 --retry-delay 1 --retry-all-errors 'http://127.0.0.1:8470/readyz?for=keys'
          grampus kv put /release works --server http://127.0.0.1:8470
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.arch }}
          path: dist/*.whl
          if-no-files-found: error

  release:
    if: github.ref_type == 'tag'
    needs: wheels
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v6
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes x86_64/*.whl aarch64/grampus_raft-*.whl
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
