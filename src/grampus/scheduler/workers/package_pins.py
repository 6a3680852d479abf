"""Tells workers which versions of packages to install, and records what they resolve."""

from __future__ import annotations

import asyncio

from grampus.clock import Clock
from grampus.domain.definition.pins import Pins, agrees_with
from grampus.domain.flow.elements import task_index
from grampus.domain.values.export import is_export
from grampus.errors import NotFound, Refused
from grampus.ledger.outputs.exports import find_maker, read_source
from grampus.ledger.packages.commands import RecordPins
from grampus.ledger.packages.queries import (
    ListKey,
    read_digests,
    read_generation,
    read_pins,
    read_preferred,
    read_project_pins,
)
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import PackagesPinned, PinPackages, PinScope


def read_scope(queries: RunQueries, run: str, index: int) -> PinScope | None:
    """Returns None if the task has no packages, or the cluster can't pin them yet."""
    key = _list_key(queries, run, index)
    if key is None:
        return None
    if is_export(key.workflow):
        maker = find_maker(queries, *read_source(queries, run))
        return maker and read_scope(queries, maker.run, maker.position)
    digests = read_digests(queries.database, key)
    return PinScope(run, task_index(index), key.workflow, key.generation, digests)


def _list_key(queries: RunQueries, run: str, index: int) -> ListKey | None:
    row = queries.database.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    if row is None:
        return None
    workflow, version = row
    graph = queries.graph(workflow, version)
    if graph is None or (key := graph.package_lists.get(task_index(index))) is None:
        return None
    generation = read_generation(queries.database, workflow, run)
    return ListKey(workflow, generation, key, graph.task(task_index(index)).group)


class PackagePins:
    def __init__(self, proposer: Proposer, queries: RunQueries, clock: Clock) -> None:
        self._proposer, self._queries, self._clock = proposer, queries, clock
        self._recording = asyncio.Lock()

    async def answer(self, worker: str, asked: PinPackages) -> PackagesPinned:
        """Raises NotFound, Refused, and the errors of `propose`."""
        async with self._recording:  # Of two groups that resolve at once, one has to be first.
            await self._record(worker, asked)
        await self._proposer.read_barrier()
        key = _list_key(self._queries, asked.run, asked.index)
        if key is None:
            raise NotFound(f"there is no run {asked.run} with such a task")
        db = self._queries.database
        if (pins := read_pins(db, key, asked.requirements, asked.platform)) is not None:
            return PackagesPinned(pins)
        return PackagesPinned(None, read_preferred(db, key, asked.requirements))

    async def _record(self, worker: str, asked: PinPackages) -> None:
        if (pins := self._pins_to_record(asked)) is not None:
            command = RecordPins(
                self._clock.now(), worker, asked.run, asked.index, asked.requirements,
                asked.platform, asked.model, pins,
            )  # fmt: skip
            (answer,) = await self._proposer.propose(command)
            if isinstance(answer, Refusal) and answer.code != "not-found":
                raise Refused(answer.reason)

    def _pins_to_record(self, asked: PinPackages) -> Pins | None:
        if (key := _list_key(self._queries, asked.run, asked.index)) is None:
            return asked.pins
        found = read_project_pins(self._queries, key, asked.run, asked.requirements, asked.platform)
        preferred = read_preferred(self._queries.database, key, asked.requirements)
        if found is not None and agrees_with(found, preferred):
            return found
        yields = asked.may_yield and not agrees_with(asked.pins or (), preferred)
        return None if yields else asked.pins
