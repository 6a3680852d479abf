"""Changes schedules and followers for the features that pause, rename or continue them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.storage.sqlite import Database, Value


def resume_at(db: Database, next_tick: int | None, schedule: str) -> None:
    db.execute(
        "UPDATE schedule SET paused = 0, paused_by = '', next_tick = ?, since = NULL WHERE"
        " workflow = ?",
        (next_tick, schedule),
    )


def continue_with(db: Database, is_paused: bool, paused_by: str, since: int, schedule: str) -> None:
    db.execute(
        "UPDATE schedule SET paused = ?, paused_by = ?, since = min(since, ?) WHERE workflow = ?",
        (is_paused, paused_by, since, schedule),
    )


def clear_next_tick(db: Database, schedule: str) -> None:
    db.execute("UPDATE schedule SET next_tick = NULL WHERE workflow = ?", (schedule,))


def replace_pauser(db: Database, by: str, schedule: str, former: str) -> None:
    db.execute(
        "UPDATE schedule SET paused_by = ? WHERE workflow = ? AND paused_by = ?",
        (by, schedule, former),
    )


def set_pauser(db: Database, by: str, schedule: str) -> None:
    db.execute("UPDATE schedule SET paused_by = ? WHERE workflow = ?", (by, schedule))


def set_seen(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany("UPDATE follower SET seen = ? WHERE schedule = ?", rows)


def add_follower(db: Database, schedule: str, seen: int) -> None:
    db.execute("INSERT OR IGNORE INTO follower (schedule, seen) VALUES (?, ?)", (schedule, seen))


def delete_follower(db: Database, schedule: str) -> None:
    db.execute("DELETE FROM follower WHERE schedule = ?", (schedule,))


def move_kept_ticks(db: Database, schedule: str, former: str) -> None:
    db.execute("UPDATE OR IGNORE kept_tick SET schedule = ? WHERE schedule = ?", (schedule, former))
