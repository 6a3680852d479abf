"""Measures how fast a new server fetches the stored files, against `rsync` in the same run.

Three servers with TLS have the files, and a fourth joins. Its time runs from when it is ready until
it has every file on its disk, checked and synced. `rsync -a` copies the same files between two
local folders, without encryption. It syncs nothing, so it is also timed with a `sync` afterward.

    python -m benchmarks successor
    python -m benchmarks.successor [--files 20000] [--mb 2000] [--folder DIR]
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from benchmarks.kv_grampus import port_pairs
from benchmarks.workers import SERVERS, Fleet
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.ids import content_hash
from grampus.ledger.versions import newest
from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database

MIN_RATIO = 0.5


def write_files(folder: Path, count: int, size: int) -> list[str]:
    """Writes random files as a store of blobs has them, and returns their hashes."""
    hashes = []
    for _ in range(count):
        hashes.append(hash := content_hash(content := os.urandom(size)))
        (folder / hash[:2]).mkdir(parents=True, exist_ok=True)
        (folder / hash[:2] / hash).write_bytes(content)
    flush(folder)
    return hashes


def flush(folder: Path) -> None:
    subprocess.run(["sync", "--file-system", folder], check=True)


def store(fleet: Fleet, source: Path, hashes: list[str]) -> None:
    """Puts the files into the stopped servers, which takes a fraction of the time of uploads."""
    fleet.until("the newest version", lambda: fleet.client.cluster().apply_version == newest())
    fleet.servers.stop()
    for n in range(SERVERS):
        data = fleet.folder / str(n)
        shutil.copytree(source, data / "blobs", copy_function=os.link, dirs_exist_ok=True)
        path = Generation.current(data).ledger / LEDGER_FILE
        with closing(Database.open(path)) as db, db.transaction():
            db.executemany("INSERT INTO blob_ref VALUES (?, 'benchmark')", [(x,) for x in hashes])
        (fleet.folder / f"{n}.out").unlink()
        fleet.launch(n)
    fleet.until("three voters", lambda: fleet.client.cluster().can_lose == 1)
    flush(source)


def time_rsync(source: Path, target: Path) -> tuple[float, float]:
    """Returns the seconds without and with a sync."""
    began, before = time.monotonic(), os.times()
    subprocess.run(["rsync", "-a", f"{source}/", target], check=True)
    copied, after = time.monotonic(), os.times()
    cpu = (
        after.children_user + after.children_system - before.children_user - before.children_system
    )
    print(f"processor time: {cpu:.1f} s in rsync")
    flush(target)
    return copied - began, time.monotonic() - began


def time_successor(fleet: Fleet, hashes: list[str]) -> float:
    fleet.join(SERVERS)
    before = [fleet.cpu(n) for n in range(SERVERS + 1)]
    began, blobs = time.monotonic(), fleet.folder / str(SERVERS) / "blobs"
    missing = sorted(hashes, reverse=True)

    def has_all() -> bool:
        while missing and os.path.exists(f"{blobs}/{missing[-1][:2]}/{missing[-1]}"):
            missing.pop()
        return not missing

    fleet.until("all files", has_all, 0.05)
    took = time.monotonic() - began
    *senders, own = (fleet.cpu(n) - cpu for n, cpu in enumerate(before))
    print(f"processor time: {own:.1f} s in the successor, {sum(senders):.1f} s in the others")
    return took


def main(argv: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.successor")
    parser.add_argument("--files", type=int, default=20_000)
    parser.add_argument("--mb", type=int, default=2_000, help="their size in all")
    parser.add_argument("--folder", help="on the disk to measure; it needs three times that size")
    options = parser.parse_args(argv)
    if shutil.which("rsync") is None:
        print("skipped: rsync is not installed")
        return
    with tempfile.TemporaryDirectory(dir=options.folder) as name:
        folder = Path(name)
        hashes = write_files(folder / "source", options.files, options.mb * 10**6 // options.files)
        fleet = Fleet(folder)
        fleet.ports = port_pairs(SERVERS + 1)
        try:
            fleet.found()
            store(fleet, folder / "source", hashes)
            plain, synced = time_rsync(folder / "source", folder / "rsync")
            term = fleet.client.cluster().term
            took = time_successor(fleet, hashes)
            fleet.until(
                "its report", lambda: all(x.complete for x in fleet.client.cluster().members)
            )
            elections = fleet.client.cluster().term - term
        finally:
            fleet.servers.stop()
        print(f"{options.files:,} files, {options.mb:,} MB")
        for what, seconds in (("rsync", plain), ("rsync and sync", synced), ("successor", took)):
            print(f"{what:16}{seconds:6.1f} s {options.mb / seconds:6.0f} MB/s")
        print(f"ratio to rsync: {plain / took:.2f}, and with sync {synced / took:.2f}", end="")
        print(f" (target {MIN_RATIO}); elections: {elections}", flush=True)


if __name__ == "__main__":
    main()
