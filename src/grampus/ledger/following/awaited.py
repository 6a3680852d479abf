"""Finds out whether the tick of another workflow, for which a task waits, has succeeded.

These are the rules of stored definitions without `Wait.strict`; see `strict_waits` for all others.
"""

from __future__ import annotations

import datetime
import zoneinfo
from typing import Literal, NamedTuple

from grampus.domain.run import RunState, TaskState
from grampus.domain.schedules.awaited_tick import awaited_tick
from grampus.domain.schedules.following import period_of
from grampus.domain.schedules.needs import Need
from grampus.domain.schedules.schedule_names import schedules_of
from grampus.domain.templates.references import TemplateError
from grampus.domain.workflow import Workflow
from grampus.ledger.runs.dataset_flow.drafts import is_unpublished
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version
from grampus.ledger.succeeded_ticks.open_repairs import open_repairs


class Awaited(NamedTuple):
    """The outcome of the awaited tick: `done`, `later`, or `fail` if it can never succeed."""

    outcome: Literal["done", "fail", "later"]
    #: What the task waits for, why it fails, or why it succeeds although the tick has not.
    reason: str = ""
    #: The run of the tick if it has not ended or has failed, or "".
    run: str = ""
    #: The backfill that is going to start the run of the tick, or "".
    backfill: str = ""
    #: The ticks that the task waits for; None if there are none.
    need: Need | None = None
    #: For the waiting run, if the wait is done.
    warning: str = ""
    #: Without a `run`: the workflow that has to start the awaited one.
    caller: str = ""


def look_at_awaited(
    queries: RunQueries, target: str, tick: int, tz: str, moved: str | None
) -> Awaited:
    """Returns whether the tick for which a run waits has succeeded. `target` is a workflow, or a
    task such as `load/orders`.

    `tick` and `tz` are those of the run that waits; see `awaited_tick` for `moved`."""
    name, _, task = target.partition("/")
    workflow = newest_version(queries, name)
    if workflow is None:
        return Awaited("fail", f"there is no workflow {name}")
    try:
        wanted = awaited_tick(name, tick, tz, moved, lambda each: newest_version(queries, each))
    except TemplateError as error:
        return Awaited("fail", error.message)
    if wanted is None:
        return Awaited("fail", f"{name} has no planned ticks")
    local = datetime.datetime.fromtimestamp(wanted / 1000, zoneinfo.ZoneInfo(tz))
    what = f"{target} of {local:%Y-%m-%d %H:%M}"
    row = "SELECT 1 FROM data WHERE name = ? AND tick = ?"
    is_in_repair = open_repairs(queries.database, name, wanted, wanted)
    need = Need(target, wanted, wanted)
    if not is_in_repair and queries.database.one(row, (target, wanted)) is not None:
        return Awaited("done", need=need)
    found = (
        _look_at_runs(queries, name, task, wanted, what)
        or _look_at_schedules(queries, workflow, wanted, what)
        or Awaited("done", f"did not wait: nothing is known of {what}")
    )
    return found._replace(need=need)


def _look_at_runs(
    queries: RunQueries, name: str, task: str, tick: int, what: str
) -> Awaited | None:
    """Returns the outcome from the runs of the tick, or None if it has none. A failed run leads to
    `later`, because it may be retried."""
    rows = queries.database.query(
        "SELECT r.id, r.version, r.state FROM run_tick t JOIN run r ON r.id = t.run"
        " WHERE t.workflow = ? AND t.tick = ? ORDER BY r.seq DESC",
        (name, tick),
    )
    is_done, reason = False, ""
    for run, version, state in rows:
        if not task and state == RunState.SUCCEEDED:
            # Another schedule of the workflow may have a run for the same tick.
            is_done = True
            continue
        found = state
        if task and not is_unpublished(queries.database, run):
            graph = queries.graph(name, version)
            index = None if graph is None else graph.index.get(task)
            found = queries.database.value(
                "SELECT state FROM task_run WHERE run = ? AND idx = ?", (run, index)
            )
        if found in (RunState.SUCCEEDED, TaskState.SUCCEEDED):
            return Awaited("done")
        if state != RunState.SUCCEEDED:
            return Awaited("later", f"for {what}, which is {found} in run {run}", run)
        reason = reason or f"{what} never comes: run {run} has succeeded without it"
    if reason:
        return Awaited("fail", reason)
    return Awaited("done") if is_done else None


def _look_at_schedules(
    queries: RunQueries, workflow: Workflow, tick: int, what: str
) -> Awaited | None:
    """Returns the outcome of a tick without a run: why there is none, or that it is still to come.
    Returns None if no schedule has such a tick."""
    db, pending = queries.database, False
    for name, schedule in schedules_of(workflow).items():
        recorded = db.one(
            "SELECT last, outcome, reason FROM tick WHERE workflow = ? AND tick <= ?"
            " ORDER BY tick DESC LIMIT 1",
            (name, tick),
        )
        if recorded is not None and recorded[0] >= tick:
            why = recorded[2] or recorded[1]
            if recorded[1] == "run":
                why = "its run did not succeed, and was deleted"
            return Awaited("fail", f"{what} never comes: {why}")
        row = db.one("SELECT next_tick, since FROM schedule WHERE workflow = ?", (name,))
        if schedule.after:
            end = tick if schedule.per is None else period_of(schedule, tick).end
            pending = pending or end >= _first_version(queries, workflow.name)
        elif row is not None:
            next_tick, since = row
            pending = pending or since is not None or (next_tick is not None and next_tick <= tick)
    return Awaited("later", f"for {what}, which has not started") if pending else None


def _first_version(queries: RunQueries, name: str) -> int:
    """Returns when the first version of a workflow was published, in wall ms."""
    found: int = queries.database.value(
        "SELECT min(applied_at) FROM workflow_version WHERE name = ? AND trial = 0", (name,)
    )
    return found
