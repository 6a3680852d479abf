"""What `deploy` and attempts make of assets, hooks and variables. Airflow is imitated."""

import ast
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from grampus.domain.airflow.assets import MAX_EXTRA_BYTES, AssetEvent
from grampus.domain.airflow.dates import dates_of, to_datetime
from grampus.domain.airflow.facts import DagFacts, FileFacts, Settings, TaskFacts
from grampus.domain.airflow.tables import REFUSED, likely_failures
from grampus.errors import InvalidInput
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.deploying.airflow.assets import asset_notes, check_replaced_schedules
from grampus.sdk.deploying.airflow.notes import read_variables
from grampus.sdk.deploying.airflow.translation import Folder, translate
from grampus.tasks.airflow import asset_facts, shapes
from grampus.tasks.airflow.engine.assets import Assets
from grampus.tasks.failure import TaskFailure
from tests.support.private_imports import import_with
from tests.unit.ledger.test_ledger_assets import A, B, C, on


def theirs(kind, **fields):
    return type(kind, (), {"__module__": "airflow.sdk.x", "uri": "a", "extra": None, **fields})()


@pytest.mark.parametrize(
    ("part", "dates", "word"),
    [
        (theirs("SerializedAssetAlias"), {}, "alias"),
        (theirs("Novelty"), {}, "Novelty"),
        (theirs("DatasetAlias"), {}, "alias"),
        (theirs("Asset", watchers=[1]), {}, "watcher"),
        (theirs("Dataset"), {"end_date": to_datetime(9)}, "end_date"),
        (theirs("Dataset"), {"start_date": to_datetime(9)}, "start_date"),
    ],
)
def test_schedules_are_refused_by_name(part, dates, word):
    timetable = SimpleNamespace(dataset_condition=theirs("DatasetAny", objects=[part]))
    dag = Mock(timetable=timetable, tasks=[], **{"start_date": None, "end_date": None} | dates)
    (use,) = asset_facts.with_condition(DagFacts("d", ()), dag, 5).uses
    assert (word in use, use in REFUSED) == (True, word != "Novelty")


def test_partitions_fail_the_task():
    modules = ("airflow.sdk.api.datamodels", "airflow.sdk.execution_time")
    requests = import_with("grampus.tasks.airflow.asset_requests", dict.fromkeys(modules, Mock()))
    success = Mock(task_outlets=[], outlet_events=[{"partition_key": "eu"}])
    with pytest.raises(TaskFailure, match="partitions"):
        list(requests.published_by(success, Mock()))


@pytest.mark.parametrize("value", [object(), float("nan"), "x" * MAX_EXTRA_BYTES], ids=type)
def test_an_extra_that_cannot_be_stored_fails_the_task(value):
    with pytest.raises(TaskFailure, match="extra"):
        Assets(Mock(), Settings(3)).publish(
            [AssetEvent(A, {"x": value})], dates_of(0, {}, False, 3)
        )


def test_a_run_never_continues_without_its_events():
    assets = Assets(Mock(**{"cluster.read.return_value": []}), Settings(3, assets=True))
    assert assets.consumed("d", "asset_triggered__x", "manual") == []
    with pytest.raises(TaskFailure, match="gone"):
        assets.consumed("d", "asset_triggered__x", "asset_triggered")


def test_only_the_unknown_field_of_events_is_reported():
    tree = ast.parse("inlet_events[a][-1].created_dagruns")
    assert [x.difference for x in likely_failures(tree, "3.3.2")] == ["no_effect"]


def test_deploy_names_the_assets_that_nothing_produces():
    dags = (
        DagFacts("c", (TaskFacts("t"),), assets=on(A, B, C)),
        DagFacts("p", (TaskFacts("t", outlets=(A,)),)),
        DagFacts("q", (TaskFacts("t", outlets=(B,), uses=("run_as_user",)),)),
    )
    verdicts = translate([FileFacts("d.py", dags)], folder := Folder(Settings(3)))
    left_out, orphans, _ = asset_notes(verdicts, folder)
    assert left_out.startswith("c waits for b,")
    assert orphans.startswith("no task here lists c in")
    assert list(asset_notes(verdicts, Folder(Settings(3), workflows=["c"]))) == [left_out]
    assert needed_for_task(verdicts[0].workflow.tasks[0]) == 11


def test_the_schedule_of_an_unknown_dag_cannot_be_replaced():
    folder = Folder(Settings(3, schedules={"sale": None}))
    with pytest.raises(InvalidInput, match="no such DAG"):
        check_replaced_schedules([FileFacts("d.py", (DagFacts("sales", ()),))], folder)


def test_a_dag_that_reads_variables_is_deployed_with_a_note_and_a_last_check():
    dag = DagFacts("d", (TaskFacts("t"),), variables=("tables",))
    (verdict,) = translate([FileFacts("d.py", (dag,))], Folder(Settings(3)))
    assert verdict.workflow.tasks[-1].airflow.decides
    assert "(tables)" in next(read_variables([verdict]))


def test_a_new_task_changes_the_shape_of_everything_downstream(monkeypatch):
    monkeypatch.setattr(shapes, "expansion_of", lambda task: None)

    def digests(**graph):
        tasks = {id: Mock(upstream_task_ids=set(up), trigger_rule="x") for id, up in graph.items()}
        return shapes.task_digests(Mock(task_dict=tasks)).items()

    same = digests(a="", j="a", z="j") & digests(a="", b="", j="ab", z="j")
    assert list(dict(same)) == ["a"]


@pytest.mark.parametrize(
    ("module", "queue", "count"),
    [("cosmos.x", "", 0), ("cosmos.x", "big", 1), ("dagfactory.x", "", 1), ("own", "", 2)],
)
def test_the_hooks_of_libraries_count_only_if_they_do_something(module, queue, count):
    airflow, names, function = MagicMock(), MagicMock(), Mock(__module__=module)
    hooks = import_with(
        "grampus.tasks.airflow.hooks", {"airflow": airflow, "grampus.tasks.airflow.names": names}
    )
    hooks.is_before = lambda *version: True
    names.conf.get.return_value = queue
    names.get_listener_manager().pm.get_plugins.return_value = [
        SimpleNamespace(on_dag_run_failed=function)
    ]
    policy = airflow.settings.POLICY_PLUGIN_MANAGER.hook.task_instance_mutation_hook
    policy.name = "task_instance_mutation_hook"
    policy.get_hookimpls.return_value = [Mock(function=function)]
    assert len(hooks.uncalled_hooks()) == count
    assert all(each.endswith(f" in {module}") for each in hooks.uncalled_hooks())
