"""Reads the overview: failing workflows, running and waiting runs, jobs, and the next ticks.

Every list has a limit, and every statement uses an index, so that the effort grows with the number
of workflows and live attempts, not with the number of runs. Call it within one transaction, so that
the result is consistent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from heapq import merge
from itertools import islice

from msgspec.structs import asdict, replace

from grampus.domain.access.visible import Visible
from grampus.domain.schedules.schedule_names import time_zone_of, workflow_of
from grampus.ledger.labels.rows import read_labels
from grampus.ledger.runs.failing import MAX_SEARCHED, NewestDate, failures_in_a_row, read_failing
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.jobs import newest_jobs
from grampus.ledger.runs.queries.run_list import NO_ENDPOINT, only_visible
from grampus.ledger.runs.views import (
    FailingView,
    NextTickView,
    OverviewView,
    RunBriefView,
    RunSelection,
    RunView,
    WorkflowSummary,
)
from grampus.storage.sqlite import Database

#: Maximum number of runs of all workflows together, and of each workflow.
MAX_RUNS = 230
MAX_HISTORY = 24
MAX_WORKFLOWS = 100
#: Consecutive failures of a workflow are counted among this many of its failed runs.
MAX_IN_A_ROW = MAX_SEARCHED
#: Maximum number of running runs, of waiting runs, and of next ticks.
MAX_LISTED = 10

_IS_TRIAL = """
(SELECT trial FROM workflow_version v WHERE v.name = run.workflow AND v.version = run.version)
""".strip()
_NEXT = """
SELECT schedule.workflow, schedule.version, next_tick
FROM schedule JOIN workflow
    ON workflow.name = substr(schedule.workflow, 1, instr(schedule.workflow || '/', '/') - 1)
WHERE next_tick IS NOT NULL AND schedule.paused = 0 AND workflow.paused = 0 AND {only}
ORDER BY next_tick LIMIT ?
"""


def read_overview(
    db: Database, graphs: GraphCache, read_run: Callable[[str], RunView], visible: Visible
) -> OverviewView:
    """Returns the overview, without services. `read_run` returns the view of the run with an id."""
    listed = f"has_endpoint = 0 AND {visible.sql('name')}"
    workflows, more = _workflows(db, read_run, listed, visible)
    workflows = tuple(replace(each, **asdict(read_labels(db, each.name))) for each in workflows)
    only = NO_ENDPOINT + only_visible(visible)
    running, waiting = _active_runs(db, read_run, only)
    return OverviewView(
        revision=db.value("SELECT value FROM meta WHERE key = 'revision'"),
        runs=_briefs(db, only, MAX_RUNS),
        workflows=workflows, more=more, running=running, waiting=waiting,
        next=_next_ticks(db, graphs, visible),
        jobs=tuple(map(read_run, newest_jobs(db, graphs, visible))),
    )  # fmt: skip


#: The columns of `run` for a `RunBriefView`.
BRIEF_COLUMNS = f"id, seq, workflow, state, created, started, ended, {_IS_TRIAL}"


def _briefs(db: Database, only: str, *args: str | int) -> tuple[RunBriefView, ...]:
    sql = f"SELECT {BRIEF_COLUMNS} FROM run WHERE {only} ORDER BY seq DESC LIMIT ?"
    return tuple(RunBriefView(*row) for row in db.query(sql, args))


def _workflows(
    db: Database, read_run: Callable[[str], RunView], listed: str, visible: Visible
) -> tuple[tuple[WorkflowSummary, ...], int]:
    """Returns the workflows, and the number of those that are left out. Failing workflows come
    first, ordered from the newest to the oldest failure; the others follow by name. `listed` is
    their SQL condition."""
    dates, failing, others = read_failing(db), [], []
    sql = f"SELECT name, paused FROM workflow WHERE deleted = 0 AND {listed} ORDER BY name"
    for name, paused in db.query(sql):
        if name in dates:
            seq = db.value("SELECT seq FROM run WHERE id = ?", (dates[name].run,))
            failing.append((seq, name, bool(paused)))
        else:
            others.append((name, bool(paused)))
    failing.sort(reverse=True)
    found = []
    for _, name, paused in failing[:MAX_WORKFLOWS]:
        failures = _failures(db, name, dates[name], read_run(dates[name].run))
        found.append(_summary(db, visible, name, paused, failures))
    found += [_summary(db, visible, *each, None) for each in others[: MAX_WORKFLOWS - len(found)]]
    return tuple(found), len(failing) + len(others) - len(found)


def _summary(
    db: Database, visible: Visible, name: str, paused: bool, failing: FailingView | None
) -> WorkflowSummary:
    history = read_history(db, name, visible)
    return WorkflowSummary(name=name, paused=paused, failing=failing, history=history)


def read_history(db: Database, name: str, visible: Visible) -> tuple[RunBriefView, ...]:
    """Returns the last runs of a workflow, the newest first."""
    return _briefs(db, f"workflow = ? AND {visible.run_sql()}", name, MAX_HISTORY)


def _failures(db: Database, name: str, date: NewestDate, run: RunView) -> FailingView:
    """Returns the failures since the last success. `run` is the newest date's run."""
    ends = [each.ended for each in failures_in_a_row(db, name, date)] or [run.ended or 0]
    version = db.value("SELECT version FROM workflow WHERE name = ?", (run.workflow,))
    in_a_row = min(len(ends), MAX_IN_A_ROW)
    return FailingView(run=run, since=min(ends), in_a_row=in_a_row, newest_version=version)


def _active_runs(
    db: Database, read_run: Callable[[str], RunView], only: str
) -> tuple[RunSelection, RunSelection]:
    """Returns the running and the waiting runs, the oldest first.

    A run is running if it has a live attempt. Otherwise it is waiting: it is queued, or it has a
    task that waits for a worker, for its next try or for the end of a pause."""
    live = db.query(
        "SELECT seq, id FROM run WHERE id IN (SELECT run FROM attempt WHERE ended IS NULL)"
        f" AND {only}"
    )
    running = {id for _, id in live}
    # At most `len(running)` of these runs are running, so the remaining rows contain enough waiting
    # ones.
    oldest = [
        db.query(
            f"SELECT seq, id FROM run WHERE state = ? AND {only} ORDER BY seq LIMIT ?",
            (state, MAX_LISTED + len(running)),
        )
        for state in ("QUEUED", "RUNNING", "PAUSED", "CANCELLING")
    ]
    is_filtered = only not in ("1", NO_ENDPOINT)
    active = _count_active(db, f"(SELECT state FROM run WHERE {only})" if is_filtered else "run")
    if only == NO_ENDPOINT:
        # Reading the workflow of each active run would take long if many are queued.
        active -= _count_active(
            db, "workflow w JOIN run ON run.workflow = w.name AND w.has_endpoint = 1"
        )
    waiting = (row for row in merge(*oldest) if row[1] not in running)

    def select(count: int, rows: Iterable[tuple[int, str]]) -> RunSelection:
        return RunSelection(count, tuple(read_run(id) for _, id in islice(rows, MAX_LISTED)))

    return select(len(running), sorted(live)), select(active - len(running), waiting)


def _count_active(db: Database, source: str) -> int:
    count: int = db.value(
        f"SELECT count(*) FROM {source}"
        " WHERE state IN ('QUEUED', 'RUNNING', 'PAUSED', 'CANCELLING')"
    )
    return count


def _next_ticks(db: Database, graphs: GraphCache, visible: Visible) -> tuple[NextTickView, ...]:
    """Returns the next ticks of different schedules, without paused ones, in order."""
    found = []
    for name, version, tick in db.query(
        _NEXT.format(only=visible.sql("workflow.name")), (MAX_LISTED,)
    ):
        graph = graphs.get(db, workflow_of(name), version)
        assert graph is not None
        found.append(NextTickView(name, tick, time_zone_of(graph.workflow, name)))
    return tuple(found)
