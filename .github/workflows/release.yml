# Pushing a tag such as v0.4.0 runs every test. If all pass, the wheels go into a draft release.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  # Words from the reasons for skipped tests that you accept. These four depend on the runner's
  # kernel, so no package can help. Add others, such as podman,Wine, in the repository's variable.
  MISSING: >-
    no cgroup v1 for memory, Landlock is older, needs Linux 6.15, the clock is right,
    ${{ vars.RELEASE_MISSING }}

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
      volumes:
        # Tests of datasets and mounts need a real file system, not the container's overlay.
        - /tmp
        - /var/tmp
        - /usr/local/lib/android:/unused/android
        - /usr/local/.ghcup:/unused/haskell
        - /usr/share/dotnet:/unused/dotnet
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades build the last release from its commit.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/container
      # A runner guarantees only 14 GB.
      - name: Make room for PyTorch and the virtual machines
        run: rm -rf /unused/*/*
      - uses: dtolnay/rust-toolchain@stable
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the programs that the tests use
        env:
          DEBIAN_FRONTEND: noninteractive
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends python3-venv python3-dev \
            postgresql mariadb-server chromium-headless-shell bubblewrap busybox-static nginx-light \
            openssl iproute2 iptables rsync sshfs openssh-sftp-server default-jre-headless cron podman uidmap wine wine64 \
            mmdebstrap user-mode-linux qemu-system-x86 qemu-system-arm buildah e2fsprogs kmod \
            linux-image-cloud-amd64 maven strace systemd zsh fish firefox-esr
          # Tests import this PyTorch, so its Python has to have the version of Debian's.
          micromamba create -q -y -p /opt/peers -c conda-forge python=3.11 pytorch-cpu numpy 'llama.cpp=*=cpu*'
          echo TORCHRUN=/opt/peers/bin/torchrun >> "$GITHUB_ENV"
          ln -s /opt/peers/bin/llama-server /usr/local/bin
          make .venv/dev.stamp
          .venv/bin/uv pip install -q polars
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
    if: ${{ !cancelled() }}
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
      # The log shows only the beginning of each list.
      - uses: actions/upload-artifact@v5
        if: ${{ !cancelled() }}
        with:
          name: report
          path: |
            build/release/*/report.txt
            tests/tiers/durations.txt
          overwrite: true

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
    needs: [shards, report, wheels]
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
