"""Reads rows of runs as views, with the reasons why they wait or failed, and the outcomes of their
tasks."""

from __future__ import annotations

from collections import Counter
from typing import Any

import msgspec

from grampus.domain.flow.calls import DRIVER
from grampus.domain.run import FINAL_RUN, RunState
from grampus.domain.workflow import stores_arguments
from grampus.ids import BACKFILL_PREFIX
from grampus.ledger.runs.gate import Gate
from grampus.ledger.runs.graph_cache import GraphCache
from grampus.ledger.runs.queries.gate import read_gate, schedule_of_alone
from grampus.ledger.runs.queries.jobs import read_job
from grampus.ledger.runs.queries.overview.outcomes import (
    Outcome,
    OutcomeCache,
    RoundKey,
    read_outcome,
)
from grampus.ledger.runs.queries.sub_runs import read_owner
from grampus.ledger.runs.replacements import IS_REPLACED, newest_repair
from grampus.ledger.runs.views import RunView, WarningView
from grampus.storage.sqlite import Database

#: Full name of the schedule of a run if its workflow has several, otherwise the name of the
#: workflow.
_NAME = "coalesce((SELECT nullif(schedule, '') FROM origin o WHERE o.run = run.id), run.workflow)"
#: The statement for the rows that `RunViews.read` expects. The caller appends its conditions.
RUN_ROWS = f"""
SELECT id, seq, workflow, version, state, reason, params, priority, tick, created, started, ended,
    tasks, alone, round,
    (SELECT trial FROM workflow_version v WHERE v.name = run.workflow AND v.version = run.version),
    (SELECT due FROM run_deadline d WHERE d.run = run.id),
    (SELECT moment FROM deadline m WHERE m.workflow = {_NAME}),
    (SELECT late FROM run_deadline d WHERE d.run = run.id),
    (SELECT owner FROM origin o WHERE o.run = run.id),
    edits, EXISTS (SELECT 1 FROM run_warning w WHERE w.run = run.id), {IS_REPLACED}
    FROM run
"""


class RunViews:
    """Creates views of runs, over the connection of a `RunQueries`."""

    def __init__(self, db: Database, graphs: GraphCache, outcomes: OutcomeCache) -> None:
        self._db = db
        self._graphs = graphs
        self._outcomes = outcomes

    def read(self, row: tuple[Any, ...], gates: dict[str, Gate]) -> RunView:
        """Creates the view of a run. `gates` caches the gates of workflows and schedules between
        calls."""
        workflow, state, reason = row[2], RunState(row[4]), row[5]
        if state == RunState.QUEUED:
            schedule = schedule_of_alone(self._db, row[0], row[13])
            gate = gates.get(schedule or workflow)
            if gate is None:
                gate = read_gate(self._db, self._graphs, workflow, schedule)
                gates[schedule or workflow] = gate
            reason = gate.reason(bool(row[13]))
        due, moment, late, owner, edits, is_warned, is_replaced = row[16:]
        key = RoundKey(row[0], row[1], row[14], edits)
        outcome = self._outcomes.get(key) if state in FINAL_RUN else None
        if outcome is None:
            outcome = read_outcome(self._db, self._graphs, row[0], workflow, row[3])
            outcome = self._without_hidden(outcome, row[0], workflow, row[3])
            if state in FINAL_RUN:
                self._outcomes.add(key, outcome)
        times = [] if state in FINAL_RUN else [due, None if late or row[15] else moment]
        repair = newest_repair(self._db, row[0]) if is_replaced else None
        return RunView(
            id=row[0], seq=row[1], workflow=workflow, version=row[3], state=state,
            reason=reason, params=msgspec.json.decode(row[6]), priority=row[7], tick=row[8],
            created=row[9], started=row[10], ended=row[11], tasks=row[12] - outcome.hidden,
            counts=dict(outcome.counts), failure=outcome.failure, trial=bool(row[15]),
            deadline=min((time for time in times if time is not None), default=None),
            late=late or "",
            backfill=owner if owner and owner.startswith(BACKFILL_PREFIX) else "",
            owner=read_owner(self._db, self._graphs, row[0])
            if owner and not owner.startswith(BACKFILL_PREFIX)
            else None,
            cleaning=self._cleaning(row[0], workflow, row[3]) if state == "CANCELLING" else (),
            warnings=self._warnings(row[0]) if is_warned else (),
            replaced_by=repair[0] if repair else None,
            job=read_job(self._db, self._graphs, row[0], workflow, row[3]) if row[15] else None,
        )  # fmt: skip

    def _without_hidden(self, outcome: Outcome, run: str, workflow: str, version: int) -> Outcome:
        """Leaves out the task that stores arguments, which most dynamic runs never call."""
        sql = "SELECT 1 FROM call_history WHERE run = ?"
        if not self._db.value(sql, (run,)):
            return outcome
        graph = self._graphs.get(self._db, workflow, version)
        if graph is None or not stores_arguments(graph.tasks[-1]):
            return outcome
        sql = "SELECT state FROM task_run WHERE run = ? AND idx = ?"
        state = self._db.value(sql, (run, len(graph.tasks) - 1))
        return outcome._replace(counts=dict(Counter(outcome.counts) - Counter([state])), hidden=1)

    def _warnings(self, run: str) -> tuple[WarningView, ...]:
        sql = "SELECT label, attempt, text, count FROM run_warning WHERE run = ? ORDER BY number"
        return tuple(WarningView(*row) for row in self._db.query(sql, (run,)))

    def _cleaning(self, run: str, workflow: str, version: int) -> tuple[str, ...]:
        """Returns the cleanup tasks of a CANCELLING run that have not ended."""
        graph = self._graphs.get(self._db, workflow, version)
        if graph is None or not graph.is_ruled:
            return ()
        if self._db.value("SELECT hard FROM run WHERE id = ?", (run,)):
            return ()
        left = self._db.query(
            "SELECT idx, state FROM task_run WHERE run = ?"
            " AND state IN ('WAITING', 'READY', 'RUNNING', 'RETRYING') ORDER BY idx",
            (run,),
        )
        cleaners = {DRIVER} if graph.is_dynamic else graph.rules.cleaners
        if graph.is_airflow:
            # A timeout only leaves a DAG its callbacks, and a cancellation its teardowns.
            is_late = self._db.value("SELECT expired FROM run WHERE id = ?", (run,))
            role = "callbacks" if is_late else "teardown"
            roles = [task.airflow and task.airflow.role for task in graph.tasks]
            left = [(n, state) for n, state in left if state != "WAITING" or roles[n] == role]
        return tuple(graph.tasks[index].name for index, _ in left if index in cleaners)
