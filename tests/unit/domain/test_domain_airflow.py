"""Airflow's trigger rules, lengths, dates, connections and secrets."""

import json
from collections import Counter

import pytest

from grampus.domain.airflow import tables
from grampus.domain.airflow.connections import as_airflow_connection
from grampus.domain.airflow.dates import dates_of, read_date, to_ms
from grampus.domain.airflow.facts import name_of
from grampus.domain.airflow.tasks import compute_length
from grampus.domain.airflow.trigger_rules import RULES, Ends, apply_rule
from grampus.domain.airflow.variables import MAX_BYTES, secrets_in, stored_value
from grampus.domain.run import TaskState
from grampus.domain.secrets.connection import kind_of_url
from grampus.domain.workflow import Length
from grampus.errors import UsageError

HOUR = 3_600_000
UPSTREAM = (
    "", "ok", "skipped", "failed", "blocked", "ok skipped", "ok failed", "ok blocked",
    "skipped failed",
)  # fmt: skip
#: For each of UPSTREAM: whether the task runs, is skipped, or counts as upstream failed.
VERDICTS = {
    "all_success": "r r s u u s u u u",
    "all_done": "r r r r r r r r r",
    "always": "r r r r r r r r r",
    "all_failed": "r s s r r s s s s",
    "all_skipped": "r s r s s s s s s",
    "one_success": "r r s u u r r r u",
    "one_failed": "r s s r r s r r r",
    "one_done": "r r s r s r r r r",
    "none_failed": "r r r u u r u u u",
    "none_skipped": "r r s r r s r r s",
    "none_failed_min_one_success": "r r s u u r u u u",
    "all_done_min_one_success": "r r s u u s r r s",
    "all_done_setup_success": "r r s u u r r r u",
}


@pytest.mark.parametrize("rule", RULES)
def test_trigger_rules(rule):
    states = [apply_rule(rule, Ends(**Counter(each.split()))) for each in UPSTREAM]
    assert " ".join(state.name[0].lower() for state in states) == VERDICTS[rule]


def test_a_cancelled_task_counts_as_failed():
    names = {"SUCCEEDED": 1, "SKIPPED": 2, "FAILED": 4, "CANCELLED": 8, "UPSTREAM_FAILED": 16}
    states = Counter({TaskState[name]: count for name, count in names.items()})
    assert Ends.of(states) == Ends(ok=1, skipped=2, failed=12, blocked=16)


@pytest.mark.parametrize(("op", "expected"), [("product", 30), ("sum", 10), ("min", 2), ("max", 5)])
def test_lengths_are_combined(op, expected):
    a, b = Length("xcom", task="t", key="a"), Length("xcom", task="t", key="b")
    length = Length(op, of=(Length("number", 3), a, Length("sum", of=(b, Length("number", 1)))))
    assert compute_length(length, {a: 2, b: 4}) == expected


@pytest.mark.parametrize(
    ("timetable", "params", "airflow", "run_id", "hours"),
    [
        ({"every": 2 * HOUR}, {}, 3, "scheduled__1970-01-01T10", [10, 10, 10]),
        ({"every": 2 * HOUR, "interval": None}, {}, 3, "scheduled__1970-01-01T10", [8, 8, 10]),
        ({"every": 2 * HOUR, "interval": None}, {}, 2, "scheduled__1970-01-01T08", [8, 8, 10]),
        ({"every": HOUR, "interval": 3 * HOUR}, {}, 3, "scheduled__1970-01-01T10", [7, 7, 10]),
        ({}, {"logical_date": "1970-01-01T07:00+02:00"}, 3, "manual__1970-01-01T10", [5, 5, 5]),
        ({}, {"logical_date": "1970-01-01T07:00"}, 2, "manual__1970-01-01T07", [7, 7, 7]),
        ({}, {"run_id": "mine"}, 3, "mine", [10, 10, 10]),
        ({}, {"run_id": "mine", "logical_date": "none"}, 3, "mine", [None] * 3),
    ],
)  # fmt: skip
def test_the_dates_of_a_planned_run(timetable, params, airflow, run_id, hours):
    dates = dates_of(10 * HOUR, {"timetable": timetable, **params}, True, airflow)
    assert dates.run_id.removesuffix(":00:00+00:00") == run_id
    assert [each and each.hour for each in dates[3:]] == hours


@pytest.mark.parametrize(
    ("cron", "tick", "start"),
    [
        ("0 0 1 * *", "2026-02-01", "2026-01-01"),
        ("0 0 1 1 *", "2025-01-01", "2024-01-01"),
        ("0 0 29 2 *", "2028-02-29", "2024-02-29"),
    ],
)
def test_the_interval_of_a_rare_schedule_begins_at_the_previous_tick(cron, tick, start):
    params = {"timetable": {"cron": cron, "interval": None}}
    dates = dates_of(to_ms(read_date(tick)), params, True, 3)
    assert dates[4:] == (read_date(start), read_date(tick))


def test_only_names_above_the_limit_are_cut():
    assert name_of("x" * 64) == "x" * 64
    assert (name_of("x" * 65)[:56], len(name_of("x" * 65))) == ("x" * 55 + "_", 64)


@pytest.mark.parametrize(
    ("rule", "upstream", "after_mapped", "expected"),
    [
        ("one_success", 1, False, False),
        ("one_failed", 2, False, True),
        ("one_done", 1, True, True),
        ("always", 0, False, False),
        ("always", 1, False, True),
        ("all_success", 2, True, False),
    ],
)
def test_which_tasks_start_later_than_in_airflow(rule, upstream, after_mapped, expected):
    assert tables.starts_late(rule, upstream, after_mapped) == expected


@pytest.mark.parametrize(
    ("error", "airflow", "advice"),
    [
        ("cannot import name 'days_ago'", 3, "set `airflow: 2` in airflow.yaml"),
        ("cannot import name 'days_ago'", 2, "'days_ago'"),
        ("No module named 'airflow.providers.ssh.hooks.old'", 3, "see its changelog"),
        ("No module named 'airflow.providers.ssh'", 3, "package to your requirements"),
        ("No module named 'airflow.gone'", 3, "doesn't have this module"),
        ("No module named 'mine'", 3, "its folder to `paths` in airflow.yaml"),
        ("No module named 'airflow_client'", 2, "its folder to `paths` in airflow.yaml"),
        ("ValueError: size (while importing pandas/a.py)", 3, "as your Airflow installation"),
        ("No such file or directory: '/opt/airflow/a.json'", 3, "also the working directory"),
    ],
)
def test_the_advice_for_an_import_error(error, airflow, advice):
    assert tables.with_advice(error, airflow).endswith(advice)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (
            " postgresql://a%40b:p%2Fw@DB:5432/my%20db\n",
            {"conn_type": "postgres", "login": "a@b", "password": "p/w", "host": "db", "port": 5432,
             "schema": "my db"},
        ),
        ("http://https://host:8443", {"conn_type": "http", "host": "https://host", "port": 8443}),
        ("sqlite://%2FData%2FA.db", {"conn_type": "sqlite", "host": "/Data/A.db"}),
        (
            "a-b://h?u=s://x&e=",
            {"conn_type": "a_b", "host": "h", "extra": '{\n  "u": "s://x",\n  "e": ""\n}'},
        ),
        ("aws://?__extra__=%7B%7D", {"conn_type": "aws", "extra": "{}"}),
        (
            ' {"port": "22", "password": 7, "conn_id": "c", "description": "d"}',
            {"conn_type": "generic", "port": 22, "password": "7"},
        ),
        ('{"conn_type": "ssh", "port": ""}', {"conn_type": "ssh"}),
    ],
)  # fmt: skip
def test_a_connection_is_stored_as_airflow_exports_it(given, expected):
    stored = json.loads(stored_value("connection", "c", given))
    assert {name: value for name, value in stored.items() if value} == expected


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [
        ("variable", "", "hunter2"),
        ("variable", "n" * 251, "hunter2"),
        ("variable", "a\nb", "hunter2"),
        ("variable", "v", "hunter2\ud800"),
        ("variable", "v", "hunter2" + "é" * ((MAX_BYTES - 6) // 2)),
        ("connection", "c", "hunter2"),
        ("connection", "c", "db://u:p@h:hunter2"),
        ("connection", "c", '{"pasword": "hunter2"}'),
    ],
    ids=["no name", "long name", "two lines", "no text", "too large", "no URI", "port", "field"],
)
def test_a_refusal_does_not_show_the_value(kind, name, value):
    with pytest.raises(UsageError) as refused:
        stored_value(kind, name, value)
    assert "hunter2" not in str(refused.value)


def test_a_variable_may_reach_both_limits():
    assert len(stored_value("variable", "n" * 250, "x" * MAX_BYTES)) == MAX_BYTES


@pytest.mark.parametrize(
    ("kind", "name", "value", "expected"),
    [
        ("variable", "region", "eu", []),
        ("variable", "My-API-Key", "k", ["k"]),
        ("variable", "v", ' [{"a": {"token": "t"}}, {"secret": 7, "b": "c"}]', ["7", "t"]),
        ("variable", "v", '{"use_proxy": true, "token": "", "secret": null}', []),
        ("variable", "v", '{"a": "{broken", "b": {"token": "t"}, "c": "[broken"}', ["t"]),
        ("connection", "secret_db", '{"host": "h", "password": "p"}', ["p"]),
        ("connection", "c", json.dumps({"extra": '{"private_key": "k", "a": "b"}'}), ["k"]),
    ],
)
def test_which_parts_are_secret(kind, name, value, expected):
    assert sorted(secrets_in(kind, name, value)) == expected
    assert secrets_in(kind, name, value, is_secret=True) == (value,)


@pytest.mark.parametrize(
    ("given", "fields"),
    [
        (
            {"url": "postgresql+psycopg://me@db:6432/shop?sslmode=require"},
            ("postgres", "db", "shop", 6432, '{"sslmode": "require"}'),
        ),
        (
            {"url": "postgresql:///shop?host=a:1&host=b:2"},
            ("postgres", "a,b", "shop", None, '{"port": "1,2"}'),
        ),
        (
            {"url": "snowflake://me@org-acct/DB/PUBLIC?role=R"},
            (
                "snowflake",
                None,
                "PUBLIC",
                None,
                '{"account": "org-acct", "database": "DB", "role": "R"}',
            ),
        ),
        (
            {"url": "snowflake://me@xy1.eu-west-1.snowflakecomputing.com?schema=S"},
            ("snowflake", None, "S", None, '{"account": "xy1.eu-west-1"}'),
        ),
        ({"url": "sqlite:////data/shop.db"}, ("sqlite", "/data/shop.db", None, None, None)),
        ({"url": "https://api.invalid:8443/"}, ("http", "api.invalid", "https", 8443, None)),
        (
            {"url": "https://me:password@api.invalid:8443/v2", "header": "X-Key: abc"},
            ("http", "https://api.invalid:8443/v2", "https", None, '{"X-Key": "abc"}'),
        ),
    ],
)
def test_a_connection_of_grampus_gets_the_fields_that_hooks_expect(given, fields):
    item = as_airflow_connection("c", kind_of_url(given["url"]), given)
    found = json.loads(item.value)
    assert tuple(found[x] for x in ("conn_type", "host", "schema", "port", "extra")) == fields
    assert set(item.secrets) == ({"password", "abc"} if "header" in given else set())
