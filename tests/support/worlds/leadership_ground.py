"""A leadership for tests, on a replica that can fail at any time, with a simulated worker."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from grampus.consensus.interfaces import Listener, Stopped
from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.domain.run import AttemptState, Value
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.errors import NoQuorum, NotLeader, OutcomeUnknown, Overloaded
from grampus.ledger.keys.queries import KeyQueries
from grampus.ledger.ledger import Ledger
from grampus.ledger.proposer import Proposer
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    OpenWorkerSession,
    ReportAttempt,
    SubmitRun,
    encode_command,
    pack_definition,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import Assign, Message, Sync
from grampus.scheduler.core.inputs import SchedulerInput, WorkerConnected, WorkerSynced
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.stall_detector import StallDetector
from grampus.scheduler.driver import SchedulerDriver
from grampus.scheduler.leadership import Leadership
from grampus.scheduler.state_loader import StateLoader
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.workers.assignments import AssignmentBuilder
from grampus.scheduler.workers.endpoint_contexts import EndpointContexts
from grampus.storage.sqlite import Database
from tests.support.simulators.node.invariants.scheduler_core import check

RUN = "aaaaaaaaaaaa"


async def until(what: Callable[[], object]) -> None:
    """Lets other tasks run until the condition is true. `a_stage` sets the time limit."""
    for _ in range(1_000_000):
        if what():
            return
        await asyncio.sleep(0)
    raise AssertionError("it never comes")


class Clock:
    def now(self) -> int:
        return 1_000

    def ticks(self) -> int:
        return 0

    def synchronised(self) -> bool:
        return False


class UnreliableReplica:
    """A replica with a real ledger. `mood` returns the outcome of each proposal:

    `taken`; `busy`, `no-quorum`, `elsewhere` (nothing happened); `lost` and `late` (no answer: it
    never happens, or it does before the next read barrier)."""

    def __init__(self, path: Path, mood: Callable[[], str] = lambda: "taken") -> None:
        self.ledger = Ledger(path)
        self.mood = mood
        self.term = 1
        self.is_leader = False
        self.leader_address: str | None = None
        self.in_flight = 0
        self.failed = False
        self.barriers = 0
        self._led = asyncio.Event()
        self._over = asyncio.Event()
        self._listeners: list[Listener] = []
        self._late: list[list[bytes]] = []

    # -- control by the test

    def lead(self) -> None:
        self.term += 1
        self.is_leader, self.leader_address = True, None
        self._over.clear()
        self._led.set()

    def depose(self) -> None:
        """Makes another server lead, in a new term."""
        self.term += 1
        self.is_leader, self.leader_address = False, "127.0.0.1:9"
        self._led.clear()
        self._over.set()

    def fail(self) -> None:
        self.failed = True
        self.depose()
        self._led.set()

    def apply(self, commands: Sequence[bytes]) -> list[object]:
        index = self.ledger.applied_index + 1
        answers, facts = self.ledger.apply(index, self.term, commands)
        for listener in self._listeners:
            listener(index, facts)
        return answers

    # -- Replica

    async def propose(self, commands: Sequence[bytes]) -> list[object]:
        await asyncio.sleep(0)
        if self.failed:
            raise Stopped("the log has stopped")
        match self.mood():
            case "busy":
                raise Overloaded("too much waits")
            case "no-quorum":
                raise NoQuorum("no majority")
            case "elsewhere":
                raise NotLeader("somebody else leads")
            case "lost":
                raise OutcomeUnknown("no answer")
            case "late":
                self._late.append(list(commands))
                raise OutcomeUnknown("no answer")
        answers = self.apply(commands)
        await asyncio.sleep(0)
        return answers

    async def confirm_leadership(self) -> None:
        if self.failed:
            raise Stopped("the log has stopped")

    async def read_barrier(self) -> None:
        self.barriers += 1
        if self.failed:
            raise Stopped("the log has stopped")
        if self.barriers % 3 == 0:
            raise NoQuorum("not now")
        late, self._late = self._late, []
        for commands in late:
            self.apply(commands)

    async def wait_until_leader(self) -> None:
        await self._led.wait()
        if self.failed:
            raise Stopped("the log has stopped")

    async def wait_for_leader(self) -> None:
        return

    async def wait_until_leadership_lost(self, term: int) -> None:
        if self.is_leader and self.term == term:
            await self._over.wait()

    def subscribe(self, listener: Listener) -> None:
        self._listeners.append(listener)

    @property
    def applied_index(self) -> int:
        return self.ledger.applied_index


class SimulatedWorker:
    """Connections with one worker, which finishes each attempt immediately."""

    def __init__(self, replica: UnreliableReplica) -> None:
        self.replica = replica
        self.session = 0
        self.stall_detector = StallDetector(0)
        self.assigned: list[tuple[int, int]] = []
        self.dismissed: list[str] = []
        #: While set, the worker does nothing.
        self.idle = False
        self.happened: Callable[[list[SchedulerInput]], None]

    def send(self, session: int, message: Message) -> None:
        if isinstance(message, Assign):
            self.assigned.append((session, message.n))
            if not self.idle:
                self.finish(message.n)
        elif isinstance(message, Sync):
            missing = tuple(n for n in message.live if (session, n) not in self.assigned)
            self.happened([WorkerSynced(session, missing)])

    def send_all(self, message: Message) -> None:
        return

    def finish(self, n: int, output: Value | None = None) -> None:
        report = ReportAttempt(
            1_000, self.session, n, AttemptState.SUCCEEDED, 1_000, 0, "", (), output, 0, 0
        )
        self.replica.apply([encode_command(report)])


class Checked(Scheduler):
    def step(self, now: int, inputs: Any, *args: Any, **kwargs: Any) -> Any:
        turn = super().step(now, inputs, *args, **kwargs)
        check(self)
        return turn


class Stage:
    def __init__(self, folder: Path) -> None:
        path = folder / "ledger.db"
        self.replica = UnreliableReplica(path)
        self.worker = SimulatedWorker(self.replica)
        self.readers = Database.open(path, readonly=True)
        office_readers, graphs = Database.open(path, readonly=True), GraphCache()
        self.opened = (self.readers, office_readers, self.replica.ledger)
        loading, queries = StateLoader(office_readers, graphs), RunQueries(office_readers, graphs)
        replica: Any = self.replica
        worker: Any = self.worker
        proposer = Proposer(replica)
        contexts = EndpointContexts(
            "token", KeyQueries(office_readers), lambda: "http://n1:8470", lambda: 0
        )
        #: Stores a blob for an assignment.
        self.keep_blob: Callable[[bytes], str] = lambda data: ""
        #: The services of all leaderships so far.
        self.services: list[Service] = []

        def appoint() -> SchedulerDriver:
            return SchedulerDriver(
                proposer,
                loading,
                AssignmentBuilder(
                    queries, lambda data: self.keep_blob(data), contexts, lambda: 1_000
                ),
                worker,
                TrustedClock(Clock()),
            )

        def hire() -> list[Service]:
            self.services.append(Service())
            return self.services[-1:]

        self.leadership = Leadership(
            "n1",
            replica,
            proposer,
            Clock(),
            make_driver=appoint,
            disconnect_workers=self._dismiss,
            make_services=hire,
        )
        self.worker.happened = self.leadership.add_inputs

    def close(self) -> None:
        for each in self.opened:
            each.close()

    def _dismiss(self, reason: str) -> None:
        self.worker.dismissed.append(reason)

    def happened(self, *events: SchedulerInput) -> None:
        self.leadership.add_inputs(events)

    def prepare(self, *tasks: Task) -> None:
        """Submits a run of these tasks, and registers a worker with two slots."""
        content = Workflow("w", tasks).content()
        self.replica.apply(
            [
                encode_command(ApplyWorkflow(1, "w", pack_definition(content))),
                encode_command(SubmitRun(1, RUN, "w", 1, b"{}", "request", 0, 1)),
            ]
        )
        (self.worker.session,) = self.replica.apply(  # type: ignore[assignment]
            [encode_command(OpenWorkerSession(1, "w1", "i", "m", "b", True, "default", 2))]
        )

    async def connect(self) -> None:
        """Connects the worker, which is needed in each leadership."""
        await until(lambda: self.leadership.is_open)
        self.happened(WorkerConnected(self.worker.session, definitions=DEFINITIONS_VERSION))

    def states(self) -> list[str]:
        return [
            row[0] for row in self.readers.query("SELECT state FROM task_run ORDER BY run, idx")
        ]

    async def until_done(self) -> None:
        await until(lambda: set(self.states()) == {"SUCCEEDED"})

    async def until_held(self, but: int = 0) -> None:
        await until(lambda: self.leadership.epoch not in (0, but))


class Service:
    def __init__(self) -> None:
        self.epoch = 0
        self.heard: list[object] = []
        self.over = self.stopped = False
        #: An exception of it ends `run`.
        self.failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def on_commit(self, index: int, events: Sequence[object]) -> None:
        self.heard.extend(events)

    async def run(self, epoch: int) -> None:
        self.epoch = epoch
        try:
            await self.failure
        finally:
            self.over = True

    def stop(self) -> None:
        self.stopped = True


@asynccontextmanager
async def a_stage(folder: Path) -> AsyncIterator[Stage]:
    stage = Stage(folder)
    async with asyncio.timeout(60):
        running = asyncio.create_task(stage.leadership.run())
        try:
            yield stage
        finally:
            running.cancel()
            (error,) = await asyncio.gather(running, return_exceptions=True)
            assert isinstance(error, asyncio.CancelledError), error
            stage.close()


def play(folder: Path, scenario: Callable[[Stage], Coroutine[Any, Any, None]]) -> None:
    async def main() -> None:
        async with a_stage(folder) as stage:
            await scenario(stage)

    asyncio.run(main())


def wide(count: int) -> tuple[Task, ...]:
    return tuple(Task(f"t{i}", Shell("true"), max_lost=100) for i in range(count))
