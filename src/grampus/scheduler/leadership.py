"""Runs the scheduler and its services on this server while its replica leads.

Each leadership starts without any state of an earlier one: it commits a `BeginLeadership` command,
whose log index is the epoch, and reads the ledger. Commands of an earlier leadership that are
committed later do no harm: the ledger refuses them by their epoch, or they are compare-and-set
operations.

The loss of leadership is no error. `Leadership.run` then stops the services, disconnects the
workers and waits until the replica leads again.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Any, Protocol

from grampus.clock import Clock
from grampus.consensus.interfaces import Replica, Stopped
from grampus.domain.cluster.pace import barrier_gap_s
from grampus.errors import GrampusError, OutcomeUnknown, Overloaded, first_error
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import BeginLeadership, Command, Refusal
from grampus.scheduler.core.inputs import SchedulerInput
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.driver import SchedulerDriver
from grampus.scheduler.proposing import LeadershipLost
from grampus.scheduler.routine_events import without_routine
from grampus.scheduler.shared_barrier import SharedBarrier

log = logging.getLogger("grampus.master")

#: Time between two attempts to begin leadership, in seconds.
RETRY_INTERVAL_S = 0.05
#: How long the registration of a worker waits for the end of an election, and after that for the
#: scheduler of this server, in seconds. The first limit is short, because another server may
#: already know the leader.
ELECTION_TIMEOUT_S, OPEN_TIMEOUT_S = 0.5, 2.0


class LeaderService(Protocol):
    """Service that runs beside the scheduler. Each leadership creates its own services."""

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        """Handles the events of a committed log entry, as far as `without_routine` leaves any.
        It may be called before `run`."""

    async def run(self, epoch: int) -> None:
        """Runs until it is cancelled or stopped. May raise LeadershipLost."""

    def stop(self) -> None:
        """Makes the service begin nothing new."""


class Leadership:
    """Runs one leadership after the other. All methods are called on the event loop."""

    def __init__(
        self,
        node: str,
        replica: Replica,
        proposer: Proposer,
        clock: Clock,
        *,
        make_driver: Callable[[], SchedulerDriver],
        disconnect_workers: Callable[[str], None],
        make_services: Callable[[], Sequence[LeaderService]] = tuple,
        background_tasks: Sequence[Callable[[], Coroutine[Any, Any, None]]] = (),
    ) -> None:
        """`make_driver` and `make_services` are called for each leadership, and `background_tasks`
        are started for each. `disconnect_workers` gets the reason when a leadership ends."""
        self._node = node
        self._replica = replica
        self._proposer = proposer
        self._clock = clock
        self._make_driver = make_driver
        self._disconnect_workers = disconnect_workers
        self._make_services = make_services
        self._background_tasks = background_tasks
        self._driver: SchedulerDriver | None = None
        self._services: Sequence[LeaderService] = ()
        #: Set by the owner in a cluster: see `RaftReplica.wait_out_doubt`.
        self.wait_out_doubt: Callable[[], Awaitable[None]] | None = None
        self._barrier = SharedBarrier(
            self._ask_majority, lambda: barrier_gap_s(self._count_workers())
        )
        #: Set while the scheduler accepts inputs, and so while workers can register.
        self._open = asyncio.Event()
        #: Set by `stop`: nothing new is started.
        self.stopping = False
        #: Log index of the BeginLeadership command, or 0 while this server does not lead.
        self.epoch = 0
        #: Set while the scheduler runs.
        self.held = asyncio.Event()
        replica.subscribe(self._on_commit)

    # -- for other components -------------------------------------------------------------------

    @property
    def scheduler(self) -> Scheduler | None:
        """The state of the scheduler for explanations. None while this server does not lead."""
        return None if self._driver is None else self._driver.scheduler

    @property
    def is_open(self) -> bool:
        """Returns True if workers can register here."""
        return self._open.is_set()

    async def wait_open(self) -> bool:
        """Returns `is_open`, but waits for the end of an election, and for a leadership that is
        about to begin here."""
        if self.wait_out_doubt is not None:
            # A worker that is sent back to a frozen leader would use up its leases there.
            await self.wait_out_doubt()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(ELECTION_TIMEOUT_S):
                await self._replica.wait_for_leader()
        if not self.is_open and self._replica.is_leader:
            try:
                async with asyncio.timeout(OPEN_TIMEOUT_S):
                    await self._open.wait()
            except TimeoutError:
                pass
        return self.is_open

    async def confirm_leadership(self) -> bool:
        """Returns True if a majority has confirmed, after the call, that this server still leads.

        Only after that is a keep-alive valid: a later leader starts to count the time of each lease
        after this confirmation."""
        replica, term = self._replica, self._replica.term
        if not (self.is_open and replica.is_leader):
            return False
        try:
            await self._barrier.wait()
        except GrampusError:
            return False
        # The barrier also passes if another server leads by now, so the term must be the same.
        return self.is_open and replica.is_leader and replica.term == term

    async def _ask_majority(self) -> None:
        """Nothing replaces an attempt before this leader has applied its loss, so a keep-alive
        needn't wait for `apply`. But earlier leaders may have replaced one: their entries are only
        known to be applied once this leadership has its epoch."""
        if self.epoch:
            await self._replica.confirm_leadership()
        else:
            await self._replica.read_barrier()

    def _count_workers(self) -> int:
        scheduler = self.scheduler
        return 0 if scheduler is None else len(scheduler.workers)

    def add_inputs(self, inputs: Iterable[SchedulerInput]) -> None:
        """Queues inputs for the scheduler. Ignored while this server does not lead, because a new
        leadership starts without connected workers."""
        if self._driver is not None:
            self._driver.add_inputs(inputs)

    async def propose_reports(self, *reports: Command) -> list[object]:
        """Proposes reports like `SchedulerDriver.propose_reports`, or without early starts if this
        server does not lead."""
        if self._driver is None:
            return await self._proposer.propose(*reports)
        return await self._driver.propose_reports(reports)

    def stop(self) -> None:
        """Starts no more attempts and schedules. Running attempts are still managed."""
        self.stopping = True
        if self._driver is not None:
            self._driver.stop()
        for service in self._services:
            service.stop()

    # -- the leaderships ------------------------------------------------------------------------

    async def run(self) -> None:
        """Runs until it is cancelled. Raises Stopped when the replica has ended, and the unexpected
        errors of services."""
        # The last task of each group runs in the body of the `async with`. In Python 3.11 and 3.12,
        # a task stays marked as cancelled if another one fails while the group only waits.
        while True:
            await self._replica.wait_until_leader()
            term = self._replica.term
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._wait_until_deposed(term))
                    await self._lead(term)
            except* (LeadershipLost, Stopped, OutcomeUnknown, Overloaded) as reasons:
                # If the replica has ended, the next `wait_until_leader` raises Stopped. After
                # Overloaded, when a service could not read the ledger, this server leads again.
                log.warning("leadership has ended: %s", first_error(reasons))
            # A group that fails does not report a cancellation that arrived at the same moment.
            me = asyncio.current_task()
            if me is not None and me.cancelling():
                raise asyncio.CancelledError

    async def _wait_until_deposed(self, term: int) -> None:
        await self._replica.wait_until_leadership_lost(term)
        # Raised in the task group of `run`, which then cancels the leadership.
        raise LeadershipLost(f"this server is no longer the leader: its term {term} is over")

    async def _lead(self, term: int) -> None:
        """Runs one leadership in the given Raft term. Always ends with an exception."""
        try:
            # Events and workers are accepted from here on, so that none is missed while the state
            # is read.
            driver = self._driver = self._make_driver()
            services = self._services = self._make_services()
            if self.stopping:
                self.stop()
            self._open.set()
            epoch = await self._begin_leadership(term)
            await driver.begin(epoch)
            self.epoch = epoch
            self.held.set()
            async with asyncio.TaskGroup() as group:
                for service in services:
                    group.create_task(service.run(epoch))
                for background_task in self._background_tasks:
                    group.create_task(background_task())
                group.create_task(driver.send_long_assignments())
                await driver.run()
        finally:
            self.held.clear()
            self._open.clear()
            self.epoch, self._driver, self._services = 0, None, ()
            self._disconnect_workers(
                "the server is stopping" if self.stopping else "this server is no longer the leader"
            )

    async def _begin_leadership(self, term: int) -> int:
        """Commits BeginLeadership and returns its log index, the epoch. Retries until it succeeds,
        because the log may be full of the requests of clients, which need no scheduler.

        If the command is committed twice, the later epoch is valid. Raises LeadershipLost when the
        term is over."""
        while True:
            command = BeginLeadership(self._clock.now(), self._node, term)
            try:
                (epoch,) = await self._proposer.propose(command)
            except Stopped:
                raise
            except GrampusError:
                await asyncio.sleep(RETRY_INTERVAL_S)
                continue
            if isinstance(epoch, Refusal):
                await asyncio.sleep(RETRY_INTERVAL_S)
                raise LeadershipLost(epoch.reason)
            assert isinstance(epoch, int)
            return epoch

    def _on_commit(self, index: int, events: Sequence[object]) -> None:
        """Passes the events of committed entries to the scheduler and its services."""
        if self._driver is not None:
            self._driver.on_commit(index, events)
            if notable := without_routine(events):
                self._driver.forget_outdated(notable)
                for service in self._services:
                    service.on_commit(index, notable)
