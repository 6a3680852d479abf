"""Rewinds the history of a dynamic run for a retry.

The history is cut just before one outcome. Calls that the function made after receiving it are
forgotten, although their elements and logs stay. Of the calls that were open at that point, those
that succeeded keep their results, and the others run again.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.calls import DRIVER
from grampus.domain.flow.elements import element_index, task_index
from grampus.domain.run import RunState, TaskState
from grampus.ledger.apply_versions import RERUN_VERSION
from grampus.ledger.runs.apply.calls.open_maps import read_history
from grampus.ledger.runs.apply.rows.booking_rows import delete_of_elements
from grampus.ledger.runs.apply.rows.partial_rows import delete_partials
from grampus.ledger.runs.apply.rows.rerun_rows import unlink_children
from grampus.ledger.runs.apply.rows.run_rows import RunRow
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import Refusal
from grampus.ledger.runs.graph import Graph


class Cut(NamedTuple):
    #: The first outcome to discard; -1 discards all calls too.
    position: int
    #: The elements that the user has named. They run again even if they have succeeded.
    elements: frozenset[int] = frozenset()


def find_cut(tx: RunTransaction, row: RunRow, graph: Graph, named: list[str]) -> Cut | Refusal:
    """`named` has the calls to start from, the driver to start over, or nothing for the failure."""
    history, driver = read_history(tx, row.id), graph.label(DRIVER)
    if driver in named:
        return Cut(-1)
    start_over = f"--from {driver} to start over"
    if named:
        ends = dict[int, int]()
        for name in named:
            if not (found := _named_calls(tx, row.id, graph.find(name))):
                text = f"run {row.id} has no call {name}. Name one that `grampus run show` lists"
                return Refusal("not-found", f"{text}, or use {start_over}")
            ends |= found
        position = min(ends.values())
        if history.cancelled is not None:
            position = min(position, history.cancelled)
        cut = Cut(position, frozenset(ends))
    elif row.state == RunState.SUCCEEDED:
        return Refusal("conflict", f"run {row.id} succeeded. Use --from CALL, or {start_over}")
    else:
        assert history.cut is not None
        cut = Cut(history.cut)
        if later := _first_call(tx, row.id, graph, "c.made_after > ?2", cut):
            unfinished = "c.end_order >= ?2 AND (e.state != 'SUCCEEDED' OR c.made_after > ?2)"
            failed = _first_call(tx, row.id, graph, unfinished, cut)
            return Refusal(
                "conflict",
                f"run {row.id} called {later} after its failure, which may have undone earlier"
                f" work. Use --from {failed} to resume anyway, --from with an earlier call, or"
                f" {start_over}",
            )
    # `keep` replaces a result with a pickle that holds the text of `describe_expired`.
    is_gone = (
        "c.made_after <= ?2 AND c.idx NOT IN (SELECT value FROM json_each(?3))"
        " AND (e.idx IS NULL OR e.state = 'SUCCEEDED'"
        " AND NOT EXISTS (SELECT 1 FROM output o WHERE o.run = c.run AND o.task = c.idx"
        " AND (o.data IS NULL OR o.encoding != 'pickle'"
        " OR NOT instr(o.data, CAST(', as its `keep` says.' AS BLOB)))))"
    )
    if gone := _first_call(tx, row.id, graph, is_gone, cut):
        fix = ",".join([*named, gone]) if tx.version >= RERUN_VERSION else gone
        text = f"the result of {gone} is no longer stored. Use --from {fix}, or {start_over}"
        return Refusal("conflict", text)
    return cut


def _named_calls(tx: RunTransaction, run: str, index: int | None) -> dict[int, int]:
    """Returns the position of the outcome of one call, or of each call of a task, by element."""
    if index is None:
        return {}
    first, end = index, index + 1
    if index == task_index(index) and tx.version >= RERUN_VERSION:
        first, end = element_index(index, 0), element_index(index + 1, 0)
    rows = tx.db.query(
        "SELECT c.idx, c.end_order FROM call c JOIN element e ON e.run = c.run AND e.idx = c.idx"
        " WHERE c.run = ? AND c.idx >= ? AND c.idx < ? AND c.end_order IS NOT NULL",
        (run, first, end),
    )
    return dict(rows)


def _first_call(tx: RunTransaction, run: str, graph: Graph, condition: str, cut: Cut) -> str:
    """Returns the name of the first call to end that meets an SQL condition, or ""."""
    found = tx.db.one(
        "SELECT c.idx, ?3 FROM call c LEFT JOIN element e ON e.run = c.run AND e.idx = c.idx"
        f" WHERE c.run = ?1 AND c.idx IS NOT NULL AND {condition} ORDER BY c.end_order LIMIT 1",
        (run, cut.position, str(sorted(cut.elements))),
    )
    return "" if found is None else graph.label(found[0])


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
    if tx.version >= RERUN_VERSION and (cut.elements or cut.position < 0):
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
