"""Tests `sql` tasks with databases of all kinds."""

from __future__ import annotations

import datetime
import os
import signal
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy.engine.default import DefaultDialect

from grampus.domain.workflow import Sql
from grampus.tasks.failure import TaskFailure
from grampus.tasks.kinds import sql
from tests.integration.sql_statements import Ask, asking
from tests.support.processes import database_servers

#: Each is a database of its own program, with its own rules.
KINDS = [
    "sqlite",
    pytest.param("postgresql", marks=pytest.mark.database("postgresql")),
    pytest.param("mariadb", marks=pytest.mark.database("mariadb")),
]


@pytest.fixture(params=KINDS)
def kind(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def ask(kind: str, tmp_path: Path) -> Ask:
    own = f"sqlite:///{tmp_path}/own.db"
    return asking(own if kind == "sqlite" else database_servers.url(kind), tmp_path)


def test_a_list_chooses_rows_and_an_empty_one_none(ask: Ask) -> None:
    script = (
        "DROP TABLE IF EXISTS chosen; CREATE TABLE chosen (id int, name varchar(9), day date);"
        "INSERT INTO chosen VALUES (1, 'a', '2026-01-01'), (2, 'b', NULL), (3, 'it''s', NULL);"
    )
    ask(script)

    def ids(condition: str, **params: Any) -> list[int]:
        return [row["id"] for row in ask(f"SELECT id FROM chosen WHERE {condition}", **params)]

    assert ids("id IN :ids ORDER BY id", ids=[1, 3]) == [1, 3]
    assert ids("name IN (:names) ORDER BY id", names=["b", "it's"]) == [2, 3]
    assert ids("id NOT IN (:ids, 3)", ids=[1]) == [2]
    assert ids("(id, name) IN :pairs", pairs=[[1, "a"], [2, "x"]]) == [1]
    for column in ("id", "name", "day"):
        assert ids(f"{column} IN :none", none=[]) == []
        assert ids(f"{column} IN (:none)", none=[]) == []
        assert ids(f"{column} NOT IN (:none) ORDER BY id", none=[]) == [1, 2, 3]
        assert ids(f"NOT {column} IN :none AND id < 3 ORDER BY id", none=[]) == [1, 2]


def test_a_list_can_be_inserted_as_rows(ask: Ask) -> None:
    ask("DROP TABLE IF EXISTS many; CREATE TABLE many (id int, name varchar(9), price float)")
    objects = [
        {"name": "it's", "id": 1, "price": 0.5, "more": 1},
        {"id": 2, "name": None, "price": -1},
    ]
    ask("INSERT INTO many (id, name, price) VALUES :rows", rows=objects)
    ask("INSERT INTO many VALUES :rows", rows=[[3, "a", None], (4, "b", 2)])
    ask("INSERT INTO many (id) VALUES :ids; INSERT INTO many VALUES :none", ids=[5, 6], none=[])
    found = [tuple(row.values()) for row in ask("SELECT * FROM many ORDER BY id")]
    assert found == [
        (1, "it's", 0.5), (2, None, -1), (3, "a", None), (4, "b", 2), (5, None, None),
        (6, None, None),
    ]  # fmt: skip
    with pytest.raises(TaskFailure, match=r"no 'price' in row 2 of :rows"):
        ask("INSERT INTO many (id, price) VALUES :rows", rows=[objects[0], {"id": 2}])
    with pytest.raises(TaskFailure, match=r"name their columns"):
        ask("INSERT INTO many VALUES :rows", rows=objects)


def test_no_column_is_lost(ask: Ask, capsys: pytest.CaptureFixture[str]) -> None:
    rows = ask("SELECT a.id, b.id, 3 AS id_2 FROM (SELECT 1 AS id) a, (SELECT 2 AS id) b")
    assert rows == [{"id": 1, "id_3": 2, "id_2": 3}]
    assert "a second column id is called id_3" in capsys.readouterr().err


def test_values_keep_what_they_are(ask: Ask, kind: str) -> None:
    long = Decimal("12345678901234567890.123456789")
    params = {
        "day": datetime.date(2026, 1, 2),
        "moment": datetime.datetime(2026, 1, 2, 3, 4, 5),
        "price": Decimal("1.10"),
        "long": long,
        "raw": b"\x00\xff",
        "id": uuid.UUID(int=5),
        "doc": {"a": ["é", 1]},
        "none": None,
        "text": "100 % of it's :x \\ \"",
    }
    ask(
        "DROP TABLE IF EXISTS kept;"
        "CREATE TABLE kept (day date, moment timestamp NULL, price decimal(9, 2), digits text,"
        f" raw {'bytea' if kind == 'postgresql' else 'blob'}, id varchar(36), doc text,"
        " none int, words text)"
    )
    ask(
        "INSERT INTO kept VALUES (:day, :moment, :price, :long, :raw, :id, :doc, :none, :text)",
        **params,
    )
    (row,) = ask("SELECT * FROM kept WHERE price * 2 > :low AND day = :day", **params, low=2)
    assert row["day"] == "2026-01-02"
    assert row["moment"].replace(" ", "T") == "2026-01-02T03:04:05"
    assert Decimal(str(row["price"])) == Decimal("1.10")
    assert Decimal(row["digits"]) == long
    assert row["raw"] == "AP8="
    assert row["id"] == "00000000-0000-0000-0000-000000000005"
    assert row["doc"] == '{"a":["é",1]}'
    assert (row["none"], row["words"]) == (None, params["text"])


def test_a_failure_names_its_statement_and_leaves_nothing(ask: Ask) -> None:
    ask("DROP TABLE IF EXISTS half; CREATE TABLE half (id int)")
    script = "-- two rows\nINSERT INTO half VALUES (1);\n\nINSERT INTO\n  absent VALUES (2);"
    with pytest.raises(TaskFailure) as failure:
        ask(script)
    text = str(failure.value)
    assert text.endswith("in statement 2 (line 4 of task.sql): INSERT INTO absent VALUES (2)"), text
    assert "\n" not in text
    assert ask("SELECT * FROM half") == []


def test_comments_percent_signs_and_line_ends_of_windows_change_nothing(ask: Ask) -> None:
    script = "\ufeff/* 100 % :of; it */ SELECT 5 % 3 AS n, '%s' AS s -- :x % ;\r\n, 'a' AS t;\r\n"
    assert ask(script) == [{"n": 2, "s": "%s", "t": "a"}]


def test_a_param_that_no_statement_uses_is_told(
    ask: Ask, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(TaskFailure):
        ask("SELECT %(day)s", day="2026-01-01")
    assert "no statement uses :day" in capsys.readouterr().err


ACTIVE = {
    "postgresql": ("pg_sleep(60)", "SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND"),
    "mariadb": ("BENCHMARK(1e12, MD5(1))", "SELECT 1 FROM information_schema.processlist WHERE"),
}


@pytest.mark.parametrize("kind", KINDS[1:])
def test_a_statement_ends_with_its_task(kind: str, tmp_path: Path) -> None:
    url = database_servers.url(kind)
    work, active = ACTIVE[kind]
    text = "query" if kind == "postgresql" else "info"
    look = f"{active} {text} LIKE '%own_mark%' AND {text} NOT LIKE '%LIKE%'"

    def wait(there: bool) -> None:
        end = time.monotonic() + 30
        while bool(sql.run(Sql(url, look), {}, None)) != there:
            assert time.monotonic() < end
            time.sleep(0.05)

    def stop() -> None:
        wait(there=True)
        os.kill(os.getpid(), signal.SIGTERM)

    run = {"run": {"id": "a"}}
    with ThreadPoolExecutor(1) as pool:
        stopped = pool.submit(stop)
        with pytest.raises(TaskFailure, match="its running statement cancelled"):
            sql.run(Sql(url, f"SELECT {work} AS own_mark"), run, None, own_process=True)
        stopped.result()
    wait(there=False)
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL


@pytest.mark.parametrize("kind", KINDS[1:])
def test_a_url_without_a_driver_finds_one(kind: str, tmp_path: Path) -> None:
    url = database_servers.url(kind)
    for name in {"postgresql": ("postgres", "postgresql"), "mariadb": ("mysql", "mariadb")}[kind]:
        ask = asking(f"{name}:{url.partition(':')[2]}", tmp_path)
        assert ask("SELECT 1 AS n") == [{"n": 1}]


def test_names_of_columns_are_those_of_sqlalchemy(
    ask: Ask, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Oracle and Snowflake return names in upper case, unless they were quoted."""
    monkeypatch.setattr(DefaultDialect, "requires_name_normalize", True)
    assert ask("SELECT 1 AS ID") == [{"id": 1}]
