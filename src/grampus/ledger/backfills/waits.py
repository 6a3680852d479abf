"""Explains why a backfill starts no run now. `apply` uses the same function as the texts for
users."""

from __future__ import annotations

from collections.abc import Callable

from grampus.ledger.backfills.repairs import decide_tick, read_repair
from grampus.ledger.runs.gate import run_limit
from grampus.ledger.runs.graph import Graph
from grampus.ledger.runs.queries.gate import active_runs
from grampus.ledger.runs.queries.lending import find_lenders, lending_to
from grampus.ledger.runs.queries.waiting_runs import count_waiting
from grampus.storage.sqlite import Database


def why_waits(
    db: Database,
    find_graph: Callable[[str, int], Graph | None],
    workflow: str,
    backfill: str,
    tick: int,
    open: int,
    max_parallel: int,
) -> str:
    """Returns why the run of a tick has to wait, or "".

    A backfill starts no run while any other run is queued. So planned ticks and runs of users come
    first, however long the backfill is. But runs that wait for earlier ticks lend it their places,
    and then queued runs of later ticks do not come first. Runs that only wait for the dates that
    write their partitions have no place at all."""
    open -= count_waiting(db, backfill) if open >= max_parallel else 0
    lending = lending_to(find_lenders(db, find_graph, workflow), tick)
    own = "SELECT 1 FROM origin WHERE run = ? AND owner = ?"
    if open - sum(db.one(own, (run, backfill)) is not None for run in lending) >= max_parallel:
        return f"max_parallel: {open} of {max_parallel} active"
    found = db.one("SELECT version, paused FROM workflow WHERE name = ?", (workflow,))
    if found is None or found[1]:
        return f"workflow {workflow} is paused"
    if (repair := read_repair(db, backfill)) is not None:
        decided = decide_tick(db, repair, tick)
        if decided.action == "wait":
            return decided.reason
    queued = db.value(
        "SELECT id FROM run WHERE workflow = ? AND state = 'QUEUED' AND (? OR tick < ?)"
        " ORDER BY priority DESC, seq LIMIT 1",
        (workflow, not lending, tick),
    )
    if queued is not None:
        return f"run {queued} is queued and comes first"
    newest = find_graph(workflow, found[0])
    limit = None if newest is None else run_limit(newest)
    active = 0 if limit is None else active_runs(db, workflow)
    if limit is not None and active - len(lending) >= limit:
        return f"max_active_runs: {active} of {limit} active"
    return ""
