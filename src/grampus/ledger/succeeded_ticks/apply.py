"""Records which planned ticks have succeeded. It uses the transaction in which the run or task
ends.

For a run without a planned tick, that costs one search in `run_tick` for each command that ends its
tasks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from msgspec import UNSET

from grampus.domain.reason_codes import ReasonCode
from grampus.domain.run import RunState, TaskState
from grampus.ledger.runs.apply.datasets.trials import may_count_for_tick
from grampus.ledger.runs.apply.rows import link_rows, run_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.dataset_flow.drafts import is_unpublished
from grampus.ledger.runs.events import (
    RunDeleted,
    RunFinished,
    RunRetried,
    RunStarted,
    RunSubmitted,
    TaskFinished,
    TickDone,
    WorkflowApplied,
    WorkflowDeleted,
)
from grampus.ledger.runs.former_names import (
    PRESENT_NAME,
    lives_of,
    with_workflow,
)
from grampus.ledger.runs.graph import Graph
from grampus.ledger.succeeded_ticks import run_links, tick_links
from grampus.ledger.succeeded_ticks.events import DataWritten
from grampus.ledger.succeeded_ticks.forgetting import forget_dates, is_hidden
from grampus.ledger.tick_windows import coverage
from grampus.ledger.tick_windows.succession import continue_schedules
from grampus.storage.sqlite import Database

#: Maximum number of stored ticks of one name. The newest ones are kept.
MAX_TICKS = 10_000
#: When the first workflow waits for a task, its successes are searched among this many of the
#: newest ticks.
ASKED_TICKS = 100
#: A run that stands for no planned tick starts no followers, so its repair doesn't either.
_STARTS_FOLLOWERS = """
SELECT dependents FROM backfill WHERE id = ? AND NOT EXISTS (
    SELECT 1 FROM rerun e WHERE run = ? AND NOT EXISTS (SELECT 1 FROM run_tick WHERE run = e.source)
)
"""
_CHANGE_LINKS = (RunSubmitted, RunStarted, RunRetried, RunDeleted, WorkflowApplied)
_CHANGE_COVERAGE = frozenset({RunStarted, RunDeleted, TickDone, WorkflowApplied})
_OBSERVED = frozenset({*_CHANGE_LINKS, RunFinished, TaskFinished, WorkflowDeleted, TickDone})
_PRESENT_TICK = f"""
SELECT iif(t.run IS NULL, '', {PRESENT_NAME}), t.tick, schedule, backfill,
    EXISTS (SELECT 1 FROM period_name p WHERE p.workflow = {PRESENT_NAME})
FROM run LEFT JOIN run_tick t ON t.run = id WHERE id = ?
"""


class RunTick(NamedTuple):
    """A row of `run_tick` without the run."""

    workflow: str
    tick: int
    schedule: str
    backfill: str


#: Is called when a run with a date has begun or ended.
Follow = Callable[[RunTransaction, RunSubmitted | RunFinished | RunRetried, RunTick], None]


def record_ticks(tx: RunTransaction, events: list[object], follow: Follow) -> None:
    #: The run of the previous event, and its tick.
    run, of_run = "", None
    for event in events:
        if type(event) not in _OBSERVED:
            continue
        if type(event) in _CHANGE_LINKS:
            _update_links(tx, event)
        if type(event) in _CHANGE_COVERAGE:
            _update_coverage(tx, event)
        if isinstance(event, (RunFinished, TaskFinished, RunRetried)):
            if event.run != run:
                run, of_run = event.run, _read_tick(tx, event.run)
            if of_run is not None:
                _on_change(tx, event, of_run, follow)
        elif isinstance(event, RunSubmitted):
            if event.tick is not None and event.trial is UNSET and _counts(tx, event):
                run, of_run = event.run, _keep_tick(tx, event, event.tick)
                follow(tx, event, of_run)
        elif isinstance(event, RunDeleted):
            run_rows.delete_run_tick(tx.db, event.run)
        elif isinstance(event, WorkflowDeleted) and not is_hidden(tx, event.workflow):
            version = tx.db.value("SELECT version FROM workflow WHERE name = ?", (event.workflow,))
            forget_dates(tx, event.workflow, version, event.at)


def _counts(tx: RunTransaction, event: RunSubmitted) -> bool:
    if event.backfill:
        return True
    return may_count_for_tick(tx, event.run, event.workflow)


def _update_links(tx: RunTransaction, event: object) -> None:
    match event:
        case RunSubmitted() if event.trial is UNSET:
            run_links.on_submitted(tx, event)
        case RunStarted() | RunRetried():
            run_links.on_round(tx, event.run, event.revision)
        case RunDeleted():
            link_rows.delete_of_run(tx.db, event.run)
        case WorkflowApplied():
            tick_links.forget_order_only(tx, event.workflow)


def _update_coverage(tx: RunTransaction, event: object) -> None:
    match event:
        case RunStarted():
            coverage.on_started(tx, event)
        case TickDone():
            coverage.on_tick_done(tx, event)
        case RunDeleted():
            coverage.forget_run(tx.db, event.run)
        case WorkflowApplied():
            continue_schedules(tx, event.workflow)


def _read_tick(tx: RunTransaction, run: str) -> RunTick | None:
    if (row := tx.db.one(_PRESENT_TICK, (run,))) is None:
        return None
    workflow, tick, schedule, backfill = row[:4]
    tx.has_periods[run] = row[4]
    if tick is None:
        return None
    return RunTick(workflow, tick, with_workflow(schedule, workflow), backfill)


def _keep_tick(tx: RunTransaction, event: RunSubmitted, tick: int) -> RunTick:
    of_run = RunTick(event.workflow, tick, event.schedule or "", event.backfill or "")
    run_rows.add_run_tick(tx.db, event.run, *of_run)
    coverage.on_tick_run(tx, event, tick)
    return of_run


def _on_change(
    tx: RunTransaction,
    event: RunFinished | TaskFinished | RunRetried,
    of_run: RunTick,
    follow: Follow,
) -> None:
    """Handles an event of a run that belongs to a planned tick."""
    schedule = of_run.schedule or of_run.workflow
    if isinstance(event, TaskFinished):
        name = f"{of_run.workflow}/{event.task}"
        if event.state == TaskState.SUCCEEDED and _is_known(tx, name):
            if _graph_of(tx, event.run).workflow.atomic:
                return
            tick_links.keep_links(tx, event.run, schedule, of_run.tick, name)
            _record(tx, event, name, of_run)
        return
    if isinstance(event, RunFinished) and event.state == RunState.SUCCEEDED:
        tick_links.keep_links_of_run(tx, event.run, schedule, of_run.tick)
        coverage.on_success(tx, event.run, schedule, of_run.tick)
        _record_published_tasks(tx, event, of_run)
        if of_run.schedule:
            name = name_in_data(of_run.schedule)
            _write(tx, event.at, name, of_run.tick, event.run, follows=False)
        if not _lacks_other_schedules(tx, of_run):
            _record(tx, event, of_run.workflow, of_run)
    follow(tx, event, of_run)


def _graph_of(tx: RunTransaction, run: str) -> Graph:
    return tx.graph(*tx.db.one("SELECT workflow, version FROM run WHERE id = ?", (run,)))


def _record_published_tasks(tx: RunTransaction, event: RunFinished, of_run: RunTick) -> None:
    """The tasks of an atomic run count only once it has succeeded."""
    graph = _graph_of(tx, event.run)
    sql = "SELECT 1 FROM task_run WHERE run = ? AND idx = ? AND state = 'SUCCEEDED'"
    for name in tick_links.names_of(tx.db, of_run.workflow) if graph.workflow.atomic else ():
        if tx.db.one(sql, (event.run, graph.index.get(name.partition("/")[2]))):
            _record(tx, event, name, of_run)


def _lacks_other_schedules(tx: RunTransaction, of_run: RunTick) -> bool:
    """Returns True if another schedule of the workflow has a run for the same tick that has not
    succeeded. The tick of a workflow has succeeded only when the runs of all schedules have."""
    if not of_run.schedule:
        return False
    sql = "SELECT schedule FROM run_tick WHERE workflow = ? AND tick = ?"
    others = {
        with_workflow(schedule, of_run.workflow)
        for life in lives_of(tx.db, of_run.workflow)
        for (schedule,) in tx.db.query(sql, (life.name, of_run.tick))
    }
    return any(
        tx.db.one(
            "SELECT 1 FROM data WHERE name = ? AND tick = ?", (name_in_data(other), of_run.tick)
        )
        is None
        for other in others - {"", of_run.schedule}
    )


def _is_known(tx: RunTransaction, name: str) -> bool:
    """Returns True if a workflow waits for the task with this name."""
    return tx.db.one("SELECT 1 FROM data_name WHERE name = ?", (name,)) is not None


def _record(
    tx: RunTransaction, event: RunFinished | TaskFinished, name: str, of_run: RunTick
) -> None:
    db, follows = tx.db, not of_run.backfill
    if db.one("SELECT 1 FROM data WHERE name = ? AND tick = ?", (name, of_run.tick)) is None:
        # The followers of a tick that had failed have never started.
        follows = follows or bool(db.value(_STARTS_FOLLOWERS, (of_run.backfill, event.run)))
    elif db.one("SELECT 1 FROM rerun WHERE run = ?", (event.run,)) is not None:
        # Wakes the waits that this repair has held back.
        tx.emit(DataWritten, at=event.at, keep=False, name=name, tick=of_run.tick, follows=False)
    _write(tx, event.at, name, of_run.tick, event.run, follows=follows)
    is_reused = isinstance(event, TaskFinished) and ReasonCode.REUSED.is_in(event.reason)
    if not is_reused:
        tick_links.stamp(tx, name, of_run.tick, event.revision)


def name_in_data(schedule: str) -> str:
    """Returns the name in `data` for a schedule with this full name. It contains no `/`, because
    that precedes names of tasks."""
    return schedule.replace("/", ":")


def ask_for_task(tx: RunTransaction, at: int, workflow: str, task: str) -> None:
    """Records the successes of a task from now on, and adds those of the newest ticks. Has to be
    called for each task for which a workflow waits, when that workflow is applied."""
    db, name = tx.db, f"{workflow}/{task}"
    if _is_known(tx, name):
        return
    db.execute("INSERT INTO data_name (name, ticks) VALUES (?, 0)", (name,))
    accepted = db.query("SELECT tick FROM data WHERE name = ? AND run = ''", (workflow,))
    write_accepted(tx, at, name, (tick for (tick,) in accepted), replaces=False)
    runs = list(
        db.query(
            "SELECT t.run, t.tick, r.version, t.schedule FROM run_tick t JOIN run r ON r.id = t.run"
            " WHERE t.workflow = ? ORDER BY t.tick DESC, t.run LIMIT ?",
            (workflow, ASKED_TICKS),
        )
    )
    for run, tick, version, schedule in runs:
        index = tx.graph(workflow, version).index.get(task)
        ended = db.one(
            "SELECT ended FROM task_run WHERE run = ? AND idx = ? AND state = 'SUCCEEDED'",
            (run, index),
        )
        if ended is not None and not is_unpublished(db, run):
            _write(tx, ended[0] or at, name, tick, run, follows=False)
            if _is_newest(tx, run, workflow, tick):
                tick_links.keep_links(tx, run, schedule or workflow, tick, name)


def _is_newest(tx: RunTransaction, run: str, workflow: str, tick: int) -> bool:
    """Runs from before the workflow was deleted don't count."""
    newest = tx.db.value(
        "SELECT r.id FROM run_tick t CROSS JOIN run r ON r.id = t.run"
        " WHERE t.workflow = ? AND t.tick = ? AND r.version > ? ORDER BY r.seq DESC LIMIT 1",
        (workflow, tick, last_deletion(tx.db, workflow)[0]),
    )
    return bool(newest == run)


def _write(tx: RunTransaction, at: int, name: str, tick: int, run: str, *, follows: bool) -> None:
    """Records the first success of a tick. A success that starts other workflows replaces one that
    does not."""
    db, key = tx.db, (name, tick)
    known, by = db.one("SELECT follows, run FROM data WHERE name = ? AND tick = ?", key) or (
        None,
        "",
    )
    if by and (known or not follows):
        return
    db.execute("INSERT OR IGNORE INTO data_name (name, ticks) VALUES (?, 0)", (name,))
    event = tx.emit(DataWritten, at=at, keep=False, name=name, tick=tick, follows=follows)
    db.execute(
        "INSERT INTO data (name, tick, revision, run, at, follows) VALUES (?1, ?2, ?3, ?4, ?5, ?6)"
        " ON CONFLICT DO UPDATE SET revision = ?3, run = ?4, at = ?5, follows = ?6",
        (*key, event.revision, run, at, int(follows)),
    )
    if known is None:
        ticks: int = db.value(
            "UPDATE data_name SET ticks = ticks + 1 WHERE name = ? RETURNING ticks", (name,)
        )
        if ticks > MAX_TICKS:
            _forget_oldest(tx, name)


def _forget_oldest(tx: RunTransaction, name: str) -> None:
    db = tx.db
    oldest = name, db.value("SELECT min(tick) FROM data WHERE name = ?", (name,))
    db.execute("DELETE FROM data WHERE name = ? AND tick = ?", oldest)
    link_rows.delete_of_tick(db, *oldest)
    link_rows.delete_versions(db, [oldest])
    db.execute("UPDATE data_name SET ticks = ticks - 1 WHERE name = ?", (name,))


def write_accepted(
    tx: RunTransaction, at: int, name: str, ticks: Iterable[int], *, replaces: bool
) -> None:
    """Records ticks without a run. It `replaces` a success whose repair has failed."""
    rows = [(name, tick, tx.batch.revision, at, tick_links.ACCEPTED) for tick in sorted(ticks)]
    action = "UPDATE SET run = '', at = excluded.at" if replaces else "NOTHING"
    tx.db.executemany(
        "INSERT INTO data (name, tick, revision, run, at, follows, stamp)"
        f" VALUES (?, ?, ?, '', ?, 0, ?) ON CONFLICT DO {action}",
        rows,
    )
    if replaces:
        link_rows.delete_versions(tx.db, [row[:2] for row in rows])
    recount(tx, name)


def recount(tx: RunTransaction, name: str) -> None:
    count = tx.db.value("SELECT count(*) FROM data WHERE name = ?", (name,))
    tx.db.execute("INSERT OR REPLACE INTO data_name (name, ticks) VALUES (?, ?)", (name, count))
    for _ in range(count - MAX_TICKS):
        _forget_oldest(tx, name)


def last_deletion(db: Database, workflow: str) -> tuple[int, int]:
    """Returns the newest version of a workflow when it was last deleted, and that time in wall ms;
    zeros if no deletion is recorded."""
    row = db.one("SELECT version, at FROM workflow_deletion WHERE workflow = ?", (workflow,))
    return (0, 0) if row is None else (row[0], row[1])
