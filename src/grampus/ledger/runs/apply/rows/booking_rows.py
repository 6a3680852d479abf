"""Rows that booked tasks keep between their attempts, and outcomes of attempts."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Sequence

from grampus.domain.flow.elements import element_index
from grampus.domain.training.booking import Restart
from grampus.domain.training.checkpoint_paths import CheckpointPaths
from grampus.ledger.runs.apply.rows.task_ranges import IN_RANGE, ranges_of
from grampus.ledger.runs.apply.transaction import RunTransaction
from grampus.storage.sqlite import Database, Value


def read_restart(db: Database, run: str, index: int) -> Restart | None:
    """Returns what a booked task keeps, or None before its first attempt."""
    row = db.one(
        "SELECT since, memory, folder, checkpoints FROM restart WHERE run = ? AND idx = ?",
        (run, index),
    )
    if row is None:
        return None
    since, memory, folder, paths = row
    return Restart(since, memory, folder, bool(CheckpointPaths.parse(paths).origin))


def read_checkpoints(db: Database, run: str, only: int | None = None) -> dict[int, tuple[str, str]]:
    """Returns the directory's id and the path for each task and element that has checkpoints, or
    `only` for the one with that index."""
    found = {}
    for index, folder, stored, has_run in db.query(
        "SELECT idx, folder, checkpoints, EXISTS (SELECT 1 FROM attempt a WHERE a.run = r.run"
        " AND a.task = r.idx AND coalesce(a.running, a.exit) IS NOT NULL)"
        " FROM restart r WHERE run = ? AND idx BETWEEN ? AND ? ORDER BY idx",
        (run, only or 0, sys.maxsize if only is None else only),
    ):
        paths = CheckpointPaths.parse(stored)
        # A task that never ran may not have created its own folder.
        if path := paths.own if has_run else paths.origin:
            found[index] = folder, path
    return found


def reset_restarts(
    tx: RunTransaction, at: int, run: str, tasks: Iterable[int], renewed: Collection[int]
) -> None:
    """Prepares booked tasks for a new round, in which they are the youngest in the queue. They keep
    their checkpoints and their memory, except those that are `renewed`."""
    for index in tasks:
        for key in ranges_of(run, index):
            if index in renewed:
                tx.db.execute(f"DELETE FROM restart WHERE {IN_RANGE}", key)
            else:
                sql = f"UPDATE restart SET since = ?, setbacks = 0 WHERE {IN_RANGE}"
                tx.db.execute(sql, (at, *key))


def delete_outcomes(tx: RunTransaction, run: str, index: int, before: int) -> None:
    """Deletes the outcomes of the attempts of a task whose numbers are below `before`."""
    sql = "DELETE FROM outcome WHERE run = ? AND task = ? AND attempt < ?"
    tx.db.execute(sql, (run, index, before))


def delete_of_elements(tx: RunTransaction, elements: list[tuple[str, int]]) -> None:
    """Deletes the rows of elements, which are given by run and index."""
    tx.db.executemany("DELETE FROM outcome WHERE run = ? AND task = ?", elements)
    tx.db.executemany("DELETE FROM restart WHERE run = ? AND idx = ?", elements)


def copy_files(tx: RunTransaction, source: tuple[str, int], run: str, index: int) -> None:
    """Gives a task without attempts the files of a task of another run, as its attempt 0."""
    tx.db.execute(
        "INSERT INTO outcome (run, task, attempt, files, hash) SELECT ?, ?, 0, o.files, o.hash"
        " FROM task_run t JOIN outcome o ON o.run = t.run AND o.task = t.idx"
        " AND o.attempt = t.attempt WHERE t.run = ? AND t.idx = ? AND o.hash IS NOT NULL",
        (run, index, *source),
    )
    first, end = element_index(source[1], 0), element_index(source[1] + 1, 0)
    tx.db.execute(
        "INSERT INTO outcome (run, task, attempt, files, hash)"
        " SELECT ?1, task + ?2, 0, files, hash FROM outcome o"
        " WHERE run = ?3 AND task >= ?4 AND task < ?5 AND hash IS NOT NULL AND attempt ="
        " coalesce((SELECT attempt FROM element WHERE run = ?3 AND idx = o.task), 0)"
        " ORDER BY task",
        (run, element_index(index, 0) - first, source[0], first, end),
    )


def add_booking(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO booking (session, n, memory, gpus, share, priority, since) VALUES (?, ?, ?,"
        " ?, ?, ?, ?)",
        row,
    )


def put_restart(db: Database, row: Sequence[Value]) -> None:
    db.execute(
        "INSERT INTO restart (run, idx, since, memory, folder, checkpoints, members) VALUES (?,"
        " ?, ?, 0, ?, ?, ?) ON CONFLICT DO UPDATE SET members = excluded.members",
        row,
    )
