"""The graph of all datasets: its edges, its states, and what roles hide of it."""

import pytest

from grampus.domain.access.visible import ALL_NAMES, Visible
from grampus.domain.run import AttemptState
from grampus.domain.workflow import Deadline, Score, Shell, StartWorkflow, Task, Wait
from grampus.ledger.dataset_overview.graph import read_graph
from grampus.ledger.dataset_overview.troubles import Trouble
from grampus.ledger.deadlines.commands import PassDeadline, PassRunDeadline, PlanDeadline
from tests.support.worlds.datasets_site import Site, change, reader, writer
from tests.support.worlds.writers_site import WritersSite, writes

FAILED = AttemptState.FAILED


@pytest.fixture
def site():
    return Site()


def nodes(site, visible=ALL_NAMES):
    return {node.name: node for node in read_graph(site.queries(), visible)}


def states(site):
    return {name: node.state for name, node in nodes(site).items()}


def edges(site, visible=ALL_NAMES):
    found = read_graph(site.queries(), visible)
    return {(found[source].name, node.name) for node in found for source in node.sources}


def test_edges_follow_the_data_and_not_the_order():
    site = Site()
    site.publish(
        "etl",
        reader("read", "raw@latest"),
        Task("convert", Shell("true"), after=("read",)),
        writer("store", "clean", after=("convert",)),
        writer("unrelated", "notes", after=("store",)),
    )
    score = Score("churn@prod", ("in/*",), "out")
    site.publish("rate", Task("rate", score, reads={"clean": "in"}, writes={"scores": "out"}))
    site.publish("learn", writer("label", "raw", reads={"api.records": "in"}))
    site.trial("t", writer(dataset="tried"))
    site.end("t", change("a", "tried"))
    assert edges(site) == {
        ("raw", "clean"),
        ("clean", "scores"),
        ("churn", "scores"),
        ("api", "api.records"),
        ("api.records", "raw"),
    }
    assert states(site)["notes"] == "empty"
    assert "tried" not in states(site)


@pytest.mark.parametrize(
    ("atomic", "successes", "expected"),
    [
        (False, 0, {"a": "failed", "b": "failed"}),
        (False, 1, {"a": "current", "b": "failed"}),
        (False, 2, {"a": "current", "b": "failed"}),
        (False, 3, {"a": "current", "b": "current"}),
        (True, 0, {"a": "failed", "b": "failed"}),
        (True, 1, {"a": "rejected", "b": "failed"}),
        (True, 2, {"a": "rejected", "b": "rejected"}),
    ],
)
def test_a_failure_marks_what_it_concerns_until_its_date_succeeds(
    site, atomic, successes, expected
):
    loads = writer("first", "a"), writer("second", "b", reads={"a": "in"})
    mail = Task("mail", Shell("true"), after=("check",))
    site.publish("w", *loads, reader("check", "b"), mail, atomic=atomic)

    def run_date(date, successes=4):
        run = site.start("w", date)
        for changes in [[change(run, "a")], [change(run, "b")], [], []][:successes]:
            site.end(run, *changes)
        return run

    site.end(run_date(5, successes), state=FAILED)
    assert states(site) == expected
    run_date(4)
    assert states(site) == expected
    run_date(5)
    assert states(site) == {"a": "current", "b": "current"}


def test_a_parent_rejects_what_its_sub_workflow_wrote(site):
    site.publish("child", writer())
    check = reader("check", after=("call",))
    site.publish("parent", Task("call", StartWorkflow("child")), check, atomic=True)
    run = site.start("parent", 1)
    site.lead()
    site.end(site.running()[0], change("bad"))
    site.lead()
    site.end(run, state=FAILED)
    assert nodes(site)["shop"].troubles == (Trouble("rejected", "parent", run),)


def test_a_reload_outdates_what_was_made_from_it(site):
    site.publish("load", writer())
    site.publish("sum", Task("ready", Wait(after="load")), writer("add", "sums", after=("ready",)))
    site.end(site.start("load", 1), change("old"))
    run = site.start("sum", 1)
    site.lead()
    site.end(run, change("sum", "sums"))
    site.end(site.start("load", 1), change("new"))
    assert states(site) == {"shop": "current", "sums": "outdated"}


def test_a_slow_run_is_late_until_it_succeeds(site):
    site.publish("w", writer(), deadline=Deadline(after=10))
    run = site.start("w", 1)
    site.now = due = site.ledger.database.value("SELECT due FROM run_deadline")
    assert site.do(PassRunDeadline(due, site.scheduler.epoch, run, due, 0)) == "late"
    assert states(site) == {"shop": "late"}
    site.end(run, change("a"))
    assert states(site) == {"shop": "current"}


def test_a_deadline_without_a_run_is_late_until_the_date_is_loaded(site):
    site.publish("w", writer(), deadline=Deadline(by="06:00"))
    site.end(site.start("w", 1), change("a"))
    epoch, tick, moment = site.scheduler.epoch, site.now + 50, site.now + 100
    site.do(PlanDeadline(site.now, epoch, "w", 1, None, moment))
    site.now = moment
    assert site.do(PassDeadline(moment, epoch, "w", 1, moment, tick, None, 0)) == "late"
    assert "did not run at all" in nodes(site)["shop"].troubles[0].reason
    site.end(site.start("w", tick), change("b"))
    assert states(site) == {"shop": "current"}


def test_roles_hide_names_but_not_the_state_of_your_own_data(site):
    for name in ("etl_in", "etl_out", "hr_pay"):
        site.put("a", name)
    site.publish("hr_load", writer(dataset="etl_out", reads={"etl_in": "in"}))
    site.publish("etl_load", writer(dataset="etl_sum", reads={"hr_pay": "a", "etl_out": "b"}))
    site.end(site.start("hr_load", 1), state=FAILED)
    visible = Visible(("etl_*",))
    assert "hr_" not in repr(nodes(site, visible))
    assert edges(site, visible) == {("etl_out", "etl_sum")}
    assert nodes(site, visible)["etl_out"].troubles == (Trouble("failed"),)


@pytest.mark.parametrize("atomic", [False, True])
@pytest.mark.parametrize(
    "partition",
    ["day={{ tick.date }}", "day={{ tick.date | trailing('2d') }}", "shop={{ run.version }}"],
)
def test_an_earlier_failure_counts_until_its_date_is_done(partition, atomic):
    site = WritersSite()
    load = writes(f"a/{partition}", after=("fetch",))
    site.publish("w", Task("fetch", Shell("true")), load, atomic=atomic)

    def run_day(day, state=AttemptState.SUCCEEDED):
        site.now += 86_400_000
        run = site.start("w", day * 86_400_000)
        site.end(run, state=state)
        site.lead()
        if state != FAILED:
            site.finish(run)

    run_day(0)
    run_day(1, FAILED)
    run_day(2)
    assert states(site) == {"a": "failed" if "tick" in partition else "current"}
    run_day(1)
    if partition != "day={{ tick.date }}":  # The next date has built on what was there before.
        assert states(site) == {"a": "outdated"}
        run_day(2)
    assert states(site) == {"a": "current"}
