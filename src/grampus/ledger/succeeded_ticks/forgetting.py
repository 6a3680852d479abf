"""Deletes the dates of a workflow, so that a new one with the same name begins without any."""

from __future__ import annotations

from grampus.domain.schedules.schedule_names import name_range
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.tick_windows.succession import forget_windows

#: Columns with the name of a workflow, or of one of its tasks or schedules.
_OF_NAMES = (
    ("tick_link", "name"), ("tick_version", "used"), ("period_run", "name"),
    ("open_date", "schedule"),
)  # fmt: skip
_OF_WORKFLOW = (
    ("former_name", "heir"), ("accepted_time", "workflow"), ("newest_date", "workflow"),
    ("failing", "workflow"), ("date_note", "workflow"),
)  # fmt: skip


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
    for table, column in _OF_NAMES:
        where = f"{column} = ? OR {column} > ? AND {column} < ?"
        db.execute(f"DELETE FROM {table} WHERE {where}", names)
    for table, column in _OF_WORKFLOW:
        db.execute(f"DELETE FROM {table} WHERE {column} = ?", (name,))
    forget_windows(tx, name)
