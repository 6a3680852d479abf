"""Replaces the ledger of a server, and keeps its log, term and vote."""

from __future__ import annotations

import logging
from contextlib import closing
from pathlib import Path

from grampus.consensus.raft.snapshots import SnapshotInstalled, move_ledger
from grampus.server.repair.files import link_or_copy
from grampus.storage.generation import Generation
from grampus.storage.wal import end_mark
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog

log = logging.getLogger("grampus.repair")


class LedgerReady(SnapshotInstalled):
    """Ends the parts of a server, because `file` is to replace the ledger of `generation`. The
    server has seen that its own entry `index`, the last one in the file, is committed."""

    def __init__(self, what: str, generation: Generation, file: Path, index: int) -> None:
        super().__init__(what)
        self._generation, self._file, self._index = generation, file, index

    def install(self, disk: Disk) -> None:
        """Call it when ledger and log are closed. A crash leaves the old generation or the new."""
        old, new = self._generation, self._generation.next
        if Generation.current(old.folder) != old or not self._log_continues(disk):
            log.warning("the new ledger is not used, because the log has moved on")
            self._file.unlink()
            return
        move_ledger(new, self._file, disk)
        if old.copy_mark.exists():
            new.copy_mark.touch(0o600)
        for segment in sorted(old.log.glob("*.log")):
            link_or_copy(segment, new.log / segment.name)
            disk.sync_file(new.log / segment.name)
        if (mark := old.log / end_mark.FILE).exists():
            link_or_copy(mark, new.log / mark.name)
        new.make_current(disk)

    def _log_continues(self, disk: Disk) -> bool:
        with closing(DurableLog.open(self._generation.log, disk=disk)) as durable_log:
            return durable_log.first_index - 1 <= self._index <= durable_log.last_index
