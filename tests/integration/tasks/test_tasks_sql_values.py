"""Rows that go from one `sql` task to the next, templates in SQL files, and the log."""

import json

import pytest

from grampus.domain.scalars.database_values import decode_marked
from grampus.errors import InvalidInput
from grampus.sdk.loading.load import load
from grampus.tasks.failure import TaskFailure
from grampus.tasks.values.encoding import encode
from tests.integration.tasks.test_tasks_sql import ask as ask
from tests.integration.tasks.test_tasks_sql import kind as kind

CELLS = {
    "sqlite": [("blob", "x'00ff'"), ("blob", "x''"), ("real", "9e999"), ("text", "'AP8='")],
    "postgresql": [
        ("bytea", r"'\x00ff'"), ("bytea[]", r"ARRAY['\x00ff'::bytea, NULL]"), ("text", "'AP8='"),
        ("numeric", "-12345678901234567890.1234567890"), ("numeric", "'NaN'"),
        ("numeric[]", "'{1,2.50,NULL}'"), ("float8[]", "'{0.1,Infinity}'"), ("float8", "'-inf'"),
        ("jsonb", "'[]'"), ("jsonb", "'[1, 2]'"), ("jsonb", "'\"12\"'"), ("int[]", "'{}'"),
        ("interval", "'1 mon 2 days'"), ("timestamptz", "now()"), ("uuid", "gen_random_uuid()"),
    ],
    "mariadb": [
        ("blob", "x'00ff'"), ("binary(2)", "x'00ff'"), ("bit(9)", "257"), ("text", "'AP8='"),
        ("decimal(30,10)", "12345678901234567890.1234567891"), ("time", "'-100:00:01'"),
        ("json", "'[]'"), ("datetime(6)", "now(6)"),
    ],
}  # fmt: skip


@pytest.fixture
def warnings(tmp_path, monkeypatch):
    stream = tmp_path / "metrics"
    stream.touch()
    monkeypatch.setenv("GRAMPUS_METRICS", str(stream))
    return stream.read_text


def passed_on(rows):
    encoding, data = encode(rows)
    assert (encoding, json.loads(data)) == ("json", rows)
    return decode_marked(data)


def test_a_copy_of_a_row_equals_the_original(ask, kind, warnings):
    for column, literal in CELLS[kind]:
        ask(f"DROP TABLE IF EXISTS copied; CREATE TABLE copied (v {column})")
        rows = passed_on(ask(f"INSERT INTO copied VALUES ({literal}); SELECT v FROM copied"))
        ask("INSERT INTO copied (v) VALUES :rows", rows=rows)
        assert ask("SELECT DISTINCT v FROM copied") == rows, column
    assert warnings() == ""


def test_bytes_are_found_and_base64_text_is_refused(ask, kind, warnings):
    column, literal = CELLS[kind][0]
    ask(f"DROP TABLE IF EXISTS hashed; CREATE TABLE hashed (v {column})")
    rows = passed_on(ask(f"INSERT INTO hashed VALUES ({literal}); SELECT v FROM hashed"))
    decoded = {"postgresql": "decode(:v, 'base64')", "mariadb": "FROM_BASE64(:v)"}.get(kind, ":v")
    for value in (":v", decoded):
        assert ask(f"SELECT v FROM hashed WHERE v = {value}", v=rows[0]["v"]) == [{"v": "AP8="}]
    with pytest.raises(TaskFailure, match=r"binary column hashed\.v"):
        ask("INSERT INTO hashed (v) VALUES :rows", rows=[{"v": "AAAA"}, {"v": "AP8="}])
    assert ask("SELECT count(*) AS n FROM hashed") == [{"n": 1}]
    ask("INSERT INTO hashed (v) VALUES :rows", rows=[{"v": "Home"}, {"v": "c0ffee00"}])
    assert "binary column hashed.v" in warnings()


ONLY_POSTGRESQL = pytest.mark.parametrize(
    "kind", [pytest.param("postgresql", marks=pytest.mark.database("postgresql"))]
)


@ONLY_POSTGRESQL
def test_json_keeps_its_digits_and_strings(ask, warnings):
    numbers = "[123456789012345678901234567890, 0.12345678901234567890123, 1.10, 0.5]"
    for text in (numbers, f'{{"a": {numbers}, "b": "123456789012345678901234567890"}}', '"12"'):
        rows = passed_on(ask("SELECT :text::jsonb AS v", text=text))
        script = (
            "CREATE TEMPORARY TABLE kept (v jsonb); INSERT INTO kept (v) VALUES :rows;"
            "INSERT INTO kept VALUES (:v::jsonb); SELECT DISTINCT v::text FROM kept"
        )
        assert ask(script, rows=rows, v=rows[0]["v"]) == [{"v": text}]
    assert warnings() == ""


@ONLY_POSTGRESQL
def test_a_json_null_that_becomes_null_is_reported(ask, warnings):
    table = "CREATE TEMPORARY TABLE nulls AS SELECT 'null'::jsonb AS a, NULL::jsonb AS b;"
    ask(f"{table} SELECT a::text, NULLIF(a::jsonb, 'null'), b FROM nulls")
    assert warnings() == ""
    assert ask(f"{table} SELECT a FROM nulls") == [{"a": None}]
    assert "null in the column a" in warnings()


@ONLY_POSTGRESQL
def test_only_decoded_params_are_sent_as_base64(ask, warnings):
    rows = passed_on(ask(r"SELECT '\x00ff'::bytea AS v"))
    for other in ("decode(:v, 'base64')", "decode('AP8=', 'base64')", "decode('00ff', 'hex')"):
        statement = f"SELECT {other} = :v AS same, encode(:v, 'base64') AS text"
        assert ask(statement, v=rows[0]["v"]) == [{"same": True, "text": "AP8="}]
    assert warnings() == ""
    indirect = "SELECT decode(v, 'base64') AS v FROM (SELECT :v AS v) AS given"
    with pytest.raises(TaskFailure, match="whether :v should be bytes or base64"):
        ask(indirect, v=rows[0]["v"])


def test_the_log_has_counts_notices_and_warnings(ask, kind, warnings, capsys):
    ask(
        "DROP TABLE IF EXISTS absent; CREATE TEMPORARY TABLE logged (v varchar(2));\n"
        "INSERT INTO logged VALUES ('a'), ('b'); DELETE FROM logged WHERE v = 'c';"
        "SELECT * FROM logged LIMIT 1"
    )
    log = capsys.readouterr().err
    assert "statement 3 (line 2 of task.sql): INSERT, 2 rows\n" in log
    assert "DELETE, 0 rows\n" in log
    assert "SELECT, 1 row\n" in log
    assert ("absent" in log, warnings()) == (kind != "sqlite", "")
    if kind == "postgresql":
        ask("DO $$ BEGIN RAISE WARNING '3 rows rejected'; END $$")
        assert "3 rows rejected" in warnings()
    if kind == "mariadb":
        cut = "CREATE TEMPORARY TABLE cut (v char(1)); INSERT IGNORE INTO cut VALUES ('long');"
        ask(cut)
        assert "Data truncated" in warnings()
        assert ask(f"{cut} SELECT ROW_COUNT() AS n") == [{"n": 1}]


@pytest.mark.parametrize("kind", ["sqlite"])
@pytest.mark.parametrize(
    "text", ["{{ params.day }}", "{{ds}}", "{{ tick.date | raw }}", "{% if params.all %}"]
)
def test_a_template_in_a_file_is_refused(ask, tmp_path, text):
    with pytest.raises(TaskFailure, match="not templates"):
        ask(f"SELECT '{text}'")
    flow = tmp_path / "w.yaml"
    flow.write_text("workflow: w\ntasks: {t: {sql: {url: 'sqlite://', file: task.sql}}}")
    with pytest.raises(InvalidInput, match="not templates"):
        load(flow)


def test_braces_in_data_and_comments_still_run(ask, warnings):
    ask("-- {{ params.day }}\nSELECT '{{1,2},{3,4}}' AS a, '{{a,b}}' AS b")
    assert warnings() == ""
    assert ask("SELECT 'Dear {{ name }}' AS a") == [{"a": "Dear {{ name }}"}]
    assert "not templates" in warnings()
