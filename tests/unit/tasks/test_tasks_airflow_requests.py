"""What an Airflow task learns about XComs, tasks and runs. Airflow and the servers are imitated."""

from functools import cache
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest
from msgspec.structs import replace

from grampus.domain.airflow.dates import to_datetime
from grampus.domain.airflow.facts import Settings, Timetable, prefixes_of
from grampus.domain.airflow.requests import DagTask, Input, RunStatus, Started, TaskStatus
from grampus.domain.workflow import Airflow
from grampus.tasks.airflow import other_runs
from grampus.tasks.airflow.engine.attempt import Attempt, Outcome
from grampus.tasks.failure import TaskFailure
from tests.support.private_imports import import_with

HOUR = 3_600_000
AIRFLOW = (
    "airflow", "airflow.sdk", "airflow.sdk._shared.secrets_masker", "airflow.sdk.api.datamodels",
    "airflow.sdk.execution_time", "structlog",
)  # fmt: skip


def at(hour):
    return to_datetime(hour * HOUR)


def run_id(hour):
    return f"scheduled__{at(hour).isoformat()}"


def run(id, hour, state="success", is_planned=True, started=1, **params):
    return RunStatus(id, state, hour * HOUR, None, params, is_planned, started, None)


def status(id, state="success", index=-1, unreported=False):
    return TaskStatus(
        id.replace(".", "__"), id, index, state, "why", unreported, groups=prefixes_of(id)
    )


@cache
def imported(name):
    stand_ins = dict.fromkeys(AIRFLOW, MagicMock())
    stand_ins["airflow.sdk.exceptions"] = MagicMock(AirflowRuntimeError=LookupError)
    if name != "supervisor":
        for each in ("deferring", "child_requests", "parsing", "describing", "instances"):
            stand_ins[f"grampus.tasks.airflow.{each}"] = MagicMock()
        stand_ins["grampus.tasks.airflow.supervisor"] = imported("supervisor")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("grampus.tasks.airflow.deferring", MagicMock(), raising=False)
        module = import_with(f"grampus.tasks.airflow.{name}", stand_ins)
    module.make = lambda kind, **values: SimpleNamespace(**values)
    module.should_hide_value_for_key = lambda name: name == "password"
    return module


def supervisor(*runs, tasks=None, map_index=-1, operator="", **position):
    """That of the task `me` of the DAG `d`, at 10:00. `runs` are in the order of the servers."""

    def find(workflow, at=None, before=None, run_id=None, limit=100):
        return [
            each
            for each in runs
            if workflow == "p_d"
            and at in (None, each.tick)
            and (before is None or each.tick < before)
            and run_id in (None, each.params.get("run_id"))
        ][:limit]

    def states(run="own", names=()):
        return [each for each in (tasks or {}).get(run, ()) if not names or each.name in names]

    task = SimpleNamespace(name="me", poll=1)
    spec = SimpleNamespace(run="own", tick=10 * HOUR, params={}, task=task, attempt=2)
    cluster = Mock(runs=find, states=states)
    attempt = Attempt(
        map_index, is_planned=True, spec=spec, step=Airflow("d.py", "d", "me", operator),
        cluster=cluster, **position,
    )  # fmt: skip
    return imported("supervisor").Supervisor(attempt, Settings(3, prefix="p_"))


def send(to, kind, **fields):
    unset = "map_index mapped_length logical_dates run_ids states task_ids task_group_id"
    own = {"dag_id": "d", "run_id": run_id(10), "task_id": "me", "key": "k"}
    return to.send(type(kind, (), dict.fromkeys(unset.split()) | own | fields)())


def ids(runs):
    return [each and each.id for each in runs]


@pytest.mark.parametrize(("operator", "hours"), [("ExternalTaskSensor", [9]), ("Counter", [])])
def test_a_sensor_depends_on_the_earlier_runs_of_its_own_dag(operator, hours):
    asking = supervisor(run("later", 11), run("own", 10), run("earlier", 9), operator=operator)
    asking.cluster.inputs = set()
    send(asking, "GetDRCount", logical_dates=[at(9), at(10), at(11)])
    assert [each.tick // HOUR for each in asking.cluster.inputs] == hours


@pytest.mark.parametrize(
    ("timetable", "hour"),
    [
        (Timetable(), 9),
        (Timetable("0 9 * * *"), 9),
        (Timetable("0 9 * * *", interval=None), 33),
        (Timetable("0 8 * * *", interval=None), 9),
        (Timetable("0 11 * * *", interval=2 * HOUR), 11),
        (Timetable(every=3 * HOUR, interval=None), 12),
    ],
)
def test_a_sensor_depends_on_the_run_that_it_has_not_found(timetable, hour):
    tasks = DagTask("g.a", (), ("g",)), DagTask("b", (), ())
    for kind, asked, task in (
        ("GetDRCount", {}, ""),
        ("GetTICount", {"task_ids": ["b"]}, "b"),
        ("GetTaskStates", {"task_group_id": "g"}, "g__a"),
    ):
        asking = supervisor(operator="ExternalTaskSensor")
        asking.cluster.inputs = set()
        dag = SimpleNamespace(tasks=tasks, timetable=timetable, schedule=None)
        asking.cluster.dags.return_value = [dag]
        send(asking, kind, dag_id="up", logical_dates=[at(240 + 9)], **asked)
        assert asking.cluster.inputs == {Input("p_up", (240 + hour) * HOUR, task)}


def test_a_sensor_warns_once_if_it_cannot_depend_on_a_missing_dag(monkeypatch):
    monkeypatch.setattr(other_runs, "warn", (warnings := []).append)
    asking = supervisor(operator="ExternalTaskSensor")
    asking.cluster.dags.return_value = []
    for _ in range(2):
        send(asking, "GetDRCount", dag_id="up", logical_dates=[at(249)])
    (warning,) = warnings
    assert "up isn't deployed" in warning


def test_a_run_is_found_by_its_id():
    runs = supervisor(
        run("named, old", 9, started=5, run_id="x"),
        run("named, new", 8, started=6, run_id="x"),
        run("started", 7, run_id="y"),
        run("queued", 6, started=None, run_id="y"),
        run("manual", 5, is_planned=False),
        run("again", 5),
        run("first", 5),
    ).runs
    asked = ["x", "y", run_id(5), run_id(10), run_id(4), "z"]
    found = [runs.with_id("d", each) for each in asked]
    assert ids(found) == ["named, new", "queued", "again", "own", None, None]
    assert runs.with_id("other", run_id(10)) is None


def test_a_run_is_found_by_its_logical_date():
    recent = [run("recent", 50)] * 100
    dated = run("dated", 60, logical_date=at(3).isoformat())
    runs = supervisor(run("broken", 70, logical_date="x"), dated, *recent, run("old", 2)).runs
    assert ids(runs.on_date("d", at(hour)) for hour in (2, 3, 60)) == ["old", "dated", None]


@pytest.mark.parametrize(
    ("hours", "named", "expected"),
    [
        ([], [], ["c", "b", "a"]),
        ([1, 1, 3, 4], [], ["a", "c"]),
        ([], [2, 2, 4], ["b"]),
        ([1, 2], [2, 3], ["b"]),
    ],
)
def test_runs_match_both_dates_and_ids(hours, named, expected):
    runs = supervisor(run("c", 3), run("b", 2), run("replaced", 2), run("a", 1)).runs
    assert ids(runs.matching("d", [*map(at, hours)], [*map(run_id, named)])) == expected


def test_earlier_runs_are_read_page_by_page(monkeypatch):
    monkeypatch.setattr(other_runs, "_FIRST_PAGE", 2)
    monkeypatch.setattr(other_runs, "_LARGEST_PAGE", 2)
    runs = supervisor(
        run("later", 11, logical_date=at(1).isoformat()),
        run("c", 9),
        run("b", 8),
        run("replaced", 8),
        run("undated", 7, logical_date="none"),
        run("a", 6),
    ).runs
    assert ids(runs.before("d", at(10))) == ["c", "b", "a"]
    assert ids(runs.before("d", at(8))) == ["later", "a"]
    assert ids(runs.before("d", None)) == []


def test_runs_with_the_same_tick_and_other_logical_dates_are_all_found():
    runs = supervisor(
        run("beside own", 10, logical_date=at(9).isoformat()),
        run("triggered", 8, logical_date=at(8).isoformat()),
        run("scheduled", 8, timetable={"every": HOUR, "interval": HOUR}),
    ).runs
    assert ids(runs.before("d", at(10))) == ["beside own", "triggered", "scheduled"]


@pytest.mark.parametrize(("own", "other"), [("failed", "running"), ("running", "failed")])
def test_only_the_own_run_tells_whether_it_has_failed(own, other):
    runs = supervisor(run("other", 10, other), run("own", 10, own)).runs
    assert runs.has_failed() == (own == "failed")


def trigger(to, id, hour=None, reset=False, started="r"):
    to.cluster.start.return_value = Started(started, False)
    request = Mock(dag_id="d", run_id=id, logical_date=hour and at(hour), reset_dag_run=reset)
    request.conf = {"a": 1}
    return to.runs.trigger(request)


@pytest.mark.parametrize(
    ("id", "hour", "reset", "starts"),
    [("x", 6, False, False), ("y", 5, False, False), ("y", 6, False, True), ("x", 5, True, True)],
)
def test_an_existing_run_is_triggered_again_only_with_reset(id, hour, reset, starts):
    task = supervisor(run("r", 5, run_id="x"))
    assert (trigger(task, id, hour, reset), task.cluster.start.called) == (starts, starts)


def test_a_trigger_passes_its_dates_and_conf():
    task = supervisor()
    trigger(task, "x", 5)
    trigger(task, "y")
    assert [(*call.args[:2], call.args[3]) for call in task.cluster.start.call_args_list] == [
        ("p_d", {"conf": {"a": 1}, "run_id": "x", "logical_date": at(5).isoformat()}, 5 * HOUR),
        ("p_d", {"conf": {"a": 1}, "run_id": "y", "logical_date": "none"}, None),
    ]
    with pytest.raises(TaskFailure, match="p_d doesn't exist"):
        trigger(task, "z", started="")


@pytest.mark.parametrize(("reset", "keys"), [(False, 2), (True, 5)])
def test_with_reset_each_attempt_starts_its_own_run(reset, keys):
    task = supervisor()
    trigger(task, "y", reset=reset)
    for change in ({}, {}, {"attempt": 3}, {"run": "next"}, {"task": SimpleNamespace(name="you")}):
        vars(task.attempt.spec).update(change)
        trigger(task, "x", reset=reset)
    assert len({call.args[2] for call in task.cluster.start.call_args_list}) == keys


@pytest.mark.parametrize("kind", ["SetXCom", "DeleteXCom"])
@pytest.mark.parametrize("field", ["dag_id", "run_id", "task_id"])
def test_a_task_changes_only_its_own_xcoms(kind, field):
    task = supervisor()
    send(task, "SetXCom", value=1)
    with pytest.raises(TaskFailure, match="XComs of another task"):
        send(task, kind, value=2, **{field: "other"})
    assert task.xcom == {"k": 1}


def test_any_key_pulls_what_was_pushed_last():
    task = supervisor()
    for key, value, length in ("a", 1, None), ("b", [], 0), ("a", (3,), None), ("c", 4, None):
        send(task, "SetXCom", key=key, value=value, mapped_length=length)
    send(task, "DeleteXCom", key="c")
    send(task, "GetXCom", key="a").value.append("changed by the task")
    assert task.lengths == {"b": 0}


def test_the_xcoms_of_a_mapped_task_are_a_sequence_without_gaps():
    task = supervisor(map_index=1)
    task.cluster.xcoms.return_value = {3: {"k": "d"}, 2: {"x": 0}, 1: {"k": "old"}, 0: {"k": "a"}}
    send(task, "SetXCom", value="b")
    assert send(task, "GetXComCount").len == 3
    assert [send(task, "GetXCom", map_index=n).value for n in (None, 0, 2)] == [None, "a", None]
    assert send(task, "GetXComSequenceSlice", start=2, stop=0, step=-1).root == ["d", "b"]
    items = [send(task, "GetXComSequenceItem", offset=n) for n in (-4, -3, 2, 3)]
    assert [vars(each).get("root") for each in items] == [None, "a", "d", None]


@pytest.mark.parametrize(("upstream", "expected"), [({"t"}, [1, 1]), (set(), [1, 2])])
def test_only_the_xcoms_of_upstream_tasks_are_remembered(upstream, expected):
    task = supervisor()
    task.upstream, task.cluster.xcoms.side_effect = upstream, [{-1: {"k": 1}}, {-1: {"k": 2}}]
    assert [send(task, "GetXCom", task_id="t").value for _ in range(2)] == expected


def test_xcoms_come_from_the_run_that_is_named():
    task = supervisor(run("r", 5))
    task.cluster.xcoms = lambda name, run="own": {-1: {"k": f"{run} {name}"}}
    found = [send(task, "GetXCom", task_id="g.t", run_id=run_id(n)).value for n in (10, 5, 4)]
    assert found == ["own g__t", "r g__t", None]


def test_the_first_failed_request_is_remembered():
    task = supervisor()
    task.cluster.variable.side_effect = [TaskFailure("first"), TaskFailure("second")]
    for _ in range(2):
        with pytest.raises(TaskFailure):
            send(task, "GetVariable")
    assert task.refusal == "GetVariable failed: first"


def test_only_values_with_a_telling_name_or_none_are_masked():
    task = supervisor()
    send(task, "MaskSecret", name=None, value="a")
    send(task, "MaskSecret", name="region", value="b")
    send(task, "MaskSecret", name="v", value={"password": ["c", 1], "hosts": ["d"]})
    assert [call.args for call in task.cluster.mask.call_args_list] == [("a",), ("c",)]


def test_the_previous_run_may_need_a_state():
    task = supervisor(run("c", 9, "failed", conf={"n": 9}), run("b", 8, conf={"n": 8}), run("a", 7))
    for state, n in (None, 9), ("success", 8):
        found = send(task, "GetPreviousDagRun", logical_date=at(10), state=state)
        assert found.dag_run.conf == {"n": n}
    assert send(task, "GetPrevSuccessfulDagRun").logical_date == at(8)
    assert [send(task, "GetDRCount", states=each).count for each in (None, ["success"])] == [3, 2]


TASKS = [
    status("g.a"), status("g.m", index=0), status("g.m", "failed", 1), status("go", "none"),
    status(""),
]  # fmt: skip


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        ({}, {"g.a": "success", "g.m_0": "success", "g.m_1": "failed", "go": None}),
        ({"task_ids": ["g.a"]}, {"g.a": "success"}),
        ({"task_group_id": "g"}, {"g.a": "success", "g.m_0": "success", "g.m_1": "failed"}),
        ({"task_group_id": "x", "task_ids": ["go"]}, {"go": None}),
        ({"map_index": 0}, {"g.m_0": "success"}),
    ],
)
def test_the_states_of_another_runs_tasks(asked, expected):
    task = supervisor(run("r", 5), tasks={"r": TASKS})
    assert send(task, "GetTaskStates", **asked).task_states == {run_id(5): expected}


def test_tasks_are_counted_by_state_and_an_unknown_group_fails():
    task = supervisor(run("r", 5), tasks={"r": TASKS})
    asked = (None, ["success"], ["null"])
    assert [send(task, "GetTICount", states=each).count for each in asked] == [4, 2, 1]
    with pytest.raises(TaskFailure, match="d has no task group x"):
        send(task, "GetTICount", task_group_id="x")


def run_operator(monkeypatch, task, state="success", error=None, **options):
    instances, operator = imported("instances"), MagicMock(task_id="me")
    operator.configure_mock(
        **dict.fromkeys(("depends_on_past", "wait_for_downstream", "is_mapped"), False) | options
    )
    monkeypatch.setattr(instances, "_execute", lambda *_: (state, error))
    monkeypatch.setattr(instances, "SystemClock", lambda: Mock(now=lambda: HOUR))
    return instances.run_task(operator, task)


@pytest.mark.parametrize(
    ("previous", "states", "catchup", "before_that", "expected"),
    [
        (run("r", 9), ["success", "skipped"], True, "failed", "success"),
        (run("r", 9), ["success", "failed"], True, "success", "later"),
        (run("r", 9), [], True, "failed", "success"),
        (run("r", 9, "queued"), [], True, "success", "later"),
        (run("r", 9, is_planned=False), ["failed"], True, "success", "success"),
        (run("r", 9, is_planned=False), ["success"], True, "failed", "later"),
        (run("r", 9, is_planned=False), ["failed"], False, "success", "later"),
    ],
)
def test_depends_on_past(monkeypatch, previous, states, catchup, before_that, expected):
    tasks = {
        "r": [status("other", "failed"), *(status("me", each) for each in states)],
        "older": [status("me", before_that)],
    }
    task = supervisor(previous, run("older", 8), tasks=tasks)
    outcome = run_operator(monkeypatch, task, depends_on_past=True, dag=Mock(catchup=catchup))
    assert outcome.state == expected


@pytest.mark.parametrize(("state", "expected"), [("skipped", "success"), ("running", "later")])
def test_wait_for_downstream(monkeypatch, state, expected):
    tasks = {"r": [status("me"), status("next", state), status("further", "none")]}
    options = {"wait_for_downstream": True, "downstream_task_ids": {"next"}}
    task = supervisor(run("r", 9, "running"), tasks=tasks)
    assert run_operator(monkeypatch, task, depends_on_past=True, **options).state == expected


@pytest.mark.parametrize(("looks", "seconds"), [(0, 1), (4, 5), (100, 30)])
def test_the_past_is_checked_less_and_less_often(monkeypatch, looks, seconds):
    task = supervisor(run("r", 9, "queued"), looks=looks)
    assert run_operator(monkeypatch, task, depends_on_past=True).due == HOUR + 1000 * seconds


@pytest.mark.parametrize(("saved", "first"), [("", at(1)), (at(0).isoformat(), at(0))])
def test_a_sensor_remembers_its_first_look(monkeypatch, saved, first):
    task = supervisor(saved=saved)
    send(task, "RescheduleTask", reschedule_date=at(2))
    outcome = run_operator(monkeypatch, task, "up_for_reschedule")
    assert (outcome.state, outcome.due, outcome.saved) == ("later", 2 * HOUR, first.isoformat())


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ("success", Outcome("success", "", {"k": [1, 2]}, ("g__a", "b"), {"k": 2})),
        ("skipped", Outcome("skipped", "the task skipped itself", {"k": [1, 2]})),
        ("up_for_retry", Outcome("failed", "why", {"k": [1, 2]})),
        ("failed", Outcome("failed_for_good", "why", {"k": [1, 2]})),
    ],
)
def test_airflows_state_becomes_the_outcome(monkeypatch, state, expected):
    task = supervisor()
    send(task, "SetXCom", value=[1, 2], mapped_length=2)
    send(task, "SkipDownstreamTasks", tasks=["g.a", ("b", 0)])
    assert run_operator(monkeypatch, task, state, TaskFailure("why")) == expected


@pytest.mark.parametrize(("try_number", "expected"), [(2, True), (3, False)])
def test_the_last_try_is_not_retried(monkeypatch, try_number, expected):
    instances = imported("instances")
    monkeypatch.setattr(instances, "task_runner", runner := Mock())
    runner.RuntimeTaskInstance.model_construct = dict
    ti = instances.instance_of(Mock(), supervisor().runs.own, try_number=try_number, retries=2)
    assert ti["_ti_context_from_server"].should_retry == expected


@pytest.mark.parametrize(
    ("first", "last", "run_state", "expected"),
    [
        (status("a", "failed"), "success", "running", ["success: success"]),
        (status("a", "failed"), "upstream_failed", "running", ["failure: task_failure"]),
        (status("a"), "failed", "running", ["failure: task_failure"]),
        (status("a", "failed", unreported=True), "skipped", "running", ["a", "success: success"]),
        (status("a", "skipped", unreported=True), "none", "failed", ["failure: timed_out"]),
    ],
)
def test_which_callbacks_are_called(monkeypatch, first, last, run_state, expected):
    callbacks, called = imported("callbacks"), []
    monkeypatch.setattr(callbacks, "deciding_tasks", lambda dag: {"z"})
    monkeypatch.setattr(callbacks, "instance_of", lambda *_: Mock(get_template_context=dict))
    operator = Mock(retries=0, email=None, on_failure_callback=lambda _: called.append("a"))
    dag = Mock(
        task_dict={"a": operator, "z": operator},
        on_success_callback=lambda context: called.append(f"success: {context['reason']}"),
        on_failure_callback=[lambda context: called.append(f"failure: {context['reason']}")],
    )
    task = supervisor(run("own", 10, run_state), tasks={"own": [first, status("z", last)]})
    assert callbacks.run_callbacks(dag, task) == Outcome("success")
    assert called == expected


@pytest.mark.parametrize(
    ("run_state", "first", "last"),
    [
        ("running", {"state": "failed", "ended": 9}, {"state": "failed", "ended": 8}),
        ("failed", {"state": "skipped", "timed_out": True}, {"state": "failed"}),
    ],
)
def test_the_callback_of_a_dag_gets_the_task_that_ended_it(monkeypatch, run_state, first, last):
    callbacks, seen = imported("callbacks"), []
    monkeypatch.setattr(callbacks, "deciding_tasks", lambda dag: {"z"})

    def instance_of(task, run, index, try_number, retries):
        return Mock(get_template_context=lambda: {"ti": (task.task_id, try_number)})

    monkeypatch.setattr(callbacks, "instance_of", instance_of)
    dag = Mock(
        task_dict={id: Mock(task_id=id) for id in "az"},
        on_failure_callback=lambda context: seen.append(context["ti"]),
    )
    tasks = [replace(status("a"), tries=4, **first), replace(status("z"), **last)]
    callbacks.run_callbacks(dag, supervisor(run("own", 10, run_state), tasks={"own": tasks}))
    assert seen == [("a", 4)]


def with_prior_xcoms(monkeypatch, *runs, version="3.3.2", limit=9):
    """Each run has pushed its id, except for `empty`."""
    names = imported("supervisor").prior_runs.__globals__
    monkeypatch.setitem(names, "version", lambda package: version)
    monkeypatch.setitem(names, "MAX_RUNS", limit)
    asking = supervisor(*(replace(each, number=-n) for n, each in enumerate(runs)))
    asking.cluster.xcoms = lambda task, id: {} if id == "empty" else {-1: {"k": id}}
    return asking


def pull_prior(asking, kind="GetXComSequenceSlice"):
    answer = send(asking, kind, include_prior_dates=True, start=None, stop=None, step=None)
    return answer.value if kind == "GetXCom" else answer.root


def test_prior_dates_give_the_latest_xcom_or_all_of_them(monkeypatch):
    earlier = run("empty", 9), run("b", 8), run("replaced", 8), run("a", 7)
    asking = with_prior_xcoms(monkeypatch, run("later", 11), run("own", 10), *earlier)
    assert (pull_prior(asking, "GetXCom"), pull_prior(asking)) == ("b", ["a", "b"])
    send(asking, "SetXCom", value="now")
    assert (pull_prior(asking, "GetXCom"), pull_prior(asking)) == ("now", ["a", "b", "now"])
    asking = with_prior_xcoms(monkeypatch, *earlier, run("undated", 1, logical_date="none"))
    assert pull_prior(asking, "GetXCom") == "undated"
    assert pull_prior(with_prior_xcoms(monkeypatch, *earlier, limit=4)) == ["a", "b"]
    asking = with_prior_xcoms(monkeypatch, *earlier, limit=3)
    assert pull_prior(asking, "GetXCom") == "b"
    with pytest.raises(TaskFailure, match="more than 3 runs"):
        pull_prior(asking)


@pytest.mark.parametrize(("version", "expected"), [("3.2.1", ["a"]), ("3.2.2", [])])
def test_prior_dates_of_another_dag_follow_the_version(monkeypatch, version, expected):
    asking = with_prior_xcoms(monkeypatch, run("later", 11), run("a", 7), version=version)
    asking.runs.own = asking.runs.own._replace(dag="consumer")
    assert pull_prior(asking) == expected
