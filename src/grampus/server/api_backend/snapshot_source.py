"""Reads the blobs of a snapshot from the disk or straight from the bucket, so that a snapshot can
be larger than the server's disk."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping

from grampus.errors import NotFound
from grampus.ledger.bucket.queries import StoredObject
from grampus.storage.blob_store import LocalBlobStore
from grampus.storage.bucket import Bucket


async def existing_objects(
    bucket: Bucket, objects: Mapping[str, StoredObject]
) -> dict[str, StoredObject]:
    """Returns those of the objects that the bucket has. Raises BucketUnavailable."""
    await bucket.require_marker()
    sizes = dict[str, int]()
    for prefix in {each.name.rpartition("/")[0] for each in objects.values()}:
        sizes |= await bucket.sizes(prefix)
    return {hash: each for hash, each in objects.items() if sizes.get(each.name) == each.size}


class SnapshotSource:
    """Implements `backup.BlobSource`."""

    def __init__(
        self, local: LocalBlobStore, bucket: Bucket, objects: Mapping[str, StoredObject]
    ) -> None:
        self._local, self._bucket, self._objects = local, bucket, objects

    def size(self, hash: str) -> int:
        return self._objects[hash].size if hash in self._objects else self._local.size(hash)

    def pieces(self, hash: str) -> Iterator[bytes]:
        try:
            yield from self._local.pieces(hash)
        except NotFound:  # It comes before the first piece.
            if hash not in self._objects:
                raise
            yield from self._download(self._objects[hash])

    def _download(self, stored: StoredObject) -> Iterator[bytes]:
        digest = hashlib.sha256()
        for piece in self._bucket.pieces(stored.name, stored.size):
            digest.update(piece)
            yield piece
        if digest.hexdigest() != stored.hash:
            raise NotFound(
                f"{self._bucket.url}/{stored.name} is damaged: restore or delete that object, and"
                " take the snapshot again"
            )
