"""Evicts the least recently used local copies of blobs that are in the bucket."""

from __future__ import annotations

from collections.abc import Callable

from grampus.ledger.bucket.queries import Setting, StoredObject, find_objects
from grampus.server.bucket.transfers import Transfers
from grampus.storage.blob_threads import on_blob_thread

#: How long a copy stays after its last use, in seconds.
MIN_IDLE_S = 60
_PAGE = 2_000


class DiskCache:
    def __init__(self, transfers: Transfers, limit: int) -> None:
        self._transfers, self._local, self._limit = transfers, transfers.local, limit
        #: Returns the blobs that a worker with the same store needs. Set by the owner.
        self.in_use: Callable[[], set[str]] = set

    async def evict(self, setting: Setting) -> None:
        transfers, local = self._transfers, self._local
        # The time comes before the setting. After a later `unset`, the leader renews each copy that
        # it counts on, and `remove` then keeps it.
        before = transfers.clock.now() / 1000 - MIN_IDLE_S
        if not setting.active or await transfers.setting() != setting:
            return
        used = await on_blob_thread(lambda: dict(local.hashes()))
        hashes, cached = list(used), dict[str, StoredObject]()
        for start in range(0, len(hashes), _PAGE):
            cached |= await transfers.query(find_objects, hashes[start : start + _PAGE])
        total = sum(each.size for each in cached.values())
        limit = min(self._limit, (total + await on_blob_thread(local.spare_bytes)) // 2)
        if local.lacked_room:
            limit, local.lacked_room = 0, False
        for hash in sorted(cached, key=used.__getitem__):
            if total <= limit or used[hash] >= before:
                return
            if not await transfers.holds(setting, cached[hash]):
                await transfers.upload(setting, hash)
            elif hash not in self.in_use() and not transfers.is_uploading(hash):
                await on_blob_thread(local.remove, hash, before)
                total -= cached[hash].size
