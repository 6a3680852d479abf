"""Finds what is wrong with datasets. They have no state of their own: it follows from the
workflows that write them, and from the states of their dates."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Literal, NamedTuple

from grampus.domain.run import TaskState
from grampus.domain.schedules.schedule_names import name_range, workflow_of
from grampus.ledger.dataset_overview.definitions import Definitions
from grampus.ledger.date_states.states import DateStates
from grampus.ledger.date_states.summary import count_states, run_of
from grampus.ledger.runs.dataset_flow.drafts import is_unpublished, read_drafts
from grampus.ledger.runs.failing import NewestDate, read_failing, read_recorded, search_runs
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.storage.sqlite import Database

#: How many of a schedule's failed dates are examined.
MAX_FAILED = 20
_LATE_RUNS = """
SELECT r.workflow, max(min(r.tick, r.created)), r.id, d.late
FROM run_deadline d CROSS JOIN run r ON r.id = d.run
WHERE d.late != '' AND r.state != 'SUCCEEDED' GROUP BY r.workflow
"""
_LATE_WITHOUT_RUN = """
SELECT CAST(data AS TEXT) ->> 'workflow', max(at), CAST(data AS TEXT) ->> 'text' FROM event
WHERE run = '' AND kind = 'run.late' GROUP BY 1
"""
_LAST_TICK = """
SELECT max(min(last, ?4)) FROM tick
WHERE (workflow = ?1 OR workflow > ?2 AND workflow < ?3) AND tick < ?4
"""


class Trouble(NamedTuple):
    state: Literal["rejected", "failed", "late", "missing", "outdated", "updating"]
    #: A workflow, or if it counts dates, the full name of its schedule.
    writer: str = ""
    run: str = ""
    #: Why it is late.
    reason: str = ""
    #: How many dates are missing, outdated or on their way.
    dates: int = 0


def read_troubles(
    queries: RunQueries, definitions: Definitions, states: DateStates
) -> dict[str, list[Trouble]]:
    """Returns the troubles of each dataset that has any, the worst first."""
    db, found = queries.database, defaultdict[str, list[Trouble]](list)
    for trouble in _of_workflows(queries, definitions, states):
        if (workflow := definitions.workflows.get(workflow_of(trouble.writer))) is None:
            continue
        names, drafts = definitions.written(*workflow.tasks), set[str]()
        if is_unpublished(db, trouble.run):
            drafts = {draft.base.name for draft in read_drafts(db, trouble.run)}
        elif trouble.run and names:
            names &= _find_unfinished(queries, definitions, trouble.run)
        for name in names:
            if trouble.state != "failed":
                found[name].append(trouble)
            elif not any(x.run and x.writer == trouble.writer for x in found[name]):
                if name in drafts:
                    found[name].insert(0, trouble._replace(state="rejected"))
                else:
                    found[name].append(trouble)
    return found


def _of_workflows(
    queries: RunQueries, definitions: Definitions, states: DateStates
) -> Iterator[Trouble]:
    db = queries.database
    for name, newest in read_failing(db).items():
        yield Trouble("failed", name, newest.run)
    examined, counts = Counter[str](), count_states(states)
    for (schedule, _), date in reversed(states.dates.items()):
        if date.state != "failed":
            continue
        examined[schedule] += 1
        if examined[schedule] <= MAX_FAILED and queries.run_inputs(run_of(date)):
            yield Trouble("failed", workflow_of(schedule), run_of(date))
        else:  # Without a look at its run, nobody knows what it has written.
            counts[schedule]["missing"] += 1
    yield from _read_late(db, definitions)
    for state in ("missing", "outdated"):
        for schedule, each in counts.items():
            if each[state]:
                yield Trouble(state, schedule, dates=each[state])
    for schedule, each in counts.items():
        if on_their_way := each["running"] + each["waiting"]:
            yield Trouble("updating", schedule, dates=on_their_way)


def _find_unfinished(queries: RunQueries, definitions: Definitions, run: str) -> set[str]:
    """Returns the datasets that a run has yet to write, or whose check has failed. A check is a
    reader that writes no dataset."""
    db, found = queries.database, set[str]()
    name, version = db.one("SELECT workflow, version FROM run WHERE id = ?", (run,))
    workflow = queries.graphs.definition(db, name, version)
    assert workflow is not None
    sql = "SELECT idx, state FROM task_run WHERE run = ? AND state NOT IN ('SUCCEEDED', 'SKIPPED')"
    for index, state in db.query(sql, (run,)):
        task = workflow.tasks[index]
        if task.dynamic == "driver":  # Nobody knows what else it would have called.
            return definitions.written(*workflow.tasks)
        if written := definitions.written(task):
            found |= written
        elif state in (TaskState.FAILED, TaskState.TIMED_OUT):
            found |= definitions.read(task)
    return found


def _read_late(db: Database, definitions: Definitions) -> list[Trouble]:
    """A workflow is late from a missed deadline until that date, or a later one, succeeds."""
    found: dict[str, Trouble] = {}
    timed = {workflow_of(name) for (name,) in db.query("SELECT workflow FROM deadline")}
    timed.intersection_update(definitions.workflows)
    for name, at, reason in db.query(_LATE_WITHOUT_RUN) if timed else ():
        if name in timed and not _has_caught_up(db, name, at):
            found[name] = Trouble("late", name, reason=reason)
    for name, date, run, reason in db.query(_LATE_RUNS):
        if name in definitions.workflows and _read_newest(db, name).success_date < date:
            found[name] = Trouble("late", name, run, reason)
    return list(found.values())


def _has_caught_up(db: Database, workflow: str, missed_at: int) -> bool:
    newest = _read_newest(db, workflow)
    if newest.success_date >= missed_at:
        return True
    sql = "SELECT at FROM data WHERE name = ? AND tick = ?"
    ended: int | None = db.value(sql, (workflow, newest.success_date))
    expected: int | None = db.value(_LAST_TICK, (*name_range(workflow), missed_at))
    return (ended or 0) >= missed_at and newest.success_date >= (expected or 0)


def _read_newest(db: Database, workflow: str) -> NewestDate:
    recorded = read_recorded(db, workflow)
    return recorded or search_runs(db, workflow)
