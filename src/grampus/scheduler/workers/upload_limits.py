"""Limits the unfinished uploads of blobs by workers. This module only counts them, and does no I/O.

Each worker can have a few uploads at a time, so that it cannot fill the disk with incomplete blobs.
An upload that gets no data for some time is abandoned, because its worker may be gone. `now` is the
time since boot in ms.
"""

from __future__ import annotations

from grampus.errors import Refused

#: Workers stay below this limit by themselves.
MAX_UPLOADS_PER_WORKER = 8
#: Time without data after which an upload is abandoned, in ms. It is longer than a worker waits for
#: the answer to one part.
UPLOAD_TIMEOUT_MS = 120_000


class UploadLimits:
    def __init__(self) -> None:
        #: Time since boot in ms at which the last part arrived, by worker and hash.
        self._last_piece: dict[tuple[str, str], int] = {}

    def pop_expired(self, now: int) -> list[tuple[str, str]]:
        """Returns the worker and hash of each abandoned upload, once. Their data can be deleted."""
        stale = [key for key, at in self._last_piece.items() if now - at > UPLOAD_TIMEOUT_MS]
        for key in stale:
            del self._last_piece[key]
        return stale

    def forget(self, worker: str, hash: str) -> None:
        self._last_piece.pop((worker, hash), None)

    def on_piece(self, worker: str, hash: str, last: bool, now: int) -> None:
        """Records a part of an upload. Raises Refused if the worker has too many uploads."""
        key = worker, hash
        if (
            key not in self._last_piece
            and sum(of == worker for of, _ in self._last_piece) >= MAX_UPLOADS_PER_WORKER
        ):
            raise Refused(
                f"worker {worker} has {MAX_UPLOADS_PER_WORKER} uploads under way already: let some"
                " of them end first"
            )
        if last:
            self._last_piece.pop(key, None)
        else:
            self._last_piece[key] = now
