"""Stores what the attempts of Airflow's tasks declare."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from grampus.storage.sqlite import Database, Value


def put_ending(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT OR REPLACE INTO airflow_ending (run, idx, attempt, state, reason, lengths, due,"
        " round, failures, looks, saved) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        row,
    )


def put_skips(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany(
        "INSERT OR REPLACE INTO airflow_skip (run, idx, branch, attempt) VALUES (?, ?, ?, ?)", rows
    )


def add_inputs(db: Database, rows: Iterable[Sequence[Value]]) -> None:
    db.executemany("INSERT OR IGNORE INTO airflow_input VALUES (?, ?, ?, ?, ?)", rows)


def put_hand_over(
    db: Database, run: str, index: int, attempt: int, hand_over: bytes, key: str, sealed: bytes
) -> None:
    db.execute(
        "INSERT INTO airflow_wait VALUES (?1, ?2, '', '', ?3, 0, ?4, ?5, ?6) ON CONFLICT DO"
        " UPDATE SET attempt = ?3, crashes = 0, hand_over = ?4, key = ?5, sealed = ?6",
        (run, index, attempt, hand_over, key, sealed),
    )
