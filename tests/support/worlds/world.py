"""One ledger, one scheduler, no network: what master tests play in."""

from __future__ import annotations

from typing import Any

from grampus.domain.cluster.lease import DEFAULT_LEASE_MS
from grampus.domain.definition.version import DEFINITIONS_VERSION
from grampus.domain.run import AttemptState
from grampus.ledger.ledger import Ledger
from grampus.ledger.runs.commands import (
    BeginLeadership,
    Command,
    OpenWorkerSession,
    Refusal,
    ReportAttempt,
    encode_command,
)
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.protocol import Kill
from grampus.scheduler.core.decisions import SendAssign
from grampus.scheduler.core.inputs import (
    CommandRefused,
    SchedulerInput,
    WorkerConnected,
    WorkerGone,
)
from grampus.scheduler.core.leases import UNREACHABLE_AFTER_MS
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.state_loader import StateLoader
from tests.support.simulators.node.invariants.scheduler_core import check


class World:
    """One ledger, one scheduler, and the attempts that were assigned and have not ended."""

    def __init__(self, slots: int = 3) -> None:
        self.ledger = Ledger(None)
        self.loader = StateLoader(self.ledger.database, GraphCache())
        self.now = 1_000
        #: By how much the time since boot is ahead of the wall clock.
        self.skew = 0
        self.log: list[list[bytes]] = []
        self.pending: list[SchedulerInput] = []
        self.attempts: dict[tuple[int, int], SendAssign] = {}
        self.started: list[tuple[str, int, int]] = []
        (epoch,) = self.propose(BeginLeadership(self.now, "n1", 1))
        self.scheduler = Scheduler(epoch)
        self.worker(slots)

    def worker(self, slots: int) -> None:
        instance = f"i{len(self.log)}"
        self.opening = OpenWorkerSession(
            self.now, "w1", instance, "m", "b", True, "default", slots, leased=True
        )
        (self.session,) = self.propose(self.opening)
        self.pending.append(WorkerConnected(self.session, definitions=DEFINITIONS_VERSION))

    def fall_silent(self) -> None:
        """The worker is not heard until the leases of all it has are over; then it is back."""
        self.pending.append(WorkerGone(self.session))
        self.turn()
        for ms in (UNREACHABLE_AFTER_MS, DEFAULT_LEASE_MS - UNREACHABLE_AFTER_MS):
            self.now += ms
            self.turn()
        self.propose(self.opening)
        self.pending.append(WorkerConnected(self.session, definitions=DEFINITIONS_VERSION))

    def fall_silent_now(self) -> None:
        """The worker is gone for good."""
        self.pending.append(WorkerGone(self.session))
        self.turn()

    def propose(self, *commands: Command) -> list[Any]:
        data = [encode_command(c) for c in commands]
        self.log.append(data)
        answers, facts = self.ledger.apply(len(self.log), 1, data)
        self.events = facts
        self.pending.extend(facts)  # type: ignore[arg-type]
        return answers

    def turn(self) -> None:
        """Steps until nothing is left to react to; bounded."""
        for _ in range(1_000):
            events, self.pending = self.loader.complete(self.pending), []
            turn = self.scheduler.step(self.now, events, uptime=self.now + self.skew)
            check(self.scheduler)
            self.wake_at = turn.wake_at
            self.carry_out(turn.messages)
            if not turn.commands:
                if not self.pending:
                    return
                continue
            answers = self.propose(*turn.commands)
            for command, answer in zip(turn.commands, answers, strict=True):
                if isinstance(answer, Refusal):
                    self.pending.append(CommandRefused(command, answer))
        raise AssertionError("the scheduler does not come to rest")

    def carry_out(self, messages: tuple[Any, ...]) -> None:
        for message in messages:
            match message:
                case SendAssign(session=session, n=n):
                    assert (session, n) not in self.attempts, "assigned twice"
                    self.started.append((message.run, message.index, message.attempt))
                    self.attempts[(session, n)] = message
                case Kill(session=session, n=n):
                    if (session, n) in self.attempts:
                        self.report(session, n, AttemptState.CANCELLED)

    def report(
        self, session: int, n: int, state: AttemptState, exit: int | None = 0, error: str = ""
    ) -> Any:
        self.attempts.pop((session, n), None)
        (answer,) = self.propose(
            ReportAttempt(self.now, session, n, state, self.now, exit, error, (), None, 0, 0)
        )
        return answer

    def queries(self) -> RunQueries:
        return RunQueries(self.ledger.database, GraphCache())
