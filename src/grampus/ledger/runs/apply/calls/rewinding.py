"""Rewinds the history of a dynamic run for a retry.

The history is cut just before one outcome. Calls that the function made after receiving it are
forgotten, although their elements and logs stay. Of the calls that were open at that point, those
that succeeded keep their results, and the others run again.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import element_index, task_index
from grampus.domain.run import TaskState
from grampus.ledger.runs.apply.rows.booking_rows import delete_of_elements
from grampus.ledger.runs.apply.rows.partial_rows import delete_partials
from grampus.ledger.runs.apply.rows.rerun_rows import unlink_children
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.graph import Graph


class Cut(NamedTuple):
    #: The first outcome to discard; -1 discards all calls too.
    position: int
    #: The elements that the user has named. They run again even if they have succeeded.
    elements: frozenset[int] = frozenset()


def rewind(tx: RunTransaction, run: str, graph: Graph, cut: Cut) -> list[str]:
    """Returns the names of the driver and of the calls that run again."""
    db, ends, again = tx.db, max(cut.position, 0), [DRIVER]
    db.execute("DELETE FROM call WHERE run = ? AND made_after > ?", (run, cut.position))
    for number, element, state in db.query(
        "SELECT c.number, c.idx, e.state FROM call c"
        " LEFT JOIN element e ON e.run = c.run AND e.idx = c.idx"
        " WHERE c.run = ? AND c.end_order >= ? ORDER BY c.end_order",
        (run, ends),
    ):
        if state == TaskState.SUCCEEDED and element not in cut.elements:
            sql = "UPDATE call SET end_order = ? WHERE run = ? AND number = ?"
            db.execute(sql, (ends, run, number))
            ends += 1
            continue
        db.execute(
            "UPDATE call SET end_order = NULL, ended = NULL, cancelled = 0"
            " WHERE run = ? AND number = ?",
            (run, number),
        )
        if element is not None:
            again.append(element)
            db.execute("DELETE FROM output WHERE run = ? AND task = ?", (run, element))
    delete_partials(tx, run, again)
    if cut.elements or cut.position < 0:
        db.execute("DELETE FROM rerun_offer WHERE run = ?", (run,))  # They are all downstream now.
    for element in sorted(cut.elements):
        unlink_children(tx, run, element)
        db.execute("DELETE FROM sub_run WHERE run = ? AND idx = ?", (run, element))
        if task_index(element) in graph.booked:
            delete_of_elements(tx, [(run, element)])
    db.execute(
        "UPDATE call_history SET calls = (SELECT count(*) FROM call WHERE run = ?1), ends = ?2,"
        " cancelled = NULL, cut = NULL WHERE run = ?1",
        (run, ends),
    )
    db.execute("UPDATE run SET hard = 0 WHERE id = ?", (run,))
    db.executemany(
        "UPDATE map SET (total, open, done, failed) = (SELECT count(*),"
        " count(*) FILTER (WHERE c.end_order IS NULL),"
        " count(c.end_order) FILTER (WHERE e.state = 'SUCCEEDED'),"
        " count(c.end_order) FILTER (WHERE e.state IN ('FAILED', 'TIMED_OUT'))"
        " FROM call c JOIN element e ON e.run = c.run AND e.idx = c.idx"
        " WHERE c.run = ?1 AND c.idx >= ?3 AND c.idx < ?4) WHERE run = ?1 AND idx = ?2",
        [(run, task, element_index(task, 0), element_index(task + 1, 0)) for task in graph.maps],
    )
    return [graph.label(index) for index in again]
