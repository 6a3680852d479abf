"""Runs a simulated server that scrubs its ledger and repairs it."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import closing
from functools import partial
from typing import Any

from msgspec.structs import replace

from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.consensus.raft.snapshots import LEDGER_FILE
from grampus.errors import Diverged, first_error
from grampus.ledger.results import decode_answers, encode_answers
from grampus.protocol import Hello
from grampus.protocol.vitals import CHECKED
from grampus.server.maintenance.ledger_audit import Audit
from grampus.server.node_port.peer_handler import PeerHandler
from grampus.server.node_port.voting_port import VotingPort
from grampus.server.repair.ledger_care import LedgerCare, LedgerFacts
from grampus.server.repair.ledger_switch import LedgerReady
from grampus.server.repair.lending import LedgerLender
from grampus.server.repair.voting import LedgerRepair, NoLedger
from grampus.server.repair.watch import stop_at_report
from grampus.storage.generation import Generation
from grampus.storage.sqlite import Database
from grampus.storage.sqlite.errors import Damaged
from tests.support.simulators.cluster.machine import SimLedger, SimMachine
from tests.support.simulators.cluster.server import NoisyPeers, SimServer
from tests.support.simulators.world.world import ProcessLoop

SCRUB_INTERVAL_S = 3.0


class RepairingServer(SimServer):
    def __init__(self, loop: ProcessLoop, machine: SimMachine) -> None:
        super().__init__(loop, machine)
        self._care = LedgerCare(machine.folder, machine.disk)
        #: Its replica while it has no ledger.
        self.voter: RaftReplica | None = None

    async def _become_member(self, first: bool) -> None:
        await super()._become_member(first and self._care.facts is None)

    async def _serve(self) -> None:
        machine, generation = self.machine, Generation.current(self.machine.folder)
        facts = self._care.facts_for_voting(generation)
        self.newest_applied = 0  # It applies the entries after a copy again.
        try:
            await (super()._serve() if facts is None else self._vote(generation, facts))
        except LedgerReady as ready:
            ready.install(machine.disk)
            self._count("ledger repaired")
        except (Damaged, Diverged) as error:
            is_expected = machine.harmed_generation == generation.number
            if not (is_expected and self._care.give_up_ledger(error, self._clock.now())):
                raise
            self._count("damage found")

    def _count(self, event: str) -> None:
        self.loop.world.record(f"{self.name}: {event}")
        self.machine.invariants.counts[event] += 1

    def _open_ledger(self, generation: Generation) -> SimLedger:
        ledger = self._care.open(
            generation, partial(SimLedger, self.machine, newest=self.program_version)
        )
        self._lender = LedgerLender(generation.folder, ledger, lambda: ledger.applied_index)
        self._copy_mark = generation.copy_mark
        return ledger

    def _more_parts(
        self, generation: Generation, replica: RaftReplica, ledger: SimLedger, peers: Peers
    ) -> list[Coroutine[Any, Any, None]]:
        audit = ledger.auditor
        assert isinstance(audit, Audit)
        assert self._lender is not None
        peers.vitals.ledger = CHECKED
        return [
            stop_at_report(generation),
            self._lender.run(),
            audit.compare_copy(peers.is_connected),
            self._scrub(generation),
        ]

    async def _scrub(self, generation: Generation) -> None:
        while True:
            await asyncio.sleep(SCRUB_INTERVAL_S)
            if self.machine.harmed_generation == generation.number:
                with closing(Database.open(generation.ledger / LEDGER_FILE, readonly=True)) as db:
                    db.check()

    async def _vote(self, generation: Generation, facts: LedgerFacts) -> None:
        machine, world, detector = self.machine, self.loop.world, self._rollback_detector
        id, settings = machine.member.id, machine.settings
        try:
            async with asyncio.TaskGroup() as group:
                peers = NoisyPeers(
                    id, self._hello, decode_answers, group, None, detector, self._clock
                )
                peers.invariants, peers.world = machine.invariants, world
                with closing(peers):
                    replica = self.voter = await RaftReplica.open(
                        id, generation, NoLedger(facts), peers, limits=settings.limits,
                        retention=settings.log_retention, disk=machine.disk,
                        seed=world.rng.getrandbits(32),
                    )  # fmt: skip
                    machine.invariants.on_started(id, replica.term, replica.vote)
                    handler = PeerHandler(
                        replica, encode_answers, self._hello("control"),
                        rollback_detector=detector, vitals=peers.vitals,
                    )  # fmt: skip
                    self._lane_router = VotingPort(handler, lambda hello, subject: "")
                    await LedgerRepair(replica, peers, generation, machine.disk).run(detector)
        except ExceptionGroup as errors:
            raise first_error(errors) from None
        finally:
            self.voter = self._lane_router = None

    def _hello(self, lane: str) -> Hello:
        hello, voter = super()._hello(lane), self.voter
        return hello if voter is None else replace(hello, term=voter.term, last=voter.last_index)
