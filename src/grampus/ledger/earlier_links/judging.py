"""Tells by the times of retained runs whether an input ran again before there were stamps."""

from __future__ import annotations

from grampus.domain.flow.elements import FIRST_ELEMENT, task_index
from grampus.ledger.links.commands import EarlierLink, FoundLink
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.succeeded_ticks.apply import last_deletion
from grampus.ledger.succeeded_ticks.run_links import only_waits
from grampus.storage.sqlite import Database

#: A reused task or element has the times of the run that computed it.
_BEGINNINGS = """
SELECT idx, coalesce(started, ended) FROM task_run WHERE run = ?1
UNION ALL SELECT min(idx), min(started) FROM element WHERE run = ?1 GROUP BY idx / ?2
"""
_RUNS = """
SELECT t.tick, r.id, r.version, r.state, r.ended FROM run_tick t CROSS JOIN run r ON r.id = t.run
WHERE t.workflow = ? AND t.tick BETWEEN ? AND ? AND r.version > ?
"""
_TASK = "SELECT state, ended FROM task_run WHERE run = ? AND idx = ?"


def judge_link(queries: RunQueries, graph: Graph, link: FoundLink) -> EarlierLink:
    db, (workflow, _, task) = queries.database, link.used.partition("/")
    if (seen := _time_of_use(db, graph, link)) is None:
        return EarlierLink(link)
    ticks, retained = (workflow, link.first, link.last), set[int]()
    began, overlaps = _start_of_reading(db, graph, link) or seen, False
    for tick, run, version, *end in db.query(_RUNS, (*ticks, last_deletion(db, workflow)[0])):
        if task:
            used = queries.graph(workflow, version)
            end = db.one(_TASK, (run, used.index.get(task) if used else None)) or ["", None]
        if end[0] == "SUCCEEDED" and (end[1] or 0) > seen:
            return EarlierLink(link, changed=tick)
        overlaps |= end[0] == "SUCCEEDED" and (end[1] or 0) > began
        retained.add(tick)
    succeeded = db.query("SELECT tick FROM data WHERE name = ? AND tick BETWEEN ? AND ?", ticks)
    is_known = not overlaps and all(tick in retained for (tick,) in succeeded)
    return EarlierLink(link, is_known=is_known)


def _start_of_reading(db: Database, graph: Graph, link: FoundLink) -> int | None:
    """An operator other than a sensor may have read its input at any time while it ran."""
    step = None if link.index is None else graph.tasks[link.index].airflow
    if step is None or step.is_sensor:
        return None
    rows = db.query(_BEGINNINGS, (link.run, FIRST_ELEMENT))
    return min((at for index, at in rows if at and task_index(index) == link.index), default=None)


def _time_of_use(db: Database, graph: Graph, link: FoundLink) -> int | None:
    """Returns None if the run has yet to use it. As in `run_links.on_round`, a wait that has passed
    has seen whatever all the tasks after it have."""
    ended: int | None = None
    users = set(range(len(graph.tasks)))
    if link.index is not None:
        state, ended = db.one(_TASK, (link.run, link.index)) or ("", None)
        users = set(graph.all_downstream([link.index]))
        if not (state == "SUCCEEDED" and users and only_waits(graph.tasks[link.index])):
            return ended
    rows = db.query(_BEGINNINGS, (link.run, FIRST_ELEMENT))
    times: list[int] = [at for index, at in rows if at and task_index(index) in users]
    return max(ended or 0, min(times)) if times else None
