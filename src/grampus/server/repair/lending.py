"""Gives a copy of this server's ledger to a server whose own is damaged."""

from __future__ import annotations

import asyncio
import logging
import shutil
from collections.abc import Callable
from pathlib import Path

from grampus.consensus.raft.snapshots import CHUNK_BYTES, LedgerCopy, SnapshotSource, make_copy
from grampus.errors import GrampusError, Refused
from grampus.protocol import GetLedger, LedgerPiece

log = logging.getLogger("grampus.repair")

#: Seconds for which a copy is kept without a request, and until a failed one is tried again.
KEPT_S = 10.0


class LedgerLender:
    def __init__(self, data: Path, ledger: SnapshotSource, applied: Callable[[], int]) -> None:
        self._folder = data / "lending"
        self._ledger = ledger
        self._applied = applied
        self._copy: LedgerCopy | None = None
        self._failure = ""
        self._asked = asyncio.Event()

    async def answer(self, request: GetLedger) -> LedgerPiece:
        """Raises Refused if the other server should ask elsewhere."""
        copy = self._copy
        if self._failure:
            raise Refused(self._failure)
        if (self._applied() if copy is None else copy.index) < request.index:
            raise Refused(f"it has no copy with entry {request.index} yet")
        self._asked.set()
        if copy is None:
            return LedgerPiece()
        try:
            data = await asyncio.to_thread(_read, copy.path, request.offset)
        except OSError as error:
            raise Refused(f"it cannot read its copy: {error.strerror}") from error
        return LedgerPiece(copy.index, copy.manifest, data, len(data) < CHUNK_BYTES)

    async def run(self) -> None:
        """Makes one copy at a time, and deletes it when it is no longer read."""
        while True:
            self._copy, self._failure = None, ""
            await asyncio.to_thread(shutil.rmtree, self._folder, ignore_errors=True)
            await self._asked.wait()
            try:
                self._copy = await asyncio.to_thread(make_copy, self._folder, self._ledger)
            except GrampusError as error:
                log.error("the ledger could not be copied for a damaged server: %s", error)
                self._failure = str(error)
            while self._asked.is_set():
                self._asked.clear()
                await asyncio.sleep(KEPT_S)


def _read(path: Path, offset: int) -> bytes:
    with path.open("rb") as file:
        file.seek(offset)
        return file.read(CHUNK_BYTES)
