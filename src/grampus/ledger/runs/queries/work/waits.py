"""Queries about tasks that wait without an attempt."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

import msgspec
from msgspec import Struct

from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.schedules.awaited_tick import ALL, newest_tick, without_start
from grampus.domain.schedules.window import Window, tick_sources
from grampus.domain.workflow import Task, Wait, Workflow
from grampus.ledger.runs.former_names import present_name
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version, read_window
from grampus.ledger.runs.queries.work.elements import map_item

#: Events of elements are not stored. `due` of an element is the time at which it was opened.
_WAIT = """
SELECT w.run, w.idx, w.opened, w.due, w.reason, coalesce(e.at, m.due) FROM work w
LEFT JOIN event e ON e.run = w.run AND e.revision = w.opened
LEFT JOIN element m ON m.run = w.run AND m.idx = w.idx
"""


class OpenWait(Struct, frozen=True):
    """A task that waits without an attempt."""

    run: str
    index: int
    #: Revision of the event that began the wait, and the wall time of that event in ms.
    opened: int
    since: int
    task: Task
    #: Empty for an approval, which waits until `due`.
    wait: Wait
    workflow: str
    version: int
    params: dict[str, Any]
    tick: int
    tz: str
    #: When the leader checks the wait again, and the result of its last check; None and "" before
    #: the first check.
    due: int | None
    reason: str
    #: The value of an element of a `map`, as JSON; None for a task.
    item: bytes | None = None
    #: Only for `tick: all`: where the window of the run begins, if it has a beginning.
    start: int | None = None

    @property
    def is_for_dates(self) -> bool:
        """True for a reader that waits for the dates that write its partitions."""
        return ReasonCode.AWAITS_DATES.is_in(self.reason)

    @property
    def is_for_workflows(self) -> bool:
        return self.wait.after is not None or self.is_for_dates


class WaitTimes(NamedTuple):
    #: The waits that the leader has to check now.
    due: tuple[OpenWait, ...]
    #: When the leader has to check the next wait, in wall ms; None if there is no other.
    next_due: int | None


def wait_times(queries: RunQueries, now: int, limit: int) -> WaitTimes:
    """Returns at most `limit` waits that are due."""
    db = queries.database
    rows = db.query(
        f"{_WAIT} WHERE w.kind = 'wait' AND (w.due IS NULL OR w.due <= ?)"
        " ORDER BY w.opened LIMIT ?",
        (now, limit),
    )
    due = [_read(queries, *row) for row in rows]
    next_due = db.value("SELECT min(due) FROM work WHERE kind = 'wait' AND due > ?", (now,))
    return WaitTimes(tuple(wait for wait in due if wait is not None), next_due)


def read_waits(queries: RunQueries, keys: Sequence[tuple[str, int, int]]) -> list[OpenWait]:
    """Returns those of the given waits that are still open. `keys` contains run, index and revision
    of each."""
    found = []
    for key in keys:
        row = queries.database.one(
            f"{_WAIT} WHERE w.kind = 'wait' AND w.run = ? AND w.idx = ? AND w.opened = ?", key
        )
        wait = None if row is None else _read(queries, *row)
        if wait is not None:
            found.append(wait)
    return found


def waits_for_workflows(queries: RunQueries) -> list[tuple[str, int, int]]:
    """Returns run, index and revision of all tasks that wait for other workflows."""
    rows = queries.database.query(
        "SELECT w.run, w.idx, w.opened, w.reason, r.workflow, r.version FROM work w"
        " JOIN run r ON r.id = w.run WHERE w.kind = 'wait' ORDER BY w.opened"
    )
    found = []
    for run, index, opened, reason, workflow, version in rows:
        graph = queries.graph(workflow, version)
        action = None if graph is None else graph.task(index).action
        is_for_run = isinstance(action, Wait) and action.after is not None
        if is_for_run or ReasonCode.AWAITS_DATES.is_in(reason):
            found.append((run, index, opened))
    return found


def _read(
    queries: RunQueries,
    run: str,
    index: int,
    opened: int,
    due: int | None,
    reason: str,
    since: int,
) -> OpenWait | None:
    row = queries.run_inputs(run)
    graph = None if row is None else queries.graph(row[0], row[1])
    if row is None or graph is None:
        return None
    workflow, version, params, tick = row
    task, window = graph.task(index), read_window(queries, run, graph.workflow, tick)
    wait = task.action if isinstance(task.action, Wait) else Wait()
    if wait.after is not None:
        wait = msgspec.structs.replace(wait, after=present_name(queries.database, wait.after))
        workflow = present_name(queries.database, workflow)
    return OpenWait(
        run, index, opened, since, task, wait, workflow, version,
        msgspec.json.decode(params), tick, window.tz,
        due, reason, item=map_item(queries, run, index) if index >= FIRST_ELEMENT else None,
        start=_start_of(queries, graph.workflow, window) if wait.tick == ALL else None,
    )  # fmt: skip


def _start_of(queries: RunQueries, workflow: Workflow, window: Window) -> int | None:
    """The first tick of a schedule with `start` has a window as long as the others."""
    if window.start is not None:
        return window.start
    sources = tick_sources(workflow, window.schedule, partial(newest_version, queries))
    return newest_tick(without_start(sources), window.end)
