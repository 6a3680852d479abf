"""Tests what `sql` tasks do differently with SQLite."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from grampus.domain.workflow import Sql
from grampus.tasks.failure import TaskFailure
from grampus.tasks.kinds import sql
from tests.integration.sql_statements import Ask, asking


@pytest.fixture
def lite(tmp_path: Path) -> Ask:
    return asking(f"sqlite:///{tmp_path}/own.db", tmp_path)


def test_who_reads_and_then_writes_waits_for_others(lite: Ask, tmp_path: Path) -> None:
    lite("CREATE TABLE c (n int); INSERT INTO c VALUES (0)")
    step = Sql(f"sqlite:///{tmp_path}/own.db", statement="SELECT n FROM c; UPDATE c SET n = n + 1")

    def add(_number: int) -> None:
        sql.run(step, {}, None)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add, range(40)))
    assert lite("SELECT n FROM c") == [{"n": 40}]


def test_a_database_that_cannot_be_written_can_be_read(tmp_path: Path, lite: Ask) -> None:
    lite("CREATE TABLE c (n int)")
    read = asking(f"sqlite:///file:{tmp_path}/own.db?mode=ro&uri=true", tmp_path)
    assert read("CREATE TEMP TABLE t AS SELECT 5 AS n; SELECT n FROM t") == [{"n": 5}]


def test_a_database_can_be_attached_for_a_script(lite: Ask, tmp_path: Path) -> None:
    script = "ATTACH :other AS o; CREATE TABLE o.kept (id); {} DETACH o;"
    lite(script.format(""), other=f"{tmp_path}/other.db")
    with pytest.raises(TaskFailure, match="no such table: absent"):
        lite(script.format("INSERT INTO absent VALUES (1);"), other=f"{tmp_path}/third.db")
    for name, tables in (("other", 1), ("third", 0)):
        found = asking(f"sqlite:///{tmp_path}/{name}.db", tmp_path)("SELECT * FROM sqlite_master")
        assert len(found) == tables


def test_a_file_that_cannot_be_opened_is_named(tmp_path: Path) -> None:
    with pytest.raises(TaskFailure, match=r"/absent/own\.db: its folder has to exist"):
        asking(f"sqlite:///{tmp_path}/absent/own.db", tmp_path)("SELECT 1")


def test_commands_of_sqlite3_are_refused(lite: Ask) -> None:
    with pytest.raises(TaskFailure, match=r"statement 1 \(line 1 .*a command of sqlite3.*`shell`"):
        lite(".import a.csv t\nSELECT 1;")


def test_pragmas_at_the_beginning_have_an_effect(lite: Ask) -> None:
    lite("CREATE TABLE p (id INTEGER PRIMARY KEY); CREATE TABLE c (p REFERENCES p (id))")
    with pytest.raises(TaskFailure, match="FOREIGN KEY constraint failed"):
        lite("-- strict\nPRAGMA foreign_keys = ON; INSERT INTO c VALUES (99)")
    assert lite("PRAGMA journal_mode = WAL; SELECT 1 AS n") == [{"n": 1}]
    assert lite("PRAGMA main.journal_mode") == [{"journal_mode": "wal"}]
    assert lite("PRAGMA foreign_keys(1); PRAGMA foreign_keys") == [{"foreign_keys": 1}]
    assert lite("VACUUM") == []


def test_a_script_for_sqlite_may_end_with_what_needs_no_transaction(lite: Ask) -> None:
    lite("CREATE TABLE t (id); INSERT INTO t VALUES (1); VACUUM; PRAGMA optimize")
    with pytest.raises(TaskFailure, match="cannot VACUUM from within a transaction"):
        lite("DELETE FROM t; VACUUM; SELECT 1")
    assert lite("SELECT * FROM t") == [{"id": 1}]


def test_a_pragma_that_would_do_nothing_is_refused(lite: Ask) -> None:
    with pytest.raises(TaskFailure, match=r"statement 2 \(line 2\).*at the very beginning"):
        lite("CREATE TABLE t (id);\nPRAGMA foreign_keys = ON")
    assert lite("SELECT 1; PRAGMA foreign_keys; PRAGMA table_info(t)") == []


def test_a_pragma_of_the_transaction_is_taken_back_with_it(lite: Ask) -> None:
    with pytest.raises(TaskFailure):
        lite("PRAGMA user_version = 5; INSERT INTO absent VALUES (1)")
    assert lite("PRAGMA user_version") == [{"user_version": 0}]


def test_a_dump_of_sqlite_can_be_loaded(lite: Ask) -> None:
    lite("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE d (id);\nCOMMIT;\n")
    with pytest.raises(TaskFailure):
        lite("BEGIN; INSERT INTO d VALUES (1); INSERT INTO absent VALUES (1); COMMIT")
    assert lite("SELECT * FROM d") == []
