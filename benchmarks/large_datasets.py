"""Measures compression, and backfills that let a dataset grow."""

from __future__ import annotations

import argparse
import hashlib
import io
import json
import os
import random
import sqlite3
import tempfile
import time
from contextlib import closing
from datetime import date, timedelta
from pathlib import Path
from typing import NamedTuple

from benchmarks.node import Running, cpu_seconds, running, tree
from grampus.datasets.commit import commit
from grampus.datasets.index import read_index
from grampus.datasets.restore import restore
from grampus.storage.blob_store import LocalBlobStore

MB = 1_000_000
TIMEOUT_S = 900


def publish(node: Running, name: str, task: dict[str, object], **options: object) -> None:
    file = node.data.parent / f"{name}.yaml"
    file.write_text(json.dumps({"workflow": name, "tasks": {"it": task}, **options}))
    node.client.apply(file)


def node_seconds(node: Running) -> float:
    return cpu_seconds(tree(node.process.pid))


class Cost(NamedTuple):
    stored: int
    committing: float
    restoring: float


def round_trip(folder: Path, format: int) -> Cost:
    with tempfile.TemporaryDirectory() as top:
        blobs, began = LocalBlobStore(Path(top, "blobs")), time.process_time()
        change, _ = commit(
            "shop", folder, None, lambda hash, data: blobs.put_pieces(hash, [data]), format=format
        )
        committed = time.process_time()
        assert change.content is not None
        index = read_index(change.content, lambda hash: blobs.path(hash).open("rb"))
        for hash in index.blobs:  # A worker checks each blob before it uses it.
            with blobs.path(hash).open("rb") as file:
                hashlib.file_digest(file, "sha256")
        restore(Path(top, "copy"), index, lambda hash: blobs.path(hash).open("rb"))
        stored = sum(map(blobs.size, index.blobs))
        return Cost(stored, committed - began, time.process_time() - committed)


def compression(top: Path, count: int) -> None:
    dice, cities = random.Random(1), ("Berlin", "Paris", "Madrid", "Rome")
    rows = [
        (
            number, str(date(2024, 1, 1) + timedelta(number // 2000)),
            f"customer{dice.randrange(5000)}", dice.choice(cities),
            dice.choice(("paid", "shipped", "returned")), round(dice.uniform(1, 500), 2),
        )
        for number in range(count)
    ]  # fmt: skip
    for name in ("CSV", "SQLite"):
        (top / name).mkdir()
    (top / "CSV/orders.csv").write_text("".join(",".join(map(str, row)) + "\n" for row in rows))
    with closing(sqlite3.connect(top / "SQLite/shop.db")) as db, db:
        db.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, day, who, city, state, amount)")
        db.executemany("INSERT INTO orders VALUES (?, ?, ?, ?, ?, ?)", rows)
    for name in ("CSV", "SQLite"):
        rounds = [[round_trip(top / name, format) for format in (1, 2)] for _ in range(5)]
        old, new = (Cost(*map(min, *costs)) for costs in zip(*rounds, strict=True))
        print(
            f"{name}, {old.stored / MB:.0f} MB: {new.stored / old.stored:.2f} x the bytes;"
            f" commit {new.committing:.2f} s ({new.committing / old.committing:.2f} x),"
            f" restore {new.restoring:.2f} s ({new.restoring / old.restoring:.2f} x)"
        )


def hashing_seconds(dates: int) -> float:
    """Returns what it costs to check the bases of so many dates, which have half as many files on
    average."""
    with tempfile.TemporaryDirectory() as top:
        blobs = dict[str, bytes]()
        for number in range(dates // 2):
            Path(top, str(number)).write_bytes(os.urandom(1000))
        content = commit("shop", top, None, blobs.__setitem__).change.content
        assert content is not None
        index, began = (
            read_index(content, lambda hash: io.BytesIO(blobs[hash])),
            time.process_time(),
        )
        for _ in range(dates):
            restore(top, index, lambda hash: io.BytesIO(blobs[hash]))
        return time.process_time() - began


def backfills(dates: int) -> None:
    first = date(2020, 1, 1)
    with running() as node:
        for name, count in (("warm_up", 3), ("short", dates // 10), ("long", dates)):
            add = "head -c 1000 /dev/urandom > data/$GRAMPUS_RUN"
            publish(node, name, {"shell": add, "writes": {name: "data"}}, schedule="0 0 * * *")
            cpu, began = node_seconds(node), time.monotonic()
            backfill = node.client.backfills.start(name, first, first + timedelta(count - 1))
            node.client.backfills.wait(backfill.id, TIMEOUT_S)
            took, cpu = time.monotonic() - began, node_seconds(node) - cpu
            assert node.client.datasets.version(name).files >= count
            if name != "warm_up":
                print(
                    f"A backfill of {count} dates: {took:.1f} s; {cpu:.2f} s of processor time, of"
                    f" which about {hashing_seconds(count):.2f} s check the base"
                )


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("compression", "backfill"))
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--dates", type=int, default=300)
    options = parser.parse_args(arguments)
    with tempfile.TemporaryDirectory(prefix="grampus-datasets-") as top:
        if options.only in (None, "compression"):
            compression(Path(top), options.rows)
        if options.only in (None, "backfill"):
            backfills(options.dates)


if __name__ == "__main__":
    main()
