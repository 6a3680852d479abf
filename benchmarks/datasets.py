"""Measures what a commit of a dataset sends, stores and costs, without a node.

It needs DuckDB (`pip install duckdb`), and room for twice the database in the temporary folder.
Times are processor times, including the system's. Blobs are files on the same disk.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import statistics
import tempfile
import time
from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from typing import IO

from grampus.datasets.commit import commit
from grampus.datasets.index import Index, read_index
from grampus.datasets.restore import restore
from grampus.domain.datasets.expiry import KEPT_VERSIONS

MIB = 1024**2
#: Rows of about 60 bytes that hardly compress.
ROWS = (
    "SELECT i AS id, i // 100000 AS day, hash(i) AS a, hash(i, 1) AS b, md5(i::text) AS note,"
    " random() AS amount FROM range(?, ?) t(i)"
)


class Copy:
    """A dataset's folder on a worker, and the blobs of its last versions."""

    def __init__(self, top: Path) -> None:
        self.folder, self._blobs = top / "data", top / "blobs"
        self.folder.mkdir(parents=True)
        self._blobs.mkdir()
        self.index: Index | None = None
        self.sent, self._scan = 0, b""
        self._kept: list[frozenset[str]] = []

    def commit(self) -> None:
        """Also reads the base's index, as a worker does for each attempt."""
        base, self.sent = self._read_index(), 0
        change, self._scan = commit("shop", self.folder, base, self._store, scan=self._scan)
        assert change.content is not None
        self._content = change.content
        self.sent += len(change.content.data or b"") + len(change.blobs)

    def undo(self) -> None:
        self._scan = restore(self.folder, self._read_index(), self._fetch)

    def expire(self) -> int:
        """Deletes what the last versions don't need, and returns the size of the rest."""
        self.index = read_index(self._content, self._fetch)
        self._kept = [*self._kept, self.index.blobs][-KEPT_VERSIONS:]
        needed = frozenset[str]().union(*self._kept)
        for name in set(os.listdir(self._blobs)) - needed:
            (self._blobs / name).unlink()
        return sum((self._blobs / name).stat().st_size for name in needed)

    def _read_index(self) -> Index | None:
        return self.index and read_index(self.index.content, self._fetch)

    def _store(self, hash: str, data: bytes) -> None:
        self.sent += (self._blobs / hash).write_bytes(data)

    def _fetch(self, hash: str) -> IO[bytes]:
        return (self._blobs / hash).open("rb")


class Warehouse(Copy):
    def __init__(self, top: Path, mib: int) -> None:
        super().__init__(top)
        self.file, self._rows = self.folder / "shop.duckdb", 0
        self.insert(1000, "CREATE TABLE orders AS")
        while self.file.stat().st_size < mib * MIB:
            self.insert(min(2_000_000, mib * 2000))
        self.commit()
        self.expire()

    def insert(self, count: int = 1000, verb: str = "INSERT INTO orders") -> None:
        import duckdb

        with duckdb.connect(self.file, config={"threads": 1}) as db:
            db.execute(f"{verb} {ROWS}", (self._rows, self._rows + count))
        self._rows += count

    def hash(self) -> bytes:
        with self.file.open("rb") as file:
            return hashlib.file_digest(file, "sha256").digest()


def cost(work: Callable[[], object]) -> float:
    began = time.process_time()
    work()
    return time.process_time() - began


def one_insert(top: Path, mib: int, rounds: int) -> None:
    shop = Warehouse(top, mib)
    print(f"1,000 rows into a DuckDB file of {shop.file.stat().st_size / MIB:,.0f} MiB")
    for _ in range(rounds):
        checking = cost(shop.undo)  # A writer's base is always hashed.
        shop.insert()
        committing, hashing = cost(shop.commit), cost(shop.hash)
        shop.expire()
        committed = shop.hash()
        shop.insert()
        undoing = cost(shop.undo)
        assert shop.hash() == committed
        print(
            f"  sent {shop.sent / MIB:.2f} MiB; hashing once {hashing:.2f} s,"
            f" check {checking:.2f} s ({checking / hashing:.2f} x),"
            f" commit {committing:.2f} s ({committing / hashing:.2f} x),"
            f" undo {undoing:.2f} s ({undoing / hashing:.2f} x)"
        )


def many_commits(top: Path, mib: int, commits: int) -> None:
    shop, sent, ratios, blobs = Warehouse(top, mib), [], [], 0
    first = shop.file.stat().st_size
    for _ in range(commits):
        shop.insert()
        shop.commit()
        sent.append(shop.sent / MIB)
        ratios.append(shop.expire() / shop.file.stat().st_size)
        assert shop.index is not None
        blobs = max(blobs, len(shop.index.blobs))
    last, expected = shop.file.stat().st_size, shop.hash()
    shop.file.unlink()
    shop.undo()
    assert shop.hash() == expected
    print(
        f"{commits:,} such commits, from {first / MIB:,.0f} to {last / MIB:,.0f} MiB\n"
        f"  stored: {ratios[-1]:.2f} x the folder at the end, {max(ratios):.2f} x at most;"
        f" at most {blobs} blobs\n"
        f"  sent: median {statistics.median(sent):.2f} MiB, at most {max(sent):.2f} MiB;"
        f" {sum(each > 5 for each in sent)} commits sent over 5 MiB"
    )


def many_files(top: Path, rounds: int) -> None:
    copies = {count: Copy(top / str(count)) for count in (5_000, 50_000)}
    for count, copy in copies.items():
        for number in range(count):
            file = copy.folder / f"day={number // 100}" / f"part-{number}.json"
            file.parent.mkdir(exist_ok=True)
            file.write_bytes(b"%09d\n" % number * 100)
        copy.commit()
        copy.expire()
    times: dict[int, list[float]] = {count: [] for count in copies}
    for round in range(rounds):
        for count, copy in copies.items():
            (copy.folder / "day=7/part-700.json").write_text(str(round))
            times[count].append(cost(copy.commit))
            copy.expire()
    few, many = map(statistics.median, times.values())
    print(
        f"One changed file: among 5,000 {few:.3f} s, among 50,000 {many:.3f} s"
        f" ({many / few:.1f} x, {copies[50_000].sent / 1024:.0f} KiB sent)"
    )


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("insert", "commits", "files"))
    parser.add_argument("--mib", type=int, default=2048, help="the database for single inserts")
    parser.add_argument("--commits", type=int, default=1000)
    parser.add_argument("--commits-mib", type=int, default=32, help="the database before those")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args(arguments)
    parts: dict[str, Callable[[Path], None]] = {
        "insert": lambda top: one_insert(top, options.mib, options.rounds),
        "commits": lambda top: many_commits(top, options.commits_mib, options.commits),
        "files": lambda top: many_files(top, options.rounds),
    }
    for name in [options.only] if options.only else parts:
        if name != "files" and find_spec("duckdb") is None:
            print(f"{name}: skipped, because DuckDB isn't installed")
            continue
        with tempfile.TemporaryDirectory(prefix="grampus-datasets-") as top:
            parts[name](Path(top))


if __name__ == "__main__":
    main()
