"""Holds a task back until it has succeeded in the previous run, as Airflow's scheduler does."""

from __future__ import annotations

from typing import Any

from grampus.domain.airflow.facts import name_of
from grampus.tasks.airflow.engine.attempt import Attempt, Outcome
from grampus.tasks.airflow.other_runs import Runs


def wait_for_past(task: Any, attempt: Attempt, runs: Runs, now: int) -> Outcome | None:
    """Returns when to look again, or None if the task may run."""
    if attempt.saved or attempt.phase or not task.depends_on_past:
        return None
    skips_manual_runs = task.dag.catchup and task.dag.timetable.can_be_scheduled
    for run in runs.before(runs.own.dag, runs.own.dates.logical_date):
        if skips_manual_runs and run.dates.run_type == "manual":
            continue
        ids = [task.task_id, *(task.downstream_task_ids if task.wait_for_downstream else ())]
        statuses = attempt.cluster.states(run.id, tuple(map(name_of, ids)))
        open_ids = [x.task_id for x in statuses if x.state not in ("success", "skipped")]
        if run.state != "queued" and not open_ids:
            return None
        if run.state == "queued" or task.task_id in open_ids:
            reason = f"depends_on_past: this task hasn't succeeded in the previous run, {run.id}"
        else:
            reason = f"wait_for_downstream: {open_ids[0]} hasn't succeeded in the run {run.id}"
        return Outcome("later", reason, due=now + 1000 * min(attempt.looks + 1, 30))
    return None
