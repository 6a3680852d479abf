"""What gets from MLflow's client in a task to the cluster, and what the task keeps."""

import io
import json
import os
import subprocess
import sys
import zipfile
from unittest.mock import Mock

import msgspec
import pytest

from grampus import should_stop
from grampus.domain.tracking.metric_lines import StreamReader
from grampus.domain.tracking.mlflow_address import ARTIFACT_ROUTE, REPLACES_FIELD
from grampus.tasks.secret_values import SecretValues
from grampus.tasks.tracking.mlflow_launch import _read_secrets
from grampus.tasks.tracking.mlflow_runs import MlflowError, as_pairs, read_pairs
from grampus.tasks.tracking.relay import exit_plugin, outbox
from grampus.tasks.tracking.relay.batch_rules import check_batch
from grampus.tasks.tracking.relay.requests import TaskRelay
from grampus.tasks.tracking.relay.resuming import EarlierValues, choose_run, find_runs, resume_key

API, SECRET = "/api/2.0/mlflow/", "k3Zq-81xw-Pm4t-77ab"
OWN = {"grampus.run": "r", "grampus.task": "t", "grampus.workflow": "w"}


def error(status, code="CODE"):
    return MlflowError(status, code, "no")


def items(count):
    return [{"key": f"k{n}"} for n in range(count)]


def new_outbox(**answers):
    ask, warnings = Mock(**answers), []
    return outbox.Outbox(Mock(ask=ask), warnings.append), ask, warnings


def test_batches_stay_within_the_limits_of_mlflow():
    box, ask, _ = new_outbox()
    box.add("a", {"params": items(101), "tags": items(51), "metrics": items(901)})
    box.add("b", {"params": items(1) * 2})
    box.flush()
    box.flush()
    sent = [call.args[2] for call in ask.call_args_list]
    assert [(x["run_id"], len(x["params"]), len(x["tags"]), len(x["metrics"])) for x in sent] == [
        ("a", 50, 50, 900), ("a", 50, 1, 1), ("a", 1, 0, 0), ("b", 1, 0, 0),
    ]  # fmt: skip
    assert box.count == 0


def test_a_full_outbox_waits_for_a_server_and_drops_nothing(monkeypatch):
    monkeypatch.setattr(outbox, "MAX_HELD", 3)
    box, ask, warnings = new_outbox(side_effect=[error(503), {}])
    box.add("a", {"metrics": items(2)})
    box.make_room()
    box.add("a", {"tags": items(1)})
    with pytest.raises(MlflowError):
        box.make_room()
    box.make_room()
    assert (ask.call_args.args[2]["metrics"], box.count, warnings) == (items(2), 0, [])


@pytest.mark.parametrize("kind", ["metrics", "params", "tags"])
@pytest.mark.parametrize("name", ["acc@1", "a//b", "a/", "/a", "..a", ".", "", "x" * 251])
def test_a_name_that_mlflow_would_refuse_is_refused_at_the_call(kind, name):
    check_batch({kind: [{"key": "val/top-1 é:x_."}, {"key": "x" * 250}]})
    with pytest.raises(MlflowError) as raised:
        check_batch({kind: [{"key": "loss"}, {"key": name}]})
    assert raised.value.status == 400


def test_what_is_added_while_a_batch_is_sent_is_not_lost():
    box, ask, _ = new_outbox()
    ask.side_effect = lambda *_: box.add("a", {"tags": [{"key": "late"}]})
    box.add("a", {"tags": items(1)})
    box.flush()
    box.flush()
    assert [call.args[2]["tags"] for call in ask.call_args_list] == [items(1), [{"key": "late"}]]


def test_a_refused_name_does_not_cost_the_others():
    box, ask, warnings = new_outbox(side_effect=[error(400), {}, error(400), {}])
    box.add("a", {"tags": items(1), "metrics": items(2) * 2})
    box.flush()
    assert ask.call_args.args[2]["metrics"] == [{"key": "k1"}] * 2
    assert (warnings, box.count) == (["the experiment lacks 'k0', which MLflow refused: no"], 0)


class Task:
    """The second attempt of a task, and its cluster. The workflow's experiment has the ID 7."""

    def __init__(self, folder):
        self.folder, self.sent, self.runs, self.errors, self.open = folder, [], {}, {}, Mock()
        self.found = []
        paths = str(folder / "metrics"), str(folder / "files")
        self.relay = TaskRelay(
            Mock(ask=self.ask, upload=self.open), {"secrets.key": SECRET}, *paths
        )

    def ask(self, method, target, fields):
        route = target.removeprefix(API).partition("?")[0]
        if route in self.errors:
            raise self.errors.pop(route)
        self.sent.append((route, fields))
        if route == "runs/search":
            return {"runs": self.found}
        id = fields.get("run_id", f"run{len(self.runs)}")
        if route == "runs/create":
            self.runs[id] = fields["tags"]
        run = {"info": {"run_id": id}, "data": {"tags": self.runs.get(id, [])}}
        return {"run": run, "experiment": {"experiment_id": "7", "name": "w"}}

    def call(self, route, method="POST", **fields):
        return self.relay.answer(method, API + route, fields)

    def upload(self, path, data=b"data"):
        self.relay.upload(f"{ARTIFACT_ROUTE}/7/{path}", io.BytesIO(data))

    def stream(self):
        reader, path = StreamReader(), self.folder / "metrics"
        list(reader.points(path.read_bytes().splitlines() if path.exists() else []))
        return reader


@pytest.fixture
def task(tmp_path, monkeypatch):
    for name, value in {"RUN": "r", "TASK": "t", "WORKFLOW": "w", "ATTEMPT": "2"}.items():
        monkeypatch.setenv(f"GRAMPUS_{name}", value)
    monkeypatch.delenv("GRAMPUS_CHECKPOINTS", raising=False)
    monkeypatch.setenv("MLFLOW_EXPERIMENT_ID", "5")
    return Task(tmp_path)


def test_a_run_gets_the_tags_of_its_task_and_a_later_one_a_prefix(task):
    task.call("runs/create", tags=as_pairs({"grampus.task": "other", "a": "b"}))
    task.call("runs/create", run_name="trial")
    own = OWN | {"grampus.attempt": "2"}
    assert task.runs == {
        "run0": as_pairs({"a": "b"} | own),
        "run1": as_pairs(own | {"grampus.prefix": "trial/"}),
    }


def test_held_values_arrive_masked_before_the_next_request(task):
    task.call("runs/create")
    task.call("runs/log-parameter", run_id="run0", key="p", value=SECRET)
    task.call("runs/set-tag", run_uuid="run0", key="t", value="1")
    assert len(task.sent) == 1
    task.call("runs/update", run_id="run0", run_name=SECRET)
    (_, batch), (last, _) = task.sent[1:]
    assert ([*read_pairs(batch["params"])], batch["tags"]) == (["p"], as_pairs({"t": "1"}))
    assert last == "runs/update"
    assert SECRET not in json.dumps(task.sent)


@pytest.mark.parametrize("route", ["runs/update", "runs/log-batch"])
@pytest.mark.parametrize("differing", ["", *OWN])
def test_an_attempt_takes_over_only_the_runs_of_its_own_task(task, route, differing):
    task.runs["old"] = as_pairs(OWN | {differing: "other"})
    task.call("runs/get", "GET", run_id="old")
    for _ in range(2):
        task.call(route, run_id="old")
    task.relay.close()
    tags = [tag for _, fields in task.sent for tag in fields.get("tags", ())]
    own = {"grampus.attempt": "2", "grampus.resumed_by": "r/t/2"}
    assert tags == ([] if differing else as_pairs(own))


def test_a_resumed_run_keeps_its_prefix(task):
    task.runs["old"] = as_pairs(OWN | {"grampus.prefix": "trial/"})
    task.call("runs/get", "GET", run_id="old")
    task.call("runs/log-parameter", run_id="old", key="p", value="1")
    assert task.stream().params == {"trial/p": "1"}


@pytest.mark.parametrize("is_down", [False, True])
def test_the_warning_of_a_killed_task_is_withdrawn_at_its_end(task, is_down):
    task.call("runs/create")
    task.call("runs/log-batch", run_id="run0", tags=items(2))
    assert "the task was killed" in "".join(task.stream().warnings)
    task.errors = {"runs/log-batch": error(503)} if is_down else {}
    task.relay.close()
    assert list(task.stream().warnings) == ["the experiment lacks the last 2 values: no"] * is_down


@pytest.mark.parametrize(
    ("id", "status", "warnings"), [("3", 403, 1), ("5", 404, 1), ("0", 404, 0), ("0", 403, 0)]
)
def test_the_workflows_experiment_stands_in_for_one_that_is_needed(task, id, status, warnings):
    task.errors["experiments/get"] = error(status)
    found = task.call("experiments/get", "GET", experiment_id=id)
    assert found == {"experiment": {"experiment_id": "7", "name": "w"}}
    assert len(task.stream().warnings) == warnings
    task.call("runs/search", experiment_ids=[id, "9"])
    assert task.sent[-1] == ("runs/search", {"experiment_ids": ["7", "9"]})


@pytest.mark.parametrize(
    ("route", "status"), [("experiments/get", 404), ("experiments/get", 503), ("runs/get", 404)]
)
def test_other_errors_reach_the_client(task, route, status):
    task.errors[route] = error(status)
    with pytest.raises(MlflowError, match=r"^no$"):
        task.call(route, "GET", experiment_id="3", run_id="x")


def test_a_run_for_a_missing_experiment_is_created_in_that_of_the_workflow(task):
    task.errors = {
        "runs/create": error(404),
        "experiments/create": error(400, "RESOURCE_ALREADY_EXISTS"),
    }
    task.call("runs/create", experiment_id="3")
    assert task.sent[-1][1]["experiment_id"] == "7"


def test_what_another_tasks_run_refuses_is_kept_with_this_task(task):
    task.errors["runs/log-parameter"] = error(403)
    task.call("runs/log-parameter", run_id="theirs", key="p", value="1")
    assert task.stream().params == {"p": "1"}


def test_the_task_keeps_the_artifacts_of_its_own_runs(task):
    task.call("runs/create")
    task.call("runs/create", run_name="trial")
    paths = "run0/artifacts/a%20b", "run1/artifacts/c", "x/artifacts/d", "run0/artifacts/../e"
    for path in paths:
        task.upload(path)
    kept = {str(x.relative_to(task.folder)): x for x in task.folder.rglob("*") if x.is_file()}
    assert kept.keys() - {"metrics"} == {"files/a b", "files/trial/c"}
    assert (kept["files/a b"].read_bytes(), task.open.call_count) == (b"data", 4)


def test_an_artifact_with_a_secret_is_not_uploaded_and_an_outage_is_an_error(task):
    task.call("runs/create")
    task.upload("run0/artifacts/a", SECRET.encode())
    assert not task.open.called
    assert "lacks the artifact a" in "".join(task.stream().warnings)
    task.open.side_effect = error(503)
    with pytest.raises(MlflowError):
        task.upload("run0/artifacts/b")


def test_the_relay_reads_the_secrets_of_a_runner_without_using_them_up(tmp_path, monkeypatch):
    data = msgspec.msgpack.encode(SecretValues({"secrets.s": SECRET}, {}))
    (tmp_path / "secrets").write_bytes(data)
    with open(tmp_path / "secrets", "rb") as file:
        monkeypatch.setenv("GRAMPUS_SECRETS", str(file.fileno()))
        assert _read_secrets() == {"secrets.s": SECRET}
        assert file.read() == data


@pytest.mark.parametrize("has_looked", [True, False])
def test_losing_the_race_for_a_new_experiment_is_no_mistake(task, has_looked):
    task.errors["experiments/get-by-name"] = error(404)
    with pytest.raises(MlflowError):
        task.call("experiments/get-by-name", "GET", experiment_name="new" if has_looked else "x")
    task.errors["experiments/create"] = error(400, "RESOURCE_ALREADY_EXISTS")
    assert task.call("experiments/create", name="new") == {"experiment_id": "7"}
    assert not task.stream().warnings


def point(step, at=20, **more):
    return {"key": "loss", "value": 1, "step": step, "timestamp": at, **more}


def old_run(status="FAILED", step=5, **tags):
    tags = OWN | {f"grampus.{name}": value for name, value in tags.items()}
    data = {"tags": as_pairs(tags), "metrics": [point(step, 10)], "params": as_pairs({"p": "1"})}
    return {"info": {"run_id": "old", "status": status}, "data": data}


@pytest.fixture
def resumed(task, tmp_path, monkeypatch):
    monkeypatch.setenv("GRAMPUS_CHECKPOINTS", str(tmp_path / "t"))
    monkeypatch.setenv("GRAMPUS_STOP", str(tmp_path / "stop"))
    return Task(tmp_path)


def test_only_a_single_interrupted_run_is_continued():
    for run in old_run(), old_run("FINISHED", left_open="1"), old_run("FINISHED", interrupted="x"):
        assert (choose_run([run]), choose_run([run, old_run("FINISHED")])) == (run, None)
    for run in old_run("FINISHED", interrupted=""), old_run("FINISHED", 0, interrupted="stopped"):
        assert choose_run([run]) is None


def test_runs_are_told_apart_by_name_parent_and_checkpoints():
    nested, named = {"tags": as_pairs({"mlflow.parentRunId": "p"})}, {"run_name": "a"}
    assert resume_key(nested, "/a/t") == resume_key(named, "") == ""
    keys = {resume_key(fields, "/a/t") for fields in ({}, named, named | nested)}
    assert len(keys | {"", resume_key({}, "/a/t.2")}) == 5
    by_tag = {"tags": as_pairs({"mlflow.runName": "a"})}
    assert resume_key(by_tag, "/b/t") == resume_key(named, "/a/t")


def test_a_run_is_found_in_the_experiment_that_stood_in(task):
    task.errors["experiments/get"] = error(404)
    find_runs(task, "key", "0", "w")
    assert task.sent[-1][1]["experiment_ids"] == ["7"]
    task.errors["runs/search"] = error(503)
    with pytest.raises(MlflowError):
        find_runs(task, "key", "0", "w")


def test_a_run_is_continued_once_and_a_param_changes_only_between_attempts(resumed):
    resumed.found = [old_run(interrupted="raised")]
    resumed.call("runs/create", tags=as_pairs({"a": SECRET}))
    assert not resumed.runs
    assert read_pairs(dict(resumed.sent)["runs/log-batch"]["tags"])["grampus.interrupted"] == ""
    assert SECRET not in json.dumps(resumed.sent)
    resumed.call("runs/log-parameter", run_id="old", key="p", value="2")
    with pytest.raises(MlflowError, match="Changing param"):
        resumed.call("runs/log-parameter", run_id="old", key="p", value="3")
    resumed.call("runs/create")
    assert len(resumed.runs) == 1


def test_a_run_that_is_resumed_by_its_id_keeps_its_points(resumed):
    resumed.relay.servers.ask = ask = Mock(return_value={"run": old_run()})
    resumed.call("runs/get", "GET", run_id="old")
    points = [point(1, 10, model_id="m"), point(3, model_id="m"), point(4)]
    resumed.call("runs/log-batch", run_id="old", metrics=points)
    resumed.relay.close()
    assert ask.call_args.args[2]["metrics"] == points
    lines = (resumed.folder / "metrics").read_bytes().splitlines()
    assert [each.step for _, each in StreamReader().points(lines)] == [3, 4]


@pytest.mark.parametrize("has_notice", [True, False])
def test_a_run_that_ends_after_the_notice_counts_as_interrupted(resumed, has_notice):
    resumed.call("runs/create")
    if has_notice:
        (resumed.folder / "stop").touch()
    resumed.relay.note_finished("run0", is_raising=False)
    resumed.relay.close()
    assert ("stopped" in json.dumps(resumed.sent)) == has_notice


@pytest.mark.parametrize(
    ("why", "step", "count"), [("stopped", 2, 1), ("stopped", 3, 0), ("", 2, 0)]
)
def test_starting_over_in_a_run_that_had_finished_is_not_silent(why, step, count):
    warnings = []
    earlier = EarlierValues(old_run(interrupted=why), warnings.append, has_checkpoint=bool(why))
    earlier.mark({"metrics": [point(step)]})
    assert len(warnings) == count


@pytest.mark.parametrize(
    ("events", "why"),
    [
        ("ask notice end ask", ""),
        ("notice ask end ask", "stopped"),
        ("ask notice end", "stopped"),
        ("notice signal end ask", "stopped"),
        ("notice raise ask", "raised"),
    ],
)
def test_a_run_that_ends_before_the_code_sees_the_notice_is_complete(
    resumed, monkeypatch, events, why
):
    relay = resumed.relay
    monkeypatch.setenv(*relay.stop.watch(str(resumed.folder)).popitem())
    actions = {
        "ask": should_stop,
        "notice": (resumed.folder / "stop").touch,
        "signal": relay.stop.note_signal,
        "end": lambda: relay.note_finished("run0", is_raising=False),
        "raise": lambda: relay.note_finished("run0", is_raising=True),
    }
    resumed.call("runs/create")
    for event in events.split():
        actions[event]()
    relay.close()
    assert read_pairs(resumed.sent[-1][1]["tags"])["grampus.interrupted"] == why


@pytest.mark.parametrize(
    ("why", "value", "logged", "count"),
    [
        ("stopped", "2", point(9, key="other"), 1),
        ("stopped", "2", point(5), 1),
        ("stopped", "2", point(6), 0),
        ("stopped", "1", point(5), 0),
        ("raised", "2", point(5), 0),
    ],
)
def test_other_params_without_a_further_step_get_a_warning(resumed, why, value, logged, count):
    resumed.found = [old_run("FINISHED", interrupted=why)]
    resumed.call("runs/create")
    resumed.call("runs/log-batch", run_id="old", metrics=[logged], params=as_pairs({"p": value}))
    resumed.relay.close()
    assert sum("run_name" in each for each in resumed.stream().warnings) == count


@pytest.mark.parametrize(
    ("why", "events", "is_warned"),
    [
        # The next fold, phase or trial takes over the run.
        ("", "checkpoint p=2 loss:1 loss:9", True),
        ("", "checkpoint loss:1", True),
        ("raised", "p=2 loss:0 create", True),
        ("stopped", "checkpoint p=1 loss:1", True),
        ("stopped", "p=2 loss:1 loss:9", True),
        ("stopped", "checkpoint p=2 loss:6 create", True),
        ("stopped", "checkpoint p=1 loss_of_fold_two:1", True),
        ("stopped", "checkpoint q=1 accuracy:0", True),
        # It is the same training.
        ("", "p=2 loss:1", False),
        ("", "checkpoint p=1 loss:1 create", False),
        ("", "checkpoint q=1 accuracy:0", False),
        ("stopped", "p=1 loss:1", False),
        ("stopped", "checkpoint p=2", False),
        ("stopped", "checkpoint p=2 loss:0 loss:4 loss:6", False),
        ("stopped", "checkpoint p=1 q=1 accuracy:0", False),
        ("stopped", "checkpoint accuracy:0", False),
        ("stopped", "checkpoint accuracy:1 q=1 loss:6 create", False),
    ],
)
def test_a_run_that_is_continued_by_another_training_gets_a_warning(
    resumed, why, events, is_warned
):
    if "checkpoint" in events:
        (resumed.folder / "t" / "saved").mkdir(parents=True)
    task = Task(resumed.folder)
    task.found = [old_run("FINISHED" if why else "FAILED", interrupted=why)]
    for event in ["create", *events.removeprefix("checkpoint").split()]:
        if event == "create":
            task.call("runs/create")
        elif "=" in event:
            task.call("runs/log-parameter", run_id="old", key=event[0], value=event[2])
        else:
            task.call("runs/log-metric", run_id="old", **point(int(event[-1]), key=event[:-2]))
    task.call("runs/update", run_id="old", status="FINISHED")  # It may be killed after this.
    assert any("another training" in each for each in task.stream().warnings) == is_warned
    tags = read_pairs([tag for _, fields in task.sent for tag in fields.get("tags", ())])
    assert tags.get("grampus.earlier.p") == ("1" if "p=2" in events else None)


@pytest.mark.parametrize(
    ("earlier", "has_checkpoint", "is_warned"),
    [
        ([old_run()], True, False),
        ([old_run(), old_run("FINISHED")], True, True),
        ([old_run(), old_run("FINISHED")], False, False),
        ([old_run("FINISHED")] * 2, True, False),
        ([old_run(step=0)] * 2, True, False),
        ([old_run("RUNNING", attempt="2")] * 2, True, False),
    ],
)
def test_a_curve_that_is_not_continued_gets_a_warning(resumed, earlier, has_checkpoint, is_warned):
    if has_checkpoint:
        (resumed.folder / "t" / "saved").mkdir(parents=True)
    task = Task(resumed.folder)
    task.found = earlier
    task.call("runs/create")
    task.relay.close()
    assert any("didn't continue" in each for each in task.stream().warnings) == is_warned


def test_continuing_one_run_does_not_hide_the_split_of_another(resumed):
    (resumed.folder / "t" / "saved").mkdir(parents=True)
    task = Task(resumed.folder)
    task.found = [old_run()]
    task.call("runs/create")
    other = old_run()
    other["info"]["run_id"] = "other"
    task.found = [old_run(), other]
    task.call("runs/create")
    task.relay.close()
    assert "interrupted MLflow run other" in str(task.stream().warnings)


def test_the_log_says_which_run_is_continued(resumed, capsys):
    resumed.found = [old_run()]
    resumed.call("runs/create")
    assert "continuing the MLflow run old" in capsys.readouterr().err


def test_a_curve_of_two_steps_can_start_over_too():
    warnings = []
    earlier = EarlierValues(old_run(step=1, interrupted="stopped"), warnings.append)
    earlier.mark({"metrics": [point(0), point(1)]})
    assert warnings


def test_only_what_was_logged_before_is_replaced_whatever_the_workers_clock_says():
    earlier = EarlierValues(old_run(), print)
    points = [point(0, 9), point(3, 9), point(4), point(1, key="new", model_id="m")]
    assert not any(map(earlier.is_repeat, points))
    batch = earlier.mark({"metrics": points, "params": as_pairs({"p": "2", "new": "1"})})
    assert [x.get(REPLACES_FIELD) for x in batch["metrics"]] == [True, True, None, None]
    assert [x.get(REPLACES_FIELD) for x in batch["params"]] == [True, None]


FIND_PLUGIN = """
import atexit, importlib.metadata, threading
(found,) = importlib.metadata.entry_points(group="mlflow.request_header_provider", name="grampus")
plugin = found.load()()
print(plugin.in_context())
atexit.register(lambda: print(plugin.in_context(), *plugin.request_headers().values()))
"""


@pytest.mark.parametrize(("end", "header"), [("1 / 0", "crashed"), ("exit(3)", "exit")])
def test_the_exit_plugin_says_how_the_script_has_ended(tmp_path, end, header):
    env = os.environ | exit_plugin.install(str(tmp_path))
    command = [sys.executable, "-S", "-c", f"from sys import exit{FIND_PLUGIN}{end}"]
    printed = subprocess.run(command, env=env, capture_output=True, text=True, check=False).stdout
    assert printed.split() == ["False", "True", header]


def test_the_exit_plugin_is_in_a_wheel_so_that_pip_freeze_skips_it(tmp_path):
    path = exit_plugin.install(str(tmp_path))["PYTHONPATH"].split(os.pathsep)[-1]
    assert path.endswith("-py3-none-any.whl")
    assert zipfile.is_zipfile(path)
