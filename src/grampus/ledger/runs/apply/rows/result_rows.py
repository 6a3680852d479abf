"""Stores and expires the outputs of tasks and the outcomes of attempts."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.storage.sqlite import Database, Value


def put_output(
    db: Database,
    run: str,
    index: int,
    encoding: str,
    data: bytes | None,
    blob: str | None,
    size: int,
) -> None:
    db.execute(
        "INSERT OR REPLACE INTO output (run, task, encoding, data, blob, size) VALUES (?, ?, ?,"
        " ?, ?, ?)",
        (run, index, encoding, data, blob, size),
    )


def replace_outputs(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "UPDATE output SET encoding = 'pickle', data = ?, blob = NULL, size = ? WHERE run = ?"
        " AND task = ?",
        rows,
    )


def delete_expiry(db: Database, run: str, index: int) -> None:
    db.execute("DELETE FROM output_expiry WHERE run = ? AND task = ?", (run, index))


def replace_files(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "UPDATE outcome SET files = ?, hash = ? WHERE run = ? AND task = ? AND attempt = ?", rows
    )


def set_first_cause(db: Database, cause: str, session: int, n: int) -> None:
    db.execute(
        "UPDATE outcome SET cause = ? WHERE cause = '' AND (run, task, attempt) = (SELECT run,"
        " task, attempt FROM attempt WHERE session = ? AND n = ?)",
        (cause, session, n),
    )


def put_outcome(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO outcome (run, task, attempt, cause, usage, summary, files, hash) SELECT"
        " run, task, attempt, ?, ?, ?, ?, ? FROM attempt WHERE session = ? AND n = ? ON CONFLICT"
        " DO UPDATE SET usage = excluded.usage, summary = excluded.summary, files ="
        " excluded.files, hash = excluded.hash WHERE coalesce(usage, summary, files) IS NULL",
        row,
    )
