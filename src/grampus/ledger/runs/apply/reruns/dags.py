"""Gives the rerun of an Airflow DAG the dates, branch decisions and lengths of the earlier run."""

from __future__ import annotations

from collections import defaultdict

import msgspec

from grampus.domain.flow.elements import element_index, element_number, task_index
from grampus.domain.run import TaskState
from grampus.ledger.runs.airflow_rows import read_instances
from grampus.ledger.runs.apply.reruns.planning import Rerun
from grampus.storage.sqlite import Database


def keep_timetable(db: Database, run: str, source: str) -> None:
    """The dates depend on this param, which the new version may have added or removed."""
    sql = "SELECT params FROM run WHERE id = ?"
    old, new = (msgspec.json.decode(db.value(sql, (id,))) for id in (source, run))
    if ("timetable" in old) != ("timetable" in new):
        params = msgspec.json.encode(new | {"timetable": old.get("timetable", {})})
        db.execute("UPDATE run SET params = ? WHERE id = ?", (params, run))


def copy_endings(db: Database, run: str, rerun: Rerun, kept: dict[int, int]) -> None:
    """The copies belong to attempt 0, so they stop counting when their task runs again. The
    values of `kept` are the indexes in the earlier run."""
    skips = defaultdict[tuple[int, int], list[str]](list)
    sql = "SELECT branch, attempt, idx FROM airflow_skip WHERE run = ? ORDER BY idx"
    for branch, attempt, skipped in db.query(sql, (rerun.source,)):
        skips[branch, attempt].append(rerun.before.label(skipped))
    for index, there in kept.items():
        db.execute(
            "INSERT OR IGNORE INTO airflow_input SELECT ?, ?, workflow, tick, task"
            " FROM airflow_input WHERE run = ? AND reader = ?",
            (run, rerun.graph.label(index), rerun.source, rerun.before.label(there)),
        )
        is_grouped = there in rerun.before.group_upstream
        for each in read_instances(db, rerun.source, there, of_cancelled=is_grouped):
            if each.state != TaskState.SUCCEEDED:
                continue
            number = element_number(each.idx)
            own = index if number is None else element_index(index, number)
            db.execute(
                "INSERT INTO airflow_ending SELECT ?, ?, 0, state, reason, lengths, 0, 0, 0, 0, ''"
                " FROM airflow_ending WHERE run = ? AND idx = ? AND attempt = ?",
                (run, own, rerun.source, each.idx, each.attempt),
            )
            if names := skips.get((each.idx, each.attempt)):
                rows = [(run, down, own) for down in _skipped(rerun, task_index(own), names)]
                db.executemany("INSERT INTO airflow_skip VALUES (?, ?, ?, 0)", rows)


def _skipped(rerun: Rerun, branch: int, names: list[str]) -> list[int]:
    """A new task directly behind a branch is skipped too, because the branch didn't choose it."""
    graph, skipped = rerun.graph, set(names)
    for down in graph.downstream[branch]:
        task = graph.tasks[down]
        if task.name not in rerun.before.index and down not in graph.rules.cleaners:
            skipped.add(task.name)
    found = {graph.index[name] for name in skipped if name in graph.index}
    if not found.issubset(graph.downstream[branch]):  # Most branches need no walk of the graph.
        found.intersection_update(graph.all_downstream([branch]))
    return sorted(found)
