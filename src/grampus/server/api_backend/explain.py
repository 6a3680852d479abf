"""Explains for the API why a run or a task waits.

An explanation combines the state of the run in the ledger, the state of the scheduler, and the
output on the worker: its size, and its last line if the task is an endpoint that does not answer.
Only the leader has a scheduler.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from types import MappingProxyType

import msgspec
from msgspec.structs import replace

from grampus.api.backend import LogReading
from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.errors import GrampusError, ProtocolError
from grampus.ledger.following.deadlocks import find_deadlock
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.reader_pool import RunReaders
from grampus.ledger.runs.queries.retry_advice import read_retry_advice
from grampus.ledger.runs.reason_codes import Explanation, Reason
from grampus.ledger.runs.run_status import RunStatus, TaskStatus
from grampus.protocol import ExplanationResponse, GetExplanation, ReadLog
from grampus.scheduler.core.scheduler import Scheduler
from grampus.scheduler.core.waiting_reasons.explain import explain
from grampus.scheduler.trusted_clock import TrustedClock
from grampus.scheduler.work.background_work import WorkKey
from grampus.server.api_backend.leader import LEADER_TIMEOUT_S, LeaderClient
from grampus.server.api_backend.node_status import NodeStatus

#: How long a worker may take to return size and end of the output of an attempt, in seconds.
SIZE_TIMEOUT_S = 2.0
#: How much of the end of an output is read for its last line, in bytes, and how much of the line is
#: shown, in characters.
MAX_TAIL_BYTES, MAX_LINE_LENGTH = 2_000, 300
#: Codes of the reasons to which the last line of the output is added.
_WITH_LINE = ("not-answering", "retry-due")

#: Codes of the reasons for which a task waits for work of the leader.
_WORK = ("deciding", "elements")

_DECODER = msgspec.msgpack.Decoder(Explanation)


def last_line(output: bytes) -> str:
    """Returns the last line that is not empty, without control characters."""
    lines = [line for line in output.decode(errors="replace").splitlines() if line.strip()]
    text = "".join(c if c.isprintable() else " " for c in lines[-1]) if lines else ""
    return text.strip()[:MAX_LINE_LENGTH]


def read_advice(queries: RunQueries, run: str, state: RunState) -> list[Reason]:
    """Returns the reasons that depend on other runs, and that only a user can remove."""
    with queries.database.transaction():
        deadlock = None if state in FINAL_RUN else find_deadlock(queries, run)
        retry = read_retry_advice(queries.database, run, state)
    return [reason for reason in (deadlock, retry) if reason is not None]


class LocalExplainer:
    """Explains a run from the ledger and the scheduler of this server, and asks the worker of a
    running task for the size of its output. If this server does not lead, it has no scheduler, and
    only the ledger is used."""

    def __init__(
        self,
        reads: RunReaders,
        scheduler: Callable[[], Scheduler | None],
        read_log: LogReading,
        clock: TrustedClock,
        delays: Mapping[WorkKey, str] = MappingProxyType({}),
    ) -> None:
        """`delays` are the reasons for which the leader cannot do its work for tasks."""
        self._delays = delays
        self._reads = reads
        self._scheduler = scheduler
        self._read_log = read_log
        self._clock = clock

    async def __call__(self, run: str, task: str | None) -> Explanation | None:
        status = await self._reads.query(RunQueries.run_status, run, task)
        if status is None:
            return None
        found = explain(self._scheduler(), status, self._clock.now(), self._clock.doubt)
        found = self._with_delays(found, status)
        if advice := await self._reads.query(read_advice, run, status.run.state):
            found = replace(found, reasons=(*found.reasons, *advice))
        if len(status.tasks) == 1 and status.tasks[0].endpoint is not None:
            found = await self._with_last_line(found, status.tasks[0])
        if task is None or found.tasks[0].state != TaskState.RUNNING:
            return found
        one, *elements = found.tasks  # A `map` is followed by an element that waits.
        written = await self._written_bytes(run, status.tasks[0])
        return replace(found, tasks=(replace(one, written=written), *elements))

    def _with_delays(self, found: Explanation, status: RunStatus) -> Explanation:
        """Adds why the leader cannot do its work for these tasks."""
        delays = {index: text for (run, index, _), text in self._delays.items() if run == found.run}
        if not delays:
            return found
        tasks = []
        for task, explained in zip(status.tasks, found.tasks, strict=True):
            reasons = tuple(
                replace(reason, text=f"{reason.text}; {delays[task.index]}")
                if reason.code in _WORK and task.index in delays
                else reason
                for reason in explained.reasons
            )
            tasks.append(replace(explained, reasons=reasons))
        return replace(found, tasks=tuple(tasks))

    async def _with_last_line(self, found: Explanation, task: TaskStatus) -> Explanation:
        """Adds the last line of the output to the reason why an endpoint does not answer."""
        (one,) = found.tasks
        if not one.reasons or one.reasons[0].code not in _WITH_LINE:
            return found
        line = await self._last_line(found.run, task)
        if not line or line in one.reasons[0].text:
            return found
        first = replace(one.reasons[0], text=f"{one.reasons[0].text}; its last output: {line}")
        return replace(found, tasks=(replace(one, reasons=(first, *one.reasons[1:])),))

    async def _last_line(self, run: str, task: TaskStatus) -> str:
        """Returns the last line of stderr, else of stdout; "" if there is none, or if the worker
        does not answer in time."""
        last, line = task.last, ""
        if last is None:
            return line
        with suppress(GrampusError, TimeoutError):
            async with asyncio.timeout(SIZE_TIMEOUT_S):
                for stream in ("stderr", "stdout"):
                    request = ReadLog(
                        last.session, last.n, run, task.name, last.attempt, stream, 0, 0
                    )
                    start = max((await self._read_log(request)).size - MAX_TAIL_BYTES, 0)
                    request = replace(request, offset=start, limit=MAX_TAIL_BYTES)
                    line = line or last_line((await self._read_log(request)).data)
        return line

    async def _written_bytes(self, run: str, task: TaskStatus) -> int | None:
        """Returns the size of stdout and stderr together in bytes, or None if the worker does not
        answer in time."""
        last, total = task.last, 0
        if last is None:
            return None
        try:
            async with asyncio.timeout(SIZE_TIMEOUT_S):
                for stream in ("stdout", "stderr"):
                    request = ReadLog(
                        last.session, last.n, run, task.name, last.attempt, stream, 0, 0
                    )
                    total += (await self._read_log(request)).size
        except (GrampusError, TimeoutError):
            return None
        return total


class ForwardedExplainer:
    """Implements `api.backend.Explain` on any server. If the leader does not answer, the
    explanation is made from the ledger of this server alone."""

    def __init__(self, status: NodeStatus, explainer: LocalExplainer, leader: LeaderClient) -> None:
        self._status = status
        self._explainer = explainer
        self._leader = leader

    async def __call__(self, run: str, task: str | None) -> Explanation | None:
        if self._status.leads():
            return await self._explainer(run, task)
        try:
            answer = await self._leader.request_leader(
                GetExplanation(run, task or ""), LEADER_TIMEOUT_S
            )
        except GrampusError:
            return await self._explainer(run, task)
        if not isinstance(answer, ExplanationResponse):
            raise ProtocolError(
                f"GetExplanation got the unexpected response {type(answer).__name__}"
            )
        return _DECODER.decode(answer.explanation) if answer.explanation else None
