"""Deliberate bugs in a cluster, each a line or two of the product. Some seed must detect each of
them.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("grampus_raft", reason="the binding of Raft is not built")

from grampus.consensus.members import MemberChange, Members
from grampus.consensus.membership import controller
from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft import snapshots
from grampus.consensus.raft.proposals import Proposals
from grampus.consensus.raft.ready_loop import ReadyLoop
from grampus.consensus.raft.replica import RaftReplica
from grampus.errors import NotLeader, OutcomeUnknown
from grampus.ledger.keys.commands import Written
from grampus.ledger.ledger import Ledger
from grampus.storage.generation import Generation
from grampus.storage.wal.disk import Disk
from grampus.storage.wal.log import DurableLog
from grampus.storage.wal.record import HardState
from tests.simulation import cluster_scenarios as scenarios
from tests.simulation.teeth import Patch, Teeth
from tests.support.simulators.cluster.file_copies import FileCluster
from tests.support.simulators.cluster.machine import SimLedger
from tests.support.simulators.cluster.simulation import run_seed
from tests.support.simulators.world.disk import SimDisk

pytestmark = [pytest.mark.teeth, pytest.mark.raft, pytest.mark.timeout(300)]
TEETH = Teeth(run_seed, seeds=60)
bug = TEETH.bug


# -- what must be durable -----------------------------------------------------------------------


@bug(3)
def forgets_a_sync(patch: Patch) -> None:
    made = SimDisk.__init__

    def lying(self: SimDisk, *args: Any) -> None:
        made(self, *args)
        self.ignores_sync = True

    patch.setattr(SimDisk, "__init__", lying)


@bug(3)
def forgets_the_vote(patch: Patch) -> None:
    append = DurableLog.append

    def forgetful(self: DurableLog, entries: Any, hard: HardState | None = None) -> None:
        append(self, entries, hard and HardState(hard.term, 0, hard.commit))

    patch.setattr(DurableLog, "append", forgetful)


@bug(scenarios.PowerCutDuringAWrite)
def sends_before_the_write(patch: Patch) -> None:
    turn = ReadyLoop._handle_ready

    async def hasty(self: ReadyLoop, ready: Any) -> None:
        sync, hard, entries, snapshot, messages, persisted, *rest = ready
        await turn(self, (sync, hard, entries, snapshot, [*messages, *persisted], [], *rest))

    patch.setattr(ReadyLoop, "_handle_ready", hasty)


@bug(1)
def keeps_the_members_in_memory_only(patch: Patch) -> None:
    def careless(self: Ledger, index: int, term: int, members: bytes) -> None:
        with self._db.transaction():
            self._set("applied_index", index)
            self._set("applied_term", term)
        self._applied, self._members = index, members

    patch.setattr(Ledger, "apply_members", careless)


@bug(10)
def lets_go_of_what_is_not_durable_in_the_ledger(patch: Patch) -> None:
    patch.setattr(SimLedger, "checkpoint", lambda self: self.applied_index)


@bug(1)
def puts_a_snapshot_beside_the_old_wal(patch: Patch) -> None:
    def beside(
        generation: Generation, ledger: Path, base: tuple[int, int], hard: HardState, disk: Disk
    ) -> None:
        present = Generation(generation.folder, generation.number - 1)
        os.replace(ledger, present.ledger / snapshots.LEDGER_FILE)
        for file in present.log.iterdir():
            file.unlink()
        DurableLog.create(present.log, base, hard, disk=disk)

    patch.setattr(snapshots, "install_ledger", beside)


@bug(1)
def puts_a_snapshot_before_the_old_log(patch: Patch) -> None:
    def mixed(
        generation: Generation, ledger: Path, base: tuple[int, int], hard: HardState, disk: Disk
    ) -> None:
        before = Generation(generation.folder, generation.number - 1).log
        generation.prepare()
        disk.rename(ledger, generation.ledger / snapshots.LEDGER_FILE)
        for file in before.glob("*.log"):
            shutil.copy(file, generation.log)
        generation.make_current(disk)

    patch.setattr(snapshots, "install_ledger", mixed)


# -- what is answered ---------------------------------------------------------------------------


@bug(1)
def answers_at_append(patch: Patch) -> None:
    proposed = Proposals.on_proposed

    def early(self: Proposals, index: int, term: int, entries: Any) -> None:
        proposed(self, index, term, entries)
        for pieces in entries:
            for piece in pieces:
                if not piece.proposal.future.done():
                    piece.proposal.future.set_result([Written(index)] * piece.proposal.count)

    patch.setattr(Proposals, "on_proposed", early)


@bug(scenarios.WritesToAnIsolatedLeader)
def knows_entries_by_index_alone(patch: Patch) -> None:
    def easy(self: Proposals, index: int, term: int, results: list[object]) -> None:
        for _, pieces in self._entries.pop(index, ()):
            self._complete(pieces, results)

    patch.setattr(Proposals, "on_applied", easy)


@bug(4)
def takes_the_unknown_for_nothing(patch: Patch) -> None:
    propose = Peers.propose

    async def hopeful(self: Peers, *args: Any) -> list[object]:
        try:
            return await propose(self, *args)
        except OutcomeUnknown as error:
            raise NotLeader(str(error)) from error

    patch.setattr(Peers, "propose", hopeful)


@bug(scenarios.ReadFromALateFollower)
def reads_without_a_barrier(patch: Patch) -> None:
    async def nothing(self: RaftReplica) -> None:
        return

    patch.setattr(RaftReplica, "read_barrier", nothing)


@bug(scenarios.ReadFromALateFollower)
def reads_before_it_has_applied(patch: Patch) -> None:
    async def at_once(self: Any, index: int) -> None:
        return

    patch.setattr("grampus.consensus.raft.read_index.ReadIndexRounds.wait_until_applied", at_once)


@bug(scenarios.FrozenLeader)
def waits_for_a_busy_peer_without_a_limit(patch: Patch) -> None:
    patch.setattr("grampus.consensus.raft.busy_peers.MAX_BUSY_S", float("inf"))


# -- what must be the same everywhere -----------------------------------------------------------


@bug(scenarios.RestartsBetweenChangesOfMembers)
def stores_ids_as_raft_lists_them(patch: Patch) -> None:
    after = Members.apply_change

    def as_listed(self: Members, conf: Any, change: MemberChange) -> Members:
        sound = after(self, conf, change)
        return Members(conf, sound.servers, sound.lost, sound.removed)

    patch.setattr(Members, "apply_change", as_listed)


# -- what must keep a copy ----------------------------------------------------------------------


@bug(FileCluster)
def judges_servers_by_the_log_alone(patch: Patch) -> None:
    async def agree(*_: Any) -> None:
        pass

    patch.setattr(controller, "require_dispensable", agree)
    patch.setattr(controller, "with_files", lambda rows, *_: rows)


@pytest.mark.parametrize("name", TEETH.names())
def test_some_seed_catches(name: str, monkeypatch: Patch) -> None:
    TEETH.bite(name, monkeypatch)
