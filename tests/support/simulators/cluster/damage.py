"""The simulation of a cluster, with disks that also damage ledgers and logs.

`python -m tests.support.simulators.cluster.damage --seed N` runs one seed.
"""

from __future__ import annotations

import random
import sys
from contextlib import AbstractContextManager, closing
from pathlib import Path
from unittest.mock import patch

from msgspec.structs import replace

from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.ledger.versions import OLDEST_APPLIED
from grampus.server.repair import files
from grampus.storage.generation import Generation
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import LogCorrupt
from tests.support.simulators.cluster.faults import FAULT_PERIOD_S
from tests.support.simulators.cluster.machine import SimMachine
from tests.support.simulators.cluster.operator import Operator
from tests.support.simulators.cluster.repairing_server import SCRUB_INTERVAL_S, RepairingServer
from tests.support.simulators.cluster.simulation import SimCluster
from tests.support.simulators.world.file_damage import HARMS, harm_file
from tests.support.simulators.world.seed_runner import Outcome, play, report

MODULE = "tests.support.simulators.cluster.damage"


def unlimited_repairs() -> AbstractContextManager[int]:
    return patch.object(files, "MAX_REPAIRS", 100)


def is_harmed(machine: SimMachine) -> bool:
    return machine.harmed_generation == Generation.current(machine.folder).number


class _CarefulOperator(Operator):
    """It leaves enough intact voters, because nothing could repair the last one."""

    def start_change(self, kind: str) -> None:
        if kind != "shrink":
            super().start_change(kind)


class DamagedCluster(SimCluster):
    server_class = RepairingServer

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self._rng = random.Random(f"damage {seed}")
        self.settings = replace(self.settings, upgrade=False, initial_version=OLDEST_APPLIED)
        self.initial_voters = max(3, self.initial_voters)
        self.operator = _CarefulOperator(self)
        self._scrubbed_at = 0.0

    def run(self) -> None:
        with unlimited_repairs():
            super().run()

    def _cause_faults(self) -> None:
        for _ in range(8):
            self.world.call_after(self._rng.uniform(3, FAULT_PERIOD_S), self._harm_any_ledger)
        super()._cause_faults()
        self._scrubbed_at = self.world.time + 2 * SCRUB_INTERVAL_S

    def _harm_any_ledger(self) -> None:
        rng = self._rng
        checked = [
            server.machine
            for server in self.running_servers()
            if server.ledger and server.ledger.database.has_checksums
        ]
        intact = [machine for machine in checked if not is_harmed(machine)]
        if len(intact) > 2 and self.operator.lost_member is None:
            machine = rng.choice(intact)
            if rng.random() < 0.3:
                self.kill(machine.member.id)
            self.harm_ledger(machine, rng.choice(HARMS), rng.choice(["", "", "-wal"]))

    def harm_ledger(
        self, machine: SimMachine, harm: str, suffix: str = "", at: int | bytes | None = None
    ) -> None:
        generation = Generation.current(machine.folder)
        path = generation.ledger / (LEDGER_FILE + suffix)
        if path.exists() and (size := path.stat().st_size):
            self.world.record(f"fault: {harm} in {path.name} of {machine.member.name}")
            machine.harmed_generation = generation.number
            harm_file(path, harm, self._rng.randrange(size) if at is None else at)

    def remove_machine(self, id: int) -> None:
        """Here a server is lost because of damage to its log, which it has to notice."""
        ledger, folder = self.servers[id].ledger, Generation.current(self.machines[id].folder).log
        applied = 0 if ledger is None else ledger.applied_index
        self.kill(id)
        with closing(DurableLog.open(folder)) as log:
            first, size = log.first_index, log.size
            entries = [log.read(index) for index in range(first, applied + 1)]
        segments = sorted(folder.glob("*.log"))
        at = self._rng.randrange(size // len(segments))
        harm_file(self._rng.choice(segments), self._rng.choice(HARMS), at)
        try:
            with closing(DurableLog.open(folder)) as log:
                log.check_continues(applied)
                assert entries == [log.read(index) for index in range(first, applied + 1)]
        except LogCorrupt:
            self.invariants.counts["damaged log found"] += 1
        super().remove_machine(id)

    def check_invariants(self) -> bool:
        servers = [each for each in self.servers.values() if isinstance(each, RepairingServer)]
        self.invariants.check_leaders(each.voter for each in servers if each.voter is not None)
        return super().check_invariants()

    def find_unfinished(self) -> str:
        if self.world.time < self._scrubbed_at:
            return "the last damage may not be found yet"
        return super().find_unfinished()


def run_seed(seed: int) -> Outcome:
    return play(DamagedCluster, seed)


if __name__ == "__main__":
    sys.exit(report(MODULE, __doc__, run_seed))
