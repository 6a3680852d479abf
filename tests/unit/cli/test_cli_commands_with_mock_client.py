"""What commands ask of a client, and what they print."""

import json
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from grampus.cli import locked_items
from grampus.cli.commands import experiment, quota, variable
from grampus.cli.commands.storage import Action, snapshot_to_bucket, storage
from grampus.cli.options import Format
from grampus.errors import NotFound, Refused, UsageError
from grampus.sdk.answers import BucketSnapshot, QuotaInfo, StorageInfo
from grampus.sdk.experiments import ExperimentRun


@pytest.fixture
def client():
    return Mock()


@pytest.fixture
def connect(client):
    return lambda: nullcontext(client)


def logged(name, metrics=None, **params):
    return ExperimentRun(name, name, "FINISHED", 0, params, metrics or {}, {})


@pytest.mark.parametrize(
    ("descending", "limit", "expected"),
    [
        (False, 5, ["-.5", "9", "10", "1e2", "auto"]),
        (True, 5, ["1e2", "10", "9", "-.5", "auto"]),
        (False, 4, ["-.5", "9", "10", "1e2"]),
        (True, 1, ["1e2"]),
    ],
)
def test_params_are_sorted_as_numbers_before_the_limit_applies(
    client, connect, capsys, descending, limit, expected
):
    values = ["auto", "10", "9", "-.5", "1e2"]
    client.experiments.runs.return_value = iter([logged(each, n=each) for each in values])
    experiment.runs(connect, "e", "f", "params.n", descending, None, limit, Format.json)
    out, err = capsys.readouterr()
    assert [each["name"] for each in json.loads(out)] == expected
    assert ("there are more runs" in err) == (limit < 5)
    order = f"params.`n` {'DESC' if descending else 'ASC'}"
    client.experiments.runs.assert_called_once_with("e", filter="f", sort=[order])


TEN = [f"tags.t{number}" for number in range(10)]


@pytest.mark.parametrize(
    ("options", "columns"),
    [
        ({}, ["params.depth", "metrics.auc"]),
        ({"sort": "metrics.auc"}, ["metrics.auc", "params.depth"]),
        ({"filter": "params.seed = '1'"}, ["params.seed", "params.depth", "metrics.auc"]),
        ({"show": ["params.seed"]}, ["params.seed"]),
        ({"show": TEN}, TEN),
    ],
)
def test_the_columns_of_an_experiment(client, connect, capsys, options, columns):
    found = [logged(depth, {"auc": 0.5}, depth=depth, seed="1") for depth in "23"]
    client.experiments.runs.return_value = iter(found)
    experiment.runs(connect, "e", **options)
    assert capsys.readouterr().out.splitlines()[0].split() == ["NAME", "STATUS", "RUN", *columns]


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"sort": "auc"}, "write metrics.auc"),
        ({"show": ["auc"]}, "write metrics.auc"),
        ({"descending": True}, "needs a column"),
        ({"sort": "metrics.acu"}, "none of these runs has"),
    ],
)
def test_wrong_columns_are_refused(client, connect, options, problem):
    client.experiments.runs.return_value = iter([logged("a", {"auc": 0.5})])
    with pytest.raises(UsageError, match=problem):
        experiment.runs(connect, "e", **options)


def test_the_variables_for_mlflow_are_quoted_for_the_shell(client, connect, capsys):
    client.experiments.variables.return_value = {"A": "b $c"}
    experiment.env(connect)
    assert capsys.readouterr().out == "export A='b $c'\n"


@pytest.mark.parametrize(("kind", "pattern"), [("variable", "a_*"), ("connection", "b_*")])
def test_deleting_tells_a_variable_from_a_connection(client, connect, kind, pattern):
    rows = [("variable", "x", "*"), ("variable", "db", "a_*"), ("connection", "db", "b_*")]
    found = [SimpleNamespace(kind=kind, name=name, workflows=who) for kind, name, who in rows]
    client.variables.list.return_value = found
    with pytest.raises(UsageError, match="use --yes"):
        variable.delete(connect, "db", connection=kind == "connection")
    with pytest.raises(NotFound):
        variable.delete(connect, "x", connection=True, yes=True)
    variable.delete(connect, "db", connection=kind == "connection", yes=True)
    client.variables.delete.assert_called_once_with("db", workflows=pattern, kind=kind)


@pytest.mark.parametrize(
    ("name", "value", "options"),
    [
        ("api_key", "hunter2", {}),
        ("region", "hunter2", {"secret": True}),
        ("db", "mysql://me:hunter2@h", {"connection": True}),
    ],
)
def test_a_secret_is_not_taken_as_an_argument(client, connect, name, value, options):
    with pytest.raises(UsageError):
        variable.put(connect, name, value, **options)
    assert client.mock_calls == []


def test_storing_a_variable_says_who_reads_it(client, connect, capsys):
    variable.put(connect, "threshold", "5")
    assert "only Airflow DAGs read it" in capsys.readouterr().err


def test_a_quota_of_zero_is_a_limit(client, connect, capsys):
    client.quotas.set.return_value = QuotaInfo(pattern="ml_*", slots=3, gpus=0)
    quota.set_(connect, "ml_*", 3, 0)
    with pytest.raises(UsageError, match="use --yes"):
        quota.delete(connect, "ml_*")
    assert client.mock_calls == [call.quotas.set("ml_*", slots=3, gpus=0, priority=None)]
    assert capsys.readouterr().out.splitlines()[1].split() == ["ml_*", "3", "0", "any"]


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ((Action.show,), call.storage()),
        ((Action.set, "s3://b"), call.set_storage("s3://b")),
        ((Action.unset,), call.unset_storage(abandon=False)),
        ((Action.unset, None, True, True), call.unset_storage(abandon=True)),
    ],
)
def test_storage_actions(client, connect, capsys, given, expected):
    info = StorageInfo("leaving", "s3://b", 1200, 5, 3, 4, {"s1": "denied"}, "http://s3", "a key")
    getattr(client, expected[0]).return_value = info
    storage(connect, *given)
    assert client.mock_calls == [expected]
    assert capsys.readouterr().out.splitlines() == [
        "storage  s3://b, moving back to the servers' disks",
        "endpoint http://s3",
        "login    a key",
        "objects  1,200 (5 B)",
        "to move  3",
        "unused   4, deleted from the bucket within 14 days",
        "→ server s1: denied",
    ]


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        ((Action.set,), "name the bucket"),
        ((Action.show, "s3://b"), "takes no URL"),
        ((Action.unset, "s3://b"), "takes no URL"),
        ((Action.set, "s3://b", True, True), "only works with"),
        ((Action.unset, None, True), "use --yes"),
    ],
)
def test_a_refused_storage_action_changes_nothing(client, connect, given, problem):
    with pytest.raises(UsageError, match=problem):
        storage(connect, *given)
    assert client.mock_calls == []


@pytest.mark.parametrize("kind", ["secrets", "connections"])
def test_a_snapshot_in_the_bucket_needs_the_key_of_any_secret(client, capsys, kind):
    client.secrets.list.return_value, client.connections.list.return_value = [], []
    client.save_snapshot_to_bucket.return_value = BucketSnapshot("s3://b/1", 5, 2)
    with pytest.raises(Refused, match="was written, but it lacks 2 stored files"):
        snapshot_to_bucket(client, None)
    assert capsys.readouterr().out == "s3://b/1\n"
    client.save_snapshot_to_bucket.return_value = BucketSnapshot("s3://b/1", 5, 0)
    (items := getattr(client, kind).list()).append(SimpleNamespace(locked=False))
    with pytest.raises(UsageError, match="add --key"):
        snapshot_to_bucket(client, None)
    snapshot_to_bucket(client, Path("key"))
    assert client.save_snapshot_to_bucket.mock_calls == [call(None), call(Path("key"))]
    items.append(SimpleNamespace(locked=True))
    with pytest.raises(Refused, match="secret unlock"):
        snapshot_to_bucket(client, Path("key"))


def test_only_locked_variables_are_deleted_and_only_if_unchanged(
    client, connect, capsys, monkeypatch
):
    monkeypatch.setattr(locked_items, "_check_other_servers", check := Mock())
    connect.config = Mock()
    client.secrets.list.return_value = client.connections.list.return_value = []
    rows = [("a", "variable", True), ("b", "variable", False), ("c", "connection", True)]
    client.variables.list.return_value = [
        SimpleNamespace(
            name=name, kind=kind, locked=locked, workflows="w", revision=7, limited=False
        )
        for name, kind, locked in rows
    ]
    client.variables.delete.side_effect = [Refused("replaced"), None]
    locked_items.delete_locked(connect, True)
    check.assert_called_once()
    conditions = {"workflows": "w", "if_revision": 7, "if_locked": True}
    assert client.variables.delete.mock_calls == [
        call("a", kind="variable", **conditions),
        call("c", kind="connection", **conditions),
    ]
    out, err = capsys.readouterr()
    assert "1 deleted" in err
    assert "variable put c --connection" in out
