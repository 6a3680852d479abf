"""Marks the runs that the original of a restored cluster may have run too, and holds them."""

from __future__ import annotations

from grampus.domain.run import RunState
from grampus.ledger.runs.apply.rows.run_rows import RunRow, set_run_state
from grampus.ledger.runs.apply.rows.warning_rows import add_warning
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.runs.events import RunPaused

#: Who paused a held run or backfill.
RESTORE = "the restore"


def warn_of_repetition(tx: RunTransaction, run: str, cause: str) -> None:
    add_warning(tx, run, f"its tasks may run twice, because {cause}")


def mark_new_run(
    tx: RunTransaction, run: str, schedule: str, tick: int | None, event: int | None, backfill: str
) -> None:
    """Warns about a new run if its planned tick, event or backfill is older than the restored
    cluster. A backfill is held as a whole, so its runs aren't."""
    if tick is None and event is None:
        return
    restore = tx.db.one("SELECT revision, started, holds FROM restore")
    if restore is None:
        return
    revision, started, holds = restore
    if backfill:
        if tx.db.one("SELECT 1 FROM restored_backfill WHERE id = ?", (backfill,)):
            warn_of_repetition(tx, run, "its backfill was unfinished in the restored snapshot")
        return
    if event is not None and event <= revision:
        warn_of_repetition(tx, run, "its event was waiting in the restored snapshot")
    elif event is None and tick is not None and _was_due(tx, schedule, tick, started):
        warn_of_repetition(tx, run, "its tick was due before the restored cluster started")
    else:
        return
    if holds:
        hold(tx, run)


def _was_due(tx: RunTransaction, schedule: str, tick: int, started: int | None) -> bool:
    """Returns False for the old ticks of new work, such as a DAG that catches up."""
    first = tx.db.value("SELECT first FROM restored_schedule WHERE name = ?", (schedule,))
    return first is not None and first <= tick and (started is None or tick <= started)


def hold(tx: RunTransaction, run: str) -> None:
    tx.db.execute("INSERT OR IGNORE INTO held_run VALUES (?)", (run,))


def is_held(tx: RunTransaction, run: str) -> bool:
    sql = "SELECT 1 FROM held_run WHERE run = ?"
    return tx.db.one(sql, (run,)) is not None


def end_hold_of(tx: RunTransaction, run: str) -> None:
    tx.db.execute("DELETE FROM held_run WHERE run = ?", (run,))


def pause_held(tx: RunTransaction, at: int, row: RunRow) -> None:
    """Pauses a RUNNING run that is held."""
    reason = f"held after a restore, until you run: grampus cluster held release {row.id}"
    set_run_state(tx, row, RunState.PAUSED, reason=reason)
    tx.emit(RunPaused, at=at, run=row.id, by=RESTORE)


def stop_timeout(tx: RunTransaction, run: str) -> None:
    """Keeps a run from timing out while an admin decides."""
    tx.db.execute("UPDATE run SET expires = NULL WHERE id = ?", (run,))


def restart_timeout(tx: RunTransaction, at: int, row: RunRow) -> int | None:
    """Gives a run whose timeout was stopped its whole time again. Returns when that passes."""
    timeout = tx.graph(row.workflow, row.version).workflow.timeout
    if timeout is None:
        return None
    sql = "UPDATE run SET expires = ? WHERE id = ? AND expires IS NULL RETURNING expires"
    expires: int | None = tx.db.value(sql, (at + timeout, row.id))
    return expires
