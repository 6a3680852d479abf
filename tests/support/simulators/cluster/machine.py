"""Simulates the machine of a server: disk, clock and installed program, which survive the process.

A power cut undoes changes of the disk and the ledger that were not durable.
"""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from grampus.cluster.server_side.compaction import INTERVAL_S as COMPACTION_INTERVAL_S
from grampus.cluster.server_side.watch import MAX_RECENT_CHANGES
from grampus.consensus.initial_members import write_initial_members
from grampus.consensus.log_limits import LogLimits
from grampus.consensus.members import Members
from grampus.consensus.raft.log_retention import LogRetention
from grampus.domain.cluster.member import Member
from grampus.domain.health.disks import DiskSpace
from grampus.ledger.keys.limits import MAX_HISTORY_ROWS
from grampus.ledger.ledger import Ledger
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.server.bootstrap.founding import FolderState, read_folder_state
from grampus.server.maintenance.ledger_audit import INTERVAL_S
from grampus.storage.generation import Generation
from grampus.storage.wal.log import DurableLog
from tests.support.simulators.cluster.invariants import ClusterInvariants
from tests.support.simulators.cluster.next_version import NEXT
from tests.support.simulators.world.disk import SimDisk
from tests.support.simulators.world.world import World

#: Number of entries between two comparisons of the whole ledgers. Results are compared at every
#: entry.
CHECKSUM_INTERVAL = 25


class Settings(Struct, frozen=True):
    """Settings of all servers. Small limits cause frequent snapshots, segments, checkpoints and
    compactions."""

    limits: LogLimits = LogLimits(checkpoint_entries=50, checkpoint_idle=0.5)
    log_retention: LogRetention = LogRetention()
    #: Whether the leader promotes and replaces members automatically, as in the product.
    automatic_membership: bool = False
    #: Maximum rows in the history of the keys, and maximum changes that watches keep in memory.
    max_history_rows: int = MAX_HISTORY_ROWS
    max_recent_changes: int = MAX_RECENT_CHANGES
    #: Seconds between two audits of the ledgers, and between two compactions.
    audit_interval: float = INTERVAL_S
    compaction_interval: float = COMPACTION_INTERVAL_S
    #: Whether the next version is installed during the simulation.
    upgrade: bool = False
    #: The newest apply version that the programs support until then.
    initial_version: int = OLDEST_APPLIED


class SimLedger(Ledger):
    """A ledger that copies itself at every checkpoint, because a power cut may leave that state. It
    passes everything that it applies to the invariants."""

    def __init__(self, machine: SimMachine, path: Path, newest: int) -> None:
        super().__init__(path, newest=newest)
        self._machine = machine
        self._file = path
        self.image = path.with_suffix(".image")
        if not self.image.exists():
            super().checkpoint()
            shutil.copyfile(path, self.image)

    def apply(
        self, index: int, term: int, commands: Sequence[bytes]
    ) -> tuple[list[object], list[object]]:
        self._machine.disk.check_room()
        before = self.apply_version
        answers, events = super().apply(index, term, commands)
        if before != self.apply_version == NEXT:
            self._machine.invariants.on_upgraded(Members.decode(self.members))
        self._machine.invariants.on_applied(self._machine.member.name, index, term, tuple(commands))
        self._machine.invariants.keys.on_applied(index, events)
        if not self._machine.damaged:
            self._machine.invariants.check_results(
                self._machine.member.name, index, (answers, events)
            )
        self._check_ledger()
        return answers, events

    def apply_members(self, index: int, term: int, members: bytes) -> None:
        self._machine.disk.check_room()
        super().apply_members(index, term, members)
        self._machine.invariants.on_applied(self._machine.member.name, index, term, (members,))

    def _check_ledger(self) -> None:
        if self.applied_index % CHECKSUM_INTERVAL == 0 and not self._machine.damaged:
            name = self._machine.member.name
            self._machine.invariants.check_checksum(name, self.applied_index, self.checksum())

    def checkpoint(self) -> int | None:
        self._machine.disk.check_room()
        index = super().checkpoint()
        if index is not None:
            shutil.copyfile(self._file, self.image)
        return index


class SimMachine:
    """Disk, clock and installed program of a server."""

    def __init__(
        self,
        world: World,
        invariants: ClusterInvariants,
        member: Member,
        folder: Path,
        settings: Settings,
    ) -> None:
        self.world = world
        self.invariants = invariants
        self.member = member
        self.folder = folder
        self.settings = settings
        self.disk = SimDisk(world.rng)
        #: The newest apply version that the installed program supports.
        self.program_version = settings.initial_version
        #: An older program was installed over a newer one.
        self.was_downgraded = False
        #: A test has damaged the ledger, or replaced the folder by an earlier copy.
        self.damaged = self.was_rolled_back = False
        #: The last generation whose ledger the disk has damaged.
        self.harmed_generation: int | None = None
        #: Number of processes that were started on this machine.
        self.starts = 0
        #: Error of the wall clock in ms.
        self.skew = 0
        #: How long it takes to send files to another server, in seconds.
        self.download_s = 0.0
        #: What the disk reports.
        self.space = DiskSpace(50 << 30, 2 << 30)
        for part in ("ledger", "log"):
            (folder / part).mkdir(parents=True)
        DurableLog.open(folder / "log").close()

    @property
    def is_new(self) -> bool:
        """True if the machine has no ledger of the cluster yet and its disk is not about to be
        full."""
        return Generation.current(self.folder).number == 0 and self.disk.writes_until_full is None

    def write_members(self, members: Members) -> None:
        """Stores the members from which a new server starts."""
        write_initial_members(self.folder, members, self.disk)

    def read_state(self) -> FolderState | None:
        return read_folder_state(self.folder)

    def crash(self, power: bool) -> None:
        """Handles the end of the process. With `power`, undoes changes that were not durable."""
        if not power:
            self.disk.drop_undo_data()
            return
        undone = self.disk.cut_power()
        self.world.record(f"{self.member.name}: {undone} changes of the disk are lost")
        for image in sorted(self.folder.rglob("*.image")):
            if self.world.rng.random() < 0.7:
                path = image.with_suffix(".db")
                shutil.copyfile(image, path)
                for tail in ("-wal", "-shm"):
                    path.with_name(path.name + tail).unlink(missing_ok=True)
