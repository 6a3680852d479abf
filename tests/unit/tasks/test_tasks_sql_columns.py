"""How `sql` tasks pass on bytes and JSON, and what they warn of. Only SQLite is real here."""

from contextlib import nullcontext
from decimal import Decimal
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import sqlalchemy

from grampus.domain.run_warnings import MAX_TASK_WARNINGS
from grampus.domain.scalars.database_values import BytesText, JsonArray, JsonString, NumberText
from grampus.tasks.failure import TaskFailure
from grampus.tasks.sql import binary_columns, binding, json_columns, script_log
from grampus.tasks.sql.statements import split_statements

JSON, JSONB, TEXT = 114, 3802, 25


@pytest.fixture(autouse=True)
def warnings(monkeypatch):
    found = []
    for module in (binary_columns, json_columns, script_log):
        monkeypatch.setattr(module, "warn", found.append)
    return found


def statement(text, dialect="postgresql"):
    return split_statements(text, dialect)[0]


def values(text, **params):
    return list(binding.bind(statement(text), params, "postgresql").values.values())


@pytest.mark.parametrize(
    ("code", "sent"),
    [
        (":a, :b", [b"a", b"b"]),
        ("decode(:a, 'base64'), :b", ["YQ==", b"b"]),
        (":a, FROM_BASE64(:b::text)", [b"a", "Yg=="]),
        ("decode(:a, 'BASE64'), :a", ["YQ==", b"a"]),
        ("decode(:a, 'hex'), 'base64', :b", [b"a", b"b"]),
        ("decode('YQ==', 'base64'), :b", [b"b"]),
    ],
)
def test_bytes_stay_text_where_the_statement_decodes_them(code, sent):
    assert values(f"SELECT {code}", a=BytesText("YQ=="), b=BytesText("Yg==")) == sent


@pytest.mark.parametrize(
    ("code", "name"),
    [("decode(trim(:a), 'base64'), :b", "b"), ("decode(x, 'base64'), :a, :b", "a")],
)
def test_bytes_are_refused_where_the_statement_may_decode_them(code, name):
    with pytest.raises(TaskFailure, match=f"whether :{name} should be bytes"):
        values(f"SELECT {code}", a=BytesText("YQ=="), b=BytesText("Yg=="))


@pytest.mark.parametrize(
    ("code", "given", "sent"),
    [
        (":v", JsonString("a"), ["a"]),
        (":v::jsonb", JsonString("a"), ['"a"']),
        (":v::jsonb", "{}", ["{}"]),
        (":v", [NumberText("0.10"), 2, None], [[Decimal("0.10"), Decimal(2), None]]),
        ("(a, b) VALUES :v", [{"b": JsonString("x"), "a": JsonArray([1])}], ["[1]", '"x"']),
    ],
)
def test_marked_values_keep_their_type(code, given, sent):
    assert values(f"SELECT {code}", v=given) == sent


def test_numbers_in_json_keep_all_digits():
    text = '{"a":[0.10000000000000000001,1.50,0.5],"b":"1"}'
    assert json_columns.write_json(json_columns.read_json(text)) == text
    numbers = [NumberText(each) for each in (f"-{10**18}", f"{10**18 - 1}", "1.5")]
    assert json_columns.write_json(numbers) == f'[-{10**18},"{10**18 - 1}","1.5"]'


def test_only_json_columns_are_marked_in_every_row():
    rows = [{"a": "x", "b": [1], "c": "x"}, {"a": [1], "b": 1, "c": [1]}]
    json_columns.mark_json_columns(rows, [("a", JSON), ("b", JSONB), ("c", TEXT)])
    types = [list(map(type, row.values())) for row in rows]
    assert types == [[JsonString, JsonArray, str], [JsonArray, int, list]]


@pytest.mark.parametrize(
    ("kind", "table", "raw", "warned"),
    [(JSONB, 9, b"null", 1), (JSONB, 9, None, 0), (JSONB, 0, b"null", 0), (TEXT, 9, b"null", 0)],
)
def test_only_a_stored_json_null_is_a_warning(warnings, kind, table, raw, warned):
    result = SimpleNamespace(
        ftype=lambda _: kind, ftable=lambda _: table, get_value=lambda row, _: [b"1", raw][row]
    )
    json_columns.warn_of_json_nulls([{"a": 1}, {"a": None}], SimpleNamespace(pgresult=result))
    assert len(warnings) == warned


@pytest.mark.parametrize(
    ("target", "rows", "refused"),
    [
        ("t", [["YQ==", "YQ=="], ["YWJj", None]], 1),
        ('main."t" ("DATA", name)', [["YWI=", "a b"]], 1),
        ("t (data, name)", [["a b", "YQ=="]], 0),
        ("t", [["a", "YQ=="], ["a", "a b"]], 0),
        ("t", [["a", BytesText("YQ==")]], 0),
        ("t", [["a", ""]], 0),
        ("missing", [["a", "YQ=="]], 0),
    ],
)
def test_base64_is_refused_only_in_a_binary_column(warnings, target, rows, refused):
    refusal = pytest.raises(TaskFailure, match=r"(?i)column t\.data ") if refused else nullcontext()
    engine = sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection:
        connection.exec_driver_sql("CREATE TABLE t (name TEXT, data BLOB)")
        sql = f"INSERT INTO {target} VALUES "
        with refusal:
            binary_columns.check_binary_columns(connection, sql, rows)
    assert warnings == []


def connection_to(dialect):
    connection = Mock()
    connection.dialect.name = dialect
    connection.exec_driver_sql.return_value = [("Warning", 1, "cut"), ("Note", 2, "fine")]
    return connection


def test_the_log_has_the_first_word_and_the_count_of_each_statement(capsys):
    log = script_log.ScriptLog(connection_to("sqlite"))
    for rows in (0, 1, 2000, None):
        if rows is not None:
            log.count(rows, 1)
        log.finish("x", statement("update t set a = 'private'"), None)
    ends = ", 0 rows", ", 1 row", ", 2,000 rows", ""
    assert capsys.readouterr().err.splitlines() == [f"x: UPDATE{end}" for end in ends]


@pytest.mark.parametrize(
    ("count", "following", "expected"),
    [
        (2, "SELECT 1", ["cut"]),
        (0, "SELECT 1", []),
        (2, "SELECT row_count()", ["2 warnings or notes in x"]),
        (2, "SELECT FOUND_ROWS()", ["2 warnings or notes in x"]),
    ],
)
def test_mysql_is_asked_for_warnings_unless_that_changes_a_result(
    warnings, count, following, expected
):
    log = script_log.ScriptLog(connection_to("mysql"))
    log.count(1, count)
    log.finish("x", statement("DELETE FROM t"), statement(following))
    assert warnings == [f"WARNING from the database: {text}" for text in expected]


def test_notices_about_transactions_are_harmless_and_warnings_are_limited(warnings):
    script_log.ScriptLog(connection := connection_to("postgresql"))
    [notify] = connection.connection.driver_connection.add_notice_handler.call_args.args
    for state in ("25001", *["01000"] * 2 * MAX_TASK_WARNINGS):
        texts = {"message_primary": state, "message_detail": None, "message_hint": "hint"}
        notify(SimpleNamespace(sqlstate=state, severity_nonlocalized="WARNING", **texts))
    # The extra one tells the run that there are more.
    assert warnings == ["WARNING from the database: 01000; hint"] * (MAX_TASK_WARNINGS + 1)
