"""Records details of tasks and attempts that don't decide how a run proceeds."""

from __future__ import annotations

from grampus.storage.sqlite import Database


def set_cache_use(
    db: Database, reason: str, source: str, session: int, n: int
) -> tuple[str, int, int, int]:
    found: tuple[str, int, int, int] = db.one(
        "UPDATE attempt SET cache = ?, cached_from = ? WHERE session = ? AND n = ? RETURNING"
        " run, task, started, token",
        (reason, source, session, n),
    )
    return found


def set_image(db: Database, image: str, session: int, n: int) -> None:
    db.execute("UPDATE attempt SET image = ? WHERE session = ? AND n = ?", (image, session, n))


def set_startup(db: Database, startup: int, cold_reason: str, session: int, n: int) -> None:
    db.execute(
        "UPDATE attempt SET startup = ?, cold_reason = ? WHERE session = ? AND n = ?",
        (startup, cold_reason, session, n),
    )


def set_process(db: Database, process: bytes, session: int, n: int) -> None:
    db.execute("UPDATE attempt SET process = ? WHERE session = ? AND n = ?", (process, session, n))


def set_transfers(db: Database, transfers: bytes, session: int, n: int) -> None:
    db.execute(
        "UPDATE attempt SET transfers = ? WHERE session = ? AND n = ?", (transfers, session, n)
    )


def mark_told(db: Database, told: str, run: str, index: int) -> tuple[int] | None:
    found: tuple[int] | None = db.one(
        f"UPDATE map SET {told} = 1 WHERE run = ? AND idx = ? AND {told} = 0 RETURNING 1",
        (run, index),
    )
    return found
