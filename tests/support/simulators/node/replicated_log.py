"""Simulates a durable log with a real ledger. Its server leads, except while another one does.

As in `consensus.single_node`, all waiting proposals become one entry. It is written, synced and
applied, and then answered. A killed process loses entries that it had not written, and a power cut
removes entries that were not synced. The ledger contains all applied entries; a power cut may set
it back to any older state."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from grampus.consensus.interfaces import Listener, Stopped
from grampus.errors import NoQuorum, NotLeader, OutcomeUnknown, Overloaded
from grampus.ledger.ledger import Ledger
from grampus.ledger.versions import OLDEST_APPLIED
from tests.support.simulators.node.invariants.node import NodeInvariants
from tests.support.simulators.world.world import ProcessLoop, World

#: Maximum number of commands in one entry, and of commands without an answer.
MAX_ENTRY_COMMANDS, MAX_IN_FLIGHT = 500, 4096


class Disk:
    """Log and ledger, which survive the processes."""

    def __init__(self, world: World, invariants: NodeInvariants) -> None:
        self.world = world
        self.invariants = invariants
        self.entries: list[tuple[int, list[bytes]]] = []
        #: Number of entries that are durable.
        self.synced = 0
        self.term = 0
        self.ledger = Ledger(None)
        #: The newest apply version that the installed program supports.
        self.program_version = OLDEST_APPLIED

    def crash(self, power: bool) -> None:
        """Removes a random number of the last entries that may be lost. A power cut also sets the
        ledger back."""
        keep = self.synced if power else self.ledger.applied_index
        keep = self.world.rng.randint(max(keep, self.synced), len(self.entries))
        if keep < len(self.entries):
            self.world.record(
                f"lost: {len(self.entries) - keep} log entries that were not answered"
            )
        del self.entries[keep:]
        self.synced = min(self.synced, keep)
        if power:
            self.ledger.close()
            self.ledger = Ledger(None)
            back = self.world.rng.randint(0, self.synced)
            for index in range(1, back + 1):
                self.ledger.apply(index, *self.entries[index - 1])

    def apply_next(self) -> tuple[list[object], list[object]]:
        """Applies the next entry. Returns its results and events."""
        index = self.ledger.applied_index + 1
        answers, events = self.ledger.apply(index, *self.entries[index - 1])
        self.invariants.on_applied(self.ledger, events)
        return answers, events


class SimLog:
    """Implements `Replica` for one process."""

    def __init__(self, loop: ProcessLoop, disk: Disk) -> None:
        self._loop = loop
        self._disk = disk
        self._world = loop.world
        self._listeners: list[Listener] = []
        self._waiting: list[tuple[list[bytes], asyncio.Future[list[object]]]] = []
        #: Proposals in the entry that is being written, and whether there is one.
        self._being_written: list[tuple[list[bytes], asyncio.Future[list[object]]]] = []
        self._is_writing = False
        self._stopped = False
        self._in_flight = 0
        #: Until this virtual time half of the proposals are refused as if the log were overloaded.
        self.refuse_until = 0.0
        self._drained = asyncio.Event()
        self._leads, self._leadership_lost = asyncio.Event(), asyncio.Event()
        self._leads.set()
        while disk.ledger.applied_index < len(disk.entries):
            disk.apply_next()
        disk.synced = len(disk.entries)
        disk.term += 1
        self._term = disk.term
        self._applied = disk.ledger.applied_index

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        if self._stopped:
            raise Stopped("the log is closed")
        if not commands:
            return []
        self._disk.ledger.check_apply_version(commands)
        full = self._in_flight + len(commands) > MAX_IN_FLIGHT
        if not self._leads.is_set() and self._world.rng.random() < 0.3:
            raise NoQuorum("there is no leader")
        if self._world.time < self.refuse_until:
            full = full or self._world.rng.random() < 0.5
        if full:
            raise Overloaded(f"{self._in_flight} commands wait for the log")
        self._in_flight += len(commands)
        future: asyncio.Future[list[object]] = self._loop.create_future()
        self._waiting.append((list(commands), future))
        self._write()
        return await future

    async def propose_as_leader(self, commands: Sequence[bytes]) -> list[object]:
        return await self.propose(commands)

    def _write(self) -> None:
        if self._is_writing or not self._waiting:
            return
        self._is_writing = True
        batch = [self._waiting.pop(0)]
        count = len(batch[0][0])
        while self._waiting and count + len(self._waiting[0][0]) <= MAX_ENTRY_COMMANDS:
            count += len(self._waiting[0][0])
            batch.append(self._waiting.pop(0))
        self._being_written = batch
        rng = self._world.rng
        slow = rng.random() < 0.03
        self._world.call_after(rng.uniform(0.00002, 0.0002), lambda: self._written(batch, slow))

    def _written(
        self, batch: list[tuple[list[bytes], asyncio.Future[list[object]]]], slow: bool
    ) -> None:
        if not self._loop.alive:
            return
        commands = [command for part, _ in batch for command in part]
        self._disk.entries.append((self._term, commands))
        rng = self._world.rng
        wait = rng.uniform(0.05, 0.5) if slow else rng.uniform(0.0002, 0.003)
        self._world.call_after(wait, lambda: self._synced(batch))

    def _synced(self, batch: list[tuple[list[bytes], asyncio.Future[list[object]]]]) -> None:
        if not self._loop.alive:
            return
        self._disk.synced = len(self._disk.entries)
        answers, events = self._disk.apply_next()
        index = self._disk.ledger.applied_index
        # The event loop is notified a moment later. Before that it may already read the new state.
        self._world.call_after(
            self._world.rng.uniform(0, 0.0005), lambda: self._notify(index, batch, answers, events)
        )

    def _notify(
        self,
        index: int,
        batch: list[tuple[list[bytes], asyncio.Future[list[object]]]],
        answers: list[object],
        events: list[object],
    ) -> None:
        if self._loop.alive:
            self._loop.call_soon(self._on_committed, index, batch, answers, events)
            self._is_writing, self._being_written = False, []
            self._write()

    def _on_committed(
        self,
        index: int,
        batch: list[tuple[list[bytes], asyncio.Future[list[object]]]],
        answers: list[object],
        events: list[object],
    ) -> None:
        self._applied = index
        at = 0
        for commands, future in batch:
            part = answers[at : at + len(commands)]
            at += len(commands)
            self._in_flight -= len(commands)
            if not future.done():
                future.set_result(part)
        for listener in self._listeners:
            listener(index, events)
        if self._stopped and not self._in_flight:
            self._drained.set()

    def lose_leadership(self, seconds: float) -> None:
        """Lets another server lead for some seconds. Some of the waiting proposals fail with
        NotLeader and are never written, others with OutcomeUnknown although they will be
        written."""
        if self._stopped or not self._leads.is_set():
            return
        self._leads.clear()
        self._leadership_lost.set()
        self._new_term()
        rng, dropped = self._world.rng, []
        for page in self._waiting:
            commands, future = page
            if rng.random() < 0.5:
                dropped.append(page)
                self._in_flight -= len(commands)
                self._fail(future, NotLeader("another leader came before it was in the log"))
            elif rng.random() < 0.5:
                self._fail(future, OutcomeUnknown("the leader was lost"))
        self._waiting = [page for page in self._waiting if page not in dropped]
        for _, future in self._being_written:
            if rng.random() < 0.5:
                self._fail(future, OutcomeUnknown("the leader was lost"))
        self._world.call_after(seconds, self._regain_leadership)

    def _fail(self, future: asyncio.Future[list[object]], error: Exception) -> None:
        def fail() -> None:
            if not future.done():
                future.set_exception(error)

        self._loop.call_soon(fail)

    def _regain_leadership(self) -> None:
        if self._loop.alive and not self._stopped:
            self._new_term()
            self._leadership_lost = asyncio.Event()
            self._loop.call_soon(self._leads.set)

    def _new_term(self) -> None:
        self._disk.term += 1
        self._term = self._disk.term

    async def read_barrier(self) -> None:
        if not self._leads.is_set() and self._world.rng.random() < 0.3:
            raise NoQuorum("there is no leader")

    async def confirm_leadership(self) -> None:
        await self.read_barrier()

    async def wait_until_leader(self) -> None:
        if not self._stopped:
            await self._leads.wait()
        if self._stopped:
            raise Stopped("the log is closed")

    async def wait_for_leader(self) -> None:
        return

    async def wait_until_leadership_lost(self, term: int) -> None:
        if self._leads.is_set() and term == self._term:
            await self._leadership_lost.wait()

    def subscribe(self, listener: Listener) -> None:
        self._listeners.append(listener)

    async def close(self) -> None:
        self._stopped = True
        self._leadership_lost.set()
        self._leads.set()
        if self._in_flight:
            await self._drained.wait()

    @property
    def program_version(self) -> int:
        """The newest apply version that the program supports."""
        return self._disk.program_version

    @property
    def leader_address(self) -> str | None:
        return None

    @property
    def is_leader(self) -> bool:
        return self._leads.is_set() and not self._stopped

    @property
    def term(self) -> int:
        return self._term

    @property
    def applied_index(self) -> int:
        return self._applied

    @property
    def in_flight(self) -> int:
        return self._in_flight
