"""The downloads of a query have the same types on any day."""

from __future__ import annotations

import math
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from grampus.domain.scalars.column_types import Rows, read_types
from grampus.domain.scalars.database_values import decode_marked
from grampus.domain.values.export import FILE
from grampus.domain.workflow import Sql
from grampus.tasks.kinds import sql
from grampus.tasks.tables.export import export
from grampus.tasks.values.encoding import encode
from tests.support.processes import database_servers

pytestmark = pytest.mark.serving


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def download_days(url: str, columns: str, rows: str) -> Any:
    """Downloads the days 1 and 2, and one without rows. Arrow only joins tables of equal types."""
    import pyarrow.parquet

    tables = []
    for day in (1, 2, 3):
        script = (
            f"CREATE TEMPORARY TABLE days (day int, {columns}); INSERT INTO days VALUES {rows};"
            " SELECT * FROM days WHERE day IN :days"
        )
        action = Sql(url, script, params={"days": [day]})
        _, data = encode(sql.run(action, {"run": {"id": "r1"}}, None, own_process=True))
        export(Rows(decode_marked(data), read_types(data)), "parquet")
        tables.append(pyarrow.parquet.read_table(FILE))
    return pyarrow.concat_tables(tables).drop(["day"])


@pytest.mark.database("postgresql")
def test_postgresql() -> None:
    table = download_days(
        database_servers.url("postgresql"),
        "rate numeric, price numeric(12,2), took interval, size float8, at timestamptz, doc jsonb,"
        " prices numeric(4,1)[]",
        """(1, 1.5, 9.50, '9h', 'NaN', '2026-01-01 12:00+01', '{}', '{}'),
        (2, 2 / 3.0, 12000.25, '-26h', 1, '2026-07-01 12:00+02', '["a", 0.10]', '{1.5}')""",
    )
    found = table.to_pydict()
    assert math.isnan(found.pop("size")[0])
    assert found == {
        "rate": [Decimal("1.5"), Decimal("0.666666666666666667")],
        "price": [Decimal("9.50"), Decimal("12000.25")],
        "took": [timedelta(hours=9), timedelta(hours=-26)],
        "at": [datetime(2026, 1, 1, 11, tzinfo=UTC), datetime(2026, 7, 1, 10, tzinfo=UTC)],
        "doc": ["{}", '["a",0.10]'],
        "prices": [[], [Decimal("1.5")]],
    }
    assert (str(table["price"].type), table["at"].type.tz) == ("decimal128(12, 2)", "UTC")


@pytest.mark.database("mariadb")
def test_mariadb() -> None:
    table = download_days(
        database_servers.url("mariadb"),
        "price decimal(12,2), n decimal(5,0) unsigned, id bigint unsigned, took time, data blob,"
        " flag bit(1), name text",
        "(1, 9.5, 1, 1, '9:00', NULL, 1, 'a'),"
        f" (2, 12000.25, 99999, {2**64 - 1}, '-26:30', 'a', NULL, NULL)",
    )
    assert table.to_pydict() == {
        "price": [Decimal("9.50"), Decimal("12000.25")],
        "n": [1, 99999],
        "id": [1, 2**64 - 1],
        "took": [timedelta(hours=9), timedelta(hours=-26.5)],
        "data": [None, b"a"],
        "flag": [1, None],
        "name": ["a", None],
    }
    assert [str(each) for each in table.schema.types[:2]] == [
        "decimal128(12, 2)",
        "decimal128(5, 0)",
    ]


def test_sqlite() -> None:
    table = download_days(
        "sqlite://",
        "price decimal(12,2), rate numeric, ok boolean, due date, data blob",
        "(1, 12, 2, 1, '2026-01-02', NULL), (2, 0.1 + 0.2, 0.0449, NULL, NULL, x'61')",
    )
    assert table.to_pydict() == {
        "price": [12, Decimal("0.30")],
        "rate": [2, 0.0449],
        "ok": [True, None],
        "due": [date(2026, 1, 2), None],
        "data": [None, b"a"],
    }


def test_values_decide_where_they_contradict_the_type_in_sqlite() -> None:
    script = "CREATE TABLE t (due date, n int); INSERT INTO t VALUES ('soon', 1.5); SELECT * FROM t"
    rows = sql.run(Sql("sqlite://", script), {"run": {"id": "r1"}}, None, own_process=True)
    assert type(rows) is list
