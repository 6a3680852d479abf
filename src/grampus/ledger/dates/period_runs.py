"""Records the runs at which waits with a `period` look, however those runs were started.

`apply` knows no time zones, but their days and hours all begin on a quarter of an hour. So the
newest run of each quarter is enough to find any day's newest run.
"""

from __future__ import annotations

from typing import NamedTuple

from grampus.domain.flow.elements import FIRST_ELEMENT
from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import FINAL_RUN, RunState, TaskState
from grampus.domain.schedules.periods import QUARTER
from grampus.ledger.runs.apply.datasets.date_versions import hand_on
from grampus.ledger.runs.apply.rows import link_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import find_atomic
from grampus.ledger.runs.events import RunFinished, RunRetried, RunSubmitted, TaskFinished
from grampus.ledger.runs.failing import NO_TRIAL
from grampus.ledger.runs.former_names import PRESENT_NAME, lives_of
from grampus.ledger.succeeded_ticks.apply import MAX_TICKS
from grampus.ledger.succeeded_ticks.events import DataWritten

#: The states of a row. UNDONE: the run has ended without the success, or without publishing it.
ACTIVE, DONE, UNDONE = "active", "done", "undone"
#: When a period first asks for a name, this many of the newest runs are recorded.
ASKED_RUNS = 3_000
_COLUMNS = "run.id, run.workflow, run.version, run.tick, run.state"
#: The CASE defers the search for trials until a name has matched.
_ASKED = f"""
SELECT p.workflow, p.task, {_COLUMNS} FROM run CROSS JOIN period_name p
WHERE run.id = ? AND p.workflow = {PRESENT_NAME} AND CASE WHEN p.workflow != '' THEN {NO_TRIAL} END
ORDER BY p.task
"""
_RETAINED = f"""
SELECT {_COLUMNS} FROM (SELECT id, workflow, version, tick, state, ended, seq FROM run
    WHERE workflow = ? ORDER BY seq DESC LIMIT {ASKED_RUNS}) run
WHERE version > ? AND version <= ? AND {NO_TRIAL} ORDER BY ended NULLS LAST, seq
"""
#: For the same tick, a run takes over when it begins, or succeeds after the other has ended.
PUT = f"""
INSERT INTO period_run VALUES (?1, ?2 / {QUARTER}, ?2, ?3, ?4, ?5, 0)
ON CONFLICT DO UPDATE SET tick = ?2, run = ?3, state = ?4, revision = ?5
WHERE ?2 > tick OR ?2 = tick AND (?6 OR run = ?3 OR ?4 = '{DONE}' AND state = '{UNDONE}')
"""
#: A rerun may have reused the sub-runs of its source.
_BELOW = """
WITH RECURSIVE below (id) AS (
    SELECT ? UNION SELECT run FROM below CROSS JOIN origin ON owner = id AND owner != ''
    UNION SELECT source FROM below CROSS JOIN rerun ON run = id
) SELECT id FROM below ORDER BY id
"""
_PUBLISH = f"""
UPDATE period_run SET state = '{DONE}'
WHERE name = ? AND quarter = ? / {QUARTER} AND run = ? AND state = '{UNDONE}' RETURNING 1
"""
_Change = RunSubmitted | RunRetried | RunFinished | TaskFinished


class _Run(NamedTuple):
    id: str
    workflow: str
    version: int
    tick: int
    state: str


def full_name(workflow: str, task: str) -> str:
    return f"{workflow}/{task}" if task else workflow


def ask_for_periods(tx: RunTransaction, workflow: str, task: str) -> None:
    """Records a workflow's or task's runs from now on, and those that are still known."""
    if tx.db.one("INSERT OR IGNORE INTO period_name VALUES (?, ?) RETURNING 1", (workflow, task)):
        _record_known_runs(tx, workflow, task)


def _record_known_runs(tx: RunTransaction, workflow: str, task: str) -> None:
    db, name = tx.db, full_name(workflow, task)
    known = db.query("SELECT tick, run FROM data WHERE name = ? ORDER BY tick", (name,))
    rows = [(tick, run, DONE) for tick, run in known if run]
    for life in lives_of(db, workflow):
        runs = map(_Run._make, db.query(_RETAINED, life))
        rows += [(run.tick, run.id, _state_of(tx, run, task)) for run in runs]
    db.executemany(PUT, [(name, *row, 0, True) for row in rows])
    db.executemany(PUT, [(name, tick, "", DONE, 0, False) for tick, run in known if not run])


def record_period_runs(tx: RunTransaction, events: list[object]) -> None:
    changes: dict[str, list[_Change]] = {}
    for event in events:
        if isinstance(event, _Change) and getattr(event, "index", 0) < FIRST_ELEMENT:
            changes.setdefault(event.run, []).append(event)
    for run, own in changes.items():
        asked = tx.db.query(_ASKED, (run,)) if tx.has_periods.get(run, True) else []
        for workflow, task, *row in asked:
            for event in own:
                if not isinstance(event, TaskFinished) or event.task == task:
                    _record(tx, event, workflow, task, _Run(*row))
        if isinstance(end := own[-1], RunFinished) and end.state == RunState.SUCCEEDED:
            _record_published(tx, end)
    tx.has_periods.clear()


def _record_published(tx: RunTransaction, event: RunFinished) -> None:
    """The sub-runs of an atomic run count only once that has succeeded."""
    db = tx.db
    definition = db.one("SELECT workflow, version FROM run WHERE id = ?", (event.run,))
    if definition is None or not tx.graph(*definition).workflow.atomic:
        return
    for (child,) in db.query(_BELOW, (event.run,)):
        for workflow, task, *row in db.query(_ASKED, (child,)):
            run, name = _Run(*row), full_name(workflow, task)
            if _state_of(tx, run, task) == DONE and db.one(_PUBLISH, (name, run.tick, child)):
                tx.emit(
                    DataWritten, at=event.at, keep=False, name=name, tick=run.tick, follows=False
                )
                hand_on(tx, event.run, workflow, run.tick, name, as_whole=True)
                _stamp(tx, name, run.tick, event.revision)


def _record(tx: RunTransaction, event: _Change, workflow: str, task: str, run: _Run) -> None:
    name, state = full_name(workflow, task), _state_of(tx, run, task)
    counts_at_once = task and not tx.graph(run.workflow, run.version).workflow.atomic
    begins = isinstance(event, RunSubmitted | RunRetried)
    tx.db.execute(PUT, (name, run.tick, run.id, state, event.revision, begins))
    tx.emit(DataWritten, at=event.at, keep=False, name=name, tick=run.tick, follows=False)
    if isinstance(event, RunSubmitted):
        forget_oldest(tx, name)
    elif state == DONE and isinstance(event, TaskFinished if counts_at_once else RunFinished):
        if tx.db.one("SELECT 1 FROM run_tick WHERE run = ?", (run.id,)) is None:
            hand_on(tx, run.id, workflow, run.tick, name)
            if not (isinstance(event, TaskFinished) and ReasonCode.REUSED.is_in(event.reason)):
                _stamp(tx, name, run.tick, event.revision)


def _state_of(tx: RunTransaction, run: _Run, task: str) -> str:
    has_succeeded = run.state == RunState.SUCCEEDED
    if task:
        index = tx.graph(run.workflow, run.version).index.get(task)
        sql = "SELECT state FROM task_run WHERE run = ? AND idx = ?"
        has_succeeded = tx.db.value(sql, (run.id, index)) == TaskState.SUCCEEDED
    if has_succeeded and find_atomic(tx.db, run.id) is None:
        return DONE
    return UNDONE if run.state in FINAL_RUN else ACTIVE


def _stamp(tx: RunTransaction, name: str, tick: int, revision: int) -> None:
    """Outdates what has used the period. The run of a planned tick does that through `data`."""
    values = revision, name, tick
    sql = f"UPDATE period_run SET stamp = ? WHERE name = ? AND quarter = ? / {QUARTER}"
    tx.db.execute(sql, values)
    link_rows.outdate_ranges(tx.db, *values)


def forget_oldest(tx: RunTransaction, name: str) -> None:
    db, sql = tx.db, "SELECT tick FROM period_run WHERE name = ? ORDER BY quarter DESC"
    if (tick := db.value(f"{sql} LIMIT 1 OFFSET ?", (name, MAX_TICKS))) is not None:
        key = name, tick
        db.execute(f"DELETE FROM period_run WHERE name = ? AND quarter <= ? / {QUARTER}", key)
        link_rows.delete_unused_versions(db, *key)
