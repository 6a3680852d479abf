"""What a server reports about its automatic backups and its scrub. Times are wall ms."""

from __future__ import annotations

from msgspec import Struct

from grampus.domain.health.condition import Condition

#: The jobs that a user can start.
BACKUP, SCRUB = "backup", "scrub"


class Backup(Struct, frozen=True):
    #: Counts a server's backups, so that a wrong clock can't change their order.
    number: int
    taken: int
    #: The folder or URL that `cluster restore` takes.
    location: str


class BackupReport(Struct, frozen=True):
    #: The folder or URL that gets the next one; "" if backups are off.
    destination: str = ""
    leaves_machine: bool = False
    #: The good ones, oldest first.
    kept: tuple[Backup, ...] = ()
    is_running: bool = False
    #: Why the last one was skipped or has failed, or "".
    problem: str = ""


class ScrubReport(Struct, frozen=True):
    """The pass that is running, or else the last one."""

    began: int | None = None
    finished: int | None = None
    is_running: bool = False
    read_bytes: int = 0
    total_bytes: int = 0
    #: The number of damaged files that it has found.
    damaged: int = 0
    #: Why it can't continue, or "".
    problem: str = ""


class UpkeepReport(Struct, frozen=True):
    backups: BackupReport = BackupReport()
    scrub: ScrubReport = ScrubReport()
    conditions: tuple[Condition, ...] = ()
