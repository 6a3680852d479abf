"""Moves several parts of a dataset at once, and holds only those in memory."""

from __future__ import annotations

import io
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from itertools import islice, takewhile
from typing import IO

from grampus.datasets import compression
from grampus.datasets.blobs import Damaged, Fetch
from grampus.datasets.index import Pack, read_index
from grampus.datasets.partitioned import OpenPartition
from grampus.domain.datasets.partitions import (
    MAX_READ_AT_ONCE,
    MAX_SMALL_BYTES,
    MAX_SMALL_PARTS,
    SMALL_PART_BYTES,
    Partition,
)
from grampus.domain.datasets.versions import MAX_RANGE_BYTES
from grampus.sdk.datasets.parts import Parts

#: Sending a smaller part takes no longer than asking whether the server has it.
_SMALL_BYTES = 64 * 1024


class Lanes:
    """Use it in a `with` block, whose end waits for the uploads."""

    def __init__(self, parts: Parts) -> None:
        self._parts, self._threads = parts, ThreadPoolExecutor(parts.lanes)
        self._uploads: deque[Future[None]] = deque()
        self._downloads: deque[Future[list[IO[bytes]]]] = deque()
        self._arrived: deque[IO[bytes]] = deque()
        self._announced: deque[Pack] = deque()
        #: The small parts that wait for more, by whether they are for the bucket.
        self._gathered: dict[bool, list[bytes]] = {}

    def __enter__(self) -> Lanes:
        return self

    def __exit__(self, error: object, *_: object) -> None:
        try:
            while error is None and self._gathered:
                self._send_gathered(next(iter(self._gathered)))
            while error is None and self._uploads:
                self._uploads.popleft().result()
        finally:
            self._threads.shutdown(cancel_futures=True)

    def open(
        self, partitions: Sequence[Partition], *, skips_damaged: bool = False
    ) -> dict[str, OpenPartition]:
        """Fetches their indexes, and returns them by name."""

        def open_some(first: int) -> list[OpenPartition]:
            some, opened = partitions[first : first + MAX_READ_AT_ONCE], []
            fetch = self._parts.prefetch([each.hash for each in some])
            for each in some:
                try:
                    opened.append(OpenPartition(each, read_index(each.content, fetch)))
                except Damaged:
                    if not skips_damaged:
                        raise
            return opened

        groups = self._threads.map(open_some, range(0, len(partitions), MAX_READ_AT_ONCE))
        return {each.partition.name: each for group in groups for each in group}

    def store(self, hash: str, data: bytes, for_bucket: bool = False) -> None:
        upload = self._parts.send if len(data) < _SMALL_BYTES else self._parts.store
        self._start(partial(upload, hash, data, for_bucket))

    def gather(self, hash: str, data: bytes, for_bucket: bool = False) -> None:
        """Like `store`, but small parts share their requests."""
        if len(data) >= _SMALL_BYTES:
            self.store(hash, data, for_bucket)
            return
        waiting = self._gathered.get(for_bucket, [])
        if len(waiting) == MAX_SMALL_PARTS or sum(map(len, waiting)) + len(data) > MAX_SMALL_BYTES:
            self._send_gathered(for_bucket)
        self._gathered.setdefault(for_bucket, []).append(data)

    def _send_gathered(self, for_bucket: bool) -> None:
        self._start(partial(self._parts.send_many, self._gathered.pop(for_bucket), for_bucket))

    def _start(self, upload: Callable[[], None]) -> None:
        if len(self._uploads) >= self._parts.lanes:
            self._uploads.popleft().result()
        self._uploads.append(self._threads.submit(upload))

    def announce(self, packs: list[Pack]) -> None:
        self._announced.extend(packs)

    def fetch(self, hash: str) -> IO[bytes]:
        """Opens the next of the announced packs, as `restore` does."""
        while self._announced and len(self._downloads) < self._parts.lanes:
            self._downloads.append(self._threads.submit(self._download_all, self._next_packs()))
        if not self._arrived:
            self._arrived.extend(self._downloads.popleft().result())
        return self._arrived.popleft()

    def _next_packs(self) -> list[Pack]:
        """Returns one large pack, or several small ones."""
        upcoming = islice(self._announced, MAX_READ_AT_ONCE)
        small = list(takewhile(lambda pack: pack.size <= SMALL_PART_BYTES, upcoming))
        return [self._announced.popleft() for _ in range(len(small) or 1)]

    def _download_all(self, packs: list[Pack]) -> list[IO[bytes]]:
        fetch = self._parts.prefetch([pack.hash for pack in packs])
        return [self._download(pack, fetch) for pack in packs]

    def _download(self, pack: Pack, fetch: Fetch) -> IO[bytes]:
        if pack.compressed and not compression.HAS_CODEC:
            pack = Pack(compression.alias_of(pack.hash), pack.size)
        copy = io.BytesIO()
        with fetch(pack.hash) as part:
            for _ in range(0, pack.compressed or pack.size, MAX_RANGE_BYTES):
                copy.write(part.read(MAX_RANGE_BYTES))
        copy.seek(0)
        return copy
