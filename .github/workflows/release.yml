# Pushing a tag such as v0.4.0 runs every test. If all pass, the wheels go into a draft release.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  # Words from the reasons for skipped tests that you accept, such as podman,Wine.
  MISSING: ${{ vars.RELEASE_MISSING }}

jobs:
  shards:
    strategy:
      fail-fast: false
      matrix:
        # `make release-plan` says how many you need.
        shard: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The tests need Debian's packages, and root to create namespaces and virtual machines.
    container:
      image: node:22-bookworm
      options: --privileged --init --tmpfs /dev/shm:exec,size=8g
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades build the last release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: dtolnay/rust-toolchain@stable
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the programs that the tests use
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends python3-venv python3-dev \
            postgresql mariadb-server chromium-headless-shell bubblewrap busybox-static nginx-light \
            openssl iproute2 rsync default-jre-headless cron podman uidmap wine wine64 \
            mmdebstrap user-mode-linux qemu-system-x86 qemu-system-arm buildah e2fsprogs kmod
      # With CI=true, a test that lacks a program fails, and MISSING couldn't excuse it.
      - run: env -u CI make test-release SHARD=${{ matrix.shard }}/${{ strategy.job-total }}
      - uses: actions/upload-artifact@v5
        if: ${{ !cancelled() }}
        with:
          name: shard-${{ matrix.shard }}
          path: build/release
          overwrite: true

  report:
    needs: shards
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          pattern: shard-*
          path: build/release
          merge-multiple: true
      - run: make release-report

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
    needs: [report, wheels]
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
