"""What a task records of MLflow's requests if its cluster has no MLflow."""

import json
from unittest.mock import Mock

import pytest

from grampus.domain.tracking.metric_lines import StreamReader
from grampus.domain.tracking.summary import find_omissions, summarize
from grampus.tasks.tracking import mlflow_routes
from grampus.tasks.tracking.mlflow_runs import MlflowError, RunOrigin, as_pairs, read_pairs
from grampus.tasks.tracking.relay.mirror import Mirror


class Client:
    def __init__(self, folder):
        self.writer, self.files = Mock(), folder / "files"
        self._routes = mlflow_routes.MlflowRoutes(self.writer, str(self.files))

    def call(self, route, method="POST", **fields):
        return self._routes.answer(method, f"/api/2.0/mlflow/{route}", fields)

    def start(self, name=""):
        return self.call("runs/create", run_name=name)["run"]["info"]["run_id"]

    def log(self, run, *points, **more):
        names = "key", "step", "timestamp", "value"
        metrics = [dict(zip(names, each, strict=True)) | more for each in points]
        self.call("runs/log-batch", run_id=run, metrics=metrics)

    def history(self, run, **page):
        found = self.call("metrics/get-history", "GET", run_id=run, metric_key="a", **page)
        return [each["value"] for each in found["metrics"]], found["next_page_token"]

    @property
    def lines(self):
        return [call.args for call in self.writer.add.call_args_list]


@pytest.fixture
def client(tmp_path):
    return Client(tmp_path)


def test_a_line_has_one_step_one_time_and_each_name_once(client):
    points = ("a", 1, 5, 1), ("at", 1, 5, 2), ("a", 1, 5, 3), ("b", 1, 6, 4), ("step", 2, 6, 5)
    client.log(client.start(), *points)
    assert client.lines == [
        ({"a": 1, "at_": 2}, 1, 5), ({"a": 3}, 1, 5), ({"b": 4}, 1, 6), ({"step_": 5}, 2, 6),
    ]  # fmt: skip


def test_the_history_has_pages_and_a_limit_but_the_latest_point_is_known(client, monkeypatch):
    monkeypatch.setattr(mlflow_routes, "_MAX_POINTS", 4)
    run = client.start()
    client.log(run, *(("a", step, 1, step) for step in (1, 2, 3, 4, 9, 5)))
    assert client.history(run, max_results=2) == ([1, 2], "2")
    assert client.history(run, max_results=2, page_token="2") == ([3, 4], "")
    (latest,) = client.call("runs/get", "GET", run_id=run)["run"]["data"]["metrics"]
    assert latest["value"] == 9


def test_only_points_that_are_linked_after_being_read_are_not_doubled(client):
    run = client.start()
    client.log(run, ("a", 1, 5, 1), ("a", 2, 6, 2))
    client.history(run)
    client.log(run, ("a", 2, 6, 2), ("a", 1, 5, 1), ("a", 3, 6, 3), ("a", 1, 6, 4), model_id="m")
    client.log(run, ("a", 1, 5, 5))
    assert client.history(run) == ([1, 2, 3, 4, 5], "")


def test_later_runs_leave_names_to_the_first_one(client, monkeypatch):
    monkeypatch.setattr(mlflow_routes, "_MAX_PREFIXED", 2)
    first, trial = client.start(), client.start("t")
    client.log(trial, *((name, 1, 1, 1) for name in "abca"))
    client.log(first, ("result", 1, 1, 1))
    assert [[*line[0]] for line in client.lines] == [["t/a", "t/b"], ["t/a"], ["result"]]


@pytest.mark.parametrize("has_experiments", [True, False])
def test_a_large_search_warns_only_if_no_experiment_has_its_trials(client, has_experiments):
    if has_experiments:
        client._routes = Mirror(client.writer, str(client.files), {})
    first = client.start()
    for run in [*(client.start(f"trial-{n}") for n in range(100)), first]:
        client.log(run, *((name, 1, 1, 1) for name in "abc"))
        client.call("runs/log-batch", run_id=run, params=as_pairs(dict.fromkeys("pqrstuvw", "1")))
    fields = [dict([call.args]) for call in client.writer.add_fields.call_args_list]
    stream = [json.dumps(each) for each in [*fields, *(line[0] for line in client.lines)]]
    reader = StreamReader()
    summary = summarize(stream, reader, is_job=True)
    assert {"w", "trial-0/w"} <= set(summary.params)
    assert not client.writer.warn.called
    assert any(find_omissions(reader, summary)) != has_experiments


def test_a_param_may_be_repeated_but_not_changed(client):
    run = client.start()
    for _ in range(2):
        client.call("runs/log-parameter", run_id=run, key="p", value="1")
    with pytest.raises(MlflowError, match="Changing param values"):
        client.call("runs/log-parameter", run_id=run, key="p", value="2")


def test_of_mlflows_own_tags_only_the_description_is_recorded(client):
    client.start()
    run, tags = client.start("t"), {"a": "1", "mlflow.user": "2", "mlflow.note.content": "3"}
    client.call("runs/log-batch", run_id=run, tags=as_pairs(tags))
    client.call("runs/delete-tag", run_id=run, key="a")
    assert [call.args for call in client.writer.add_fields.call_args_list[-2:]] == [
        ("tags", {"t/a": "1", "t/mlflow.note.content": "3"}),
        ("tags", {"t/a": None}),
    ]
    data = client.call("runs/get", "GET", run_id=run)["run"]["data"]
    assert "a" not in read_pairs(data["tags"])


@pytest.mark.parametrize(("prefix", "expected"), [("a/é b/", "a/é b/"), ("../a:b/", "_/a_b/")])
def test_the_id_of_a_run_tells_a_later_attempt_a_safe_folder(prefix, expected):
    id = RunOrigin("0123456789", "26", prefix).new_id()
    assert RunOrigin.of(id) == ("0123456789", "26", expected)


def test_the_newest_complete_model_has_the_plain_name(client):
    run, links = client.start(), []
    for n, status in enumerate(["READY", "READY", "UPLOAD_FAILED"]):
        id = client.call("logged-models", source_run_id=run)["model"]["info"]["model_id"]
        links.append(client.files.parent / id)
        (links[-1] / "MLmodel").write_text(str(n))
        client.call(f"logged-models/{id}", "PATCH", status=f"LOGGED_MODEL_{status}")
    found = {each.name: (each / "MLmodel").read_text() for each in client.files.iterdir()}
    assert found == {"model": "1", "model-2": "0", "model-3": "2"}
    assert [(each / "MLmodel").read_text() for each in links] == ["0", "1", "2"]
