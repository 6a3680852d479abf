"""Makes the archive on the server that an admin has asked. Nothing here waits for a leader."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from grampus.auth.node_token import NodeToken
from grampus.clock import SystemClock
from grampus.consensus.interfaces import Replica
from grampus.errors import NotFound, Overloaded, ServerUnreachable
from grampus.ledger.runs.views import WorkerView
from grampus.protocol import GetDiagnostics, Message
from grampus.protocol.diagnostics import Describe
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.server.diagnostics.questions import NODE_TIMEOUT_S, Node, ask_all

if TYPE_CHECKING:
    # It needs grampus_raft, which may be missing where a node runs alone.
    from grampus.server.diagnostics.other_servers import OtherServers


@dataclass
class Collector:
    name: str
    describe: Describe
    replica: Replica
    workers: WorkerConnections
    token: NodeToken
    read_secrets: Callable[[], Awaitable[list[str]]]
    #: Returns more fields of this server's status.
    more_status: Callable[[], dict[str, object]]
    #: None on a node that runs alone.
    others: OtherServers | None = None
    _collecting: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def collect(
        self, only: Sequence[str], workers: Sequence[WorkerView], documents: Mapping[str, object]
    ) -> bytes:
        """Implements `api.backend.CollectDiagnostics`."""
        nodes = [Node("server", self.name, lambda limit: self.answer(GetDiagnostics(limit)))]
        nodes += self.others.nodes() if self.others else []
        nodes += [
            Node("worker", worker.name, partial(self._ask_worker, worker)) for worker in workers
        ]
        if unknown := set(only) - {node.name for node in nodes}:
            raise NotFound(f"there is no server or worker {', '.join(sorted(unknown))}")
        nodes.sort(key=lambda node: (node.role, node.name))
        if self._collecting.locked():
            raise Overloaded("this server is already collecting diagnostics: try again in a minute")
        from grampus.server.diagnostics.archive import pack

        async with self._collecting:
            outcomes = await ask_all([node for node in nodes if not only or node.name in only])
            secrets = [self.token.text, *await self.read_secrets()]
            return await asyncio.to_thread(pack, outcomes, documents, secrets, SystemClock().now())

    async def answer(self, question: GetDiagnostics) -> Message:
        """Answers for this server, or for a worker that is connected to it."""
        if question.session:
            return await self.workers.diagnose(question, NODE_TIMEOUT_S)
        described = await self.describe(question.limit)
        status = {
            "leads": self.replica.is_leader,
            "term": self.replica.term,
            "applied": self.replica.applied_index,
        }
        return replace(described, status=described.status | status | self.more_status())

    async def _ask_worker(self, worker: WorkerView, limit: int) -> Message:
        if worker.state == "ENDED":
            raise ServerUnreachable("it has stopped")
        question = GetDiagnostics(limit, worker.session)
        if self.others is None or self.replica.is_leader:
            return await self.answer(question)
        return await self.others.ask_leader(question)
