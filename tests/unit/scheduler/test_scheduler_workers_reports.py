"""Tests that what workers report is acknowledged after the commit, and not before."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec import msgpack

from grampus.domain.run import AttemptState
from grampus.domain.training.outcome import KeptFiles
from grampus.domain.training.unlisted_files import MAX_UNLISTED_BYTES
from grampus.domain.workflow import Shell, Task
from grampus.errors import NoQuorum, ProtocolError
from grampus.ledger.runs.commands import ReportAttempt
from grampus.ledger.services.commands import ReportHealth
from grampus.protocol import Ack, EndpointHealth, Health, HealthAck, Report
from grampus.scheduler.workers.reports import ReportWriter
from grampus.scheduler.workers.unlisted_files import UnlistedTotals
from tests.unit.scheduler.test_scheduler_workers_connections import Clock, Line, a_roster, register


class Worker(Line):
    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.received: list[Any] = []
        self.heard = asyncio.Event()

    def send(self, message: Any) -> None:
        self.received.append(message)
        self.heard.set()


class Log:
    """Refuses the first proposal."""

    def __init__(self, *answers: object) -> None:
        self.written: list[Any] = []
        self.refused = asyncio.Event()
        self._answers = list(answers)

    async def propose(self, *commands: Any) -> list[object]:
        if not self.refused.is_set():
            self.refused.set()
            raise NoQuorum("no majority")
        self.written.extend(commands)
        return self._answers


def test_health_is_written_with_the_other_reports_and_acknowledged_after_the_commit() -> None:
    async def scenario() -> None:
        log: Any = Log("done", "done", "stale")
        clock = Clock()
        writer = ReportWriter(log, clock)
        roster, _, _ = a_roster(clock)
        roster._report_writer = writer
        worker: Any = Worker("w1")
        await register(roster, worker)
        ended = Report(7, 1, AttemptState.FAILED, 5)
        changed = [EndpointHealth(2, 1, True, 4000), EndpointHealth(3, 8, False, 4001, "refused")]
        roster.on_messages(worker, [ended, Health(7, changed, "10.0.0.1:8473")])
        task = asyncio.create_task(writer.run())
        await log.refused.wait()
        assert (log.written, worker.received) == ([], [])
        # The worker repeats what nobody has acknowledged.
        roster.on_messages(worker, [ended, Health(7, changed, "10.0.0.1:8473")])
        await worker.heard.wait()
        first, *health = log.written
        assert isinstance(first, ReportAttempt)
        assert health == [
            ReportHealth(0, 7, 2, 1, True, 4000, "10.0.0.1:8473", ""),
            ReportHealth(0, 7, 3, 8, False, 4001, "10.0.0.1:8473", "refused"),
        ]
        assert worker.received == [Ack(7, [1], []), HealthAck(7, [(2, 1), (3, 8)])]
        task.cancel()

    asyncio.run(scenario())


def test_a_worker_can_report_only_the_health_of_its_own_endpoints() -> None:
    async def scenario() -> None:
        roster, _, (worker, _) = a_roster(Clock())
        await register(roster, worker)
        with pytest.raises(ProtocolError, match="own session"):
            roster.on_messages(worker, [Health(8, [EndpointHealth(2, 1, True, 4000)])])

    asyncio.run(scenario())


def test_unlisted_files_fail_the_attempt_that_takes_its_run_over_the_limit() -> None:
    third, queries = MAX_UNLISTED_BYTES // 3, Mock()
    queries.database.value.side_effect = lambda sql, key: f"run of session {key[0]}"
    # An earlier leader has recorded a third of the limit, and a task's listed files.
    stored = msgpack.encode(KeptFiles("a", third, 1))
    queries.database.query.return_value = [(0, stored), (1, stored)]
    queries.run_inputs.return_value = "flow", 1
    queries.graph().task = [Task("a", Shell("")), Task("b", Shell(""), files=("x",))].__getitem__
    check = UnlistedTotals(queries).check

    def report(session: int, n: int, listed: int = 0) -> Report:
        files = KeptFiles("b", third + listed, 1)
        return check(Report(session, n, AttemptState.SUCCEEDED, 5, files=files, unlisted=third))

    fitting = [report(7, 1), report(7, 1), report(7, 2), report(8, 1), report(7, 2)]
    assert {each.state for each in fitting} == {AttemptState.SUCCEEDED}
    failed = report(7, 3)
    assert (failed.state, failed.files, "`scratch`" in failed.error) == ("FAILED", None, True)
    assert report(7, 4, listed=9).files is not None
