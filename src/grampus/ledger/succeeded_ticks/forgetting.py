"""Deletes the dates of a workflow, so that a new one with the same name begins without any."""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import name_range
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.succeeded_ticks.tick_links import OF_WORKFLOW
from grampus.ledger.tick_windows.succession import forget_windows


def is_hidden(tx: RunTransaction, name: str) -> bool:
    """Returns True if pruning keeps its dates."""
    sql = "SELECT 1 FROM pruned_workflow WHERE workflow = ?"
    return tx.db.one(sql, (name,)) is not None


def forget_dates(tx: RunTransaction, name: str, version: int, at: int) -> None:
    """`version` was the newest when the workflow was deleted. The names of its tasks stay, because
    other workflows may still wait for them."""
    db, names = tx.db, name_range(name)
    # In ASCII, "0" follows "/", and ";" follows ":".
    tasks, schedules = (f"{name}/", f"{name}0"), (f"{name}:", f"{name};")
    for first, end in (tasks, schedules):
        db.execute("DELETE FROM data WHERE name > ? AND name < ?", (first, end))
    db.execute("DELETE FROM data WHERE name = ?", (name,))
    db.execute(
        "DELETE FROM data_name WHERE name = ? OR (name > ? AND name < ?)", (name, *schedules)
    )
    db.execute("UPDATE data_name SET ticks = 0 WHERE name > ? AND name < ?", tasks)
    db.execute("INSERT OR REPLACE INTO workflow_deletion VALUES (?, ?, ?)", (name, version, at))
    db.execute(f"DELETE FROM tick_link WHERE {OF_WORKFLOW}", names)
    db.execute("DELETE FROM tick_version WHERE used = ? OR used > ? AND used < ?", names)
    db.execute(f"DELETE FROM period_run WHERE {OF_WORKFLOW}", names)
    db.execute("DELETE FROM former_name WHERE heir = ?", (name,))
    for table in ("accepted_time", "newest_date", "failing", "date_note"):
        db.execute(f"DELETE FROM {table} WHERE workflow = ?", (name,))
    sql = "DELETE FROM open_date WHERE schedule = ? OR schedule > ? AND schedule < ?"
    db.execute(sql, names)
    forget_windows(tx, name)
