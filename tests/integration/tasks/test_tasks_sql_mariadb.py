"""Tests what `sql` tasks do differently with MariaDB."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.domain.workflow import Sql
from grampus.tasks.failure import TaskFailure
from grampus.tasks.kinds import sql
from tests.integration.sql_statements import Ask, asking
from tests.support.processes import database_servers


@pytest.fixture
def mariadb(tmp_path: Path) -> Ask:
    return asking(database_servers.url("mariadb"), tmp_path)


@pytest.mark.database("mariadb")
def test_comments_and_quotes_of_mariadb(mariadb: Ask) -> None:
    script = (
        "# don't; stop\n/*!40101 SET @own = 'a;b' */;\n"
        "SELECT 5--1 AS n, \"it\\\"s; x\" AS a, 'it\\'s; :y' AS b, `own;`, @own := @own AS own,"
        " /*! 7 + */ 1 AS run -- and; more\n"
        "FROM (SELECT 2 AS `own;`) t"
    )
    assert mariadb(script) == [
        {"n": 6, "a": 'it"s; x', "b": "it's; :y", "own;": 2, "own": "a;b", "run": 8}
    ]


@pytest.mark.database("mariadb")
def test_bodies_and_delimiters_of_mariadb(mariadb: Ask) -> None:
    body = (
        "(n int) BEGIN IF n > 0 THEN SELECT 1; END IF;"
        " CASE n WHEN 4 THEN SELECT n + 1 AS n; ELSE SELECT 0; END CASE; END"
    )
    mariadb(
        "DROP PROCEDURE IF EXISTS plain_; DROP PROCEDURE IF EXISTS marked_;\n"
        f"CREATE PROCEDURE plain_{body};\r\n"
        f"DELIMITER //\r\nCREATE PROCEDURE marked_{body}; //\r\n"
        "DELIMITER ;\r\nSELECT 1;"
    )
    for name in ("plain_", "marked_"):
        assert mariadb(f"CALL {name}(:n); SELECT 3 AS n", n=4) == [{"n": 3}]


@pytest.mark.database("mariadb")
def test_no_further_result_is_dropped_unless_the_task_limits_its_rows(mariadb: Ask) -> None:
    mariadb(
        "DROP TABLE IF EXISTS twice; CREATE TABLE twice (id int); DROP PROCEDURE IF EXISTS two_;"
        "CREATE PROCEDURE two_() BEGIN INSERT INTO twice VALUES (1); SELECT 1 a; SELECT 2 b; END"
    )
    with pytest.raises(TaskFailure, match=r"has 2 results.*max_rows"):
        mariadb("CALL two_()")
    assert mariadb("SELECT * FROM twice") == []
    limited = Sql(database_servers.url("mariadb"), "CALL two_()", max_rows=5)
    assert sql.run(limited, {}, None) == [{"a": 1}]


@pytest.mark.database("mariadb")
@pytest.mark.parametrize(
    "first", ["SELECT 1 AS a", "SELECT 1 AS a FROM DUAL WHERE 1 = 0", "SET @a = 1"]
)
def test_a_procedure_that_fails_after_its_first_result_has_failed(mariadb: Ask, first: str) -> None:
    mariadb(
        "DROP TABLE IF EXISTS placed; CREATE TABLE placed (id int);"
        "DROP PROCEDURE IF EXISTS place_;"
        f"CREATE PROCEDURE place_() BEGIN INSERT INTO placed VALUES (1); {first};"
        " SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'no stock'; END"
    )
    for script in ("CALL place_()", "CALL place_(); SELECT 2"):
        with pytest.raises(TaskFailure, match=r"no stock.*in statement 1"):
            mariadb(script)
    assert mariadb("SELECT * FROM placed") == []


@pytest.mark.database("mariadb")
def test_times_of_mariadb_can_be_written_back(mariadb: Ask) -> None:
    times = {"a": "08:05:00", "b": "-01:30:00", "c": "100:00:00.500000"}
    script = "SELECT CAST(:a AS time) AS a, CAST(:b AS time) AS b, CAST(:c AS time(6)) AS c"
    assert mariadb(script, **times) == [times]


@pytest.mark.database("mariadb")
def test_bits_of_mariadb_are_numbers(mariadb: Ask) -> None:
    mariadb("DROP TABLE IF EXISTS flags; CREATE TABLE flags (a bit(1), b bit(12), c binary(1))")
    mariadb("INSERT INTO flags VALUES (1, :n, 'x'), (0, NULL, NULL)", n=2049)
    assert mariadb("SELECT * FROM flags") == [
        {"a": 1, "b": 2049, "c": "eA=="},
        {"a": 0, "b": None, "c": None},
    ]


@pytest.mark.database("mariadb")
def test_a_dump_with_bytes_in_it_is_refused_with_advice(mariadb: Ask, tmp_path: Path) -> None:
    tmp_path.joinpath("own.sql").write_bytes(b"INSERT INTO t VALUES (_binary '\xff\x00')")
    with pytest.raises(TaskFailure, match="--hex-blob"):
        sql.run(Sql(database_servers.url("mariadb"), file="own.sql"), {}, str(tmp_path))


@pytest.mark.database("mariadb")
def test_without_a_transaction_a_failure_undoes_nothing(mariadb: Ask) -> None:
    script = (
        "DROP TABLE IF EXISTS kept; CREATE TABLE kept (n int);"
        " INSERT INTO kept VALUES (1); SELECT missing"
    )
    with pytest.raises(TaskFailure, match="missing"):
        sql.run(Sql(database_servers.url("mariadb"), script, transaction=False), {}, None)
    assert mariadb("SELECT n FROM kept") == [{"n": 1}]


@pytest.mark.database("mariadb")
def test_out_params_have_the_types_of_jdbc() -> None:
    script = (
        "CREATE TEMPORARY TABLE t (flag tinyint(1), n tinyint, at time);"
        " INSERT INTO t VALUES (1, 1, '08:30'); SELECT * FROM t"
    )
    wanted = {"flag": "true", "n": "1", "at": "08:30:00", "missing": "null"}
    action = Sql(database_servers.url("mariadb"), script, out_params=dict.fromkeys(wanted, ""))
    assert sql.run(action, {"tick": {"tz": "UTC"}}, None) == wanted


@pytest.mark.database("mariadb")
def test_a_result_without_rows_has_its_columns() -> None:
    statement = (
        "SELECT 1 AS n, 1.5 AS money, 1e0 AS size, now() AS at, 'a' AS text,"
        " current_date AS day LIMIT 0"
    )
    action = Sql(database_servers.url("mariadb"), statement)
    rows = sql.run(action, {"run": {"id": "r1"}}, None, own_process=True)
    assert rows == []
    assert rows.types == {
        "n": "integer",
        "money": "decimal(2,1)",
        "size": "float",
        "at": "timestamp",
        "text": "text",
        "day": "date",
    }
