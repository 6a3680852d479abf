"""Gives a new run the outcomes that it reuses. Large results are shared by their hash."""

from __future__ import annotations

from grampus.domain.flow.elements import FIRST_ELEMENT, element_index, task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.reruns.dags import with_task_names
from grampus.domain.reruns.plan import Plan
from grampus.domain.run import TaskState
from grampus.ledger.runs.airflow_rows import SETTLED
from grampus.ledger.runs.apply.datasets.handing_on import copy_left
from grampus.ledger.runs.apply.flow import BY_EDIT, BY_HAND
from grampus.ledger.runs.apply.reruns.checkpoints import inherit_checkpoints
from grampus.ledger.runs.apply.reruns.dags import copy_endings, keep_timetable
from grampus.ledger.runs.apply.reruns.mapped_groups import forget_dependent_elements
from grampus.ledger.runs.apply.reruns.planning import Rerun
from grampus.ledger.runs.apply.rows.booking_rows import copy_files, delete_of_elements
from grampus.ledger.runs.apply.rows.param_readers import copy_reader
from grampus.ledger.runs.apply.rows.rerun_rows import link_child, read_children
from grampus.ledger.runs.apply.rows.run_rows import finish_tasks, read_run
from grampus.ledger.runs.apply.rows.warning_rows import add_warning, copy_warnings
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.ordering import graph_of_run
from grampus.ledger.runs.graph import Graph


def reuse_tasks(tx: RunTransaction, at: int, run: str, rerun: Rerun, plan: Plan) -> None:
    """Carries out the plan for a graph, before the run starts."""
    kept = {
        index: step.earlier
        for index, step in enumerate(plan.steps)
        if step.action in ("reuse", "continue") and step.earlier is not None
    }
    reused = {index: there for index, there in kept.items() if plan.steps[index].action == "reuse"}
    copy_outcomes(tx, at, run, rerun.source, graph_of_run(tx.db, rerun.graph, run), reused)
    rerun = rerun._replace(selection=with_task_names(rerun.selection, rerun.graph.tasks))
    if rerun.graph.is_airflow:
        keep_timetable(tx.db, run, rerun.source)
        copy_endings(tx.db, run, rerun, kept)
    selected = set(map(rerun.graph.find, rerun.selection.heads()))
    for index, there in kept.items():
        if index in rerun.graph.maps:
            _copy_elements(tx, (rerun.source, there), run, index)
            if index not in reused:
                copy_files(tx, (rerun.source, there), run, index)
                _reopen_elements(tx, run, rerun, index, selected)
        if index in rerun.graph.starts:
            _link_children(tx, run, rerun, index, there, continues=index not in reused)
        if rerun.before.has_datasets or index in rerun.graph.starts:
            copy_left(tx, (rerun.source, there), run, index)
        copy_warnings(tx, (rerun.source, there), run, index)
        copy_reader(tx, (rerun.source, there), run, index)
        if warning := plan.steps[index].warning:
            add_warning(tx, run, warning, index=index)
    again = set(range(len(rerun.graph.tasks))) - reused.keys()
    forget_dependent_elements(tx.db, run, rerun.graph, again, kept.keys() - reused.keys())
    inherit_checkpoints(tx, at, run, rerun, plan)


def copy_outcomes(
    tx: RunTransaction, at: int, run: str, source: str, graph: Graph, reused: dict[int, int]
) -> None:
    """Ends the `reused` tasks as they ended in `source`. The values are their indexes there."""
    db = tx.db
    db.execute("UPDATE run SET ruled = 1 WHERE id = ?", (run,))
    row = read_run(tx, run)
    assert row is not None
    rows = list(db.query("SELECT state, mark FROM task_run WHERE run = ? ORDER BY idx", (source,)))
    ended = [(i, TaskState.WAITING, TaskState(rows[there][0])) for i, there in reused.items()]
    finish_tasks(tx, at, row, graph, ended, ReasonCode.REUSED.text(source))
    for index, there in reused.items():
        mark = rows[there][1]
        db.execute(
            "UPDATE task_run SET mark = ?, (started, ended) = (SELECT started, ended FROM task_run"
            " WHERE run = ? AND idx = ?) WHERE run = ? AND idx = ?",
            (BY_HAND if mark == BY_EDIT else mark, source, there, run, index),
        )
        copy_output(tx, (source, there), run, index)
        copy_files(tx, (source, there), run, index)
    # States that users have set take effect when the run begins.
    over = {index for index, there in reused.items() if rows[there][1] not in (BY_HAND, BY_EDIT)}
    db.executemany(
        "UPDATE task_run SET waits = ? WHERE run = ? AND idx = ?",
        [
            (sum(up not in over for up in graph.upstream[index]), run, index)
            for index in range(len(graph.tasks))
            if index not in over
        ],
    )


def copy_output(tx: RunTransaction, source: tuple[str, int], run: str, index: int) -> None:
    tx.db.execute(
        "INSERT INTO output (run, task, encoding, data, blob, size)"
        " SELECT ?, ?, encoding, data, blob, size FROM output WHERE run = ? AND task = ?",
        (run, index, *source),
    )


def _copy_elements(tx: RunTransaction, source: tuple[str, int], run: str, index: int) -> None:
    """Leaves out the elements of earlier rounds that no longer count."""
    db, key = tx.db, (run, index, *source)
    found = db.one("SELECT total, since FROM map WHERE run = ? AND idx = ?", source)
    if found is None:
        return
    db.execute(
        "INSERT INTO map (run, idx, total, places, cursor, open, done, failed, since, halted,"
        " round, has_rows) SELECT ?, ?, total, places, cursor, 0, done, failed, 0, halted, 1, 1"
        " FROM map WHERE run = ? AND idx = ?",
        key,
    )
    sql = "INSERT INTO map_items SELECT ?, ?, first, items FROM map_items WHERE run = ? AND idx = ?"
    db.execute(sql, key)
    first = element_index(source[1], 0)
    values = run, element_index(index, 0) - first, source[0], first, first + found[0], found[1]
    ended = (
        "e.run = ?3 AND e.idx >= ?4 AND e.idx < ?5 AND e.round >= ?6"
        " AND e.state NOT IN ('WAITING', 'READY', 'RETRYING', 'RUNNING')"
    )
    db.execute(
        "INSERT INTO element (run, idx, state, reason, attempt, failures, lost, started, ended,"
        f" round) SELECT ?1, idx + ?2, state, '{ReasonCode.REUSED.text()}' || ?3, 0, 0, 0, started,"
        f" ended, 1 FROM element e WHERE {ended}",
        values,
    )
    db.execute(
        "INSERT INTO output (run, task, encoding, data, blob, size)"
        " SELECT ?1, e.idx + ?2, o.encoding, o.data, o.blob, o.size FROM element e"
        f" CROSS JOIN output o ON o.run = e.run AND o.task = e.idx WHERE {ended}",
        values,
    )


def _reopen_elements(
    tx: RunTransaction, run: str, rerun: Rerun, index: int, selected: set[int | None]
) -> None:
    """Forgets the elements that were selected, or that didn't succeed."""
    rows = tx.db.query(
        "SELECT idx, state FROM element WHERE run = ? AND idx >= ? AND idx < ? ORDER BY idx",
        (run, element_index(index, 0), element_index(index + 1, 0)),
    )
    kept = SETTLED if index in rerun.graph.group_upstream else (TaskState.SUCCEEDED,)
    again = [
        (run, element)
        for element, state in rows
        if state not in kept or element in selected or task_index(element) in selected
    ]
    tx.db.executemany("DELETE FROM element WHERE run = ? AND idx = ?", again)
    tx.db.executemany("DELETE FROM output WHERE run = ? AND task = ?", again)
    delete_of_elements(tx, again)


def _link_children(
    tx: RunTransaction, run: str, rerun: Rerun, index: int, there: int, *, continues: bool
) -> None:
    shift = element_index(index, 0) - element_index(there, 0)
    for earlier, child in read_children(tx.db, rerun.source, there).items():
        own = earlier + shift if earlier >= FIRST_ELEMENT else index
        if not continues:
            link_child(tx.db, run, own, child, None)
        elif (inside := rerun.selection.inside(rerun.graph.label(own))) is not None:
            link_child(tx.db, run, own, child, inside)
