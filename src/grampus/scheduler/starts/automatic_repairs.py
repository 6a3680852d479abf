"""Begins a repair for each workflow with `repair: auto` that has a date to run."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.domain.scalars.duration import UNITS
from grampus.domain.workflow import Workflow
from grampus.ids import BACKFILL_PREFIX, run_id_of_key
from grampus.ledger.backfills.apply import MAX_TICKS
from grampus.ledger.backfills.repair_commands import BeginRepair, Scope
from grampus.ledger.date_states.states import DateStates
from grampus.ledger.repairs.automatic import restrict_to_automatic
from grampus.ledger.repairs.plan import plan_repair
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.windows import newest_version

AUTHOR = "repair: auto"
#: So many run at once. That leaves room for the backfills of people.
MAX_REPAIRS = 20
#: Time between two looks, and how long a workflow is left alone after its repair was cancelled.
INTERVAL_MS, CANCELLED_MS = 5_000, UNITS["h"]
_VERSIONS = "SELECT count(*), total(version), total(deleted) FROM workflow"
#: This only saves reading every definition.
_MAY_HAVE_OPTION = """
SELECT name FROM workflow CROSS JOIN workflow_version USING (name, version)
WHERE NOT deleted AND instr(content, CAST('"repair":{' AS BLOB)) ORDER BY name
"""
_BUSY = """
SELECT workflow, ended IS NULL FROM backfill WHERE ended IS NULL AND author = ?1 UNION ALL
SELECT workflow, 0 FROM backfill WHERE ended > ?2 AND author = ?1 AND state = 'CANCELLED' UNION ALL
SELECT name, 0 FROM workflow WHERE paused
"""


class AutomaticRepairs:
    def __init__(self) -> None:
        #: Those that have the option.
        self.workflows: list[Workflow] = []
        self._versions: object = None
        self._looked_at = 0
        self._room = 0

    def candidates(self, queries: RunQueries, now: int) -> list[Workflow]:
        """Returns the workflows that may get a repair now."""
        db = queries.database
        if (versions := db.one(_VERSIONS)) != self._versions:
            found = (newest_version(queries, name) for (name,) in db.query(_MAY_HAVE_OPTION))
            self._versions, self.workflows = versions, [x for x in found if x and x.repair]
        if not self.workflows or 0 <= now - self._looked_at < INTERVAL_MS:
            return []
        busy = db.query(_BUSY, (AUTHOR, now - CANCELLED_MS))
        self._looked_at, self._room = now, MAX_REPAIRS - sum(is_open for _, is_open in busy)
        names = {name for name, _ in busy}
        return [each for each in self.workflows if each.name not in names]

    def begin(
        self, queries: RunQueries, states: DateStates, candidates: list[Workflow], now: int
    ) -> Iterator[BeginRepair]:
        unfinished = {date[0].partition("/")[0] for date, x in states.dates.items() if x.needs_run}
        for workflow in candidates:
            name = workflow.name
            if name not in unfinished or self._room <= 0:
                continue
            scope = Scope(name, allowed=(name,), is_automatic=True)
            plan = plan_repair(queries, states, scope, {}, now)
            if ticks := [tick for _, tick in restrict_to_automatic(queries, plan, name, now).ready]:
                self._room -= 1
                id = BACKFILL_PREFIX + run_id_of_key(f"repair:{name}:{now}")
                yield BeginRepair(
                    now, id, scope, AUTHOR, min(ticks), max(ticks), len(ticks),
                    _max_parallel(workflow), MAX_TICKS,
                )  # fmt: skip


def _max_parallel(workflow: Workflow) -> int:
    """Leaves one of `max_active_runs` to the schedule, unless there is only one."""
    assert workflow.repair is not None
    wanted, limit = workflow.repair.max_parallel, workflow.max_active_runs
    return wanted if limit is None else max(1, min(wanted, limit - 1))
