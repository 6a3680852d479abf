"""Decides whether a server uses its ledger, or has to fetch another one.

To vote without a ledger, it needs the members. So DIR/members repeats them, durably before the log
can lose the entry that has changed them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TypeVar

from msgspec import Struct
from msgspec.structs import replace

from grampus.consensus.members import Members
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.errors import Diverged
from grampus.ledger.ledger import Ledger
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.server.repair.files import FACTS_FILE, begin_repair, read_record, write_record
from grampus.storage.damage_notes import read_damage, record_damage, record_repair
from grampus.storage.data_folder import raise_format
from grampus.storage.generation import Generation
from grampus.storage.sqlite.database import damaged
from grampus.storage.sqlite.errors import Damaged, without_advice
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import LogCorrupt

log = logging.getLogger("grampus.repair")
AnyLedger = TypeVar("AnyLedger", bound=Ledger)


class LedgerFacts(Struct, frozen=True):
    """What the ledger of a generation has said after the entry `index`."""

    generation: int
    index: int
    members: Members
    history: str
    earlier_histories: int
    apply_version: int
    #: Why that ledger must not be used; "" while it is intact.
    damage: str = ""


def read_facts(folder: Path) -> LedgerFacts | None:
    return read_record(folder / FACTS_FILE, LedgerFacts)


def ledger_file(generation: Generation) -> Path:
    """Raises Damaged if the file is gone, because opening it would make an empty ledger."""
    path = generation.ledger / LEDGER_FILE
    if generation.number and not (path.exists() and path.stat().st_size):
        raise damaged(path, "it is missing or empty")
    return path


def check_after_damage(folder: Path, path: Path, ledger: Ledger) -> None:
    """Reads the whole ledger if it has stopped its node before. Raises Damaged."""
    if any(note.path == str(path) and not note.is_repaired for note in read_damage(folder)):
        ledger.database.check(indexes=True)
    record_repair(folder, folder / "ledger")


class LedgerCare:
    """It lasts as long as the server's process. Its methods block."""

    def __init__(self, folder: Path, disk: Disk) -> None:
        self._folder = folder
        self._disk = disk
        self.facts = read_facts(folder)
        #: Describes the ledger that was opened last, without reading its file.
        self._describe: Callable[[], LedgerFacts] | None = None

    @property
    def has_other_servers(self) -> bool:
        return self.facts is not None and len(self.facts.members.servers) > 1

    def open(self, generation: Generation, make: Callable[[Path], AnyLedger]) -> AnyLedger:
        """Raises Damaged, Diverged, and the other errors of `Ledger`."""
        ledger = make(path := ledger_file(generation))
        try:
            if ledger.database.has_checksums:
                raise_format(self._folder)
            check_after_damage(self._folder, path, ledger)
            if ledger.members:
                self._describe = describe = partial(
                    _describe, generation.number, ledger, ledger.history, ledger.earlier_histories
                )
                ledger.on_reconfigured = lambda: self._store(describe())
                ledger.on_reconfigured()
        except BaseException:
            ledger.close()
            raise
        return ledger

    def give_up_ledger(self, error: BaseException, now: int) -> bool:
        """Returns True, and records it, if another server's ledger would cure `error`. Call it when
        everything is closed. Raises StorageFailed after too many repairs."""
        if not isinstance(error, Damaged | Diverged) or isinstance(error, LogCorrupt):
            return False
        generation = Generation.current(self._folder)
        path, reason = generation.ledger / LEDGER_FILE, without_advice(error)
        if isinstance(error, Damaged) and error.path != str(path):
            # A snapshot may have replaced that file in the same moment.
            return Path(error.path).is_relative_to(self._folder / "ledger")
        record_damage(path, is_repaired=False, data=self._folder)
        facts = self._describe() if self._describe else self.facts
        if facts is None or not self.has_other_servers:
            return False
        if facts.generation != generation.number:
            raise _unknown_members(reason)
        begin_repair(self._folder, reason, path.parent.glob(f"{path.name}*"), now, self._disk)
        self._store(replace(facts, damage=reason))
        log.error("%s. This server keeps voting, and fetches the ledger of another one", reason)
        return True

    def facts_for_voting(self, generation: Generation) -> LedgerFacts | None:
        """Returns facts that the log continues, or None if the ledger is intact. Raises
        LogCorrupt."""
        facts = self.facts
        if facts is None or not facts.damage or facts.generation != generation.number:
            return None
        with closing(DurableLog.open(generation.log, disk=self._disk)) as durable_log:
            base = durable_log.first_index - 1
        if facts.index < base and facts.apply_version < OLDEST_APPLIED:
            raise _unknown_members(facts.damage)  # An earlier release may have changed them.
        return replace(facts, index=max(facts.index, base))

    def _store(self, facts: LedgerFacts) -> None:
        if facts != self.facts:
            write_record(self._folder / FACTS_FILE, facts, self._disk)
            self.facts = facts


def _describe(generation: int, ledger: Ledger, history: str, earlier: int) -> LedgerFacts:
    members = Members.decode(ledger.members)
    return LedgerFacts(
        generation, ledger.applied_index, members, history, earlier, ledger.apply_version
    )


def _unknown_members(reason: str) -> LogCorrupt:
    return LogCorrupt(f"{reason}, and the log alone doesn't tell who the members are")
