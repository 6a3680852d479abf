"""Decides how a server goes on after its parts have ended: reopen, repair, join again, or exit."""

from __future__ import annotations

import logging

from grampus.clock import SystemClock
from grampus.config import Config
from grampus.consensus.members import NotMember
from grampus.consensus.raft.snapshots import SnapshotInstalled
from grampus.errors import first_error
from grampus.processes.exit_reason import exit_error
from grampus.processes.exit_timer import ExitTimer
from grampus.server.bootstrap.rejoining import Rejoin
from grampus.server.repair.ledger_care import LedgerCare
from grampus.server.repair.ledger_switch import LedgerReady
from grampus.server.repair.single_node import without_other_copy
from grampus.server.repair.spare_keys import SpareKeys
from grampus.server.repair.watch import check_folder
from grampus.storage.sqlite.errors import Damaged, FolderDamaged, storage_failed
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.record import LogCorrupt

log = logging.getLogger("grampus.server")


class FolderGuard:
    """It lasts as long as the server keeps its Raft id."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self.ledger = LedgerCare(config.data, Disk())
        self.keys = SpareKeys(config.data)
        self.exit_timer = ExitTimer(log.error)

    def check_keys(self) -> None:
        self.keys.check(is_alone=not self.ledger.has_other_servers)

    def can_reopen_after(self, errors: BaseExceptionGroup[Exception]) -> bool:
        """Prepares the folder, and returns whether its ledger and log can be opened again."""
        installed, failures = errors.split(SnapshotInstalled)
        if failures is not None:
            error = exit_error(failures)
            if not isinstance(error, NotMember):
                check_folder(self._config.data)  # Its deletion causes all kinds of errors.
            if not self.ledger.give_up_ledger(error, SystemClock().now()):
                return False
        self.exit_timer.cancel()
        if installed is not None:
            if isinstance(news := first_error(installed), LedgerReady):
                news.install(Disk())
            log.info("%s: this server opens its ledger and log again", news)
        return True

    async def rejoin_after(self, error: Exception) -> bool:
        """Returns True once the folder is that of a new member, or False if that wouldn't help."""
        spare, facts = self.keys.spare, self.ledger.facts
        if not isinstance(error, Damaged) or facts is None:
            return False
        if not self.ledger.has_other_servers:
            raise without_other_copy(self._config, error) from error
        if spare is None or not isinstance(error, FolderDamaged | LogCorrupt):
            return False
        self.exit_timer.cancel()
        try:
            await Rejoin(self._config.data, spare, facts, error).run()
        except OSError as failure:
            raise storage_failed("renew", self._config.data, failure) from error
        return True
