"""Tests what `sql` tasks do differently with PostgreSQL."""

from __future__ import annotations

from pathlib import Path

import pytest

from grampus.domain.workflow import Sql
from grampus.tasks.failure import TaskFailure
from grampus.tasks.kinds import sql
from tests.integration.sql_statements import Ask, asking
from tests.support.processes import database_servers


@pytest.fixture
def postgresql(tmp_path: Path) -> Ask:
    return asking(database_servers.url("postgresql"), tmp_path)


@pytest.mark.database("postgresql")
def test_casts_slices_and_arrays_of_postgresql(postgresql: Ask) -> None:
    script = (
        "SELECT :day::date + 1 AS next, (ARRAY[1,2,3])[:2] AS head, 2 = ANY(:ids) AS there,"
        " '12:30'::time AS t, CAST(:day AS date) AS day, :doc::jsonb ->> 'a' AS a,"
        " ARRAY[1.10, 2.5]::numeric[] AS prices, '{\"n\": 1e30}'::jsonb AS doc,"
        " ARRAY['2026-01-01'::date] AS days, 1e30::numeric AS big"
    )
    assert postgresql(script, day="2026-01-31", ids=[1, 2], doc={"a": "b:c"}) == [
        {
            "next": "2026-02-01", "head": [1, 2], "there": True, "t": "12:30:00",
            "day": "2026-01-31", "a": "b:c", "prices": ["1.10", "2.5"], "doc": {"n": str(10**30)},
            "days": ["2026-01-01"], "big": str(10**30),
        }
    ]  # fmt: skip


@pytest.mark.database("postgresql")
def test_a_list_is_an_array_of_postgresql_or_json(postgresql: Ask) -> None:
    (row,) = postgresql(
        "SELECT 'a' = ANY(:tags) AS there, :tags::jsonb AS doc, CAST(:tags AS json) AS old,"
        " 'a' IN :tags AS inside",
        tags=["a", "b"],
    )
    assert row == {"there": True, "doc": ["a", "b"], "old": ["a", "b"], "inside": True}


@pytest.mark.database("postgresql")
def test_quotes_and_comments_of_postgresql(postgresql: Ask) -> None:
    script = (
        "CREATE OR REPLACE FUNCTION quoted_() RETURNS text LANGUAGE plpgsql AS $body$\n"
        "BEGIN PERFORM 1; RETURN $$a;:b$$; END; $body$;\n"
        "DO $$ BEGIN PERFORM 1; PERFORM 2; END $$;\n"
        "SELECT quoted_() AS q, E'it\\'s; :x' AS e, 'a\\' AS b, /* a; /* b; */ c; */ 1 AS \"c;\""
    )
    assert postgresql(script) == [{"q": "a;:b", "e": "it's; :x", "b": "a\\", "c;": 1}]


@pytest.mark.database("postgresql")
def test_bodies_of_postgresql(postgresql: Ask) -> None:
    ((version,),) = (row.values() for row in postgresql("SHOW server_version_num"))
    if int(version) < 140_000:
        pytest.skip("PostgreSQL knows BEGIN ATOMIC from 14 on")
    script = (
        "CREATE OR REPLACE FUNCTION atomic_(a int) RETURNS int LANGUAGE SQL\n"
        "BEGIN ATOMIC SELECT 1; SELECT CASE WHEN a > 0 THEN a + 1 END; END;\n"
        "SELECT atomic_(:n) AS n"
    )
    assert postgresql(script, n=4) == [{"n": 5}]


@pytest.mark.database("postgresql")
def test_a_dump_of_postgresql_can_be_loaded(postgresql: Ask) -> None:
    script = (
        "\\restrict abc\nSET client_encoding = 'UTF8';\nDROP TABLE IF EXISTS dumped;\n"
        "CREATE TABLE dumped (id int, name text);\n\n"
        "COPY public.dumped (id, name) FROM stdin;\n1\tit's; -- :x %s $$\n2\t\\N\n\\.\n\n\n"
        'COPY dumped FROM STDIN WITH (FORMAT csv);\r\n3,"a,b"\r\n\\.\r\n'
        "COPY public.dumped (id) FROM stdin;\n\\.\n"
        "SELECT pg_catalog.set_config('search_path', 'public', false);\n\\unrestrict abc\n"
    )
    assert postgresql(script) == [{"set_config": "public"}]
    names = [row["name"] for row in postgresql("SELECT name FROM dumped ORDER BY id")]
    assert names == ["it's; -- :x %s $$", None, "a,b"]
    with pytest.raises(TaskFailure, match=r"statement 2 \(line 2 .*\): COPY dumped"):
        postgresql("DELETE FROM dumped;\nCOPY dumped FROM stdin;\nx\ty\n\\.\n")
    assert len(postgresql("SELECT * FROM dumped")) == 3


@pytest.mark.database("postgresql")
@pytest.mark.parametrize(
    ("statement", "advice"),
    [
        ("COPY dumped TO STDOUT", "use SELECT"),
        ("COPY dumped FROM stdin", "no rows follow"),
        ("\\copy dumped from 'x.csv'", "a command of psql.*`shell`"),
    ],
)
def test_what_only_psql_can_do_is_refused(postgresql: Ask, statement: str, advice: str) -> None:
    postgresql("DROP TABLE IF EXISTS seen; CREATE TABLE seen (id int)")
    with pytest.raises(TaskFailure, match=rf"statement 2 \(line 2 .*{advice}"):
        postgresql(f"INSERT INTO seen VALUES (1);\n{statement};")
    assert postgresql("SELECT * FROM seen") == []


@pytest.mark.database("postgresql")
def test_a_value_can_stand_wherever_a_literal_can(postgresql: Ask) -> None:
    postgresql("DROP TABLE IF EXISTS regions; CREATE TABLE regions (name text)")
    postgresql("INSERT INTO regions VALUES ('north'), ('south')")
    chosen = "SELECT name FROM regions WHERE (:name IS NULL OR name = :name) ORDER BY name"
    assert len(postgresql(chosen, name=None)) == 2
    assert postgresql(chosen, name="south") == [{"name": "south"}]
    assert postgresql("SET application_name = :name; SHOW application_name", name="it's") == [
        {"application_name": "it's"}
    ]
    (row,) = postgresql(
        "SELECT jsonb_build_object('a', :text) AS doc, concat(:text, 1) AS joined,"
        " date '2026-01-31' + interval :days AS next, :less::text AS less, 5-:less AS more,"
        " :half AS half, :less * :half AS product, 2 = ANY(:mixed) AS there",
        text="x\\' :y %s", days="1 day", less=-1, half=0.5, mixed=[1.5, 2],
    )  # fmt: skip
    assert row == {
        "doc": {"a": "x\\' :y %s"}, "joined": "x\\' :y %s1", "next": "2026-02-01T00:00:00",
        "less": "-1", "more": 6, "half": 0.5, "product": -0.5, "there": True,
    }  # fmt: skip


@pytest.mark.database("postgresql")
def test_dates_that_python_does_not_have_are_texts(postgresql: Ask) -> None:
    (row,) = postgresql(
        "SELECT 'infinity'::date AS ever, '-infinity'::timestamptz AS never,"
        " '0044-03-15 BC'::timestamp AS ides, '1 month 2 days'::interval AS month,"
        " '25:00'::interval AS hours, '2026-01-01'::date AS day, ARRAY['infinity'::date] AS days"
    )
    assert row == {
        "ever": "infinity", "never": "-infinity", "ides": "0044-03-15 00:00:00 BC",
        "month": "1 mon 2 days", "hours": "1 day, 1:00:00", "day": "2026-01-01",
        "days": ["infinity"],
    }  # fmt: skip


@pytest.mark.database("postgresql")
def test_text_is_text_whatever_the_encoding_of_the_database(
    postgresql: Ask, tmp_path: Path
) -> None:
    for encoding in ("SQL_ASCII", "LATIN1"):
        name = f"own_{encoding.lower()}"
        postgresql(f"DROP DATABASE IF EXISTS {name}")
        postgresql(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING '{encoding}' LOCALE 'C'")
        url = database_servers.url("postgresql").replace("/postgres?", f"/{name}?")
        found = asking(url, tmp_path)("SELECT 'é' || :b AS a, ARRAY['ß'] AS c", b="ü")
        assert found == [{"a": "éü", "c": ["ß"]}]


@pytest.mark.database("postgresql")
def test_what_ends_its_own_transactions_can_be_run(postgresql: Ask) -> None:
    postgresql("DROP TABLE IF EXISTS steps; CREATE TABLE steps (id int)")
    postgresql("DO $$ BEGIN INSERT INTO steps VALUES (1); COMMIT; END $$")
    postgresql("SET lock_timeout = '9s'; VACUUM steps; VACUUM ANALYZE steps")
    assert postgresql("SELECT * FROM steps") == [{"id": 1}]


@pytest.mark.database("postgresql")
def test_what_is_a_transaction_of_its_own_can_be_the_only_statement(postgresql: Ask) -> None:
    postgresql("DROP TABLE IF EXISTS alone; CREATE TABLE alone (id int)")
    postgresql("-- nightly\nVACUUM (ANALYZE) alone;")
    postgresql("CREATE INDEX CONCURRENTLY ON alone (id)")
    postgresql("INSERT INTO alone VALUES (1); SET lock_timeout = '9s'; VACUUM alone")
    with pytest.raises(TaskFailure, match="cannot run inside a transaction block"):
        postgresql("DELETE FROM alone; VACUUM alone; SELECT 1")
    assert postgresql("SELECT * FROM alone") == [{"id": 1}]


@pytest.mark.database("postgresql")
def test_without_a_transaction_a_failure_undoes_nothing(postgresql: Ask) -> None:
    script = (
        "DROP TABLE IF EXISTS kept; CREATE TABLE kept (n int);"
        " DO $$ BEGIN COMMIT; END $$;"
        " INSERT INTO kept VALUES (1); SELECT missing"
    )
    with pytest.raises(TaskFailure, match="missing"):
        sql.run(Sql(database_servers.url("postgresql"), script, transaction=False), {}, None)
    assert postgresql("SELECT n FROM kept") == [{"n": 1}]


@pytest.mark.database("postgresql")
def test_a_result_without_rows_has_its_columns() -> None:
    statement = (
        "SELECT 1 AS n, 1.5 AS money, 'a'::bytea AS data, now() AS at, 'a' AS text,"
        " current_date AS day LIMIT 0"
    )
    action = Sql(database_servers.url("postgresql"), statement)
    rows = sql.run(action, {"run": {"id": "r1"}}, None, own_process=True)
    assert rows == []
    assert rows.types == {
        "n": "integer",
        "money": "decimal",
        "data": "bytes",
        "at": "instant",
        "text": "text",
        "day": "date",
    }
