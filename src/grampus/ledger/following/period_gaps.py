"""Finds a period's runs that haven't succeeded, and that nothing has made up for."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from grampus.domain.flow.elements import task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.domain.schedules.periods import QUARTER, Span, clock_reading
from grampus.domain.workflow import StartWorkflow, Task
from grampus.ledger.dates.period_runs import UNDONE
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.failing import NO_TRIAL
from grampus.ledger.runs.former_names import lives_of, present_name
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.tick_history import TickHistory

_ACTIVE = "'QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING'"
_RUN = """
SELECT run.tick, run.seq, id, run.workflow, version, state, reason, ended, params, t.schedule,
    coalesce(o.owner, ''), o.idx
FROM run LEFT JOIN run_tick t ON t.run = id LEFT JOIN origin o ON o.run = id
"""
_IN_PERIOD = f"""{_RUN}
WHERE run.workflow = ? AND +version > ? AND +version <= ? AND run.tick BETWEEN ? AND ?
AND {NO_TRIAL}
"""
_UNDONE = f"""
SELECT tick, run FROM period_run
WHERE name = ? AND quarter BETWEEN ? / {QUARTER} AND ? / {QUARTER} AND state = '{UNDONE}'
"""
_IS_ACCEPTED = f"""
SELECT 1 FROM period_run WHERE name = ? AND quarter = ? / {QUARTER} AND run = ''
UNION ALL SELECT 1 FROM accepted_time WHERE workflow = ? AND ? BETWEEN first AND last AND at >= ?
"""
_LINE = """
WITH RECURSIVE line (id) AS (
    SELECT ? UNION SELECT owner FROM line CROSS JOIN origin ON run = id AND owner != ''
)"""
#: For the run above a sub-run that has a tick: whether it failed, and its tick has since succeeded.
_IS_CALLER_REPAIRED = f"""{_LINE}
SELECT r.state != 'SUCCEEDED'
    AND EXISTS (SELECT 1 FROM data WHERE name = t.workflow AND tick = t.tick AND at >= r.ended)
FROM line CROSS JOIN run_tick t ON t.run = line.id CROSS JOIN run r ON r.id = line.id
"""
_FAILED_VERSIONS = """
SELECT DISTINCT workflow, version FROM run
WHERE state IN ('FAILED', 'CANCELLED') AND tick BETWEEN ? AND ?
"""


class PeriodRun(NamedTuple):
    tick: int
    seq: int
    id: str
    workflow: str = ""
    version: int = 0
    #: "" if the run was deleted.
    state: str = ""
    reason: str = ""
    ended: int | None = 0
    params: bytes = b""
    #: As in `run_tick`; None if it stands for no tick.
    schedule: str | None = ""
    #: The run whose task has started it, and that task.
    owner: str = ""
    owner_task: int | None = None


class PeriodGaps:
    def __init__(self, queries: RunQueries, history: TickHistory, period: Span) -> None:
        self._queries, self._db = queries, queries.database
        self._history, self._period = history, period
        self._name, _, self._task = history.target.partition("/")

    def runs(self) -> Iterator[PeriodRun]:
        """Yields them in the order of their ticks."""
        found, period = {run.id: run for run in self._without_success}, self._period
        for tick, id in self._db.query(_UNDONE, (self._history.target, period.first, period.last)):
            row = self._db.one(f"{_RUN} WHERE id = ?", (id,))
            found[id] = PeriodRun(tick, 0, id) if row is None else PeriodRun(*row)
        for run in sorted(found.values()):
            if not (self._is_done(run) or self._is_left_out(run) or self._is_made_up_for(run)):
                yield run

    def find_caller(self, waiting: str) -> str | None:
        """Returns an active run of the period that may still start the workflow. Those above the
        `waiting` run don't count, because they wait for it."""
        own = {id for (id,) in self._db.query(f"{_LINE} SELECT id FROM line", (waiting,))}
        for id, workflow, version in self._db.query(
            f"SELECT id, workflow, version FROM run WHERE state IN ({_ACTIVE})"
            f" AND tick BETWEEN ? AND ? AND {NO_TRIAL}",
            (self._period.first, self._period.last),
        ):
            if id not in own and self._calls_in(workflow, version):
                return str(id)
        return None

    def failed_callers(self) -> Iterator[tuple[TickHistory, PeriodRun]]:
        """Yields the runs that have ended before their task could start the workflow, each with
        the history of that task."""
        period = self._period
        calls = {
            (present_name(self._db, workflow), task)
            for workflow, version in self._db.query(_FAILED_VERSIONS, (period.first, period.last))
            for task in self._calls_in(workflow, version)
        }
        for name, task in sorted(calls):
            if caller := newest_version(self._queries, name):
                history = TickHistory(self._queries, caller, task)
                whole = TickHistory(self._queries, caller, "")
                for run in PeriodGaps(self._queries, history, period).runs():
                    is_open = run.schedule is None or whole.lacking(run.tick)
                    if run.ended and is_open and self._has_missed_call(run, task):
                        yield history, run

    def _has_missed_call(self, run: PeriodRun, task: str) -> bool:
        graph = self._queries.graph(run.workflow, run.version)
        if graph is None or task not in graph.index:
            return False
        started = self._db.query(
            "SELECT idx FROM origin WHERE owner = ? AND owner != ''", (run.id,)
        )
        return graph.index[task] not in {task_index(index) for (index,) in started}

    def _calls_in(self, workflow: str, version: int) -> list[str]:
        """Returns the tasks that start the awaited workflow, directly or through others."""
        graph = self._queries.graph(workflow, version)
        tasks = [] if graph is None else [graph.tasks[index] for index in graph.starts]
        return [task.name for task in tasks if self._may_call(task)]

    def _may_call(self, task: Task) -> bool:
        tasks, called = [task], set[str]()
        while tasks:
            if isinstance(action := tasks.pop().action, StartWorkflow):
                name = present_name(self._db, action.name)
                if name not in called and (callee := newest_version(self._queries, name)):
                    called.add(name)
                    tasks += callee.tasks
        return self._name in called

    def _select(self, states: str) -> list[PeriodRun]:
        sql, period = f"{_IN_PERIOD} AND state IN ({states})", self._period
        return [
            PeriodRun(*row)
            for life in lives_of(self._db, self._name)
            for row in self._db.query(sql, (*life, period.first, period.last))
        ]

    @cached_property
    def _without_success(self) -> list[PeriodRun]:
        return self._select(f"{_ACTIVE}, 'FAILED', 'CANCELLED'")

    @cached_property
    def _newest_first(self) -> list[PeriodRun]:
        return sorted(self._select("'SUCCEEDED'") + self._without_success, reverse=True)

    def _state_of(self, run: PeriodRun) -> str | None:
        """Returns that of the awaited task, if one is named."""
        if not (self._task and run.state):
            return run.state
        graph = self._queries.graph(run.workflow, run.version)
        index = None if graph is None else graph.index.get(self._task)
        return None if index is None else self._queries.task_state(run.id, index)

    def _is_done(self, run: PeriodRun) -> bool:
        return self._state_of(run) == RunState.SUCCEEDED and not find_atomic(self._db, run.id)

    def _is_left_out(self, run: PeriodRun) -> bool:
        """The definition itself may skip the task, or replace the run with a newer one."""
        if run.state == RunState.SUCCEEDED:
            return self._state_of(run) in (None, TaskState.SKIPPED)
        return ReasonCode.REPLACED.is_in(run.reason)

    def _is_made_up_for(self, run: PeriodRun) -> bool:
        if run.schedule is not None and not self._history.lacking(run.tick):
            return True
        if run.state and run.state not in FINAL_RUN:
            return False
        reading = clock_reading(run.tick, self._period.tz)
        values = self._history.target, run.tick, self._name, reading, run.ended
        if self._db.one(_IS_ACCEPTED, values):
            return True
        if run.schedule is None:
            return self._is_repeated(run)
        return self._history.is_made_up_for(run.tick)

    def _is_repeated(self, run: PeriodRun) -> bool:
        """A rerun takes a run's place, and so does a later success of the same work."""
        sql = "SELECT 1 FROM rerun CROSS JOIN run ON id = run WHERE source = ?"
        if self._db.one(f"{sql} AND {NO_TRIAL}", (run.id,)):
            return True
        is_caller_repaired = self._db.value(_IS_CALLER_REPAIRED, (run.id,))
        has_date = is_caller_repaired is not None
        return bool(is_caller_repaired) or any(
            _repeats(other, run, has_date=has_date) and self._is_done(other)
            for other in self._newest_first
        )


def _repeats(other: PeriodRun, run: PeriodRun, *, has_date: bool) -> bool:
    if other.seq <= run.seq:
        return False
    if run.owner and other.owner == run.owner:
        return other.owner_task == run.owner_task
    return other.params == run.params and (other.tick == run.tick or not has_date)
