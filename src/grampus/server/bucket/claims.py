"""Keeps clones of a cluster from deleting each other's objects.

A cluster that starts from cloned disks has the original's prefix, and can't tell that it is a copy.
So each leader writes a daily claim, which lists the objects that its ledger has. A claim expires
before a retired object is due, so a cluster's own claims never hold up a deletion.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator

from grampus.ledger.bucket.queries import StoredObject
from grampus.storage.blob_threads import on_blob_thread
from grampus.storage.bucket import Bucket

RENEW_MS = 24 * 3_600_000
VALID_MS = 13 * RENEW_MS


def claim_key(name: str) -> bytes:
    """Returns the random end of an object's name, which is enough to identify it."""
    return name.rpartition(".")[2].encode()


class Claims:
    def __init__(self, history: str) -> None:
        self._prefix = f"{history}/claims/"
        #: The name and time of this process's latest claim.
        self._own, self._written = "", 0

    def is_due(self, now: int) -> bool:
        return abs(now - self._written) >= RENEW_MS

    async def renew(
        self, bucket: Bucket, pages: AsyncIterator[list[StoredObject]], now: int
    ) -> None:
        content = bytearray()
        async for page in pages:
            content += b"".join(claim_key(each.name) + b"\n" for each in page)
        name, earlier = f"{self._prefix}{now}-{os.urandom(8).hex()}", self._own
        await bucket.require_marker()
        await bucket.put(name, bytes(content))
        self._own, self._written = name, now
        if earlier:
            await bucket.delete(earlier)

    async def of_others(self, bucket: Bucket, now: int) -> set[bytes]:
        """Returns the keys that other processes have claimed, and deletes expired claims."""
        keys = set[bytes]()
        for name, size in (await bucket.sizes(self._prefix)).items():
            written = name.removeprefix(self._prefix).partition("-")[0]
            if name == self._own or not written.isdecimal():
                continue
            if int(written) < now - VALID_MS:
                await bucket.delete(name)
            else:
                keys.update((await on_blob_thread(b"".join, bucket.pieces(name, size))).split())
        return keys
