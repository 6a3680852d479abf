"""Finds the calls of a dynamic run that have contributed, and those that it has reused."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from grampus.domain.flow.elements import task_index
from grampus.domain.reason_codes import ReasonCode
from grampus.ledger.runs.graph import Graph
from grampus.storage.sqlite import Database

_CALLS = (
    "SELECT number, idx, end_order, made_after, inputs FROM call WHERE run = ? ORDER BY number DESC"
)
_OUTCOMES = """
SELECT c.number, c.idx, c.task, e.reason FROM call c
CROSS JOIN element e ON e.run = c.run AND e.idx = c.idx WHERE c.run = ? ORDER BY c.number
"""
_OFFERS = "SELECT taken, action, source, name FROM rerun_offer WHERE run = ? AND taken NOT NULL"


def contributing_calls(db: Database, run: str, graph: Graph, names: Collection[str]) -> set[int]:
    """Returns the elements of the named calls, and of those whose outcomes have led to them. Any
    other name stands for all calls that no retry has discarded."""
    indexes = [graph.find(name) or 0 for name in names]
    found = {index for index in indexes if index != task_index(index)}
    is_whole, seen, passed = not found.issuperset(indexes), 0, set[int]()
    for number, index, end_order, made_after, inputs in db.query(_CALLS, (run,)):
        was_seen = end_order is not None and end_order < seen
        if index is not None and (is_whole or was_seen or index in found or number in passed):
            found.add(index)
            seen = max(seen, made_after)
            passed.update(msgspec.json.decode(inputs))
    return found


def reused_calls(db: Database, run: str, calls: Collection[int]) -> dict[str, list[str]]:
    """Returns by run the earlier calls whose results or checkpoints these have taken over. If a
    retry has deleted the offers, only their tasks are known."""
    offers = {number: rest for number, *rest in db.query(_OFFERS, (run,))}
    found: dict[str, list[str]] = {}
    for number, index, task, reason in db.query(_OUTCOMES, (run,)):
        action, source, name = offers.get(number, ("", reason.rpartition(" ")[2], task))
        if index in calls and (action == "resume" or ReasonCode.REUSED.is_in(reason)):
            found.setdefault(source, []).append(name)
    return found
