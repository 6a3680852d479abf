"""Changes the sessions of workers for bookings, services and elastic groups."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def count_start(db: Database, slots: int, session: int) -> None:
    db.execute(
        "UPDATE session SET next_n = next_n + 1, busy = busy + ? WHERE id = ?", (slots, session)
    )


def mark_forgotten(db: Database, name: str) -> None:
    db.execute("UPDATE session SET forgotten = 1 WHERE name = ?", (name,))


def delete_session(db: Database, session: int, condition: str) -> None:
    db.execute(f"DELETE FROM session WHERE id = ? AND {condition}", (session,))


def set_leaving(db: Database, leaving: int, session: int) -> None:
    db.execute("UPDATE session SET leaving = ? WHERE id = ?", (leaving, session))


def end_leaving(db: Database, name: str) -> None:
    db.execute("UPDATE session SET leaving = 0 WHERE name = ? AND leaving", (name,))


def set_available(db: Database, since: int, session: int) -> None:
    db.execute("UPDATE session SET available_since = ? WHERE id = ?", (since, session))


def set_draining(db: Database, since: int | None, session: int) -> None:
    db.execute("UPDATE session SET draining_since = ? WHERE id = ?", (since, session))
