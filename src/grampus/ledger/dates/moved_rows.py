"""Moves a workflow's dates to another name. If both have a date, the new one wins."""

from __future__ import annotations

from grampus.ledger.dates.period_runs import ask_for_periods
from grampus.ledger.runs.apply.rows import link_rows, pin_rows
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.ledger.succeeded_ticks.apply import ask_for_task, recount
from grampus.ledger.succeeded_ticks.tick_links import ACCEPTED, names_of
from grampus.ledger.tick_windows.succession import continue_schedules

#: Each column that holds a workflow, or the full name of one of its tasks or schedules.
_COLUMNS = (
    ("data", "name"), ("tick", "workflow"), ("done_tick", "workflow"),
    ("tick_link", "name"), ("tick_link", "schedule"), ("tick_link", "used"), ("run_link", "used"),
    ("tick_version", "used"), ("tick_version", "schedule"), ("tick_version", "workflow"),
    ("dataset_write", "workflow"),
    ("period_run", "name"), ("accepted_time", "workflow"),
    ("newest_date", "workflow"), ("failing", "workflow"), ("last_success", "workflow"),
    ("tick_window", "schedule"), ("run_coverage", "schedule"),
    ("open_date", "schedule"), ("no_data", "schedule"),
    ("partition_write", "workflow"), ("partition_write", "schedule"),
    ("replaced_version", "schedule"), ("tick_reader", "workflow"),
)  # fmt: skip


def _of_old(column: str) -> str:
    """In these statements, ?1 is the old name and ?2 the new one."""
    return (
        f"({column} = ?1 OR {column} > ?1 || '/' AND {column} < ?1 || '0'"
        f" OR {column} > ?1 || ':' AND {column} < ?1 || ';')"
    )


def _renamed(column: str) -> str:
    return f"?2 || substr({column}, length(?1) + 1)"


def move_dates(tx: RunTransaction, at: int, old: str, new: str) -> None:
    db, names = tx.db, (old, new)
    for asked, other in (names, names[::-1]):
        for name in names_of(db, asked)[1:]:
            ask_for_task(tx, at, other, name.partition("/")[2])
        sql = "SELECT task FROM period_name WHERE workflow = ? ORDER BY task"
        for (task,) in db.query(sql, (asked,)):
            ask_for_periods(tx, other, task)
    _settle_shared_dates(tx, old, new)
    for table, column in _COLUMNS:
        change = f"SET {column} = {_renamed(column)} WHERE {_of_old(column)}"
        db.execute(f"UPDATE OR IGNORE {table} {change}", names)
    sql = f"SELECT {_renamed('name')} FROM data_name WHERE {_of_old('name')} ORDER BY name"
    for (name,) in db.query(sql, names):
        recount(tx, name)
    continue_schedules(tx, new)


def _settle_shared_dates(tx: RunTransaction, old: str, new: str) -> None:
    """The new name may have run before anybody set `renamed_from`. That was a repair."""
    db, names = tx.db, (old, new)
    for table, name, tick in (("tick_link", "name", "tick"), ("tick_version", "used", "date")):
        db.execute(
            f"DELETE FROM {table} AS t WHERE {_of_old(name)} AND EXISTS (SELECT 1 FROM data d"
            f" WHERE d.name = {_renamed(f't.{name}')} AND d.tick = t.{tick})",
            names,
        )
    link_rows.outdate_renamed(db, old, new, ACCEPTED)
    db.execute(
        "DELETE FROM newest_date WHERE workflow = ?2"
        " AND date < (SELECT date FROM newest_date WHERE workflow = ?1)",
        names,
    )


def hand_over_pins(tx: RunTransaction, old: str, new: str, *, is_new: bool) -> None:
    """Copies the current pins to a workflow's new name. Its earlier runs still need theirs."""
    db, sql = tx.db, "SELECT coalesce(max(generation), 0) FROM package_refresh WHERE workflow = ?"
    generation = db.value(sql, (old,))
    if is_new and generation > db.value(sql, (new,)):
        pin_rows.add_generation(db, new, generation)
    pin_rows.copy_resolutions(db, new, db.value(sql, (new,)), old, generation)
