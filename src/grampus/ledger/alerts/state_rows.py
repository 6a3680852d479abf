"""Changes what alerts remember about conditions, workflows and workers."""

from __future__ import annotations

from collections.abc import Sequence

from grampus.storage.sqlite import Database, Value


def delete_condition(db: Database, kind: str, subject: str) -> None:
    db.execute("DELETE FROM health_condition WHERE kind = ? AND subject = ?", (kind, subject))


def put_condition(db: Database, row: Sequence[Value]) -> None:
    db.execute("INSERT OR REPLACE INTO health_condition VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", row)


def end_failing(db: Database, workflow: str) -> int | None:
    found: int | None = db.value(
        "DELETE FROM failing WHERE workflow = ? RETURNING since", (workflow,)
    )
    return found


def forget_worker(db: Database, name: str) -> None:
    db.execute(
        "DELETE FROM alert_worker WHERE session IN (SELECT id FROM session WHERE name = ?)", (name,)
    )
