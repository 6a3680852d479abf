"""`%%sql --on NAME` in IPython, with SQLite and with database servers."""

from __future__ import annotations

import os
import signal
import threading
import uuid
from decimal import Decimal

import pytest
import sqlalchemy
from IPython.core.interactiveshell import InteractiveShell
from traitlets.config import Config

from grampus.tasks.masking.cell_secrets import offered
from grampus.tasks.notebook import sql_cells
from grampus.tasks.notebook.sql_cells import SqlError, run_cell
from grampus.tasks.sql.engine import engine_for
from tests.support.processes import database_servers

pytestmark = pytest.mark.workbench

NUMBERS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {})"
SERVERS = [
    pytest.param(name, marks=pytest.mark.database(name)) for name in ("postgresql", "mariadb")
]


class Cells:
    def __init__(self, url: str) -> None:
        self.url = url
        self.table = f"t{uuid.uuid4().hex}"
        self.shell = InteractiveShell(config=Config({"HistoryManager": {"enabled": False}}))

    def __call__(self, cell: str, line: str = "--on db"):
        return run_cell(self.shell, line, cell.replace("TABLE_NAME", self.table))


@pytest.fixture
def sql(request, tmp_path, monkeypatch):
    name = getattr(request, "param", "sqlite")
    url = f"sqlite:///{tmp_path}/a.db" if name == "sqlite" else database_servers.url(name)
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    monkeypatch.setattr(InteractiveShell, "init_sys_modules", lambda self: None)
    monkeypatch.setattr(sql_cells, "_databases", {})
    with offered({"connections.db.url": url, "connections.api.url": "https://api.example"}):
        yield Cells(url)


@pytest.mark.parametrize("sql", ["sqlite", *SERVERS], indirect=True)
def test_a_cell_is_a_transaction_with_variables_on_a_connection_that_lasts(sql, capsys):
    sql.shell.user_ns |= {"rows": [(1, "a'; --"), (2**60 + 1, "<b>"), (None, None)], "ids": [1]}
    assert sql("CREATE TEMPORARY TABLE TABLE_NAME (id bigint, name text)") is None
    sql("INSERT INTO TABLE_NAME (id, name) VALUES :rows")
    assert "3 rows affected" in capsys.readouterr().out
    with pytest.raises(SqlError, match=r"statement 2 \(line 2\)"):
        sql("DELETE FROM TABLE_NAME;\nSELECT nothing FROM TABLE_NAME")
    found = sql("SELECT name, ':x' AS x FROM TABLE_NAME WHERE id IN :ids;")
    assert found == [{"name": "a'; --", "x": ":x"}]
    shown = sql("SELECT id, name, id FROM TABLE_NAME", "--on db df")
    assert "<td>&lt;b&gt;</td>" in shown._repr_html_()
    frame = sql.shell.user_ns["df"]
    assert list(frame.columns) == ["id", "name", "id_2"]
    assert frame["id"].dropna().tolist() == [1, 2**60 + 1]


def test_a_thousand_rows_are_shown_and_all_are_kept(sql, capsys):
    assert len(sql(f"{NUMBERS.format(1000)} SELECT i FROM n")) == 1000
    assert sql(f"{NUMBERS.format(2500)} SELECT i FROM n", "df --on=db") is None
    assert capsys.readouterr().out.endswith("\n1000\nThe first 1,000 of 2,500 rows\n")
    assert len(sql.shell.user_ns["df"]) == 2500


@pytest.mark.parametrize(
    ("line", "cell", "text"),
    [
        ("--on other", "SELECT 1", "connection put other URL --for grampus.notes"),
        ("--on api", "SELECT 1", "not to a database"),
        ("--on", "SELECT 1", "--on CONNECTION"),
        ("--on db df <<", "SELECT 1", "--on CONNECTION"),
        ("--on db", "SELECT :day", "there is no variable day"),
        ("--on db", "-- nothing", "no SQL statement"),
        ("--on db df", "CREATE TABLE a (b)", "no rows for df"),
    ],
)
def test_a_mistake_says_what_to_do(sql, line, cell, text):
    with pytest.raises(SqlError, match=text):
        sql(cell, line)


@pytest.mark.parametrize("sql", ["sqlite", *SERVERS], indirect=True)
def test_an_interrupt_cancels_the_statement_and_keeps_the_connection(sql, capsys):
    sql("CREATE TEMPORARY TABLE TABLE_NAME (id int)")
    long = {
        "sqlite": f"{NUMBERS.format(10**10)} SELECT count(*) FROM n",
        "postgr": "SELECT pg_sleep(300)",
    }.get(sql.url[:6], "SELECT SLEEP(300)")
    threading.Timer(0.3, os.kill, (os.getpid(), signal.SIGINT)).start()
    with pytest.raises(KeyboardInterrupt):
        sql(f"INSERT INTO TABLE_NAME VALUES (1); {long}")
    assert "was cancelled" in capsys.readouterr().err
    assert sql("SELECT count(*) AS n FROM TABLE_NAME") == [{"n": 0}]


@pytest.mark.parametrize("sql", SERVERS[:1], indirect=True)
def test_a_lost_connection_is_replaced_and_vacuum_leaves_transactions_on(sql, capsys):
    ((pid,),) = (row.values() for row in sql("SELECT pg_backend_pid()"))
    with engine_for(sql.url).begin() as other:
        other.execute(sqlalchemy.text(f"SELECT pg_terminate_backend({pid}, 5000)"))
    sql("CREATE TEMPORARY TABLE TABLE_NAME AS SELECT 0.10::numeric AS price; VACUUM TABLE_NAME")
    assert "Reconnected to db" in capsys.readouterr().err
    with pytest.raises(SqlError, match="division by zero"):
        sql("DELETE FROM TABLE_NAME; SELECT 1 / 0")
    sql("SELECT price FROM TABLE_NAME", "--on db df")
    assert sql.shell.user_ns["df"]["price"].tolist() == [Decimal("0.10")]
