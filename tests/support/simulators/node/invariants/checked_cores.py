"""Adds checks to each step of the real cores, and faults to messages of the real connections."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any, ClassVar

from grampus.protocol import Message
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.workers.connections import WorkerConnections
from grampus.worker.core.inputs import AckReceived, KillReceived, SyncReceived, WorkerInput
from grampus.worker.core.instructions import Instruction, LaunchAttempt
from grampus.worker.core.journal_state import JournalState
from grampus.worker.core.worker import WorkerCore
from grampus.worker.server_link import ServerLink
from tests.support.simulators.node.invariants.node import NodeInvariants
from tests.support.simulators.node.invariants.scheduler_core import check
from tests.support.simulators.node.invariants.worker_core import StepChecker
from tests.support.simulators.world.world import World, current


@contextlib.contextmanager
def _fatal() -> Iterator[None]:
    """Makes each error end the simulation, even if the product would log it and continue."""
    try:
        yield
    except Exception as error:
        current().fail(error)
        raise


class CheckedScheduler(Scheduler):
    def step(self, now: int, inputs: Any, *args: Any, **kwargs: Any) -> Any:
        with _fatal():
            decisions = super().step(now, inputs, *args, **kwargs)
            check(self)
            return decisions


class CheckedCore(WorkerCore):
    """The core of a worker with three more checks: acknowledged reports are committed, attempts
    that were killed before their assignment never start, and attempts that are missing in a Sync
    end."""

    node_invariants: ClassVar[NodeInvariants]

    def __init__(self, slots: int, memory: JournalState | None = None, **kwargs: Any) -> None:
        super().__init__(slots, memory, **kwargs)
        self._step_checker = StepChecker()
        if memory is not None:
            self._step_checker.journal.add(memory.entries())
        self._killed: set[tuple[int | None, int]] = set()
        self._synced_revision = -1

    def step(self, now: int, inputs: Any) -> list[Instruction]:
        with _fatal():
            return self._checked_step(now, list(inputs))

    def _checked_step(self, now: int, inputs: list[WorkerInput]) -> list[Instruction]:
        for item in inputs:
            if isinstance(item, AckReceived):
                for n in (*item.done, *item.stale):
                    assert (item.session, n) in self.node_invariants.finished_attempts, (
                        f"the report of attempt {n} was acknowledged before its commit"
                    )
        before = self.session
        out = super().step(now, inputs)
        self._step_checker.check_step(self, out)
        if self.session != before:
            self._synced_revision = -1
        for instruction in out:
            if isinstance(instruction, LaunchAttempt):
                assert (self.session, instruction.n) not in self._killed, (
                    "an attempt starts after it was killed"
                )
        for item in inputs:
            if isinstance(item, KillReceived) and item.session == self.session:
                if (item.session, item.n) not in self._step_checker.launched:
                    self._killed.add((item.session, item.n))
            elif isinstance(item, SyncReceived) and item.session == self.session == before:
                self._check_sync(item)
        return out

    def _check_sync(self, sync: SyncReceived) -> None:
        if sync.revision < self._synced_revision:
            return
        self._synced_revision = sync.revision
        for n in set(range(1, sync.next_n)) - set(sync.live):
            assert n in self.attempts.seen, f"attempt {n} is final, but could still start"
            attempt = self.attempts.live.get(n)
            assert attempt is None or attempt.end_reason is not None or attempt.ended, (
                f"attempt {n} is final, but continues"
            )


def send_with_faults(
    world: World, later: Callable[[float, Callable[[], None]], Any], send: Any
) -> None:
    """Sends a message normally in most cases, and sometimes not at all, twice, or late."""
    rng = world.rng
    if rng.random() >= world.message_fault_rate:
        send()
        return
    how = rng.choice(["lost", "twice", "late"])
    if how == "twice":
        send()
    if how != "lost":
        later(rng.choice([0.0, rng.uniform(0, 0.1), rng.uniform(0, 15)]), send)


class NoisyConnections(WorkerConnections):
    """Connections to workers that may lose, duplicate or delay Assign, Kill and Sync. A delayed
    message is never sent on a later connection."""

    def __init__(self, world: World, *args: Any) -> None:
        super().__init__(*args)
        self._world = world

    def send(self, session: int, message: Message) -> None:
        said, connection = super().send, self._control.get(session)

        def send() -> None:
            if self._control.get(session) is connection:
                said(session, message)

        send_with_faults(self._world, current().call_later, send)


class NoisyLink(ServerLink):
    """A connection to the server that may lose, duplicate or delay reports and Synced. A delayed
    message is never sent on a later connection."""

    simulated_world: ClassVar[World]

    def send(self, message: Message, *, at_once: bool = False) -> None:
        connection = self._control
        loop = current()

        def send() -> None:
            if connection is not None:
                connection.send(message, at_once=at_once)

        send_with_faults(self.simulated_world, loop.call_later, send)
