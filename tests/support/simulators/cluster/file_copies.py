"""The simulation of a cluster, with stored files, slow links, and an operator in a hurry.

Users store files during all the usual faults. The operator replaces one server after the other, as
soon as the cluster allows it, and destroys each old disk at once. Every file that a ledger has
named must have a copy on a member at all times, and on every member in the end.

`python -m tests.support.simulators.cluster.file_copies --seed N` runs one seed.
"""

from __future__ import annotations

import os
import random
import sys
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from grampus.consensus.interfaces import Stopped
from grampus.domain.cluster.member import Member
from grampus.errors import GrampusError
from grampus.ledger.versions import OLDEST_APPLIED, newest
from tests.support.simulators.cluster.faults import FAULT_PERIOD_S
from tests.support.simulators.cluster.file_server import FileServer
from tests.support.simulators.cluster.operator import Operator
from tests.support.simulators.cluster.simulation import SimCluster
from tests.support.simulators.world.seed_runner import Outcome, play, report

MODULE = "tests.support.simulators.cluster.file_copies"
#: Virtual seconds between two steps of the operator, and between two new files.
STEP_S, SAVE_S = 0.5, 1.0


class _HastyOperator(Operator):
    def lose_disk(self) -> None:
        """Only while the status says that the cluster can lose a server."""
        leader = self._cluster.leader()
        if leader and leader.membership and (leader.membership.status().can_lose or 0) > 0:
            super().lose_disk()

    def _choose_leaving(self, servers: tuple[Member, ...]) -> Member:
        return min(servers, key=lambda member: member.id)


class FileCluster(SimCluster):
    server_class = FileServer

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self._rng = rng = random.Random(f"files {seed}")
        # With the earlier version, which is cheaper, files are fetched as from an earlier release.
        version = newest() if seed % 4 == 0 else OLDEST_APPLIED
        self.settings = replace(
            self.settings, automatic_membership=True, upgrade=False, initial_version=version
        )
        self.initial_voters = rng.choice([1, 3, 3])
        self.operator = _HastyOperator(self)
        self._download_s = rng.choice([0.0, 0.5, 0.5, 4.0])
        self._is_planned = self.initial_voters == 1 or rng.random() < 0.5
        self._named: set[str] = set()
        self._given_up: set[int] = set()
        #: The members at the last check of the copies, and when they are checked in any case.
        self._kept, self._next_check = list[int](), 0.0
        self._lack, self._next_look = "", 0.0

    def _cause_faults(self) -> None:
        world = self.world
        world.run(world.time + 2.0, self.check_invariants)  # The apply version rises.
        for _ in range(10):
            self._save()
        world.run(world.time + 1.0, self.check_invariants)
        for machine in self.machines.values():
            machine.download_s = self._download_s
        for step in range(round(FAULT_PERIOD_S / STEP_S)):
            world.call_after(step * STEP_S, self._replace_servers)
        for step in range(round(FAULT_PERIOD_S / SAVE_S)):
            world.call_after(step * SAVE_S, self._save)
        super()._cause_faults()
        for machine in self.machines.values():
            machine.download_s = 0.0

    def _save(self) -> None:
        async def save(server: FileServer) -> None:
            with suppress(GrampusError, Stopped):
                if server.replica is not None:
                    await server.save(self._rng.randbytes(20))

        if servers := self.running_servers():
            server = self._rng.choice(servers)
            assert isinstance(server, FileServer)
            server.loop.start_task(save(server))

    def _replace_servers(self) -> None:
        leader, operator = self.leader(), self.operator
        if leader is None or leader.replica is None:
            return
        if self.is_settled():
            for id in sorted(self._given_up.intersection(self.machines)):
                self.remove_machine(id)
        if operator.lost_member is not None:
            operator.start_change("replace")
        elif not self._is_planned:
            operator.lose_disk()
        else:
            operator.start_change("grow" if len(leader.replica.members.servers) < 4 else "shrink")

    def check_invariants(self) -> bool:
        for server in self.running_servers():
            assert server.replica is not None
            self._given_up.update(server.replica.members.removed, server.replica.members.lost)
        kept = [id for id in self.machines if id not in self._given_up]
        if kept != self._kept or self.world.time >= self._next_check:
            self._kept, self._next_check = kept, self.world.time + STEP_S
            self._named |= self._read_names()
            for hash in sorted(self._named):
                assert any(self._has(id, hash) for id in kept), (
                    f"no member has the file {hash[:12]}"
                )
        return super().check_invariants()

    def _read_names(self) -> set[str]:
        ledgers = [each.ledger for each in self.running_servers() if each.ledger is not None]
        ledger = max(ledgers, key=lambda each: each.applied_index, default=None)
        if ledger is None:
            return set()
        return {hash for (hash,) in ledger.database.query("SELECT hash FROM note_version")}

    def _has(self, id: int, hash: str) -> bool:
        return os.path.exists(f"{self.folder}/{id}/blobs/{hash[:2]}/{hash}")

    def find_unfinished(self) -> str:
        if self.world.time >= self._next_look:
            self._next_look, self._lack = self.world.time + STEP_S, self._find_lack()
        return self._lack or super().find_unfinished()

    def _find_lack(self) -> str:
        leader = self.leader()
        if leader is None or leader.membership is None:
            return "there is no leader"
        for row in leader.membership.status().members:
            if not row.complete or not all(self._has(int(row.id, 16), x) for x in self._named):
                return f"{row.name} lacks files"
        return ""

    def _check_end(self) -> None:
        self.invariants.counts["files stored"] += len(self._named)
        self.invariants.counts["servers given up"] += len(self._given_up)
        super()._check_end()


def run_seed(seed: int) -> Outcome:
    return play(FileCluster, seed)


if __name__ == "__main__":
    sys.exit(report(MODULE, __doc__, run_seed))
