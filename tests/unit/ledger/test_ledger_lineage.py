"""From a service back to the runs of its model, and the other way."""

import pytest
from msgspec import msgpack
from msgspec.structs import replace

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.model import ModelOrigin
from grampus.domain.run import Value
from grampus.domain.workflow import Notebook, Shell, StepwiseUpdate, Task, Workflow
from grampus.ids import content_hash
from grampus.ledger.lineage import tracing
from grampus.ledger.lineage.commands import MeasureVersion, RecordRead
from grampus.ledger.lineage.queries import (
    is_new_read,
    list_descendants,
    list_periods,
    may_have_descendants,
    read_lineage,
)
from grampus.ledger.models.apply import MAX_METRICS
from grampus.ledger.models.commands import DeleteModel, RollBackModelAlias
from grampus.ledger.models.queries import read_version
from grampus.ledger.runs.commands import (
    ApplyWorkflow,
    CancelRun,
    DeleteRun,
    SubmitRun,
    SubmitTrial,
    pack_definition,
)
from grampus.ledger.services.commands import ControlUpdate, DeleteService, ScaleService, StopService
from tests.support.worlds.deadline_world import HOUR
from tests.support.worlds.following_world import BOTH, Flows
from tests.support.worlds.model_services_book import ModelServices
from tests.support.worlds.runs_book import Book
from tests.unit.ledger.test_ledger_models import add_command


@pytest.fixture
def book():
    """The run `fit` has read from `load`, which has read from `raw`, and has added `m@1`."""
    train = Task("train", Shell("x"), after=("clean",))
    book = Book(Task("clean", Shell("x")), train, Task("unrelated", Shell("x")))
    for name in ("load", "raw"):
        workflow = Workflow(f"etl_{name}", (Task("a", Shell("x")), Task("b", Shell("x"))))
        book.do(ApplyWorkflow(0, workflow.name, pack_definition(workflow.content())))
        book.do(SubmitRun(1, name, workflow.name, 1, b"{}", name, 0, 1))
    book.submit("fit")
    book.start("fit")
    book.end(1, output=Value("json", b"[1]", None, 3))
    for reader, source in [("fit", "load"), ("load", "raw"), ("raw", "fit")]:
        book.do(RecordRead(30, reader, source, "b"))
    book.do(replace(add_command("m", "one"), origin=ModelOrigin("fit", "w", "train", 1)))
    return book


def trace(book):
    command = tracing.trace_next(book.queries, 40)
    book.do(command)
    book.do(command)  # Two servers may trace it at once.
    assert tracing.trace_next(book.queries, 40) is None


def test_a_version_remembers_its_runs_after_they_are_deleted(book):
    trace(book)
    book.do(CancelRun(50, "load", "ann"))
    book.do(DeleteRun(51, "load"))
    found = read_lineage(book.queries, "m", 1, ALL_NAMES)
    assert [(each.run, each.relation, each.feeds) for each in found.runs] == [
        ("fit", "trained", ""), ("load", "read", "fit"), ("raw", "read", "load"),
    ]  # fmt: skip
    assert found.existing == {"fit", "raw"}
    assert [[task.name for task in each.tasks] for each in found.runs[:2]] == [
        ["train", "clean"],
        ["b"],
    ]
    assert found.runs[0].tasks[1].hash == content_hash(b"[1]")
    (descendant,) = list_descendants(book.queries, "load", ALL_NAMES)
    assert (descendant.model, descendant.version, descendant.trained) == ("m", 1, False)
    book.do(DeleteModel(60, "m", "ann"))
    assert not list_descendants(book.queries, "load", ALL_NAMES)


def test_a_copy_gets_the_lineage_of_its_original_after_the_run_is_deleted(book):
    trace(book)
    book.do(CancelRun(50, "fit", "ann"))
    book.end(2)
    assert book.do(DeleteRun(51, "fit")) == "deleted"
    for name, task in ("copy", "train"), ("other", "clean"):
        book.do(replace(add_command(name, "one"), origin=ModelOrigin("fit", "w", task, 1)))
        trace(book)
    original, copy, other = (
        read_lineage(book.queries, name, 1, ALL_NAMES).runs for name in ("m", "copy", "other")
    )
    assert (copy, other) == (original, [])


def test_a_version_that_a_run_has_read_leads_to_its_training_run(book):
    trace(book)
    book.submit("tune")
    for source in ("m@1", "deleted@7"):
        book.do(RecordRead(45, "tune", source, ""))
    tuned, base, *_ = tracing.trace(book.queries, ModelOrigin("tune", "w", "train", 1))
    assert (tuned.models, base.run, base.relation) == (("deleted@7", "m@1"), "fit", "read")


def test_a_run_that_is_reached_twice_has_the_tasks_of_both_ways(book):
    book.do(RecordRead(30, "fit", "raw", "a"))
    runs = tracing.trace_next(book.queries, 40).runs
    assert [(each.run, each.feeds, [task.name for task in each.tasks]) for each in runs] == [
        ("fit", "", ["train", "clean"]), ("load", "fit", ["b"]), ("raw", "fit", ["a", "b"]),
    ]  # fmt: skip


def test_late_metrics_replace_none_and_stay_within_the_limit(book):
    book.do(MeasureVersion(45, "m", 1, {"loss": 1.0}, "ann"))
    book.do(MeasureVersion(45, "m", 2, {"loss": 1.0}, "ann"))
    many = {"loss": 2.0} | {f"m{n}": 0.0 for n in range(MAX_METRICS)}
    book.do(MeasureVersion(46, "m", 1, many, "ann"))
    metrics = read_version(book.queries, "m", 1).metrics
    assert (metrics["loss"], len(metrics)) == (1.0, MAX_METRICS)


def test_roles_hide_runs_and_all_before_them(book):
    trace(book)
    visible = Visible(("m", "w", "etl_raw"))
    found = read_lineage(book.queries, "m", 1, visible)
    assert ([each.run for each in found.runs], found.hidden) == (["fit"], 2)
    assert not list_descendants(book.queries, "load", visible)
    assert not list_descendants(book.queries, "fit", Visible(("w",)))


@pytest.mark.parametrize(
    ("path", "is_trial", "readers"),
    [
        ("home/ann/a.ipynb", True, ["ann"]),
        ("home/ann/a.ipynb", False, ["ann", "bo", ""]),
        ("shared/a.ipynb", True, ["ann", "bo", ""]),
    ],
)
def test_a_private_run_stays_private_after_it_is_deleted(book, path, is_trial, readers):
    trace(book)
    packed = pack_definition(Workflow("note", (Task("a", Notebook(path)),)).content())
    if is_trial:
        book.do(SubmitTrial(41, "own", "note", 2, packed, b"{}", "own", 0, 1))
    else:
        book.do(
            ApplyWorkflow(41, "note", packed), SubmitRun(41, "own", "note", 1, b"{}", "own", 0, 1)
        )
    book.do(replace(add_command("n", "one"), origin=ModelOrigin("own", "note", "a", 1)))
    trace(book)
    book.do(CancelRun(50, "own", "ann"))
    assert book.do(DeleteRun(51, "own")) == "deleted"

    def sees(visible):
        return bool(read_lineage(book.queries, "n", 1, visible).runs)

    assert sees(ALL_NAMES)
    assert [each for each in ("ann", "bo", "") if sees(Visible(("*",), home=each))] == readers


def test_a_run_says_whether_models_may_come_from_it(book):
    book.submit("other")

    def runs_with_models(visible):
        runs = ("fit", "load", "other")
        return [run for run in runs if may_have_descendants(book.queries, run, visible)]

    assert runs_with_models(ALL_NAMES) == ["fit", "load", "other"]  # Not traced yet.
    assert runs_with_models(Visible(("w",))) == []
    trace(book)
    assert runs_with_models(ALL_NAMES) == ["fit", "load"]
    assert runs_with_models(Visible(("m", "w"))) == ["fit"]
    assert runs_with_models(Visible(("w",))) == []


@pytest.mark.parametrize("limit", ["MAX_RUNS", "COMMAND_LIMIT"])
def test_a_limit_is_marked_where_it_cuts(book, monkeypatch, limit):
    size = len(msgpack.encode(tracing.trace_next(book.queries, 40).runs))
    monkeypatch.setattr(tracing, limit, 2 if limit == "MAX_RUNS" else size + 1023)
    runs = tracing.trace_next(book.queries, 40).runs
    assert [(each.run, each.is_cut) for each in runs] == [("fit", False), ("load", True)]


def test_each_read_is_recorded_once(book):
    asked = [("load", "b"), ("load", "a"), ("fit", "clean")]
    assert [is_new_read(book.queries, "fit", *each) for each in asked] == [False, True, False]


def test_a_run_for_a_period_comes_after_the_runs_of_that_period():
    world = Flows(**BOTH)
    world.go("2026-11-22 12:00", HOUR)
    for name in ("load", "load", "crm"):
        world.end(name)
    (report,) = world.runs("report")
    _, *before = tracing.trace(world.queries(), ModelOrigin(report.id, "report", "a", 1))
    first = {min(world.runs(name), key=lambda run: run.tick).id for name in ("load", "crm")}
    assert {(each.run, each.relation) for each in before} == {(id, "awaited") for id in first}


def served_at(book, at, visible=ALL_NAMES):
    periods = list_periods(book.queries, "web", at, visible)
    return sorted((each.version, bool(each.canary), each.promoted_by) for each in periods)


def test_a_service_that_is_deleted_without_replicas_serves_nothing():
    book = ModelServices()
    book.serve(alias="prod")
    book.settle()
    book.do(ScaleService(book.at, "web", 0, "ann"))
    book.settle()
    assert served_at(book, book.at + 1)
    book.do(DeleteService(book.at, "web", "ann"))
    assert not served_at(book, book.at + 1)


def test_every_moment_of_a_service_has_its_versions_and_who_promoted_them():
    book, moments = ModelServices(StepwiseUpdate(steps=(10, 100))), []

    def after(change):
        book.at += 1_000
        change()
        book.settle()
        book.at += 1_000
        moments.append(book.at)

    after(lambda: book.serve(alias="prod"))
    after(lambda: book.set(2))
    after(lambda: book.do(ControlUpdate(book.at, "web", 0, 0, 0, "reject", "", "ann")))
    after(lambda: book.set(3))
    after(lambda: book.do(ControlUpdate(book.at, "web", 0, 0, 0, "finish", "", "ann")))
    after(lambda: book.do(RollBackModelAlias(book.at, "m", "prod", 1, None, "eve")))
    after(lambda: book.do(StopService(book.at, "web", "ann")))
    after(lambda: book.do(DeleteService(book.at, "web", "ann")))
    first = (1, False, "bob")
    assert [served_at(book, at) for at in [0, *moments]] == [
        [], [first], [first, (2, True, "bob")], [first], [first, (3, True, "bob")],
        [(3, False, "bob")], [(1, False, "eve")], [], [],
    ]  # fmt: skip
    assert not served_at(book, moments[0], Visible(("web",)))
    assert not read_lineage(book.queries, "m", 1, Visible(("m",))).periods
    promotions = read_lineage(book.queries, "m", 1, ALL_NAMES).promotions
    assert [each.by for each in promotions] == ["eve", "bob"]
