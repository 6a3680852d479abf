"""The data in the lineage of a model: versions of datasets, and other inputs."""

import pytest
from msgspec.structs import replace

import grampus
from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.flow.calls import Call, Changes, NewCall
from grampus.domain.lineage import MAX_TASKS, SourceInput
from grampus.domain.model import ModelOrigin
from grampus.domain.reruns.selection import UNFINISHED
from grampus.domain.run import AttemptState
from grampus.domain.workbench import INTERPRETER
from grampus.domain.workflow import Shell, Task
from grampus.ledger.calls.commands import AddCalls
from grampus.ledger.datasets.commands import (
    DeleteDataset,
    ExpireVersions,
    PutDataset,
    RecordDatasetRead,
    RestoreDataset,
)
from grampus.ledger.datasets.queries import MAX_USES
from grampus.ledger.lineage.inputs import record_input
from grampus.ledger.lineage.queries import list_descendants, read_lineage
from grampus.ledger.lineage.tracing import trace_next
from grampus.ledger.models.commands import SetModelAlias
from grampus.ledger.runs.commands import CancelRun, RetryRun
from grampus.ledger.runs.flow_commands import SubmitPart
from tests.support.worlds.datasets_site import (
    Site,
    change,
    reader,
    without_undo,  # noqa: F401
    writer,
)
from tests.support.worlds.table_site import TODAY, TableSite, reads, writes
from tests.unit.ledger.test_ledger_dataset_runs import decide, fill, from_task, put_from
from tests.unit.ledger.test_ledger_models import add_command

DAY = 24 * 3_600_000


@pytest.fixture
def site():
    """The runs `first` and `second` have written shop@1 and shop@2."""
    site = Site()
    site.publish("load", writer())
    site.publish("fit", reader("train"), reader("other", dataset="crawl", after=("train",)))
    for run in ("first", "second"):
        load(site, run)
    return site


def load(site, run):
    site.submit(run, "load")
    site.end(run, change(run))


def register(site, run="fit", task="train", visible=ALL_NAMES):
    site.do(replace(add_command("m", "one"), origin=ModelOrigin(run, "fit", task, 1)))
    if command := trace_next(site.queries(), site.now):
        site.do(command)
    return read_lineage(site.queries(), "m", 1, visible).runs


def data_of(runs):
    return [(each.run, each.datasets, each.wrote) for each in runs]


def note(site, *inputs):
    commands = []
    for each in inputs:
        if command := record_input(site.queries(), site.now, "fit", each):
            site.do(command)
            commands.append(command)
    return len(commands)


def expire(site):
    for run in ("third", "fourth", "fifth"):
        load(site, run)
    site.now += 30 * DAY
    site.do(ExpireVersions(site.now, "shop", ""))
    return site.versions()


def test_a_version_that_was_read_leads_to_its_writer_but_not_to_all_before(site):
    site.put("pages", "crawl")
    site.submit("fit", "fit")
    site.end("fit")
    assert data_of(register(site)) == [("fit", ("shop@2",), ()), ("second", (), ("shop@2",))]
    assert [each.model for each in list_descendants(site.queries(), "second", ALL_NAMES)] == ["m"]


def test_reads_through_the_client_count_and_a_copy_leads_to_the_original(site):
    site.put("pages", "crawl")
    site.do(RestoreDataset(site.now, "shop", 1, "ann", "back"))
    site.submit("fit", "fit")
    site.do(RecordDatasetRead(site.now, "fit", "crawl", "", 1))
    training, source = register(site)
    assert (set(training.datasets), source.run) == ({"crawl@1", "shop@3"}, "first")


def test_a_trainer_that_writes_has_read_its_base(site):
    site.publish("tune", writer("train"))
    site.submit("fit", "tune")
    site.end("fit", change("tuned"))
    assert data_of(register(site)) == [
        ("fit", ("shop@2",), ("shop@3",)),
        ("second", (), ("shop@2",)),
    ]


@pytest.mark.parametrize(
    ("left", "data", "kept"),
    [
        ("second", ("fit", ("shop@2",), ()), [2, 3, 4, 5]),
        ("more", ("fit", (), ("shop@3",)), [3, 4, 5, 6]),
    ],
)
@pytest.mark.usefixtures("without_undo")
def test_a_writer_before_the_trainer_contributes_the_version_that_it_leaves(site, left, data, kept):
    site.publish("both", writer(), Task("train", Shell("true"), after=("load",)))
    site.submit("fit", "both")
    site.end("fit", change(left))
    site.end("fit")
    assert data_of(register(site))[0] == data
    site.do(SetModelAlias(site.now, "m", "prod", 1, None, "ann"))
    assert expire(site) == kept


@pytest.mark.usefixtures("without_undo")
def test_an_alias_keeps_only_the_last_version_that_a_run_has_written(site):
    site.publish("both", writer(), writer("tidy", after=("load",)), reader(after=("tidy",)))
    site.submit("fit", "both")
    site.end("fit", change("raw"))
    site.end("fit", change("tidy"))
    site.end("fit")
    register(site, task="report")
    site.do(SetModelAlias(site.now, "m", "prod", 1, None, "ann"))
    assert expire(site) == [4, 5, 6, 7]


@pytest.mark.parametrize(
    ("first", "read"),
    [
        ("prepare", {"crawl@2", "shop@3"}),
        ("train", {"crawl@1", "shop@3"}),
        ("mail", {"crawl@1", "shop@2"}),
    ],
)
def test_a_rerun_has_the_earlier_data_of_exactly_the_tasks_that_it_reuses(site, first, read):
    prepare = reader("prepare", "crawl")
    mail = Task("mail", Shell("true"), after=("train",))
    site.publish("steps", prepare, reader("train", after=("prepare",)), mail)
    site.put("pages", "crawl")
    site.submit("old", "steps")
    while site.running():
        site.end("old")
    site.put("more pages", "crawl")
    load(site, "third")
    site.do(SubmitPart(site.now, "fit", "steps", 1, b"{}", "fit", 0, site.now, "old", first))
    while site.running():
        site.end("fit")
    runs = register(site)
    assert {name for run in runs for name in run.datasets} == read
    assert ("old" in [run.run for run in runs]) == (first != "prepare")


@grampus.task(reads={"shop": "data"})
def look(): ...


@grampus.task(writes={"shop": "data"})
def extend(): ...


@grampus.workflow(dynamic=True)
def steps():
    extend()
    look()


def drive(site, run, names, first=0):
    """Makes these calls one after the other, and ends the run."""
    driver = site.attempts.pop(key := site.attempt_of(run))
    for number, name in enumerate(names):
        if number >= first:
            call = NewCall(Call(name, "", number), data=b"{}")
            site.do(AddCalls(site.now, run, driver.token, Changes(number, (call,))))
        if site.running():
            site.end(run, *([change(f"{len(site.log)}")] if name == "extend" else []))
    site.report_on(key)
    assert site.state(run) == "SUCCEEDED"


@pytest.mark.parametrize("rerun", ["old", "fit"])
def test_a_dynamic_rerun_has_no_data_of_the_calls_that_it_replaces(site, rerun):
    site.publish("steps", *steps.trace().workflow.tasks)
    site.submit("old", "steps")
    drive(site, "old", ["look", "extend", "look", "extend", "look"])
    site.do(RestoreDataset(site.now, "shop", 3, "ann", "back"))
    if rerun == "old":
        site.do(RetryRun(site.now, "old", "look.1", "ann"))
    else:
        site.do(SubmitPart(site.now, "fit", "steps", 1, b"{}", "fit", 0, site.now, "old", "look.1"))
    drive(site, rerun, ["look", "extend", "look"], first=3 if rerun == "old" else 0)
    runs = register(site, rerun, "look.1")
    assert {name for run in runs for name in run.datasets} == {"shop@2", "shop@3"}
    assert {name for run in runs for name in run.wrote} == {"shop@2", "shop@3"}


def test_a_rerun_that_completes_a_map_leads_to_the_earlier_run(site):
    site.publish("many", reader("train", map=[0, 1]))
    site.submit("old", "many")
    decide(site, total=2)
    site.end("old")
    site.end("old", state=AttemptState.FAILED)
    fill(site)
    site.do(SubmitPart(site.now, "fit", "many", 1, b"{}", "fit", 0, site.now, "old", UNFINISHED))
    assert "old" in [run.run for run in register(site, task="train.0")]


@pytest.mark.parametrize(("name", "sources"), [("job", ["upload"]), (INTERPRETER, [])])
def test_a_version_that_a_task_has_put_leads_to_its_run(site, name, sources):
    site.trial("upload", Task("plain", Shell("true")), name=name, is_job=True)
    from_task(site, "upload", PutDataset(site.now, "shop", change("put"), "ann", "key", "upload"))
    site.submit("fit", "fit")
    assert [run.run for run in register(site)[1:]] == sources


def test_a_put_counts_as_written_and_does_not_use_its_base(site):
    site.trial("fit", Task("train", Shell("true")), is_job=True)
    put_from(site, "fit")
    from_task(site, "fit", RestoreDataset(site.now, "shop", 1, "task", "back", "fit"))
    assert data_of(register(site)) == [("fit", (), ("shop@3", "shop@4"))]
    assert site.do(DeleteDataset(site.now, "shop")) == 4


def test_a_rerun_that_may_continue_from_checkpoints_has_the_earlier_data_too(site):
    site.publish("long", reader("train", checkpoints=True))
    site.submit("old", "long")
    site.do(CancelRun(site.now, "old", "ann"))
    if site.running():
        site.end("old", state=AttemptState.CANCELLED)
    site.do(SubmitPart(site.now, "fit", "long", 1, b"{}", "fit", 0, site.now, "old", UNFINISHED))
    assert "old" in [run.run for run in register(site)]


def test_no_limit_leaves_out_what_the_trainer_has_read(site):
    site.submit("fit", "fit")
    rows = [(version,) for version in range(1, MAX_USES + 1)]
    site.ledger.database.executemany(
        "INSERT INTO dataset_use VALUES ('fit', -1, 'crawl', '', ?, 1, 0, 0, 0, 0, NULL, NULL)",
        rows,
    )
    training, source = register(site)
    assert (training.datasets[0], training.is_cut, source.run) == ("shop@2", True, "second")


@pytest.mark.usefixtures("without_undo")
def test_an_alias_keeps_the_version_that_was_read(site):
    site.put("pages", "crawl")
    site.submit("fit", "fit")
    site.end("fit")
    site.end("fit")
    register(site)
    site.do(SetModelAlias(site.now, "m", "prod", 1, None, "ann"))
    assert expire(site) == [2, 3, 4, 5]


@pytest.mark.usefixtures("without_undo")
def test_an_expired_version_still_leads_to_its_writer(site):
    site.put("pages", "crawl")
    site.submit("fit", "fit")
    site.end("fit")
    site.end("fit")
    assert expire(site) == [3, 4, 5]
    assert data_of(register(site)) == [("fit", ("shop@2",), ()), ("second", (), ("shop@2",))]


def test_the_private_versions_of_a_trial_are_marked(site):
    site.trial("fit", writer(), reader("train", after=("load",)))
    site.end("fit", change("private"))
    assert data_of(register(site)) == [("fit", ("shop@3 (trial)",), ("shop@3 (trial)",))]


def test_inputs_are_recorded_once_and_a_folder_covers_those_in_it(site):
    site.submit("fit", "fit")
    folders = ["shared/prices/2026", "shared/prices", "shared/prices/2027", "shared/prices2"]
    table = SourceInput("declared", "ann@shop", digest="1")
    inputs = [*(SourceInput("folder", name) for name in folders), table, table]
    assert note(site, *inputs, replace(table, digest="2")) == 5
    training = register(site)[0]
    names = [each.name for each in training.inputs]
    assert names == ["ann@shop", "ann@shop", "shared/prices", "shared/prices2"]
    assert (training.models, training.is_cut) == ((), False)


@pytest.mark.parametrize(("count", "is_cut"), [(MAX_TASKS, False), (MAX_TASKS + 5, True)])
def test_many_inputs_are_cut_and_the_lineage_says_so(site, count, is_cut):
    site.submit("fit", "fit")
    recorded = note(site, *(SourceInput("folder", f"day{n}") for n in range(count)))
    training = register(site)[0]
    assert (recorded, training.is_cut) == (MAX_TASKS + is_cut, is_cut)
    assert len(training.inputs) == MAX_TASKS


def test_roles_hide_datasets_and_artifacts(site):
    site.submit("fit", "fit")
    note(site, SourceInput("artifact", "runs:/1/a", "fit"), SourceInput("artifact", "b", "hr"))
    note(site, SourceInput("declared", "orders"))
    training, source = register(site, visible=Visible(("fit", "load")))
    assert (training.datasets, source.wrote) == ((), ())
    assert [each.name for each in training.inputs] == ["runs:/1/a", "orders"]


def test_what_is_no_run_records_no_inputs(site):
    assert note(site, SourceInput("folder", "shared")) == 0


@pytest.mark.usefixtures("without_undo")
def test_partitions_lead_to_their_own_writers_and_keep_their_version():
    site = TableSite()
    site.publish("load", writes(TODAY))
    site.publish("fit", reads("day=1", "day=2", name="train"))
    first, second, _ = (site.play("load", day, {f"day={day}": f"r{day}"}) for day in (1, 2, 3))
    fit = site.play("fit", 3, None)
    assert set(data_of(register(site, fit))) == {
        (fit, ("sales@3/day=1 and 1 more",), ()),
        (first, (), ("sales@1/day=1",)),
        (second, (), ("sales@2/day=2",)),
    }
    site.do(SetModelAlias(site.now, "m", "prod", 1, None, "ann"))
    for number in range(5):
        site.put_some({"day=1": f"fixed{number}"})
    site.now += 30 * DAY
    site.tidy()
    assert site.table(3)["day=1"] == "r1"
