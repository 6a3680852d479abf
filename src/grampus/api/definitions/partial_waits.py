"""Makes a wait for a workflow that runs more often cover all ticks of its run's window. Otherwise a
daily report would go on with a part of its day."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from grampus.api.backend import Backend
from grampus.domain.schedules.awaited_tick import ALL, newest_tick
from grampus.domain.schedules.needs import ticks_of
from grampus.domain.schedules.window import tick_sources
from grampus.domain.workflow import Task, Wait, Workflow
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version

#: How many recent windows have to contain several ticks. One alone may span a weekend or a holiday.
_WINDOWS = 3


async def with_whole_waits(
    backend: Backend, workflow: Workflow, beside: Mapping[str, Workflow]
) -> Workflow:
    """`beside` has the workflows that are published together with it. DAGs follow Airflow."""
    awaited = {_awaited_by(task) for task in workflow.tasks} - {""}
    if not awaited or workflow.airflow_rules:
        return workflow
    return await backend.reads.query(complete_waits, workflow, beside, backend.clock.now())


def complete_waits(
    queries: RunQueries, workflow: Workflow, beside: Mapping[str, Workflow], now: int
) -> Workflow:
    def find(name: str) -> Workflow | None:
        return beside.get(name) or newest_version(queries, name)

    own, ends = tick_sources(workflow, "", find), [now]
    while len(ends) < _WINDOWS + 2 and (tick := newest_tick(own, ends[-1])) is not None:
        ends.append(tick)
    windows = list(zip(ends[2:], ends[1:], strict=False))
    if len(windows) < _WINDOWS:
        return workflow

    def runs_more_often(name: str) -> bool:
        sources = [] if (other := find(name)) is None else tick_sources(other, "", find)
        return all(len(ticks_of(sources, start + 1, end, 2)) > 1 for start, end in windows)

    frequent = set(filter(runs_more_often, {_awaited_by(task) for task in workflow.tasks} - {""}))
    tasks = (
        replace(task, action=replace(task.action, tick=ALL))
        if _awaited_by(task) in frequent
        else task
        for task in workflow.tasks
    )
    return replace(workflow, tasks=tuple(tasks))


def _awaited_by(task: Task) -> str:
    """Returns the workflow that it waits for, or "". A `tick` or `period` says what is meant."""
    wait = task.action
    if not isinstance(wait, Wait) or wait.tick is not None or wait.period is not None:
        return ""
    return (wait.after or "").partition("/")[0]
