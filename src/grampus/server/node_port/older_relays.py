"""Keeps the endpoints of a worker that can't call back from being ready while no server reaches it.

Such a worker runs an earlier release. Its report is recorded as not ready, under the number of the
change before it. So it isn't acknowledged, and the worker repeats it until a server gets through.
An endpoint that is already ready stays so.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec.structs import replace

from grampus.consensus.peers.connections import Peers
from grampus.errors import GrampusError
from grampus.ledger.apply_versions import CALLBACK_VERSION
from grampus.protocol import CheckRelay, Health, RelayChecked
from grampus.server.node_port.callbacks import CHECK_S

if TYPE_CHECKING:
    from grampus.consensus.raft.replica import RaftReplica

#: Stands for the address. The ledger ignores a report with the last one's number and address.
NO_RELAY = "unreachable"


class OlderRelays:
    def __init__(
        self,
        check: Callable[[str, str], Awaitable[str]],
        replica: RaftReplica,
        peers: Peers,
        list_listening: Callable[[int], Awaitable[Collection[int]]],
        tasks: asyncio.TaskGroup,
    ) -> None:
        """`check` is `Callbacks.check`. `list_listening` returns the numbers of a session's
        attempts that take requests."""
        self._check, self._replica, self._peers = check, replica, peers
        self._list_listening, self._tasks = list_listening, tasks
        #: By worker: the address at which it was reached, and the reports that wait for a check.
        self._reached: dict[str, str] = {}
        self._waiting: dict[str, Health] = {}

    def screen(self, worker: str, health: Health, record: Callable[[Health], None]) -> None:
        if not health.relay or self._reached.get(worker) == health.relay:
            record(health)
        elif (earlier := self._waiting.get(worker)) is None:
            self._waiting[worker] = health
            self._tasks.create_task(self._decide(worker, health, record))
        elif (earlier.session, earlier.relay) == (health.session, health.relay):
            newest = {each.n: each for each in (*earlier.endpoints, *health.endpoints)}
            self._waiting[worker] = replace(health, endpoints=list(newest.values()))

    async def _decide(self, worker: str, health: Health, record: Callable[[Health], None]) -> None:
        try:
            problem = await self._check(worker, health.relay)
            is_reached = not problem or await self._may_others_reach(worker, health.relay)
        finally:
            health = self._waiting.pop(worker)
        if is_reached:
            self._reached[worker] = health.relay
            record(health)
            return
        reason = (
            f"no gateway reaches its worker at {health.relay} ({problem}): open that port, or"
            f" upgrade worker {worker}, which then needs none"
        )
        with suppress(GrampusError):
            listening = await self._list_listening(health.session)
            for each in health.endpoints:
                if each.ready and each.n in listening:
                    held = replace(each, change=each.change - 1, ready=False, reason=reason)
                    record(Health(health.session, [held], NO_RELAY))
                else:
                    record(replace(health, endpoints=[each]))

    async def _may_others_reach(self, worker: str, address: str) -> bool:
        async def may_reach(id: int) -> bool:
            if self._peers.apply_version_of(id) < CALLBACK_VERSION:
                return self._peers.is_connected(id)
            try:
                answer = await self._peers.request(id, CheckRelay(worker, address), 3 * CHECK_S)
            except GrampusError:
                return False
            return answer == RelayChecked("")

        others = [each.id for each in self._replica.members.servers if each.id != self._replica.id]
        return any(await asyncio.gather(*map(may_reach, others)))
