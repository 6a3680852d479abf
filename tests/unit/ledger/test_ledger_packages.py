"""Which pins a run gets, who may record them, and how long they stay."""

import asyncio

import msgspec
import pytest

from grampus.clock import SystemClock
from grampus.domain.definition.origin import Checkout
from grampus.domain.definition.pins import MAX_HASHES, Pin, canonical_pins
from grampus.domain.workflow import Shell, Task, Workflow
from grampus.ledger.deployments.commands import Deployment, deploy_commands
from grampus.ledger.packages.changes import describe_package_changes
from grampus.ledger.packages.commands import RecordPins, RefreshPackages
from grampus.ledger.packages.queries import list_resolutions
from grampus.ledger.runs import commands as c
from grampus.protocol import PinPackages
from grampus.scheduler.workers.package_pins import PackagePins, read_scope
from tests.support.worlds.runs_book import Book, refused
from tests.support.worlds.services_book import ServiceBook

TASK = Task("a", Shell("true"), requires=("whale",))


def record(book, run, version, platform="x86", worker="w1"):
    return book.do(RecordPins(5, worker, run, 0, "key", platform, "", (Pin("whale", version),)))


def pinned(book, run):
    view = book.queries.run(run)
    (found,) = list_resolutions(book.queries, view.workflow, view.version, run)
    return {each.platform: each.pins[0].version for each in found.resolutions}


def packed(name, text, *requires):
    return c.pack_definition(Workflow(name, (Task("a", Shell(text), requires=requires),)).content())


def rows(book):
    tables = ("package_set", "package_resolution", "package_refresh")
    return [book.ledger.database.value(f"SELECT count(*) FROM {table}") for table in tables]


@pytest.fixture
def book():
    book = Book(TASK, Task("plain", Shell("true")))
    book.submit("r1")
    assert record(book, "r1", "1") is True
    return book


def test_the_first_resolution_of_each_platform_wins(book):
    book.submit("r2")
    assert record(book, "r2", "2") is False
    assert record(book, "r2", "2", platform="arm") is True
    assert pinned(book, "r1") == pinned(book, "r2") == {"x86": "1", "arm": "2"}
    assert read_scope(book.queries, "r1", 1) is None


def test_only_a_changed_list_is_resolved_again(book):
    for version, line, expected in (
        (2, "whale", {"x86": "1"}),
        (3, "whale>0", {}),
        (4, "whale", {"x86": "1"}),
    ):
        book.do(c.ApplyWorkflow(2, "w", packed("w", "date", line)))
        book.do(c.SubmitRun(3, f"r{version}", "w", version, b"{}", "x", 0, 3))
        assert pinned(book, f"r{version}") == expected


def test_a_worker_of_another_group_cannot_pin(book):
    book.do(c.OpenWorkerSession(0, "w2", "i2", "m2", "b", True, "other", 4))
    assert "group default" in refused(record(book, "r1", "6", "arm", "w2"), "conflict")
    refused(record(book, "none", "6"), "not-found")
    refused(book.do(RefreshPackages(6, "none", "ann")), "not-found")


def test_runs_keep_their_pins_after_a_refresh_and_the_newest_outlive_all_runs(book):
    for run in ("2", "3"):
        assert book.do(RefreshPackages(6, "w", "ann")) is False
        book.submit(f"r{run}")
        assert pinned(book, f"r{run}") == {}
        record(book, f"r{run}", run)
    book.do(c.CancelRun(7, "r2", "ann"), c.DeleteRun(8, "r2"))
    assert [pinned(book, "r1"), pinned(book, "r3")] == [{"x86": "1"}, {"x86": "3"}]
    assert rows(book) == [2, 2, 1]
    book.do(c.CancelRun(7, "r1", "ann"), c.CancelRun(7, "r3", "ann"), c.Retain(99, 99, 10))
    assert rows(book) == [1, 1, 1]
    book.submit("r4")
    assert pinned(book, "r4") == {"x86": "3"}


def test_the_pins_of_a_job_go_with_its_last_run(book):
    for run in ("j1", "j2"):
        definition = packed("job", run, "whale")
        book.do(
            c.SubmitTrial(
                at=2,
                run=run,
                workflow="job",
                needs=1,
                packed=definition,
                params=b"{}",
                request=run,
                priority=0,
                tick=2,
            )
        )
    record(book, "j1", "1")
    book.do(c.CancelRun(7, "j1", "ann"), c.DeleteRun(8, "j1"))
    assert (pinned(book, "j2"), rows(book)) == ({"x86": "1"}, [1, 2, 0])
    book.do(c.CancelRun(7, "j2", "ann"), c.DeleteRun(8, "j2"))
    assert rows(book) == [1, 1, 0]


def test_a_refresh_replaces_the_replicas_of_a_service():
    book = ServiceBook()
    book.apply(replicas=2)
    book.settle()
    before = set(book.live.values())
    assert book.do(RefreshPackages(book.at, "web", "ann")) is True
    book.settle()
    assert len(set(book.live.values()) - before) == len(book.live) == 2


@pytest.mark.parametrize(
    "pin", [Pin("a @ https://x"), Pin("a", "1\n"), Pin("-r"), Pin("a", commit="u:p@host")]
)
def test_a_pin_has_no_room_for_urls_or_options(pin):
    with pytest.raises(msgspec.ValidationError):
        canonical_pins([pin])


def test_a_huge_resolution_fits_into_a_command():
    pins = canonical_pins(Pin(f"package-{n}", "1.2.3", (bytes(32),) * n) for n in range(200))
    assert len(pins) == 200
    assert MAX_HASHES - 200 < sum(len(pin.hashes) for pin in pins) <= MAX_HASHES
    assert len(msgspec.msgpack.encode(pins)) < c.COMMAND_LIMIT


class Project:
    """Deploys workflows, and asks for their pins as a worker does."""

    def __init__(self):
        self.book = Book()

    async def propose(self, command):
        return [self.book.do(command)]

    async def read_barrier(self):
        pass

    def deploy(self, name, source="shop", task=TASK, bundle=None, more=()):
        definition = c.pack_definition(Workflow(name, (task, *more), bundle=bundle).content())
        deployment = Deployment(
            source=source, checkout=Checkout(), members=[c.ApplyWorkflow(1, name, definition)],
            files=["a.yaml"],
        )  # fmt: skip
        self.book.do(*deploy_commands(1, name, deployment))
        self.start(name, name)

    def start(self, name, run):
        self.book.do(c.SubmitRun(3, run, name, 1, b"{}", run, 0, 3))

    def ask(self, run, resolved=None, platform="x86"):
        asked = PinPackages(run, 0, "key", platform, pins=resolved and (Pin("whale", resolved),))
        answer = asyncio.run(
            PackagePins(self, self.book.queries, SystemClock()).answer("w1", asked)
        )
        return answer.pins and answer.pins[0].version


def test_the_workflows_of_a_project_start_with_the_same_pins():
    project = Project()
    for name in ("daily", "weekly", "racing", "late"):
        project.deploy(name)
    record(project.book, "daily", "1")
    assert project.ask("weekly") == project.ask("racing", "2") == "1"
    assert project.ask("weekly", platform="arm") is None
    project.book.do(RefreshPackages(6, "daily", "ann"))
    project.start("daily", "again")
    assert project.ask("again") is None
    record(project.book, "again", "3")
    assert project.ask("weekly") == project.ask("late") == "1"


@pytest.mark.parametrize(
    "other",
    [
        {"source": "other"},
        {"task": Task("a", Shell("true"), requires=("whale>0",))},
        {"task": Task("a", Shell("true"), requires=("whale",), group="gpu")},
    ],
    ids=["project", "list", "group"],
)
def test_pins_stay_within_their_project_list_and_group(other):
    project = Project()
    project.deploy("daily")
    project.deploy("weekly", **other)
    assert (project.ask("daily", "1"), project.ask("weekly")) == ("1", None)


def test_dags_start_with_the_pins_with_which_they_were_read():
    project = Project()
    definition = c.pack_definition(Workflow("read_dags", (TASK,), bundle="a" * 64).content())
    project.book.do(
        c.SubmitTrial(
            at=2, run="read", workflow="read_dags", needs=1, packed=definition, params=b"{}",
            request="read", priority=0, tick=2,
        )
    )  # fmt: skip
    assert project.ask("read", "1") == "1"
    project.deploy("sales", bundle="a" * 64)
    assert project.ask("sales") == "1"


def test_a_version_without_a_run_keeps_the_pins_of_a_deleted_trial(book):
    book.do(
        c.SubmitTrial(
            at=2, run="trial", workflow="new", needs=1, packed=packed("new", "true", "whale"),
            params=b"{}", request="trial", priority=0, tick=2,
        )
    )  # fmt: skip
    record(book, "trial", "2")
    version, _ = book.do(c.ApplyWorkflow(6, "new", packed("new", "date", "whale")))
    book.do(c.CancelRun(7, "trial", "ann"), c.DeleteRun(8, "trial"))
    book.do(c.SubmitRun(9, "first", "new", version, b"{}", "x", 0, 9))
    assert pinned(book, "first") == {"x86": "2"}


ON_GPU = Task("b", Shell("true"), requires=("whale",), group="gpu")


def record_on_gpu(book, run, version):
    book.do(c.OpenWorkerSession(0, "w2", "i2", "m2", "b", True, "gpu", 4))
    return book.do(RecordPins(5, "w2", run, 1, "key", "x86", "", (Pin("whale", version),)))


def versions_by_task(book, run):
    lists = list_resolutions(book.queries, "w", 1, run)
    return {x: [r.pins[0].version for r in each.resolutions] for each in lists for x in each.tasks}


def test_each_group_has_its_own_pins():
    book = Book(TASK, ON_GPU)
    book.submit("r1")
    record(book, "r1", "2.0+cpu")
    assert read_scope(book.queries, "r1", 1).digests == {}
    assert record_on_gpu(book, "r1", "2.0+cu128") is True
    assert versions_by_task(book, "r1") == {"a": ["2.0+cpu"], "b": ["2.0+cu128"]}


def test_a_project_shares_only_pins_that_are_known_to_come_from_the_same_group():
    project = Project()
    project.deploy("both", more=(ON_GPU,))
    record(project.book, "both", "1")
    project.deploy("weekly")
    assert project.ask("weekly") == "1"


@pytest.mark.parametrize(
    ("now", "expected"), [("1", ""), ("2", "its packages differ: whale 1 → 2")]
)
def test_a_rollback_says_how_the_packages_differ(book, now, expected):
    def note():
        return describe_package_changes(book.queries, "w", 1).partition(". ")[0]

    book.do(c.ApplyWorkflow(2, "w", packed("w", "date", "whale")))
    assert note() == ""
    book.do(RefreshPackages(6, "w", "ann"))
    assert "may differ" in note()
    book.do(c.SubmitRun(7, "r2", "w", 2, b"{}", "x", 0, 7))
    record(book, "r2", now)
    assert note() == expected


def test_pins_follow_a_rename_there_and_back(book):
    for old, new, version, expected in (("w", "x", 1, "1"), ("x", "w", 2, "2")):
        content = Workflow(new, (TASK,), renamed_from=old).content()
        book.do(c.ApplyWorkflow2(2, new, 12, c.pack_definition(content)))
        book.do(c.SubmitRun(3, new, new, version, b"{}", "x", 0, 3))
        assert pinned(book, new) == {"x86": expected}
        book.do(RefreshPackages(6, new, "ann"))
        book.do(c.SubmitRun(7, f"{new}2", new, version, b"{}", "x", 0, 7))
        record(book, f"{new}2", "2")
    assert pinned(book, "r1") == {"x86": "1"}
