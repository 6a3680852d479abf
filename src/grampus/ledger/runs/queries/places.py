"""Decides whether a run that has waited for dates can have a place again (`waiting_runs`)."""

from __future__ import annotations

from functools import cache
from typing import NamedTuple

from grampus.domain.schedules.schedule_names import find_schedule, is_named
from grampus.ledger.runs.gate import run_limit
from grampus.ledger.runs.queries.gate import HAS_PLACE, NOT_BACKFILLED
from grampus.ledger.runs.queries.lending import FindGraph, find_lenders, lending_to
from grampus.ledger.runs.queries.waiting_runs import find_waiting
from grampus.storage.sqlite import Database

_RUNS = f"""
SELECT id, run.tick, coalesce(t.schedule, ''), coalesce(t.backfill, ''), {NOT_BACKFILLED},
    alone OR request GLOB 'schedule:*'
FROM run LEFT JOIN run_tick t ON t.run = id
"""
_BUSY = f"{_RUNS} WHERE run.workflow = ? AND {HAS_PLACE} ORDER BY seq"


class _Run(NamedTuple):
    id: str
    tick: int
    schedule: str
    backfill: str
    can_overlap: bool
    is_scheduled: bool


class Places:
    """Serves any number of runs, as long as the ledger doesn't change."""

    def __init__(self, db: Database, find_graph: FindGraph) -> None:
        self._db, self._find_graph = db, find_graph
        self._busy = cache(lambda name: list(map(_Run._make, db.query(_BUSY, (name,)))))
        self._lenders = cache(lambda name: find_lenders(db, find_graph, name))

    def take(self, run: str) -> str:
        """Counts a run and its parents as busy from now on. If there is no room, returns a run that
        has to end first instead."""
        waiting = [
            (workflow, _Run(*self._db.one(f"{_RUNS} WHERE id = ?", (each,))))
            for each, workflow in find_waiting(self._db, run)
        ]
        waiting = [(name, each) for name, each in waiting if each not in self._busy(name)]
        for workflow, each in waiting:
            if holders := self._holders(workflow, each):
                return holders[0].id
        for workflow, each in waiting:
            self._busy(workflow).append(each)
        return ""

    def _holders(self, workflow: str, run: _Run) -> list[_Run]:
        lending = lending_to(self._lenders(workflow), run.tick)
        busy = [each for each in self._busy(workflow) if each.id not in lending]
        version = self._db.value("SELECT version FROM workflow WHERE name = ?", (workflow,))
        if (newest := self._find_graph(workflow, version)) is None:
            return []
        if (limit := run_limit(newest)) is not None and len(busy) >= limit:
            return busy
        if run.backfill:
            own = [each for each in busy if each.backfill == run.backfill]
            most = self._db.value("SELECT max_parallel FROM backfill WHERE id = ?", (run.backfill,))
            return own if most is not None and len(own) >= most else []
        schedule = find_schedule(newest.workflow, run.schedule or workflow)
        if not run.is_scheduled or schedule is None or schedule.overlap == "allow":
            return []
        if is_named(run.schedule):
            busy = [each for each in busy if each.schedule == run.schedule]
        return [each for each in busy if each.can_overlap]
