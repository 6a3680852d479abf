"""MLflow's SQLite database, as a disposable copy of the journal in the ledger.

Rule: only `apply` changes it for good. Everything else runs in a `trial`, which records the changed
rows and is rolled back. Changes name their columns, so servers with different versions of MLflow
can share a journal: each copy takes the tables and columns that it has.
"""

from __future__ import annotations

import sqlite3
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path
from typing import Any

from msgspec import Struct, msgpack

from grampus.clock import SystemClock
from grampus.experiments.checksums import connect
from grampus.experiments.messages import ARTIFACTS, EMPTY, TORN, Position

_OWN_TABLES = """
CREATE TABLE IF NOT EXISTS grampus_position (n INTEGER, id TEXT);
CREATE TABLE IF NOT EXISTS grampus_answer (key TEXT PRIMARY KEY, body BLOB);
-- When a run or a logged model last changed. Clients choose the times that MLflow stores.
CREATE TABLE IF NOT EXISTS grampus_age (id TEXT PRIMARY KEY, changed INTEGER);
CREATE INDEX IF NOT EXISTS grampus_tags_by_job ON tags (value) WHERE key = 'grampus.run';
-- Revisions of MLflow's schema from which this copy had to leave something out.
CREATE TABLE IF NOT EXISTS grampus_skipped (revision TEXT PRIMARY KEY);
CREATE TEMP TABLE trial (is_on INTEGER);
CREATE TEMP TABLE changed (name TEXT, is_deleted INTEGER, row BLOB);
"""
#: Without statistics, SQLite assumes that few runs share a key, and sorting by one takes quadratic
#: time. These fixed ones describe 10,000 runs with 10 keys each.
_STATISTICS = """
ANALYZE sqlite_master;
DELETE FROM sqlite_stat1;
INSERT INTO sqlite_stat1 VALUES ('runs', 'sqlite_autoindex_runs_1', '10000 1');
INSERT INTO sqlite_stat1
SELECT tbl_name, name, CASE WHEN sql IS NULL THEN '100000 10000 1' ELSE '100000 10' END
FROM sqlite_master WHERE type = 'index' AND tbl_name IN ('latest_metrics', 'params', 'tags');
ANALYZE sqlite_master;
"""
_LOCAL_TABLES = ("alembic_version", "workspaces", "grampus_position", "grampus_skipped")
_KEPT_ANSWERS, _DUMPED_ROWS = 2_000, 100_000


class _Rows(Struct, array_like=True):
    """Rows to write, or the keys of rows to delete. A change is a compressed list of these."""

    table: str
    is_deleted: bool
    columns: list[str]
    rows: list[Sequence[Any]]
    #: The revision of the writer's schema; "" from earlier releases.
    revision: str = ""


class _Connection(sqlite3.Connection):
    """Turns MLflow's transactions into steps of a trial."""

    def commit(self) -> None:
        if self.in_transaction:
            self.execute("RELEASE step")
            self.execute("SAVEPOINT step")

    def rollback(self) -> None:
        if self.in_transaction:
            self.execute("ROLLBACK TO step")


class Database:
    def __init__(self, path: Path, revision: str = "", known: Collection[str] = ()) -> None:
        """The file must have MLflow's tables. `known` has `revision` and all that led to it."""
        self.path = path.absolute()
        #: An error about a damaged page that MLflow has caught. The trial raises it.
        self.damage: BaseException | None = None
        self._revision, self._known = revision, {"", *known}
        self.sql = sql = connect(path, _Connection)
        for setting in ("synchronous = NORMAL", "cache_size = -65536"):
            sql.execute(f"PRAGMA {setting}")
        sql.executescript(_OWN_TABLES + _STATISTICS)
        sql.create_function("pack", -1, lambda *values: msgpack.encode(values))
        sql.create_function("now", 0, SystemClock().now)
        sql.execute("PRAGMA foreign_keys = 1")
        self._columns: dict[str, list[str]] = {}
        self._keys: dict[str, list[str]] = {}
        for table in self.column("SELECT name FROM sqlite_master WHERE type = 'table'"):
            if table not in _LOCAL_TABLES and not table.startswith("sqlite_"):
                self._watch(table)
        for table, id in (
            ("runs", "run_uuid"),
            ("latest_metrics", "run_uuid"),
            ("logged_models", "model_id"),
        ):
            for event in ("INSERT", "UPDATE"):
                self._add_trigger(
                    "age", event, table,
                    f"INSERT INTO grampus_age VALUES (NEW.{id}, now())"
                    " ON CONFLICT (id) DO UPDATE SET changed = excluded.changed",
                )  # fmt: skip

    def _watch(self, table: str) -> None:
        columns = self._columns[table] = self.column("SELECT name FROM pragma_table_info(?)", table)
        keys = self._keys[table] = self.column(
            "SELECT name FROM pragma_table_info(?) WHERE pk", table
        )
        record = f"INSERT INTO changed VALUES ('{table}',"
        for event in ("INSERT", "UPDATE"):
            self._add_trigger(
                "record", event, table, f"{record} 0, pack({_list(columns, 'NEW.')}))"
            )
        self._add_trigger("record", "DELETE", table, f"{record} 1, pack({_list(keys, 'OLD.')}))")

    def _add_trigger(self, name: str, event: str, table: str, action: str) -> None:
        self.sql.execute(
            f"CREATE TEMP TRIGGER {name}_{event}_{table} AFTER {event} ON {table}"
            f" WHEN EXISTS (SELECT 1 FROM trial) BEGIN {action}; END"
        )

    def column(self, query: str, *values: object) -> list[Any]:
        return [row[0] for row in self.sql.execute(query, values)]

    def position(self) -> Position:
        return self.sql.execute("SELECT * FROM grampus_position").fetchone() or TORN

    @contextmanager
    def trial(self) -> Iterator[None]:
        self.sql.execute("BEGIN")
        self.sql.execute("INSERT INTO trial VALUES (1)")
        self.sql.execute("SAVEPOINT step")
        try:
            yield
        finally:
            if self.sql.in_transaction:  # A damaged page has ended it already.
                self.sql.execute("ROLLBACK")
            if self.damage is not None:
                raise self.damage

    def has_changed(self) -> bool:
        return bool(self.column("SELECT 1 FROM changed LIMIT 1"))

    def change(self) -> bytes:
        """Returns what the present trial has changed; empty if nothing."""
        found = []
        recorded = self.sql.execute("SELECT * FROM changed ORDER BY rowid")
        for (table, is_deleted), group in groupby(recorded, lambda each: each[:2]):
            columns = self._keys[table] if is_deleted else self._columns[table]
            rows = [msgpack.decode(each[2]) for each in group]
            found.append(_Rows(table, bool(is_deleted), columns, rows, self._revision))
        return zlib.compress(msgpack.encode(found)) if found else b""

    def dump(self) -> Iterator[bytes]:
        """Yields the changes that lead from an empty database to this one."""
        for table, columns in self._columns.items():
            query = f"SELECT rowid, * FROM {table} WHERE rowid > ? ORDER BY rowid LIMIT ?"
            last = -1
            while rows := self.sql.execute(query, (last, _DUMPED_ROWS)).fetchall():
                last = rows[-1][0]
                piece = _Rows(table, False, columns, [row[1:] for row in rows], self._revision)
                yield zlib.compress(msgpack.encode([piece]), 1)

    def apply(self, changes: list[bytes], position: Position) -> None:
        with self._moving_to(position):
            for change in changes:
                for each in msgpack.decode(zlib.decompress(change), type=list[_Rows]):
                    if fitting := self._fit(each):
                        self.sql.executemany(self._statement(fitting), fitting.rows)
            self.sql.execute(
                "DELETE FROM grampus_answer"
                " WHERE rowid <= (SELECT max(rowid) FROM grampus_answer) - ?",
                (_KEPT_ANSWERS,),
            )

    def _fit(self, rows: _Rows) -> _Rows | None:
        """Returns the part of the rows that this schema has."""
        own = self._columns.get(rows.table, ())
        kept = [at for at, name in enumerate(rows.columns) if name in own]
        if len(kept) == len(rows.columns):
            return rows
        if rows.revision not in self._known:  # Otherwise MLflow has dropped the rest since then.
            self.sql.execute("INSERT OR IGNORE INTO grampus_skipped VALUES (?)", (rows.revision,))
        if not kept:
            return None
        values: list[Sequence[Any]] = [[row[at] for at in kept] for row in rows.rows]
        return _Rows(rows.table, rows.is_deleted, [rows.columns[at] for at in kept], values)

    def is_complete(self) -> bool:
        """Returns False if a dump would lose what a newer MLflow has written."""
        return not self.column("SELECT 1 FROM grampus_skipped LIMIT 1")

    def _statement(self, rows: _Rows) -> str:
        columns, marks = _list(rows.columns), ", ".join("?" * len(rows.columns))
        if rows.is_deleted:
            return f"DELETE FROM {rows.table} WHERE ({columns}) = ({marks})"
        # REPLACE would move the row, and MLflow returns some lists in the order of their rows.
        return (
            f"INSERT INTO {rows.table} ({columns}) VALUES ({marks})"
            f" ON CONFLICT ({_list(self._keys[rows.table])})"
            f" DO UPDATE SET ({columns}) = ({_list(rows.columns, 'excluded.')})"
        )

    def clear(self) -> None:
        with self._moving_to(EMPTY):
            for table in (*self._columns, "grampus_skipped"):
                self.sql.execute(f"DELETE FROM {table}")
            self.sql.execute(
                "INSERT INTO experiments (experiment_id, name, artifact_location, lifecycle_stage,"
                " creation_time, last_update_time) VALUES (0, 'Default', ?, 'active', 1, 1)",
                (f"{ARTIFACTS}0",),
            )

    @contextmanager
    def _moving_to(self, position: Position) -> Iterator[None]:
        """A lasting transaction. An error in it ends the process."""
        # A change already contains what its deletions have cascaded to.
        self.sql.execute("PRAGMA foreign_keys = 0")
        self.sql.execute("BEGIN")
        yield
        self.sql.execute("DELETE FROM grampus_position")
        self.sql.execute("INSERT INTO grampus_position VALUES (?, ?)", position)
        self.sql.execute("COMMIT")
        self.sql.execute("PRAGMA foreign_keys = 1")


def _list(columns: list[str], prefix: str = "") -> str:
    return ", ".join(f'{prefix}"{name}"' for name in columns)
