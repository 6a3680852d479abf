"""Pauses the runs of a paused workflow that haven't started a task, and resumes them with it.

Without `max_active_runs`, a run is RUNNING from its submission on, however long it then waits for a
slot. So a pause that only queued new runs wouldn't stop a flood of them.
"""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.ledger.apply_versions import UNSTARTED_RUNS_VERSION
from grampus.ledger.pauses.commands import PauseUnstarted
from grampus.ledger.runs.apply.control import resume_run
from grampus.ledger.runs.apply.rows.held_rows import stop_timeout
from grampus.ledger.runs.apply.rows.paused_rows import add_paused, list_paused
from grampus.ledger.runs.apply.rows.run_rows import read_run, set_run_state
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.commands import ResumeRun
from grampus.ledger.runs.events import RunPaused
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.queries.run_list import NO_PARENT
from grampus.storage.sqlite import Database

#: A sub-run is part of a run that has started.
_UNSTARTED = f"""
SELECT id FROM run WHERE workflow = ?1 AND state = 'RUNNING'
AND (SELECT paused FROM workflow WHERE name = ?1)
AND NOT EXISTS (SELECT 1 FROM attempt a WHERE a.run = run.id)
AND NOT EXISTS (SELECT 1 FROM sub_run s WHERE s.run = run.id) AND {NO_PARENT}
ORDER BY seq LIMIT ?2
"""


def _find_unstarted(db: Database, workflow: str, limit: int) -> list[str]:
    return [run for (run,) in db.query(_UNSTARTED, (workflow, limit))]


def has_unstarted(queries: RunQueries, workflow: str) -> bool:
    """Returns True if `PauseUnstarted` has something to do."""
    is_known = queries.has_version(UNSTARTED_RUNS_VERSION)
    return is_known and bool(_find_unstarted(queries.database, workflow, 1))


def pause_unstarted(tx: RunTransaction, command: PauseUnstarted) -> int:
    runs = _find_unstarted(tx.db, command.name, command.limit)
    for run in runs:
        row = read_run(tx, run)
        assert row is not None
        set_run_state(tx, row, RunState.PAUSED, reason=f"workflow {command.name} is paused")
        tx.emit(RunPaused, at=command.at, run=run, by=f"the pause of {command.name}")
        stop_timeout(tx, run)  # As for a queued run, the wait doesn't count.
        add_paused(tx, run)
    return len(runs)


def resume_unstarted(tx: RunTransaction, at: int, workflow: str) -> None:
    for run in list_paused(tx, workflow):
        resume_run(tx, ResumeRun(at, run, f"the end of the pause of {workflow}"))
