"""Begins and ends the wait of a reader for the dates that write its partitions.

It takes the place of the leader's decision about the task. Afterwards, the leader decides again.
"""

from __future__ import annotations

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import TaskState
from grampus.ledger.runs.apply.progress import end_task, give_up_places
from grampus.ledger.runs.apply.rows.run_rows import read_run, table_of
from grampus.ledger.runs.apply.rows.work_rows import close_work, open_work
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.flow_commands import WaitDecision
from grampus.ledger.runs.queries.places import Places

_WORK = "work WHERE run = ? AND idx = ? AND opened = ?"


def decide_date_wait(tx: RunTransaction, at: int, decision: WaitDecision) -> bool | None:
    """Returns whether the decision has counted, or None to leave it to the code for all waits."""
    db, run, index = tx.db, decision.run, decision.index
    key = run, index, decision.opened
    kind, reason = db.one(f"SELECT kind, reason FROM {_WORK}", key) or ("", "")
    begins = kind == "decide" and ReasonCode.AWAITS_DATES.is_in(decision.reason)
    ends = kind == "wait" and ReasonCode.AWAITS_DATES.is_in(reason) and decision.outcome != "later"
    if not (begins or ends):
        return None
    row = read_run(tx, run)
    assert row is not None
    graph = tx.graph(row.workflow, row.version)
    if begins:
        open_work(tx, at, run, graph.task(index).name, index, "wait", decision.reason)
        give_up_places(tx, at, run)
    elif decision.outcome != "done":
        close_work(tx, *key, "wait")
        end_task(tx, at, row, graph, (index, TaskState.WAITING, TaskState.FAILED), decision.reason)
    elif Places(db, tx.find_graph).take(run):
        # Another run has started since the leader looked. Without `due`, it looks again.
        db.execute("UPDATE work SET due = NULL WHERE run = ? AND idx = ?", (run, index))
        return False
    else:
        sql = f"UPDATE {table_of(index)} SET reason = '' WHERE run = ? AND idx = ?"
        db.execute(sql, (run, index))
        open_work(tx, at, run, graph.task(index).name, index, "decide")
    return True
