"""The file of a blob whose parts arrive from the bucket in any order, and are hashed in order."""

from __future__ import annotations

import os
from collections.abc import Iterable

from grampus.storage.blob_store import DiskFull, LocalBlobStore
from grampus.storage.bucket_http import BUFFER_BYTES, RequestFailed

#: The file is synced after this many bytes. One huge sync at the end would hold up other writers.
SYNC_BYTES = 64 << 20
#: Keeps these bytes apart from a server's. No node can have this name.
_SENDER = "/bucket"


class DownloadFile:
    """Every method blocks, and raises OSError.

    Bytes never change once they are hashed, because the thread of an abandoned request may still
    be writing."""

    def __init__(self, blobs: LocalBlobStore, hash: str, size: int) -> None:
        """Books the room, or takes over the file of an earlier try."""
        self._blobs, self._hash = blobs, hash
        try:
            self._partial = blobs.book_stream(hash, _SENDER, size)
        except DiskFull:  # A broken download from the servers may hold the room.
            blobs.discard_upload(hash)
            blobs.discard_stream(hash, "")
            self._partial = blobs.book_stream(hash, _SENDER, size)
        #: The offset at which this try begins.
        self.start = self._synced = self._partial.size

    def write(self, offset: int, end: int, pieces: Iterable[memoryview]) -> None:
        """Raises RequestFailed unless the pieces reach exactly from `offset` to `end`."""
        partial = self._partial
        self._blobs.require_room(end - offset)
        with partial.path.open("r+b", buffering=0) as file:
            for piece in pieces:
                if (offset := offset + len(piece)) > end:
                    break
                with partial.lock:
                    left = min(len(piece), offset - partial.size)
                    while left > 0:
                        left -= os.pwrite(file.fileno(), piece[-left:], offset - left)
                    partial.advance(0)
        if offset != end:
            raise RequestFailed("an object has the wrong size")

    def hash_until(self, end: int) -> None:
        """All bytes before `end` must have been written."""
        partial, buffer = self._partial, memoryview(bytearray(BUFFER_BYTES))
        with partial.path.open("r+b", buffering=0) as file:
            count = -1
            while count:
                with partial.lock:
                    wanted = buffer[: max(end - partial.size, 0)]
                    count = os.preadv(file.fileno(), [wanted], partial.size)
                    partial.digest.update(buffer[:count])
                    partial.advance(partial.size + count)
            if end - self._synced >= SYNC_BYTES:
                os.fdatasync(file.fileno())
                self._synced = end

    def complete(self) -> None:
        """Stores the blob durably. Raises RequestFailed if it doesn't match its hash."""
        if self._partial.digest.hexdigest() != self._hash:
            raise RequestFailed("an object doesn't match its hash")
        with self._partial.path.open("r+b", buffering=0) as file:
            os.fsync(file.fileno())
        self._blobs.complete_stream(self._hash, _SENDER, self._partial)


def discard_download(blobs: LocalBlobStore, hash: str) -> None:
    blobs.discard_stream(hash, _SENDER)
