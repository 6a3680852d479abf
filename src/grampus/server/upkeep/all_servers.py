"""Collects what the servers of a cluster report about damage, backups and scrubs.

The reports are part of the vitals, which servers exchange anyway.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from grampus.consensus.peers.connections import Peers
from grampus.consensus.raft.replica import RaftReplica
from grampus.domain.health.condition import Condition, Unknown
from grampus.domain.health.damage import SERVER_KINDS, judge_ledgers
from grampus.domain.health.upkeep import UpkeepReport
from grampus.errors import GrampusError, Refused
from grampus.protocol import GetVitals, Vitals
from grampus.server.maintenance.ledger_audit import Audit

TIMEOUT_S = 2.0


class AllServers:
    def __init__(self, replica: RaftReplica, peers: Peers, audit: Audit) -> None:
        self._replica, self._peers, self._audit = replica, peers, audit

    def reports(self) -> dict[str, UpkeepReport | None]:
        """Returns the last report of each server; None if it is silent."""
        return {name: self._peers.vitals.upkeep_of(id) for id, name in self._names().items()}

    async def ask(self, start: str) -> dict[str, UpkeepReport | None]:
        """Implements `Backend.ask_upkeep`."""
        names = self._names()
        answers = await asyncio.gather(*(self._ask(id, start) for id in names))
        return dict(zip(names.values(), answers, strict=True))

    async def _ask(self, id: int, start: str) -> UpkeepReport | None:
        vitals = self._peers.vitals
        if id == self._replica.id:
            return vitals.upkeep(start)
        if not vitals.is_heard(id):
            return None
        try:
            answer = await self._peers.request(id, GetVitals(start), TIMEOUT_S)
        except GrampusError:
            return None
        return answer.upkeep if isinstance(answer, Vitals) else None

    def conditions(self) -> Iterator[Condition | Unknown]:
        for name, report in self.reports().items():
            yield from report.conditions if report else (Unknown(x, name) for x in SERVER_KINDS)
        if len(self._replica.members.voters) > 1:
            yield from judge_ledgers(self._differing(), self._audit.unconfirmed_ms())

    async def prepare_backup(self) -> None:
        """A stale or disputed ledger must not push good backups out. Raises GrampusError."""
        await self._replica.read_barrier()
        groups, voters = self._audit.differing(), set(self._replica.members.voters)
        own = next((ids for ids in groups if self._replica.id in ids), [])
        if self._differing() and 2 * len(voters.intersection(own)) <= len(voters):
            raise Refused("it was skipped, because the ledgers of the servers differ")

    def _differing(self) -> list[list[str]]:
        names = self._names()
        groups = [[names[id] for id in ids if id in names] for ids in self._audit.differing()]
        groups = [each for each in groups if each]
        return groups if len(groups) > 1 else []

    def _names(self) -> dict[int, str]:
        members = self._replica.members
        return {each.id: each.name for each in members.servers if each.id not in members.lost}
