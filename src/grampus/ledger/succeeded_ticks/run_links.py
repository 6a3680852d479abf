"""Records what each run has used, through its rounds and reruns."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import element_index
from grampus.domain.reruns.selection import Selection
from grampus.domain.schedules.needs import find_dependencies
from grampus.domain.schedules.schedule_names import find_schedule
from grampus.domain.workflow import Task, Wait
from grampus.ledger.runs.apply.overlap import PUBLISHED
from grampus.ledger.runs.apply.rows import link_rows
from grampus.ledger.runs.apply.rows.rerun_rows import read_children
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import Event, RunSubmitted
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

#: `seen` of a wait that has neither passed nor failed by itself.
UNSEEN = -1
_PARENT = """
SELECT r.id, r.workflow, r.version, o.idx FROM origin o CROSS JOIN run r ON r.id = o.owner
WHERE o.run = ?
"""
_HAS_ENDED = """
SELECT 1 FROM task_run WHERE run = ? AND idx = ? AND state IN ('FAILED', 'TIMED_OUT', 'SKIPPED')
"""


class LinkOpened(Event, frozen=True, tag="link.opened", kw_only=True):
    """The leader has to compute the period of a run. This event is published, but not stored."""


def head_of(via: str) -> str:
    """Returns the task of the top run in a path such as `etl.3/ready`."""
    return via.partition("/")[0].partition(".")[0]


def is_in_sub_run(via: str) -> bool:
    return "/" in via


def find_top(
    db: Database, find_graph: Callable[[str, int], Graph | None], run: str, task: str
) -> tuple[str, str] | None:
    """Returns the run that has the links of a task, and the task's path from there. A sub-run is
    repaired through its parent, which needs the new result. Returns None for a trial."""
    while (parent := db.one(_PARENT, (run,))) and (graph := find_graph(*parent[1:3])):
        if not task:
            return None  # Its parent has started it, so it hasn't followed anything.
        run, task = parent[0], f"{graph.label(parent[3])}/{task}"
    is_published = db.one(f"SELECT 1 FROM run WHERE id = ? AND {PUBLISHED}", (run,))
    return (run, task) if is_published else None


def on_submitted(tx: RunTransaction, event: RunSubmitted) -> None:
    """A rerun begins with the links of its source, and a follower with what it follows."""
    db, run = tx.db, event.run
    if event.source:
        link_rows.copy_links(db, run, event.source)
    name = event.schedule or event.workflow
    if event.tick is None:
        return
    workflow = tx.graph(event.workflow, event.version).workflow
    if workflow.schedules and not event.schedule:
        # It counts for every schedule, so it takes over what they have followed.
        for used in sorted(find_dependencies(workflow)[0]):
            link_rows.take_over(db, run, event.revision, event.workflow, event.tick, used)
    schedule = find_schedule(workflow, name)
    if schedule is None or not schedule.after or schedule.order_only:
        return
    open = name if schedule.per else ""
    link_rows.add_followed(
        db, [(run, used, event.tick, event.revision, open) for used in schedule.after]
    )
    if schedule.per:
        tx.emit(LinkOpened, at=event.at, keep=False, run=run)


def on_round(tx: RunTransaction, run: str, revision: int) -> None:
    """Updates the links of a run that starts, or begins a new round. A task that runs again will
    have links of its own. A reused wait sees the present data if everything after it runs again."""
    db = tx.db
    vias = db.query("SELECT DISTINCT via FROM run_link WHERE run = ? ORDER BY via", (run,))
    if not vias:
        return
    *definition, round, selection = db.one(
        "SELECT workflow, version, round, selection FROM run LEFT JOIN rerun ON run = id"
        " WHERE id = ?",
        (run,),
    )
    graph = tx.graph(*definition)
    selected = Selection.parse(selection or "").names if round == 1 else ()

    def is_reused(index: int) -> bool:
        if graph.is_dynamic:  # Its calls are reused only when the function makes them again.
            return round > 1 or (selection is not None and graph.label(DRIVER) not in selected)
        return _keeps_results(tx, run, graph, index)

    def is_kept(index: int) -> bool:
        """An optional task that has failed or given up doesn't run again either."""
        return is_reused(index) or (not graph.is_dynamic and bool(db.one(_HAS_ENDED, (run, index))))

    @cache
    def repeats_all_after(index: int) -> bool:
        after = graph.all_downstream([index]) if only_waits(graph.tasks[index]) else []
        return bool(after) and not any(map(is_kept, after))

    for (via,) in vias:
        index = graph.index.get(head_of(via))
        if not via:
            is_renewed = not any(map(is_reused, range(len(graph.tasks))))
        elif index is None or via in selected or not is_kept(index):
            link_rows.delete_of_wait(db, run, via)
            continue
        else:
            is_renewed = repeats_all_after(index)
        if is_renewed:
            link_rows.set_seen(db, revision, run, via)


def only_waits(task: Task) -> bool:
    """Returns False if the task may have kept something that it has read, such as an XCom."""
    if task.airflow is not None:
        return task.airflow.operator == "ExternalTaskSensor"
    return isinstance(task.action, Wait)


def _keeps_results(tx: RunTransaction, run: str, graph: Graph, index: int) -> bool:
    """Returns True if a run that begins keeps the result of a task, or a part of it."""
    db = tx.db
    sql = "SELECT 1 FROM task_run WHERE run = ? AND idx = ? AND state = 'SUCCEEDED'"
    if db.one(sql, (run, index)) or (index in graph.starts and read_children(db, run, index)):
        return True
    return index in graph.maps and bool(
        db.one(
            "SELECT 1 FROM element WHERE run = ? AND idx >= ? AND idx < ? AND state = 'SUCCEEDED'",
            (run, element_index(index, 0), element_index(index + 1, 0)),
        )
    )
