"""Gives each success a stamp and the links of its run, and marks the links that it makes stale."""

from __future__ import annotations

from collections.abc import Iterable

from grampus.domain.schedules.needs import find_dependencies
from grampus.domain.schedules.outdated import PARTITIONS
from grampus.domain.schedules.periods import QUARTER
from grampus.domain.schedules.schedule_names import is_named, name_range, workflow_of
from grampus.ledger.runs.apply.datasets.date_versions import hand_on
from grampus.ledger.runs.apply.datasets.link_names import MISSED
from grampus.ledger.runs.apply.datasets.partition_links import IS_STILL_UNDONE
from grampus.ledger.runs.apply.datasets.undoing import mark_if_undone
from grampus.ledger.runs.apply.rows import link_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph
from grampus.ledger.succeeded_ticks.run_links import head_of, is_in_sub_run
from grampus.storage.sqlite import Database

#: Successes from before there were links have the stamp 0, or this one if they have replaced what a
#: run had used. Such a run has seen revision 0, and all others of that time have seen this one.
EARLIER = 1
#: The stamp of a success of that time whose inputs have no runs left to show whether they changed.
IN_DOUBT = -1
#: The stamp of a tick that was done elsewhere. Every run has seen a later revision.
ACCEPTED = 2
#: SQL condition for the rows of a workflow and its tasks. Its values are `name_range`.
OF_WORKFLOW = "(name = ? OR name > ? AND name < ?)"
#: A workflow, and those of its tasks whose successes are recorded.
_NAMES = "SELECT ?1 UNION ALL SELECT name FROM data_name WHERE name > ?2 AND name < ?3"
_NEWER_IN_PERIOD = f"""
SELECT max(stamp) FROM period_run WHERE name = ?1 AND stamp > max(?4, 0)
AND quarter BETWEEN ?2 / {QUARTER} AND ?3 / {QUARTER} AND tick BETWEEN ?2 AND ?3
"""
_RELOADED_BY = """
SELECT used, date FROM tick_version WHERE name = ? AND version = ? AND before_reload < version
"""


def names_of(db: Database, workflow: str) -> list[str]:
    return [name for (name,) in db.query(_NAMES, name_range(workflow))]


def stamp(tx: RunTransaction, name: str, tick: int, revision: int) -> None:
    """Records that a workflow or task has succeeded for a tick, perhaps once more."""
    values = revision, name, tick
    tx.db.execute("UPDATE data SET stamp = ? WHERE name = ? AND tick = ?", values)
    link_rows.outdate_single(tx.db, *values)
    link_rows.outdate_ranges(tx.db, *values)


def outdate_users_of_reloads(tx: RunTransaction, dataset: str, versions: list[int]) -> None:
    """Call it for versions that were undone or brought back. If one was a reload, its date still
    stands, but has other data now."""
    for version in versions:
        for name, date in tx.db.query(_RELOADED_BY, (dataset, version)):
            stamp(tx, name, date, tx.batch.revision)


def keep_links_of_run(tx: RunTransaction, run: str, schedule: str, tick: int) -> None:
    """Replaces the links of a tick by those of the run that has succeeded for it."""
    for name in names_of(tx.db, workflow_of(schedule)):
        keep_links(tx, run, schedule, tick, name)


def keep_links(tx: RunTransaction, run: str, schedule: str, tick: int, name: str) -> None:
    """Does the same for one name: the workflow, or one of its tasks. A task has used only what was
    waited for before it."""
    db, (workflow, _, task) = tx.db, name.partition("/")
    hand_on(tx, run, schedule, tick, name)
    # A run without a named schedule counts for all of them.
    success = name, tick, schedule, not is_named(schedule)
    link_rows.delete_of_success(db, (*success, run), IS_STILL_UNDONE)
    mark_if_undone(tx, name, tick)
    links = db.query(
        "SELECT via, used, first, last, seen FROM run_link WHERE run = ? ORDER BY via, used, first",
        (run,),
    )
    if not links:
        return
    if task:
        graph = tx.graph(*db.one("SELECT workflow, version FROM run WHERE id = ?", (run,)))
        index = graph.index.get(task)
        sql = "SELECT 1 FROM task_run WHERE run = ? AND idx = ? AND state = 'SUCCEEDED'"
        if index is None or not db.one(sql, (run, index)):
            return
        before = {via for via in {link[0] for link in links} if _leads_to(graph, via, index)}
        links = [link for link in links if link[0] in before]
    reads = [link for link in links if link[1].startswith(PARTITIONS)]
    _keep_partition_links(tx, (name, tick, schedule), reads)
    ignored = order_only_names(tx, workflow)
    for via, used, first, last, seen in links:
        if used.startswith(PARTITIONS) or (used in ignored and not is_in_sub_run(via)):
            continue
        newer = db.value(
            "SELECT max(stamp) FROM data WHERE name = ? AND tick BETWEEN ? AND ? AND stamp > ?",
            (used, first, last, seen),
        )
        if not newer and last > first:
            newer = db.value(_NEWER_IN_PERIOD, (used, first, last, seen))
        row = name, tick, schedule, via, used, first, last, newer or (EARLIER if seen == 0 else 0)
        link_rows.add_tick_links(db, [row])


def _keep_partition_links(
    tx: RunTransaction,
    success: tuple[str, int, str],
    links: Iterable[tuple[str, str, int, int, int]],
) -> None:
    """Gives a success, by name, tick and schedule, these links of its run."""
    rows = [
        (*success, via, used, first, last, tx.batch.revision if seen == MISSED else 0)
        for via, used, first, last, seen in links
    ]
    link_rows.add_tick_links(tx.db, rows)


def _leads_to(graph: Graph, via: str, index: int) -> bool:
    start = graph.index.get(head_of(via))
    return start is None or start == index or index in graph.all_downstream([start])


def order_only_names(tx: RunTransaction, workflow: str) -> set[str]:
    """The newest version decides, so that `order_only` also covers the runs before it. It says
    nothing about the waits of sub-runs."""
    version = tx.db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
    graph = tx.find_graph(workflow, version)
    return set() if graph is None else find_dependencies(graph.workflow)[1]


def forget_order_only(tx: RunTransaction, workflow: str) -> None:
    """Call it when a workflow is published."""
    version = tx.db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
    _, order_only = find_dependencies(tx.definition(workflow, version))
    for used in sorted(order_only):
        link_rows.delete_uses_of(tx.db, *name_range(workflow), used)
